//! Finds the queues in which a connected group does not get past one message.
//!
//! That happens to a push consumer that pulls, and to every consumer that pops in order. Other pops block a queue only
//! while they wait for a member with another filter. A pull consumer commits whenever its application likes.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_remoting::body::{ConsumeType, MessageModel, StuckQueue};
use raftmq_remoting::message::{StoredRecord, perm};
use raftmq_remoting::names::is_system_group;

use super::offsets::Offsets;
use crate::clients::Clients;
use crate::filter::MessageFilter;
use crate::set::read::lookup::{Queued, read_local};
use crate::set::{BrokerSet, blocking, broadcast};

const SCAN_PERIOD: Duration = Duration::from_secs(10);
/// Further queues with a lag are not observed.
const MAX_OBSERVED: usize = 100_000;
/// Behind more skipped messages than this, the group's offset is reported instead.
const MAX_SKIPPED: usize = 2_000;
/// The console's pages of groups mark at most this many queues of a set.
const MAX_STUCK: usize = 1_000;
/// Health checks and metrics report at most this many.
const MAX_REPORTED: usize = 20;

/// It holds the group, the topic, the queue and the offset.
type Position = (String, String, i32, i64);

/// Returns the offset of the first message that the group has not finished. `start` counts if it has committed nothing.
fn unfinished(
    set: &BrokerSet,
    group: &str,
    topic: &str,
    queue_id: i32,
    start: impl FnOnce() -> Option<i64>,
) -> Option<i64> {
    let state = set.state();
    let offset = match state.popped().in_order(group, topic, queue_id) {
        Some(_) => state.popped().first(group, topic, queue_id)?,
        None => state.offset(group, topic, queue_id).or_else(start)?,
    };
    let (min, max) = set.queue_range(topic, queue_id);
    Some(set.replica.skip_gap(topic, queue_id, offset)).filter(|offset| (min..max).contains(offset))
}

fn scan(offsets: &Offsets, clients: &Clients) -> Vec<Position> {
    let set = offsets.set();
    let (state, mut found) = (set.state(), Vec::new());
    for (group, online) in clients.groups_online() {
        let config = state.group(&group).filter(|config| config.consume_enable);
        let Some(config) = config.filter(|_| !is_system_group(&group)) else {
            continue;
        };
        let names = match online.model {
            MessageModel::Clustering => vec![group.clone()],
            // All pops of members are stored as ordered ones, but only these block their queue.
            _ if broadcast::is_enabled(&config) && config.consume_message_orderly => {
                let ids = clients.client_ids(&group).into_iter();
                ids.map(|id| broadcast::member_name(&group, &id)).collect()
            }
            _ => continue,
        };
        let commits_by_itself =
            online.consume_type == ConsumeType::Passively && !online.protocols.contains("grpc");
        let is_readable = |topic: &&String| {
            state
                .topic(topic)
                .is_some_and(|config| perm::is_readable(config.perm))
        };
        for topic in online.topics.iter().filter(is_readable) {
            for id in set.read_queues(topic) {
                let blocked_at = |name: &String| {
                    let is_blocking =
                        commits_by_itself || state.popped().in_order(name, topic, id).is_some();
                    let start = || offsets.first_pulled(name, topic, id);
                    is_blocking.then(|| unfinished(set, name, topic, id, start))?
                };
                if found.len() < MAX_OBSERVED
                    && let Some(offset) = names.iter().filter_map(blocked_at).min()
                {
                    found.push((group.clone(), topic.clone(), id, offset));
                }
            }
        }
    }
    found
}

/// Scans the queues while this replica leads.
pub async fn run(offsets: Arc<Offsets>, clients: Arc<Clients>) {
    let set = offsets.set();
    let mut first_seen = HashMap::new();
    loop {
        let limit = Duration::from_secs(set.config().stuck_queue_seconds);
        if limit.is_zero() || !set.leads() || !set.readable() {
            first_seen = HashMap::new();
            set.stuck_queues.lock().clear();
        } else {
            let (offsets, clients) = (offsets.clone(), clients.clone());
            first_seen = blocking(move || update(&offsets, &clients, &first_seen, limit))
                .await
                .unwrap_or_default();
        }
        tokio::time::sleep(limit.clamp(Duration::from_secs(1), SCAN_PERIOD)).await;
    }
}

/// Stores the stuck queues, and returns when each present position was first seen.
fn update(
    offsets: &Offsets,
    clients: &Clients,
    before: &HashMap<Position, Instant>,
    limit: Duration,
) -> HashMap<Position, Instant> {
    let (now, mut first_seen, mut stuck) = (Instant::now(), HashMap::new(), Vec::new());
    let (awaited, mut positions) = (
        offsets.set().awaited_messages.lock().clone(),
        scan(offsets, clients),
    );
    positions.retain(|position| !awaited.contains_key(position));
    positions.extend(awaited.keys().take(MAX_OBSERVED).cloned());
    for position in positions {
        let since = before.get(&position).copied().unwrap_or(now);
        if now - since >= limit {
            stuck.push((Reverse((now - since).as_secs()), position.clone()));
        }
        first_seen.insert(position, since);
    }
    stuck.sort();
    // The first queue of each group and topic comes first, so that a large group hides no other.
    let mut seen = HashSet::new();
    let (firsts, others): (Vec<_>, Vec<_>) = stuck
        .into_iter()
        .partition(|(_, (group, topic, ..))| seen.insert((group.clone(), topic.clone())));
    let set = offsets.set();
    let earlier = set.stuck_queues.lock().clone();
    let newly_stuck = |position: &Position| {
        let Some(filter) = awaited.get(position) else {
            return first_match(set, clients, position);
        };
        let (group, topic, queue_id, offset) = position;
        let text = "a group waits for a connected member that does not take its message";
        tracing::warn!(group, topic, queue_id, offset, filter, "{text}");
        Some(*offset)
    };
    let listed =
        firsts
            .into_iter()
            .chain(others)
            .take(MAX_STUCK)
            .map(|(Reverse(seconds), position)| {
                let (group, topic, queue_id, start) = position.clone();
                let known = earlier.iter().find(|(at, one)| {
                    (*at, one.queue_id, &one.group, &one.topic) == (start, queue_id, &group, &topic)
                });
                let offset = known
                    .map(|(_, one)| one.offset)
                    .or_else(|| newly_stuck(&position))
                    .unwrap_or(start);
                (
                    start,
                    StuckQueue {
                        group,
                        topic,
                        queue_id,
                        offset,
                        seconds,
                    },
                )
            });
    let listed = listed.collect();
    *set.stuck_queues.lock() = listed;
    first_seen
}

/// A group's offset may stand before messages that its filter skips, and the listener hangs on the first one behind them.
fn first_match(
    set: &BrokerSet,
    clients: &Clients,
    (group, topic, queue_id, start): &Position,
) -> Option<i64> {
    let wanted = clients.subscription(group, topic)?;
    let filter = MessageFilter::new(&wanted.expression_type, Some(&wanted.sub_string)).ok()?;
    for offset in (*start..).take(MAX_SKIPPED) {
        let Ok(Queued::Local(record)) = read_local(set, topic, *queue_id, offset) else {
            break;
        };
        if filter.may_match(StoredRecord::parse(&record).ok()?.tags_code())
            && filter.matches(&record)
        {
            return Some(offset);
        }
    }
    None
}

/// Returns the stuck queues that have not moved since the last scan.
pub(crate) fn all(set: &BrokerSet) -> Vec<StuckQueue> {
    let mut all = set.stuck_queues.lock().clone();
    all.retain(|(start, one)| {
        let is_there = |name: &String| {
            unfinished(set, name, &one.topic, one.queue_id, || Some(*start)) == Some(*start)
        };
        // Remoting consumers share the group's own offsets, even if it broadcasts.
        let members = || set.popping_names(&one.group, &one.topic);
        set.leads() && (is_there(&one.group) || members().iter().any(is_there))
    });
    all.into_iter().map(|(_, one)| one).collect()
}

/// Returns the oldest stuck queue of each group and topic.
pub fn oldest(set: &BrokerSet) -> Vec<StuckQueue> {
    let mut seen = HashSet::new();
    let firsts = all(set)
        .into_iter()
        .filter(|one| seen.insert((one.group.clone(), one.topic.clone())));
    firsts.take(MAX_REPORTED).collect()
}
