//! Disks that are short of space in a set of three: one of them deletes nothing that the others can keep.

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker::replica::Shared;
use raftmq_broker::{Config, Founding};
use raftmq_broker_core::set::BrokerSet;
use raftmq_proto::rocketmq::{Code, MessageQueue};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::{PullMessageResponseHeader, extra};

use crate::grpc::grpc_client;
use crate::harness::{
    Client, Cluster, Disk, Pull, Replica, ResponseExt, SHORT, SMALL, Send, TIGHT, eventually, got,
    header, pop, pop_all, records, remark, small,
};
use crate::retention::range;
use crate::transactions::{half, send_half};

/// Messages that [`fill`] sends: more than four segments.
pub const COUNT: i64 = 32;

/// Small segments; nothing expires, and a short disk deletes all the same.
pub fn unexpired(config: &mut Config) {
    small(config);
    config.file_reserved_hours = 72;
    config.clean_forcibly = true;
    (config.disk_clean_forcibly, config.disk_warning) = (85, 95);
}

pub async fn fill(client: &Client) {
    for _ in 0..COUNT {
        let send = Send::to("T").body("x".repeat(8 << 10));
        client.invoke_ok(&send).await;
    }
}

pub fn start(set: &BrokerSet) -> u64 {
    set.replica.log_range().0 as u64
}

/// Three replicas with a disk each, and which of them leads.
pub async fn three(change: fn(&mut Config)) -> (Cluster, [Arc<Disk>; 3], usize) {
    let disks = [(); 3].map(|()| Disk::new());
    let cluster = Cluster::start_on(disks.iter().map(Disk::machine).collect(), change).await;
    let leader = cluster.wait_for_leader().await;
    (cluster, disks, leader)
}

/// Fills the disk of a replica, and waits until it has deleted the first messages of `T`.
async fn shorten(cluster: &Cluster, disks: &[Arc<Disk>], n: usize) {
    disks[n].set_used(SHORT);
    let set = cluster.set(n);
    eventually("the short disk makes room", async || {
        start(set) >= 2 * SMALL && range(set).0 > 0
    })
    .await;
}

/// The offset of the first message that a consumer gets from the beginning of `T`. It must not be moved on.
async fn first_pulled(client: &Client) -> i64 {
    eventually("a message comes", async || {
        let answer = client.try_invoke(Pull::of("T")).await?;
        assert_ne!(answer.code, response::PULL_OFFSET_MOVED);
        (answer.code == response::SUCCESS).then(|| records(&answer)[0].queue_offset)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_on_a_short_disk_hands_over_and_deletes_alone() {
    let (cluster, disks, short) = three(unexpired).await;
    fill(&cluster.client(short)).await;
    shorten(&cluster, &disks, short).await;
    for (_, other) in cluster.running().filter(|(n, _)| *n != short) {
        assert_eq!((start(other.set()), other.set().state().trim_to()), (0, 0));
    }
    assert_ne!(cluster.wait_for_leader().await, short);
    assert_eq!(first_pulled(&cluster.client(short)).await, 0);

    // An operator gives it the leadership again.
    let set = cluster.set(short);
    eventually("it takes the leadership", async || {
        let leader = cluster.service(cluster.wait_for_leader().await).set();
        let name = format!("n{short}");
        leader.replica.transfer_leader(Some(&name)).await.is_ok()
    })
    .await;
    assert_eq!(first_pulled(&cluster.client(short)).await, 0);
    assert_eq!(set.state().trim_to(), 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_set_deletes_when_a_majority_is_short() {
    let (cluster, disks, leader) = three(unexpired).await;
    fill(&cluster.client(leader)).await;
    disks[(leader + 1) % 3].set_used(SHORT);
    disks[(leader + 2) % 3].set_used(SHORT);
    eventually("all three delete", async || {
        cluster.services().all(|s| range(s.set()).0 > 0)
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preferred_replica_gets_no_leadership_while_it_lacks_messages() {
    let (cluster, disks, _) = three(|config| {
        unexpired(config);
        config.preferred_leader = "n0".to_owned();
    })
    .await;
    fill(&cluster.client(0)).await;
    shorten(&cluster, &disks, 0).await;
    eventually("the leader says why it stays", async || {
        let mut all = cluster.services().map(|s| s.set().replica.next_hand_over());
        all.any(|next| next.to.is_none() && next.why.contains("lacks the oldest messages"))
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_wait_for_messages_that_a_silent_member_may_have() {
    let (mut cluster, disks, whole) = three(unexpired).await;
    disks.iter().for_each(|disk| disk.set_used(TIGHT));
    let client = cluster.client(whole);
    client.create_group("G").await;
    fill(&client).await;
    // The first message is in flight, and comes back while no replica that runs has it.
    let one = [("maxMsgNums", "1"), ("invisibleTime", "3600000")];
    let in_flight = got(&client.invoke(pop(&one)).await).remove(0);
    // The others delete it alone, as if their disks had been short one after the other.
    let others = [(whole + 1) % 3, (whole + 2) % 3];
    cluster.stop_one(whole).await;
    for n in others {
        let replica = &cluster.set(n).replica;
        eventually("the log can begin later", async || {
            replica.boundaries().len() >= 2
        })
        .await;
        replica.trim_alone(replica.boundaries()[1].position);
    }
    eventually("both begin later", async || {
        cluster.services().all(|s| range(s.set()).0 > 1)
    })
    .await;

    let leader = cluster.wait_for_leader().await;
    let (client, set) = (cluster.client(leader), cluster.set(leader).clone());
    let answer = client.invoke(Pull::of("T").offset(1).held(50)).await;
    answer.assert_code(response::PULL_RETRY_IMMEDIATELY);
    let told: PullMessageResponseHeader = header(&answer);
    assert_eq!(told.next_begin_offset, 1);
    assert!(got(&client.invoke(pop(&[])).await).is_empty());
    let mut grpc = grpc_client::Client::new(&cluster.addr(leader), "c").await;
    let queue = MessageQueue {
        topic: Some(grpc_client::named("T")),
        ..Default::default()
    };
    let (code, _, next) = grpc.pull(Some(queue), 1).await;
    assert_eq!((code, next), (Code::MessageNotFound, 1));
    let queue = [("topic", "T"), ("queueId", "0")];
    let answer = client.ask(request::GET_MIN_OFFSET, &queue).await;
    answer.assert_code(response::SERVICE_NOT_AVAILABLE);
    // The console's reset asks this first.
    for to in [r#"{"time":0}"#, r#"{"time":1}"#, r#"{"offsets":{"0":1}}"#] {
        let question = crate::harness::command(request::ADMIN_QUESTION, &[("question", "reset")]);
        let body = format!(r#"{{"group":"G","topic":"T","to":{to}}}"#);
        let answer = client.invoke(question.with_body(body)).await;
        assert_eq!(answer.code, response::SERVICE_NOT_AVAILABLE, "{to}");
    }
    let soon = [("invisibleTime", "1")];
    let soon = in_flight.request(request::CHANGE_MESSAGE_INVISIBLETIME, &soon);
    client.invoke_ok(soon).await;
    // Some rounds in which its flight would end.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(set.state().offset("G", "T", 0), Some(1));

    cluster.start_one(whole).await;
    eventually("the one that has them leads", async || {
        cluster.set(whole).replica.is_serving()
    })
    .await;
    assert_eq!(first_pulled(&client).await, 0);
    let all = pop_all(&client, COUNT as usize).await;
    assert_eq!(all.len(), COUNT as usize);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_copy_of_the_oldest_messages_is_removed_only_with_the_loss_accepted() {
    let (cluster, disks, whole) = three(unexpired).await;
    disks.iter().for_each(|disk| disk.set_used(TIGHT));
    fill(&cluster.client(whole)).await;
    let others = [(whole + 1) % 3, (whole + 2) % 3];
    for n in others {
        let set = cluster.set(n);
        eventually("the log can begin later", async || {
            set.replica.boundaries().len() >= 2
        })
        .await;
        set.replica.trim_alone(set.replica.boundaries()[1].position);
        eventually("it begins later", async || start(set) > 0).await;
    }

    let (client, name) = (cluster.client(others[0]), format!("n{whole}"));
    let forced = [("replica", name.as_str()), ("force", "true")];
    // The replica leads, so it transfers its leadership first, and may get it back before the next leader has the request.
    eventually("the removal is refused", async || {
        let refused = client.ask(request::RAFT_REMOVE_REPLICA, &forced).await;
        assert_ne!(refused.code, response::SUCCESS);
        remark(&refused).contains("--accept-data-loss")
    })
    .await;
    let accepted = [forced[0], (extra::ACCEPT_DATA_LOSS, "true")];
    eventually("the replica is removed", async || {
        client.ask(request::RAFT_REMOVE_REPLICA, &accepted).await;
        cluster.set(others[0]).replica.role().members.len() == 2
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_replica_with_the_only_copy_is_removed_only_with_the_loss_accepted() {
    let (mut cluster, disks, whole) = three(unexpired).await;
    disks.iter().for_each(|disk| disk.set_used(TIGHT));
    fill(&cluster.client(whole)).await;
    cluster.stop_one(whole).await;
    for n in [(whole + 1) % 3, (whole + 2) % 3] {
        let set = cluster.set(n);
        eventually("the log can begin later", async || {
            set.replica.boundaries().len() >= 2
        })
        .await;
        set.replica.trim_alone(set.replica.boundaries()[1].position);
        eventually("it begins later", async || start(set) > 0).await;
    }

    let leader = cluster.wait_for_leader().await;
    let (client, name) = (cluster.client(leader), format!("n{whole}"));
    let plain = [("replica", name.as_str()), ("force", "false")];
    eventually("the removal is refused", async || {
        let refused = client.ask(request::RAFT_REMOVE_REPLICA, &plain).await;
        assert_ne!(refused.code, response::SUCCESS);
        remark(&refused).contains("--accept-data-loss")
    })
    .await;
    let accepted = [plain[0], (extra::ACCEPT_DATA_LOSS, "true")];
    eventually("the replica is removed", async || {
        client.ask(request::RAFT_REMOVE_REPLICA, &accepted).await;
        cluster.set(leader).replica.role().members.len() == 2
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_are_moved_on_when_no_member_has_their_messages() {
    let (cluster, disks, leader) = three(unexpired).await;
    disks.iter().for_each(|disk| disk.set_used(TIGHT));
    let client = cluster.client(leader);
    fill(&client).await;
    eventually("the logs can begin later", async || {
        let mut all = cluster.running();
        all.all(|(_, s)| s.set().replica.boundaries().len() >= 2)
    })
    .await;
    for service in cluster.services() {
        service.set().replica.trim_alone(2 * SMALL);
    }
    eventually("the consumer is moved on", async || {
        client.pull("T", 0).await.code == response::PULL_OFFSET_MOVED
    })
    .await;
    eventually("the next leader would know it, too", async || {
        let mut all = cluster.running();
        all.all(|(_, s)| s.set().state().trim_to() == 2 * SMALL)
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_messages_do_not_wait_for_a_dead_member_when_a_disk_is_short() {
    let (mut cluster, disks, leader) = three(|config| {
        unexpired(config);
        config.file_reserved_hours = 0;
    })
    .await;
    cluster.stop_one((leader + 1) % 3).await;
    let client = cluster.client(leader);
    fill(&client).await;
    disks[(leader + 2) % 3].set_used(SHORT);
    eventually("the consumer is moved on", async || {
        client.pull("T", 0).await.code == response::PULL_OFFSET_MOVED
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_copies_pending_messages_for_a_follower_on_a_short_disk() {
    let (cluster, disks, leader) = three(unexpired).await;
    let client = cluster.client(leader);
    let delayed = Send::to("Later").properties(&[("DELAY", "18")]);
    client.invoke_ok(&delayed).await;
    send_half(&client, &half("Later", "half")).await;
    fill(&client).await;
    let short = (leader + 1) % 3;
    shorten(&cluster, &disks, short).await;
    let state = cluster.set(short).state();
    assert_eq!(state.timers().before(u64::MAX >> 1).unwrap().len(), 1);
    assert_eq!(state.transactions(0, 10).unwrap().len(), 1);
    assert_eq!(start(cluster.set(leader)), 0);
    cluster.stop().await;
}

/// Starts a set of one replica in a process, and waits until it serves.
async fn serving_set(process: &Shared, name: &'static str, change: fn(&mut Config)) -> Replica {
    let service = Replica::new(Founding::Bootstrap, move |config| {
        unexpired(config);
        config.name = name.to_owned();
        change(config);
    });
    let service = service.in_process(process).started().await;
    let set = service.set();
    eventually("it serves", async || {
        set.leads() && set.state().group("CID_RMQ_SYS_TRANS").is_some()
    })
    .await;
    service
}

#[tokio::test(flavor = "multi_thread")]
async fn sets_on_one_disk_delete_the_oldest_messages_of_all_first() {
    let disk = Disk::new();
    let shared = Shared::new(disk.machine());
    let mut sets = Vec::new();
    // The older messages are in the set that comes later by name.
    for name in ["old", "new"] {
        let service = serving_set(&shared, name, |_| {}).await;
        let set = service.set();
        fill(&service.client()).await;
        eventually("it has its boundaries", async || {
            set.replica.boundaries().len() >= 4
        })
        .await;
        sets.push(service);
    }
    let (old, new) = (sets[0].set(), sets[1].set());
    disk.set_used(SHORT);
    eventually("the younger messages are deleted, too", async || {
        new.state().trim_to() > 0
    })
    .await;
    // The last step of the one and the first of the other may fall into one round.
    assert!(old.state().trim_to() >= 3 * SMALL);
    for mut service in sets {
        service.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cleaner_keeps_up_with_growing_logs_and_deletes_no_more_than_they_grow() {
    let disk = Disk::new();
    let shared = Shared::new(disk.machine());
    let hourly = |config: &mut Config| config.clean_interval_ms = 3_600_000;
    let mut filled = serving_set(&shared, "old", hourly).await;
    for _ in 0..4 {
        fill(&filled.client()).await;
    }
    eventually("it has its boundaries", async || {
        filled.set().replica.boundaries().len() >= 16
    })
    .await;
    // The cleaner counts growth from the start of a set. Otherwise the last second of these sends might count.
    filled.stop().await;
    filled.start().await;
    eventually("it serves again", async || filled.set().leads()).await;
    let services = [filled, serving_set(&shared, "busy", hourly).await];
    let (old, busy) = (services[0].set(), services[1].set());
    disk.set_used(SHORT);
    // Each set measures the disk at its own time.
    eventually("it is short", async || {
        [old, busy]
            .iter()
            .all(|set| set.replica.is_short_of_space())
    })
    .await;
    fill(&services[1].client()).await;
    eventually("a round begins early", async || start(old) > 0).await;
    // The disk stays short, as if another program had filled it.
    super::settled(&[old]).await;
    let grown = busy.replica.log_range().1 as u64;
    assert!(start(old) <= grown + 2 * SMALL, "{} of {grown}", start(old));
    assert_eq!(start(busy), 0);
    for mut service in services {
        service.stop().await;
    }
}
