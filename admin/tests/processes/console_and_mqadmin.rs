//! The console and `mqadmin` change a cluster in the same way, and find the same problems in it.

use std::collections::BTreeSet;

use raftmq_client::{ConsumeFrom, ConsumeStatus, PushConfig, PushConsumer, ReceivedMessage};
use raftmq_testbed::programs::CONSOLE_PORT;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

const SETS: [&str; 3] = ["broker-a", "broker-b", "broker-c"];

/// Three machines with three sets. Returns the port of n0's console, too.
pub async fn three_machines() -> (LoopbackMachines, u16) {
    let mut machines = idle_machines(3);
    let console = machines.ports[0] + CONSOLE_PORT;
    let mut line = machines.cluster_line(0, 3);
    line.push(format!("consolePort={console}"));
    machines.start_as(0, &line);
    machines.start_one(1);
    machines.start_one(2);
    let is_ready = |said: &str| {
        let count = |text| said.matches(text).count();
        count("is in sync") == 6 && count("knows 9 brokers") == 1 && count("WARN") == 0
    };
    machines.until("check", is_ready).await;
    (machines, console)
}

/// The status and the body of the console's response.
pub async fn request(port: u16, what: &str, body: &Value) -> (u16, Value) {
    let (method, path) = what.split_once(' ').unwrap();
    let body = body.to_string();
    let text = format!(
        "{method} /api/v1{path} HTTP/1.1\r\nHost: localhost\r\nX-RaftMQ: 1\r\nConnection: close\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port))
        .await
        .unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (
        head[9..12].parse().unwrap(),
        serde_json::from_str(body).unwrap(),
    )
}

/// Repeats a request while it gets a server error, as it does during a change of a leader. Returns the last response.
pub async fn settled(port: u16, what: &str, body: Value) -> (u16, Value) {
    let end = Instant::now() + PATIENCE;
    loop {
        let (status, response) = request(port, what, &body).await;
        if status < 500 {
            return (status, response);
        }
        assert!(Instant::now() < end, "{what}: {response}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn change(port: u16, what: &str, body: Value) {
    let (status, response) = settled(port, what, body).await;
    assert_eq!(
        (status, &response["warnings"]),
        (200, &json!([])),
        "{what}: {response}"
    );
}

/// Waits until both fronts report the same problems, one of them with this text. Returns the console's overview.
async fn same_problems(machines: &LoopbackMachines, console: u16, wanted: &str) -> Value {
    let end = Instant::now() + PATIENCE;
    loop {
        let (_, overview) = request(console, "GET /overview", &json!({})).await;
        let mut of_console = BTreeSet::new();
        for problem in overview["problems"].as_array().unwrap() {
            let level = if problem["level"] == "bad" {
                "FAIL"
            } else {
                "WARN"
            };
            let text = problem["text"].as_str().unwrap().trim_end_matches('.');
            of_console.insert(format!("{level}  {text}"));
        }
        let (_, said) = machines.run("check").await;
        // The console does not check the lag of consumers, and does not survey the copies of a set without a leader.
        let only_in_mqadmin = [
            "consumer lag",
            ": next: ",
            ": ends with entry",
            ": does not answer (",
        ];
        let is_problem = |line: &&str| {
            !line.starts_with("OK") && !only_in_mqadmin.iter().any(|text| line.contains(text))
        };
        let of_mqadmin = BTreeSet::from_iter(said.lines().filter(is_problem).map(str::to_owned));
        if of_console == of_mqadmin && of_console.iter().any(|line| line.starts_with(wanted)) {
            return overview;
        }
        assert!(
            Instant::now() < end,
            "{wanted}: {of_console:#?} {of_mqadmin:#?}"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// The sets in a topic's route, and its order configuration.
async fn at_name_server(machines: &LoopbackMachines, topic: &str) -> (Vec<&'static str>, String) {
    let (_, route) = machines.run(&format!("topicRoute -t {topic}")).await;
    let (_, conf) = machines
        .run(&format!("updateOrderConf -m get -t {topic}"))
        .await;
    let conf = conf.split_once("orderConf=").unwrap_or_default().1;
    let sets = SETS.into_iter().filter(|set| route.contains(set));
    (sets.collect(), conf.trim().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_fronts_keep_routes_and_order_configuration_in_step_with_topics() {
    let (mut machines, console) = three_machines().await;
    let ordered = json!({"readQueues": 4, "writeQueues": 4, "order": true});
    change(console, "PUT /topics/web", ordered).await;
    let create = "updateTopic -c DefaultCluster -t cli -r 4 -w 4 -o true";
    machines
        .until(create, |said| !said.contains("mqadmin:"))
        .await;
    let conf = "[broker-a:4;broker-b:4;broker-c:4]".to_owned();
    for topic in ["web", "cli"] {
        let is_complete = |said: &str| SETS.iter().all(|set| said.contains(set));
        machines
            .until(&format!("topicRoute -t {topic}"), is_complete)
            .await;
        assert_eq!(at_name_server(&machines, topic).await.1, conf, "{topic}");
    }

    // The set of an address is looked up, and the other sets keep their numbers.
    let grow = format!(
        "updateTopic -b {} -t cli -r 6 -w 6 -o true",
        machines.addr(0)
    );
    let is_grown = |said: &str| said.contains("orderConf=[broker-a:6;broker-b:4;broker-c:4]");
    machines.until(&grow, is_grown).await;

    change(console, "DELETE /topics/web?set=broker-b", json!({})).await;
    let rest = (
        vec!["broker-a", "broker-c"],
        "[broker-a:4;broker-c:4]".to_owned(),
    );
    assert_eq!(at_name_server(&machines, "web").await, rest);

    change(console, "DELETE /topics/web", json!({})).await;
    let delete = "deleteTopic -c DefaultCluster -t cli -y";
    machines
        .until(delete, |said| said.contains("from NameServer success"))
        .await;
    for topic in ["web", "cli"] {
        let nothing = (Vec::new(), String::new());
        assert_eq!(at_name_server(&machines, topic).await, nothing, "{topic}");
    }
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_fronts_judge_a_failing_cluster_alike() {
    let (mut machines, console) = three_machines().await;
    machines.stop(2);
    let all = SETS.join(", ");
    let no_spare = format!("WARN  {all}: 2 of 3 voters reachable; one more failure stops writes");
    let overview = same_problems(&machines, console, &no_spare).await;
    let dead = format!("n2 of {all} is unreachable.");
    let mut problems = overview["problems"].as_array().unwrap().iter();
    assert!(problems.any(|one| one["text"] == dead), "{overview}");

    // Both refuse to drain the last replica that can lead.
    let drain = format!("drainMachine -b {}", machines.addr(1));
    machines
        .until(&drain, |said| said.contains("would lose its majority"))
        .await;
    let why = "n1 is drained, n2 is unreachable";
    let drain = format!("drainMachine -b {}", machines.addr(0));
    machines.until(&drain, |said| said.contains(why)).await;
    let preview = "POST /replicas/broker-a/n0/drain?preview=true";
    let (status, refusal) = settled(console, preview, json!({})).await;
    assert_eq!(status, 409, "{refusal}");
    assert!(
        refusal.to_string().contains("no other replica could lead"),
        "{refusal}"
    );

    let remove = "removeReplica -b broker-a -r n2 -y";
    let is_removed = |said: &str| said.contains("is removed") || said.contains("has no replica n2");
    machines.until(remove, is_removed).await;
    same_problems(
        &machines,
        console,
        "WARN  broker-a: 2 voters survive no more failures",
    )
    .await;

    machines.stop(1);
    let no_majority = "FAIL  broker-b, broker-c: 1 of 3 voters reachable; no majority";
    let overview = same_problems(&machines, console, no_majority).await;
    assert_eq!(overview["level"], "bad", "{overview}");
    assert_eq!(overview["oneMoreFailure"]["code"], "stopped", "{overview}");
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_fronts_report_a_cluster_without_a_writable_route() {
    let (machines, console) = three_machines().await;
    for set in SETS {
        machines
            .until("check", |said| {
                said.lines().all(|line| line.starts_with("OK"))
            })
            .await;
        machines.done(&format!("wipeWritePerm -b {set}")).await;
    }
    assert_eq!(machines.run("check").await.0, 2);
    // A new topic makes the brokers register at once.
    machines.done("updateTopic -c DefaultCluster -t T").await;
    same_problems(&machines, console, "FAIL  DefaultCluster: sends fail").await;
    machines.done("addWritePerm -b broker-b").await;
    let (_, said) = machines.run("check").await;
    assert!(
        said.contains("OK    broker-a is read-only") && !said.contains("sends fail"),
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_fronts_name_the_message_on_which_a_group_is_stuck() {
    static RELEASE: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(0);
    let (machines, console) = three_machines().await;
    machines
        .done("updateBrokerConfig -c DefaultCluster -k stuckQueueSeconds -v 2")
        .await;
    machines.done("updateTopic -c DefaultCluster -t T").await;
    for body in ["first", "poison", "last"] {
        machines
            .done(&format!(
                "sendMessage -t T -b broker-b -i 3 -p {body} -c {body}"
            ))
            .await;
    }
    let mut config = PushConfig::new(machines.names_addr(), "billing")
        .subscribe("T", "poison")
        .unwrap();
    (config.from, config.commit_interval) = (ConsumeFrom::FirstOffset, Duration::from_millis(200));
    let listener = |messages: Vec<ReceivedMessage>| async move {
        if messages[0].queue_offset == 1 {
            let _ = RELEASE.acquire().await;
        }
        ConsumeStatus::Success
    };
    let consumer = PushConsumer::start(config, listener).await.unwrap();
    let command = "queryMsgByOffset -t 'T' -b broker-b -i 3 -o 1";
    machines.until("check", |said| said.contains(command)).await;
    same_problems(
        &machines,
        console,
        "WARN  the consumer group billing has been stuck",
    )
    .await;
    machines
        .until(&command.replace('\'', ""), |said| said.contains("poison"))
        .await;
    let (_, group) = settled(console, "GET /groups/billing", json!({})).await;
    let queues = group["queueList"].as_array().unwrap().iter();
    assert_eq!(
        Vec::from_iter(queues.filter_map(|queue| queue["stuckAt"].as_str())),
        ["1"]
    );
    assert!(group["inFlight"].as_str() >= Some("2"), "{group}");
    let (_, list) = settled(console, "GET /groups?sort=inFlight&desc=true", json!({})).await;
    assert_eq!(list["items"][0]["inFlight"], group["inFlight"], "{list}");
    RELEASE.close();
    machines
        .until("check", |said| {
            said.lines().all(|line| line.starts_with("OK"))
        })
        .await;
    consumer.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_of_a_standby_shows_all_members_and_names_the_promotion() {
    let mut machines = LoopbackMachines::new(4, &["drainTimeout=0"]);
    let console = machines.ports[3] + CONSOLE_PORT;
    for machine in 0..4 {
        let mut line = machines.cluster_line(machine, 2);
        line.extend([
            format!("--witness={}", machines.addr(2)),
            format!("--standby={}", machines.addr(3)),
        ]);
        line.extend((machine == 3).then(|| format!("consolePort={console}")));
        machines.start_as(machine, &line);
    }
    let has_joined = |said: &str| {
        said.matches("is a standby with a lag").count() == 2
            && said.lines().all(|line| line.starts_with("OK"))
    };
    second_site::At(machines.name_server(0))
        .until("check", has_joined)
        .await;
    replaced_sets::until_logged(&machines, 3, "the console is at").await;
    let overview = async || {
        settled(console, "GET /overview", json!({}))
            .await
            .1
            .to_string()
    };
    eventually("the witness and one standby", async || {
        let (_, set) = settled(console, "GET /sets/broker-a", json!({})).await;
        let standbys = set["replicas"]
            .as_array()?
            .iter()
            .filter(|one| one["standby"] == true);
        (set["witness"]["reachable"] == true && standbys.count() == 1).then_some(())
    })
    .await;
    assert!(!overview().await.contains("promoteStandby"));
    (0..3).for_each(|machine| machines.kill(machine));
    eventually("the advice", async || {
        overview().await.contains("promoteStandby").then_some(())
    })
    .await;
}
