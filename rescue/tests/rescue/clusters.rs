//! The commands of `docs/recovery.md` on clusters that `mqbroker --cluster` starts.

use std::path::Path;

use raftmq_testbed::cluster::loopback::{LoopbackMachines, TestProcess, address};

use crate::machines::{send, until_it_has, until_three_vote};
use crate::tool::{Ran, mqstore, patiently, tree};
use crate::with_bucket::TestBucket;

const SETS: [&str; 3] = ["broker-a", "broker-b", "broker-c"];

/// Sends some messages that name their set.
pub async fn fill(port: u16, set: &str) -> Vec<String> {
    let bodies: Vec<String> = (0..5).map(|n| format!("message {n} of {set}")).collect();
    for body in &bodies {
        send(port, body).await;
    }
    bodies
}

/// Whether the log below a directory has the last of these messages.
fn has_last(segments: &Path, bodies: &[String]) -> bool {
    let last = bodies.last().expect("a message").as_bytes();
    let files = segments.is_dir().then(|| tree(segments));
    let mut files = files.into_iter().flatten();
    files.any(|(_, (bytes, _))| memchr::memmem::find(&bytes, last).is_some())
}

pub fn in_backup(backup: &Path, set: &str, bodies: &[String]) -> bool {
    has_last(&backup.join("sets").join(set).join("segments"), bodies)
}

pub fn at_peer_port(
    machines: &LoopbackMachines,
    machine: usize,
    command: &str,
    dir: Option<&Path>,
) -> Ran {
    let (addr, option, secret) = (
        machines.peer_addr(machine),
        "--peer-secret-file",
        &machines.secret,
    );
    match dir {
        Some(dir) => mqstore(&[&command, &addr, &dir, &option, secret]),
        None => mqstore(&[&command, &addr, &option, secret]),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_three_is_backed_up_while_it_runs_and_restored_with_every_set() {
    let mut machines = LoopbackMachines::start(3);
    let mut sent = Vec::new();
    for (number, set) in SETS.iter().enumerate() {
        sent.push(fill(machines.port(0, number), set).await);
    }
    let backup = machines.dir.path().join("backup");
    patiently("the copied machine has applied all messages", async || {
        let ran = at_peer_port(&machines, 1, "backup", Some(&backup));
        let mut all = SETS.iter().zip(&sent);
        let is_whole = all.all(|(set, bodies)| in_backup(&backup, set, bodies));
        is_whole && ran.code == Some(0) && ran.err.is_empty()
    })
    .await;
    let checked = at_peer_port(&machines, 1, "check", None).good();
    assert!(
        checked.ends_with("Good sets: broker-a, broker-b, broker-c. Damaged: none.\n"),
        "{checked}"
    );
    let why = mqstore(&[&"backup", &machines.peer_addr(1), &backup]).refused();
    assert!(why.contains("--peer-secret-file"), "{why}");
    machines.kill_all();
    machines.delete_all_stores();

    let store = machines.store(0);
    let restored = mqstore(&[&"restore", &backup, &store, &"--raft-self-id", &"n0"]);
    assert_eq!(restored.err, "", "nothing is missing");
    restored.good();
    mqstore(&[&"check", &store]).good();
    machines.start_all();
    for (number, bodies) in sent.iter_mut().enumerate() {
        until_three_vote(machines.port(0, number)).await;
        send(machines.port(2, number), "afterwards").await;
        bodies.push("afterwards".to_owned());
        for machine in 0..3 {
            until_it_has(machines.port(machine, number), bodies).await;
        }
    }

    // What an older mqstore made of this cluster: the first set, without a record of the others.
    let old = backup.join("sets/broker-a");
    std::fs::remove_file(old.join("cluster.json")).unwrap();
    let restored = mqstore(&[&"restore", &old, &machines.dir.path().join("old")]);
    assert!(
        restored.err.contains("lacks at least broker-b, broker-c"),
        "{restored:#?}"
    );
    restored.good();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_of_four_names_the_set_that_it_does_not_hold() {
    let mut machines = LoopbackMachines::start(4);
    // Each set with a machine that holds it, and its number there.
    let places = [
        ("broker-a", 0, 0),
        ("broker-b", 1, 1),
        ("broker-c", 0, 1),
        ("broker-d", 0, 2),
    ];
    let mut sent = Vec::new();
    for (set, machine, number) in places {
        sent.push(fill(machines.port(machine, number), set).await);
    }
    let backup = machines.dir.path().join("backup");
    let has = |nth: usize| in_backup(&backup, places[nth].0, &sent[nth]);
    patiently("the backup names broker-b", async || {
        let ran = at_peer_port(&machines, 0, "backup", Some(&backup));
        let names_it = ran
            .err
            .contains("lacks these sets of the cluster: broker-b.");
        names_it && ran.code == Some(0) && [0, 2, 3].into_iter().all(has)
    })
    .await;
    let checked = at_peer_port(&machines, 0, "check", None);
    assert!(checked.err.ends_with(": broker-b\n"), "{checked:#?}");
    let part = mqstore(&[&"restore", &backup, &machines.dir.path().join("part")]);
    assert!(
        part.err
            .contains("lacks these sets of the cluster: broker-b."),
        "{part:#?}"
    );

    patiently("another machine adds it", async || {
        let ran = at_peer_port(&machines, 1, "backup", Some(&backup));
        assert!(
            !ran.err.contains("lacks") || ran.code != Some(0),
            "{ran:#?}"
        );
        ran.code == Some(0) && (0..4).all(has)
    })
    .await;
    machines.kill_all();
    machines.delete_all_stores();
    let all = machines.dir.path().join("all");
    let wrong = mqstore(&[&"restore", &backup, &all, &"--raft-self-id", &"n0"]);
    assert!(
        wrong.err.contains("n0 was no member of broker-b"),
        "{wrong:#?}"
    );
    for (set, machine, _) in places {
        let (store, name) = (
            machines.store(machine),
            format!("--raft-self-id=n{machine}"),
        );
        mqstore(&[&"restore", &backup, &store, &name, &"--set", &set]).good();
    }
    machines.start_all();
    for ((_, machine, number), bodies) in places.into_iter().zip(&sent) {
        until_three_vote(machines.port(machine, number)).await;
        until_it_has(machines.port(machine, number), bodies).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn recover_alone_lists_all_sets_and_changes_only_the_named_one() {
    let mut machines = LoopbackMachines::start(3);
    let store = machines.store(0);
    let mut sent = Vec::new();
    for (number, set) in SETS.iter().enumerate() {
        let bodies = fill(machines.port(0, number), set).await;
        until_three_vote(machines.port(0, number)).await;
        let log = store.join("sets").join(set).join("commitlog/segments");
        patiently("the first machine has them", async || {
            has_last(&log, &bodies)
        })
        .await;
        sent.push(bodies);
    }
    machines.kill_all();
    let secret = format!("--peer-secret-file={}", machines.secret.display());
    let before = tree(&store);
    for ran in [
        mqstore(&[&"recover-alone", &store, &secret]),
        mqstore(&[&"recover-alone", &store, &secret, &"--yes"]),
        mqstore(&[&"recover-alone", &store, &secret, &"--set=broker-b"]),
    ] {
        let members = format!("members n0 (here), n1 at {}", machines.peer_addr(1));
        for set in SETS {
            let begins = format!("  {set}: last entry ");
            let lists = |line: &str| line.starts_with(&begins) && line.contains(&members);
            assert!(ran.out.lines().any(lists), "{ran:#?}");
        }
        assert!(ran.refused().contains("nothing was changed"));
    }
    assert!(tree(&store) == before);

    // The process of another member runs, without this set.
    let port = format!("listenPort={}", machines.ports[1]);
    let file = format!("peerSecretFile={}", machines.secret.display());
    let other = machines.dir.path().join("other");
    let other = TestProcess::broker(&other, &["--bootstrap", "brokerName=other", &port, &file]);
    send(machines.ports[1], "it runs").await;
    let said = mqstore(&[&"recover-alone", &store, &secret, &"--set=broker-b", &"-y"]).good();
    assert!(said.contains("Changed: broker-b."), "{said}");
    drop(other);
    let changed = store.join("sets/broker-b");
    let [before, after] = [before, tree(&store)].map(|mut files| {
        files.retain(|path, _| !path.starts_with(&changed));
        files
    });
    assert!(before == after, "the other sets are as they were");

    for machine in [1, 2] {
        std::fs::remove_dir_all(machines.store(machine).join("sets/broker-b")).unwrap();
    }
    machines.start_all();
    for (number, bodies) in sent.iter().enumerate() {
        until_three_vote(machines.port(0, number)).await;
        until_it_has(machines.port(0, number), bodies).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_refuses_to_mix_the_backups_of_two_clusters() {
    let bucket = TestBucket::new();
    let url = format!("tieredStoreUrl={}", bucket.url());
    let list = async || bucket.mqstore(&["--list"]).await.out;
    let mut ids = Vec::new();
    // The cluster name is the same, as it is by default.
    for _ in 0..2 {
        let machines = LoopbackMachines::start_with(3, &[&url, "tieredStoreUploadInterval=50"]);
        let own = address(machines.port(0, 0));
        patiently(
            "a backup names its machines and the other sets",
            async || {
                send(machines.port(0, 0), "body").await;
                let listed = list().await;
                let line = listed.lines().find(|line| line.contains(&own));
                let beside = line.and_then(|line| line.split_once(", beside ")?.1.split_once(", "));
                beside.is_some_and(|(b, c)| {
                    let backed_up = |one: &str| listed.contains(&one.replace(' ', ", cluster id "));
                    backed_up(b) && backed_up(c)
                })
            },
        )
        .await;
        let listed = list().await;
        let line = listed.lines().find(|line| line.contains(&own)).unwrap();
        assert!(line.contains("it ran in DefaultCluster on "), "{line}");
        let words = line.split([' ', ',', ':']).filter(|word| word.len() >= 32);
        ids.push(Vec::from_iter(words.map(str::to_owned)));
    }
    let restore = async |ids: [&String; 3]| {
        let options = ids.map(|id| ["--cluster-id", id]).concat();
        bucket
            .restore(&[&options[..], &["--raft-self-id", "n0"]].concat())
            .await
            .0
    };
    let why = restore([&ids[0][0], &ids[1][1], &ids[0][2]])
        .await
        .refused();
    assert!(why.contains("not written by one cluster"), "{why}");
    restore([&ids[0][0], &ids[0][1], &ids[0][2]]).await.good();
}
