//! A new set reads the users of the sets in other processes, because its settings may name a user who was deleted there.
//!
//! Anybody may have registered a broker, so the query goes only to peer ports that prove the replicas' secret.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use raftmq_raft::PeerSecret;
use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use tokio::time::{sleep, timeout};

use super::hop;
use super::peer_connector::peer_connector;
use super::routes::Routes;
use crate::access::leader_users::StoredUsers;
use crate::set::BrokerSet;
use crate::set::registration::queries;

/// The set has no users meanwhile. Other sets may never respond, for example those of RocketMQ.
const MAX_WAIT: Duration = Duration::from_secs(10);
const RESPONSE: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const MAX_SETS: usize = 32;

/// The users of the first other set of the cluster that reports any. `client` queries the name servers.
pub async fn query(
    set: Arc<BrokerSet>,
    routes: Arc<Routes>,
    client: RemotingClient,
) -> Option<StoredUsers> {
    let secret = set.replica.peer_secret().filter(PeerSecret::is_required)?;
    if !set.config().has_name_servers() {
        return None;
    }
    let search = async {
        loop {
            if let Some(others) = other_sets(&set, &client).await {
                let queries = others.iter().map(|name| of_set(name, &routes, &secret));
                let (mut responses, mut is_complete) = (FuturesUnordered::from_iter(queries), true);
                while let Some(response) = responses.next().await {
                    match response {
                        Some(users) if !users.is_empty() => return Some(users),
                        response => is_complete &= response.is_some(),
                    }
                }
                if is_complete {
                    return None;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    };
    timeout(MAX_WAIT, search).await.unwrap_or_else(|_| {
        tracing::info!(
            "no other set has reported its users, so the first users are those of the settings"
        );
        None
    })
}

/// None: no name server has responded.
async fn other_sets(set: &BrokerSet, client: &RemotingClient) -> Option<BTreeSet<String>> {
    let infos = queries::cluster_infos(client, &set.name_servers(), RESPONSE).await;
    let config = set.config();
    let all = infos
        .iter()
        .flat_map(|info| info.broker_addr_table.values());
    let others = all.filter(|one| one.cluster == config.cluster && one.broker_name != config.name);
    let names = BTreeSet::from_iter(others.map(|one| &one.broker_name));
    (!infos.is_empty()).then(|| names.into_iter().take(MAX_SETS).cloned().collect())
}

/// The most recent users that the replicas of a set report.
async fn of_set(name: &str, routes: &Routes, secret: &PeerSecret) -> Option<StoredUsers> {
    let peers = routes.peers_of(name).await;
    let connector = peer_connector(secret.clone(), name);
    let client = RemotingClient::through(ClientOptions::default(), None, connector);
    let query = RemotingCommand::request(request::QUERY_STORED_USERS).with_ext(hop::COUNT, "1");
    let queries = peers
        .iter()
        .map(|addr| client.invoke(addr, query.clone(), RESPONSE));
    let replies = join_all(queries).await;
    client.close();
    let replies = replies.into_iter().flatten();
    let replies = replies.filter(|reply| reply.code == response::SUCCESS);
    let all = replies.filter_map(|reply| serde_json::from_slice(&reply.body.to_bytes()).ok());
    all.max_by_key(|users: &StoredUsers| users.position)
}
