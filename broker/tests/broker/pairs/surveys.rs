//! A slave refuses its promotion by itself when that would lose messages, whichever tool asks for it.

use raftmq_broker::Founding;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::extra;

use crate::harness::{Pair, ResponseExt, Send, eventually};
use crate::pairs::lone_slave::{MASTER, SLAVE, applied, quick_async, send, serves};

async fn promote(pair: &Pair, n: usize, more: &[(&str, &str)]) -> RemotingCommand {
    let id = pair.set(n).replica.cluster_id().unwrap();
    let ext = [&[(extra::SUCCESSOR_OF, id.as_str())], more].concat();
    let client = pair.client(n);
    client.ask(request::RAFT_TRANSFER_LEADER, &ext).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_that_lacks_its_oldest_messages_is_promoted_only_with_the_loss_accepted() {
    let mut pair = Pair::start_with(|config| {
        quick_async(config);
        config.segment_size = 65_536;
    })
    .await;
    let master = pair.client(MASTER);
    for _ in 0..30 {
        let send = Send::to("T").body("x".repeat(16 << 10)).command();
        master.invoke_ok(send).await;
    }
    applied(&pair, SLAVE, "T", 30).await;
    let slave = pair.set(SLAVE).replica.clone();
    eventually("it has snapshots", async || slave.boundaries().len() > 4).await;
    pair.stop_one(MASTER).await;
    slave.trim_alone(slave.boundaries()[2].position);
    eventually("its log begins later", async || slave.log_range().0 > 0).await;
    drop(slave);

    let refused = promote(&pair, SLAVE, &[]).await;
    refused.assert_remark_has("lacks the beginning");
    let accepted = promote(&pair, SLAVE, &[("__RAFTMQ_ACCEPT_DATA_LOSS", "true")]).await;
    accepted.assert_ok();
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_with_the_promoted_slaves_file_is_told_to_take_another_broker_id() {
    let mut pair = Pair::start_with(quick_async).await;
    send(&pair.client(MASTER), "T", &["a"]).await;
    applied(&pair, SLAVE, "T", 1).await;
    pair.services[MASTER].wipe().await;
    promote(&pair, SLAVE, &[]).await.assert_ok();
    pair.stop_one(SLAVE).await;
    // As in RocketMQ's fail-over by hand, the two brokers swap their files.
    let (mut master, mut slave) = (pair.config(SLAVE), pair.config(MASTER));
    std::mem::swap(&mut master.broker_id, &mut slave.broker_id);
    std::mem::swap(&mut master.role, &mut slave.role);
    pair.start_as(SLAVE, master, Founding::FromPeers).await;
    serves(&pair, SLAVE).await;
    pair.start_as(MASTER, slave, Founding::FromPeers).await;
    let why = || pair.set(MASTER).replica.why_waiting();
    let is_refused = || async { why().is_some_and(|why| why.contains("is alive")) };
    eventually("it is refused", is_refused).await;
    let why = why().unwrap();
    assert!(why.contains("another brokerId is needed"), "{why}");
    pair.stop().await;
}
