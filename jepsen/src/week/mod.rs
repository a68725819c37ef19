//! The operator's week: README's cluster goes through faults and the manual's operations while applications use it.
//!
//! The [`plan`] follows from a seed. The `operator` does its steps on the `cluster` with the real programs. The `clients`
//! write a `history`, and the `checker` judges what the consumer groups received.

mod checker;
mod clients;
mod cluster;
mod history;
mod operator;
pub mod plan;

use std::path::Path;
use std::sync::Arc;

use raftmq_testbed::TestbedError;

use crate::checker::panics;
use crate::checker::verdict::{Anomalies, Valid};
use cluster::{Cluster, RECOVERY_LIMIT, StepError};
use history::{Event, GROUPS, History};
use operator::Operator;
use plan::{Plan, Step};

/// The programs that a week runs.
pub const PROGRAMS: [&str; 3] = ["mqbroker", "mqadmin", "mqstore"];
/// The file with the verdict, in a run's directory.
pub const RESULTS: &str = "results.json";

/// Runs one week in `dir`. This process must be [isolated](raftmq_testbed::machines::isolated), and its runtime must have
/// one thread.
///
/// # Errors
/// The harness failed. There is no verdict then.
pub async fn run(plan: &Plan, bin_dir: &Path, dir: &Path) -> Result<Valid, TestbedError> {
    let mut cluster = Cluster::prepare(plan, bin_dir, dir).await?;
    let history = Arc::new(History::default());
    let operated = operate(&mut cluster, plan, &history).await;
    cluster.kill_all();
    let path = dir.join("history.jsonl");
    history.save(&path).map_err(TestbedError::io(&path))?;
    operated?;

    let mut found = Anomalies::default();
    for log in (0..cluster.size).map(|machine| cluster.machines.log(machine)) {
        panics::scan(&log, &mut found).map_err(TestbedError::io(&log))?;
        let text = std::fs::read(&log).map_err(TestbedError::io(&log))?;
        checker::check_open_files(&String::from_utf8_lossy(&text), &mut found);
    }
    let steps: Vec<_> = plan.steps.iter().map(|planned| planned.step).collect();
    let verdict = history.read(|all| checker::check(all, &GROUPS, &steps, found));
    let path = dir.join(RESULTS);
    std::fs::write(&path, format!("{:#}\n", verdict.json())).map_err(TestbedError::io(&path))?;
    Ok(verdict.valid)
}

async fn operate(
    cluster: &mut Cluster,
    plan: &Plan,
    history: &Arc<History>,
) -> Result<(), TestbedError> {
    let mut operator = match Operator::found(cluster, history.clone()).await {
        Ok(operator) => operator,
        Err(error) => return record(history, None, Err(error)).map(drop),
    };
    let mut is_healthy = record(history, None, operator.warm_up().await)?;
    for planned in &plan.steps {
        // A fault on top of a failure could lose messages rightly.
        if is_healthy {
            is_healthy = record(history, Some(planned.step), operator.step(*planned).await)?;
        }
    }
    record(history, None, operator.catch_up().await)?;
    drop(operator);
    if is_healthy {
        record(
            history,
            None,
            cluster.wait_until_healthy(RECOVERY_LIMIT).await,
        )?;
    }
    Ok(())
}

/// Records a failure of the product. Returns whether there was none.
fn record(
    history: &History,
    step: Option<Step>,
    done: Result<(), StepError>,
) -> Result<bool, TestbedError> {
    match done {
        Ok(()) => Ok(true),
        Err(StepError::Product(error)) => {
            history.add(Event::StepFailed { step, error });
            Ok(false)
        }
        Err(StepError::Harness(error)) => Err(error),
    }
}
