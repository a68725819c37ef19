//! `externalAddress`, and requests for routes at a broker. Each set here has one replica, in a process of its own.

mod faults;
mod pairs;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use futures_util::future::join_all;
use ppp::v2;
use raftmq_broker::replica::Shared;
use raftmq_broker::{Config, Founding};
use raftmq_proto::rocketmq::{Address, AddressScheme, Endpoints, QueryRouteRequest};
use raftmq_raft::environment::Environment;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::extra;
use raftmq_remoting::message::StoredRecord;
use raftmq_remoting::stream::{Connector, Stream};
use raftmq_remoting::tls::ClientTls;
use raftmq_remoting::{ClientOptions, RemotingClient};
use raftmq_store::Command;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::free_port::{free_port, free_ports, free_ports_at};
use crate::grpc::grpc_client::{self, named};
use crate::harness::{
    Client, Cluster, Names, Pull, Replica, ResponseExt, Send, TIMEOUT, TestBroker, command,
    eventually, text,
};
use crate::process::{Process, file};

struct Broker {
    replica: Replica,
    /// `externalListenPort`.
    first_port: u16,
    process: Shared,
}

impl Broker {
    async fn start(name: &str, names: &Names, change: fn(&mut Config)) -> Self {
        Self::start_in(Shared::new(Environment::real()), name, names, change).await
    }

    async fn start_in(process: Shared, name: &str, names: &Names, change: fn(&mut Config)) -> Self {
        let (name, names) = (name.to_owned(), names.addr());
        let first_port = free_ports_at(&[0, 10, 20, 30]);
        let replica = Replica::new(Founding::Bootstrap, move |config| {
            (config.name, config.namesrv_addr) = (name.clone(), names.clone());
            config.external_address = "mq.example:7000".to_owned();
            (config.external_listen_port, config.segment_size) = (first_port, 4 << 20);
            change(config);
        });
        let replica = replica.in_process(&process).started().await;
        Self {
            replica,
            first_port,
            process,
        }
    }

    fn own_address(&self) -> String {
        self.replica.addr().to_string()
    }

    /// Where a load balancer sends the connections for an external port.
    fn port(&self, index: u16) -> String {
        format!("127.0.0.1:{}", self.first_port + 10 * index)
    }

    async fn index(&self) -> u16 {
        let external = &self.replica.set().external;
        eventually("a port", async || external.index().is_some()).await;
        external.index().unwrap()
    }

    async fn set(&self, setting: &str) {
        let client = self.replica.client();
        client.configure(setting).await;
    }

    /// Replaces the record of the set's port.
    async fn store_port(&self, value: &str) {
        let put = Command::PutKv {
            namespace: "externalAddress".to_owned(),
            key: "port".to_owned(),
            value: value.to_owned(),
        };
        let replica = &self.replica.set().replica;
        replica.propose_commands(vec![put]).await.unwrap();
    }

    async fn until_remembers(&self, set: &str, index: u16) {
        let external = &self.replica.set().external;
        eventually("the port is remembered", async || {
            external
                .port()
                .is_some_and(|port| port.others.get(set) == Some(&index))
        })
        .await;
    }

    async fn until_serves(&self, index: u16, set: &str) {
        let serves = || async { set_at(&self.port(index)).await.as_deref() == Some(set) };
        eventually("the port leads to its set", serves).await;
    }
}

/// The set that serves a request without a broker name.
async fn set_at(addr: &str) -> Option<String> {
    let client = Client::new(addr);
    let asked = command(request::GET_BROKER_CONFIG, &[]);
    let settings = text(&client.try_invoke(asked).await?);
    client.close();
    let mut lines = settings.lines();
    lines.find_map(|line| Some(line.strip_prefix("brokerName=")?.to_owned()))
}

/// Waits until the route of the template topic has these addresses, as `set id address`.
async fn until_route(addr: &str, expected: &[&str]) {
    eventually(&format!("{addr} gives {expected:?}"), async || {
        let client = Client::new(addr);
        if !client.reaches().await {
            return false;
        }
        let asked = command(request::GET_ROUTEINFO_BY_TOPIC, &[("topic", "TBW102")]);
        let body = client.try_invoke(asked).await.map(|r| r.body.to_bytes());
        client.close();
        has_addresses(body, expected)
    })
    .await;
}

fn has_addresses(body: Option<bytes::Bytes>, expected: &[&str]) -> bool {
    let route = body.and_then(|body| raftmq_remoting::json::from_slice(&body).ok());
    let route: raftmq_remoting::body::TopicRouteData = route.unwrap_or_default();
    let mut found = BTreeSet::new();
    for set in route.broker_datas {
        let addrs = set.broker_addrs.iter();
        found.extend(addrs.map(|(id, addr)| format!("{} {id} {addr}", set.broker_name)));
    }
    found.iter().eq(expected)
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_setting_a_broker_gives_the_ordinary_route() {
    let broker = TestBroker::start().await;
    let found = broker.route("TBW102").await.unwrap();
    assert_eq!(
        found.broker_datas[0].broker_addrs,
        [(0, broker.addr())].into()
    );
    let ask = |fields| broker.ask(request::GET_ROUTEINFO_BY_TOPIC, fields);
    ask(&[("topic", "Missing")])
        .await
        .assert_code(response::TOPIC_NOT_EXIST);
    // A broker in `namesrvAddr` must not make brokers ask in a circle.
    let of_broker = ask(&[("topic", "TBW102"), (extra::OWN_ADDRESSES, "broker")]);
    of_broker
        .await
        .assert_code(response::REQUEST_CODE_NOT_SUPPORTED);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_port_of_the_proxy_gives_routes_and_may_be_taken() {
    let (free, taken) = (free_port(), free_port());
    let _other_program = TcpListener::bind(("127.0.0.1", taken)).unwrap();
    for port in [free, taken] {
        let (dir, own) = (TempDir::new().unwrap(), free_ports(4) + 2);
        let settings =
            format!("listenPort={own}\nremotingListenPort={port}\nstorePathRootDir=DIR/data");
        let conf = file(&dir, "broker.conf", &settings);
        let mut process = Process::start(&["-c", &conf, "--bootstrap", "--enable-proxy"]);
        process.until("boot success");
        let asked = if port == free { free } else { own };
        let expected = format!("broker-a 0 127.0.0.1:{own}");
        until_route(&format!("127.0.0.1:{asked}"), &[&expected]).await;
    }
    let printed = Process::start(&["-p", "--enable-proxy"]).until("remotingListenPort");
    assert_eq!(printed.last().unwrap(), "remotingListenPort=8080");
}

#[tokio::test(flavor = "multi_thread")]
async fn sets_that_are_founded_at_once_get_different_ports_at_every_process() {
    let names = Names::start().await;
    let sets = ["a", "b", "c", "d"];
    let brokers = join_all(sets.map(|set| Broker::start(set, &names, |_| {}))).await;
    let indexes = join_all(brokers.iter().map(Broker::index)).await;
    assert_eq!(BTreeSet::from_iter(indexes.clone()), [0, 1, 2, 3].into());
    for broker in &brokers {
        for (set, index) in sets.iter().zip(&indexes) {
            broker.until_serves(*index, set).await;
        }
    }
    let expected = sets.iter().zip(&indexes);
    let expected = expected.map(|(set, index)| format!("{set} 0 mq.example:{}", 7000 + 10 * index));
    let expected: Vec<String> = expected.collect();
    let expected: Vec<&str> = expected.iter().map(String::as_str).collect();
    for addr in [names.addr(), brokers[1].port(0), brokers[2].own_address()] {
        until_route(&addr, &expected).await;
    }
}

/// Sets `a` and `b`, with the ports 0 and 1.
async fn two_sets(names: &Names, change: fn(&mut Config)) -> (Broker, Broker) {
    let a = Broker::start("a", names, change).await;
    assert_eq!(a.index().await, 0);
    let b = Broker::start("b", names, change).await;
    assert_eq!(b.index().await, 1);
    a.until_serves(1, "b").await;
    b.until_serves(0, "a").await;
    b.until_serves(1, "b").await;
    (a, b)
}

/// Connects as a load balancer does for a client at 10.9.8.7.
fn through_balancer() -> Connector {
    Arc::new(|addr| {
        Box::pin(async move {
            let mut tcp = TcpStream::connect(addr).await?;
            tcp.write_all(b"PROXY TCP4 10.9.8.7 192.0.2.1 4711 7010\r\n")
                .await?;
            Stream::tcp(tcp)
        })
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_is_passed_on_keeps_its_tls_and_its_client() {
    let names = Names::start().await;
    let trusting = |config: &mut Config| config.trusted_proxies = "127.0.0.1".parse().unwrap();
    let (a, b) = two_sets(&names, trusting).await;
    let port = a.port(1);
    for connector in [
        through_balancer(),
        ClientTls::new(None, None).unwrap().connector(),
    ] {
        let client = RemotingClient::through(ClientOptions::default(), None, connector);
        let send = || client.invoke(&port, Send::to("T").command(), TIMEOUT);
        eventually("a send", async || {
            send().await.is_ok_and(|r| r.code == response::SUCCESS)
        })
        .await;
    }
    assert!(a.replica.set().state().topic("T").is_none());
    let pulled = b.replica.client().pull("T", 0).await;
    let bytes = pulled.body.to_bytes();
    let first = StoredRecord::all(&bytes).next().unwrap().unwrap();
    assert_eq!(
        first.born_host(),
        "10.9.8.7:4711".parse::<SocketAddr>().unwrap()
    );
    assert_eq!(first.store_host(), b.replica.addr());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_external_ports_require_the_proxy_header() {
    let names = Names::start().await;
    let requiring = |config: &mut Config| {
        config.trusted_proxies = "127.0.0.1".parse().unwrap();
        config.proxy_header_required = true;
    };
    let a = Broker::start("a", &names, requiring).await;
    assert_eq!(a.index().await, 0);
    let b = Broker::start("b", &names, requiring).await;
    assert_eq!(b.index().await, 1);
    // The first port has a local replica, and the second is relayed.
    for (index, broker) in [(0, &a), (1, &b)] {
        let port = a.port(index);
        let client = RemotingClient::through(ClientOptions::default(), None, through_balancer());
        let send = || client.invoke(&port, Send::to("T").command(), TIMEOUT);
        eventually("a send with a header", async || {
            send().await.is_ok_and(|r| r.code == response::SUCCESS)
        })
        .await;
        assert_eq!(set_at(&port).await, None);
        assert!(set_at(&broker.own_address()).await.is_some());
    }
}

/// Connects as a broker that passes a connection on, for `index name`. None: it is refused.
async fn offer(broker: &Broker, wanted: &str) -> Option<TcpStream> {
    let (version, own) = (v2::Version::Two | v2::Command::Proxy, broker.replica.addr());
    let header = v2::Builder::with_addresses(version, v2::Protocol::Stream, (own, own));
    let header = header.write_tlv(0xE7, wanted.as_bytes()).unwrap();
    let mut tcp = TcpStream::connect(own).await.unwrap();
    tcp.write_all(&header.build().unwrap()).await.unwrap();
    tcp.read_u8().await.is_ok().then_some(tcp)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_takes_only_the_connections_for_its_set_and_port() {
    let names = Names::start().await;
    let a = Broker::start("a", &names, |_| {}).await;
    assert_eq!(a.index().await, 0);
    for (wanted, is_accepted) in [("0 a", true), ("0 b", false), ("1 a", false), ("", false)] {
        assert_eq!(offer(&a, wanted).await.is_some(), is_accepted, "{wanted}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_outlives_the_broker_that_passes_its_connection_on() {
    let names = Names::start().await;
    let (a, b) = two_sets(&names, |_| {}).await;
    let clients = &b.replica.door().clients;
    let join_and_reset = async |mut tcp: TcpStream| {
        let body = r#"{"clientID":"c","consumerDataSet":[{"groupName":"G","consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING"}]}"#;
        let heartbeat = command(request::HEART_BEAT, &[]).with_body(body.as_bytes().to_vec());
        let mut frame = Vec::new();
        raftmq_remoting::frame::encode(&heartbeat, &mut frame).unwrap();
        tcp.write_all(&frame).await.unwrap();
        tcp.read_u8().await.unwrap();
        eventually("it joins", async || clients.client_ids("G") == ["c"]).await;
        tcp.set_zero_linger().unwrap();
    };
    // The consumer itself dies.
    join_and_reset(TcpStream::connect(a.port(1)).await.unwrap()).await;
    eventually("it leaves", async || clients.client_ids("G").is_empty()).await;

    join_and_reset(offer(&b, "1 b").await.unwrap()).await;
    eventually("it is expected back", async || clients.has_lost()).await;
    assert_eq!(clients.client_ids("G"), ["c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_port_of_a_set_that_is_down_gives_routes_and_stays_its_own() {
    let names = Names::start().await;
    let (mut a, b) = two_sets(&names, |_| {}).await;
    let stored = || b.replica.set().state().kv("externalAddress", "port");
    let remembers = || async { stored().is_some_and(|text| text.contains(r#""a":0"#)) };
    eventually("b has stored the port of a", remembers).await;
    a.replica.stop().await;
    let client = Client::new(&b.port(0));
    eventually("a route without a", async || {
        let found = client.route("TBW102").await;
        found.is_some_and(|route| route.broker_datas.len() == 1)
    })
    .await;
    let channel = client.channel().await;
    let sent = client.invoke(Send::to("T")).await;
    sent.assert_code(response::SERVICE_NOT_AVAILABLE);
    tokio::time::timeout(TIMEOUT, channel.closed())
        .await
        .unwrap();
    assert!(b.replica.set().state().topic("T").is_none());

    let c = Broker::start_in(b.process.clone(), "c", &names, |_| {}).await;
    assert_eq!(c.index().await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_of_two_sets_serves_neither() {
    let names = Names::start().await;
    let (a, b) = two_sets(&names, |_| {}).await;
    let of_b = Client::new(&b.port(1));
    assert!(of_b.reaches().await);
    let channel = of_b.channel().await;
    // A set takes the port of another only if it does not know of that set.
    b.until_remembers("a", 0).await;
    b.store_port(r#"{"index":0,"confirmed":true}"#).await;
    tokio::time::timeout(TIMEOUT, channel.closed())
        .await
        .unwrap();
    let own = [
        format!("a 0 {}", a.own_address()),
        format!("b 0 {}", b.own_address()),
    ];
    until_route(&names.addr(), &[&own[0], &own[1]]).await;
    for broker in [&a, &b] {
        eventually("no set", async || set_at(&broker.port(0)).await.is_none()).await;
    }
    b.set("externalPortIndex=3").await;
    b.until_serves(0, "a").await;
    a.until_serves(3, "b").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_set_takes_a_port_to_which_old_routes_may_lead() {
    let names = Names::start().await;
    let (a, b) = two_sets(&names, |_| {}).await;
    b.set("externalPortIndex=0").await;
    a.set("externalPortIndex=2").await;
    b.until_remembers("a", 2).await;
    assert_eq!(b.index().await, 1);
    let c = Broker::start("c", &names, |_| {}).await;
    assert_eq!(c.index().await, 3);

    // This is what the leader stores after two minutes.
    a.until_remembers("c", 3).await;
    a.store_port(r#"{"index":2,"confirmed":true}"#).await;
    b.until_serves(0, "b").await;
}

/// The address of each set in the route of a gRPC client that says it has connected to `endpoint`.
async fn grpc_route(addr: &str, endpoint: &str) -> BTreeMap<String, String> {
    let (host, port) = endpoint.rsplit_once(':').unwrap();
    let mut client = grpc_client::Client::new(addr, "client").await;
    let request = client.ask(QueryRouteRequest {
        topic: Some(named("T")),
        endpoints: Some(Endpoints {
            scheme: AddressScheme::IPv4.into(),
            addresses: vec![Address {
                host: host.to_owned(),
                port: port.parse().unwrap(),
            }],
        }),
    });
    let route = client.stub.query_route(request).await.ok();
    let queues = route
        .into_iter()
        .flat_map(|route| route.into_inner().message_queues);
    let brokers = queues.map(|queue| queue.broker.unwrap());
    let addresses = brokers.map(|broker| {
        let first = &broker.endpoints.unwrap().addresses[0];
        (broker.name, format!("{}:{}", first.host, first.port))
    });
    addresses.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_inside_can_keep_the_own_addresses() {
    let names = Names::start().await;
    // An address that is not looked up, and never connected to.
    let (a, b) = two_sets(&names, |config| {
        config.external_address = "192.0.2.1:7000".to_owned()
    })
    .await;
    for broker in [&a, &b] {
        let client = broker.replica.client();
        client.invoke_ok(Send::to("T")).await;
    }
    let external = ["192.0.2.1:7000".to_owned(), "192.0.2.1:7010".to_owned()];
    let own = [a.own_address(), b.own_address()];
    let until_grpc = async |addr: &str, endpoint: &str, expected: &[String; 2]| {
        let has = || async { grpc_route(addr, endpoint).await.values().eq(expected) };
        eventually(&format!("{endpoint} gives {expected:?}"), has).await;
    };
    until_grpc(&own[0], &own[0], &external).await;

    for broker in [&a, &b] {
        broker.set("namesrvRoutesUseExternalAddress=false").await;
    }
    let inside = [format!("a 0 {}", own[0]), format!("b 0 {}", own[1])];
    until_route(&names.addr(), &[&inside[0], &inside[1]]).await;
    until_grpc(&own[0], &own[0], &own).await;
    until_route(&b.port(0), &["a 0 192.0.2.1:7000", "b 0 192.0.2.1:7010"]).await;
    until_grpc(&b.port(0), &external[0], &external).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_a_leader_sends_its_clients_back_to_the_load_balancer() {
    assert_survivor_disconnects(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_majority_sends_its_clients_back_to_the_load_balancer() {
    assert_survivor_disconnects(true).await;
}

async fn assert_survivor_disconnects(was_leader: bool) {
    let mut cluster = Cluster::start_with(|config| {
        config.external_address = "mq.example:7000".to_owned();
        config.external_listen_port = free_port();
        config.waiting_room_ms = 100;
    })
    .await;
    let leader = cluster.wait_for_leader().await;
    cluster.client(leader).invoke_ok(Send::to("T")).await;
    let survivor = (leader + usize::from(!was_leader)) % 3;
    let port = cluster.set(survivor).config().external_listen_port;
    let addr = format!("127.0.0.1:{port}");
    eventually("the survivor serves", async || {
        set_at(&addr).await.is_some()
    })
    .await;
    for other in (0..3).filter(|n| *n != survivor) {
        cluster.stop_one(other).await;
    }
    let (outside, inside) = (Client::new(&addr), cluster.client(survivor));
    let channels = (outside.channel().await, inside.channel().await);
    eventually("the connection ends", async || {
        inside.invoke(Send::to("T")).await;
        outside.try_invoke(Send::to("T")).await;
        channels.0.is_closed()
    })
    .await;
    assert!(!channels.1.is_closed());
    cluster.stop().await;
}
