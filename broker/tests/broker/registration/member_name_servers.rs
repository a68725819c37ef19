//! Brokers register at the name servers beside their members, and at no others.

use raftmq_broker::set::member_name_servers::BELOW_PEER_PORT;
use raftmq_broker::{Config, Founding, Service};
use tempfile::TempDir;

use crate::free_port::free_ports_at;
use crate::harness::{config, eventually};
use crate::registration::name_server_restarts::name_server;

/// The port of a name server, and the peer port that belongs to it.
fn ports_of_machine() -> (u16, u16) {
    let port = free_ports_at(&[0, BELOW_PEER_PORT]);
    (port, port + BELOW_PEER_PORT)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_counts_when_its_member_is_registered_there() {
    let ports = [(); 3].map(|()| ports_of_machine());
    let dirs = [(); 3].map(|()| TempDir::new().unwrap());
    let peers = [0, 1, 2].map(|n| format!("n{n}-127.0.0.1:{}", ports[n].1));
    let (mut servers, mut brokers) = (Vec::new(), Vec::new());
    for (dir, (port, _)) in dirs.iter().zip(ports) {
        servers.push(name_server(dir, port).await);
    }
    // Only n2 lists its name server, like a machine that has replaced another. That beside n1 belongs to somebody else.
    for (n, listed) in [0, 0, 2].into_iter().enumerate() {
        let config = Config {
            raft_peers: peers.join(";"),
            raft_self_id: format!("n{n}"),
            namesrv_addr: format!("127.0.0.1:{}", ports[listed].0),
            register_at_members: true,
            ..config(&dirs[n])
        };
        brokers.push(Service::start(config, Founding::FromPeers).await.unwrap());
    }
    for server in [&servers[0], &servers[2]] {
        eventually("all three are registered", async || {
            let route = server.routes().route("TBW102", false);
            route.is_some_and(|route| route.broker_datas[0].broker_addrs.len() == 3)
        })
        .await;
    }
    assert!(!servers[1].routes().has_set("broker-a"));
    for broker in brokers {
        broker.stop().await.unwrap();
    }
}
