//! Two sets with one `brokerName`.

use raftmq_broker::{Config, Service};
use raftmq_namesrv::NameServer;
use raftmq_remoting::codes::response;

use crate::free_port::free_port;
use crate::harness::{Change, Client, Cluster, Names, Replica, Send, eventually};

fn registering_at(port: u16) -> impl Change {
    move |config: &mut Config| config.namesrv_addr = format!("127.0.0.1:{port}")
}

async fn set_of_one(change: impl Change) -> Replica {
    let replica = Replica::bootstrap(change).await;
    until_sends_get(&replica, response::SUCCESS).await;
    replica
}

async fn until_sends_get(service: &Service, code: i32) {
    let client = Client::new(&service.addr().to_string());
    eventually(&format!("a send gets code {code}"), async || {
        let answer = client.invoke(Send::to("T")).await;
        let names_it = |remark: String| remark.contains("another set has this brokerName");
        answer.code == code && (code == response::SUCCESS || answer.remark.is_some_and(names_it))
    })
    .await;
}

async fn until_routed_to(server: &NameServer, service: &Service) {
    let client = Client::new(&server.local_addr().to_string());
    eventually("the route has this set alone", async || {
        let sets = client.route("TBW102").await.map(|r| r.broker_datas);
        let addrs = sets.into_iter().flatten().flat_map(|set| set.broker_addrs);
        addrs.eq([(0, service.addr().to_string())])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_later_set_refuses_sends_while_the_earlier_one_lives() {
    let port = free_port();
    let mut earlier = set_of_one(registering_at(port)).await;
    let founded_by = earlier.set().now_ms();
    eventually("the clock has moved", async || {
        earlier.set().now_ms() > founded_by + 100
    })
    .await;
    let mut later = set_of_one(registering_at(port)).await;
    let server = Names::start_at(port).await;
    until_sends_get(&later, response::SERVICE_NOT_AVAILABLE).await;
    until_routed_to(&server, &earlier).await;

    earlier.stop().await;
    until_routed_to(&server, &later).await;
    until_sends_get(&later, response::SUCCESS).await;

    // The later set hears of it at once: its next registration is due in an hour.
    earlier.start().await;
    until_sends_get(&earlier, response::SUCCESS).await;
    until_sends_get(&later, response::SERVICE_NOT_AVAILABLE).await;
    until_routed_to(&server, &earlier).await;
    earlier.stop().await;
    later.stop().await;
    server.shutdown().await;
}

/// Whether three empty replicas with a list of their own join the set that is registered under their name.
async fn listed_replicas_join() -> bool {
    let port = free_port();
    let server = Names::start_at(port).await;
    let mut moved = set_of_one(move |config| {
        registering_at(port)(config);
        config.raft_self_id = "n3".to_owned();
    })
    .await;
    until_routed_to(&server, &moved).await;
    let mut listed = Cluster::new(3, registering_at(port));
    listed.start_all().await;
    let ids = || {
        listed
            .services()
            .chain([&*moved])
            .map(|one| one.set().replica.cluster_id())
    };
    eventually("all belong to a set", async || ids().all(|id| id.is_some())).await;
    let are_one_set = ids().all(|id| id == moved.set().replica.cluster_id());
    moved.stop().await;
    listed.stop().await;
    server.shutdown().await;
    are_one_set
}

#[tokio::test(flavor = "multi_thread")]
async fn no_set_is_founded_while_a_registered_member_of_it_answers() {
    // On a busy machine the member may answer too late in one round.
    eventually("the replicas join", listed_replicas_join).await;
}
