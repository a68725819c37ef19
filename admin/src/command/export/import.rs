//! `importMetadata`: the topics and consumer groups of a file that `exportMetadata` has written, ours or RocketMQ's.
//!
//! The file of a cluster has the queues of all its sets. They are divided among the sets that get the topic.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use raftmq_client::Admin;
use raftmq_remoting::body::{SubscriptionGroupConfig, TopicConfig};
use raftmq_remoting::json_file;
use serde::Deserialize;

use crate::brokers::{self, Brokers};
use crate::words::counted;
use crate::{lists, output};

/// Topics or groups of one request. A broker takes at most 4 096 of them, in 4 MiB.
const AT_ONCE: usize = 500;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    /// metadata.json, topic.json or subscriptionGroup.json
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    file: String,
    /// Shows what would be created or changed; changes nothing
    #[arg(long = "dry-run")]
    dry_run: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    topic_config_table: BTreeMap<String, TopicConfig>,
    subscription_group_table: BTreeMap<String, SubscriptionGroupConfig>,
    /// It is the file of a cluster.
    export_time: Option<i64>,
}

/// # Errors
/// The file has neither topics nor groups. A set refuses or cannot be reached; the others have them.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let metadata = read(&args.file).with_context(|| args.file.clone())?;
    let sets = args.brokers.sets(admin).await?;
    let (topics, groups) = metadata.for_each_of(sets.len());
    let found = format!(
        "{} and {}",
        counted(topics.len(), "topic"),
        counted(groups.len(), "consumer group")
    );
    if args.dry_run {
        let names = topics.iter().map(|topic| &topic.topic_name);
        let names = names.chain(groups.iter().map(|group| &group.group_name));
        let names: String = names.map(|name| format!("{name}\n")).collect();
        let sets = counted(sets.len(), "broker set");
        return output::print(&format!("{names}{found} for {sets}\n"));
    }
    let put = async |addr: &str| {
        for topics in topics.chunks(AT_ONCE) {
            admin
                .put_topics_of_sets_at(addr, topics.to_vec(), &sets)
                .await?;
        }
        for groups in groups.chunks(AT_ONCE) {
            admin.put_groups_at(addr, groups.to_vec()).await?;
        }
        Ok(())
    };
    let answers = brokers::ask_each(&sets, put).await;
    for answer in &answers.found {
        output::print(&format!("import {found} to {} success\n", answer.addr))?;
    }
    answers.complete()
}

fn read(file: &str) -> anyhow::Result<Metadata> {
    let written: serde_json::Value = json_file::from_slice(&std::fs::read(file)?)?;
    let metadata: Metadata = json_file::from_value(written.clone())?;
    for (name, topic) in &metadata.topic_config_table {
        let written = &written["topicConfigTable"][name];
        lists::refuse_unknown_fields(&format!("topic {name}"), written, topic)?;
    }
    for (name, group) in &metadata.subscription_group_table {
        let written = &written["subscriptionGroupTable"][name];
        lists::refuse_unknown_fields(&format!("group {name}"), written, group)?;
    }
    ensure!(
        !(metadata.topic_config_table.is_empty() && metadata.subscription_group_table.is_empty()),
        "there is neither a topicConfigTable nor a subscriptionGroupTable"
    );
    Ok(metadata)
}

impl Metadata {
    /// The part that each of several sets gets.
    fn for_each_of(self, sets: usize) -> (Vec<TopicConfig>, Vec<SubscriptionGroupConfig>) {
        let sets = match self.export_time {
            Some(_) => i32::try_from(sets).unwrap_or(i32::MAX).max(1),
            None => 1,
        };
        let share = |queues: i32| match queues {
            ..=0 => queues,
            queues => (queues - 1) / sets + 1,
        };
        let topics = self
            .topic_config_table
            .into_iter()
            .map(|(name, mut topic)| {
                topic.topic_name = name;
                topic.read_queue_nums = share(topic.read_queue_nums);
                topic.write_queue_nums = share(topic.write_queue_nums);
                topic
            });
        let groups = self.subscription_group_table.into_iter();
        let groups = groups.map(|(name, mut group)| {
            group.group_name = name;
            group.retry_queue_nums = share(group.retry_queue_nums);
            group
        });
        (topics.collect(), groups.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_of_a_cluster_are_divided() {
        let queues = |text: &str, sets| {
            let metadata: Metadata = json_file::from_slice(text.as_bytes()).unwrap();
            let (topics, _) = metadata.for_each_of(sets);
            (topics[0].read_queue_nums, topics[0].write_queue_nums)
        };
        let table = r#""topicConfigTable":{"t":{"readQueueNums":16,"writeQueueNums":1}}"#;
        let of_cluster = format!("{{{table},\"exportTime\":1}}");
        assert_eq!(queues(&of_cluster, 2), (8, 1));
        assert_eq!(queues(&of_cluster, 3), (6, 1), "none is lost");
        assert_eq!(queues(&format!("{{{table}}}"), 2), (16, 1), "of one set");
    }
}
