//! Starts the Raft core with the settings that keep it safe on this storage.
//!
//! openraft leaves some decisions to its user. They are made here, and `tests/sharp_edges.rs` checks them:
//!
//! - A restarted leader does not campaign at once. It may have lost the end of its log.
//! - A term has one leader.
//! - openraft asks for a purge beyond the end of the log when the log is shorter than the applied state. That purge
//!   does nothing.
//! - After a restart a replica does not vote for one election timeout: it does not know which lease it has granted
//!   before. openraft waits only if the stored vote names a leader.
//!
//! This crate also relies on behaviour that openraft does not promise. Check it before an upgrade:
//!
//! - If `limited_get_log_entries` returns nothing, as for a damaged range, openraft sends a heartbeat and reads again.
//! - It passes the result of `entries_stream` to `apply` unchanged, also a placeholder for many entries (`log/log_reader.rs`).
//! - Without its debug assertions it accepts the acknowledgement of entries that it has not sent (`wire/witness.rs`, and the
//!   later snapshots in `wire/replication.rs`).

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use raftmq_store::sabotage::{self, Sabotage};
use tokio::sync::Notify;

use crate::environment::locks::RunLock;
use crate::environment::{blocking, clock};
use crate::error::RaftError;
use crate::identity::OwnMembership;
use crate::log::Raft;
use crate::log::applied::Observer;
use crate::log::lag;
use crate::log::log_storage::LogStorage;
use crate::log::role::{self, Followed, OwnHeartbeats, Role};
use crate::log::state_machine::StateMachine;
use crate::log::types::decode_stored;
use crate::members::{campaign, in_sync, join, leader_tasks, promises, standby, sync_state};
use crate::options::{Member, ReplicaOptions};
use crate::repair::base_snapshot::BaseSnapshotRepair;
use crate::repair::damaged_log::{self, LogRepair};
use crate::repair::quarantine;
use crate::replica::housekeeping::purge_up_to_base;
use crate::replica::offset_jump;
use crate::shared::Shared;
use crate::wire::later_snapshot::LaterSnapshots;
use crate::wire::member_client::Network;
use crate::wire::pace::Pacing;
use crate::wire::vote_connections::VoteConnections;
use crate::wire::{Call, MAX_REQUEST_ENTRIES};

/// openraft's configuration.
///
/// # Errors
/// Election and heartbeat times that cannot work together.
pub fn config(options: &ReplicaOptions) -> Result<Config, RaftError> {
    let config = Config {
        cluster_name: options.set.clone(),
        heartbeat_interval: options.heartbeat.as_millis() as u64,
        election_timeout_min: options.election_min.as_millis() as u64,
        election_timeout_max: options.election_max.as_millis() as u64,
        // It would campaign at the start, before `eligibility.rs` allows that.
        enable_leader_restore: Some(false),
        enable_pre_vote: Some(true),
        // `members/campaign.rs` switches the core's timer on, when no promise to a leader holds any more.
        enable_elect: false,
        // One timer of the process sends those of all its leaders (`environment/heartbeats.rs`).
        enable_heartbeat: false,
        max_payload_entries: MAX_REQUEST_ENTRIES,
        max_append_entries: Some(MAX_REQUEST_ENTRIES),
        // The log has the messages: no snapshot may replace entries, and a follower far behind gets entries.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        // A replica may lose the end of its log in a power cut. The leader then sends it again, instead of counting it
        // as replicated.
        allow_log_reversion: Some(true),
        replication_lag_threshold: u64::MAX,
        backoff: Some("10ms 20ms 40ms ..500ms".to_owned()),
        ..Config::default()
    };
    config
        .validate()
        .map_err(|e| RaftError::Config(e.to_string()))
}

/// What the core and its tasks need besides [`Shared`].
pub struct CoreParts {
    /// Is told what was applied.
    pub observer: Arc<dyn Observer>,
    /// Whether the directory held a log or a vote when it was opened.
    pub used_before: bool,
    /// Notified when the log finds damage.
    pub damaged: Arc<Notify>,
    /// Notified when the base snapshot has moved.
    pub base_moved: Arc<Notify>,
    /// Gives the core to the propose loop.
    pub propose_to: Arc<OnceLock<Raft>>,
    /// For followers that cannot get the log from its start.
    pub later_snapshots: Arc<LaterSnapshots>,
}

/// Starts the core of a replica that belongs to a set.
///
/// # Errors
/// Configuration, or a store that openraft does not accept.
pub async fn start(
    shared: &Arc<Shared>,
    parts: CoreParts,
    belongs: &OwnMembership,
) -> Result<Raft, RaftError> {
    let options = &shared.options;
    let call = Call {
        set: options.set.clone(),
        cluster_id: belongs.cluster_id.clone(),
        from: belongs.node_id,
        to: belongs.node_id,
        compatibility: shared.compatibility.clone(),
    };
    let membership = shared
        .store
        .machine
        .lock()
        .membership()
        .map(decode_stored)
        .transpose()?;
    let founders = || belongs.founders.iter().map(|(id, ..)| *id).collect();
    let voters: Vec<u64> = membership.map_or_else(founders, |m| m.voter_ids().collect());
    let only_voter = voters.len() == 1 && belongs.members.len() <= 1;
    // Before the first election: its winner has to know the time.
    shared.time.set_voters(belongs.node_id, &voters);

    let quiet = if parts.used_before && !only_voter && !sabotage::on(Sabotage::ForgetVote) {
        options.election_max
    } else {
        Duration::ZERO
    };
    let _ = shared.no_votes_before.set(clock::now() + quiet);
    let me = Member {
        node_id: belongs.node_id,
        broker_id: options.policy.slave_id.unwrap_or(belongs.node_id),
        slave: options.policy.slave_id.is_some(),
        standby: options.policy.standby,
        name: match belongs.name.as_str() {
            "" => options.self_name.clone(),
            name => name.to_owned(),
        },
        client_addr: options.client_advertise.clone(),
        peer_addr: options.peer_advertise.clone(),
    };
    // Before the first append. After an error, as on a full disk, the task for promises reports it and tries again.
    let _ = promises::apply_flush(shared).await;
    let raft = core(shared, &parts, &call, &me, only_voter).await?;
    let at_start = campaign::last_contact(&raft).await;
    if shared.core.set((raft.clone(), call.clone())).is_err() {
        return Err(RaftError::Fatal("the core was started twice".to_owned()));
    }
    let _ = parts.propose_to.set(raft.clone());
    follow_role(shared, &raft, me);
    spawn_tasks(shared, &parts, &raft, &call, quiet);
    let campaigns = campaign::run(shared.clone(), raft.clone(), call, at_start);
    shared.tasks.spawn(campaigns);
    if only_voter && parts.used_before {
        // No other replica can lead: there is no reason to wait for a timeout.
        if let Err(error) = raft.trigger().elect(false).await {
            tracing::warn!(%error, "the core ended before the first election");
        }
    }
    Ok(raft)
}

/// openraft's core over this replica's log, state machine and network. It waits for the other replicas when it cannot
/// start before they have repaired the log.
async fn core(
    shared: &Arc<Shared>,
    parts: &CoreParts,
    call: &Call,
    me: &Member,
    only_voter: bool,
) -> Result<Raft, RaftError> {
    let (options, store) = (&shared.options, &shared.store);
    let config = Arc::new(config(options)?);
    let run = shared.lock.lock().as_ref().and_then(RunLock::run);
    loop {
        let time = shared.time.clone();
        let log = LogStorage::new(
            store.log.clone(),
            store.snapshots.clone(),
            shared.lease.clone(),
            options.catch_up_rate,
            shared.lag.stamped(),
            parts.observer.clone(),
            Arc::new(move || time.now_ms()),
        )
        .noting(parts.later_snapshots.unreadable.clone())
        .paced_by(shared.proposer.catch_up_pace.clone())
        .with_async_backlog(shared.proposer.async_backlog.clone())
        .persisting(shared.witness.single_copy.clone())
        .committing(shared.applied.clone());
        let guesses = only_voter.then(|| log.guess_damaged());
        let network = Network {
            net: shared.environment.net.clone(),
            call: call.clone(),
            tcp_timeout: options.election_min,
            votes: Arc::new(VoteConnections::new(
                options.election_min,
                options.election_max,
            )),
            book: shared.book.clone(),
            log: store.log.clone(),
            pacing: Pacing {
                appended: log.appended(),
                role: shared.role.subscribe(),
                applied: shared.applied.clone(),
                proposer: shared.proposer.clone(),
                log: store.log.clone(),
            },
            state: store.state.clone(),
            name: me.name.clone(),
            lease: shared.lease.clone(),
            eligibility: shared.eligibility.clone(),
            own_run: run.clone().unwrap_or_default(),
            unsupported_peers: shared.unsupported_peers.clone(),
            later_snapshots: parts.later_snapshots.clone(),
            time: shared.time.clone(),
            witness: shared.witness.clone(),
        };
        let machine = StateMachine::new(
            store.machine.clone(),
            store.log.clone(),
            store.snapshots.clone(),
            parts.observer.clone(),
            shared.applied.clone(),
        );
        let raft = Raft::new(call.from, config.clone(), network, log, machine).await;
        if let Some(guesses) = guesses {
            guesses.store(false, Ordering::Relaxed);
        }
        match raft {
            Ok(raft) => return Ok(raft),
            // openraft looks for the first entry of each term, and found a damaged one.
            Err(error) if !store.log.damage().is_empty() && !only_voter => {
                tracing::error!(%error, "the core cannot start before the log is repaired");
                repair_first(shared).await?;
            }
            Err(error) => return Err(RaftError::Fatal(error.to_string())),
        }
    }
}

/// Waits for the other replicas to repair the log.
async fn repair_first(shared: &Arc<Shared>) -> Result<(), RaftError> {
    let identity = shared.identity.lock().clone();
    let shared = shared.clone();
    let repaired = blocking::run(move || {
        let (net, log) = (&shared.environment.net, &shared.store.log);
        damaged_log::repair_whole(net, &shared.options, &identity, log)
    });
    repaired
        .await
        .map_err(|e| RaftError::Fatal(e.to_string()))?
}

/// Publishes the role of this replica until the core ends.
fn follow_role(shared: &Arc<Shared>, raft: &Raft, me: Member) {
    let book = shared.book.clone();
    let told = Arc::downgrade(shared);
    let timer = shared.environment.process.heartbeats.clone();
    let followed = Followed {
        me,
        lease: shared.lease.clone(),
        log: shared.store.log.clone(),
        view: shared.applied.clone(),
        jump: shared.eligibility.jump.clone(),
        heartbeats: OwnHeartbeats::new(timer, shared.options.heartbeat),
    };
    let follow = role::follow(raft.clone(), followed, shared.role.clone(), move |role| {
        for member in &role.members {
            book.note(member.node_id, &member.peer_addr);
        }
        book.retain_found(|id| role.members.iter().any(|member| member.node_id == id));
        if let Some(shared) = told.upgrade() {
            members_changed(&shared, role);
        }
    });
    let (stopped, log) = (shared.stopped.clone(), shared.store.log.clone());
    shared.tasks.spawn(async move {
        let reason = follow.await;
        let write_failure = log.progress().write_failure();
        stopped.send_replace(Some(write_failure.unwrap_or(reason)));
    });
}

fn members_changed(shared: &Arc<Shared>, role: &Role) {
    let me = role.me.node_id;
    shared.eligibility.set_only_voter(role.voters == [me]);
    shared.time.set_voters(me, &role.voters_with_witness());
    (shared.is_pair_master).store(role.is_pair_master(), Ordering::Release);
    *shared.promises.last_members.lock() = Some(Arc::new(role.clone()));
    promises::apply(shared);
    join::note_members(shared);
}

/// The tasks that run for the life of the replica.
fn spawn_tasks(shared: &Arc<Shared>, parts: &CoreParts, raft: &Raft, call: &Call, quiet: Duration) {
    let (log, role) = (&shared.store.log, || shared.role.subscribe());
    let log_repair = LogRepair {
        log: log.clone(),
        net: shared.environment.net.clone(),
        call: call.clone(),
        role: role(),
        eligibility: shared.eligibility.clone(),
        damaged: parts.damaged.clone(),
    };
    let base_repair = BaseSnapshotRepair {
        log: log.clone(),
        snapshots: shared.store.snapshots.clone(),
        environment: shared.environment.clone(),
        dir: shared.options.store_dir.clone(),
        call: call.clone(),
        role: role(),
    };
    let tasks = &shared.tasks;
    tasks.spawn(log_repair.run());
    tasks.spawn(base_repair.run());
    tasks.spawn(purge_up_to_base(parts.base_moved.clone(), raft.clone()));
    tasks.spawn(lag::run(shared.lag.clone(), role(), log.clone()));
    tasks.spawn(join::stay(shared.clone(), raft.clone(), call.clone()));
    tasks.spawn(offset_jump::run(shared.clone(), raft.clone()));
    tasks.spawn(crate::members::health_checks::run(
        shared.clone(),
        raft.clone(),
        call.clone(),
    ));
    tasks.spawn(in_sync::run(shared.clone(), raft.clone()));
    tasks.spawn(sync_state::run(shared.clone(), raft.clone(), call.clone()));
    tasks.spawn(leader_tasks::run(
        shared.clone(),
        raft.clone(),
        call.clone(),
    ));
    tasks.spawn(promises::record::run(shared.clone(), call.clone()));
    tasks.spawn(crate::members::notes::run(shared.clone()));
    tasks.spawn(crate::members::moves::record::run(shared.clone()));
    if shared.options.policy.standby {
        tasks.spawn(standby::note_lag(shared.clone()));
    }
    let watch = quarantine::watch(shared.clone(), raft.clone(), call.clone(), quiet);
    tasks.spawn(watch);
}
