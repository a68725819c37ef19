//! How far each group is behind in each topic, with RocketMQ's names, and what it has lost. Only the leader reports the lag, so that a sum over the
//! replicas of a set is right. Reads the disk, and never waits for the bucket.

use std::cmp::Reverse;
use std::collections::HashMap;

use metrics::gauge;
use raftmq_broker_core::consume::{lag, stuck_queues};
use raftmq_broker_core::filter::MessageFilter;
use raftmq_broker_core::names;
use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::read::expiring::newest_cold_time;
use raftmq_broker_core::stats::exporter::consumer_gauges;
use raftmq_broker_core::stats::series::MAX_SERIES;
use raftmq_remoting::message::StoredRecord;
use raftmq_remoting::offset_jump;
use raftmq_store::{OffsetCommit, StoreError};

use crate::services::Services;

/// In the order of [`values`].
const GAUGES: [&str; 5] = [
    "rocketmq_consumer_lag_messages",
    "rocketmq_consumer_inflight_messages",
    "rocketmq_consumer_ready_messages",
    "rocketmq_consumer_lag_latency_milliseconds",
    "rocketmq_consumer_queueing_latency_milliseconds",
];

/// Queue entries that are read to estimate how many messages of a range a filter wants.
const MAX_SAMPLE: usize = 5_000;
/// The same, when a scrape has read [`MAX_SAMPLED`] entries.
const SMALL_SAMPLE: usize = 100;
const MAX_SAMPLED: usize = 1_000_000;

/// The oldest message of a backlog. Older messages compare as less.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Oldest {
    /// It has left the log, and was stored at this time.
    Cold(i64),
    /// It has left the log, and its time has not been read yet.
    ColdUnread,
    /// It lies at this position. Times in the log do not go back, so one record is read for all queues.
    Local(i64),
}

/// A group's backlog in all queues of a topic.
#[derive(Default)]
struct Backlog {
    in_flight: i64,
    ready: i64,
    /// The queues with unconsumed messages, and their first offsets that are not consumed and not handed out.
    queues: Vec<(String, i32, [i64; 2])>,
}

/// The labels of a series, and its values.
struct Row {
    group: String,
    topic: String,
    is_retry: bool,
    backlog: Backlog,
    /// The group's lag in all topics, which the alert compares.
    group_lag: i64,
}

impl Backlog {
    fn lag(&self) -> i64 {
        self.in_flight + self.ready
    }
}

impl Row {
    fn lag(&self) -> i64 {
        self.backlog.lag()
    }

    /// The names keep the choice among equal lags the same from scrape to scrape.
    fn rank(&self) -> impl Ord {
        let lags = Reverse((self.lag() > 0, self.group_lag, self.lag()));
        (lags, self.is_retry, &self.group, &self.topic)
    }
}

struct Scrape<'a> {
    services: &'a Services,
    sampled: usize,
}

/// Returns the gauges as text. A queue without a committed offset of the group does not count. Beyond [`MAX_SERIES`] the groups
/// with the largest lags are kept, because alerts need those, and the others are counted in the recorder of this scrape.
pub fn render(services: &Services) -> String {
    let set = &services.set;
    for one in stuck_queues::oldest(set) {
        let labels = [
            ("topic", one.topic),
            ("consumer_group", one.group),
            ("queue_id", one.queue_id.to_string()),
            ("offset", one.offset.to_string()),
        ];
        gauge!("raftmq_consumer_stuck_seconds", &labels).set(one.seconds as f64);
    }
    let mut scrape = Scrape {
        services,
        sampled: 0,
    };
    let mut rows = Vec::new();
    for group in set.state().groups() {
        let group = &group.group_name;
        let commits = lag::queues_with_members(set, &services.clients, group);
        let mut topics: HashMap<(&str, bool), (Option<MessageFilter>, Backlog)> = HashMap::new();
        for commit in &commits {
            let topic = set.popped_topic(group, &commit.topic);
            let key = (topic, names::is_retry_topic(&commit.topic));
            let new = || {
                (
                    tag_filter(services, &commit.group, &commit.topic),
                    Backlog::default(),
                )
            };
            let (filter, backlog) = topics.entry(key).or_insert_with(new);
            scrape.add_queue(commit, filter.as_ref(), backlog);
        }
        let lags = topics.values().map(|(_, backlog)| backlog.lag());
        let group_lag = lags.fold(0, i64::saturating_add);
        for ((topic, is_retry), (_, backlog)) in topics {
            rows.push(Row {
                group: group.clone(),
                topic: topic.to_owned(),
                is_retry,
                backlog,
                group_lag,
            });
        }
    }
    if rows.len() > MAX_SERIES {
        rows.select_nth_unstable_by(MAX_SERIES, |a, b| a.rank().cmp(&b.rank()));
    }
    let (kept, omitted) = rows.split_at(rows.len().min(MAX_SERIES));
    gauge!("raftmq_omitted_series", "metric" => GAUGES[0]).set(omitted.len() as f64);
    let omitted_lag = omitted.iter().map(Row::lag).fold(0, i64::saturating_add);
    gauge!("raftmq_omitted_lag_messages").set(omitted_lag as f64);
    if let Some(exporter) = &set.stats.exporter {
        for row in kept.iter().filter(|row| !row.is_retry) {
            exporter.dead_letters(&row.topic, &row.group, 0);
        }
    }
    let rows = kept
        .iter()
        .map(|row| ((&*row.topic, &*row.group, row.is_retry), values(set, row)));
    consumer_gauges(&set.config(), GAUGES, rows)
}

/// Sets the gauges of recent losses. Every replica has them, because each one forgets at a restart.
pub fn observe_losses(services: &Services) {
    for loss in services.retention.recent_losses() {
        let labels = [("topic", loss.topic), ("consumer_group", loss.group)];
        gauge!("raftmq_consumer_lost_messages", &labels).set(loss.messages as f64);
    }
    for (reason, rows) in services.pops.skipped_messages() {
        for row in rows {
            let labels = [
                ("topic", row.topic),
                ("consumer_group", row.group),
                ("reason", reason.to_owned()),
            ];
            gauge!("raftmq_consumer_skipped_messages", &labels).set(row.messages as f64);
        }
    }
}

fn values(set: &BrokerSet, row: &Row) -> [i64; GAUGES.len()] {
    let Row { group, backlog, .. } = row;
    let age_at = |stage: usize| {
        let watcher = format!("{group} {}", ["consumed", "handed out"][stage]);
        let queues = backlog.queues.iter();
        let firsts = queues
            .filter_map(|(topic, id, offsets)| locate(set, &watcher, topic, *id, offsets[stage]));
        age_ms(set, firsts.min()).unwrap_or(0)
    };
    let unconsumed_ms = age_at(0);
    let ready_ms = match backlog.queues.iter().all(|(_, _, [a, b])| a == b) {
        true => unconsumed_ms,
        false => age_at(1),
    };
    [
        row.lag(),
        backlog.in_flight,
        backlog.ready,
        unconsumed_ms,
        ready_ms,
    ]
}

/// None: the queue ends before this offset.
fn locate(
    set: &BrokerSet,
    watcher: &str,
    topic: &str,
    queue_id: i32,
    offset: i64,
) -> Option<Oldest> {
    let (local_first, max) = set.local_queue_range(topic, queue_id);
    if offset < local_first {
        let time = set
            .cold()
            .ok()
            .and_then(|cold| cold.watch_store_time(watcher, topic, queue_id, offset));
        Some(time.map_or(Oldest::ColdUnread, Oldest::Cold))
    } else if offset < max {
        let entry = set.local_entry(topic, queue_id, offset);
        entry.map(|entry| Oldest::Local(entry.physical_offset))
    } else {
        None
    }
}

/// For a cold message whose time is not known, this is the least age that it can have.
fn age_ms(set: &BrokerSet, oldest: Option<Oldest>) -> Option<i64> {
    let stored = match oldest? {
        Oldest::Cold(time) => time,
        Oldest::ColdUnread => newest_cold_time(set)?,
        Oldest::Local(position) => match set.replica.read_record_at(position) {
            Err(StoreError::NotLocal { .. }) => newest_cold_time(set)?,
            record => StoredRecord::parse(&record.ok()?).ok()?.store_timestamp(),
        },
    };
    Some((set.now_ms() - stored).max(0))
}

/// The tags to which a connected group subscribes. As in RocketMQ, an SQL92 expression is not evaluated.
fn tag_filter(services: &Services, group: &str, topic: &str) -> Option<MessageFilter> {
    let wanted = services.clients.subscription(group, topic)?;
    let filter = MessageFilter::new(&wanted.expression_type, Some(&wanted.sub_string)).ok()?;
    (matches!(filter, MessageFilter::Tags(_)) && !filter.wants_all()).then_some(filter)
}

impl Scrape<'_> {
    fn add_queue(
        &mut self,
        commit: &OffsetCommit,
        filter: Option<&MessageFilter>,
        backlog: &mut Backlog,
    ) {
        let Services { set, offsets, .. } = self.services;
        let (group, topic, queue_id) = (&commit.group, &commit.topic, commit.queue_id);
        let progress = offsets.progress(group, topic, queue_id);
        let progress = progress.map_or([0, 0], |known| [known.consumed, known.handed_out]);
        let (min, max) = set.queue_range(topic, queue_id);
        // Clients may commit any number.
        let [consumed, handed_out] = progress.map(|offset| offset.clamp(min, max.max(min)));
        backlog.in_flight += match set.state().popped().in_flight(group, topic, queue_id) {
            0 => self.count(commit, filter, consumed, handed_out),
            popped => popped as i64,
        };
        backlog.ready += self.count(commit, filter, handed_out, max);
        // Only another member has these, so their tags are not known.
        let next = lag::next_offset(set, topic, queue_id, commit.offset);
        backlog.ready += offset_jump::count_at_least(next..min);
        if consumed < max {
            backlog
                .queues
                .push((topic.clone(), queue_id, [consumed, handed_out]));
        }
    }

    /// The messages between two offsets that the filter wants; in a long range estimated from its first local messages.
    fn count(
        &mut self,
        queue: &OffsetCommit,
        filter: Option<&MessageFilter>,
        from: i64,
        to: i64,
    ) -> i64 {
        let set = &self.services.set;
        let all = set.count_messages(&queue.topic, queue.queue_id, from..to);
        let Some(filter) = filter.filter(|_| all > 0) else {
            return all;
        };
        let size = match self.sampled < MAX_SAMPLED {
            true => MAX_SAMPLE.min(all as usize),
            false => SMALL_SAMPLE.min(all as usize),
        };
        self.sampled += size;
        let from = from.max(set.local_queue_range(&queue.topic, queue.queue_id).0);
        let sample = set.queue_entries(&queue.topic, queue.queue_id, from, size);
        match sample.ok().and_then(|sample| sample.local()) {
            Some(sample) if !sample.is_empty() => {
                let wanted = sample.iter().filter(|e| filter.may_match(e.tags_code));
                (all as f64 * wanted.count() as f64 / sample.len() as f64).round() as i64
            }
            _ => all,
        }
    }
}
