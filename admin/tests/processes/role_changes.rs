//! A standby becomes an ordinary machine, and a restored store becomes the standby.

use raftmq_client::admin::members::leader;
use raftmq_testbed::cluster::own_bin_dir;

use super::replaced_sets::until_logged;
use super::*;

const STANDBY: usize = 3;
const SETS: [&str; 4] = ["broker-a", "broker-b", "broker-c", "later"];
const SETTINGS: [&str; 5] = [
    "drainTimeout=0",
    "registerNameServerPeriod=10000",
    // A busy machine must not change the leader.
    "heartbeatIntervalMs=300",
    "electionTimeoutMinMs=3000",
    "electionTimeoutMaxMs=4000",
];

/// `mqadmin` with the name server of one machine.
struct At(String);

impl Administered for At {
    fn names_addr(&self) -> String {
        self.0.clone()
    }
}

fn mqstore(args: &str) -> std::process::Output {
    let mut command = Command::new(own_bin_dir().unwrap().join("mqstore"));
    command.args(args.split(' ')).output().unwrap()
}

/// Starts machines with a line as `promoteStandby` prints it.
fn start(machines: &mut LoopbackMachines, which: &[usize], line: &str) {
    let line = line.replace("FILE", &machines.secret.to_string_lossy());
    for machine in which {
        let line = format!("{line} --self {}", machines.addr(*machine));
        machines.start_as(*machine, &Vec::from_iter(line.split_whitespace().skip(1)));
    }
}

/// Waits until these are the members of each set and have its log. The name of a learner is in brackets.
async fn until_members(admin: &At, sets: &[&str], wanted: &str) {
    let members = |output: &str| {
        let set: RaftStatus = json::from_slice(output.as_bytes()).ok()?;
        let last = leader(&set)?.last_index;
        let mut names = Vec::from_iter(set.replicas.iter().map(|one| match one.voter {
            true => one.name.clone(),
            false => format!("({})", one.name),
        }));
        names.sort();
        let have_log = set
            .replicas
            .iter()
            .all(|one| one.reachable && one.applied_index >= last);
        have_log.then(|| names.join(" "))
    };
    for set in sets {
        let command = format!("raftStatus --json -b {set}");
        admin
            .until(&command, |output| {
                members(output).as_deref() == Some(wanted)
            })
            .await;
    }
}

/// Starts three machines and a standby, adds a set, and returns their line.
async fn start_both_sites(machines: &mut LoopbackMachines) -> String {
    let (hosts, standby) = (
        machines.addrs()[..STANDBY].join(","),
        machines.addr(STANDBY),
    );
    let line = format!("mqbroker --cluster {hosts} --standby {standby} --secret FILE");
    start(machines, &[0, 1, 2, STANDBY], &line);
    let first = At(machines.name_server(0));
    until_members(&first, &SETS[..3], "(standby) n0 n1 n2").await;
    // On a busy machine a command may time out.
    for command in [
        "updateTopic -c DefaultCluster -t T",
        &format!("addSet later --on {hosts}"),
    ] {
        eventually(command, async || {
            (first.run(command).await.0 == 0).then_some(())
        })
        .await;
    }
    until_members(&first, &SETS, "(standby) n0 n1 n2").await;
    line
}

/// Returns the printed lines for the return and for staying.
async fn promote(second: &At) -> Vec<String> {
    let output = eventually("the promotion succeeds", async || {
        let (code, output) = second.run("promoteStandby -y --accept-data-loss").await;
        (code == 0).then_some(output)
    })
    .await;
    let lines = output
        .lines()
        .filter(|line| line.trim().starts_with("mqbroker "));
    lines.map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_stays_at_the_second_site_and_gets_a_new_standby_and_a_new_disk() {
    let mut machines = LoopbackMachines::new(7, &SETTINGS);
    start_both_sites(&mut machines).await;
    (0..STANDBY).for_each(|machine| machines.kill(machine));
    let printed = promote(&At(machines.name_server(STANDBY))).await;
    let line = printed[1].replace("HOST,HOST", &machines.addrs()[4..6].join(","));
    machines.stop(STANDBY);
    start(&mut machines, &[STANDBY, 4, 5], &line);
    let second = At(machines.name_server(4));
    until_members(&second, &SETS, "n0 n1 n2").await;

    let with_standby = line.replace("--join", &format!("--standby {}", machines.addr(6)));
    start(&mut machines, &[6], &with_standby);
    until_members(&second, &SETS, "(standby) n0 n1 n2").await;

    machines.kill(STANDBY);
    machines.delete_store(STANDBY);
    start(&mut machines, &[STANDBY], &line);
    until_members(&second, &SETS, "(standby) n0 n1 n2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_site_returns_after_the_printed_restore_on_the_standby() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("file://{}", bucket.path().display());
    let setting = format!("tieredStoreUrl={url}");
    let settings = [&SETTINGS[..], &["tieredStoreUploadInterval=500", &setting]].concat();
    let mut machines = LoopbackMachines::new(4, &settings);
    let line = start_both_sites(&mut machines).await;
    let (first, second) = (
        At(machines.name_server(0)),
        At(machines.name_server(STANDBY)),
    );
    machines.stop(STANDBY);
    let send = "sendMessage -t T -b broker-b -i 0 -p only-in-the-bucket";
    first.until(send, |output| output.contains("SEND_OK")).await;
    eventually("the backup has the message", async || {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().display();
        mqstore(&format!("restore {url} {dir} --set broker-b"));
        let dump = mqstore(&format!("dump {dir} --bodies text")).stdout;
        String::from_utf8_lossy(&dump)
            .contains("only-in-the-bucket")
            .then_some(())
    })
    .await;
    machines.kill_all();

    start(&mut machines, &[STANDBY], &line);
    let restore = eventually("the restore is printed", async || {
        let (_, output) = second.run("promoteStandby").await;
        let mut commands = output
            .split('`')
            .filter_map(|part| part.strip_prefix("mqstore "));
        commands
            .find(|command| command.contains("--set broker-b"))
            .map(str::to_owned)
    })
    .await;
    machines.stop(STANDBY);
    let store = machines.store(STANDBY);
    std::fs::remove_dir_all(store.join("sets/broker-b")).unwrap();
    let restored = mqstore(&restore.replace("DIR", &store.to_string_lossy()));
    assert!(restored.status.success(), "{restored:?}");
    start(&mut machines, &[STANDBY], &line);
    let printed = promote(&second).await;

    (0..STANDBY).for_each(|machine| machines.delete_store(machine));
    start(&mut machines, &[0, 1, 2], &printed[0]);
    until_members(&second, &SETS, "(standby) n0 n1 n2").await;
    first
        .until("printMsg -t T", |output| {
            output.contains("only-in-the-bucket")
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_removal_of_a_leader_waits_until_its_successor_has_heard_the_third_voter() {
    let mut machines = LoopbackMachines::with_name_server(3, &SETTINGS);
    let peers = Vec::from_iter((0..3).map(|n| format!("n{n}-{}", machines.peer_addr(n)))).join(";");
    for n in 0..3 {
        let line = format!("brokerName=a raftPeers={peers} raftSelfId=n{n} preferredLeaderId=n0");
        machines.start_as(n, &Vec::from_iter(line.split(' ')));
    }
    until_members(&At(machines.names_addr()), &["a"], "n0 n1 n2").await;
    machines.done("transferLeader -b a -r n0").await;
    machines.hold(2, true);
    let remove = format!("removeReplica -b {} -r n0 -y", machines.addr(0));
    tokio::join!(machines.done(&remove), async {
        until_logged(&machines, 0, "leadership is handed over").await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        machines.hold(2, false);
    });
}
