//! Measures all works: round after round, and in each round all clusters in turn, so that the machine's changing speed
//! affects all alike. A failed measurement is recorded, and the run continues.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;
use raftmq_testbed::proc_stat::ProcessUsage;
use serde_json::{Value, json};

use super::case::{Case, Conditions};
use super::clusters::{Load, REHEARSAL_BODY, RunningCases};
use super::plan::{Job, Plan};
use super::results::Results;
use super::servers::{Paths, Running};
use super::works::{self, Figure, Group, Pace, Work};

/// Pause after a cluster's start, and length of the measurement of the idle cluster.
const SETTLE: Duration = Duration::from_secs(1);
const WATCH: Duration = Duration::from_secs(2);
/// A cell that has failed so often is not tried again, because a failure can take minutes.
const MOST_FAILURES: u32 = 2;
/// The topic that is read has bodies of 1 KiB. The rest of a backlog has larger ones, which are written faster.
const DRAIN_TOPIC: &str = "drain";
const FILL_BODY: u32 = 16 << 10;
/// Longest time to fill a topic or to read it once from the disk, seconds.
const BACKLOG_SECONDS: u64 = 120;

/// A run in progress.
pub struct Run<'a> {
    paths: &'a Paths,
    plan: &'a Plan,
    results: &'a mut Results,
    running: RunningCases<'a>,
    /// The number of failed loads of each work and cluster.
    failures: BTreeMap<(&'static str, Case), u32>,
    began: Instant,
}

impl<'a> Run<'a> {
    pub fn new(paths: &'a Paths, plan: &'a Plan, results: &'a mut Results) -> Self {
        Self {
            paths,
            plan,
            results,
            running: RunningCases::new(paths, plan.first_loads),
            failures: BTreeMap::new(),
            began: Instant::now(),
        }
    }

    /// Measures everything in the plan, group after group.
    ///
    /// # Errors
    /// Results cannot be written. Failed measurements are results.
    pub async fn all(mut self) -> Result<(), TestbedError> {
        let mut left = self.plan.jobs.as_slice();
        while let Some(first) = left.first() {
            // A cluster stays as long as it is needed, so that no JVM has to be warmed twice.
            let flush = first.work.flush;
            let alike = left.iter().filter(|job| job.work.flush == flush);
            let needed: BTreeSet<_> = alike.flat_map(|job| job.cases.clone()).collect();
            let conditions = Conditions {
                flush,
                ..Conditions::default()
            };
            self.running.keep_only(conditions, &needed);
            let count = left
                .iter()
                .take_while(|job| job.work.group == first.work.group)
                .count();
            let (group, rest) = left.split_at(count);
            // A restart with a cold cache would undo the warm-up for the other works.
            let (cold, warm): (Vec<_>, Vec<_>) =
                group.iter().partition(|job| job.work.name == works::COLD);
            self.rounds(&warm).await?;
            self.rounds(&cold).await?;
            left = rest;
        }
        Ok(())
    }

    async fn rounds(&mut self, jobs: &[&Job]) -> Result<(), TestbedError> {
        let most = jobs.iter().map(|job| job.rounds).max().unwrap_or(0);
        for round in 1..=most {
            for job in jobs.iter().filter(|job| round <= job.rounds) {
                for case in &job.cases {
                    self.turn(job.work, *case, round).await?;
                }
            }
        }
        Ok(())
    }

    /// Measures one cell once, and records the report or the failure.
    async fn turn(
        &mut self,
        work: &'static Work,
        case: Case,
        round: u32,
    ) -> Result<(), TestbedError> {
        if self.failures.get(&(work.name, case)) >= Some(&MOST_FAILURES) {
            return Ok(());
        }
        let timed = Some(self.plan.seconds);
        let (measured, seconds) = match work.group {
            Group::Start => (start_and_idle(self.paths, case).await, None),
            Group::Backlog if work.name == works::COLD => (self.read_cold(work, case).await, None),
            Group::Backlog => (self.read_warm(work, case).await, timed),
            _ => (self.send(work, case).await, timed),
        };
        let report = measured.unwrap_or_else(|e| {
            *self.failures.entry((work.name, case)).or_default() += 1;
            self.running.end(case);
            json!({"failed": e.to_string()})
        });
        eprintln!(
            "mqcompare: {:>4} s  round {round}  {:<20} {}: {}",
            self.began.elapsed().as_secs(),
            case.name(),
            work.name,
            summary(&report)
        );
        let names = (work.group.name(), work.name);
        self.results.push(names, case, round, seconds, report)
    }

    async fn send(&mut self, work: &'static Work, case: Case) -> Result<Value, TestbedError> {
        let mut load = Load::of(work, self.plan.seconds);
        let rate = match work.pace {
            Pace::Most => None,
            Pace::Rate(rate) => Some(rate),
            Pace::ShareOfJava(share) => Some((self.java_maximum().await? * share).max(1.0) as u32),
        };
        if let Some(rate) = rate {
            load.flags += &format!(" --rate {rate}");
        }
        self.running.activate(case).await?;
        if work.rehearsed && case.driver().is_none() && self.running.first_time(case, work.name) {
            let rehearsal = Load {
                size: REHEARSAL_BODY,
                seconds: self.rehearsal_seconds(case),
                ..load.clone()
            };
            self.running.load(case, &rehearsal).await?;
            self.running.write_back()?;
        }
        let report = self.running.load(case, &load.with_lead_in(case)).await?;
        self.running.make_room(case).await;
        Ok(report)
    }

    fn rehearsal_seconds(&self, case: Case) -> u64 {
        match case.is_java() {
            true => self.plan.first_loads.rocketmq.div_ceil(2),
            false => 1,
        }
    }

    /// The sends a second of one RocketMQ broker with 1 KiB and 64 in flight.
    async fn java_maximum(&mut self) -> Result<f64, TestbedError> {
        let java = Case::JavaAsync;
        if let Some(cell) = self.results.cell(works::BASE, java, Figure::Sends) {
            return Ok(cell.value);
        }
        self.running.activate(java).await?;
        let load = Load::sends(1024, 64, self.plan.seconds);
        figure(
            &self.running.load(java, &load).await?,
            "/messages_per_second",
        )
    }

    /// Reads a backlog from memory.
    async fn read_warm(&mut self, work: &'static Work, case: Case) -> Result<Value, TestbedError> {
        self.fill(case, DRAIN_TOPIC, 1024, self.plan.drained)
            .await?;
        if self.running.first_time(case, work.name) {
            // A JVM compiles its code for reading only when it reads.
            self.drain_for(work, case, self.rehearsal_seconds(case))
                .await?;
        }
        self.drain_for(work, case, self.plan.seconds).await
    }

    /// Reads a backlog once, after a restart with a cold page cache. A second pass would read from memory.
    async fn read_cold(&mut self, work: &Work, case: Case) -> Result<Value, TestbedError> {
        self.fill(case, DRAIN_TOPIC, 1024, self.plan.drained)
            .await?;
        let later = self.plan.backlog / u64::from(FILL_BODY);
        self.fill(case, "fill", FILL_BODY, later).await?;
        self.running.get(case)?.restart_cold().await?;
        self.drain(work, case, BACKLOG_SECONDS).await
    }

    /// Gives the cluster its turn, and fills the topic unless that is done.
    async fn fill(
        &mut self,
        case: Case,
        topic: &'static str,
        size: u32,
        messages: u64,
    ) -> Result<(), TestbedError> {
        self.running.activate(case).await?;
        if !self.running.first_time(case, topic) {
            return Ok(());
        }
        let in_flight = if size > 1024 { 64 } else { 512 };
        let load = Load {
            flags: format!("-t {topic} --messages {messages}"),
            ..Load::sends(size, in_flight, BACKLOG_SECONDS)
        };
        let sent = figure(&self.running.load(case, &load).await?, "/messages")?;
        if sent < messages as f64 {
            return Err(TestbedError::Failed(format!(
                "{sent} of {messages} messages sent"
            )));
        }
        self.running.write_back()
    }

    /// Reads the backlog again and again, until that has taken `seconds`.
    async fn drain_for(
        &mut self,
        work: &Work,
        case: Case,
        seconds: u64,
    ) -> Result<Value, TestbedError> {
        let (mut passes, mut left) = (Vec::new(), seconds as f64);
        while left > 0.0 {
            let pass = self.drain(work, case, left.ceil() as u64).await?;
            left -= figure(&pass, "/seconds")?;
            passes.push(pass);
        }
        sum_of(&passes)
    }

    /// Reads the backlog once, or for `seconds`.
    async fn drain(
        &mut self,
        work: &Work,
        case: Case,
        seconds: u64,
    ) -> Result<Value, TestbedError> {
        // A new group: a group pops each message once.
        let group = raftmq_remoting::clock::machine_ms();
        let mut load = Load::of(work, seconds);
        load.flags += &format!(" -t {DRAIN_TOPIC} -g g{group}");
        let report = self.running.load(case, &load).await?;
        let drained = figure(&report, "/messages")?;
        if drained < self.plan.drained as f64 && figure(&report, "/seconds")? < seconds as f64 {
            let why = format!("{drained} of {} messages drained", self.plan.drained);
            return Err(TestbedError::Failed(why));
        }
        Ok(report)
    }
}

/// One report of several passes over a backlog.
fn sum_of(passes: &[Value]) -> Result<Value, TestbedError> {
    let (mut messages, mut seconds, mut cpu) = (0.0, 0.0, 0.0);
    let mut errors = BTreeMap::<_, u64>::new();
    for pass in passes {
        let count = figure(pass, "/messages")?;
        messages += count;
        seconds += figure(pass, "/seconds")?;
        cpu += count * figure(pass, "/servers/cpu_us_per_message")?;
        for (what, times) in pass["errors"].as_object().into_iter().flatten() {
            *errors.entry(what).or_default() += times.as_u64().unwrap_or(0);
        }
    }
    Ok(json!({
        "messages": messages as u64,
        "seconds": seconds,
        "messages_per_second": messages / seconds,
        "consumed_per_second": messages / seconds,
        "servers": {"cpu_us_per_message": cpu / messages},
        "errors": errors,
        "passes": passes,
    }))
}

/// Starts a cluster alone, and measures the start and the idle cluster.
async fn start_and_idle(paths: &Paths, case: Case) -> Result<Value, TestbedError> {
    let (running, took) = Running::start(paths, case, Conditions::default()).await?;
    tokio::time::sleep(SETTLE).await;
    let before = ProcessUsage::of_all(&running.pids());
    tokio::time::sleep(WATCH).await;
    let after = ProcessUsage::of_all(&running.pids());
    let cpu = after.cpu.saturating_sub(before.cpu).as_secs_f64() / WATCH.as_secs_f64();
    Ok(
        json!({"start_ms": took.as_secs_f64() * 1e3, "rss_bytes": after.rss, "cpu_percent": cpu * 100.0}),
    )
}

fn figure(report: &Value, pointer: &str) -> Result<f64, TestbedError> {
    let found = report.pointer(pointer).and_then(Value::as_f64);
    found.ok_or_else(|| TestbedError::Failed(format!("mqbench reports no {pointer}")))
}

/// A summary for the terminal.
pub fn summary(report: &Value) -> String {
    let one = |(name, pointer, factor): (&str, &str, f64)| {
        let value = report.pointer(pointer)?.as_f64()?;
        Some(format!("{name} {:.2}", value * factor))
    };
    let shown = [
        ("sends/s", "/messages_per_second", 1.0),
        ("consumed/s", "/consumed_per_second", 1.0),
        ("p50 ms", "/latency_us/p50", 1e-3),
        ("p99 ms", "/latency_us/p99", 1e-3),
        ("end to end p50 ms", "/end_to_end_us/p50", 1e-3),
        ("end to end p99 ms", "/end_to_end_us/p99", 1e-3),
        ("CPU µs", "/servers/cpu_us_per_message", 1.0),
        ("start ms", "/start_ms", 1.0),
        ("MiB", "/rss_bytes", 1.0 / 1_048_576.0),
        ("idle %", "/cpu_percent", 1.0),
    ];
    match report["failed"].as_str() {
        Some(why) => format!("not measured: {why}"),
        None => shown
            .into_iter()
            .filter_map(one)
            .collect::<Vec<_>>()
            .join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_over_a_backlog_count_by_their_size() {
        let pass = |messages: u32, seconds: f64, cpu: f64| json!({"messages": messages, "seconds": seconds, "servers": {"cpu_us_per_message": cpu}, "errors": {"timeout": 1}});
        let sum = sum_of(&[pass(300, 1.0, 10.0), pass(100, 3.0, 30.0)]).unwrap();
        assert_eq!(sum["consumed_per_second"], 100.0);
        assert_eq!(sum["servers"]["cpu_us_per_message"], 15.0);
        assert_eq!(sum["errors"]["timeout"], 2);
    }
}
