//! A process with several broker sets: it starts, serves and stops a [`crate::Service`] for each of them.
//!
//! | file | what it does |
//! |---|---|
//! | [`settings`] | the settings of all sets, from one file or from a file for each |
//! | `held`, `directories` | which sets the process holds, and where their files lie |
//! | [`cluster`] | `--cluster`: the settings of a whole cluster from one line |
//! | [`first_start`] | whether an empty broker may found its set, and its name without `brokerName` |
//! | [`rejoin`], `survey` | a process with an empty directory asks the others which sets it held |
//! | [`second_site`] | a standby, and a machine that joins a promoted one, create no set and find further sets |
//! | `peer_address` | added sets follow the process to another address |
//! | `changes` | a set is added to the running process, or taken out |
//! | `removed_sets` | a set that was removed from the cluster stops, and never starts again |
//! | `life` | one set: it starts, serves, and starts again after a failure |
//!
//! Invariants: a failure stays in its set. The process ends when no set runs, with the error that fits. A process with one set behaves as one that
//! knows no other.

mod changes;
pub mod cluster;
mod directories;
pub mod first_start;
mod held;
mod life;
mod peer_address;
pub mod rejoin;
mod removed_sets;
mod replica_name;
pub mod second_site;
pub mod settings;
mod survey;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::set::Place;
use raftmq_broker_core::task::boxed;
use raftmq_raft::environment::Environment;
use raftmq_raft::environment::locks::EarlyLock;
use raftmq_server::allocator::use_common_arena;
use raftmq_store::sabotage::{self, Sabotage};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::replica::{Founding, LostLogEnd, Shared};
use life::Life;
pub use settings::{NodeSettings, SetSettings};

/// The first set opens the peer port alone, because calls without the name of a set belong to it. Longest time for that.
const FIRST_ALONE: Duration = Duration::from_secs(10);

/// Blocking threads of a set: its cold reads, its large answers, and its long-lived tasks.
const BLOCKING_OF_A_SET: usize = 96;
/// Enough blocking threads for all sets, so that one whose disk hangs holds up no other.
pub const BLOCKING_THREADS: usize = settings::MAX_SETS * BLOCKING_OF_A_SET;

/// Longest time for closing the sets that run when another one ends the process.
const CLOSE: Duration = Duration::from_secs(10);

/// Prints a line for the operator.
pub type Say = Arc<dyn Fn(&str) + Send + Sync>;

/// How the sets start.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    pub founding: Founding,
    /// The operator has said `--bootstrap`, which is an error for a set with other replicas.
    pub switch_bootstrap: bool,
    pub lost_log_end: LostLogEnd,
    /// The process has just started.
    pub is_first: bool,
}

/// What the process wants from its sets. A later one is more urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Wish {
    Serve,
    /// Hand leadership over, wait for clients to leave, and stop.
    Drain,
    /// Stop without waiting for clients.
    Stop,
    /// Stop permanently, because the set was removed from the cluster.
    Remove,
}

/// The state of a set.
#[derive(Clone, Debug)]
enum SetState {
    Starts,
    /// Its ports are open, and it may wait for other replicas.
    Open,
    /// With its name and its address for clients.
    Serves(String, String),
    /// Its clients have left, or do not count.
    Stops,
    /// It starts again.
    Failed(Arc<BrokerError>),
    /// It does not start again.
    Ended(Arc<BrokerError>),
    /// A setting or a switch cannot work, so that the process must not start.
    Refused(Arc<BrokerError>),
    Stopped,
}

impl SetState {
    /// Whether the set has to be waited for when the process stops.
    fn runs(&self) -> bool {
        matches!(
            self,
            Self::Starts | Self::Open | Self::Serves(..) | Self::Stops
        )
    }
}

/// The states of all sets, by name.
#[derive(Clone)]
struct States(Arc<watch::Sender<BTreeMap<String, SetState>>>);

impl States {
    fn add(&self, name: &str) {
        self.0
            .send_modify(|states| drop(states.insert(name.to_owned(), SetState::Starts)));
    }

    /// Notes the state of a set, unless the process holds it no more.
    fn set(&self, name: &str, state: SetState) {
        self.0.send_if_modified(|states| {
            let known = states.get_mut(name).map(|known| *known = state);
            known.is_some()
        });
    }

    /// Whether the process holds more than one set.
    fn several(&self) -> bool {
        self.0.borrow().len() > 1
    }
}

/// Why the process cannot go on. None: it can.
fn end(states: &BTreeMap<String, SetState>) -> Option<Arc<BrokerError>> {
    let (mut again, mut never) = (None, None);
    let failed = |state: &SetState| match state {
        SetState::Failed(error) => Some(error.clone()),
        _ => None,
    };
    if sabotage::on(Sabotage::EndTogether) {
        return states.values().find_map(failed);
    }
    for state in states.values() {
        match state {
            SetState::Refused(error) => return Some(error.clone()),
            SetState::Failed(error) => again = Some(error),
            SetState::Ended(error) => never = Some(error),
            _ => return None,
        }
    }
    // A new process may mend the one and not the other.
    again.or(never).cloned()
}

/// See the module's text.
pub struct Node {
    settings: Mutex<NodeSettings>,
    shared: Shared,
    start: Start,
    say: Say,
    states: States,
    /// What each set should do, by name.
    wishes: Mutex<BTreeMap<String, watch::Sender<Wish>>>,
    /// The set through which settings of the process are changed.
    first: Arc<Mutex<String>>,
    /// One change of the sets at a time.
    changing: tokio::sync::Mutex<()>,
}

impl Node {
    /// Starts all sets. Returns at once; [`Node::serves`] waits.
    ///
    /// # Errors
    /// The list of the sets cannot be written, or all of them were removed.
    pub fn start(
        mut settings: NodeSettings,
        start: Start,
        say: Say,
    ) -> Result<Arc<Self>, BrokerError> {
        removed_sets::leave_out(&mut settings)?;
        settings.write()?;
        let is_new = rejoin::is_new(&settings);
        let sets = settings.sets.clone();
        let names = sets.iter().map(|set| set.config.name.clone());
        let states: BTreeMap<_, _> = names.map(|name| (name, SetState::Starts)).collect();
        let first = sets.first().map(|set| set.config.name.clone());
        let environment = Environment::for_sets(sets.len());
        environment.process.on_thread_start(use_common_arena);
        let node = Arc::new(Self {
            settings: Mutex::new(settings),
            shared: Shared::sized_to_machine(environment),
            start,
            say,
            states: States(Arc::new(watch::Sender::new(states))),
            wishes: Mutex::default(),
            first: Arc::new(Mutex::new(first.unwrap_or_default())),
            changing: tokio::sync::Mutex::default(),
        });
        let itself: Weak<Self> = Arc::downgrade(&node);
        node.shared.process.is(itself.clone());
        let survey = move || survey::sets_of_cluster(itself.clone()).boxed();
        (node.shared.member_name_servers).survey_with(Box::new(survey));
        for set in &sets {
            node.shared.expect(&set.config.name);
            if sets.len() > 1 {
                node.shared
                    .http
                    .overview
                    .set_down(&set.config.name, "it starts");
            }
        }
        for set in sets {
            node.begin(set, start);
        }
        tokio::spawn(boxed(removed_sets::watch(Arc::downgrade(&node))));
        if is_new {
            tokio::spawn(rejoin::after_start(Arc::downgrade(&node)));
        }
        Ok(node)
    }

    /// Whether this machine is sick and has given up its leaderships, so that its clients should leave.
    pub fn is_sick(&self) -> bool {
        self.shared.http.overview.is_sick()
    }

    /// Whether all sets of this process need other machines for a leader, and it hears none.
    pub fn is_leaderless(&self) -> bool {
        self.shared.http.overview.is_leaderless()
    }

    /// The members and name servers of the running sets, each as `host:port`.
    pub fn machines(&self) -> Vec<String> {
        let sets = self.shared.remoting.doors();
        Vec::from_iter(
            sets.iter()
                .flat_map(|one| raftmq_broker_core::access::protected_mode::machines_of(&one.set)),
        )
    }

    /// Runs one set.
    fn begin(&self, mut settings: SetSettings, start: Start) {
        let name = settings.config.name.clone();
        let (all, client_ports) = {
            let settings = self.settings.lock();
            (settings.sets.len() as u64, settings.client_ports())
        };
        settings.config.external_listen_port = self.settings.lock().external_listen_port();
        // All sets together have this share of the memory.
        let ratio = &mut settings.config.memory_ratio;
        *ratio = (*ratio / all.max(1)).max(1);
        let first = Some(self.first.lock().clone()).filter(|first| *first != name);
        let wish = watch::Sender::new(Wish::Serve);
        let early_lock = lock_early(&self.shared.environment, &settings);
        let is_open = first_is_open(self.states.clone(), Some(name.clone()));
        let life = Life {
            place: Place {
                number: settings.number,
                first: self.first.clone(),
                client_ports,
            },
            settings,
            shared: self.shared.clone(),
            start,
            states: self.states.clone(),
            wish: wish.subscribe(),
            say: self.say.clone(),
        };
        self.wishes.lock().insert(name, wish);
        let first_is_open = first_is_open(self.states.clone(), first);
        tokio::spawn(boxed(async move {
            let early_lock = match start.is_first {
                true => early_lock.await,
                false => None,
            };
            first_is_open.await;
            // A set that fails before it opens its store must not keep the lock.
            let release = async move {
                is_open.await;
                drop(early_lock);
            };
            tokio::join!(life.run(), release);
        }));
    }

    /// Resolves when all sets serve, or know which other replicas they wait for. Returns the line that says so if there are
    /// several.
    pub async fn serves(&self) -> Option<String> {
        let serves = |state: &SetState| matches!(state, SetState::Serves(..));
        let mut states = self.states.0.subscribe();
        let all = states.wait_for(|states| states.values().all(serves)).await;
        let all = all.ok().filter(|all| all.len() > 1)?;
        let at = all.values().filter_map(|state| match state {
            SetState::Serves(name, addr) => Some(format!("{name}, {addr}")),
            _ => None,
        });
        let at: Vec<String> = at.collect();
        Some(format!(
            "The broker[{}] boot success. All {} sets of this process have started.",
            at.join("; "),
            at.len()
        ))
    }

    /// Resolves when no set runs any more, with the reason.
    pub async fn ended(&self) -> Arc<BrokerError> {
        let mut states = self.states.0.subscribe();
        loop {
            if let Some(error) = end(&states.borrow_and_update()) {
                return error;
            }
            if states.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Lets all sets hand leadership over, wait for their clients to leave, and stop.
    pub fn drain(&self) {
        for wish in self.wishes.lock().values() {
            wish.send_if_modified(|wish| {
                let is_new = *wish < Wish::Drain;
                *wish = (*wish).max(Wish::Drain);
                is_new
            });
        }
    }

    /// Resolves when all sets have stopped.
    ///
    /// # Errors
    /// None of them was closed cleanly.
    pub async fn stopped(&self) -> Result<(), Arc<BrokerError>> {
        let mut states = self.states.0.subscribe();
        let stopped = states
            .wait_for(|states| !states.values().any(SetState::runs))
            .await;
        match stopped.ok().and_then(|states| end(&states)) {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Lets no set wait for its clients any longer. False: none of them does.
    pub fn hurry(&self) -> bool {
        let waits = |state: &SetState| state.runs() && !matches!(state, SetState::Stops);
        let wishes = self.wishes.lock();
        // Before the wish is sent: a set may react to it at once.
        let any_waits = self.states.0.borrow().values().any(waits);
        let mut is_new = false;
        for wish in wishes.values() {
            is_new |= wish.send_replace(Wish::Stop) < Wish::Stop;
        }
        is_new && any_waits
    }

    /// Closes the sets that still run, when the process cannot go on. A disk that hangs is not waited for.
    pub async fn close(&self) {
        self.hurry();
        // The error is known already.
        let _ = timeout(CLOSE, self.stopped()).await;
    }
}

/// Locks the directory of a set that waits for the first one. If the set was led from here before a restart, its followers
/// elect as soon as the lock is held. A disk that hangs is not waited for.
fn lock_early(
    environment: &Environment,
    settings: &SetSettings,
) -> impl Future<Output = Option<EarlyLock>> + use<> {
    let (locks, boot) = (environment.process.locks.clone(), environment.boot.clone());
    let dir = PathBuf::from(&settings.config.store_dir);
    async move {
        let taken = tokio::task::spawn_blocking(move || locks.take_early(&dir, &boot));
        timeout(FIRST_ALONE, taken).await.ok()?.ok()?
    }
}

/// Waits until the first set has opened its ports or has failed, but not for long.
async fn first_is_open(states: States, first: Option<String>) {
    let Some(first) = first else {
        return;
    };
    let mut states = states.0.subscribe();
    let opened = states.wait_for(|states| !matches!(states.get(&first), Some(SetState::Starts)));
    let _ = timeout(FIRST_ALONE, opened).await;
}
