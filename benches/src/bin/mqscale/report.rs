//! Limits the time of each step, and prints and stores each figure as soon as it is known.

use std::cell::Cell;
use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

use raftmq_benches::scale::{self, Case, Figure, Goal};
use raftmq_testbed::TestbedError;

use crate::{Args, Result};

/// The figures of one case.
pub struct Report {
    /// The longest time for a step.
    pub limit: Duration,
    case: Case,
    commit: String,
    json: bool,
    file: File,
    missed: Cell<usize>,
}

impl Report {
    /// Removes the earlier figures of this case from the results.
    pub fn begin(args: &Args, case: Case) -> Result<Self> {
        let earlier = scale::read(&args.results)?;
        if let Some(dir) = args.results.parent() {
            std::fs::create_dir_all(dir).map_err(TestbedError::io(dir))?;
        }
        let mut file = File::create(&args.results).map_err(TestbedError::io(&args.results))?;
        for figure in earlier.iter().filter(|figure| figure.case != case) {
            writeln!(file, "{}", serde_json::to_string(figure)?)?;
        }
        if !args.json {
            println!("{} {}, {}", case.dimension, case.size, case.system);
        }
        Ok(Self {
            limit: Duration::from_secs(args.timeout),
            case,
            commit: args.commit.clone(),
            json: args.json,
            file,
            missed: Cell::new(0),
        })
    }

    pub fn figure(&self, name: &str, unit: &str, goal: Goal, value: Result<f64>) {
        let figure = Figure {
            commit: self.commit.clone(),
            case: self.case.clone(),
            name: name.to_owned(),
            unit: unit.to_owned(),
            goal,
            error: value.as_ref().err().map(ToString::to_string),
            value: value.ok(),
        };
        self.missed
            .set(self.missed() + usize::from(!figure.passes()));
        let json = serde_json::to_string(&figure).expect("numbers and texts");
        if let Err(error) = writeln!(&self.file, "{json}") {
            eprintln!("mqscale: this figure is not stored: {error}");
        }
        let verdict = match (&figure.error, goal) {
            (Some(error), _) => error,
            (None, Goal::NoGoal) => "",
            _ if figure.passes() => "ok",
            _ => "MISSED",
        };
        let (value, goal) = (figure.value_text(), figure.goal_text());
        let line = format!("  {name:<52} {value:>12}  {goal:<10} {verdict}");
        println!("{}", if self.json { &json } else { line.trim_end() });
    }

    pub fn count(&self, name: &str, goal: Goal, count: usize) {
        self.figure(name, "", goal, Ok(count as f64));
    }

    /// Reports how long `work` takes, or why it fails.
    pub async fn time<T>(&self, name: &str, goal: Goal, work: impl Future<Output = Result<T>>) {
        let began = Instant::now();
        let outcome = within(self.limit, work).await;
        self.figure(
            name,
            "s",
            goal,
            outcome.map(|_| began.elapsed().as_secs_f64()),
        );
    }

    /// As [`Self::time`], for work without which the case cannot go on.
    pub async fn step<T>(&self, name: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.step_within(self.limit, name, work).await
    }

    pub async fn step_within<T>(
        &self,
        limit: Duration,
        name: &str,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let began = Instant::now();
        let value = within(limit, work)
            .await
            .map_err(|error| format!("{name}: {error}"))?;
        self.figure(name, "s", Goal::NoGoal, Ok(began.elapsed().as_secs_f64()));
        Ok(value)
    }

    /// The number of figures that failed or missed their goal.
    pub fn missed(&self) -> usize {
        self.missed.get()
    }
}

pub async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let outcome = tokio::time::timeout(limit, work).await;
    outcome.map_err(|_| format!("not done within {} s", limit.as_secs()))?
}
