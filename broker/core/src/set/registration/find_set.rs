//! How an empty replica without a peer list finds its set. The name servers know the brokers of that name, and each broker
//! knows the peer addresses of its set.
//!
//! Brokers are asked without a signature, because a name server lists any program that registers as a broker. A RaftMQ
//! broker that requires a signature answers only that it is one. Then its default peer port is tried.
//!
//! Any other broker is asked for nothing more. It may be one of Apache RocketMQ. That one has its slaves' port next to its
//! clients' port, reads any bytes there as a slave's report, and could then acknowledge messages that no slave has.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::json;
use raftmq_remoting::settings_text::host_and_port;
use raftmq_remoting::tls::ClientTls;

use super::queries;
use crate::config::{Config, PeerAuth};
use crate::set::BrokerSet;

/// Pause between two rounds.
const ROUND: Duration = Duration::from_secs(1);
/// Longest wait for an answer.
const ANSWER: Duration = Duration::from_secs(2);
/// Brokers asked in a round at most.
const MAX_BROKERS: usize = 32;
/// A field of the answer that refuses a RAFT_STATUS, with the broker's peer port. Only RaftMQ brokers send it.
pub const OF_RAFTMQ: &str = "raftmq";
/// Another field of that answer, with the host of the peer address. It is sent only with `brokerIP2`.
pub const PEER_HOST: &str = "raftmqPeerHost";

/// Searches for the set until this replica belongs to it. `client` is for name servers. `unsigned` is for brokers, and is
/// closed after the search.
pub async fn run(set: Arc<BrokerSet>, client: RemotingClient, unsigned: RemotingClient) {
    if set.replica.role().me.node_id != 0 {
        return;
    }
    let ways = BrokerClients::new(&set.config(), unsigned);
    let needs_slaves = joins_only_slaves(&set);
    while set.replica.role().me.node_id == 0 {
        let mut peers = BTreeSet::new();
        let name = set.config().name.clone();
        for addr in brokers(&set, &name, &client).await {
            peers.extend(ways.peers_if(&addr, needs_slaves).await);
        }
        if !peers.is_empty() {
            set.replica.suggest_peers(peers.into_iter().collect());
        }
        tokio::time::sleep(ROUND).await;
    }
    // A broker that stops would take these connections for clients, and wait for its whole `drainTimeout`.
    ways.close();
}

/// Whether this empty replica may join only a set with slaves, as their former master. Without a secret it has its peer port
/// open for slaves of its own, and no other replica may do without one.
pub fn joins_only_slaves(set: &BrokerSet) -> bool {
    let config = set.config();
    config.slave_id().is_none()
        && !config.controller_mode
        && config.peer_auth == PeerAuth::Auto
        && config.peer_port_is_open(&set.replica.peer_addr())
}

/// Clients for brokers' client ports: with TLS and without. Other brokers may speak only the one that this broker does not use.
pub struct BrokerClients(Vec<RemotingClient>);

impl BrokerClients {
    /// `usual` is tried first.
    pub fn new(config: &Config, usual: RemotingClient) -> Self {
        let options = ClientOptions::default();
        let path = |text| Some(Path::new(text)).filter(|path| !path.as_os_str().is_empty());
        let own = path(&config.tls_client_certificate).zip(path(&config.tls_client_key));
        let other = match config.tls_client {
            true => Some(RemotingClient::new(options, None)),
            // The request holds no secret, so any certificate is accepted.
            false => ClientTls::new(None, own)
                .ok()
                .map(|tls| RemotingClient::through(options, None, tls.connector())),
        };
        Self([usual].into_iter().chain(other).collect())
    }

    pub fn close(&self) {
        self.0.iter().for_each(RemotingClient::close);
    }

    /// Peer addresses of the set to which the broker at a client address belongs. Empty: it is no RaftMQ broker.
    pub async fn peers_behind(&self, addr: &str) -> Vec<String> {
        self.peers_if(addr, false).await
    }

    /// With `needs_slaves`, a set without slaves has no addresses.
    async fn peers_if(&self, addr: &str, needs_slaves: bool) -> Vec<String> {
        for client in &self.0 {
            let request = RemotingCommand::request(request::RAFT_STATUS);
            let Ok(answer) = client.invoke(addr, request, ANSWER).await else {
                continue;
            };
            return match answer.code {
                response::SUCCESS => {
                    let status = json::from_slice::<RaftStatus>(&answer.body.to_bytes());
                    let replicas = status.map(|status| status.replicas).unwrap_or_default();
                    if needs_slaves && !replicas.iter().any(|r| r.slave) {
                        return Vec::new();
                    }
                    replicas.into_iter().map(|r| r.peer_addr).collect()
                }
                response::NO_PERMISSION if answer.ext.contains(OF_RAFTMQ) && !needs_slaves => {
                    let own_host = host_and_port(addr).map(|(host, _)| host);
                    let host = answer.ext.get(PEER_HOST).or(own_host);
                    let port = answer
                        .ext
                        .get(OF_RAFTMQ)
                        .and_then(|port| port.parse::<u16>().ok());
                    Vec::from_iter(host.zip(port).map(|(host, port)| format!("{host}:{port}")))
                }
                _ => Vec::new(),
            };
        }
        Vec::new()
    }
}

/// The port at which the other replicas reach this one.
pub fn own_peer_port(set: &BrokerSet) -> String {
    let port = host_and_port(&set.replica.peer_addr()).map_or(0, |(_, port)| port);
    port.to_string()
}

/// The value of [`PEER_HOST`].
pub fn own_peer_host(set: &BrokerSet) -> Option<String> {
    let addr = set.replica.peer_addr();
    let (host, _) = host_and_port(&addr).filter(|_| !set.config().ip2.is_empty())?;
    Some(host.to_owned())
}

/// Client addresses of the other brokers of a name, as this broker's name servers know them.
pub async fn brokers(set: &BrokerSet, name: &str, client: &RemotingClient) -> Vec<String> {
    let own = &set.client_addr;
    let name_servers = set.name_servers();
    let asked = name_servers.iter();
    let found = join_all(asked.map(|addr| brokers_at(set, name, client, addr))).await;
    let found: BTreeSet<String> = found.into_iter().flatten().collect();
    found
        .into_iter()
        .filter(|addr| addr != own)
        .take(MAX_BROKERS)
        .collect()
}

/// Client addresses of the brokers of a name, as one name server knows them. Empty if it does not respond.
pub async fn brokers_at(
    set: &BrokerSet,
    name: &str,
    client: &RemotingClient,
    name_server: &str,
) -> Vec<String> {
    let cluster = set.config().cluster.clone();
    let response = queries::member_group(client, name_server, (&cluster, name), ANSWER).await;
    let members = response.and_then(|response| queries::members(&response));
    members.unwrap_or_default().into_values().collect()
}
