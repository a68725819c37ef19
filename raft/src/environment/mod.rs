//! What a replica uses of its machine: files, the network between replicas, the clock. A simulation brings its own for
//! each replica. It runs each replica on a runtime of one thread with its own clock, and decides when the disk works
//! ([`Replica::step`](crate::Replica::step)).

pub mod blocking;
pub mod clock;
pub mod coarse_timer;
pub mod heartbeats;
pub(crate) mod links;
pub(crate) mod load;
pub mod locks;
pub mod peer_secret;
pub mod peer_stream;
pub mod process;
pub(crate) mod resolver;
pub mod short_timer;
pub mod suspended;
pub mod take_overs;
pub mod tasks;

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use raftmq_proto::raft::peer_client;
use raftmq_remoting::stream::Connector;
use raftmq_store::commitlog::Drive;
use raftmq_store::commitlog::marks::boot_id;
use raftmq_store::{Env, version};
use tokio::io::DuplexStream;
pub use tonic::body::Body;
pub use tonic::codegen::http;
use tonic::codegen::{Service, StdError};
use tonic::transport::Channel;

use crate::environment::peer_secret::PeerSecret;
use crate::environment::process::Process;

/// See the module's text. Replicas that are opened with clones of one environment share what belongs to their process
/// ([`Process`]).
#[derive(Clone)]
pub struct Environment {
    /// Files and metadata store.
    pub storage: Env,
    /// Which boot of the machine this is.
    pub boot: String,
    /// This machine's own clock, ms since 1970. It may be wrong: see [`crate::agreed_time`].
    pub machine_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// For how long this machine was suspended since its boot. [`clock`] does not count that time.
    pub slept: Arc<dyn Fn() -> Duration + Send + Sync>,
    /// The connections to the other replicas.
    pub net: Net,
    /// Which thread writes to the disk. With [`Drive::Caller`] the replica has no threads, and runs on the runtime that
    /// opens it.
    pub drive: Drive,
    /// The newest set version that this replica claims to know. A simulated replica may stand for an older program.
    pub newest_version: u32,
    /// The threads and peer ports of this process.
    pub process: Arc<Process>,
}

impl Environment {
    /// The real machine, for one set.
    pub fn real() -> Self {
        Self::for_sets(1)
    }

    /// The real machine, for a process with so many sets.
    pub fn for_sets(sets: usize) -> Self {
        let since_epoch = || SystemTime::now().duration_since(UNIX_EPOCH);
        let process = Process::for_sets(sets);
        Self {
            storage: Env::real_within(process.metadata_budget.clone()),
            boot: boot_id(),
            machine_ms: Arc::new(move || since_epoch().map_or(0, |d| d.as_millis() as i64)),
            slept: Arc::new(suspended::slept),
            net: Net::Tcp(None),
            drive: Drive::Threads,
            newest_version: version::NEWEST,
            process,
        }
    }
}

/// How replicas reach each other.
#[derive(Clone)]
pub enum Net {
    /// gRPC over TCP. With a secret, over TLS on which both sides prove that they know it.
    Tcp(Option<PeerSecret>),
    /// The same calls and connections, carried by a simulation.
    Simulated(Arc<dyn SimulatedNetwork>),
}

/// The response to a request.
pub type PeerResponse =
    Pin<Box<dyn Future<Output = Result<http::Response<Body>, StdError>> + Send>>;
/// A peer port.
pub type PeerPort = Arc<dyn Fn(http::Request<Body>) -> PeerResponse + Send + Sync>;
/// Takes the connections for entries that leaders open to a peer port.
pub type EntriesPort = Arc<dyn Fn(DuplexStream) + Send + Sync>;

/// A simulated network, as one replica sees it.
pub trait SimulatedNetwork: Send + Sync {
    /// Sends a request to a peer address.
    fn call(&self, to: &str, request: http::Request<Body>) -> PeerResponse;
    /// Opens a connection for entries to a peer address.
    fn connect(&self, to: &str) -> BoxFuture<'static, io::Result<DuplexStream>>;
    /// Opens this replica's own peer port.
    fn listen(&self, calls: PeerPort, entries: EntriesPort);
    /// Connects a follower's broker to the leader's client port. `None`: the simulation has no client ports.
    fn client_connector(&self) -> Option<Connector> {
        None
    }
}

/// A client for one peer.
pub(crate) type PeerClient = peer_client::PeerClient<PeerChannel>;

/// A connection to one peer.
#[derive(Clone)]
pub enum PeerChannel {
    /// Over TCP.
    Tcp(Channel),
    /// Simulated.
    Simulated {
        /// The network.
        wire: Arc<dyn SimulatedNetwork>,
        /// The peer's address.
        to: String,
        /// Longest wait for an answer.
        patience: Option<Duration>,
    },
}

impl Service<http::Request<Body>> for PeerChannel {
    type Response = http::Response<Body>;
    type Error = StdError;
    type Future = PeerResponse;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        match self {
            Self::Tcp(channel) => channel.poll_ready(cx).map_err(Into::into),
            Self::Simulated { .. } => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, request: http::Request<Body>) -> PeerResponse {
        match self {
            Self::Tcp(channel) => {
                let answer = channel.call(request);
                Box::pin(async { answer.await.map_err(Into::into) })
            }
            Self::Simulated { wire, to, patience } => {
                let answer = wire.call(to, request);
                match *patience {
                    Some(patience) => {
                        Box::pin(async move { tokio::time::timeout(patience, answer).await? })
                    }
                    None => answer,
                }
            }
        }
    }
}
