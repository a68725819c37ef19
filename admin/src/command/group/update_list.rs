//! `updateSubGroupList`: the consumer groups of a file, at each set all or none.

use raftmq_client::Admin;
use raftmq_remoting::body::SubscriptionGroupConfig;

use crate::brokers::{self, Brokers};
use crate::lists;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    /// A JSON array of groups, as [{"groupName":"billing","retryMaxTimes":16}]
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    file: String,
}

/// # Errors
/// The file is no list of groups. A set refuses or cannot be reached; the others have the groups.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let groups = lists::read(&args.file, "group", |group: &SubscriptionGroupConfig| {
        &group.group_name
    })?;
    let sets = args.brokers.sets(admin).await?;
    let put = async |addr: &str| admin.put_groups_at(addr, groups.clone()).await;
    brokers::change_each(&sets, put, |addr, ()| {
        format!("submit batch of group config to {addr} success, please check the result later.")
    })
    .await
}
