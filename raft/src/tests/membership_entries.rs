//! The entries that a change of the membership appends to the log.

use super::support::{founded, open_all_with, peers, until, with_short_elections};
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
