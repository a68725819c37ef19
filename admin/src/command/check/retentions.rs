//! Sets with a bucket that keep messages for different times.
//!
//! The messages of a topic are spread over the sets, so the shortest retention leaves gaps in its history. The commands in the
//! findings always lengthen a retention, because a shorter one would delete messages.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_client::admin::shell::quoted;
use raftmq_remoting::body::TopicConfig;

use super::{Finding, Level};
use crate::command::process::set_settings::{self, Settings};

/// The setting with the retention of the bucket.
pub const BUCKET_TIME: &str = "tieredStoreFileReservedTime";
/// The bucket keeps messages for this time at least.
const LOCAL_TIME: &str = "fileReservedTime";
const RESERVE_TIME: &str = "reserve.time";
/// Topics that get a finding each.
const MAX_TOPICS: usize = 5;

/// A set with a bucket.
pub struct SetRetention<'a> {
    pub name: &'a str,
    pub settings: &'a Settings,
    pub topics: &'a BTreeMap<String, TopicConfig>,
}

impl SetRetention<'_> {
    /// Returns the hours of topics without `reserve.time`, or infinity for ever.
    fn default_hours(&self) -> Option<f64> {
        let hours = |key| self.settings.get(key)?.value.parse::<f64>().ok();
        let bucket =
            hours(BUCKET_TIME).map(|hours| if hours < 0.0 { f64::INFINITY } else { hours });
        Some(bucket?.max(hours(LOCAL_TIME)?))
    }

    fn own_hours(&self, topic: &str) -> Option<f64> {
        let value = self.topics.get(topic)?.attributes.get(RESERVE_TIME)?;
        value.parse().ok().filter(|hours| *hours > 0.0)
    }
}

fn words(hours: f64) -> String {
    match hours.is_finite() {
        true => format!("for {hours} hours"),
        false => "for ever".to_owned(),
    }
}

/// Returns the value of a setting or an attribute for these hours.
fn value(hours: f64) -> String {
    (if hours.is_finite() { hours } else { -1.0 }).to_string()
}

/// Returns a warning for each set that keeps `what` for a shorter time than another one.
fn shorter<'a>(
    sets: impl Iterator<Item = (&'a str, f64)>,
    what: &str,
    command: impl Fn(&str, f64) -> String,
) -> Vec<Finding> {
    let sets = Vec::from_iter(sets);
    let Some(&(longest_set, longest)) = sets.iter().max_by(|a, b| a.1.total_cmp(&b.1)) else {
        return Vec::new();
    };
    let warning = |&(set, hours): &(&str, f64)| {
        let text = format!(
            "the sets have different retentions: {set} keeps {what} {}, and {longest_set} {}. To keep them as long: {}",
            words(hours),
            words(longest),
            command(set, longest)
        );
        Finding::new(Level::Warn, "retention", text)
    };
    let shorter = sets.iter().filter(|(_, hours)| *hours < longest);
    shorter.map(warning).collect()
}

/// Compares the retention of topics without `reserve.time`.
pub fn of_sets(sets: &[SetRetention<'_>]) -> Vec<Finding> {
    let hours = (sets.iter()).filter_map(|set| Some((set.name, set.default_hours()?)));
    shorter(hours, "messages", |set, hours| {
        set_settings::command(set, BUCKET_TIME, &value(hours))
    })
}

/// Compares the topics that have a `reserve.time` in any set.
pub fn of_topics(sets: &[SetRetention<'_>]) -> Vec<Finding> {
    let with_own_time = sets.iter().flat_map(|set| {
        let topics = set.topics.keys();
        topics.filter(|topic| set.own_hours(topic).is_some())
    });
    let of_topic = |topic: &String| {
        let holders = sets.iter().filter(|set| set.topics.contains_key(topic));
        let hours = holders.filter_map(|set| {
            let hours = set.own_hours(topic).or(set.default_hours())?;
            Some((set.name, hours))
        });
        shorter(hours, &format!("the topic {topic}"), |set, hours| {
            // For a topic, -1 stands for the set's retention, which may be shorter than for ever.
            let hours = hours.min(f64::from(i32::MAX));
            let topic = quoted(topic);
            format!("mqadmin updateTopic -b {set} -t {topic} -a +{RESERVE_TIME}={hours}")
        })
    };
    let topics = BTreeSet::from_iter(with_own_time).into_iter().map(of_topic);
    let mut differing = topics.filter(|findings| !findings.is_empty());
    let mut findings = Vec::from_iter(differing.by_ref().take(MAX_TOPICS).flatten());
    let more = differing.count();
    if more > 0 {
        let text = format!("the sets have different retentions for further topics: {more}");
        findings.push(Finding::new(Level::Warn, "retention", text));
    }
    findings
}
