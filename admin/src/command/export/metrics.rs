//! `exportMetrics`: the load and the size of a cluster, with the members of RocketMQ's file.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::Flow;
use raftmq_remoting::names::{HALF_TOPIC, SCHEDULE_TOPIC};
use raftmq_remoting::version;
use serde::Serialize;
use serde_json::{Value, json};

use super::{FOLDER, write};
use crate::command::group::progress_of_all::is_of_users;
use crate::command::topic::list;
use crate::sets::BrokerSet;
use crate::{brokers, sets};

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: String,
    /// Writes the file to this directory
    #[arg(short = 'f', long = "filePath", value_name = "FOLDER", default_value = FOLDER)]
    folder: String,
}

/// Messages a second in the last minute.
#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Tps {
    normal_in_tps: f64,
    normal_out_tps: f64,
    trans_in_tps: f64,
    schedule_in_tps: f64,
}

/// Messages of a day.
#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Day {
    normal_one_day_in_num: i64,
    normal_one_day_out_num: i64,
    trans_one_day_in_num: i64,
    schedule_one_day_in_num: i64,
}

/// One set.
struct Found {
    name: String,
    tps: Tps,
    day: Day,
    /// Its part of the file.
    report: Value,
}

/// # Errors
/// There is no such cluster, or a set does not answer: then nothing is written.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let info = brokers::cluster_info(admin).await?;
    let mut report = BTreeMap::new();
    let (mut tps, mut day) = (Tps::default(), Day::default());
    for set in sets::of_cluster(&info, Some(&args.cluster))? {
        let found = of_set(admin, &set).await;
        let found = found.with_context(|| set.name.clone())?;
        tps.add(found.tps);
        day.add(found.day);
        report.insert(found.name, found.report);
    }
    let found = json!({
        "evaluateReport": report,
        "totalData": {
            "totalTps": {
                "totalNormalInTps": tps.normal_in_tps,
                "totalNormalOutTps": tps.normal_out_tps,
                "totalTransInTps": tps.trans_in_tps,
                "totalScheduleInTps": tps.schedule_in_tps,
            },
            "totalOneDayNum": day,
        },
    });
    write(&args.folder, "metrics.json", &found)
}

impl Tps {
    fn add(&mut self, other: Self) {
        self.normal_in_tps += other.normal_in_tps;
        self.normal_out_tps += other.normal_out_tps;
        self.trans_in_tps += other.trans_in_tps;
        self.schedule_in_tps += other.schedule_in_tps;
    }
}

impl Day {
    fn add(&mut self, other: Self) {
        self.normal_one_day_in_num += other.normal_one_day_in_num;
        self.normal_one_day_out_num += other.normal_one_day_out_num;
        self.trans_one_day_in_num += other.trans_one_day_in_num;
        self.schedule_one_day_in_num += other.schedule_one_day_in_num;
    }
}

async fn of_set(admin: &Admin, set: &BrokerSet) -> Result<Found, ClientError> {
    let (addr, info) = sets::reach(&set.addrs, async |addr| admin.runtime_info(addr).await).await?;
    let text = |key: &str| info.get(key).map_or("0", |value| value.trim());
    // The first of several numbers: rates are those of 10 s, 60 s and 600 s.
    let rate = |key: &str| -> f64 {
        let first = text(key).split(' ').next();
        first.and_then(|n| n.parse().ok()).unwrap_or_default()
    };
    let between = |from: &str, to: &str| {
        let count = |key: &str| text(key).parse::<i64>().unwrap_or_default();
        count(to).saturating_sub(count(from))
    };
    let half = admin.counted_at(addr, "TOPIC_PUT_NUMS", HALF_TOPIC).await?;
    let delayed = admin
        .counted_at(addr, "TOPIC_PUT_NUMS", SCHEDULE_TOPIC)
        .await?;
    let tps = Tps {
        normal_in_tps: rate("putTps"),
        normal_out_tps: rate("getTransferredTps"),
        trans_in_tps: half.stats_minute.tps,
        schedule_in_tps: delayed.stats_minute.tps,
    };
    let day = Day {
        normal_one_day_in_num: between("msgPutTotalYesterdayMorning", "msgPutTotalTodayMorning"),
        normal_one_day_out_num: between("msgGetTotalYesterdayMorning", "msgGetTotalTodayMorning"),
        trans_one_day_in_num: Flow::from(&half).day,
        schedule_one_day_in_num: Flow::from(&delayed).day,
    };
    let system = admin.system_topics_at(addr).await?;
    let topics = admin.topics_at(addr).await?;
    let topics = topics
        .keys()
        .filter(|name| !system.contains(*name) && list::is_of_users(name));
    let mut groups = admin.groups_at(addr).await?;
    groups.retain(|name, _| is_of_users(name));
    let online = admin.group_progress_at(addr, crate::status_line::reading_parts("groups", addr));
    let online = online.await?.map(|rows| {
        let rows = rows.into_iter().filter(|row| row.clients.is_some());
        BTreeSet::from_iter(rows.map(|row| row.group))
    });
    let may_be_online = |group: &&String| online.as_ref().is_none_or(|all| all.contains(*group));
    let mut clients = BTreeSet::new();
    for group in groups.keys().filter(may_be_online) {
        // A group without consumers is no error.
        let connected = admin.consumer_connection_at(addr, group).await;
        let connected = connected.unwrap_or_default().connection_set;
        clients.extend(connected.into_iter().map(|one| {
            let version = version::describe(one.version);
            format!("{}%{version}", one.language)
        }));
    }
    let report = json!({
        "runtimeEnv": {},
        "runtimeQuota": {
            "diskRatio": {
                "commitLogDiskRatio": text("commitLogDiskRatio"),
                "consumeQueueDiskRatio": text("consumeQueueDiskRatio"),
            },
            "tps": tps,
            "oneDayNum": day,
            "messageAverageSize": text("putMessageAverageSize"),
            "topicSize": topics.count(),
            "groupSize": groups.len(),
        },
        "runtimeVersion": {
            "rocketmqVersion": text("brokerVersionDesc"),
            "clientInfo": clients,
        },
    });
    Ok(Found {
        name: set.name.clone(),
        tps,
        day,
        report,
    })
}
