//! A change whose caller has given up does not run later.

use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::{RemotingCommand, request_code, response_code};

use super::partial_changes::three_lone_sets;
use super::*;

fn delete_logs() -> RemotingCommand {
    RemotingCommand::request(request_code::DELETE_TOPIC_IN_BROKER).with_ext("topic", "logs")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_leader_refuses_the_changes_in_its_sockets() {
    let machines = two_sets().await;
    let admin = machines.admin();
    let status = machines.status("a").await;
    let old: usize = status.leader_name[1..].parse().unwrap();
    let (frozen, other) = (machines.addr(old), machines.addr((old + 1) % 3));
    machines.hold(old, true);
    // This connection stays open, as that of a dashboard does. The one of mqadmin is closed.
    let client = RemotingClient::new(ClientOptions::default(), None);
    let late = client.invoke(&frozen, delete_logs(), 2 * PATIENCE);
    let meanwhile = async {
        let output = machines
            .refused(&format!("createUser -b {frozen} -u ann -p p"))
            .await;
        assert!(output.contains("outcome unknown"), "{output}");
        let is_new = |now: &RaftStatus| ![0, status.leader_id].contains(&now.leader_id);
        eventually("another replica leads", async || {
            admin.raft_status(&other).await.ok().filter(is_new)
        })
        .await;
        machines
            .done(&format!("updateTopic -b {other} -t logs"))
            .await;
        machines.hold(old, false);
    };
    let refusal = tokio::join!(late, meanwhile).0.unwrap();
    assert!(
        refusal
            .remark
            .as_ref()
            .is_some_and(|why| why.contains("may be old")),
        "{refusal:?}"
    );
    machines
        .until(&format!("createUser -b {frozen} -u bob -p p"), |output| {
            output.contains("success")
        })
        .await;
    assert_eq!(admin.users_at(&other, "ann").await.unwrap(), []);
    assert!(admin.topics_at(&other).await.unwrap().contains_key("logs"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offset_commit_in_a_frozen_broker_does_not_replace_a_later_one() {
    let machines = two_sets().await;
    machines.done("updateTopic -b a -t logs").await;
    machines.done("updateSubGroup -b a -g billing").await;
    let status = machines.status("a").await;
    let leader: usize = status.leader_name[1..].parse().unwrap();
    let follower = (leader + 1) % 3;
    let (leader, frozen) = (machines.addr(leader), machines.addr(follower));
    let request = |code, offset: &str| {
        RemotingCommand::request(code)
            .with_ext("consumerGroup", "billing")
            .with_ext("topic", "logs")
            .with_ext("queueId", "0")
            .with_ext("commitOffset", offset)
    };
    let commit = |offset| request(request_code::UPDATE_CONSUMER_OFFSET, offset);
    let pull = request(request_code::PULL_MESSAGE, "8")
        .with_ext("queueOffset", "0")
        .with_ext("maxMsgNums", "1")
        // It has an offset to commit, and a subscription.
        .with_ext("sysFlag", "5")
        .with_ext("subscription", "*")
        .with_ext("suspendTimeoutMillis", "0")
        .with_ext("subVersion", "0");
    let client = RemotingClient::new(ClientOptions::default(), None);
    machines.hold(follower, true);
    // This takes as long as a tool waits, which makes the pause a freeze.
    let command = format!("createUser -b {frozen} -u ann -p p");
    machines.refused(&command).await;
    let meanwhile = async {
        machines.admin().call(&leader, commit("1")).await.unwrap();
        machines.hold(follower, false);
    };
    let (committed, pulled, ()) = tokio::join!(
        client.invoke(&frozen, commit("7"), 2 * PATIENCE),
        client.invoke(&frozen, pull, 2 * PATIENCE),
        meanwhile
    );
    assert_eq!(pulled.unwrap().code, response_code::PULL_NOT_FOUND);
    let query = request(request_code::QUERY_CONSUMER_OFFSET, "");
    let stored = machines.admin().call(&leader, query).await.unwrap();
    assert_eq!(stored.ext.get("offset"), Some("1"));
    assert_ne!(committed.unwrap().code, response_code::SUCCESS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_waits_for_a_leader_ends_with_its_connection() {
    // With the default timeouts, an election ends while the request waits.
    let mut machines = LoopbackMachines::start(3);
    super::partial_changes::until_masters(&machines, 3).await;
    machines
        .until("updateTopic -b broker-a -t logs", |output| {
            output.contains("success")
        })
        .await;
    let with_leader =
        async || Some(machines.status("broker-a").await).filter(|set| set.leader_id != 0);
    let status = eventually("the set has a leader", with_leader).await;
    let old: usize = status.leader_name[1..].parse().unwrap();
    let (admin, waiting) = (machines.admin(), machines.addr((old + 1) % 3));
    let client = RemotingClient::new(ClientOptions::default(), None);
    machines.hold((old + 2) % 3, true);
    machines.kill(old);
    let result = client
        .invoke(&waiting, delete_logs(), Duration::from_millis(50))
        .await;
    assert!(!result.is_ok_and(|response| response.code == 0));
    drop(client);
    // The connection closes in the background, and has to do so before the election.
    admin.process_status(&waiting).await.unwrap();
    machines.hold((old + 2) % 3, false);
    machines
        .until(&format!("updateTopic -b {waiting} -t later"), |output| {
            output.contains("success")
        })
        .await;
    assert!(
        admin
            .topics_at(&waiting)
            .await
            .unwrap()
            .contains_key("logs")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_change_is_refused_after_its_deadline() {
    let machines = three_lone_sets().await;
    machines.done("updateTopic -b a -t logs").await;
    let (client, addr) = (
        RemotingClient::new(ClientOptions::default(), None),
        machines.addr(0),
    );
    for (left_ms, stays) in [(-60_000, true), (600_000, false)] {
        let until = raftmq_remoting::clock::machine_ms() + left_ms;
        let forwarded = delete_logs()
            .with_ext("__RAFTMQ_HOP", "1")
            .with_ext("__RAFTMQ_UNTIL_MS", until.to_string());
        client.invoke(&addr, forwarded, PATIENCE).await.unwrap();
        assert_eq!(
            machines
                .admin()
                .topics_at(&addr)
                .await
                .unwrap()
                .contains_key("logs"),
            stays
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_name_server_refuses_the_changes_in_its_sockets() {
    let machines = LoopbackMachines::start(3);
    super::partial_changes::until_masters(&machines, 3).await;
    let put = |key| format!("updateKvConfig -s space -k {key} -v 1");
    machines.hold(0, true);
    machines.refused(&put("old")).await;
    machines.hold(0, false);
    machines
        .until(&put("new"), |output| output.contains("success"))
        .await;
    let get = RemotingCommand::request(request_code::GET_KV_CONFIG)
        .with_ext("namespace", "space")
        .with_ext("key", "old");
    let error = machines
        .admin()
        .call(&machines.names_addr(), get)
        .await
        .unwrap_err();
    assert_eq!(
        error.code(),
        Some(raftmq_remoting::response_code::QUERY_NOT_FOUND)
    );
}
