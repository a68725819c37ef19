//! Counters that no request updates: samples of all counters, and elections.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_raft::ReplicaRole;
use raftmq_remoting::clock::machine_ms;

use super::BrokerSet;
use crate::names;
use crate::stats::SAMPLE;
use crate::task::boxed;

/// A minute, in samples.
const MINUTE: u64 = 6;

/// Changes of the leader that a replica remembers.
const MAX_ELECTIONS: usize = 100;
/// A leader that has handed over answers after so long. One that has died does not.
const SETTLED: Duration = Duration::from_secs(1);

/// Why another replica leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderChange {
    /// This replica has started, and has learned who leads.
    Learned,
    /// The leader before does not answer.
    Silent,
    /// The leader before goes on as a follower.
    HandedOver,
    /// It is too early to tell.
    Unclear,
}

/// A change of the leader, as this replica has seen it.
#[derive(Clone, Debug)]
pub struct Election {
    pub at_ms: i64,
    pub term: u64,
    pub leader: String,
    /// The leader before.
    pub before: Option<String>,
    pub change: LeaderChange,
}

/// The last changes of the leader, the newest first.
#[derive(Default)]
pub struct Elections(Mutex<VecDeque<Election>>);

impl Elections {
    pub fn all(&self) -> Vec<Election> {
        self.0.lock().iter().cloned().collect()
    }

    fn add(&self, election: Election) {
        let mut all = self.0.lock();
        all.truncate(MAX_ELECTIONS - 1);
        all.push_front(election);
    }

    fn settle(&self, term: u64, change: LeaderChange) {
        let mut all = self.0.lock();
        if let Some(one) = all.iter_mut().find(|one| one.term == term) {
            one.change = change;
        }
    }
}

impl BrokerSet {
    /// Counts the timers that were ever stored.
    pub fn count_timers(&self) {
        let queues = |topic: &'static str| {
            let config = self.state().topic(topic);
            let count = config.map_or(0, |topic| topic.write_queue_nums);
            (0..count).map(move |queue| self.queue_range(topic, queue).1)
        };
        let stored: i64 = queues(names::SCHEDULE_TOPIC)
            .chain(queues(names::TIMER_TOPIC))
            .sum();
        self.stats.timers_stored(stored as u64);
    }
}

/// Takes samples.
pub async fn samples(set: Arc<BrokerSet>) {
    let mut tick = tokio::time::interval(SAMPLE);
    for number in 0_u64.. {
        tick.tick().await;
        set.count_timers();
        let shared = set.clone();
        // It visits every topic and group that had traffic.
        super::blocking(move || {
            let (state, creations) = (shared.state(), &shared.creations);
            let topic = |name: &str| state.topic(name).is_some();
            // A group may be used while it is being created.
            let group =
                |name: &str| state.group(name).is_some() || creations.is_creating_group(name);
            shared.stats.sample(topic, group);
        })
        .await;
        if number.is_multiple_of(MINUTE) {
            set.stats.put_latency.next_minute();
            set.stats.get_latency.next_minute();
        }
    }
}

/// Counts elections won by this replica, and changes of the leader it knows.
pub async fn elections(set: Arc<BrokerSet>) {
    let mut watched = set.replica.watch_role();
    let (mut led_in, mut leader) = (None, None);
    let mut name: Option<String> = None;
    loop {
        let role = watched.borrow_and_update().clone();
        if role.leads() && led_in != Some(role.term) {
            led_in = Some(role.term);
            set.stats.elections_won.increment(1);
        }
        let now = role.leader.as_ref().map(|l| l.node_id);
        if now.is_some() && now != leader {
            // The first one is no change.
            let changes = &set.stats.leader_changes;
            changes.increment(u64::from(leader.is_some()));
            leader = now;
            let leads = role.leader.as_ref().map(|leader| leader.name.clone());
            let before = std::mem::replace(&mut name, leads.clone());
            set.elections.add(Election {
                at_ms: machine_ms(),
                term: role.term,
                leader: leads.unwrap_or_default(),
                change: match before {
                    Some(_) => LeaderChange::Unclear,
                    None => LeaderChange::Learned,
                },
                before: before.clone(),
            });
            if let Some(before) = before {
                tokio::spawn(boxed(find_reason(set.clone(), role.term, before)));
            }
        }
        if watched.changed().await.is_err() {
            return;
        }
    }
}

/// Notes why the leader before leads no more.
async fn find_reason(set: Arc<BrokerSet>, term: u64, before: String) {
    tokio::time::sleep(SETTLED).await;
    let status = set.status.get(&set).await;
    let former = status.replicas.iter().find(|r| r.member.name == before);
    let answers = former.is_some_and(|r| r.role != ReplicaRole::Unreachable);
    set.elections.settle(
        term,
        match answers {
            true => LeaderChange::HandedOver,
            false => LeaderChange::Silent,
        },
    );
}
