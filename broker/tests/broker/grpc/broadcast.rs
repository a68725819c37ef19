//! Every gRPC consumer of a group with `delivery.mode=broadcast` gets every message.

mod recoveries;
mod reports;

use raftmq_broker_core::set::BrokerSet;
use raftmq_proto::rocketmq::telemetry_command::Command;
use raftmq_proto::rocketmq::*;
use raftmq_remoting::codes::{request, response};
use serde_json::{Value, json};

use crate::consume::member_filters::reported;
use crate::grpc::grpc_client::{Client, Presented, consumer, named, own, seconds, topic};
use crate::harness::{self, Cluster, Machine, ResponseExt, Send, TestBroker, eventually, text};

/// Creates the group G with these further settings.
pub async fn create_group(admin: &harness::Client, mut group: Value) {
    group["groupName"] = "G".into();
    group["attributes"]["+delivery.mode"] = "broadcast".into();
    let code = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
    admin.ask_with_ok(code, &[], group.to_string()).await;
}

async fn stop_broadcasting(admin: &harness::Client) {
    let group = json!({"groupName": "G", "attributes": {"+delivery.mode": "clustering"}});
    let code = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
    admin.ask_with_ok(code, &[], group.to_string()).await;
}

async fn prepare(admin: &harness::Client, group: Value) {
    create_group(admin, group).await;
    topic(admin, "T", "NORMAL").await.assert_ok();
}

async fn send(admin: &harness::Client, bodies: &[&str]) {
    for body in bodies {
        admin.send("T", body).await;
    }
}

pub struct Member {
    pub client: Client,
    settings: Settings,
    stream: Presented,
}

impl Member {
    pub async fn simple(addr: &str, id: &'static str) -> Self {
        Self::with_settings(addr, id, consumer("T")).await
    }

    async fn with_settings(addr: &str, id: &'static str, settings: Settings) -> Self {
        let mut client = Client::new(addr, id).await;
        let mut stream = client.present(settings).await;
        let Command::Settings(settings) = stream.hear().await else {
            panic!("settings come first");
        };
        Self {
            client,
            settings,
            stream,
        }
    }

    async fn push(addr: &str, id: &'static str) -> Self {
        let mut member = Self::simple(addr, id).await;
        member.client.auto_renew = true;
        member
    }

    /// Receives and acknowledges until it has `last`, and returns all bodies.
    pub async fn consume_until(&mut self, last: &str) -> Vec<String> {
        let mut all = Vec::new();
        while !all.iter().any(|body| body == last) {
            let messages = self.client.receive_some("T").await;
            for message in &messages {
                assert_eq!(self.client.ack("T", message).await, Code::Ok);
            }
            all.extend(bodies(&messages));
        }
        all
    }

    async fn change_time(&mut self, message: &Message, invisible_s: i64) {
        let request = self.client.ask(ChangeInvisibleDurationRequest {
            group: Some(named("G")),
            topic: Some(named("T")),
            receipt_handle: own(message).receipt_handle().to_owned(),
            invisible_duration: Some(seconds(invisible_s)),
            ..Default::default()
        });
        let response = self.client.stub.change_invisible_duration(request).await;
        assert_eq!(
            response.unwrap().get_ref().status.as_ref().unwrap().code(),
            Code::Ok
        );
    }

    async fn give_up(&mut self, message: &Message) {
        let request = self.client.ask(ForwardMessageToDeadLetterQueueRequest {
            group: Some(named("G")),
            topic: Some(named("T")),
            receipt_handle: own(message).receipt_handle().to_owned(),
            ..Default::default()
        });
        let response = self
            .client
            .stub
            .forward_message_to_dead_letter_queue(request)
            .await;
        assert_eq!(
            response.unwrap().get_ref().status.as_ref().unwrap().code(),
            Code::Ok
        );
    }
}

fn bodies(messages: &[Message]) -> Vec<String> {
    let body = |message: &Message| String::from_utf8(message.body.to_vec()).unwrap();
    messages.iter().map(body).collect()
}

fn assert_no_retries_or_dead_letters(set: &BrokerSet) {
    let mut names = Vec::from_iter(
        set.state()
            .topics()
            .iter()
            .map(|one| one.topic_name.clone()),
    );
    // Every heartbeat creates the group's own retry topic.
    names.retain(|name| name.starts_with('%') && name != "%RETRY%G");
    assert_eq!(names, [""; 0]);
    assert_eq!(set.queue_range("%RETRY%G", 0).1, 0);
}

async fn lags(admin: &harness::Client) -> Vec<(String, String)> {
    let fields = [("question", "group"), ("at", "leader")];
    let view = admin
        .ask_with_ok(request::ADMIN_QUESTION, &fields, r#"{"group":"G"}"#)
        .await;
    let view: Value = serde_json::from_str(&text(&view)).unwrap();
    let row = |one: &Value| {
        ["clientId", "lag"]
            .map(|key| one[key].as_str().unwrap().to_owned())
            .into()
    };
    let mut all = Vec::from_iter(view["members"].as_array().unwrap().iter().map(row));
    all.sort();
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn each_member_gets_the_messages_since_its_first_request() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    send(&broker, &["old"]).await;
    let mut first = Member::simple(&broker.addr(), "first").await;
    send(&broker, &["1", "2"]).await;
    let mut second = Member::push(&broker.addr(), "second, with any text").await;
    send(&broker, &["3"]).await;
    let expected = [("first", "3"), ("second, with any text", "1")];
    assert_eq!(
        lags(&broker).await,
        expected.map(|(id, lag)| (id.to_owned(), lag.to_owned()))
    );
    assert_eq!(first.consume_until("3").await, ["1", "2", "3"]);
    assert_eq!(second.consume_until("3").await, ["3"]);
    assert!(lags(&broker).await.iter().all(|(_, lag)| lag == "0"));

    let groups = broker
        .ask_ok(request::QUERY_TOPIC_CONSUME_BY_WHO, &[("topic", "T")])
        .await;
    assert_eq!(text(&groups), r#"{"groupList":["G"]}"#);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_have_their_own_filters_and_change_them_at_once() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    let mut red = Member::simple(&broker.addr(), "red").await;
    let mut blue = Member::simple(&broker.addr(), "blue").await;
    for tags in [["red", "blue"], ["blue", "red"]] {
        [red.client.tags, blue.client.tags] = tags;
        for tag in ["red", "blue", "none"] {
            broker
                .invoke_ok(Send::to("T").body(tag).properties(&[("TAGS", tag)]))
                .await;
        }
        for member in [&mut red, &mut blue] {
            let (_, messages) = member.client.receive("T", 600).await;
            assert_eq!(bodies(&messages), [member.client.tags]);
        }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unacknowledged_message_returns_a_bounded_number_of_times_and_blocks_nothing() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({"retryMaxTimes": 0})).await;
    let mut member = Member::simple(&broker.addr(), "slow").await;
    let mut other = Member::simple(&broker.addr(), "other").await;
    send(&broker, &["held"]).await;
    let mut held = member.client.receive_some("T").await;
    send(&broker, &["next"]).await;
    assert_eq!(member.consume_until("next").await, ["next"]);
    assert_eq!(other.consume_until("next").await, ["held", "next"]);
    for attempt in [2, 3, 4] {
        member.change_time(&held[0], 0).await;
        held = member.client.receive_some("T").await;
        assert_eq!(
            (bodies(&held), own(&held[0]).delivery_attempt()),
            (vec!["held".to_owned()], attempt)
        );
    }
    member.change_time(&held[0], 0).await;
    assert_eq!(
        member.client.receive("T", 600).await.0,
        Code::MessageNotFound
    );
    let set = broker.service().set().clone();
    eventually("the message is dropped", async || {
        set.state().popped().messages() == 0
    })
    .await;
    send(&broker, &["last"]).await;
    assert_eq!(other.consume_until("last").await, ["last"]);
    assert_no_retries_or_dead_letters(&set);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_of_a_push_consumer_is_not_retried() {
    for is_fifo in [false, true] {
        let mut broker = TestBroker::start().await;
        prepare(&broker, json!({"consumeMessageOrderly": is_fifo})).await;
        let mut member = Member::push(&broker.addr(), "c").await;
        assert_eq!(
            member
                .settings
                .backoff_policy
                .as_ref()
                .unwrap()
                .max_attempts,
            1
        );
        send(&broker, &["fails"]).await;
        let failed = member.client.receive_some("T").await;
        send(&broker, &["next"]).await;
        if is_fifo {
            assert_eq!(member.client.receive("T", 0).await.0, Code::MessageNotFound);
            member.give_up(&failed[0]).await;
        } else {
            member.change_time(&failed[0], 0).await;
        }
        assert_eq!(member.consume_until("next").await, ["next"]);
        assert_eq!(broker.service().set().state().popped().messages(), 0);
        assert_no_retries_or_dead_letters(broker.service().set());
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn positions_and_unacknowledged_messages_survive_a_fail_over() {
    let machines = [(); 3].map(|()| Machine::default());
    let environments = machines.iter().map(Machine::environment).collect();
    let mut cluster = Cluster::start_on(environments, |_| {}).await;
    let leader = cluster.wait_for_leader().await;
    let admin = cluster.client(leader);
    prepare(&admin, json!({})).await;
    let mut member = Member::simple(&cluster.addr(leader), "c").await;
    send(&admin, &["done"]).await;
    member.consume_until("done").await;
    send(&admin, &["held"]).await;
    member.client.receive_some("T").await;
    send(&admin, &["unread"]).await;
    cluster.stop_one(leader).await;

    let leader = cluster.wait_for_leader().await;
    // Beyond the expiry too, which must not depend on clocks.
    machines
        .iter()
        .for_each(|machine| machine.set_clock(700_000));
    let set = cluster.set(leader).clone();
    let end = raftmq_remoting::clock::machine_ms() + 650_000;
    eventually("the invisible time has passed", async || {
        set.now_ms() >= end
    })
    .await;
    let mut member = Member::simple(&cluster.addr(leader), "c").await;
    assert_eq!(member.consume_until("unread").await, ["held", "unread"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_gone_leaves_nothing_behind() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({"attributes": {"+broadcast.expiry": "5"}})).await;
    let mut idle = Member::simple(&broker.addr(), "idle").await;
    let mut killed = Member::push(&broker.addr(), "killed").await;
    send(&broker, &["1"]).await;
    killed.client.receive_some("T").await;
    drop(killed);
    let set = broker.service().set().clone();
    let state = set.state();
    let count = |members| {
        state.members_with_offsets().len() == members
            && state.kvs("raftmq.pops.starts").len() == members
    };
    eventually("one member has expired", async || count(1)).await;
    assert_eq!(idle.consume_until("1").await, ["1"]);

    create_group(
        &broker,
        json!({"attributes": {"+broadcast.expiry": "86400"}}),
    )
    .await;
    let termination = idle.client.ask(NotifyClientTerminationRequest::default());
    idle.client
        .stub
        .notify_client_termination(termination)
        .await
        .unwrap();
    eventually("the other one is removed", async || count(0)).await;
    assert_eq!(state.popped().messages(), 0);
    assert!(state.kvs("raftmq.groupDeletions").is_empty());
    assert_no_retries_or_dead_letters(&set);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_moves_every_member() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    let fields = |time| {
        [
            ("topic", "T"),
            ("group", "G"),
            ("timestamp", time),
            ("isForce", "true"),
        ]
    };
    let code = request::INVOKE_BROKER_TO_RESET_OFFSET;
    assert_eq!(
        broker.ask(code, &fields("0")).await.code,
        response::SYSTEM_ERROR
    );
    send(&broker, &["old"]).await;
    let addr = broker.addr();
    let mut members = [
        Member::simple(&addr, "a").await,
        Member::push(&addr, "b").await,
    ];
    broker.ask_ok(code, &fields("0")).await;
    for member in &mut members {
        assert_eq!(bodies(&member.client.receive_some("T").await), ["old"]);
    }
    send(&broker, &["skipped"]).await;
    broker.ask_ok(code, &fields("-1")).await;
    assert_eq!(broker.service().set().state().popped().messages(), 0);
    send(&broker, &["new"]).await;
    for member in &mut members {
        assert_eq!(member.consume_until("new").await, ["new"]);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_misses_nothing_in_a_topic_that_is_created_again() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    let mut member = Member::simple(&broker.addr(), "c").await;
    broker.delete_topic("T").await;
    assert!(
        broker
            .service()
            .set()
            .state()
            .members_with_offsets()
            .is_empty()
    );
    topic(&broker, "T", "NORMAL").await.assert_ok();
    send(&broker, &["1", "2"]).await;
    assert_eq!(member.consume_until("2").await, ["1", "2"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_group_is_reported_until_a_dead_member_gives_way() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    let pop = async |id| {
        let name = raftmq_store::group_member::name("G", id);
        let fields = [
            ("consumerGroup", name.as_str()),
            ("topic", "T"),
            ("queueId", "-1"),
            ("maxMsgNums", "1"),
            ("invisibleTime", "1000"),
            ("pollTime", "0"),
            ("bornTime", "0"),
            ("initMode", "1"),
        ];
        broker.ask(request::POP_MESSAGE, &fields).await
    };
    let began = std::time::Instant::now();
    for hundred in 0..10 {
        let all = futures_util::future::join_all((0..100).map(|id| pop(100 * hundred + id))).await;
        assert!(
            all.iter().all(|one| one.code == response::POLLING_TIMEOUT),
            "{:?}",
            all[0]
        );
    }
    let first_try = pop(1_000).await;
    // On a very slow machine, the first members count as dead already.
    if began.elapsed().as_secs() < 30 {
        assert!(first_try.remark.unwrap().contains("at most 1000"));
        assert_eq!(reported(&broker, "fullGroups").await, ["G"]);
    }
    eventually("a new member is admitted", async || {
        assert_eq!(pop(0).await.code, response::POLLING_TIMEOUT);
        pop(1_000).await.code == response::POLLING_TIMEOUT
    })
    .await;
    let state = broker.service().set().state();
    eventually("one member is removed", async || {
        state.members_with_offsets().len() == 1_000
    })
    .await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_of_a_response_has_its_own_invisible_time() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    let mut member = Member::simple(&broker.addr(), "c").await;
    send(&broker, &["1", "2", "3"]).await;
    let held = member.client.receive_some("T").await;
    assert_eq!(bodies(&held), ["1", "2", "3"]);
    member.change_time(&held[1], 0).await;
    assert_eq!(bodies(&member.client.receive("T", 600).await.1), ["2"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_never_reached_its_member_is_no_attempt() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    let mut member = Member::simple(&broker.addr(), "c").await;
    send(&broker, &["1"]).await;
    let held = member.client.receive_some("T").await;
    let request = member.client.ask(ChangeInvisibleDurationRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: own(&held[0]).receipt_handle().to_owned(),
        invisible_duration: Some(seconds(0)),
        suspend: Some(true),
        ..Default::default()
    });
    member
        .client
        .stub
        .change_invisible_duration(request)
        .await
        .unwrap();
    assert_eq!(
        own(&member.client.receive_some("T").await[0]).delivery_attempt(),
        1
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_queues_are_reported_and_show_no_older_messages_when_they_return() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    let _early = Member::simple(&broker.addr(), "early").await;
    broker.invoke_ok(Send::to("T").queue(1).body("old")).await;
    let queues = |count| [("readQueueNums", count), ("writeQueueNums", count)];
    let fewer = broker.put_topic("T", &queues("1")).await;
    assert!(
        format!("{fewer:?}").contains("1 for the group G"),
        "{fewer:?}"
    );

    let mut member = Member::simple(&broker.addr(), "late").await;
    let pops = broker.service().door().pops.clone();
    let grow = async {
        eventually("the member waits", async || {
            !pops.waiting.account.is_empty()
        })
        .await;
        broker.put_topic("T", &queues("2")).await;
        broker.invoke_ok(Send::to("T").queue(1).body("new")).await;
    };
    assert_eq!(tokio::join!(member.consume_until("new"), grow).0, ["new"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_go_with_their_group_and_take_no_copied_offsets() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({})).await;
    let _member = Member::simple(&broker.addr(), "c").await;
    broker.create_group("H").await;
    broker.commit("H", "T", 0).await;
    let copy = [("srcGroup", "H"), ("destGroup", "G"), ("offline", "true")];
    let refused = broker.ask(request::CLONE_GROUP_OFFSET, &copy).await;
    assert_eq!(refused.code, response::SYSTEM_ERROR);

    let deletion = [("groupName", "G"), ("cleanOffset", "true")];
    broker
        .ask_ok(request::DELETE_SUBSCRIPTIONGROUP, &deletion)
        .await;
    let state = broker.service().set().state();
    eventually("the member is removed", async || {
        state.members_with_offsets().is_empty()
    })
    .await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_consumer_misses_nothing_when_its_group_begins_to_broadcast() {
    let mut broker = TestBroker::start().await;
    topic(&broker, "T", "NORMAL").await.assert_ok();
    let mut running = Member::simple(&broker.addr(), "c").await;
    send(&broker, &["1"]).await;
    running.consume_until("1").await;
    send(&broker, &["2"]).await;
    create_group(&broker, json!({})).await;
    send(&broker, &["3"]).await;
    let first = running.client.receive_some("T");
    let first = tokio::time::timeout(std::time::Duration::from_secs(10), first).await;
    assert_eq!(bodies(&first.unwrap()), ["2", "3"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poll_that_waits_while_its_group_begins_to_broadcast_takes_nothing_from_the_others() {
    let mut broker = TestBroker::start().await;
    topic(&broker, "T", "NORMAL").await.assert_ok();
    let mut waiting = Member::push(&broker.addr(), "waiting").await;
    let mut other = Member::push(&broker.addr(), "other").await;
    let change = async {
        let account = &broker.service().door().pops.waiting.account;
        eventually("the poll waits", async || !account.is_empty()).await;
        create_group(&broker, json!({})).await;
        send(&broker, &["1"]).await;
    };
    tokio::join!(waiting.consume_until("1"), change);
    send(&broker, &["2"]).await;
    let first = other.client.receive_some("T").await;
    assert_eq!(bodies(&first), ["1", "2"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_reconnects_after_the_change_gets_what_it_has_not_acknowledged() {
    let mut broker = TestBroker::start().await;
    topic(&broker, "T", "NORMAL").await.assert_ok();
    let mut running = Member::simple(&broker.addr(), "c").await;
    send(&broker, &["1"]).await;
    running.client.receive_some("T").await;
    create_group(&broker, json!({})).await;
    send(&broker, &["2"]).await;
    drop(running);
    broker.restart().await;
    let mut running = Member::simple(&broker.addr(), "c").await;
    send(&broker, &["3"]).await;
    assert_eq!(running.consume_until("3").await, ["1", "2", "3"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_the_new_leader_does_not_know_at_the_change_misses_nothing() {
    let mut broker = TestBroker::start().await;
    topic(&broker, "T", "NORMAL").await.assert_ok();
    let mut running = Member::simple(&broker.addr(), "c").await;
    send(&broker, &["1"]).await;
    running.consume_until("1").await;
    drop(running);
    broker.restart().await;
    create_group(&broker, json!({})).await;
    send(&broker, &["2"]).await;
    let mut running = Member::simple(&broker.addr(), "c").await;
    send(&broker, &["3"]).await;
    assert_eq!(running.consume_until("3").await, ["2", "3"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_stops_broadcasting_continues_from_its_slowest_member() {
    let mut broker = TestBroker::start().await;
    broker.service().door().pops.replicas.set_memory_bytes(-1);
    prepare(&broker, json!({})).await;
    let mut member = Member::simple(&broker.addr(), "c").await;
    send(&broker, &["1"]).await;
    member.consume_until("1").await;
    send(&broker, &["2", "3", "4"]).await;
    stop_broadcasting(&broker).await;
    assert_eq!(member.consume_until("4").await, ["2", "3", "4"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_consumer_misses_nothing_when_its_group_broadcasts_again() {
    let mut broker = TestBroker::start().await;
    prepare(&broker, json!({"attributes": {"+broadcast.expiry": "5"}})).await;
    let mut running = Member::simple(&broker.addr(), "c").await;
    stop_broadcasting(&broker).await;
    send(&broker, &["1"]).await;
    running.consume_until("1").await;
    let state = broker.service().set().state();
    eventually("the member has expired", async || {
        state.members_with_offsets().is_empty()
    })
    .await;
    send(&broker, &["2"]).await;
    create_group(&broker, json!({})).await;
    let first = running.client.receive("T", 3_000).await.1;
    assert_eq!(bodies(&first), ["2"]);
    broker.stop().await;
}
