//! A leader whose metadata has no room: openraft counts entries as applied that wait for room. The replica must not.

use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use raftmq_store::Env;
use raftmq_store::testing::KvDisk;

use super::support::{Counter, founded, message, options, peers, send, until};
use crate::environment::Environment;
use crate::members::membership::applied_membership;
use crate::members::transfer::abandon;
use crate::replica::Replica;
use crate::{ChangeError, Command, ProposeError};

/// Fills the memory for changes that wait for the disk, until a change is not applied any more.
async fn fill(replica: &Replica) {
    for nth in 0..200 {
        let setting = Command::PutKv {
            namespace: "n".into(),
            key: format!("{nth}"),
            value: "v".repeat(400 << 10),
        };
        match replica.propose_commands(vec![setting]).await {
            Ok(()) => {}
            // Committed, and it waits for room.
            Err(ProposeError::Unknown) => return,
            Err(error) => panic!("{nth}: {error}"),
        }
    }
    panic!("everything is applied on a full disk");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_serves_and_changes_members_by_what_is_really_applied() {
    let dir = tempfile::tempdir().expect("temp dir");
    let disk = Arc::new(KvDisk::default());
    let (kv, real) = (disk.clone(), Environment::real());
    let environment = Environment {
        storage: Env {
            open_kv: Arc::new(move |_| kv.open()),
            ..real.storage
        },
        ..real
    };
    let mut options = options(dir.path(), &peers(1), 0);
    // `fill` ends with a proposal that times out.
    options.ack_timeout = Duration::from_secs(5);
    let opened = Replica::open_on(environment, options, Arc::new(Counter::default())).await;
    let replica = opened.expect("opens");
    founded(&[Some(replica.clone())]).await;
    let sent = send(&replica, vec![message(0, "before")], None).await;
    sent.expect("acknowledged");

    disk.fill(true);
    fill(&replica).await;
    let shared = replica.shared();
    let (raft, _) = shared.leading().expect("leads");
    let counted = || {
        let metrics = raft.metrics();
        let seen = metrics.borrow_watched();
        let at = *seen.membership_config.log_id();
        (seen.last_applied, seen.current_term, at)
    };

    // A new membership is committed and waits for room.
    let before = counted().2;
    let node = {
        let metrics = raft.metrics();
        let seen = metrics.borrow_watched();
        let mut nodes = seen.membership_config.nodes();
        let (id, node) = nodes.next().expect("a member");
        let mut node = node.clone();
        node.client_addr = "127.0.0.1:1".into();
        (*id, node)
    };
    let changes = raft.clone();
    let change = ChangeMembers::SetNodes([node].into());
    tokio::spawn(async move { changes.change_membership(change, true).await });
    until("counted as applied", || {
        let (applied, _, at) = counted();
        at > before && applied >= at
    })
    .await;
    let membership = applied_membership(shared, &raft, counted().1);
    assert_eq!(membership.err(), Some(ChangeError::Busy));
    until("shown as a change under way", || !replica.role().settled).await;

    // So does the first entry of a new term.
    let term = counted().1;
    abandon(shared, None).await;
    until("elected again", || replica.leads_in() > Some(term)).await;
    until("counted as applied", || {
        let (applied, term, _) = counted();
        applied.is_some_and(|id| id.leader_id.term == term)
    })
    .await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!replica.role().serving, "its reads are out of date");

    disk.fill(false);
    until("serving", || replica.is_serving()).await;
    // The replica now corrects its address, which is one more change.
    until("no change under way", || {
        applied_membership(shared, &raft, counted().1).is_ok()
    })
    .await;
    replica.shutdown().await.expect("closes");
}
