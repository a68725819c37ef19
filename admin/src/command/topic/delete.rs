//! `deleteTopic`. At a terminal it asks before it deletes. Scripts without a terminal are not asked.

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::TopicOffset;
use raftmq_remoting::offset_jump;

use crate::output;
use crate::words::counted;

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
    match admin.topic_route(topic).await {
        Err(ClientError::NoRoute { .. }) => eprintln!("mqadmin: there is no topic {topic}"),
        _ if asks => output::confirm(&question(admin, args).await, false)?,
        _ => {}
    }
    admin.delete_topic(cluster, topic).await?;
    output::print(&format!(
        "delete topic [{topic}] from cluster [{cluster}] success.\n\
         delete topic [{topic}] from NameServer success.\n"
    ))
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
