//! A client of RocketMQ 5 that speaks gRPC.

use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use raftmq_proto::Duration as Length;
use raftmq_proto::rocketmq::messaging_service_client::MessagingServiceClient;
use raftmq_proto::rocketmq::receive_message_response::Content;
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::telemetry_command::Command;
use raftmq_proto::rocketmq::*;
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::codes::request;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::client::TlsStream;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Streaming};

use crate::harness::{TIMEOUT, creation};

/// Hands out one connection.
struct Connection(Option<TokioIo<TlsStream<TcpStream>>>);

impl Service<Uri> for Connection {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = std::io::Error;
    type Future = std::future::Ready<std::io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let gone = || std::io::Error::other("it was the only one");
        std::future::ready(self.0.take().ok_or_else(gone))
    }
}

/// tonic notices a GOAWAY only with its next call, which it drops unsent. Published clients then use a new connection.
macro_rules! call {
    ($client:ident.$method:ident($message:expr)) => {{
        let message = $message;
        let (first, second) = ($client.ask(message.clone()), $client.ask(message));
        match $client.stub.$method(first).await {
            Err(status) if status.message() == "operation was canceled" => {
                $client.stub.$method(second).await.unwrap()
            }
            response => response.unwrap(),
        }
    }};
}

/// A client with its connection.
pub struct Client {
    pub stub: MessagingServiceClient<Channel>,
    id: &'static str,
    /// Receives as a push consumer.
    pub auto_renew: bool,
    pub tags: &'static str,
    pub poll_seconds: i64,
    pub attempt: Option<&'static str>,
    pub language: &'static str,
    pub timeout: Duration,
}

impl Client {
    pub async fn new(addr: &str, id: &'static str) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{addr}")).unwrap();
        let stub = MessagingServiceClient::new(endpoint.connect().await.unwrap());
        Self {
            stub,
            id,
            auto_renew: false,
            tags: "*",
            poll_seconds: 5,
            attempt: None,
            language: "JAVA",
            timeout: TIMEOUT,
        }
    }

    /// Over a connection that is there.
    pub async fn over(tls: TlsStream<TcpStream>, id: &'static str) -> Self {
        let endpoint = Endpoint::from_static("http://broker");
        let connection = Connection(Some(TokioIo::new(tls)));
        let channel = endpoint.connect_with_connector(connection).await.unwrap();
        let stub = MessagingServiceClient::new(channel);
        Self {
            stub,
            id,
            auto_renew: false,
            tags: "*",
            poll_seconds: 5,
            attempt: None,
            language: "JAVA",
            timeout: TIMEOUT,
        }
    }

    pub fn ask<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        metadata.insert("x-mq-client-id", self.id.parse().unwrap());
        metadata.insert("x-mq-language", self.language.parse().unwrap());
        metadata.insert("x-mq-client-version", "5.2.0".parse().unwrap());
        request.set_timeout(self.timeout);
        request
    }

    pub async fn send(&mut self, message: Message) -> SendMessageResponse {
        let messages = vec![message];
        call!(self.send_message(SendMessageRequest { messages })).into_inner()
    }

    pub async fn receive(&mut self, topic: &str, invisible_s: i64) -> (Code, Vec<Message>) {
        self.receive_from(named("G"), named(topic), invisible_s)
            .await
    }

    /// Receives until there are messages.
    pub async fn receive_some(&mut self, topic: &str) -> Vec<Message> {
        for _ in 0..6 {
            if let (Code::Ok, messages) = self.receive(topic, 600).await {
                return messages;
            }
        }
        panic!("no message of {topic} arrives");
    }

    /// Gives up a receive that waits for messages.
    pub async fn cancel_a_receive(&mut self, topic: &str) {
        let receive = tokio::time::timeout(Duration::from_millis(500), self.receive(topic, 0));
        receive.await.expect_err("the receive waits");
    }

    fn filter(&self) -> Option<FilterExpression> {
        Some(FilterExpression {
            r#type: FilterType::Tag.into(),
            expression: self.tags.to_owned(),
        })
    }

    pub async fn receive_from(
        &mut self,
        group: Resource,
        topic: Resource,
        invisible_s: i64,
    ) -> (Code, Vec<Message>) {
        let queue = MessageQueue {
            topic: Some(topic),
            id: -1,
            ..Default::default()
        };
        self.receive_of(group, queue, invisible_s).await
    }

    pub async fn receive_of(
        &mut self,
        group: Resource,
        queue: MessageQueue,
        invisible_s: i64,
    ) -> (Code, Vec<Message>) {
        let request = ReceiveMessageRequest {
            group: Some(group),
            message_queue: Some(queue),
            filter_expression: self.filter(),
            batch_size: 32,
            invisible_duration: Some(seconds(invisible_s)),
            auto_renew: self.auto_renew,
            long_polling_timeout: Some(seconds(self.poll_seconds)),
            attempt_id: self.attempt.map(str::to_owned),
        };
        let answer = call!(self.receive_message(request));
        let mut answers: Streaming<ReceiveMessageResponse> = answer.into_inner();
        let (mut code, mut messages) = (Code::Unspecified, Vec::new());
        while let Some(answer) = answers.message().await.unwrap() {
            match answer.content.unwrap() {
                Content::Status(status) => code = status.code(),
                Content::Message(message) => messages.push(message),
                Content::DeliveryTimestamp(_) => {}
            }
        }
        (code, messages)
    }

    /// What a queue has from there on, and where the next messages are.
    pub async fn pull(
        &mut self,
        queue: Option<MessageQueue>,
        offset: i64,
    ) -> (Code, Vec<Message>, i64) {
        use pull_message_response::Content;
        let request = self.ask(PullMessageRequest {
            group: Some(named("G")),
            message_queue: queue,
            offset,
            filter_expression: self.filter(),
            batch_size: 32,
            ..Default::default()
        });
        let mut answers = self.stub.pull_message(request).await.unwrap().into_inner();
        let (mut code, mut messages, mut next) = (Code::Unspecified, Vec::new(), -1);
        while let Some(answer) = answers.message().await.unwrap() {
            match answer.content.unwrap() {
                Content::Status(status) => code = status.code(),
                Content::Message(message) => messages.push(message),
                Content::NextOffset(offset) => next = offset,
            }
        }
        (code, messages, next)
    }

    pub async fn ack(&mut self, topic: &str, message: &Message) -> Code {
        let own = own(message);
        let request = AckMessageRequest {
            group: Some(named("G")),
            topic: Some(named(topic)),
            entries: vec![AckMessageEntry {
                message_id: own.message_id.clone(),
                receipt_handle: own.receipt_handle().to_owned(),
                ..Default::default()
            }],
        };
        let answer = call!(self.ack_message(request)).into_inner();
        answer.status.unwrap().code()
    }

    /// Opens its stream and says what it is.
    pub async fn present(&mut self, settings: Settings) -> Presented {
        let (say, said) = mpsc::unbounded_channel();
        let commands = UnboundedReceiverStream::new(said);
        let mut request = self.ask(commands);
        request.metadata_mut().remove("grpc-timeout");
        let answer = self.stub.telemetry(request).await.unwrap();
        let mut presented = Presented {
            say,
            hears: answer.into_inner(),
        };
        presented.say(Command::Settings(settings));
        presented
    }
}

pub struct Presented {
    say: mpsc::UnboundedSender<TelemetryCommand>,
    hears: Streaming<TelemetryCommand>,
}

impl Presented {
    pub fn say(&mut self, command: Command) {
        let command = TelemetryCommand {
            status: None,
            command: Some(command),
        };
        self.say.send(command).unwrap();
    }

    /// Returns the last command.
    pub async fn wait_until_closed(&mut self) -> Option<Command> {
        let mut last = None;
        let closed = async {
            while let Ok(Some(next)) = self.hears.message().await {
                last = next.command;
            }
        };
        tokio::time::timeout(TIMEOUT * 3, closed).await.unwrap();
        last
    }

    pub async fn hear(&mut self) -> Command {
        let heard = tokio::time::timeout(TIMEOUT, self.hears.message());
        heard.await.unwrap().unwrap().unwrap().command.unwrap()
    }
}

pub fn named(name: &str) -> Resource {
    Resource {
        name: name.to_owned(),
        ..Default::default()
    }
}

pub fn seconds(seconds: i64) -> Length {
    Length { seconds, nanos: 0 }
}

pub fn own(message: &Message) -> &SystemProperties {
    message.system_properties.as_ref().unwrap()
}

pub fn message(topic: &str, id: &str, body: &'static str) -> Message {
    Message {
        topic: Some(named(topic)),
        user_properties: [("colour".to_owned(), "red".to_owned())].into(),
        system_properties: Some(SystemProperties {
            tag: Some("TagA".to_owned()),
            keys: vec!["k1".to_owned(), "k2".to_owned()],
            message_id: id.to_owned(),
            body_encoding: Encoding::Identity.into(),
            message_type: MessageType::Normal.into(),
            ..Default::default()
        }),
        body: body.into(),
    }
}

pub fn settings(client_type: ClientType, pub_sub: PubSub) -> Settings {
    Settings {
        client_type: Some(client_type.into()),
        pub_sub: Some(pub_sub),
        ..Default::default()
    }
}

pub fn consumer(topic: &str) -> Settings {
    let subscription = Subscription {
        group: Some(named("G")),
        subscriptions: vec![SubscriptionEntry {
            topic: Some(named(topic)),
            expression: None,
        }],
        ..Default::default()
    };
    settings(
        ClientType::SimpleConsumer,
        PubSub::Subscription(subscription),
    )
}

pub async fn topic(client: &crate::harness::Client, name: &str, kind: &str) -> RemotingCommand {
    let attributes = format!("+message.type={kind}");
    let fields = creation(
        name,
        &[
            ("readQueueNums", "2"),
            ("writeQueueNums", "2"),
            ("attributes", &attributes),
        ],
    );
    client.ask(request::UPDATE_AND_CREATE_TOPIC, &fields).await
}
