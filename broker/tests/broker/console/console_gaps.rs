//! The console when a part of an answer is missing, or only clients know it.

use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use serde_json::json;

use crate::clients::answering::{Answering, NEW};
use crate::console::get;
use crate::harness::{Client, TestBroker, eventually, with_console};

#[tokio::test(flavor = "multi_thread")]
async fn consumers_say_which_queues_they_have() {
    fn with_queues(cmd: &RemotingCommand) -> Option<RemotingCommand> {
        let body = r#"{"mqTable":{{"brokerName":"broker-a","queueId":2,"topic":"T"}:{"droped":false},
            {"brokerName":"broker-a","queueId":3,"topic":"T"}:{"droped":true}}}"#;
        let is_asked = cmd.code == request::GET_CONSUMER_RUNNING_INFO;
        is_asked.then(|| RemotingCommand::response(response::SUCCESS).with_body(body))
    }
    fn refusing(_: &RemotingCommand) -> Option<RemotingCommand> {
        Some(RemotingCommand::response(response::SYSTEM_ERROR))
    }
    let mut broker = TestBroker::start_with(with_console).await;
    let _first = Answering::start(&broker.addr(), "c1", NEW, with_queues).await;
    let _second = Answering::start(&broker.addr(), "c2", NEW, refusing).await;
    let queues = json!([{"topic": "T", "set": "broker-a", "queue": 2, "clientId": "c1"}]);
    eventually(
        "the first has a queue, the second does not say",
        async || {
            let found = get(broker.service(), "/groups/G/assignment").await;
            found["queues"] == queues && found["unanswered"] == json!(["c2"])
        },
    )
    .await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_without_heartbeats_counts_as_a_connection() {
    let mut broker = TestBroker::start_with(with_console).await;
    let (producer, administrator) = (Client::new(&broker.addr()), Client::new(&broker.addr()));
    administrator.runtime_info().await;
    producer.send("T", "first").await;
    producer.send("T", "second").await;
    eventually("one connection", async || {
        get(broker.service(), "/overview").await["clients"] == 1
    })
    .await;
    producer.close();
    eventually("no connection", async || {
        get(broker.service(), "/overview").await["clients"] == 0
    })
    .await;
    broker.stop().await;
}
