//! Whether a consumer may read: the checks of pulls and of pops, with RocketMQ's remarks for each.

use std::net::SocketAddr;
use std::sync::Arc;

use raftmq_remoting::body::{SubscriptionGroupConfig, TopicConfig};
use raftmq_remoting::message::perm;

use crate::access::policy;
use crate::failure::{FAQ, Reason, Refusal};
use crate::filter::{MessageFilter, is_tag_type};
use crate::set::BrokerSet;
use crate::set::topics::retry_topics;

/// How a consumer reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    Pull,
    Pop,
}

/// Why a pull is forbidden; the numbers are RocketMQ's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForbiddenType {
    Broker = 1,
    Group = 2,
    Topic = 3,
    Broadcasting = 4,
}

/// Why a consumer may not read.
#[derive(Debug)]
pub struct ConsumerRefusal {
    pub refusal: Refusal,
    pub forbidden: Option<ForbiddenType>,
}

impl ConsumerRefusal {
    pub fn new(reason: Reason, remark: impl Into<String>) -> Self {
        Self {
            refusal: Refusal::new(reason, remark),
            forbidden: None,
        }
    }

    pub fn forbidden(kind: ForbiddenType, remark: impl Into<String>) -> Self {
        Self {
            forbidden: Some(kind),
            ..Self::new(Reason::NoPermission, remark)
        }
    }
}

/// A consumer that wants to read. Each method is one check: RocketMQ makes them in another order for pops than for pulls.
pub struct ConsumerCheck<'a> {
    pub set: &'a Arc<BrokerSet>,
    pub kind: ReadKind,
    pub group: &'a str,
    pub topic: &'a str,
    /// A pop may ask for any queue: then it is negative.
    pub queue_id: i32,
    /// Named in remarks.
    pub consumer: SocketAddr,
}

impl ConsumerCheck<'_> {
    /// Whether this broker may be read.
    pub fn broker(&self) -> Result<(), ConsumerRefusal> {
        if self.set.readable() {
            return Ok(());
        }
        let ip = &self.set.config().ip1;
        let verb = match self.kind {
            ReadKind::Pull => "pulling",
            ReadKind::Pop => "pop",
        };
        let remark = format!("the broker[{ip}] {verb} message is forbidden");
        Err(ConsumerRefusal::forbidden(ForbiddenType::Broker, remark))
    }

    /// The group, which may consume.
    pub fn group(&self) -> Result<Arc<SubscriptionGroupConfig>, ConsumerRefusal> {
        let name = self.group;
        let Some(group) = self.set.find_or_create_group(name) else {
            let remark = format!("subscription group [{name}] does not exist, {FAQ}");
            return Err(ConsumerRefusal::new(Reason::NoGroup, remark));
        };
        if !group.consume_enable {
            let remark = format!("subscription group no permission, {name}");
            return Err(ConsumerRefusal::forbidden(ForbiddenType::Group, remark));
        }
        Ok(group)
    }

    /// The topic, which may be read and has the queue.
    pub fn topic(&self) -> Result<Arc<TopicConfig>, ConsumerRefusal> {
        let (name, queue_id) = (self.topic, self.queue_id);
        let Some(topic) = self.set.state().topic(name) else {
            let remark = format!("topic[{name}] not exist, apply first please! {FAQ}");
            return Err(ConsumerRefusal::new(Reason::NoTopic, remark));
        };
        if !perm::is_readable(topic.perm) {
            let verb = match self.kind {
                ReadKind::Pull => "pulling",
                ReadKind::Pop => "peeking",
            };
            let remark = format!("the topic[{name}] {verb} message is forbidden");
            return Err(ConsumerRefusal::forbidden(ForbiddenType::Topic, remark));
        }
        let is_missing = queue_id < 0 && self.kind == ReadKind::Pull;
        if is_missing || queue_id >= topic.read_queue_nums {
            let remark = format!(
                "queueId[{queue_id}] is illegal, topic:[{name}] topicConfig.readQueueNums:[{}] consumer:[{}]",
                topic.read_queue_nums, self.consumer
            );
            return Err(ConsumerRefusal::new(Reason::InvalidParameter, remark));
        }
        Ok(topic)
    }

    /// Whether consumers may select messages by expressions of this type.
    pub fn filter_type(&self, kind: &str) -> Result<(), ConsumerRefusal> {
        if is_tag_type(kind) || self.set.config().property_filter {
            return Ok(());
        }
        let remark = format!("The broker does not support consumer to filter message by {kind}");
        Err(ConsumerRefusal::new(Reason::Other, remark))
    }

    /// The filter that an expression stands for.
    pub fn filter(&self, kind: &str, text: Option<&str>) -> Result<MessageFilter, ConsumerRefusal> {
        self.filter_type(kind)?;
        MessageFilter::new(kind, text).map_err(|error| unreadable(&error))
    }

    /// As [`Self::filter`], but it compares the text of tags.
    pub(crate) fn exact_filter(
        &self,
        kind: &str,
        text: &str,
    ) -> Result<MessageFilter, ConsumerRefusal> {
        self.filter_type(kind)?;
        MessageFilter::exact(kind, text).map_err(|error| unreadable(&error))
    }

    /// Adds to a filter that the group gets only its own messages, if the topic is a retry topic of the group.
    pub fn without_foreign_retries(&self, wanted: MessageFilter) -> MessageFilter {
        let state = self.set.state();
        if !policy::retries(self.topic, self.group, |name| state.group(name).is_some()) {
            return wanted;
        }
        retry_topics::live_messages(state, self.group, self.topic, wanted)
    }
}

/// An expression that cannot be understood.
pub fn unreadable(reason: &dyn std::fmt::Display) -> ConsumerRefusal {
    let remark = format!("parse the consumer's subscription failed: {reason}");
    ConsumerRefusal::new(Reason::BadSubscription, remark)
}
