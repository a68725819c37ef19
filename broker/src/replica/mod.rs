//! The broker of one set: the only place that knows all its parts, and gives each what it needs.
//!
//! [`Service::start`] returns when the client ports are open and the replica has recovered its store. [`Service::stop`] first takes the broker
//! out of the name servers, so that clients leave before the ports close. The replica has a runtime of its own. Everything here runs on the
//! caller's.

mod addresses;
pub(crate) mod bootstrap;
pub mod exit;
mod hooks;
mod machine_size;
mod options;
mod peer_port;
mod removal;
mod set_list;
pub mod shared;
mod start;
mod tiered;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use raftmq_broker_console::sets::OwnSet;
use raftmq_broker_core::access;
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::forward::siblings::Entered;
use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::write::drain;
use raftmq_raft::RaftError;
use raftmq_remoting::channel::Channel;
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::server::Server;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::JoinHandle;

use crate::grpc::GrpcDoor;
use crate::listener::external_ports::LocalReplica;
use crate::remoting::Door;
use crate::services::Services;
pub(crate) use addresses::is_here;
pub use bootstrap::default_name;
pub use bootstrap::founding::Founding;
pub use bootstrap::prospect::prospect;
pub use bootstrap::set_inquiry::Absence;
use hooks::FromPeers;
pub use options::client as remoting_client;
pub use shared::Shared;

/// Time for the last answers before the ports close.
const LAST_ANSWERS: Duration = Duration::from_millis(300);

/// Time for leaving the name servers, and for gRPC clients to leave.
const LEAVE: Duration = Duration::from_secs(2);

/// What a replica does when the end of its log may be missing, after a power cut or damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostLogEnd {
    /// It takes no part in elections until it has all acknowledged messages from the other replicas.
    Wait,
    /// It goes on with what it has, because an operator said so. Acknowledged messages may be lost.
    Accept,
}

/// A running broker.
pub struct Service {
    door: Arc<Door>,
    servers: Vec<Server>,
    /// For metrics and health checks.
    http_addr: Option<SocketAddr>,
    console_addr: Option<SocketAddr>,
    /// Tells the gRPC server to close; the task ends when it has.
    grpc: (watch::Sender<bool>, JoinHandle<()>),
    tasks: Vec<JoinHandle<()>>,
    registrations: JoinHandle<()>,
    stop: watch::Sender<bool>,
    /// Why a broker that may found its set does not do so yet. `None`: it founds none by itself.
    founding_waits: Option<watch::Receiver<String>>,
    /// For name servers and other sets.
    client: RemotingClient,
    /// The other sets of this process pass requests to these doors.
    entered: (Entered<Door>, Entered<GrpcDoor>, Entered<LocalReplica>),
    _at_external_ports: Arc<LocalReplica>,
    /// The port for metrics and health checks shows these.
    _shown: (Arc<Services>, Entered<Services>),
    /// The console of the process shows this.
    _in_console: (Arc<OwnSet>, Entered<OwnSet>),
    /// This set listens at `grpcServerPort`, and no other set of the process.
    _grpc_place: Option<OwnedSemaphorePermit>,
    /// The ports of the process stay open as long as one of its sets runs.
    shared: Shared,
    _from_peers: Arc<FromPeers>,
}

impl Service {
    /// This broker's replica of its set.
    pub fn set(&self) -> &Arc<BrokerSet> {
        &self.door.set
    }

    /// What serves clients of the remoting protocol.
    pub fn door(&self) -> &Arc<Door> {
        &self.door
    }

    /// The address of listenPort.
    pub fn addr(&self) -> SocketAddr {
        self.servers[0].local_addr()
    }

    /// The address of the second client port.
    pub fn second_addr(&self) -> SocketAddr {
        self.servers[1].local_addr()
    }

    /// The address of metrics and health checks, if they are served.
    pub fn http_addr(&self) -> Option<SocketAddr> {
        self.http_addr
    }

    /// The address of the console, if there is one.
    pub fn console_addr(&self) -> Option<SocketAddr> {
        self.console_addr
    }

    /// The line RocketMQ prints when a broker has started.
    pub fn boot_line(&self) -> String {
        let config = self.set().config();
        let mut line = format!(
            "The broker[{}, {}] boot success. serializeType=JSON",
            config.name,
            self.set().client_addr
        );
        let name_servers = self.set().name_servers();
        if !name_servers.is_empty() {
            line.push_str(" and name server is ");
            line.push_str(&name_servers.join(";"));
        }
        line
    }

    /// Why `--bootstrap` has no effect on this directory. None: it is a set of one replica.
    pub async fn is_no_set_of_one(&self) -> Option<String> {
        /// Time until a replica that belongs to a set knows its members.
        const KNOWN: Duration = Duration::from_secs(2);
        let end = tokio::time::Instant::now() + KNOWN;
        while self.set().replica.role().members.is_empty() && tokio::time::Instant::now() < end {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let role = self.set().replica.role();
        let config = self.set().config();
        let names: Vec<&str> = role.members.iter().map(|m| m.name.as_str()).collect();
        (names.len() > 1).then(|| {
            format!(
                "{} belongs to the set {} of {}, and a set is created in an empty directory only",
                config.store_dir,
                config.group(),
                names.join(", ")
            )
        })
    }

    /// Resolves when the replica has failed. The process must end then.
    pub async fn failed(&self) -> RaftError {
        self.set().replica.stopped().await
    }

    /// Resolves when an operator has promoted this slave. It is the master after a stop and a start.
    pub async fn promoted(&self) {
        self.set().promoted.notified().await;
        tokio::time::sleep(LAST_ANSWERS).await;
    }

    /// Hands leadership over, and forwards requests until clients know the new master. Call [`Service::stop`] afterwards. May be cancelled.
    pub fn drain(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let is_client =
                |channel: &Channel| self.door.is_client(channel) && !self.door.is_external(channel);
            let has_clients = || {
                let mut servers = self.servers.iter();
                servers.any(|server| server.channels().iter().any(is_client))
            };
            access::audit::store(&self.door.access).await;
            drain::run(self.set(), has_clients).await;
        })
    }

    /// Leaves the name servers, closes the ports and the store.
    ///
    /// # Errors
    /// The store could not be closed cleanly.
    pub fn stop(self) -> BoxFuture<'static, Result<(), BrokerError>> {
        Box::pin(async move {
            let set = self.set().clone();
            self.door.clients.expect_cuts();
            drop(self.entered);
            self.stop.send_replace(true);
            if tokio::time::timeout(LEAVE, self.registrations)
                .await
                .is_err()
            {
                tracing::warn!(
                    "a name server does not answer: the broker stops without unregistering there"
                );
            }
            if set.draining.load(Ordering::Relaxed) {
                let open = self.servers.iter().flat_map(Server::channels);
                let newest = open.map(|channel| channel.id()).max().unwrap_or(0);
                self.door.close_up_to(newest);
                tokio::time::sleep(LAST_ANSWERS).await;
            }
            if !self.shared.external_ports.has_replicas() {
                self.shared.external_ports.end_relayed(LAST_ANSWERS).await;
            }
            for server in self.servers {
                server.shutdown().await;
            }
            // The ports are closed now, so clients that are told to leave connect to another replica.
            let (close, mut closed) = self.grpc;
            close.send_replace(true);
            if tokio::time::timeout(LEAVE, &mut closed).await.is_err() {
                closed.abort();
            }
            set.replica.finish_writes().await;
            set.tiered.finish_backup().await;
            for task in self.tasks {
                task.abort();
            }
            self.client.close();
            self.door.close();
            set.replica.announce_stop().await;
            set.replica.shutdown().await?;
            Ok(())
        })
    }
}
