//! The steps of a week and their machines. They follow from the seed.

use std::fmt;

use clap::ValueEnum;
use raftmq_testbed::TestbedError;
use raftmq_testbed::random::Random;
use serde::Serialize;

/// The machines in the list of `--cluster`. A fourth one comes with [`Step::MoveSets`].
pub const FOUNDERS: usize = 3;
/// A seed chooses so many faults, and as many operations.
const STEPS_OF_EACH: usize = 4;
/// The slow groups work after this share of the steps. Otherwise their backlog is there during the next step, too.
const SLOW_GROUPS_WORK: f64 = 0.3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Fault: one process is killed, and started again.
    Kill,
    /// Fault: all processes are killed, and started again.
    KillAll,
    /// Fault: a machine comes back with an empty disk.
    Wipe,
    /// Fault: a machine comes back with its disk at a new address.
    NewAddress,
    /// Fault: a machine comes back with an empty disk at a new address.
    Replace,
    /// Fault: another program keeps one disk at 88 % for a while.
    FillDisk,
    /// Fault: all processes start again while DNS is slow. The cluster's list has names then.
    SlowDns,
    /// Operation: addSet.
    AddSet,
    /// Operation: a fourth machine, and moveReplica of two sets to it.
    MoveSets,
    /// Operation: updateTopic doubles the queues of the topics without order.
    MoreQueues,
    /// Operation: a new topic with 400 queues in each set, all in use.
    ManyQueues,
    /// Operation: updateBrokerConfig. All sets must have the values from then on.
    ChangeSettings,
    /// Operation: each process is stopped with SIGTERM and started, one at a time.
    RollingRestart,
    /// Operation: mqstore backup; then all disks are lost; mqstore restore.
    BackupRestore,
}

impl Step {
    fn is_fault(self) -> bool {
        use Step::{FillDisk, Kill, KillAll, NewAddress, Replace, SlowDns, Wipe};
        matches!(
            self,
            Kill | KillAll | Wipe | NewAddress | Replace | FillDisk | SlowDns
        )
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().ok_or(fmt::Error)?;
        f.write_str(value.get_name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedStep {
    pub step: Step,
    /// The machine that the step hits or begins with.
    pub machine: usize,
    /// The slow groups consume for some seconds after this step.
    pub slow_groups_work: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub seed: u64,
    pub steps: Vec<PlannedStep>,
}

impl Plan {
    /// The plan of a seed. With `chosen` steps the seed only decides the rest.
    ///
    /// # Errors
    /// A step is chosen twice.
    pub fn new(seed: u64, chosen: &[Step]) -> Result<Self, TestbedError> {
        let mut numbered = chosen.iter().enumerate();
        if let Some((_, step)) = numbered.find(|(n, step)| chosen[..*n].contains(step)) {
            return Err(TestbedError::Failed(format!("--steps has {step} twice")));
        }
        let mut random = Random::new(seed);
        let mut steps = chosen.to_vec();
        if steps.is_empty() {
            let mut all = Step::value_variants().to_vec();
            random.shuffle(&mut all);
            for is_fault in [true, false] {
                let these = all.iter().filter(|step| step.is_fault() == is_fault);
                steps.extend(these.take(STEPS_OF_EACH));
            }
            random.shuffle(&mut steps);
        }
        let mut machines = FOUNDERS;
        let steps = steps.into_iter().map(|step| {
            let machine = random.below(if step.is_fault() { machines } else { FOUNDERS });
            machines += usize::from(step == Step::MoveSets);
            PlannedStep {
                step,
                machine,
                slow_groups_work: random.chance(SLOW_GROUPS_WORK),
            }
        });
        Ok(Self {
            seed,
            steps: steps.collect(),
        })
    }

    /// How many of these steps the plan has.
    pub fn count(&self, steps: &[Step]) -> usize {
        let planned = self.steps.iter();
        planned.filter(|one| steps.contains(&one.step)).count()
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps = self.steps.iter();
        let steps: Vec<_> = steps.map(|s| format!("{}@{}", s.step, s.machine)).collect();
        write!(f, "seed={} steps={}", self.seed, steps.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn twenty_seeds_have_every_step_and_repeat() {
        let plans = || (1..=20).map(|seed| Plan::new(seed, &[]).unwrap());
        assert!(plans().eq(plans()));
        for step in Step::value_variants() {
            assert!(plans().any(|plan| plan.count(&[*step]) == 1), "{step}");
        }
    }

    #[test]
    fn the_fourth_machine_is_hit_only_after_it_has_joined() {
        let mut hits = 0;
        for seed in 0..200 {
            let steps = Plan::new(seed, &[]).unwrap().steps;
            assert_eq!(
                steps.iter().filter(|s| s.step.is_fault()).count(),
                STEPS_OF_EACH
            );
            if let Some(hit) = steps.iter().position(|s| s.machine == FOUNDERS) {
                assert!(steps[..hit].iter().any(|s| s.step == Step::MoveSets));
                hits += 1;
            }
        }
        assert!(hits > 0);
    }

    #[test]
    fn chosen_steps_keep_their_order_and_come_once() {
        let plan = Plan::new(1, &[Step::Wipe, Step::AddSet]).unwrap();
        let steps: Vec<_> = plan.steps.iter().map(|s| s.step).collect();
        assert_eq!(steps, [Step::Wipe, Step::AddSet]);
        let twice = Plan::new(1, &[Step::KillAll, Step::Wipe, Step::KillAll]);
        assert_eq!(twice.unwrap_err().to_string(), "--steps has kill-all twice");
    }
}
