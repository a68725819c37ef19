//! A second site that would not work is reported, and a standby follows a first site that has lost entries.

use std::path::PathBuf;

use raftmq_remoting::{ClientOptions, RemotingClient};
use raftmq_testbed::cluster::loopback::{NAME_SERVER_BELOW, address};

use super::second_site::{At, STANDBY, send, send_request, start, until_copied};
use super::*;

const SET: &str = "broker-a";
const SETTINGS: [&str; 2] = ["drainTimeout=0", "brokerNames=broker-a"];
const STOPPED: &str = "standby of broker-a has stopped";
const WOULD_SERVE: &str = "A promotion would serve clients.";

/// Starts both sites, and waits until the standby has a message.
async fn two_sites(mut machines: LoopbackMachines) -> (LoopbackMachines, At, At) {
    (0..=STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    let first = At(machines.name_server(0));
    let second = At(address(machines.ports[STANDBY] - NAME_SERVER_BELOW));
    until_copied(&first, &[SET]).await;
    let update = "updateTopic -c DefaultCluster -t T";
    until_result(&first, update, 0, "").await;
    send(&first, SET, "kept").await;
    until_copied(&first, &[SET]).await;
    (machines, first, second)
}

fn machines() -> LoopbackMachines {
    LoopbackMachines::new(4, &SETTINGS)
}

fn set_dir(machines: &LoopbackMachines, machine: usize) -> PathBuf {
    machines.store(machine).join("sets").join(SET)
}

/// Repeats a command until it has this exit status and prints this text. Returns its output.
async fn until_result(admin: &At, command: &str, status: i32, text: &str) -> String {
    let end = Instant::now() + PATIENCE;
    loop {
        let (code, output) = admin.run(command).await;
        if code == status && output.contains(text) {
            return output;
        }
        assert!(Instant::now() < end, "{command}: no {text:?} in {output}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Runs a command line with the built tools. Returns whether it succeeds, and its output.
fn shell(admin: &At, line: &str) -> (bool, String) {
    let tools = PathBuf::from(env!("CARGO_BIN_EXE_mqadmin")).with_file_name("");
    let mut command = Command::new("/bin/sh");
    command.args(["-c", line]).env("NAMESRV_ADDR", &admin.0);
    command.env("PATH", format!("{}:/usr/bin:/bin", tools.display()));
    let done = command.output().unwrap();
    let output = String::from_utf8([done.stdout, done.stderr].concat());
    (done.status.success(), output.unwrap())
}

/// Starts the standby with another secret, so that only the client ports connect the sites.
fn start_without_link(machines: &mut LoopbackMachines) {
    let secret = machines.dir.path().join("other.secret");
    std::fs::write(&secret, "not that of the first site").unwrap();
    let setting = format!("peerSecretFile={}", secret.display());
    start(machines, STANDBY, &[&setting]);
}

async fn send_with(machines: &LoopbackMachines, topic: &str, body: &str, properties: &str) {
    let client = RemotingClient::new(ClientOptions::default(), None);
    eventually("the message is stored", async || {
        let send = send_request(topic, body.to_owned()).with_ext("i", properties);
        let response = client.invoke(&machines.addr(0), send, PATIENCE).await;
        (response.ok()?.code == 0).then_some(())
    })
    .await;
}

/// Sends more than a segment, so that the log gets a snapshot.
async fn fill_segment(machines: &LoopbackMachines) {
    for _ in 0..5 {
        send_with(machines, "Filler", &"x".repeat(256 << 10), "").await;
    }
}

/// Leaves the first site as a power cut does: down, and without its last messages, which the standby has.
async fn cut_power(machines: &mut LoopbackMachines, first: &At) {
    let stores = Vec::from_iter((0..STANDBY).map(|machine| machines.store(machine)));
    let for_stores = |line: &str| {
        for store in &stores {
            let (succeeds, output) = shell(first, &line.replace("DIR", store.to_str().unwrap()));
            assert!(succeeds, "{output}");
        }
    };
    (0..STANDBY).for_each(|machine| machines.hold(machine, true));
    for_stores("cp -a DIR DIR.flushed");
    (0..STANDBY).for_each(|machine| machines.hold(machine, false));
    send_with(machines, "T", "lost-plain", "KEYS\u{1}lost-key\u{2}").await;
    send_with(machines, "T", "lost-delayed", "DELAY\u{1}18\u{2}").await;
    send_with(
        machines,
        "T",
        "lost-half",
        "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}G\u{2}",
    )
    .await;
    fill_segment(machines).await;
    until_copied(first, &[SET]).await;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    // A vote is always fsynced.
    for_stores("cp DIR/sets/broker-a/commitlog/vote DIR.flushed/sets/broker-a/commitlog");
    for_stores("rm -r DIR && mv DIR.flushed DIR && echo another-boot > DIR/sets/broker-a/abort");
}

fn forget_commits(machines: &mut LoopbackMachines) {
    machines.kill(STANDBY);
    for derived in ["metadata", "consumequeue", "index", "snapshots"] {
        std::fs::remove_dir_all(set_dir(machines, STANDBY).join(derived)).unwrap();
    }
    start(machines, STANDBY, &[]);
}

/// Kills the standby when it begins to save its entries, and then ever later after each start.
async fn kill_while_it_truncates(machines: &mut LoopbackMachines) {
    let end = Instant::now() + PATIENCE;
    while !set_dir(machines, STANDBY).join("lost-entries").exists() {
        assert!(Instant::now() < end, "the standby saves nothing");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    for round in 1..12 {
        machines.kill(STANDBY);
        start(machines, STANDBY, &[]);
        tokio::time::sleep(Duration::from_millis(60) * round).await;
    }
}

#[derive(PartialEq)]
enum StandbyFault {
    ForgetsCommits,
    IsKilled,
}

async fn follows_after_power_cut(fault: Option<StandbyFault>) {
    let (mut machines, first, second) = two_sites(machines()).await;
    fill_segment(&machines).await;
    cut_power(&mut machines, &first).await;
    if fault == Some(StandbyFault::ForgetsCommits) {
        forget_commits(&mut machines);
    }
    (0..STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    if fault == Some(StandbyFault::IsKilled) {
        kill_while_it_truncates(&mut machines).await;
    }
    let output = until_result(&first, "check", 1, "messages that the first site has lost").await;
    send(&first, SET, "later").await;
    until_copied(&first, &[SET]).await;
    assert!(!first.done("printMsg -t T").await.contains("lost-plain"));

    let mut quoted = output.split('`');
    let resend = quoted.find(|part| part.starts_with("mqstore")).unwrap();
    let (succeeds, output) = shell(&first, resend);
    assert!(succeeds, "{output}");
    let delayed = "printMsg -t rmq_sys_wheel_timer";
    until_result(&first, delayed, 0, "lost-delayed").await;
    until_result(
        &first,
        "printMsg -t RMQ_SYS_TRANS_HALF_TOPIC",
        0,
        "lost-half",
    )
    .await;
    std::fs::remove_file(resend.split(' ').nth(2).unwrap()).unwrap();
    until_result(&first, "check", 0, "").await;

    until_copied(&first, &[SET]).await;
    let expected = first.done("printMsg -t T").await;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    until_result(&second, "promoteStandby -y", 0, "").await;
    let output = until_result(&second, "printMsg -t T", 0, "lost-key").await;
    for body in ["kept-", "later-", "lost-plain"] {
        assert_eq!(output.matches(body).count(), expected.matches(body).count());
    }
    assert!(
        !output.contains("lost-delayed") && !output.contains("lost-half"),
        "{output}"
    );
    machines.stop(STANDBY);
    let check = format!("mqstore check {}", machines.store(STANDBY).display());
    let (succeeds, output) = shell(&second, &check);
    assert!(succeeds, "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_saves_applied_entries_that_the_first_site_has_lost_and_follows() {
    follows_after_power_cut(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_also_saves_lost_entries_that_it_does_not_know_as_committed() {
    follows_after_power_cut(Some(StandbyFault::ForgetsCommits)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_is_killed_meanwhile_still_saves_all_lost_entries() {
    follows_after_power_cut(Some(StandbyFault::IsKilled)).await;
}

async fn with_stopped_standby() -> (LoopbackMachines, At, At) {
    let (mut machines, first, second) = two_sites(machines()).await;
    let full = set_dir(&machines, STANDBY).join("lost-entries");
    std::fs::create_dir(&full).unwrap();
    (0..16).for_each(|n| std::fs::write(full.join(format!("{n}-0-0.entries")), "").unwrap());
    cut_power(&mut machines, &first).await;
    (0..STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    until_result(&first, "check", 2, STOPPED).await;
    (machines, first, second)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_standby_is_promoted_after_a_restart_and_a_partial_return_is_a_warning() {
    let (mut machines, first, second) = with_stopped_standby().await;
    machines.kill_all();
    start(&mut machines, STANDBY, &[]);
    until_result(&second, "promoteStandby -y --accept-data-loss", 0, "").await;
    until_result(&second, "printMsg -t T", 0, "lost-plain").await;
    for machine in 0..STANDBY {
        if machine == 2 {
            until_result(&first, "check", 1, "standby of broker-a still votes").await;
        }
        std::fs::remove_dir_all(machines.store(machine)).unwrap();
        start(&mut machines, machine, &["--join"]);
    }
    first
        .until("check", |output| {
            output.contains("is a standby with a lag") && !output.contains("still votes")
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_cannot_save_lost_entries_stops_and_fails_the_check() {
    let (mut machines, first, _) = with_stopped_standby().await;
    (0..STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    let output = until_result(&first, "check", 2, STOPPED).await;

    machines.kill(STANDBY);
    let kept = machines.dir.path().join("kept");
    let steps = output.split('`').filter(|part| part.ends_with("ELSEWHERE"));
    let steps = Vec::from_iter(steps)
        .join(" && ")
        .replace("ELSEWHERE", kept.to_str().unwrap());
    let (succeeds, output) = shell(&first, &steps);
    assert!(succeeds && output.contains("lost-key"), "{output}");
    start(&mut machines, STANDBY, &[]);
    until_result(&first, "check", 0, "").await;
    until_copied(&first, &[SET]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_of_a_replaced_generation_fails_the_check() {
    let (mut machines, first, _) = two_sites(machines()).await;
    let segment = set_dir(&machines, 0).join(format!("commitlog/segments/{:020}", 0));
    eventually("the log names the standby", async || {
        let log = std::fs::read(&segment).ok()?;
        (String::from_utf8_lossy(&log).contains("memberNotes")).then_some(())
    })
    .await;
    machines.kill_all();
    let recover = format!("mqstore recover-alone -y {}", machines.store(0).display());
    let (succeeds, output) = shell(&first, &recover);
    assert!(succeeds, "{output}");
    machines.start_as(0, &machines.cluster_line(0, STANDBY));
    until_result(&first, "check", 1, "is no member").await;
    start(&mut machines, STANDBY, &[]);
    let step = format!("move {} away", set_dir(&machines, STANDBY).display());
    until_result(&first, "check", 2, &step).await;
    machines.kill(STANDBY);
    first.done("removeReplica -b broker-a -r standby -y").await;
    let is_forgotten = |output: &str| !output.contains("is no member");
    first.until("check", is_forgotten).await;
}

fn damage_log(machines: &LoopbackMachines, machine: usize) {
    let segment = set_dir(machines, machine).join(format!("commitlog/segments/{:020}", 0));
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[400_000] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn known_damage_prevents_a_promotion() {
    let (mut machines, first, second) = two_sites(machines()).await;
    fill_segment(&machines).await;
    fill_segment(&machines).await;
    until_copied(&first, &[SET]).await;
    machines.stop_all();
    damage_log(&machines, STANDBY);
    start(&mut machines, STANDBY, &[]);
    for command in ["promoteStandby --dry-run", "promoteStandby -y"] {
        until_result(&second, command, 1, "its log is damaged").await;
    }
    second.done("promoteStandby -y --accept-data-loss").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_standby_fails_the_drill_unless_the_whole_set_is_read_only() {
    const REFUSES: &str = "brokerPermission=4 refuses clients";
    let (mut machines, first, second) = two_sites(machines()).await;
    start(&mut machines, STANDBY, &["brokerPermission=4"]);
    until_result(&second, "promoteStandby --dry-run", 1, REFUSES).await;
    first
        .done("updateBrokerConfig -b broker-a -k brokerPermission -v 4")
        .await;
    until_result(&second, "promoteStandby --dry-run", 0, WOULD_SERVE).await;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    until_result(&second, "promoteStandby -y", 0, REFUSES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recover_alone_refuses_a_damaged_log() {
    let (mut machines, first, _) = two_sites(machines()).await;
    fill_segment(&machines).await;
    machines.stop_all();
    damage_log(&machines, 0);
    let recover = format!("mqstore recover-alone -y {}", machines.store(0).display());
    let (succeeds, output) = shell(&first, &recover);
    assert!(!succeeds && output.contains("is damaged"), "{output}");
    let (succeeds, output) = shell(&first, &format!("{recover} --accept-data-loss"));
    assert!(succeeds && output.contains("is damaged"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_only_mqadmin_reaches_prevents_a_promotion_but_not_a_dry_run() {
    let (mut machines, first, second) = two_sites(machines()).await;
    let id = first.status(SET).await.cluster_id;
    start_without_link(&mut machines);
    send(&first, SET, "not-copied").await;
    let promote = "promoteStandby -y --accept-data-loss";
    until_result(&second, promote, 1, "responds to mqadmin").await;
    let dry_run = format!("{promote} --dry-run");
    until_result(&second, &dry_run, 0, "a promotion now would lose").await;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    until_result(&second, &dry_run, 0, WOULD_SERVE).await;
    assert_eq!(second.status(SET).await.cluster_id, id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_standby_that_has_never_joined_is_a_warning() {
    let mut machines = machines();
    (0..STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    start_without_link(&mut machines);
    let first = At(machines.name_server(0));
    until_result(&first, "check", 1, "is no member").await;
    start(&mut machines, STANDBY, &[]);
    until_result(&first, "check", 0, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_runs_its_name_server_beside_separate_ones() {
    let machines = LoopbackMachines::with_name_server(4, &SETTINGS);
    let (mut machines, _, second) = two_sites(machines).await;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    until_result(&second, "promoteStandby -y", 0, "").await;
    send(&second, SET, "after").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_registers_at_its_name_server_whatever_is_set_at_run_time() {
    let (mut machines, first, second) = two_sites(machines()).await;
    let update = format!("updateBrokerConfig -b {SET} -k namesrvAddr -v {}", first.0);
    first.done(&update).await;
    until_copied(&first, &[SET]).await;
    machines.stop(STANDBY);
    start(&mut machines, STANDBY, &[]);
    until_result(&second, "clusterList", 0, &machines.addr(STANDBY)).await;
    until_result(&second, "promoteStandby --dry-run", 0, WOULD_SERVE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_settings_of_a_standby_are_a_warning() {
    let (mut machines, first, second) = two_sites(machines()).await;
    until_result(&first, "check", 0, "").await;
    let settings = [
        "messageDelayLevel=1h",
        "tls.server.mode=disabled",
        "rack=b",
        "proxyProtocolTrusted=127.0.0.9",
    ];
    start(&mut machines, STANDBY, &settings);
    for (admin, command, status) in [(first, "check", 1), (second, "promoteStandby --dry-run", 0)] {
        let output = until_result(&admin, command, status, "messageDelayLevel=1h").await;
        assert!(output.contains("tls.server.mode=disabled"), "{output}");
        assert!(output.contains("proxyProtocolTrusted="), "{output}");
        assert!(!output.contains("rack="), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lag_of_a_standby_survives_its_leader() {
    let (mut machines, first, _) = two_sites(machines()).await;
    machines.kill(STANDBY);
    send(&first, SET, "not-copied").await;
    let (admin, addr) = (first.admin(), machines.addr(0));
    let lag = async || {
        let status = admin.raft_status(&addr).await.ok()?;
        let standby = status.replicas.iter().find(|one| one.standby)?;
        (standby.lag_ms > 0).then_some(standby.lag_ms)
    };
    eventually("it lags", async || lag().await.filter(|ms| *ms > 15_000)).await;
    machines.stop_all();
    (0..STANDBY).for_each(|machine| start(&mut machines, machine, &[]));
    send(&first, SET, "new-leader").await;
    let ms = eventually("the new leader reports a lag", lag).await;
    assert!(ms > 14_000, "{ms}");
    start(&mut machines, STANDBY, &[]);
    until_result(&first, "check", 0, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_demand_for_two_copies_is_predicted_and_the_printed_command_ends_it() {
    let mut machines = machines();
    let (witness, standby) = (machines.addr(2), machines.addr(STANDBY));
    for machine in 0..=STANDBY {
        let mut line = machines.cluster_line(machine, 2);
        line.extend(["--witness", &witness, "--standby", &standby].map(str::to_owned));
        line.push("minInSyncReplicas=2".to_owned());
        machines.start_as(machine, &line);
    }
    let [first, second] = [0, STANDBY].map(|machine| At(machines.name_server(machine)));
    let update = "updateTopic -c DefaultCluster -t T";
    let step = "updateBrokerConfig -b broker-a -k minInSyncReplicas -v 1";
    until_result(&first, "check", 0, step).await;
    until_result(&second, "promoteStandby --dry-run", 1, step).await;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    until_result(&second, "promoteStandby -y", 0, step).await;
    until_result(&second, "check", 2, step).await;
    second.done(update).await;
    second.refused("sendMessage -t T -p refused").await;
    second.done(step).await;
    send(&second, SET, "accepted").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_saves_what_an_async_master_has_lost_without_a_jump() {
    let settings = [SETTINGS[0], SETTINGS[1], "brokerRole=ASYNC_MASTER"];
    let (mut machines, first, _) = two_sites(LoopbackMachines::new(4, &settings)).await;
    let abort = std::fs::read(set_dir(&machines, 0).join("abort")).unwrap();
    cut_power(&mut machines, &first).await;
    forget_commits(&mut machines);
    for machine in 0..STANDBY {
        // With the same boot id, the voters suspect no loss.
        std::fs::write(set_dir(&machines, machine).join("abort"), &abort).unwrap();
        start(&mut machines, machine, &[]);
    }
    until_result(&first, "check", 1, "messages that the first site has lost").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_fails_while_the_backup_has_more() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("tieredStoreUrl=file://{}", bucket.path().display());
    let settings = [SETTINGS[0], SETTINGS[1], &url];
    let (mut machines, first, second) = two_sites(LoopbackMachines::new(4, &settings)).await;
    until_result(&second, "promoteStandby --dry-run", 0, WOULD_SERVE).await;
    start_without_link(&mut machines);
    send(&first, SET, "not-copied").await;
    until_result(
        &second,
        "promoteStandby --dry-run",
        1,
        "the backup has more, so",
    )
    .await;
    until_result(
        &second,
        "promoteStandby --dry-run --accept-data-loss",
        0,
        WOULD_SERVE,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_skips_ended_records_and_obeys_the_duplicate_window() {
    let (machines, first, _) = two_sites(machines()).await;
    first
        .done("updateTopic -c DefaultCluster -t T -a +duplicate.window=300")
        .await;
    let message = |position: i64, topic: &str| {
        serde_json::json!({
            "type": "message", "position": position, "topic": topic, "size": 6, "body": "cmVzZW50",
            "properties": {"REAL_TOPIC": "T", "REAL_QID": "0", "UNIQ_KEY": "A1", "CLUSTER": "C"},
        })
        .to_string()
    };
    let lines = [
        &message(1, "RMQ_SYS_TRANS_HALF_TOPIC"),
        &message(2, "rmq_sys_wheel_timer"),
        r#"{"type":"command","command":{"TransactionDone":{"positions":[1]}}}"#,
        &message(3, "T"),
        r#"{"type":"command","command":{"TimerDone":{"keys":[{"at":5,"p":2}]}}}"#,
    ];
    let dump = machines.dir.path().join("dump");
    std::fs::write(&dump, lines.join("\n")).unwrap();
    let resend = format!("mqadmin resendMessages -b {SET} < {}", dump.display());
    for _ in 0..2 {
        let (_, output) = shell(&first, &resend);
        assert!(output.contains("1 message sent, 2 internal"), "{output}");
    }
    let output = first.done("printMsg -t T").await;
    assert_eq!(output.matches("resent").count(), 1, "{output}");
}
