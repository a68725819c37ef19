//! Three voters and a standby.

use raftmq_remoting::survey::Step;

use super::membership::newcomer;
use super::support::{bodies, founded, open_all, open_with, peers, send_somewhere, until};
use crate::identity::CATCHING_UP;

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_standby_holds_back_no_trim_and_remembers_that_it_was_behind() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let voters = open_all(dir.path(), &peers).await;
    founded(&voters).await;
    let mut options = newcomer(dir.path(), 3);
    options.policy.standby = true;
    let marker = options.store_dir.join(CATCHING_UP);
    let standby = open_with(options.clone()).await;
    standby.suggest_peers(peers.iter().map(|peer| peer.addr.clone()).collect());
    send_somewhere(&voters, "copied").await;
    until("it has a copy", || !bodies(&standby, 0).is_empty()).await;
    let copied = standby.log_end().index;
    standby.shutdown().await.expect("closes");
    drop(standby);

    for _ in 0..10 {
        send_somewhere(&voters, "not copied").await;
    }
    until("the log may be trimmed behind the standby's end", || {
        let leaders = voters.iter().flatten().filter(|one| one.is_serving());
        leaders.filter_map(|one| one.replicated_everywhere()).max() >= Some(copied + 10)
    })
    .await;

    // As after an outage of both sites while the standby was catching up.
    for voter in voters.into_iter().flatten() {
        voter.shutdown().await.expect("closes");
    }
    std::fs::write(&marker, "").expect("written");
    let standby = open_with(options).await;
    until("it knows its set", || standby.role().members.len() == 4).await;
    let survey = standby.survey("broker-t", Vec::new()).await;
    let refusal = survey.expect("a survey").refusal(Step::Promote, false);
    assert!(refusal.expect("refused").contains("still catching up"));
    standby.shutdown().await.expect("closes");
}
