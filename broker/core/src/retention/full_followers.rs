//! A leader refuses sends while it needs a voter with a full disk for a majority. Otherwise the sends would fill that disk to the
//! last byte, and no offset could be committed any more. For the same reason it shares out the end of that voter's last segment like
//! that of its own.

use std::time::Duration;

use raftmq_raft::MemberLog;
use raftmq_remoting::layout::majority_of;

use crate::set::BrokerSet;

/// How often a leader asks while a member is short of space. Disks are measured as often.
const PERIOD: Duration = Duration::from_secs(1);
/// While all members have room, it asks after so many periods.
const QUIET_PERIODS: u32 = 5;

/// Runs for the life of the set.
pub async fn run(set: &BrokerSet) {
    let mut periods_left = 0;
    loop {
        tokio::time::sleep(PERIOD).await;
        if !set.leads() {
            periods_left = 0;
            note(set, &[]);
        } else if periods_left > 1 {
            periods_left -= 1;
        } else {
            let others = set.replica.member_logs().await;
            note(set, &others);
            let any_is_short = others.iter().any(|other| other.short_of_space);
            periods_left = if any_is_short { 0 } else { QUIET_PERIODS };
        }
    }
}

fn note(set: &BrokerSet, others: &[MemberLog]) {
    let has_witness = set.replica.role().witness.is_some();
    let needs = |is_full| needs_full_disk(others, has_witness, is_full);
    set.disk.set_followers_full(needs(|other| other.is_full));
    set.replica
        .set_followers_lack_segment(needs(|other| other.lacks_next_segment));
}

/// A witness lets the leader go on alone, and a slave has no vote.
fn needs_full_disk(
    others: &[MemberLog],
    has_witness: bool,
    is_full: fn(&MemberLog) -> bool,
) -> bool {
    let voters = || others.iter().filter(|other| other.voter);
    let with_room = voters().filter(|other| other.log.is_some() && !is_full(other));
    let certain = 1 + usize::from(has_witness);
    voters().any(is_full) && with_room.count() + certain < majority_of(voters().count() + certain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_disk_that_the_majority_needs_stops_sends() {
        let member = |voter, responds: bool, is_full| MemberLog {
            voter,
            log: responds.then_some(0..1),
            is_full,
            ..MemberLog::default()
        };
        let (room, full) = (|| member(true, true, false), || member(true, true, true));
        let needs_full_disk = |others: &[MemberLog], has_witness| {
            needs_full_disk(others, has_witness, |other| other.is_full)
        };
        let silent = || member(true, false, false);
        assert!(needs_full_disk(&[full(), full()], false));
        assert!(needs_full_disk(&[full(), silent()], false));
        assert!(!needs_full_disk(&[full(), room()], false));
        assert!(!needs_full_disk(&[silent(), silent()], false));
        assert!(!needs_full_disk(&[full()], true), "with a witness");
        assert!(
            !needs_full_disk(&[member(false, true, true)], false),
            "a pair"
        );
    }
}
