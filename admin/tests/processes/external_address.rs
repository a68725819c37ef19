//! Five machines behind one address. Each holds three of the five sets, and serves the external ports of all.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_remoting::body::TopicRouteData;
use raftmq_remoting::codes::request;
use raftmq_remoting::{ClientOptions, RemotingClient, RemotingCommand};

use super::replaced_machines::{sets_of, until_voter};
use super::*;

const SETS: [&str; 5] = ["broker-a", "broker-b", "broker-c", "broker-d", "broker-e"];

/// The response on a new connection, if it is a success.
async fn ask(addr: &str, request: RemotingCommand) -> Option<RemotingCommand> {
    let client = RemotingClient::new(ClientOptions::default(), None);
    let response = client.invoke(addr, request, PATIENCE).await;
    client.close();
    response.ok().filter(|response| response.code == 0)
}

/// A send as the clients of 4.9 and of Go make it: without a broker name.
fn send(topic: &str) -> RemotingCommand {
    let fields = [("a", "PG"), ("b", topic), ("c", "TBW102"), ("d", "1")];
    let zeros = ["e", "f", "g", "h"].map(|field| (field, "0"));
    let request = RemotingCommand::request(request::SEND_MESSAGE_V2).with_body(b"body".to_vec());
    let fields = fields.into_iter().chain(zeros);
    fields.fold(request, |request, (name, value)| {
        request.with_ext(name, value)
    })
}

/// The index of each set, as soon as so many have one.
async fn port_indexes(machines: &LoopbackMachines, count: usize) -> BTreeMap<String, u16> {
    let admin = machines.admin();
    let confirmed = async || {
        let ports = admin.cluster_info().await.ok()?.external_ports.into_iter();
        let ports = ports.filter(|(_, port)| port.confirmed);
        let indexes: BTreeMap<_, _> = ports.map(|(set, port)| (set, port.index)).collect();
        (indexes.len() == count).then_some(indexes)
    };
    eventually("all sets have ports", confirmed).await
}

/// Sends to a topic with the name of each set, through each of these machines. No other set may get that topic.
async fn send_through(
    machines: &LoopbackMachines,
    numbers: &[usize],
    indexes: &BTreeMap<String, u16>,
) {
    for number in numbers {
        for (set, index) in indexes {
            let (addr, topic) = (
                machines.external_addr(*number, *index),
                format!("for-{set}"),
            );
            eventually(&addr, async || ask(&addr, send(&topic)).await).await;
        }
    }
    let admin = machines.admin();
    for set in indexes.keys() {
        let topic = format!("for-{set}");
        let route = eventually(&topic, async || admin.topic_route(&topic).await.ok()).await;
        let sets: Vec<_> = route.broker_datas.iter().map(|d| &d.broker_name).collect();
        assert_eq!(sets, [set]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_machines_serve_every_set_at_its_external_port() {
    let mut machines = idle_machines(5);
    machines.start_all();
    let addrs = machines.addrs();
    for (number, set) in SETS.iter().enumerate() {
        until_voter(&machines, set, number).await;
    }

    // The setting is added to a running cluster. The first machine stands for the load balancer.
    let first = machines.external_addr(0, 0);
    for set in SETS {
        let change = format!("updateBrokerConfig -b {set} -k externalAddress -v {first}");
        eventually(&change, async || {
            (machines.run(&change).await.0 == 0).then_some(())
        })
        .await;
    }
    let indexes = port_indexes(&machines, 5).await;
    assert_eq!(
        BTreeSet::from_iter(indexes.values().copied()),
        (0..5).collect()
    );
    send_through(&machines, &[0, 1, 2, 3, 4], &indexes).await;

    // Clients get the external address beside the followers' own, and administrators only those.
    let of_b = machines.external_addr(0, indexes["broker-b"]);
    let name_server = machines.names_addr();
    for (addr, count) in [(&name_server, 3), (&first, 1)] {
        let has_route = async || {
            let request = RemotingCommand::request(request::GET_ROUTEINFO_BY_TOPIC);
            let response = ask(addr, request.with_ext("topic", "for-broker-b")).await?;
            let route: TopicRouteData = json::from_slice(&response.body.to_bytes()).unwrap();
            let addrs = &route.broker_datas[0].broker_addrs;
            (addrs.len() == count && addrs.get(&0) == Some(&of_b)).then_some(())
        };
        eventually(addr, has_route).await;
    }
    for command in ["clusterList", "topicRoute -t for-broker-b"] {
        let said = machines.done(command).await;
        assert!(said.contains("broker-b") && !said.contains(&of_b), "{said}");
    }
    let line = format!("OK    broker-b has the external address {of_b}\n");
    machines.until("check", |said| said.contains(&line)).await;

    // The first machine gets a replica of broker-b, and the second must pass its connections on.
    let go = format!(
        "moveReplica --set broker-b --from {} --to {}",
        addrs[1], addrs[0]
    );
    machines.done(&go).await;
    assert!(!sets_of(&machines, 1).await.contains(&"broker-b".to_owned()));
    machines
        .done(&format!("addSet broker-f --on {}", addrs[2]))
        .await;
    let later = port_indexes(&machines, 6).await;
    assert!(indexes.iter().all(|(set, index)| later[set] == *index));
    assert_eq!(later["broker-f"], 5);
    machines.stop(4);
    send_through(&machines, &[0, 1, 3], &later).await;

    let pin = format!(
        "updateBrokerConfig -b broker-f -k externalPortIndex -v {}",
        later["broker-b"]
    );
    machines.done(&pin).await;
    let of_f = machines.external_addr(0, later["broker-f"]);
    let warning = format!("WARN  broker-f has the external address {of_f}, and waits for");
    machines
        .until("check", |said| said.contains(&warning))
        .await;
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_taken_external_port_is_logged_once() {
    let mut machines = idle_machines(1);
    let _other_program = std::net::TcpListener::bind(machines.external_addr(0, 0)).unwrap();
    machines.start_as(
        0,
        &[
            "--bootstrap",
            &format!("externalAddress={}", machines.external_addr(0, 0)),
        ],
    );
    let errors = || {
        let log = std::fs::read_to_string(machines.store(0).with_extension("log"));
        log.unwrap_or_default()
            .matches("cannot listen for externalAddress")
            .count()
    };
    eventually("the port is reported", async || {
        (errors() > 0).then_some(())
    })
    .await;
    // Time for further attempts.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(errors(), 1);
}
