//! `exportConfigs`: the main settings of a cluster's brokers, and how many brokers it has.

use std::collections::BTreeMap;

use raftmq_client::Admin;
use serde::Serialize;

use super::{FOLDER, write};
use crate::{brokers, sets};

/// The settings that RocketMQ's tool exports. Those that a broker does not have are left out.
const KEYS: &[&str] = &[
    "brokerClusterName",
    "brokerId",
    "brokerName",
    "brokerRole",
    "fileReservedTime",
    "filterServerNums",
    "flushDiskType",
    "maxMessageSize",
    "messageDelayLevel",
    "msgTraceTopicName",
    "slaveReadEnable",
    "traceOn",
    "traceTopicEnable",
    "useTLS",
    "autoCreateTopicEnable",
    "autoCreateSubscriptionGroup",
];

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: String,
    /// Writes the file to this directory
    #[arg(short = 'f', long = "filePath", value_name = "FOLDER", default_value = FOLDER)]
    folder: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Configs {
    /// By broker set.
    broker_configs: BTreeMap<String, BTreeMap<String, String>>,
    cluster_scale: Scale,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Scale {
    namesrv_size: usize,
    master_broker_size: usize,
    slave_broker_size: usize,
}

/// # Errors
/// There is no such cluster, or a set does not answer: then nothing is written.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let info = brokers::cluster_info(admin).await?;
    let sets = sets::of_cluster(&info, Some(&args.cluster))?;
    let answers =
        brokers::ask_each(&sets, async |addr: &str| admin.broker_config(addr).await).await;
    answers.complete()?;
    let mut found = Configs {
        broker_configs: BTreeMap::new(),
        cluster_scale: Scale {
            namesrv_size: admin.name_servers().len(),
            ..Scale::default()
        },
    };
    for set in sets
        .iter()
        .filter_map(|set| info.broker_addr_table.get(&set.name))
    {
        let masters = usize::from(set.broker_addrs.contains_key(&0));
        found.cluster_scale.master_broker_size += masters;
        found.cluster_scale.slave_broker_size += set.broker_addrs.len() - masters;
    }
    for answer in answers.found {
        let mut config = answer.found;
        config.retain(|key, _| KEYS.contains(&key.as_str()));
        let name = config.get("brokerName").cloned().unwrap_or_default();
        found.broker_configs.insert(name, config);
    }
    write(&args.folder, "configs.json", &found)
}
