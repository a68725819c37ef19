//! `electMaster` in a pair of a master and its slave.

use super::*;

/// Starts a broker of the set p with these arguments, and waits until it is registered.
async fn start(machines: &mut LoopbackMachines, machine: usize, arguments: &str) {
    let peer_port = machines.ports[machine] + 1;
    let line = format!("{arguments} brokerName=p peerListenPort={peer_port}");
    machines.start_as(machine, &Vec::from_iter(line.split(' ')));
    let is_registered = |out: &str| out.contains(&machines.addr(machine));
    machines.until("clusterList", is_registered).await;
}

const NEW_MASTER: &str = "--bootstrap brokerRole=SYNC_MASTER brokerId=0 raftReplicas=1";
const MASTER: &str = "brokerRole=SYNC_MASTER brokerId=0 raftReplicas=1";
const SLAVE_1: &str = "brokerRole=SLAVE brokerId=1 raftReplicas=1";
const SLAVE_2: &str = "brokerRole=SLAVE brokerId=2 raftReplicas=1";

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_slave_is_not_promoted_while_one_that_it_does_not_know_has_more() {
    let mut machines = idle_machines(3);
    let [master, stale, complete] = [0, 1, 2];
    start(&mut machines, master, NEW_MASTER).await;
    start(&mut machines, stale, SLAVE_1).await;
    machines.done("updateTopic -c DefaultCluster -t T").await;
    let is_stored = |said: &str| said.contains("SEND_OK");
    machines.until("sendMessage -t T -p old", is_stored).await;
    machines.stop(stale);
    start(&mut machines, complete, SLAVE_2).await;
    let has_joined =
        |said: &str| said.contains("\nInSyncReplica:\tReplicaIdentity{brokerName='p', brokerId=2");
    machines.until("getSyncStateSet -b p", has_joined).await;
    for _ in 0..5 {
        assert!(is_stored(&machines.done("sendMessage -t T -p new").await));
    }
    let old_id = machines.status("p").await.cluster_id;
    machines.stop(master);
    start(&mut machines, stale, SLAVE_1).await;
    let has_no_leader = |said: &str| said.contains("no leader");
    machines.until("check", has_no_leader).await;

    let better = "mqadmin electMaster --brokerName p -b 2";
    let said = machines.refused("electMaster -bn p -b 1 -y").await;
    assert!(said.contains("slave1 lacks 5 messages"), "{said}");
    assert!(said.contains(better), "{said}");
    // An older mqadmin sends the request without a survey of its own.
    let admin = raftmq_client::Admin::new("127.0.0.1:1").unwrap();
    let refused = admin
        .promote_slave(&machines.addr(stale), &old_id)
        .await
        .unwrap_err();
    assert!(refused.to_string().contains(better), "{refused}");

    let (code, said) = machines.run("check").await;
    assert!(code == 2 && said.contains(better), "{said}");
    assert_eq!(said.matches("electMaster").count(), 1, "{said}");
    let said = machines.done("electMaster -bn p -b 2 -y").await;
    let is_master = format!("#BrokerMasterAddr\t{}", machines.addr(complete));
    assert!(said.contains(&is_master), "{said}");

    // A second promotion would replace the set that has the messages.
    let refused = admin
        .promote_slave(&machines.addr(stale), &old_id)
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("has replaced"), "{refused}");
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_elect_master_for_a_slave_that_was_restarted_with_a_masters_file() {
    let mut machines = idle_machines(2);
    let [master, slave] = [0, 1];
    start(&mut machines, master, NEW_MASTER).await;
    start(&mut machines, slave, SLAVE_1).await;
    let is_in_sync = |out: &str| out.contains("#SyncStateSetNums\t2");
    machines.until("getSyncStateSet -b p", is_in_sync).await;
    machines.stop(master);
    machines.stop(slave);
    start(&mut machines, slave, MASTER).await;

    let elect = "electMaster --brokerName p -b 1";
    let (code, said) = machines.run("check").await;
    assert!(code == 2 && said.contains(elect), "{said}");
    assert!(!said.contains("start another slave"), "{said}");
    machines.done(&format!("{elect} -y")).await;
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_the_voters_to_start_and_else_the_replica_that_goes_on_alone() {
    let mut machines = two_sets().await;
    machines.stop(0);
    machines.stop(1);
    machines
        .until("check", |said| said.contains("no majority"))
        .await;
    let (code, said) = machines.run("check").await;
    let store = machines.store(2);
    let command = format!("mqstore recover-alone {}", store.display());
    assert!(code == 2 && said.contains(&command), "{said}");
    assert!(said.contains("start n0 or n1"), "{said}");
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn elect_master_promotes_a_slave_without_its_master_only_after_a_yes() {
    let mut machines = idle_machines(2);
    let [master, slave] = [0, 1];
    start(&mut machines, master, "--bootstrap").await;
    start(&mut machines, slave, "brokerRole=SLAVE brokerId=1").await;
    let addr = machines.addr(slave);
    let is_in_sync = |out: &str| out.contains("#SyncStateSetNums\t2");
    machines.until("getSyncStateSet -b p", is_in_sync).await;
    let before = machines.status("p").await;
    machines.stop(master);

    let elect = "electMaster --brokerName p -b 1";
    machines
        .until(elect, |said| said.contains("confirm with -y"))
        .await;
    let said = machines.refused(elect).await;
    assert!(said.contains("is lost") && said.contains("fence"), "{said}");
    assert_eq!(machines.status("p").await.cluster_id, before.cluster_id);

    let said = machines.done(&format!("{elect} -y")).await;
    assert!(
        said.contains(&format!("#BrokerMasterAddr\t{addr}")),
        "{said}"
    );
    assert_ne!(machines.status("p").await.cluster_id, before.cluster_id);
    machines.done("updateTopic -c DefaultCluster -t T").await;
    // A script may repeat it.
    machines.done(&format!("{elect} -y")).await;
    machines.stop_all();
}
