//! `deleteTopic`. At a terminal it asks before it deletes. Scripts without a terminal are not asked.

use std::collections::BTreeSet;

use raftmq_client::admin::changes::{self, TopicOutcome};
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::TopicOffset;
use raftmq_remoting::offset_jump;

use crate::words::counted;
use crate::{brokers, output};

#[derive(clap::Args)]
pub struct Args {
    /// Also deletes its messages and the offsets of its consumers
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// On all sets of this cluster
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: String,
    /// Does not ask for confirmation
    #[arg(short = 'y', long = "yes")]
    yes: bool,
}

/// # Errors
/// There is no such cluster, a master refuses, or the answer was no. A topic that does not exist is no error.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let Args { topic, cluster, .. } = args;
    let asks = !args.yes && output::can_ask();
    if let Err(ClientError::NoRoute { .. }) = admin.topic_route(topic).await {
        eprintln!("mqadmin: there is no topic {topic}");
    } else {
        let groups = Vec::from_iter(connected_groups(admin, args).await).join(", ");
        if !groups.is_empty() {
            eprintln!(
                "mqadmin: consumers of these groups are connected: {groups}. If a set is below version 10, stop them before \
                 {topic} is created again, or they may skip its first messages"
            );
        }
        if asks {
            output::confirm(&question(admin, args).await, false)?;
        }
    }
    let sets = brokers::whole_cluster(admin, cluster).await?;
    let outcome = changes::delete_topic(admin, cluster, &sets, topic, false).await;
    report(&outcome, cluster, topic)?;
    match outcome.name_servers.is_empty() {
        true => output::print(&format!(
            "delete topic [{topic}] from NameServer success.\n"
        )),
        false => Ok(()),
    }
}

/// Prints the outcome of a deletion. A name server that cannot be reached is only a warning, because it gets its routes from the sets.
///
/// # Errors
/// A set may still have the topic, or a name server has refused.
pub fn report(outcome: &TopicOutcome, cluster: &str, topic: &str) -> anyhow::Result<()> {
    let failures = outcome.name_servers.iter().cloned();
    let (refused, silent): (Vec<_>, Vec<_>) =
        failures.partition(|(_, error)| error.code().is_some());
    for (addr, error) in silent {
        eprintln!(
            "mqadmin: name server {addr} may keep the route or order configuration of {topic}: {error}"
        );
    }
    brokers::whole(&outcome.sets)?;
    output::print(&format!(
        "delete topic [{topic}] from cluster [{cluster}] success.\n"
    ))?;
    brokers::complete(&refused)
}

/// The groups whose connected consumers subscribe to the topic, as far as its sets respond.
async fn connected_groups(admin: &Admin, args: &Args) -> BTreeSet<String> {
    let topic = &args.topic;
    let sets = brokers::of_topic(admin, topic, Some(args.cluster.as_str())).await;
    let sets = sets.unwrap_or_default();
    let ask = async |addr: &str| admin.groups_of_topic_at(addr, topic).await;
    let responses = brokers::ask_each(&sets, ask).await;
    let mut connected = BTreeSet::new();
    for response in responses.found {
        for group in response.found {
            let members = admin.consumer_connection_at(response.addr, &group).await;
            if members.is_ok_and(|members| members.subscription_table.contains_key(topic)) {
                connected.insert(group);
            }
        }
    }
    connected
}

async fn question(admin: &Admin, args: &Args) -> String {
    let spans_jump = |at: &TopicOffset| {
        at.min_offset < at.max_offset && offset_jump::is_jump(&(at.min_offset..at.max_offset))
    };
    let messages = match admin.topic_stats(&args.topic).await {
        Ok(stats) if !stats.offset_table.values().any(spans_jump) => {
            let queues = stats.offset_table.values();
            let messages = queues.map(|at| (at.max_offset - at.min_offset).max(0));
            counted(messages.sum::<i64>(), "message")
        }
        _ => "all its messages".to_owned(),
    };
    format!("Delete {} in {} with {messages}?", args.topic, args.cluster)
}
