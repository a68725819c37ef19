//! A new leader gives up no transaction before its producer had time to find that leader.

use raftmq_remoting::codes::{request, response};

use crate::harness::{Client, TIMEOUT, TestBroker, eventually};
use crate::transactions::{announce, answer_check, half, impatient, send_half};

async fn until_checked(producer: &mut Client) {
    let pushed = tokio::time::timeout(TIMEOUT, producer.pushes.recv()).await;
    let check = pushed.expect("a check").unwrap();
    assert_eq!(check.code, request::CHECK_TRANSACTION_STATE);
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_that_reach_no_producer_do_not_count() {
    let mut broker = TestBroker::start_with(impatient).await;
    let sent = send_half(&broker.client, &half("T", "late")).await;
    broker.restart().await;

    // A later transaction of another group shows that enough rounds have passed.
    let other = broker.another_client();
    let heartbeat = r#"{"clientID":"o","producerDataSet":[{"groupName":"Other"}]}"#;
    other.ask_with_ok(request::HEART_BEAT, &[], heartbeat).await;
    let of_other = [("TRAN_MSG", "true"), ("PGROUP", "Other")];
    send_half(&other, &half("T", "never").properties(&of_other)).await;
    let given_up = broker.bodies("TRANS_CHECK_MAX_TIME_TOPIC", 0, 1).await;
    assert_eq!(given_up, ["never"]);

    let state = broker.service().set().state();
    assert_eq!(state.transaction(sent.1).unwrap().unwrap().checks, 0);
    eventually("it is committed", async || {
        answer_check(&broker.client, sent, "8").await.code == response::SUCCESS
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_check_of_the_former_leader_is_repeated() {
    let mut broker = TestBroker::start_with(|config| {
        impatient(config);
        // The restart must come between the last check and the next round.
        (
            config.transaction_check_max,
            config.transaction_check_interval_ms,
        ) = (1, 4_000);
    })
    .await;
    announce(&broker.client).await;
    send_half(&broker.client, &half("T", "lost answer")).await;
    until_checked(&mut broker.client).await;
    broker.restart().await;
    announce(&broker.client).await;
    until_checked(&mut broker.client).await;
    let given_up = broker.bodies("TRANS_CHECK_MAX_TIME_TOPIC", 0, 1).await;
    assert_eq!(given_up, ["lost answer"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_asks_as_soon_as_it_knows_a_producer_and_counts_that_once() {
    let mut broker = TestBroker::start_with(|config| {
        (
            config.transaction_timeout_ms,
            config.transaction_check_interval_ms,
        ) = (1, 3_600_000);
    })
    .await;
    let sent = send_half(&broker.client, &half("T", "open")).await;
    for _ in 0..2 {
        broker.restart().await;
        announce(&broker.client).await;
        until_checked(&mut broker.client).await;
        let state = broker.service().set().state();
        assert_eq!(state.transaction(sent.1).unwrap().unwrap().checks, 1);
    }
}
