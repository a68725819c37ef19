//! A simulated machine: its disk, its clocks, and the process that runs on them, with a replica of each set. Every process
//! has a runtime with one thread and a paused clock. So a kill ends the runtime, a stopped process gets no turn, and clocks
//! can run at different speeds.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_raft::environment::process::Process as SharedProcess;
use raftmq_raft::environment::{Environment, Net as ReplicaNet};
use raftmq_raft::witness::{Witness, WitnessOptions};
use raftmq_raft::{
    Arrived, ChangeError, Command, FlushEvery, FlushMode, Observer, Peer, Policy, Proposal,
    ProposeError, Replica, ReplicaOptions, Stored,
};
use raftmq_store::Env;
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::commitlog::{Drive, EntryId};
use raftmq_store::testing::KvDisk;
use raftmq_store::testing::{Crash, SimFs};
use raftmq_store::version;
use raftmq_store::vfs::FileSystem;
use tokio::runtime::Runtime;

use super::change::Change;
use super::net::Net;
use super::pending::{self, Deliverer};
use super::pops;
use super::random::SimRandom;
use super::tiering::{Tiering, TieringOptions};
use super::topic::{GROUP, QUEUES, TOPIC};
use super::wire::{HostWire, take_arrivals};

/// Wall clocks begin at this time.
pub const EPOCH_MS: i64 = 1_700_000_000_000;
/// The same in runs whose queue offsets may jump. A jump follows the clock only from 2026 on.
pub const JUMPING_EPOCH_MS: i64 = 1_800_000_000_000;
/// Longest time to stop in order, ms.
const STOPS_WITHIN: u64 = 3_000;
/// Interval of the housekeeper and the flusher, ms.
const HOUSEKEEPING: u64 = 1_000;
/// Interval of the log's checkpoints, ms.
const CHECKPOINT: u64 = 5_000;
const HEARTBEAT: Duration = Duration::from_millis(50);
/// Shortest pause before a failed election is repeated.
const ELECTION_MIN: Duration = Duration::from_millis(200);
/// Silence of the leader after which followers campaign.
pub const ELECTION_MAX: Duration = Duration::from_millis(400);

struct Silent;

impl Observer for Silent {
    fn messages_applied(&self, _arrived: &[Arrived]) {}
    fn topics_changed(&self) {}
    fn groups_changed(&self) {}
    fn timers_changed(&self) {}
}

/// The number and the result of a proposal.
pub type ProposalResult = (u64, Result<Stored, ProposeError>);

/// Something that a host does at the start of its turn.
pub enum HostAction {
    /// Proposes this under a number.
    Propose(u64, Proposal),
    /// Transfers the leadership.
    Transfer,
    /// Trims the log. The number chooses a possible new start.
    Trim(u64),
    /// Reads from the bucket. The number chooses the queue and the offset.
    ReadCold(u64),
    /// Ends due timers and transactions.
    Deliver,
    /// Begins a change of the members.
    Change(Change),
}

/// The state of a replica after its turn.
#[derive(Debug, Clone, Default)]
pub struct ReplicaView {
    /// The term in which it leads.
    pub leads_in: Option<u64>,
    /// It serves clients under its lease.
    pub serving: bool,
    /// Its last applied entry.
    pub applied: Option<Mark>,
    /// Its last entry.
    pub last: Option<EntryId>,
    /// Next offset of each queue, as a consumer sees it.
    pub next_offset: [i64; QUEUES],
    /// Consumer offset of each queue.
    pub offsets: [i64; QUEUES],
    /// Offset of the popping group, -1 for none. None: the set's version has no POP yet.
    pub popped_to: Option<[i64; QUEUES]>,
    /// Why it has ended.
    pub ended: Option<String>,
    /// Why it may not vote.
    pub restriction: Option<String>,
    /// How far its time is ahead of the true one, ms.
    pub ahead_ms: i64,
    /// None until it belongs to a set.
    pub node_id: Option<u64>,
    /// It has applied a membership in which it is the master or the slave of a pair.
    pub is_in_pair: bool,
    /// It leads, and its witness has confirmed these node ids as in sync.
    pub sync_state_set: Option<Vec<u64>>,
}

/// A running process.
struct Process {
    runtime: Runtime,
    /// By set.
    replicas: Vec<Replica>,
    tiering: Option<Tiering>,
    /// A process with a witness has no replicas.
    witness: Option<Witness>,
    /// Age of the process by its own clock, ms.
    age: u64,
    operations: Operations,
}

/// A process's delivery of pending messages and its change of members. Only runs with members use them, and they have one set.
#[derive(Default)]
struct Operations {
    deliverer: Deliverer,
    /// The result of the last change of the members.
    changed: Arc<Mutex<Option<Result<(), ChangeError>>>>,
}

/// The replica of a set on a host, whether it runs or not.
struct OwnReplica {
    options: ReplicaOptions,
    kv: Arc<KvDisk>,
    settled: Arc<Mutex<VecDeque<ProposalResult>>>,
}

/// See the module's text.
pub struct Host {
    number: usize,
    is_witness: bool,
    /// By set.
    replicas: Vec<OwnReplica>,
    /// The disk.
    pub fs: SimFs,
    boot: u32,
    epoch_ms: i64,
    wall: Arc<AtomicI64>,
    /// The number of hosts that the name servers list for a replica without a set.
    registered: usize,
    /// Error of the wall clock, ms.
    pub wall_error: i64,
    /// Error of the monotonic clock's speed, thousandths.
    pub drift: i64,
    gained: i64,
    process: Option<Process>,
    /// Additional time of each disk operation, ms.
    pub slow_disk: u64,
    disk_ready: u64,
    /// Time in which the process got no turn, ms.
    pub missed: u64,
    /// The tiered store, from the next start on.
    pub tiering_options: Option<TieringOptions>,
    net: Arc<Net>,
}

/// Address at which a host serves the other replicas of a set.
pub fn address(set: usize, host: usize) -> String {
    format!("10.0.0.{}:{}", host + 1, 10_912 + 10 * set)
}

/// The options that all replicas of a run share.
#[derive(Debug, Clone)]
pub struct SetOptions {
    /// Number of sets. Each process has a replica of each.
    pub sets: usize,
    /// Number of replicas.
    pub replicas: usize,
    /// Further hosts, which may join later.
    pub standbys: usize,
    /// The two replicas are a master and its slave.
    pub is_pair: bool,
    /// The last host runs a witness.
    pub has_witness: bool,
    /// The first of the further hosts runs with `raftStandby=true`.
    pub has_standby: bool,
    /// Wall clocks begin at this time.
    pub epoch_ms: i64,
    /// When an entry counts as persisted.
    pub flush: FlushMode,
    /// When sends are answered.
    pub policy: Policy,
    /// Bytes of a log segment.
    pub segment_size: u64,
}

impl SetOptions {
    /// Number of hosts.
    pub fn hosts(&self) -> usize {
        self.replicas + self.standbys + usize::from(self.has_witness)
    }

    /// The host at the second site.
    pub fn standby(&self) -> Option<usize> {
        self.has_standby.then_some(self.replicas)
    }

    /// The host of the witness.
    pub fn witness(&self) -> Option<usize> {
        self.has_witness.then_some(self.replicas + self.standbys)
    }
}

fn options(set: usize, number: usize, common: &SetOptions) -> ReplicaOptions {
    let founders = if common.is_pair { 1 } else { common.replicas };
    let is_slave = common.is_pair && number > 0;
    let peers = (0..founders).filter(|_| number < founders).map(|n| Peer {
        name: format!("n{n}"),
        addr: address(set, n),
    });
    ReplicaOptions {
        store_dir: match set {
            0 => PathBuf::from("/store"),
            _ => PathBuf::from(format!("/store-{set}")),
        },
        segment_size: common.segment_size,
        flush: common.flush,
        flush_every: FlushEvery::default(),
        warm_segments: false,
        scrub_rate: 128 << 20,
        catch_up_rate: 0,
        accept_data_loss: false,
        cluster: "SimulatedCluster".into(),
        set: match set {
            0 => "simulated".into(),
            _ => format!("simulated-{set}"),
        },
        self_name: format!("n{number}"),
        peers: peers.collect(),
        bootstrap: false,
        peer_bind: SocketAddr::from(([10, 0, 0, number as u8 + 1], 10912)),
        peer_secret: None,
        peer_advertise: address(set, number),
        former_peer: None,
        client_advertise: format!("10.0.0.{}:10911", number + 1),
        policy: Policy {
            slave_id: is_slave.then_some(1),
            takes_masters_ack: is_slave,
            standby: common.standby() == Some(number),
            // If the founders are wiped before they have raised the version, an operator has to do that for the standby.
            auto_finalize: common.has_standby || common.policy.auto_finalize,
            witness: common.witness().map(|host| address(set, host)),
            ..common.policy.clone()
        },
        heartbeat: HEARTBEAT,
        election_min: ELECTION_MIN,
        election_max: ELECTION_MAX,
        ack_timeout: Duration::from_millis(2_500),
        waiting_room: Duration::from_secs(2),
        waiting_room_bytes: 16 << 20,
    }
}

fn empty_disk(replicas: &[OwnReplica], seed: u64) -> SimFs {
    let fs = SimFs::new(seed);
    let made = replicas
        .iter()
        .try_for_each(|own| fs.create_dir_all(&own.options.store_dir))
        .and_then(|()| fs.sync_all(Path::new("/")));
    if let Err(error) = made {
        unreachable!("an empty disk in memory takes a directory: {error}");
    }
    fs
}

impl Host {
    /// A machine with an empty disk and no process.
    pub fn new(number: usize, common: &SetOptions, net: Arc<Net>, seed: u64) -> Self {
        let replicas = (0..common.sets).map(|set| OwnReplica {
            options: options(set, number, common),
            kv: Arc::default(),
            settled: Arc::default(),
        });
        let replicas: Vec<_> = replicas.collect();
        Self {
            number,
            is_witness: common.witness() == Some(number),
            fs: empty_disk(&replicas, seed),
            replicas,
            boot: 1,
            epoch_ms: common.epoch_ms,
            wall: Arc::new(AtomicI64::new(common.epoch_ms)),
            registered: match common.is_pair || common.has_witness || common.standbys > 0 {
                true => common.replicas + common.standbys,
                false => 0,
            },
            wall_error: 0,
            drift: 0,
            gained: 0,
            process: None,
            slow_disk: 0,
            disk_ready: 0,
            missed: 0,
            tiering_options: None,
            net,
        }
    }

    /// The machine `number`, with a copy of this one's disk and no process.
    pub fn copy(&self, number: usize, seed: u64) -> Self {
        let replicas = self.replicas.iter().map(|own| OwnReplica {
            options: own.options.clone(),
            kv: Arc::new(own.kv.copy()),
            settled: Arc::default(),
        });
        Self {
            number,
            replicas: replicas.collect(),
            fs: self.fs.copy(seed),
            wall: Arc::new(AtomicI64::new(self.wall.load(Ordering::Relaxed))),
            process: None,
            missed: 0,
            // The manual forbids giving a copy the real bucket.
            tiering_options: None,
            net: self.net.clone(),
            ..*self
        }
    }

    /// Replaces the disk by an empty one. No process may run.
    pub fn wipe(&mut self, seed: u64) {
        self.fs = empty_disk(&self.replicas, seed);
        self.boot += 1;
        for own in &mut self.replicas {
            own.kv = Arc::default();
            // The first founder would create the set again if all founders were empty. Name servers would prevent that.
            if self.number == 0 {
                own.options.peers.clear();
            }
        }
    }

    /// The result of [`HostAction::Change`], once.
    pub fn changed(&self) -> Option<Result<(), ChangeError>> {
        self.process.as_ref()?.operations.changed.lock().take()
    }

    /// Changes the settings of all sets from the next start on.
    #[cfg(test)]
    pub fn set_policy(&mut self, policy: &Policy) {
        for own in &mut self.replicas {
            own.options.policy = policy.clone();
        }
    }

    /// Whether a process runs.
    pub fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Makes the caller read this process's clock instead of the real one, until the guard is dropped.
    #[cfg(test)]
    pub fn enter(&self) -> Option<tokio::runtime::EnterGuard<'_>> {
        Some(self.process.as_ref()?.runtime.enter())
    }

    /// The replica of a set, when its process runs.
    pub fn replica(&self, set: usize) -> Option<&Replica> {
        self.process.as_ref()?.replicas.get(set)
    }

    /// The witness, when the process runs and has one.
    pub fn witness(&self) -> Option<&Witness> {
        self.process.as_ref()?.witness.as_ref()
    }

    /// The tiered store, when the process runs and has one.
    pub fn tiering(&self) -> Option<&Tiering> {
        self.process.as_ref()?.tiering.as_ref()
    }

    fn environment(&self, set: usize, process: Arc<SharedProcess>) -> Environment {
        let (kv, wall) = (self.replicas[set].kv.clone(), self.wall.clone());
        Environment {
            storage: Env {
                fs: Arc::new(self.fs.clone()),
                open_kv: Arc::new(move |_| kv.open()),
            },
            boot: format!("boot-{}", self.boot),
            machine_ms: Arc::new(move || wall.load(Ordering::Relaxed)),
            slept: Arc::new(|| Duration::ZERO),
            net: ReplicaNet::Simulated(Arc::new(HostWire {
                net: self.net.clone(),
                host: self.number,
                set,
            })),
            drive: Drive::Caller,
            newest_version: raftmq_store::version::NEWEST,
            process,
        }
    }

    /// Starts the process.
    ///
    /// # Errors
    /// The store does not open.
    pub fn start(&mut self) -> Result<(), String> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .map_err(|e| e.to_string())?;
        self.net.up(self.number);
        let shared = SharedProcess::for_sets(self.replicas.len());
        let mut witness = None;
        let opened = runtime.block_on(async {
            let began = tokio::time::Instant::now();
            let mut replicas = Vec::new();
            if self.is_witness {
                let options = WitnessOptions {
                    dir: self.replicas[0].options.store_dir.clone(),
                    bind: self.replicas[0].options.peer_bind,
                    peer_secret: None,
                };
                let started = Witness::simulate(&self.environment(0, shared.clone()), options);
                let started = started.map(|started| witness = Some(started));
                return (started.map(|()| replicas), began.elapsed());
            }
            for (set, own) in self.replicas.iter().enumerate() {
                let environment = self.environment(set, shared.clone());
                let lock = format!("{}/disk-{}/{set}", environment.boot, self.number);
                let _lock = shared.locks.simulate(&own.options.store_dir, lock);
                let opened = Replica::open_on(environment, own.options.clone(), Arc::new(Silent));
                match opened.await {
                    Ok(replica) => {
                        let registered = (0..self.registered).map(|host| address(set, host));
                        replica.suggest_peers(registered.collect());
                        replicas.push(replica);
                    }
                    Err(error) => return (Err(error), began.elapsed()),
                }
            }
            (Ok(replicas), began.elapsed())
        });
        match opened {
            (Ok(replicas), took) if took.is_zero() => {
                let options = self.tiering_options.as_ref().filter(|_| !self.is_witness);
                let tiering = options.map(|options| {
                    let _runtime = runtime.enter();
                    let sets = replicas.iter().enumerate().map(|(set, replica)| {
                        let name = self.replicas[set].options.set.clone();
                        (name, replica.clone(), self.environment(set, shared.clone()))
                    });
                    Tiering::start(options, sets)
                });
                self.process = Some(Process {
                    tiering,
                    witness,
                    runtime,
                    replicas,
                    age: 0,
                    operations: Operations::default(),
                });
                Ok(())
            }
            (opened, took) => {
                self.net.down(self.number, false);
                Err(match opened {
                    Ok(_) => format!("a start waited for {took:?}"),
                    Err(error) => error.to_string(),
                })
            }
        }
    }

    /// The process is killed.
    pub fn kill(&mut self, random: &mut SimRandom) {
        self.end(false);
        self.fs = self.fs.crash(Crash::Kill, random.next());
    }

    /// The machine loses power. Data that was not synced may be lost.
    pub fn lose_power(&mut self, random: &mut SimRandom) {
        self.end(true);
        self.fs = self.fs.crash(Crash::Power, random.next());
        for own in &self.replicas {
            own.kv.lose_power(|n| random.below(n as u64) as usize);
        }
        self.boot += 1;
    }

    fn end(&mut self, power: bool) {
        self.net.down(self.number, power);
        self.missed = 0;
        // Tasks that end with their runtime must not write any more.
        self.fs.kill_after(0);
        if let Some(process) = self.process.take() {
            drop(process.tiering);
            drop(process.replicas);
            drop(process.runtime);
        }
    }

    /// Stops the process in order.
    ///
    /// # Errors
    /// It does not end, or fails.
    pub fn stop(&mut self) -> Result<(), String> {
        let Some(mut process) = self.process.take() else {
            return Ok(());
        };
        process.tiering = None;
        let replicas = process.replicas.clone();
        let stopped = process.runtime.block_on(async {
            let stopping = tokio::spawn({
                let replicas = replicas.clone();
                async move {
                    let mut stopped = Ok(());
                    for replica in replicas {
                        stopped = stopped.and(replica.shutdown().await);
                    }
                    stopped
                }
            });
            for _ in 0..STOPS_WITHIN {
                tokio::time::sleep(Duration::from_millis(1)).await;
                for replica in &replicas {
                    replica.step();
                }
                if stopping.is_finished() {
                    return stopping.await.map_err(|e| e.to_string());
                }
            }
            Err("a clean stop does not end".to_owned())
        });
        self.net.down(self.number, false);
        self.missed = 0;
        let has_failed = |replica: &Replica| replica.log().progress().write_failure().is_some();
        let has_failed = replicas.iter().any(has_failed);
        drop(process);
        drop(replicas);
        match stopped? {
            Ok(()) => Ok(()),
            Err(_) if has_failed => Ok(()),
            Err(error) => Err(format!("a clean stop failed: {error}")),
        }
    }

    /// Makes the disk's next operation take this time.
    pub fn hang_disk(&mut self, now_ms: u64, ms: u64) {
        self.disk_ready = self.disk_ready.max(now_ms + ms);
    }

    /// Results of a set's proposals since the last call.
    pub fn settled(&self, set: usize) -> VecDeque<ProposalResult> {
        std::mem::take(&mut *self.replicas[set].settled.lock())
    }

    /// Runs the process for about a millisecond of simulated time, after the time it missed. Its own clock may differ. The
    /// actions and the result are by set.
    pub fn turn(&mut self, now_ms: u64, acts: Vec<Vec<HostAction>>) -> Option<Vec<ReplicaView>> {
        let true_ms = self.epoch_ms + now_ms as i64;
        self.wall
            .store(true_ms + self.wall_error, Ordering::Relaxed);
        self.gained += self.drift;
        let extra = self.gained / 1_000;
        self.gained -= extra * 1_000;
        let own = (1 + extra).max(0) as u64;
        let missed = std::mem::take(&mut self.missed);
        let works = now_ms >= self.disk_ready;
        let (net, number, own_replicas) = (&self.net, self.number, &self.replicas);
        let process = self.process.as_mut()?;
        let (replicas, tiering) = (&process.replicas, process.tiering.as_ref());
        let (before, operations) = (process.age, &process.operations);
        process.age += own + missed;
        let due = |every: u64| process.age / every > before / every;
        let (keeps_house, checkpoints) = (due(HOUSEKEEPING), due(CHECKPOINT));
        let (looks, worked) = process.runtime.block_on(async {
            if missed > 0 {
                tokio::time::advance(Duration::from_millis(missed)).await;
            }
            take_arrivals(net, number);
            let sets = replicas.iter().zip(own_replicas).zip(acts).enumerate();
            for (set, ((replica, own), acts)) in sets {
                let tiering = tiering.map(|tiering| (tiering, set));
                acts.into_iter()
                    .for_each(|act| perform(replica, tiering, act, &own.settled, operations));
            }
            if own > 0 {
                tokio::time::sleep(Duration::from_millis(own)).await;
            }
            let mut worked = 0;
            for replica in replicas.iter().filter(|_| works) {
                worked += replica.step();
                if keeps_house && let Err(error) = replica.keep_house() {
                    tracing::warn!(%error, "housekeeping");
                }
                if checkpoints {
                    replica.checkpoint();
                }
            }
            let looks = replicas.iter().map(|replica| ReplicaView {
                ahead_ms: replica.now_ms() - true_ms,
                ..look(replica)
            });
            (looks.collect(), worked)
        });
        if worked > 0 {
            self.disk_ready = now_ms + self.slow_disk;
        }
        Some(looks)
    }
}

fn perform(
    replica: &Replica,
    tiering: Option<(&Tiering, usize)>,
    act: HostAction,
    settled: &Arc<Mutex<VecDeque<ProposalResult>>>,
    operations: &Operations,
) {
    match act {
        HostAction::Propose(number, mut proposal) => {
            proposal.deadline = tokio::time::Instant::now().into_std() + Duration::from_secs(3);
            let settled = settled.clone();
            replica.propose(proposal, move |result| {
                settled.lock().push_back((number, result));
            });
        }
        HostAction::Trim(number) => {
            let (mut places, pending) = (replica.boundaries(), pending::trim_limit(replica));
            places.retain(|place| place.position <= pending);
            if let Some((tiering, set)) = tiering {
                let limit = tiering.sets[set].trim_limit().unwrap_or(0);
                places.retain(|p| p.position > replica.state().trim_to() && p.position <= limit);
            }
            let place = match number % 2 {
                0 => places.last(),
                _ => places.get(number as usize % places.len().max(1)),
            };
            let Some(place) = place else { return };
            let trim = Proposal {
                messages: Vec::new(),
                commands: vec![Command::TrimTo {
                    position: place.position,
                }],
                ack: None,
                only_term: replica.leads_in(),
                deadline: tokio::time::Instant::now().into_std() + Duration::from_secs(1),
            };
            replica.propose(trim, |_| {});
        }
        HostAction::ReadCold(number) => {
            if let Some((tiering, set)) = tiering {
                tiering.read(set, number);
            }
        }
        HostAction::Deliver => operations.deliverer.round(replica),
        HostAction::Change(change) => {
            let (request, changed) = (change.request(replica.clone()), operations.changed.clone());
            tokio::spawn(async move {
                let result = request.await;
                *changed.lock() = Some(result);
            });
        }
        HostAction::Transfer => {
            let replica = replica.clone();
            tokio::spawn(async move {
                if let Err(error) = replica.transfer_leader(None).await {
                    tracing::debug!(%error, "no transfer");
                }
            });
        }
    }
}

fn look(replica: &Replica) -> ReplicaView {
    let (mut next_offset, mut offsets) = ([0; QUEUES], [0; QUEUES]);
    for queue in 0..QUEUES {
        let range = replica.queue_range(TOPIC, queue as i32);
        next_offset[queue] = range.map_or(0, |(_, next)| next);
        let offset = replica.state().offset(GROUP, TOPIC, queue as i32);
        offsets[queue] = offset.unwrap_or(0);
    }
    let can_pop = replica.state().set_version() >= version::POPS;
    let popped_to = |queue| {
        let offset = replica.state().offset(pops::GROUP, TOPIC, queue as i32);
        offset.unwrap_or(-1)
    };
    let role = replica.role();
    ReplicaView {
        node_id: Some(role.me.node_id).filter(|id| *id > 0),
        is_in_pair: role.settled && (role.is_slave() || role.is_pair_master()),
        sync_state_set: replica.sync_state_set(),
        leads_in: replica.leads_in(),
        serving: replica.is_serving(),
        applied: replica.applied(),
        last: replica.log().bounds().1,
        next_offset,
        offsets,
        popped_to: can_pop.then(|| std::array::from_fn(popped_to)),
        ended: replica.ended(),
        restriction: replica.restriction(),
        ahead_ms: 0,
    }
}
