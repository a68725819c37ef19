//! RocketMQ's controller files, with several controllers and on several loopback addresses.

use std::os::unix::process::CommandExt;
use std::process::Child;

use raftmq_client::admin::members::leader;
use raftmq_testbed::cluster::loopback::address;
use raftmq_testbed::cluster::own_bin_dir;
use raftmq_testbed::system::free_port::free_port;
use tokio::net::{TcpListener, TcpStream};

use super::replaced_sets::until_logged;
use super::*;

const SET: &str = "broker-a";

/// An `mqcontroller` that is killed when it is dropped.
struct Controller {
    process: Child,
    addr: String,
}

impl Controller {
    async fn on(machines: &LoopbackMachines, host: &str) -> Self {
        Self::at(machines, format!("{host}:{}", free_port())).await
    }

    async fn at(machines: &LoopbackMachines, addr: String) -> Self {
        Self::with(machines, &format!("controllerDLegerPeers=n0-{addr}"), addr).await
    }

    /// Returns when it listens at `addr`.
    async fn with(machines: &LoopbackMachines, settings: &str, addr: String) -> Self {
        let dir = machines.dir.path().display();
        let process = Command::new(own_bin_dir().unwrap().join("mqnamesrv"))
            .arg0("mqcontroller")
            .args([
                format!("controllerStorePath={dir}"),
                format!("logDir={dir}"),
            ])
            .args(settings.split(' '))
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let controller = Self { process, addr };
        let connect = async || TcpStream::connect(&controller.addr).await.ok();
        eventually("the controller listens", connect).await;
        controller
    }

    async fn three(machines: &LoopbackMachines) -> [Self; 3] {
        [
            Self::on(machines, "localhost").await,
            Self::on(machines, "127.0.0.2").await,
            Self::on(machines, "127.0.0.3").await,
        ]
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn machines() -> LoopbackMachines {
    let settings = [
        "brokerName=broker-a",
        "enableControllerMode=true",
        "drainTimeout=0",
    ];
    LoopbackMachines::with_name_server(3, &settings)
}

fn list(controllers: &[Controller]) -> String {
    Vec::from_iter(controllers.iter().map(|one| one.addr.as_str())).join(";")
}

/// Machine 0 has the address 127.0.0.1, machine 1 has 127.0.0.2, and so on.
fn start(machines: &mut LoopbackMachines, machine: usize, controllers: &str, settings: &str) {
    let host = format!("127.0.0.{}", machine + 1);
    let line =
        format!("brokerIP1={host} bindAddress={host} controllerAddr={controllers} {settings}");
    machines.start_as(machine, &Vec::from_iter(line.split_whitespace()));
}

async fn start_two(
    machines: &mut LoopbackMachines,
    controllers: &str,
    settings: &str,
) -> RaftStatus {
    (0..2).for_each(|machine| start(machines, machine, controllers, settings));
    until(machines, "two replicas are listed", is_whole).await
}

fn is_whole(set: &RaftStatus) -> bool {
    let lists_voters = set
        .witness
        .iter()
        .any(|one| one.sync_state_set == set.voters);
    lists_voters && set.voters.len() == 2 && set.voters.iter().all(|id| set.is_reachable(*id))
}

async fn until(
    machines: &LoopbackMachines,
    what: &str,
    wanted: impl Fn(&RaftStatus) -> bool,
) -> RaftStatus {
    eventually(what, async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let (_, output) = machines.run(&format!("raftStatus --json -b {SET}")).await;
        let set: RaftStatus = json::from_slice(output.as_bytes()).ok()?;
        (leader(&set)?.reachable && wanted(&set)).then_some(set)
    })
    .await
}

fn leading_machine(machines: &LoopbackMachines, set: &RaftStatus) -> usize {
    let addr = &leader(set).unwrap().client_addr;
    let mut ports = machines.ports.iter();
    ports
        .position(|port| addr.ends_with(&format!(":{port}")))
        .unwrap()
}

async fn send(machines: &LoopbackMachines, body: &str, result: &str) {
    let send = format!("sendMessage -t T -p {body}");
    machines
        .until(&send, |output| output.contains(result))
        .await;
}

/// Waits for the line of `check` that has these words, and returns the arguments of the command in it.
async fn remedy(machines: &LoopbackMachines, words: &str) -> String {
    eventually(words, async || {
        let (_, output) = machines.run("check").await;
        let line = output.lines().find(|line| line.contains(words))?;
        Some(line.split('`').nth(1)?.strip_prefix("mqadmin ")?.to_owned())
    })
    .await
}

async fn until_healthy(machines: &LoopbackMachines) {
    let is_healthy = |output: &str| output.lines().all(|line| line.starts_with("OK"));
    machines.until("check", is_healthy).await;
}

async fn move_witness(machines: &LoopbackMachines, words: &str, to: &str) {
    let command = remedy(machines, words).await;
    machines.done(&command.replace("HOST:PORT", to)).await;
    let has_moved =
        |set: &RaftStatus| is_whole(set) && set.witness.iter().any(|one| one.addr == to);
    until(machines, "the witness moves", has_moved).await;
    until_healthy(machines).await;
}

/// Returns an address whose connections lead to the controllers in turn.
async fn load_balancer(controllers: &[Controller]) -> String {
    let listener = TcpListener::bind("127.0.0.9:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let targets = Vec::from_iter(controllers.iter().map(|one| one.addr.clone()));
    tokio::spawn(async move {
        for target in targets.into_iter().cycle() {
            let (mut client, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                let mut server = TcpStream::connect(target).await?;
                client.set_nodelay(true).and(server.set_nodelay(true))?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    });
    addr
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_set_takes_a_controller_on_no_replicas_machine() {
    let mut machines = machines();
    let all = Controller::three(&machines).await;
    let set = start_two(&mut machines, &list(&all), "").await;
    assert_eq!(set.witness.unwrap().addr, all[2].addr);
    until_healthy(&machines).await;
    let note = format!("unlike in RocketMQ, only the controller at {}", all[2].addr);
    machines
        .until("check", |output| output.contains(&note))
        .await;
    let [first, _second, _third] = all;
    drop(first);
    machines.kill(0);
    send(&machines, "after", "SEND_OK").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_witness_under_the_host_name_of_a_replica_stays_until_the_printed_command_moves_it() {
    let mut machines = machines();
    let all = Controller::three(&machines).await;
    let before = start_two(&mut machines, &all[0].addr, "").await;
    machines.stop_all();
    let (list, [first, _second, third]) = (list(&all), all);
    start_two(&mut machines, &list, "").await;
    let addr = first.addr.clone();
    drop(first);
    // The leader would replace a silent witness after 3 s.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let first = Controller::at(&machines, addr).await;
    let after = until(&machines, "the witness is back", is_whole).await;
    assert_eq!(
        after.witness.unwrap().node_id,
        before.witness.unwrap().node_id
    );

    let warning = "WARN  broker-a: the loss of 127.0.0.1 stops writes";
    move_witness(&machines, warning, &third.addr).await;
    drop(first);
    machines.kill(0);
    send(&machines, "after", "SEND_OK").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn controllers_behind_one_address_make_one_set_that_fails_over() {
    let mut machines = machines();
    let all = Controller::three(&machines).await;
    let addr = load_balancer(&all).await;
    let set = start_two(&mut machines, &addr, "").await;
    send(&machines, "before", "SEND_OK").await;
    until(&machines, "both are listed", is_whole).await;
    let lost = leading_machine(&machines, &set);
    machines.kill(lost);
    send(&machines, "after", "SEND_OK").await;
    machines
        .until("printMsg -t T", |output| output.contains("before"))
        .await;
    start(&mut machines, lost, &addr, "");
    move_witness(
        &machines,
        "WARN  broker-a: several controllers",
        &all[2].addr,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_brokers_wait_for_a_controller_that_starts_late() {
    let mut machines = machines();
    let first = Controller::on(&machines, "127.0.0.3").await;
    let late = format!("127.0.0.4:{}", free_port());
    let both = format!("{};{late}", first.addr);
    (0..2).for_each(|machine| start(&mut machines, machine, &both, ""));
    until_logged(&machines, 0, &format!("no witness responds at {late}")).await;
    let _late = Controller::at(&machines, late).await;
    until(&machines, "two replicas are listed", is_whole).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_that_reach_different_controllers_make_one_set() {
    let mut machines = machines();
    let all = Controller::three(&machines).await;
    for (machine, controller) in all.iter().enumerate() {
        start(&mut machines, machine, &controller.addr, "");
    }
    until(&machines, "all three vote", |set| set.voters.len() == 3).await;
    let has_note = |output: &str| output.contains("unlike in RocketMQ, no controller votes");
    machines.until("check", has_note).await;
}

/// Kills machine 1, and waits until machine 2 has its vote.
async fn with_a_new_machine() -> (LoopbackMachines, Controller) {
    let mut machines = machines();
    let controller = Controller::on(&machines, "127.0.0.9").await;
    start_two(&mut machines, &controller.addr, "").await;
    machines.kill(1);
    send(&machines, "before", "SEND_OK").await;
    start(&mut machines, 2, &controller.addr, "");
    until(&machines, "the new machine votes", is_whole).await;
    (machines, controller)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_at_a_new_address_replaces_a_dead_one() {
    let (mut machines, _controller) = with_a_new_machine().await;
    let command = remedy(&machines, "if another machine has replaced").await;
    machines.done(&format!("{command} -y")).await;
    until_healthy(&machines).await;
    machines.kill(0);
    send(&machines, "after", "SEND_OK").await;
    machines
        .until("printMsg -t T", |output| output.contains("before"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_was_only_down_while_a_third_one_joined_votes_again() {
    let (mut machines, controller) = with_a_new_machine().await;
    start(&mut machines, 1, &controller.addr, "");
    let has_grown = |set: &RaftStatus| set.voters.len() == 3 && set.witness.is_none();
    until(&machines, "all three vote", has_grown).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_send_waits_for_a_replica_that_has_stopped_in_order() {
    let mut machines = machines();
    let controller = Controller::on(&machines, "127.0.0.9").await;
    let settings = "inSyncTimeoutMs=60000 ackTimeoutMs=20000 electionTimeoutMinMs=3000 electionTimeoutMaxMs=4000";
    let mut set = start_two(&mut machines, &controller.addr, settings).await;
    send(&machines, "before", "SEND_OK").await;
    for stops_leader in [false, true] {
        let machine = leading_machine(&machines, &set) ^ usize::from(!stops_leader);
        machines.stop(machine);
        let stopped = Instant::now();
        send(&machines, "alone", "SEND_OK").await;
        assert!(
            stopped.elapsed() < Duration::from_secs(50),
            "it has waited for the timeout"
        );
        start(&mut machines, machine, &controller.addr, settings);
        set = until(&machines, "it is listed again", is_whole).await;
    }
}

const BOTH_KEYS: &str = "inSyncReplicas=2 allAckInSyncStateSet=true";

#[tokio::test(flavor = "multi_thread")]
async fn in_sync_replicas_has_no_effect_beside_all_ack() {
    let mut machines = machines();
    let controller = Controller::on(&machines, "127.0.0.9").await;
    let set = start_two(&mut machines, &controller.addr, BOTH_KEYS).await;
    assert!(!set.needs_second_copy);
    machines.kill(leading_machine(&machines, &set));
    send(&machines, "alone", "SEND_OK").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_set_keeps_its_second_copy_and_its_voters() {
    let mut machines = machines();
    let controller = Controller::on(&machines, "127.0.0.9").await;
    // Version 1.0.0 read the settings below as this one.
    start_two(&mut machines, &controller.addr, "inSyncReplicas=2").await;
    send(&machines, "before", "SEND_OK").await;
    machines.stop_all();
    let settings = format!("{BOTH_KEYS} asyncLearner=true");
    start_two(&mut machines, &controller.addr, &settings).await;
    // The leader reads the members' settings every 5 s.
    tokio::time::sleep(Duration::from_secs(6)).await;
    let set = until(&machines, "both are listed", is_whole).await;
    assert!(set.needs_second_copy && set.replicas.iter().all(|one| !one.standby));
    machines.kill(1);
    send(&machines, "alone", "SLAVE_NOT_AVAILABLE").await;
    machines
        .done(&remedy(&machines, "still applies").await)
        .await;
    send(&machines, "alone", "SEND_OK").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_async_learner_is_a_standby() {
    let mut machines = machines();
    let controller = Controller::on(&machines, "127.0.0.9").await;
    start_two(&mut machines, &controller.addr, "").await;
    for _ in ["empty", "restarted"] {
        start(&mut machines, 2, &controller.addr, "asyncLearner=true");
        let has_joined = |set: &RaftStatus| set.replicas.get(2).is_some_and(|one| one.reachable);
        let set = until(&machines, "it joins", has_joined).await;
        assert!(set.replicas[2].standby && set.witness.is_some());
        let id = set.replicas[2].broker_id;
        machines
            .refused(&format!("electMaster --brokerName {SET} -b {id}"))
            .await;
        until_healthy(&machines).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jraft_controller_listens_at_its_entry_unless_it_has_run_at_its_old_port() {
    let mut machines = machines();
    let [unused, old, new] = [(); 3].map(|()| address(free_port()));
    let jraft = |before: &str, own: &str| {
        format!(
            "controllerDLegerPeers=n0-{before} controllerType=jRaft jRaftServerId=127.0.0.1:2 \
             jRaftInitConf=127.0.0.1:1,127.0.0.1:2 jRaftControllerRPCAddr=127.0.0.1:3,{own}"
        )
    };
    let controller = Controller::with(&machines, &jraft(&unused, &old), old.clone()).await;
    start_two(&mut machines, &old, "").await;
    drop(controller);
    let _controller = Controller::with(&machines, &jraft(&old, &new), old).await;
    until(&machines, "the witness is back", is_whole).await;
}
