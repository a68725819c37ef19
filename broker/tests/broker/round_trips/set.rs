//! Three complete brokers on the caller's runtime, with simulated disks, clocks and network.

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker::remoting::ClientPort;
use raftmq_raft::environment::{Environment, Net};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::server::{Server, ServerOptions};
use raftmq_store::Env;
use raftmq_store::commitlog::Drive;
use raftmq_store::testing::{KvDisk, SimFs};
use tokio::time::{Instant, sleep};

use super::network::{Interface, Network};
use crate::harness::{Change, Client, Cluster, eventually, is_founded};

/// The longest time that a write to a disk takes.
const DISK_STEP: Duration = Duration::from_millis(1);

pub struct SimulatedSet {
    cluster: Cluster,
    network: Arc<Network>,
    _servers: Vec<Server>,
    pub leader: usize,
}

impl SimulatedSet {
    pub async fn start(change: impl Change) -> Self {
        let mut cluster = Cluster::new(3, move |config| {
            config.segment_size = 8 << 20;
            // The deadlines of requests follow the real clock, so none may be near.
            (config.ack_timeout_ms, config.waiting_room_ms) = (3_600_000, 3_600_000);
            change(config);
        });
        let (network, mut servers) = (Arc::<Network>::default(), Vec::new());
        let (epoch_ms, began) = (machine_ms(), Instant::now());
        for (n, broker) in cluster.services.iter_mut().enumerate() {
            let kv = Arc::<KvDisk>::default();
            broker.environment = Some(Environment {
                storage: Env {
                    fs: Arc::new(SimFs::new(1)),
                    open_kv: Arc::new(move |_| kv.open()),
                },
                machine_ms: Arc::new(move || epoch_ms + began.elapsed().as_millis() as i64),
                slept: Arc::new(|| Duration::ZERO),
                net: Net::Simulated(Arc::new(Interface {
                    network: network.clone(),
                    peer_addr: broker.config().peers().unwrap()[n].addr.clone(),
                })),
                drive: Drive::Caller,
                ..Environment::real()
            });
            broker.start().await;
            let replica = broker.set().replica.clone();
            tokio::spawn(async move {
                loop {
                    sleep(DISK_STEP).await;
                    replica.step();
                }
            });
            let handler = Arc::new(ClientPort::new(broker.door().clone(), true));
            let options = ServerOptions::new(([127, 0, 0, 1], 0).into());
            let server = Server::bind(options, handler.clone()).await.unwrap();
            let addr = broker.addr().to_string();
            let adopter = server.adopter(handler);
            network.client_ports.lock().insert(addr, adopter);
            servers.push(server);
        }
        eventually("the set is created", async || {
            cluster.services().all(is_founded)
        })
        .await;
        Self {
            leader: cluster.wait_for_leader().await,
            cluster,
            network,
            _servers: servers,
        }
    }

    pub fn client(&self, replica: usize) -> Client {
        Client::through(&self.cluster.addr(replica), self.network.local_connector())
    }
}

impl Drop for SimulatedSet {
    fn drop(&mut self) {
        // These brokers end with the runtime. The harness would block its only thread while it waits for them.
        for broker in &mut self.cluster.services {
            broker.take();
        }
    }
}
