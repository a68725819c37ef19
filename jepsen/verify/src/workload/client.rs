//! What the clients of all workloads share. A client sends one request at a time to one replica, without retries, and
//! records the outcome: the request took effect, it certainly did not, or nobody knows.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use raftmq_client::{Admin, ClientConfig};
use raftmq_remoting::{
    ClientOptions, RemotingClient, RemotingCommand, RemotingError, response_code,
};
use raftmq_testbed::TestbedError;
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::load::grpc::GrpcClient;

use super::cold::ColdCounter;
use super::open_transaction::OpenTransaction;
use crate::history::{EventKind, HistoryRecorder, Process};
use crate::settings::{ServerKind, Settings};
use crate::value::Value;
use raftmq_testbed::random::Random;

/// Longest wait for an answer. A broker gives up earlier and says so.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Longest time to connect.
const CONNECT: Duration = Duration::from_millis(800);
/// Connections to each replica; all clients share them.
const CONNECTIONS: usize = 4;
/// A history has one byte for the number of a replica.
const MAX_ADDRS: usize = u8::MAX as usize;
/// How often the master is looked up.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// How often a waiting client checks whether it may write again.
const PAUSED: Duration = Duration::from_millis(5);
/// Pause after a refusal. Without it a refusing broker would get ten thousand requests a second.
const REST: Duration = Duration::from_millis(20);

/// The addresses of the cluster.
#[derive(Clone, Debug)]
pub struct ClusterAddrs {
    /// `host:port` of the name server.
    pub namesrv: String,
    /// Names of the broker sets. Most workloads use the first one.
    pub sets: Vec<String>,
    /// Client addresses of the replicas, set after set. Clients call a replica by its place here.
    pub addrs: Vec<String>,
}

impl ClusterAddrs {
    /// The first set.
    pub fn set(&self) -> &str {
        self.sets.first().map_or("", String::as_str)
    }

    /// The number of replicas of each set.
    fn replicas(&self) -> usize {
        self.addrs.len() / self.sets.len().max(1)
    }
}

/// A queue that the history has a number for.
#[derive(Clone, Debug)]
pub struct TopicQueue {
    /// The number of its broker set.
    pub set: usize,
    pub topic: String,
    pub id: i32,
}

/// What all clients of a run share.
pub struct ClientContext {
    pub place: ClusterAddrs,
    pub settings: Settings,
    pub recorder: Arc<HistoryRecorder>,
    /// The queues by their number in the history.
    pub queues: Vec<TopicQueue>,
    pub(super) access: ClientAccess,
    pub(super) cold: ColdCounter,
    clients: Vec<RemotingClient>,
    /// By address and number of the connection.
    grpc: Mutex<HashMap<(String, usize), GrpcClient>>,
    /// Those of `place`, followed by masters that have appeared at other addresses.
    addrs: RwLock<Vec<String>>,
    /// Of an external run: the messages that must be delivered.
    acknowledged: Mutex<HashSet<u64>>,
    /// Of an external run: the transactions without a successful end.
    pub(super) open_transactions: Mutex<HashMap<u64, OpenTransaction>>,
    /// By set.
    masters: Vec<AtomicUsize>,
    next_process: AtomicU32,
    has_seen_failure: AtomicBool,
    stopped: OnceLock<Instant>,
}

/// Why a request did not succeed.
#[derive(Debug)]
pub struct RequestFailure {
    /// It may have taken effect, or may still do so.
    pub maybe: bool,
    pub code: Option<i32>,
    pub why: String,
}

impl ClientContext {
    /// Clients begin with process numbers below `threads`.
    ///
    /// # Errors
    /// An address is invalid.
    pub fn new(
        place: ClusterAddrs,
        settings: Settings,
        queues: Vec<TopicQueue>,
        recorder: Arc<HistoryRecorder>,
        threads: u32,
    ) -> Result<Arc<Self>, TestbedError> {
        Self::with_access(
            place,
            settings,
            queues,
            recorder,
            threads,
            ClientAccess::default(),
        )
    }

    pub(super) fn with_access(
        place: ClusterAddrs,
        settings: Settings,
        queues: Vec<TopicQueue>,
        recorder: Arc<HistoryRecorder>,
        threads: u32,
        access: ClientAccess,
    ) -> Result<Arc<Self>, TestbedError> {
        let options = ClientOptions {
            connect_timeout: CONNECT,
            ..ClientOptions::default()
        };
        let client = |_| access.remoting(options.clone(), None);
        // An external run is one of dozens.
        let connections = if settings.external.is_some() {
            1
        } else {
            CONNECTIONS
        };
        let replicas = place.replicas();
        let masters = (0..place.sets.len()).map(|set| AtomicUsize::new(set * replicas));
        Ok(Arc::new(Self {
            masters: masters.collect(),
            cold: ColdCounter::new(place.sets.len(), replicas),
            addrs: RwLock::new(place.addrs.clone()),
            place,
            settings,
            recorder,
            queues,
            clients: (0..connections).map(client).collect(),
            grpc: Mutex::default(),
            acknowledged: Mutex::default(),
            open_transactions: Mutex::default(),
            access,
            next_process: AtomicU32::new(threads),
            has_seen_failure: AtomicBool::new(false),
            stopped: OnceLock::new(),
        }))
    }

    /// Whether the clients should end.
    pub fn is_stopped(&self) -> bool {
        self.stopped.get().is_some()
    }

    /// Asks the clients to end.
    pub fn stop(&self) {
        self.stopped.get_or_init(Instant::now);
    }

    /// Whether an external run has waited long enough for a set that fails its requests.
    pub(super) fn has_waited_enough(&self) -> bool {
        let wait = self.settings.external.as_ref().map_or(0, |run| run.wait_ms);
        let stopped = self.stopped.get();
        stopped.is_some_and(|at| at.elapsed() > Duration::from_millis(wait))
    }

    /// Whether a request has failed, or the master has changed.
    pub fn has_seen_failure(&self) -> bool {
        self.has_seen_failure.load(Ordering::Acquire)
    }

    pub(super) fn expect_delivery(&self, message: u64) {
        if self.settings.external.is_some() {
            self.acknowledged.lock().insert(message);
        }
    }

    pub(super) fn expected_deliveries(&self) -> HashSet<u64> {
        self.acknowledged.lock().clone()
    }

    /// The addresses of the replicas, by their numbers in the history.
    pub fn addrs(&self) -> Vec<String> {
        self.addrs.read().clone()
    }

    /// Makes the broker at this address the master of the first set. It may be a new one.
    pub fn set_master(&self, addr: &str) {
        let mut addrs = self.addrs.write();
        let number = addrs.iter().position(|known| known == addr);
        let number = number.unwrap_or_else(|| {
            addrs.truncate(MAX_ADDRS - 1);
            addrs.push(addr.to_owned());
            addrs.len() - 1
        });
        let master = self.masters.first();
        if master.is_some_and(|master| master.swap(number, Ordering::AcqRel) != number) {
            self.has_seen_failure.store(true, Ordering::Release);
        }
    }

    fn addr(&self, via: u8) -> String {
        let addrs = self.addrs.read();
        addrs.get(usize::from(via)).cloned().unwrap_or_default()
    }

    /// The gRPC client with which a thread reaches replica `via`.
    pub(super) fn grpc(&self, via: u8, thread: u32) -> Result<GrpcClient, RequestFailure> {
        let external = self.settings.external.as_ref();
        let proxy = external.and_then(|run| run.grpc_addr.clone());
        let addr = proxy.unwrap_or_else(|| self.addr(via));
        let key = (addr, thread as usize % self.clients.len());
        let mut clients = self.grpc.lock();
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        let id = format!("{}-{}", self.settings.name(), key.1);
        let client = match self.settings.servers {
            ServerKind::Raftmq => GrpcClient::with_access(&key.0, &id, TIMEOUT, &self.access),
            _ => GrpcClient::without_pings(&key.0, &id, TIMEOUT, &self.access),
        };
        let client = client.map_err(|error| RequestFailure {
            maybe: false,
            code: None,
            why: error.to_string(),
        })?;
        clients.insert(key, client.clone());
        Ok(client)
    }

    /// The last known master of the first set.
    pub fn master(&self) -> u8 {
        self.master_of(0)
    }

    fn master_of(&self, set: usize) -> u8 {
        let master = self.masters.get(set).map(|m| m.load(Ordering::Acquire));
        u8::try_from(master.unwrap_or(0)).unwrap_or(0)
    }

    /// Whether a replica belongs to the set of a queue.
    pub fn holds(&self, replica: u8, queue: u32) -> bool {
        let set = self.queues.get(queue as usize).map_or(0, |q| q.set);
        usize::from(replica) / self.place.replicas().max(1) == set
    }

    /// Asks the name server for the masters again and again.
    pub async fn follow_master(&self) {
        let config = ClientConfig {
            request_timeout: Duration::from_secs(1),
            ..self.access.config(&self.place.namesrv)
        };
        let Ok(admin) = Admin::with_config(config) else {
            return;
        };
        loop {
            if let Ok(info) = admin.cluster_info().await {
                for (set, master) in self.place.sets.iter().zip(&self.masters) {
                    let set = info.broker_addr_table.get(set);
                    let addr = set.and_then(|b| b.broker_addrs.get(&0));
                    let number = addr.and_then(|a| self.place.addrs.iter().position(|b| a == b));
                    if let Some(number) = number {
                        master.store(number, Ordering::Release);
                    }
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// A client thread.
    pub fn thread(self: &Arc<Self>, number: u32) -> ClientThread {
        ClientThread {
            shared: self.clone(),
            number,
            process: number,
            random: Random::new(self.settings.seed ^ (u64::from(number) << 32)),
        }
    }

    /// Whether this code says that nothing was done. After SYSTEM_ERROR and other codes the outcome is unknown.
    fn is_refusal(&self, code: i32) -> bool {
        match code {
            response_code::TOPIC_NOT_EXIST
            | response_code::NO_PERMISSION
            | response_code::MESSAGE_ILLEGAL
            | response_code::SUBSCRIPTION_GROUP_NOT_EXIST => true,
            // With the Java servers the outcome is unknown.
            response_code::SERVICE_NOT_AVAILABLE | response_code::SYSTEM_BUSY => {
                self.settings.servers == ServerKind::Raftmq
            }
            _ => false,
        }
    }
}

/// One client thread. It does one operation at a time. After an unknown outcome it continues under a new process
/// number, because the old operation may still take effect.
pub struct ClientThread {
    pub shared: Arc<ClientContext>,
    pub number: u32,
    pub process: u32,
    pub random: Random,
}

impl ClientThread {
    /// The replica of the first set for the next request; see [`Self::via_of`].
    pub fn via(&mut self) -> u8 {
        self.via_of(0)
    }

    /// The replica for the next request to a set. Four of eight threads always use the same replica. That replica forwards
    /// requests, or is a master that must notice when it no longer leads. The other threads mostly use the master, as
    /// real clients do, and sometimes any replica.
    pub fn via_of(&mut self, set: usize) -> u8 {
        let replicas = self.shared.place.replicas();
        let number = |replica| u8::try_from(set * replicas + replica).unwrap_or(0);
        let ours = self.shared.settings.servers == ServerKind::Raftmq;
        if ours && self.number / 4 % 2 == 1 {
            let home = (self.number / 8) as usize % replicas.max(1);
            return number(home);
        }
        if self.shared.settings.external.is_some() {
            // These threads measure the pauses that applications see.
            return self.shared.master_of(set);
        }
        let others = match self.shared.settings.servers {
            ServerKind::Raftmq => 2,
            // These refuse requests when they are no master.
            ServerKind::JavaDledger | ServerKind::JavaMaster => 16,
        };
        if self.random.below(others) == 0 {
            number(self.random.below(replicas))
        } else {
            self.shared.master_of(set)
        }
    }

    /// The replica for a request that Apache's slaves and a pair's slave answer from their own store, which may be behind.
    pub fn via_knowing(&mut self, set: usize) -> u8 {
        match self.shared.settings.servers {
            ServerKind::Raftmq if !self.shared.settings.is_pair() => self.via_of(set),
            _ => self.shared.master_of(set),
        }
    }

    /// A random queue for a message.
    pub fn any_queue(&mut self) -> u32 {
        let queues = self.shared.settings.queues as usize;
        u32::try_from(self.random.below(queues)).unwrap_or(0)
    }

    /// Waits until the client may write.
    pub async fn may_write(&self) {
        while self.shared.recorder.writes_are_paused() && !self.shared.is_stopped() {
            tokio::time::sleep(PAUSED).await;
        }
    }

    /// Records the start of an operation.
    pub fn begin(&self, f: &str, value: &Value) {
        let process = Process::Client(self.process);
        self.shared
            .recorder
            .note(process, EventKind::Invoke, f, value);
    }

    /// Records that it took effect.
    pub fn ok(&self, f: &str, value: &Value) {
        let process = Process::Client(self.process);
        self.shared.recorder.note(process, EventKind::Ok, f, value);
    }

    /// Records that it failed, and pauses. A failed read certainly took no effect.
    pub async fn failed(&mut self, f: &str, failure: &RequestFailure, is_read: bool) {
        // A postponed pull shows no failure of a broker, so it must not excuse a loss.
        if failure.code != Some(response_code::PULL_RETRY_IMMEDIATELY) {
            self.shared.has_seen_failure.store(true, Ordering::Release);
        }
        let maybe = failure.maybe && !is_read;
        let value = Value {
            code: failure.code,
            why: Some(failure.why.clone()),
            ..Value::default()
        };
        let kind = if maybe {
            EventKind::Info
        } else {
            EventKind::Fail
        };
        let process = Process::Client(self.process);
        self.shared.recorder.note(process, kind, f, &value);
        if maybe {
            self.change_process();
        }
        tokio::time::sleep(REST).await;
    }

    pub(super) fn change_process(&mut self) {
        self.process = self.shared.next_process.fetch_add(1, Ordering::Relaxed);
    }

    fn client(&self) -> &RemotingClient {
        let clients = &self.shared.clients;
        &clients[self.number as usize % clients.len()]
    }

    /// Sends a request to replica `via`. Codes in `accepted` are answers, all others are failures.
    pub async fn ask(
        &self,
        via: u8,
        cmd: RemotingCommand,
        accepted: &[i32],
    ) -> Result<RemotingCommand, RequestFailure> {
        let (client, addr) = (self.client(), &self.shared.addr(via));
        let answer = client.invoke(addr, cmd, TIMEOUT).await;
        match answer {
            Ok(answer) if accepted.contains(&answer.code) => Ok(answer),
            Ok(answer) => Err(RequestFailure {
                maybe: !self.shared.is_refusal(answer.code),
                code: Some(answer.code),
                why: answer.remark.unwrap_or_default(),
            }),
            Err(error) => {
                // After a cut, a connection stays silent long after the network is repaired. So it is closed.
                if matches!(error, RemotingError::Timeout { .. })
                    && let Ok(Ok(channel)) =
                        tokio::time::timeout(Duration::ZERO, client.channel(addr)).await
                {
                    channel.close("no answer");
                }
                Err(RequestFailure {
                    maybe: !error.surely_not_sent(),
                    code: None,
                    why: error.to_string(),
                })
            }
        }
    }

    /// Sends a request without an answer. Ok: it was sent.
    pub async fn tell(&self, via: u8, cmd: RemotingCommand) -> Result<(), RequestFailure> {
        let told = self.client().oneway(&self.shared.addr(via), cmd).await;
        told.map_err(|error| RequestFailure {
            maybe: !error.surely_not_sent(),
            code: None,
            why: error.to_string(),
        })
    }
}
