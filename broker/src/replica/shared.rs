//! What the broker sets of one process share. A process with one set has the same, for itself alone.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raftmq_broker_console::ConsoleDoor;
use raftmq_broker_core::container::OwnProcess;
use raftmq_broker_core::forward::siblings::Siblings;
use raftmq_broker_core::retention::Cleaners;
use raftmq_broker_core::set::registration::member_name_servers::MemberNameServers;
use raftmq_raft::environment::Environment;
use raftmq_remoting::budget::Budget;
use raftmq_tiered::TieredStore;
use tokio::sync::Semaphore;

use super::machine_size::MachineSize;
use super::tiered::Stores;
use crate::grpc::GrpcDoor;
use crate::http::HttpDoor;
use crate::listener::external_ports::ExternalPorts;
use crate::remoting::Door;

/// The ends of all logs together take one part in so many of the memory that the process may use.
const TAILS_PART: usize = 8;
/// The same for the caches and write buffers of all metadata stores.
const METADATA_PART: usize = 16;
/// The same for the tables of recent sends, which only topics with `duplicate.window` need.
const RECENT_SENDS_PART: usize = 16;

/// See the module's text. Clones share everything.
#[derive(Clone)]
pub struct Shared {
    /// Replicas on clones of one environment share the Raft runtime and the peer ports.
    pub environment: Environment,
    /// The door of each set for the remoting protocol.
    pub remoting: Arc<Siblings<Door>>,
    /// The door of each set for gRPC.
    pub grpc: Arc<Siblings<GrpcDoor>>,
    /// Memory for the requests of all client connections.
    pub request_memory: Arc<Budget>,
    /// The port for metrics and health checks.
    pub http: Arc<HttpDoor>,
    /// The console.
    pub console: Arc<ConsoleDoor>,
    /// The ports to which `externalAddress` leads.
    pub external_ports: Arc<ExternalPorts>,
    /// Name servers of other machines that the settings do not list.
    pub member_name_servers: Arc<MemberNameServers>,
    /// One cleaner for each disk.
    pub(super) cleaners: Arc<Cleaners>,
    /// The bucket, with the cache and the bounds of all sets.
    pub(super) tiered_stores: Arc<Stores>,
    /// The process itself, which may add and remove sets.
    pub process: OwnProcess,
    /// The set that has its place listens at `grpcServerPort`, and passes calls on to the others.
    pub(super) grpc_port: Arc<Semaphore>,
    /// Memory for the tables of recent sends of all sets, bytes.
    pub(super) recent_sends_budget: usize,
}

impl Shared {
    /// For a process whose replicas run in this environment.
    pub fn new(environment: Environment) -> Self {
        let memory = MachineSize::of_process().memory;
        environment
            .process
            .tail_budget
            .limit_to(memory / TAILS_PART);
        let for_metadata = &environment.process.metadata_budget;
        for_metadata.store(memory / METADATA_PART, Ordering::Relaxed);
        Self {
            environment,
            recent_sends_budget: memory / RECENT_SENDS_PART,
            remoting: Arc::default(),
            grpc: Arc::default(),
            request_memory: Arc::default(),
            http: Arc::default(),
            console: Arc::default(),
            external_ports: Arc::default(),
            member_name_servers: Arc::default(),
            cleaners: Arc::default(),
            tiered_stores: Arc::default(),
            process: OwnProcess::default(),
            grpc_port: Arc::new(Semaphore::new(1)),
        }
    }

    /// For a process that has its machine to itself: some bounds grow with that machine.
    pub(crate) fn sized_to_machine(environment: Environment) -> Self {
        let machine = MachineSize::of_process();
        Self {
            request_memory: Arc::new(Budget::new(machine.request_memory())),
            ..Self::new(environment)
        }
    }

    /// Gives the sets whose settings have this store's URL this store, for example one with a simulated bucket.
    pub fn use_tiered_store(&self, store: Arc<TieredStore>) {
        self.tiered_stores.insert(store);
    }

    /// Names a set that will start, so that the doors know which sets belong to this process.
    pub fn expect(&self, set: &str) {
        self.remoting.expect(set);
        self.grpc.expect(set);
        self.console.own.expect(set);
    }

    /// Forgets a set that this process holds no more.
    pub fn forget(&self, set: &str) {
        self.remoting.forget(set);
        self.grpc.forget(set);
        self.console.own.forget(set);
        self.http.overview.forget(set);
        self.member_name_servers.forget(set);
    }
}
