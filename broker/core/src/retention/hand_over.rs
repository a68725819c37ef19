//! A leader hands over to a voter that has messages which it lacks, or that has the disk space which it lacks.
//!
//! The first reason counts more, so leadership never goes back and forth between two replicas: it goes to a log that begins
//! earlier, or from a short disk to one with room whose log begins no later.

use std::time::Duration;

use raftmq_raft::{ChangeError, MemberLog};

use crate::set::BrokerSet;

/// How often a leader that lacks messages asks the other members.
const PERIOD: Duration = Duration::from_secs(1);
/// A new leader waits for so many periods. It may have got the leadership to remove the former leader.
const FIRST_PERIODS: u32 = 2;
/// Pause after a transfer that failed. It may have delayed sends.
const AGAIN: Duration = Duration::from_secs(10);

/// Hands over whenever this replica leads and lacks messages; for the life of the set.
pub async fn run(set: &BrokerSet) {
    let mut periods = 0_u32;
    loop {
        tokio::time::sleep(PERIOD).await;
        periods = match set.leads() && set.replica.lacks_messages() {
            true => periods.saturating_add(1),
            false => 0,
        };
        if periods <= FIRST_PERIODS {
            continue;
        }
        let others = set.replica.member_logs().await;
        if attempt(set, &others, false).await.is_err() {
            tokio::time::sleep(AGAIN).await;
        }
        if periods == FIRST_PERIODS + 1 && set.leads() && set.replica.lacks_messages() {
            tracing::warn!(
                log_start = set.replica.log_range().0,
                "this replica leads without the oldest messages: their consumers get them from another member, or wait for it"
            );
        }
    }
}

/// Hands over to the best voter that takes the leadership. False: no voter is better than this one. With `needs_room`, one that
/// is not short of space is better.
///
/// # Errors
/// No better voter took it.
pub async fn attempt(
    set: &BrokerSet,
    others: &[MemberLog],
    needs_room: bool,
) -> Result<bool, ChangeError> {
    let (start, needed_from) = (set.replica.log_range().0 as u64, set.replica.needed_from());
    to_one_of(set, successors(others, start, needed_from, needs_room)).await
}

/// Hands over to the first of these voters that takes the leadership. False: there are none.
///
/// # Errors
/// None of them took it.
pub async fn to_one_of(set: &BrokerSet, voters: Vec<&MemberLog>) -> Result<bool, ChangeError> {
    because(set, voters, "lacks disk space or the oldest messages").await
}

/// As [`to_one_of`], with another reason for the log.
///
/// # Errors
/// None of them took it.
pub async fn because(
    set: &BrokerSet,
    voters: Vec<&MemberLog>,
    reason: &str,
) -> Result<bool, ChangeError> {
    let mut outcome = Ok(false);
    for other in voters {
        let (to, id) = (&other.member.name, other.member.node_id.to_string());
        match set.replica.transfer_leader(Some(&id)).await {
            Ok(_) => {
                tracing::warn!(to, "this replica {reason}: leadership is handed over");
                return Ok(true);
            }
            Err(error) => {
                tracing::warn!(%error, to, "leadership was not handed over");
                if !matches!(error, ChangeError::Refused(_)) {
                    return Err(error);
                }
                outcome = Err(error);
            }
        }
    }
    outcome
}

/// The voters that should lead rather than one whose log begins at `start`, the best first. Messages before `trim_to` do not count.
fn successors(others: &[MemberLog], start: u64, trim_to: u64, needs_room: bool) -> Vec<&MemberLog> {
    let rank = |other: &MemberLog| Some((other.start()?.max(trim_to), other.short_of_space));
    let own = (start.max(trim_to), needs_room);
    let is_better = |other: &&MemberLog| other.may_lead && rank(other).is_some_and(|r| r < own);
    let mut better: Vec<&MemberLog> = others.iter().filter(is_better).collect();
    better.sort_by_key(|other| rank(other));
    better
}

#[cfg(test)]
mod tests {
    use raftmq_raft::Member;

    use super::*;

    #[test]
    fn more_messages_count_first_and_then_more_room() {
        let other = |node_id, may_lead, start: Option<u64>, short_of_space| MemberLog {
            member: Member {
                node_id,
                ..Member::default()
            },
            may_lead,
            log: start.map(|start| start..900),
            short_of_space,
            ..MemberLog::default()
        };
        let others = [
            other(2, true, Some(300), false),
            other(3, true, Some(100), true),
            other(4, false, Some(0), false),
            other(5, true, None, false),
        ];
        let leads = |start, trim_to, needs_room| -> Vec<u64> {
            let better = successors(&others, start, trim_to, needs_room);
            better.iter().map(|other| other.member.node_id).collect()
        };
        assert_eq!(leads(400, 0, false), [3, 2]);
        assert_eq!(leads(300, 0, false), [3]);
        assert_eq!(leads(300, 0, true), [3, 2]);
        assert!(leads(100, 0, true).is_empty(), "one with room has less");
        assert!(leads(300, 300, false).is_empty(), "the set has given it up");
        assert_eq!(leads(300, 300, true), [2]);
    }
}
