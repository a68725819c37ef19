//! The leader keeps the *sync state set* at its witness: the replicas for which the witness votes.
//!
//! Invariant: every listed replica has every committed entry, unless it knows that it may have lost the end of its log.
//!
//! ```text
//! the follower is late      run with SYNC_FLUSH; list this leader alone; when that is confirmed, acknowledge for the witness
//! the follower is back      stop acknowledging; wait until it has all that was acknowledged, and an entry of this term; list both
//! ```
//!
//! `SYNC_FLUSH` covers the entries that are committed together with the follower, too. So the only listed replica loses nothing in a
//! power cut, and leads again without the other one. `jepsen/src/witness_model/` searches all orders of these steps.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use raftmq_proto::raft as pb;
use raftmq_store::sabotage::{self, Sabotage};

use crate::environment::{Net, clock};
use crate::log::Raft;
use crate::log::role::Role;
use crate::log::types::{LogId, log_id};
use crate::members::{controllers, orderly_stop, promises};
use crate::options::WitnessNode;
use crate::shared::Shared;
use crate::wire::Call;

/// How often the follower's progress is checked.
const CHECK: Duration = Duration::from_millis(20);
/// How often a replica without a leader checks whether it is listed.
const CHECK_WITHOUT_LEADER: Duration = Duration::from_secs(3);

/// Runs for the life of the replica.
pub async fn run(shared: Arc<Shared>, raft: Raft, call: Call) {
    if let Net::Tcp(_) = shared.environment.net {
        shared
            .tasks
            .spawn(controllers::watch_address(shared.clone()));
    }
    let mut roles = shared.role.subscribe();
    // It goes on over all terms, because a leader may add the same witness twice in one.
    let mut sequence = 0;
    loop {
        let role = roles.borrow_and_update().clone();
        let leader = role.leader.as_ref();
        if role.witness.is_none() || leader.is_some_and(|leader| leader.node_id != call.from) {
            end_fsync(&shared);
        }
        let work = async {
            match &role.witness {
                None => std::future::pending().await,
                Some(witness) if !role.leads() => warn_if_unlisted(&shared, &call, witness).await,
                Some(witness) => {
                    let keeper = Keeper {
                        shared: &shared,
                        raft: &raft,
                        call: &call,
                        witness,
                        term: role.term,
                        began: clock::now(),
                        sequence: &mut sequence,
                    };
                    keeper.run().await;
                }
            }
        };
        let is_other = |now: &Arc<Role>| differs(&role, now);
        let has_changed = async { roles.wait_for(is_other).await.is_ok() };
        let has_changed = tokio::select! {
            biased;
            has_changed = has_changed => has_changed,
            () = work => false,
        };
        shared.witness.single_copy.end();
        if !has_changed {
            return;
        }
    }
}

fn differs(one: &Role, other: &Role) -> bool {
    let leader = |role: &Role| role.leader.as_ref().map(|leader| leader.node_id);
    (one.term, one.leads(), leader(one)) != (other.term, other.leads(), leader(other))
        || one.witness != other.witness
}

fn end_fsync(shared: &Shared) {
    if shared.witness.single_copy.set_needs_fsync(false) {
        promises::apply(shared);
    }
}

/// Logs why this replica does not take over, once for each time without a leader.
async fn warn_if_unlisted(shared: &Shared, call: &Call, witness: &WitnessNode) {
    let mut has_warned = false;
    loop {
        tokio::time::sleep(CHECK_WITHOUT_LEADER).await;
        let has_leader = shared.eligibility.has_heard_leader(CHECK_WITHOUT_LEADER);
        has_warned &= !has_leader;
        if has_leader || has_warned {
            continue;
        }
        let Ok(record) = shared.witness.read_record(call, witness).await else {
            continue;
        };
        let listed = record.sync_state_set.unwrap_or_default().replicas;
        if !listed.is_empty() && !listed.contains(&call.from) && !record.has_leader {
            has_warned = true;
            tracing::warn!(
                in_sync = names(shared, &listed),
                "this replica may lack acknowledged messages, so the witness does not vote for it: the set waits for the replica \
                 that is in sync"
            );
        }
    }
}

fn names(shared: &Shared, ids: &[u64]) -> String {
    let role = shared.role.borrow().clone();
    let members = role.members.iter().filter(|m| ids.contains(&m.node_id));
    Vec::from_iter(members.map(|m| m.name.as_str())).join(", ")
}

/// Keeps the sync state set at one witness for one term.
struct Keeper<'a> {
    shared: &'a Arc<Shared>,
    raft: &'a Raft,
    call: &'a Call,
    witness: &'a WitnessNode,
    term: u64,
    began: Instant,
    /// The number of the last write. The witness refuses one that arrives after a later one.
    sequence: &'a mut u64,
}

impl Keeper<'_> {
    async fn run(mut self) {
        let (single_copy, own) = (&self.shared.witness.single_copy, self.call.from);
        let mut last_failure = None;
        loop {
            let voters = self.shared.role.borrow().voters.clone();
            let recorded = single_copy.recorded();
            let is_alone = recorded.as_ref().is_some_and(|ids| *ids == [own]);
            let result = match self.has_late_follower(&voters, is_alone) {
                true if is_alone => self.fsync().await,
                true => self.list_alone().await,
                false if recorded.as_ref() == Some(&voters) => Ok(()),
                false => self.list_all(voters).await,
            };
            let failure = result.err();
            if let Some(why) = failure.as_ref().filter(|_| last_failure.is_none()) {
                let addr = &self.witness.addr;
                tracing::warn!(
                    addr,
                    why,
                    "the witness has not recorded the replicas in sync"
                );
            }
            last_failure = failure;
            tokio::time::sleep(match last_failure {
                None => CHECK,
                Some(_) => self.shared.options.heartbeat,
            })
            .await;
        }
    }

    /// `is_alone`: a follower returns only when it lags by clearly less, because sends wait for it then.
    fn has_late_follower(&self, voters: &[u64], is_alone: bool) -> bool {
        let (shared, own) = (self.shared, self.call.from);
        let timeout = shared.policy.read().in_sync_timeout;
        let (most_lag, most_silence) = match is_alone {
            true => (timeout / 4, timeout / 2),
            false => (timeout, timeout),
        };
        // After a fail-over the follower is the former leader, whose silence has lasted long enough.
        let first_response =
            match (shared.eligibility).has_heard_leader(shared.options.election_max) {
                true => timeout,
                false => shared.options.heartbeat,
            };
        let progress = shared.lag.progress(self.raft, own);
        let is_late = |id: &u64| match progress.get(id).and_then(|p| Some((p.lag, p.contact?))) {
            Some((lag, silence)) => {
                lag >= most_lag
                    || silence >= most_silence
                    || orderly_stop::has_stopped(shared, *id, silence)
            }
            None => is_alone || clock::since(self.began) >= first_response,
        };
        voters.iter().filter(|id| **id != own).any(is_late)
    }

    /// Puts `SYNC_FLUSH` in force. It is repeated, because a change of the flush mode that was under way may end later.
    async fn fsync(&self) -> Result<(), String> {
        self.shared.witness.single_copy.set_needs_fsync(true);
        let flushed = promises::apply_flush(self.shared).await;
        flushed.map_err(|error| error.to_string())
    }

    async fn list_alone(&mut self) -> Result<(), String> {
        let (single_copy, own) = (&self.shared.witness.single_copy, self.call.from);
        single_copy.end();
        self.fsync().await?;
        if self.shared.store.log.progress().stuck_for() >= self.shared.options.heartbeat * 2 {
            // The follower may be waiting for this disk, and has to stay listed to take over.
            return Err("a write to the disk of this leader has not returned".to_owned());
        }
        if !sabotage::on(Sabotage::SkipWitnessRecord) {
            self.write(vec![own]).await?;
        }
        single_copy.note_recorded(vec![own]);
        single_copy.begin(self.term, self.witness.node_id);
        tracing::warn!(
            "the other replica is not in sync: new messages have one copy, which is fsynced"
        );
        Ok(())
    }

    /// Does nothing more than to stop the acknowledgements while a follower lacks an entry.
    async fn list_all(&mut self, voters: Vec<u64>) -> Result<(), String> {
        let single_copy = &self.shared.witness.single_copy;
        let needed = single_copy.end().max(Some(log_id(self.term, 0)));
        if !self.followers_have(&voters, needed) {
            return Ok(());
        }
        self.write(voters.clone()).await?;
        tracing::info!(
            in_sync = names(self.shared, &voters),
            "the witness has recorded the replicas in sync"
        );
        single_copy.note_recorded(voters);
        end_fsync(self.shared);
        Ok(())
    }

    fn followers_have(&self, voters: &[u64], entry: Option<LogId>) -> bool {
        let metrics = self.raft.metrics();
        let seen = metrics.borrow_watched();
        let matched = |id: &u64| *seen.replication.as_ref()?.get(id)?;
        let mut followers = voters.iter().filter(|id| **id != self.call.from);
        seen.current_term == self.term && followers.all(|id| matched(id) >= entry)
    }

    /// Returns when the witness has this set on its disk.
    async fn write(&mut self, replicas: Vec<u64>) -> Result<(), String> {
        *self.sequence += 1;
        let set = Some(pb::SyncStateSet {
            term: self.term,
            sequence: *self.sequence,
            replicas,
        });
        let (link, to) = (&self.shared.witness, (self.call, self.witness));
        let response = link.heartbeat(to, self.term, None, set.clone()).await;
        let response = response.map_err(|status| status.message().to_owned())?;
        match response.accepted && response.sync_state_set == set {
            true => Ok(()),
            false => Err("it knows a later leader".to_owned()),
        }
    }
}
