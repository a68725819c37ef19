//! A violated invariant stops its own replica, or is counted if the log's contents decide it.

use std::sync::atomic::Ordering;

use openraft::ChangeMembers;
use raftmq_store::commitlog::EntryId;
use raftmq_store::commitlog::draft::Draft;
use tempfile::TempDir;

use super::support::{PATIENCE, message, open, peers, send, until};
use crate::log::types::{LeaderId, Vote};
use crate::log::vote::encode_vote;
use crate::members::membership::MembershipChange;
use crate::{Node, RaftError, Replica};

/// A set of one with a message.
async fn serving(dir: &TempDir) -> Replica {
    let replica = open(dir.path(), &peers(1), 0).await;
    let is_founded = || replica.is_serving() && replica.state().set_version() > 0;
    until("it serves", is_founded).await;
    stores(&replica).await;
    replica
}

async fn stores(replica: &Replica) {
    let sent = send(replica, vec![message(0, "body")], None).await;
    sent.expect("stored");
}

async fn stops(replica: &Replica, why: &str) {
    let ended = tokio::time::timeout(PATIENCE, replica.stopped()).await;
    let ended = ended.expect("the replica stops");
    // Not hopeless, so its process starts it again.
    let says = matches!(&ended, RaftError::Fatal(said) if said.contains(why));
    assert!(says, "{ended}");
    let _ = replica.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_durable_beyond_its_writes_stops_only_its_replica() {
    let dirs = [(); 2].map(|()| TempDir::new().expect("a directory"));
    let (broken, other) = (serving(&dirs[0]).await, serving(&dirs[1]).await);
    let durable = &broken.log().progress().durable;
    durable.store(broken.log().end() + 1, Ordering::Release);
    assert!(send(&broken, vec![message(0, "no")], None).await.is_err());
    stops(&broken, "the log is durable to").await;
    stores(&other).await;
    other.shutdown().await.expect("closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vote_of_an_earlier_term_stops_the_replica() {
    let dir = TempDir::new().expect("a directory");
    let replica = serving(&dir).await;
    let vote = |term| Vote {
        leader_id: LeaderId { term, voted_for: 1 },
        committed: false,
    };
    // The core does not know this vote.
    (replica.log()).save_vote(encode_vote(&vote(1_000)), Box::new(drop));
    let last = replica.log().bounds().1;
    let last = last.map(|last| crate::log::types::log_id(last.term, last.index));
    let mut request = openraft::raft::VoteRequest::new(vote(100), last);
    request.leadership_transfer_from = Some(Vote::new_committed(replica.role().term, 1));
    let (raft, _) = replica.shared().core.get().expect("a core");
    let _ = raft.vote(request).await;
    stops(&replica, "the term goes back").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_entries_stay_and_no_others_are_applied() {
    let dir = TempDir::new().expect("a directory");
    let replica = serving(&dir).await;
    let (log, applied) = (replica.log(), replica.applied().expect("applied"));
    let (term, index) = (applied.term, applied.index);
    assert!(log.truncate_after(Some(index - 1), Box::new(drop)).is_err());
    let skipping = EntryId {
        term,
        index: index + 100,
    };
    assert!(
        log.append()
            .push_draft(skipping, Draft::blank(), 0)
            .is_err()
    );
    let view = &replica.shared().applied;
    view.check_committed(index).expect("committed");
    assert!(view.check_committed(skipping.index).is_err());
    // None of them has changed anything.
    stores(&replica).await;
    replica.shutdown().await.expect("closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_id_that_is_given_twice_is_counted_and_stops_nobody() {
    let dir = TempDir::new().expect("a directory");
    let replica = serving(&dir).await;
    let (raft, _) = replica.shared().core.get().expect("a core");
    let give = |incarnation: &str| -> MembershipChange {
        let node = Node {
            name: "standby".to_owned(),
            peer_addr: peers(1).remove(0).addr,
            incarnation: incarnation.to_owned(),
            ..Node::default()
        };
        ChangeMembers::SetNodes([(2, node)].into())
    };
    for (change, violations) in [
        (give("first"), 0),
        (give("first"), 0),
        (give("second"), 1),
        (ChangeMembers::RemoveNodes([2].into()), 1),
        (give("second"), 2),
    ] {
        let changed = raft.change_membership(change, true).await;
        changed.expect("committed");
        assert_eq!(replica.invariant_violations(), violations);
    }
    stores(&replica).await;
    replica.shutdown().await.expect("closes");
}
