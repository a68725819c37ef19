//! Evidence for a success response. Every function that builds one takes such a value, so a handler without evidence does not
//! compile. The values have no size.
//!
//! A leader that is cut off or paused does not know that it was replaced, and its state may be old. So only a stored entry or a
//! valid lease yields [`Confirmed`]. [`LocalState`] is the exception, for the requests that each protocol lists.
//!
//! The slave of a pair serves consumers while its master is gone. Its evidence is weaker, and has types of its own, which only
//! the handlers for offsets use: [`MasterOrSlave`] and [`OnSlaveDisk`].

use std::path::Path;
use std::time::Instant;

use raftmq_proto::rocketmq;
use raftmq_raft::{ChangeError, Proposal, ProposeError, Stored};
use raftmq_store::Command;
use raftmq_store::vfs::{FileSystem, RealFs};

use crate::failure::{Failure, Reason, Refusal};
use crate::set::BrokerSet;

/// A reason to respond with success.
pub trait Evidence: Copy + Send + 'static {}

/// An entry was stored at its acknowledgement level, this replica held the leader's lease, or a slave has stored its promotion.
/// Only this module constructs it.
#[derive(Clone, Copy, Debug)]
pub struct Confirmed(());

impl Evidence for Confirmed {}

/// The response only reports what this replica or its process knows: a follower's read, connected clients, statistics.
#[derive(Clone, Copy, Debug)]
pub struct LocalState(());

impl Evidence for LocalState {}

/// A request that writes nothing to the log and does not need the newest state.
pub trait ServedLocally {}

// The gRPC calls that may succeed from local state. All others need a stored entry or the lease.
impl ServedLocally for rocketmq::HeartbeatRequest {}
impl ServedLocally for rocketmq::NotifyClientTerminationRequest {}
impl ServedLocally for rocketmq::PullMessageRequest {}
impl ServedLocally for rocketmq::QueryAssignmentRequest {}
impl ServedLocally for rocketmq::QueryRouteRequest {}
impl ServedLocally for rocketmq::telemetry_command::Command {}

impl LocalState {
    pub fn of(_request: &impl ServedLocally) -> Self {
        Self(())
    }
}

/// This replica held the leader's lease, or it is the slave of a pair whose master is silent. The offsets of such a slave may
/// be older than the master's, so that messages come twice.
#[derive(Clone, Copy, Debug)]
pub struct MasterOrSlave(());

impl Evidence for MasterOrSlave {}

/// A slave without its master has written a consumer's offset to its own disk. The next master may refuse it.
#[derive(Clone, Copy, Debug)]
pub struct OnSlaveDisk(());

impl Evidence for OnSlaveDisk {}

impl OnSlaveDisk {
    /// Replaces the file with these offsets, durably. Blocks.
    ///
    /// # Errors
    /// I/O.
    pub fn write(path: &Path, offsets: &[u8]) -> std::io::Result<Self> {
        RealFs.replace(path, offsets).map(Self)
    }
}

/// A proposal that is stored.
pub struct Written {
    pub stored: Stored,
    pub confirmed: Confirmed,
}

impl Written {
    fn new(stored: Stored) -> Self {
        let confirmed = Confirmed(());
        Self { stored, confirmed }
    }
}

/// The outcome of a write, for callers that do not need the positions of its messages.
///
/// # Errors
/// The proposal was refused, or its outcome is unknown.
pub fn confirmed(result: Result<Written, ProposeError>) -> Result<Confirmed, Failure> {
    Ok(result?.confirmed)
}

/// A change of the set that an operator asks for.
pub enum MemberChange {
    Transfer(Option<String>),
    Add(String),
    Remove(String, bool),
    /// As [`Self::Remove`], even if the replica has the only copy of some messages.
    RemoveWithLoss(String, bool),
    Finalize,
}

impl BrokerSet {
    /// Checks the lease, for a read that must not be stale.
    ///
    /// # Errors
    /// [`Failure::NoLease`]: the request starts again.
    pub fn lease(&self) -> Result<Confirmed, Failure> {
        match self.replica.is_serving() {
            true => Ok(Confirmed(())),
            false => Err(Failure::NoLease),
        }
    }

    /// As [`Self::lease`], for the offsets that a consumer needs to read from a slave without its master.
    ///
    /// # Errors
    /// As [`Self::lease`].
    pub fn lease_or_lone_slave(&self) -> Result<MasterOrSlave, Failure> {
        match self.replica.is_serving() || self.replica.is_slave_without_master() {
            true => Ok(MasterOrSlave(())),
            false => Err(Failure::NoLease),
        }
    }

    /// Promotes this slave of the set `cluster_id`. The decision is on its disk when this returns.
    ///
    /// # Errors
    /// As [`ChangeError`] says.
    pub async fn promote_slave(&self, cluster_id: &str) -> Result<Confirmed, ChangeError> {
        self.promote_slave_among(Vec::new(), cluster_id, false)
            .await
    }

    /// As [`Self::promote_slave`], with the brokers that the name servers list, and the operator's word about a loss.
    pub async fn promote_slave_among(
        &self,
        registered: Vec<raftmq_raft::rescue::Registered>,
        cluster_id: &str,
        accepts_loss: bool,
    ) -> Result<Confirmed, ChangeError> {
        let survey = match self.take_fresh_survey() {
            Some(survey) => survey,
            None => self.survey(registered).await?,
        };
        (self
            .replica
            .promote_slave_after(survey, cluster_id, accepts_loss))
        .await?;
        (self.is_promoted).store(true, std::sync::atomic::Ordering::Release);
        Ok(Confirmed(()))
    }

    /// The outcome of a write that needs no entry, because the applied state has nothing to change. Without its lease this replica
    /// may be replaced already, and the new leader may have something to change.
    ///
    /// # Errors
    /// As [`Self::lease`].
    pub fn nothing_to_change(&self) -> Result<Confirmed, Failure> {
        self.lease()
    }

    /// Proposes for a client; `done` runs on a raft thread. A replaced set refuses, because its successor would never get the entry.
    pub fn write(
        &self,
        proposal: Proposal,
        done: impl FnOnce(Result<Written, ProposeError>) + Send + 'static,
    ) {
        if self.replacement.is_replaced() {
            return done(Err(ProposeError::Stopped));
        }
        self.replica
            .propose(proposal, move |result| done(result.map(Written::new)));
    }

    /// As [`Self::write`], for a proposal that one of another thread may overtake ([`raftmq_raft::Replica::propose_deferred`]).
    pub fn write_deferred(
        &self,
        proposal: Proposal,
        done: impl FnOnce(Result<Written, ProposeError>) + Send + 'static,
    ) {
        if self.replacement.is_replaced() {
            return done(Err(ProposeError::Stopped));
        }
        let done = move |result: Result<Stored, _>| done(result.map(Written::new));
        self.replica.propose_deferred(proposal, done);
    }

    /// As [`Self::write`], and waits for the outcome; `None`: the replica has ended.
    pub async fn written(&self, proposal: Proposal) -> Option<Result<Written, ProposeError>> {
        if self.replacement.is_replaced() {
            return Some(Err(ProposeError::Stopped));
        }
        Some(self.proposed(proposal).await?.map(Written::new))
    }

    /// Proposes state changes for a client; `done` runs on a raft thread.
    pub fn commit(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        if let Some(why) = self.replacement.refusal() {
            return done(Err(Refusal::new(Reason::Unavailable, why).into()));
        }
        let proposal = self.commands(commands, deadline);
        self.write(proposal, move |result| done(confirmed(result)));
    }

    /// Makes a change of the set. The replica checks its lease before each, also when there is nothing to change.
    ///
    /// # Errors
    /// As [`ChangeError`] says.
    pub async fn change_members(&self, change: &MemberChange) -> Result<Confirmed, ChangeError> {
        let replica = &self.replica;
        match change {
            MemberChange::Transfer(to) => drop(replica.transfer_leader(to.as_deref()).await?),
            MemberChange::Add(name) => replica.add_voter(name).await?,
            MemberChange::Remove(name, force) => {
                self.check_not_last_copy(name).await?;
                replica.remove_replica(name, *force).await?;
            }
            MemberChange::RemoveWithLoss(name, force) => {
                replica.remove_replica_with(name, *force, true).await?;
            }
            MemberChange::Finalize => replica.finalize_upgrade().await?,
        }
        Ok(Confirmed(()))
    }
}
