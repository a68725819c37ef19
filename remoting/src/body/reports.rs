//! Rows of the reports about all groups and all topics of a set. They are responses to ADMIN_QUESTION.

use super::{
    BrokerStatsData, ConsumeType, ConsumerConnection, MessageModel, OffsetWrapper, shapes,
};

shapes! {
    /// A group's lag in all its queues, and its clients.
    #[derive(Default)]
    pub struct GroupProgress {
        group: String,
        lag: Lag,
        /// Messages a second, in the last minute.
        consume_tps: f64,
        /// None: it is offline.
        #[serde(skip_serializing_if = "Option::is_none")]
        clients: Option<GroupClients>,
    }

    /// Sums of the distances between a group's offsets and the ends of its queues.
    #[derive(Default, Copy, Eq)]
    pub struct Lag {
        /// As RocketMQ's tools have it: an offset beyond the end of its queue counts negatively.
        diff: i64,
        /// Such an offset counts as 0.
        messages: i64,
    }

    #[derive(Default)]
    pub struct GroupClients {
        connections: usize,
        oldest_version: Option<i32>,
        consume_type: ConsumeType,
        message_model: MessageModel,
    }

    /// The messages sent to a topic, or those that one of its groups has got.
    #[derive(Default)]
    pub struct TopicUsage {
        topic: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        flow: Flow,
        /// The group's [`Lag::diff`] in this topic.
        diff: i64,
    }

    /// Messages a second in the last minute, and messages in 24 hours.
    #[derive(Default, Copy)]
    pub struct Flow {
        tps: f64,
        day: i64,
    }
}

impl FromIterator<OffsetWrapper> for Lag {
    /// Clients can commit any number, so nothing here may overflow.
    fn from_iter<I: IntoIterator<Item = OffsetWrapper>>(queues: I) -> Self {
        queues.into_iter().fold(Self::default(), |sum, queue| {
            let diff = queue.broker_offset.saturating_sub(queue.consumer_offset);
            Self {
                diff: sum.diff.saturating_add(diff),
                messages: sum.messages.saturating_add(diff.max(0)),
            }
        })
    }
}

impl From<ConsumerConnection> for GroupClients {
    fn from(group: ConsumerConnection) -> Self {
        Self {
            connections: group.connection_set.len(),
            oldest_version: group.connection_set.iter().map(|one| one.version).min(),
            consume_type: group.consume_type,
            message_model: group.message_model,
        }
    }
}

impl From<&BrokerStatsData> for Flow {
    fn from(data: &BrokerStatsData) -> Self {
        // A broker that runs for less than an hour has only the shorter sums.
        let sums = [
            data.stats_day.sum,
            data.stats_hour.sum,
            data.stats_minute.sum,
        ];
        Self {
            tps: data.stats_minute.tps,
            day: sums.into_iter().find(|sum| *sum != 0).unwrap_or(0),
        }
    }
}
