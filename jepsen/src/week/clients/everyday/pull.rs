//! The remoting consumers: push, lite pull and broadcasting. Each keeps its offsets in memory, whatever happens to its topic.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use raftmq_client::{MessageModel, MessageQueue, ReceivedMessage};
use raftmq_remoting::body::{ConsumeType, ConsumerData, HeartbeatData, SubscriptionData};
use raftmq_remoting::header::{
    ConsumerSendMsgBackRequestHeader, GetMaxOffsetRequestHeader, GetMaxOffsetResponseHeader,
    PullMessageRequestHeader, PullMessageResponseHeader, QueryConsumerOffsetRequestHeader,
    QueryConsumerOffsetResponseHeader, UnregisterClientRequestHeader,
    UpdateConsumerOffsetRequestHeader, extra,
};
use raftmq_remoting::message::sysflag::pull as flag;
use raftmq_remoting::names::{is_retry_topic, retry_topic};
use raftmq_remoting::response_code::{
    PULL_NOT_FOUND, PULL_OFFSET_MOVED, PULL_RETRY_IMMEDIATELY, QUERY_NOT_FOUND, SUCCESS,
};
use raftmq_remoting::{ClientOptions, RemotingClient, RemotingCommand, json, request_code};
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{BATCH, LONG_POLL, Member, NameServers, ROUTE_INTERVAL};
use crate::week::clients::REQUEST_TIMEOUT;
use crate::week::facts::{Delivery, Fact};
use crate::week::plan::everyday::ConsumerKind::{Broadcasting, LitePull, Push};
use raftmq_verify::workload::value;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// A message that is sent back returns after 5 s.
const RETRY_LEVEL: i32 = 2;

type Failure = Box<dyn Error + Send + Sync>;

#[derive(Clone, Copy)]
struct Offsets {
    next_pull: i64,
    consumed: i64,
}

struct Consumer {
    member: Arc<Member>,
    topics: Vec<String>,
    name_servers: Arc<NameServers>,
    remoting: RemotingClient,
    offsets: Mutex<BTreeMap<MessageQueue, Offsets>>,
    /// A shutdown waits for the batches that are being processed.
    processing: RwLock<()>,
}

pub(super) async fn consume(member: Arc<Member>, name_servers: Arc<NameServers>) {
    let mut topics = vec![member.subscriber.topic.to_owned()];
    topics.extend((member.subscriber.kind == Push).then(|| retry_topic(member.subscriber.group)));
    let consumer = Arc::new(Consumer {
        remoting: member.access.remoting(ClientOptions::default(), None),
        member: member.clone(),
        topics,
        name_servers: name_servers.clone(),
        offsets: Mutex::default(),
        processing: RwLock::default(),
    });
    let (mut known, mut readers, mut heartbeat_due) =
        (BTreeSet::new(), JoinSet::new(), Instant::now());
    loop {
        let mut new_queues = Vec::new();
        for topic in &consumer.topics {
            name_servers.refresh(topic).await;
            new_queues.extend(name_servers.readable(topic));
        }
        new_queues.retain(|queue| known.insert(queue.clone()));
        if !new_queues.is_empty() || Instant::now() >= heartbeat_due {
            consumer.send_to_all(consumer.heartbeat()).await;
            heartbeat_due = Instant::now() + HEARTBEAT_INTERVAL;
        }
        for queue in new_queues {
            readers.spawn(consumer.clone().read(queue));
        }
        if timeout(ROUTE_INTERVAL, member.stop.notified())
            .await
            .is_ok()
        {
            break;
        }
        consumer.commit().await;
    }
    let _idle = consumer.processing.write().await;
    readers.shutdown().await;
    consumer.commit().await;
    let header = UnregisterClientRequestHeader {
        client_id: member.client_id().as_str().into(),
        producer_group: None,
        consumer_group: Some(member.subscriber.group.into()),
    };
    consumer
        .send_to_all(RemotingCommand::request_with(
            request_code::UNREGISTER_CLIENT,
            &header,
        ))
        .await;
    consumer.remoting.close();
}

impl Consumer {
    fn heartbeat(&self) -> RemotingCommand {
        let kind = self.member.subscriber.kind;
        let subscription = |topic: &String| SubscriptionData {
            topic: topic.clone(),
            sub_string: "*".to_owned(),
            expression_type: "TAG".to_owned(),
            ..SubscriptionData::default()
        };
        let heartbeat = HeartbeatData {
            client_id: self.member.client_id(),
            consumer_data_set: vec![ConsumerData {
                group_name: self.member.subscriber.group.to_owned(),
                consume_type: match kind {
                    LitePull => ConsumeType::Actively,
                    _ => ConsumeType::Passively,
                },
                message_model: match kind {
                    Broadcasting => MessageModel::Broadcasting,
                    _ => MessageModel::Clustering,
                },
                subscription_data_set: self.topics.iter().map(subscription).collect(),
                ..ConsumerData::default()
            }],
            ..HeartbeatData::default()
        };
        RemotingCommand::request(request_code::HEART_BEAT).with_body(json::to_bytes(&heartbeat))
    }

    /// The published clients only log a failure of these requests.
    async fn send_to_all(&self, request: RemotingCommand) {
        let brokers = self.name_servers.brokers(self.member.subscriber.topic);
        let calls = brokers.iter().map(|address| {
            self.remoting
                .invoke(address, request.clone(), REQUEST_TIMEOUT)
        });
        join_all(Vec::from_iter(calls)).await;
    }

    async fn commit(&self) {
        if self.member.subscriber.kind == Broadcasting {
            return;
        }
        let all = self.offsets.lock().clone();
        for (queue, offsets) in all {
            let header = UpdateConsumerOffsetRequestHeader {
                consumer_group: self.member.subscriber.group.into(),
                topic: queue.topic.as_str().into(),
                queue_id: queue.queue_id,
                commit_offset: offsets.consumed,
            };
            let request =
                RemotingCommand::request_with(request_code::UPDATE_CONSUMER_OFFSET, &header);
            if let Some(master) = self.name_servers.master(&queue.topic, &queue.broker_name) {
                // The next round commits again.
                let _ = self
                    .remoting
                    .oneway(
                        &master,
                        request.with_ext(extra::BROKER_NAME, &queue.broker_name),
                    )
                    .await;
            }
        }
    }

    async fn call(
        &self,
        queue: &MessageQueue,
        request: RemotingCommand,
        expected: &[i32],
    ) -> Result<RemotingCommand, Failure> {
        let master = self
            .name_servers
            .master(&queue.topic, &queue.broker_name)
            .ok_or("no master")?;
        let request = request.with_ext(extra::BROKER_NAME, &queue.broker_name);
        let response = self
            .remoting
            .invoke(&master, request, LONG_POLL + REQUEST_TIMEOUT)
            .await?;
        match expected.contains(&response.code) {
            true => Ok(response),
            false => Err(format!(
                "code {}: {}",
                response.code,
                response.remark.unwrap_or_default()
            )
            .into()),
        }
    }

    async fn read(self: Arc<Self>, queue: MessageQueue) {
        loop {
            if !self.name_servers.readable(&queue.topic).contains(&queue) {
                // A rebalance drops the queue, but a broadcasting consumer has its offset in a file.
                if self.member.subscriber.kind != Broadcasting {
                    self.offsets.lock().remove(&queue);
                }
                sleep(ROUTE_INTERVAL).await;
                continue;
            }
            let known = self.offsets.lock().get(&queue).copied();
            let result = match known {
                Some(offsets) => self.pull(&queue, offsets).await,
                None => self.find_start(&queue).await,
            };
            if let Err(error) = result {
                self.member.pause_after(format!("{queue:?}: {error}")).await;
            }
        }
    }

    async fn find_start(&self, queue: &MessageQueue) -> Result<(), Failure> {
        let start = match self.member.subscriber.kind {
            Broadcasting => 0,
            _ => self.committed_or_last_offset(queue).await?,
        };
        let mut offsets = self.offsets.lock();
        offsets.insert(
            queue.clone(),
            Offsets {
                next_pull: start,
                consumed: start,
            },
        );
        let queues = self.name_servers.readable(self.member.subscriber.topic);
        let has_started = queues.iter().all(|queue| offsets.contains_key(queue));
        self.member
            .has_started
            .fetch_or(has_started, Ordering::Relaxed);
        Ok(())
    }

    async fn committed_or_last_offset(&self, queue: &MessageQueue) -> Result<i64, Failure> {
        let header = QueryConsumerOffsetRequestHeader {
            consumer_group: self.member.subscriber.group.into(),
            topic: queue.topic.as_str().into(),
            queue_id: queue.queue_id,
            set_zero_if_not_found: None,
        };
        let request = RemotingCommand::request_with(request_code::QUERY_CONSUMER_OFFSET, &header);
        let response = self
            .call(queue, request, &[SUCCESS, QUERY_NOT_FOUND])
            .await?;
        if response.code == SUCCESS {
            return Ok(response
                .header::<QueryConsumerOffsetResponseHeader>()?
                .offset);
        } else if is_retry_topic(&queue.topic) {
            return Ok(0);
        }
        let header = GetMaxOffsetRequestHeader {
            topic: queue.topic.as_str().into(),
            queue_id: queue.queue_id,
            committed: None,
        };
        let request = RemotingCommand::request_with(request_code::GET_MAX_OFFSET, &header);
        let response = self.call(queue, request, &[SUCCESS]).await?;
        Ok(response.header::<GetMaxOffsetResponseHeader>()?.offset)
    }

    async fn pull(&self, queue: &MessageQueue, mut offsets: Offsets) -> Result<(), Failure> {
        let header = PullMessageRequestHeader {
            consumer_group: self.member.subscriber.group.into(),
            topic: queue.topic.as_str().into(),
            queue_id: queue.queue_id,
            queue_offset: offsets.next_pull,
            max_msg_nums: BATCH,
            sys_flag: flag::SUBSCRIPTION | flag::SUSPEND,
            suspend_timeout_millis: LONG_POLL.as_millis() as i64,
            subscription: Some("*".into()),
            expression_type: Some("TAG".into()),
            ..PullMessageRequestHeader::default()
        };
        let request = RemotingCommand::request_with(request_code::PULL_MESSAGE, &header);
        let expected = [
            SUCCESS,
            PULL_NOT_FOUND,
            PULL_RETRY_IMMEDIATELY,
            PULL_OFFSET_MOVED,
        ];
        let response = self.call(queue, request, &expected).await?;
        let _processing = self.processing.read().await;
        offsets.next_pull = response
            .header::<PullMessageResponseHeader>()?
            .next_begin_offset;
        if response.code == SUCCESS {
            for message in
                ReceivedMessage::decode_all(&response.body.to_bytes(), &queue.broker_name)?
            {
                self.process(queue, message).await;
            }
        }
        // A lite pull consumer follows a corrected offset, but commits its old one until it gets a message.
        if response.code == SUCCESS || self.member.subscriber.kind != LitePull {
            offsets.consumed = offsets.next_pull;
        }
        self.offsets.lock().insert(queue.clone(), offsets);
        Ok(())
    }

    async fn process(&self, queue: &MessageQueue, message: ReceivedMessage) {
        let group = self.member.subscriber.group;
        let send_back = async {
            let header = ConsumerSendMsgBackRequestHeader {
                offset: message.physical_offset,
                group: group.into(),
                delay_level: RETRY_LEVEL,
                origin_msg_id: Some(message.msg_id.clone()),
                origin_topic: Some(message.topic.clone()),
                unit_mode: false,
                max_reconsume_times: Some(16),
            };
            let request =
                RemotingCommand::request_with(request_code::CONSUMER_SEND_MSG_BACK, &header);
            self.call(queue, request, &[SUCCESS]).await
        };
        // If the broker does not take the message back, the client retries it locally.
        let is_rejected = self.member.rejects() && send_back.await.is_ok();
        self.member.history.note(Fact::Delivered(Delivery {
            group,
            filter: self.member.filter,
            id: value::of_body(&message.body),
            set: queue.broker_name.clone(),
            queue: queue.queue_id,
            offset: message.queue_offset,
            is_grpc: false,
            is_retry: is_retry_topic(&queue.topic),
            is_rejected,
        }));
    }
}
