//! A replica that has deleted its oldest messages alone fetches them again when its disk has room.

use std::sync::Arc;

use raftmq_broker::Founding;
use raftmq_broker_core::set::BrokerSet;
use raftmq_raft::{FetchLimits, Fetched};
use raftmq_remoting::codes::response;

use crate::free_port::free_port;
use crate::harness::{
    Client, Cluster, Disk, Pull, ROOM, Replica, SHORT, SMALL, TIGHT, eventually, records,
};
use crate::retention::one_short_disk::{COUNT, fill, start, three, unexpired};
use crate::retention::range;

/// Fills the disk of a replica until it has deleted two segments, and leaves it at `then` percent.
async fn shorten(set: &BrokerSet, disk: &Disk, then: u64) {
    eventually("it has its boundaries", async || {
        set.replica.boundaries().len() >= 4
    })
    .await;
    disk.set_used(SHORT);
    eventually("the short disk makes room", async || {
        start(set) >= 2 * SMALL && range(set).0 > 0
    })
    .await;
    disk.set_used(then);
    eventually("it deletes no more", async || {
        !set.replica.is_short_of_space() && set.replica.wanted_start() == 0
    })
    .await;
}

async fn until_whole(set: &BrokerSet) {
    eventually("it has all messages", async || {
        start(set) == 0 && range(set) == (0, COUNT)
    })
    .await;
}

async fn lead(cluster: &Cluster, n: usize) {
    eventually("it takes the leadership", async || {
        let leader = cluster.wait_for_leader().await;
        let replica = &cluster.set(leader).replica;
        let _ = replica.transfer_leader(Some(&format!("n{n}"))).await;
        leader == n
    })
    .await;
}

/// Pulls all messages of `T` in order. The consumer must not be moved on.
async fn consume_all(client: &Client) {
    for offset in 0..COUNT {
        eventually("the next message comes", async || {
            let pull = Pull::of("T").offset(offset).command();
            let Some(answer) = client.try_invoke(pull).await else {
                return false;
            };
            assert_ne!(answer.code, response::PULL_OFFSET_MOVED, "at {offset}");
            answer.code == response::SUCCESS && records(&answer)[0].queue_offset == offset
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_group_gets_every_message_after_three_disks_were_short_in_turn() {
    let (mut cluster, disks, leader) = three(unexpired).await;
    fill(&cluster.client(leader)).await;
    for (n, disk) in disks.iter().enumerate() {
        let set = cluster.set(n);
        shorten(set, disk, ROOM).await;
        until_whole(set).await;
    }
    consume_all(&cluster.client(cluster.wait_for_leader().await)).await;

    // The fetched part is as good as any other: after a restart, and for a trim of the set.
    cluster.stop_one(0).await;
    cluster.start_one(0).await;
    assert_eq!(start(cluster.set(0)), 0);
    lead(&cluster, 0).await;
    consume_all(&cluster.client(0)).await;
    disks[0].set_used(SHORT);
    disks[1].set_used(SHORT);
    eventually("the replica with room follows the set's trim", async || {
        range(cluster.set(2)).0 > 0
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_without_room_or_at_a_disk_that_fills_leaves_nothing_behind() {
    let (cluster, disks, leader) = three(unexpired).await;
    fill(&cluster.client(leader)).await;
    let short = (leader + 1) % 3;
    let set = cluster.set(short);
    shorten(set, &disks[short], TIGHT).await;
    let whole = cluster.set(leader).replica.role().me.clone();
    let earlier = std::path::Path::new(&set.config().store_dir).join("commitlog/earlier");
    let has_begun = Arc::new(move || earlier.exists());
    for bytes in [SMALL - 1, u64::MAX] {
        let has_begun = has_begun.clone();
        eventually("the fetch ends for lack of room", async || {
            let has_begun = has_begun.clone();
            let limits = FetchLimits {
                bytes,
                rate: 0,
                has_room: Box::new(move || !has_begun()),
            };
            // The last trim may still be under way.
            set.replica.fetch_earlier_log(whole.clone(), limits).await == Ok(Fetched::NoRoom)
        })
        .await;
        assert!(!has_begun() && start(set) >= 2 * SMALL);
    }
    disks[short].set_used(ROOM);
    until_whole(set).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_fetches_what_its_leader_has_fetched() {
    let (cluster, disks, leader) = three(unexpired).await;
    fill(&cluster.client(leader)).await;
    let set = cluster.set(0);
    shorten(set, &disks[0], ROOM).await;
    until_whole(set).await;
    lead(&cluster, 0).await;

    let peers = format!(
        "{};n3-127.0.0.1:{}",
        cluster.plain(0).raft_peers,
        free_port()
    );
    let new = Replica::new(Founding::FromPeers, move |config| {
        unexpired(config);
        (config.raft_peers, config.raft_self_id) = (peers.clone(), "n3".to_owned());
    });
    let mut new = new.on(Disk::new().machine()).started().await;
    eventually("it votes", async || {
        let leader = cluster.service(cluster.wait_for_leader().await).set();
        leader.replica.add_voter("n3").await.is_ok()
    })
    .await;
    until_whole(new.set()).await;
    new.stop().await;
    cluster.stop().await;
}
