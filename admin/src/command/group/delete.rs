//! `deleteSubGroup`.

use raftmq_client::Admin;
use raftmq_client::admin::{Failure, changes};
use raftmq_remoting::names::{dlq_topic, retry_topic};
use raftmq_remoting::response_code;

use crate::brokers::{self, Brokers};
use crate::command::topic::delete::report;
use crate::sets::none_failed;

#[derive(clap::Args)]
pub struct Args {
    /// With -c also deletes its retry and dead letter topics
    #[arg(short = 'g', long = "groupName", value_name = "GROUP")]
    group: String,
    #[command(flatten)]
    brokers: Brokers,
    /// Whether to delete its offsets, too
    #[arg(short = 'r', long = "removeOffset", value_name = "true|false")]
    remove_offset: Option<bool>,
}

/// # Errors
/// A set refuses or cannot be reached; the others have deleted it. A group that does not exist is no error.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let group = &args.group;
    let remove_offset = args.remove_offset.unwrap_or_default();
    let mut sets = args.brokers.sets(admin).await?;
    let responses = changes::delete_group(admin, &sets, group, remove_offset).await;
    let place = match args.brokers.cluster() {
        Some(cluster) => format!(" in cluster [{cluster}]"),
        None => String::new(),
    };
    brokers::print_accepted(&responses, |addr| {
        format!("delete subscription group [{group}] from broker [{addr}]{place} success.")
    })?;
    let mut failures = Vec::from_iter(
        brokers::complete(&responses.failed)
            .err()
            .map(|error| error.to_string()),
    );
    // A set that keeps the group keeps its topics, too.
    sets.retain(|set| responses.accepted.iter().any(|one| one.name == set.name));
    let is_partial = !failures.is_empty();
    if let Some(cluster) = args.brokers.cluster().filter(|_| !sets.is_empty()) {
        for topic in [retry_topic(group), dlq_topic(group)] {
            let outcome = changes::delete_topic(admin, cluster, &sets, &topic, is_partial).await;
            let failed = &outcome.sets.failed;
            // The POP retries of another group can have the same topic.
            let is_shared =
                |(_, error): &Failure| error.code() == Some(response_code::ILLEGAL_OPERATION);
            if let Some((_, error)) = failed.first().filter(|_| failed.iter().all(is_shared)) {
                eprintln!("mqadmin: {topic} is not deleted: {error}");
            } else if is_partial && failed.is_empty() {
                brokers::print_accepted(&outcome.sets, |addr| {
                    format!("delete topic [{topic}] from broker [{addr}] success.")
                })?;
            } else if let Err(error) = report(&outcome, cluster, &topic) {
                failures.push(format!("{topic}: {error}"));
            }
        }
    }
    none_failed(&failures)
}
