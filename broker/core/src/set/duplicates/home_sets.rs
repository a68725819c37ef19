//! The sets that can be the home set of a message, on topics with `duplicate.window`.
//!
//! A set recognises only repeats of messages that it has stored itself, and clients retry at another set. So the id of a
//! message chooses its set. [`crate::set::topics::topic_sets`] says how the list of sets is stored, and [`HomeTable`] has it in a form
//! that is quick enough for every send. A set takes part only if its own copy of the topic has the attribute, so none of
//! its members runs a program that does not know home sets.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, Guard};
use parking_lot::{Mutex, RwLock};
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::java_hash;

use crate::set::BrokerSet;
use crate::set::topics::topic_sets::{Spread, TopicSets, weight};

/// The longest time for which sends insist on a home set without a leader. It covers the retries of every client. A shorter
/// window of the topic ends it earlier, because the set's messages are outside the window by then.
const MAX_WITHOUT_LEADER: Duration = Duration::from_secs(30);
/// The time between two warnings about sends that miss their home set.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Spreads the messages of a topic by their unique id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ById;

impl Spread for ById {
    const NAMESPACE: &'static str = "homeSets";
    /// A recall searches the partners for its timer.
    const STAYS_PARTNER: bool = true;

    fn applies(topic: &TopicConfig) -> bool {
        topic.has_home_sets()
    }

    fn takes_share(topic: &TopicConfig) -> bool {
        topic.has_home_sets() && topic.write_queue_nums > 0
    }

    /// A set that follows another broker or has lost its name refuses every send, and is in no producer's route.
    fn is_open(set: &BrokerSet) -> bool {
        set.writable() && !set.follows() && set.name_refusal().is_none()
    }
}

/// The record that a set stores with a topic whose messages have home sets.
pub type HomeSets = TopicSets<ById>;

/// A set that may be a home set of a topic.
pub struct Candidate {
    pub name: Arc<str>,
    name_hash: i32,
    /// The stored list says that it takes messages. This counts when the process has no current replica of the set.
    pub is_listed: bool,
}

/// The candidates of all topics that have more than one.
#[derive(Default)]
pub struct Candidates {
    /// The number of changes of KV configs when this was read. None: it was never read.
    read_at: Option<u64>,
    by_topic: HashMap<String, Vec<Candidate>, ahash::RandomState>,
}

impl Candidates {
    fn read(set: &BrokerSet, changes: u64) -> Self {
        let of_topic = |(topic, text): (String, String)| {
            let stored: HomeSets = serde_json::from_str(&text).ok()?;
            let candidates = stored.partners.union(&stored.sets).map(|name| Candidate {
                name: name.as_str().into(),
                name_hash: java_hash(name),
                is_listed: stored.sets.contains(name),
            });
            let candidates = Vec::from_iter(candidates);
            (candidates.len() > 1).then_some((topic, candidates))
        };
        let all = set.state().kvs(ById::NAMESPACE).into_iter();
        Self {
            read_at: Some(changes),
            by_topic: all.filter_map(of_topic).collect(),
        }
    }

    /// Whether no topic of the set has home sets to choose from.
    pub fn is_empty(&self) -> bool {
        self.by_topic.is_empty()
    }

    /// The candidates of a topic. None: its sends stay in the set that got them.
    pub fn of(&self, topic: &str) -> Option<&[Candidate]> {
        self.by_topic.get(topic).map(Vec::as_slice)
    }
}

/// The candidates in the order in which a message with this id prefers them. Without one of them the others keep their
/// order, so only that set's ids move.
pub fn ranked<'a>(
    candidates: &'a [Candidate],
    id: &str,
) -> impl Iterator<Item = &'a Candidate> + use<'a> {
    let id_hash = java_hash(id);
    let rank = move |set: &'a Candidate| (weight(set.name_hash, id_hash), &*set.name);
    let mut last = None;
    std::iter::from_fn(move || {
        let rest = candidates.iter();
        let rest = rest.filter(|set| last.is_none_or(|last| rank(set) < last));
        let next = rest.max_by_key(|set| rank(set))?;
        last = Some(rank(next));
        Some(next)
    })
}

/// One replica's knowledge of the home sets of its topics.
#[derive(Default)]
pub struct HomeTable {
    candidates: ArcSwap<Candidates>,
    /// The candidates of which this process hears no leader, and since when.
    without_leader: RwLock<BTreeMap<Arc<str>, Instant>>,
    warned_at: Mutex<Option<Instant>>,
}

impl HomeTable {
    /// The candidates that `set`, the owner of this table, has stored. They are read again after a change.
    pub fn candidates(&self, set: &BrokerSet) -> Guard<Arc<Candidates>> {
        let changes = set.changes.kv_configs.load(Ordering::Acquire);
        let known = self.candidates.load();
        if known.read_at == Some(changes) {
            return known;
        }
        let new = Arc::new(Candidates::read(set, changes));
        self.candidates.store(new.clone());
        Guard::from_inner(new)
    }

    /// Notes which candidates have no leader. It is called several times a second.
    pub fn look_for_leaders(&self, set: &BrokerSet) {
        let candidates = self.candidates(set);
        let all = candidates.by_topic.values().flatten();
        let mut missing = BTreeSet::from_iter(all.map(|candidate| &*candidate.name));
        for sibling in set.siblings() {
            if sibling.replica.hears_leader() {
                missing.remove(sibling.config().name.as_str());
            }
        }
        let mut without_leader = self.without_leader.write();
        without_leader.retain(|name, _| missing.contains(&**name));
        for name in missing {
            without_leader
                .entry(name.into())
                .or_insert_with(Instant::now);
        }
    }

    /// Whether a set has had no leader for so long that the sends of a topic with this window go to their next choice.
    pub fn is_given_up(&self, name: &str, window: Duration) -> bool {
        let since = self.without_leader.read().get(name).copied();
        since.is_some_and(|since| since.elapsed() >= window.min(MAX_WITHOUT_LEADER))
    }

    /// Counts a send that goes to another set than its home set, and tells the operator now and then.
    pub fn note_missed(&self, set: &BrokerSet, topic: &str, home_set: &str, why: &str) {
        set.stats.outside_home_set.increment(1);
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_some_and(|at| at.elapsed() < WARN_EVERY) {
            return;
        }
        *warned_at = Some(Instant::now());
        drop(warned_at);
        tracing::warn!(
            topic,
            home_set,
            "sends go to other sets than their home set, because {why}; a repeated send may be stored twice. If that set is \
             gone for good, run `mqadmin updateTopic -c {} -t '{topic}' -a +duplicate.window=0`, then set the window again",
            set.config().cluster
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_spread_evenly_and_only_those_of_a_missing_set_move() {
        // The last two names have the same hash.
        let sets = ["broker-a", "broker-b", "broker-c", "Aa", "BB"].map(|name| Candidate {
            name: name.into(),
            name_hash: java_hash(name),
            is_listed: true,
        });
        let order = |sets: &[Candidate], id: &str| -> Vec<String> {
            ranked(sets, id).map(|set| set.name.to_string()).collect()
        };
        let mut shares = BTreeMap::<String, usize>::new();
        for n in 0..3_000 {
            let id = format!("7F0000010E1018B4AAC2{n:012X}");
            let mut three = order(&sets[..3], &id);
            *shares.entry(three[0].clone()).or_default() += 1;
            three.retain(|name| name != "broker-c");
            assert_eq!(three, order(&sets[..2], &id));
            assert_eq!(order(&sets, &id).len(), sets.len());
        }
        assert!(
            shares.values().all(|n| (900..1_100).contains(n)),
            "{shares:?}"
        );
    }
}
