//! Gauges of delayed messages, half messages and overdue pops, with RocketMQ's names. Only the leader reports them. Reads the disk.

use std::collections::HashMap;

use metrics::gauge;
use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::stats::exporter::STORAGE_LABELS;
use raftmq_remoting::message::{StoredRecord, properties as prop};
use raftmq_store::TimerKey;

/// Timers, half messages and overdue pops that a scrape looks at; the next ones first.
const MAX_LISTED: usize = 100_000;
/// Messages that a scrape reads to learn their topics. With more of them, the shares of the topics are estimated.
const MAX_READ: usize = 1_000;
/// RocketMQ's classes of the time until delivery, s.
const TIMER_BOUNDS: [i64; 8] = [5, 60, 300, 900, 3_600, 14_400, 28_800, 86_400];

/// Sets the gauges in the recorder of this scrape.
pub fn observe(set: &BrokerSet) {
    timers(set);
    overdue_pops(set);
    let halves = set.state().transactions(0, MAX_LISTED).unwrap_or_default();
    let positions: Vec<i64> = halves.iter().map(|half| half.position).collect();
    for (topic, count) in by_topic(set, &positions, positions.len() as u64) {
        gauge!("rocketmq_half_messages", "topic" => topic).set(count);
    }
}

fn timers(set: &BrokerSet) {
    let start = TimerKey {
        deliver_at_ms: 0,
        physical_offset: 0,
    };
    let Ok(keys) = set.state().timers().due_after(start, i64::MAX, MAX_LISTED) else {
        return;
    };
    let now = set.now_ms();
    let due_within =
        |seconds: i64| keys.partition_point(|k| k.deliver_at_ms <= now + seconds * 1_000);
    let late_ms = keys.first().map_or(0, |first| now - first.deliver_at_ms);
    gauge!("rocketmq_timer_dequeue_lag", &STORAGE_LABELS).set(due_within(0) as f64);
    gauge!(
        "rocketmq_timer_dequeue_latency_milliseconds",
        &STORAGE_LABELS
    )
    .set(late_ms.max(0) as f64);
    let labels = |name: &'static str, value: String| {
        let [first, second] = STORAGE_LABELS.map(|(name, value)| (name, value.to_owned()));
        [first, second, (name, value)]
    };
    let mut before = due_within(0);
    for bound in TIMER_BOUNDS {
        let count = due_within(bound) - std::mem::replace(&mut before, due_within(bound));
        let labels = labels("timer_bound_s", bound.to_string());
        gauge!("rocketmq_timer_message_snapshot", &labels).set(count as f64);
    }
    let total = match keys.len() {
        MAX_LISTED => set.stats.pending_timers(set.state()),
        all => all as u64,
    };
    let positions: Vec<i64> = keys.iter().map(|key| key.physical_offset).collect();
    for (topic, count) in by_topic(set, &positions, total) {
        gauge!("rocketmq_timing_messages", &labels("topic", topic)).set(count);
    }
}

/// Popped messages whose invisible time is over, and that are not stored again yet.
fn overdue_pops(set: &BrokerSet) {
    let now = set.now_ms();
    let due = set.state().popped().due(now, MAX_LISTED);
    let times = due
        .iter()
        .flat_map(|(id, one)| one.times(id.pop_time, true));
    let late = times.map(|(_, at)| now - at).filter(|late| *late >= 0);
    let (count, longest) = late.fold((0, 0), |(count, longest), late| {
        (count + 1, late.max(longest))
    });
    gauge!("rocketmq_pop_revive_lag_milliseconds", "queue_id" => "0").set(count);
    gauge!("rocketmq_pop_revive_latency_milliseconds", "queue_id" => "0").set(longest as f64);
}

/// Divides `total` among the topics for which the messages at these positions wait.
fn by_topic(set: &BrokerSet, positions: &[i64], total: u64) -> HashMap<String, f64> {
    let sample = positions
        .iter()
        .step_by(positions.len().div_ceil(MAX_READ).max(1));
    let weight = total as f64 / sample.len() as f64;
    let topic_at = |position: &i64| {
        let record = set.replica.read_record_at(*position).ok()?;
        let record = StoredRecord::parse(&record).ok()?;
        record.property(prop::REAL_TOPIC).map(str::to_owned)
    };
    let mut counts: HashMap<String, f64> = HashMap::new();
    for topic in sample.filter_map(topic_at) {
        *counts.entry(topic).or_default() += weight;
    }
    counts.values_mut().for_each(|count| *count = count.round());
    counts
}
