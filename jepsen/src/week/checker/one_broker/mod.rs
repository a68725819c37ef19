//! Replays the history of everyday steps on a model of one broker, which says who gets which message, in which order, and how soon.
//! `jepsen/README.md` lists the anomalies.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use crate::checker::verdict::{Anomalies, Verdict};
use crate::week::facts::{Delivery, Fact, Published};
use crate::week::history::{Entry, Event};
use crate::week::plan::everyday::{FIFO, SUBSCRIBERS, Subscriber};

/// A receive has overlooked a message if both have waited together for so long, and it then returns nothing. A slow machine delays
/// a response, but does not make it empty.
const OVERLOOKED_MS: i64 = 3000;
/// In an ordered group, or one with several filters, a message may wait for the invisible time of another one.
const BLOCKED_POLLS: usize = 2;
/// A response that was sent before a deletion may arrive this much later.
const IN_TRANSIT_MS: i64 = 1000;

type Name = &'static str;

struct Message {
    published: Published,
    /// These groups had a start when it was sent.
    groups: Vec<Name>,
    read_only_sets: Vec<Name>,
    write_only_set: Option<Name>,
    /// It counts the changes of the topic's queues before the send.
    queue_version: usize,
    is_stored: bool,
    deleted_ms: Option<i64>,
}

#[derive(Default)]
struct Owed {
    /// It is None if the model does not know when the message becomes visible.
    visible_ms: Option<i64>,
    empty_polls: usize,
}

#[derive(Default)]
struct Group {
    has_start: bool,
    is_running: bool,
    owed: BTreeMap<u64, Owed>,
    seen: BTreeSet<u64>,
    /// These messages are in the group's own retry topic, which outlives their topic.
    sent_back: BTreeSet<u64>,
    rejected: BTreeSet<u64>,
    rejected_by_predecessor: BTreeSet<u64>,
    /// It has the last id and its queue for each queue version and key.
    keys: BTreeMap<(usize, usize), (u64, String, i32)>,
}

#[derive(Default)]
pub struct OneBroker {
    messages: BTreeMap<u64, Message>,
    /// It covers the whole history, because a delivery can overtake the acknowledgement.
    acknowledged: BTreeSet<u64>,
    groups: BTreeMap<Name, Group>,
    queue_versions: BTreeMap<Name, usize>,
    read_only_sets: BTreeMap<Name, Vec<Name>>,
    write_only_set: Option<Name>,
    calm_since_ms: i64,
    sends_may_fail: bool,
    /// It has the ids that each set has delivered.
    delivered_by: BTreeSet<(String, u64)>,
    missing_by_group: BTreeMap<Name, usize>,
    found: Anomalies,
}

/// `found` has the anomalies in the brokers' logs and stores.
pub fn check(history: &[Entry], mut found: Anomalies) -> Verdict {
    super::check_steps(history, &[], &mut found);
    let model = OneBroker::replay(history, found);
    let verdict = model.found.verdict(&[]);
    verdict
        .with("missing-by-group", model.missing_by_group)
        .with("acknowledged-count", model.acknowledged.len())
}

fn matches(filter: &str, message: &Published) -> bool {
    filter == "*" || filter == message.tag
}

fn subscribers(message: Published) -> impl Iterator<Item = Subscriber> {
    let of_topic = SUBSCRIBERS
        .into_iter()
        .filter(move |one| one.topic == message.topic);
    of_topic.filter(move |one| one.members.iter().any(|filter| matches(filter, &message)))
}

impl OneBroker {
    /// Counts the deliveries that the running groups still wait for.
    pub fn outstanding(history: &[Entry]) -> usize {
        let groups = Self::replay(history, Anomalies::default())
            .groups
            .into_values();
        groups
            .filter(|group| group.is_running)
            .map(|group| group.owed.len())
            .sum()
    }

    pub fn has_start(history: &[Entry], group: Name) -> bool {
        Self::replay(history, Anomalies::default())
            .group(group)
            .has_start
    }

    fn replay(history: &[Entry], found: Anomalies) -> Self {
        let mut model = Self {
            found,
            ..Self::default()
        };
        for entry in history {
            if let Event::Everyday(Fact::Acknowledged { id }) = entry.event {
                model.acknowledged.insert(id);
            }
        }
        for entry in history {
            if let Event::Everyday(fact) = &entry.event {
                model.apply(fact, entry.ms);
            }
        }
        model
    }

    fn group(&mut self, name: Name) -> &mut Group {
        self.groups.entry(name).or_default()
    }

    fn apply(&mut self, fact: &Fact, ms: i64) {
        match *fact {
            Fact::Sent(published) => self.send(published),
            Fact::Acknowledged { id } => self.store(id, ms),
            Fact::SendFailed { id, .. } => {
                let message = self.messages.get(&id);
                if !self.sends_may_fail && message.is_some_and(|one| one.published.key.is_none()) {
                    self.found.add("failed-send", || json!(fact));
                }
            }
            Fact::Delivered(ref delivery) => {
                for anomaly in self.deliver(delivery, ms) {
                    self.found.add(anomaly, || json!(delivery));
                }
            }
            Fact::EmptyPoll { group, began_ms } => {
                let began_ms = began_ms.max(self.calm_since_ms);
                let is_overlooked =
                    |visible_ms: i64| visible_ms.max(began_ms) <= ms - OVERLOOKED_MS;
                for owed in self.group(group).owed.values_mut() {
                    owed.empty_polls += usize::from(owed.visible_ms.is_some_and(is_overlooked));
                }
            }
            Fact::AckFailed { .. } if self.calm_since_ms < ms - OVERLOOKED_MS => {
                self.found.add("failed-ack", || json!(fact))
            }
            Fact::AckFailed { .. } | Fact::ConsumerError { .. } => {}
            Fact::Started { group } => {
                let group = self.group(group);
                (group.has_start, group.is_running) = (true, true);
            }
            Fact::Stopped { group } => self.group(group).is_running = false,
            Fact::Rewound { group: name } => {
                let group = self.groups.entry(name).or_default();
                group.has_start = true;
                for (id, message) in &self.messages {
                    if message.is_stored
                        && subscribers(message.published).any(|one| one.group == name)
                    {
                        group.owed.insert(*id, Owed::default());
                    }
                }
            }
            Fact::GroupDeleted { group } => {
                let group = self.group(group);
                group.rejected_by_predecessor = std::mem::take(group).rejected;
            }
            Fact::TopicDeleted { topic } => self.delete_topic(topic, ms),
            Fact::QueuesChanged { topic } => *self.queue_versions.entry(topic).or_default() += 1,
            Fact::SetRemoved { set } => {
                for (id, message) in &mut self.messages {
                    message.is_stored &= !self.delivered_by.contains(&(set.to_owned(), *id));
                }
            }
            Fact::Expired => {
                self.messages
                    .values_mut()
                    .for_each(|message| message.is_stored = false);
                self.groups
                    .values_mut()
                    .for_each(|group| group.owed.clear());
            }
            Fact::ReadOnly { topic, ref sets } => {
                drop(self.read_only_sets.insert(topic, sets.clone()))
            }
            Fact::WriteOnly { set } => self.write_only_set = set,
            Fact::Disturbed { sends_may_fail } => {
                (self.calm_since_ms, self.sends_may_fail) = (i64::MAX, sends_may_fail);
            }
            Fact::Calm => (self.calm_since_ms, self.sends_may_fail) = (ms, false),
            Fact::CaughtUp => self.report_missing(),
            Fact::Differs { anomaly, .. } => self.found.add(anomaly, || json!(fact)),
        }
    }

    fn send(&mut self, published: Published) {
        let groups = subscribers(published).map(|one| one.group);
        let message = Message {
            published,
            groups: groups.filter(|name| self.group(name).has_start).collect(),
            read_only_sets: self
                .read_only_sets
                .entry(published.topic)
                .or_default()
                .clone(),
            write_only_set: self.write_only_set.filter(|_| published.key.is_none()),
            queue_version: *self.queue_versions.entry(published.topic).or_default(),
            is_stored: false,
            deleted_ms: None,
        };
        self.messages.insert(published.id, message);
    }

    fn store(&mut self, id: u64, ms: i64) {
        let Some(message) = self
            .messages
            .get_mut(&id)
            .filter(|one| one.deleted_ms.is_none())
        else {
            return;
        };
        message.is_stored = true;
        let visible_ms = (!message.published.is_deferred).then_some(ms);
        for name in &message.groups {
            let group = self.groups.entry(name).or_default();
            if !group.seen.contains(&id) {
                group.owed.insert(
                    id,
                    Owed {
                        visible_ms,
                        empty_polls: 0,
                    },
                );
            }
        }
    }

    /// Returns the anomalies of this delivery.
    fn deliver(&mut self, delivery: &Delivery, ms: i64) -> Vec<Name> {
        let Some(message) = delivery.id.and_then(|id| self.messages.get(&id)) else {
            return vec!["never-sent"];
        };
        let subscriber = subscribers(message.published).find(|one| one.group == delivery.group);
        let Some(subscriber) = subscriber.filter(|_| matches(delivery.filter, &message.published))
        else {
            return vec!["not-subscribed"];
        };
        let (id, set) = (message.published.id, delivery.set.as_str());
        let group = self.groups.entry(delivery.group).or_default();
        self.delivered_by.insert((set.to_owned(), id));
        let is_first = group.seen.insert(id);
        let mut anomalies = Vec::new();

        let is_deleted = message.deleted_ms.is_some_and(|at| ms > at + IN_TRANSIT_MS);
        if is_deleted && !(delivery.is_retry && group.sent_back.contains(&id)) {
            anomalies.push("of-deleted-topic");
        }
        // The successor may read the message from its topic, but only a rejection of its own gives it a retry.
        if delivery.is_retry && !delivery.is_grpc && group.rejected_by_predecessor.contains(&id) {
            anomalies.push("of-deleted-group");
        }
        if message.read_only_sets.contains(&set) {
            anomalies.push("not-refused");
        }
        if delivery.is_grpc && [message.write_only_set, self.write_only_set] == [Some(set); 2] {
            anomalies.push("not-readable");
        }

        let allowed_polls = match (subscriber.topic, subscriber.members.len()) {
            (FIFO, members) | (_, members @ 2..) => BLOCKED_POLLS * members,
            _ => 0,
        };
        // A retry was invisible, because the response with its first delivery was lost.
        if group
            .owed
            .remove(&id)
            .is_some_and(|owed| owed.empty_polls > allowed_polls)
            && !delivery.is_retry
        {
            anomalies.push("late");
        }
        if delivery.is_rejected {
            group.owed.insert(id, Owed::default());
            group.rejected.insert(id);
            group.sent_back.extend((!delivery.is_grpc).then_some(id));
        }
        if delivery.is_rejected || delivery.is_grpc {
            group.rejected_by_predecessor.remove(&id);
        }

        // A send that has failed may be stored at any later time.
        if let Some(key) = message
            .published
            .key
            .filter(|_| is_first && self.acknowledged.contains(&id))
        {
            let place = (id, set.to_owned(), delivery.queue);
            if let Some((last_id, last_set, last_queue)) =
                group.keys.insert((message.queue_version, key), place)
            {
                anomalies.extend((id < last_id).then_some("out-of-order"));
                anomalies.extend(
                    (last_set != set || last_queue != delivery.queue).then_some("moved-key"),
                );
            }
        }
        anomalies
    }

    fn delete_topic(&mut self, topic: Name, ms: i64) {
        *self.queue_versions.entry(topic).or_default() += 1;
        for message in self
            .messages
            .values_mut()
            .filter(|one| one.published.topic == topic)
        {
            message.is_stored = false;
            message.deleted_ms.get_or_insert(ms);
        }
        for subscriber in SUBSCRIBERS.iter().filter(|one| one.topic == topic) {
            let group = self.group(subscriber.group);
            group.owed.clear();
            // A stopped group loses its offsets, and is a new group for the successor.
            group.has_start = group.is_running;
        }
    }

    fn report_missing(&mut self) {
        for (name, group) in self.groups.iter_mut().filter(|(_, group)| group.is_running) {
            let missing = std::mem::take(&mut group.owed).into_keys();
            for id in missing {
                *self.missing_by_group.entry(name).or_default() += 1;
                let anomaly = if group.rejected.contains(&id) {
                    "lost-retry"
                } else {
                    "lost"
                };
                self.found.add(
                    anomaly,
                    || json!({"group": name, "message": self.messages[&id].published}),
                );
            }
        }
    }
}
