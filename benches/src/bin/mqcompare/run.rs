//! Measures all works: round after round, and in each round all clusters in turn, so that the machine's changing speed
//! affects all alike. A failed measurement is recorded, and the run continues.

use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;
use raftmq_testbed::process::{Program, ServerProcess};
use serde_json::{Value, json};

use super::case::{Case, Flush};
use super::clusters::{Paths, RunningCases};
use super::results::{Results, Spread};
use super::works::{self, Group, Pace, Work};

/// Pause after a cluster's start, and length of the measurement of the idle cluster.
const SETTLE: Duration = Duration::from_secs(1);
const WATCH: Duration = Duration::from_secs(2);
/// Additional time for a load: creating topics, opening connections.
const ASIDE: Duration = Duration::from_secs(60);
/// The topic that is read has bodies of 1 KiB. The rest of a backlog has larger ones, which are written faster.
const DRAIN_TOPIC: &str = "drain";
const FILL_BODY: u64 = 16 << 10;

/// The works to measure, and the number of rounds.
pub struct Plan {
    pub groups: Vec<Group>,
    /// Names of clusters and works that are left out.
    pub without: Vec<String>,
    pub full: bool,
    pub rounds: u32,
    /// Length of a load and of the time before it, seconds.
    pub seconds: u64,
    pub warm_up: u64,
    /// Messages in the topic that is read.
    pub drained: u64,
    /// Bytes that are sent after them, before they are read from the disk.
    pub backlog: u64,
}

impl Plan {
    fn has(&self, name: &str) -> bool {
        self.without.iter().all(|left_out| left_out != name)
    }

    fn works(&self, group: Group) -> Vec<&'static Work> {
        works::of(group).filter(|w| self.has(w.name)).collect()
    }

    /// The clusters of these works, each once, in the order of their turns.
    fn cases(&self, works: &[&Work]) -> Vec<Case> {
        let mut all = Vec::new();
        for case in works.iter().flat_map(|work| work.cases) {
            if self.has(case.name()) && !all.contains(case) {
                all.push(*case);
            }
        }
        all
    }
}

/// A run in progress.
pub struct Run<'a> {
    pub paths: &'a Paths,
    pub plan: Plan,
    pub results: Results,
}

impl Run<'_> {
    /// Measures everything in the plan.
    ///
    /// # Errors
    /// Results cannot be written. Failed measurements are results.
    pub async fn all(&mut self) -> Result<(), TestbedError> {
        if self.wants(Group::Start) {
            self.starts().await?;
        }
        for flush in [Flush::Async, Flush::Sync] {
            let mut running = RunningCases::new(self.paths, flush);
            for group in self.plan.groups.clone() {
                let mut works = self.plan.works(group);
                works.retain(|w| w.flush == flush);
                if group.is_plain() && !works.is_empty() {
                    self.group(&mut running, group, &works).await?;
                }
            }
            if flush == Flush::Async && self.wants(Group::Floor) {
                self.floor(&mut running).await?;
            }
            if flush == Flush::Async && self.wants(Group::Backlog) {
                self.backlog(&mut running).await?;
            }
        }
        Ok(())
    }

    fn wants(&self, group: Group) -> bool {
        self.plan.groups.contains(&group)
    }

    /// Records a measurement or its failure. Returns whether it succeeded.
    fn note(
        &mut self,
        group: Group,
        work: &str,
        subject: &str,
        round: u32,
        measured: Result<Value, TestbedError>,
    ) -> Result<bool, TestbedError> {
        let good = measured.is_ok();
        let report = measured.unwrap_or_else(|e| json!({"failed": e.to_string()}));
        eprintln!(
            "mqcompare: round {round}  {subject:<15} {work}: {}",
            summary(&report)
        );
        self.results
            .push(group.name(), work, subject, round, report)?;
        Ok(good)
    }

    /// Starts every cluster alone, and measures the start and the idle cluster.
    async fn starts(&mut self) -> Result<(), TestbedError> {
        // These figures vary little, so two rounds are enough.
        let rounds = match self.plan.full {
            true => self.plan.rounds,
            false => self.plan.rounds.min(2),
        };
        for round in 1..=rounds {
            for case in &self.plan.cases(&self.plan.works(Group::Start)) {
                let mut running = RunningCases::new(self.paths, Flush::Async);
                let measured = start_and_idle(&mut running, *case).await;
                running.end(*case);
                self.note(Group::Start, works::START, case.name(), round, measured)?;
            }
        }
        Ok(())
    }

    /// Measures the works of a group. Only the clusters that it needs run.
    async fn group(
        &mut self,
        running: &mut RunningCases<'_>,
        group: Group,
        works: &[&Work],
    ) -> Result<(), TestbedError> {
        let cases = self.plan.cases(works);
        running.end_others(&cases);
        let mut absent = Vec::new();
        for case in &cases {
            if let Err(e) = running.start_warm(*case).await {
                running.end(*case);
                absent.push(*case);
                self.note(group, "start of the loads", case.name(), 1, Err(e))?;
            }
        }
        for round in 1..=self.plan.rounds {
            for work in works {
                let cases = self.plan.cases(&[work]);
                for case in cases.iter().filter(|c| !absent.contains(c)) {
                    let measured = self.load(running, work, *case).await;
                    self.note(work.group, work.name, case.name(), round, measured)?;
                }
            }
        }
        Ok(())
    }

    /// Runs one load on one cluster.
    async fn load(
        &self,
        running: &mut RunningCases<'_>,
        work: &Work,
        case: Case,
    ) -> Result<Value, TestbedError> {
        running.make_room(case).await?;
        let mut flags: Vec<_> = work.flags.split_whitespace().map(str::to_owned).collect();
        let rate = match work.pace {
            Pace::Most => None,
            Pace::Rate(rate) => Some(rate),
            Pace::ShareOfJava(share) => {
                let most = match self.most(Case::JavaAsync) {
                    Some(most) => most,
                    None => {
                        let flags = ["-w", "64"].map(str::to_owned);
                        let java = Case::JavaAsync;
                        let report = self.mqbench(running, java, 1024, &flags).await?;
                        figure(&report, "/messages_per_second")?
                    }
                };
                Some((most * share).max(1.0) as u32)
            }
        };
        if let Some(rate) = rate {
            // This limit only matters when the cluster cannot keep up with the rate.
            flags.extend(["--rate".to_owned(), rate.to_string()]);
            flags.extend(["-w", "4096"].map(str::to_owned));
        }
        self.mqbench(running, case, work.size, &flags).await
    }

    /// The median of sends a second with 1 KiB and 64 in flight so far.
    fn most(&self, case: Case) -> Option<f64> {
        let pointer = "/messages_per_second";
        let rounds = self.results.rounds(works::BASE, case.name(), pointer);
        Some(Spread::of(rounds.into_iter().map(|(_, f)| f))?.median)
    }

    async fn mqbench(
        &self,
        running: &mut RunningCases<'_>,
        case: Case,
        size: u32,
        more: &[String],
    ) -> Result<Value, TestbedError> {
        let plan = &self.plan;
        // Large messages fill the disk soon.
        let warm_up = if size > 16_384 { 0 } else { plan.warm_up };
        let mut flags: Vec<String> = ["-t", "compare", "-s"].map(str::to_owned).into();
        // mqbench accepts this option only once.
        if more.iter().any(|f| f == "-t") {
            flags.drain(..2);
        }
        flags.push(size.to_string());
        flags.extend(["--seconds".to_owned(), plan.seconds.to_string()]);
        flags.extend(["--warm-up".to_owned(), warm_up.to_string()]);
        flags.extend_from_slice(more);
        let limit = Duration::from_secs(plan.seconds + warm_up) + ASIDE;
        running.mqbench(case, &flags, limit).await
    }

    /// Measures one replica and a bare server in turn.
    async fn floor(&mut self, running: &mut RunningCases<'_>) -> Result<(), TestbedError> {
        let case = Case::Raftmq1;
        running.end_others(&[case]);
        running.start_warm(case).await?;
        // Few connections with many messages show the server's own cost, many connections with one message each that of
        // the network.
        let port = self.paths.port.map_or(19_990, |p| p.saturating_add(700));
        let addr = format!("127.0.0.1:{port}");
        let file = self.paths.work.join("floor");
        let arg = |text: &str| text.to_owned();
        let bare = ServerProcess::start(Program {
            name: arg(works::BARE),
            path: self.paths.bin_dir.join("mqfloor"),
            args: vec![
                arg("--listen"),
                addr.clone(),
                arg("--file"),
                file.to_string_lossy().into_owned(),
            ],
            log: self.paths.work.join("floor.out"),
        });
        let bare = match bare {
            Ok(bare) => bare,
            Err(e) => {
                return self
                    .note(Group::Floor, works::FLOOR, works::BARE, 1, Err(e))
                    .map(drop);
            }
        };
        tokio::time::sleep(Duration::from_millis(500)).await;
        for round in 1..=self.plan.rounds {
            for work in self.plan.works(Group::Floor) {
                let load: Vec<_> = work.flags.split_whitespace().map(str::to_owned).collect();
                running.make_room(case).await?;
                let measured = self.mqbench(running, case, 1024, &load).await;
                self.note(Group::Floor, work.name, case.name(), round, measured)?;
                let mut flags = ["--raw-addr", &addr, "--json", "-s", "1024", "--pids"]
                    .map(str::to_owned)
                    .to_vec();
                flags.push(bare.pid().unwrap_or_default().to_string());
                flags.extend(load);
                flags.extend(["--seconds".to_owned(), self.plan.seconds.to_string()]);
                flags.extend(["--warm-up".to_owned(), self.plan.warm_up.to_string()]);
                let limit = Duration::from_secs(self.plan.seconds + self.plan.warm_up) + ASIDE;
                let measured = self.paths.tool("mqbench", &flags, limit).await;
                self.note(Group::Floor, work.name, works::BARE, round, measured)?;
            }
        }
        bare.kill();
        let _ = std::fs::remove_file(file);
        Ok(())
    }

    /// Fills a topic and reads it from memory. Then sends more, restarts the brokers with a cold page cache, and reads
    /// the topic from the disk.
    async fn backlog(&mut self, running: &mut RunningCases<'_>) -> Result<(), TestbedError> {
        let works = self.plan.works(Group::Backlog);
        let mut cases = self.plan.cases(&works);
        let (cold, warm): (Vec<&Work>, Vec<&Work>) =
            works.iter().partition(|work| work.name == works::COLD);
        running.end_others(&[]);
        let mut absent = Vec::new();
        for case in &cases {
            let measured = async {
                running.start_warm(*case).await?;
                self.fill(running, *case, DRAIN_TOPIC, 1024, self.plan.drained)
                    .await?;
                self.warm_up_reads(running, *case, &warm).await
            };
            if let Err(e) = measured.await {
                running.end(*case);
                absent.push(*case);
                self.note(Group::Backlog, "filling", case.name(), 1, Err(e))?;
            }
        }
        cases.retain(|c| !absent.contains(c));
        for round in 1..=self.plan.rounds {
            for work in &warm {
                for case in &cases {
                    let measured = self.drain(running, *case, work).await;
                    self.note(Group::Backlog, work.name, case.name(), round, measured)?;
                }
            }
        }
        let Some(cold) = cold.first() else {
            running.end_others(&[]);
            return Ok(());
        };
        for case in &cases {
            let filled = self
                .fill(
                    running,
                    *case,
                    "fill",
                    FILL_BODY,
                    self.plan.backlog / FILL_BODY,
                )
                .await;
            if let Err(e) = filled {
                self.note(Group::Backlog, "filling", case.name(), 2, Err(e))?;
            }
        }
        for round in 1..=self.plan.rounds {
            for case in &cases {
                let measured = match running.restart_cold(*case).await {
                    Ok(()) => self.drain(running, *case, cold).await,
                    Err(e) => Err(e),
                };
                self.note(Group::Backlog, works::COLD, case.name(), round, measured)?;
            }
        }
        running.end_others(&[]);
        Ok(())
    }

    /// A JVM compiles its code for reading only when it reads.
    async fn warm_up_reads(
        &self,
        running: &mut RunningCases<'_>,
        case: Case,
        works: &[&Work],
    ) -> Result<(), TestbedError> {
        let until = Instant::now() + Duration::from_secs(self.paths.first_load);
        for work in works.iter().cycle() {
            if !case.is_java() || Instant::now() >= until {
                break;
            }
            self.drain(running, case, work).await?;
        }
        Ok(())
    }

    async fn fill(
        &self,
        running: &mut RunningCases<'_>,
        case: Case,
        topic: &str,
        size: u64,
        messages: u64,
    ) -> Result<(), TestbedError> {
        let flags = format!("-t {topic} -s {size} --messages {messages} --warm-up 0 --seconds 120");
        let flags: Vec<_> = flags.split(' ').map(str::to_owned).collect();
        let limit = Duration::from_secs(120) + ASIDE;
        let report = running.mqbench(case, &flags, limit).await?;
        match report["messages"].as_u64() {
            Some(sent) if sent >= messages => Ok(()),
            sent => Err(TestbedError::Failed(format!(
                "{sent:?} of {messages} messages sent"
            ))),
        }
    }

    async fn drain(
        &self,
        running: &mut RunningCases<'_>,
        case: Case,
        work: &Work,
    ) -> Result<Value, TestbedError> {
        // A new group: a group pops each message once.
        let group = raftmq_remoting::clock::machine_ms();
        let flags = format!("{} -t {DRAIN_TOPIC} -g g{group} --seconds 60", work.flags);
        let flags: Vec<_> = flags.split(' ').map(str::to_owned).collect();
        let mut report = running.mqbench(case, &flags, ASIDE * 2).await?;
        let drained = figure(&report, "/messages")?;
        if drained < self.plan.drained as f64 {
            let why = format!("{drained} of {} messages drained", self.plan.drained);
            return Err(TestbedError::Failed(why));
        }
        report["consumed_per_second"] = report["messages_per_second"].clone();
        Ok(report)
    }
}

async fn start_and_idle(running: &mut RunningCases<'_>, case: Case) -> Result<Value, TestbedError> {
    let took = running.start(case).await?.unwrap_or_default();
    tokio::time::sleep(SETTLE).await;
    let before = running.usage(case);
    tokio::time::sleep(WATCH).await;
    let after = running.usage(case);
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
fn summary(report: &Value) -> String {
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
