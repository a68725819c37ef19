//! The oldest part of the log is deleted while a replica still needs it.

use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;

use super::context::{FaultContext, FaultOutcome, FaultRun};
use super::files::recover;
use raftmq_verify::history::EventKind;

/// Longest time until the log begins after the end of the stopped replica's log.
const LIMIT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Settings that make everything expired and the disk look full.
const SHORT: [(&str, &str); 2] = [
    ("fileReservedTime", "0"),
    ("diskSpaceCleanForciblyRatio", "1"),
];
/// The default values.
const ENOUGH: [(&str, &str); 2] = [
    ("fileReservedTime", "72"),
    ("diskSpaceCleanForciblyRatio", "85"),
];

/// A follower is dead while the leader deletes the log beyond the follower's end. The follower comes back and needs a
/// snapshot.
pub async fn trim_past(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let mut random = fault.random();
    let leader = context.leader(&mut random).await;
    let mut others: Vec<_> = (0..context.cluster.replicas()).collect();
    others.retain(|replica| *replica != leader);
    let victim = others.swap_remove(random.below(others.len()));
    let has = context.cluster.log_end(victim).await.unwrap_or(i64::MAX);
    context.begin(fault, &[victim], "killed");
    context.cluster.kill(&[victim]).await?;
    context.cluster.configure(leader, &SHORT).await?;
    let deadline = Instant::now() + LIMIT;
    let mut start = None;
    while Instant::now() < deadline && !context.is_over() && start.is_none_or(|s| s <= has) {
        tokio::time::sleep(LOOK_EVERY).await;
        start = context.cluster.log_start(leader).await;
    }
    context.cluster.configure(leader, &ENOUGH).await?;
    let told = format!("n{victim} has {has} bytes, the log of n{leader} begins at {start:?}");
    let then = format!("then-{}", fault.name);
    context.note(EventKind::Info, &then, &[leader], &told);
    context.cluster.start_replicas(&[victim]).await?;
    let told = recover(context, fault, victim, Vec::new()).await?;
    context.heal(fault, &[victim], told);
    let past = start.is_some_and(|start| start > has);
    Ok(FaultOutcome::when(past, "the log was not given up in time"))
}
