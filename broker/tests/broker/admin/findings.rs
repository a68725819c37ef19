//! The findings of `mqadmin check` and the console about replicas that lack messages, and about a master without a slave.

use raftmq_broker::Founding;
use raftmq_client::admin::health::{self, Finding, Level, SetState};
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::codes::request;

use crate::harness::{Client, Pair, ROOM, ResponseExt, SHORT, TIGHT, eventually};
use crate::pairs::lone_slave::{MASTER, SLAVE, alone, quick};
use crate::pairs::successors::promote;
use crate::retention::one_short_disk::{fill, start, three, unexpired};

/// The findings that come from the set's status alone, without any figure of a disk.
pub async fn findings(client: &Client) -> Vec<Finding> {
    let status: RaftStatus = client.ask(request::RAFT_STATUS, &[]).await.json();
    health::judge(&[SetState {
        status: &status,
        stores: Default::default(),
    }])
}

/// Waits for a finding of this level that has all these texts.
pub async fn finds(client: &Client, level: Level, texts: &[&str]) {
    let fits = |one: &Finding| one.status == level && texts.iter().all(|t| one.text.contains(t));
    eventually(&format!("no {level:?} with {texts:?}"), async || {
        findings(client).await.iter().any(fits)
    })
    .await;
}

pub async fn is_healthy(client: &Client) {
    eventually("no finding is left", async || {
        !findings(client).await.iter().any(Finding::is_wrong)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_lacks_old_messages_is_a_warning_until_it_has_them_again() {
    let (cluster, disks, leader) = three(unexpired).await;
    let (client, short) = (cluster.client(leader), (leader + 1) % 3);
    fill(&client).await;
    disks[short].set_used(SHORT);
    let set = cluster.set(short);
    eventually("it makes room", async || start(set) > 0).await;
    disks[short].set_used(TIGHT);
    let name = format!("n{short} of");
    finds(&client, Level::Warn, &[&name, "lacks the oldest messages"]).await;
    disks[short].set_used(ROOM);
    is_healthy(&client).await;
    assert_eq!(start(set), 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_only_an_unreachable_member_may_have_are_a_failure() {
    let (mut cluster, disks, leader) = three(unexpired).await;
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    fill(&cluster.client(leader)).await;
    // One after the other, so that the set does not delete the messages.
    for n in [first, second] {
        disks[n].set_used(SHORT);
        let set = cluster.set(n);
        eventually("it makes room", async || start(set) > 0).await;
        disks[n].set_used(TIGHT);
        let others = &cluster.set(leader).replica;
        eventually("it is not short any more", async || {
            !others.member_logs().await.iter().any(|m| m.short_of_space)
        })
        .await;
    }
    cluster.stop_one(leader).await;
    let name = format!("n{leader}");
    let texts = ["no reachable replica has the oldest messages", &name];
    finds(&cluster.client(first), Level::Fail, &texts).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_without_its_slave_is_a_warning_also_after_a_promotion() {
    let mut pair = Pair::start_with(quick).await;
    is_healthy(&pair.client(MASTER)).await;
    pair.stop_one(MASTER).await;
    alone(&pair).await;
    promote(&mut pair).await;
    let successor = pair.client(SLAVE);
    let texts = ["one disk only", "start a slave", "-k raftReplicas -v 1"];
    finds(&successor, Level::Warn, &texts).await;

    pair.services[MASTER].wipe().await;
    let config = pair.config(MASTER);
    pair.start_as(MASTER, config, Founding::FromPeers).await;
    is_healthy(&successor).await;
    pair.stop_one(MASTER).await;
    finds(&successor, Level::Warn, &["one disk only", "start n"]).await;
    pair.stop().await;
}
