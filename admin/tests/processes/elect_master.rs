//! `electMaster` in a pair of a master and its slave.

use super::*;

fn start(machines: &Machines, store: &str, own: &[(&str, &str)], founding: Founding) -> Arc<Node> {
    let names = format!("127.0.0.1:{}", machines.names.local_addr().port());
    let store = machines.dir.path().join(store);
    let common = [
        ("brokerName", "p"),
        ("bindAddress", "127.0.0.1"),
        ("brokerIP1", "127.0.0.1"),
        ("grpcServerPort", "0"),
        ("consolePort", "0"),
        ("namesrvAddr", &names),
        ("storePathRootDir", &store.to_string_lossy()),
        ("mappedFileSizeCommitLog", "4194304"),
        ("drainTimeout", "0"),
        ("ackTimeoutMs", "20000"),
        ("diskSpaceCleanForciblyRatio", "100"),
        ("diskSpaceWarningLevelRatio", "100"),
    ];
    let settings = common.iter().chain(own);
    let settings: Vec<_> = settings
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
        .collect();
    let (settings, _) = NodeSettings::read(&[], &[], &settings).unwrap();
    let start = Start {
        founding,
        switch_bootstrap: false,
        lost_log_end: LostLogEnd::Wait,
        is_first: true,
    };
    Node::start(settings, start, Arc::new(|_: &str| {})).unwrap()
}

async fn only_a_name_server() -> Machines {
    let dir = TempDir::new().unwrap();
    let names = NameServer::start(NamesrvConfig {
        listen_port: 0,
        kv_config_path: dir.path().join("kv.json"),
        ..NamesrvConfig::default()
    });
    Machines {
        names: names.await.unwrap(),
        nodes: Vec::new(),
        addrs: Vec::new(),
        dir,
    }
}

/// A broker that keeps its ports and its directory over restarts.
struct Broker {
    store: &'static str,
    ports: [String; 2],
}

impl Broker {
    fn new(store: &'static str) -> Self {
        let ports = [(); 2].map(|()| client_port().to_string());
        Self { store, ports }
    }

    fn addr(&self) -> String {
        format!("127.0.0.1:{}", self.ports[0])
    }

    /// Starts it, and waits until it is registered.
    async fn start(&self, machines: &Machines, role: &str, id: &str, how: Founding) -> Arc<Node> {
        let own = [
            ("listenPort", &*self.ports[0]),
            ("peerListenPort", &self.ports[1]),
            ("brokerRole", role),
            ("brokerId", id),
            ("raftReplicas", "1"),
        ];
        let node = start(machines, self.store, &own, how);
        let is_registered = |out: &str| out.contains(&self.addr());
        machines.until("clusterList", is_registered).await;
        node
    }
}

async fn stop(node: Arc<Node>) {
    node.drain();
    node.hurry();
    node.stopped().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_slave_is_not_promoted_while_one_that_it_does_not_know_has_more() {
    let mut machines = only_a_name_server().await;
    let [m, s1, s2] = ["m", "s1", "s2"].map(Broker::new);
    let join = Founding::FromPeers;
    let master = m.start(&machines, "SYNC_MASTER", "0", Founding::Bootstrap);
    let master = master.await;
    let stale = s1.start(&machines, "SLAVE", "1", join).await;
    machines.done("updateTopic -c DefaultCluster -t T").await;
    let is_stored = |said: &str| said.contains("SEND_OK");
    machines.until("sendMessage -t T -p old", is_stored).await;
    stop(stale).await;
    let complete = s2.start(&machines, "SLAVE", "2", join).await;
    let has_joined =
        |said: &str| said.contains("\nInSyncReplica:\tReplicaIdentity{brokerName='p', brokerId=2");
    machines.until("getSyncStateSet -b p", has_joined).await;
    for _ in 0..5 {
        assert!(is_stored(&machines.done("sendMessage -t T -p new").await));
    }
    let old_id = machines.status("p").await.cluster_id;
    stop(master).await;
    let stale = s1.start(&machines, "SLAVE", "1", join).await;
    machines.nodes.extend([stale, complete]);
    let has_no_leader = |said: &str| said.contains("no leader");
    machines.until("check", has_no_leader).await;

    let better = "mqadmin electMaster --brokerName p -b 2";
    let said = machines.refused("electMaster -bn p -b 1 -y").await;
    assert!(said.contains("slave1 lacks 5 messages"), "{said}");
    assert!(said.contains(better), "{said}");
    // An older mqadmin sends the request without a survey of its own.
    let admin = raftmq_client::Admin::new("127.0.0.1:1").unwrap();
    let refused = admin.promote_slave(&s1.addr(), &old_id).await.unwrap_err();
    assert!(refused.to_string().contains(better), "{refused}");

    let (code, said) = machines.run("check").await;
    assert!(code == 2 && said.contains(better), "{said}");
    assert_eq!(said.matches("electMaster").count(), 1, "{said}");
    let said = machines.done("electMaster -bn p -b 2 -y").await;
    let is_master = format!("#BrokerMasterAddr\t{}", s2.addr());
    assert!(said.contains(&is_master), "{said}");

    // A second promotion would replace the set that has the messages.
    let refused = admin.promote_slave(&s1.addr(), &old_id).await.unwrap_err();
    assert!(refused.to_string().contains("has replaced"), "{refused}");
    machines.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_elect_master_for_a_slave_that_was_restarted_with_a_masters_file() {
    let mut machines = only_a_name_server().await;
    let [m, s] = ["m", "s"].map(Broker::new);
    let master = m.start(&machines, "SYNC_MASTER", "0", Founding::Bootstrap);
    let master = master.await;
    let slave = s.start(&machines, "SLAVE", "1", Founding::FromPeers).await;
    let is_in_sync = |out: &str| out.contains("#SyncStateSetNums\t2");
    machines.until("getSyncStateSet -b p", is_in_sync).await;
    stop(master).await;
    stop(slave).await;
    let by_hand = s.start(&machines, "SYNC_MASTER", "0", Founding::FromPeers);
    let by_hand = by_hand.await;
    machines.nodes.push(by_hand);

    let elect = "electMaster --brokerName p -b 1";
    let (code, said) = machines.run("check").await;
    assert!(code == 2 && said.contains(elect), "{said}");
    assert!(!said.contains("start another slave"), "{said}");
    machines.done(&format!("{elect} -y")).await;
    machines.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_the_voters_to_start_and_else_the_replica_that_goes_on_alone() {
    let mut machines = Machines::start().await;
    for lost in machines.nodes.drain(..2) {
        stop(lost).await;
    }
    machines
        .until("check", |said| said.contains("no majority"))
        .await;
    let (code, said) = machines.run("check").await;
    let store = machines.dir.path().join("2");
    let command = format!("mqstore recover-alone {}", store.display());
    assert!(code == 2 && said.contains(&command), "{said}");
    assert!(said.contains("start n0 or n1"), "{said}");
    machines.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn elect_master_promotes_a_slave_without_its_master_only_after_a_yes() {
    let mut machines = only_a_name_server().await;
    let ports = [(); 4].map(|()| client_port().to_string());
    let own = [("listenPort", &*ports[0]), ("peerListenPort", &ports[1])];
    let master = start(&machines, "m", &own, Founding::Bootstrap);
    let own = [
        ("listenPort", &*ports[2]),
        ("peerListenPort", &ports[3]),
        ("brokerRole", "SLAVE"),
        ("brokerId", "1"),
    ];
    let slave = start(&machines, "s", &own, Founding::FromPeers);
    machines.nodes.push(slave);
    let addr = format!("127.0.0.1:{}", ports[2]);
    machines
        .until("clusterList", |out| out.contains(&addr))
        .await;
    let is_in_sync = |out: &str| out.contains("#SyncStateSetNums\t2");
    machines.until("getSyncStateSet -b p", is_in_sync).await;
    let before = machines.status("p").await;
    master.drain();
    master.hurry();
    master.stopped().await.unwrap();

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
    machines.stop().await;
}
