//! `protectedMode` at a broker: when it applies, and which machines belong to the cluster. The rule for addresses is in
//! [`raftmq_server::protected_mode`].

use std::future::ready;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::tls::{ClientCertificates, TlsMode};
pub use raftmq_server::protected_mode::refusal;
use raftmq_server::protected_mode::{AcceptedAddresses, is_private};

use super::Access;
use crate::config::Config;
use crate::set::BrokerSet;
use crate::set::registration::queries;

/// Longest wait for a name server.
const RESPONSE: Duration = Duration::from_secs(1);

/// Whether a set with these settings serves clients that it cannot identify.
fn lacks_users(config: &Config) -> bool {
    let needs_certificate =
        config.tls_clients == ClientCertificates::Require && config.tls_mode == TlsMode::Enforcing;
    !config.authentication && !needs_certificate
}

/// A warning for a broker without users whose own address `ip` is public.
pub fn warning(config: &Config, ip: IpAddr) -> Option<String> {
    let is_local = config.bind_ip().is_some_and(|bind| bind.is_loopback());
    let effect = match config.protected_mode {
        true => {
            "it refuses clients from public addresses outside its networks and its cluster: give it users with --security-dir, \
             or accept everybody with protectedMode=false"
        }
        false => {
            "with protectedMode=false anyone who reaches it can read and delete everything: give it users with --security-dir"
        }
    };
    (lacks_users(config) && !is_private(ip) && !is_local)
        .then(|| format!("this broker has the public address {ip} and no users, so {effect}"))
}

/// The machines that a broker's settings name, each as `host:port`.
pub fn configured_machines(config: &Config) -> Vec<String> {
    let peers = config.peers().unwrap_or_default().into_iter();
    Vec::from_iter(peers.map(|peer| peer.addr).chain(config.name_servers()))
}

/// The members and name servers of a set, each as `host:port`.
pub fn machines_of(set: &BrokerSet) -> Vec<String> {
    let role = set.replica.role();
    let mut machines = configured_machines(&set.config());
    for member in &role.members {
        machines.extend([member.client_addr.clone(), member.peer_addr.clone()]);
    }
    machines.extend(role.witness.as_ref().map(|witness| witness.addr.clone()));
    machines.extend(set.name_servers());
    machines
}

/// Also accepts the brokers that are registered at the name servers. They include the members of sets on other machines.
pub fn accept_registered(
    accepted: &AcceptedAddresses,
    client: RemotingClient,
    name_servers: impl Fn() -> Vec<String> + Send + Sync + 'static,
) {
    accepted.add_machines(move || {
        let (client, name_servers) = (client.clone(), name_servers());
        async move {
            let infos = queries::cluster_infos(&client, &name_servers, RESPONSE).await;
            let sets = infos.into_iter().flat_map(|info| info.broker_addr_table);
            Vec::from_iter(sets.flat_map(|(_, set)| set.broker_addrs.into_values()))
        }
    });
}

impl Access {
    /// Accepts the machines of the cluster from now on. `client` queries the name servers.
    pub fn accept_cluster(&self, client: RemotingClient) {
        // A search must not keep the store of a stopped set open.
        let set = Arc::downgrade(&self.set);
        let of_set = move |list: fn(&BrokerSet) -> Vec<String>| {
            set.upgrade().map_or_else(Vec::new, |set| list(&set))
        };
        let name_servers = of_set.clone();
        self.accepted
            .add_machines(move || ready(of_set(machines_of)));
        accept_registered(&self.accepted, client, move || {
            name_servers(BrokerSet::name_servers)
        });
        // The first requests that other members forward must not wait for DNS.
        if !is_private(self.set.store_host.ip()) && self.is_protected() {
            self.accepted.start();
        }
    }

    /// A connection can reach every set of the process, so one set without users decides for all.
    fn is_protected(&self) -> bool {
        let siblings = self.set.siblings();
        let mut configs = siblings.iter().chain([&self.set]).map(|set| set.config());
        configs.any(|config| config.protected_mode && !config.authentication)
    }

    /// Whether a client that has shown no required certificate is refused because of its address.
    pub async fn refuses_address(&self, ip: IpAddr) -> bool {
        !self.accepted.has(ip) && self.is_protected() && !self.accepted.find(ip).await
    }
}
