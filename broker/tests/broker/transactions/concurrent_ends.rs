//! Ends of transactions that meet a check or a move.

use futures_util::future::join_all;
use raftmq_broker_core::transaction::moves;

use super::{COMMIT, end_with, half_with, queue_2, send_half};
use crate::harness::{ResponseExt, TestBroker};

async fn move_all(broker: &TestBroker) {
    let replica = &broker.service().set().replica;
    let (term, end) = (replica.role().term, replica.log_range().1 as u64);
    moves::move_all(&broker.service().door().transactions, term, end).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_waits_for_the_move_of_its_half_message() {
    let broker = TestBroker::start().await;
    for round in 0..50 {
        let mut halves = Vec::new();
        for n in 0..8 {
            let id = format!("{round:016X}{n:016X}");
            let sent = send_half(&broker, &half_with("body", &[("UNIQ_KEY", &id)])).await;
            halves.push((sent, id));
        }
        let commits = halves.iter().map(async |(sent, id)| {
            let response = end_with(&broker, *sent, COMMIT, &[("msgId", id)]).await;
            response.assert_ok();
        });
        tokio::join!(move_all(&broker), join_all(commits));
    }
    assert_eq!(broker.service().set().queue_range("T", 2), (0, 400));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_response_to_a_check_finds_a_copy_that_has_moved_again() {
    let broker = TestBroker::start().await;
    let id = "0A0000010000000000000000000000AA";
    send_half(&broker, &half_with("body", &[("UNIQ_KEY", id)])).await;
    let state = broker.service().set().state();
    let position = || state.transactions(0, 1).unwrap()[0].position;
    move_all(&broker).await;
    let checked = position();
    move_all(&broker).await;
    assert!(position() > checked);
    let named = [("msgId", id), ("fromTransactionCheck", "true")];
    let response = end_with(&broker, (1, checked), COMMIT, &named).await;
    response.assert_ok();
    assert_eq!(queue_2(&broker, "T").await.len(), 1);
}
