//! Decides which voter should lead. It has no I/O.
//!
//! [`preferred`] names the voter that leads when nothing speaks against it. Elections and the balancing of leaders both follow it.
//!
//! Every other automatic transfer takes its targets from [`successors`]. One order serves all motives, so that a leadership never goes back and
//! forth: health, an operator's drain, the oldest messages, disk space, the bucket, and recent failures.

use crate::health::judge::CutLink;
use crate::log::role::Role;
use crate::members::member_log::MemberLog;
use crate::options::{Member, Policy};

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
    pub is_full: bool,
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

/// The reason why a voter is preferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Preference {
    /// It reaches the voter that this leader does not.
    ReachesAll,
    /// `preferredLeaderId` names it, or it is the configured master.
    Named,
    /// The sets spread their leaders.
    Rank,
}

fn voters_by_name(role: &Role) -> Vec<&Member> {
    let mut voters = Vec::from_iter(
        role.members
            .iter()
            .filter(|one| role.voters.contains(&one.node_id)),
    );
    voters.sort_by_key(|one| &one.name);
    voters
}

/// Returns the voter that should lead.
///
/// # Errors
/// A sentence that says why none is preferred.
pub fn preferred<'a>(
    policy: &Policy,
    role: &'a Role,
    cut: Option<CutLink>,
) -> Result<(&'a Member, Preference), String> {
    let mut voters = voters_by_name(role);
    // A promoted standby gives leadership back to the first site.
    if voters.iter().any(|one| !one.standby) {
        voters.retain(|one| !one.standby);
    }
    let cut_at = |member: &Member| cut.filter(|cut| cut.ends.contains(&member.node_id));
    if let Some(third) =
        cut_at(&role.me).and_then(|cut| voters.iter().find(|one| one.node_id == cut.third))
    {
        return Ok((third, Preference::ReachesAll));
    }
    let votes = |member: &&Member| role.voters.contains(&member.node_id);
    let (voter, preference) = if let Some(name) = &policy.preferred_leader {
        let voter = role.member(name).filter(votes);
        (
            voter.ok_or_else(|| format!("preferredLeaderId={name} names no voter"))?,
            Preference::Named,
        )
    } else if let Some(master) = role.configured_master().filter(|_| policy.rank.is_none()) {
        let voter = Some(master).filter(votes);
        (
            voter.ok_or_else(|| format!("{} should lead, and does not vote", master.name))?,
            Preference::Named,
        )
    } else {
        let rank = policy.rank.ok_or("no replica is preferred")?;
        (
            voters[rank.checked_rem(voters.len()).ok_or("there is no voter")?],
            Preference::Rank,
        )
    };
    match cut_at(voter) {
        Some(_) => Err(format!(
            "{} should lead, and cannot reach another voter",
            voter.name
        )),
        None => Ok((voter, preference)),
    }
}

/// Returns the order in which voters with equal logs campaign: by name from the preferred one on, and those on probation last.
pub fn election_order(policy: &Policy, role: &Role, on_probation: &[u64]) -> Vec<u64> {
    let first = preferred(policy, role, None)
        .ok()
        .map(|(voter, _)| voter.node_id);
    let mut ids = Vec::from_iter(voters_by_name(role).iter().map(|one| one.node_id));
    let start = ids.iter().position(|id| Some(*id) == first);
    ids.rotate_left(start.unwrap_or(0));
    ids.sort_by_key(|id| on_probation.contains(id));
    ids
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
        TransferMotive::LacksSpace => {
            (start(other), other.short_of_space, other.is_full) < (own_start, true, leader.is_full)
        }
        TransferMotive::LacksPending(position) => other
            .log
            .as_ref()
            .is_some_and(|log| log.contains(&position)),
        TransferMotive::LacksBucket => {
            start(other) <= own_start.max(leader.uploaded_to)
                && (leader.short_of_space, leader.is_full) >= (other.short_of_space, other.is_full)
        }
    };
    let mut voters = Vec::from_iter(others.iter().filter(qualifies));
    voters.sort_by_key(|other| {
        (
            is_sick(other),
            !other.may_lead,
            start(other),
            other.short_of_space,
            other.is_full,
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
        let has_less_room =
            (preferred.short_of_space, preferred.is_full) > (leader.short_of_space, leader.is_full);
        has_less_room.then_some(SHORT_OF_SPACE)
    }
}

#[cfg(test)]
mod tests {
    use super::TransferMotive::*;
    use super::*;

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
    fn a_cut_link_overrides_the_settings_and_a_probation_the_election_order() {
        let members = [1, 2, 3].map(|node_id| Member {
            node_id,
            name: format!("n{node_id}"),
            ..Member::default()
        });
        let role = Role {
            me: members[0].clone(),
            members: members.to_vec(),
            voters: vec![1, 2, 3],
            ..Role::default()
        };
        let policy = |name: Option<&str>, rank| Policy {
            preferred_leader: name.map(str::to_owned),
            rank,
            ..Policy::default()
        };
        for (name, rank, cut, expected) in [
            (None, None, None, None),
            (None, Some(4), None, Some((2, Preference::Rank))),
            (Some("n3"), Some(4), None, Some((3, Preference::Named))),
            (
                Some("n1"),
                None,
                Some(([1, 2], 3)),
                Some((3, Preference::ReachesAll)),
            ),
            (
                None,
                None,
                Some(([1, 3], 2)),
                Some((2, Preference::ReachesAll)),
            ),
            (Some("n3"), None, Some(([2, 3], 1)), None),
        ] {
            let cut = cut.map(|(ends, third)| CutLink { ends, third });
            let found = preferred(&policy(name, rank), &role, cut).ok();
            assert_eq!(found.map(|(voter, why)| (voter.node_id, why)), expected);
        }
        assert_eq!(
            election_order(&policy(None, Some(1)), &role, &[2]),
            [3, 1, 2]
        );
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
