//! One replica of one broker set, as the broker uses it. It owns the store and the Raft core. The replicas of a process
//! have a tokio runtime of their own, so that neither consumers far behind nor many clients delay a heartbeat.

pub mod backup;
mod former_port;
mod health;
mod housekeeping;
mod imports;
mod member_reads;
mod members;
mod moves;
mod offset_jump;
mod open;
pub(crate) mod raft_core;
mod reads;
mod sealed_log;
mod standby;
mod start;
mod stepping;
mod succession;
mod survey;
mod uploads;
mod writes;

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::eligibility::outdated;
use crate::environment::tasks::Tasks;
use crate::environment::{Environment, blocking};
use crate::error::RaftError;
use crate::log::applied::Observer;
use crate::log::role::Role;
use crate::members::promises;
use crate::options::{Policy, ReplicaOptions};
use crate::service::ports::Entered;
use crate::shared::Shared;
use crate::wire::later_snapshot::LaterSnapshots;

use former_port::FormerPort;
use housekeeping::Housekeeping;
pub use member_reads::QueuePart;
pub use reads::TrimPoint;
pub use sealed_log::SealedLog;
pub use uploads::Uploads;

/// Handle of a replica; cheap to clone.
#[derive(Clone)]
pub struct Replica {
    shared: Arc<Shared>,
    controls: Arc<Controls>,
}

/// What only the broker's calls use.
struct Controls {
    /// The Raft runtime.
    handle: Handle,
    tasks: Arc<Tasks>,
    /// The place at the peer port; `None` in a simulation.
    entered: Option<Entered>,
    former_port: FormerPort,
    housekeeping: Housekeeping,
    later_snapshots: Arc<LaterSnapshots>,
    /// Peer addresses at which the set may be found, for a replica that belongs to none yet.
    hints: watch::Sender<Vec<String>>,
    closed: OnceLock<()>,
}

impl Drop for Controls {
    /// A replica that nobody holds any more ends as if its process was killed.
    fn drop(&mut self) {
        self.tasks.abort();
    }
}

impl Replica {
    /// Opens the store, listens on the peer port and starts the Raft core. A replica without a set waits for its
    /// founding, or asks to join. Returns before there is a leader.
    ///
    /// # Errors
    /// Configuration, disk, or a peer port in use.
    pub fn open(
        options: ReplicaOptions,
        observer: Arc<dyn Observer>,
    ) -> BoxFuture<'static, Result<Replica, RaftError>> {
        Self::open_on(Environment::real(), options, observer)
    }

    /// As [`Replica::open`], with other files, network and clocks.
    ///
    /// # Errors
    /// As [`Replica::open`].
    pub fn open_on(
        environment: Environment,
        options: ReplicaOptions,
        observer: Arc<dyn Observer>,
    ) -> BoxFuture<'static, Result<Replica, RaftError>> {
        Box::pin(open::open(environment, options, observer))
    }

    /// Refuses proposals, ends the core and writes all data to the disk.
    ///
    /// # Errors
    /// The metadata could not be written. No acknowledged message is lost by that.
    pub fn shutdown(&self) -> BoxFuture<'_, Result<(), RaftError>> {
        Box::pin(async move {
            if self.controls.closed.set(()).is_err() {
                return Ok(());
            }
            self.finish_writes().await;
            if let Some((raft, _)) = self.shared.core.get()
                && let Err(error) = raft.shutdown().await
            {
                tracing::warn!(%error, "the Raft core did not end cleanly");
            }
            self.shared.lease.drop_now();
            self.shared.stopped.send_if_modified(|reason| {
                let is_new = reason.is_none();
                reason.get_or_insert_with(|| "the replica was stopped".to_owned());
                is_new
            });
            if let Some(entered) = &self.controls.entered {
                entered.leave().await;
            }
            self.controls.former_port.leave().await;
            self.shared.tasks.end().await;
            let replica = self.clone();
            let closed = blocking::run(move || {
                replica.controls.housekeeping.stop();
                standby::close(&replica.shared)
            });
            closed
                .await
                .map_err(|e| RaftError::Fatal(e.to_string()))??;
            Ok(())
        })
    }

    /// Returns when the replica has ended for good: the process has to exit with an error.
    pub async fn stopped(&self) -> RaftError {
        let mut stopped = self.shared.stopped.subscribe();
        let reason = match stopped.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => "the replica has ended".to_owned(),
        };
        match self.role().removed || self.shared.gave_up.load(Ordering::Acquire) {
            true => RaftError::Hopeless(reason),
            false => RaftError::Fatal(reason),
        }
    }

    /// The present role.
    pub fn role(&self) -> Arc<Role> {
        self.shared.role.borrow().clone()
    }

    /// Watches the role.
    pub fn watch_role(&self) -> watch::Receiver<Arc<Role>> {
        self.shared.role.subscribe()
    }

    /// Whether this replica leads, has applied the first entry of its term, and holds its lease at this moment.
    pub fn is_serving(&self) -> bool {
        self.shared.role.borrow().serving && self.shared.lease.is_valid() && !self.is_jump_pending()
    }

    /// Whether the queue offsets have to jump before this replica serves. Its role shows that only a moment later.
    pub fn is_jump_pending(&self) -> bool {
        self.shared.eligibility.jump.is_pending()
    }

    /// Whether this leader is handing over. It appends no further proposal, although it may still hold its lease.
    pub fn is_handing_over(&self) -> bool {
        self.shared.proposer.is_paused()
    }

    /// Whether this replica serves, or the leader has sent something within one and a half heartbeats. A dead leader
    /// stays in [`Self::role`] until the next election.
    pub fn hears_leader(&self) -> bool {
        let lately = self.shared.options.heartbeat * 3 / 2;
        let other = || {
            let role = self.role();
            let leader = role.leader.as_ref();
            leader.is_some_and(|leader| leader.node_id != role.me.node_id)
                && self.shared.eligibility.has_heard_leader(lately)
        };
        self.is_serving() || other()
    }

    /// Whether [`Self::note_successor`] has named a set that replaces this one.
    pub fn has_successor(&self) -> bool {
        self.shared.replaced_by.lock().is_some()
    }

    /// Returns the address of a witness in the settings that has a record of a set with this name.
    pub async fn witness_with_record(&self) -> Option<String> {
        crate::members::founding::witness_with_record(&self.shared).await
    }

    /// Frees the set's place at its witness, if it has one. Call this only after [`Self::shutdown`], when this replica can never
    /// start again: the witness forgets its vote.
    ///
    /// # Errors
    /// The text says why the witness keeps the record.
    pub async fn release_witness(&self) -> std::result::Result<(), String> {
        let (Some(witness), Some(cluster_id)) = (self.role().witness.clone(), self.cluster_id())
        else {
            return Ok(());
        };
        // The record of a replaced generation would still count as evidence that the set exists.
        let replaced = crate::rescue::replaced_by(self.state(), &cluster_id, true);
        let replaced = replaced.into_iter().map(|ancestor| ancestor.cluster_id);
        for cluster_id in Vec::from_iter([cluster_id].into_iter().chain(replaced)) {
            let target = raftmq_proto::raft::WitnessTarget {
                set: self.shared.options.set.clone(),
                cluster_id,
                incarnation: witness.incarnation.clone(),
            };
            let released = self.shared.witness.release(&witness.addr, target).await;
            released.map_err(|status| status.to_string())?;
        }
        Ok(())
    }

    /// The agreed time of the set, ms since 1970. Messages are stamped with it, and delayed messages are due by it.
    /// This machine's own clock may be wrong.
    pub fn now_ms(&self) -> i64 {
        self.shared.time.now_ms()
    }

    /// As [`Self::now_ms`]. `None` while that comes from this machine's clock alone.
    pub fn agreed_now_ms(&self) -> Option<i64> {
        self.shared.time.to_tell_ms()
    }

    /// The time by which messages expire, ms since 1970. Usually [`Self::now_ms`]; earlier while only one clock
    /// supports that time.
    pub fn expiry_ms(&self) -> i64 {
        self.shared.time.expiry_ms()
    }

    /// When this replica started, by the agreed time, ms since 1970. It changes when the agreed time jumps.
    pub fn started_ms(&self) -> i64 {
        self.shared.time.started_ms()
    }

    /// Time of the last message in the log, ms since 1970; `None` before the first one.
    pub fn last_stored_ms(&self) -> Option<i64> {
        self.shared.store.log.last_stored_ms()
    }

    /// Changes the settings of the set, for all entries from now on.
    pub fn set_policy(&self, policy: Policy) {
        (self.shared.proposer.async_backlog).set_max_bytes(policy.async_max_uncommitted);
        *self.shared.policy.write() = policy;
        promises::apply(&self.shared);
    }

    /// The settings that hold for all replicas of the set, whatever their files say.
    pub fn promised(&self) -> std::collections::BTreeMap<String, String> {
        promises::promised(&self.shared.store.state)
    }

    /// Whether the set has access control that this replica's file lacks. Then it must serve no client by itself.
    pub fn lacks_access_control(&self) -> bool {
        promises::lacks_access_control(&self.shared)
    }

    /// Why this replica has not started yet, if an operator can help: its set refuses it, or it waits for its slave.
    pub fn why_waiting(&self) -> Option<String> {
        let why = self.shared.waiting.lock().why.clone();
        why.filter(|_| self.shared.core.get().is_none())
    }

    /// Gives a replica without a set, or with a new address, further peer addresses to ask.
    pub fn suggest_peers(&self, addrs: Vec<String>) {
        self.controls.hints.send_if_modified(|known| {
            let news = *known != addrs;
            *known = addrs;
            news
        });
    }

    /// Lets a replica without a set found a set of one, unless it joins one first.
    pub fn found_by_itself(&self) {
        self.shared.found_alone.notify_one();
    }

    /// Whether a member of a set with this name has lately called this replica, while it belonged to no set.
    pub fn was_called_by_set_within(&self, time: Duration) -> bool {
        let called = *self.shared.called_by_set.lock();
        called.is_some_and(|at| crate::environment::clock::now() < at + time)
    }

    /// This replica is about to stop: from now on it neither campaigns nor accepts leadership.
    pub fn stop_leading(&self) {
        self.shared.eligibility.set_stopping();
    }

    /// Why this replica applies nothing more, and neither leads nor serves: its program does not know a committed
    /// command. `None`: it knows all.
    pub fn outdated(&self) -> Option<String> {
        self.shared.applied.newer().map(outdated)
    }

    /// Records of the log that had no effect, because no version could read or queue them. Every replica has the same
    /// number.
    pub fn left_out(&self) -> u64 {
        self.shared.applied.left_out()
    }

    /// Committed entries that violated an invariant and were applied all the same, since the start.
    pub fn invariant_violations(&self) -> u64 {
        self.shared.applied.violations()
    }

    /// Time since this replica last led; `None`: never since its start.
    pub fn last_led(&self) -> Option<Duration> {
        self.shared.lag.last_led()
    }

    /// Random id of the set; `None` before its founding.
    pub fn cluster_id(&self) -> Option<String> {
        let identity = self.shared.identity.lock();
        identity.membership.as_ref().map(|m| m.cluster_id.clone())
    }

    /// What its tasks share, for tests.
    #[cfg(test)]
    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    #[cfg(test)]
    pub(crate) fn raft_runtime(&self) -> &Handle {
        &self.controls.handle
    }
}
