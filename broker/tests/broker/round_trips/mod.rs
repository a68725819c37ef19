//! Checks the table "Round trips" of `docs/ARCHITECTURE.md`. The clock is paused, so computing takes no time, and the
//! time of a request is the time that it has waited for the network.

mod async_master;
mod network;
mod operations;
mod ordered_pops;
mod set;

use std::time::Duration;

use futures_util::future::join_all;
use raftmq_broker::config::{AckQuorum, BrokerRole};
use tokio::time::{Instant, sleep};

use crate::harness::Change;
use network::ROUND_TRIP;
use set::SimulatedSet;

/// Time for disks and batching. Any longer wait counts as a whole round trip.
const SLACK: Duration = Duration::from_millis(10);
/// For how long all clients repeat their operations.
const LOAD_TIME: Duration = ROUND_TRIP.saturating_mul(10);

/// The suffixes of rows that need other settings than `SYNC_MASTER`.
const ASYNC: &str = ", `ASYNC_MASTER`";
const ALL: &str = ", `ackQuorum=all`";

/// The operations that have this suffix, with their counts.
fn documented(suffix: Option<&str>) -> Vec<(&'static str, Vec<u128>)> {
    let page = include_str!("../../../../docs/ARCHITECTURE.md");
    let (_, section) = page.split_once("### Round trips").expect("the section");
    let lines = section.lines().skip_while(|line| !line.starts_with("|-"));
    let rows = lines.skip(1).take_while(|line| line.starts_with('|'));
    rows.filter_map(|row| {
        let mut cells = row.trim_matches('|').split('|').map(str::trim);
        let name = cells.next()?;
        let operation = match suffix {
            Some(suffix) => name.strip_suffix(suffix)?,
            None if name.ends_with(ASYNC) || name.ends_with(ALL) => return None,
            None => name,
        };
        Some((operation, cells.map(|n| n.parse().unwrap()).collect()))
    })
    .collect()
}

/// The longest time of each operation while all of them run at a replica.
async fn under_load(set: &SimulatedSet, replica: usize, all: &[&str]) -> Vec<Duration> {
    let end = Instant::now() + LOAD_TIME;
    let repeat = async |row: usize, nth: usize| {
        let (client, mut longest) = (set.client(replica), Duration::ZERO);
        // Clients in step would share their entries, and never wait behind each other.
        let mut pause_ms = (row * 13 + nth * 29) as u64;
        while Instant::now() < end {
            pause_ms = (pause_ms + 37) % 97;
            sleep(Duration::from_millis(pause_ms)).await;
            longest = longest.max(operations::run(all[row], &client, nth).await);
        }
        longest
    };
    let longest = async |row: usize| {
        let clients = match all[row].ends_with("pop") {
            true => operations::CONSUMERS,
            false => 2,
        };
        let times = join_all((0..clients).map(|nth| repeat(row, nth))).await;
        times.into_iter().max().unwrap()
    };
    join_all((0..all.len()).map(longest)).await
}

async fn check_rows(suffix: Option<&str>, settings: impl Change) {
    let set = SimulatedSet::start(settings).await;
    let follower = (set.leader + 1) % 3;
    // This also opens the follower's connection to the leader.
    operations::prepare(&set.client(follower)).await;
    let all = Vec::from_iter(documented(None).into_iter().map(|(name, _)| name));
    let loaded = under_load(&set, set.leader, &all).await;
    let forwarded = under_load(&set, follower, &all).await;
    let (rows, mut wrong) = (documented(suffix), Vec::new());
    assert!(!rows.is_empty());
    for (operation, expected) in rows {
        sleep(2 * ROUND_TRIP).await;
        let alone = operations::run(operation, &set.client(set.leader), 0).await;
        let row = all.iter().position(|name| *name == operation).unwrap();
        let times = [alone, loaded[row], forwarded[row]];
        let waits = times.map(|time| time.saturating_sub(SLACK).as_millis());
        let counts = waits.map(|wait| wait.div_ceil(ROUND_TRIP.as_millis()));
        println!("{operation}{}: {counts:?} {times:?}", suffix.unwrap_or(""));
        if expected != counts {
            wrong.push(operation);
        }
    }
    assert!(wrong.is_empty(), "the table differs for {wrong:?}");
}

#[tokio::test(start_paused = true)]
async fn the_table_holds_with_sync_master() {
    check_rows(None, |_| {}).await;
}

#[tokio::test(start_paused = true)]
async fn the_table_holds_with_async_master() {
    check_rows(Some(ASYNC), |config| config.role = BrokerRole::AsyncMaster).await;
}

#[tokio::test(start_paused = true)]
async fn the_table_holds_with_ack_quorum_all() {
    check_rows(Some(ALL), |config| config.ack_quorum = AckQuorum::All).await;
}
