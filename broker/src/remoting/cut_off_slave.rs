//! Behind `externalAddress`, a slave that is cut off from a running master disconnects its clients. They would get no new
//! message from it, and only the end of their connection moves them to the master.
//!
//! The slave cannot tell such a master from a dead one, whose consumers it must serve. A registration is no proof either, because
//! it outlives a silent machine by two minutes. So the master sends heartbeats to the name servers, and the slave asks whether one
//! has arrived since it lost the master.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use raftmq_broker_core::set::registration::queries;
use raftmq_broker_core::set::{BrokerSet, settings};
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{BrokerHeartbeatRequestHeader, extra};

use super::{Door, external};

/// Time between two heartbeats of the master, and between two requests of the slave.
const PERIOD: Duration = Duration::from_millis(500);
/// The longest wait for a name server.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A master that has been silent for so long does not count as running.
const MAX_SILENCE: Duration = Duration::from_secs(3);

/// Does the part of the master or of the slave while the set has an external port; for the life of the set.
pub(crate) async fn run(door: Arc<Door>, client: RemotingClient) {
    let (set, mut port) = (&door.set, door.set.external.changes());
    let mut alone_since = None;
    while port.wait_for(Option::is_some).await.is_ok() {
        if set.replica.is_serving() && set.replica.role().is_pair_master() {
            send_heartbeats(set, &client).await;
        }
        if set.replica.is_slave_without_master() {
            let alone_for = alone_since.get_or_insert_with(Instant::now).elapsed();
            if is_master_running(set, &client, alone_for).await {
                external::disconnect_all(&door, "this slave is cut off from its master");
            }
        } else {
            alone_since = None;
        }
        tokio::time::sleep(PERIOD).await;
    }
}

async fn send_heartbeats(set: &BrokerSet, client: &RemotingClient) {
    let header = BrokerHeartbeatRequestHeader {
        cluster_name: set.config().cluster.clone(),
        broker_name: set.config().name.clone(),
        broker_addr: settings::registered_addr(set),
        ..Default::default()
    };
    let heartbeat = RemotingCommand::request_with(request::BROKER_HEARTBEAT, &header);
    let name_servers = set.name_servers();
    let send = |addr| client.invoke(addr, heartbeat.clone(), TIMEOUT);
    join_all(name_servers.iter().map(String::as_str).map(send)).await;
}

async fn is_master_running(set: &BrokerSet, client: &RemotingClient, alone_for: Duration) -> bool {
    let config = Arc::clone(&set.config());
    let name = (&*config.cluster, &*config.name);
    let (name_servers, mut responses) = (set.name_servers(), FuturesUnordered::new());
    for addr in &name_servers {
        responses.push(queries::member_group(client, addr, name, TIMEOUT));
    }
    while let Some(response) = responses.next().await {
        if response.is_some_and(|response| has_heard_master(&response, alone_for)) {
            return true;
        }
    }
    false
}

/// RocketMQ's name servers do not say when they have heard the master.
fn has_heard_master(response: &RemotingCommand, alone_for: Duration) -> bool {
    let silent_ms = response.ext.get(extra::MASTER_SILENT_MS);
    let silence = silent_ms.and_then(|ms| ms.parse().ok().map(Duration::from_millis));
    silence.is_some_and(|silence| silence < alone_for.min(MAX_SILENCE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_master_that_is_still_registered_does_not_count() {
        let response = RemotingCommand::request(request::GET_BROKER_MEMBER_GROUP);
        let runs = |silent_ms: &str, alone_ms| {
            let response = response
                .clone()
                .with_ext(extra::MASTER_SILENT_MS, silent_ms);
            has_heard_master(&response, Duration::from_millis(alone_ms))
        };
        assert!(runs("300", 500) && runs("2000", 60_000));
        assert!(!runs("1100", 500), "it died when the slave lost it");
        assert!(!runs("4000", 60_000), "it died later");
        assert!(!has_heard_master(&response, MAX_SILENCE));
    }
}
