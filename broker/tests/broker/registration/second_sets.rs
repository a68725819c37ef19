//! Two sets with one `brokerName`.

use raftmq_broker::{Config, Founding, Service};
use raftmq_namesrv::NameServer;
use raftmq_remoting::codes::response;
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{Client, Send, config, eventually};
use crate::registration::name_server_restarts::name_server;
use crate::registration::route;

fn registering_at(dir: &TempDir, port: u16) -> Config {
    Config {
        namesrv_addr: format!("127.0.0.1:{port}"),
        ..config(dir)
    }
}

async fn set_of_one(config: Config) -> Service {
    let service = Service::start(config, Founding::Bootstrap).await.unwrap();
    until_sends_get(&service, response::SUCCESS).await;
    service
}

async fn until_sends_get(service: &Service, code: i32) {
    let client = Client::new(&service.addr().to_string());
    eventually(&format!("a send gets code {code}"), async || {
        let answer = client.invoke(Send::to("T").command()).await;
        let names_it = |remark: String| remark.contains("another set has this brokerName");
        answer.code == code && (code == response::SUCCESS || answer.remark.is_some_and(names_it))
    })
    .await;
}

async fn until_routed_to(server: &NameServer, service: &Service) {
    let client = Client::new(&server.local_addr().to_string());
    eventually("the route has this set alone", async || {
        let sets = route(&client, "TBW102").await.map(|r| r.broker_datas);
        let addrs = sets.into_iter().flatten().flat_map(|set| set.broker_addrs);
        addrs.eq([(0, service.addr().to_string())])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_later_set_refuses_sends_while_the_earlier_one_lives() {
    let (dirs, port) = ([(); 3].map(|()| TempDir::new().unwrap()), free_port());
    let earlier = set_of_one(registering_at(&dirs[0], port)).await;
    let founded_by = earlier.set().now_ms();
    eventually("the clock has moved", async || {
        earlier.set().now_ms() > founded_by + 100
    })
    .await;
    let later = set_of_one(registering_at(&dirs[1], port)).await;
    let server = name_server(&dirs[2], port).await;
    until_sends_get(&later, response::SERVICE_NOT_AVAILABLE).await;
    until_routed_to(&server, &earlier).await;

    earlier.stop().await.unwrap();
    until_routed_to(&server, &later).await;
    until_sends_get(&later, response::SUCCESS).await;

    // The later set hears of it at once: its next registration is due in an hour.
    let earlier = set_of_one(registering_at(&dirs[0], port)).await;
    until_sends_get(&later, response::SERVICE_NOT_AVAILABLE).await;
    until_routed_to(&server, &earlier).await;
    for service in [earlier, later] {
        service.stop().await.unwrap();
    }
    server.shutdown().await;
}

/// Whether three empty replicas with a list of their own join the set that is registered under their name.
async fn listed_replicas_join() -> bool {
    let (dirs, port) = ([(); 4].map(|()| TempDir::new().unwrap()), free_port());
    let server = name_server(&dirs[3], port).await;
    let moved = Config {
        raft_self_id: "n3".to_owned(),
        ..registering_at(&dirs[3], port)
    };
    let mut all = vec![set_of_one(moved).await];
    until_routed_to(&server, &all[0]).await;
    let peers = [0, 1, 2].map(|n| format!("n{n}-127.0.0.1:{}", free_port()));
    for (n, dir) in dirs[..3].iter().enumerate() {
        let config = Config {
            raft_peers: peers.join(";"),
            raft_self_id: format!("n{n}"),
            ..registering_at(dir, port)
        };
        all.push(Service::start(config, Founding::FromPeers).await.unwrap());
    }
    let ids = || all.iter().map(|service| service.set().replica.cluster_id());
    eventually("all belong to a set", async || ids().all(|id| id.is_some())).await;
    let are_one_set = ids().all(|id| id == all[0].set().replica.cluster_id());
    for service in all {
        service.stop().await.unwrap();
    }
    server.shutdown().await;
    are_one_set
}

#[tokio::test(flavor = "multi_thread")]
async fn no_set_is_founded_while_a_registered_member_of_it_answers() {
    // On a busy machine the member may answer too late in one round.
    eventually("the replicas join", listed_replicas_join).await;
}
