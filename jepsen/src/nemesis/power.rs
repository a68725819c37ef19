//! Power failures: everything that was not fsynced is lost, and the replica starts with a new boot id. Also lost disks.

use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;

use super::context::{FaultContext, FaultOutcome, FaultRun};
use super::network;
use raftmq_testbed::random::Random;
use raftmq_verify::history::EventKind;

/// Until requests in progress are done, flushes included.
const SETTLED: Duration = Duration::from_millis(500);
/// Time for the remaining replicas to elect a leader, if they may.
const ELECTION: Duration = Duration::from_secs(4);
const NOT_RUNNING: &str = "no replica was running";

/// Replicas without power for the length of the fault.
pub async fn power(context: &FaultContext, fault: &FaultRun) -> Result<FaultOutcome, TestbedError> {
    let targets = context.targets(fault, &mut fault.random()).await;
    context.begin(fault, &targets, "");
    let off = context.cluster.power_off(&targets).await?;
    context.hold(fault.hold).await;
    context.cluster.start_replicas(&targets).await?;
    context.heal(fault, &targets, "");
    Ok(FaultOutcome::when(!off.is_empty(), NOT_RUNNING))
}

/// The leader loses power and is back at once, perhaps before the others notice.
pub async fn leader_fast(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let leader = [context.leader(&mut fault.random()).await];
    let began = Instant::now();
    context.begin(fault, &leader, "");
    let off = context.cluster.power_off(&leader).await?;
    context.cluster.start_replicas(&leader).await?;
    let away = began.elapsed().as_millis();
    context.heal(fault, &leader, &format!("away for {away} ms"));
    context.hold(fault.hold).await;
    Ok(FaultOutcome::when(!off.is_empty(), NOT_RUNNING))
}

/// How replicas are separated from the others.
#[derive(Clone, Copy)]
enum Away {
    /// Their links are cut.
    Cut,
    /// Their processes are stopped (SIGSTOP).
    Held,
}

impl Away {
    async fn keep(
        self,
        context: &FaultContext,
        replicas: &[usize],
        on: bool,
    ) -> Result<(), TestbedError> {
        match self {
            Self::Cut => {
                let links = context.cluster.network()?;
                let pairs: Vec<_> = replicas.iter().flat_map(|r| links.peers(*r)).collect();
                network::cut(context, &pairs, on).await
            }
            Self::Held => context.cluster.hold(replicas, on).await.map(drop),
        }
    }
}

/// A minority without the leader, and the remaining majority.
fn sides(leader: usize, replicas: usize, random: &mut Random) -> (Vec<usize>, Vec<usize>) {
    let mut stale: Vec<_> = (0..replicas).filter(|r| *r != leader).collect();
    random.shuffle(&mut stale);
    let mut holders = stale.split_off(replicas.saturating_sub(1) / 2);
    holders.push(leader);
    (stale, holders)
}

/// A minority is away while the majority takes writes. Then one replica of the majority loses power, the others of it
/// go away, and the minority comes back. Only the replica that lost power has the new writes, so the new leader must
/// have them from it.
async fn crash_among_stale(
    context: &FaultContext,
    fault: &FaultRun,
    away: Away,
) -> Result<FaultOutcome, TestbedError> {
    let mut random = fault.random();
    let leader = context.leader(&mut random).await;
    let (stale, mut holders) = sides(leader, context.cluster.replicas(), &mut random);
    let victim = holders.swap_remove(random.below(holders.len()));
    let plan = format!("away; then n{victim} loses power and {holders:?} go away instead");
    context.begin(fault, &stale, &plan);
    away.keep(context, &stale, true).await?;
    context.hold(SETTLED).await;
    let before = context.acknowledged();
    context.hold(fault.hold).await;
    let acknowledged = context.acknowledged() - before;
    let committed = common_end(context, &holders, victim).await;
    context.hold(SETTLED).await;
    let off = context.cluster.power_off(&[victim]).await?;
    away.keep(context, &holders, true).await?;
    away.keep(context, &stale, false).await?;
    context.cluster.start_replicas(&[victim]).await?;
    let then = format!("then-{}", fault.name);
    let told = format!("{acknowledged} writes were acknowledged without {stale:?}");
    context.note(EventKind::Info, &then, &[victim], &told);
    let in_time = !context.is_over();
    context.hold(fault.hold.max(ELECTION)).await;
    if let Some((leads, _)) = context.cluster.elected_leader().await
        && !holders.contains(&leads)
        && let Some(has) = context.cluster.log_end(leads).await
        && has < committed
    {
        context.problem(&format!("n{leads} leads with {has} of {committed} bytes"));
    }
    away.keep(context, &holders, false).await?;
    context.heal(fault, &holders, "");
    let place = in_time && acknowledged > 0 && !off.is_empty();
    Ok(FaultOutcome::when(
        place,
        "nothing was acknowledged without the minority",
    ))
}

/// The log's end that all of a majority have, bytes. It is committed.
async fn common_end(context: &FaultContext, holders: &[usize], victim: usize) -> i64 {
    let mut least = context.cluster.log_end(victim).await.unwrap_or(0);
    for holder in holders {
        least = least.min(context.cluster.log_end(*holder).await.unwrap_or(0));
    }
    least
}

/// As in Jepsen's analysis of NATS, with cut links.
pub async fn part_kill(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    crash_among_stale(context, fault, Away::Cut).await
}

/// As in Jepsen's analysis of NATS, with stopped processes.
pub async fn pause_kill(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    crash_among_stale(context, fault, Away::Held).await
}

/// A majority comes back with empty directories. No replica may be elected, because none knows what was committed. Then
/// the replicas get their directories back.
pub async fn wipe_two(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let mut all: Vec<_> = (0..context.cluster.replicas()).collect();
    fault.random().shuffle(&mut all);
    all.truncate(context.cluster.replicas() / 2 + 1);
    let before = context.cluster.elected_leader().await;
    context.begin(fault, &all, "");
    context.cluster.kill(&all).await?;
    for replica in &all {
        context.cluster.set_aside(*replica, true).await?;
    }
    context.cluster.start_replicas(&all).await?;
    context.hold(fault.hold).await;
    // The old leader may still call itself leader; no replica follows it.
    if let now @ Some((leader, _)) = context.cluster.elected_leader().await
        && now != before
    {
        context.problem(&format!("n{leader} leads although {all:?} were empty"));
    }
    context.cluster.kill(&all).await?;
    for replica in &all {
        context.cluster.set_aside(*replica, false).await?;
    }
    context.cluster.start_replicas(&all).await?;
    context.heal(fault, &all, "");
    Ok(FaultOutcome::TookPlace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stale_and_the_one_that_crashes_are_a_majority() {
        let mut random = Random::new(1);
        for replicas in [3, 5] {
            for leader in 0..replicas {
                let (stale, holders) = sides(leader, replicas, &mut random);
                assert!(holders.contains(&leader) && !stale.contains(&leader));
                assert!(holders.len() > replicas / 2 && stale.len() <= replicas / 2);
                assert_eq!(stale.len() + 1, replicas / 2 + 1);
                assert_eq!(stale.len() + holders.len(), replicas);
            }
        }
    }
}
