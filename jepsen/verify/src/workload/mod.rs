//! What the clients of a run do. Each operation is one request with a recorded outcome ([`client`], [`requests`]). A
//! workload chooses the operations: [`log`], [`register`], [`resume`], [`retry`], [`pop`], [`timer`], [`transaction`],
//! [`duplicates`].
//! When all faults have ended, the clients read everything ([`last_reads`]).

pub mod client;
mod cold;
mod duplicates;
mod grpc;
mod last_reads;
mod log;
mod open_transaction;
pub mod pop;
mod probe;
pub(crate) mod register;
mod requests;
mod resume;
pub mod retry;
pub mod timer;
pub mod transaction;
pub mod value;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{SubscriptionGroupConfig, TopicConfig};
use raftmq_remoting::header::UpdateConsumerOffsetRequestHeader;
use raftmq_remoting::{RemotingCommand, request_code, response_code};
use raftmq_testbed::TestbedError;
use raftmq_testbed::access::ClientAccess;
use tokio::task::JoinSet;

pub use self::probe::clock_difference_ms;

use self::client::{ClientContext, ClientThread, ClusterAddrs, TopicQueue};
use crate::history::HistoryRecorder;
use crate::settings::{ClientProtocol, ColdReads, ServerKind, Settings};

/// How often the topic is created.
const TRIES: usize = 50;
/// Pause between two tries.
const PAUSE: Duration = Duration::from_millis(200);

/// Longest time until every set has messages that only the bucket has.
const COLD_WITHIN: Duration = Duration::from_secs(60);

/// The workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    Log,
    Ordered,
    Register,
    MaxOffset,
    Resume,
    Delay,
    Timer,
    Retry,
    Transaction,
    Pop,
    PopFifo,
    Duplicates,
}

impl Workload {
    /// All workloads with name and description.
    pub const ALL: [(Self, &'static str, &'static str); 12] = [
        (
            Self::Log,
            "log",
            "unique messages into several queues, read from the end and from before, and ends of queues",
        ),
        (
            Self::Ordered,
            "ordered",
            "each sender's messages to its queue, one after the other, again until they are acknowledged",
        ),
        (
            Self::Register,
            "register",
            "consumer offsets as registers: reads, writes, reads followed by writes",
        ),
        (
            Self::MaxOffset,
            "max-offset",
            "messages and many reads of the ends of queues, of every replica",
        ),
        (
            Self::Resume,
            "resume",
            "consumers that commit, crash and go on from the committed offset",
        ),
        (
            Self::Delay,
            "delay",
            "delayed messages: none early, none lost",
        ),
        (
            Self::Timer,
            "timer",
            "messages with a due time of their own, some of them recalled: none early, none lost, none that was recalled",
        ),
        (
            Self::Retry,
            "retry",
            "consumers give every message back until it is dead",
        ),
        (
            Self::Transaction,
            "transaction",
            "half messages: committed, rolled back, or left open until the broker asks",
        ),
        (
            Self::Pop,
            "pop",
            "consumers that own no queue and acknowledge each message, but for some that they forget",
        ),
        (
            Self::PopFifo,
            "pop-fifo",
            "the same, each queue in its order: it waits for what was taken of it",
        ),
        (
            Self::Duplicates,
            "duplicates",
            "senders that retry at another set as Java's do, on a topic with duplicate.window: none lost, none stored twice",
        ),
    ];

    /// The workload of this name.
    pub fn named(name: &str) -> Option<Self> {
        let found = Self::ALL.iter().find(|(_, n, _)| *n == name);
        found.map(|(workload, _, _)| *workload)
    }

    /// The inverse of [`Self::named`].
    pub fn name(self) -> &'static str {
        let found = Self::ALL.iter().find(|(workload, _, _)| *workload == self);
        found.map_or("", |(_, name, _)| name)
    }

    /// Whether it sends messages.
    pub fn sends(self) -> bool {
        self != Self::Register
    }

    /// Whether its clients support gRPC.
    fn knows_grpc(self) -> bool {
        matches!(
            self,
            Self::Log | Self::Ordered | Self::MaxOffset | Self::Pop | Self::PopFifo
        )
    }

    /// Whether its clients use several broker sets at once.
    fn knows_sets(self) -> bool {
        matches!(
            self,
            Self::Log | Self::Ordered | Self::MaxOffset | Self::Delay | Self::Duplicates
        )
    }

    pub fn uses_one_set(self, protocol: ClientProtocol) -> bool {
        protocol == ClientProtocol::Grpc || !self.knows_sets()
    }

    /// Creates the topics and the group. An external run does so before it starts any client.
    pub(crate) async fn create(
        self,
        admin: &Admin,
        place: &ClusterAddrs,
        settings: &Settings,
    ) -> Result<(), TestbedError> {
        let attributes = match self {
            Self::Duplicates => duplicates::attributes(settings)?,
            _ if settings.external.is_some() && settings.door == ClientProtocol::Grpc => {
                let message_type = grpc::message_type(settings).as_str_name();
                [("message.type".to_owned(), message_type.to_owned())].into()
            }
            _ => BTreeMap::new(),
        };
        create(admin, place, settings, &self.queues(settings), &attributes).await
    }

    /// The queues of its history: those of the topic, in turn from each set, and others that messages are moved to.
    fn queues(self, settings: &Settings) -> Vec<TopicQueue> {
        let name = settings.name();
        let topic = |name: &str, id| TopicQueue {
            set: 0,
            topic: name.to_owned(),
            id,
        };
        let ids = 0..i32::try_from(settings.queues).unwrap_or(1);
        let sets = i32::try_from(settings.sets).unwrap_or(1).max(1);
        let of_sets = |number: i32| TopicQueue {
            set: usize::try_from(number % sets).unwrap_or(0),
            ..topic(name, number / sets)
        };
        let is_external = settings.external.is_some();
        let mut queues: Vec<_> = match settings.door {
            ClientProtocol::Grpc if !is_external => {
                ids.map(|id| topic(&format!("{name}-{id}"), 0)).collect()
            }
            _ => ids.map(of_sets).collect(),
        };
        if self == Self::Timer && !is_external {
            queues.push(topic(timer::PENDING_TOPIC, 0));
        }
        if self == Self::Retry {
            queues.push(topic(&format!("%RETRY%{name}"), 0));
            queues.push(topic(&format!("%DLQ%{name}"), 0));
        }
        queues
    }
}

/// The clients of a run.
pub struct Clients {
    workload: Workload,
    shared: Arc<ClientContext>,
    tasks: JoinSet<()>,
    last_state_check: Arc<transaction::LastStateCheck>,
    pop_consumers: Arc<pop::PopConsumers>,
}

impl Clients {
    /// Creates topic and group, except in an external run, and starts the clients.
    ///
    /// # Errors
    /// The topic cannot be created.
    pub async fn start(
        workload: Workload,
        place: ClusterAddrs,
        settings: &Settings,
        recorder: Arc<HistoryRecorder>,
    ) -> Result<Self, TestbedError> {
        Self::start_with_access(workload, place, settings, recorder, ClientAccess::default()).await
    }

    /// As [`Self::start`], with a user and TLS.
    ///
    /// # Errors
    /// The topic cannot be created.
    pub async fn start_with_access(
        workload: Workload,
        place: ClusterAddrs,
        settings: &Settings,
        recorder: Arc<HistoryRecorder>,
        access: ClientAccess,
    ) -> Result<Self, TestbedError> {
        let is_external = settings.external.is_some();
        if settings.door == ClientProtocol::Grpc && !workload.knows_grpc() && !is_external {
            let why = format!("{} does not speak gRPC", settings.workload);
            return Err(TestbedError::Failed(why));
        }
        if settings.sets > 1 && workload.uses_one_set(settings.door) {
            let why = format!("{} uses one set here", settings.workload);
            return Err(TestbedError::Failed(why));
        }
        let queues = workload.queues(settings);
        let admin = Admin::with_config(access.config(&place.namesrv))?;
        if !is_external {
            workload.create(&admin, &place, settings).await?;
        }
        let threads = settings.concurrency.max(MIN_THREADS);
        // The final reads use one process number for each replica. The next numbers belong to the answers about
        // transactions.
        let readers = threads + u32::try_from(place.addrs.len()).unwrap_or(0);
        let processes = readers + transaction::ANSWERERS;
        let shared = ClientContext::with_access(
            place,
            settings.clone(),
            queues,
            recorder,
            processes,
            access,
        )?;
        let mut tasks = JoinSet::new();
        // The workloads of an external run share one reader of routes.
        if !is_external {
            let follows = shared.clone();
            tasks.spawn(async move { follows.follow_master().await });
        }
        let pops = matches!(workload, Workload::Pop | Workload::PopFifo);
        if pops && settings.door == ClientProtocol::Grpc && settings.servers != ServerKind::Raftmq {
            tasks.spawn(grpc::keep_subscribed(shared.thread(0)));
        }
        if settings.bucket {
            let shared = shared.clone();
            tasks.spawn(async move { shared.cold.follow(admin, &shared.place.addrs).await });
        }
        let last_state_check = Arc::new(transaction::LastStateCheck::default());
        if workload == Workload::Transaction {
            let answers = transaction::answer(shared.clone(), readers, last_state_check.clone());
            tasks.spawn(answers);
        }
        let registers = Arc::new(register::Registers::new(threads));
        let positions = Arc::new(retry::RetryActivity::default());
        let consumers = Arc::new(pop::PopConsumers::default());
        let recalls = Arc::new(timer::PendingRecalls::default());
        if settings.pending_timers > 0 {
            timer::fill(&shared, settings.pending_timers).await;
        }
        for number in 0..threads {
            let thread = shared.thread(number);
            match workload {
                Workload::Log => tasks.spawn(log::mixed(thread)),
                Workload::Duplicates => tasks.spawn(duplicates::run(thread)),
                Workload::Ordered => tasks.spawn(log::ordered(thread)),
                Workload::MaxOffset => tasks.spawn(log::ends(thread)),
                Workload::Delay => tasks.spawn(log::delayed(thread)),
                Workload::Timer => tasks.spawn(timer::run(thread, recalls.clone())),
                Workload::Register => tasks.spawn(register::run(thread, registers.clone())),
                Workload::Resume => tasks.spawn(resume::run(thread)),
                Workload::Retry => tasks.spawn(retry::run(thread, positions.clone())),
                Workload::Transaction => tasks.spawn(transaction::run(thread)),
                Workload::Pop | Workload::PopFifo => {
                    tasks.spawn(pop::run(thread, consumers.clone()))
                }
            };
        }
        Ok(Self {
            workload,
            shared,
            tasks,
            last_state_check,
            pop_consumers: consumers,
        })
    }

    /// What its clients share.
    pub fn context(&self) -> &Arc<ClientContext> {
        &self.shared
    }

    /// Waits until every set has messages that only the bucket has.
    ///
    /// # Errors
    /// That takes too long.
    pub async fn wait_for_cold_messages(&self) -> Result<(), TestbedError> {
        let wait = async {
            while !self.shared.cold.has_cold_messages() {
                tokio::time::sleep(PAUSE).await;
            }
        };
        let waited = tokio::time::timeout(COLD_WITHIN, wait).await;
        waited.map_err(|_| TestbedError::Timeout {
            what: "a set has no cold messages".to_owned(),
            seconds: COLD_WITHIN.as_secs(),
        })
    }

    /// Returns how many cold messages were read so far.
    pub fn cold_reads(&self) -> ColdReads {
        self.shared.cold.reads()
    }

    /// Asks the clients to end and waits for them.
    pub async fn stop(&mut self) {
        self.shared.stop();
        let running = self.shared.settings.concurrency.max(MIN_THREADS) as usize;
        for _ in 0..running {
            self.tasks.join_next().await;
        }
    }

    /// Reads everything from every replica that serves reads. The cluster must be whole. The error names what could not
    /// be read.
    pub async fn read_all(&mut self) -> Result<(), String> {
        if !self.workload.sends() {
            return Ok(());
        }
        if let Some(run) = &self.shared.settings.external {
            last_reads::from_master(&self.shared, run).await?;
            return match self.pop_consumers.have_failed() {
                true => Err("its POP consumers were not served at the end".to_owned()),
                false => Ok(()),
            };
        }
        let longest_ms = match self.workload {
            Workload::Delay => requests::DELAYS.iter().map(|(_, ms)| *ms).max(),
            Workload::Timer => u32::try_from(timer::LONGEST_MS).ok(),
            _ => None,
        };
        if let Some(ms) = longest_ms {
            tokio::time::sleep(Duration::from_millis(ms.into()) + last_reads::GRACE).await;
        }
        if self.workload == Workload::Transaction {
            let all_ended = self.last_state_check.wait().await;
            // Nothing is written any more.
            self.tasks.abort_all();
            if !all_ended {
                return Err("brokers still ask about transactions".to_owned());
            }
        }
        last_reads::all(&self.shared).await
    }
}

/// The fewest threads that can do every part of a workload.
pub(crate) const MIN_THREADS: u32 = 4;

async fn create(
    admin: &Admin,
    place: &ClusterAddrs,
    settings: &Settings,
    all: &[TopicQueue],
    attributes: &BTreeMap<String, String>,
) -> Result<(), TestbedError> {
    let (names, queues) = match settings.door {
        _ if settings.external.is_some() => (vec![settings.name()], settings.queues),
        ClientProtocol::Remoting => {
            let sets = u32::try_from(settings.sets).unwrap_or(1).max(1);
            let queues = settings.queues.div_ceil(sets);
            (vec![settings.name(), timer::PENDING_TOPIC], queues)
        }
        ClientProtocol::Grpc => (all.iter().map(|queue| queue.topic.as_str()).collect(), 1),
    };
    let queues = i32::try_from(queues).unwrap_or(1);
    let topics = names.into_iter().map(|name| TopicConfig {
        topic_name: name.to_owned(),
        read_queue_nums: queues,
        write_queue_nums: queues,
        attributes: attributes.clone(),
        ..TopicConfig::default()
    });
    let topics: Vec<_> = topics.collect();
    let group = SubscriptionGroupConfig {
        group_name: settings.name().to_owned(),
        retry_queue_nums: 1,
        consume_message_orderly: settings.consumes_in_order(),
        ..SubscriptionGroupConfig::default()
    };
    // The users of a new cluster of the harness may not exist yet.
    let is_refused = |error: &ClientError| {
        settings.external.is_some() && error.code() == Some(response_code::NO_PERMISSION)
    };
    for left in (0..TRIES).rev() {
        match create_on_sets(admin, &place.sets, settings, &group, &topics).await {
            Ok(()) => return Ok(()),
            Err(error) if left == 0 || is_refused(&error) => return Err(error.into()),
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
    Ok(())
}

/// The cluster may have further sets, to which no message of the workload must go.
async fn create_on_sets(
    admin: &Admin,
    sets: &[String],
    settings: &Settings,
    group: &SubscriptionGroupConfig,
    topics: &[TopicConfig],
) -> Result<(), ClientError> {
    let known = admin.cluster_info().await?.broker_addr_table;
    for set in sets {
        let master = known.get(set).and_then(|set| set.broker_addrs.get(&0));
        let master = master.ok_or_else(|| ClientError::Invalid(format!("{set} has no master")))?;
        admin.create_group_at(master, group).await?;
        for topic in topics {
            admin.create_topic_at(master, topic).await?;
        }
        // A gRPC group without an offset may start after the first messages.
        if settings.external.is_some() && settings.workload.starts_with("pop") {
            for queue_id in (0..).take(settings.queues as usize) {
                let header = UpdateConsumerOffsetRequestHeader {
                    consumer_group: settings.name().into(),
                    topic: settings.name().into(),
                    queue_id,
                    commit_offset: 0,
                };
                let commit =
                    RemotingCommand::request_with(request_code::UPDATE_CONSUMER_OFFSET, &header);
                admin.call(master, commit).await?;
            }
        }
    }
    Ok(())
}

/// The messages of one sender, at the rate of the run.
pub(crate) struct MessageSource {
    pace: RateLimit,
    number: u64,
}

impl MessageSource {
    fn of(thread: &ClientThread) -> Self {
        Self {
            pace: RateLimit::of(thread),
            number: 0,
        }
    }

    /// The next message and its queue, when it is time. None when the run ends.
    async fn next(&mut self, thread: &mut ClientThread) -> Option<(u32, u64)> {
        if thread.shared.is_stopped() {
            return None;
        }
        self.pace.wait().await;
        let message = value::of(thread.number, self.number);
        self.number += 1;
        Some((thread.any_queue(), message))
    }
}

/// Limits a thread to its share of the run's rate.
pub(crate) struct RateLimit {
    every: Option<tokio::time::Interval>,
}

impl RateLimit {
    fn of(thread: &ClientThread) -> Self {
        let settings = &thread.shared.settings;
        let threads = settings.concurrency.max(MIN_THREADS);
        let every = (settings.rate > 0).then(|| {
            let period =
                Duration::from_secs(1).mul_f64(f64::from(threads) / f64::from(settings.rate));
            // At the low rates of an external run, only threads that take turns can measure a short pause.
            let phase = match settings.external {
                Some(_) => period * (thread.number % threads) / threads,
                None => Duration::ZERO,
            };
            let first = tokio::time::Instant::now() + phase;
            let mut clock = tokio::time::interval_at(first, period.max(Duration::from_micros(1)));
            clock.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            clock
        });
        Self { every }
    }

    async fn wait(&mut self) {
        if let Some(clock) = &mut self.every {
            clock.tick().await;
        }
    }
}
