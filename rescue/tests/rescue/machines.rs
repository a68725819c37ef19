//! Requests to the sets of `mqbroker` processes.

use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::json;
use raftmq_testbed::cluster::loopback::address;

use crate::harness::{Client, Pull, Send, records};
use crate::tool::patiently;

/// Sends until it is acknowledged.
pub async fn send(port: u16, body: &str) {
    let client = Client::new(&address(port));
    patiently("a message is stored", async || {
        let answer = client.try_invoke(Send::to("T").body(body).command()).await;
        answer.is_some_and(|answer| answer.code == 0)
    })
    .await;
}

/// Waits until a set has exactly these messages. One that was sent again may be there twice.
pub async fn until_it_has(port: u16, wanted: &[String]) {
    let client = Client::new(&address(port));
    patiently(&format!("{port} has {wanted:?}"), async || {
        let answer = client.try_invoke(Pull::of("T").offset(0).command()).await;
        let found = answer
            .filter(|answer| answer.code == 0)
            .map(|a| records(&a));
        let mut bodies: Vec<String> = found.into_iter().flatten().map(|m| m.body).collect();
        bodies.dedup();
        bodies == wanted
    })
    .await;
}

/// Waits until a set has a leader and three voters.
pub async fn until_three_vote(port: u16) {
    let client = Client::new(&address(port));
    patiently("three replicas vote", async || {
        let asked = RemotingCommand::request(request::RAFT_STATUS);
        let answer = client.try_invoke(asked).await;
        let status = answer.and_then(|a| json::from_slice::<RaftStatus>(&a.body.to_bytes()).ok());
        status.is_some_and(|status| status.leader_id != 0 && status.voters.len() == 3)
    })
    .await;
}
