//! Requests to clean up: `deleteExpiredCommitLog`, `cleanExpiredCQ`, `cleanUnusedTopic`, `exportPopRecord`.

use anyhow::Context;
use raftmq_client::Admin;
use raftmq_remoting::request_code;

use crate::brokers::{self, Brokers};
use crate::output;

#[derive(clap::Args)]
pub struct Args {
    /// Address of a broker, or the name of a broker set; without -b and -c all sets of all clusters
    #[arg(
        short = 'b',
        long = "brokerAddr",
        value_name = "ADDR",
        conflicts_with = "cluster"
    )]
    addr: Option<String>,
    /// All sets of this cluster
    #[arg(short = 'c', long = "cluster", value_name = "CLUSTER")]
    cluster: Option<String>,
}

#[derive(clap::Args)]
pub struct PopArgs {
    #[command(flatten)]
    brokers: Brokers,
    /// As in RocketMQ's tool; with false no broker is contacted
    #[arg(short = 'd', long = "dryRun", value_name = "true|false")]
    ask: Option<bool>,
}

/// # Errors
/// A set refuses or cannot be reached; the others have done it.
pub async fn run(admin: &Admin, args: &Args, code: i32) -> anyhow::Result<()> {
    let sets = brokers::chosen(admin, args.addr.as_deref(), args.cluster.as_deref()).await?;
    let tidy_up = async |addr: &str| admin.tidy_up_at(addr, code).await;
    brokers::ask_each(&sets, tidy_up).await.complete()?;
    output::print("success\n")
}

/// # Errors
/// A broker does not answer.
pub async fn pop_records(admin: &Admin, args: &PopArgs) -> anyhow::Result<()> {
    let dry_run = args.ask == Some(false);
    let replicas = args.brokers.replicas(admin).await?;
    let ask = async |addr: &str| {
        if !dry_run {
            admin.tidy_up_at(addr, request_code::POP_ROLLBACK).await?;
        }
        admin.broker_config(addr).await
    };
    let answers = brokers::ask_each(&replicas, ask).await;
    for answer in &answers.found {
        let name = answer.found.get("brokerName");
        let name = name.context("the broker does not report its name")?;
        let addr = answer.addr;
        output::print(&format!(
            "Export broker records, brokerName={name}, brokerAddr={addr}, dryRun={dry_run}\n"
        ))?;
    }
    answers.complete()
}
