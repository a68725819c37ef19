//! The gRPC protocol of RocketMQ 5: `apache.rocketmq.v2`.
//!
//! RocketMQ serves it with a separate proxy process. Here every replica serves it: the leader itself, the others by
//! forwarding calls to the leader ([`call`]). A process that holds several broker sets passes each call to its set
//! ([`dispatch`]). So a client needs to reach one running replica. The broker also sends commands to clients, over a stream that each client opens ([`telemetry`]). They come from the leader, and a follower
//! forwards them, too.
//!
//! Invariants: no rule of delivery is in here; a refused call gets a status of this protocol; the memory of arriving
//! requests is bounded ([`meter`]).

mod ack;
mod batching;
mod call;
mod caller;
mod calls;
mod cancellations;
mod clients;
mod cluster_receive;
mod codes;
mod connection;
mod dispatch;
mod endpoints;
mod fan_out;
mod forward;
mod home_set;
mod line;
mod message;
mod message_group;
mod meter;
mod other_process;
mod permission;
mod pull;
mod receive;
mod route;
mod send;
mod service;
mod sets;
mod settings;
mod telemetry;
mod transaction;

use std::ops::Deref;
use std::sync::Arc;

use raftmq_broker_core::forward::routes::Routes;
use raftmq_broker_core::forward::siblings::Siblings;
use raftmq_broker_core::forward::topic_groups::TopicGroupQueries;
use raftmq_raft::PeerSecret;
use tokio::sync::{broadcast, mpsc, watch};

use crate::listener::entrance::GrpcConnection;
use crate::services::Services;
use batching::BatchedProposals;
use clients::Sessions;
use endpoints::HostLookup;
use forward::Forwarder;
use other_process::OtherProcesses;

pub use connection::run;
pub use message_group::store_fifo_sets;

/// New connections that wait to be served.
const MAX_READY: usize = 64;
/// Names in `go_away` that a connection has not read. If it misses one, it ends.
const MAX_GO_AWAY: usize = 64;
/// Bytes of one request, as in the remoting protocol.
const MAX_REQUEST: usize = 16 << 20;

/// See the module's text.
pub struct GrpcDoor {
    services: Services,
    /// The sets of this process, this one among them.
    siblings: Arc<Siblings<GrpcDoor>>,
    routes: Arc<Routes>,
    topic_groups: TopicGroupQueries,
    sessions: Sessions,
    waiting_receives: Arc<cluster_receive::WaitingReceives>,
    forwarder: Forwarder,
    other_processes: OtherProcesses,
    proposals: Arc<BatchedProposals>,
    hosts: HostLookup,
    /// Only a connection that has proved to be a replica's may forward calls.
    hops_need_secret: bool,
    closing: watch::Sender<bool>,
    /// Gets the name of each set of this process whose clients should reconnect.
    go_away: broadcast::Sender<String>,
}

/// So that calls write `door.set` instead of `door.services.set`.
impl Deref for GrpcDoor {
    type Target = Services;

    fn deref(&self) -> &Services {
        &self.services
    }
}

impl GrpcDoor {
    /// `peer_secret` is the secret of the replicas. When it is required, they forward calls only over connections that have
    /// proved to know it.
    pub fn new(
        services: Services,
        siblings: Arc<Siblings<Self>>,
        routes: Arc<Routes>,
        peer_secret: Option<PeerSecret>,
    ) -> Self {
        let peer_secret = peer_secret.filter(PeerSecret::is_required);
        let name = services.set.config().group().to_owned();
        Self {
            proposals: BatchedProposals::new(services.set.clone()),
            topic_groups: TopicGroupQueries::of(
                services.set.clone(),
                routes.clone(),
                peer_secret.clone(),
            ),
            services,
            siblings,
            routes,
            sessions: Sessions::default(),
            waiting_receives: Arc::default(),
            hosts: HostLookup::default(),
            hops_need_secret: peer_secret.is_some(),
            forwarder: Forwarder::new(peer_secret.clone(), &name),
            other_processes: OtherProcesses::new(peer_secret),
            closing: watch::Sender::new(false),
            go_away: broadcast::Sender::new(MAX_GO_AWAY),
        }
    }

    /// Runs until the broker stops serving clients. Waiting calls end then, and the clients ask another replica.
    async fn closes(&self) {
        let mut closing = self.closing.subscribe();
        // The sender lives as long as this, so there is no error.
        let _ = closing.wait_for(|closing| *closing).await;
    }
}

/// A queue of new connections. The receiver is for [`run`].
pub fn entry() -> (mpsc::Sender<GrpcConnection>, mpsc::Receiver<GrpcConnection>) {
    mpsc::channel(MAX_READY)
}
