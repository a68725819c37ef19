//! Topics: creation, deletion, routes, statistics.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_remoting::body::{
    CreateTopicListRequestBody, GroupList, MessageQueue, QueryConsumeQueueResponseBody,
    TopicConfig, TopicConfigSerializeWrapper, TopicList, TopicRouteData, TopicStatsTable,
};
use raftmq_remoting::header::{
    CreateTopicRequestHeader, GetTopicConfigRequestHeader, GetTopicStatsInfoRequestHeader,
    GetTopicsByClusterRequestHeader, QueryConsumeQueueRequestHeader,
    QueryTopicConsumeByWhoRequestHeader,
};
use raftmq_remoting::names::AUTO_CREATE_TOPIC;
use raftmq_remoting::{RemotingCommand, json, request_code, response_code};

use super::{Admin, BrokerSet, body_of, changes};
use crate::error::ClientError;
use crate::route::TopicRoute;

impl Admin {
    /// Creates or changes a topic on every master of a cluster. The first failure ends it: masters before it have the
    /// topic, and doing it again is safe.
    pub async fn create_topic(
        &self,
        cluster: &str,
        config: &TopicConfig,
    ) -> Result<(), ClientError> {
        let masters = self.some_masters(cluster).await?;
        let names = Vec::from_iter(masters.iter().map(|(name, _)| name.as_str()));
        let cmd = with_target_sets(put_request(None, config, None, &[]), &names);
        for (_, addr) in &masters {
            self.call(addr, cmd.clone()).await?;
        }
        Ok(())
    }

    /// Creates or changes a topic at one broker.
    pub async fn create_topic_at(
        &self,
        addr: &str,
        config: &TopicConfig,
    ) -> Result<(), ClientError> {
        self.create_consumed_topic_at(addr, config, &[]).await
    }

    /// As [`Self::create_topic_at`], for a topic that these groups consume in other sets. They start at the first message
    /// of each new queue.
    pub async fn create_consumed_topic_at(
        &self,
        addr: &str,
        config: &TopicConfig,
        groups: &[String],
    ) -> Result<(), ClientError> {
        let cmd = put_request(None, config, None, groups);
        self.call(addr, cmd).await.map(drop)
    }

    /// Creates or changes a topic at one broker as the header says, which can also delete attributes.
    pub async fn put_topic_at(
        &self,
        addr: &str,
        header: &CreateTopicRequestHeader,
    ) -> Result<(), ClientError> {
        let cmd = RemotingCommand::request_with(request_code::UPDATE_AND_CREATE_TOPIC, header);
        self.call(addr, cmd).await.map(drop)
    }

    /// Creates or changes several topics at one broker, all or none of them.
    pub async fn put_topics_at(
        &self,
        addr: &str,
        topics: Vec<TopicConfig>,
    ) -> Result<(), ClientError> {
        self.put_topics_of_sets_at(addr, topics, &[]).await
    }

    /// As [`Self::put_topics_at`], for one of several `sets` that get these topics. Each of them refuses a topic whose message groups
    /// or `duplicate.window` they cannot share.
    pub async fn put_topics_of_sets_at(
        &self,
        addr: &str,
        topics: Vec<TopicConfig>,
        sets: &[BrokerSet],
    ) -> Result<(), ClientError> {
        let body = json::to_bytes(&CreateTopicListRequestBody {
            topic_config_list: topics,
        });
        let cmd = RemotingCommand::request(request_code::UPDATE_AND_CREATE_TOPIC_LIST);
        let names = Vec::from_iter(sets.iter().map(|set| set.name.as_str()));
        let cmd = with_target_sets(cmd.with_body(body), &names);
        self.call(addr, cmd).await.map(drop)
    }

    /// Entries of a consume queue of one replica.
    pub async fn consume_queue_at(
        &self,
        addr: &str,
        header: &QueryConsumeQueueRequestHeader,
    ) -> Result<QueryConsumeQueueResponseBody, ClientError> {
        let cmd = RemotingCommand::request_with(request_code::QUERY_CONSUME_QUEUE, header);
        self.fetch(addr, cmd).await
    }

    /// The topics of a broker that belong to the system.
    pub async fn system_topics_at(&self, addr: &str) -> Result<BTreeSet<String>, ClientError> {
        let cmd = RemotingCommand::request(request_code::GET_SYSTEM_TOPIC_LIST_FROM_BROKER);
        let list: TopicList = self.fetch(addr, cmd).await?;
        Ok(list.topic_list)
    }

    /// A topic as one broker has it; None when it has not.
    pub async fn topic_config_at(
        &self,
        addr: &str,
        topic: &str,
    ) -> Result<Option<TopicConfig>, ClientError> {
        let header = GetTopicConfigRequestHeader {
            topic: topic.to_owned(),
        };
        let cmd = RemotingCommand::request_with(request_code::GET_TOPIC_CONFIG, &header);
        match self.fetch(addr, cmd).await {
            Err(e) if e.code() == Some(response_code::TOPIC_NOT_EXIST) => Ok(None),
            config => config.map(Some),
        }
    }

    /// The topics of one broker, by name.
    pub async fn topics_at(
        &self,
        addr: &str,
    ) -> Result<BTreeMap<String, TopicConfig>, ClientError> {
        Ok(self.topic_table_at(addr).await?.topic_config_table)
    }

    /// The topics of one broker, with the version of their table.
    pub async fn topic_table_at(
        &self,
        addr: &str,
    ) -> Result<TopicConfigSerializeWrapper, ClientError> {
        self.fetch_table(addr).await
    }

    /// The groups that consume a topic, or have consumed it, at one broker.
    pub async fn groups_of_topic_at(
        &self,
        addr: &str,
        topic: &str,
    ) -> Result<BTreeSet<String>, ClientError> {
        let list: GroupList = self.fetch(addr, groups_request(topic)).await?;
        Ok(list.group_list)
    }

    /// Deletes a topic in every set of a cluster and at every name server. A set without a master is an error.
    pub async fn delete_topic(&self, cluster: &str, topic: &str) -> Result<(), ClientError> {
        let sets = self.sets_of_cluster(cluster).await?;
        let outcome = changes::delete_topic(self, cluster, &sets, topic, false).await;
        let mut failures = outcome.sets.failed.into_iter().chain(outcome.name_servers);
        failures.next().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// The route of a topic as a name server has it now.
    ///
    /// # Errors
    /// [`ClientError::NoRoute`] for an unknown topic.
    pub async fn topic_route(&self, topic: &str) -> Result<TopicRouteData, ClientError> {
        let instance = &self.instance;
        instance
            .names
            .route(&instance.remoting, topic, instance.config.request_timeout)
            .await
    }

    /// The queues of a topic that can be read, as a name server has them now. Sorted.
    ///
    /// # Errors
    /// [`ClientError::NoRoute`] for an unknown topic.
    pub async fn queues(&self, topic: &str) -> Result<Vec<MessageQueue>, ClientError> {
        let route = self.topic_route(topic).await?;
        Ok(TopicRoute::new(topic, route).subscribe)
    }

    /// All topics a name server knows.
    pub async fn topic_list(&self) -> Result<Vec<String>, ClientError> {
        self.list(RemotingCommand::request(
            request_code::GET_ALL_TOPIC_LIST_FROM_NAMESERVER,
        ))
        .await
    }

    /// The topics of a cluster.
    pub async fn topics_of_cluster(&self, cluster: &str) -> Result<Vec<String>, ClientError> {
        let header = GetTopicsByClusterRequestHeader {
            cluster: cluster.to_owned(),
        };
        self.list(RemotingCommand::request_with(
            request_code::GET_TOPICS_BY_CLUSTER,
            &header,
        ))
        .await
    }

    /// Offsets of a topic's queues at one broker.
    pub async fn topic_stats_at(
        &self,
        addr: &str,
        topic: &str,
    ) -> Result<TopicStatsTable, ClientError> {
        let header = GetTopicStatsInfoRequestHeader {
            topic: topic.to_owned(),
        };
        let cmd = RemotingCommand::request_with(request_code::GET_TOPIC_STATS_INFO, &header);
        self.fetch(addr, cmd).await
    }

    /// Offsets of all queues of a topic, from the master of each set.
    pub async fn topic_stats(&self, topic: &str) -> Result<TopicStatsTable, ClientError> {
        let mut all = TopicStatsTable::default();
        for broker in self.topic_route(topic).await?.broker_datas {
            let Some(addr) = broker.broker_addrs.get(&0) else {
                continue;
            };
            let stats = self.topic_stats_at(addr, topic).await?;
            all.topic_put_tps += stats.topic_put_tps;
            all.offset_table.0.extend(stats.offset_table.0);
        }
        Ok(all)
    }

    async fn list(&self, cmd: RemotingCommand) -> Result<Vec<String>, ClientError> {
        let instance = &self.instance;
        let (addr, answer) = instance
            .names
            .call(&instance.remoting, &cmd, instance.config.request_timeout)
            .await?;
        let list: TopicList = body_of(&addr, &answer)?;
        Ok(list.topic_list.into_iter().collect())
    }
}

/// The arguments are those of [`changes::put_topic`] and [`Admin::create_consumed_topic_at`].
pub(super) fn put_request(
    before: Option<&TopicConfig>,
    after: &TopicConfig,
    attributes: Option<&str>,
    groups: &[String],
) -> RemotingCommand {
    // A broker refuses some attributes of an existing topic, also with their present value.
    let changed = after.attributes.iter().filter_map(|(key, value)| {
        let key = key.trim_start_matches('+');
        match before.and_then(|before| before.attributes.get(key)) {
            Some(old) if old == value => None,
            _ if key.starts_with('-') => Some(key.to_owned()),
            _ => Some(format!("+{key}={value}")),
        }
    });
    let attributes = attributes.map_or_else(|| Vec::from_iter(changed).join(","), str::to_owned);
    let header = CreateTopicRequestHeader {
        topic: after.topic_name.clone(),
        default_topic: AUTO_CREATE_TOPIC.to_owned(),
        read_queue_nums: after.read_queue_nums,
        write_queue_nums: after.write_queue_nums,
        perm: after.perm,
        topic_filter_type: after.topic_filter_type.name().to_owned(),
        topic_sys_flag: Some(after.topic_sys_flag),
        order: after.order,
        attributes: Some(attributes).filter(|text| !text.is_empty()),
        force: None,
    };
    let mut cmd = RemotingCommand::request_with(request_code::UPDATE_AND_CREATE_TOPIC, &header);
    if !groups.is_empty() {
        cmd.ext.set("consumerGroups", groups.join(","));
    }
    cmd
}

/// Names the sets that get a change of topics, so that all of them refuse it if they cannot share the topics' messages. A single set
/// may be named by its address, which would mean nothing to it.
pub(super) fn with_target_sets(mut cmd: RemotingCommand, names: &[&str]) -> RemotingCommand {
    if names.len() > 1 {
        cmd.ext.set("__RAFTMQ_TARGET_SETS", names.join(","));
    }
    cmd
}

pub(super) fn groups_request(topic: &str) -> RemotingCommand {
    let topic = topic.to_owned();
    let header = QueryTopicConsumeByWhoRequestHeader { topic };
    RemotingCommand::request_with(request_code::QUERY_TOPIC_CONSUME_BY_WHO, &header)
}
