//! Gets the survey of a set from one of its replicas.

use std::time::Duration;

use futures_util::future::join_all;
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::header::extra;
use raftmq_remoting::survey::{CopyState, LogCopy, LogEnd, Survey};
use raftmq_remoting::{RemotingCommand, request_code};

use super::{Admin, body_of};
use crate::error::ClientError;

/// The limit of a request for which the broker waits for silent members and for its bucket.
pub(super) const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);

impl Admin {
    /// Makes the replica at `addr` survey its set. An older program cannot. Then the survey is put together from its status and
    /// from that of the brokers at `registered`, without the beginnings of the logs and without the backup.
    pub async fn survey(&self, addr: &str, registered: &[String]) -> Result<Survey, ClientError> {
        let cmd =
            RemotingCommand::request(request_code::RAFT_STATUS).with_ext(extra::SURVEY, "true");
        let response = self.instance.call_within(addr, cmd, SURVEY_TIMEOUT).await?;
        if let Ok(survey @ Survey { taken_ms: 1.., .. }) = body_of(addr, &response) {
            return Ok(survey);
        }
        let own: RaftStatus = body_of(addr, &response)?;
        let others = join_all(registered.iter().map(|addr| self.raft_status(addr))).await;
        Ok(of_statuses(own, others.into_iter().flatten().collect()))
    }
}

/// A status has the index of each last entry, but not its term.
fn of_statuses(own: RaftStatus, mut statuses: Vec<RaftStatus>) -> Survey {
    statuses.retain(|status| status.cluster_id == own.cluster_id);
    let mut copies: Vec<LogCopy> = Vec::new();
    for status in std::iter::once(&own).chain(&statuses) {
        for replica in &status.replicas {
            let index = u64::try_from(replica.last_index).ok();
            let copy = LogCopy {
                name: replica.name.clone(),
                place: replica.peer_addr.clone(),
                node_id: replica.node_id,
                broker_id: u64::try_from(replica.broker_id).ok(),
                client_addr: replica.client_addr.clone(),
                voter: replica.voter,
                slave: replica.slave,
                state: match replica.reachable {
                    true => CopyState::Answers,
                    false => CopyState::Silent,
                },
                why: format!("{} does not reach it", status.answered_by),
                end: index.map(|index| LogEnd { term: 0, index }),
                in_doubt: replica.restriction.contains("end of"),
                ..LogCopy::default()
            };
            match copies.iter_mut().find(|c| c.node_id == copy.node_id) {
                Some(known) if known.end < copy.end => *known = copy,
                Some(_) => {}
                None => copies.push(copy),
            }
        }
    }
    let is_own = |copy: &LogCopy| copy.name == own.answered_by && copy.end.is_some();
    let place = copies.iter().position(is_own);
    Survey {
        set: own.set,
        cluster_id: own.cluster_id,
        taken_ms: machine_ms(),
        has_secret: false,
        is_partial: true,
        own: place.map(|place| copies.remove(place)).unwrap_or_default(),
        others: copies,
        witness: None,
    }
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::RaftReplica;
    use raftmq_remoting::survey::Step;

    use super::*;

    #[test]
    fn older_slaves_that_do_not_know_each_other_are_compared() {
        let replica = |node_id: u64, last_index| RaftReplica {
            node_id,
            name: format!("n{node_id}"),
            broker_id: node_id as i64,
            voter: node_id == 1,
            slave: node_id > 1,
            reachable: last_index >= 0,
            last_index,
            ..RaftReplica::default()
        };
        let status = |slave: RaftReplica| RaftStatus {
            set: "p".to_owned(),
            answered_by: slave.name.clone(),
            replicas: vec![replica(1, -1), slave],
            ..RaftStatus::default()
        };
        let (stale, complete) = (status(replica(2, 10)), status(replica(3, 60)));
        let survey = of_statuses(stale.clone(), vec![complete.clone()]);
        let refusal = survey.refusal(Step::Promote, false).unwrap();
        assert!(refusal.contains("--brokerName p -b 3"), "{refusal}");
        assert!(survey.report().contains("older program"));
        let survey = of_statuses(complete, vec![stale]);
        assert_eq!(survey.refusal(Step::Promote, false), None);
    }
}
