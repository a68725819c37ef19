//! `exportMetadata`: the topics and consumer groups of users, of one set or of a cluster.
//!
//! Of a cluster, queues are added up over its sets, as in RocketMQ.

use std::collections::BTreeMap;

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{
    SubscriptionGroupConfig, SubscriptionGroupWrapper, TopicConfig, TopicConfigSerializeWrapper,
};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::message::perm;
use raftmq_remoting::names::{is_dlq_topic, is_retry_topic};
use serde::Serialize;

use super::{FOLDER, write};
use crate::brokers::{self, Brokers};
use crate::command::group::progress_of_all::is_of_users;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    /// Writes the file to this directory
    #[arg(short = 'f', long = "filePath", value_name = "FOLDER", default_value = FOLDER)]
    folder: String,
    /// Only topics, in topic.json
    #[arg(short = 't', long = "topic", conflicts_with = "groups")]
    topics: bool,
    /// Only consumer groups, in subscriptionGroup.json
    #[arg(short = 'g', long = "subscriptionGroup")]
    groups: bool,
    /// Also retry and dead letter topics
    #[arg(short = 's', long = "specialTopic")]
    special: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_config_table: Option<BTreeMap<String, TopicConfig>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subscription_group_table: Option<BTreeMap<String, SubscriptionGroupConfig>>,
    /// Milliseconds since 1970. Only the file of a cluster has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    export_time: Option<i64>,
}

/// # Errors
/// A set does not answer: then nothing is written.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = args.brokers.sets(admin).await?;
    let ask = async |addr: &str| {
        let topics = topics(admin, addr, args.special).await?;
        Ok((topics, groups(admin, addr).await?))
    };
    let answers = brokers::ask_each(&sets, ask).await;
    answers.complete()?;
    let of_sets = answers.found.into_iter().map(|answer| answer.found);
    let name = match (args.topics, args.groups) {
        (true, _) => "topic.json",
        (_, true) => "subscriptionGroup.json",
        _ => "metadata.json",
    };
    if args.brokers.cluster().is_some() {
        let (topics, groups) = added_up(of_sets);
        let found = Metadata {
            topic_config_table: (!args.groups).then_some(topics),
            subscription_group_table: (!args.topics).then_some(groups),
            export_time: Some(machine_ms()),
        };
        return write(&args.folder, name, &found);
    }
    for (topics, groups) in of_sets {
        match (args.topics, args.groups) {
            (true, _) => write(&args.folder, name, &topics)?,
            (_, true) => write(&args.folder, name, &groups)?,
            _ => {
                let found = Metadata {
                    topic_config_table: Some(topics.topic_config_table),
                    subscription_group_table: Some(groups.subscription_group_table),
                    export_time: None,
                };
                write(&args.folder, name, &found)?;
            }
        }
    }
    Ok(())
}

/// The topics of users at one broker.
async fn topics(
    admin: &Admin,
    addr: &str,
    special: bool,
) -> Result<TopicConfigSerializeWrapper, ClientError> {
    let system = admin.system_topics_at(addr).await?;
    let mut all = admin.topic_table_at(addr).await?;
    all.topic_config_table.retain(|name, config| {
        !system.contains(name)
            && (special || !(is_retry_topic(name) || is_dlq_topic(name)))
            && perm::is_valid(config.perm)
    });
    Ok(all)
}

/// The consumer groups of users at one broker.
async fn groups(admin: &Admin, addr: &str) -> Result<SubscriptionGroupWrapper, ClientError> {
    let mut all = admin.group_table_at(addr).await?;
    all.subscription_group_table
        .retain(|name, _| is_of_users(name));
    Ok(all)
}

type Tables = (
    BTreeMap<String, TopicConfig>,
    BTreeMap<String, SubscriptionGroupConfig>,
);

/// The tables of a cluster: a topic or group has the queues of all sets.
fn added_up(
    of_sets: impl Iterator<Item = (TopicConfigSerializeWrapper, SubscriptionGroupWrapper)>,
) -> Tables {
    let (mut topics, mut groups) = Tables::default();
    for (of_set, groups_of_set) in of_sets {
        for (name, mut config) in of_set.topic_config_table {
            if let Some(known) = topics.get(&name) {
                let known: &TopicConfig = known;
                let add = i32::saturating_add;
                config.read_queue_nums = add(config.read_queue_nums, known.read_queue_nums);
                config.write_queue_nums = add(config.write_queue_nums, known.write_queue_nums);
            }
            topics.insert(name, config);
        }
        for (name, mut config) in groups_of_set.subscription_group_table {
            if let Some(known) = groups.get(&name) {
                let known: &SubscriptionGroupConfig = known;
                config.retry_queue_nums = config
                    .retry_queue_nums
                    .saturating_add(known.retry_queue_nums);
            }
            groups.insert(name, config);
        }
    }
    (topics, groups)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_of_a_cluster_are_added_up() {
        let of_set = |queues| {
            let topic = TopicConfig {
                read_queue_nums: queues,
                write_queue_nums: 1,
                ..Default::default()
            };
            let group = SubscriptionGroupConfig::default();
            let topics = TopicConfigSerializeWrapper {
                topic_config_table: [("orders".to_owned(), topic)].into(),
                ..Default::default()
            };
            let groups = SubscriptionGroupWrapper {
                subscription_group_table: [("billing".to_owned(), group)].into(),
                ..Default::default()
            };
            (topics, groups)
        };
        let (topics, groups) = added_up([of_set(4), of_set(8)].into_iter());
        let orders = &topics["orders"];
        assert_eq!((orders.read_queue_nums, orders.write_queue_nums), (12, 2));
        assert_eq!(groups["billing"].retry_queue_nums, 2);
    }
}
