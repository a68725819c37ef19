//! One replica of one broker set: its log and applied state, the settings in force, its registration at the name servers.
//!
//! Every service uses it, and it knows no clients. A process may hold several. Everything in [`BrokerSet`] is safe to use
//! from the connections' read tasks: locks are short and never held across I/O or an await.
//!
//! Invariants: only the leader creates, proposes and trims. A read that must not be stale checks the lease, too
//! ([`BrokerSet::lease`]).

pub mod broadcast;
pub mod clock_steps;
pub mod counting;
pub mod duplicates;
pub(crate) mod first_users;
pub mod following;
pub(crate) mod group_starts;
pub mod health;
mod last_copy;
pub(crate) mod losses;
pub(crate) mod per_term;
pub mod quotas;
pub mod read;
pub mod registration;
pub mod removed_sets;
mod same_cluster;
pub mod settings;
pub mod standby;
mod survey;
pub mod topics;
pub mod write;

use std::any::Any;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::Mutex;
use raftmq_raft::environment::Environment;
use raftmq_raft::{AckLevel, Proposal, ProposeError, Replica, Stored};
use raftmq_remoting::body::{DataVersion, TopicConfig, TopicConfigSerializeWrapper};
use raftmq_remoting::message::NewMessage;
use raftmq_remoting::message::perm;
use raftmq_store::{AppliedState, Command};
use raftmq_tiered::TieredSet;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::config::Config;
use crate::failure::Failure;
use crate::message::properties::Stamps;
use crate::names;
use crate::stats::Stats;
use crate::task::boxed;
use counting::Elections;
use duplicates::home_sets::HomeTable;
use health::StatusCache;
use quotas::Meter;
use read::cold_reads::ColdReads;
use registration::register::Registrations;
use registration::replacement::Replacement;
use settings::Settings;
use topics::creation::Creations;
use write::disk::Disk;
use write::evidence::Confirmed;

/// The place of a set in its process.
#[derive(Clone, Debug, Default)]
pub struct Place {
    /// Its number among the sets of the process. None: it was founded alone.
    pub number: Option<usize>,
    /// The set through which the settings of the process are changed. Empty: this one.
    pub first: Arc<Mutex<String>>,
    /// The ports on which the process serves clients, of all its sets.
    pub client_ports: Vec<u16>,
}

/// Wakes tasks when entries are applied that change something for them.
#[derive(Default)]
pub struct StateChanges {
    /// Topics changed; every task that waits is woken.
    pub topics: Notify,
    /// Timers changed.
    pub timers: Notify,
    /// Groups or settings changed. gRPC clients may need new settings.
    pub client_settings: Notify,
    /// Counts changes of KV configs.
    pub kv_configs: AtomicU64,
}

/// Lists the sets that run in a process.
type SiblingList = Box<dyn Fn() -> Vec<Arc<BrokerSet>> + Send + Sync>;

/// The messages at which groups wait for a member, by group, topic, queue and offset. Each has a description of the member's filter.
pub(crate) type AwaitedMessages = std::collections::HashMap<(String, String, i32, i64), String>;

/// See the module's text.
pub struct BrokerSet {
    pub place: Place,
    siblings: OnceLock<SiblingList>,
    pub settings: Settings,
    /// Part of every message id.
    pub store_host: SocketAddr,
    /// Where clients connect: the same address, or a name for it.
    pub client_addr: String,
    pub replica: Replica,
    /// The replica's part of the tiered store. It exists without `tieredStoreUrl`, too.
    pub tiered: Arc<TieredSet>,
    pub changes: Arc<StateChanges>,
    pub creations: Creations,
    pub(crate) deletion_lock: topics::deletions::DeletionLock,
    first_requests: group_starts::FirstRequests,
    pub cold_reads: ColdReads,
    pub(crate) timed_reads: read::timed_reads::TimedReads,
    pub disk: Disk,
    pub homes: HomeTable,
    duplicates: duplicates::DuplicateCheck,
    last_catch_up: read::caught_up::LastCatchUp,
    member_reads: read::member_reads::MemberReads,
    /// Addresses of name servers that were found by a search, not in the settings.
    found_name_servers: Mutex<Vec<String>>,
    read_only_since: Mutex<Option<Instant>>,
    /// The version of the topic table at each name server.
    pub registrations: Registrations,
    pub(crate) replacement: Arc<Replacement>,
    pub external: registration::external::ExternalState,
    /// The TLS of the client ports, once they are open.
    pub tls: std::sync::OnceLock<raftmq_remoting::tls::ServerTls>,
    /// The leader's last scan found these, each with the group's offset.
    pub(crate) stuck_queues: Mutex<Vec<(i64, raftmq_remoting::body::StuckQueue)>>,
    /// The messages at which popping groups wait for a member, each with its filter. The upkeep of pops finds them.
    pub(crate) awaited_messages: Mutex<AwaitedMessages>,
    pub status: StatusCache,
    pub stats: Stats,
    pub elections: Elections,
    meter: Meter,
    /// Properties every stored message gets.
    pub stamps: Stamps,
    /// The broker is about to stop, and its clients should go to other replicas.
    pub draining: AtomicBool,
    /// This slave was promoted, and has to start again.
    pub promoted: Notify,
    is_promoted: std::sync::atomic::AtomicBool,
    last_survey: survey::LastSurvey,
    /// When this replica led the set as it took over from another broker.
    took_over: OnceLock<Instant>,
    /// The client side's runtime.
    pub runtime: Handle,
}

impl BrokerSet {
    /// The set through which the settings of the process are changed. None: this one.
    pub fn led_by(&self) -> Option<String> {
        let first = self.place.first.lock();
        let is_other = !first.is_empty() && *first != self.config().name;
        is_other.then(|| first.clone())
    }

    /// Around an open replica without a tiered store; on the runtime that serves clients.
    pub fn new(
        config: Config,
        place: Place,
        store_host: SocketAddr,
        replica: Replica,
        changes: Arc<StateChanges>,
    ) -> Self {
        let (name, settings) = (config.name.clone(), config.tiered_settings());
        let tiered = TieredSet::new(name, replica, Environment::real(), None, settings);
        Self::with_tiered(config, place, store_host, tiered, changes)
    }

    /// As [`Self::new`], around the replica of `tiered`.
    pub fn with_tiered(
        config: Config,
        place: Place,
        store_host: SocketAddr,
        tiered: Arc<TieredSet>,
        changes: Arc<StateChanges>,
    ) -> Self {
        let runtime = Handle::current();
        let replacement = Replacement::open(tiered.replica.clone(), &config);
        Self {
            place,
            siblings: OnceLock::new(),
            client_addr: config.told(store_host.port()),
            store_host,
            replica: tiered.replica.clone(),
            tiered,
            changes,
            creations: Creations::default(),
            deletion_lock: Default::default(),
            first_requests: Default::default(),
            timed_reads: Default::default(),
            cold_reads: ColdReads::new(runtime.clone()),
            disk: Disk::default(),
            homes: HomeTable::default(),
            duplicates: duplicates::DuplicateCheck::default(),
            last_catch_up: read::caught_up::LastCatchUp::default(),
            member_reads: read::member_reads::MemberReads::default(),
            found_name_servers: Mutex::default(),
            read_only_since: Mutex::default(),
            registrations: Registrations::default(),
            replacement: Arc::new(replacement),
            external: registration::external::ExternalState::default(),
            tls: std::sync::OnceLock::new(),
            stuck_queues: Mutex::default(),
            awaited_messages: Mutex::default(),
            status: StatusCache::default(),
            stats: Stats::new(&config),
            elections: Elections::default(),
            meter: Meter::default(),
            stamps: Stamps::new(&config),
            draining: AtomicBool::new(false),
            promoted: Notify::new(),
            is_promoted: Default::default(),
            last_survey: Default::default(),
            took_over: OnceLock::new(),
            runtime,
            settings: Settings::new(config),
        }
    }

    /// Says, once, how to find the sets of this process.
    pub fn find_siblings_with(&self, list: impl Fn() -> Vec<Arc<Self>> + Send + Sync + 'static) {
        let _ = self.siblings.set(Box::new(list));
    }

    /// The sets that run in this process, this one among them once it has started.
    pub fn siblings(&self) -> Vec<Arc<Self>> {
        self.siblings.get().map_or_else(Vec::new, |list| list())
    }

    /// The other sets of this process that can be in a route with this one.
    pub(crate) fn others_in_routes(&self) -> Vec<Arc<Self>> {
        let mut others = self.siblings();
        others.retain(|other| !std::ptr::eq(&**other, self) && other.shares_routes_with(self));
        others
    }

    /// The settings in force. They may change: call this once where two settings must fit together.
    pub fn config(&self) -> arc_swap::Guard<Arc<Config>> {
        self.settings.now()
    }

    /// Applied state of the set, as far as this replica has it.
    pub fn state(&self) -> &Arc<AppliedState> {
        self.replica.state()
    }

    /// The time of the set, which all replicas agree on, ms since 1970: [`Replica::now_ms`].
    pub fn now_ms(&self) -> i64 {
        self.replica.now_ms()
    }

    /// This replica leads and has applied the first entry of its term. Writes may be proposed. A read that must not be stale
    /// needs [`Self::lease`], too.
    pub fn leads(&self) -> bool {
        self.replica.role().serving
    }

    /// Whether pulls end here, also those that find nothing: at the leader, and at a pair's slave without its master.
    pub fn answers_pulls(&self) -> bool {
        self.leads() || self.replica.is_slave_without_master()
    }

    /// Whether clients may write here at all.
    pub fn writable(&self) -> bool {
        perm::is_writable(self.config().permission)
    }

    /// Whether clients may read here at all.
    pub fn readable(&self) -> bool {
        perm::is_readable(self.config().permission)
    }

    /// As [`Self::queue_range`], for the part of the queue that is in this replica's log.
    pub fn local_queue_range(&self, topic: &str, queue_id: i32) -> (i64, i64) {
        let range = self.replica.local_queue_range(topic, queue_id);
        range.unwrap_or((0, 0))
    }

    /// First offset of a queue in the set and the next one to be written; 0 and 0 for one that is not there.
    pub fn queue_range(&self, topic: &str, queue_id: i32) -> (i64, i64) {
        self.replica.queue_range(topic, queue_id).unwrap_or((0, 0))
    }

    /// The ids of the queues that consumers see. A missing topic has none.
    pub(crate) fn read_queues(&self, topic: &str) -> std::ops::Range<i32> {
        0..self
            .state()
            .topic(topic)
            .map_or(0, |one| one.read_queue_nums)
    }

    /// The topic whose unacknowledged messages this POP retry topic of the group holds. For other topics: that itself.
    pub fn popped_topic<'a>(&self, group: &str, topic: &'a str) -> &'a str {
        let rest = topic.strip_prefix(crate::names::RETRY_PREFIX);
        let origin = rest.and_then(|rest| rest.strip_prefix(group)?.strip_prefix(['_', '+']));
        let exists = |origin: &&str| self.state().topic(origin).is_some();
        origin.filter(exists).unwrap_or(topic)
    }

    /// A proposal of messages. Without `wait` it is answered when the leader has stored them.
    pub fn messages(&self, messages: Vec<NewMessage>, wait: bool, deadline: Instant) -> Proposal {
        Proposal {
            messages,
            commands: Vec::new(),
            ack: (!wait).then_some(AckLevel::Leader),
            only_term: None,
            deadline,
        }
    }

    /// A proposal of retries or dead letters. It is never asynchronous, because the consumer then moves its offset past the original.
    pub(crate) fn retries(&self, messages: Vec<NewMessage>, deadline: Instant) -> Proposal {
        Proposal {
            ack: self.replica.is_async().then_some(AckLevel::Majority),
            ..self.messages(messages, true, deadline)
        }
    }

    /// A proposal of state changes.
    pub fn commands(&self, commands: Vec<Command>, deadline: Instant) -> Proposal {
        Proposal {
            messages: Vec::new(),
            commands,
            ack: Some(AckLevel::Majority),
            only_term: None,
            deadline,
        }
    }

    /// A proposal that the broker makes by itself, for this term only.
    pub fn entry(&self, term: u64, messages: Vec<NewMessage>, commands: Vec<Command>) -> Proposal {
        Proposal {
            messages,
            only_term: Some(term),
            ..self.commands(commands, self.own_deadline())
        }
    }

    /// The deadline of proposals for which no client waits.
    pub fn own_deadline(&self) -> Instant {
        Instant::now() + self.config().ack_timeout()
    }

    /// Proposes state changes for which no client waits; `done` runs on a raft thread.
    pub fn propose(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
        done: impl FnOnce(Result<(), Failure>) + Send + 'static,
    ) {
        self.commit(commands, deadline, move |result| done(result.map(drop)));
    }

    /// Proposes changes of topics; `done` runs when the name servers have them.
    pub fn propose_topics(
        self: &Arc<Self>,
        commands: Vec<Command>,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        self.commit(commands, deadline, self.after_registration(done));
    }

    /// Delays `done` after a successful change of topics, until the name servers have them.
    pub fn after_registration<F>(
        self: &Arc<Self>,
        done: F,
    ) -> impl FnOnce(Result<Confirmed, Failure>) + Send + use<F>
    where
        F: FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    {
        let set = self.clone();
        move |result| match result {
            Ok(confirmed) => set.when_registered(move || done(Ok(confirmed))),
            failed => done(failed),
        }
    }

    /// Proposes and waits for the outcome; `None`: the replica has ended.
    pub async fn proposed(&self, proposal: Proposal) -> Option<Result<Stored, ProposeError>> {
        let (tx, rx) = tokio::sync::oneshot::channel();
        self.replica
            .propose(proposal, move |result| drop(tx.send(result)));
        rx.await.ok()
    }

    /// Runs `done` when the name servers have the topics as they are now, or do not answer in time.
    pub fn when_registered(self: &Arc<Self>, done: impl FnOnce() + Send + 'static) {
        let counter = self.state().topic_version().counter;
        let set = self.clone();
        self.runtime.spawn(boxed(async move {
            let skipped = registration::member_name_servers::of_standbys(&set);
            set.registrations.wait_except(counter, &skipped).await;
            done();
        }));
    }

    /// Changes nothing but the version of the topic table. Name servers accept another permission or id only with a new
    /// version.
    pub fn renewed_topics(&self) -> Option<Command> {
        let topic = self.state().topic(names::SELF_TEST_TOPIC)?;
        Some(Command::PutTopic {
            config: topic.as_ref().clone(),
            now_ms: self.now_ms(),
        })
    }

    /// All topics with their version for name servers, in which the term comes first: a new leader's table wins.
    pub fn topic_table(&self) -> TopicConfigSerializeWrapper {
        // The version is read first, so that a topic added in between makes the next registration differ.
        let data_version = DataVersion {
            state_version: self.replica.role().term as i64,
            ..self.state().topic_version()
        };
        let topics = self.state().topics();
        let topics = topics
            .iter()
            .map(|t| (t.topic_name.clone(), TopicConfig::clone(t)));
        TopicConfigSerializeWrapper {
            data_version,
            topic_config_table: topics.collect(),
            ..Default::default()
        }
    }
}

/// Runs `work` on a blocking thread; `None`: it panicked or the runtime stops.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    // One type of task for all callers: each further type takes long to compile.
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    let result = tokio::task::spawn_blocking(work).await.ok()?;
    result.downcast().ok().map(|result| *result)
}
