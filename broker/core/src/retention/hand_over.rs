//! A leader hands over to a voter that has messages which it lacks, or that has the disk space which it lacks.

use std::time::Duration;

use raftmq_raft::{ChangeError, MemberLog, TransferMotive};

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
        if attempt(set, &others, TransferMotive::LacksMessages)
            .await
            .is_err()
        {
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

/// Hands over to the best voter that takes the leadership. False: no voter is better than this one.
///
/// # Errors
/// No better voter took it.
pub async fn attempt(
    set: &BrokerSet,
    others: &[MemberLog],
    motive: TransferMotive,
) -> Result<bool, ChangeError> {
    let mut outcome = Ok(false);
    let reason = match motive {
        TransferMotive::LacksBucket => "cannot use the tiered store",
        _ => "lacks disk space or the oldest messages",
    };
    for other in set.replica.successors(others, motive) {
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
