//! The in-sync voters for `ackQuorum=all`: a send is answered when its entry is committed *and* every in-sync voter has
//! persisted it.
//!
//! A voter that lags by more than `inSyncTimeoutMs` is left out until it has caught up. The log notes the voters that
//! are left out, before the first send is answered without them. So every single in-sync voter has all acknowledged
//! messages. Kafka calls this the ISR, RocketMQ's controller the SyncStateSet.
//!
//! The slaves of a [`pair`](super::pair) count as voters here. For `SYNC_MASTER` one of them in sync is enough.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use raftmq_store::{AppliedState, Command};

use crate::environment::clock;
use crate::log::Raft;
use crate::log::lag::FollowerProgress;
pub use crate::members::membership::NAMESPACE;
use crate::members::promises;
use crate::options::AckLevel;
use crate::shared::Shared;

const LEFT_OUT: &str = "leftOut";

/// How often the followers' progress is checked.
const LOOK: Duration = Duration::from_millis(50);
/// The same without `ackQuorum=all`.
const LOOK_NOW_AND_THEN: Duration = Duration::from_millis(500);
/// Longest wait for a decision to be committed.
const DECISION: Duration = Duration::from_secs(2);

/// The voters that are left out.
pub fn left_out(state: &AppliedState) -> BTreeSet<u64> {
    let text = state.kv(NAMESPACE, LEFT_OUT);
    text.and_then(|text| serde_json::from_str(&text).ok())
        .unwrap_or_default()
}

/// Answers waiting sends, and decides which voters are in sync, for the life of the replica.
pub async fn run(shared: Arc<Shared>, raft: Raft) {
    let mut metrics = raft.data_metrics();
    let waiting = &shared.proposer.in_sync;
    let mut looked = clock::now();
    loop {
        if waiting.is_empty() {
            let look = match shared.proposer.ack_level() {
                AckLevel::All => LOOK,
                _ => LOOK_NOW_AND_THEN,
            };
            tokio::select! {
                () = waiting.entered() => {}
                () = tokio::time::sleep(look) => {}
            }
        } else {
            tokio::select! {
                changed = metrics.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(LOOK) => {}
            }
        }
        let role = shared.role.borrow().clone();
        let own = role.me.node_id;
        let (copies, left_out) = (role.layout().copies(), left_out(&shared.store.state));
        let matched: Option<BTreeMap<u64, u64>> = {
            let seen = metrics.borrow_watched();
            let index =
                |id: &Option<crate::log::types::LogId>| id.as_ref().map_or(0, |id| id.index);
            let all = seen.replication.as_ref();
            all.map(|all| all.iter().map(|(id, at)| (*id, index(at))).collect())
        };
        let held = matched.as_ref().filter(|_| role.leads()).map(|matched| {
            let in_sync = copies.ids().iter().filter(|id| !left_out.contains(id));
            let held = in_sync.map(|id| matched.get(id).copied().unwrap_or(0));
            held.min().unwrap_or(0)
        });
        let own_index = matched.and_then(|m| m.get(&own).copied()).unwrap_or(0);
        let policy = shared.policy.read().clone();
        let in_sync = copies.count(|id| !left_out.contains(&id));
        let rule = role
            .layout()
            .send_rule(promises::guarantees(&shared, &policy));
        // A send that waits here was promised a second copy, even if the level has been lowered since.
        let needed = if rule.level == AckLevel::All {
            rule.copies
        } else {
            2
        };
        waiting.answer(held, own_index, in_sync < needed, clock::now());
        let too_few = role.leads() && in_sync < policy.min_in_sync;
        waiting.set_too_few(too_few);

        if role.serving && clock::since(looked) >= LOOK {
            looked = clock::now();
            if shared.proposer.ack_level() == AckLevel::All {
                let progress = shared.lag.progress(&raft, own);
                if let Some(decision) = decide(
                    copies.ids(),
                    own,
                    &left_out,
                    &progress,
                    policy.in_sync_timeout,
                ) {
                    propose(&shared, role.term, &left_out, decision).await;
                }
            }
        }
    }
}

/// The voters that are left out from now on. `None`: no change.
fn decide(
    voters: &[u64],
    own: u64,
    left_out: &BTreeSet<u64>,
    progress: &BTreeMap<u64, FollowerProgress>,
    timeout: Duration,
) -> Option<BTreeSet<u64>> {
    let late = |id: &u64| match progress.get(id) {
        // It is in sync again only when it lags by clearly less.
        Some(progress) if left_out.contains(id) => {
            progress.lag >= timeout / 4 || progress.silent_for() >= timeout / 2
        }
        Some(progress) => progress.lag >= timeout || progress.silent_for() >= timeout,
        None => true,
    };
    let next: BTreeSet<u64> = voters
        .iter()
        .copied()
        .filter(|id| *id != own && late(id))
        .collect();
    (next != *left_out).then_some(next)
}

async fn propose(shared: &Arc<Shared>, term: u64, before: &BTreeSet<u64>, next: BTreeSet<u64>) {
    let value = serde_json::to_string(&next).unwrap_or_default();
    let command = Command::PutKv {
        namespace: NAMESPACE.to_owned(),
        key: LEFT_OUT.to_owned(),
        value,
    };
    match shared.decide(command, term, DECISION).await {
        Ok(()) if next.len() > before.len() => {
            tracing::warn!(left_out = ?next, "a voter lags: sends are answered without it")
        }
        Ok(()) => {
            tracing::info!(left_out = ?next, "a voter has caught up: sends wait for it again")
        }
        Err(error) => tracing::debug!(%error, "the in-sync set did not change"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(lag_ms: u64, silent_ms: u64) -> FollowerProgress {
        FollowerProgress {
            matched: 1,
            lag_messages: 0,
            lag: Duration::from_millis(lag_ms),
            contact: Some(Duration::from_millis(silent_ms)),
        }
    }

    #[test]
    fn a_voter_is_left_out_late_and_taken_in_again_with_room() {
        let second = Duration::from_secs(1);
        let decide = |left_out: &[u64], two, three| {
            let left_out = left_out.iter().copied().collect();
            let progress = BTreeMap::from([(2, two), (3, three)]);
            super::decide(&[1, 2, 3], 1, &left_out, &progress, second)
        };
        assert_eq!(decide(&[], progress(0, 50), progress(900, 50)), None);
        assert_eq!(
            decide(&[], progress(0, 50), progress(1000, 50)),
            Some([3].into())
        );
        assert_eq!(
            decide(&[], progress(0, 1500), progress(0, 50)),
            Some([2].into())
        );
        assert_eq!(
            decide(&[3], progress(0, 50), progress(900, 50)),
            None,
            "not yet"
        );
        assert_eq!(
            decide(&[3], progress(0, 50), progress(10, 50)),
            Some([].into())
        );
    }
}
