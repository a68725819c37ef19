//! A cluster that is secured by `initSecurity` and `--security-dir`.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use raftmq_client::refusal::unsigned_client;
use raftmq_client::{ClientTls, Profile};
use raftmq_proto::rocketmq::HeartbeatResponse;
use raftmq_remoting::response_code::{NO_PERMISSION, REQUEST_CODE_NOT_SUPPORTED};
use raftmq_remoting::tls::verify_certificate;
use raftmq_remoting::{RemotingCommand, request_code};
use raftmq_testbed::load::grpc_tls::TlsConnector;

use super::replaced_sets::until_logged;
use super::*;

const SETS: [&str; 3] = ["broker-a", "broker-b", "broker-c"];

/// The tools with this profile and no other variable.
struct Tools(PathBuf);

impl Tools {
    fn execute(&self, tool: &str, args: &str, input: &str) -> (i32, String) {
        let mut command =
            Command::new(Path::new(env!("CARGO_BIN_EXE_mqadmin")).with_file_name(tool));
        command
            .args(args.split_whitespace())
            .env_clear()
            .env("RAFTMQ_CREDENTIALS", &self.0);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child
            .stdin
            .take()
            .unwrap()
            .write_all(input.as_bytes())
            .unwrap();
        let done = child.wait_with_output().unwrap();
        (
            done.status.code().unwrap(),
            String::from_utf8([done.stdout, done.stderr].concat()).unwrap(),
        )
    }

    /// Returns the tools with a copy of the profile in which a text is replaced.
    fn edited(&self, old: &str, new: &str) -> Self {
        let path = self.0.with_file_name("edited.yml");
        std::fs::write(&path, read(&self.0).replace(old, new)).unwrap();
        Self(path)
    }

    async fn until_done(&self, args: &str) {
        eventually(args, async || (self.run(args).await.0 == 0).then_some(())).await;
    }

    /// Waits until every name server knows this many brokers, and all is healthy.
    async fn until_healthy(&self, brokers: usize) {
        let all = format!("knows {brokers} brokers");
        self.until("check", |said| {
            said.contains(&all) && said.lines().all(|line| line.starts_with("OK"))
        })
        .await;
    }
}

impl Administered for Tools {
    fn names_addr(&self) -> String {
        Profile::read(&self.0).unwrap().name_servers.unwrap()
    }

    fn admin(&self) -> Admin {
        Admin::with_profile(&Profile::read(&self.0).unwrap(), self.names_addr()).unwrap()
    }

    async fn run(&self, args: &str) -> (i32, String) {
        self.execute("mqadmin", args, "")
    }
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

#[track_caller]
fn expect(code: i32, part: &str, (actual, output): (i32, String)) -> String {
    assert!(
        actual == code && output.contains(part),
        "{actual}: {output}"
    );
    output
}

fn init(out: &Path, args: &str) -> (i32, String) {
    Tools(out.join("admin.yml")).execute(
        "mqadmin",
        &format!("initSecurity --out {} {args}", out.display()),
        "",
    )
}

/// The directory already has the secret of these machines, as for a cluster that runs.
fn prepare(count: usize) -> (LoopbackMachines, Tools) {
    let settings = [
        "drainTimeout=0",
        "electionTimeoutMinMs=3000",
        "electionTimeoutMaxMs=4000",
    ];
    let machines = LoopbackMachines::new(count, &settings);
    let out = machines.dir.path();
    std::fs::write(out.join("peer.secret"), read(&machines.secret)).unwrap();
    expect(
        0,
        "created",
        init(out, &format!("--hosts {}", machines.addrs().join(","))),
    );
    let tools = Tools(out.join("admin.yml"));
    (machines, tools)
}

fn host_dir(machines: &LoopbackMachines) -> PathBuf {
    machines.dir.path().join("127.0.0.1")
}

fn line(machines: &LoopbackMachines, machine: usize, listed: usize, flags: &str) -> Vec<String> {
    let mut line = machines.cluster_line(machine, listed);
    line.push(format!("--security-dir={}", host_dir(machines).display()));
    line.extend(flags.split_whitespace().map(str::to_owned));
    line
}

fn start_all(machines: &mut LoopbackMachines, listed: usize, flags: &str) {
    (0..machines.ports.len())
        .for_each(|machine| machines.start_as(machine, &line(machines, machine, listed, flags)));
}

async fn cluster() -> (LoopbackMachines, Tools) {
    let (mut machines, tools) = prepare(3);
    start_all(&mut machines, 3, "");
    tools.until_healthy(9).await;
    (machines, tools)
}

async fn send_to_all(tools: &Tools, body: &str) {
    tools.until_done("updateTopic -c DefaultCluster -t T").await;
    for set in SETS {
        let send = format!("sendMessage -t T -b {set} -i 0 -p {body}-{set}");
        tools.until(&send, |said| said.contains("SEND_OK")).await;
    }
}

async fn until_read(tools: &Tools, body: &str) {
    tools
        .until("printMsg -t T", |said| {
            SETS.iter()
                .all(|set| said.contains(&format!("{body}-{set}")))
        })
        .await;
}

#[test]
fn a_later_run_adds_hosts_and_names_and_keeps_every_secret() {
    let dir = tempfile::tempdir().unwrap();
    let out = &dir.path().join("security");
    expect(1, "neither a host name", init(out, "--hosts a,.."));
    expect(1, "--hosts", init(out, "--renew"));
    assert!(!out.exists());
    expect(0, "a: created", init(out, "--hosts a,10.0.0.2:20911,[::2]"));
    assert_eq!(
        Tools(out.join("admin.yml")).names_addr(),
        "a:9876;10.0.0.2:19876;[::2]:9876"
    );
    let secrets = [
        "admin.yml",
        "ca.key",
        "a/peer.secret",
        "a/passwords.key",
        "a/key.pem",
        "a/security.conf",
        "a/tools.yml",
    ]
    .map(|file| out.join(file));
    assert!(
        secrets
            .iter()
            .all(|file| file.metadata().unwrap().permissions().mode() & 0o777 == 0o600)
    );
    assert!(!out.join("a/ca.key").exists());
    let before = secrets.each_ref().map(|file| read(file));

    let is_valid = |host: &str, name| {
        verify_certificate(&out.join(host).join("cert.pem"), &out.join("ca.pem"), name).is_ok()
    };
    assert!(
        is_valid("a", "a")
            && is_valid("::2", "::2")
            && !is_valid("a", "10.0.0.2")
            && !is_valid("a", "mq.example")
    );
    expect(
        0,
        "a: new certificate",
        init(out, "--names mq.example:10915"),
    );
    expect(0, "a: unchanged", init(out, "--hosts d"));
    assert!(is_valid("a", "mq.example") && is_valid("d", "mq.example"));
    assert_eq!(
        read(&out.join("d/security.conf")),
        read(&out.join("a/security.conf"))
    );
    expect(0, "d: new certificate", init(out, "--renew"));
    assert_eq!(secrets.each_ref().map(|file| read(file)), before);

    std::fs::remove_file(out.join("peer.secret")).unwrap();
    expect(1, "peer.secret is missing", init(out, "--hosts e"));
}

#[test]
fn the_environment_of_the_unit_lists_the_whole_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path();
    expect(0, "created", init(out, "--hosts b,a:20911 --systemd"));
    assert_eq!(
        read(&out.join("a/cluster.env")),
        "HOSTS=b,a:20911\nOPTIONS=--security-dir /etc/raftmq\n"
    );
    expect(1, "has other hosts", init(out, "--hosts c --systemd"));
    expect(0, "c: created", init(out, "--hosts c"));
    assert!(!out.join("c/cluster.env").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_creates_the_user_of_an_application() {
    let (_machines, tools) = cluster().await;
    send_to_all(&tools, "first").await;
    tools.until_done("updateTopic -c DefaultCluster -t U").await;
    let create = "createUser -c DefaultCluster -p secret --allow";
    tools
        .done(&format!("{create} Topic:T,Group:shop-* -u shop"))
        .await;
    let send = |topic| {
        let args = format!("--login shop sendMessage -t {topic} -p hello");
        tools.execute("mqadmin", &args, "secret")
    };
    expect(0, "SEND_OK", send("T"));
    expect(1, "lacks a permission", send("U"));
    let mistyped = tools.run(&format!("{create} Tpoic:T -u other")).await;
    expect(1, "add its permissions with createAcl", mistyped);
}

#[test]
fn certificates_of_another_ca_are_verified_and_never_replaced() {
    let [theirs, ours] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let copy = |file| {
        std::fs::copy(theirs.path().join(file), ours.path().join(file)).unwrap();
    };
    expect(0, "created", init(theirs.path(), "--hosts a"));
    expect(0, "created", init(ours.path(), "--hosts a"));
    ["ca.pem", "a/ca.pem", "a/cert.pem", "a/key.pem"]
        .into_iter()
        .for_each(copy);
    expect(1, "move ca.key away", init(ours.path(), "--renew"));
    std::fs::remove_file(ours.path().join("ca.key")).unwrap();
    expect(0, "unchanged", init(ours.path(), ""));
    expect(
        1,
        "from your CA here, for b",
        init(ours.path(), "--hosts b"),
    );
}

#[test]
fn a_broker_refuses_a_directory_that_would_open_or_split_its_cluster() {
    let (machines, _) = prepare(3);
    let refusal = || machines.broker(0, &line(&machines, 0, 3, "")).refusal();
    std::fs::write(&machines.secret, "the secret that the peers use").unwrap();
    assert!(refusal().contains("If the cluster uses this file"));
    let mistyped = line(&machines, 0, 3, "initAuthenticationUser={password:hidden");
    assert!(machines.broker(0, &mistyped).refusal().contains("=***"));
    std::fs::write(host_dir(&machines).join("security.conf"), "").unwrap();
    assert!(refusal().contains("lacks authenticationEnabled"));
}

async fn every_grpc_call_is_refused(addr: &str) {
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{addr}")).unwrap();
    let tls = TlsConnector(ClientTls::new(None, None).unwrap());
    let mut client = tonic::client::Grpc::new(endpoint.connect_with_connector_lazy(tls));
    let calls = Vec::from_iter(
        include_str!("../../../proto/proto/rocketmq.proto")
            .split("  rpc ")
            .skip(1),
    );
    assert!(calls.len() >= 17);
    for (name, _) in calls.iter().filter_map(|call| call.split_once('(')) {
        let mut request = tonic::Request::new(());
        request
            .metadata_mut()
            .insert("x-mq-client-id", "stranger".parse().unwrap());
        let path = format!("/apache.rocketmq.v2.MessagingService/{name}")
            .parse()
            .unwrap();
        // The status is the first field of every response.
        let codec = tonic_prost::ProstCodec::<(), HeartbeatResponse>::default();
        client.ready().await.unwrap();
        let response = format!("{:?}", client.unary(request, path, codec).await);
        assert!(
            response.contains("username cannot be null") || response.contains("NotImplemented"),
            "{name} at {addr}: {response}"
        );
    }
}

async fn every_console_route_is_refused(port: u16) {
    let body = serde_json::json!({});
    let (_, api) = console_and_mqadmin::request(port, "GET /openapi.json", &body).await;
    let mut open = Vec::new();
    for (path, methods) in api["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            let route = format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""));
            if console_and_mqadmin::request(port, &route, &body).await.0 != 401 {
                open.push(route);
            }
        }
    }
    open.sort();
    assert_eq!(open, ["GET /me", "POST /login", "POST /logout"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_port_accepts_a_change_from_a_stranger() {
    let (mut machines, tools) = prepare(3);
    let [grpc, proxy, external, console] =
        [(); 4].map(|()| raftmq_testbed::cluster::loopback::first_port());
    for (machine, own) in [
        format!("grpcServerPort={grpc} remotingListenPort={proxy} consolePort={console}"),
        String::new(),
        String::new(),
    ]
    .iter()
    .enumerate()
    {
        let flags = format!("externalAddress=127.0.0.1:{external} {own}");
        machines.start_as(machine, &line(&machines, machine, 3, &flags));
    }
    let name_server = machines.name_server(0);
    tools
        .until(&format!("check -n {name_server}"), |said| {
            said.contains("knows 9 brokers")
        })
        .await;
    let of_sets = (0..3)
        .map(|set| machines.port(0, set))
        .flat_map(|port| [port - 2, port]);
    let mut addrs = Vec::from_iter(
        of_sets
            .chain([grpc, proxy])
            .map(raftmq_testbed::cluster::loopback::address),
    );
    addrs.extend((0..3).map(|index| machines.external_addr(0, index)));
    addrs.push(name_server.clone());

    let stranger = unsigned_client(Some(&ClientTls::new(None, None).unwrap()));
    let codes =
        Vec::from_iter((0..300_000).filter_map(|code| Some((code, request_code::name(code)?))));
    for addr in &addrs {
        for &(code, name) in codes
            .iter()
            .filter(|(_, name)| *addr != name_server || !name.starts_with("GET_"))
        {
            let unsigned = RemotingCommand::request(code);
            let forged = unsigned
                .clone()
                .with_ext("AccessKey", "raftmq-broker")
                .with_ext("Signature", "");
            for request in [unsigned, forged] {
                // A server that is starting, or was interrupted, says so before it looks at the user.
                let response = eventually(addr, async || {
                    stranger
                        .invoke(addr, request.clone(), PATIENCE)
                        .await
                        .ok()
                        .filter(|response| response.code != 14)
                })
                .await;
                assert!(
                    [NO_PERMISSION, REQUEST_CODE_NOT_SUPPORTED].contains(&response.code),
                    "{name} at {addr}: {response:?}"
                );
            }
        }
    }
    for addr in [
        format!("127.0.0.1:{grpc}"),
        machines.addr(0),
        machines.external_addr(0, 1),
    ] {
        every_grpc_call_is_refused(&addr).await;
    }
    every_console_route_is_refused(console).await;
    let request = RemotingCommand::request(request_code::GET_BROKER_CLUSTER_INFO);
    assert_eq!(
        stranger
            .invoke(&name_server, request.clone(), PATIENCE)
            .await
            .unwrap()
            .code,
        0
    );
    assert!(
        stranger
            .invoke(&machines.peer_addr(0), request.clone(), PATIENCE)
            .await
            .is_err()
    );
    for addr in addrs.iter().chain([&machines.peer_addr(0)]) {
        assert!(
            unsigned_client(None)
                .invoke(addr, request.clone(), PATIENCE)
                .await
                .is_err(),
            "{addr}"
        );
    }
    let registration = RemotingCommand::request(request_code::REGISTER_BROKER);
    assert_eq!(
        tools
            .admin()
            .call(&name_server, registration)
            .await
            .unwrap_err()
            .code(),
        Some(NO_PERMISSION)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_server_of_a_witness_follows_the_users_and_their_policies() {
    let (mut machines, tools) = prepare(3);
    let (flags, witness) = (
        format!("--witness {}", machines.addr(2)),
        machines.name_server(2),
    );
    start_all(&mut machines, 2, &flags);
    tools
        .until(&format!("check -n {witness}"), |said| {
            said.contains("knows 4 brokers")
        })
        .await;
    tools
        .until_done("updateTopic -c DefaultCluster -t T -o true")
        .await;
    expect(
        0,
        "",
        tools.execute("mqadmin", "createUser -c DefaultCluster -u ops", "first\n"),
    );
    expect(
        0,
        "",
        tools.execute(
            "mqadmin",
            "updateUser -c DefaultCluster --read-password -u ops",
            "pass word\r\n",
        ),
    );
    tools
        .done("createAcl -c DefaultCluster -s User:ops -r Topic:T -a Delete,Get -d Allow")
        .await;
    let is_audit =
        |line: &str| line.contains("audit") && line.contains("Topic:T") && line.contains("Delete");
    eventually("the audit has the policy", async || {
        [0, 1]
            .map(|n| read(&machines.store(n).with_extension("log")))
            .concat()
            .lines()
            .any(is_audit)
            .then_some(())
    })
    .await;
    let as_ops = |args: &str, password| {
        tools.execute(
            "mqadmin",
            &format!("--login ops -n {witness} {args}"),
            password,
        )
    };
    expect(
        1,
        "lacks a permission",
        as_ops("wipeWritePerm -b broker-a", "pass word"),
    );
    expect(
        1,
        "rejects the user or the password",
        as_ops("wipeWritePerm -b broker-a", "first"),
    );
    expect(
        0,
        "",
        as_ops("deleteTopic -c DefaultCluster -t T -y", "pass word"),
    );

    let change = format!("updateKvConfig -n {witness} -s S -k k -v v");
    tools.done(&change).await;
    (0..2).for_each(|machine| machines.kill(machine));
    expect(1, "tools.yml", tools.run(&change).await);
    Tools(host_dir(&machines).join("tools.yml"))
        .done(&change)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_tool_names_the_remedy_and_no_recovery() {
    let (machines, tools) = cluster().await;
    let password = Profile::read(&tools.0).unwrap().user.unwrap().1;
    tools
        .done(&format!(
            "createUser -c DefaultCluster -u shop -p {password}"
        ))
        .await;
    expect(0, "", init(&machines.dir.path().join("other"), "--hosts a"));
    let user = format!("accessKey: admin\nsecretKey: \"{password}\"\n");
    for (old, new, remedy) in [
        ("caFile", "#", "requires TLS: set RAFTMQ_CREDENTIALS"),
        ("ca.pem", "other/ca.pem", "runs, but TLS fails"),
        (&user, "", "requires a user: set RAFTMQ_CREDENTIALS"),
        (&password, "forgotten", "rejects the user or the password"),
        ("admin", "shop", "lacks a permission"),
    ] {
        let tools = tools.edited(old, new);
        let output = expect(2, remedy, tools.run("check -b broker-a").await);
        assert!(
            !["next:", "mqstore", "does not answer", "is missing"]
                .iter()
                .any(|word| output.contains(word)),
            "{output}"
        );
        for args in [
            "raftStatus",
            "updateTopic -c DefaultCluster -t T",
            "wipeWritePerm -b broker-a",
        ] {
            expect(1, remedy, tools.run(args).await);
        }
        let by_name = tools.edited("127.0.0.1", "localhost");
        expect(2, remedy, by_name.run("check").await);
        expect(1, remedy, by_name.run("wipeWritePerm -b broker-a").await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_of_a_certificate_until_it_is_renewed() {
    let (machines, tools) = cluster().await;
    expect(0, "", init(machines.dir.path(), "--renew --days 5"));
    tools
        .until("check", |said| {
            said.contains("WARN  n1 of broker-a, broker-b, broker-c: its TLS certificate expires")
        })
        .await;
    expect(0, "", init(machines.dir.path(), "--renew"));
    tools.until_healthy(9).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_of_the_certificate_of_a_name_server_without_replicas() {
    let (mut machines, tools) = prepare(3);
    expect(0, "", init(machines.dir.path(), "--renew --days 5"));
    // Under this name, it seems to run on another machine.
    let other = machines.name_server(2).replace("127.0.0.1", "localhost");
    let flags = format!(
        "--witness {}",
        machines.addr(2).replace("127.0.0.1", "localhost")
    );
    for machine in 0..3 {
        let mut line = line(&machines, machine, 2, &flags);
        for arg in &mut line {
            *arg = arg.replace(
                &machines.addr(2),
                &machines.addr(2).replace("127.0.0.1", "localhost"),
            );
        }
        machines.start_as(machine, &line);
    }
    let warning =
        format!("WARN  name server {other} of broker-a, broker-b: its TLS certificate expires");
    tools.until("check", |said| said.contains(&warning)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_start_and_a_restore_need_only_the_directory() {
    let (mut machines, tools) = cluster().await;
    send_to_all(&tools, "old").await;
    machines.kill_all();
    start_all(&mut machines, 3, "");
    tools.until_healthy(9).await;
    let backup = machines.dir.path().join("backup").display().to_string();
    expect(
        0,
        "",
        tools.execute(
            "mqstore",
            &format!("backup {} {backup}", machines.peer_addr(0)),
            "",
        ),
    );
    machines.kill_all();
    machines.delete_all_stores();
    let restore = format!(
        "restore {backup} {} --raft-self-id n0 --replace",
        machines.store(0).display()
    );
    expect(0, "", tools.execute("mqstore", &restore, ""));
    start_all(&mut machines, 3, "");
    tools.until_healthy(9).await;
    until_read(&tools, "old").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_administrator_promotes_a_standby() {
    let (mut machines, tools) = prepare(4);
    let flags = format!("--standby {}", machines.addr(3));
    start_all(&mut machines, 3, &flags);
    let second = tools.edited(&tools.names_addr(), &machines.name_server(3));
    second_site::until_copied(&tools, &SETS).await;
    send_to_all(&tools, "old").await;
    second_site::until_copied(&tools, &SETS).await;
    (0..3).for_each(|machine| machines.kill(machine));
    // This broker has a generated certificate, so the tool cannot find out whether it serves.
    let flags = format!("{flags} tls.server.certPath= tls.server.keyPath=");
    machines.start_as(0, &line(&machines, 0, 3, &flags));
    second
        .until("promoteStandby", |said| said.contains("may still serve"))
        .await;
    machines.kill(0);
    second
        .until("promoteStandby -y", |said| {
            said.contains(" --join --security-dir ")
        })
        .await;
    second.until_done("addWritePerm -b broker-a").await;
    send_to_all(&second, "new").await;
    until_read(&second, "old").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_rolling_restarts_close_an_open_cluster() {
    let (mut machines, tools) = prepare(3);
    let plain = tools.edited("caFile", "unused");
    machines.start_all();
    plain.until_healthy(9).await;
    send_to_all(&plain, "old").await;
    plain
        .until("check", |said| said.contains("OK    everybody may change"))
        .await;
    for (flags, tools) in [("--permissive", &plain), ("", &tools)] {
        for machine in 0..3 {
            machines.stop(machine);
            machines.start_as(machine, &line(&machines, machine, 3, flags));
            until_logged(&machines, machine, "All 3 sets").await;
            tools
                .until("check", |said| said.matches("knows 9 brokers").count() == 3)
                .await;
            send_to_all(tools, "new").await;
        }
    }
    tools.until_healthy(9).await;
    assert!(!tools.run("check").await.1.contains("everybody may change"));
    until_read(&tools, "old").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_name_server_on_this_machine_is_used() {
    let mut machines = LoopbackMachines::new(3, &[]);
    let config = raftmq_namesrv::NamesrvConfig {
        bind_address: [127, 0, 0, 1].into(),
        listen_port: machines.ports[0] - raftmq_testbed::cluster::loopback::NAME_SERVER_BELOW,
        kv_config_path: machines.dir.path().join("kv.json"),
        ..Default::default()
    };
    let _separate = raftmq_namesrv::NameServer::start(config).await.unwrap();
    let all = [0, 1, 2]
        .map(|machine| machines.name_server(machine))
        .join(";");
    for machine in 0..3 {
        machines.start_as(
            machine,
            &[
                machines.cluster_line(machine, 3),
                vec!["-n".to_owned(), all.clone()],
            ]
            .concat(),
        );
    }
    second_site::At(all)
        .until("check", |said| said.matches("knows 9 brokers").count() == 3)
        .await;
}
