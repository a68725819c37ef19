//! Reads a group's offsets back after a reset.
//!
//! A commit carries no time, so a broker cannot tell an old one from a new one once the consumer has taken the reset. A busy Java
//! lite pull consumer repeats its old commit, and a network can deliver one late. A rewound group that is at its old offset again
//! may also have consumed everything, so only an offset that went back proves that a reset was undone.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use raftmq_remoting::body::{
    ConsumeStats, ConsumeType, ConsumerConnection, MessageModel, MessageQueue, OffsetWrapper,
    ResetOffsetBody, SubscriptionGroupConfig,
};
use raftmq_remoting::header::GetSubscriptionGroupConfigRequestHeader;
use raftmq_remoting::{RemotingCommand, request_code, response_code};
use serde::de::DeserializeOwned;

use super::transport::{BrokerSet, Failure, Responses, Transport};
use super::{body_of, groups};
use crate::error::ClientError;

/// How long consumers are watched after a reset. Clients commit every 5 s.
pub const WATCH_TIME: Duration = Duration::from_secs(6);

/// The outcome of a reset in a queue whose offset differs from the new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The group had it, and went back.
    Undone,
    /// The group was rewound, and has an offset that its consumers could have committed before that.
    Returned,
    /// The group was not seen to reach it.
    NotReached,
}

/// The queues with one outcome, and the offsets of the first.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    pub outcome: Outcome,
    pub queues: usize,
    pub first: MessageQueue,
    pub before: i64,
    pub target: i64,
    pub now: i64,
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (what, advice) = match self.outcome {
            Outcome::Undone => (
                "The reset was undone",
                "Stop the consumers, and repeat the reset.",
            ),
            Outcome::Returned => (
                "The group is past the rewound messages",
                "Its consumers have consumed them again, or have committed old offsets. \
                 If they have not received them, stop the consumers and repeat the reset.",
            ),
            Outcome::NotReached => (
                "The group has not reached the new offset",
                "If that lasts, stop the consumers and repeat the reset.",
            ),
        };
        let Self {
            queues,
            first,
            before,
            target,
            now,
            ..
        } = self;
        write!(
            f,
            "{what} in {queues} queue{}: queue {} of {} was reset from {before} to {target}, and is at {now} after {} s. {advice}",
            if *queues == 1 { "" } else { "s" },
            first.queue_id,
            first.broker_name,
            WATCH_TIME.as_secs()
        )
    }
}

/// The result of [`Watch::read_back`].
#[derive(Default)]
#[non_exhaustive]
pub struct ReadBack {
    /// At most one for each outcome, the gravest first.
    pub findings: Vec<Finding>,
    /// The sets that have accepted the reset, and whose offsets could not be read.
    pub unread: Vec<Failure>,
}

/// A group's offsets in a topic before a reset.
pub struct Watch<'a> {
    transport: &'a dyn Transport,
    group: &'a str,
    topic: &'a str,
    before: Vec<(&'a BrokerSet, ConsumeStats)>,
    unread: Vec<Failure>,
}

impl<'a> Watch<'a> {
    /// Reads the offsets in the sets where the group has consumers that may commit. Call it before the reset.
    pub fn start(
        transport: &'a dyn Transport,
        sets: &'a [BrokerSet],
        group: &'a str,
        topic: &'a str,
    ) -> BoxFuture<'a, Self> {
        let mut watch = Self {
            transport,
            group,
            topic,
            before: Vec::new(),
            unread: Vec::new(),
        };
        Box::pin(async move {
            let all = join_all(sets.iter().map(|set| watch.offsets_at_risk(set))).await;
            for (set, offsets) in sets.iter().zip(all) {
                match offsets {
                    Ok(offsets) => watch.before.extend(offsets.map(|offsets| (set, offsets))),
                    Err(error) => watch.unread.push((set.name.clone(), error)),
                }
            }
            watch
        })
    }

    /// Compares the offsets with those in the responses to the reset. If it has moved a connected consumer, that takes [`WATCH_TIME`].
    pub fn read_back(self, responses: &'a Responses) -> BoxFuture<'a, ReadBack> {
        Box::pin(self.read_back_after(responses, WATCH_TIME))
    }

    async fn read_back_after(mut self, responses: &Responses, time: Duration) -> ReadBack {
        let mut targets = BTreeMap::new();
        for response in &responses.accepted {
            match response.body::<ResetOffsetBody>() {
                Ok(body) => targets.extend(body.offset_table.0),
                Err(error) => self.unread.push((response.name.clone(), error)),
            }
        }
        let mut watches = Vec::new();
        for (set, before) in &self.before {
            watches.push(self.watch_set(set, before, &targets, time));
        }
        let all = join_all(watches).await;
        let mut findings: Vec<Finding> = Vec::new();
        for ((set, _), of_set) in self.before.iter().zip(all) {
            match of_set {
                Ok(of_set) => findings.extend(of_set),
                Err(error) => self.unread.push((set.name.clone(), error)),
            }
        }
        findings.sort_by_key(|finding| finding.outcome as u8);
        findings.dedup_by(|next, first| {
            let is_same = next.outcome == first.outcome;
            first.queues += usize::from(is_same);
            is_same
        });
        let mut unread = self.unread;
        unread.retain(|(set, _)| responses.failed.iter().all(|(failed, _)| failed != set));
        ReadBack { findings, unread }
    }

    /// A finding for each moved queue that does not go on from its new offset after `time`.
    async fn watch_set(
        &self,
        set: &BrokerSet,
        before: &ConsumeStats,
        targets: &BTreeMap<MessageQueue, i64>,
        time: Duration,
    ) -> Result<Vec<Finding>, ClientError> {
        let mut moved = Vec::new();
        for (queue, before) in &before.offset_table.0 {
            let target = targets
                .get(queue)
                .filter(|to| **to != before.consumer_offset);
            moved.extend(target.map(|target| (queue, before, *target)));
        }
        if moved.is_empty() {
            return Ok(Vec::new());
        }
        let at_once = self.offsets(set).await?;
        tokio::time::sleep(time).await;
        let later = self.offsets(set).await?;
        let mut findings = Vec::new();
        for (queue, before, target) in moved {
            let offset = |all: &ConsumeStats| Some(all.offset_table.get(queue)?.consumer_offset);
            let (Some(at_once), Some(now)) = (offset(&at_once), offset(&later)) else {
                continue;
            };
            findings.extend(
                outcome(before, target, at_once, now).map(|outcome| Finding {
                    outcome,
                    queues: 1,
                    first: queue.clone(),
                    before: before.consumer_offset,
                    target,
                    now,
                }),
            );
        }
        Ok(findings)
    }

    /// None: no consumer commits the group's offsets in this set.
    async fn offsets_at_risk(&self, set: &BrokerSet) -> Result<Option<ConsumeStats>, ClientError> {
        let request = groups::connection_request(self.group);
        let consumers = match self.fetch::<ConsumerConnection>(set, request).await {
            Err(error) if error.code() == Some(response_code::CONSUMER_NOT_ONLINE) => {
                return Ok(None);
            }
            consumers => consumers?,
        };
        if consumers.consume_type == ConsumeType::Pop
            || consumers.message_model == MessageModel::Broadcasting
        {
            return Ok(None);
        }
        let group = self.group.to_owned();
        let request = RemotingCommand::request_with(
            request_code::GET_SUBSCRIPTIONGROUP_CONFIG,
            &GetSubscriptionGroupConfigRequestHeader { group },
        );
        // RocketMQ 4 lacks this request, and has no such groups.
        let config = self.fetch::<SubscriptionGroupConfig>(set, request).await;
        if config.is_ok_and(|config| groups::broadcasts(&config)) {
            return Ok(None);
        }
        self.offsets(set).await.map(Some)
    }

    async fn offsets(&self, set: &BrokerSet) -> Result<ConsumeStats, ClientError> {
        let request = groups::offsets_request(self.group, self.topic);
        self.fetch(set, request).await
    }

    async fn fetch<T: DeserializeOwned>(
        &self,
        set: &BrokerSet,
        request: RemotingCommand,
    ) -> Result<T, ClientError> {
        let (addr, response) = self.transport.to_set(set, request).await?;
        body_of(&addr, &response)
    }
}

/// None: the group goes on from its new offset.
fn outcome(before: &OffsetWrapper, target: i64, at_once: i64, now: i64) -> Option<Outcome> {
    let (old, end) = (before.consumer_offset, before.broker_offset);
    // A broker accepts an offset just beyond the end, and then sends the consumer to the end.
    if now < target.min(end) {
        let was_there = at_once >= target.min(end);
        return Some(if was_there {
            Outcome::Undone
        } else {
            Outcome::NotReached
        });
    }
    // A consumer may have been ahead of its last commit, but not beyond the end.
    (target < old && (old..=end).contains(&now)).then_some(Outcome::Returned)
}

#[cfg(test)]
mod tests;
