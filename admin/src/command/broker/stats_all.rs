//! `statsAll`: messages sent to each topic and consumed by each of its groups.

use std::collections::BTreeMap;

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{Flow, TopicUsage};
use serde::Serialize;

use crate::command::topic::list::{is_of_users, topic_by_topic};
use crate::output;
use crate::{brokers, lag, status_line, table};

#[derive(clap::Args)]
pub struct Args {
    /// Only topics with traffic in the last 24 hours
    #[arg(short = 'a', long = "activeTopic")]
    active: bool,
    /// Only this topic
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: Option<String>,
}

#[derive(Default)]
struct Topic {
    sent: Flow,
    groups: BTreeMap<String, Group>,
}

#[derive(Default)]
struct Group {
    got: Flow,
    behind: i64,
}

/// A topic with one of its groups, or without any.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row<'a> {
    topic: &'a str,
    consumer_group: Option<&'a str>,
    accumulation: i64,
    in_tps: f64,
    out_tps: f64,
    #[serde(rename = "inMsg24Hour")]
    in_day: i64,
    #[serde(rename = "outMsg24Hour")]
    out_day: i64,
}

/// # Errors
/// A set does not answer; the others are printed first.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = brokers::registered(admin, None).await?;
    let answers = brokers::ask_each(&sets, async |addr| of_set(admin, addr, args).await).await;
    let mut topics: BTreeMap<&str, Topic> = BTreeMap::new();
    for row in answers.found.iter().flat_map(|answer| &answer.found) {
        topics.entry(&row.topic).or_default().add(row);
    }
    let mut rows: Vec<_> = topics.iter().flat_map(|(name, t)| t.rows(name)).collect();
    rows.retain(|row| !args.active || row.in_day > 0 || row.out_day > 0);
    output::show(&rows, |rows| render(rows))?;
    answers.complete()
}

async fn of_set(admin: &Admin, addr: &str, args: &Args) -> Result<Vec<TopicUsage>, ClientError> {
    let progress = status_line::reading_parts("statistics", addr);
    if args.topic.is_none()
        && let Some(rows) = admin.topic_usage_at(addr, progress).await?
    {
        return Ok(rows);
    }
    let is_wanted = |name: &str| match &args.topic {
        Some(topic) => topic == name,
        None => is_of_users(name),
    };
    let mut rows = topic_by_topic(admin, addr, is_wanted).await?;
    let total = rows.len();
    for (done, row) in rows.iter_mut().enumerate() {
        status_line::reading("statistics", addr, done, total);
        let (name, key) = match &row.group {
            Some(group) => {
                let stats = admin
                    .consume_stats_at(addr, group, Some(&row.topic))
                    .await?;
                row.diff = lag::of_queues(&stats);
                ("GROUP_GET_NUMS", format!("{}@{group}", row.topic))
            }
            None => ("TOPIC_PUT_NUMS", row.topic.clone()),
        };
        row.flow = Flow::from(&admin.counted_at(addr, name, &key).await?);
    }
    Ok(rows)
}

impl Topic {
    fn add(&mut self, row: &TopicUsage) {
        let flow = match &row.group {
            Some(name) => {
                let group = self.groups.entry(name.clone()).or_default();
                group.behind = group.behind.saturating_add(row.diff);
                &mut group.got
            }
            None => &mut self.sent,
        };
        flow.tps += row.flow.tps;
        flow.day += row.flow.day;
    }

    fn rows<'a>(&'a self, topic: &'a str) -> Vec<Row<'a>> {
        let row = |consumer_group, group: &Group| Row {
            topic,
            consumer_group,
            accumulation: group.behind.max(0),
            in_tps: self.sent.tps,
            out_tps: group.got.tps,
            in_day: self.sent.day,
            out_day: group.got.day,
        };
        match self.groups.is_empty() {
            true => vec![row(None, &Group::default())],
            false => {
                let groups = self.groups.iter();
                groups
                    .map(|(name, group)| row(Some(name.as_str()), group))
                    .collect()
            }
        }
    }
}

const HEADINGS: [&str; 7] = [
    "#Topic",
    "#Consumer Group",
    "#Accumulation",
    "#InTPS",
    "#OutTPS",
    "#InMsg24Hour",
    "#OutMsg24Hour",
];

fn render(rows: &[Row]) -> String {
    let rows: Vec<_> = rows
        .iter()
        .map(|row| {
            let (out_tps, out_day) = match row.consumer_group {
                Some(_) => (format!("{:.2}", row.out_tps), row.out_day.to_string()),
                None => (String::new(), "NO_CONSUMER".to_owned()),
            };
            [
                row.topic.to_owned(),
                row.consumer_group.unwrap_or_default().to_owned(),
                row.accumulation.to_string(),
                format!("{:.2}", row.in_tps),
                out_tps,
                row.in_day.to_string(),
                out_day,
            ]
        })
        .collect();
    table::render(HEADINGS, &rows)
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::{BrokerStatsData, BrokerStatsItem};

    use super::*;

    #[test]
    fn a_topic_has_a_line_for_each_group_or_one() {
        let item = |sum, tps| BrokerStatsItem {
            avgpt: 0.0,
            sum,
            tps,
        };
        let sent = Flow::from(&BrokerStatsData {
            stats_day: item(0, 0.0),
            stats_hour: item(70, 0.1),
            stats_minute: item(6, 1.5),
        });
        let lonely = Topic {
            sent,
            ..Topic::default()
        };
        let group = Group {
            got: sent,
            behind: 4,
        };
        let consumed = Topic {
            sent,
            groups: [("billing".to_owned(), group)].into(),
        };
        let mut rows = consumed.rows("orders");
        rows.extend(lonely.rows("unread"));
        assert_eq!(
            render(&rows),
            "\
#Topic  #Consumer Group  #Accumulation  #InTPS  #OutTPS  #InMsg24Hour  #OutMsg24Hour
orders  billing                      4    1.50  1.50               70  70
unread                               0    1.50                     70  NO_CONSUMER
"
        );
    }
}
