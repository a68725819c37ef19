//! The soak: README's cluster with a bucket runs for hours under a steady load, retention and faults.
//!
//! The `clients` report to the `ledger`, which finds losses while they happen. The `sampler` reads the `gauges`, which must not keep
//! growing. Both go into the `journal`, from which `verdict` and `report` are made again and again.

mod clients;
mod cluster;
mod faults;
mod gauges;
mod journal;
mod ledger;
mod message;
mod options;
mod ranges;
mod report;
mod sampler;
mod verdict;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_testbed::TestbedError;
use tokio::time::{Instant, sleep, sleep_until};

use crate::checker::panics;
use crate::checker::verdict::{Anomalies, Verdict};
use crate::run_dir;
use clients::Clients;
use cluster::Cluster;
use journal::{Event, FaultRecord, Journal};
use ledger::Ledger;
pub(crate) use options::Options;
use options::{MACHINES, SETS};
use raftmq_verify::report::{Report, RunFacts, mode_name};
use raftmq_verify::settings::{AckLevel, FlushMode};
use sampler::Sampler;

pub(crate) const PROGRAMS: [&str; 2] = ["mqbroker", "mqadmin"];
pub(crate) const PAGE: &str = "report.html";
const RESULTS: &str = "results.json";

/// Creates the journal of a run. It replaces an earlier soak, and refuses a directory with other files.
pub(crate) fn prepare(dir: &Path, options: Options, version: String) -> Result<(), TestbedError> {
    let layout = format!("{SETS} sets of {MACHINES} replicas with a bucket");
    // The brokers have the default mode.
    let mode = mode_name(AckLevel::Sync, FlushMode::Sync);
    let began = Event::Began(RunFacts::now(version, layout, mode, options.seed));
    run_dir::clear(dir, Journal::read(dir).is_ok())?;
    Journal::create(dir, options)
        .and_then(|()| Journal::append(dir, &began))
        .map_err(TestbedError::io(dir))
}

/// Judges the journal in `dir`, and writes results and page. `failure` is one of the harness that the journal may lack.
pub(crate) fn judge(
    dir: &Path,
    failure: Option<String>,
) -> Result<(Verdict, Report), TestbedError> {
    let mut journal = Journal::read(dir).map_err(TestbedError::io(dir.join(journal::FILE)))?;
    journal.failure = journal.failure.or(failure);
    // A kill leaves the old file or the new one.
    let replace = |name: &str, text: String| {
        let (new, path) = (dir.join(format!("{name}.new")), dir.join(name));
        let written = std::fs::write(&new, text).and_then(|()| std::fs::rename(&new, &path));
        written.map_err(TestbedError::io(path))
    };
    let verdict = verdict::judge(&journal);
    replace(RESULTS, format!("{:#}\n", verdict.json()))?;
    let report = report::report(&journal, &verdict);
    replace(PAGE, report.html())?;
    Ok((verdict, report))
}

/// Deletes the disks and the bucket of a run that has ended.
pub(crate) fn delete_data(dir: &Path) -> Result<(), TestbedError> {
    let images = (0..MACHINES).map(|machine| dir.join(format!("node-{machine}.img")));
    let deleted = images.into_iter().try_for_each(std::fs::remove_file);
    let deleted = deleted.and_then(|()| std::fs::remove_dir_all(dir.join("bucket")));
    deleted.map_err(TestbedError::io(dir))
}

/// Runs the soak that was [prepared](prepare) in `dir`. This process must be [isolated](raftmq_testbed::machines::isolated).
pub(crate) async fn run(bin_dir: &Path, dir: &Path) -> Result<(), TestbedError> {
    let options = Journal::read(dir).map_err(TestbedError::io(dir))?.options;
    let last = match start_and_run(options, bin_dir, dir).await {
        Ok(true) => Event::Completed,
        Ok(false) => return Ok(()),
        Err(error) => Event::Failed(error.to_string()),
    };
    Journal::append(dir, &last).map_err(TestbedError::io(dir))
}

/// Returns whether the run is complete. It ends at the first anomaly, before retention deletes the evidence.
async fn start_and_run(options: Options, bin_dir: &Path, dir: &Path) -> Result<bool, TestbedError> {
    let cluster = Arc::new(Cluster::start(&options, bin_dir, dir).await?);
    cluster.wait_until_healthy().await?;
    let ledger = Arc::new(Mutex::new(Ledger::new(options.delivery_limit())));
    let mut clients = Clients::start(cluster.clone(), options, ledger.clone()).await?;
    let soak = Soak {
        options,
        dir,
        cluster,
        ledger,
        sampler: RefCell::default(),
        began: Instant::now(),
        is_draining: Cell::new(false),
    };
    let is_complete = tokio::select! {
        ended = soak.load_and_drain(&mut clients) => ended.map(|()| true),
        found = soak.sample_until_anomaly() => found.map(|()| false),
    };
    drop(clients);
    soak.scan_logs()?;
    soak.is_draining.set(true);
    soak.sample()?;
    (0..MACHINES).for_each(|machine| soak.cluster.machines.process(machine).kill());
    is_complete
}

struct Soak<'a> {
    options: Options,
    dir: &'a Path,
    cluster: Arc<Cluster>,
    ledger: Arc<Mutex<Ledger>>,
    sampler: RefCell<Sampler>,
    began: Instant,
    is_draining: Cell<bool>,
}

impl Soak<'_> {
    async fn load_and_drain(&self, clients: &mut Clients) -> Result<(), TestbedError> {
        let (interval, end) = (
            Duration::from_secs(self.options.fault_interval),
            self.began + self.options.length(),
        );
        let mut next = self.began + interval / 2;
        for (fault, machine) in faults::plan(self.options.seed, self.options.lasting_faults) {
            if next.max(Instant::now()) >= end {
                break;
            }
            sleep_until(next).await;
            let extra = fault
                .length(&self.options)
                .saturating_sub(self.options.fault_length());
            next = Instant::now() + interval + extra;
            self.run_fault(fault, machine).await?;
        }
        sleep_until(end).await;
        self.is_draining.set(true);
        clients.stop_sending().await?;
        let deadline = Instant::now() + self.options.delivery_limit();
        while self.ledger.lock().backlog() > 0 && Instant::now() < deadline {
            sleep(Duration::from_millis(200)).await;
        }
        self.ledger.lock().finish();
        Ok(())
    }

    async fn run_fault(&self, fault: faults::Fault, machine: usize) -> Result<(), TestbedError> {
        // The fault would hide a process that has just ended by itself.
        self.check_processes();
        let began = self.began.elapsed().as_secs_f64();
        fault
            .run(&self.cluster, machine, fault.length(&self.options))
            .await?;
        let health = self.cluster.wait_until_healthy().await;
        self.record(Event::Fault(FaultRecord {
            fault,
            machine: fault.has_a_machine().then_some(machine),
            began,
            ended: self.began.elapsed().as_secs_f64(),
        }))?;
        if let Err(error) = health {
            self.ledger
                .lock()
                .anomaly("unhealthy", 1, format!("after {fault:?}: {error}"));
            // A second fault could lose messages rightly. The next sample ends the run.
            std::future::pending::<()>().await;
        }
        Ok(())
    }

    async fn sample_until_anomaly(&self) -> Result<(), TestbedError> {
        let mut next = self.began + self.options.sample_interval();
        while self.ledger.lock().totals.anomalies.is_empty() {
            sleep_until(next).await;
            next = Instant::now() + self.options.sample_interval();
            self.sample()?;
        }
        Ok(())
    }

    fn sample(&self) -> Result<(), TestbedError> {
        self.check_processes();
        let mut sample =
            self.sampler
                .borrow_mut()
                .sample(self.began.elapsed(), &self.cluster, &self.ledger);
        sample.is_draining = self.is_draining.get();
        self.record(Event::Sample(sample))
    }

    fn record(&self, event: Event) -> Result<(), TestbedError> {
        Journal::append(self.dir, &event).map_err(TestbedError::io(self.dir))
    }

    fn check_processes(&self) {
        for machine in 0..MACHINES {
            // Only a process that was asked to stop ends with status 0.
            let process = self.cluster.machines.process(machine);
            if process.ended().is_some_and(|status| !status.success())
                && let Err(ended) = process.check()
            {
                self.ledger
                    .lock()
                    .anomaly("process-ended", 1, ended.to_string());
                process.kill();
            }
        }
    }

    fn scan_logs(&self) -> Result<(), TestbedError> {
        for machine in 0..MACHINES {
            let (log, mut found) = (
                self.cluster.machines.log_file(machine),
                Anomalies::default(),
            );
            panics::scan(&log, &mut found).map_err(TestbedError::io(&log))?;
            let counts = ["panic", "fatal"].map(|name| (name, found.count(name)));
            let cases = found.verdict(&[]).json();
            for (name, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
                self.ledger
                    .lock()
                    .anomaly(name, count, cases[name][0].to_string());
            }
        }
        Ok(())
    }
}
