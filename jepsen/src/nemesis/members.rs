//! Replicas that join, leave and come back empty, and transfers of the leadership.

use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;

use super::context::{FaultContext, FaultOutcome, FaultRun};

/// Range of the times between two transfers.
const REST: (Duration, Duration) = (Duration::from_millis(300), Duration::from_millis(1500));

/// An additional replica joins. Then it leaves, or an old one does and comes back later.
pub async fn grow_shrink(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let mut random = fault.random();
    let (cluster, spare) = (&context.cluster, context.cluster.spare());
    context.begin(fault, &[spare], "joins");
    cluster.grow().await?;
    context.hold(fault.hold / 2).await;
    if random.chance(0.5) {
        let old = random.below(cluster.replicas());
        let f = format!("then-{}", fault.name);
        context.note(
            raftmq_verify::history::EventKind::Info,
            &f,
            &[old],
            "leaves",
        );
        cluster.shrink(old).await?;
        context.hold(fault.hold / 2).await;
    }
    cluster.settle_members().await?;
    context.heal(fault, &[spare], "");
    Ok(FaultOutcome::TookPlace)
}

/// A replica loses its directory and joins again.
pub async fn wipe_rejoin(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let targets = context.targets(fault, &mut fault.random()).await;
    context.begin(fault, &targets, "");
    let killed = context.cluster.kill(&targets).await?;
    for target in &targets {
        context.cluster.wipe(*target).await?;
    }
    context.cluster.start_replicas(&targets).await?;
    context.hold(fault.hold).await;
    // A slave has to take its old place without an operator.
    if !context.cluster.options().master_and_slaves {
        for target in &targets {
            context.cluster.make_voter(*target).await?;
        }
    }
    context.heal(fault, &targets, "");
    Ok(FaultOutcome::when(
        !killed.is_empty(),
        "no replica was running",
    ))
}

/// The leadership of any set moves to another replica, again and again.
pub async fn transfer(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let mut random = fault.random();
    let (until, mut done, mut refused) = (Instant::now() + fault.hold, 0, 0);
    context.begin(fault, &[], "");
    while Instant::now() < until && !context.is_over() {
        let set = context.any_set(&mut random);
        let leader = context.leader_of(set, &mut random).await;
        let mut others: Vec<_> = (0..context.cluster.replicas()).collect();
        others.retain(|replica| *replica != leader);
        if let Some(to) = random.choose(&others) {
            // The set may refuse, because the target is behind or another fault affects it.
            match context.cluster.transfer(set, *to).await {
                Ok(leads) if leads == format!("n{to}") => done += 1,
                _ => refused += 1,
            }
        }
        context.hold(random.between(REST.0, REST.1)).await;
    }
    context.heal(fault, &[], &format!("{done} times, {refused} refused"));
    Ok(FaultOutcome::when(done > 0, "every transfer was refused"))
}

/// Machines are emptied of leadership, and each set returns to the replica that should lead it, again and again.
pub async fn drain(context: &FaultContext, fault: &FaultRun) -> Result<FaultOutcome, TestbedError> {
    let (mut random, cluster) = (fault.random(), &context.cluster);
    let (until, mut emptied, mut returned) = (Instant::now() + fault.hold, 0, 0);
    context.begin(fault, &[], "");
    while Instant::now() < until && !context.is_over() {
        let machine = random.below(cluster.replicas());
        // A set may refuse, because the others are behind.
        emptied += u32::from(matches!(cluster.drain(machine, false).await, Ok(0)));
        context.hold(random.between(REST.0, REST.1)).await;
        let _ = cluster.drain(machine, true).await;
        for set in 0..cluster.sets().len() {
            returned += u32::from(matches!(cluster.rebalance(set).await, Ok(true)));
        }
    }
    let told = format!("{emptied} times, {returned} sets returned");
    context.heal(fault, &[], &told);
    Ok(FaultOutcome::when(emptied > 0, "no machine was emptied"))
}

/// The leadership is transferred to a replica that was killed a moment ago.
pub async fn transfer_dead(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let mut random = fault.random();
    let set = context.any_set(&mut random);
    let leader = context.leader_of(set, &mut random).await;
    let mut others: Vec<_> = (0..context.cluster.replicas()).collect();
    others.retain(|replica| *replica != leader);
    let to: Vec<_> = random.choose(&others).copied().into_iter().collect();
    context.begin(fault, &to, "");
    let killed = context.cluster.kill(&to).await?;
    let mut told = String::new();
    for dead in &to {
        match context.cluster.transfer(set, *dead).await {
            Ok(leads) if leads == format!("n{dead}") => {
                context.problem(&format!("leadership went to {leads}, which is dead"));
            }
            Ok(leads) => told = format!("then {leads} leads"),
            Err(error) => told = error.to_string(),
        }
    }
    context.hold(fault.hold).await;
    context.cluster.start_replicas(&to).await?;
    context.heal(fault, &to, &told);
    Ok(FaultOutcome::when(
        !killed.is_empty(),
        "no replica was running",
    ))
}
