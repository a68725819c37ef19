//! In controller mode the brokers of a set have equal settings, so others decide which one creates it.

use std::time::Duration;

use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::registration::name_servers;
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{GetBrokerMemberGroupRequestHeader, extra};

const MAX_RESPONSE: Duration = Duration::from_secs(3);

/// Asks the controllers, and then the name servers. Neither is enough: a load balancer may show each broker another controller, and
/// RocketMQ's name servers ignore the claim.
///
/// # Errors
/// The text says why this broker waits.
pub async fn claim(set: &BrokerSet, client: &RemotingClient) -> Result<(), String> {
    (set.replica.claim_creation().await).map_err(|why| why.to_string())?;
    let config = std::sync::Arc::clone(&set.config());
    let header = GetBrokerMemberGroupRequestHeader {
        cluster_name: config.cluster.clone(),
        broker_name: config.name.clone(),
    };
    let mut all = name_servers::find_all(&config).await?;
    // All brokers ask in one order, so no two of them hold a part of the claims each.
    all.sort();
    for addr in all {
        let request = RemotingCommand::request_with(request::GET_BROKER_MEMBER_GROUP, &header)
            .with_ext(extra::CREATOR, set.client_addr.clone());
        let reply = client.invoke(&addr, request, MAX_RESPONSE).await;
        let reply = reply.map_err(|_| format!("the name server {addr} does not respond"))?;
        if let Some(other) = reply.ext.get(extra::CREATOR)
            && other != set.client_addr
        {
            return Err(format!("the broker at {other} is creating the set"));
        }
        if ![response::SUCCESS, response::REQUEST_CODE_NOT_SUPPORTED].contains(&reply.code) {
            let why = reply.remark.as_deref().unwrap_or_default();
            return Err(format!("the name server {addr} refuses: {why}"));
        }
    }
    Ok(())
}
