//! Simulated clusters: the replicas of `raftmq-raft` and their stores, as in a broker, on simulated disks, clocks and
//! networks. Everything follows from one seed, so a failed run can be repeated exactly. A run of ten simulated seconds
//! takes a fraction of a second.
//!
//! - [`simulate`] does many runs, each in a process of its own; [`world`] is one run.
//! - [`oracle`] checks what must always be true; [`pops`] does so for popped messages, and [`cold`] for the tiered store,
//!   which [`tiering`] runs.
//! - With members, an operator requests each [`change`]. [`membership`] checks the members, and [`pending`] timers and
//!   transactions.
//! - [`faults`] are the kinds of faults, [`topic`] is what clients use. [`host`] is a machine; [`net`] and [`wire`] connect them.
//! - [`entropy`] and [`random`] make all random numbers follow from the seed.

mod change;
mod cold;
mod entropy;
mod faults;
mod host;
mod membership;
mod net;
mod oracle;
mod pending;
mod pops;
mod random;
mod simulate;
mod tiering;
mod topic;
mod wire;
mod world;

use std::cell::{Cell, RefCell};

use serde::{Deserialize, Serialize};

pub use self::faults::Fault;
pub use self::simulate::{SimulateArgs, simulate};
use self::world::World;

/// Options of a run.
#[derive(Debug, Clone)]
pub struct Options {
    /// Sets; each process has a replica of every one. 0: the seed chooses.
    pub sets: usize,
    /// Replicas of a set; 0: the seed chooses.
    pub replicas: usize,
    /// Length of the time with faults, simulated milliseconds.
    pub chaos_ms: u64,
    /// These kinds of faults; None: the seed chooses.
    pub only: Option<Vec<Fault>>,
    /// Whether the sets have a tiered store; None: the seed chooses, unless the faults are given.
    pub bucket: Option<bool>,
    /// An operator changes the members of one set, and clients use timers and transactions. Two replicas are a pair then.
    pub members: bool,
    /// With `members`: the set begins as two replicas and a witness.
    pub witness: bool,
    /// With `members`: the set also has a standby at a second site.
    pub standby: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            sets: 0,
            replicas: 0,
            chaos_ms: 8_000,
            only: None,
            bucket: None,
            members: false,
            witness: false,
            standby: false,
        }
    }
}

/// The result of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// Digest of all events. Equal runs have equal digests.
    pub hash: u64,
    /// The violated rule.
    pub violation: Option<String>,
    /// Time from the end of the faults until all sets were well, simulated milliseconds.
    pub healed_ms: u64,
    /// Sets.
    pub sets: usize,
    /// Replicas of each.
    pub replicas: usize,
    /// Sends.
    pub sent: u64,
    /// Messages acknowledged.
    pub acked: u64,
    /// Sends with an unknown outcome.
    pub unknown: u64,
    /// Sends that certainly stored nothing.
    pub refused: u64,
    /// Entries committed.
    pub entries: u64,
    /// Entries deleted by trimming, on the replica that deleted most.
    pub purged: u64,
    /// Terms with a leader.
    pub terms: u64,
    /// Number of faults.
    pub faults: u64,
    /// Packets sent.
    pub packets: u64,
    /// Packets with answers on connections for entries.
    pub entry_answers: u64,
    /// Messages that consumers have read from the bucket.
    pub cold_reads: u64,
    /// Length of the run, simulated milliseconds.
    pub simulated_ms: u64,
    /// All zero in a run without members.
    pub members: MemberCounts,
}

/// Counts the changes of members and the recoveries of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberCounts {
    /// Finished changes of the voters.
    pub voter_changes: u64,
    /// Directories that were replaced by an empty one.
    pub wipes: u64,
    /// Removals that reported success.
    pub removals: u64,
    /// Voters that became standbys.
    pub evictions: u64,
    /// Hand-overs from a master to its slave.
    pub swaps: u64,
    /// Slaves that started a new generation.
    pub promotions: u64,
    /// Times that a pair lost committed entries.
    pub lost_tails: u64,
    /// Timers and transactions that have ended.
    pub pending_ended: u64,
    /// Times that a leader began to commit with a single copy.
    pub single_copies: u64,
    /// Witnesses that lost their directory.
    pub witness_wipes: u64,
    /// Times that only the link to the second site was cut or slow.
    pub standby_link_faults: u64,
}

/// Does one run on a new thread. The result is the same each time, if the process has done no run before.
pub fn run(seed: u64, options: Options) -> Outcome {
    let thread = std::thread::spawn(move || {
        entropy::seed(seed);
        World::new(seed, options).run()
    });
    thread
        .join()
        .unwrap_or_else(|_| Outcome::failed(seed, "the simulation itself panicked"))
}

impl Outcome {
    /// The result of a run that failed itself.
    fn failed(seed: u64, why: &str) -> Self {
        Self {
            seed,
            violation: Some(why.to_owned()),
            ..Self::default()
        }
    }
}

thread_local! {
    static RUNNING: Cell<Option<usize>> = const { Cell::new(None) };
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Sets which host's code runs on this thread from now on.
fn running(host: Option<usize>) {
    RUNNING.set(host);
}

/// The message of a replica's panic since the last call. A broker would have ended.
fn panicked() -> Option<String> {
    PANIC.take()
}

/// Records panics of replicas instead of printing them.
fn note_panics() {
    let default = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| match RUNNING.get() {
        Some(_) => PANIC.with_borrow_mut(|noted| {
            noted.get_or_insert_with(|| format!("panic: {info}"));
        }),
        None => default(info),
    }));
}
