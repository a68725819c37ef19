//! Sends that must not go to the set which their id chooses, or must reach it after an election.

use futures_util::future::join_all;
use raftmq_broker_core::set::topics::fifo_sets::FifoSets;
use raftmq_remoting::codes::response;

use super::*;
use crate::harness::transfer;
use crate::produce::batches::{batch, item};

#[tokio::test(flavor = "multi_thread")]
async fn an_old_style_recall_finds_a_timer_outside_the_home_set() {
    let process = with_topic(|_| {}).await;
    let (id, due) = (id_of("b"), (machine_ms() + 3_600_000).to_string());
    let (due, named) = (("TIMER_DELIVER_MS", &*due), format!("T+{id}"));
    let delayed = Send::to("T").properties(&[("UNIQ_KEY", &id), ("__SHARDINGKEY", "k"), due]);
    let recall = [("UNIQ_KEY", "R"), ("TIMER_DEL_UNIQKEY", &named), due];
    let recall = Send::to("T").properties(&recall);
    let pending = || {
        let timers = process.services["c"].set().state().timers();
        timers.like("T", &id, 0, i64::MAX).unwrap().len()
    };
    for asked in SETS {
        assert_eq!(set_of(&process, "c", &delayed).await, "c");
        assert_eq!(pending(), 1);
        assert_eq!(set_of(&process, asked, &recall).await, "c");
        assert_eq!(pending(), 0, "{asked}");
    }
    assert_eq!(set_of(&process, "a", &recall).await, "b");
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_with_a_sharding_key_keeps_its_set_and_queue() {
    let process = with_topic(|_| {}).await;
    let first = item(b"1", format!("UNIQ_KEY\u{1}{}\u{2}", id_of("b")).as_bytes());
    let second = item(b"2", b"UNIQ_KEY\x01X\x02__SHARDINGKEY\x01k\x02");
    let send = batch("T", [first, second].concat()).queue(1);
    assert_eq!(set_of(&process, "a", &send).await, "a");
    assert_eq!(process.stored("a", "T"), [0, 2]);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_has_lost_its_name_is_no_home_set() {
    let process = with_topic(|_| {}).await;
    let c = process.services["c"].set();
    c.registrations.conflicts.note("names", Some("other"));
    assert!(!homes(&process, "a").await.contains('c'));
    assert!(FifoSets::takes_share(c, "T"));
    until_listed(&process, &["a", "b"]).await;
    c.registrations.conflicts.note("names", None);
    assert_eq!(homes(&process, "a").await, HOMES);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_is_elected_chooses_for_the_grpc_send_that_it_had_forwarded() {
    let sets = ["a", "b"];
    let patient = |config: &mut Config| config.waiting_room_ms = 60_000;
    let mut cluster = Host::cluster(&sets, "", patient).await;
    for name in sets {
        put(&leading_host(&cluster, name).await.admin(name), &[WINDOW]).await;
    }
    for process in &cluster {
        until_listed(process, &sets).await;
    }
    leading_host(&cluster, "a").await;
    let old = cluster.iter().position(|one| one.leads("a")).unwrap();
    let new = (old + 1) % 3;
    // The follower cannot choose without a replica of the home set, and its leader waits for one.
    for n in [new, old] {
        cluster[n].stop_one("b").await;
    }
    let mut client = Client::new(&cluster[new].addr("a"), "c").await;
    let elect = async {
        let waits = |n: usize| !cluster[n].services["a"].door().waiting_room.is_empty();
        eventually("the send waits", async || (0..3).any(waits)).await;
        if !cluster[new].leads("a") {
            transfer(
                &leading_host(&cluster, "a").await.services["a"],
                &format!("n{new}"),
            )
            .await;
        }
        eventually("the new leader has the send", async || {
            cluster[new].leads("a") && waits(new) || total(&cluster[new], "a") > 0
        })
        .await;
        for n in [new, old] {
            cluster[n].open("b", Founding::FromPeers).await;
        }
    };
    let (sent, ()) = tokio::join!(client.send(message("T", &id_of("b"), "x")), elect);
    assert_eq!(sent.status.unwrap().code(), Code::Ok);
    assert_eq!(total(&cluster[new], "a"), 0);
    assert_eq!(total(leading_host(&cluster, "b").await, "b"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_answer_to_a_check_waits_for_the_set_with_its_twin() {
    use crate::transactions::{answer_check, end, half, send_half};
    let mut process = Host::start(&["a", "b"], |_| {}).await;
    let (a, b) = (process.admin("a"), process.admin("b"));
    for admin in [&a, &b] {
        crate::produce::duplicates::put(admin, WINDOW.1).await;
    }
    until_listed(&process, &["a", "b"]).await;
    let pairs = [("TRAN_MSG", "true"), ("PGROUP", "PG"), ("UNIQ_KEY", "M")];
    let twin = half("T", "once").properties(&pairs);
    let (lost, retry) = (send_half(&a, &twin).await, send_half(&b, &twin).await);
    end(&b, retry, "8").await.assert_ok();
    process.stop_one("b").await;
    // One of two answers is refused at once, because the other has claimed the transaction.
    let answers = [(); 2].map(|()| Box::pin(answer_check(&a, lost, "8")));
    let (refused, _, mut waiting) = futures_util::future::select_all(answers).await;
    assert_ne!(refused.code, response::SUCCESS);
    process.start_one("b").await;
    waiting.remove(0).await.assert_ok();
    assert!(crate::produce::duplicates::bodies(&a).await.is_empty());
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recall_finds_a_timer_that_the_local_replica_has_not_applied_yet() {
    let sets = ["a", "b"];
    let cluster = Host::cluster(&sets, "", |_| {}).await;
    for name in sets {
        put(&leading_host(&cluster, name).await.admin(name), &[WINDOW]).await;
    }
    for process in &cluster {
        until_listed(process, &sets).await;
    }
    let leader = leading_host(&cluster, "b").await.admin("b");
    let follower = cluster
        .iter()
        .find(|one| !one.leads("b"))
        .unwrap()
        .admin("a");
    let (id, due) = (id_of("a"), (machine_ms() + 3_600_000).to_string());
    let (due, named) = (("TIMER_DELIVER_MS", &*due), format!("T+{id}"));
    let delayed = Send::to("T").properties(&[("UNIQ_KEY", &id), ("__SHARDINGKEY", "k"), due]);
    let recall = [("UNIQ_KEY", "R"), ("TIMER_DEL_UNIQKEY", &named), due];
    let recall = Send::to("T").properties(&recall);
    // A follower learns of a commit with the next entry or heartbeat, so most rounds find it behind.
    for _ in 0..5 {
        assert_eq!(set_in(&leader.invoke(&delayed).await, "b"), "b");
        assert_eq!(set_in(&follower.invoke(&recall).await, "a"), "b");
    }
}

/// A delayed message that stays in the set which gets it, and its recall. Their home set is `a`.
fn delayed_and_recall() -> (Send, Send) {
    let (id, due) = (id_of("a"), (machine_ms() + 3_600_000).to_string());
    let (due, named) = (("TIMER_DELIVER_MS", &*due), format!("T+{id}"));
    (
        Send::to("T").properties(&[("UNIQ_KEY", &id), ("__SHARDINGKEY", "k"), due]),
        Send::to("T").properties(&[("UNIQ_KEY", "R"), ("TIMER_DEL_UNIQKEY", &named), due]),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recall_is_not_acknowledged_while_the_set_of_its_timer_restarts() {
    let mut process = with_topic(|config| config.waiting_room_ms = 60_000).await;
    let (delayed, recall) = delayed_and_recall();
    assert_eq!(set_of(&process, "c", &delayed).await, "c");
    for name in ["b", "c"] {
        process.stop_one(name).await;
    }
    let client = process.admin("a");
    let refused = client.invoke(&recall).await;
    assert_eq!(refused.code, response::SERVICE_NOT_AVAILABLE);
    refused.assert_remark_has("cannot search b, c");

    // Now only one set can have the timer, so the recall waits for it.
    process.start_one("b").await;
    let restart = async {
        eventually("the recall waits", async || {
            !process.services["a"].door().waiting_room.is_empty()
        })
        .await;
        process.start_one("c").await;
    };
    let (recalled, ()) = tokio::join!(client.invoke(&recall), restart);
    assert_eq!(set_in(&recalled, "a"), "c");
    let timers = process.services["c"].set().state().timers();
    assert_eq!(timers.like("T", &id_of("a"), 0, i64::MAX).unwrap().len(), 0);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recall_does_not_trust_a_replica_that_cannot_catch_up() {
    let sets = ["a", "b"];
    let mut cluster = Host::cluster(&sets, "", |config| config.waiting_room_ms = 500).await;
    for name in sets {
        put(&leading_host(&cluster, name).await.admin(name), &[WINDOW]).await;
    }
    for process in &cluster {
        until_listed(process, &sets).await;
    }
    leading_host(&cluster, "a").await;
    let entry = cluster.iter().position(|one| one.leads("a")).unwrap();
    let others = [(entry + 1) % 3, (entry + 2) % 3];
    for n in others {
        cluster[n].stop_one("b").await;
    }
    eventually("the last replica of b has no leader", async || {
        !cluster[entry].services["b"].set().replica.hears_leader()
    })
    .await;
    // It cannot know whether the others have stored a timer without it.
    let (client, (_, recall)) = (cluster[entry].admin("a"), delayed_and_recall());
    assert_ne!(client.invoke(&recall).await.code, response::SUCCESS);

    for n in others {
        cluster[n].open("b", Founding::FromPeers).await;
    }
    client.until_code(&recall, response::SUCCESS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_that_fails_does_not_prove_that_a_set_lacks_the_timer() {
    let process = with_topic(|_| {}).await;
    let (delayed, recall) = delayed_and_recall();
    // A search gives up at so many timers of one id, as it does at a read that hangs.
    let client = process.admin("c");
    for round in 0..17 {
        let send = |n| client.invoke_ok(delayed.clone().body(format!("{round} {n}")));
        join_all((0..64).map(send)).await;
    }
    let response = process.admin("a").invoke(&recall).await;
    assert_ne!(response.code, response::SUCCESS);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recall_finds_its_timer_in_a_set_that_has_become_read_only() {
    let process = with_topic(|_| {}).await;
    let (delayed, recall) = delayed_and_recall();
    assert_eq!(set_of(&process, "c", &delayed).await, "c");
    process.admin("c").configure("brokerPermission=4").await;
    until_listed(&process, &["a", "b"]).await;
    let response = process.admin("a").invoke(&recall).await;
    let timers = process.services["c"].set().state().timers();
    let pending = timers.like("T", &id_of("a"), 0, i64::MAX).unwrap().len();
    assert_eq!(response.code == response::SUCCESS, pending == 0);
    process.stop().await;
}
