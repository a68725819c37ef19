//! Three replicas in one process: what a replica that does not lead does with requests.

use std::time::Instant;

use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::codes::{request, response};

use crate::harness::{
    Cluster, LONG_HOLD_MS, Pull, ResponseExt, Send, TIMEOUT, eventually, held_pulls, records,
    remark,
};

#[tokio::test(flavor = "multi_thread")]
async fn followers_pass_requests_on_and_outlive_their_master() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let follower = (leader + 1) % 3;
    let client = cluster.client(follower);

    // A send, with its topic's creation.
    let answer = client.send("T", "via follower").await;
    assert_eq!(answer.ext.get("TRACE_ON"), Some("true"));
    // A pull, which finds it at the master.
    let answer = client.invoke_ok(Pull::of("T")).await;
    assert_eq!(records(&answer)[0].body, "via follower");
    let answer = client.invoke(Pull::of("T").offset(1).held(500)).await;
    assert_eq!(answer.code, response::PULL_NOT_FOUND, "held by the master");
    // Offsets and administration.
    client.create_group("G").await;
    client.commit("G", "T", 1).await;
    let query = [("consumerGroup", "G"), ("topic", "T"), ("queueId", "0")];
    assert_eq!(
        client
            .ask(request::QUERY_CONSUMER_OFFSET, &query)
            .await
            .ext
            .get("offset"),
        Some("1")
    );
    // Many at once share one connection.
    let mut tasks = Vec::new();
    for n in 0..50 {
        let client = cluster.client(follower);
        tasks.push(tokio::spawn(async move {
            client.invoke(Send::to("T").body(format!("{n}"))).await.code
        }));
    }
    for task in tasks {
        assert_eq!(task.await.unwrap(), 0);
    }
    // A request that was passed on once is not passed on again.
    let marked = Send::to("T")
        .command()
        .with_ext("__RAFTMQ_HOP", "1")
        .with_ext("__RAFTMQ_LEFT_MS", "500");
    let answer = client.invoke(marked).await;
    answer.assert_code(response::SERVICE_NOT_AVAILABLE);
    assert!(answer.ext.get("__RAFTMQ_REFUSED").is_some());

    // The master goes; what was acknowledged stays, and sends go on.
    cluster.stop_one(leader).await;
    let end = Instant::now() + TIMEOUT;
    loop {
        let answer = client.invoke(Send::to("T").body("after")).await;
        if answer.code == response::SUCCESS {
            break;
        }
        assert!(
            matches!(
                answer.code,
                response::SYSTEM_ERROR | response::SERVICE_NOT_AVAILABLE
            ),
            "{}: {}",
            answer.code,
            remark(&answer)
        );
        assert!(
            Instant::now() < end,
            "sends do not recover: {}",
            remark(&answer)
        );
    }
    cluster.wait_for_leader().await;
    let mut offset = 0;
    let mut bodies = Vec::new();
    while bodies.len() < 52 && Instant::now() < end {
        let answer = client.pull("T", offset).await;
        bodies.extend(records(&answer).into_iter().map(|m| m.body));
        offset = bodies.len() as i64;
    }
    assert_eq!(bodies[0], "via follower");
    assert!(
        bodies.len() >= 52 && bodies.iter().any(|b| b == "after"),
        "{}",
        bodies.len()
    );
    assert_eq!(
        client
            .ask(request::QUERY_CONSUMER_OFFSET, &query)
            .await
            .ext
            .get("offset"),
        Some("1")
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_pull_is_released_when_its_master_stops_leading() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    client.invoke_ok(Send::to("T")).await;
    let pull = tokio::spawn(async move {
        client
            .invoke(Pull::of("T").offset(1).held(LONG_HOLD_MS))
            .await
    });
    held_pulls(cluster.service(leader), 1).await;
    // Alone, it cannot keep its lease.
    for n in (0..3).filter(|n| *n != leader) {
        cluster.stop_one(n).await;
    }
    let answer = tokio::time::timeout(TIMEOUT, pull)
        .await
        .expect("released")
        .unwrap();
    assert!(
        matches!(
            answer.code,
            response::SERVICE_NOT_AVAILABLE | response::PULL_RETRY_IMMEDIATELY
        ),
        "{}: {}",
        answer.code,
        remark(&answer)
    );
    cluster.stop().await;
}

/// Topics and groups that a follower has not applied yet are not missing: it had answered from its own older state.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_refuses_no_pull_by_itself() {
    let mut cluster = Cluster::start_with(|config| config.slave_read = true).await;
    let leader = cluster.wait_for_leader().await;
    let follower = (leader + 1) % 3;
    let (at_leader, at_follower) = (cluster.client(leader), cluster.client(follower));
    for n in 0..40 {
        let topic = format!("T{n}");
        at_leader.invoke_ok(Send::to(&topic)).await;
        at_follower.invoke_ok(Pull::of(&topic)).await;
    }
    // What does not exist at all is the master's to say; without one nobody knows.
    let answer = at_follower.pull("nowhere", 0).await;
    answer.assert_code(response::TOPIC_NOT_EXIST);
    for n in (0..3).filter(|n| *n != follower) {
        cluster.stop_one(n).await;
    }
    // It may have been handed the leadership, and leads until its lease has run out.
    eventually("nobody knows", async || {
        let answer = at_follower.pull("nowhere", 0).await;
        answer.code == response::SERVICE_NOT_AVAILABLE
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_shows_a_new_leader_at_once() {
    let cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let next = (leader + 1) % 3;
    let client = cluster.client(next);
    let term = async || {
        let status: RaftStatus = client.ask(request::RAFT_STATUS, &[]).await.json();
        status.term
    };
    let before = term().await;
    cluster.lead(next).await;
    assert!(term().await > before);
    cluster.stop().await;
}
