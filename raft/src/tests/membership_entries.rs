//! The entries that a change of the membership appends to the log.

use openraft::entry::RaftEntry;

use super::support::{founded, open_all, open_all_with, peers, until, with_short_elections};
use crate::log::types::LogEntry;
use crate::members::membership::{MembershipChange, commit, final_membership};
use crate::members::transfer::abandon;
use crate::options::Node;

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_was_prepared_in_an_earlier_term_is_refused() {
    let dir = tempfile::tempdir().expect("temp dir");
    let replicas = open_all_with(dir.path(), &peers(1), with_short_elections).await;
    let leader = replicas[founded(&replicas).await].as_ref().expect("runs");
    let shared = leader.shared();
    let (raft, _, first_term) = shared.leading_in_term().expect("leads");
    abandon(shared, None).await;
    until("elected again", || {
        leader.leads_in() > Some(first_term) && leader.is_serving()
    })
    .await;

    let add_learner = async |term| {
        let before = final_membership(shared, &raft, term).expect("no change under way");
        let learner = Node {
            peer_addr: peers(1).remove(0).addr,
            ..Node::default()
        };
        let change = MembershipChange::SetNodes([(before.next_id, learner)].into());
        commit(&raft, before, change, true).await
    };
    add_learner(first_term).await.expect_err("refused");
    add_learner(leader.role().term).await.expect("committed");
    leader.shutdown().await.expect("closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_voter_less_passes_through_a_joint_membership() {
    let dir = tempfile::tempdir().expect("temp dir");
    let replicas = open_all(dir.path(), &peers(3)).await;
    let leader = replicas[founded(&replicas).await].as_ref().expect("runs");
    let (shared, log) = (leader.shared(), leader.log());
    let one_at_a_time = shared.changing.lock().await;
    let (raft, call, term) = shared.leading_in_term().expect("leads");
    let from = log.bounds().1.expect("an entry").index + 1;
    let before = final_membership(shared, &raft, term).expect("no change under way");
    let change = MembershipChange::RemoveVoters([call.from % 3 + 1].into());
    commit(&raft, before, change, false)
        .await
        .expect("committed");

    let entries = log.read_entries(from, u64::MAX, 1 << 20).expect("reads");
    let sizes: Vec<(Vec<usize>, usize)> = (entries.into_iter())
        .filter_map(|raw| LogEntry::stored(raw).expect("an entry").get_membership())
        .map(|m| {
            let voters = m.get_joint_config().iter().map(|voters| voters.len());
            (voters.collect(), m.nodes().count())
        })
        .collect();
    assert_eq!(sizes, [(vec![3, 2], 3), (vec![2], 2)], "voters and members");
    drop(one_at_a_time);
    for replica in replicas.iter().flatten() {
        replica.shutdown().await.expect("closes");
    }
}
