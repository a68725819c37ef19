//! From a directory to a running replica.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use raftmq_store::commitlog::{Drive, FlushPolicy, LogOptions};
use raftmq_store::{Store, StoreError};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};

use crate::agreed_time::AgreedTime;
use crate::eligibility::Eligibility;
use crate::environment::locks::RunLock;
use crate::environment::tasks::Tasks;
use crate::environment::{Environment, Net, blocking, clock};
use crate::error::RaftError;
use crate::identity::Identity;
use crate::lease::Lease;
use crate::log::applied::{AppliedView, Observer};
use crate::log::proposer::Proposer;
use crate::log::queued_proposal::Limits;
use crate::log::role::Role;
use crate::log::types::decode_stored;
use crate::members::{join, promises};
use crate::options::{FlushMode, Member, Node, ReplicaOptions};
use crate::repair::{damaged_log, lost_tail};
use crate::replica::former_port;
use crate::replica::housekeeping::{Housekeeping, watch_disk};
use crate::replica::raft_core::CoreParts;
use crate::replica::start::{listen_early, start};
use crate::replica::{Controls, Replica};
use crate::rescue::succession;
use crate::shared::{LogSpace, Shared};
use crate::wire::compatibility::{Compatibility, refuse_newer};
use crate::wire::later_snapshot::LaterSnapshots;
use crate::wire::witness::WitnessLink;

/// Opens a replica on the Raft runtime of this process. A simulated replica lives on the runtime that opens it.
///
/// # Errors
/// As [`Replica::open`].
pub async fn open(
    environment: Environment,
    options: ReplicaOptions,
    observer: Arc<dyn Observer>,
) -> Result<Replica, RaftError> {
    options.check().map_err(RaftError::Config)?;
    let environment = match environment.net {
        Net::Tcp(_) => Environment {
            net: Net::Tcp(options.peer_secret.clone()),
            ..environment
        },
        Net::Simulated(_) => environment,
    };
    let runtime = match environment.drive {
        Drive::Threads => environment.process.runtime(),
        Drive::Caller => Ok(Handle::current()),
    };
    let runtime = runtime.map_err(|e| RaftError::Fatal(format!("runtime: {e}")))?;
    environment.process.take_overs.started(clock::now());
    let lock = lock_directory(&runtime, &environment, &options).await?;
    let early = {
        let _on_runtime = runtime.enter();
        listen_early(&environment, &options, observer.clone())
    };
    let opened = open_directory(runtime, environment, options, observer, lock).await;
    if let Some(early) = early {
        early.leave().await;
    }
    opened
}

/// `None` for a simulated replica that was given no lock.
async fn lock_directory(
    handle: &Handle,
    environment: &Environment,
    options: &ReplicaOptions,
) -> Result<Option<RunLock>, RaftError> {
    let (locks, dir) = (environment.process.locks.clone(), options.store_dir.clone());
    let early = locks.claim(&dir);
    if early.is_some() || environment.drive == Drive::Caller {
        return Ok(early);
    }
    let boot = environment.boot.clone();
    let taken = handle.spawn_blocking(move || locks.take(&dir, &boot)).await;
    Ok(Some(taken.map_err(|e| RaftError::Fatal(e.to_string()))??))
}

async fn open_directory(
    handle: Handle,
    environment: Environment,
    options: ReplicaOptions,
    observer: Arc<dyn Observer>,
    lock: Option<RunLock>,
) -> Result<Replica, RaftError> {
    let opened = {
        let (environment, options) = (environment.clone(), options.clone());
        let open = blocking::run(move || open_store(&environment, &options, lock));
        let open = handle.spawn(open);
        open.await.and_then(|opened| opened)
    };
    let directory = opened.map_err(|e| RaftError::Fatal(e.to_string()))??;
    match check(&environment, &options, &directory) {
        Ok(eligibility) => {
            let parts = (directory, eligibility);
            run(handle, environment, options, observer, parts).await
        }
        Err(error) => {
            directory.store.log.close();
            Err(error)
        }
    }
}

/// An opened store directory.
struct Directory {
    store: Store,
    lock: Option<RunLock>,
    identity: Identity,
    /// Not empty if it belongs to the master of a pair.
    slaves: Vec<(u64, Node)>,
}

/// How the log of this replica is opened.
pub(super) fn log_options(environment: &Environment, options: &ReplicaOptions) -> LogOptions {
    let flush = match options.flush {
        FlushMode::Sync => FlushPolicy::Sync,
        FlushMode::Async => FlushPolicy::Async,
    };
    let mut log = LogOptions::new(options.segment_size, flush);
    log.every = options.flush_every;
    log.warm = options.warm_segments;
    log.drive = environment.drive;
    log.boot = environment.boot.clone();
    log.direct = environment.process.direct_writes.clone();
    log.tail_budget = environment.process.tail_budget.clone();
    log
}

fn open_store(
    environment: &Environment,
    options: &ReplicaOptions,
    lock: Option<RunLock>,
) -> Result<Directory, RaftError> {
    let log = log_options(environment, options);
    let (env, fs) = (&environment.storage, environment.storage.fs.as_ref());
    succession::before_start(environment, options)?;
    let mut repaired = HashSet::new();
    let store = loop {
        match Store::open_on(env, &options.store_dir, &log) {
            // The start has to read a damaged part of the log: the other replicas may have it. Each attempt finds only the
            // first such part. Damage that is back after its repair ends the start.
            Err(error @ StoreError::Corrupt { .. }) if repaired.insert(error.to_string()) => {
                tracing::error!(%error, "the store is damaged and cannot be opened");
                damaged_log::before_start(environment, options, &log, error)?;
            }
            opened => break opened?,
        }
    };
    let unusable = |why: &str| {
        store.log.close();
        let dir = options.store_dir.display().to_string();
        Err(RaftError::Store(StoreError::corrupt(dir, why)))
    };
    // Before the first vote the log may hold the founding entry, and no other.
    if store.log.bounds().1.is_some_and(|last| last.index > 0) && store.log.vote().is_none() {
        return unusable(
            "there is a log and no vote: a replica that forgot its vote must not vote; set this directory aside; a new replica has to take its place",
        );
    }
    if store.log.bounds().1.is_some() && Identity::read(fs, &options.store_dir)?.is_none() {
        return unusable(
            "there is a log and no identity: nobody knows which replica of which set this is; set this directory aside; a new replica has to take its place",
        );
    }
    let identity = Identity::load_or_create(fs, &options.store_dir, &options.set)?;
    let slaves = match &identity.membership {
        Some(belongs) => lost_tail::slaves(&store, belongs),
        None => Vec::new(),
    };
    Ok(Directory {
        store,
        lock,
        identity,
        slaves,
    })
}

/// Whether this program may run a replica on the directory, and whether that replica may vote and lead.
fn check(
    environment: &Environment,
    options: &ReplicaOptions,
    directory: &Directory,
) -> Result<Arc<Eligibility>, RaftError> {
    let Directory {
        store, identity, ..
    } = directory;
    if identity.membership.as_ref().is_some_and(|m| m.removed) {
        return Err(RaftError::Hopeless(join::removed(options)));
    }
    // The set may have begun with the founders' version before this replica has heard of it.
    let founded_for = identity.membership.as_ref().map_or(0, |m| m.version);
    let version = store.state.set_version().max(founded_for);
    refuse_newer(&options.store_dir, version, environment.newest_version)?;
    let eligibility = eligibility(environment, options, directory)?;
    let log = log_options(environment, options);
    Store::settle(&environment.storage, &options.store_dir, &log)?;
    if options.accept_data_loss && !eligibility.found_lost_end() {
        return Err(RaftError::NothingToAccept);
    }
    Ok(eligibility)
}

/// Finds out whether acknowledged messages may be missing at the end of the log, and whether another replica may have
/// them.
fn eligibility(
    environment: &Environment,
    options: &ReplicaOptions,
    directory: &Directory,
) -> Result<Arc<Eligibility>, StoreError> {
    let (store, identity) = (&directory.store, &directory.identity);
    // `lost_tail` decides for the master of a pair.
    let has_slaves = !directory.slaves.is_empty();
    let membership = store
        .machine
        .lock()
        .membership()
        .map(decode_stored)
        .transpose()?;
    let founders = identity.membership.as_ref().map(|m| m.founders.len());
    let voters = membership.map(|m| m.voter_ids().count()).or(founders);
    // A directory without log and vote has lost nothing, unless something says that it had a log.
    let used = store.log.bounds().1.is_some() || store.log.vote().is_some();
    let lost_end = store.lost_end || (store.unsynced && used);
    let known_members = identity.membership.as_ref().map_or(0, |m| m.members.len());
    Eligibility::open(
        environment.storage.fs.clone(),
        options.store_dir.clone(),
        store.log.clone(),
        // The metadata may have gone back to a time before the set grew. The identity has the newest list of members.
        match known_members {
            0 | 1 if !has_slaves => voters.map_or(options.bootstrap, |count| count == 1),
            _ => false,
        },
        lost_end,
        options.accept_data_loss && !has_slaves,
    )
}

/// Starts the replica on an opened directory.
async fn run(
    handle: Handle,
    environment: Environment,
    options: ReplicaOptions,
    observer: Arc<dyn Observer>,
    (directory, eligibility): (Directory, Arc<Eligibility>),
) -> Result<Replica, RaftError> {
    let Directory {
        store,
        lock,
        identity,
        slaves,
    } = directory;
    let used_before = store.log.bounds().1.is_some() || store.log.vote().is_some();
    let limits = Limits {
        waiting_bytes: options.waiting_room_bytes,
        waiting_room: options.waiting_room,
        ack_timeout: options.ack_timeout,
        max_entry: options.segment_size as usize,
    };
    let me = Member {
        name: options.self_name.clone(),
        client_addr: options.client_advertise.clone(),
        peer_addr: options.peer_advertise.clone(),
        ..Member::default()
    };
    let role = watch::Sender::new(Arc::new(Role {
        me,
        ..Role::default()
    }));
    let lease = Arc::new(Lease::new(options.election_max));
    let applied: Arc<AppliedView> = Arc::default();
    let later_snapshots = Arc::new(LaterSnapshots::new(
        &store,
        eligibility.clone(),
        applied.clone(),
        lease.clone(),
        role.subscribe(),
    ));
    let proposer = Proposer::new(options.policy.ack, limits);
    (proposer.async_backlog).set_max_bytes(options.policy.async_max_uncommitted);
    let parts = CoreParts {
        observer,
        used_before,
        damaged: Arc::new(Notify::new()),
        base_moved: Arc::new(Notify::new()),
        propose_to: Arc::default(),
        later_snapshots: later_snapshots.clone(),
    };
    let (damaged, base_moved) = (parts.damaged.clone(), parts.base_moved.clone());
    let former = options.former_peer.clone();
    let former = former.filter(|_| former_port::bind(&options).is_some());
    let told_peer_addr = former.unwrap_or_else(|| options.peer_advertise.clone());
    let shared = Arc::new(Shared {
        compatibility: Arc::new(
            Compatibility::own(options.segment_size, environment.newest_version)
                .promising(options.election_max),
        ),
        time: Arc::new(AgreedTime::new(&environment, store.log.last_stored_ms())),
        proposer,
        policy: RwLock::new(options.policy.clone()),
        promises: Default::default(),
        replaced_by: Default::default(),
        key_file: OnceLock::new(),
        witness: Arc::new(WitnessLink::new(environment.net.clone(), &options)),
        witness_problem: Mutex::default(),
        options,
        environment,
        store,
        identity: Mutex::new(identity),
        founded: Notify::new(),
        found_alone: Notify::new(),
        called_by_set: Mutex::default(),
        told_peer_addr: Mutex::new(told_peer_addr),
        book: Arc::default(),
        moves: Default::default(),
        core: OnceLock::new(),
        no_votes_before: OnceLock::new(),
        waiting: Mutex::default(),
        role,
        is_pair_master: AtomicBool::new(!slaves.is_empty()),
        eligibility,
        lease,
        promise: Arc::default(),
        unsupported_peers: Arc::default(),
        applied,
        lag: Arc::default(),
        log_space: LogSpace::default(),
        changing: tokio::sync::Mutex::default(),
        next_hand_over: Mutex::default(),
        has_own_consumers: false.into(),
        proposed_version: AtomicU32::new(0),
        joins: Shared::join_slots(),
        stopped: watch::Sender::new(None),
        divergence: Default::default(),
        gave_up: AtomicBool::new(false),
        tasks: Arc::new(Tasks::on(handle.clone())),
        closed: AtomicBool::new(false),
        lock: Mutex::new(lock),
    });
    promises::apply(&shared);
    crate::members::secret_comments::start(&shared);
    listen_to_log(&shared, damaged);
    let hints = watch::Sender::default();
    let started = handle.spawn(start(shared.clone(), parts, slaves, hints.subscribe()));
    let started = started.await;
    let started = started.map_err(|e| RaftError::Fatal(e.to_string()));
    let started = started.and_then(|started| started).and_then(|entered| {
        let housekeeping = Housekeeping::start(&shared, base_moved)?;
        watch_disk(&shared)?;
        Ok((entered, housekeeping))
    });
    let ((entered, former_port), housekeeping) = match started {
        Ok(started) => started,
        Err(error) => {
            if let Some((raft, _)) = shared.core.get() {
                let _ = raft.shutdown().await;
            }
            shared.tasks.end().await;
            // Before the directory's lock is released.
            shared.store.log.close();
            return Err(error);
        }
    };
    let controls = Controls {
        handle,
        tasks: shared.tasks.clone(),
        entered,
        former_port,
        housekeeping,
        later_snapshots,
        hints,
        closed: OnceLock::new(),
    };
    Ok(Replica {
        shared,
        controls: Arc::new(controls),
    })
}

/// Ends the replica when the log can write no more, and wakes the repair when the log finds damage.
fn listen_to_log(shared: &Arc<Shared>, damaged: Arc<Notify>) {
    let told = Arc::downgrade(shared);
    shared.store.log.on_write_failure(move |reason| {
        if let Some(shared) = told.upgrade() {
            shared.lease.drop_now();
            shared.stopped.send_replace(Some(reason.to_owned()));
        }
    });
    shared.store.log.on_damage(move || damaged.notify_one());
}
