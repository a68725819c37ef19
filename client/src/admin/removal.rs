//! Sets that are not registered: those that an operator has removed, and those that are wholly down.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use raftmq_remoting::body::{Backlog, KVTable, RemovalState, RemovedSet};
use raftmq_remoting::{RemotingCommand, json, request_code};

use super::name_servers::remembered_request;
use super::transport::{BrokerSet, Responses, Transport, send_each};
use super::{Admin, body_of};
use crate::error::ClientError;

/// After the first response, the other name servers get this time. One that hangs must not delay every command.
const FURTHER_NAME_SERVERS: Duration = Duration::from_millis(200);

fn state_request() -> RemotingCommand {
    let cmd = RemotingCommand::request(request_code::ADMIN_QUESTION);
    cmd.with_ext("question", "removal")
        .with_body(b"{}".to_vec())
}

/// The records of removed sets by name, from those of `sets` that respond.
pub async fn removed_sets(
    transport: &dyn Transport,
    sets: &[BrokerSet],
) -> BTreeMap<String, RemovedSet> {
    let requests = Vec::from_iter(sets.iter().map(|set| (set, state_request())));
    let responses = send_each(transport, requests).await.accepted;
    let states = responses.iter().flat_map(|one| one.body::<RemovalState>());
    let records = states.flat_map(|state| state.removed);
    records
        .map(|record| (record.name.clone(), record))
        .collect()
}

/// Stores the record of a removed set in other sets. Their processes then stop their replicas of it.
pub async fn record(
    transport: &dyn Transport,
    sets: &[BrokerSet],
    removed: &RemovedSet,
) -> Responses {
    let cmd = RemotingCommand::request(request_code::RECORD_REMOVED_SET)
        .with_body(json::to_bytes(removed));
    send_each(
        transport,
        Vec::from_iter(sets.iter().map(|set| (set, cmd.clone()))),
    )
    .await
}

/// The sets of a cluster, or of all, that a name server remembers and that are neither `registered` nor removed. Each name comes
/// with its cluster. Name servers remember sets of several members, and those with ordered topics.
pub async fn missing_sets(
    transport: &dyn Transport,
    cluster: Option<&str>,
    registered: &[BrokerSet],
) -> BTreeMap<String, String> {
    let mut calls = FuturesUnordered::new();
    for (_, call) in transport.to_name_servers(&remembered_request()) {
        calls.push(call);
    }
    let (mut missing, mut patience) = (BTreeMap::new(), Duration::MAX);
    while let Ok(Some(result)) = tokio::time::timeout(patience, calls.next()).await {
        match result.and_then(|(addr, response)| body_of::<KVTable>(&addr, &response)) {
            Ok(remembered) => missing.extend(
                remembered
                    .table
                    .into_iter()
                    .filter(|(_, of)| cluster.is_none_or(|wanted| wanted == of)),
            ),
            Err(error) if error.code().is_none() => continue,
            Err(_) => {}
        }
        patience = FURTHER_NAME_SERVERS;
    }
    missing.retain(|name, _| registered.iter().all(|set| set.name != *name));
    // A name server that was down during a removal still remembers that set.
    if !missing.is_empty() {
        let removed = removed_sets(transport, registered).await;
        missing.retain(|name, _| !removed.contains_key(name));
    }
    missing
}

impl Admin {
    /// Asks one replica where its data is, and which sets were removed.
    pub async fn removal_state_at(&self, addr: &str) -> Result<RemovalState, ClientError> {
        self.fetch(addr, state_request()).await
    }

    /// Asks a set's leader for the messages that still need the set. `groups` has the consumer groups of other sets, by topic.
    pub async fn backlog_at(
        &self,
        addr: &str,
        groups: &BTreeMap<String, BTreeSet<String>>,
    ) -> Result<Vec<Backlog>, ClientError> {
        self.question_at(addr, "backlog", &BTreeMap::from([("groups", groups)]))
            .await
    }

    /// Stops one replica of a removed set permanently. Its port closes a moment later.
    pub async fn stop_removed_at(
        &self,
        addr: &str,
        removed: &RemovedSet,
    ) -> Result<(), ClientError> {
        let cmd = RemotingCommand::request(request_code::STOP_REMOVED_SET);
        self.call(addr, cmd.with_body(json::to_bytes(removed)))
            .await
            .map(drop)
    }
}
