//! PullMessage, UpdateOffset, GetOffset, QueryOffset: for a consumer that owns its queues. RocketMQ's proxy leaves them out.

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker_core::consume::account::Account;
use raftmq_broker_core::consume::pull::{PullRequest, PullResult, PullStatus, Selector};
use raftmq_broker_core::consume::waiting::ConsumerRequest;
use raftmq_broker_core::failure::Failure;
use raftmq_broker_core::set::read::expiring;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_proto::Duration as Length;
use raftmq_proto::rocketmq::pull_message_response::Content;
use raftmq_proto::rocketmq::{
    FilterType, GetOffsetRequest, GetOffsetResponse, MessageQueue, PullMessageRequest,
    PullMessageResponse, QueryOffsetPolicy, QueryOffsetRequest, QueryOffsetResponse, Resource,
    Status, SyncLiteSubscriptionRequest, SyncLiteSubscriptionResponse, UpdateOffsetRequest,
    UpdateOffsetResponse,
};
use raftmq_raft::Boundary;
use raftmq_remoting::ByteStr;
use raftmq_remoting::message::StoredRecord;
use raftmq_store::OffsetCommit;
use tokio::sync::oneshot;

use super::GrpcDoor;
use super::call::{Listed, Unary, outcome};
use super::caller::Caller;
use super::codes::{self, Code, Refused};
use super::message::{DeliveryFields, is_undecodable, length, millis, show};
use super::receive::{MAX_ANSWER, WAY_BACK};
use super::route::{group_of, topic_of};

/// Messages of one answer.
const MAX_MESSAGES: i32 = 1_024;
/// Longest wait for a message.
const MAX_WAIT: Duration = Duration::from_secs(20);

/// A queue by its topic's stored name.
struct Queue {
    topic: String,
    id: i32,
}

fn queue_of(door: &GrpcDoor, queue: Option<&MessageQueue>) -> Result<Queue, Refused> {
    let topic = topic_of(door, queue.and_then(|queue| queue.topic.as_ref()))?;
    let id = queue.map_or(0, |queue| queue.id);
    let Some(config) = door.set.state().topic(&topic) else {
        let why = format!("topic[{topic}] not exist");
        return Err(Refused::new(Code::TopicNotFound, why));
    };
    if !(0..config.read_queue_nums).contains(&id) {
        let why = format!("queueId[{id}] is illegal, topic is {topic}");
        return Err(Refused::new(Code::BadRequest, why));
    }
    Ok(Queue { topic, id })
}

fn known_group(door: &GrpcDoor, group: Option<&Resource>) -> Result<String, Refused> {
    let group = group_of(group)?;
    match door.set.has_group(&group) {
        true => Ok(group),
        false => {
            let why = format!("subscription group [{group}] does not exist");
            Err(Refused::new(Code::ConsumerGroupNotFound, why))
        }
    }
}

/// How long this consumer waits for a message; None: not at all.
fn wait_of(caller: &Caller, wanted: Option<&Length>) -> Option<Duration> {
    let wanted = u64::try_from(wanted.map_or(0, length)).unwrap_or(0);
    let wait = Duration::from_millis(wanted).min(MAX_WAIT);
    let wait = wait.min(caller.left().saturating_sub(WAY_BACK));
    (!wait.is_zero()).then_some(wait)
}

fn told(content: Content) -> PullMessageResponse {
    PullMessageResponse {
        content: Some(content),
    }
}

impl Listed for PullMessageRequest {
    type Item = PullMessageResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/PullMessage";

    fn account(door: &GrpcDoor) -> &Arc<Account> {
        &door.pulls.waiting.account
    }

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<Vec<PullMessageResponse>, Refused> {
        let queue = queue_of(door, self.message_queue.as_ref())?;
        let group = known_group(door, self.group.as_ref())?;
        let filter = self.filter_expression.clone().unwrap_or_default();
        let kind = match filter.r#type() {
            FilterType::Sql => "SQL92",
            _ => "TAG",
        };
        let checked = door.pulls.check(PullRequest {
            group: ByteStr::from(group.as_str()),
            topic: ByteStr::from(queue.topic),
            queue_id: queue.id,
            offset: self.offset,
            count: self.batch_size.clamp(1, MAX_MESSAGES),
            suspend: wait_of(caller, self.long_polling_timeout.as_ref()),
            selector: Selector::Exact(kind.to_owned(), filter.expression),
            lite: true,
            consumer: caller.addr,
        });
        let pull = checked.map_err(|refused| match refused.forbidden {
            Some(_) => Refused::new(Code::Forbidden, refused.refusal.remark),
            None => Failure::from(refused.refusal).into(),
        })?;
        let (told_to, hears) = oneshot::channel();
        let waits = Waits {
            told: told_to,
            bytes: caller.bytes,
        };
        door.pulls.run(pull, Box::new(waits), true);
        let pulled = hears.await.map_err(|_| Refused::Elsewhere)??;
        let topic = self.message_queue.as_ref().and_then(|q| q.topic.clone());
        Ok(answer(
            LocalState::of(self),
            &topic.unwrap_or_default(),
            &group,
            &pulled,
        ))
    }

    fn refuse(status: Status) -> Vec<PullMessageResponse> {
        vec![told(Content::Status(status))]
    }
}

/// A status, the messages, and where the next ones are.
fn answer(
    local: LocalState,
    topic: &Resource,
    group: &str,
    pulled: &PullResult,
) -> Vec<PullMessageResponse> {
    let mut status = match pulled.status {
        PullStatus::Found => codes::ok(local),
        PullStatus::NotFound | PullStatus::Retry => {
            codes::status(Code::MessageNotFound, pulled.name)
        }
        PullStatus::Moved => codes::status(Code::IllegalOffset, pulled.name),
    };
    let (mut messages, mut bytes, mut next) = (Vec::new(), 0, pulled.next);
    for record in pulled.parts.iter() {
        let offsets = || StoredRecord::parse(record).map_or(next..next, |one| one.queue_offsets());
        if bytes > MAX_ANSWER {
            // What was packed tightly may be large: the rest comes with the next answer.
            next = offsets().start;
            break;
        }
        let fields = DeliveryFields {
            topic,
            handle: None,
            invisible_ms: 0,
            tries: 0,
            group: Some(group),
        };
        let message = show(record, fields);
        if message.as_ref().is_some_and(is_undecodable) {
            // It gets a response of its own, with which the consumer can go on behind it.
            let offsets = offsets();
            next = offsets.start;
            if messages.is_empty() {
                let why = format!("the body at the offset {next} cannot be decompressed");
                (status, next) = (codes::status(Code::MessageCorrupted, why), offsets.end);
            }
            break;
        }
        bytes += message.as_ref().map_or(0, |message| message.body.len());
        messages.extend(message.map(Content::Message));
    }
    let all = std::iter::once(Content::Status(status)).chain(messages);
    let all = all.chain([Content::NextOffset(next)]);
    all.map(told).collect()
}

/// A consumer that waits.
struct Waits {
    told: oneshot::Sender<Result<PullResult, Failure>>,
    /// Of its call.
    bytes: usize,
}

impl ConsumerRequest<PullResult> for Waits {
    fn is_gone(&self) -> bool {
        self.told.is_closed()
    }

    fn wait(&mut self) {}

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.bytes
    }

    fn answer(self: Box<Self>, outcome: Result<PullResult, Failure>) {
        // A consumer that has left pulls the same messages again.
        let _ = self.told.send(outcome);
    }
}

impl Unary for UpdateOffsetRequest {
    type Answer = UpdateOffsetResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/UpdateOffset";
    // A repeated commit could undo a newer one.
    const REPEATABLE: bool = false;

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<UpdateOffsetResponse, Refused> {
        let queue = queue_of(door, self.message_queue.as_ref())?;
        if self.offset < 0 {
            let why = format!("{} is no offset", self.offset);
            return Err(Refused::new(Code::IllegalOffset, why));
        }
        let commit = OffsetCommit {
            group: known_group(door, self.group.as_ref())?,
            topic: queue.topic,
            queue_id: queue.id,
            offset: self.offset,
        };
        // One that is older than a reset does not count, and is no error.
        let (confirmed, _) = outcome(door, |done| {
            door.offsets.commit(commit, caller.deadline, done)
        })
        .await?;
        Ok(self.refuse(codes::ok(confirmed)))
    }

    fn refuse(&self, status: Status) -> UpdateOffsetResponse {
        UpdateOffsetResponse {
            status: Some(status),
        }
    }
}

impl Unary for GetOffsetRequest {
    type Answer = GetOffsetResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/GetOffset";
    const REPEATABLE: bool = true;

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<GetOffsetResponse, Refused> {
        let queue = queue_of(door, self.message_queue.as_ref())?;
        let group = known_group(door, self.group.as_ref())?;
        outcome(door, |done| {
            door.offsets.after_commits(caller.deadline, done)
        })
        .await?;
        let lease = door.set.lease()?;
        match door.set.state().offset(&group, &queue.topic, queue.id) {
            Some(offset) => Ok(GetOffsetResponse {
                status: Some(codes::ok(lease)),
                offset,
            }),
            None => {
                let why = format!("{group} has no offset in this queue");
                Err(Refused::new(Code::OffsetNotFound, why))
            }
        }
    }

    fn refuse(&self, status: Status) -> GetOffsetResponse {
        GetOffsetResponse {
            status: Some(status),
            offset: 0,
        }
    }
}

impl Unary for QueryOffsetRequest {
    type Answer = QueryOffsetResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/QueryOffset";
    const REPEATABLE: bool = true;

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        _: &Caller,
    ) -> Result<QueryOffsetResponse, Refused> {
        let Queue { topic, id } = queue_of(door, self.message_queue.as_ref())?;
        let (caught_up, hears) = oneshot::channel();
        door.set.when_caught_up(move || {
            let _ = caught_up.send(());
        });
        hears.await.map_err(|_| Refused::Elsewhere)?;
        let lease = door.set.lease()?;
        let (_, max) = door.set.queue_range(&topic, id);
        let offset = match (self.query_offset_policy(), &self.timestamp) {
            (QueryOffsetPolicy::Beginning, _) => {
                expiring::first_in_set(&door.set, &topic, id).await?
            }
            (QueryOffsetPolicy::End, _) => max,
            (QueryOffsetPolicy::Timestamp, None) => {
                let why = "there is no time to look for";
                return Err(Refused::new(Code::BadRequest, why));
            }
            (QueryOffsetPolicy::Timestamp, Some(at)) => {
                expiring::search_offset(&door.set, &topic, id, millis(at), Boundary::Lower).await?
            }
        };
        Ok(QueryOffsetResponse {
            status: Some(codes::ok(lease)),
            offset,
        })
    }

    fn refuse(&self, status: Status) -> QueryOffsetResponse {
        QueryOffsetResponse {
            status: Some(status),
            offset: 0,
        }
    }
}

impl Unary for SyncLiteSubscriptionRequest {
    type Answer = SyncLiteSubscriptionResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/SyncLiteSubscription";
    const REPEATABLE: bool = true;

    async fn serve(
        &self,
        _: &Arc<GrpcDoor>,
        _: &Caller,
    ) -> Result<SyncLiteSubscriptionResponse, Refused> {
        let why = "lite topics are not supported";
        Err(Refused::new(Code::Unsupported, why))
    }

    fn refuse(&self, status: Status) -> SyncLiteSubscriptionResponse {
        SyncLiteSubscriptionResponse {
            status: Some(status),
        }
    }
}
