//! Consumer groups: configuration, offsets, connected consumers.

use std::collections::BTreeMap;

use raftmq_remoting::body::{
    ConsumeStats, ConsumerConnection, MessageQueue, SubscriptionGroupConfig, SubscriptionGroupList,
    SubscriptionGroupWrapper,
};
use raftmq_remoting::header::{
    CloneGroupOffsetRequestHeader, DeleteSubscriptionGroupRequestHeader,
    GetConsumeStatsRequestHeader, GetConsumerConnectionListRequestHeader, extra,
};
use raftmq_remoting::{RemotingCommand, json, request_code};

use super::{Admin, Transport};
use crate::error::ClientError;

/// The attribute and the value with which every gRPC consumer of a group gets every message.
pub const BROADCAST: (&str, &str) = ("delivery.mode", "broadcast");

/// Whether a group has [`BROADCAST`].
pub fn broadcasts(group: &SubscriptionGroupConfig) -> bool {
    (group.attributes.get(BROADCAST.0)).is_some_and(|mode| mode == BROADCAST.1)
}

impl Admin {
    /// Creates or changes a consumer group on every master of a cluster.
    pub async fn create_group(
        &self,
        cluster: &str,
        config: &SubscriptionGroupConfig,
    ) -> Result<(), ClientError> {
        for (_, addr) in self.some_masters(cluster).await? {
            self.create_group_at(&addr, config).await?;
        }
        Ok(())
    }

    /// Creates or changes a consumer group at one broker.
    pub async fn create_group_at(
        &self,
        addr: &str,
        config: &SubscriptionGroupConfig,
    ) -> Result<(), ClientError> {
        self.call(addr, put_request(config)).await.map(drop)
    }

    /// Creates or changes several consumer groups at one broker, all or none of them.
    pub async fn put_groups_at(
        &self,
        addr: &str,
        groups: Vec<SubscriptionGroupConfig>,
    ) -> Result<(), ClientError> {
        let body = json::to_bytes(&SubscriptionGroupList {
            group_config_list: groups,
        });
        let cmd = RemotingCommand::request(request_code::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST);
        self.call(addr, cmd.with_body(body)).await.map(drop)
    }

    /// Deletes a consumer group in every set of a cluster, and with `clean_offset` its offsets. A set without a master is an error.
    pub async fn delete_group(
        &self,
        cluster: &str,
        group: &str,
        clean_offset: bool,
    ) -> Result<(), ClientError> {
        for set in self.sets_of_cluster(cluster).await? {
            let cmd = delete_request(group, clean_offset);
            self.to_set(&set, cmd).await?;
        }
        Ok(())
    }

    /// Deletes a consumer group at one broker, and with `clean_offset` its offsets.
    pub async fn delete_group_at(
        &self,
        addr: &str,
        group: &str,
        clean_offset: bool,
    ) -> Result<(), ClientError> {
        let cmd = delete_request(group, clean_offset);
        self.call(addr, cmd).await.map(drop)
    }

    /// The consumer groups of one broker, by name.
    pub async fn groups_at(
        &self,
        addr: &str,
    ) -> Result<BTreeMap<String, SubscriptionGroupConfig>, ClientError> {
        Ok(self.group_table_at(addr).await?.subscription_group_table)
    }

    /// The consumer groups of one broker, with the version of their table.
    pub async fn group_table_at(
        &self,
        addr: &str,
    ) -> Result<SubscriptionGroupWrapper, ClientError> {
        self.fetch_table(addr).await
    }

    /// Copies the offsets that a group has in a topic of one broker to another group.
    pub async fn clone_offsets_at(
        &self,
        addr: &str,
        header: &CloneGroupOffsetRequestHeader,
    ) -> Result<(), ClientError> {
        let cmd = RemotingCommand::request_with(request_code::CLONE_GROUP_OFFSET, header);
        self.call(addr, cmd).await.map(drop)
    }

    /// A group's committed offset; None when it never committed one.
    pub async fn consumer_offset(
        &self,
        group: &str,
        queue: &MessageQueue,
    ) -> Result<Option<i64>, ClientError> {
        self.instance
            .committed_offset(&self.queue_addr(queue).await?, group, queue)
            .await
    }

    /// Sets a group's committed offset and waits until the broker has it.
    pub async fn put_consumer_offset(
        &self,
        group: &str,
        queue: &MessageQueue,
        offset: i64,
    ) -> Result<(), ClientError> {
        self.instance
            .commit_offset(&self.queue_addr(queue).await?, group, queue, offset)
            .await
    }

    /// The offset of the oldest message.
    pub async fn min_offset(&self, queue: &MessageQueue) -> Result<i64, ClientError> {
        self.instance
            .min_offset(&self.queue_addr(queue).await?, queue)
            .await
    }

    /// The offset the next message will get.
    pub async fn max_offset(&self, queue: &MessageQueue) -> Result<i64, ClientError> {
        self.instance
            .max_offset(&self.queue_addr(queue).await?, queue)
            .await
    }

    /// The offset of the first message stored at `timestamp_ms` or later.
    pub async fn search_offset(
        &self,
        queue: &MessageQueue,
        timestamp_ms: i64,
    ) -> Result<i64, ClientError> {
        self.instance
            .search_offset(&self.queue_addr(queue).await?, queue, timestamp_ms)
            .await
    }

    /// The lag of a group at one broker, for one topic or for all.
    pub async fn consume_stats_at(
        &self,
        addr: &str,
        group: &str,
        topic: Option<&str>,
    ) -> Result<ConsumeStats, ClientError> {
        self.fetch(addr, stats_request(group, topic)).await
    }

    /// As [`Self::consume_stats_at`], but each `consumer_offset` is that of the first message that the group has not consumed.
    /// Later ones may be acknowledged already, so its distance from `broker_offset` is not the lag.
    pub async fn consume_offsets_at(
        &self,
        addr: &str,
        group: &str,
        topic: &str,
    ) -> Result<ConsumeStats, ClientError> {
        self.fetch(addr, offsets_request(group, topic)).await
    }

    /// The members of a group that one broker knows.
    pub async fn consumer_connection_at(
        &self,
        addr: &str,
        group: &str,
    ) -> Result<ConsumerConnection, ClientError> {
        self.fetch(addr, connection_request(group)).await
    }

    /// The queue's broker as a name server has it now: an administrator must not act on an old route.
    async fn queue_addr(&self, queue: &MessageQueue) -> Result<String, ClientError> {
        self.instance.refresh_route(&queue.topic).await?;
        self.instance.queue_addr(queue).await
    }
}

fn stats_request(group: &str, topic: Option<&str>) -> RemotingCommand {
    let header = GetConsumeStatsRequestHeader {
        consumer_group: group.to_owned(),
        topic: topic.map(str::to_owned),
        topic_list: None,
    };
    RemotingCommand::request_with(request_code::GET_CONSUME_STATS, &header)
}

pub(super) fn offsets_request(group: &str, topic: &str) -> RemotingCommand {
    let mut cmd = stats_request(group, Some(topic));
    cmd.ext.set(extra::REAL_OFFSETS, "true");
    cmd
}

pub(super) fn connection_request(group: &str) -> RemotingCommand {
    let header = GetConsumerConnectionListRequestHeader {
        consumer_group: group.to_owned(),
    };
    RemotingCommand::request_with(request_code::GET_CONSUMER_CONNECTION_LIST, &header)
}

pub(super) fn put_request(config: &SubscriptionGroupConfig) -> RemotingCommand {
    let cmd = RemotingCommand::request(request_code::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP);
    cmd.with_body(json::to_bytes(config))
}

pub(super) fn delete_request(group: &str, clean_offset: bool) -> RemotingCommand {
    let header = DeleteSubscriptionGroupRequestHeader {
        group_name: group.to_owned(),
        clean_offset,
    };
    RemotingCommand::request_with(request_code::DELETE_SUBSCRIPTIONGROUP, &header)
}
