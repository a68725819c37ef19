//! A replica without a leader gets a flood of sends: the only Raft thread must still run all its tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::support::{Counter, message, options, peers, until};
use crate::log::proposal::Proposal;
use crate::options::AckLevel;
use crate::replica::Replica;

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_sends_without_a_leader_leaves_the_raft_thread_its_time() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut options = options(dir.path(), &peers, 0);
    options.waiting_room_bytes = 1 << 30;
    options.waiting_room = Duration::from_secs(60);
    let alone = Replica::open(options, Arc::new(Counter::default())).await;
    let alone = alone.expect("opens");
    let stop = Arc::new(AtomicBool::new(false));
    let sent = Arc::new(AtomicU64::new(0));
    let (sends, ends, count) = (alone.clone(), stop.clone(), sent.clone());
    let flood = std::thread::spawn(move || {
        while !ends.load(Ordering::Relaxed) {
            let proposal = Proposal {
                messages: vec![message(0, "x")],
                commands: Vec::new(),
                ack: Some(AckLevel::Majority),
                only_term: None,
                deadline: Instant::now() + Duration::from_secs(60),
            };
            sends.propose(proposal, |_| {});
            let n = count.fetch_add(1, Ordering::Relaxed) + 1;
            // Not faster than sockets could deliver them.
            if n.is_multiple_of(16) {
                std::thread::yield_now();
            }
        }
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    until("a flood waits", || sent.load(Ordering::Relaxed) > 10_000).await;
    let heart = alone.raft_runtime().spawn(async {
        let mut turns = Vec::new();
        for _ in 0..100 {
            let began = Instant::now();
            tokio::time::sleep(Duration::from_millis(10)).await;
            turns.push(began.elapsed());
        }
        turns
    });
    let mut turns = heart.await.expect("ends");
    stop.store(true, Ordering::Relaxed);
    flood.join().expect("ends");
    // A flood that occupies the thread delays turn after turn. A busy machine delays a few.
    turns.sort();
    assert!(
        turns[94] < Duration::from_millis(200),
        "a task that sleeps 10 ms had its turns after {turns:?}, {sent:?} sent"
    );
    alone.shutdown().await.expect("closes");
}
