//! The proofs without which no segment leaves the log.
//!
//! Architecture invariant: in the broker only this module proposes a trim or shortens the local log, and only it constructs the
//! values that these functions demand. A caller may lower a proven position, but cannot raise it. Objects have their proofs in
//! `tiered/src/proof.rs`.

use raftmq_raft::{MemberLog, ProposeError};
use raftmq_store::Command;
use raftmq_tiered::VerifiedUploads;

use super::cleaner::Round;
use super::policy::{LogSituation, RetentionPolicy, start_by_majority};
use super::reserved_time;
use super::uploaded::boundary_before;
use crate::set::BrokerSet;

/// The set may give up its log before this position. The greater of two proofs covers the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Dispensable(u64);

impl Dispensable {
    /// The messages have expired at the set's agreed time, by the longest `fileReservedTime` of its replicas. So one wrong file
    /// deletes nothing. Nothing expires on the first day after a restore or a promotion.
    pub(super) fn expired(
        set: &BrokerSet,
        term: u64,
        mut policy: RetentionPolicy,
        now: &LogSituation<'_>,
        others: &[MemberLog],
    ) -> Option<Self> {
        let hours = reserved_time::agree_on_hours(set, term, now, others);
        policy.reserved_ms = policy.reserved_ms.max(i64::from(hours) * 3_600_000);
        Self::expired_by(policy, now).filter(|_| !reserved_time::keeps_first_day(set, term, now))
    }

    /// With a bucket the policy has only the local time, which proves nothing.
    fn expired_by(policy: RetentionPolicy, now: &LogSituation<'_>) -> Option<Self> {
        let start = policy.for_the_set(now).filter(|_| now.uploaded.is_none());
        start.map(Self)
    }

    /// The backup has the log, every voter can read the bucket, and the bucket has just listed the objects.
    pub(super) fn in_bucket(verified: VerifiedUploads, now: &LogSituation<'_>) -> Option<Self> {
        boundary_before(now.boundaries, verified.position().min(now.uploaded?)).map(Self)
    }

    /// A majority of the voters is short of space, has `cleanFileForciblyEnable`, and has deleted this part or wants to.
    pub(super) fn majority_is_short(
        set: &BrokerSet,
        own: Option<ShortDisk>,
        others: &[MemberLog],
    ) -> Option<Self> {
        let own_start = set.replica.local_start().max(own.map_or(0, |own| own.0));
        let deletes = set.replica.is_short_of_space() && set.config().clean_forcibly;
        let own_start = deletes.then_some(own_start);
        start_by_majority(own_start, others).map(Self)
    }

    /// Extends the proof of a short majority by the leader's own step.
    pub(super) fn with_step(self, own: Option<ShortDisk>) -> Self {
        Self(self.0.max(own.map_or(0, |own| own.0)))
    }

    /// No member has this part any more, so the trim deletes nothing. A silent member may have everything.
    pub(super) fn gone_everywhere(set: &BrokerSet, others: &[MemberLog]) -> Option<Self> {
        // The upload of a single replica would wait for ever for a part that it does not have.
        let is_needed = !others.is_empty() || set.tiered.is_attached();
        let starts = others.iter().map(|other| other.start().unwrap_or(0));
        is_needed.then(|| Self(starts.fold(set.replica.local_start(), u64::min)))
    }

    pub(super) fn at_most(self, position: u64) -> Self {
        Self(self.0.min(position))
    }

    pub(super) fn position(self) -> u64 {
        self.0
    }
}

/// This replica's disk is short of space, and its cleaner has chosen the log before this position.
#[derive(Clone, Copy)]
pub(super) struct ShortDisk(u64);

impl ShortDisk {
    pub(super) fn of(round: Round) -> Option<Self> {
        round.wanted_start.map(Self)
    }

    pub(super) fn at_most(self, position: u64) -> Self {
        Self(self.0.min(position))
    }

    pub(super) fn position(self) -> u64 {
        self.0
    }
}

/// Proposes that all replicas delete this part of the log. It returns `None` if the replica has ended.
pub(super) async fn trim_set(
    set: &BrokerSet,
    term: u64,
    Dispensable(position): Dispensable,
) -> Option<Result<(), ProposeError>> {
    let trim = set.entry(term, Vec::new(), vec![Command::TrimTo { position }]);
    Some(set.written(trim).await?.map(drop))
}

/// Deletes this part of the log on this replica only.
pub(super) fn trim_replica(set: &BrokerSet, ShortDisk(position): ShortDisk) {
    if !set.replacement.is_replaced() {
        set.replica.trim_alone(position);
    }
}

#[cfg(test)]
mod tests {
    use raftmq_raft::TrimPoint;

    use super::*;

    #[test]
    fn the_local_time_of_a_set_with_a_bucket_is_no_proof() {
        let policy = RetentionPolicy {
            reserved_ms: 10,
            max_used: 75.0,
            low: 85.0,
        };
        let boundaries = [TrimPoint {
            position: 100,
            index: 1,
            store_timestamp: 0,
        }];
        let proof = |uploaded| {
            let now = LogSituation {
                now_ms: 50,
                used: 0.0,
                is_time: true,
                manual: false,
                log_start: 0,
                boundaries: &boundaries,
                everywhere: u64::MAX,
                uploaded,
            };
            assert_eq!(policy.for_the_set(&now), Some(100));
            Dispensable::expired_by(policy, &now)
        };
        assert_eq!(proof(Some(100)), None);
        let lowered = [40, 400].map(|at| proof(None).map(|one| one.at_most(at).position()));
        assert_eq!(lowered, [Some(40), Some(100)]);
    }
}
