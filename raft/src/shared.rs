//! What the tasks of one running replica share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use raftmq_store::{Command, Store};
use tokio::sync::{Notify, Semaphore, oneshot, watch};

use crate::agreed_time::AgreedTime;
use crate::eligibility::Eligibility;
use crate::environment::locks::RunLock;
use crate::environment::tasks::Tasks;
use crate::environment::{Environment, clock};
use crate::error::{ChangeError, ProposeError};
use crate::identity::Identity;
use crate::lease::Lease;
use crate::lease::promise::Promise;
use crate::log::Raft;
use crate::log::applied::AppliedView;
use crate::log::lag::ReplicationLag;
use crate::log::proposal::Proposal;
use crate::log::proposer::Proposer;
use crate::log::role::{HandOver, Role};
use crate::options::{AckLevel, Policy, ReplicaOptions};
use crate::wire::Call;
use crate::wire::address_book::AddressBook;
use crate::wire::compatibility::{Compatibility, UnsupportedPeers};
use crate::wire::witness::WitnessLink;

/// Newcomers that the leader examines at once.
const MAX_JOINS: usize = 4;

/// The facts that decide how much of the log this replica keeps, compared with the other members.
#[derive(Default)]
pub struct LogSpace {
    /// The disk is low on space.
    pub is_short: AtomicBool,
    /// The disk is above its limit for the messages of producers.
    pub is_above_limit: AtomicBool,
    /// This replica leads, and needs a voter for a majority that has no room for the next segment.
    pub followers_lack_segment: AtomicBool,
    /// This replica wants to delete its log before this position; 0: it does not.
    pub wanted_start: AtomicU64,
    /// As of a committed entry, no delayed or half message lies before this position.
    pub no_pending_before: AtomicU64,
    /// No member has the log before this position.
    pub deleted_everywhere: AtomicU64,
    /// This replica can read the messages that the tiered store has.
    pub uses_bucket: AtomicBool,
    /// A task fetches the entries that this replica lacks. Without one, a learner has nothing to wait for.
    pub has_fetcher: AtomicBool,
    /// The log's start when the last attempt to fetch earlier entries got none.
    pub fetch_ended_at: AtomicU64,
    /// When the log last got earlier entries.
    pub extended: Mutex<Option<Instant>>,
    /// This replica's view of the tiered store, for the leader. Raft does not look into it.
    pub tiered_store_report: Mutex<String>,
    /// The set has a tiered store, and this replica could not upload there as the leader.
    pub cannot_upload: AtomicBool,
    /// All messages before this position have expired.
    pub expired_before: AtomicU64,
}

/// The promises of the set, as they apply to this replica.
#[derive(Default)]
pub struct Promises {
    /// The set has access control, and this replica's file does not.
    pub lacks_access_control: AtomicBool,
    /// The role at the last change of the members. Unlike [`Shared::role`], it may be read under the lock of the policy.
    pub last_members: Mutex<Option<Arc<Role>>>,
    /// Notified when that has changed, or when the store has to change its flush mode.
    pub changed: Notify,
}

/// Why a replica has no Raft core yet.
#[derive(Default)]
pub struct Waiting {
    /// A sentence for the operator.
    pub why: Option<String>,
    /// While a master waits for its slaves: their peer addresses, by incarnation. A slave may tell a new one.
    pub slaves: BTreeMap<String, String>,
}

/// This replica keeps new addresses here until the membership has them.
#[derive(Default)]
pub struct Moves {
    /// The members' client addresses at the start, if this replica has a new address and the old one does not lead to it.
    pub left: OnceLock<Vec<String>>,
    /// The peer address in the last request of each member, by node id.
    pub announced: Mutex<BTreeMap<u64, String>>,
    pub searched: Mutex<Searched>,
}

/// The result of the last search for members. It is empty while none is needed.
#[derive(Default)]
pub struct Searched {
    /// The peer addresses at which no member has responded.
    pub silent_peer_addrs: BTreeSet<String>,
    /// The present client addresses of the members that have responded.
    pub client_addrs: BTreeSet<String>,
}

/// See the module's text.
pub struct Shared {
    /// How this replica was opened.
    pub options: ReplicaOptions,
    /// Files, network and clock.
    pub environment: Environment,
    /// Log, metadata, consume queues.
    pub store: Store,
    /// What this replica tells others of its log's format and its program.
    pub compatibility: Arc<Compatibility>,

    /// What the directory knows of itself and its set.
    pub identity: Mutex<Identity>,
    /// Notified when another replica has made this one a founder of the set.
    pub founded: Notify,
    /// Notified when the broker wants this empty replica to found a set of one.
    pub found_alone: Notify,
    /// When a member of a set with this name last called, while this directory belonged to none.
    pub called_by_set: Mutex<Option<Instant>>,
    /// The peer address that the other members are told. After a change of the port it is the former one for a while.
    pub told_peer_addr: Mutex<String>,
    /// Shared with the clients of the members.
    pub unsupported_peers: Arc<UnsupportedPeers>,
    /// The present addresses of the other members.
    pub book: Arc<AddressBook>,
    /// New addresses that the membership lacks.
    pub moves: Moves,
    /// The Raft core and how this replica signs its calls, once it belongs to a set.
    pub core: OnceLock<(Raft, Call)>,
    /// Votes are refused before this moment: a lease that this replica granted before its restart may still hold.
    pub no_votes_before: OnceLock<Instant>,
    /// Why there is no core yet.
    pub waiting: Mutex<Waiting>,

    /// Who leads, and who the members are.
    pub role: watch::Sender<Arc<Role>>,
    /// As [`Role::is_pair_master`], but known before the first role.
    pub is_pair_master: AtomicBool,
    /// Whether this replica may vote and lead.
    pub eligibility: Arc<Eligibility>,
    /// How long this replica may serve as leader without an answer from a majority.
    pub lease: Arc<Lease>,
    /// The other side of the lease, while this replica follows.
    pub promise: Arc<Promise>,
    /// The time that the set has agreed on.
    pub time: Arc<AgreedTime>,
    /// Takes what is to be written to the log.
    pub proposer: Arc<Proposer>,
    /// What is applied.
    pub applied: Arc<AppliedView>,
    /// How far the other members are behind, while this replica leads.
    pub lag: Arc<ReplicationLag>,
    /// The calls to the witness, and the acknowledgements in its name.
    pub witness: Arc<WitnessLink>,
    /// The last logged reason why the configured witness is no member. The leader logs a reason only when it changes.
    pub witness_problem: Mutex<Option<String>>,
    /// How much of the log this replica keeps.
    pub log_space: LogSpace,

    /// What the set's settings say.
    pub policy: RwLock<Policy>,
    /// The promises of the set, as they apply to this replica.
    pub promises: Promises,
    /// The address of a set that has replaced this one, according to a name server.
    pub replaced_by: Mutex<Option<String>>,
    /// The lines of the broker's `authenticationKeyFile`, if it has one.
    pub key_file: OnceLock<raftmq_proto::raft::SecretLines>,
    /// Held while leadership, the membership or the set's version is changed.
    pub changing: tokio::sync::Mutex<()>,
    /// What this replica would do next with its leadership.
    pub next_hand_over: Mutex<HandOver>,
    /// Consumers have announced themselves to this replica since its start, and the others may not know them.
    pub has_own_consumers: AtomicBool,
    /// The highest set version that this replica has proposed.
    pub proposed_version: AtomicU32,
    /// Slots for newcomers that are examined.
    pub joins: Semaphore,

    /// Why this replica has ended for good.
    pub stopped: watch::Sender<Option<String>>,
    /// A restart would end for the same reason.
    pub gave_up: AtomicBool,
    /// The handling of logs that the leader cannot continue.
    pub divergence: Divergence,
    /// The tasks of this replica.
    pub tasks: Arc<Tasks>,
    /// Set when the store is closed: another replica may use the directory. It changes under the lock of
    /// [`Self::identity`].
    pub closed: AtomicBool,
    /// Keeps others out of the directory until the store is closed.
    pub lock: Mutex<Option<RunLock>>,
}

/// See [`Divergence::stall`].
pub struct Stall {
    /// The stall is over when the log ends with another entry.
    pub last: Option<raftmq_store::commitlog::EntryId>,
    pub since_ms: i64,
    pub cause: String,
}

/// See [`Shared::divergence`].
#[derive(Default)]
pub struct Divergence {
    /// This replica takes no entries, because it compares the logs or is about to stop.
    pub refuses_entries: AtomicBool,
    /// The leader of this term may replace the unapplied entries of this standby.
    pub compared_term: AtomicU64,
    /// The index of the first saved entry that this standby removes when it closes, and its last entry.
    pub rewind: OnceLock<(u64, raftmq_store::commitlog::EntryId)>,
    /// The last failure to compare the logs.
    pub stall: Mutex<Option<Stall>>,
    /// The reasons for which members have stopped, by node id, until the log has them.
    pub reported_stops: Mutex<std::collections::BTreeMap<u64, String>>,
}

impl Shared {
    /// Whether the disk has no room for the messages of producers.
    pub fn is_disk_full(&self) -> bool {
        self.log_space.is_above_limit.load(Ordering::Relaxed)
            || self.store.log.progress().no_space()
    }

    /// Slots of [`Self::joins`].
    pub fn join_slots() -> Semaphore {
        Semaphore::new(MAX_JOINS)
    }

    /// Closes the store, and lets others use the directory.
    ///
    /// # Errors
    /// The metadata could not be written.
    pub fn close(&self) -> raftmq_store::Result<()> {
        let closed = self
            .store
            .close(&self.environment.storage, &self.options.store_dir);
        let _writes = self.identity.lock();
        self.closed.store(true, Ordering::Release);
        // The next holder of the lock tells the followers that this lease is over.
        self.lease.drop_now();
        drop(self.lock.lock().take());
        closed
    }

    /// Ends this replica for a reason that only an operator can remove. Its directory stays as it is.
    pub fn give_up(&self, reason: String) {
        if !self.gave_up.swap(true, Ordering::AcqRel) {
            tracing::error!(reason, "this replica stops and keeps its directory");
            self.stopped.send_replace(Some(reason));
        }
    }

    /// Whether others may use the directory.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// The core, when this replica leads and serves.
    ///
    /// # Errors
    /// Another replica leads, or none does.
    pub fn leading(&self) -> Result<(Raft, Call), ChangeError> {
        self.leading_in_term().map(|(raft, call, _)| (raft, call))
    }

    /// As [`Self::leading`], with the term in which it serves.
    ///
    /// # Errors
    /// Another replica leads, or none does.
    pub fn leading_in_term(&self) -> Result<(Raft, Call, u64), ChangeError> {
        let role = self.role.borrow().clone();
        match (&role.leader, self.core.get()) {
            (_, Some((raft, call))) if role.serving && self.lease.is_valid() => {
                Ok((raft.clone(), call.clone(), role.term))
            }
            (Some(leader), Some(_)) if leader.node_id != role.me.node_id => {
                Err(ChangeError::NotLeader(leader.clone()))
            }
            _ => Err(ChangeError::NoLeader),
        }
    }

    /// Proposes a change of the set's own state, in this term only, and waits until it is applied.
    ///
    /// # Errors
    /// As [`ProposeError`] says.
    pub async fn decide(
        &self,
        command: Command,
        term: u64,
        time: Duration,
    ) -> Result<(), ProposeError> {
        let (tx, rx) = oneshot::channel();
        let proposal = Proposal {
            messages: Vec::new(),
            commands: vec![command],
            ack: Some(AckLevel::Majority),
            only_term: Some(term),
            deadline: clock::now() + time,
        };
        self.proposer
            .propose(proposal, Box::new(move |result| drop(tx.send(result))));
        rx.await.map_err(|_| ProposeError::Stopped)?.map(|_| ())
    }
}
