//! The rows of gRPC.

use std::fmt::Debug;

use futures_util::{StreamExt, stream};
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::telemetry_command::Command;
use raftmq_proto::rocketmq::{self as calls, *};
use raftmq_remoting::signature::Key;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic_prost::ProstCodec;

use super::Control::{self, NotRefused, Shows, Succeeds};
use super::Expected::{self, Nothing, Refusal};
use super::fixture::{DEAD_LETTERS, Fixture, GROUP, POP_RETRIES, SECRET, TOPIC};
use super::{Outcome, Row, Status, check};
use crate::grpc::grpc_client::{message, named, seconds, settings};
use crate::harness::TIMEOUT;

/// Makes a call, and prints its responses. On the wire every call is a stream in both directions.
async fn call<Q, A>(addr: String, user: &str, name: &str, request: Q) -> Outcome
where
    Q: prost::Message + 'static,
    A: prost::Message + Default + Debug + 'static,
{
    let endpoint = Endpoint::from_shared(format!("http://{addr}")).expect("an address");
    let mut client = Grpc::new(endpoint.connect().await.expect("a connection"));
    client.ready().await.expect("ready");
    let stays_open = name == "Telemetry";
    let rest = stream::pending().take(usize::from(stays_open));
    let mut request = tonic::Request::new(stream::iter([request]).chain(rest));
    let time = "20250101T000000Z";
    let signature = Key::new(&format!("{user}pass")).sign(time.as_bytes());
    let signature = signature.map(|byte| format!("{byte:02X}")).concat();
    let authorization = format!("MQv2-HMAC-SHA1 Credential={user}, Signature={signature}");
    for (name, value) in [
        ("authorization", &*authorization),
        ("x-mq-date-time", time),
        ("x-mq-client-id", "c"),
    ] {
        request
            .metadata_mut()
            .insert(name, value.parse().expect("text"));
    }
    request.set_timeout(TIMEOUT);
    let path = format!("/apache.rocketmq.v2.MessagingService/{name}");
    let responses = client.streaming(
        request,
        path.parse().expect("a path"),
        ProstCodec::<Q, A>::default(),
    );
    let responses = responses.await.expect("a response").into_inner();
    let responses: Vec<_> = responses
        .take(if stays_open { 1 } else { usize::MAX })
        .collect()
        .await;
    let text = format!("{responses:?}");
    let status = match text
        .split_once("code: ")
        .and_then(|(_, rest)| rest.split_once(','))
    {
        Some(("Ok", _)) => Status::Success,
        Some(("Unauthorized", _)) => Status::Refused,
        // A stream of settings ends with gRPC's own status.
        Some(("InvalidArgument", why)) if why.contains("has no permission") => Status::Refused,
        Some(("TooManyRequests", _)) => Status::TryAgain,
        _ => Status::OtherError,
    };
    (status, text)
}

struct Rows<'a> {
    fixture: &'a Fixture,
    all: Vec<Row<'a>>,
}

/// Adds a row: the call, the type of its response, the request's type and fields, and what `shop` and `root` get.
macro_rules! row {
    ($rows:expr, $name:literal -> $response:ty, $request:ident { $($field:ident: $value:expr),* }, $expected:expr, $control:expr) => {{
        #[allow(clippy::needless_update, reason = "some requests have no further fields")]
        let request = $request { $($field: $value,)* ..Default::default() };
        $rows.add::<_, $response>($name, request, $expected, $control);
    }};
}

fn queue(topic: &str) -> Option<MessageQueue> {
    Some(MessageQueue {
        topic: Some(named(topic)),
        ..Default::default()
    })
}

impl Rows<'_> {
    fn add<Q, A>(&mut self, name: &'static str, request: Q, expected: Expected, control: Control)
    where
        Q: prost::Message + Clone + Debug + 'static,
        A: prost::Message + Default + Debug + 'static,
    {
        let addr = self.fixture.broker.addr();
        self.all.push(Row {
            covers: name.to_owned(),
            request: format!("{request:?}"),
            expected,
            control,
            send: Box::new(move |user| {
                Box::pin(call::<Q, A>(addr.clone(), user, name, request.clone()))
            }),
        });
    }

    fn telemetry(&mut self, client_type: ClientType, pub_sub: PubSub) {
        let command = Some(Command::Settings(settings(client_type, pub_sub)));
        row!(self, "Telemetry" -> TelemetryCommand, TelemetryCommand { command: command }, Refusal, Succeeds);
    }

    /// `control` is for the calls that return messages.
    fn polls(&mut self, group: &str, topic: &str, control: Control) {
        let (group, wait) = (Some(named(group)), Some(seconds(5)));
        row!(self, "PullMessage" -> PullMessageResponse,
            PullMessageRequest { group: group.clone(), message_queue: queue(topic), batch_size: 1 }, Refusal, control);
        row!(self, "ReceiveMessage" -> ReceiveMessageResponse, ReceiveMessageRequest {
            group: group, message_queue: queue(topic), batch_size: 1, invisible_duration: Some(seconds(600)), long_polling_timeout: wait,
            filter_expression: Some(FilterExpression { r#type: FilterType::Tag.into(), expression: "*".to_owned() })
        }, Refusal, control);
    }

    fn of_consumers(&mut self, group: &str, topic: &str) {
        let message_queue = queue(topic);
        let subscriptions = vec![SubscriptionEntry {
            topic: Some(named(topic)),
            expression: None,
        }];
        let (group, topic) = (Some(named(group)), Some(named(topic)));
        row!(self, "QueryAssignment" -> QueryAssignmentResponse,
            QueryAssignmentRequest { group: group.clone(), topic: topic.clone() }, Refusal, NotRefused);
        row!(self, "UpdateOffset" -> UpdateOffsetResponse,
            UpdateOffsetRequest { group: group.clone(), message_queue: message_queue.clone(), offset: 1 }, Refusal, Succeeds);
        row!(self, "GetOffset" -> GetOffsetResponse,
            GetOffsetRequest { group: group.clone(), message_queue: message_queue }, Refusal, Shows("offset: 1"));
        row!(self, "SyncLiteSubscription" -> SyncLiteSubscriptionResponse,
            SyncLiteSubscriptionRequest { group: group.clone(), topic: topic }, Refusal, NotRefused);
        let subscription = Subscription {
            group,
            subscriptions,
            ..Default::default()
        };
        self.telemetry(
            ClientType::SimpleConsumer,
            PubSub::Subscription(subscription),
        );
    }

    fn with_receipt_handle(
        &mut self,
        group: &str,
        topic: &str,
        expected: Expected,
        control: Control,
    ) {
        let (group, topic, handle) = (
            Some(named(group)),
            Some(named(topic)),
            self.fixture.receipt_handle(),
        );
        row!(self, "ChangeInvisibleDuration" -> ChangeInvisibleDurationResponse, ChangeInvisibleDurationRequest {
            group: group.clone(), topic: topic.clone(), receipt_handle: handle.clone(), invisible_duration: Some(seconds(600))
        }, expected, control);
        row!(self, "ForwardMessageToDeadLetterQueue" -> ForwardMessageToDeadLetterQueueResponse, ForwardMessageToDeadLetterQueueRequest {
            group: group.clone(), topic: topic.clone(), receipt_handle: handle.clone()
        }, expected, control);
        let entry = AckMessageEntry {
            receipt_handle: handle,
            ..Default::default()
        };
        row!(self, "AckMessage" -> AckMessageResponse,
            AckMessageRequest { group: group, topic: topic, entries: vec![entry] }, expected, control);
    }

    fn of_producers(&mut self) {
        let (f, topic, own) = (self.fixture, Some(named(TOPIC)), Some(named("orders")));
        row!(self, "QueryRoute" -> QueryRouteResponse, QueryRouteRequest { topic: topic.clone() }, Refusal, NotRefused);
        let topics = vec![named("orders"), named(TOPIC)];
        self.telemetry(
            ClientType::Producer,
            PubSub::Publishing(Publishing {
                topics,
                ..Default::default()
            }),
        );
        let (foreign, first) = (message(TOPIC, "m1", "x"), message("orders", "m0", "x"));
        row!(self, "SendMessage" -> SendMessageResponse, SendMessageRequest { messages: vec![foreign.clone()] }, Refusal, Succeeds);
        row!(self, "SendMessage" -> SendMessageResponse, SendMessageRequest { messages: vec![first, foreign] }, Nothing, NotRefused);
        let id = format!(
            "{:X}-{:X}-pay-half@broker-a",
            f.half.position, f.half.queue_offset
        );
        let commit = calls::TransactionResolution::Commit.into();
        for (topic, expected, control) in [(&topic, Refusal, NotRefused), (&own, Nothing, Succeeds)]
        {
            row!(self, "EndTransaction" -> EndTransactionResponse,
                EndTransactionRequest { topic: topic.clone(), transaction_id: id.clone(), resolution: commit }, expected, control);
        }
        for (topic, expected, control) in [(own, Nothing, NotRefused), (topic, Refusal, Succeeds)] {
            row!(self, "RecallMessage" -> RecallMessageResponse,
                RecallMessageRequest { topic: topic, recall_handle: f.delayed.recall_handle.clone() }, expected, control);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_grpc_call_reaches_what_belongs_to_others() {
    let fixture = &Fixture::start().await;
    let all = Vec::new();
    let mut rows = Rows { fixture, all };
    rows.polls(GROUP, "orders", Succeeds);
    // No user gets the retries of another group as a consumer of `shop`.
    rows.polls("shop", POP_RETRIES, NotRefused);
    for topic in [TOPIC, DEAD_LETTERS] {
        rows.polls("shop", topic, Shows(SECRET));
    }
    for (group, topic) in [("shop", TOPIC), (GROUP, "orders")] {
        rows.of_consumers(group, topic);
        rows.with_receipt_handle(group, topic, Refusal, NotRefused);
    }
    rows.with_receipt_handle("shop", "orders", Nothing, NotRefused);
    rows.with_receipt_handle(GROUP, TOPIC, Refusal, Succeeds);
    row!(rows, "QueryOffset" -> QueryOffsetResponse, QueryOffsetRequest { message_queue: queue(TOPIC) }, Refusal, Succeeds);
    row!(rows, "Heartbeat" -> HeartbeatResponse, HeartbeatRequest { group: Some(named(GROUP)) }, Refusal, NotRefused);
    row!(rows, "NotifyClientTermination" -> NotifyClientTerminationResponse,
        NotifyClientTerminationRequest { group: Some(named(GROUP)) }, Refusal, NotRefused);
    rows.of_producers();

    let service = include_str!("../../../../../proto/proto/rocketmq.proto").lines();
    let calls = service.filter_map(|line| line.trim().strip_prefix("rpc ")?.split_once('('));
    check(
        fixture,
        calls.map(|(name, _)| name.to_owned()).collect(),
        rows.all,
    )
    .await;
}
