//! A broker in which the topic `payroll` has a secret in every place where a message can be.

use std::sync::Arc;

use raftmq_broker::Config;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::handler::{Handler, Request};
use raftmq_remoting::header::{PopMessageResponseHeader, SendMessageResponseHeader};
use raftmq_remoting::message::{parse_offset_msg_id, sysflag};
use raftmq_remoting::signature::Credentials;
use raftmq_remoting::{ClientOptions, RemotingClient};
use serde_json::json;

use crate::access::{allow, root, user};
use crate::clients::answering::NEW;
use crate::harness::{
    Client, ResponseExt, Send, TIMEOUT, TestBroker, command, creation, eventually, header, pop,
    records, send_back, with_console, with_users,
};

/// In the body and the keys of every message of [`TOPIC`].
pub const SECRET: &str = "SECRET";
pub const TOPIC: &str = "payroll";
/// Its name begins like that of the group `shop`, and so does the name of its POP retry topic.
pub const GROUP: &str = "shop_hr";
pub const POP_RETRIES: &str = "%RETRY%shop_hr_payroll";
pub const DEAD_LETTERS: &str = "%DLQ%shop_hr";

/// A stored message.
pub struct Stored {
    pub position: i64,
    pub offset_id: String,
    pub queue_offset: i64,
    pub recall_handle: String,
}

pub struct Fixture {
    pub broker: TestBroker,
    /// In queue 0, with the id `pay-1` and the key `k1`.
    pub plain: Stored,
    /// With the id `pay-delayed`.
    pub delayed: Stored,
    /// With the id `pay-half`, of the producer group `orders`.
    pub half: Stored,
    /// A message in the retry topic of `shop` that claims to be a retry of `plain`.
    pub false_retry: Stored,
    /// The position of the message in [`POP_RETRIES`].
    pub pop_retry: i64,
    /// When [`GROUP`] took the first message of queue 1. It is still in flight.
    pub pop_time: i64,
    _consumers: [RemotingClient; 2],
}

fn settings(config: &mut Config) {
    with_users(config);
    with_console(config);
    config.recall = true;
    config.retry_topic_v2 = false;
    config.authentication_skew_ms = 0;
    config.transaction_check_interval_ms = 3_600_000;
}

/// A consumer that reveals whether it was given the secret.
struct Echo;

impl Handler for Echo {
    fn handle(&self, request: Request) {
        let has_secret = String::from_utf8_lossy(&request.cmd.body.to_bytes()).contains(SECRET);
        let body = match request.cmd.code {
            request::CONSUME_MESSAGE_DIRECTLY => {
                json!({"consumeResult": "CR_SUCCESS", "remark": if has_secret { SECRET } else { "" }})
            }
            _ => json!({"properties": {"threads": "20"}}),
        };
        request.reply(
            RemotingCommand::response(response::SUCCESS).with_body(body.to_string().into_bytes()),
        );
    }
}

pub fn heartbeat(client: &str, group: &str, topic: &str) -> String {
    let subscription = json!({"topic": topic, "subString": "*", "expressionType": "TAG"});
    let consumer = json!({"groupName": group, "subscriptionDataSet": [subscription]});
    json!({"clientID": client, "consumerDataSet": [consumer]}).to_string()
}

/// Online with the client id `c`.
async fn consumer(addr: &str, group: &str, topic: &str) -> RemotingClient {
    let options = ClientOptions {
        credentials: Some(Credentials::new("root", "rootpass")),
        ..ClientOptions::default()
    };
    let client = RemotingClient::new(options, Some(Arc::new(Echo)));
    let mut beat = command(request::HEART_BEAT, &[]).with_body(heartbeat("c", group, topic));
    beat.version = NEW;
    client
        .invoke(addr, beat, TIMEOUT)
        .await
        .expect("a response")
        .assert_ok();
    client
}

pub async fn store(client: &Client, send: Send) -> Stored {
    let sent: SendMessageResponseHeader = header(&client.invoke_ok(&send).await);
    Stored {
        position: parse_offset_msg_id(&sent.msg_id).expect("an id").1,
        offset_id: sent.msg_id,
        queue_offset: sent.queue_offset,
        recall_handle: sent.recall_handle.unwrap_or_default(),
    }
}

fn secret(id: &str, more: &[(&str, &str)]) -> Send {
    let properties = [&[("UNIQ_KEY", id), ("KEYS", "k1 SECRET-key")], more].concat();
    Send::to(TOPIC).properties(&properties).body("SECRET-body")
}

async fn dead_letter(root: &Client, group: &str, of: &Stored) {
    root.invoke_ok(send_back(of.position, group, "-1")).await;
}

impl Fixture {
    pub async fn start() -> Self {
        let broker = TestBroker::start_with(settings).await;
        let addr = broker.addr();
        let root = root(&addr).await;
        for name in ["shop", "monitor", "hr"] {
            user(&root, name).await;
        }
        for (name, resource, actions) in [
            ("shop", "Topic:orders", r#"["All"]"#),
            ("shop", "Group:shop", r#"["All"]"#),
            ("monitor", "Cluster:*", r#"["Get"]"#),
            ("hr", "Topic:payroll", r#"["All"]"#),
        ] {
            allow(&root, name, resource, actions).await.assert_ok();
        }
        for (topic, group) in [("orders", "shop"), (TOPIC, GROUP)] {
            let code = request::UPDATE_AND_CREATE_TOPIC;
            root.ask_ok(code, &creation(topic, &[])).await;
            let code = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
            let body = json!({"groupName": group}).to_string();
            root.ask_with_ok(code, &[], body).await;
        }
        let own = store(&root, Send::to("orders")).await;
        dead_letter(&root, "shop", &own).await;
        let plain = store(&root, secret("pay-1", &[])).await;
        dead_letter(&root, GROUP, &plain).await;
        let claim = [("RETRY_TOPIC", TOPIC), ("UNIQ_KEY", "pay-1")];
        let false_retry = store(&root, Send::to("%RETRY%shop").properties(&claim)).await;
        let delayed = store(&root, secret("pay-delayed", &[("TIMER_DELAY_SEC", "3600")])).await;
        let half = secret("pay-half", &[("TRAN_MSG", "true"), ("PGROUP", "orders")]);
        let half = store(&root, half.sys_flag(sysflag::TRANSACTION_PREPARED)).await;

        let take = async |queue: &str, invisible_ms: &str| {
            let fields = [
                ("consumerGroup", GROUP),
                ("topic", TOPIC),
                ("queueId", queue),
                ("invisibleTime", invisible_ms),
            ];
            store(&root, secret(&format!("pay-q{queue}"), &[]).queue(queue)).await;
            header::<PopMessageResponseHeader>(&root.invoke_ok(pop(&fields)).await)
        };
        let pop_time = take("1", "3600000").await.pop_time;
        take("2", "1").await;
        let retried = async || records(&root.pull(POP_RETRIES, 0).await);
        eventually("the message comes back", async || {
            !retried().await.is_empty()
        })
        .await;
        let pop_retry = retried().await[0].physical_offset;
        Self {
            _consumers: [
                consumer(&addr, "shop", "orders").await,
                consumer(&addr, GROUP, TOPIC).await,
            ],
            broker,
            plain,
            delayed,
            half,
            false_retry,
            pop_retry,
            pop_time,
        }
    }

    /// The receipt handle of the message in flight.
    pub fn receipt_handle(&self) -> String {
        format!("0 {} 3600000 0 0 broker-a 1 0", self.pop_time)
    }

    /// All that `shop` must not change, and the topics into which it could copy a secret.
    pub fn state(&self) -> String {
        let set = self.broker.service().set();
        let state = set.state();
        let topics = [
            TOPIC,
            POP_RETRIES,
            DEAD_LETTERS,
            "orders",
            "%RETRY%shop",
            "%DLQ%shop",
        ];
        let queues = topics.map(|topic| [0, 1, 2, 3].map(|queue| set.queue_range(topic, queue)));
        let offsets = [0, 1, 2, 3].map(|queue| state.offset(GROUP, TOPIC, queue));
        let waiting = [
            "SCHEDULE_TOPIC_XXXX",
            "rmq_sys_wheel_timer",
            "RMQ_SYS_TRANS_HALF_TOPIC",
        ];
        format!(
            "{:#?}",
            (
                (state.topic(TOPIC), state.group(GROUP), queues, offsets),
                waiting.map(|topic| set.queue_range(topic, 0)),
                state.popped().list(|_, topic| topic == TOPIC, usize::MAX),
                state.transaction(self.half.position).ok(),
                state
                    .timers()
                    .like(TOPIC, "pay-delayed", 0, i64::MAX - 1)
                    .ok(),
                (state.kvs("users"), state.kvs("policies")),
            )
        )
    }
}
