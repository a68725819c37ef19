//! `updateTopicPerm`: whether a topic can be written and read.

use anyhow::anyhow;
use raftmq_client::Admin;
use raftmq_remoting::body::TopicConfig;

use super::described;
use crate::brokers::{self, Brokers};
use crate::output;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// 2: write, 4: read, 6: both
    #[arg(short = 'p', long = "perm", value_name = "2|4|6")]
    perm: i32,
}

/// The permission of a topic at one broker, before and after.
struct PermChange {
    before: i32,
    after: TopicConfig,
}

/// # Errors
/// No set has the topic. A set refuses or cannot be reached; the others have changed it.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let Args { topic, perm, .. } = args;
    let sets = args.brokers.sets(admin).await?;
    let change = async |addr: &str| {
        let Some(mut config) = admin.topic_config_at(addr, topic).await? else {
            return Ok(None);
        };
        let before = std::mem::replace(&mut config.perm, *perm);
        // None of them changes.
        config.attributes.clear();
        if before != *perm {
            admin.create_topic_at(addr, &config).await?;
        }
        let after = config;
        Ok(Some(PermChange { before, after }))
    };
    let answers = brokers::ask_each(&sets, change).await;
    if answers.found.iter().all(|answer| answer.found.is_none()) {
        answers.complete()?;
        return Err(anyhow!("there is no topic {topic}"));
    }
    for answer in &answers.found {
        let Some(PermChange { before, after }) = &answer.found else {
            // A topic need not be in every set of its cluster.
            continue;
        };
        output::print(&match before == perm {
            true => "new perm equals to the old one!\n".to_owned(),
            false => format!(
                "update topic perm from {before} to {perm} in {} success.\n",
                answer.addr
            ),
        })?;
        // RocketMQ's tool prints it for one broker only.
        if before != perm && args.brokers.cluster().is_none() {
            output::print(&format!("{}.\n", described(after)))?;
        }
    }
    answers.complete()
}
