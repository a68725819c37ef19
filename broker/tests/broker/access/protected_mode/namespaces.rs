//! Real public addresses. Each test runs again in namespaces of its own, which reach no other host. There it is the router between
//! the servers' namespaces, and the client. It needs root.

use std::path::Path;
use std::process::Command;

use raftmq_proto::rocketmq::QueryRouteRequest;
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::body::ClusterInfo;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::tls::ClientTls;
use raftmq_testbed::machines::isolated;
use raftmq_testbed::netns::IP;
use raftmq_testbed::process::Program;
use raftmq_testbed::system::is_privileged;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{PUBLIC, assert_names_remedies, assert_refused};
use crate::access::ALICE;
use crate::grpc::grpc_client;
use crate::harness::{Client, ResponseExt, Send, command, eventually};
use crate::process::{COMMON, Process, mqbroker_command};

const IS_INSIDE: &str = "RAFTMQ_TEST_IS_ISOLATED";
/// The addresses of machine 0.
const HOST: &str = "198.51.100.2";
const HOST_V6: &str = "2001:db8::2";
const KV: [(&str, &str); 3] = [("namespace", "n"), ("key", "k"), ("value", "v")];

/// Runs this test in new namespaces, and returns false. There it returns true.
fn is_isolated(test: &str) -> bool {
    if std::env::var_os(IS_INSIDE).is_some() {
        return true;
    }
    if is_privileged() {
        let (_, module) = module_path!().split_once("::").unwrap();
        let program = isolated(Program {
            name: test.to_owned(),
            path: std::env::current_exe().unwrap(),
            args: vec!["--exact".to_owned(), format!("{module}::{test}")],
            log: "/dev/null".into(),
        });
        let mut command = Command::new(program.path);
        let output = command
            .args(program.args)
            .env(IS_INSIDE, "1")
            .output()
            .unwrap();
        let output = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&output);
        assert!(text.contains(" 1 passed"), "{text}");
    }
    false
}

fn shell(script: &str) {
    let script = format!("set -e; ip() {{ {IP} \"$@\"; }}\n{script}");
    let output = Command::new("sh").args(["-c", &script]).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

/// A namespace with networks of its own: 198.51.100.(16 × number)/28 and 2001:db8:number::/64. It has the address 2 in them.
struct Machine {
    number: u8,
    dir: TempDir,
}

impl Machine {
    fn new(number: u8) -> Self {
        let (router, own) = (16 * number + 1, 16 * number + 2);
        shell(&format!(
            "echo 1 >/proc/sys/net/ipv4/ip_forward
            ip netns add m{number}
            ip link add m{number} type veth peer name eth0 netns m{number}
            ip addr add 198.51.100.{router}/28 dev m{number}
            ip addr add 2001:db8:{number}::1/64 dev m{number} nodad
            ip link set m{number} up
            for line in 'link set lo up' 'link set eth0 up' 'addr add 198.51.100.{own}/28 dev eth0' \
                'addr add 2001:db8:{number}::2/64 dev eth0 nodad' 'route add default via 198.51.100.{router}' \
                'route add default via 2001:db8:{number}::1'
            do ip -n m{number} $line; done"
        ));
        let dir = TempDir::new().unwrap();
        Self { number, dir }
    }

    fn run(&self, program: &Path, arguments: &str) -> Process {
        let mut command = Command::new(IP);
        command.args(["netns", "exec", &format!("m{}", self.number)]);
        command.arg(program).args(arguments.split_whitespace());
        command
            .env("HOME", self.dir.path())
            .env_remove("NAMESRV_ADDR");
        Process::reading_output(command.current_dir(&self.dir))
    }

    /// The settings follow the common ones, and so override them.
    fn broker(&self, arguments: &str) -> Process {
        let common = COMMON.join(" ");
        let line =
            format!("{common} bindAddress=0.0.0.0 diskSpaceWarningLevelRatio=100 {arguments}");
        self.run(mqbroker_command().get_program().as_ref(), &line)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.dir.path().join(name), text).unwrap();
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.dir.path().join("logs/rocketmqlogs/broker.log"));
            eprintln!("machine {}:\n{}", self.number, log.unwrap_or_default());
        }
    }
}

/// New connections to machine 0 come from this address.
fn connect_from(client: &str) {
    let (host, flag) = match client.contains(':') {
        true => (HOST_V6, "nodad"),
        false => (HOST, ""),
    };
    shell(&format!(
        "ip addr replace {client} dev m0 {flag}; ip route replace {host} dev m0 src {client}"
    ));
}

fn at(port: u16) -> Client {
    Client::new(&format!("{HOST}:{port}"))
}

/// On an overloaded machine the first search for an address may take too long, so this reconnects.
async fn until_served(addr: &str, code: i32, fields: &[(&str, &str)]) {
    eventually(&format!("{addr} serves request {code}"), async || {
        let response = Client::new(addr).try_invoke(command(code, fields)).await;
        response.is_some_and(|response| response.code == response::SUCCESS)
    })
    .await;
}

/// On an overloaded machine a proxy or relay may give up a connection.
async fn send_at(addr: &str) -> RemotingCommand {
    eventually(&format!("{addr} responds"), async || {
        let response = Client::new(addr).try_invoke(Send::to("T")).await;
        response.filter(|response| response.code != response::SERVICE_NOT_AVAILABLE)
    })
    .await
}

async fn console_response() -> String {
    let tls = ClientTls::new(None, None).unwrap();
    let mut stream = tls.connect(&format!("{HOST}:8088")).await.unwrap();
    let head = "GET /api/v1/topics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response).await;
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_port_refuses_the_internet_and_serves_its_own_networks() {
    if !is_isolated("every_port_refuses_the_internet_and_serves_its_own_networks") {
        return;
    }
    let machine = Machine::new(0);
    let mut broker = machine.broker(&format!(
        "--standalone brokerIP1={HOST} bindAddress=:: grpcServerPort=8081 consolePort=8088 consoleHost=0.0.0.0 \
         externalAddress={HOST}:10915"
    ));
    broker.until("boot success");
    let mqproxy = machine.dir.path().join("mqproxy");
    std::os::unix::fs::symlink(mqbroker_command().get_program(), &mqproxy).unwrap();
    machine.write("proxy.json", r#"{"grpcServerPort": 18081}"#);
    let mut proxy = machine.run(&mqproxy, "-n 127.0.0.1:9876 -pc proxy.json");
    proxy.until("startup successfully");

    let remoting_ports = [10911, 10909, 10915, 8080];
    for client in ["198.51.100.1", "10.9.8.7", "100.64.0.9", "169.254.0.9"] {
        connect_from(client);
        for port in remoting_ports {
            until_served(&format!("{HOST}:{port}"), request::GET_BROKER_CONFIG, &[]).await;
        }
        until_served(&format!("{HOST}:9876"), request::PUT_KV_CONFIG, &KV).await;
        assert!(console_response().await.starts_with("HTTP/1.1 200"));
    }

    connect_from(PUBLIC);
    for port in remoting_ports {
        assert_refused(&send_at(&format!("{HOST}:{port}")).await, PUBLIC);
    }
    let tls = || ClientTls::new(None, None).unwrap();
    let over_tls = Client::through(&format!("{HOST}:10911"), tls().connector());
    assert_refused(&over_tls.invoke(Send::to("T")).await, PUBLIC);
    for (port, is_tls) in [(8081, false), (8081, true), (18081, true)] {
        let addr = format!("{HOST}:{port}");
        let error = eventually("a gRPC call is refused", async || {
            let mut client = match is_tls {
                true => {
                    grpc_client::Client::over(tls().connect_http2(&addr).await.ok()?, "c").await
                }
                false => grpc_client::Client::new(&addr, "c").await,
            };
            let response = client.stub.query_route(QueryRouteRequest::default()).await;
            Some(response.unwrap_err())
                .filter(|error| error.code() == tonic::Code::PermissionDenied)
        });
        assert_names_remedies(error.await.message(), PUBLIC);
    }
    let page = console_response().await;
    assert!(page.starts_with("HTTP/1.1 403"), "{page}");
    assert_names_remedies(&page, PUBLIC);
    for code in [
        request::PUT_KV_CONFIG,
        request::REGISTER_BROKER,
        request::UPDATE_NAMESRV_CONFIG,
    ] {
        assert_refused(&at(9876).ask(code, &KV).await, PUBLIC);
    }
    for port in [9876, 10915] {
        let (addr, topic) = (format!("{HOST}:{port}"), [("topic", "TBW102")]);
        until_served(&addr, request::GET_ROUTEINFO_BY_TOPIC, &topic).await;
    }

    let addr = format!("[{HOST_V6}]:10911");
    for client in ["2001:db8::9", "fd00::9"] {
        connect_from(client);
        until_served(&addr, request::GET_BROKER_CONFIG, &[]).await;
    }
    connect_from("2001:db8:99::9");
    assert_refused(&send_at(&addr).await, "2001:db8:99::9");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_works_across_public_networks() {
    if !is_isolated("the_cluster_works_across_public_networks") {
        return;
    }
    let machines = [0, 1, 2].map(Machine::new);
    let hosts = "127.0.0.1 localhost\n198.51.100.2 m0.test\n198.51.100.18 m1.test\n";
    shell(&format!(
        "printf '{hosts}' >/run/hosts; mount --bind /run/hosts /etc/hosts"
    ));
    let start = |number: usize, arguments: &str| {
        machines[number].write("secret", "the secret of these three machines\n");
        machines[number].broker(&format!(
            "peerSecretFile=secret externalAddress={HOST}:10915 {arguments}"
        ))
    };
    let mut first = start(
        0,
        "--standalone brokerName=a brokerIP1=m0.test -n m0.test:9876",
    );
    first.until("boot success");

    // No setting names this machine. It may register because it has joined, and then it is a member.
    let _joined = start(
        1,
        "brokerName=a raftSelfId=n1 brokerIP1=m1.test -n m0.test:9876",
    );
    eventually("the new member has registered", async || {
        let info: ClusterInfo = at(9876)
            .ask(request::GET_BROKER_CLUSTER_INFO, &[])
            .await
            .json();
        info.broker_addr_table
            .get("a")
            .is_some_and(|set| set.broker_addrs.len() == 2)
    })
    .await;

    // The broker of another set counts once it is registered.
    let other = "198.51.100.34";
    let register = [
        ("brokerName", "other"),
        ("brokerAddr", &format!("{other}:10911")),
        ("clusterName", "DefaultCluster"),
        ("haServerAddr", ""),
        ("brokerId", "1"),
    ];
    let registration = at(9876);
    eventually("the other set is registered", async || {
        registration
            .ask(request::REGISTER_BROKER, &register)
            .await
            .code
            == response::SUCCESS
    })
    .await;
    let mut relaying = start(
        2,
        &format!("--bootstrap brokerName=b brokerIP1={other} -n m0.test:9876"),
    );
    relaying.until("boot success");

    // It relays the first external port, and the replica judges the client's own address.
    let relayed = format!("{other}:10915");
    let from = |client: &str| {
        shell(&format!(
            "ip addr replace {client} dev m2; ip route replace {other} dev m2 src {client}"
        ))
    };
    from("10.9.8.7");
    until_served(&relayed, request::GET_BROKER_CONFIG, &[]).await;
    from(PUBLIC);
    assert_refused(&send_at(&relayed).await, PUBLIC);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_name_servers_and_the_setting_let_public_addresses_in() {
    if !is_isolated("certificates_name_servers_and_the_setting_let_public_addresses_in") {
        return;
    }
    let machine = Machine::new(0);
    connect_from(PUBLIC);
    machine.write("alice.pem", &ALICE[0]);
    machine.write("alice.key", &ALICE[1]);
    let [certificate, key] = ["alice.pem", "alice.key"].map(|name| machine.dir.path().join(name));
    let line = format!("--standalone brokerIP1={HOST}");
    let requests = [
        (10911, request::GET_BROKER_CONFIG),
        (9876, request::PUT_KV_CONFIG),
    ];

    let mut broker = machine.broker(&format!(
        "{line} -n 127.0.0.1:9876;203.0.113.50:9876 tls.server.need.client.auth=require tls.server.trustCertPath=alice.pem"
    ));
    broker.until("boot success");
    for (port, code) in requests {
        let alice = Client::certified(&format!("{HOST}:{port}"), &certificate, &key);
        eventually("alice is served", async || {
            alice.ask(code, &KV).await.code == response::SUCCESS
        })
        .await;
        // A client without TLS shows no certificate.
        assert_refused(&at(port).ask(code, &KV).await, PUBLIC);
    }
    // That address of a name server is this test's, and nothing listens there.
    connect_from("203.0.113.50");
    for (port, code) in requests {
        until_served(&format!("{HOST}:{port}"), code, &KV).await;
    }
    drop(broker);

    connect_from(PUBLIC);
    let mut broker = machine.broker(&format!("{line} protectedMode=false"));
    broker.until("boot success");
    for (port, code) in requests {
        until_served(&format!("{HOST}:{port}"), code, &KV).await;
    }
}
