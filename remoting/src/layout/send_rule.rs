//! The copies that a send needs.

use super::{Layout, MemberKind, majority_of};

/// When a send is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckLevel {
    /// `ASYNC_MASTER`: when the leader has persisted it under its lease.
    Leader,
    /// `SYNC_MASTER`: when a majority has persisted it and the leader has applied it.
    Majority,
    /// `ackQuorum=all`: when every in-sync voter has persisted it, too.
    All,
}

/// The demands of a set's settings and of its log.
#[derive(Clone, Copy, Debug)]
pub struct Guarantees {
    pub ack: AckLevel,
    /// `inSyncReplicas=2` is in force.
    pub needs_second_copy: bool,
    /// `minInSyncReplicas`.
    pub min_in_sync: usize,
    /// The settings name a witness, which may not be a member yet.
    pub expects_witness: bool,
}

/// How a leader treats the sends that use the set's own acknowledgement level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SendRule {
    /// The level in force. It is `All` also where a commit does not prove the second copy that `Majority` has to give.
    pub level: AckLevel,
    /// With fewer copies in sync, no send gets SEND_OK.
    pub copies: usize,
    /// With fewer copies in sync, a send is not even stored.
    pub refused_below: usize,
}

impl Layout<'_> {
    pub fn send_rule(&self, guarantees: Guarantees) -> SendRule {
        let Guarantees {
            ack,
            needs_second_copy,
            min_in_sync,
            expects_witness,
        } = guarantees;
        let (voters, has_witness) = (self.voters().size(), self.has(MemberKind::Witness));
        let committed_copies = if has_witness { 1 } else { majority_of(voters) };
        let wants_two = self.is_pair()
            || needs_second_copy
            || min_in_sync > 1 && (has_witness || expects_witness);
        let (level, copies) = match ack {
            AckLevel::Leader => (ack, 1),
            AckLevel::Majority if committed_copies == 1 && wants_two => (AckLevel::All, 2),
            AckLevel::Majority => (ack, committed_copies),
            AckLevel::All => (
                ack,
                self.copies().size().max(1 + usize::from(needs_second_copy)),
            ),
        };
        let refused_below = if level == AckLevel::All {
            min_in_sync
        } else {
            1
        };
        SendRule {
            level,
            copies,
            refused_below,
        }
    }
}
