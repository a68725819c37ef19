//! Pulls and queries for offsets reach the messages that are in the tiered store only.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use raftmq_bucket::Faults;
use raftmq_proto::Timestamp;
use raftmq_proto::rocketmq::{Code, MessageQueue, QueryOffsetPolicy, QueryOffsetRequest};
use raftmq_raft::{Command, StoreError};
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::PullMessageResponseHeader;
use raftmq_remoting::message::StoredRecord;
use raftmq_remoting::offset_jump::MIN_JUMP;
use raftmq_store::QueueEnd;

use crate::grpc::grpc_client;
use crate::harness::{
    Client, LONG_HOLD_MS, Pair, Pull, ResponseExt, Send, TIMEOUT, eventually, header, held_pulls,
    records, remark,
};
use crate::pairs::lone_slave::{self, MASTER, SLAVE};
use crate::produce::batches::{batch, item};
use crate::tiered::cold::{ColdSet, cools_quickly, make_cold};

/// Sends messages of 2 KiB whose bodies begin with their numbers. Every tenth has the tag `ten`.
async fn send(client: &Client, topic: &str, numbers: Range<i64>) {
    for n in numbers {
        let (number, tag) = (n.to_string(), if n % 10 == 0 { "ten" } else { "other" });
        let send = Send::to(topic).properties(&[("TAGS", tag), ("n", &number)]);
        client.invoke_ok(send.body(format!("{n:<2048}"))).await;
    }
}

/// Pulls as a consumer does, from an offset to the end of the queue. Returns the numbers of the messages.
async fn consume(client: &Client, pull: impl Fn() -> Pull, mut offset: i64) -> Vec<i64> {
    let (mut numbers, end) = (Vec::new(), Instant::now() + TIMEOUT);
    loop {
        let answer = client.invoke(pull().offset(offset)).await;
        match answer.code {
            response::SUCCESS | response::PULL_RETRY_IMMEDIATELY => {}
            response::PULL_NOT_FOUND => return numbers,
            code => panic!("{code} at {offset}: {}", remark(&answer)),
        }
        assert!(Instant::now() < end, "the consumer stands at {offset}");
        let bodies = records(&answer).into_iter().map(|message| message.body);
        numbers.extend(bodies.map(|body| body.trim().parse::<i64>().unwrap()));
        offset = header::<PullMessageResponseHeader>(&answer).next_begin_offset;
    }
}

fn all() -> Pull {
    Pull::of("T")
}

fn numbers(range: Range<i64>) -> Vec<i64> {
    range.collect()
}

/// Repeats a pull until it gets messages. On a busy machine a fetch may take longer than a pull is held.
async fn found(client: &Client, pull: Pull) -> RemotingCommand {
    let end = Instant::now() + TIMEOUT;
    loop {
        let answer = client.invoke(&pull).await;
        if answer.code == response::SUCCESS {
            return answer;
        }
        assert!(
            answer.code == response::PULL_RETRY_IMMEDIATELY && Instant::now() < end,
            "{answer:?}"
        );
    }
}

async fn ask(client: &Client, code: i32, more: &[(&str, &str)]) -> RemotingCommand {
    let ext = [&[("topic", "T"), ("queueId", "0")], more].concat();
    client.ask(code, &ext).await
}

async fn number(client: &Client, code: i32, more: &[(&str, &str)]) -> i64 {
    let answer = ask(client, code, more).await;
    answer.assert_ok();
    let field = answer.ext.get("offset").or(answer.ext.get("timestamp"));
    field.unwrap().parse().unwrap()
}

async fn search(client: &Client, time: i64, boundary: &str) -> i64 {
    let ext = [
        ("timestamp", &*time.to_string()),
        ("boundaryType", boundary),
    ];
    number(client, request::SEARCH_OFFSET_BY_TIMESTAMP, &ext).await
}

async fn reset(client: &Client, time: i64) -> RemotingCommand {
    let time = time.to_string();
    let ext = [("group", "G"), ("timestamp", &time), ("isForce", "true")];
    ask(client, request::INVOKE_BROKER_TO_RESET_OFFSET, &ext).await
}

async fn store_time(client: &Client, offset: i64) -> i64 {
    let bytes = found(client, all().offset(offset)).await.body.to_bytes();
    StoredRecord::parse(&bytes).unwrap().store_timestamp()
}

/// Checks that a pull is told to ask for its offset again, and that no field of the response lies beyond it.
async fn stays(client: &Client, offset: i64) {
    let answer = client.invoke(all().offset(offset)).await;
    let head: PullMessageResponseHeader = header(&answer);
    assert_eq!(
        (answer.code, head.next_begin_offset),
        (response::PULL_RETRY_IMMEDIATELY, offset)
    );
    assert!(head.min_offset <= offset && answer.body.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_read_from_the_bucket_into_the_log_and_wait_at_its_end() {
    let cold = ColdSet::start_with(1, |config| config.property_filter = true).await;
    let client = cold.client(0);
    send(&client, "T", 0..100).await;
    cold.make_cold().await;
    send(&client, "T", 100..103).await;
    assert!(cold.set(0).local_queue_range("T", 0).0 >= 100);
    assert_eq!(cold.set(0).queue_range("T", 0), (0, 103));
    let cold_position = cold.set(0).state().cold_start().unwrap() as i64;
    let read = cold.set(0).replica.read_record_at(cold_position);
    assert!(matches!(read, Err(StoreError::NotLocal { .. })), "{read:?}");

    let requests = || {
        cold.set(0)
            .tiered
            .store
            .as_ref()
            .unwrap()
            .reads
            .status()
            .requests
    };
    let one_at_a_time = || all().with("maxMsgNums", "1");
    assert_eq!(consume(&client, one_at_a_time, 0).await, numbers(0..103));
    assert!(requests() <= 3 * cold.set(0).state().cold_ranges().len() as u64);
    let lite = || all().code(request::LITE_PULL_MESSAGE);
    assert_eq!(consume(&client, lite, 37).await, numbers(37..103));
    let tagged = || all().with("subscription", "ten");
    let tens: Vec<i64> = (0..103).step_by(10).collect();
    assert_eq!(consume(&client, tagged, 0).await, tens);
    let sql = || (all().with("expressionType", "SQL92")).with("subscription", "n = 5 OR n > 98");
    assert_eq!(consume(&client, sql, 0).await, [5, 99, 100, 101, 102]);
    let three = found(&client, all().held(LONG_HOLD_MS).with("maxMsgNums", "3")).await;
    let head: PullMessageResponseHeader = header(&three);
    let position = (head.min_offset, head.next_begin_offset, head.max_offset);
    assert_eq!((records(&three).len(), position), (3, (0, 3, 103)));

    // A queue whose messages are all cold still wakes its consumers.
    cold.make_cold().await;
    let held = client.invoke(all().offset(103).held(LONG_HOLD_MS));
    let wake = async {
        held_pulls(cold.service(0), 1).await;
        send(&client, "T", 103..104).await;
    };
    assert_eq!(records(&tokio::join!(held, wake).0)[0].queue_offset, 103);
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_times_and_resets_reach_the_bucket() {
    let cold = ColdSet::start(1).await;
    let client = cold.client(0);
    client.create_group("G").await;
    send(&client, "T", 0..70).await;
    cold.make_cold().await;
    send(&client, "T", 70..72).await;
    let mut times = Vec::new();
    for offset in 0..72 {
        times.push(store_time(&client, offset).await);
    }
    assert_eq!(number(&client, request::GET_MIN_OFFSET, &[]).await, 0);
    let earliest = number(&client, request::GET_EARLIEST_MSG_STORETIME, &[]).await;
    assert_eq!(earliest, times[0]);
    let before = |time| times.partition_point(|own| *own < time) as i64;
    for time in [0, 1, 33, 69, 70, 71].map(|offset| times[offset]) {
        for time in time - 1..=time + 1 {
            assert_eq!(search(&client, time, "lower").await, before(time));
            let last = (before(time + 1) - 1).max(0);
            assert_eq!(search(&client, time, "upper").await, last);
        }
    }
    // A group that begins at the end must not be given the whole history.
    let new = [("consumerGroup", "G")];
    let unknown = ask(&client, request::QUERY_CONSUMER_OFFSET, &new).await;
    unknown.assert_code(response::QUERY_NOT_FOUND);
    reset(&client, times[33]).await.assert_ok();
    let offset = number(&client, request::QUERY_CONSUMER_OFFSET, &new).await;
    assert_eq!(offset, before(times[33]));

    let mut grpc = grpc_client::Client::new(&cold.addr(0), "c").await;
    let queue = Some(MessageQueue {
        topic: Some(grpc_client::named("T")),
        ..MessageQueue::default()
    });
    let at = Timestamp {
        seconds: times[33] / 1000,
        nanos: (times[33] % 1000) as i32 * 1_000_000,
    };
    for (policy, expected) in [
        (QueryOffsetPolicy::Beginning, 0),
        (QueryOffsetPolicy::Timestamp, offset),
    ] {
        let asked = grpc.ask(QueryOffsetRequest {
            message_queue: queue.clone(),
            query_offset_policy: policy.into(),
            timestamp: Some(at),
        });
        let answer = grpc.stub.query_offset(asked).await.unwrap().into_inner();
        assert_eq!(answer.offset, expected);
        assert_eq!(answer.status.unwrap().code(), Code::Ok);
    }
    let (code, _, next) = grpc.pull(queue.clone(), 71).await;
    assert_eq!((code, next), (Code::IllegalOffset, offset), "the reset");
    let (code, messages, next) = grpc.pull(queue, offset).await;
    assert_eq!((code, next), (Code::Ok, offset + messages.len() as i64));
    assert!(
        messages[0]
            .body
            .starts_with(format!("{offset} ").as_bytes())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_fails_lies_or_hangs_moves_no_offset_and_stops_no_hot_read() {
    let mut cold = ColdSet::start(1).await;
    let client = cold.client(0);
    send(&client, "T", 0..100).await;
    let time = store_time(&client, 50).await;
    client.create_group("G").await;
    client.commit("G", "T", 7).await;
    cold.make_cold().await;
    // The restart empties the cache.
    cold.restart(0).await;
    cold.lead(0).await;
    let client = cold.client(0);
    let faults = |error, wrong_bytes, hang| Faults {
        error,
        wrong_bytes,
        hang,
        ..Faults::default()
    };
    for faults in [faults(1.0, 0.0, 0.0), faults(0.0, 1.0, 0.0)] {
        cold.bucket.set_faults(faults);
        stays(&client, 7).await;
        assert_eq!(number(&client, request::GET_MIN_OFFSET, &[]).await, 0);
        let at = [("timestamp", &*time.to_string())];
        for answer in [
            ask(&client, request::SEARCH_OFFSET_BY_TIMESTAMP, &at).await,
            ask(&client, request::GET_EARLIEST_MSG_STORETIME, &[]).await,
            reset(&client, time).await,
        ] {
            answer.assert_code(response::SYSTEM_BUSY);
        }
        assert_eq!(lone_slave::offset(&client, "G", "T").await, Some(7));
    }
    cold.bucket.set_faults(faults(0.3, 0.3, 0.0));
    assert_eq!(consume(&client, all, 90).await, numbers(90..100));
    cold.bucket.set_faults(Faults::default());
    assert_eq!(consume(&client, all, 7).await, numbers(7..100));

    cold.bucket.set_faults(faults(0.0, 0.0, 1.0));
    cold.restart(0).await;
    cold.lead(0).await;
    let client = cold.client(0);
    // More pulls hang than there are threads for reads from the disk.
    let hanging = futures_util::future::join_all((0..40).map(|offset| stays(&client, offset)));
    let hot = async {
        send(&client, "T", 100..102).await;
        assert_eq!(consume(&client, all, 100).await, [100, 101]);
    };
    tokio::join!(hanging, hot);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_object_holds_its_consumers_until_it_is_back() {
    let cold = ColdSet::start(1).await;
    let client = cold.client(0);
    send(&client, "T", 0..100).await;
    cold.make_cold().await;
    let ranges = cold.set(0).state().cold_ranges();
    let name = &ranges[0].data[0].name;
    let object = cold.bucket.replace(name, None);
    stays(&client, 0).await;
    assert_eq!(consume(&client, all, 80).await, numbers(80..100));
    stays(&client, 0).await;
    cold.bucket.replace(name, object);
    assert_eq!(consume(&client, all, 0).await, numbers(0..100));
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_miss_nothing_while_the_trim_passes_them() {
    let cold = ColdSet::start(1).await;
    let (client, set) = (cold.client(0), cold.set(0));
    let is_done = AtomicBool::new(false);
    send(&client, "T", 0..1).await;
    let produce = async {
        let end = Instant::now() + TIMEOUT;
        let (mut sent, mut starts) = (1, vec![0]);
        while starts.len() < 4 {
            assert!(Instant::now() < end, "the log is not trimmed");
            send(&client, "T", sent..sent + 2).await;
            sent += 2;
            starts.push(set.replica.local_start());
            starts.dedup();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        is_done.store(true, Ordering::Relaxed);
    };
    let read_at_the_border = async {
        while !is_done.load(Ordering::Relaxed) {
            let from = (set.local_queue_range("T", 0).0 - 2).max(0);
            let read = consume(&client, all, from).await;
            assert!(!read.is_empty());
            assert_eq!(read, numbers(from..from + read.len() as i64));
        }
    };
    tokio::join!(produce, read_at_the_border);
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_and_the_next_leader_read_the_bucket() {
    let mut cold = ColdSet::start_with(3, |config| config.slave_read = true).await;
    let client = cold.client(0);
    client.create_group("CG").await;
    send(&client, "T", 0..70).await;
    cold.make_cold().await;
    assert_eq!(consume(&cold.client(1), all, 0).await, numbers(0..70));
    let follower = cold.set(1).tiered.store.as_ref().unwrap();
    assert!(follower.reads.status().requests > 0);
    cold.lead(2).await;
    cold.stop_one(0).await;
    send(&cold.client(2), "T", 70..72).await;
    assert_eq!(consume(&cold.client(2), all, 0).await, numbers(0..72));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_slave_of_a_pair_reads_a_directory_without_its_master() {
    let bucket = tempfile::TempDir::new().unwrap();
    let mut pair = Pair::without_brokers(|config| {
        lone_slave::quick(config);
        cools_quickly(config);
    })
    .await;
    for (n, founding) in [
        (SLAVE, raftmq_broker::Founding::FromPeers),
        (MASTER, raftmq_broker::Founding::Bootstrap),
    ] {
        let mut config = pair.config(n);
        config.tiered_url = format!("file://{}", bucket.path().display());
        pair.start_as(n, config, founding).await;
    }
    pair.in_sync(2).await;
    let sets = [MASTER, SLAVE].map(|n| pair.set(n));
    eventually("the pair is attached", async || {
        sets.iter().all(|set| set.tiered.is_shared())
    })
    .await;
    let master = pair.client(MASTER);
    master.create_group("CG").await;
    send(&master, "T", 0..50).await;
    make_cold(&master, &sets).await;
    pair.stop_one(MASTER).await;
    lone_slave::alone(&pair).await;
    let slave = pair.client(SLAVE);
    assert_eq!(consume(&slave, all, 0).await, numbers(0..50));
    assert_eq!(search(&slave, 0, "lower").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_created_again_has_only_its_own_messages() {
    let cold = ColdSet::start(1).await;
    let client = cold.client(0);
    send(&client, "T", 0..50).await;
    cold.make_cold().await;
    assert_eq!(consume(&client, all, 0).await, numbers(0..50));
    send(&client, "T", 50..52).await;
    ask(&client, request::DELETE_TOPIC_IN_BROKER, &[])
        .await
        .assert_ok();
    send(&client, "T", 1000..1003).await;
    assert_eq!(consume(&client, all, 0).await, numbers(1000..1003));
    cold.make_cold().await;
    assert_eq!(cold.set(0).queue_range("T", 0), (0, 3));
    assert_eq!(consume(&client, all, 0).await, numbers(1000..1003));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_batch_is_read_at_each_of_its_offsets() {
    let cold = ColdSet::start(1).await;
    let client = cold.client(0);
    client
        .put_topic("T", &[("attributes", "+queue.type=BatchCQ")])
        .await;
    for (id, count) in [("a", 3), ("b", 2)] {
        let send = batch("T", item(b"x", b"").repeat(count));
        let send = send.properties(&[("UNIQ_KEY", id), ("WAIT", "true")]);
        client.invoke_ok(&send).await;
    }
    cold.make_cold().await;
    for (offset, first, next) in [(0, 0, 3), (2, 0, 3), (3, 3, 5), (4, 3, 5)] {
        let answer = found(&client, all().offset(offset).with("maxMsgNums", "2")).await;
        let offsets: Vec<_> = records(&answer).iter().map(|m| m.queue_offset).collect();
        let head: PullMessageResponseHeader = header(&answer);
        assert_eq!((offsets, head.next_begin_offset), (vec![first], next));
    }
}

async fn commit(cold: &ColdSet, command: Command) {
    let set = cold.set(0);
    let proposal = set.commands(vec![command], set.own_deadline());
    set.proposed(proposal).await.unwrap().unwrap();
}

fn queue_end(next: i64) -> QueueEnd {
    QueueEnd {
        topic: "T".to_owned(),
        queue_id: 0,
        next,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_offset_of_the_set_says_that_a_message_has_expired() {
    let cold = ColdSet::start(1).await;
    let client = cold.client(0);
    send(&client, "T", 0..50).await;
    cold.make_cold().await;
    send(&client, "T", 50..54).await;
    // One offset in the bucket, and one in the log.
    for first in [20, 52] {
        let time = store_time(&client, first).await;
        let as_of = cold.set(0).replica.sealed_log().applied;
        let queues = vec![queue_end(first)];
        commit(&cold, Command::ExpireMessages { as_of, queues }).await;
        let answer = client.invoke(all().offset(first - 1)).await;
        let head: PullMessageResponseHeader = header(&answer);
        assert_eq!(
            (answer.code, head.next_begin_offset),
            (response::PULL_OFFSET_MOVED, first)
        );
        assert_eq!(number(&client, request::GET_MIN_OFFSET, &[]).await, first);
        assert_eq!(search(&client, 0, "lower").await, first);
        let earliest = number(&client, request::GET_EARLIEST_MSG_STORETIME, &[]).await;
        assert_eq!(earliest, time);
        assert_eq!(consume(&client, all, first).await, numbers(first..54));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_pass_a_hole() {
    let cold = ColdSet::start(1).await;
    let (client, set) = (cold.client(0), cold.set(0));
    send(&client, "T", 0..50).await;
    cold.make_cold().await;
    cold.bucket.set_faults(Faults {
        error: 1.0,
        ..Faults::default()
    });
    send(&client, "T", 50..60).await;
    let end = set.replica.log_range().1 as u64;
    let boundary = || {
        set.replica
            .boundaries()
            .into_iter()
            .find(|b| b.position >= end)
    };
    eventually("the log can be cut behind these messages", async || {
        send(&client, "Filler", 0..2).await;
        boundary().is_some()
    })
    .await;
    send(&client, "T", 60..62).await;
    let position = boundary().unwrap().position;
    commit(&cold, Command::TrimTo { position }).await;
    eventually("the queue has lost them", async || {
        set.local_queue_range("T", 0).0 == 60
    })
    .await;
    assert!(!set.state().holes().is_empty());
    cold.bucket.set_faults(Faults::default());
    // The hole lies before the log, and then within the bucket.
    for _ in 0..2 {
        let kept = [numbers(0..50), numbers(60..62)].concat();
        assert_eq!(consume(&client, all, 0).await, kept);
        assert_eq!(consume(&client, all, 55).await, [60, 61]);
        assert_eq!(set.count_messages("T", 0, 0..62), 52);
        cold.make_cold().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_in_the_bucket_is_passed_and_counts_as_no_lag() {
    let cold = ColdSet::start(1).await;
    let (client, set) = (cold.client(0), cold.set(0));
    let skip_to = |next| Command::StartQueue {
        topic: "T".to_owned(),
        queue_id: 0,
        next,
    };
    let count = || {
        let (first, end) = set.queue_range("T", 0);
        set.count_messages("T", 0, first..end)
    };
    send(&client, "T", 0..3).await;
    commit(&cold, skip_to(MIN_JUMP)).await;
    send(&client, "T", 3..5).await;
    commit(&cold, skip_to(2 * MIN_JUMP)).await;
    // The second gap lies behind the last cold message, and then between two ranges.
    for sent in [5, 6] {
        assert_eq!(count(), sent);
        cold.make_cold().await;
        assert_eq!(count(), sent);
        assert_eq!(consume(&client, all, 0).await, numbers(0..sent));
        assert_eq!(consume(&client, all, 77).await, numbers(3..sent));
        send(&client, "T", sent..sent + 1).await;
    }
}
