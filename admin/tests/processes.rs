//! `mqadmin` with processes that hold several sets: a set is added, a machine is emptied, a replica moves.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use raftmq_client::Admin;
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::json;
use raftmq_testbed::cluster::loopback::LoopbackMachines;

#[path = "processes/console_and_mqadmin.rs"]
mod console_and_mqadmin;
#[path = "processes/controllers.rs"]
mod controllers;
#[path = "processes/elect_master.rs"]
mod elect_master;
#[path = "processes/external_address.rs"]
mod external_address;
#[path = "processes/hanging_disks.rs"]
mod hanging_disks;
#[path = "processes/isolated_name_server.rs"]
mod isolated_name_server;
#[path = "processes/late_changes.rs"]
mod late_changes;
#[path = "processes/lost_retries.rs"]
mod lost_retries;
#[path = "processes/moved_replicas.rs"]
mod moved_replicas;
#[path = "processes/new_sets.rs"]
mod new_sets;
#[path = "processes/partial_changes.rs"]
mod partial_changes;
#[path = "processes/removed_sets.rs"]
mod removed_sets;
#[path = "processes/replaced_machines.rs"]
mod replaced_machines;
#[path = "processes/replaced_sets.rs"]
mod replaced_sets;
#[path = "processes/role_changes.rs"]
mod role_changes;
#[path = "processes/second_site.rs"]
mod second_site;
#[path = "processes/security_dir.rs"]
mod security_dir;
#[path = "processes/standby_faults.rs"]
mod standby_faults;
#[path = "processes/topic_updates.rs"]
mod topic_updates;

/// Longest wait for something that happens by itself.
const PATIENCE: Duration = Duration::from_secs(60);

/// A name server, and machines on which nothing runs yet.
fn idle_machines(count: usize) -> LoopbackMachines {
    let settings = [
        "mappedFileSizeCommitLog=4194304",
        "drainTimeout=0",
        // A busy machine must not change the leader, or let a write time out.
        "electionTimeoutMinMs=3000",
        "electionTimeoutMaxMs=4000",
        "ackTimeoutMs=20000",
    ];
    LoopbackMachines::with_name_server(count, &settings)
}

/// Processes n0 to n2 with the set `a`, and n3 with the set `x`.
async fn two_sets() -> LoopbackMachines {
    let mut machines = idle_machines(4);
    for (set, members) in [("a", 0..3), ("x", 3..4)] {
        let peers = members
            .clone()
            .map(|n| format!("n{n}-{}", machines.peer_addr(n)));
        let peers = Vec::from_iter(peers).join(";");
        for n in members {
            let settings = [
                format!("brokerName={set}"),
                format!("raftPeers={peers}"),
                format!("raftSelfId=n{n}"),
                format!("rack=r{n}"),
            ];
            machines.start_as(n, &settings);
        }
    }
    for command in ["raftStatus -b a", "raftStatus -b x"] {
        machines
            .until(command, |out| out.contains(" leader "))
            .await;
    }
    // Commands find the replicas through the name server.
    let has_all = |out: &str| machines.addrs().iter().all(|addr| out.contains(addr));
    machines.until("clusterList", has_all).await;
    machines
}

async fn eventually<T>(what: &str, mut find: impl AsyncFnMut() -> Option<T>) -> T {
    let end = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = find().await {
            return found;
        }
        assert!(Instant::now() < end, "{what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until the name server remembers that these sets have several members.
async fn until_remembered(machines: &LoopbackMachines, sets: &[&str]) {
    let admin = machines.admin();
    eventually("the sets are remembered", async || {
        let remembered = admin.remembered_sets().await.ok()?;
        sets.iter()
            .all(|set| remembered.contains(*set))
            .then_some(())
    })
    .await;
}

/// Waits until no member of these sets is registered.
async fn until_unregistered(machines: &LoopbackMachines, sets: &[&str]) {
    let admin = machines.admin();
    eventually("the sets have left the name server", async || {
        let known = admin.cluster_info().await.ok()?.broker_addr_table;
        sets.iter()
            .all(|set| !known.contains_key(*set))
            .then_some(())
    })
    .await;
}

/// What an administrator does with the machines.
trait Administered {
    fn names_addr(&self) -> String;

    fn admin(&self) -> Admin {
        Admin::new(self.names_addr()).unwrap()
    }

    /// Runs `mqadmin`. Returns its exit status and everything that it says.
    async fn run(&self, args: &str) -> (i32, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqadmin"));
        command
            .args(args.split_whitespace())
            .env("NAMESRV_ADDR", self.names_addr())
            .stdin(Stdio::null());
        let done = tokio::task::spawn_blocking(move || command.output().unwrap());
        let done = done.await.unwrap();
        let said = [done.stdout, done.stderr].concat();
        (
            done.status.code().unwrap(),
            String::from_utf8(said).unwrap(),
        )
    }

    async fn done(&self, args: &str) -> String {
        let (code, said) = self.run(args).await;
        assert_eq!(code, 0, "{args}: {said}");
        said
    }

    async fn refused(&self, args: &str) -> String {
        let (code, said) = self.run(args).await;
        assert_eq!(code, 1, "{args}: {said}");
        said
    }

    async fn until(&self, args: &str, wanted: impl Fn(&str) -> bool) {
        let end = Instant::now() + PATIENCE;
        loop {
            let (_, said) = self.run(args).await;
            if wanted(&said) {
                return;
            }
            assert!(Instant::now() < end, "{args}: {said}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn status(&self, set: &str) -> RaftStatus {
        let command = format!("raftStatus --json -b {set}");
        // A set that was just added may not have registered yet.
        self.until(&command, |said| !said.contains("is registered"))
            .await;
        let said = self.done(&command).await;
        json::from_slice(said.as_bytes()).unwrap()
    }
}

impl Administered for LoopbackMachines {
    fn names_addr(&self) -> String {
        self.name_server(0)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_is_added_with_the_topics_of_all_sets() {
    let mut machines = two_sets().await;
    for topic in ["logs", "payments -a +message.type=FIFO", "ledger -o true"] {
        let make = format!("updateTopic -c DefaultCluster -r 4 -w 4 -t {topic}");
        machines.done(&make).await;
    }
    let only_a = format!("updateTopic -b {} -t only-a", machines.addr(0));
    machines.done(&only_a).await;
    machines
        .done("updateSubGroup -c DefaultCluster -g billing")
        .await;
    machines
        .until("topicRoute -t logs", |said| said.contains("\"a\""))
        .await;
    machines.done("sendMessage -t logs -p before").await;

    let add = format!("addSet b --on {}", machines.addrs()[..3].join(","));
    let said = machines.done(&add).await;
    for line in [
        "n2 has a replica of b\n",
        "b has 1 topic of the other sets\n",
        "have an order: ledger, payments\n",
        "At that moment the order is not kept",
    ] {
        assert!(said.contains(line), "{line}: {said}");
    }
    machines
        .until("topicRoute -t logs", |said| said.contains("\"b\""))
        .await;
    let (a, b) = (machines.status("a").await, machines.status("b").await);
    assert_eq!((a.voters.len(), b.voters.len()), (3, 3));
    assert_eq!(b.replicas[1].rack, "r1");
    assert_eq!(a.replicas[1].peer_addr, b.replicas[1].peer_addr);

    // The first set keeps its files, its ports and its messages.
    let store = machines.store(0);
    assert!(store.join("identity").exists() && store.join("sets/b/identity").exists());
    assert_eq!(a.replicas[0].client_addr, machines.addr(0));
    let kept = machines.done("printMsg -t logs").await;
    assert!(kept.contains("before"), "{kept}");

    let again = machines.done(&add).await;
    assert!(again.contains("n0 has a replica of b already\n"), "{again}");
    assert!(again.contains("b has 0 topics"), "{again}");
    let elsewhere = format!("addSet x --on {}", machines.addrs()[..3].join(","));
    let refused = machines.refused(&elsewhere).await;
    assert!(refused.contains("there is a set x already"), "{refused}");
    let twice = format!("addSet y --on {0},{0}", machines.addr(0));
    let refused = machines.refused(&twice).await;
    assert!(
        refused.contains("two of the processes are called n0"),
        "{refused}"
    );
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_whose_members_are_down_is_created_again_only_with_the_flag() {
    let mut machines = two_sets().await;
    until_remembered(&machines, &["a"]).await;
    (0..3).for_each(|machine| machines.kill(machine));
    until_unregistered(&machines, &["a"]).await;
    let add = format!("addSet a -y --on {}", machines.addr(3));
    let refused = machines.refused(&add).await;
    assert!(refused.contains("remember a set a,"), "{refused}");
    let said = machines.done(&format!("{add} --accept-data-loss")).await;
    assert!(said.contains("n3 leads a\n"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_is_emptied_and_its_replica_moves() {
    let mut machines = two_sets().await;
    let addrs = machines.addrs();
    let add = format!("addSet b --on {}", addrs[..3].join(","));
    machines.done(&add).await;

    let said = machines
        .done(&format!("drainMachine -b {}", addrs[0]))
        .await;
    assert!(
        said.contains("n0 leads no set and can be stopped."),
        "{said}"
    );
    for set in ["a", "b"] {
        assert_ne!(machines.status(set).await.leader_name, "n0");
        // A set that has kept its leader may show a cached status.
        eventually("n0 is shown as drained", async || {
            machines.status(set).await.replicas[0].drained.then_some(())
        })
        .await;
    }
    machines
        .done(&format!("drainMachine -b {}", addrs[1]))
        .await;
    assert_eq!(machines.status("a").await.leader_name, "n2");
    let refused = machines
        .refused(&format!("drainMachine -b {}", addrs[2]))
        .await;
    assert!(
        refused.contains("nothing was changed")
            && refused.contains("b: n0 is drained, n1 is drained"),
        "{refused}"
    );
    for addr in &addrs[..2] {
        machines
            .done(&format!("drainMachine --undo -b {addr}"))
            .await;
    }
    let plan = machines.done("rebalance --dry-run").await;
    assert_eq!(plan.lines().count(), 1 + 3, "{plan}");
    assert!(!plan.contains("drained"), "{plan}");

    let go = format!("moveReplica --set b --from {} --to {}", addrs[1], addrs[3]);
    let said = machines.done(&go).await;
    for line in [
        "n3 is a voter of b\n",
        "n1 is removed from b\n",
        "n1 has no replica of b any more\n",
    ] {
        assert!(said.contains(line), "{line}: {said}");
    }
    let moved = machines.status("b").await;
    let names: Vec<_> = moved.replicas.iter().map(|r| &r.name[..]).collect();
    assert_eq!((names, moved.voters.len()), (vec!["n0", "n2", "n3"], 3));
    let again = machines.done(&go).await;
    assert_eq!(again, "n3 has the replica of b already\n");
    let back = format!("moveReplica --set b --from {} --to {}", addrs[1], addrs[1]);
    let refused = machines.refused(&back).await;
    assert!(refused.contains("both addresses lead to n1"), "{refused}");
    machines.stop_all();
}
