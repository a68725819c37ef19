//! Finds the backlogs whose oldest messages will be deleted soon, because they expire or because the disk is short of space.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ahash::{HashMap, HashSet};
use raftmq_raft::TrimPoint;
use raftmq_remoting::body::BacklogAtRisk;
use raftmq_store::OffsetCommit;
use raftmq_store::group_member::group_of;
use raftmq_tiered::retention::RetentionRules;

use super::{Activity, Groups};
use crate::clients::Clients;
use crate::retention::{Retention, policy_in, situation};
use crate::set::BrokerSet;
use crate::set::losses::DAY_MS;
use crate::set::read::lookup::Lookup;
use crate::set::write::disk::{NEARLY_LOW, low_percent, used_percent};

/// A message expires soon in this last part of its retention, and a day before its end at the earliest.
const LAST_PART: i64 = 4;
/// This oldest part of the log counts as the first that a short disk deletes.
const OLDEST_PART: u64 = 10;
/// One request reads the oldest unconsumed message of so many queues. Those with the largest unconsumed share come first.
const MAX_QUEUES: usize = 4_096;

/// The unconsumed messages of a group in one queue.
struct Backlog {
    /// Its offset is that of the oldest of them.
    queue: OffsetCommit,
    messages: i64,
    /// Their share of the queue's messages.
    share: f64,
}

/// Returns the time until a message expires, if that is soon.
fn expires_soon(stored_ms: i64, retention_ms: i64, now_ms: i64) -> Option<i64> {
    let left = stored_ms
        .saturating_add(retention_ms)
        .saturating_sub(now_ms);
    (left <= DAY_MS.min(retention_ms / LAST_PART)).then_some(left.max(0))
}

/// The settings and times that decide when a message expires.
enum Expiry {
    /// Without a bucket a message goes with its segment, whose last message must have this age in ms.
    BySegment(i64),
    /// With a bucket each topic has its retention. Only the leader looks, because that may need the bucket.
    ByTopic(Option<RetentionRules>),
}

/// The facts about the log at one moment.
struct Outlook<'a> {
    set: &'a BrokerSet,
    boundaries: &'a [TrimPoint],
    now_ms: i64,
    expiry: Expiry,
    /// A short disk would delete the only copies of the messages at these positions first.
    first_to_go: std::ops::Range<u64>,
}

impl<'a> Outlook<'a> {
    fn new(set: &'a BrokerSet, boundaries: &'a [TrimPoint]) -> Self {
        let now = situation(set, boundaries, set.disk.space().map_or(0.0, used_percent));
        // A log that does not grow would keep the warning about a nearly short disk up for ever.
        let grows =
            (boundaries.last()).is_some_and(|last| now.now_ms - last.store_timestamp < DAY_MS);
        let config = set.config();
        let is_near = grows && now.used >= low_percent(&config) - NEARLY_LOW;
        let is_short = config.clean_forcibly && (set.replica.is_short_of_space() || is_near);
        let end = set.replica.log_range().1 as u64;
        let oldest = now.log_start + end.saturating_sub(now.log_start) / OLDEST_PART;
        let next = now.candidates().find(|point| point.position >= oldest);
        let next = next.or(boundaries.last());
        let next = next.filter(|_| is_short && !set.tiered.uploads_advance());
        Self {
            set,
            boundaries,
            now_ms: now.now_ms,
            expiry: match now.uploaded {
                None => Expiry::BySegment(policy_in(set, &now, &[]).reserved_ms),
                Some(_) => Expiry::ByTopic(set.leads().then(|| set.tiered.retention_rules())),
            },
            first_to_go: now.uploaded.unwrap_or(0)..next.map_or(0, |point| point.position),
        }
    }

    /// Whether no message can be at risk, which spares the pass over all groups.
    fn is_safe(&self) -> bool {
        self.first_to_go.is_empty()
            && match &self.expiry {
                Expiry::BySegment(ms) => {
                    (self.segment_expires(self.set.replica.local_start(), *ms)).is_none()
                }
                Expiry::ByTopic(rules) => rules.is_none(),
            }
    }

    /// The segment that is still being written does not expire.
    fn segment_expires(&self, position: u64, retention_ms: i64) -> Option<i64> {
        let end = self.boundaries.partition_point(|p| p.position <= position);
        let last_ms = self.boundaries.get(end)?.store_timestamp;
        expires_soon(last_ms, retention_ms, self.now_ms)
    }

    /// Returns when the message at a queue offset expires, if that is soon, and whether a short disk deletes it first.
    fn judge(&self, lookup: &Lookup, at: &OffsetCommit) -> (Option<i64>, bool) {
        let (set, topic, id) = (self.set, at.topic.as_str(), at.queue_id);
        let offset = set.replica.skip_gap(topic, id, at.offset);
        let is_local = offset >= set.local_queue_range(topic, id).0;
        let entry = set.local_entry(topic, id, offset).filter(|_| is_local);
        let position = entry.map(|entry| entry.physical_offset as u64);
        let expires_in_ms = match &self.expiry {
            Expiry::BySegment(ms) => position.and_then(|at| self.segment_expires(at, *ms)),
            Expiry::ByTopic(rules) => rules.as_ref().and_then(|rules| {
                let stored_ms = lookup.store_time(topic, id, offset).ok()??;
                let ms = i64::try_from(rules.of_topic(topic).as_millis()).unwrap_or(i64::MAX);
                expires_soon(stored_ms, ms, self.now_ms)
            }),
        };
        let goes_first = position.is_some_and(|at| self.first_to_go.contains(&at));
        (expires_in_ms, goes_first)
    }
}

/// Returns `None` if the group has consumed the whole queue, or has abandoned it.
fn backlog(groups: &Groups<'_>, mut queue: OffsetCommit) -> Option<Backlog> {
    let set = &groups.retention.set;
    let (group, topic, id) = (&queue.group, &queue.topic, queue.queue_id);
    let (first, end) = set.queue_range(topic, id);
    let popped = set.state().popped();
    let oldest = popped.first(group, topic, id).unwrap_or(i64::MAX);
    let oldest = oldest.min(queue.offset).max(first);
    let origin = set.popped_topic(group, topic);
    if oldest >= end || groups.activity(group, origin, queue.offset, first) == Activity::Abandoned {
        return None;
    }
    let ready = set.count_messages(topic, id, queue.offset.clamp(first, end)..end);
    let messages = ready + popped.in_flight(group, topic, id) as i64;
    let all = set.count_messages(topic, id, first..end).max(1);
    let share = set.count_messages(topic, id, oldest..end) as f64 / all as f64;
    queue.offset = oldest;
    (messages > 0).then_some(Backlog {
        queue,
        messages,
        share,
    })
}

/// Returns the backlogs at risk by group and topic, the most urgent first.
pub(super) fn find(groups: &Groups<'_>, lookup: &Lookup) -> Vec<BacklogAtRisk> {
    let set = &groups.retention.set;
    let boundaries = set.replica.boundaries();
    let outlook = Outlook::new(set, &boundaries);
    // A set that follows another broker keeps what that one has.
    if outlook.is_safe() || set.follows() || !set.replica.has_caught_up() {
        return Vec::new();
    }
    let mut backlogs = Vec::from_iter(groups.queues().filter_map(|one| backlog(groups, one)));
    backlogs.sort_by(|a, b| b.share.total_cmp(&a.share));
    backlogs.truncate(MAX_QUEUES);
    let mut found: HashMap<(&str, &str), BacklogAtRisk> = HashMap::default();
    for Backlog {
        queue, messages, ..
    } in &backlogs
    {
        let (expires_in_ms, is_disk_short) = outlook.judge(lookup, queue);
        if expires_in_ms.is_none() && !is_disk_short {
            continue;
        }
        let (group, topic) = (&*queue.group, set.popped_topic(&queue.group, &queue.topic));
        let risk = found.entry((group, topic)).or_default();
        (risk.group, risk.topic) = (group_of(group).to_owned(), topic.to_owned());
        risk.messages += messages;
        risk.expires_in_ms = risk.expires_in_ms.into_iter().chain(expires_in_ms).min();
        risk.is_disk_short |= is_disk_short;
    }
    let mut risks = Vec::from_iter(found.into_values());
    risks.sort_by_key(|risk| (risk.expires_in_ms, Reverse(risk.messages)));
    // A broadcasting group counts with its most urgent member.
    let mut seen = HashSet::default();
    risks.retain(|risk| seen.insert((risk.group.clone(), risk.topic.clone())));
    risks
}

impl Retention {
    /// Returns the groups that have not consumed a message before this position of the log. It reads files.
    pub(in crate::retention) fn groups_before(
        &self,
        clients: &Clients,
        position: u64,
    ) -> BTreeSet<String> {
        let (set, groups) = (&self.set, Groups::of(self, clients));
        let is_before = |at: &OffsetCommit| {
            let offset = set.replica.skip_gap(&at.topic, at.queue_id, at.offset);
            // A message that this replica lacks is older than its log.
            (set.local_entry(&at.topic, at.queue_id, offset))
                .is_none_or(|entry| (entry.physical_offset as u64) < position)
        };
        let backlogs = groups.queues().filter_map(|one| backlog(&groups, one));
        let losing = backlogs.filter(|one| is_before(&one.queue));
        losing
            .map(|one| group_of(&one.queue.group).to_owned())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn soon_is_the_last_quarter_of_the_retention_and_a_day_at_most() {
        const HOUR: i64 = 3_600_000;
        let left =
            |retention, age| expires_soon(0, retention * HOUR, age * HOUR).map(|ms| ms / HOUR);
        assert_eq!(
            [53, 54, 80].map(|age| left(72, age)),
            [None, Some(18), Some(0)]
        );
        assert_eq!([695, 696].map(|age| left(720, age)), [None, Some(24)]);
        assert_eq!(expires_soon(5, i64::MAX, 1_800_000_000_000), None);
    }
}
