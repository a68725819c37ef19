//! A leader that has fetched the beginning of its log, which openraft still takes for purged.

use super::membership::newcomer;
use super::support::{
    PATIENCE, bodies, founded, open_all, open_with, peers, send_somewhere, serving, until,
};
use crate::replica::Replica;
use crate::{ChangeError, FetchLimits, Fetched};

/// Fetches all steps.
pub async fn fetch_all(replica: &Replica, from: &Replica) {
    while replica.log_range().0 > 0 {
        let limits = FetchLimits {
            bytes: u64::MAX,
            rate: 0,
            has_room: Box::new(|| true),
        };
        let fetched = replica.fetch_earlier_log(from.role().me.clone(), limits);
        assert_eq!(fetched.await, Ok(Fetched::Extended));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_becomes_a_voter_when_it_has_the_part_that_its_leader_has_fetched() {
    let (dir, peers) = (tempfile::tempdir().expect("temp dir"), peers(3));
    let replicas = open_all(dir.path(), &peers).await;
    founded(&replicas).await;
    for nth in 0..7 {
        send_somewhere(&replicas, &nth.to_string().repeat(400_000)).await;
    }
    let all = || replicas.iter().flatten();
    until("all have their boundaries", || {
        all().all(|replica| replica.boundaries().len() >= 3)
    })
    .await;
    let nth = serving(&replicas).await;
    let [leader, other] = [nth, (nth + 1) % 3].map(|n| replicas[n].as_ref().expect("runs"));
    let (sent, start) = (bodies(leader, 0), leader.boundaries()[1].position);
    leader.trim_alone(start);
    until("it begins later", || leader.log().start() == start).await;
    fetch_all(leader, other).await;
    assert!(bodies(leader, 0) == sent);

    let new = open_with(newcomer(dir.path(), 3)).await;
    new.note_fetcher();
    new.suggest_peers(vec![peers[nth].addr.clone()]);
    until("it has the end of the log", || {
        new.has_caught_up() && new.role().members.len() == 4 && new.log_range().0 > 0
    })
    .await;
    assert_eq!(new.log().start(), start);
    let name = new.role().me.name.clone();
    let refused = leader.add_voter(&name).await;
    assert!(
        matches!(refused, Err(ChangeError::Refused(_))),
        "{refused:?}"
    );
    fetch_all(&new, leader).await;
    assert!(bodies(&new, 0) == sent);
    let promoted = async {
        while leader.add_voter(&name).await.is_err() {
            tokio::time::sleep(PATIENCE / 1000).await;
        }
    };
    let promoted = tokio::time::timeout(PATIENCE, promoted).await;
    promoted.expect("it becomes a voter");
    for replica in all().chain([&new]) {
        replica.shutdown().await.expect("closes");
    }
}
