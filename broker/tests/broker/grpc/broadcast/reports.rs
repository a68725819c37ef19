//! Reports and changes that go by a group's offsets take those of the members.

use raftmq_broker_core::consume::stuck_queues;
use raftmq_remoting::body::ConsumeStats;

use super::*;
use crate::consume::lag::assert_lag_everywhere;
use crate::consume::successors::{consume_from, join};
use crate::harness::{pop_all, send_back, small, with_all_views, with_console};
use crate::retention::one_short_disk::{COUNT, fill};
use crate::retention::range;
use crate::retention::unconsumed::{counts, group_at, losses, report};
use crate::{console, http};

async fn lag_in_topic(broker: &TestBroker) -> i64 {
    let fields = [("consumerGroup", "G"), ("topic", "T")];
    let stats: ConsumeStats = broker
        .ask_ok(request::GET_CONSUME_STATS, &fields)
        .await
        .json();
    let queues = stats.offset_table.values();
    queues
        .map(|one| one.broker_offset - one.consumer_offset)
        .sum()
}

async fn backlog(broker: &TestBroker) -> Vec<Value> {
    let question = [("question", "backlog")];
    broker
        .ask_with_ok(request::ADMIN_QUESTION, &question, "{}")
        .await
        .json()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lag_of_a_group_is_that_of_its_slowest_connected_member() {
    let mut broker = TestBroker::start_with(with_all_views).await;
    send(&broker, &["old"; 5]).await;
    create_group(&broker, json!({})).await;
    // Nothing moves the group's shared offset any more.
    broker.commit("G", "T", 0).await;
    let mut fast = Member::simple(&broker.addr(), "fast").await;
    let mut slow = Member::simple(&broker.addr(), "slow").await;
    send(&broker, &["1"]).await;
    slow.client.receive_some("T").await;
    send(&broker, &["2", "3"]).await;
    fast.consume_until("3").await;
    assert_lag_everywhere(&broker, 3).await;
    assert_eq!(lag_in_topic(&broker).await, 3);
    let topic = console::get(broker.service(), "/topics/T").await;
    assert_eq!(topic["groupList"][0]["lag"], "3", "{topic}");
    let (_, metrics) = http::get(broker.service(), "/metrics").await;
    assert!(!metrics.contains('\u{1f}'));

    // Every deployment leaves positions behind that nobody will use.
    drop(slow);
    eventually("the member has gone", async || {
        lag_in_topic(&broker).await == 0
    })
    .await;
    assert_lag_everywhere(&broker, 0).await;
    broker.stop().await;
}

fn without_subscriptions() -> Settings {
    let mut settings = consumer("T");
    if let Some(settings::PubSub::Subscription(subscription)) = &mut settings.pub_sub {
        subscription.subscriptions.clear();
    }
    settings
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_left_its_last_topic_has_no_lag() {
    let mut broker = TestBroker::start_with(with_all_views).await;
    prepare(&broker, json!({})).await;
    let mut member = Member::simple(&broker.addr(), "c").await;
    send(&broker, &["1"]).await;
    member.consume_until("1").await;
    send(&broker, &["2", "3"]).await;
    assert_eq!(lag_in_topic(&broker).await, 2);
    for _ in 0..2 {
        member
            .stream
            .say(Command::Settings(without_subscriptions()));
        member.stream.hear().await;
        assert_eq!(lag_in_topic(&broker).await, 0);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_states_no_subscriptions_has_a_lag() {
    let mut broker = TestBroker::start_with(with_all_views).await;
    prepare(&broker, json!({})).await;
    let mut member = Member::with_settings(&broker.addr(), "c", without_subscriptions()).await;
    // Its first receive starts it, and the messages before that are not its own.
    let start = async {
        let state = broker.service().set().state();
        let has_started = async || !state.members_with_offsets().is_empty();
        eventually("the member has started", has_started).await;
        send(&broker, &["1"]).await;
    };
    tokio::join!(member.consume_until("1"), start);
    send(&broker, &["2", "3"]).await;
    assert_lag_everywhere(&broker, 2).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_consumer_has_its_position_and_lag_before_its_first_poll_as_a_member() {
    for settings in [consumer("T"), without_subscriptions()] {
        let mut broker = TestBroker::start_with(with_all_views).await;
        send(&broker, &["1"]).await;
        let mut running = Member::with_settings(&broker.addr(), "c", settings).await;
        running.consume_until("1").await;
        send(&broker, &["2", "3"]).await;
        create_group(&broker, json!({})).await;
        let state = broker.service().set().state();
        let has_started = async || !state.members_with_offsets().is_empty();
        eventually("the member has started", has_started).await;
        assert_lag_everywhere(&broker, 2).await;
        assert_eq!(running.consume_until("3").await, ["2", "3"]);
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_preview_of_a_reset_counts_for_the_slowest_member() {
    let mut broker = TestBroker::start_with(with_console).await;
    prepare(&broker, json!({})).await;
    let mut fast = Member::simple(&broker.addr(), "fast").await;
    let mut slow = Member::simple(&broker.addr(), "slow").await;
    send(&broker, &["1"]).await;
    slow.client.receive_some("T").await;
    send(&broker, &["2", "3"]).await;
    fast.consume_until("3").await;
    let (what, skip) = (
        "POST /groups/G/reset?preview=true",
        json!({"topic": "T", "to": "end"}),
    );
    let preview = console::change(broker.service(), what, skip).await;
    assert_eq!(preview["skipped"], "3", "{preview}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_reports_the_member_that_loses_most() {
    let mut broker = TestBroker::start_with(small).await;
    send(&broker, &["old"]).await;
    create_group(&broker, json!({})).await;
    broker.commit("G", "T", 0).await;
    let _slow = Member::simple(&broker.addr(), "slow").await;
    send(&broker, &["1"]).await;
    let _late = Member::simple(&broker.addr(), "late").await;
    fill(&broker).await;
    let set = broker.service().set().clone();
    eventually("the segments are sealed", async || {
        set.replica.boundaries().len() >= 4
    })
    .await;
    let risks = report(&broker).await.risks;
    let risks = Vec::from_iter(risks.iter().map(|one| (&*one.group, one.messages)));
    assert_eq!(risks, [("G", COUNT + 1)]);

    eventually("the segments are deleted", async || {
        broker.ask(request::DELETE_EXPIRED_COMMITLOG, &[]).await;
        range(&set).0 > 2 && set.replica.boundaries().len() == 1
    })
    .await;
    let expected = counts(&[("G", range(&set).0 - 1)]);
    eventually("the loss is counted", async || {
        losses(&broker).await == expected
    })
    .await;
    drop(set);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_removal_of_a_set_waits_for_the_remoting_consumers_of_the_group_too() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    let mut member = Member::simple(&broker.addr(), "c").await;
    join(&broker, "BROADCASTING", &["T"]).await;
    send(&broker, &["1"]).await;
    member.consume_until("1").await;
    broker.configure("brokerPermission=4").await;
    assert_eq!(backlog(&broker).await.len(), 1);
    for queue in [0, 1] {
        consume_from(&broker, "T", queue, 0).await;
    }
    assert_eq!(backlog(&broker).await.len(), 0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_skip_moves_the_shared_offsets_too() {
    let mut broker = TestBroker::start().await;
    send(&broker, &["1", "2"]).await;
    group_at(&broker, "G", 0).await;
    pop_all(&broker.client, 2).await;
    send(&broker, &["3"]).await;
    create_group(&broker, json!({})).await;
    assert_eq!(backlog(&broker).await.len(), 1);
    let skip = [
        ("topic", "T"),
        ("group", "G"),
        ("timestamp", "-1"),
        ("isForce", "true"),
    ];
    broker
        .ask_ok(request::INVOKE_BROKER_TO_RESET_OFFSET, &skip)
        .await;
    assert_eq!(backlog(&broker).await.len(), 0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_dead_letters_are_not_resent_to_a_retry_topic_that_no_member_reads() {
    let mut broker = TestBroker::start_with(with_console).await;
    broker.create_group("G").await;
    send(&broker, &["dead"]).await;
    let pulled = harness::records(&broker.pull("T", 0).await);
    broker
        .invoke_ok(send_back(pulled[0].physical_offset, "G", "-1"))
        .await;
    create_group(&broker, json!({})).await;
    let (addr, what) = (console::console(broker.service()), "POST /dead/G/resend");
    let refused = console::ask(addr, what, "", &json!({})).await;
    assert!(
        refused.json.to_string().contains("broadcasts"),
        "{}",
        refused.json
    );
    console::change(broker.service(), what, json!({"topic": "T"})).await;
    assert_eq!(broker.bodies("T", 1, 1).await, ["dead"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_members_of_an_ordered_group_block_is_reported_once() {
    let mut broker = TestBroker::start_with(|config| config.stuck_queue_seconds = 1).await;
    prepare(&broker, json!({"consumeMessageOrderly": true})).await;
    let addr = broker.addr();
    let mut members = [
        Member::push(&addr, "a").await,
        Member::push(&addr, "b").await,
    ];
    send(&broker, &["hangs"]).await;
    for member in &mut members {
        member.client.receive_some("T").await;
    }
    let stuck = || stuck_queues::oldest(broker.service().set());
    eventually("the queue is reported", async || !stuck().is_empty()).await;
    assert_eq!(
        Vec::from_iter(stuck().into_iter().map(|one| one.group)),
        ["G"]
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_a_member_blocks_is_reported_although_its_group_has_shared_offsets() {
    let mut broker = TestBroker::start_with(|config| config.stuck_queue_seconds = 1).await;
    send(&broker, &["old"]).await;
    create_group(&broker, json!({"consumeMessageOrderly": true})).await;
    broker.commit("G", "T", 0).await;
    let mut member = Member::push(&broker.addr(), "a").await;
    send(&broker, &["hangs"]).await;
    member.client.receive_some("T").await;
    let stuck = || stuck_queues::oldest(broker.service().set());
    eventually("the queue is reported", async || !stuck().is_empty()).await;
    assert_eq!(stuck()[0].offset, 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_a_remoting_consumer_blocks_is_reported_although_its_group_broadcasts() {
    let mut broker = TestBroker::start_with(|config| config.stuck_queue_seconds = 1).await;
    send(&broker, &["done", "hangs"]).await;
    group_at(&broker, "G", 1).await;
    create_group(&broker, json!({})).await;
    let subscription = json!({"topic": "T", "subString": "*", "subVersion": 1});
    let heartbeat = json!({"clientID": "pushed", "consumerDataSet": [{"groupName": "G", "messageModel": "CLUSTERING",
        "consumeType": "CONSUME_PASSIVELY", "consumeFromWhere": "CONSUME_FROM_LAST_OFFSET",
        "subscriptionDataSet": [subscription]}]});
    broker
        .ask_with_ok(request::HEART_BEAT, &[], heartbeat.to_string())
        .await;
    let stuck = || stuck_queues::oldest(broker.service().set());
    eventually("the queue is reported", async || !stuck().is_empty()).await;
    assert_eq!(stuck()[0].offset, 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_returns_after_its_expiry_is_reported_with_what_it_has_missed() {
    let returns = async |restarts: bool| {
        let mut broker = TestBroker::start().await;
        prepare(&broker, json!({"attributes": {"+broadcast.expiry": "5"}})).await;
        let mut member = Member::simple(&broker.addr(), "c").await;
        send(&broker, &["done"]).await;
        member.consume_until("done").await;
        send(&broker, &["held"]).await;
        member.client.receive_some("T").await;
        send(&broker, &["unread"]).await;
        drop(member);
        eventually("the member has expired", async || {
            let state = broker.service().set().state();
            state.kvs("raftmq.pops.starts").is_empty()
        })
        .await;
        send(&broker, &["later"; 3]).await;
        if restarts {
            broker.restart().await;
        }
        let _new = Member::simple(&broker.addr(), "new").await;
        let mut member = Member::simple(&broker.addr(), "c").await;
        send(&broker, &["back"]).await;
        assert_eq!(member.consume_until("back").await, ["back"]);
        let rows = reported(&broker, "ofExpiredMembers").await;
        assert_eq!((rows.len(), &rows[0]["group"]), (1, &json!("G")));
        rows[0]["messages"].as_i64().unwrap()
    };
    let (missed, estimate) = tokio::join!(returns(false), returns(true));
    assert_eq!(missed, 5);
    // Another leader knows only roughly when the member has left.
    assert!((3..=6).contains(&estimate), "{estimate}");
}
