//! The rows of the remoting protocol, and of the questions in ADMIN_QUESTION.

use std::collections::BTreeSet;

use raftmq_broker::remoting::requests::REQUESTS;
use raftmq_remoting::codes::request::*;
use raftmq_remoting::codes::response;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::message::stamp;
use serde_json::{Value, json};

use super::Control::{self, NotRefused, Shows, Succeeds};
use super::Expected::{self, Nothing, Own, Refusal};
use super::fixture::{DEAD_LETTERS, Fixture, GROUP, POP_RETRIES, SECRET, TOPIC, heartbeat, store};
use super::{Row, Status, check};
use crate::harness::{Client, Pull, ResponseExt, Send, TIMEOUT, command, creation, remark, text};

/// Group and topic: each of them alone is somebody else's, and then both.
const MIXED: [(&str, &str); 3] = [("shop", TOPIC), (GROUP, "orders"), (GROUP, TOPIC)];

fn client(fixture: &Fixture, user: &str) -> Client {
    Client::as_user(&fixture.broker.addr(), user, &format!("{user}pass"))
}

struct Rows<'a> {
    fixture: &'a Fixture,
    all: Vec<Row<'a>>,
}

impl Rows<'_> {
    fn add(&mut self, request: RemotingCommand, expected: Expected, control: Control) {
        let fixture = self.fixture;
        let code = name(request.code).expect("a name");
        let covers = request.ext.get("question").unwrap_or(code).to_owned();
        let field = |name| request.ext.get(name).unwrap_or_default();
        let named = ["consumerGroup", "topic", "offset"].map(field).join(" ");
        self.all.push(Row {
            request: format!("{covers} {named} {}", text(&request)),
            covers,
            expected,
            control,
            send: Box::new(move |user| {
                let request = request.clone();
                Box::pin(async move {
                    let client = client(fixture, user);
                    let response = client.invoke(request).await;
                    client.close();
                    let status = match response.code {
                        response::SUCCESS => Status::Success,
                        response::NO_PERMISSION => Status::Refused,
                        response::SYSTEM_BUSY | response::SERVICE_NOT_AVAILABLE => Status::TryAgain,
                        _ => Status::OtherError,
                    };
                    (status, format!("{} {}", remark(&response), text(&response)))
                })
            }),
        });
    }

    /// A request with the usual fields of all requests, under all names that a group has in them.
    fn request(&self, code: i32, group: &str, topic: &str) -> RemotingCommand {
        let handle = self.fixture.receipt_handle();
        let fields = [
            ("consumerGroup", group),
            ("group", group),
            ("groupName", group),
            ("compareGroup", group),
            ("srcGroup", group),
            ("destGroup", "shop"),
            ("producerGroup", "orders"),
            ("clientId", "c"),
            ("key", "k1"),
            ("maxNum", "32"),
            ("beginTimestamp", "0"),
            ("endTimestamp", "9000000000000"),
            ("timestamp", "0"),
            ("isForce", "true"),
            ("pollTime", "0"),
            ("bornTime", "0"),
            ("initMode", "0"),
            ("invisibleTime", "3600000"),
            ("extraInfo", &handle),
            ("offset", "0"),
            ("count", "1"),
            ("delayLevel", "-1"),
            ("msgId", &self.fixture.plain.offset_id),
            ("recallHandle", &self.fixture.delayed.recall_handle),
        ];
        let mut request = Pull::of(topic).code(code).command();
        for (name, value) in fields.into_iter().chain(creation(topic, &[])) {
            request.ext.set(name, value);
        }
        request
    }

    fn refused(&mut self, codes: &[i32], group: &str, topic: &str, control: Control) {
        for code in codes {
            self.add(self.request(*code, group, topic), Refusal, control);
        }
    }

    fn body(&mut self, code: i32, body: Value, control: Control) {
        self.add(
            command(code, &[]).with_body(body.to_string()),
            Refusal,
            control,
        );
    }

    fn question(&mut self, name: &str, body: Value, expected: Expected, control: Control) {
        let request = command(ADMIN_QUESTION, &[("question", name)]);
        self.add(request.with_body(body.to_string()), expected, control);
    }

    fn messages(&mut self) {
        let f = self.fixture;
        // No user gets the retries of another group as a consumer of `shop`.
        let reads = [PULL_MESSAGE, LITE_PULL_MESSAGE, PEEK_MESSAGE];
        self.refused(&reads, "shop", POP_RETRIES, NotRefused);
        self.refused(&[QUERY_MESSAGE], "shop", POP_RETRIES, Shows(SECRET));
        for topic in [TOPIC, DEAD_LETTERS] {
            let codes = [PULL_MESSAGE, LITE_PULL_MESSAGE, PEEK_MESSAGE, QUERY_MESSAGE];
            self.refused(&codes, "shop", topic, Shows(SECRET));
        }
        let by_old_id = self.request(QUERY_MESSAGE, "shop", "orders");
        let by_old_id = by_old_id.with_ext("_UNIQUE_KEY_QUERY", "true");
        self.add(
            by_old_id.with_ext("key", &f.plain.offset_id),
            Nothing,
            NotRefused,
        );
        for stored in [&f.plain, &f.delayed, &f.half] {
            let consume = self.request(CONSUME_MESSAGE_DIRECTLY, "shop", "orders");
            self.add(
                consume.with_ext("msgId", &stored.offset_id),
                Refusal,
                Shows(SECRET),
            );
            for topic in [json!("orders"), json!(TOPIC), Value::Null] {
                let control = if topic == "orders" {
                    Succeeds
                } else {
                    Shows(SECRET)
                };
                let body = json!({"topic": topic, "key": stored.offset_id, "byId": true, "begin": 0, "end": i64::MAX});
                self.question("keyed", body, Refusal, control);
            }
        }
        for position in [
            f.plain.position,
            f.delayed.position,
            f.half.position,
            f.pop_retry,
        ] {
            let view = self.request(VIEW_MESSAGE_BY_ID, "shop", "orders");
            self.add(
                view.with_ext("offset", position.to_string()),
                Refusal,
                Shows(SECRET),
            );
            let body = json!({"position": position, "whole": false});
            self.question("message", body.clone(), Refusal, Shows(SECRET));
            self.question("life", body, Refusal, Shows("stored"));
        }
        let body = json!({"position": f.false_retry.position});
        self.question("life", body, Own("%RETRY%shop"), Shows(TOPIC));
        for topic in [json!(TOPIC), Value::Null] {
            let body =
                json!({"topic": topic, "key": "pay-1", "byId": true, "begin": 0, "end": i64::MAX});
            self.question("keyed", body, Refusal, Shows(SECRET));
        }
        let body = json!({"topic": TOPIC, "from": {}, "queues": [], "begin": 0, "end": i64::MAX, "backwards": false, "limit": 9});
        self.question("browse", body, Refusal, Shows(SECRET));
        for name in ["timers", "halves"] {
            self.question(name, json!({"limit": 9}), Refusal, Shows(SECRET));
        }
    }

    fn state(&mut self) {
        self.question("board", json!({}), Own("orders"), Shows(GROUP));
        for name in [
            "replica",
            "course",
            "producers",
            "audit",
            "pending",
            "settings",
            "lags",
            "unconsumed",
            "groupProgress",
            "topicUsage",
            "removal",
            "backlog",
        ] {
            self.question(name, json!({}), Refusal, Succeeds);
        }
        self.question("flying", json!({}), Refusal, Shows(GROUP));
        self.question("group", json!({"group": GROUP}), Refusal, Shows(TOPIC));
        let lags = json!({"group": GROUP, "topic": TOPIC});
        self.question("memberLags", lags, Refusal, Succeeds);
        self.question("topic", json!({"topic": TOPIC}), Refusal, Shows(GROUP));
        for body in [json!({"group": GROUP}), json!({"topic": TOPIC})] {
            self.question("lags", body, Refusal, Succeeds);
        }
        for (topics, groups) in [
            ([TOPIC], ["shop"]),
            ([POP_RETRIES], ["shop"]),
            (["orders"], [GROUP]),
        ] {
            let body = json!({"topics": topics, "groups": groups, "sizes": true});
            self.question("details", body, Refusal, Succeeds);
        }
        let of_both = [
            QUERY_CONSUMER_OFFSET,
            GET_CONSUME_STATS,
            QUERY_CONSUME_TIME_SPAN,
            QUERY_CORRECTION_OFFSET,
            QUERY_CONSUME_QUEUE,
            QUERY_SUBSCRIPTION_BY_CONSUMER,
            INVOKE_BROKER_TO_GET_CONSUMER_STATUS,
            NOTIFICATION,
            POLLING_INFO,
        ];
        for (group, topic) in MIXED {
            self.refused(&of_both, group, topic, Succeeds);
            let body = json!({"group": group, "topic": topic, "to": "end"});
            self.question("reset", body, Refusal, Shows("queue"));
        }
        let listed = self.request(GET_CONSUME_STATS, "shop", "orders");
        self.add(
            listed.with_ext("topicList", "orders;payroll"),
            Refusal,
            Succeeds,
        );
        let of_topic = [
            SEARCH_OFFSET_BY_TIMESTAMP,
            GET_MAX_OFFSET,
            GET_MIN_OFFSET,
            GET_EARLIEST_MSG_STORETIME,
            GET_TOPIC_STATS_INFO,
            GET_TOPIC_CONFIG,
            GET_ROUTEINFO_BY_TOPIC,
            QUERY_TOPIC_CONSUME_BY_WHO,
        ];
        self.refused(&of_topic, "shop", TOPIC, Succeeds);
        let of_group = [
            GET_CONSUMER_LIST_BY_GROUP,
            GET_CONSUMER_CONNECTION_LIST,
            GET_CONSUMER_RUNNING_INFO,
            QUERY_TOPICS_BY_CONSUMER,
            GET_SUBSCRIPTIONGROUP_CONFIG,
        ];
        self.refused(&of_group, GROUP, "orders", Succeeds);
    }

    /// Naming the own topic and group opens nothing of the cluster.
    fn cluster(&mut self) {
        let lists = [
            GET_ALL_TOPIC_CONFIG,
            GET_ALL_CONSUMER_OFFSET,
            GET_BROKER_CONSUME_STATS,
            AUTH_LIST_ACL,
        ];
        self.refused(&lists, "shop", "orders", Shows(TOPIC));
        self.refused(
            &[GET_ALL_SUBSCRIPTIONGROUP_CONFIG],
            "shop",
            "orders",
            Shows(GROUP),
        );
        self.refused(&[AUTH_LIST_USER], "shop", "orders", Shows("hrpass"));
        let succeed = [
            GET_BROKER_CONFIG,
            GET_BROKER_RUNTIME_INFO,
            GET_SYSTEM_TOPIC_LIST_FROM_BROKER,
            GET_ALL_PRODUCER_INFO,
            GET_ALL_MESSAGE_REQUEST_MODE,
            GET_BROKER_HA_STATUS,
            CLEAN_EXPIRED_CONSUMEQUEUE,
            CLEAN_UNUSED_TOPIC,
            DELETE_EXPIRED_COMMITLOG,
            POP_ROLLBACK,
            RAFT_STATUS,
            RECENT_LOG,
        ];
        self.refused(&succeed, "shop", "orders", Succeeds);
        let others = [
            ADMIN_QUESTION,
            AUTHORIZE_NAMESRV_CHANGE,
            UPDATE_BROKER_CONFIG,
            GET_PRODUCER_CONNECTION_LIST,
            VIEW_BROKER_STATS_DATA,
            ADD_BROKER,
            REMOVE_BROKER,
            RAFT_TRANSFER_LEADER,
            RAFT_ADD_REPLICA,
            RAFT_REMOVE_REPLICA,
            RAFT_FINALIZE_UPGRADE,
            PROCESS_STATUS,
            ATTACH_STATUS,
            ATTACH,
            FREE_BUCKET,
            RECORD_REMOVED_SET,
            STOP_REMOVED_SET,
        ];
        self.refused(&others, "shop", "orders", NotRefused);
        for code in [SHARE_CLIENTS, QUERY_TOPIC_GROUPS, QUERY_STORED_USERS] {
            let as_replica = command(code, &[("__RAFTMQ_HOP", "1")]);
            self.add(as_replica, Refusal, Control::Refused);
        }
        self.add(command(RAFT_DRAIN, &[("undo", "true")]), Refusal, Succeeds);
        let policy = json!({"policies": [{"entries": [{"resource": "*", "actions": ["All"], "decision": "Allow"}]}]});
        let password = json!({"password": "new"});
        for (code, user, body, control) in [
            (AUTH_GET_USER, "hr", &password, Shows("hrpass")),
            (AUTH_GET_ACL, "hr", &password, Shows(TOPIC)),
            (AUTH_EXPLAIN, "hr", &password, Shows(TOPIC)),
            (AUTH_CREATE_USER, "new", &password, Succeeds),
            (AUTH_UPDATE_USER, "hr", &password, Succeeds),
            (AUTH_CREATE_ACL, "shop", &policy, Succeeds),
            (AUTH_UPDATE_ACL, "shop", &policy, Succeeds),
            (AUTH_DELETE_ACL, "hr", &password, Succeeds),
            (AUTH_DELETE_USER, "hr", &password, Succeeds),
        ] {
            let subject = format!("User:{user}");
            let fields = [
                ("username", user),
                ("subject", &subject),
                ("resource", "Topic:payroll"),
                ("action", "Sub"),
            ];
            self.add(
                command(code, &fields).with_body(body.to_string()),
                Refusal,
                control,
            );
        }
    }

    fn changes(&mut self) {
        let f = self.fixture;
        for code in [UNREGISTER_CLIENT, CHECK_CLIENT_CONFIG] {
            self.add(self.request(code, GROUP, TOPIC), Nothing, Succeeds);
        }
        for (code, control) in [
            (SEND_MESSAGE, Succeeds),
            (SEND_MESSAGE_V2, Succeeds),
            (SEND_BATCH_MESSAGE, NotRefused),
            (SEND_REPLY_MESSAGE, NotRefused),
            (SEND_REPLY_MESSAGE_V2, NotRefused),
        ] {
            // The field that this code does not read names the own topic.
            let (long, short) = match code {
                SEND_MESSAGE | SEND_REPLY_MESSAGE => (TOPIC, "orders"),
                _ => ("orders", TOPIC),
            };
            let mut send = Send::to(short).code(code).with("topic", long);
            for name in [
                "producerGroup",
                "defaultTopic",
                "defaultTopicQueueNums",
                "queueId",
                "sysFlag",
                "bornTimestamp",
                "flag",
            ] {
                send = send.with(name, "0");
            }
            self.add(send.command(), Refusal, control);
        }
        let status = command(RESEND_DEAD_LETTERS, &[("consumerGroup", GROUP)]);
        self.add(status.with_body(r#""status""#), Refusal, Succeeds);
        self.add(Send::to("%RETRY%shop_hr").command(), Refusal, Succeeds);
        for position in [
            f.plain.position,
            f.delayed.position,
            f.half.position,
            f.pop_retry,
        ] {
            let back = self.request(CONSUMER_SEND_MSG_BACK, "shop", "orders");
            let back = back.with_ext("originTopic", "orders");
            self.add(
                back.with_ext("offset", position.to_string()),
                Refusal,
                Succeeds,
            );
        }
        self.refused(&[CONSUMER_SEND_MSG_BACK], GROUP, "orders", NotRefused);
        let resume = self.request(RESUME_CHECK_HALF_MESSAGE, "shop", "orders");
        self.add(
            resume.with_ext("msgId", &f.half.offset_id),
            Refusal,
            Succeeds,
        );
        let end = self.request(END_TRANSACTION, "shop", "orders");
        let end = end
            .with_ext("msgId", &f.half.offset_id)
            .with_ext("commitLogOffset", f.half.position.to_string())
            .with_ext("tranStateTableOffset", f.half.queue_offset.to_string());
        self.add(end.with_ext("commitOrRollback", "8"), Refusal, Succeeds);
        self.add(
            self.request(RECALL_MESSAGE, "shop", "orders"),
            Nothing,
            NotRefused,
        );
        self.refused(&[RECALL_MESSAGE], "shop", TOPIC, Succeeds);
        self.refused(&[POP_MESSAGE], "shop", TOPIC, Shows(SECRET));
        self.refused(&[POP_MESSAGE], "shop", POP_RETRIES, NotRefused);
        for code in [CHANGE_MESSAGE_INVISIBLETIME, ACK_MESSAGE] {
            let own = self
                .request(code, "shop", "orders")
                .with_ext("queueId", "1");
            self.add(own, Nothing, NotRefused);
            for (group, topic) in MIXED {
                let control = if (group, topic) == (GROUP, TOPIC) {
                    Succeeds
                } else {
                    NotRefused
                };
                self.add(
                    self.request(code, group, topic).with_ext("queueId", "1"),
                    Refusal,
                    control,
                );
            }
        }
        for (group, topic) in MIXED {
            let codes = [
                UPDATE_CONSUMER_OFFSET,
                CLONE_GROUP_OFFSET,
                INVOKE_BROKER_TO_RESET_OFFSET,
            ];
            self.refused(&codes, group, topic, Succeeds);
            self.refused(&[POP_MESSAGE, PULL_MESSAGE], group, topic, NotRefused);
            let beat = command(HEART_BEAT, &[]).with_body(heartbeat("d", group, topic));
            self.add(beat, Refusal, Succeeds);
            let queue = json!({"topic": topic, "brokerName": "broker-a", "queueId": 0});
            let body = json!({"consumerGroup": group, "topic": topic, "clientId": "c", "mqSet": [queue], "mode": "POP"});
            for code in [
                LOCK_BATCH_MQ,
                UNLOCK_BATCH_MQ,
                QUERY_ASSIGNMENT,
                SET_MESSAGE_REQUEST_MODE,
            ] {
                self.body(code, body.clone(), Succeeds);
            }
            let ack = json!({"c": group, "t": topic, "r": "0", "q": 1, "so": 0, "pt": f.pop_time, "b": "AQ=="});
            self.body(BATCH_ACK_MESSAGE, json!({"acks": [ack]}), Succeeds);
        }
        // In a list the own name comes first.
        self.refused(&[UPDATE_AND_CREATE_TOPIC], "shop", TOPIC, Succeeds);
        let body = json!({"topicConfigList": [{"topicName": "orders"}, {"topicName": TOPIC}]});
        self.body(UPDATE_AND_CREATE_TOPIC_LIST, body, Succeeds);
        let group = json!({"groupName": GROUP, "retryMaxTimes": 1});
        self.body(UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, group.clone(), Succeeds);
        let body = json!({"groupConfigList": [{"groupName": "shop"}, group]});
        self.body(UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, body, Succeeds);
        self.refused(
            &[DELETE_SUBSCRIPTIONGROUP, DELETE_TOPIC_IN_BROKER],
            GROUP,
            TOPIC,
            Succeeds,
        );
        self.body(
            DELETE_SUBSCRIPTION_GROUP_LIST,
            json!({"groupNameList": ["shop", GROUP]}),
            Succeeds,
        );
        self.body(
            DELETE_TOPIC_IN_BROKER_LIST,
            json!({"topicList": ["orders", TOPIC]}),
            Succeeds,
        );
    }
}

/// The names of all questions. They have no table, so they are read from their declarations: `"name": AskName {`.
fn questions() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/core/src/admin");
    let files_of = |dir: String| std::fs::read_dir(dir).expect("the sources");
    for file in files_of(folder.to_owned()).chain(files_of(format!("{folder}/views"))) {
        let source = std::fs::read_to_string(file.expect("a file").path()).unwrap_or_default();
        let declared = source
            .lines()
            .filter_map(|line| line.trim().strip_prefix('"')?.split_once("\": Ask"));
        names.extend(declared.map(|(name, _)| name.to_owned()));
    }
    assert!(names.contains("board"));
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_code_reaches_what_belongs_to_others() {
    let fixture = &Fixture::start().await;
    let all = Vec::new();
    let mut rows = Rows { fixture, all };
    rows.messages();
    rows.state();
    rows.cluster();
    rows.changes();
    let codes = REQUESTS
        .iter()
        .map(|row| name(row.code).expect("a name").to_owned());
    check(fixture, codes.chain(questions()).collect(), rows.all).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owner_of_a_topic_finds_its_messages_wherever_they_wait() {
    let fixture = &Fixture::start().await;
    let hr = client(fixture, "hr");
    for stored in [&fixture.plain, &fixture.delayed, &fixture.half] {
        let position = stored.position.to_string();
        let viewed = hr.ask(VIEW_MESSAGE_BY_ID, &[("offset", &position)]).await;
        assert!(text(&viewed).contains(SECRET), "{}", remark(&viewed));
    }
    let fields = [("topic", TOPIC), ("msgId", &fixture.half.offset_id)];
    hr.ask_ok(RESUME_CHECK_HALF_MESSAGE, &fields).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_looks_like_a_record_is_no_message() {
    let fixture = &Fixture::start().await;
    let (shop, root) = (client(fixture, "shop"), client(fixture, "root"));
    let view = |position: i64| command(VIEW_MESSAGE_BY_ID, &[("offset", &position.to_string())]);
    let real = store(&shop, Send::to("orders")).await;
    let real = shop.invoke_ok(view(real.position)).await;
    let mut body = real.body.to_bytes().to_vec();
    // The fields of a record before its body.
    const HEAD: i64 = 88;
    // A record names its own position. Equal messages follow each other at equal distances.
    let (mut last, mut expected) = (0, 0);
    let until = std::time::Instant::now() + TIMEOUT;
    loop {
        stamp(&mut body, 0, expected + HEAD, 1);
        let position = store(&shop, Send::to("orders").body(body.clone()))
            .await
            .position;
        if position == expected {
            break;
        }
        assert!(
            std::time::Instant::now() < until,
            "no position was foreseen"
        );
        (last, expected) = (position, 2 * position - last);
    }
    assert_eq!(
        root.invoke(view(expected + HEAD)).await.code,
        response::SUCCESS,
        "it looks like one"
    );
    shop.invoke(view(expected + HEAD))
        .await
        .assert_code(response::NO_PERMISSION);
}
