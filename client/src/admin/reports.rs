//! Reports about all groups or topics of a set, which come in [`Part`]s.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_remoting::body::{ConsumeStatsList, GroupProgress, TopicUsage};
use raftmq_remoting::header::GetBrokerConsumeStatsRequestHeader;
use raftmq_remoting::parts::Part;
use raftmq_remoting::response_code::{SERVICE_NOT_AVAILABLE, SYSTEM_BUSY};
use raftmq_remoting::{RemotingCommand, json, request_code};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{Admin, body_of};
use crate::error::ClientError;

/// Large responses wait for each other. The first part gets the usual timeout, because RocketMQ 4 may never respond.
const LATER_PART_TIMEOUT: Duration = Duration::from_secs(50);

/// The part of a set's view of a group that has the lag of its members.
#[derive(Deserialize)]
struct GroupView {
    members: Vec<MemberView>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MemberView {
    client_id: String,
    /// A decimal number.
    lag: Option<String>,
}

impl Admin {
    /// The lag in one set of each connected member of a group with `delivery.mode=broadcast`, by client id.
    pub async fn member_lags_at(
        &self,
        addr: &str,
        group: &str,
    ) -> Result<BTreeMap<String, i64>, ClientError> {
        let cmd = RemotingCommand::request(request_code::ADMIN_QUESTION)
            .with_ext("question", "group")
            .with_ext("at", "leader")
            .with_body(json::to_bytes(&BTreeMap::from([("group", group)])));
        let timeout = self.instance.config.request_timeout;
        let response = self.instance.call_within(addr, cmd, timeout).await?;
        let members = body_of::<GroupView>(addr, &response)?.members.into_iter();
        let lags = members.filter_map(|one| Some((one.client_id, one.lag?.parse().ok()?)));
        Ok(lags.collect())
    }

    /// The lag and the clients of every group of a set, unsorted. `progress` is called before each request but the first.
    ///
    /// None: the broker does not give this report, so the caller has to use RocketMQ's requests.
    pub async fn group_progress_at(
        &self,
        addr: &str,
        progress: impl FnMut(Part),
    ) -> Result<Option<Vec<GroupProgress>>, ClientError> {
        self.report(addr, "groupProgress", progress).await
    }

    /// As [`Self::group_progress_at`], for a broker that is known to be RaftMQ's. Any refusal is an error.
    pub async fn raftmq_group_progress_at(
        &self,
        addr: &str,
        progress: impl FnMut(Part),
    ) -> Result<Vec<GroupProgress>, ClientError> {
        self.rows(addr, "groupProgress", progress).await
    }

    /// As [`Self::group_progress_at`], with a row for every topic and for each of its groups. Retry and dead letter topics are
    /// left out.
    pub async fn topic_usage_at(
        &self,
        addr: &str,
        progress: impl FnMut(Part),
    ) -> Result<Option<Vec<TopicUsage>>, ClientError> {
        self.report(addr, "topicUsage", progress).await
    }

    /// The lag of every group in each queue of one broker; with `is_order` in ordered topics only. Takes long if there are many
    /// groups. The timeout is for each part.
    pub async fn all_consume_stats_at(
        &self,
        addr: &str,
        is_order: bool,
        timeout: Duration,
    ) -> Result<ConsumeStatsList, ClientError> {
        let header = GetBrokerConsumeStatsRequestHeader { is_order };
        let cmd = RemotingCommand::request_with(request_code::GET_BROKER_CONSUME_STATS, &header);
        let mut parts: Vec<ConsumeStatsList> = self.parts(addr, cmd, [timeout; 2], |_| {}).await?;
        let mut all = parts.pop().unwrap_or_default();
        for part in &mut parts {
            all.consume_stats_list.append(&mut part.consume_stats_list);
            all.total_diff = all.total_diff.saturating_add(part.total_diff);
            all.total_inflight_diff = all
                .total_inflight_diff
                .saturating_add(part.total_inflight_diff);
        }
        if !parts.is_empty() {
            all.consume_stats_list
                .sort_by(|a, b| a.keys().cmp(b.keys()));
        }
        Ok(all)
    }

    async fn rows<T: DeserializeOwned>(
        &self,
        addr: &str,
        question: &str,
        progress: impl FnMut(Part),
    ) -> Result<Vec<T>, ClientError> {
        let cmd = RemotingCommand::request(request_code::ADMIN_QUESTION)
            .with_ext("question", question)
            .with_ext("at", "leader")
            .with_body(b"{}".to_vec());
        let timeouts = [self.instance.config.request_timeout, LATER_PART_TIMEOUT];
        let parts = self.parts::<Vec<T>>(addr, cmd, timeouts, progress).await?;
        Ok(parts.into_iter().flatten().collect())
    }

    async fn report<T: DeserializeOwned>(
        &self,
        addr: &str,
        question: &str,
        mut progress: impl FnMut(Part),
    ) -> Result<Option<Vec<T>>, ClientError> {
        let mut has_begun = false;
        let rows = self.rows(addr, question, |part| {
            has_begun = true;
            progress(part);
        });
        match rows.await {
            Ok(rows) => Ok(Some(rows)),
            // A request for each group would load this broker even more.
            Err(
                error @ ClientError::Broker {
                    code: SYSTEM_BUSY | SERVICE_NOT_AVAILABLE,
                    ..
                },
            ) => Err(error),
            // Brokers differ in how they refuse an unknown request, and some of RocketMQ 4 do not respond to it.
            Err(ClientError::Broker { .. } | ClientError::Unknown { .. }) if !has_begun => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn parts<T: DeserializeOwned>(
        &self,
        addr: &str,
        cmd: RemotingCommand,
        [mut timeout, later_timeout]: [Duration; 2],
        mut progress: impl FnMut(Part),
    ) -> Result<Vec<T>, ClientError> {
        let (mut all, mut next) = (Vec::new(), Some(Part::WHOLE));
        while let Some(part) = next {
            let request = part.add_to(cmd.clone());
            let response = self.instance.call_within(addr, request, timeout).await?;
            timeout = later_timeout;
            if Part::is_whole(&response) {
                all.clear();
            }
            all.push(body_of(addr, &response)?);
            next = part.next(&response).inspect(|next| progress(*next));
        }
        Ok(all)
    }
}
