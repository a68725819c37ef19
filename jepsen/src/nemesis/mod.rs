//! Faults, and the plan that makes them happen to a [`FaultyCluster`].
//!
//! [`catalogue`] lists all faults. Each is a function that begins, waits and ends the fault, and records both in the
//! history: [`network`], [`packets`], [`processes`], [`power`], [`disks`], [`files`], [`retention`], [`clocks`],
//! [`bucket`], [`members`], [`pair`], [`upgrade`], [`hostile_clients`]. [`schedule`] derives from one seed which fault comes when. What
//! depends on the cluster, such as the current leader, is looked up when the fault begins ([`context`]) and recorded.

mod bucket;
mod catalogue;
mod clocks;
mod context;
mod disks;
mod files;
mod hostile_clients;
mod members;
mod network;
mod packets;
mod pair;
mod power;
mod processes;
mod retention;
pub mod schedule;
mod upgrade;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raftmq_testbed::TestbedError;
use serde::Serialize;
use tokio::sync::watch;

use catalogue::PlannedFault;
pub use catalogue::{Fault, FaultClass, FaultNeeds, catalogue};
use context::FaultContext;
pub use context::{FaultOutcome, FaultRun};
use raftmq_testbed::faults::FaultyCluster;
use raftmq_verify::history::{EventKind, HistoryRecorder};
use schedule::{Schedule, ScheduledFault};

/// Longest time until the set is whole, before and after a fault that may not overlap.
const WHOLE_LIMIT: Duration = Duration::from_secs(120);

/// Which faults happen, and how often.
#[derive(Clone, Debug)]
pub struct FaultPlan {
    /// Seed of everything random.
    pub seed: u64,
    /// Names of the [`catalogue`], with an option or without: `kill:leader`, `partition-halves`. Without one, the seed
    /// chooses an option each time.
    pub faults: Vec<String>,
    /// Time from the end of a fault to the next one. It varies by a half.
    pub interval: Duration,
    /// Length of a fault. It varies by a half.
    pub hold: Duration,
    /// Two faults may overlap.
    pub overlap: bool,
}

impl FaultPlan {
    /// The approximate time in which every fault happens once.
    pub fn round(&self) -> Duration {
        let faults = u32::try_from(self.faults.len()).unwrap_or(u32::MAX);
        (self.interval + self.hold).saturating_mul(faults)
    }
}

/// How often a fault began, and how often it had an effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FaultCount {
    pub began: u32,
    pub took_place: u32,
}

/// The result of a plan.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FaultSummary {
    /// By the names in the plan.
    pub counts: BTreeMap<String, FaultCount>,
    /// Failures of the test itself. The run says nothing about the servers then.
    pub failures: Vec<String>,
    /// What the servers did wrong: they did not end after a failed fsync, did not repair damage, or did not come back.
    pub problems: Vec<String>,
}

impl FaultSummary {
    /// Faults that never had an effect. Such a run has not tested what it should.
    pub fn missing(&self) -> Vec<&str> {
        let never = self.counts.iter().filter(|(_, c)| c.took_place == 0);
        never.map(|(name, _)| name.as_str()).collect()
    }
}

/// Runs the plan until `stop` is true or its sender is gone. Then it ends all faults.
///
/// # Errors
/// A fault is unknown or needs something that the cluster lacks, or not every fault can be ended.
pub async fn drive(
    cluster: Arc<FaultyCluster>,
    plan: FaultPlan,
    recorder: Arc<HistoryRecorder>,
    stop: watch::Receiver<bool>,
) -> Result<FaultSummary, TestbedError> {
    let wanted = catalogue::wanted(&plan.faults)?;
    for one in &wanted {
        one.fault.needs.check(one.fault.name, &cluster)?;
    }
    let schedule = Schedule::new(&plan, &wanted);
    let names = wanted
        .iter()
        .map(|w| (w.name.clone(), FaultCount::default()));
    let mut summary = FaultSummary {
        counts: names.collect(),
        ..FaultSummary::default()
    };
    let context = FaultContext::new(cluster.clone(), recorder, stop);
    for step in schedule {
        context.hold(step.pause).await;
        if context.is_over() {
            break;
        }
        let alone = wanted[step.first.fault].fault.class == FaultClass::Alone;
        if alone {
            // A set that is not whole yet gets the fault all the same.
            let _ = cluster.wait_whole(WHOLE_LIMIT).await;
        }
        let first = play(&context, &wanted, &step.first);
        let took = match &step.second {
            None => vec![first.await],
            Some(second) => {
                let (first, second) = tokio::join!(first, play(&context, &wanted, second));
                vec![first, second]
            }
        };
        for (name, outcome) in took {
            if let Err(error) = summary.count(&name, outcome) {
                context.note(EventKind::Info, "nemesis-failure", &[], &error);
                cluster.heal_all().await?;
            }
        }
        if alone && let Err(error) = cluster.wait_whole(WHOLE_LIMIT).await {
            context.problem(&format!("after {}: {error}", wanted[step.first.fault].name));
            cluster.heal_all().await?;
        }
    }
    cluster.heal_all().await?;
    summary.problems = context.problems();
    Ok(summary)
}

impl FaultSummary {
    /// # Errors
    /// The fault failed.
    fn count(
        &mut self,
        name: &str,
        outcome: Result<FaultOutcome, TestbedError>,
    ) -> Result<(), String> {
        let count = self.counts.entry(name.to_owned()).or_default();
        count.began += 1;
        match outcome {
            Ok(FaultOutcome::TookPlace) => count.took_place += 1,
            // It may have an effect the next time.
            Ok(FaultOutcome::DidNotHappen(_)) => {}
            Err(error) => {
                let text = format!("{name}: {error}");
                self.failures.push(text.clone());
                return Err(text);
            }
        }
        Ok(())
    }
}

/// Runs one fault from its start to its end.
async fn play(
    context: &FaultContext,
    wanted: &[PlannedFault],
    part: &ScheduledFault,
) -> (String, Result<FaultOutcome, TestbedError>) {
    let one = &wanted[part.fault];
    context.hold(part.delay).await;
    let run = FaultRun::new(one.fault.name, part.option, part.hold, part.seed);
    let outcome = (one.fault.run)(context, &run).await;
    if let Ok(FaultOutcome::DidNotHappen(why)) = &outcome {
        context.note(EventKind::Info, &format!("no-{}", run.name), &[], why);
    }
    (one.name.clone(), outcome)
}
