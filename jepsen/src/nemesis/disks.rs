//! Disks that hang, are slow, are full, or fail.

use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;

use super::context::{FaultContext, FaultOutcome, FaultRun};
use raftmq_testbed::faults::disk::ReplicaDisk;
use raftmq_verify::history::EventKind;

/// Longest hang.
const HANG: Duration = Duration::from_secs(5);
/// Ranges of the times that a slow disk hangs and works.
const SLOW: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(300));
/// Longest time until a process notices a failed disk. The flusher runs every 500 ms, and every 10 s on an idle broker.
const NOTICE_LIMIT: Duration = Duration::from_secs(30);
/// Longest time until a replica has deleted a part of its log on a full disk.
const ROOM_LIMIT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Until requests in progress are done.
const SETTLED: Duration = Duration::from_millis(300);

async fn freeze(
    context: &FaultContext,
    targets: &[usize],
    frozen: bool,
) -> Result<(), TestbedError> {
    let act = if frozen {
        ReplicaDisk::freeze
    } else {
        ReplicaDisk::thaw
    };
    for target in targets {
        context.cluster.with_disk(*target, act).await?;
    }
    Ok(())
}

/// Disks hang, for 5 s at most.
pub async fn hang(context: &FaultContext, fault: &FaultRun) -> Result<FaultOutcome, TestbedError> {
    let targets = context.targets(fault, &mut fault.random()).await;
    context.begin(fault, &targets, "");
    freeze(context, &targets, true).await?;
    context.hold(fault.hold.min(HANG)).await;
    freeze(context, &targets, false).await?;
    context.heal(fault, &targets, "");
    Ok(FaultOutcome::TookPlace)
}

/// Disks hang for short times, again and again.
pub async fn slow(context: &FaultContext, fault: &FaultRun) -> Result<FaultOutcome, TestbedError> {
    let mut random = fault.random();
    let targets = context.targets(fault, &mut random).await;
    let (until, mut times) = (Instant::now() + fault.hold, 0);
    context.begin(fault, &targets, "");
    while Instant::now() < until && !context.is_over() {
        freeze(context, &targets, true).await?;
        tokio::time::sleep(random.between(SLOW.0, SLOW.1)).await;
        freeze(context, &targets, false).await?;
        tokio::time::sleep(random.between(SLOW.0, SLOW.1)).await;
        times += 1;
    }
    context.heal(fault, &targets, &format!("{times} times"));
    Ok(FaultOutcome::when(times > 0, "the run was over"))
}

/// Disks are full.
pub async fn full(context: &FaultContext, fault: &FaultRun) -> Result<FaultOutcome, TestbedError> {
    let targets = context.targets(fault, &mut fault.random()).await;
    context.begin(fault, &targets, "");
    let mut filled = 0;
    for target in &targets {
        filled += context
            .cluster
            .with_disk(*target, ReplicaDisk::fill)
            .await?;
    }
    context.hold(fault.hold).await;
    for target in &targets {
        context
            .cluster
            .with_disk(*target, ReplicaDisk::free)
            .await?;
    }
    context.heal(fault, &targets, &format!("{} MiB were taken", filled >> 20));
    Ok(FaultOutcome::when(filled > 0, "there was no room to take"))
}

/// Other programs fill the disk and do not free it. Each replica has to make room itself. Afterwards the disks are
/// freed for the next faults.
pub async fn taken(context: &FaultContext, fault: &FaultRun) -> Result<FaultOutcome, TestbedError> {
    let targets = context.targets(fault, &mut fault.random()).await;
    let mut starts = Vec::new();
    for target in &targets {
        starts.push(context.cluster.log_start(*target).await.unwrap_or(0));
    }
    context.begin(fault, &targets, "");
    for target in &targets {
        context
            .cluster
            .with_disk(*target, ReplicaDisk::fill)
            .await?;
    }
    let deadline = Instant::now() + ROOM_LIMIT;
    let mut told = String::new();
    for (target, before) in targets.iter().zip(starts) {
        let mut start = None;
        while start.is_none_or(|start| start <= before) && Instant::now() < deadline {
            tokio::time::sleep(LOOK_EVERY).await;
            start = context.cluster.log_start(*target).await;
        }
        match start {
            Some(start) if start > before => told += &format!("n{target} begins at {start}. "),
            start => context.problem(&format!(
                "n{target} made no room on its full disk: its log began at {before}, and begins at {start:?}"
            )),
        }
    }
    context.hold(fault.hold).await;
    for target in &targets {
        context
            .cluster
            .with_disk(*target, ReplicaDisk::free)
            .await?;
    }
    context.heal(fault, &targets, &told);
    Ok(FaultOutcome::TookPlace)
}

/// Every write and fsync fails. A RaftMQ replica must end by itself with an error status.
pub async fn fsync_error(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let targets = context.targets(fault, &mut fault.random()).await;
    context.begin(fault, &targets, "");
    context.cluster.fail_disks(&targets).await?;
    let mut told = String::new();
    for target in &targets {
        let limit = if context.cluster.is_raftmq() {
            NOTICE_LIMIT
        } else {
            fault.hold
        };
        match context.cluster.wait_ended(*target, limit).await? {
            Some(end) if end.code.is_some_and(|c| c != 0) => {
                told += &format!("n{target} ended with {:?}. ", end.code);
            }
            Some(end) => context.problem(&format!("after a disk failed: {}", end.last_output)),
            None if context.cluster.is_raftmq() => {
                context.problem(&format!("n{target} runs on a disk that failed"));
            }
            None => told += &format!("n{target} ran on. "),
        }
    }
    context.hold(fault.hold).await;
    context.cluster.start_replicas(&targets).await?;
    context.heal(fault, &targets, &told);
    Ok(FaultOutcome::TookPlace)
}

/// Every write and fsync of one set's replica fails. Its process must serve the other sets on; [`other_sets`] checks
/// that. The disk is repaired while the process does not run.
///
/// [`other_sets`]: crate::checker::other_sets
pub async fn one_set(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let (cluster, mut random) = (&context.cluster, fault.random());
    let sets = cluster.sets();
    let set = sets.len() - 1;
    let mut target = context.leader_of(set, &mut random).await;
    if fault.option == Some("follower") {
        target = (target + 1) % cluster.replicas();
    }
    context.begin(fault, &[target], &sets[set]);
    cluster.fail_disks(&[target]).await?;
    let stopped = stops_serving(context, set, target).await;
    context.hold(fault.hold).await;
    if let Some(end) = cluster.wait_ended(target, Duration::ZERO).await? {
        let what = format!(
            "n{target} ended with the disk of one set: {}",
            end.last_output
        );
        context.problem(&what);
    }
    context.note(
        EventKind::Info,
        &format!("then-{}", fault.name),
        &[target],
        "gets a new disk",
    );
    tokio::time::sleep(SETTLED).await;
    cluster.start_replicas(&[target]).await?;
    context.heal(fault, &[target], "");
    let why_not = "the replica served on without its disk";
    Ok(FaultOutcome::when(stopped, why_not))
}

/// Waits until a replica of a set does not answer any more.
async fn stops_serving(context: &FaultContext, set: usize, replica: usize) -> bool {
    let addr = &context.cluster.addrs_of(set)[replica];
    let deadline = Instant::now() + NOTICE_LIMIT;
    while Instant::now() < deadline {
        if context.cluster.admin().raft_status(addr).await.is_err() {
            return true;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    false
}
