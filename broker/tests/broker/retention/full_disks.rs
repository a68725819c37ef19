//! Full disks with the default settings: sends stop, consumers go on, and no unexpired message is lost.

use raftmq_broker::Config;
use raftmq_remoting::body::Sickness;
use raftmq_remoting::codes::{request, response};

use crate::harness::{
    Cluster, Disk, Machine, ROOM, ResponseExt, SHORT, SMALL, Send, TIGHT, eventually, records,
};
use crate::retention::one_short_disk::{COUNT, fill, start, three};
use crate::retention::unconsumed::group_at;
use crate::retention::{range, settled};
use crate::transactions::{announce, half, send_half};

const FULL: u64 = 96;

fn small_segments(config: &mut Config) {
    let default = Config::default();
    (config.segment_size, config.clean_interval_ms) = (SMALL, 1_000);
    config.disk_clean_forcibly = default.disk_clean_forcibly;
    config.disk_warning = default.disk_warning;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_followers_stop_sends_but_no_consumer() {
    let (cluster, disks, leader) = three(small_segments).await;
    let client = cluster.client(leader);
    fill(&client).await;
    group_at(&client, "G", 0).await;
    let delayed = Send::to("Later").properties(&[("DELAY", "2")]);
    client.invoke_ok(&delayed).await;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    followers.iter().for_each(|n| disks[*n].set_used(FULL));
    client
        .until_code(Send::to("Other"), response::SERVICE_NOT_AVAILABLE)
        .await;
    disks[leader].set_used(FULL);
    let set = cluster.set(leader);
    eventually("the leader's disk is full, too", async || {
        set.replica.is_full()
    })
    .await;
    client
        .invoke(Send::to("T"))
        .await
        .assert_remark_has("disk is full");

    let oldest = records(&client.pull("T", 0).await)[0]
        .physical_offset
        .to_string();
    for (level, topic) in [("0", "%RETRY%G"), ("-1", "%DLQ%G")] {
        let back = [
            ("offset", oldest.as_str()),
            ("group", "G"),
            ("delayLevel", level),
        ];
        client.ask_ok(request::CONSUMER_SEND_MSG_BACK, &back).await;
        assert!(set.state().topic(topic).is_some(), "{topic}");
    }
    assert_eq!(client.bodies("Later", 0, 1).await.len(), 1);
    client.commit("G", "T", COUNT).await;
    settled(&[set]).await;
    assert_eq!((set.state().trim_to(), range(set).0), (0, 0));
    // The follower that was short of space first may have deleted its own copy.
    let whole = cluster.services().filter(|one| start(one.set()) == 0);
    assert!(whole.count() >= 2);

    disks.iter().for_each(|disk| disk.set_used(ROOM));
    client.until_code(Send::to("T"), response::SUCCESS).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_segment_of_followers_keeps_a_place_for_offsets_and_settings() {
    let (cluster, disks, leader) = three(|config| {
        small_segments(config);
        config.transaction_timeout_ms = 100;
        (
            config.transaction_check_interval_ms,
            config.transaction_check_max,
        ) = (1_000, 10_000);
    })
    .await;
    let (client, set) = (cluster.client(leader), cluster.set(leader));
    fill(&client).await;
    group_at(&client, "G", 0).await;
    client.put_topic("%RETRY%G", &[]).await;
    announce(&client).await;
    send_half(&client, &half("Later", "half")).await;
    let retry = Send::to("%RETRY%G").body("x".repeat(1_000));
    let send_until = async |part: std::ops::Range<u64>| {
        while !part.contains(&(set.replica.log_range().1 as u64 % SMALL)) {
            client.invoke_ok(&retry).await;
        }
    };
    send_until(SMALL / 8..SMALL / 4).await;
    for n in [(leader + 1) % 3, (leader + 2) % 3] {
        disks[n].refuse_segments();
    }
    // A replica creates the next segment when half of this one is written.
    send_until(SMALL / 2..SMALL).await;
    eventually("the leader knows", async || {
        set.replica.lacks_next_segment()
    })
    .await;
    client
        .until_code(&retry, response::SERVICE_NOT_AVAILABLE)
        .await;

    // The producer's response to a check would be refused, too, and the transaction given up in the end.
    let checks = || set.state().transactions(0, 1).unwrap()[0].checks;
    settled(&[set]).await;
    let before = checks();
    client.commit("G", "T", 1).await;
    client.configure("fileReservedTime=1").await;
    settled(&[set]).await;
    assert_eq!(checks(), before);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_leader_gives_way_to_voters_that_are_only_low_on_space() {
    let (cluster, disks, first) = three(small_segments).await;
    for n in [(first + 1) % 3, (first + 2) % 3] {
        disks[n].set_used(SHORT);
        eventually("it is short", async || {
            cluster.set(n).replica.is_short_of_space()
        })
        .await;
    }
    disks[first].set_used(FULL);
    let full = &cluster.set(first).replica;
    eventually("it gives way", async || {
        full.is_full() && !full.is_serving()
    })
    .await;
    cluster
        .client(first)
        .until_code(Send::to("T"), response::SUCCESS)
        .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_short_disk_drops_its_copy_and_a_second_keeps_its_own() {
    let (cluster, disks, leader) = three(small_segments).await;
    fill(&cluster.client(leader)).await;
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    disks[first].set_used(SHORT);
    eventually("it makes room", async || start(cluster.set(first)) > 0).await;
    // It has room again, but lacks the oldest messages.
    disks[first].set_used(TIGHT);
    disks[second].set_used(SHORT);
    let short = cluster.set(second);
    eventually("the second is short", async || {
        short.replica.is_short_of_space()
    })
    .await;
    settled(&[short, cluster.set(leader)]).await;
    assert_eq!((start(short), start(cluster.set(leader))), (0, 0));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_forecast_names_a_retention_that_frees_the_disk_and_its_cost() {
    const HOUR_MS: i64 = 3_600_000;
    let (disk, machine) = (Disk::new(), Machine::default());
    let mut environment = machine.environment();
    environment.storage.fs = disk.clone();
    let cluster = Cluster::start_on(vec![environment], small_segments).await;
    let (client, set) = (
        cluster.client(cluster.wait_for_leader().await),
        cluster.set(0),
    );
    fill(&client).await;
    client.configure("fileReservedTime=720").await;
    group_at(&client, "slow", 1).await;
    group_at(&client, "done", COUNT).await;
    eventually("the segments are sealed", async || {
        set.replica.boundaries().len() >= 4
    })
    .await;
    machine.sleep(10 * HOUR_MS);
    // With four of the five segments gone, the disk is below 80 %.
    disk.set_size(100 * SMALL / 2);
    disk.set_used(86);

    let forecast = eventually("a retention is named", async || {
        let table = client.runtime_info().await.table.into_iter().collect();
        let forecast = Sickness::from_table(&table).disk_forecast?;
        (forecast.fitting_hours.is_some() && !forecast.losing_groups.is_empty()).then_some(forecast)
    })
    .await;
    assert_eq!(forecast.losing_groups, ["slow"]);
    assert!(
        forecast.full_in_ms.is_some() && forecast.is_low,
        "{forecast:?}"
    );
    assert_eq!(start(set), 0);
    let hours = forecast.fitting_hours.unwrap();
    client.configure(format!("fileReservedTime={hours}")).await;
    eventually("that retention frees the disk", async || {
        start(set) >= 4 * SMALL
    })
    .await;
    cluster.stop().await;
}
