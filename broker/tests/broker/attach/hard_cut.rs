//! A set that takes over from a RocketMQ broker while that one runs.

use std::sync::Arc;
use std::time::Duration;

use raftmq_remoting::body::{AttachState, MessageRequestMode};
use raftmq_remoting::codes::{request, response};

use crate::attach::Follower;
use crate::attach::java_master::JavaMaster;
use crate::harness::{Send, eventually};

const CUT: [(&str, &str); 1] = [("action", "cutHard")];

#[tokio::test(flavor = "multi_thread")]
async fn a_hard_cut_takes_every_message_that_the_running_broker_accepts() {
    let master = Arc::new(JavaMaster::start().await);
    master.store("T", &[], "0");
    let follower = Follower::start(&master, |_| {}).await;
    follower.is_level().await;

    let (sender, before) = (master.clone(), master.log().len());
    let sends = tokio::spawn(async move {
        let mut accepted = 1;
        while sender.accept("T", &[], &accepted.to_string()).is_some() {
            accepted += 1;
            tokio::time::sleep(Duration::from_micros(500)).await;
        }
        accepted
    });
    eventually("the sender runs", async || master.log().len() > before).await;
    follower.client.ask_ok(request::ATTACH, &CUT).await;
    let accepted = sends.await.unwrap();
    assert!(accepted > 1, "the broker took messages until the cut");
    let set = follower.service.set();
    assert_eq!(set.queue_range("T", 0), (0, accepted));
    let mode = set.consume_mode("CG", "T").map(|found| found.mode);
    assert_eq!(
        mode,
        Some(MessageRequestMode::Pop),
        "the group pops as before"
    );
    assert_eq!(follower.status().await.state, AttachState::TookOver);
    follower.client.invoke_ok(Send::to("T")).await;
    assert!(master.accept("T", &[], "late").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_accepts_messages_again_after_a_hard_cut_that_failed() {
    let master = JavaMaster::start().await;
    master.store("T", &[], "copied");
    let follower = Follower::start(&master, |_| {}).await;
    follower.is_level().await;
    master.hold(Some(0));
    master.store("T", &[], "not copied");
    let cut = follower.client.ask(request::ATTACH, &CUT).await;
    assert_ne!(cut.code, response::SUCCESS, "the last message is missing");
    eventually("the broker accepts messages", async || {
        master.accept("T", &[], "more").is_some()
    })
    .await;
    let sent = follower.client.invoke(Send::to("T")).await;
    assert_ne!(sent.code, response::SUCCESS, "only one of both may store");
}
