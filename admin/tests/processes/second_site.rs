//! Three machines, a standby, and `promoteStandby`.

use raftmq_client::admin::{BrokerSet, removal};
use raftmq_remoting::body::RemovedSet;
use raftmq_remoting::{ClientOptions, RemotingClient, RemotingCommand, request_code};
use raftmq_testbed::load::grpc::GrpcClient;

use super::*;

pub(super) const STANDBY: usize = 3;

/// `mqadmin` with the name server of one machine.
pub(super) struct At(pub(super) String);

impl Administered for At {
    fn names_addr(&self) -> String {
        self.0.clone()
    }
}

fn line(machines: &LoopbackMachines, machine: usize, flags: &[&str]) -> Vec<String> {
    let mut line = machines.cluster_line(machine, STANDBY);
    line.extend(["--standby".to_owned(), machines.addr(STANDBY)]);
    line.extend(flags.iter().map(|flag| (*flag).to_owned()));
    line
}

pub(super) fn start(machines: &mut LoopbackMachines, machine: usize, flags: &[&str]) {
    machines.start_as(machine, &line(machines, machine, flags));
}

/// Waits until `n0` to `n2` are the voters of these sets, and the standby has their whole logs.
pub(super) async fn until_copied(admin: &impl Administered, sets: &[&str]) {
    // A broker reuses its status for this long, so an earlier one may lack the caller's last change.
    tokio::time::sleep(Duration::from_millis(500)).await;
    for set in sets {
        eventually("the standby has the log", async || {
            let (_, said) = admin.run(&format!("raftStatus --json -b {set}")).await;
            let status: RaftStatus = json::from_slice(said.as_bytes()).ok()?;
            let voters = status.replicas.iter().filter(|one| one.voter);
            let mut names = Vec::from_iter(voters.map(|one| one.name.as_str()));
            names.sort_unstable();
            let leader = raftmq_client::admin::members::leader(&status)?;
            let standby = status.replicas.iter().find(|one| one.standby)?;
            (names == ["n0", "n1", "n2"] && standby.applied_index >= leader.last_index)
                .then_some(())
        })
        .await;
    }
}

pub(super) fn send_request(topic: &str, body: String) -> RemotingCommand {
    let mut send = RemotingCommand::request(request_code::SEND_MESSAGE_V2).with_body(body);
    let values = ["G", topic, "TBW102", "4", "0", "0", "1", "0"];
    for (field, value) in "abcdefgh".chars().zip(values) {
        send = send.with_ext(&field.to_string(), value);
    }
    send
}

/// Kills the first site, and promotes the standby.
async fn promote(machines: &mut LoopbackMachines) -> At {
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    let second = At(machines.name_server(STANDBY));
    let is_done = |said: &str| said.contains(" --join ");
    second
        .until("promoteStandby -y --accept-data-loss", is_done)
        .await;
    second
}

pub(super) async fn send(admin: &At, set: &str, body: &str) {
    let send = format!("sendMessage -t T -b {set} -i 0 -p {body}-{set}");
    admin.until(&send, |said| said.contains("SEND_OK")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_machines_with_their_old_line_create_no_set_while_the_standby_is_away() {
    let mut machines = LoopbackMachines::new(4, &["drainTimeout=0"]);
    let (first, second) = (
        At(machines.name_server(0)),
        At(machines.name_server(STANDBY)),
    );
    (0..=STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    let sets = ["broker-a", "broker-b", "broker-c"];
    until_copied(&first, &sets).await;
    let old_id = first.status("broker-a").await.cluster_id;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    for machine in 0..STANDBY {
        machines.delete_store(machine);
        machines.start_as(machine, &machines.cluster_line(machine, STANDBY));
        let has_standby =
            |said: &str| (0..3).all(|n| said.contains(&format!(":{}", machines.port(STANDBY, n))));
        At(machines.name_server(machine))
            .until("clusterList", has_standby)
            .await;
    }
    for set in sets {
        let marker = machines.store(0).join(format!("sets/{set}/join-only"));
        eventually("n0 remembers the set", async || {
            marker.exists().then_some(())
        })
        .await;
    }
    second
        .until("promoteStandby -y", |said| said.contains(" --join "))
        .await;
    let new_id = second.status("broker-a").await.cluster_id;
    until_copied(&first, &sets).await;
    assert_ne!(new_id, old_id);
    assert_eq!(first.status("broker-a").await.cluster_id, new_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_beside_a_standby_does_not_keep_a_new_set_from_being_created() {
    let mut machines = LoopbackMachines::new(4, &["drainTimeout=0"]);
    let first = At(machines.name_server(0));
    (0..=STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    until_copied(&first, &["broker-a", "broker-b", "broker-c"]).await;

    // `addSet` is interrupted after its first request.
    let peers = (0..STANDBY).map(|n| format!("n{n}-{}", machines.peer_addr(n)));
    let peers = Vec::from_iter(peers).join(";");
    let settings = format!("brokerName=added\nraftSelfId=n0\nraftPeers={peers}\n");
    let admin = first.admin();
    admin
        .add_broker_at(&machines.addr(0), settings)
        .await
        .unwrap();
    start(&mut machines, 0, &["--join"]);
    let add = format!(
        "addSet added --on {}",
        machines.addrs()[..STANDBY].join(",")
    );
    first
        .until(&add, |said| said.contains(" leads added"))
        .await;
    until_copied(&first, &["added"]).await;

    // An empty directory only joins a set that the standby has. A new name in the settings is created.
    machines.kill(0);
    std::fs::remove_dir_all(machines.store(0).join("sets/added")).unwrap();
    let names = "brokerNames=broker-a;broker-b;broker-c;listed";
    (0..STANDBY).for_each(|machine| start(&mut machines, machine, &[names]));
    until_copied(&first, &["listed", "added"]).await;
    let marker = machines.store(0).join("sets/added/join-only");
    assert!(marker.exists());

    // With `--join` that holds while the standby is down, too.
    machines.kill_all();
    std::fs::remove_dir_all(machines.store(0).join("sets")).unwrap();
    std::fs::create_dir_all(machines.store(0).join("sets/added")).unwrap();
    start(&mut machines, 0, &["--join"]);
    eventually("the set is marked", async || marker.exists().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_machine_creates_the_sets_of_which_the_standby_has_no_copy() {
    let mut machines = LoopbackMachines::new(5, &["drainTimeout=0"]);
    let first = At(machines.name_server(0));
    let (late, standby) = (3, 4);
    let start = |machines: &mut LoopbackMachines, machine| {
        let mut line = machines.cluster_line(machine, standby);
        line.extend(["--standby".to_owned(), machines.addr(standby)]);
        machines.start_as(machine, &line);
    };
    for machine in [standby, 0, 1, 2] {
        start(&mut machines, machine);
    }
    until_copied(&first, &["broker-a"]).await;
    start(&mut machines, late);
    for set in ["broker-b", "broker-c", "broker-d"] {
        let create = format!("updateTopic -b {set} -t T");
        first.until(&create, |said| said.contains("success")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_is_stopped_at_the_standby_is_only_joined() {
    let mut machines = LoopbackMachines::new(4, &["drainTimeout=0"]);
    (0..=STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    until_copied(&At(machines.name_server(0)), &["broker-a", "broker-c"]).await;
    machines.kill_all();
    let lock = std::fs::File::open(machines.store(STANDBY).join("sets/broker-c/lock")).unwrap();
    lock.lock().unwrap();
    start(&mut machines, STANDBY, &[]);
    let admin = At(machines.name_server(STANDBY)).admin();
    eventually("the standby runs another set", async || {
        admin.raft_status(&machines.addr(STANDBY)).await.ok()
    })
    .await;

    let dir = machines.store(0).join("sets/broker-c");
    std::fs::remove_dir_all(&dir).unwrap();
    start(&mut machines, 0, &[]);
    eventually("the set is marked", async || {
        dir.join("join-only").exists().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shorter_bucket_retention_of_a_standby_is_reported_and_does_not_apply() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("tieredStoreUrl=file://{}", bucket.path().display());
    let settings = [
        "drainTimeout=0",
        "tieredStoreUploadInterval=100",
        url.as_str(),
    ];
    let mut machines = LoopbackMachines::new(4, &settings);
    for machine in 0..STANDBY {
        start(&mut machines, machine, &["tieredStoreFileReservedTime=720"]);
    }
    // This time does change at the promotion, so the standby logs all times then.
    start(
        &mut machines,
        STANDBY,
        &["tieredStoreBackupReservedTime=12"],
    );
    let differs =
        |said: &str| said.contains("differ in tieredStoreFileReservedTime (72 on standby");
    At(machines.name_server(0)).until("check", differs).await;
    let warns = |said: &str| said.contains("-b broker-a -k tieredStoreFileReservedTime -v 720\n");
    At(machines.name_server(STANDBY))
        .until("promoteStandby", warns)
        .await;

    let sets = ["broker-a", "broker-b", "broker-c"];
    until_copied(&At(machines.name_server(0)), &sets).await;
    let second = promote(&mut machines).await;
    let log = machines.store(STANDBY).with_extension("log");
    let has_agreed = |hours: u64| {
        let wanted = format!("default_ms: {},", hours * 3_600_000);
        std::fs::read_to_string(&log)
            .ok()?
            .contains(&wanted)
            .then_some(())
    };
    eventually("the set's time stays", async || has_agreed(720)).await;
    second
        .done("updateBrokerConfig -b broker-a -k tieredStoreFileReservedTime -v 100")
        .await;
    eventually("the operator shortens it", async || has_agreed(100)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_standby_keeps_the_retention_of_its_set_until_it_is_changed_at_run_time() {
    let mut machines = LoopbackMachines::new(4, &["drainTimeout=0", "cleanResourceInterval=1000"]);
    (0..STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    start(&mut machines, STANDBY, &["fileReservedTime=0"]);
    let first = At(machines.name_server(0));
    until_copied(&first, &["broker-a", "broker-b", "broker-c"]).await;
    let warns = |said: &str| said.contains("-b broker-a -k fileReservedTime -v 72\n");
    At(machines.name_server(STANDBY))
        .until("promoteStandby", warns)
        .await;
    first.done("updateTopic -c DefaultCluster -t T").await;
    send(&first, "broker-a", "old").await;
    let client = RemotingClient::new(ClientOptions::default(), None);
    for _ in 0..32 {
        eventually("a segment fills", async || {
            let send = send_request("Filler", "x".repeat(128 << 10));
            let response = client.invoke(&machines.addr(0), send, PATIENCE).await;
            (response.ok()?.code == 0).then_some(())
        })
        .await;
    }
    until_copied(&first, &["broker-a"]).await;

    let second = promote(&mut machines).await;
    send(&second, "broker-a", "new").await;
    // The command overrides the first day, on which nothing expires.
    let delete = "deleteExpiredCommitLog -b broker-a";
    second.done(delete).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let has_old = |said: &str| said.contains("old-broker-a");
    second.until("printMsg -t T", has_old).await;

    second
        .done("updateBrokerConfig -b broker-a -k fileReservedTime -v 0")
        .await;
    eventually("the old message expires", async || {
        second.done(delete).await;
        let (code, said) = second.run("printMsg -t T").await;
        (code == 0 && !has_old(&said)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_copies_every_set_takes_over_and_gives_the_sets_back() {
    let mut machines = LoopbackMachines::new(4, &["drainTimeout=0"]);
    let (first, second) = (
        At(machines.name_server(0)),
        At(machines.name_server(STANDBY)),
    );
    for machine in [STANDBY, 0, 1, 2] {
        start(&mut machines, machine, &[]);
    }
    let sets = ["broker-a", "broker-b", "broker-c", "later"];
    until_copied(&first, &sets[..3]).await;
    first.done("updateTopic -c DefaultCluster -t T").await;
    let on = machines.addrs()[..STANDBY].join(",");
    first.done(&format!("addSet later --on {on}")).await;
    for set in sets {
        send(&first, set, "before").await;
    }
    until_copied(&first, &sets).await;
    let has_lag = |said: &str| said.contains("standby of later is a standby with a lag of");
    first.until("check", has_lag).await;
    let route = first.done("topicRoute -t T").await;
    assert!(!route.contains(&machines.addr(STANDBY)), "{route}");
    let said = first.refused("addReplica -b later -r standby -y").await;
    assert!(said.contains("never votes"), "{said}");
    let said = first
        .refused(&format!("addSet x --on {on},{}", machines.addr(STANDBY)))
        .await;
    assert!(said.contains("is a standby"), "{said}");
    let has_leader = |said: &str| said.contains("leads later and answers");
    second.until("promoteStandby -y", has_leader).await;

    (0..STANDBY).for_each(|machine| machines.kill(machine));
    let said = second.refused("promoteStandby").await;
    assert!(said.contains("confirm with -y"), "{said}");
    let said = second.done("promoteStandby -y").await;
    let printed = format!("--cluster {on} --standby {} --join", machines.addr(STANDBY));
    assert!(said.contains(&printed), "{said}");
    let again = second.done("promoteStandby -y").await;
    assert_eq!(again.matches(" already\n").count(), sets.len(), "{again}");
    for set in sets {
        send(&second, set, "after").await;
    }

    (0..STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    let client = RemotingClient::new(ClientOptions::default(), None);
    eventually("the old site refuses sends", async || {
        let send = send_request("T", "late".to_owned());
        let response = client
            .invoke(&machines.addr(0), send, PATIENCE)
            .await
            .ok()?;
        (response.remark?.contains("another set has this brokerName")).then_some(())
    })
    .await;

    (0..STANDBY).for_each(|machine| machines.kill(machine));
    let refusal = machines
        .broker(0, &line(&machines, 0, &["--join"]))
        .refusal();
    assert!(refusal.contains("Move the store away"), "{refusal}");
    (0..STANDBY).for_each(|machine| machines.delete_store(machine));
    let refusal = machines.broker(0, &line(&machines, 0, &[])).refusal();
    assert!(refusal.contains("add --join"), "{refusal}");
    // The next attempt may not reach the standby.
    assert!(machines.store(0).join("sets/broker-c/join-only").exists());
    for machine in 0..STANDBY {
        start(&mut machines, machine, &["--join"]);
    }
    until_copied(&second, &sets).await;
    let has_all = |said: &str| {
        let has =
            |set: &&str| ["before", "after"].map(|when| said.contains(&format!("{when}-{set}")));
        sets.iter().flat_map(has).all(|is_there| is_there)
    };
    first.until("printMsg -t T", has_all).await;
}

async fn with_a_standby_of_one_set() -> LoopbackMachines {
    let mut machines = LoopbackMachines::with_name_server(4, &["drainTimeout=0"]);
    (0..STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    // This standby copies only the set in its settings.
    let secret = format!("peerSecretFile={}", machines.secret.display());
    let settings = [
        "brokerName=broker-a",
        "raftSelfId=standby",
        "raftStandby=true",
        &secret,
    ];
    machines.start_as(STANDBY, &settings);
    until_copied(&At(machines.name_server(0)), &["broker-a"]).await;
    until_remembered(&machines, &["broker-b", "broker-c"]).await;
    let standby = machines.addr(STANDBY);
    machines
        .until("clusterList", |said| said.contains(&standby))
        .await;
    machines
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_does_not_miss_a_removed_set_that_its_name_server_remembers() {
    let mut machines = with_a_standby_of_one_set().await;
    let mut record = RemovedSet::default();
    record.name = "broker-b".to_owned();
    let (admin, copied) = (machines.admin(), [BrokerSet::alone(&machines.addr(0))]);
    eventually("the record is stored", async || {
        removal::record(&admin, &copied, &record)
            .await
            .accepted
            .pop()
    })
    .await;
    until_copied(&At(machines.name_server(0)), &["broker-a"]).await;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    let output = machines.refused("promoteStandby -y").await;
    assert!(output.contains("no running copy of broker-c."), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_names_a_lost_set_that_is_no_longer_registered() {
    let mut machines = with_a_standby_of_one_set().await;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    until_unregistered(&machines, &["broker-b", "broker-c"]).await;
    let said = machines.refused("promoteStandby -y").await;
    assert!(
        said.contains("no running copy of broker-b, broker-c"),
        "{said}"
    );
    machines
        .done("deleteKvConfig -s REPLICATED_SETS -k broker-b")
        .await;
    // The leader that has just died still counts as heard for a moment.
    let said = eventually("the promotion succeeds", async || {
        let (code, said) = machines.run("promoteStandby -y --accept-data-loss").await;
        (code == 0).then_some(said)
    })
    .await;
    assert!(said.contains("no running copy of broker-c."), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_route_of_a_promoted_standby_repeats_no_lost_endpoint() {
    let mut machines = LoopbackMachines::new(4, &["drainTimeout=0"]);
    (0..=STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    until_copied(
        &At(machines.name_server(0)),
        &["broker-a", "broker-b", "broker-c"],
    )
    .await;
    promote(&mut machines)
        .await
        .done("updateTopic -b broker-a -t T")
        .await;
    let client = GrpcClient::new(&machines.addr(STANDBY), "client", PATIENCE).unwrap();
    let endpoints = async |named| {
        client
            .route("T", named)
            .await
            .ok()?
            .pop()?
            .broker?
            .endpoints
    };
    let mut own = eventually("a route", async || endpoints(Default::default()).await).await;
    // A client names the gRPC port, which no broker registers.
    own.addresses[0].port = 1;
    let mut with_lost = own.clone();
    with_lost.addresses.extend(own.addresses.clone());
    with_lost.addresses[0].host = "127.0.0.9".to_owned();
    assert_eq!(endpoints(with_lost).await, Some(own));
}
