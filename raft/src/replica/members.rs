//! The members of the set: their state, and changes that an operator asks for.

use std::time::Duration;

use futures_util::future::BoxFuture;
use raftmq_proto::raft::SecretLines;

use crate::environment::peer_secret::PeerSecret;
use crate::error::ChangeError;
use crate::log::role::HandOver;
use crate::members::log_ranges::{self, MemberLog};
use crate::members::status::{self, SetStatus};
use crate::members::{in_sync, operator_changes, secret_comments, transfer, upgrade};
use crate::options::Member;
use crate::replica::Replica;
use crate::wire::dial::ask_status;

impl Replica {
    /// Whether this replica leads, or has heard from its leader lately. Asks nobody.
    pub fn has_live_leader(&self) -> bool {
        self.role().leader.is_some() && status::hears_leader(&self.shared)
    }

    /// The address at which the other replicas reach this one.
    pub fn peer_addr(&self) -> String {
        self.shared.told_peer_addr.lock().clone()
    }

    /// Whether this replica has led, or has heard from a leader, within `time`.
    pub fn had_leader_within(&self, time: Duration) -> bool {
        self.role().leads()
            || self.shared.eligibility.has_heard_leader(time)
            || self.last_led().is_some_and(|ago| ago < time)
    }

    /// For how long this replica has been missing an entry that the leader has committed. `None`: it has not caught up
    /// since its start. Asks nobody.
    pub fn own_lag(&self) -> Option<Duration> {
        match self.role().leads() {
            true => Some(Duration::ZERO),
            false => self.shared.lag.own(),
        }
    }

    /// The number of entries that this replica knows to be committed and has not applied yet.
    pub fn unapplied_entries(&self) -> u64 {
        let committed = self.committed_ahead().unwrap_or(0);
        committed.saturating_sub(self.applied_index().unwrap_or(0))
    }

    /// Asks all members for their state. Takes as long as the slowest answer, half a second at most.
    pub fn set_status(&self) -> BoxFuture<'_, SetStatus> {
        let shared = self.shared.clone();
        let asked = self
            .controls
            .handle
            .spawn(async move { status::of_set(&shared).await });
        Box::pin(async move {
            let status = asked.await;
            status.unwrap_or_else(|_| status::without_set(&self.shared))
        })
    }

    /// Asks the other members which part of the log they have. Takes as long as the slowest answer, half a second at
    /// most.
    pub fn member_logs(&self) -> BoxFuture<'static, Vec<MemberLog>> {
        let shared = self.shared.clone();
        let asked = self
            .controls
            .handle
            .spawn(async move { log_ranges::of_others(&shared).await });
        Box::pin(async { asked.await.unwrap_or_default() })
    }

    /// Waits until this follower has applied every entry that its leader has now. False: it has no leader, or that took
    /// longer than `longest` for the leader's response or for the entries.
    pub async fn catch_up_with_leader(&self, longest: Duration) -> bool {
        let shared = self.shared.clone();
        let last_index = self.controls.handle.spawn(async move {
            let leader = shared.role.borrow().leader.clone()?;
            let (net, (_, call)) = (&shared.environment.net, shared.core.get()?);
            let status = ask_status(net, &leader.peer_addr, leader.node_id, call, longest).await;
            Some(status.ok()?.last?.index)
        });
        match last_index.await {
            Ok(Some(index)) => self.applied_up_to(index, longest).await,
            _ => false,
        }
    }

    /// Sets the text that the other members get from this one in [`MemberLog::tiered_store_report`].
    pub fn set_tiered_store_report(&self, report: String) {
        *self.shared.log_space.tiered_store_report.lock() = report;
    }

    /// Transfers leadership to a voter, by name or node id. `None`: to the best voter. Clients notice
    /// a pause of some ten milliseconds. Returns the new leader.
    ///
    /// # Errors
    /// [`ChangeError`]. Refused at once for a target that is dead, lags, or may not lead.
    pub fn transfer_leader(
        &self,
        to: Option<&str>,
    ) -> BoxFuture<'static, Result<Member, ChangeError>> {
        let (shared, to) = (self.shared.clone(), to.map(str::to_owned));
        self.on_raft(async move { transfer::transfer(&shared, to.as_deref()).await })
    }

    /// What happens next with the leadership, without an operator, and why. Only the leader knows.
    pub fn next_hand_over(&self) -> HandOver {
        match self.is_serving() {
            true => self.shared.next_hand_over.lock().clone(),
            false => HandOver::none("this replica does not lead"),
        }
    }

    /// Empties this process of leadership, or ends that. The replica hands its leadership over now, and does not campaign
    /// while another voter can lead. It goes on to vote and to store messages. A restart ends it, too.
    ///
    /// If no other voter can lead, it stays the leader, and tries again each second. Without any leader for four election
    /// timeouts it campaigns. Leadership that an operator transfers to it goes on to another voter at once.
    pub fn give_up_leading(&self, gives_up: bool) {
        self.shared.eligibility.give_up_leading(gives_up);
    }

    /// A consumer has announced itself, and a replica that has started later does not know it before its next heartbeat.
    /// From now on leadership is not handed to a replica that has just started.
    pub fn note_own_consumer(&self) {
        let has_own = &self.shared.has_own_consumers;
        has_own.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// Makes a learner, by name or node id, a voter.
    ///
    /// # Errors
    /// [`ChangeError`]. Refused when it has not caught up.
    pub fn add_voter(&self, replica: &str) -> BoxFuture<'static, Result<(), ChangeError>> {
        let (shared, replica) = (self.shared.clone(), replica.to_owned());
        self.on_raft(async move { operator_changes::promote(&shared, &replica).await })
    }

    /// Removes a replica, by name or node id, for good. To remove the leader, leadership is transferred first.
    ///
    /// # Errors
    /// [`ChangeError`]. Refused when too few of the remaining voters answer, or when it has the only copy of some messages.
    pub fn remove_replica(
        &self,
        replica: &str,
        force: bool,
    ) -> BoxFuture<'static, Result<(), ChangeError>> {
        self.remove_replica_with(replica, force, false)
    }

    /// As [`Self::remove_replica`]. With `accepts_loss` it is removed even if it has the only copy of some messages.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn remove_replica_with(
        &self,
        replica: &str,
        force: bool,
        accepts_loss: bool,
    ) -> BoxFuture<'static, Result<(), ChangeError>> {
        let (shared, replica) = (self.shared.clone(), replica.to_owned());
        self.on_raft(async move {
            operator_changes::remove(&shared, &replica, force, accepts_loss).await
        })
    }

    /// Raises the set's version to the newest one that this program knows. After that no older program can be a member.
    ///
    /// # Errors
    /// [`ChangeError`]. Refused while a member or learner is silent or has an older program.
    pub fn finalize_upgrade(&self) -> BoxFuture<'static, Result<(), ChangeError>> {
        let shared = self.shared.clone();
        self.on_raft(async move { upgrade::finalize(&shared).await })
    }

    /// The secret of the replicas. Unlike one that is read from the file again, it stops accepting comments when the set does.
    pub fn peer_secret(&self) -> Option<PeerSecret> {
        self.shared.options.peer_secret.clone()
    }

    /// Tells the other members about `authenticationKeyFile`, so that [`Self::finalize_upgrade`] can compare their files.
    pub fn report_key_file(&self, lines: SecretLines) {
        let _ = self.shared.key_file.set(lines);
    }

    /// Whether the set has stopped encrypting with a comment of `authenticationKeyFile`.
    pub fn key_comments_have_ended(&self) -> bool {
        secret_comments::have_ended(&self.shared, secret_comments::KEY_FILE)
    }

    /// Whether the leader is about to raise the set's version by itself.
    pub fn is_being_upgraded(&self) -> bool {
        upgrade::wanted(&self.shared).is_some()
    }

    /// For `ackQuorum=all`: how many voters and slaves are in sync, and how many there are.
    pub fn in_sync(&self) -> (usize, usize) {
        let role = self.shared.role.borrow().clone();
        let left_out = in_sync::left_out(&self.shared.store.state);
        let copies = role.layout().copies();
        (copies.count(|id| !left_out.contains(&id)), copies.size())
    }

    /// The node ids of the replicas that the witness has recorded as in sync. `None`: this replica does not lead a set with a witness,
    /// or is changing the record.
    pub fn sync_state_set(&self) -> Option<Vec<u64>> {
        self.shared.witness.single_copy.recorded()
    }

    /// Whether other witnesses respond at the address of the set's witness, as behind a load balancer.
    pub fn witness_has_shared_address(&self) -> bool {
        self.shared.witness.has_shared_address()
    }

    /// Call this directly before [`Self::shutdown`]. Beside a witness, the leader then continues without a pause.
    pub async fn announce_stop(&self) {
        let shared = self.shared.clone();
        let announce = async move { crate::members::orderly_stop::announce(&shared).await };
        // Without the announcement, the leader notices the stop after `inSyncTimeoutMs`.
        let _ = self.controls.handle.spawn(announce).await;
    }

    /// Asks the witnesses of the settings whether this empty replica may create its set. Of two that start together, one may.
    ///
    /// # Errors
    /// [`ChangeError::Refused`]: the witness does not respond, or another replica has asked first.
    pub fn claim_creation(&self) -> BoxFuture<'static, Result<(), ChangeError>> {
        let shared = self.shared.clone();
        self.on_raft(async move { crate::members::controllers::claim_creation(&shared).await })
    }

    /// Runs `work` on the Raft runtime, which has the connections. It runs to its end even if the caller drops the
    /// result.
    pub(super) fn on_raft<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, ChangeError>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, ChangeError>> {
        let done = self.controls.handle.spawn(work);
        Box::pin(async move {
            let done = done.await;
            done.unwrap_or_else(|e| Err(ChangeError::Unknown(e.to_string())))
        })
    }
}
