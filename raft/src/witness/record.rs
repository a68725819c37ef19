//! A witness keeps one record for each set, and decides its votes from that record. This file reads no clock and no disk.

use std::time::{Duration, Instant};

use raftmq_proto::raft as pb;
use raftmq_store::sabotage::{self, Sabotage};
use serde::{Deserialize, Serialize};

/// The part of a record that is fsynced before a response.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Durable {
    /// The name of the set.
    set: String,
    term: u64,
    voted_for: u64,
    /// The replicas that have every committed entry.
    in_sync: Vec<u64>,
    /// The term and the sequence number of the write of `in_sync`.
    written: (u64, u64),
    /// The length of the promise to the leader. After a start the witness keeps it, because it does not know when it began.
    promise_ms: u64,
}

/// The record of one set.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Record {
    #[serde(flatten)]
    pub durable: Durable,
    /// Term and index of the last entry that a leader has called committed. It is saved up to a second late. It keeps a
    /// listed replica from leading on an old copy of its directory.
    committed: Option<(u64, u64)>,
    #[serde(skip)]
    promised_until: Option<Instant>,
}

impl Record {
    pub fn new(set: String) -> Self {
        let mut record = Self::default();
        record.durable.set = set;
        record
    }

    pub fn set(&self) -> &str {
        &self.durable.set
    }

    pub fn term(&self) -> u64 {
        self.durable.term
    }

    /// Renews the promise to the leader.
    pub fn promise(&mut self, now: Instant) {
        let end = now + Duration::from_millis(self.durable.promise_ms);
        self.promised_until = self.promised_until.max(Some(end));
    }

    fn has_leader(&self, now: Instant) -> bool {
        self.promised_until.is_some_and(|end| now < end)
    }

    /// Returns whether the heartbeat of the leader with this vote is accepted.
    pub fn heartbeat(
        &mut self,
        leader: pb::Vote,
        heartbeat: pb::WitnessHeartbeat,
        now: Instant,
    ) -> bool {
        let durable = &mut self.durable;
        if leader.term < durable.term {
            return false;
        }
        (durable.term, durable.voted_for) = (leader.term, leader.node_id);
        durable.promise_ms = heartbeat.promise_ms;
        if let Some(set) = heartbeat.sync_state_set
            && (leader.term, set.sequence) > durable.written
        {
            (durable.written, durable.in_sync) = ((leader.term, set.sequence), set.replicas);
        }
        let committed = heartbeat.committed.map(|id| (id.term, id.index));
        self.committed = self.committed.max(committed);
        self.promise(now);
        true
    }

    /// Returns whether the vote is granted. `jump_pending`: the candidate knows that it may lack committed entries.
    pub fn request_vote(
        &mut self,
        candidate: pb::Vote,
        request: &pb::VoteRequest,
        jump_pending: bool,
        now: Instant,
    ) -> bool {
        let is_promised = self.has_leader(now) && !request.leadership_transfer;
        let durable = &mut self.durable;
        let is_free = candidate.term > durable.term
            || (candidate.term, candidate.node_id) == (durable.term, durable.voted_for);
        let last = request.last.map(|id| (id.term, id.index));
        let is_in_sync = durable.in_sync.contains(&candidate.node_id)
            && (last >= self.committed || jump_pending)
            || sabotage::on(Sabotage::VoteForStaleReplica);
        let grants = !is_promised && is_free && is_in_sync;
        if grants && !request.pre_vote {
            (durable.term, durable.voted_for) = (candidate.term, candidate.node_id);
        }
        grants
    }

    /// The response to a call, without the clock.
    pub fn response(&self, accepted: bool, now: Instant) -> pb::WitnessResponse {
        let durable = &self.durable;
        pb::WitnessResponse {
            accepted,
            vote: Some(pb::Vote {
                term: durable.term,
                node_id: durable.voted_for,
                committed: false,
            }),
            sync_state_set: Some(pb::SyncStateSet {
                term: durable.written.0,
                sequence: durable.written.1,
                replicas: durable.in_sync.clone(),
            }),
            clock_ms: 0,
            has_leader: self.has_leader(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROMISE: Duration = Duration::from_millis(600);

    fn vote(term: u64, node_id: u64) -> pb::Vote {
        pb::Vote {
            term,
            node_id,
            committed: false,
        }
    }

    fn list(sequence: u64, replicas: &[u64]) -> pb::WitnessHeartbeat {
        pb::WitnessHeartbeat {
            promise_ms: PROMISE.as_millis() as u64,
            committed: Some(pb::LogId { term: 5, index: 20 }),
            sync_state_set: Some(pb::SyncStateSet {
                sequence,
                replicas: replicas.to_vec(),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    fn log_to(index: u64) -> pb::VoteRequest {
        pb::VoteRequest {
            last: Some(pb::LogId { term: 5, index }),
            ..Default::default()
        }
    }

    #[test]
    fn a_late_write_changes_nothing() {
        let (mut record, now) = (Record::default(), Instant::now());
        assert!(record.heartbeat(vote(5, 1), list(2, &[1]), now));
        assert!(record.heartbeat(vote(5, 1), list(1, &[1, 2]), now));
        assert!(!record.heartbeat(vote(4, 2), list(9, &[2]), now));
        assert_eq!(record.durable.in_sync, [1]);
        assert!(record.heartbeat(vote(6, 2), list(1, &[2]), now));
        assert_eq!(record.durable.in_sync, [2]);
    }

    #[test]
    fn a_listed_replica_gets_one_vote_a_term_after_the_promise() {
        let (mut record, now) = (Record::default(), Instant::now());
        let later = now + PROMISE;
        assert!(!record.request_vote(vote(1, 1), &log_to(20), false, now));
        record.heartbeat(vote(5, 1), list(1, &[1, 2]), now);
        assert!(!record.request_vote(vote(6, 2), &log_to(20), false, now));
        assert!(!record.request_vote(vote(6, 3), &log_to(20), true, later));
        let pre_vote = pb::VoteRequest {
            pre_vote: true,
            ..log_to(20)
        };
        assert!(record.request_vote(vote(6, 1), &pre_vote, false, later));
        assert!(record.request_vote(vote(6, 2), &log_to(20), false, later));
        assert!(!record.request_vote(vote(6, 1), &log_to(20), false, later));
        assert!(!record.heartbeat(vote(5, 1), list(2, &[1]), later));
    }

    #[test]
    fn an_old_copy_of_a_listed_replica_gets_no_vote() {
        let (mut record, now) = (Record::default(), Instant::now());
        record.heartbeat(vote(5, 1), list(1, &[1, 2]), now);
        assert!(!record.request_vote(vote(6, 2), &log_to(19), false, now + PROMISE));
        assert!(record.request_vote(vote(6, 2), &log_to(19), true, now + PROMISE));
    }
}
