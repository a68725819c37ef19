//! Queue locks of orderly consumers.
//!
//! Only the leader has them, in memory. A client renews its locks every 20 s, and they live for [`LOCK_LIFE`]. A new leader
//! has no locks, and grants them again, as a new RocketMQ master does.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::body::MessageQueue;

use crate::failure::{Reason, Refusal};
use crate::names;
use crate::set::BrokerSet;

/// Life of a lock that is not renewed, as in RocketMQ.
pub const LOCK_LIFE: Duration = Duration::from_secs(60);

/// How often expired locks are removed.
const SCAN: Duration = Duration::from_secs(10);

/// Locks at once; far more than the queues of any set.
const MAX_LOCKS: usize = 200_000;
/// Bytes that locks may take, roughly.
const MAX_BYTES: usize = 32 << 20;
/// Bytes of a lock without the name of its topic.
const LOCK_BYTES: usize = 160;

struct LockOwner {
    /// Shared by all locks of one request.
    client_id: Arc<str>,
    renewed: Instant,
}

impl LockOwner {
    fn expired(&self, now: Instant) -> bool {
        now.duration_since(self.renewed) > LOCK_LIFE
    }
}

#[derive(Default)]
struct LockTable {
    groups: HashMap<String, HashMap<(String, i32), LockOwner>>,
    locks: usize,
    bytes: usize,
}

/// The locks of one request share their client id, so only an unusually long one is counted.
fn bytes_of(topic: &str, client_id: &str) -> usize {
    LOCK_BYTES + topic.len() + client_id.len().saturating_sub(names::MAX_TEXT)
}

/// All locks of this leader.
#[derive(Default)]
pub struct QueueLocks {
    table: Mutex<LockTable>,
}

impl QueueLocks {
    /// Locks the queues that no other client holds, and gives them back.
    pub fn lock(
        &self,
        group: &str,
        client_id: &str,
        queues: Vec<MessageQueue>,
        now: Instant,
    ) -> Vec<MessageQueue> {
        let client_id: Arc<str> = client_id.into();
        let mut table = self.table.lock();
        let LockTable {
            groups,
            locks,
            bytes,
        } = &mut *table;
        if queues.is_empty() {
            return Vec::new();
        }
        let owners = groups.entry(group.to_owned()).or_default();
        let granted = queues.into_iter().filter(|queue| {
            let key = (queue.topic.clone(), queue.queue_id);
            match owners.get_mut(&key) {
                Some(owner) if owner.client_id == client_id || owner.expired(now) => {
                    let others = *bytes - bytes_of(&key.0, &owner.client_id);
                    let after = others + bytes_of(&key.0, &client_id);
                    if after > MAX_BYTES.max(*bytes) {
                        return false;
                    }
                    *bytes = after;
                    *owner = LockOwner {
                        client_id: client_id.clone(),
                        renewed: now,
                    };
                    true
                }
                Some(_) => false,
                None if *locks >= MAX_LOCKS || *bytes >= MAX_BYTES => false,
                None => {
                    *bytes += bytes_of(&key.0, &client_id);
                    owners.insert(
                        key,
                        LockOwner {
                            client_id: client_id.clone(),
                            renewed: now,
                        },
                    );
                    *locks += 1;
                    true
                }
            }
        });
        let granted: Vec<MessageQueue> = granted.collect();
        if owners.is_empty() {
            groups.remove(group);
        }
        granted
    }

    /// Unlocks those of these queues that the client holds.
    pub fn unlock(&self, group: &str, client_id: &str, queues: &[MessageQueue]) {
        let mut table = self.table.lock();
        let LockTable {
            groups,
            locks,
            bytes,
        } = &mut *table;
        let Some(owners) = groups.get_mut(group) else {
            return;
        };
        for queue in queues {
            let key = (queue.topic.clone(), queue.queue_id);
            if owners
                .get(&key)
                .is_some_and(|owner| *owner.client_id == *client_id)
            {
                owners.remove(&key);
                *locks -= 1;
                *bytes -= bytes_of(&key.0, client_id);
            }
        }
        if owners.is_empty() {
            groups.remove(group);
        }
    }

    /// The clients that hold locks of a group's queues.
    pub fn owners(&self, group: &str, now: Instant) -> HashMap<(String, i32), String> {
        let table = self.table.lock();
        let owners = table.groups.get(group).into_iter().flatten();
        let held = owners.filter(|(_, owner)| !owner.expired(now));
        held.map(|(queue, owner)| (queue.clone(), owner.client_id.to_string()))
            .collect()
    }

    /// Whether a client of the group holds a lock: then the group consumes in order.
    pub fn any_held(&self, group: &str, now: Instant) -> bool {
        let table = self.table.lock();
        let owners = table.groups.get(group);
        owners.is_some_and(|owners| owners.values().any(|owner| !owner.expired(now)))
    }

    /// Removes expired locks.
    fn expire(&self, now: Instant) {
        let mut table = self.table.lock();
        table.groups.retain(|_, owners| {
            owners.retain(|_, owner| !owner.expired(now));
            !owners.is_empty()
        });
        table.locks = table.groups.values().map(HashMap::len).sum();
        let all = table.groups.values().flatten();
        let bytes = all.map(|((topic, _), owner)| bytes_of(topic, &owner.client_id));
        table.bytes = bytes.sum();
    }

    /// Removes all locks: this replica stopped leading, and clients lock again at the new leader.
    fn clear(&self) {
        *self.table.lock() = LockTable::default();
    }
}

/// Checks the names in a request.
///
/// # Errors
/// One of them is not valid.
pub fn check_names(group: &str, client_id: &str, queues: &[MessageQueue]) -> Result<(), Refusal> {
    if group.is_empty() || client_id.is_empty() {
        let remark = "the lock request names no consumerGroup or no clientId";
        return Err(Refusal::new(Reason::Other, remark));
    }
    let check = |what, text: &str, longest| {
        names::check_text(what, text, longest).map_err(|remark| Refusal::new(Reason::Other, remark))
    };
    check("clientId", client_id, names::MAX_CLIENT_ID)?;
    check("consumerGroup", group, names::MAX_TEXT)?;
    let mut queues = queues.iter();
    queues.try_for_each(|queue| check("topic", &queue.topic, names::MAX_NAMED_TOPIC))
}

/// Removes expired locks, and all locks when this replica stops leading; for the life of the set.
pub async fn run(set: Arc<BrokerSet>, locks: Arc<QueueLocks>) {
    let mut role = set.replica.watch_role();
    loop {
        tokio::select! {
            changed = role.changed() => {
                if changed.is_err() {
                    return;
                }
                if !role.borrow_and_update().serving {
                    locks.clear();
                }
            }
            () = tokio::time::sleep(SCAN) => locks.expire(Instant::now()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(id: i32) -> MessageQueue {
        MessageQueue::new("T", "b", id)
    }

    #[test]
    fn one_owner_until_expiry() {
        let locks = QueueLocks::default();
        let t0 = Instant::now();
        assert_eq!(locks.lock("G", "c1", vec![queue(0), queue(1)], t0).len(), 2);
        assert_eq!(
            locks.lock("G", "c2", vec![queue(0), queue(2)], t0),
            vec![queue(2)]
        );
        assert_eq!(
            locks.lock("H", "c2", vec![queue(0)], t0).len(),
            1,
            "groups do not share locks"
        );
        assert_eq!(
            locks.lock("G", "c1", vec![queue(0)], t0).len(),
            1,
            "renewal"
        );
        let later = t0 + LOCK_LIFE + Duration::from_secs(1);
        assert_eq!(
            locks.lock("G", "c2", vec![queue(0)], later).len(),
            1,
            "expired"
        );
    }

    #[test]
    fn unlock_by_owner_only() {
        let locks = QueueLocks::default();
        let now = Instant::now();
        locks.lock("G", "c1", vec![queue(0)], now);
        locks.unlock("G", "c2", &[queue(0)]);
        assert!(locks.lock("G", "c2", vec![queue(0)], now).is_empty());
        locks.unlock("G", "c1", &[queue(0)]);
        assert_eq!(locks.lock("G", "c2", vec![queue(0)], now).len(), 1);
        locks.expire(now + LOCK_LIFE * 2);
        let table = locks.table.lock();
        assert_eq!((table.locks, table.bytes), (0, 0));
    }

    #[test]
    fn long_client_ids_count_towards_the_bound() {
        let (locks, now) = (QueueLocks::default(), Instant::now());
        let id = "c".repeat(names::MAX_CLIENT_ID);
        let queues = (0..20_000).map(|n| MessageQueue::new("T", "b", n));
        let granted = locks.lock("G", &id, queues.collect(), now).len();
        assert!(granted > 8_000 && granted < 9_000, "{granted}");
    }

    #[test]
    fn a_request_that_locks_everything_shares_its_client_id_and_meets_the_bound() {
        let locks = QueueLocks::default();
        let now = Instant::now();
        let long = "t".repeat(names::MAX_TEXT);
        let id = "c".repeat(names::MAX_TEXT);
        let ask = |from: i32| {
            let queues = (from..from + 50_000).map(|n| MessageQueue::new(&*long, "b", n));
            locks.lock("G", &id, queues.collect(), now).len()
        };
        let granted: usize = (0..10).map(|n| ask(n * 50_000)).sum();
        assert!(granted > 50_000 && granted < 100_000, "{granted}");
        let table = locks.table.lock();
        assert!(table.bytes < MAX_BYTES + 1024);
        let owners = &table.groups["G"];
        let first = owners[&(long.clone(), 0)].client_id.clone();
        assert!(Arc::ptr_eq(&first, &owners[&(long.clone(), 9)].client_id));
    }
}
