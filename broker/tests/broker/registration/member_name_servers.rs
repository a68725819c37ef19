//! Brokers register at the name servers beside their members, and at no others.

use raftmq_broker_core::set::registration::member_name_servers::BELOW_PEER_PORT;

use crate::free_port::free_ports_at;
use crate::harness::{Names, Replica, eventually};

/// The port of a name server, and the peer port that belongs to it.
fn ports_of_machine() -> (u16, u16) {
    let port = free_ports_at(&[0, BELOW_PEER_PORT]);
    (port, port + BELOW_PEER_PORT)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_counts_when_its_member_is_registered_there() {
    let ports = [(); 3].map(|()| ports_of_machine());

    let peers = [0, 1, 2].map(|n| format!("n{n}-127.0.0.1:{}", ports[n].1));
    let (mut servers, mut brokers) = (Vec::new(), Vec::new());
    for (port, _) in ports {
        servers.push(Names::start_at(port).await);
    }
    // Only n2 lists its name server, like a machine that has replaced another. That beside n1 belongs to somebody else.
    for (n, listed) in [0, 0, 2].into_iter().enumerate() {
        let peers = peers.join(";");
        let broker = Replica::join(move |config| {
            (config.raft_peers, config.raft_self_id) = (peers.clone(), format!("n{n}"));
            config.namesrv_addr = format!("127.0.0.1:{}", ports[listed].0);
            config.register_at_members = true;
        });
        brokers.push(broker.await);
    }
    for server in [&servers[0], &servers[2]] {
        eventually("all three are registered", async || {
            let route = server.routes().route("TBW102", false);
            route.is_some_and(|route| route.broker_datas[0].broker_addrs.len() == 3)
        })
        .await;
    }
    assert!(!servers[1].routes().has_set("broker-a"));
    for mut broker in brokers {
        broker.stop().await;
    }
}
