//! `topicList`.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::TopicUsage;
use raftmq_remoting::names::{is_dlq_topic, is_retry_topic};
use serde::Serialize;

use crate::output;
use crate::{brokers, sets, status_line, table};

#[derive(clap::Args)]
pub struct Args {
    /// Also shows the cluster and the consumer groups of each topic, and omits retry and dead letter topics
    #[arg(short = 'c', long = "clusterModel")]
    groups: bool,
}

/// Cluster and group are set only with -c. A topic has a line for each group, and one line without any.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_name: Option<String>,
    topic: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumer_group: Option<String>,
}

/// # Errors
/// No name server answers; with -c, a set does not, and the others are printed first.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    match args.groups {
        true => with_groups(admin).await,
        false => names(admin).await,
    }
}

async fn names(admin: &Admin) -> anyhow::Result<()> {
    let topics = admin.topic_list().await?.into_iter();
    let rows: Vec<_> = topics
        .map(|topic| Row {
            topic,
            ..Row::default()
        })
        .collect();
    output::show(&rows, |rows| {
        rows.iter().map(|row| format!("{}\n", row.topic)).collect()
    })
}

async fn with_groups(admin: &Admin) -> anyhow::Result<()> {
    let info = brokers::cluster_info(admin).await?;
    let mut rows = Vec::new();
    let mut incomplete = None;
    for cluster in info.cluster_addr_table.keys() {
        let sets = sets::of_cluster(&info, Some(cluster))?;
        let answers = brokers::ask_each(&sets, async |addr| of_set(admin, addr).await).await;
        incomplete = incomplete.or(answers.complete().err());
        let mut topics: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for row in answers.found.iter().flat_map(|answer| &answer.found) {
            topics
                .entry(&row.topic)
                .or_default()
                .extend(row.group.clone());
        }
        for (topic, groups) in topics {
            // A topic without groups has a line, too.
            let nobody = groups.is_empty().then_some(None);
            let groups = groups.into_iter().map(Some).chain(nobody);
            rows.extend(groups.map(|consumer_group| Row {
                cluster_name: Some(cluster.clone()),
                topic: topic.to_owned(),
                consumer_group,
            }));
        }
    }
    output::show(&rows, |rows| render(rows))?;
    incomplete.map_or(Ok(()), Err)
}

async fn of_set(admin: &Admin, addr: &str) -> Result<Vec<TopicUsage>, ClientError> {
    let progress = status_line::reading_parts("topics", addr);
    match admin.topic_usage_at(addr, progress).await? {
        Some(rows) => Ok(rows),
        None => topic_by_topic(admin, addr, is_of_users).await,
    }
}

/// The names in the rows of [`Admin::topic_usage_at`], from a request for each wanted topic. Every broker knows that request.
pub async fn topic_by_topic(
    admin: &Admin,
    addr: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<TopicUsage>, ClientError> {
    let mut topics = admin.topics_at(addr).await?;
    topics.retain(|name, _| is_wanted(name));
    let mut rows = Vec::new();
    for (done, topic) in topics.keys().enumerate() {
        status_line::reading("topics", addr, done, topics.len());
        let groups = admin.groups_of_topic_at(addr, topic).await?.into_iter();
        rows.extend(groups.map(Some).chain([None]).map(|group| TopicUsage {
            topic: topic.clone(),
            group,
            ..TopicUsage::default()
        }));
    }
    Ok(rows)
}

/// Whether users own a topic, and not a consumer group.
pub fn is_of_users(topic: &str) -> bool {
    !is_retry_topic(topic) && !is_dlq_topic(topic)
}

fn render(rows: &[Row]) -> String {
    let cells: Vec<_> = rows
        .iter()
        .map(|row| {
            [
                row.cluster_name.clone().unwrap_or_default(),
                row.topic.clone(),
                row.consumer_group.clone().unwrap_or_default(),
            ]
        })
        .collect();
    table::render(["#Cluster Name", "#Topic", "#Consumer Group"], &cells)
}
