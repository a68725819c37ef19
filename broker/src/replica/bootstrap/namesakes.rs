//! Before a set is founded: asks the name servers whether brokers of its name are registered, or were.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_broker_core::set::registration::find_set::{self, BrokerClients};
use raftmq_broker_core::set::registration::queries;
use raftmq_broker_core::set::{BrokerSet, blocking};

use crate::replica::options;

/// Peer addresses that are returned at most.
const MAX_PEERS: usize = 64;
/// The longest wait for a name server.
const RESPONSE: Duration = Duration::from_secs(2);

/// Finds a name server that remembers this set in this cluster. A set of RocketMQ, whose name a new set may take, has no cluster there.
pub async fn remembered_at(set: Arc<BrokerSet>) -> Option<String> {
    let (config, addrs) = (Arc::clone(&set.config()), set.name_servers());
    let (name, cluster) = (config.name.clone(), config.cluster.clone());
    let client = blocking(move || options::client(&config, true).ok()).await??;
    let lists = join_all(
        addrs
            .iter()
            .map(|addr| queries::remembered_sets(&client, addr, RESPONSE)),
    )
    .await;
    client.close();
    let mut responses = addrs.into_iter().zip(lists);
    responses.find_map(|(addr, sets)| (*sets?.get(&name)? == cluster).then_some(addr))
}

/// The peer addresses of the sets to which those brokers belong. None: no client can be made.
pub async fn registered_peers(set: Arc<BrokerSet>) -> Option<Vec<String>> {
    let config = Arc::clone(&set.config());
    let name = config.name.clone();
    // New clients, because the set's own ones pause after a failed connection, and the name servers may have just started.
    let clients = blocking(move || {
        let unsigned = options::client(&config, false).ok()?;
        let signed = options::client(&config, true).ok()?;
        Some((signed, BrokerClients::new(&config, unsigned)))
    });
    let (client, broker_clients) = clients.await??;
    let brokers = find_set::brokers(&set, &name, &client).await;
    let peers = join_all(brokers.iter().map(|addr| broker_clients.peers_behind(addr))).await;
    client.close();
    broker_clients.close();
    let peers: BTreeSet<String> = peers.into_iter().flatten().collect();
    Some(peers.into_iter().take(MAX_PEERS).collect())
}
