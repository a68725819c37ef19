//! External ports that are taken or lead to the wrong set, and connections that are passed on while something ends or stalls.

use std::io::ErrorKind;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use raftmq_remoting::body::{ExternalPort, KVTable};
use raftmq_remoting::codes::response;
use raftmq_remoting::json;
use tokio::net::TcpSocket;
use tokio::time::{sleep, timeout};

use super::*;

async fn listen_error(broker: &Broker) -> Option<String> {
    let client = broker.replica.client();
    let info = client.ask(request::GET_BROKER_RUNTIME_INFO, &[]).await;
    client.close();
    let mut info: KVTable = info.json();
    info.table.remove("externalListenError")
}

#[tokio::test(flavor = "multi_thread")]
async fn all_external_ports_are_closed_while_one_is_taken() {
    let names = Names::start().await;
    let a = Broker::start("a", &names, |_| {}).await;
    a.until_serves(0, "a").await;
    let other_program = TcpListener::bind(a.port(1)).unwrap();
    let _b = Broker::start("b", &names, |_| {}).await;
    let names_port = || async {
        listen_error(&a)
            .await
            .is_some_and(|e| e.contains(&a.port(1)))
    };
    eventually("a reports the port", names_port).await;
    let refused = TcpStream::connect(a.port(0)).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);

    drop(other_program);
    a.until_serves(0, "a").await;
    a.until_serves(1, "b").await;
    eventually("no error", async || listen_error(&a).await.is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_two_brokers_want_for_different_sets_serves_neither() {
    let names = Names::start().await;
    let (a, _b) = two_sets(&names, |_| {}).await;
    a.until_serves(1, "b").await;
    // The load balancer sends this broker's clients of the first set to the other broker's port for the second.
    let (namesrv_addr, second_port) = (names.addr(), a.first_port + 10);
    let overlapping = Replica::new(Founding::Bootstrap, move |config| {
        (config.name, config.namesrv_addr) = ("c".to_owned(), namesrv_addr.clone());
        config.external_address = "mq.example:7000".to_owned();
        config.external_listen_port = second_port;
    });
    let mut overlapping = overlapping.started().await;
    let is_reported = async || {
        listen_error(&a)
            .await
            .is_some_and(|e| e.contains("another broker"))
    };
    eventually("a reports the other broker", is_reported).await;
    assert_eq!(set_at(&a.port(1)).await, None);
    a.until_serves(0, "a").await;

    overlapping.stop().await;
    assert_eq!(set_at(&a.port(1)).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_names_another_set_is_refused() {
    let names = Names::start().await;
    let (a, b) = two_sets(&names, |_| {}).await;
    let sibling = Broker::start_in(b.process.clone(), "c", &names, |_| {}).await;
    sibling.index().await;
    // Directly, and passed on.
    for port in [b.port(1), a.port(1)] {
        let client = Client::new(&port);
        let send = |topic, field, set| client.invoke(Send::to(topic).with(field, set));
        for field in ["bname", "n", "brokerName"] {
            let refused = send("Wrong", field, "a").await;
            assert_eq!(refused.code, response::SERVICE_NOT_AVAILABLE, "{field}");
            for set in ["b", "c", ""] {
                assert_eq!(
                    send("T", field, set).await.code,
                    response::SUCCESS,
                    "{field}={set}"
                );
            }
        }
        let fields = [("topic", "TBW102"), ("bname", "a")];
        let routed = || async {
            client
                .ask(request::GET_ROUTEINFO_BY_TOPIC, &fields)
                .await
                .code
                == response::SUCCESS
        };
        eventually("a route", routed).await;
    }
    assert!(b.replica.set().state().topic("Wrong").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_on_a_new_machine_leaves_the_port_of_a_set_that_is_down() {
    let names = Names::start().await;
    let (mut a, _b) = two_sets(&names, |_| {}).await;
    let client = names.client();
    let ports = || async {
        let info = client.ask(request::GET_BROKER_CLUSTER_INFO, &[]).await;
        let info: raftmq_remoting::body::ClusterInfo = info.json();
        info.external_ports
    };
    let remembers = || async {
        ports()
            .await
            .get("b")
            .is_some_and(|b| b.others.contains_key("a"))
    };
    eventually("b registers the port of a", remembers).await;
    a.replica.stop().await;
    eventually("a is gone", async || !ports().await.contains_key("a")).await;
    assert_eq!(Broker::start("c", &names, |_| {}).await.index().await, 2);
}

/// A broker that passes the connections of its second port on to a listener of the test, which is registered as the set `m`.
struct Relay {
    broker: Broker,
    replica: tokio::net::TcpListener,
    _registered: (Client, Names),
}

impl Relay {
    /// The kernel ignores new connections when about `backlog` wait to be accepted.
    async fn start(backlog: u32) -> Self {
        let names = Names::start().await;
        let broker = Broker::start("a", &names, |_| {}).await;
        assert_eq!(broker.index().await, 0);
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let replica = socket.listen(backlog).unwrap();
        let port = ExternalPort {
            index: 1,
            address: "mq.example:7010".to_owned(),
            ..broker.replica.set().external.port().unwrap()
        };
        let text = String::from_utf8(json::to_bytes(&port).to_vec()).unwrap();
        let addr = replica.local_addr().unwrap().to_string();
        let fields = [
            ("brokerName", "m"),
            ("brokerAddr", &addr),
            ("clusterName", &port.cluster),
            ("haServerAddr", &addr),
            ("brokerId", "0"),
            (extra::EXTERNAL_PORT, &text),
        ];
        let client = names.client();
        client.ask_ok(request::REGISTER_BROKER, &fields).await;
        let is_open = || async { TcpStream::connect(broker.port(1)).await.is_ok() };
        eventually("the port of m", is_open).await;
        Self {
            broker,
            replica,
            _registered: (client, names),
        }
    }

    /// The client's and the replica's end of a connection that is passed on.
    async fn connect(&self) -> (TcpStream, TcpStream) {
        let mut client = TcpStream::connect(self.broker.port(1)).await.unwrap();
        client.write_u8(0).await.unwrap();
        let (mut replica, _) = soon(self.replica.accept()).await.unwrap();
        // A PROXY header has the length of its rest after 14 bytes.
        replica.read_exact(&mut [0; 14]).await.unwrap();
        let mut rest = vec![0; replica.read_u16().await.unwrap().into()];
        replica.read_exact(&mut rest).await.unwrap();
        replica.write_u8(b'+').await.unwrap();
        assert_eq!(soon(replica.read_u8()).await.unwrap(), 0);
        (client, replica)
    }
}

async fn soon<T>(step: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, step).await.unwrap()
}

async fn assert_reset(tcp: &mut TcpStream) {
    let error = soon(tcp.read_u8()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_closes_relayed_clients_without_a_reset() {
    let mut relay = Relay::start(1024).await;
    let (mut client, mut replica) = relay.connect().await;
    relay.broker.replica.stop().await;
    assert_eq!(soon(client.read(&mut [0])).await.unwrap(), 0);
    // So the replica keeps the client in its groups.
    assert_reset(&mut replica).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_passes_on_the_last_responses_and_no_request() {
    let relay = Relay::start(1024).await;
    let (mut client, mut replica) = relay.connect().await;
    let mut ended = pin!(relay.broker.process.external_ports.end_relayed(TIMEOUT));
    assert!((&mut ended).now_or_never().is_none());
    client.write_all(b"late request").await.unwrap();
    replica.write_u8(7).await.unwrap();
    assert_eq!(soon(client.read_u8()).await.unwrap(), 7);
    assert!((&mut ended).now_or_never().is_none());

    replica.shutdown().await.unwrap();
    assert_eq!(soon(client.read(&mut [0])).await.unwrap(), 0);
    drop(client);
    soon(ended).await;
    assert_reset(&mut replica).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_does_not_read_keeps_its_relayed_producer() {
    /// More than the kernel's buffers at the replica take.
    const BYTES: usize = 16 << 20;
    /// Longer than a machine may be silent.
    const STALL: Duration = Duration::from_secs(5);
    let relay = Relay::start(1024).await;
    let (mut client, mut replica) = relay.connect().await;
    let (sent, mut received) = (vec![1; BYTES], vec![0; BYTES]);
    let read_late = async {
        sleep(STALL).await;
        replica.read_exact(&mut received).await
    };
    let both = async { tokio::try_join!(client.write_all(&sent), read_late) };
    soon(both).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_of_a_silent_machine_gets_a_reset() {
    // The probes fill the backlog, and then get no response.
    let relay = Relay::start(1).await;
    let (mut client, _replica) = relay.connect().await;
    assert_reset(&mut client).await;
}
