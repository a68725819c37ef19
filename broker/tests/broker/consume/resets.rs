//! Resets of consumer offsets.

use std::time::Duration;

use raftmq_remoting::body::{MessageQueue, ResetOffsetBody};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::{LanguageCode, RemotingCommand};
use raftmq_remoting::header::PullMessageResponseHeader;

use crate::clients::answering::{Answering, NEW, silent};
use crate::console;
use crate::harness::{
    Client, Cluster, LONG_HOLD_MS, Pull, ResponseExt, Send, TIMEOUT, TestBroker, command,
    eventually, got, header, held_pulls, offset_commit, pop, remark, text, with_console,
};

fn reset<'a>(time: &'a str, more: &[(&'a str, &'a str)]) -> RemotingCommand {
    let mut ext = vec![
        ("topic", "T"),
        ("group", "G"),
        ("timestamp", time),
        ("isForce", "true"),
    ];
    ext.retain(|(k, _)| more.iter().all(|(m, _)| m != k));
    ext.extend(more);
    command(request::INVOKE_BROKER_TO_RESET_OFFSET, &ext)
}

fn table(answer: &RemotingCommand) -> Vec<(i32, i64)> {
    answer.assert_ok();
    let body: ResetOffsetBody = answer.json();
    let of = |(queue, offset): (&MessageQueue, &i64)| {
        assert_eq!(
            (queue.topic.as_str(), queue.broker_name.as_str()),
            ("T", "broker-a")
        );
        (queue.queue_id, *offset)
    };
    body.offset_table.iter().map(of).collect()
}

async fn stored(client: &Client) -> Option<String> {
    let key = [("consumerGroup", "G"), ("topic", "T"), ("queueId", "0")];
    let answer = client.ask(request::QUERY_CONSUMER_OFFSET, &key).await;
    answer.ext.get("offset").map(str::to_owned)
}

async fn filled(client: &Client, broker: &TestBroker) {
    client.create_group("G").await;
    for body in ["a", "b", "c", "d"] {
        broker.send("T", body).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_are_reset_while_nobody_consumes() {
    let mut broker = TestBroker::start().await;
    filled(&broker.client, &broker).await;
    let ask = async |time: &str, more: &[(&str, &str)]| {
        let answer = broker.invoke(reset(time, more)).await;
        (table(&answer), stored(&broker.client).await)
    };
    let end = vec![(0, 4), (1, 0), (2, 0), (3, 0)];
    assert_eq!(ask("-1", &[]).await, (end, Some("4".into())));
    let begin = vec![(0, 0), (1, 0), (2, 0), (3, 0)];
    assert_eq!(
        ask("0", &[("offset", "-1")]).await,
        (begin, Some("0".into()))
    );
    let two = [("queueId", "0"), ("offset", "2")];
    assert_eq!(ask("0", &two).await, (vec![(0, 2)], Some("2".into())));
    let by_time = [("queueId", "0"), ("offset", "-1")];
    assert_eq!(ask("-1", &by_time).await, (vec![(0, 4)], Some("4".into())));
    let three = [("queueId", "0"), ("offset", "3")];
    assert_eq!(ask("0", &three).await, (vec![(0, 3)], Some("3".into())));
    // It is in the log, as every commit.
    broker.restart().await;
    assert_eq!(stored(&broker.client).await, Some("3".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_goes_on_at_the_new_offset() {
    let broker = TestBroker::start().await;
    filled(&broker.client, &broker).await;
    let client = &broker.client;
    client.invoke_ok(offset_commit("G", "T", "4")).await;
    let pull = Pull::of("T").group("G").offset(4);
    let waiting = {
        let client = broker.another_client();
        let pull = pull.held(LONG_HOLD_MS).command();
        tokio::spawn(async move { client.invoke(pull).await })
    };
    held_pulls(broker.service(), 1).await;
    let one = reset("0", &[("queueId", "0"), ("offset", "1")]);
    assert_eq!(table(&client.invoke(one.clone()).await), [(0, 1)]);
    let moved = |answer: &RemotingCommand| {
        let found: PullMessageResponseHeader = header(answer);
        (
            answer.code,
            found.next_begin_offset,
            remark(answer).to_owned(),
        )
    };
    let to_one = (response::PULL_OFFSET_MOVED, 1, "OFFSET_RESET".to_owned());
    assert_eq!(moved(&waiting.await.unwrap()), to_one, "at once");

    // Told once; what is committed from now on is the consumer's own.
    let pull = || Pull::of("T").group("G").offset(1);
    client.invoke_ok(pull()).await;
    client.invoke_ok(offset_commit("G", "T", "2")).await;
    assert_eq!(stored(client).await, Some("2".into()));

    // Until it has come, what it commits is older than the reset.
    assert_eq!(table(&client.invoke(one).await), [(0, 1)]);
    let answer = client.invoke(offset_commit("G", "T", "4")).await;
    let before = (response::SUCCESS, "Offset has been previously reset");
    assert_eq!((answer.code, remark(&answer)), before);
    client.oneway(offset_commit("G", "T", "4")).await;
    let other_group = Pull::of("T").offset(4).command();
    client
        .invoke(other_group)
        .await
        .assert_code(response::PULL_NOT_FOUND);
    let rides_along = pull()
        .offset(4)
        .with("sysFlag", "5")
        .with("commitOffset", "4");
    assert_eq!(moved(&client.invoke(&rides_along).await), to_one);
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    assert_eq!(stored(client).await, Some("1".into()));
    client.invoke_ok(pull()).await;
    client.oneway(offset_commit("G", "T", "3")).await;
    assert_eq!(stored(client).await, Some("3".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_outlives_a_lost_response_and_ends_for_every_consumer() {
    const MOVED: i32 = response::PULL_OFFSET_MOVED;
    let broker = TestBroker::start().await;
    filled(&broker.client, &broker).await;
    let client = &broker.client;
    let to_one = || reset("0", &[("queueId", "0"), ("offset", "1")]);
    let pull = |offset: i64| client.invoke(Pull::of("T").group("G").offset(offset));

    // The consumer does not get the first response, and repeats its commit and its pull.
    client.invoke_ok(to_one()).await;
    pull(3).await.assert_code(MOVED);
    client.commit("G", "T", 3).await;
    assert_eq!(stored(client).await, Some("1".into()));
    pull(3).await.assert_code(MOVED);
    assert_eq!(pull(1).await.bodies(), ["b", "c", "d"]);
    client.commit("G", "T", 2).await;
    assert_eq!(stored(client).await, Some("2".into()));

    // A consumer that is at the new offset already still has to drop its buffered messages.
    client.invoke_ok(to_one()).await;
    pull(1).await.assert_code(MOVED);
    pull(1).await.assert_ok();

    // An application that keeps its own offsets ignores the responses.
    client.invoke_ok(to_one()).await;
    for _ in 0..3 {
        pull(3).await.assert_code(MOVED);
    }
    assert_eq!(pull(3).await.bodies(), ["d"]);
    assert_eq!(broker.service().set().state().reset_count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_resets_are_refused() {
    let broker = TestBroker::start().await;
    filled(&broker.client, &broker).await;
    let ask = async |time: &str, more: &[(&str, &str)]| {
        let answer = broker.invoke(reset(time, more)).await;
        (answer.code, remark(&answer).to_owned())
    };
    let topic = ask("0", &[("topic", "U")]).await;
    assert_eq!(
        topic,
        (response::TOPIC_NOT_EXIST, "Topic U does not exist".into())
    );
    let group = ask("0", &[("group", "H")]).await;
    assert_eq!(
        group,
        (
            response::SUBSCRIPTION_GROUP_NOT_EXIST,
            "Group H does not exist".into()
        )
    );
    let beyond = ask("0", &[("queueId", "0"), ("offset", "6")]).await;
    let range = "Target offset 6 not in consume queue range [0-4]";
    assert_eq!(beyond, (1, range.into()));
    assert_eq!(
        ask("0", &[("queueId", "0"), ("offset", "-2")]).await.0,
        response::SYSTEM_ERROR
    );
    assert_eq!(
        ask("0", &[("queueId", "4"), ("offset", "0")]).await.0,
        response::SYSTEM_ERROR
    );
    assert_eq!(
        ask("0", &[("queueId", "2147483647")]).await.0,
        response::SYSTEM_ERROR
    );
    assert_eq!(ask("soon", &[]).await.0, response::SYSTEM_ERROR);
    assert_eq!(
        ask("0", &[("queueId", "x")]).await.0,
        response::SYSTEM_ERROR
    );
    let bare = command(request::INVOKE_BROKER_TO_RESET_OFFSET, &[("topic", "T")]);
    broker
        .invoke(bare)
        .await
        .assert_code(response::SYSTEM_ERROR);
    assert_eq!(
        stored(&broker.client).await,
        Some("0".into()),
        "nothing was reset"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_reset_themselves_when_so_configured() {
    let broker = TestBroker::start_with(|c| c.server_side_reset = false).await;
    filled(&broker.client, &broker).await;
    let client = &broker.client;
    let unknown = client.invoke(reset("0", &[("topic", "U")])).await;
    unknown.assert_code(response::TOPIC_NOT_EXIST);
    let answer = client.invoke(reset("0", &[])).await;
    let new = "THe consumer group <G> not exist";
    answer.assert_is(response::SYSTEM_ERROR, new);
    for queue in ["0", "1", "2", "3"] {
        let offset = if queue == "0" { "2" } else { "0" };
        client
            .invoke_ok(offset_commit("G", "T", offset).with_ext("queueId", queue))
            .await;
    }
    let answer = client.invoke(reset("-1", &[])).await;
    let offline = "Consumer not online, so can not reset offset, Group: G Topic: T Timestamp: -1";
    answer.assert_is(response::CONSUMER_NOT_ONLINE, offline);

    let mut consumer = Answering::start(&broker.addr(), "c1", NEW, silent).await;
    let answer = client.invoke(reset("-1", &[])).await;
    let forced = vec![(0, 4), (1, 0), (2, 0), (3, 0)];
    assert_eq!(table(&answer), forced);
    let told = consumer.asked(request::RESET_CONSUMER_CLIENT_OFFSET).await;
    assert!(told.is_oneway());
    assert_eq!(told.ext.get("timestamp"), Some("-1"));
    assert_eq!(text(&told), text(&answer));
    assert_eq!(
        stored(client).await,
        Some("2".into()),
        "the consumer commits by itself"
    );
    let answer = client.invoke(reset("-1", &[("isForce", "false")])).await;
    assert_eq!(table(&answer)[0], (0, 2), "only backwards");
    consumer.asked(request::RESET_CONSUMER_CLIENT_OFFSET).await;

    let mut for_c = reset("0", &[]);
    for_c.language = LanguageCode::Cpp;
    let other = broker.another_client();
    let channel = other.channel().await;
    let answer = channel.invoke(for_c, TIMEOUT).await.unwrap();
    assert_eq!(table(&answer)[0], (0, 0));
    let told = consumer.asked(request::RESET_CONSUMER_CLIENT_OFFSET).await;
    assert!(
        text(&told).contains(r#"{"brokerName":"broker-a","offset":0,"queueId":0,"topic":"T"}"#)
    );

    consumer.beat("c1", 27).await;
    let answer = client.invoke(reset("0", &[])).await;
    answer.assert_code(response::SYSTEM_ERROR);
    assert!(remark(&answer).starts_with("the client does not support this feature"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_is_passed_on_and_outlives_the_master() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let (follower, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let client = cluster.client(follower);
    client.create_group("G").await;
    for body in ["a", "b"] {
        client.invoke_ok(Send::to("T").body(body).command()).await;
    }
    client.invoke_ok(offset_commit("G", "T", "2")).await;
    let one = [("queueId", "0"), ("offset", "1")];
    assert_eq!(table(&client.invoke(reset("0", &one)).await), [(0, 1)]);
    cluster.stop_one(leader).await;
    cluster.wait_for_leader().await;
    assert_eq!(stored(&cluster.client(third)).await, Some("1".into()));
}

/// The mark that keeps a running consumer's old commits out was the master's own: with the next master they undid the reset.
#[tokio::test(flavor = "multi_thread")]
async fn a_failover_does_not_let_old_commits_undo_a_reset() {
    let mut cluster = Cluster::start_with(|config| config.slave_read = true).await;
    let first = cluster.wait_for_leader().await;
    let client = cluster.client(first);
    client.create_group("G").await;
    for body in ["a", "b", "c"] {
        client.invoke_ok(Send::to("T").body(body).command()).await;
    }
    client.invoke_ok(offset_commit("G", "T", "3")).await;
    let one = [("queueId", "0"), ("offset", "1")];
    assert_eq!(table(&client.invoke(reset("0", &one)).await), [(0, 1)]);
    cluster.stop_one(first).await;

    let next = cluster.wait_for_leader().await;
    let client = cluster.client(next);
    let old = client.invoke(offset_commit("G", "T", "3")).await;
    let before = (response::SUCCESS, "Offset has been previously reset");
    assert_eq!((old.code, remark(&old)), before);
    client.oneway(offset_commit("G", "T", "3")).await;
    let pull = |offset: i64| {
        let pull = Pull::of("T").group("G").offset(offset);
        pull.with("sysFlag", "5").with("commitOffset", "3")
    };
    // A consumer that was told to read elsewhere is sent to the new offset, too.
    let follower = (0..3).find(|n| *n != first && *n != next).unwrap();
    let answer = cluster.client(follower).invoke(pull(3)).await;
    let found: PullMessageResponseHeader = header(&answer);
    let moved = (answer.code, found.next_begin_offset, remark(&answer));
    assert_eq!(moved, (response::PULL_OFFSET_MOVED, 1, "OFFSET_RESET"));
    assert_eq!(stored(&client).await, Some("1".into()));

    let own = Pull::of("T").group("G").offset(1);
    assert_eq!(
        client.invoke(&own).await.code,
        response::SUCCESS,
        "told once"
    );
    client.invoke_ok(offset_commit("G", "T", "2")).await;
    assert_eq!(stored(&client).await, Some("2".into()));
    let state = cluster.set(next).state().clone();
    assert_eq!(state.reset_count(), 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_that_a_partition_has_delayed_do_not_replace_later_ones() {
    let mut cluster = Cluster::start().await;
    let cut = cluster.wait_for_leader().await;
    let [committing, pulling, go] = [cut; 3].map(|n| cluster.client(n));
    committing.create_group("G").await;
    go.create_group("G").await;
    pulling.invoke_ok(Send::to("T").body("a").command()).await;
    let others = [(cut + 1) % 3, (cut + 2) % 3];
    for n in others {
        cluster.stop_one(n).await;
    }
    let is_alone = async || !cluster.set(cut).replica.hears_leader();
    eventually("the replica has no leader", is_alone).await;
    // A shorter time is an election, not a partition.
    tokio::time::sleep(Duration::from_millis(3_500)).await;
    for n in others {
        cluster.start_one(n).await;
    }
    cluster.lead(cut).await;

    let new = cluster.client(cut);
    new.oneway(offset_commit("G", "T", "1")).await;
    assert_eq!(stored(&new).await, Some("1".into()));
    committing.oneway(offset_commit("G", "T", "0")).await;
    assert_eq!(stored(&committing).await, Some("1".into()));
    let pull = Pull::of("T").group("G").with("sysFlag", "5");
    pulling.invoke_ok(pull.with("commitOffset", "0")).await;
    assert_eq!(stored(&pulling).await, Some("1".into()));
    let mut of_go = offset_commit("G", "T", "0");
    of_go.language = LanguageCode::Go;
    let refusal = go.channel().await.invoke(of_go, TIMEOUT).await.unwrap();
    assert_ne!(refusal.code, response::SUCCESS);
    assert_eq!(stored(&go).await, Some("1".into()));

    eventually("a running consumer's commits count again", async || {
        committing.oneway(offset_commit("G", "T", "0")).await;
        stored(&committing).await == Some("0".into())
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_commit_counts_only_before_its_deadline() {
    let broker = TestBroker::start().await;
    filled(&broker.client, &broker).await;
    for (left_ms, offset) in [(-60_000, None), (600_000, Some("2"))] {
        let until = broker.service().set().now_ms() + left_ms;
        let pull = Pull::of("T").group("G").with("sysFlag", "5");
        let pull = pull.with("commitOffset", "2").command();
        for request in [offset_commit("G", "T", "1"), pull] {
            let forwarded = request
                .with_ext("__RAFTMQ_HOP", "1")
                .with_ext("__RAFTMQ_UNTIL_MS", until.to_string());
            let is_late_commit = left_ms < 0 && forwarded.code != request::PULL_MESSAGE;
            let code = broker.invoke(forwarded).await.code;
            assert_eq!(code != response::SUCCESS, is_late_commit);
        }
        let key = [
            ("consumerGroup", "G"),
            ("topic", "T"),
            ("queueId", "0"),
            ("setZeroIfNotFound", "false"),
        ];
        let stored = broker.ask(request::QUERY_CONSUMER_OFFSET, &key).await;
        assert_eq!(stored.ext.get("offset"), offset);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_of_what_is_deleted_is_forgotten() {
    let broker = TestBroker::start().await;
    filled(&broker.client, &broker).await;
    let client = &broker.client;
    let state = broker.service().set().state().clone();
    let one = [("queueId", "0"), ("offset", "1")];
    assert_eq!(table(&client.invoke(reset("0", &one)).await), [(0, 1)]);
    assert_eq!(state.reset("G", "T", 0), Some(1));
    // Chosen by an administrator, too, and later.
    let copied = [
        ("srcGroup", "CG"),
        ("destGroup", "G"),
        ("topic", "T"),
        ("offline", "true"),
    ];
    let pull = Pull::of("T").command();
    assert_eq!(
        client.invoke(pull).await.code,
        response::SUCCESS,
        "makes the group"
    );
    client.commit("CG", "T", 2).await;
    client.ask_ok(request::CLONE_GROUP_OFFSET, &copied).await;
    assert_eq!(stored(client).await, Some("2".into()));
    assert_eq!(state.reset_count(), 0);

    assert_eq!(table(&client.invoke(reset("0", &one)).await), [(0, 1)]);
    client.delete_topic("T").await;
    assert_eq!(state.reset_count(), 0);
}

/// Pops in order, and acknowledges nothing.
async fn pop_in_order(client: &Client) -> Vec<String> {
    let request = pop(&[("order", "true"), ("pollTime", "5000")]);
    let popped = got(&client.invoke(request).await);
    popped.into_iter().map(|one| one.message.body).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_reset_past_a_poisonous_message_frees_its_ordered_queue() {
    let broker = TestBroker::start().await;
    broker.create_group("G").await;
    let (future, one_queue) = ("4000000000000", [("queueId", "0")]);
    for (time, more) in [(future, &[][..]), (future, &one_queue), ("-1", &one_queue)] {
        broker.send("T", "poison").await;
        assert_eq!(pop_in_order(&broker).await, ["poison"], "{time} {more:?}");
        broker.invoke_ok(reset(time, more)).await;
    }
    assert_eq!(broker.service().set().state().popped().messages(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_skips_a_poisonous_message_and_previews_that() {
    for server_side in [true, false] {
        let broker = TestBroker::start_with(move |config| {
            with_console(config);
            config.server_side_reset = server_side;
        })
        .await;
        filled(&broker.client, &broker).await;
        assert_eq!(pop_in_order(&broker).await, ["a", "b", "c", "d"]);
        let queue = serde_json::json!({"set": "broker-a", "queue": 0, "offset": "1"});
        let wanted = serde_json::json!({"topic": "T", "to": {"offsets": [queue]}});
        let change = |path| console::change(broker.service(), path, wanted.clone());
        let preview = change("POST /groups/G/reset?preview=true").await;
        let counts = [
            &preview["skipped"],
            &preview["again"],
            &preview["queues"][0]["from"],
        ];
        assert_eq!(counts, ["1", "0", "0"]);
        change("POST /groups/G/reset").await;
        assert_eq!(pop_in_order(&broker).await, ["b", "c", "d"]);
    }
}
