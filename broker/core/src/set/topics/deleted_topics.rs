//! The groups that were running when a topic was deleted. [`super::new_queues`] starts them at the first message of its successor.
//! They are KV configs, so that every later leader knows them.
//!
//! Before set version 10 every successor starts at offset 0, so these groups are also reset. That protects only push consumers
//! in clustering mode. See [`super::deletions`] for later versions.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_store::{Command, OffsetCommit};

use crate::set::BrokerSet;
use crate::set::write::entry_room::EntryRoom;

/// The key is the topic. The value is the time of the deletion in ms and the groups, separated by commas.
const NAMESPACE: &str = "raftmq.deletedTopics";

/// Deletions that are remembered. The oldest ones are dropped, because most topics never come back.
const MAX_DELETED: usize = 1_024;

/// The groups that were running at the last deletion of a topic.
pub(crate) fn groups(set: &BrokerSet, topic: &str) -> BTreeSet<String> {
    let value = set.state().kv(NAMESPACE, topic).unwrap_or_default();
    value.split(',').skip(1).map(str::to_owned).collect()
}

/// Whether a commit is for a queue of a deleted topic that the topic has not got back yet. Storing it would prevent the reset when
/// the queue returns, and the consumer would skip as many messages.
pub(crate) fn is_leftover(set: &BrokerSet, commit: &OffsetCommit) -> bool {
    let (group, topic, queue_id) = (&commit.group, &commit.topic, commit.queue_id);
    let state = set.state();
    (state.topic(topic)).is_none_or(|config| queue_id >= config.read_queue_nums)
        && state.offset(group, topic, queue_id).is_none()
        && groups(set, topic).contains(group)
}

/// The commands that record the running groups of topics, for the entry that deletes these topics.
pub(crate) fn record(set: &BrokerSet, running: &BTreeMap<String, Vec<String>>) -> Vec<Command> {
    let mut stored: BTreeMap<String, String> = set.state().kvs(NAMESPACE).into_iter().collect();
    let forget = |key: String| Command::DeleteKv {
        namespace: NAMESPACE.to_owned(),
        key,
    };
    let mut commands = Vec::new();
    let (mut free, mut room) = (MAX_DELETED, EntryRoom::new(set));
    for (topic, groups) in running {
        let was_stored = stored.remove(topic).is_some();
        let value = format!("{},{}", set.now_ms(), groups.join(","));
        if !groups.is_empty() && free > 0 && room.take(topic.len() + value.len()) {
            free -= 1;
            commands.push(Command::PutKv {
                namespace: NAMESPACE.to_owned(),
                key: topic.clone(),
                value,
            });
        } else if was_stored {
            commands.push(forget(topic.clone()));
        }
    }
    let mut older: Vec<(String, String)> = stored.into_iter().collect();
    older.sort_by_cached_key(|(_, value)| deleted_at(value));
    older.truncate(older.len().saturating_sub(free));
    commands.extend(older.into_iter().map(|(topic, _)| forget(topic)));
    commands
}

fn deleted_at(value: &str) -> Option<i64> {
    value.split_once(',')?.0.parse().ok()
}
