//! The peer ports of a process, and the sets behind them. There is one listener for each address. It opens with the first
//! set that has this address, and closes when the last one has left.
//!
//! Every listener serves every set with the same secret: a caller names the set that it means. A tool may name none.
//! It then means the first set that has this address.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use raftmq_proto::raft as pb;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::Status;

use crate::environment::peer_secret::{CommentUse, PeerSecret};
use crate::error::RaftError;
use crate::log::applied::Observer;
use crate::service::peer_server::PeerService;
use crate::wire::in_ascii;

/// See the module's text.
#[derive(Default)]
pub struct Ports(Mutex<PortTable>);

#[derive(Default)]
struct PortTable {
    /// In the order in which they came.
    sets: Vec<Arc<PortSet>>,
    listeners: Vec<(Port, Listener)>,
}

/// A set behind the peer ports.
pub struct PortSet {
    /// Name of the set.
    pub name: String,
    /// Where it wants to be reached.
    pub addr: SocketAddr,
    /// What its callers have to know.
    pub peer_secret: Option<PeerSecret>,
    /// Answers its other replicas.
    pub peers: PeerService,
    /// Gets the connections with requests of clients, and lists the sets of the process.
    pub observer: Arc<dyn Observer>,
}

/// The task behind an open address.
pub struct Listener {
    /// Tells it to end.
    pub close: watch::Sender<bool>,
    /// Ends when the address is free again.
    pub accepting: JoinHandle<()>,
}

/// An open address, as its connections see it.
#[derive(Clone)]
pub struct Port {
    ports: Arc<Ports>,
    /// The address.
    pub addr: SocketAddr,
    /// What callers have to know.
    pub peer_secret: Option<PeerSecret>,
}

/// Whether callers that one accepts are accepted by the other one, too.
fn same_secret(a: Option<&PeerSecret>, b: Option<&PeerSecret>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => a.is_same(b),
        (None, None) => true,
        _ => false,
    }
}

impl Ports {
    /// Serves a set. `open` opens its address if that is not open.
    ///
    /// # Errors
    /// Another program uses the address, or a set with another secret does.
    pub fn enter(
        self: &Arc<Self>,
        set: PortSet,
        open: impl FnOnce(Port) -> io::Result<Listener>,
    ) -> Result<Entered, RaftError> {
        let mut state = self.0.lock();
        let mut listeners = state.listeners.iter();
        match listeners.find(|(port, _)| port.addr == set.addr) {
            Some((port, _)) if same_secret(port.peer_secret.as_ref(), set.peer_secret.as_ref()) => {
            }
            Some(_) => {
                return Err(RaftError::Config(format!(
                    "{} cannot use the peer port {}: another set of this process uses it with another secret \
                     (peerSecretFile, peerSecretRequired)",
                    set.name, set.addr
                )));
            }
            None => {
                let port = Port {
                    ports: self.clone(),
                    addr: set.addr,
                    peer_secret: set.peer_secret.clone(),
                };
                let opened = open(port.clone()).map_err(|source| RaftError::Listen {
                    addr: set.addr.to_string(),
                    source,
                })?;
                state.listeners.push((port, opened));
            }
        }
        let set = Arc::new(set);
        state.sets.push(set.clone());
        let ports = self.clone();
        Ok(Entered { ports, set })
    }
}

/// A set that is served. It leaves when this is dropped.
pub struct Entered {
    ports: Arc<Ports>,
    set: Arc<PortSet>,
}

impl Entered {
    /// The broker of the set.
    pub fn observer(&self) -> &dyn Observer {
        self.set.observer.as_ref()
    }

    /// Leaves, and waits until the address is free if no other set uses it.
    pub async fn leave(&self) {
        if let Some(listener) = self.take_out() {
            let _ = listener.accepting.await;
        }
    }

    /// Takes the set out, and closes its address if it was the last one there.
    fn take_out(&self) -> Option<Listener> {
        let mut state = self.ports.0.lock();
        state.sets.retain(|set| !Arc::ptr_eq(set, &self.set));
        if state.sets.iter().any(|set| set.addr == self.set.addr) {
            return None;
        }
        let mut listeners = state.listeners.iter();
        let unused = listeners.position(|(port, _)| port.addr == self.set.addr)?;
        let (_, listener) = state.listeners.remove(unused);
        listener.close.send_replace(true);
        Some(listener)
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        self.take_out();
    }
}

impl Port {
    /// The secret for a new connection. A caller names its set only after the handshake, so the port accepts a comment as long as
    /// one of its sets does.
    pub fn secret(&self) -> Option<PeerSecret> {
        let own = self.peer_secret.as_ref()?;
        let state = self.ports.0.lock();
        let secrets = state.sets.iter().filter_map(|set| set.peer_secret.as_ref());
        let leniency = |secret: &&PeerSecret| {
            Some(secret.comment_use()).filter(|stage| *stage != CommentUse::Ended)
        };
        let most = secrets
            .filter(|secret| secret.is_same(own))
            .max_by_key(leniency);
        Some(most.unwrap_or(own).clone())
    }

    /// The sets of the process, with the members of those that callers of this port may reach.
    pub fn list_sets(&self, ask_name_servers: bool) -> BoxFuture<'static, pb::SetList> {
        let mut sets = self.ports.0.lock().sets.clone();
        sets.retain(|set| same_secret(set.peer_secret.as_ref(), self.peer_secret.as_ref()));
        let of_set = |set: &Arc<PortSet>| set.peers.membership(set.observer.broker_name()?);
        let memberships = sets.iter().filter_map(of_set).collect();
        let first = self.find(None).ok();
        let list = first.and_then(|set| set.observer.list_sets(ask_name_servers));
        Box::pin(async move {
            let list = OptionFuture::from(list).await.unwrap_or_default();
            pb::SetList {
                memberships,
                ..list
            }
        })
    }

    /// Any set with this address, for calls that the process answers. Its store may not be open yet.
    ///
    /// # Errors
    /// The last one has left.
    pub fn any(&self) -> Result<Arc<PortSet>, Status> {
        let state = self.ports.0.lock();
        let found = state.sets.iter().find(|set| set.addr == self.addr);
        let closes = || Status::unavailable("this port closes");
        found.cloned().ok_or_else(closes)
    }

    /// The set that a caller means. `name` is as in metadata; `None` for a caller that names none.
    ///
    /// # Errors
    /// This process does not have it.
    pub fn find(&self, name: Option<&str>) -> Result<Arc<PortSet>, Status> {
        let state = self.ports.0.lock();
        let here = |set: &&Arc<PortSet>| set.addr == self.addr;
        let mut open = state.sets.iter().filter(|set| !set.peers.is_opening());
        let found = match name {
            None => open.find(here),
            Some(name) => {
                let meant = |set: &&Arc<PortSet>| {
                    let knows = same_secret(set.peer_secret.as_ref(), self.peer_secret.as_ref());
                    knows && in_ascii(&set.name) == name
                };
                let mut all = open.filter(meant);
                // Tests have several replicas of one set in a process.
                all.clone().find(here).or_else(|| all.next())
            }
        };
        let missing = || Status::unavailable("no replica of this broker set runs here");
        found.cloned().ok_or_else(missing)
    }
}
