//! The master of a pair lacks its oldest messages, and consumers get them from the slave's log.

use raftmq_broker::Config;
use raftmq_proto::rocketmq::{Code, MessageQueue};
use raftmq_remoting::codes::{request, response};

use crate::access::{allow, root, user};
use crate::grpc::grpc_client;
use crate::harness::{
    Client, Disk, Pair, Pull, ResponseExt, Send, TIGHT, eventually, got, pop, records, remark,
    send_back, with_secret, with_users,
};
use crate::pairs::lone_slave::{MASTER, SLAVE, applied, next_offset, offset};
use crate::retention::one_short_disk::{COUNT, fill, unexpired};
use crate::retention::range;

/// A pair whose disks have no room to fetch anything back.
async fn tight_pair(change: fn(&mut Config)) -> Pair {
    let mut pair = Pair::without_brokers(change).await;
    for replica in &mut pair.services {
        let disk = Disk::new();
        disk.set_used(TIGHT);
        replica.environment = Some(disk.machine());
    }
    pair.started().await
}

/// Deletes the oldest segments of one replica, and returns the first offset of `T` that it still has.
async fn shorten(pair: &Pair, n: usize, segments: usize) -> i64 {
    let set = pair.set(n);
    let points = || set.replica.boundaries();
    eventually("the log can begin later", async || {
        points().len() > segments
    })
    .await;
    let position = points()[segments - 1].position;
    set.replica.trim_alone(position);
    eventually("the queue begins later", async || {
        let entries = set.replica.read_queue("T", 0, 0, 1).unwrap_or_default();
        (entries.first()).is_some_and(|first| first.physical_offset as u64 >= position)
    })
    .await;
    range(set).0
}

async fn with_short_master() -> (Pair, Client) {
    let pair = tight_pair(unexpired).await;
    let master = pair.client(MASTER);
    master.create_group("G").await;
    let tagged = Send::to("T").properties(&[("TAGS", "first")]);
    master.invoke_ok(&tagged).await;
    fill(&master).await;
    applied(&pair, SLAVE, "T", COUNT + 1).await;
    assert!(shorten(&pair, MASTER, 3).await > 2);
    (pair, master)
}

/// Pulls from offset 0 to `end` as a push consumer of `G` does, and returns the offsets of the messages.
async fn consume(client: &Client, tags: &str, end: i64) -> Vec<i64> {
    let (mut offsets, mut next) = (Vec::new(), 0);
    for _ in 0..200 {
        let pull = Pull::of("T").group("G").offset(next);
        let pull = pull.with("subscription", tags).with("maxMsgNums", "5");
        let pull = pull
            .with("sysFlag", "7")
            .with("suspendTimeoutMillis", "100");
        let pull = pull.with("commitOffset", &next.to_string());
        let response = client.invoke(&pull).await;
        assert!(
            matches!(
                response.code,
                response::SUCCESS | response::PULL_RETRY_IMMEDIATELY
            ),
            "{}",
            remark(&response)
        );
        offsets.extend(records(&response).iter().map(|one| one.queue_offset));
        next = next_offset(&response);
        if next == end {
            return offsets;
        }
    }
    panic!("the group stays at offset {next}");
}

#[tokio::test(flavor = "multi_thread")]
async fn pulls_get_the_messages_that_only_the_slave_has() {
    let (pair, master) = with_short_master().await;
    let all = Vec::from_iter(0..=COUNT);
    assert_eq!(consume(&master, "*", COUNT + 1).await, all);
    eventually("the master has the group's offset", async || {
        offset(&master, "G", "T").await > Some(COUNT - 5)
    })
    .await;
    assert_eq!(consume(&pair.client(SLAVE), "*", COUNT + 1).await, all);
    assert_eq!(consume(&master, "first", COUNT + 1).await, [0]);

    let oldest = records(&master.pull("T", 0).await).remove(0);
    let sent_back = master
        .invoke(send_back(oldest.physical_offset, "G", "0"))
        .await;
    assert_eq!(
        sent_back.code,
        response::SYSTEM_BUSY,
        "its consumer must keep it"
    );

    let addr = pair.addr(MASTER);
    let mut grpc = grpc_client::Client::new(&addr, "c").await;
    let queue = MessageQueue {
        topic: Some(grpc_client::named("T")),
        ..Default::default()
    };
    let (code, messages, next) = grpc.pull(Some(queue), 1).await;
    assert_eq!((code, next), (Code::Ok, 1 + messages.len() as i64));
    assert_eq!(grpc_client::own(&messages[0]).queue_offset, Some(1));
    assert!(range(pair.set(MASTER)).0 > 2, "nothing is fetched");
}

#[tokio::test(flavor = "multi_thread")]
async fn pops_get_them_and_get_them_again_until_they_are_acknowledged() {
    let (_pair, master) = with_short_master().await;
    let pop_some = async |fields: &[(&str, &str)]| {
        let fields = [fields, &[("pollTime", "20000")]].concat();
        let popped = got(&master.invoke(pop(&fields)).await);
        assert!(!popped.is_empty(), "no message");
        popped
    };
    let briefly = [("maxMsgNums", "1"), ("invisibleTime", "1")];
    assert_eq!(pop_some(&briefly).await[0].message.queue_offset, 0);
    let mut all = Vec::new();
    while all.len() <= COUNT as usize {
        for one in pop_some(&[]).await {
            one.ack(&master).await;
            all.push(one.message);
        }
    }
    let (again, once): (Vec<_>, Vec<_>) = all.iter().partition(|one| one.reconsume_times > 0);
    assert_eq!(again[0].property("TAGS"), Some("first"));
    assert!(once.iter().map(|one| one.queue_offset).eq(1..=COUNT));

    let in_order = [("consumerGroup", "O"), ("order", "true"), ("queueId", "0")];
    for _ in 0..2 {
        let popped = pop_some(&[&briefly[..], &in_order].concat()).await;
        assert_eq!(popped[0].message.queue_offset, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_begins_at_the_oldest_message_that_any_member_has() {
    let (mut pair, master) = with_short_master().await;
    let first = shorten(&pair, SLAVE, 1).await;
    assert!((1..range(pair.set(MASTER)).0).contains(&first));
    let rest = Vec::from_iter(first..=COUNT);
    assert_eq!(consume(&master, "*", COUNT + 1).await, rest);
    let queue = [("topic", "T"), ("queueId", "0")];
    let min = master.ask(request::GET_MIN_OFFSET, &queue).await;
    assert_eq!(min.ext.get("offset"), Some(&*first.to_string()));

    pair.stop_one(SLAVE).await;
    eventually("a consumer waits for the slave", async || {
        let response = master.pull("T", first).await;
        assert_ne!(response.code, response::PULL_OFFSET_MOVED);
        (response.code, next_offset(&response)) == (response::PULL_RETRY_IMMEDIATELY, first)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_permitted_users_pull_messages_that_the_master_has_deleted() {
    let pair = tight_pair(|config| {
        unexpired(config);
        with_users(config);
        with_secret(config);
    })
    .await;
    let addr = pair.addr(MASTER);
    let root = root(&addr).await;
    user(&root, "bob").await;
    let other_topic = allow(&root, "bob", "Topic:Other", r#"["Sub"]"#).await;
    other_topic.assert_ok();
    fill(&root).await;
    applied(&pair, SLAVE, "T", COUNT).await;
    shorten(&pair, MASTER, 2).await;
    assert_eq!(consume(&root, "*", COUNT).await, Vec::from_iter(0..COUNT));
    for n in [MASTER, SLAVE] {
        let addr = pair.addr(n);
        for client in [Client::new(&addr), Client::as_user(&addr, "bob", "bobpass")] {
            let refused = client.pull("T", 0).await;
            refused.assert_code(response::NO_PERMISSION);
        }
    }
}
