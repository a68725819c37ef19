//! `skipAccumulatedMessage`: a group goes on at the end of each queue. At a terminal it asks before. Scripts are not asked.

use raftmq_client::Admin;

use super::reset;
use crate::output;

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 'g', long = "group", value_name = "GROUP")]
    group: String,
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// Only in this cluster
    #[arg(short = 'c', long = "cluster", value_name = "CLUSTER")]
    cluster: Option<String>,
    /// As in resetOffsetByTime
    #[arg(short = 'f', long = "force", value_name = "true|false", default_value_t = true, action = clap::ArgAction::Set)]
    force: bool,
    /// Does not ask for confirmation
    #[arg(short = 'y', long = "yes")]
    yes: bool,
}

/// # Errors
/// As `resetOffsetByTime`.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let to_the_end = reset::Args {
        group: args.group.clone(),
        topic: args.topic.clone(),
        timestamp: reset::TO_THE_END,
        cluster: args.cluster.clone(),
        force: args.force,
        yes: args.yes || !output::can_ask(),
        addr: None,
        queue: None,
        offset: None,
    };
    reset::run(admin, &to_the_end).await
}
