//! Connections to processes that run other broker sets. They prove the secret of the cluster, if it has one. Name servers
//! help to find the addresses, and are not trusted.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_broker_core::forward::routes::Routes;
use raftmq_proto::rocketmq::HeartbeatRequest;
use raftmq_raft::PeerSecret;
use tokio::time::timeout;
use tonic::Request;
use tonic::transport::Channel;

use super::call::forward;
use super::forward::connect;

/// Connections at most.
const MAX_CONNECTIONS: usize = 256;
/// How long a new connection may take to show that the set runs there.
const ANSWER: Duration = Duration::from_secs(2);

/// See the module's text.
pub struct OtherProcesses {
    /// None: connections go to client ports.
    peer_secret: Option<PeerSecret>,
    /// By address and set.
    connections: Mutex<HashMap<(String, String), Channel>>,
}

impl OtherProcesses {
    pub fn new(peer_secret: Option<PeerSecret>) -> Self {
        Self {
            peer_secret,
            connections: Mutex::default(),
        }
    }

    /// The peer addresses of a set. There are none without a secret.
    pub async fn having(&self, set: &str, routes: &Routes) -> Vec<String> {
        match self.peer_secret {
            Some(_) => routes.peers_of(set).await,
            None => Vec::new(),
        }
    }

    /// The connection to a replica of a set. None: it cannot be reached, or does not know the secret.
    pub async fn channel(&self, addr: &str, set: &str) -> Option<Channel> {
        let key = (addr.to_owned(), set.to_owned());
        if let Some(channel) = self.connections.lock().get(&key) {
            return Some(channel.clone());
        }
        let channel = connect(self.peer_secret.clone(), addr, set).await?;
        // A process that does not run the set closes the connection. Any answer to this shows that it does.
        let nothing = forward(channel.clone(), Request::new(HeartbeatRequest::default()));
        timeout(ANSWER, nothing).await.ok()?.ok()?;
        let mut connections = self.connections.lock();
        if connections.len() >= MAX_CONNECTIONS {
            connections.clear();
        }
        connections.insert(key, channel.clone());
        Some(channel)
    }

    /// Closes the connections for a set. One has failed, and the set may not run there any more.
    pub fn forget(&self, set: &str) {
        self.connections.lock().retain(|(_, other), _| other != set);
    }
}
