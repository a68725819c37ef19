//! An empty replica looks for its set among the brokers that name servers know.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use raftmq_broker::Config;
use raftmq_broker_core::set::registration::find_set::BrokerClients;
use raftmq_remoting::body::{RegisterBrokerBody, TopicConfigSerializeWrapper};
use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::handler::{Handler, Request};
use raftmq_remoting::header::RegisterBrokerRequestHeader;
use raftmq_remoting::message::body_crc;
use raftmq_remoting::server::{Server, ServerOptions};
use raftmq_remoting::tls::TlsMode;
use tokio::net::TcpListener;

use crate::harness::{Names, Replica, ResponseExt, TIMEOUT, TestBroker, eventually, with_users};

/// RocketMQ's broker, as far as it is asked here.
#[derive(Default)]
struct JavaBroker {
    asked: AtomicUsize,
}

impl Handler for JavaBroker {
    fn handle(&self, request: Request) {
        self.asked.fetch_add(1, Ordering::SeqCst);
        let code = request.cmd.code;
        let answer = RemotingCommand::response(response::REQUEST_CODE_NOT_SUPPORTED);
        request.reply(answer.with_remark(format!(" request type {code} not supported")));
    }
}

/// A client port, and the one behind it, where its slaves report.
async fn two_ports(handler: Arc<JavaBroker>) -> (Server, TcpListener) {
    loop {
        let any = ServerOptions::new(([127, 0, 0, 1], 0).into());
        let clients = Server::bind(any, handler.clone()).await.expect("a port");
        let port = clients.local_addr().port();
        match TcpListener::bind(("127.0.0.1", port.saturating_add(1))).await {
            Ok(slaves) => return (clients, slaves),
            // Somebody has it.
            Err(_) => clients.shutdown().await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_java_broker_of_the_same_name_is_asked_at_its_client_port_alone() {
    let names = Names::start().await;
    let names_addr = names.addr();
    let java = Arc::new(JavaBroker::default());
    let (clients, slaves) = two_ports(java.clone()).await;
    let addr = clients.local_addr().to_string();

    let body = RegisterBrokerBody {
        topic_config_serialize_wrapper: TopicConfigSerializeWrapper::default(),
        filter_server_list: Vec::new(),
    };
    let body = body.encode();
    let header = RegisterBrokerRequestHeader {
        broker_name: "broker-a".to_owned(),
        broker_addr: addr.clone(),
        cluster_name: "DefaultCluster".to_owned(),
        ha_server_addr: slaves.local_addr().unwrap().to_string(),
        broker_id: 0,
        heartbeat_timeout_millis: None,
        enable_acting_master: None,
        compressed: false,
        body_crc32: body_crc(&body) as i32,
    };
    let registers = RemotingCommand::request_with(request::REGISTER_BROKER, &header);
    let client = RemotingClient::new(ClientOptions::default(), None);
    let registered = client.invoke(&names_addr, registers.with_body(body), TIMEOUT);
    registered.await.expect("an answer").assert_ok();

    let mut empty = Replica::join(move |c| c.namesrv_addr = names_addr.clone()).await;
    // The first answer is used by then, and the peers that it told of were called.
    eventually("it asks", async || java.asked.load(Ordering::SeqCst) >= 3).await;
    let came = tokio::time::timeout(Duration::from_secs(1), slaves.accept()).await;
    assert!(came.is_err(), "somebody came to the slaves' port");
    empty.stop().await;
    clients.shutdown().await;
    names.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn our_brokers_say_what_they_are_also_with_users_and_behind_tls() {
    let ways = || {
        let usual = RemotingClient::new(ClientOptions::default(), None);
        BrokerClients::new(&Config::default(), usual)
    };
    let mut open = TestBroker::start().await;
    let mut behind_tls = TestBroker::start_with(|config| {
        config.tls_mode = TlsMode::Enforcing;
    })
    .await;
    let mut asks = TestBroker::start_with(with_users).await;
    for broker in [&open, &behind_tls, &asks] {
        let peer = broker.service().set().replica.role().me.peer_addr.clone();
        assert_eq!(ways().peers_behind(&broker.addr()).await, [peer]);
    }
    open.stop().await;
    behind_tls.stop().await;
    asks.stop().await;
}
