//! Brokers and name servers that have just started.

use raftmq_proto::rocketmq::{Code, QueryRouteRequest};
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::grpc::grpc_client;
use crate::harness::{Names, Replica, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_registers_again_without_waiting_for_its_period() {
    let (mut dir, port) = (TempDir::new().unwrap(), free_port());
    let mut broker = Replica::bootstrap(move |config| {
        config.namesrv_addr = format!("127.0.0.1:{port}");
        config.register_period_ms = 3_600_000;
    })
    .await;
    for _ in 0..3 {
        let server = Names::start_in(dir, port).await;
        server.until_routed("TBW102").await;
        dir = server.shutdown().await;
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_client_is_not_told_that_a_topic_is_missing_while_no_name_server_knows() {
    let port = free_port();
    let mut broker =
        Replica::bootstrap(move |c| c.namesrv_addr = format!("127.0.0.1:{port}")).await;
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
    let server = Names::start_at(port).await;
    eventually("a name server says so", async || {
        code_for("T").await == Code::TopicNotFound
    })
    .await;
    broker.stop().await;
    server.shutdown().await;
}
