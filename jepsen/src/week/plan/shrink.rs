//! Finds the shortest plan that still fails.

use futures_util::{StreamExt, stream};

use super::everyday::{self, Inventory};
use super::setup::Feature;
use super::{Plan, allowed_steps};

/// Something that can be left out of a plan.
#[derive(Clone, Copy)]
enum Part {
    Step(usize),
    Everyday(usize),
    Sickness(usize),
    Interruption(usize),
    SlowGroups(usize),
    Feature(Feature),
}

/// Leaves out parts of `plan` as long as it `fails`, in at most `runs` runs, `jobs` at a time. Real processes do not repeat a
/// run exactly, so a part may stay because one run without it has passed by chance.
pub(crate) async fn shrink(
    mut plan: Plan,
    jobs: usize,
    mut runs: usize,
    fails: impl AsyncFn(&Plan) -> bool,
) -> Plan {
    loop {
        let mut parts = parts(&plan);
        parts.retain(|part| without(&plan, &[*part]).has_steps());
        parts.truncate(runs);
        runs -= parts.len();
        let tries = stream::iter(parts)
            .map(async |part| fails(&without(&plan, &[part])).await.then_some(part));
        let needless: Vec<_> = tries.buffered(jobs).collect().await;
        let needless: Vec<_> = needless.into_iter().flatten().collect();
        // Each is needless by itself. Together they may not be, for example two faults of which either will do.
        let mut count = needless.len();
        while count > 1 {
            let shorter = without(&plan, &needless[..count]);
            if runs > 0 && shorter.has_steps() {
                runs -= 1;
                if fails(&shorter).await {
                    break;
                }
            }
            count /= 2;
        }
        if count == 0 {
            return plan;
        }
        plan = without(&plan, &needless[..count]);
    }
}

fn parts(plan: &Plan) -> Vec<Part> {
    let steps = || plan.steps.iter().enumerate().rev();
    let mut parts = Vec::from_iter(steps().map(|(n, _)| Part::Step(n)));
    let interrupted = steps().filter(|(_, planned)| planned.during.is_some());
    parts.extend(interrupted.map(|(n, _)| Part::Interruption(n)));
    let with_slow_groups = steps().filter(|(_, planned)| planned.slow_groups_work);
    parts.extend(with_slow_groups.map(|(n, _)| Part::SlowGroups(n)));
    parts.extend((0..plan.everyday.len()).rev().map(Part::Everyday));
    parts.extend((0..plan.sicknesses.len()).rev().map(Part::Sickness));
    let is_optional = |one: &Feature| !plan.is_everyday() || !everyday::FEATURES.contains(one);
    let features = plan.setup.features.iter().copied();
    parts.extend(features.filter(is_optional).map(Part::Feature));
    parts
}

/// The plan without these parts, and without those that need them.
fn without(plan: &Plan, parts: &[Part]) -> Plan {
    let mut setup = plan.setup.clone();
    let mut steps = Vec::from_iter(plan.steps.iter().copied().map(Some));
    let mut everyday = Vec::from_iter(plan.everyday.iter().copied().map(Some));
    let mut sicknesses = Vec::from_iter(plan.sicknesses.iter().copied().map(Some));
    for part in parts {
        match *part {
            Part::Step(n) => steps[n] = None,
            Part::Everyday(n) => everyday[n] = None,
            Part::Sickness(n) => sicknesses[n] = None,
            Part::Interruption(n) => steps[n].iter_mut().for_each(|one| one.during = None),
            Part::SlowGroups(n) => steps[n]
                .iter_mut()
                .for_each(|one| one.slow_groups_work = false),
            Part::Feature(feature) => drop(setup.features.remove(&feature)),
        }
    }
    let before = setup.clone();
    setup.features.retain(|one| before.obstacle(*one).is_none());
    let (mut inventory, everyday) = (Inventory::new(&setup), everyday.into_iter().flatten());
    Plan {
        everyday: everyday.filter(|step| inventory.apply(*step)).collect(),
        sicknesses: sicknesses.into_iter().flatten().collect(),
        steps: allowed_steps(&setup, steps.into_iter().flatten()),
        setup,
        ..plan.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::week::plan::Step;

    /// A product that fails when a machine loses power after a promotion, if there are users.
    fn fails(plan: &Plan) -> bool {
        let mut steps = plan.steps.iter().map(|planned| planned.step);
        plan.setup.has(Feature::Users)
            && steps.any(|step| step == Step::Promote)
            && steps.any(|step| step == Step::Power)
    }

    fn failing_plans() -> impl Iterator<Item = Plan> {
        let plans = (0..).map(|seed| Plan::new(seed, &[]).unwrap());
        plans.filter(fails).take(10)
    }

    #[tokio::test]
    async fn only_what_the_failure_needs_is_left() {
        for plan in failing_plans() {
            let short = shrink(plan.clone(), 4, 1000, async |plan| fails(plan)).await;
            assert!(fails(&short), "{short}");
            assert!(short.steps.len() < plan.steps.len(), "{short}");
            for part in parts(&short) {
                assert!(!fails(&without(&short, &[part])), "{short}");
            }
        }
    }

    #[tokio::test]
    async fn the_runs_are_bounded() {
        for (limit, plan) in failing_plans().enumerate() {
            let runs = Cell::new(0);
            let counted = async |plan: &Plan| {
                runs.set(runs.get() + 1);
                fails(plan)
            };
            assert!(fails(&shrink(plan, 4, limit, counted).await));
            assert_eq!(runs.get(), limit);
        }
    }
}
