//! Brokers and name servers that have just started.

use raftmq_broker::{Config, Founding, Service};
use raftmq_namesrv::{NameServer, NamesrvConfig};
use raftmq_proto::rocketmq::{Code, QueryRouteRequest};
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::grpc::grpc_client;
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
        register_period_ms: 3_600_000,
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

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_client_is_not_told_that_a_topic_is_missing_while_no_name_server_knows() {
    let (dir, port) = (TempDir::new().unwrap(), free_port());
    let config = Config {
        namesrv_addr: format!("127.0.0.1:{port}"),
        ..config(&dir)
    };
    let broker = Service::start(config, Founding::Bootstrap).await.unwrap();
    let addr = broker.addr().to_string();
    let code_for = async |topic: &str| {
        let mut client = grpc_client::Client::new(&addr, "asks").await;
        let request = client.ask(QueryRouteRequest {
            topic: Some(grpc_client::named(topic)),
            endpoints: None,
        });
        let route = client.stub.query_route(request).await.unwrap().into_inner();
        route.status.unwrap().code()
    };
    eventually("it leads", async || broker.set().leads()).await;
    assert_eq!(code_for("T").await, Code::InternalServerError);
    let server = name_server(&dir, port).await;
    eventually("a name server says so", async || {
        code_for("T").await == Code::TopicNotFound
    })
    .await;
    broker.stop().await.unwrap();
    server.shutdown().await;
}
