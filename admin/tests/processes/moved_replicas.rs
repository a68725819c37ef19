//! Replicas that return on their stores with new addresses, and copies of their disks. A host is the last part of 127.0.0.x.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use raftmq_testbed::cluster::loopback::{NAME_SERVER_BELOW, TestProcess, first_port};

use super::*;

#[path = "copied_disks.rs"]
mod copied_disks;

const SET: &str = "broker-a";
const MASTER: &str = "brokerName=broker-a brokerRole=SYNC_MASTER brokerId=0";
const SLAVE: &str = "brokerName=broker-a brokerRole=SLAVE brokerId=1";
const CONFIRM: &str = "mqadmin confirmMove -b broker-a";

/// Brokers that all have the same ports. Their stores have names.
struct Hosts {
    running: BTreeMap<String, TestProcess>,
    /// It has the directory, the ports, the secret and a name server.
    base: LoopbackMachines,
    /// The name server for brokers without `--cluster`, and for `mqadmin`.
    name_server: String,
    /// Further arguments of every broker.
    common: String,
}

impl Administered for Hosts {
    fn names_addr(&self) -> String {
        self.name_server.clone()
    }

    async fn run(&self, args: &str) -> (i32, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqadmin"));
        command.args(args.split_whitespace()).env_clear();
        command.env("NAMESRV_ADDR", self.names_addr());
        if self.path("admin.yml").exists() {
            command.env("RAFTMQ_CREDENTIALS", self.path("admin.yml"));
        }
        let done = command.stdin(Stdio::null()).output().unwrap();
        let said = String::from_utf8([done.stdout, done.stderr].concat());
        (done.status.code().unwrap(), said.unwrap())
    }
}

impl Hosts {
    fn new() -> Self {
        let base = LoopbackMachines::with_name_server(1, &[]);
        Self {
            running: BTreeMap::new(),
            name_server: base.name_server(0),
            base,
            common: "drainTimeout=0 electionTimeoutMinMs=1000 electionTimeoutMaxMs=2000".to_owned(),
        }
    }

    fn with_bucket() -> Self {
        let mut hosts = Self::new();
        std::fs::create_dir(hosts.path("bucket")).unwrap();
        let url = format!("file://{}", hosts.path("bucket").display());
        hosts.common += &format!(" tieredStoreUrl={url} tieredStoreUploadInterval=100");
        hosts
    }

    fn path(&self, name: &str) -> PathBuf {
        self.base.dir.path().join(name)
    }

    fn addr(&self, host: u8) -> String {
        format!("127.0.0.{host}:{}", self.base.ports[0])
    }

    fn secret(&self) -> String {
        format!("peerSecretFile={}", self.base.secret.display())
    }

    fn start_with(&mut self, store: &str, line: &str) {
        self.running.remove(store);
        let line = format!("{line} {}", self.common);
        let process =
            TestProcess::broker(&self.path(store), &Vec::from_iter(line.split_whitespace()));
        self.running.insert(store.to_owned(), process);
    }

    fn start(&mut self, store: &str, host: u8, line: &str) {
        let (port, names) = (self.base.ports[0], &self.name_server);
        let place =
            format!("brokerIP1=127.0.0.{host} bindAddress=127.0.0.{host} listenPort={port}");
        self.start_with(store, &format!("{line} {place} namesrvAddr={names}"));
    }

    /// Starts the stores `{prefix}0` to `{prefix}2` as voters that have no list of peers.
    fn start_voters(&mut self, prefix: &str, hosts: [u8; 3]) {
        for (n, host) in hosts.into_iter().enumerate() {
            self.start_voter(prefix, n, host, "");
        }
    }

    fn start_voter(&mut self, prefix: &str, n: usize, host: u8, flag: &str) {
        let secret = self.secret();
        let line = format!("{flag} brokerName={SET} raftSelfId=n{n} raftReplicas=3 {secret}");
        self.start(&format!("{prefix}{n}"), host, &line);
    }

    /// Creates such a set on the hosts 11 to 13, with the message `first`.
    async fn create_voters(&mut self) {
        self.start_voter("n", 0, 11, "--bootstrap");
        self.start_voter("n", 1, 12, "");
        self.start_voter("n", 2, 13, "");
        let has_three = |said: &str| parse(said).voters.len() == 3;
        self.until("raftStatus --json -b broker-a", has_three).await;
        self.until_at(SET, &[11, 12, 13]).await;
        self.send("first").await;
    }

    /// Starts the stores `n0` and so on with a `--cluster` line of the first `listed` hosts. `flag` names the last host.
    fn start_cluster(&mut self, hosts: &[u8], listed: usize, flag: &str) {
        let addrs = Vec::from_iter(hosts.iter().map(|host| self.addr(*host)));
        let mut line = format!("--cluster {}", addrs[..listed].join(","));
        if listed < hosts.len() {
            line += &format!(" {flag} {}", addrs[listed]);
        }
        for (n, host) in hosts.iter().enumerate() {
            let dir = self.path(&format!("127.0.0.{host}"));
            let security = match dir.exists() {
                true => format!("--security-dir={}", dir.display()),
                false => format!("--secret {}", self.base.secret.display()),
            };
            let place = format!("brokerIP1=127.0.0.{host} bindAddress=127.0.0.{host}");
            let line = format!("{line} --self {} {security} {place}", addrs[n]);
            self.start_with(&format!("n{n}"), &line);
        }
        let port = self.base.ports[0] - NAME_SERVER_BELOW;
        self.name_server = format!("127.0.0.{}:{port}", hosts[0]);
    }

    fn kill_all(&mut self) {
        self.running.clear();
    }

    fn copy(&self, from: &str, to: &str) {
        let mut copy = Command::new("cp");
        copy.arg("-a").arg(self.path(from)).arg(self.path(to));
        assert!(copy.status().unwrap().success());
    }

    /// Makes a stopped store look as after a power failure.
    fn cut_power(&self, store: &str) {
        std::fs::write(self.path(store).join("quarantine"), "").unwrap();
    }

    /// Waits until a set has a leader, and its members are at these hosts and have its log.
    async fn until_at(&self, set: &str, hosts: &[u8]) {
        let wanted = BTreeSet::from_iter(hosts.iter().map(|host| format!("127.0.0.{host}")));
        let host = |addr: &str| addr.split(':').next().unwrap().to_owned();
        let is_there = |said: &str| {
            let status = parse(said);
            let leader = raftmq_client::admin::members::leader(&status);
            let last = leader.map_or(i64::MAX, |leader| leader.last_index);
            let replicas = || status.replicas.iter();
            BTreeSet::from_iter(replicas().map(|one| host(&one.peer_addr))) == wanted
                && replicas().all(|one| host(&one.client_addr) == host(&one.peer_addr))
                && replicas().all(|one| one.applied_index >= last)
        };
        self.until(&format!("raftStatus --json -b {set}"), is_there)
            .await;
    }

    async fn send(&self, body: &str) {
        let is_created = |said: &str| said.contains("success");
        let create = "updateTopic -b broker-a -t T -r 1 -w 1";
        self.until(create, is_created).await;
        let send = format!("sendMessage -t T -b {SET} -i 0 -p {body}");
        self.until(&send, |said| said.contains("SEND_OK")).await;
    }

    async fn until_read(&self, bodies: &[&str]) {
        let has_all = |said: &str| bodies.iter().all(|body| said.contains(body));
        self.until("printMsg -t T", has_all).await;
    }

    /// The objects of broker-a.
    fn objects(&self) -> BTreeSet<PathBuf> {
        files(&self.path("bucket").join(SET))
    }

    async fn until_backed_up(&self, body: &str) {
        let has_body = |path: &PathBuf| {
            let bytes = std::fs::read(path).unwrap_or_default();
            bytes
                .windows(body.len())
                .any(|part| part == body.as_bytes())
        };
        let is_there = async || self.objects().iter().any(has_body).then_some(());
        eventually(&format!("{body} is in the bucket"), is_there).await;
    }

    /// Checks that a message changes nothing in the bucket, which has had the objects `before` since the move.
    async fn assert_paused(&self, before: &BTreeSet<PathBuf>) {
        self.send("paused").await;
        self.until("check", |said| said.contains(CONFIRM)).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        let (code, said) = self.run("check").await;
        assert!(code != 0 && said.contains(CONFIRM), "{said}");
        assert_eq!(self.objects(), *before);
    }

    async fn confirm(&self) {
        self.confirm_with("confirmMove -c DefaultCluster -y").await;
    }

    async fn confirm_with(&self, command: &str) {
        let confirm = async || (self.run(command).await.0 == 0).then_some(());
        eventually("the move is confirmed", confirm).await;
        self.until_backed_up("paused").await;
    }

    /// Waits until a broker has ended because its store is a copy.
    async fn until_stopped_as_copy(&mut self, store: &str) {
        let marker = self.path(store).join("is-copy");
        eventually("the copy stops", async || marker.exists().then_some(())).await;
        let said = self.running.remove(store).unwrap().refusal();
        assert!(said.contains("is a copy"), "{said}");
    }

    /// The master of broker-a in the routes.
    async fn master(&self) -> Option<String> {
        let mut sets = self.admin().cluster_info().await.ok()?.broker_addr_table;
        sets.remove(SET)?.broker_addrs.remove(&0)
    }
}

fn parse(said: &str) -> RaftStatus {
    json::from_slice(said.as_bytes()).unwrap_or_default()
}

fn files(dir: &Path) -> BTreeSet<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let below = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => BTreeSet::from([path]),
    };
    entries.flat_map(|entry| below(entry.path())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_and_its_slave_find_each_other() {
    let mut hosts = Hosts::with_bucket();
    let start = async |hosts: &mut Hosts, master, slave| {
        hosts.start("master", master, MASTER);
        hosts.start("slave", slave, SLAVE);
        hosts.until_at(SET, &[master, slave]).await;
    };
    start(&mut hosts, 11, 12).await;
    hosts.send("first").await;
    hosts.until_backed_up("first").await;

    hosts.kill_all();
    let before = hosts.objects();
    start(&mut hosts, 21, 22).await;
    hosts.assert_paused(&before).await;

    // The pause outlasts a restart, here with swapped addresses.
    hosts.kill_all();
    start(&mut hosts, 22, 21).await;
    hosts.assert_paused(&before).await;
    hosts.confirm().await;

    // The slave has stayed, and the master has its own directory.
    hosts.start("master", 23, MASTER);
    hosts.until_at(SET, &[23, 21]).await;
    hosts.send("alone").await;
    hosts.until_backed_up("alone").await;

    // This master does not register before it has read the log of its slave.
    hosts.kill_all();
    hosts.cut_power("master");
    start(&mut hosts, 31, 32).await;
    hosts.send("last").await;
    hosts
        .until_read(&["first", "paused", "alone", "last"])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn voters_find_each_other_through_the_name_server() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_voters().await;
    hosts.until_backed_up("first").await;

    // One new address needs no confirmation, also when all have restarted.
    hosts.kill_all();
    hosts.start_voters("n", [14, 12, 13]);
    hosts.until_at(SET, &[14, 12, 13]).await;
    hosts.send("minority").await;
    hosts.until_backed_up("minority").await;

    // All move; they swap; two of them move; all move after a power failure.
    let moves = [[21, 22, 23], [22, 23, 21], [31, 32, 21], [41, 42, 43]];
    for (nth, to) in moves.into_iter().enumerate() {
        hosts.kill_all();
        if nth == 3 {
            (0..3).for_each(|n| hosts.cut_power(&format!("n{n}")));
        }
        let before = hosts.objects();
        hosts.start_voters("n", to);
        hosts.until_at(SET, &to).await;
        hosts.assert_paused(&before).await;
        hosts.confirm().await;
        let body = format!("move-{nth}");
        hosts.send(&body).await;
        hosts.until_backed_up(&body).await;
    }
    hosts.until_read(&["first", "move-0", "move-3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stays_finds_the_majority_that_has_moved() {
    let mut hosts = Hosts::new();
    hosts.create_voters().await;
    let leader = hosts.status(SET).await.leader_name;
    let mut now = [11, 12, 13];
    hosts.running.retain(|store, _| *store == leader);
    for n in (0..3).filter(|n| format!("n{n}") != leader) {
        now[n] += 10;
        hosts.start_voter("n", n, now[n], "");
    }
    hosts.until_at(SET, &now).await;
    hosts.send("last").await;
    hosts.until_read(&["first", "last"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secured_cluster_moves_with_a_set_that_its_line_does_not_name() {
    let mut hosts = Hosts::with_bucket();
    let all = [11, 12, 13, 21, 22, 23].map(|host| hosts.addr(host));
    let out = hosts.base.dir.path().display();
    let init = format!("initSecurity --out {out} --hosts {}", all.join(","));
    hosts.done(&init).await;
    hosts.start_cluster(&[11, 12, 13], 3, "");
    let sets = ["broker-a", "broker-b", "broker-c", "added"];
    for set in &sets[..3] {
        hosts.until_at(set, &[11, 12, 13]).await;
    }
    hosts.send("first").await;
    let add = format!("addSet added --on {}", all[..3].join(","));
    hosts.done(&add).await;
    hosts.until_at("added", &[11, 12, 13]).await;
    hosts.until_backed_up("first").await;

    hosts.kill_all();
    let before = hosts.objects();
    hosts.start_cluster(&[21, 22, 23], 3, "");
    for set in sets {
        hosts.until_at(set, &[21, 22, 23]).await;
    }
    hosts.assert_paused(&before).await;
    hosts.confirm().await;
    let is_over = |said: &str| said.contains("the backup in") && !said.contains("confirmMove");
    hosts.until("check", is_over).await;
    hosts.until_read(&["first", "paused"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_replicas_move_with_their_witness() {
    let mut hosts = Hosts::with_bucket();
    let mut before = None;
    for to in [[11, 12, 13], [21, 22, 23], [23, 21, 22]] {
        hosts.start_cluster(&to, 2, "--witness");
        hosts.until_at(SET, &to[..2]).await;
        let has_witness = |said: &str| {
            parse(said).witness.is_some_and(|witness| {
                witness.addr.starts_with(&format!("127.0.0.{}:", to[2]))
                    && witness.sync_state_set.len() == 2
            })
        };
        let status = "raftStatus --json -b broker-a";
        hosts.until(status, has_witness).await;
        match &before {
            Some(before) => hosts.assert_paused(before).await,
            None => {
                hosts.send("first").await;
                hosts.until_backed_up("first").await;
            }
        }
        hosts.until_read(&["first"]).await;
        hosts.kill_all();
        before = Some(hosts.objects());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_moves_with_its_standby() {
    let mut hosts = Hosts::new();
    for to in [[11, 12, 13, 14], [21, 22, 23, 24], [24, 21, 22, 23]] {
        hosts.kill_all();
        hosts.start_cluster(&to, 3, "--standby");
        for set in ["broker-a", "broker-b", "broker-c"] {
            hosts.until_at(set, &to).await;
        }
        hosts.send(&format!("at-{}", to[0])).await;
    }
    hosts.until_read(&["at-11", "at-21", "at-24"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_broker_keeps_its_bucket_and_its_copy_does_not() {
    let mut hosts = Hosts::with_bucket();
    for host in [11, 12, 13] {
        hosts.start("single", host, "--bootstrap brokerName=broker-a");
        let body = format!("at-{host}");
        hosts.send(&body).await;
        hosts.until_backed_up(&body).await;
    }
    hosts.kill_all();
    hosts.copy("single", "copy");
    let before = hosts.objects();
    for host in [21, 22] {
        hosts.start("copy", host, "brokerName=broker-a");
        hosts.assert_paused(&before).await;
    }
    hosts.confirm().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_pauses_although_its_broker_ip2_is_still_the_old_address() {
    let mut hosts = Hosts::with_bucket();
    let line = "brokerName=broker-a brokerIP2=127.0.0.11";
    hosts.start("single", 11, &format!("--bootstrap {line}"));
    hosts.send("first").await;
    hosts.until_backed_up("first").await;
    hosts.kill_all();
    hosts.copy("single", "copy");
    let before = hosts.objects();
    hosts.start("copy", 21, line);
    hosts.assert_paused(&before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_on_the_same_hosts_with_other_ports_pause() {
    let mut hosts = Hosts::with_bucket();
    hosts.start_cluster(&[11, 12, 13], 3, "");
    for set in ["broker-a", "broker-b", "broker-c"] {
        hosts.until_at(set, &[11, 12, 13]).await;
    }
    hosts.send("first").await;
    hosts.until_backed_up("first").await;
    hosts.kill_all();
    for n in 0..3 {
        let (store, original) = (format!("n{n}"), format!("original{n}"));
        std::fs::rename(hosts.path(&store), hosts.path(&original)).unwrap();
        hosts.copy(&original, &store);
    }
    let before = hosts.objects();
    hosts.base.ports[0] = first_port();
    hosts.start_cluster(&[11, 12, 13], 3, "");
    hosts.assert_paused(&before).await;
    hosts.confirm().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_set_at_an_old_address_is_no_original() {
    let mut hosts = Hosts::new();
    let line = format!("brokerName={SET} {}", hosts.secret());
    // The set that was created first gets the name.
    for (store, host) in [("other", 31), ("single", 11)] {
        hosts.start(store, host, &format!("--bootstrap {line}"));
        hosts.send(store).await;
        hosts.kill_all();
        let has_left = async || hosts.master().await.is_none().then_some(());
        eventually("the set has left the routes", has_left).await;
    }
    hosts.copy("single", "moved");
    hosts.start("other", 11, &line);
    hosts.until_read(&["other"]).await;
    hosts.start("moved", 21, &line);
    let status = format!("brokerStatus -b {}", hosts.addr(21));
    let has_moved = |said: &str| said.contains("unconfirmedMove");
    hosts.until(&status, has_moved).await;
    // A copy gives way to its original after 15 s.
    tokio::time::sleep(Duration::from_secs(25)).await;
    assert!(!hosts.path("moved/is-copy").exists());
    assert_eq!(hosts.master().await, Some(hosts.addr(11)));
    let confirmed = hosts.admin().confirm_move(&hosts.addr(21)).await;
    assert!(confirmed.unwrap());

    hosts.running.remove("other");
    hosts.until_read(&["single"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_bucket_an_unconfirmed_move_is_advice() {
    let mut hosts = Hosts::new();
    hosts.create_voters().await;
    hosts.kill_all();
    hosts.start_voters("n", [21, 22, 23]);
    hosts.until_at(SET, &[21, 22, 23]).await;
    let advises = async || {
        let (code, said) = hosts.run("check").await;
        (code == 0 && said.contains(CONFIRM)).then_some(())
    };
    eventually("check names the move, and exits with 0", advises).await;
    hosts
        .until("confirmMove -b broker-a -y", |said| {
            said.contains("is confirmed")
        })
        .await;
    hosts.until("check", |said| !said.contains(CONFIRM)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_is_low_on_space_keeps_what_a_paused_set_has_not_uploaded() {
    let mut hosts = Hosts::with_bucket();
    hosts.start("single", 11, "--bootstrap brokerName=broker-a");
    hosts.send("first").await;
    hosts.until_backed_up("first").await;
    hosts.kill_all();
    hosts.copy("single", "copy");
    let short = "brokerName=broker-a cleanFileForciblyEnable=true diskSpaceCleanForciblyRatio=1 cleanResourceInterval=100";
    hosts.start("copy", 21, short);
    hosts.send("paused").await;
    let client = raftmq_remoting::client::RemotingClient::new(Default::default(), None);
    for _ in 0..12 {
        let send = second_site::send_request("T", "x".repeat(300_000));
        let sent = client.invoke(&hosts.addr(21), send, PATIENCE).await;
        assert_eq!(sent.unwrap().code, 0);
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    let oldest = hosts.path("copy/commitlog/segments").join("0".repeat(20));
    assert!(oldest.exists(), "the log is trimmed");
    hosts.confirm().await;
    let is_trimmed = async || (!oldest.exists()).then_some(());
    eventually("the disk is low on space", is_trimmed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_beside_their_running_originals_do_not_start() {
    let mut hosts = Hosts::new();
    hosts.create_voters().await;
    hosts.kill_all();
    (0..3).for_each(|n| hosts.copy(&format!("n{n}"), &format!("copy{n}")));
    hosts.start_voters("n", [11, 12, 13]);
    hosts.send("second").await;
    hosts.until_at(SET, &[11, 12, 13]).await;

    hosts.start_voters("copy", [21, 22, 23]);
    for n in 0..3 {
        hosts.until_stopped_as_copy(&format!("copy{n}")).await;
    }
    // Nor while its original is being restarted.
    hosts.running.remove("n0");
    hosts.start_voter("copy", 0, 21, "");
    hosts.until_stopped_as_copy("copy0").await;
    hosts.send("third").await;
    hosts.until_read(&["first", "second", "third"]).await;

    std::fs::remove_file(hosts.path("copy0/is-copy")).unwrap();
    hosts.start_voter("copy", 0, 21, "");
    hosts.until_at(SET, &[21, 12, 13]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_cannot_reach_its_original_does_not_get_the_route() {
    let mut hosts = Hosts::with_bucket();
    let original = format!("--bootstrap brokerName=broker-a {}", hosts.secret());
    hosts.start("single", 11, &original);
    hosts.send("first").await;
    hosts.until_backed_up("first").await;
    hosts.kill_all();
    hosts.copy("single", "copy");
    hosts.start("single", 11, &original);
    hosts.send("second").await;

    // With another secret the handshake fails, as it does behind a firewall.
    std::fs::write(hosts.path("other"), "the secret of a rehearsal").unwrap();
    let secret = hosts.path("other").display().to_string();
    hosts.start(
        "copy",
        21,
        &format!("brokerName={SET} peerSecretFile={secret}"),
    );
    let has_stopped = async || {
        assert_eq!(hosts.master().await, Some(hosts.addr(11)));
        hosts.path("copy/is-copy").exists().then_some(())
    };
    eventually("the copy stops", has_stopped).await;
    hosts.until_stopped_as_copy("copy").await;
    hosts.until_read(&["first", "second"]).await;
}

/// Copies take over while the original is down. With `shares_name_server` they have its name server.
async fn originals_return(shares_name_server: bool) {
    let mut hosts = Hosts::with_bucket();
    let other = LoopbackMachines::with_name_server(0, &[]);
    hosts.create_voters().await;
    hosts.until_backed_up("first").await;
    hosts.kill_all();
    (0..3).for_each(|n| hosts.copy(&format!("n{n}"), &format!("copy{n}")));
    let (before, name_server) = (hosts.objects(), hosts.name_server.clone());
    if !shares_name_server {
        hosts.name_server = other.name_server(0);
    }
    hosts.start_voters("copy", [21, 22, 23]);
    hosts.until_at(SET, &[21, 22, 23]).await;
    hosts.assert_paused(&before).await;

    // One old replica is no rival, but may become one.
    let of_copies = std::mem::replace(&mut hosts.name_server, name_server.clone());
    hosts.start_voter("n", 0, 11, "");
    hosts.name_server = of_copies;
    let has_started = |said: &str| said.contains(SET) && parse(said).replicas.len() == 3;
    let status = format!("raftStatus --json -a {}", hosts.addr(11));
    hosts.until(&status, has_started).await;
    let said = hosts.refused("confirmMove -b broker-a -y").await;
    assert!(said.contains("still runs at its old address"), "{said}");
    hosts.send("still").await;

    hosts.name_server = name_server;
    hosts.start_voter("n", 1, 12, "");
    hosts.start_voter("n", 2, 13, "");
    let have_stopped = async || {
        let marked = (0..3).filter(|n| hosts.path(&format!("copy{n}/is-copy")).exists());
        (marked.count() >= 2).then_some(())
    };
    eventually("the copies lose their majority", have_stopped).await;
    hosts.until_at(SET, &[11, 12, 13]).await;
    hosts.send("second").await;
    hosts.until_backed_up("second").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn originals_that_return_get_their_routes_back() {
    originals_return(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_with_other_name_servers_stop_when_their_originals_return() {
    originals_return(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_that_have_won_an_original_over_stop_when_the_others_return() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_voters().await;
    hosts.until_backed_up("first").await;
    hosts.kill_all();
    let before = hosts.objects();
    for n in 0..2 {
        hosts.copy(&format!("n{n}"), &format!("copy{n}"));
        hosts.start_voter("copy", n, 21 + n as u8, "");
    }
    hosts.start_voter("n", 2, 13, "");
    hosts.until_at(SET, &[21, 22, 13]).await;
    hosts.assert_paused(&before).await;

    hosts.start_voter("n", 0, 11, "");
    hosts.start_voter("n", 1, 12, "");
    let has_stopped = async || {
        let is_marked = |store: &&str| hosts.path(store).join("is-copy").exists();
        ["copy0", "copy1"].into_iter().find(is_marked)
    };
    eventually("a copy stops", has_stopped).await;
    let originals = [11, 12].map(|host| hosts.addr(host));
    let has_route = async || hosts.master().await.filter(|at| originals.contains(at));
    eventually("an original has the route", has_route).await;
    hosts.send("second").await;
    hosts.until_backed_up("second").await;
}
