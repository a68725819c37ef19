//! Brokers and name servers that have just started.

use raftmq_broker::{Config, Founding, Service};
use raftmq_namesrv::{NameServer, NamesrvConfig};
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{Client, config, eventually};
use crate::registration::route;

pub async fn name_server(dir: &TempDir, port: u16) -> NameServer {
    let config = NamesrvConfig {
        bind_address: [127, 0, 0, 1].into(),
        listen_port: port,
        kv_config_path: dir.path().join("kv.json"),
        ..NamesrvConfig::default()
    };
    NameServer::start(config).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_registers_again_without_waiting_for_its_period() {
    let (dir, port) = (TempDir::new().unwrap(), free_port());
    let addr = format!("127.0.0.1:{port}");
    let config = Config {
        namesrv_addr: addr.clone(),
        register_period_ms: 60_000,
        ..config(&dir)
    };
    let broker = Service::start(config, Founding::Bootstrap).await.unwrap();
    for _ in 0..3 {
        let server = name_server(&dir, port).await;
        let client = Client::new(&addr);
        eventually("registered", async || {
            route(&client, "TBW102").await.is_some()
        })
        .await;
        server.shutdown().await;
    }
    broker.stop().await.unwrap();
}
