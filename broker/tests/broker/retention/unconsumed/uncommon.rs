//! Losses count although the group has committed nothing, or the deletion waits for disk space.

use std::io::ErrorKind;
use std::sync::Arc;

use raftmq_broker::Founding;
use raftmq_broker_core::set::read::expiring::first_stored;
use raftmq_raft::environment::Environment;
use raftmq_remoting::codes::{request, response};
use raftmq_store::testing::{FaultOp, FaultyFs};
use raftmq_store::vfs::RealFs;

use crate::consume::successors::{join, leave};
use crate::harness::{Client, Pull, Replica, TestBroker, eventually, small};
use crate::retention::one_short_disk::{COUNT, fill};
use crate::retention::range;
use crate::retention::unconsumed::{counts, group_at, losses};

/// The `sysFlag` of a 4.x lite pull consumer: with a subscription, and lite.
const LITE_FLAGS: &str = "20";

async fn query_offset(client: &Client, queue: &str) -> i32 {
    let fields = [("consumerGroup", "G"), ("topic", "T"), ("queueId", queue)];
    let response = client.ask(request::QUERY_CONSUMER_OFFSET, &fields).await;
    response.code
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lite_pull_consumer_that_has_committed_nothing_loses_messages_too() {
    let mut broker = TestBroker::start_with(small).await;
    let (client, set) = (&broker.client, broker.service().set().clone());
    client.put_topic("T", &[]).await;
    client.create_group("G").await;
    join(client, "CLUSTERING", &["T"]).await;
    let pull = |queue| Pull::of("T").group("G").queue(queue);
    let lite = |queue| pull(queue).code(request::LITE_PULL_MESSAGE);
    for queue in ["0", "1", "2"] {
        assert_eq!(query_offset(client, queue).await, response::QUERY_NOT_FOUND);
    }
    // Other pull consumers choose their offsets, and only the pull after a query is a start.
    client.invoke(pull(2)).await;
    client.invoke(lite(3)).await;
    client.invoke(pull(1).with("sysFlag", LITE_FLAGS)).await;
    client.invoke(lite(0)).await;
    let offsets = || [0, 1, 2, 3].map(|queue| set.state().offset("G", "T", queue));
    eventually("the start is stored", async || offsets()[0].is_some()).await;
    assert_eq!(offsets(), [Some(0), Some(0), None, None]);

    leave(client).await;
    fill(client).await;
    eventually("the loss is reported", async || {
        client.ask(request::DELETE_EXPIRED_COMMITLOG, &[]).await;
        let first = range(&set).0;
        first > 0 && losses(client).await == counts(&[("G", first)])
    })
    .await;
    drop(set);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_that_waits_for_disk_space_counts_at_once() {
    let (disk, mut machine) = (
        Arc::new(FaultyFs::new(Arc::new(RealFs))),
        Environment::real(),
    );
    machine.storage.fs = disk.clone();
    let mut broker =
        TestBroker::serving(Replica::new(Founding::Bootstrap, small).on(machine)).await;
    let (client, set) = (&broker.client, broker.service().set().clone());
    disk.fail_on(FaultOp::Open, "log_start", ErrorKind::StorageFull);
    fill(client).await;
    group_at(client, "slow", 2).await;
    let first = || first_stored(&set, "T", 0).unwrap();
    eventually("the loss is reported", async || {
        client.ask(request::DELETE_EXPIRED_COMMITLOG, &[]).await;
        first() > 2 && losses(client).await == counts(&[("slow", first() - 2)])
    })
    .await;
    assert_eq!(range(&set).0, 0, "the queues still wait");

    client.commit("slow", "T", COUNT).await;
    disk.heal();
    eventually("the queues follow", async || range(&set).0 == first()).await;
    drop(set);
    broker.stop().await;
}
