//! `addBroker`, `removeBroker`: RocketMQ's commands for a process that holds several brokers, with its options.

use anyhow::{Context, bail};
use raftmq_client::Admin;
use raftmq_remoting::header::RemoveBrokerRequestHeader;

use crate::output;

#[derive(clap::Args)]
pub struct AddArgs {
    /// Any client address of the process
    #[arg(short = 'c', long = "brokerContainerAddr", value_name = "ADDR")]
    process: String,
    /// The configuration file of the new broker, on the machine of the process
    #[arg(short = 'b', long = "brokerConfigPath", value_name = "FILE")]
    path: String,
}

#[derive(clap::Args)]
pub struct RemoveArgs {
    /// Any client address of the process
    #[arg(short = 'c', long = "brokerContainerAddr", value_name = "ADDR")]
    process: String,
    /// The broker, as CLUSTER:SET:ID; clusterList shows all three
    #[arg(short = 'b', long = "brokerIdentity", value_name = "BROKER", value_parser = broker)]
    broker: RemoveBrokerRequestHeader,
}

/// # Errors
/// The process refuses the settings.
pub async fn add(admin: &Admin, args: &AddArgs) -> anyhow::Result<()> {
    admin.add_broker_from(&args.process, &args.path).await?;
    output::print(&format!("add broker to {} success\n", args.process))
}

/// # Errors
/// The process has no such broker.
pub async fn remove(admin: &Admin, args: &RemoveArgs) -> anyhow::Result<()> {
    admin.remove_broker_at(&args.process, &args.broker).await?;
    output::print(&format!("remove broker from {} success\n", args.process))
}

fn broker(text: &str) -> anyhow::Result<RemoveBrokerRequestHeader> {
    let parts: Vec<_> = text.split(':').collect();
    let [cluster, name, id] = parts[..] else {
        bail!("it has three parts, such as DefaultCluster:broker-a:0");
    };
    Ok(RemoveBrokerRequestHeader {
        broker_cluster_name: cluster.to_owned(),
        broker_name: name.to_owned(),
        broker_id: id.parse().context("the last part is a number")?,
    })
}
