//! The same operations over gRPC. A client cannot choose a queue with this protocol, so each queue of the history is a
//! topic.
//!
//! The final reads always use remoting. So they also check that one protocol shows what the other wrote.

use std::time::Duration;

use raftmq_proto::Timestamp;
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::{
    ClientType, Code, Encoding, EndTransactionRequest, Message, MessageType, SendResultEntry,
    Settings, Subscription, SubscriptionEntry, SystemProperties, TransactionResolution,
    TransactionSource,
};
use raftmq_testbed::load::grpc::{GrpcClient, GrpcFailure, resource, tag_filter};
use tokio::time::timeout;

use super::client::{ClientThread, RequestFailure};
use super::pop::{AckHandle, PoppedMessage};
use super::requests::{Delivery, MOST_PULLED, PullResult};
use super::{Workload, value};

/// How long a pop waits: the shortest time that servers accept.
const WAIT: Duration = Duration::from_secs(5);
const HEARTBEAT: Duration = Duration::from_secs(10);
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// The type of the messages that a workload sends over gRPC. An external run gives it to its topic, as RocketMQ's proxy demands.
pub(super) fn message_type(settings: &crate::settings::Settings) -> MessageType {
    let workload = settings
        .external
        .as_ref()
        .and(Workload::named(&settings.workload));
    match workload {
        Some(Workload::PopFifo) => MessageType::Fifo,
        Some(Workload::Timer) => MessageType::Delay,
        Some(Workload::Transaction) => MessageType::Transaction,
        _ => MessageType::Normal,
    }
}

impl From<GrpcFailure> for RequestFailure {
    fn from(failed: GrpcFailure) -> Self {
        Self {
            maybe: failed.maybe,
            code: failed.code.map(i32::from),
            why: failed.why,
        }
    }
}

/// The offset and number of a message.
fn seen(message: &Message) -> (i64, u64) {
    let own = message.system_properties.as_ref();
    let offset = own.map_or(0, |own| own.queue_offset());
    let number = value::of_body(&message.body).unwrap_or(value::INVENTED);
    (offset, number)
}

/// RocketMQ's proxy serves a consumer only after it has sent its settings. This never returns.
pub(super) async fn keep_subscribed(thread: ClientThread) {
    let subscription = Subscription {
        group: Some(resource(thread.group())),
        subscriptions: vec![SubscriptionEntry {
            topic: Some(resource(&thread.queue(0).topic)),
            expression: tag_filter("*"),
        }],
        ..Subscription::default()
    };
    let settings = Settings {
        client_type: Some(ClientType::SimpleConsumer.into()),
        pub_sub: Some(PubSub::Subscription(subscription)),
        ..Settings::default()
    };
    loop {
        if let Ok(client) = thread.grpc(thread.shared.master())
            && let Ok((_open, mut commands)) = client.present(settings.clone()).await
        {
            while let Ok(Ok(Some(_))) | Err(_) = timeout(HEARTBEAT, commands.message()).await {
                // A failure also ends the stream.
                let _ = client.consumer_heartbeat(thread.group()).await;
            }
        }
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}

impl ClientThread {
    fn grpc(&self, via: u8) -> Result<GrpcClient, RequestFailure> {
        self.shared.grpc(via, self.number)
    }

    /// Sends a message of the topic's type.
    pub(super) async fn send_by_grpc(
        &self,
        via: u8,
        q: u32,
        message: u64,
        delivery: Delivery,
    ) -> Result<SendResultEntry, RequestFailure> {
        let settings = &self.shared.settings;
        let message_type = message_type(settings);
        let (body, due) = match delivery {
            Delivery::At(due_ms) => {
                let due = Timestamp {
                    seconds: due_ms / 1_000,
                    nanos: (due_ms % 1_000) as i32 * 1_000_000,
                };
                let body = value::timer_body(message, due_ms, settings.body_size());
                (body, Some(due))
            }
            _ => (value::body(message, settings.body_size()), None),
        };
        let message = Message {
            topic: Some(resource(&self.queue(q).topic)),
            system_properties: Some(SystemProperties {
                message_id: format!("{message:032X}"),
                message_type: message_type.into(),
                body_encoding: Encoding::Identity.into(),
                message_group: (message_type == MessageType::Fifo).then(|| self.number.to_string()),
                delivery_timestamp: due,
                ..SystemProperties::default()
            }),
            body: body.into(),
            ..Message::default()
        };
        let sent = self.grpc(via)?.send_message(message).await;
        let entry = sent.map_err(|failure| RequestFailure {
            // RocketMQ's proxy reports only the last of its attempts.
            maybe: failure.maybe || settings.may_repeat() && failure.code.is_some(),
            ..failure.into()
        })?;
        let status = entry.status.clone().unwrap_or_default();
        // As with remoting, RaftMQ's other statuses mean that an electing set has committed the message.
        if status.code() == Code::Ok || self.stored().len() > 1 {
            return Ok(entry);
        }
        Err(RequestFailure {
            maybe: true,
            code: Some(status.code),
            why: status.message,
        })
    }

    pub(super) async fn end_transaction_by_grpc(
        &self,
        via: u8,
        half: &SendResultEntry,
        commit: bool,
    ) -> Result<(), RequestFailure> {
        let resolution = match commit {
            true => TransactionResolution::Commit,
            false => TransactionResolution::Rollback,
        };
        let end = EndTransactionRequest {
            topic: Some(resource(&self.queue(0).topic)),
            message_id: half.message_id.clone(),
            transaction_id: half.transaction_id.clone(),
            resolution: resolution.into(),
            source: TransactionSource::SourceClient.into(),
            ..EndTransactionRequest::default()
        };
        Ok(self.grpc(via)?.end_transaction(end).await?)
    }

    pub(super) async fn commit_by_grpc(
        &self,
        via: u8,
        k: u32,
        offset: i64,
    ) -> Result<(), RequestFailure> {
        let (client, queue) = (self.grpc(via)?, self.queue(k));
        Ok(client
            .update_offset(self.group(), (&queue.topic, queue.id), offset)
            .await?)
    }

    pub(super) async fn query_by_grpc(
        &self,
        via: u8,
        k: u32,
    ) -> Result<Option<i64>, RequestFailure> {
        let (client, queue) = (self.grpc(via)?, self.queue(k));
        Ok(client
            .offset(self.group(), (&queue.topic, queue.id))
            .await?)
    }

    /// Polls a queue. Returns the result and the messages' offsets and numbers.
    pub(super) async fn poll_by_grpc(
        &self,
        via: u8,
        q: u32,
        from: i64,
    ) -> Result<(PullResult, Vec<(i64, u64)>), RequestFailure> {
        let queue = self.queue(q);
        let of = (queue.topic.as_str(), queue.id);
        let pulled = self
            .grpc(via)?
            .pull(self.group(), of, from, MOST_PULLED)
            .await?;
        let polled = PullResult {
            count: pulled.messages.len(),
            messages: Vec::new(),
            late_ms: Vec::new(),
            next: pulled.next,
            min: if pulled.moved {
                pulled.next.min(from)
            } else {
                0
            },
        };
        Ok((polled, pulled.messages.iter().map(seen).collect()))
    }

    pub(super) async fn end_by_grpc(&self, via: u8, q: u32) -> Result<i64, RequestFailure> {
        let queue = self.queue(q);
        Ok(self.grpc(via)?.end_of(&queue.topic, queue.id).await?)
    }

    pub(super) async fn pop_by_grpc(
        &self,
        via: u8,
        q: u32,
        most: i32,
    ) -> Result<Vec<PoppedMessage>, RequestFailure> {
        let topic = self.queue(q).topic;
        let invisible = Duration::from_millis(self.shared.settings.invisible_ms().into());
        let client = self.grpc(via)?;
        let messages = client.receive((self.group(), &topic), most, invisible, WAIT);
        let taken = messages.await?.into_iter().map(|message| PoppedMessage {
            message: seen(&message).1,
            times: message
                .system_properties
                .as_ref()
                .map_or(0, |own| own.delivery_attempt() - 1),
            topic: topic.clone(),
            how: AckHandle::Grpc(Box::new(message)),
        });
        Ok(taken.collect())
    }

    pub(super) async fn ack_by_grpc(
        &self,
        via: u8,
        topic: &str,
        message: &Message,
    ) -> Result<(), RequestFailure> {
        Ok(self
            .grpc(via)?
            .ack((self.group(), topic), &[message])
            .await?)
    }
}
