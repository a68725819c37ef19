//! Real file systems that other programs fill to the last byte. No program frees space, and at some point the others
//! stop writing: the replicas make room by themselves.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command as Program;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_store::StoreError;

use super::support::{
    Counter, PATIENCE, bodies, message, options, peers, read_bodies, send, serving, transfer, until,
};
use crate::error::RaftError;
use crate::members::membership::answers;
use crate::options::Peer;
use crate::replica::Replica;
use crate::{Command, OffsetCommit, ProposeError};

const SEGMENT: u64 = 1 << 20;
/// Segments of log when the other programs begin to write.
const FILLED: u64 = 12;
/// Size of a disk, MiB.
const DISK: u64 = 96;
/// One file system that can reserve space, and one that cannot: there, writes fail on a full disk.
const FILE_SYSTEMS: [&str; 2] = ["ext4", "ext2"];

/// Says that a test cannot run here. It writes past the capture of `cargo test`, which shows nothing of a test that passes.
fn skip(why: &str) {
    let _ = writeln!(std::io::stderr(), "skipped: {why}");
}

/// A small file system in a file. It is unmounted when the value is dropped.
struct Disk {
    dir: PathBuf,
}

impl Disk {
    /// `None`: this process may not mount.
    fn mount(at: &Path, file_system: &str) -> Option<Self> {
        Self::of_size(DISK, at, file_system)
    }

    /// A disk of so many MiB.
    fn of_size(size: u64, at: &Path, file_system: &str) -> Option<Self> {
        let image = at.with_extension("image");
        let file = File::create(&image).expect("made");
        file.set_len(size << 20).expect("sparse");
        std::fs::create_dir_all(at).expect("made");
        let run = |program: &str, args: &[&str], paths: &[&Path]| {
            let ran = Program::new(program).args(args).args(paths).output();
            ran.is_ok_and(|out| out.status.success())
        };
        let made = run(
            &format!("mkfs.{file_system}"),
            &["-q", "-F", "-m", "0"],
            &[&image],
        );
        let mounted = made && run("mount", &["-o", "loop"], &[&image, at]);
        if !mounted {
            skip(&format!(
                "mounting {file_system} needs root, mkfs and a loop device"
            ));
        }
        mounted.then(|| Self { dir: at.to_owned() })
    }

    /// Other programs use every free byte until `until`.
    fn take_all(&self, until: Instant) {
        let path = self.dir.join("of-others");
        let file = File::options().append(true).create(true).open(path);
        let mut file = file.expect("made");
        loop {
            for piece in [1 << 20, 4096, 1] {
                while file.write_all(&vec![1; piece]).is_ok() {}
            }
            if Instant::now() >= until {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Program::new("umount").arg("-l").arg(&self.dir).output();
    }
}

async fn open(dir: &Path, peers: &[Peer], nth: usize) -> Replica {
    open_with(SEGMENT, dir, peers, nth).await
}

async fn open_with(segment_size: u64, dir: &Path, peers: &[Peer], nth: usize) -> Replica {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let mut options = options(dir, peers, nth);
        options.segment_size = segment_size;
        match Replica::open(options, Arc::new(Counter::default())).await {
            Ok(replica) => return replica,
            // On a busy machine the last process may hold the port a little longer.
            Err(RaftError::Listen { .. }) if Instant::now() < deadline => {}
            Err(error) => panic!("n{nth} does not start: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn body(nth: usize) -> String {
    format!("{nth:06}").repeat(8_000)
}

/// Near the end of a segment, waits until the replica has made the next one or knows that it cannot. Another thread does that. A
/// message that overtakes it is not refused: it waits for room, and its outcome is unknown.
async fn until_next_segment_is_tried(replica: &Replica) {
    let options = &replica.shared().options;
    let end = replica.log_range().1 as u64;
    let next = end.next_multiple_of(options.segment_size);
    if end > 0 && next - end < 2 * body(0).len() as u64 {
        let file = options
            .store_dir
            .join(format!("commitlog/segments/{next:020}"));
        until("the next segment is tried", || {
            replica.is_full() || file.exists()
        })
        .await;
    }
}

/// Sends until `enough`; false when a message is refused for the full disk.
async fn fill(
    replicas: &[Option<Replica>],
    sent: &mut Vec<String>,
    enough: impl Fn(&Replica) -> bool,
) -> bool {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let leader = serving(replicas).await;
        let replica = replicas[leader].as_ref().expect("runs");
        if enough(replica) {
            return true;
        }
        until_next_segment_is_tried(replica).await;
        let next = body(sent.len());
        match send(replica, vec![message(0, &next)], None).await {
            Ok(_) => sent.push(next),
            Err(ProposeError::DiskFull) => return false,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
    }
}

/// Commits offsets, some kilobytes at a time, until they are refused, too.
async fn commit_until_refused(replica: &Replica) -> ProposeError {
    for round in 0..10_000 {
        let commit = |queue_id| OffsetCommit {
            group: format!("{:0200}", round % 7),
            topic: "T".into(),
            queue_id,
            offset: round,
        };
        let offsets = (0..40).map(commit).collect();
        let committed = replica.propose_commands(vec![Command::CommitOffsets { offsets }]);
        if let Err(error) = committed.await {
            return error;
        }
    }
    panic!("the log has no end");
}

/// The decisions of a broker on a full disk: the leader deletes the oldest part of the log on all replicas, and a
/// follower with a full disk on itself only.
async fn make_room(replicas: &[Option<Replica>]) {
    let leader = serving(replicas).await;
    for (nth, replica) in replicas.iter().enumerate() {
        let Some(replica) = replica else { continue };
        let start = replica.log_range().0 as u64;
        let mut later = replica.boundaries().into_iter().map(|point| point.position);
        let Some(position) = later.find(|position| *position > start) else {
            continue;
        };
        if !replica.is_full() || replica.not_yet_free() > 0 {
            continue;
        }
        if nth == leader {
            let trim = replica.propose_commands(vec![Command::TrimTo { position }]);
            let trimmed = trim.await;
            assert!(
                !matches!(trimmed, Err(ProposeError::DiskFull)),
                "there is always a place for it"
            );
        } else {
            replica.trim_alone(position);
        }
    }
}

/// Waits until messages are accepted again and every replica has them.
async fn until_healed(replicas: &[Option<Replica>], sent: &mut Vec<String>) {
    let deadline = Instant::now() + Duration::from_secs(90);
    let wanted = sent.len() + 3 * (SEGMENT as usize / body(0).len());
    loop {
        make_room(replicas).await;
        fill(replicas, sent, |_| sent_enough(replicas, wanted)).await;
        let all = replicas.iter().flatten();
        let healed = all.clone().all(|r| !r.is_full());
        let leader = replicas[serving(replicas).await].as_ref().expect("runs");
        let (_, end) = leader.log_range();
        if healed && sent.len() >= wanted && all.clone().all(|r| r.log_range().1 >= end) {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "no room: {:?}",
            all.map(|r| (r.log_range(), r.is_full(), r.space().ok()))
                .collect::<Vec<_>>()
        );
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

fn sent_enough(replicas: &[Option<Replica>], wanted: usize) -> bool {
    let max = |r: &Replica| r.queue_range("T", 0).map_or(0, |(_, max)| max as usize);
    replicas.iter().flatten().map(max).max() >= Some(wanted)
}

/// Checks that every replica has the messages that were not deleted, and no others.
async fn check(replicas: &[Option<Replica>], sent: &[String]) {
    for replica in replicas.iter().flatten() {
        // A replica applies the last ones a little later, and its queues follow the log's start within a second or so.
        let deadline = Instant::now() + PATIENCE;
        let (min, stored) = loop {
            let (min, max) = replica.queue_range("T", 0).expect("a queue");
            // The last trim may take effect during the read.
            match read_bodies(replica, 0, min..max) {
                Ok(stored)
                    if replica.queue_range("T", 0) == Some((min, max))
                        && max == sent.len() as i64 =>
                {
                    break (min, stored);
                }
                Ok(_) | Err(StoreError::Expired { .. } | StoreError::NotLocal { .. }) => {}
                Err(error) => panic!("{error}"),
            }
            assert!(Instant::now() < deadline, "{max} of {}", sent.len());
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        assert!(stored == sent[min as usize..], "other messages");
    }
}

async fn close(replica: &mut Option<Replica>) {
    if let Some(replica) = replica.take() {
        // On a full disk it returns that not all data is written.
        let _ = replica.shutdown().await;
    }
}

async fn with_log(dir: &Path, peers: &[Peer]) -> (Vec<Option<Replica>>, Vec<String>) {
    let mut replicas = Vec::new();
    for nth in 0..peers.len() {
        replicas.push(Some(open(dir, peers, nth).await));
    }
    let mut sent = Vec::new();
    let enough = |r: &Replica| r.log_range().1 as u64 >= FILLED * SEGMENT;
    assert!(fill(&replicas, &mut sent, enough).await, "there is room");
    // The housekeeping writes within a second or two.
    let deadline = Instant::now() + PATIENCE;
    let ready = |r: &Replica| r.boundaries().len() as u64 >= FILLED - 1;
    while !replicas.iter().flatten().all(ready) {
        assert!(Instant::now() < deadline, "a boundary has no snapshot");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    (replicas, sent)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_one_makes_room_on_a_disk_that_nobody_frees() {
    for file_system in FILE_SYSTEMS {
        let dir = tempfile::tempdir().expect("temp dir");
        let Some(disk) = Disk::mount(&dir.path().join("n0"), file_system) else {
            continue;
        };
        let peers = peers(1);
        let (mut replicas, mut sent) = with_log(dir.path(), &peers).await;
        disk.take_all(Instant::now() + Duration::from_secs(2));
        assert!(!fill(&replicas, &mut sent, |_| false).await);
        let refused = commit_until_refused(replicas[0].as_ref().expect("runs")).await;
        assert_eq!(refused, ProposeError::DiskFull, "{file_system}");
        // Once more with a new process on the full disk.
        close(&mut replicas[0]).await;
        replicas[0] = Some(open(dir.path(), &peers, 0).await);
        until_healed(&replicas, &mut sent).await;
        check(&replicas, &sent).await;
        close(&mut replicas[0]).await;
        replicas[0] = Some(open(dir.path(), &peers, 0).await);
        serving(&replicas).await;
        check(&replicas, &sent).await;
        close(&mut replicas[0]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_without_space_for_a_second_segment_takes_messages_again_and_again() {
    /// Beside this segment, 32 MiB for the metadata's write-ahead log, and the rest, some 12 MiB are free.
    const LARGE: u64 = 24 << 20;
    for file_system in FILE_SYSTEMS {
        let dir = tempfile::tempdir().expect("temp dir");
        let at = dir.path().join("n0");
        let Some(_disk) = Disk::of_size(84, &at, file_system) else {
            continue;
        };
        let peers = peers(1);
        let mut replicas = [Some(open_with(LARGE, dir.path(), &peers, 0).await)];
        let mut sent = Vec::new();
        let deadline = Instant::now() + Duration::from_secs(90);
        let enough = |r: &Replica| r.log_range().1 as u64 > LARGE * 5 / 2;
        while !fill(&replicas, &mut sent, enough).await {
            let replica = replicas[0].as_ref().expect("runs");
            let (range, space) = (replica.log_range(), replica.space());
            let in_time = Instant::now() < deadline;
            assert!(in_time, "{file_system}: {range:?}, {space:?}");
            make_room(&replicas).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        check(&replicas, &sent).await;
        close(&mut replicas[0]).await;
    }
}

async fn three(full: &[usize], restarts: bool) {
    for file_system in FILE_SYSTEMS {
        let dir = tempfile::tempdir().expect("temp dir");
        let disks: Vec<Disk> = (0..3)
            .filter_map(|nth| Disk::mount(&dir.path().join(format!("n{nth}")), file_system))
            .collect();
        if disks.len() < 3 {
            continue;
        }
        let peers = peers(3);
        let (mut replicas, mut sent) = with_log(dir.path(), &peers).await;
        let leader = serving(&replicas).await;
        let full: Vec<usize> = full.iter().map(|nth| (leader + nth) % 3).collect();
        for nth in &full {
            disks[*nth].take_all(Instant::now());
        }
        let wanted = sent.len() + 2 * SEGMENT as usize / body(0).len();
        fill(&replicas, &mut sent, |_| sent_enough(&replicas, wanted)).await;
        if restarts {
            for nth in &full {
                close(&mut replicas[*nth]).await;
                replicas[*nth] = Some(open(dir.path(), &peers, *nth).await);
            }
        }
        until_healed(&replicas, &mut sent).await;
        check(&replicas, &sent).await;
        for replica in &mut replicas {
            close(replica).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_disk_is_full_makes_room_and_catches_up() {
    three(&[1], false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_whose_disks_are_all_full_makes_room_through_restarts() {
    three(&[0, 1, 2], true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_cannot_write_counts_as_silent_and_holds_no_trim_back() {
    let dir = tempfile::tempdir().expect("temp dir");
    let Some(disk) = Disk::mount(&dir.path().join("n2"), "ext4") else {
        return;
    };
    let (mut replicas, mut sent) = with_log(dir.path(), &peers(3)).await;
    let replica = |nth: usize| replicas[nth].as_ref().expect("runs");
    let mut write_segments = async || {
        let wanted = sent.len() + 3 * SEGMENT as usize / body(0).len();
        assert!(fill(&replicas, &mut sent, |_| sent_enough(&replicas, wanted)).await);
    };
    transfer(replica(serving(&replicas).await), Some("n0")).await;
    disk.take_all(Instant::now());
    write_segments().await;
    until("n2 is silent", || {
        let shared = replica(0).shared();
        let (raft, call) = shared.core.get().expect("a core");
        !answers(
            &shared.lag.progress(raft, call.from),
            &replica(2).role().me.node_id,
        )
    })
    .await;

    // The first request of the next leader is never confirmed.
    transfer(replica(0), Some("n1")).await;
    let (leader, elected_at) = (replica(1), replica(1).log_range().1 as u64);
    write_segments().await;
    let boundary = || {
        let mut positions = leader.boundaries().into_iter().map(|point| point.position);
        positions.find(|position| *position > elected_at + SEGMENT)
    };
    until("a boundary", || boundary().is_some()).await;
    let position = boundary().expect("a boundary");
    let trim = leader.propose_commands(vec![Command::TrimTo { position }]);
    trim.await.expect("committed");
    until("trimmed", || leader.log().start() > elected_at).await;
    for replica in &mut replicas {
        close(replica).await;
    }
}

/// A small file system of its own; gone with the value.
struct Tmpfs(tempfile::TempDir);

impl Tmpfs {
    /// `None` where one may not mount.
    fn mount(size: &str) -> Option<Self> {
        let dir = tempfile::tempdir().expect("temp dir");
        let mounted = std::process::Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"])
            .arg(dir.path())
            .output();
        mounted
            .is_ok_and(|out| out.status.success())
            .then_some(Self(dir))
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount")
            .arg("-l")
            .arg(self.0.path())
            .output();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_without_any_space_left_is_survived() {
    let Some(disk) = Tmpfs::mount("32m") else {
        skip("mounting a tmpfs needs root");
        return;
    };
    let ballast = disk.0.path().join("ballast");
    std::fs::write(&ballast, vec![1; 12 << 20]).expect("written");
    let peers = peers(1);
    let mut options = options(disk.0.path(), &peers, 0);
    options.segment_size = 1 << 20;
    let replica = Replica::open(options, Arc::new(Counter::default()))
        .await
        .expect("opens");
    let replicas = [Some(replica.clone())];
    serving(&replicas).await;
    let mut sent = Vec::new();
    let refused = loop {
        until_next_segment_is_tried(&replica).await;
        let body = format!("{:06}", sent.len()).repeat(8_000);
        match send(&replica, vec![message(0, &body)], None).await {
            Ok(_) => sent.push(body),
            Err(error) => break error,
        }
        assert!(sent.len() < 1_000, "32 MiB are never full");
    };
    assert_eq!(refused, crate::ProposeError::DiskFull);
    // No byte is free: state changes are still accepted, and wait.
    let mut rest = std::fs::File::create(disk.0.path().join("rest")).expect("made");
    while std::io::Write::write_all(&mut rest, &[1; 4096]).is_ok() {}
    let offsets = vec![Command::CommitOffsets {
        offsets: vec![crate::OffsetCommit {
            group: "g".into(),
            topic: "T".into(),
            queue_id: 0,
            offset: 3,
        }],
    }];
    let waiting = tokio::spawn({
        let replica = replica.clone();
        async move { replica.propose_commands(offsets).await }
    });
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(bodies(&replica, 0), sent, "reads go on");
    std::fs::remove_file(&ballast).expect("removed");
    std::fs::remove_file(disk.0.path().join("rest")).expect("removed");
    let _ = waiting.await.expect("ends");
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = send(&replica, vec![message(0, "again")], None).await {
        assert!(Instant::now() < deadline, "{error}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    sent.push("again".to_owned());
    assert_eq!(bodies(&replica, 0), sent);
    drop(replicas);
    replica.shutdown().await.expect("closes");
}
