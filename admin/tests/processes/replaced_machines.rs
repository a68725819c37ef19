//! The machines of a cluster that was started with one line: wiped, moved, or added by a longer list.

use raftmq_testbed::cluster::loopback::first_port;

use super::second_site::At;
use super::*;

/// Starts one of the three machines that the cluster was created with.
fn start_listed(machines: &mut LoopbackMachines, number: usize) {
    machines.start_as(number, &machines.cluster_line(number, 3));
}

/// Starts the fourth machine, which joins broker-a.
fn start_fourth(machines: &mut LoopbackMachines) {
    let secret = format!("peerSecretFile={}", machines.secret.display());
    machines.start_as(3, &["brokerName=broker-a", "raftSelfId=n3", &secret]);
}

fn wipe(machines: &mut LoopbackMachines, number: usize) {
    machines.stop(number);
    machines.delete_store(number);
}

/// Waits until a set has three voters, all of them running, and one at the peer port of this machine.
pub(super) async fn until_voter(machines: &LoopbackMachines, set: &str, number: usize) {
    let peer_addr = machines.peer_addr(number);
    let is_healthy = |said: &str| {
        let status = json::from_slice::<RaftStatus>(said.as_bytes()).unwrap_or_default();
        let voters: Vec<_> = status.replicas.iter().filter(|r| r.voter).collect();
        status.leader_id != 0
            && voters.len() == 3
            && voters.iter().all(|r| r.reachable)
            && voters.iter().any(|r| r.peer_addr == peer_addr)
    };
    machines
        .until(&format!("raftStatus --json -b {set}"), is_healthy)
        .await;
}

/// The sets of a machine, as soon as it responds.
pub(super) async fn sets_of(machines: &LoopbackMachines, number: usize) -> Vec<String> {
    let (admin, addr) = (machines.admin(), machines.addr(number));
    let process = eventually(&addr, async || admin.process_status(&addr).await.ok()).await;
    process
        .sets
        .into_iter()
        .map(|replica| replica.set)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_or_moved_machine_has_exactly_its_sets() {
    let mut machines = idle_machines(4);
    let addrs = machines.addrs();
    for number in 0..3 {
        start_listed(&mut machines, number);
    }
    for set in ["broker-a", "broker-b", "broker-c"] {
        until_voter(&machines, set, 0).await;
    }

    // A longer list is refused on the new machine and on an old one, with the commands that follow here.
    let add = format!(
        "addSet broker-d --on {},{},{}",
        addrs[0], addrs[1], addrs[3]
    );
    for number in [3, 0] {
        let line = machines.cluster_line(number, 4);
        let refused = machines.broker(number, &line).refusal();
        assert!(refused.contains(&add), "{refused}");
    }
    start_fourth(&mut machines);
    let has_joined = |said: &str| said.contains(&addrs[3]);
    machines.until("clusterList --json", has_joined).await;
    machines.done(&add).await;
    let go = format!(
        "moveReplica --set broker-b --from {} --to {}",
        addrs[0], addrs[3]
    );
    machines.done(&go).await;

    // Another machine takes the place of n0.
    wipe(&mut machines, 0);
    machines.ports[0] = first_port();
    start_listed(&mut machines, 0);
    let of_n0 = ["broker-a", "broker-c", "broker-d"];
    for set in of_n0 {
        until_voter(&machines, set, 0).await;
    }
    assert_eq!(sets_of(&machines, 0).await, of_n0);

    // The settings of n3 name no other replica.
    wipe(&mut machines, 3);
    start_fourth(&mut machines);
    // Until the new process responds, a leader may still count the old one as reachable.
    sets_of(&machines, 3).await;
    for set in ["broker-b", "broker-d"] {
        until_voter(&machines, set, 3).await;
    }

    // The directory of n1 moves to another address.
    machines.stop(1);
    machines.ports[1] = first_port();
    start_listed(&mut machines, 1);
    until_voter(&machines, "broker-d", 1).await;
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn six_machines_keep_order_and_complete_routes() {
    let mut machines = LoopbackMachines::start_with(6, &["drainTimeout=0"]);
    let until_complete = async |name_server: &At| {
        let admin = name_server.admin();
        eventually("the name server has all brokers", async || {
            let sets = admin.cluster_info().await.ok()?.broker_addr_table;
            let is_whole = sets.values().all(|set| set.broker_addrs.len() == 3);
            (sets.len() == 6 && is_whole).then_some(())
        })
        .await;
    };
    until_complete(&At(machines.name_server(0))).await;

    // n3 shares no set with n0, and its list keeps the old address.
    machines.kill(0);
    machines.delete_store(0);
    machines.ports[0] = first_port();
    machines.start_one(0);
    let new = At(machines.name_server(0));
    until_complete(&new).await;
    let held = sets_of(&machines, 0).await;
    assert_eq!(held, ["broker-a", "broker-e", "broker-f"]);

    let fifo = "-t F -a +message.type=FIFO";
    let on_all = format!("updateTopic -c DefaultCluster {fifo}");
    new.until(&on_all, |said| {
        assert!(!said.contains("success"), "{said}");
        said.matches("same processes").count() == 6
    })
    .await;
    let on_one = format!("updateTopic -b broker-c {fifo}");
    new.until(&on_one, |said| said.contains("success")).await;
}
