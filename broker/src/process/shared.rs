//! What the broker sets of one process share. A process with one set has the same, for itself alone.

use std::sync::Arc;

use raftmq_raft::environment::Environment;
use raftmq_remoting::budget::Budget;
use tokio::sync::Semaphore;

use crate::container::OwnProcess;
use crate::door::console::ConsoleDoor;
use crate::door::grpc::GrpcDoor;
use crate::door::http::HttpDoor;
use crate::door::remoting::Door;
use crate::door::siblings::Siblings;
use crate::retention::Cleaners;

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
    /// One cleaner for each disk.
    pub(super) cleaners: Arc<Cleaners>,
    /// The process itself, which may add and remove sets.
    pub process: OwnProcess,
    /// The set that has its place listens at `grpcServerPort`, and passes calls on to the others.
    pub(super) grpc_port: Arc<Semaphore>,
}

impl Shared {
    /// For a process whose replicas run in this environment.
    pub fn new(environment: Environment) -> Self {
        Self {
            environment,
            remoting: Arc::default(),
            grpc: Arc::default(),
            request_memory: Arc::default(),
            http: Arc::default(),
            console: Arc::default(),
            cleaners: Arc::default(),
            process: OwnProcess::default(),
            grpc_port: Arc::new(Semaphore::new(1)),
        }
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
    }
}
