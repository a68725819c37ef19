//! Decides which voters should lead instead of this leader. It has no I/O.
//!
//! Every automatic transfer takes its targets from [`successors`]. One order serves all motives, so that a leadership never goes back and
//! forth: health, an operator's drain, the oldest messages, disk space, the bucket, and recent failures.

use crate::members::member_log::MemberLog;

pub const LACKS_MESSAGES: &str = "lacks the oldest messages";
pub const SHORT_OF_SPACE: &str = "is short of disk space";

/// The reason why a leader looks for a successor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransferMotive {
    /// It stops, is sick, or may not lead. Any voter will do.
    Leaves,
    /// An operator drains its process.
    Drained,
    /// It lacks the oldest messages.
    LacksMessages,
    /// It is about to delete messages for lack of disk space.
    LacksSpace,
    /// It lacks the delayed or half message at this position.
    LacksPending(u64),
    /// It cannot upload to the bucket.
    LacksBucket,
}

/// The leader's own state, and the set's. Positions are those of the log.
#[derive(Debug, Clone, Default)]
pub struct Leader {
    pub log_start: u64,
    pub short_of_space: bool,
    pub cannot_upload: bool,
    /// It needs no log before this, because that is trimmed or in a bucket that it can read.
    pub needed_from: u64,
    pub trimmed_to: u64,
    pub uploaded_to: u64,
    /// The node id of the sick voter.
    pub sick: Option<u64>,
    /// The node ids of the voters that have failed repeatedly, and have not been up for long since.
    pub on_probation: Vec<u64>,
}

/// Returns the voters that should get the leadership, the best first. Equal ones keep their order.
pub fn successors<'a>(
    leader: &Leader,
    others: &'a [MemberLog],
    motive: TransferMotive,
) -> Vec<&'a MemberLog> {
    let is_sick = |other: &MemberLog| leader.sick == Some(other.member.node_id);
    let start = |other: &MemberLog| other.start().unwrap_or(u64::MAX).max(leader.needed_from);
    let own_start = leader.log_start.max(leader.needed_from);
    let qualifies = |other: &&MemberLog| match motive {
        // The transfer explains why it refuses a voter that does not respond or may not lead.
        TransferMotive::Leaves => other.voter,
        TransferMotive::Drained => other.voter && !is_sick(other),
        _ if !other.may_lead || is_sick(other) => false,
        TransferMotive::LacksMessages => start(other) < own_start,
        TransferMotive::LacksSpace => (start(other), other.short_of_space) < (own_start, true),
        TransferMotive::LacksPending(position) => other
            .log
            .as_ref()
            .is_some_and(|log| log.contains(&position)),
        TransferMotive::LacksBucket => {
            start(other) <= own_start.max(leader.uploaded_to)
                && (leader.short_of_space || !other.short_of_space)
        }
    };
    let mut voters = Vec::from_iter(others.iter().filter(qualifies));
    voters.sort_by_key(|other| {
        (
            is_sick(other),
            !other.may_lead,
            start(other),
            other.short_of_space,
            other.cannot_upload,
            leader.on_probation.contains(&other.member.node_id),
        )
    });
    voters
}

/// Returns why the preferred voter would give the leadership back, as the end of a sentence that begins with its name.
pub fn objection(leader: &Leader, preferred: &MemberLog) -> Option<&'static str> {
    let needed_from = if preferred.cannot_upload {
        leader.trimmed_to
    } else {
        leader.needed_from
    };
    if leader.sick == Some(preferred.member.node_id) {
        Some("is sick")
    } else if preferred.start() > Some(leader.log_start.max(needed_from)) {
        Some(LACKS_MESSAGES)
    } else if preferred.cannot_upload && !leader.cannot_upload {
        Some("cannot use the tiered store")
    } else {
        (preferred.short_of_space && !leader.short_of_space).then_some(SHORT_OF_SPACE)
    }
}

#[cfg(test)]
mod tests {
    use super::TransferMotive::*;
    use super::*;
    use crate::options::Member;

    fn voter(node_id: u64, may_lead: bool, start: Option<u64>, short_of_space: bool) -> MemberLog {
        MemberLog {
            member: Member {
                node_id,
                ..Member::default()
            },
            voter: true,
            may_lead,
            log: start.map(|start| start..900),
            short_of_space,
            ..MemberLog::default()
        }
    }

    #[test]
    fn health_counts_first_then_messages_and_then_space() {
        let others = [
            voter(2, true, Some(300), false),
            voter(3, true, Some(100), true),
            voter(4, false, Some(0), false),
            voter(5, true, None, false),
            voter(6, true, Some(0), false),
            MemberLog::default(),
        ];
        for (motive, log_start, needed_from, expected) in [
            (Leaves, 0, 0, &[3, 2, 5, 4, 6][..]),
            (Leaves, 0, 300, &[2, 3, 5, 4, 6]),
            (Drained, 0, 0, &[3, 2, 5, 4]),
            (LacksMessages, 400, 0, &[3, 2]),
            (LacksMessages, 300, 0, &[3]),
            (LacksMessages, 300, 300, &[]),
            (LacksSpace, 300, 0, &[3, 2]),
            (LacksSpace, 100, 0, &[]),
            (LacksSpace, 300, 300, &[2]),
            (LacksPending(200), 400, 400, &[3]),
            (LacksBucket, 300, 0, &[2]),
            (LacksBucket, 100, 0, &[]),
        ] {
            let leader = Leader {
                log_start,
                needed_from,
                sick: Some(6),
                ..Leader::default()
            };
            let ids = successors(&leader, &others, motive)
                .into_iter()
                .map(|one| one.member.node_id);
            assert_eq!(
                Vec::from_iter(ids),
                expected,
                "{motive:?} {log_start} {needed_from}"
            );
        }
    }

    #[test]
    fn among_equal_voters_one_on_probation_comes_last() {
        let leader = Leader {
            on_probation: vec![2],
            ..Leader::default()
        };
        let others = [2, 3].map(|id| voter(id, true, Some(0), false));
        assert_eq!(
            successors(&leader, &others, Leaves),
            [&others[1], &others[0]]
        );
    }

    #[test]
    fn a_preferred_voter_does_not_get_back_what_it_has_given_away() {
        let states = (0..8).map(|bits| (bits & 1, bits & 2 > 0, bits & 4 > 0));
        let leader = |(log_start, short_of_space, cannot_upload)| Leader {
            log_start,
            short_of_space,
            cannot_upload,
            ..Leader::default()
        };
        let member = |(start, is_short, cannot_upload)| MemberLog {
            cannot_upload,
            ..voter(1, true, Some(start), is_short)
        };
        let gives = |from: (u64, bool, bool), to: (u64, bool, bool)| {
            let motives = [
                (true, LacksMessages),
                (from.1, LacksSpace),
                (from.2 && !to.2, LacksBucket),
            ];
            motives.iter().any(|(has, motive)| {
                *has && !successors(&leader(from), &[member(to)], *motive).is_empty()
            })
        };
        for a in states.clone() {
            for b in states.clone().filter(|b| gives(a, *b)) {
                assert!(
                    !gives(b, a) && objection(&leader(b), &member(a)).is_some(),
                    "{a:?} {b:?}"
                );
            }
        }
    }
}
