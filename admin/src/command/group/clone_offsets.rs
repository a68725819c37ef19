//! `cloneGroupOffset`: a group begins where another one is.

use anyhow::bail;
use raftmq_client::Admin;
use raftmq_client::admin::changes;
use raftmq_remoting::header::CloneGroupOffsetRequestHeader;

use crate::{brokers, output};

#[derive(clap::Args)]
pub struct Args {
    /// Source consumer group
    #[arg(short = 's', long = "srcGroup", value_name = "GROUP")]
    from: String,
    /// Destination consumer group
    #[arg(short = 'd', long = "destGroup", value_name = "GROUP")]
    to: String,
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// Whether to copy even if the source group no longer subscribes to the topic
    #[arg(short = 'o', long = "offline", value_name = "true|false")]
    offline: Option<bool>,
}

/// # Errors
/// There is no such topic or group. A set refuses or cannot be reached; the others have done it.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let Args {
        from, to, topic, ..
    } = args;
    let sets = brokers::of_topic_to_change(admin, topic, None).await?;
    let groups = brokers::ask_each(&sets, async |addr: &str| admin.groups_at(addr).await).await;
    for group in [from, to] {
        let mut known = groups.found.iter();
        if !known.any(|answer| answer.found.contains_key(group)) {
            groups.complete()?;
            bail!("there is no consumer group {group}");
        }
    }
    let header = CloneGroupOffsetRequestHeader {
        src_group: from.clone(),
        dest_group: to.clone(),
        topic: Some(topic.clone()),
        offline: args.offline.unwrap_or(true),
    };
    let responses = changes::clone_offsets(admin, &sets, &header).await;
    brokers::print_warnings(&responses);
    brokers::whole(&responses)?;
    output::print(&format!(
        "clone group offset success. srcGroup[{from}], destGroup=[{to}], topic[{topic}]\n"
    ))
}
