//! A command on the cluster is whole, or says which part is missing.

use raftmq_testbed::cluster::loopback::address;
use raftmq_testbed::programs::CONSOLE_PORT;
use raftmq_testbed::system::free_port::free_port;
use serde_json::json;

use super::console_and_mqadmin::request;
use super::*;

/// One process with a console and the sets a, b and c. The second and third machine are idle.
pub async fn three_lone_sets() -> LoopbackMachines {
    let mut machines = idle_machines(3);
    let peers = format!("raftPeers=n0-{}", machines.peer_addr(0));
    let console = format!("consolePort={}", machines.ports[0] + CONSOLE_PORT);
    machines.start_as(0, &["brokerNames=a;b;c", "raftSelfId=n0", &peers, &console]);
    until_masters(&machines, 3).await;
    machines
}

pub async fn until_masters(machines: &LoopbackMachines, count: usize) {
    let admin = machines.admin();
    let masters = async || {
        admin
            .masters("DefaultCluster")
            .await
            .ok()
            .filter(|all| all.len() == count)
    };
    eventually("all sets have masters", masters).await;
}

/// Starts the set x on the second and third machine.
pub async fn start_x(machines: &mut LoopbackMachines) {
    let peers = format!(
        "raftPeers=n1-{};n2-{}",
        machines.peer_addr(1),
        machines.peer_addr(2)
    );
    for n in 1..3 {
        machines.start_as(n, &["brokerName=x", &format!("raftSelfId=n{n}"), &peers]);
    }
    until_masters(machines, 4).await;
}

/// As [`three_lone_sets`], with the topic logs, the groups g and h, and a fourth set x that is wholly down.
pub async fn with_a_set_down() -> LoopbackMachines {
    let mut machines = three_lone_sets().await;
    start_x(&mut machines).await;
    until_remembered(&machines, &["x"]).await;
    for command in [
        "updateTopic -t logs",
        "updateSubGroup -g g",
        "updateSubGroup -g h",
    ] {
        machines.done(&format!("{command} -c DefaultCluster")).await;
    }
    (1..3).for_each(|n| machines.kill(n));
    until_unregistered(&machines, &["x"]).await;
    machines
}

#[track_caller]
pub fn assert_has(output: &str, parts: &[&str]) {
    for part in parts {
        assert!(output.contains(part), "{part:?} is not in:\n{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletions_go_on_without_a_name_server() {
    let machines = three_lone_sets().await;
    let dead = format!("127.0.0.1:{}", free_port());
    let names = format!("-n {};{dead}", machines.names_addr());
    for (topic, command) in [
        ("logs", "deleteTopic -t logs"),
        ("%DLQ%g", "deleteSubGroup -g g"),
    ] {
        machines
            .done(&format!("updateTopic -c DefaultCluster -t {topic}"))
            .await;
        let output = machines
            .done(&format!("{command} -c DefaultCluster {names}"))
            .await;
        assert_has(
            &output,
            &[
                &format!("[{topic}] from cluster"),
                &format!("name server {dead} may keep"),
            ],
        );
        assert_eq!(
            machines
                .admin()
                .topic_config_at(&machines.addr(0), topic)
                .await
                .unwrap(),
            None
        );
    }
    let output = machines
        .refused(&format!("updateKvConfig -s s -k k -v v {names}"))
        .await;
    assert_has(&output, &[&dead, "has made the change"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_notices_a_set_that_is_wholly_down() {
    let machines = with_a_set_down().await;
    for command in ["check", "check -c DefaultCluster"] {
        let (status, output) = machines.run(command).await;
        assert_has(&output, &["FAIL  x is missing"]);
        assert_eq!(status, 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_change_the_other_sets_and_name_the_one_that_is_down() {
    let machines = with_a_set_down().await;
    for (command, done) in [
        ("createUser -c DefaultCluster -u u -p p", "success"),
        (
            "updateBrokerConfig -c DefaultCluster -k fileReservedTime -v 9",
            "success",
        ),
        ("resetOffsetByTime -g g -t logs -s 0", "#offset"),
        ("cloneGroupOffset -s g -d h -t logs", "was made in"),
        (
            "deleteSubGroup -c DefaultCluster -g g",
            "[%DLQ%g] from broker",
        ),
        (
            "deleteTopic -c DefaultCluster -t logs",
            "was made in a, b, c.",
        ),
    ] {
        assert_has(
            &machines.refused(command).await,
            &["x: not sent: none of its brokers", done],
        );
    }
    assert!(machines.admin().topic_route("logs").await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_changes_the_other_sets_and_names_the_one_that_is_down() {
    let machines = with_a_set_down().await;
    let console = machines.ports[0] + CONSOLE_PORT;
    for (what, body) in [
        ("PUT /topics/logs", json!({"readQueues": 20})),
        ("PUT /groups/g", json!({"maxRetries": 3})),
        ("PUT /users/u", json!({"password": "p"})),
        (
            "PUT /settings",
            json!({"set": "*", "values": {"fileReservedTime": "9"}}),
        ),
        (
            "POST /groups/g/reset",
            json!({"topic": "logs", "to": "start"}),
        ),
        ("DELETE /users/u", json!({})),
        ("DELETE /groups/g", json!({})),
        ("DELETE /topics/logs", json!({})),
    ] {
        let (status, response) = request(console, what, &body).await;
        assert_eq!(status, 503, "{what}: {response}");
        assert_has(
            &response.to_string(),
            &["x: no replica", "was made in a, b, c."],
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn different_users_and_policies_are_reported() {
    let machines = three_lone_sets().await;
    machines.done("createUser -b b -u ann -p p").await;
    assert_has(
        &machines.done("listUser -c DefaultCluster").await,
        &["ann (Normal, enable) is only in b"],
    );
    assert_has(
        &machines.refused("check").await,
        &["WARN  the sets differ in 1 user (ann)"],
    );
    machines
        .done("createUser -c DefaultCluster -u ann -p p")
        .await;
    let allow = "createAcl -s User:ann -a Pub -d Allow -r";
    machines.done(&format!("{allow} Topic:u -b c")).await;
    assert_has(
        &machines.refused("check").await,
        &["WARN  the sets differ in the policies of 1 user"],
    );
    machines
        .done(&format!("{allow} Topic:t,Topic:u -c DefaultCluster"))
        .await;
    machines.done("check").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn different_types_are_a_warning() {
    let machines = three_lone_sets().await;
    for command in [
        "updateTopic -c DefaultCluster -t t",
        "updateTopic -b a -t t -a +message.type=FIFO",
        "updateSubGroup -c DefaultCluster -g g",
        "updateSubGroup -b a -g g -o true",
    ] {
        machines.done(command).await;
    }
    assert_has(
        &machines.refused("check").await,
        &[
            "different types for 1 topic (t)",
            "different types for 1 consumer group (g)",
        ],
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_starts_from_its_settings_in_other_sets() {
    let machines = three_lone_sets().await;
    for group in ["g", "h"] {
        machines
            .done(&format!(
                "updateSubGroup -b c -g {group} -o true --attributes +priority.factor=7"
            ))
            .await;
    }
    machines.done("updateSubGroup -b b -g g").await;
    machines
        .done("updateSubGroup -c DefaultCluster -g g -r 3")
        .await;
    let (status, response) = request(
        machines.ports[0] + CONSOLE_PORT,
        "PUT /groups/h",
        &json!({"maxRetries": 3}),
    )
    .await;
    assert_eq!(status, 200, "{response}");
    let admin = machines.admin();
    for (set, addr) in admin.masters("DefaultCluster").await.unwrap() {
        let groups = admin.groups_at(&addr).await.unwrap();
        for group in [&groups["g"], &groups["h"]] {
            let found = (
                group.consume_message_orderly,
                group.retry_max_times,
                group.attributes.len(),
            );
            assert_eq!(found, (true, 3, 1), "{set}: {group:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_set_gets_the_usual_settings_although_passwords_are_hidden() {
    let machines = three_lone_sets().await;
    for command in [
        "createUser -c DefaultCluster -u ann -p p",
        "createAcl -c DefaultCluster -s User:ann -a Pub -d Allow -r Topic:t",
        "updateTopic -c DefaultCluster -t t",
        "updateTopic -b a -t t -p 4",
        "updateSubGroup -c DefaultCluster -g g",
        "updateSubGroup -b a -g g -s false",
    ] {
        machines.done(command).await;
    }
    let add = format!("addSet d --on {}", machines.addr(0));
    assert_has(&machines.done(&add).await, &["createUser -b d -u ann"]);
    let (admin, d) = (
        machines.admin(),
        machines.status("d").await.replicas.remove(0).client_addr,
    );
    assert_eq!(admin.topics_at(&d).await.unwrap()["t"].perm, 6);
    assert!(admin.groups_at(&d).await.unwrap()["g"].consume_enable);
    machines.done("createUser -b d -u ann -p p").await;
    machines.done(&add).await;
    machines.done("check").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_deletion_of_a_groups_attribute_can_be_repeated() {
    let machines = three_lone_sets().await;
    let update = |place, change| format!("updateSubGroup {place} -g g --attributes {change}");
    machines
        .done(&update("-c DefaultCluster", "+priority.factor=7"))
        .await;
    for place in ["-b a", "-c DefaultCluster", "-c DefaultCluster"] {
        machines.done(&update(place, "-priority.factor")).await;
    }
    let groups = machines
        .admin()
        .groups_at(&address(machines.port(0, 1)))
        .await
        .unwrap();
    assert!(groups["g"].attributes.is_empty());
    machines.refused(&update("-b a", "-priority")).await;
}
