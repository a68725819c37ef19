//! The operator's week: a cluster goes through faults and the manual's operations while applications use it.
//!
//! The [`plan`] follows from a seed. The `operator` does its steps on the `cluster` with the real programs. The `clients`
//! write a `history`, and the `checker` judges what the consumer groups received. A plan of everyday steps has
//! clients that come and go, and is judged by a model of one broker. The `report` explains the verdict.

mod balancer;
mod checker;
mod clients;
mod cluster;
mod facts;
mod history;
mod operator;
pub mod plan;
mod proof;
pub(crate) mod report;
mod settings;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raftmq_testbed::TestbedError;

use crate::checker::panics;
use crate::checker::verdict::{Anomalies, Valid, Verdict};
use cluster::{Cluster, MACHINES, StepError};
use history::{Event, GROUPS, History};
use operator::Operator;
use plan::{Plan, Step};

/// The programs that a week runs.
pub const PROGRAMS: [&str; 3] = ["mqbroker", "mqadmin", "mqstore"];
/// The file with the verdict, in a run's directory.
pub const RESULTS: &str = "results.json";
/// The file with the commands and faults of a run, in its directory.
pub(crate) const SCRIPT: &str = "script.txt";
/// Time for the followers to apply the last entries.
const QUIET: Duration = Duration::from_secs(2);

/// Runs one week in `dir`. This process must be [isolated](raftmq_testbed::machines::isolated), and its runtime must have
/// one thread.
///
/// # Errors
/// The harness failed. There is no verdict then.
pub async fn run(plan: &Plan, bin_dir: &Path, dir: &Path) -> Result<Valid, TestbedError> {
    let history = Arc::new(History::default());
    let verdict = operate_and_judge(plan, bin_dir, dir, &history).await;
    let results = verdict.as_ref().map_or_else(report::failure, Verdict::json);
    history.read(|all| report::write(plan, dir, all, &results))?;
    let valid = verdict?.valid;
    let path = dir.join(RESULTS);
    std::fs::write(&path, format!("{results:#}\n")).map_err(TestbedError::io(&path))?;
    Ok(valid)
}

async fn operate_and_judge(
    plan: &Plan,
    bin_dir: &Path,
    dir: &Path,
    history: &Arc<History>,
) -> Result<Verdict, TestbedError> {
    let cluster = Cluster::prepare(plan, bin_dir, dir).await?;
    let operated = operate(&cluster, plan, history).await;
    cluster.kill_each(&Vec::from_iter(0..MACHINES));
    let path = dir.join("history.jsonl");
    history.save(&path).map_err(TestbedError::io(&path))?;
    let (sets, machines) = operated?;

    let mut found = Anomalies::default();
    let compared = checker::stores::check(&cluster, &sets, &machines, &mut found).await?;
    let logs = (0..MACHINES).map(|machine| cluster.machines.lock().log(machine));
    for log in logs.filter(|log| log.exists()) {
        panics::scan(&log, &mut found).map_err(TestbedError::io(&log))?;
        let text = std::fs::read(&log).map_err(TestbedError::io(&log))?;
        checker::check_open_files(&String::from_utf8_lossy(&text), &mut found);
    }
    let steps: Vec<_> = plan.steps.iter().map(|planned| planned.step).collect();
    let verdict = history.read(|all| match plan.is_everyday() {
        true => checker::one_broker::check(all, found),
        false => checker::check(all, &GROUPS, &steps, found),
    });
    Ok(verdict.with("compared-replicas", compared))
}

/// Returns the sets and the machines whose stores can be checked: none if the cluster is not healthy in the end.
async fn operate(
    cluster: &Cluster,
    plan: &Plan,
    history: &Arc<History>,
) -> Result<(Vec<&'static str>, Vec<usize>), TestbedError> {
    if plan.is_everyday() {
        let stores = Operator::run_everyday(cluster, plan, history.clone()).await;
        return Ok(record(history, None, stores)?.unwrap_or_default());
    }
    let started = Operator::start(cluster, plan, history.clone()).await;
    let Some(mut operator) = record(history, None, started)? else {
        return Ok(Default::default());
    };
    let mut has_failed = record(history, None, operator.warm_up().await)?.is_none();
    if let (false, Some(old)) = (has_failed, &plan.old_bin_dir) {
        has_failed = record(history, None, operator.upgrade(old).await)?.is_none();
    }
    let mut sicknesses = plan.sicknesses.iter().copied();
    for planned in &plan.steps {
        if !has_failed
            && !operator.is_degraded()
            && let Some(sickness) = sicknesses.next()
        {
            has_failed = record(history, None, operator.sickness(sickness).await)?.is_none();
        }
        // A fault on top of a failure could lose messages rightly.
        if !has_failed {
            let done = operator.step(*planned).await;
            has_failed = record(history, Some(planned.step), done)?.is_none();
        }
    }
    for sickness in sicknesses {
        has_failed = has_failed
            || record(history, None, operator.heal().await)?.is_none()
            || record(history, None, operator.sickness(sickness).await)?.is_none();
    }
    // Also after a failure, so that `lost` does not count what a lasting fault only delays.
    match operator.heal().await {
        Err(StepError::Product(_)) if has_failed => {}
        healed => has_failed |= record(history, None, healed)?.is_none(),
    }
    record(history, None, operator.catch_up().await)?;
    if has_failed {
        return Ok(Default::default());
    }
    let stores = record(history, None, operator.finish().await)?;
    tokio::time::sleep(QUIET).await;
    Ok(stores.unwrap_or_default())
}

/// Records a failure of the product, and returns None then.
fn record<T>(
    history: &History,
    step: Option<Step>,
    done: Result<T, StepError>,
) -> Result<Option<T>, TestbedError> {
    history.add(match done {
        Ok(value) => return Ok(Some(value)),
        Err(StepError::Harness(error)) => return Err(error),
        Err(StepError::Product(error)) => Event::StepFailed { step, error },
        Err(StepError::FalseClaim(error)) => Event::FalseClaim { step, error },
    });
    Ok(None)
}
