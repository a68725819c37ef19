//! Reads the gauges from `/proc`, the disks and the ledger.

use std::collections::BTreeMap;
use std::fs::{Metadata, read_dir, read_to_string};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_testbed::proc_stat::ProcessUsage;

use super::cluster::Cluster;
use super::gauges::{self, BUCKET, Gauge, HARNESS};
use super::journal::Sample;
use super::ledger::Ledger;
use super::message::Group;
use super::options::MACHINES;

const KIB: f64 = 1024.0;
const MIB: f64 = KIB * KIB;

/// Keeps the counters of the previous sample.
#[derive(Default)]
pub(super) struct Sampler {
    at: Duration,
    acknowledged: u64,
    /// Process id and CPU time, by subject.
    cpu: BTreeMap<String, (u32, Duration)>,
}

impl Sample {
    fn set(&mut self, gauge: &Gauge, subject: &str, value: Option<f64>) {
        if let Some(value) = value {
            let values = self.gauges.entry(gauge.name.to_owned()).or_default();
            values.insert(subject.to_owned(), (value * 100.0).round() / 100.0);
        }
    }
}

impl Sampler {
    pub fn sample(&mut self, now: Duration, cluster: &Cluster, ledger: &Mutex<Ledger>) -> Sample {
        let elapsed = now - std::mem::replace(&mut self.at, now);
        let mut sample = Sample {
            seconds: now.as_secs_f64(),
            ..Sample::default()
        };
        self.clients(&mut sample, &mut ledger.lock(), elapsed);
        self.process(&mut sample, HARNESS, std::process::id(), elapsed);
        disk(&mut sample, BUCKET, &cluster.bucket_dir);
        for machine in 0..MACHINES {
            let subject = gauges::machine(machine);
            if let Some(pid) = cluster.machines.process(machine).pid() {
                self.process(&mut sample, &subject, pid, elapsed);
                disk(&mut sample, &subject, &cluster.machines.store_root(machine));
            }
        }
        sample
    }

    fn clients(&mut self, sample: &mut Sample, ledger: &mut Ledger, elapsed: Duration) {
        ledger.advance(self.at);
        sample.totals = ledger.totals.clone();
        let before = std::mem::replace(&mut self.acknowledged, ledger.totals.acknowledged);
        let rate = (self.acknowledged - before) as f64 / elapsed.as_secs_f64().max(0.001);
        sample.set(&gauges::RATE, HARNESS, Some(rate));
        sample.set(
            &gauges::P99,
            HARNESS,
            ledger.take_p99().map(|p99| p99.as_secs_f64() * 1000.0),
        );
        for (group, ms) in Group::ALL
            .into_iter()
            .zip(std::mem::take(&mut ledger.oldest_ms))
        {
            sample.set(&gauges::AGE, group.name(), ms.map(|ms| ms as f64 / 1000.0));
        }
        sample.set(&gauges::BACKLOG, HARNESS, Some(ledger.backlog() as f64));
    }

    fn process(&mut self, sample: &mut Sample, subject: &str, pid: u32, elapsed: Duration) {
        let status = read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let field = |name: &str| -> Option<f64> {
            let line = status.lines().find_map(|line| line.strip_prefix(name))?;
            line.split_whitespace().next()?.parse().ok()
        };
        let memory = field("RssAnon:").map(|kib| (kib + field("VmSwap:").unwrap_or(0.0)) / KIB);
        let open_files = read_dir(format!("/proc/{pid}/fd"))
            .ok()
            .map(Iterator::count);
        let maps = read_to_string(format!("/proc/{pid}/maps")).ok();
        sample.set(&gauges::MEMORY, subject, memory);
        sample.set(&gauges::THREADS, subject, field("Threads:"));
        sample.set(
            &gauges::OPEN_FILES,
            subject,
            open_files.map(|count| count as f64),
        );
        sample.set(
            &gauges::MAPPINGS,
            subject,
            maps.map(|maps| maps.lines().count() as f64),
        );
        if let Some(ProcessUsage { cpu, .. }) = ProcessUsage::of(pid) {
            let before = self.cpu.insert(subject.to_owned(), (pid, cpu));
            let before = before.filter(|(earlier, _)| *earlier == pid && !elapsed.is_zero());
            let share =
                before.map(|(_, before)| cpu.saturating_sub(before).div_duration_f64(elapsed));
            sample.set(&gauges::CPU, subject, share.map(|share| share * 100.0));
        }
    }
}

fn disk(sample: &mut Sample, subject: &str, dir: &Path) {
    let (mut files, mut space, mut metadata) = (0.0, 0.0, 0.0);
    // The name and the size of the newest snapshot, by directory. Names are positions of equal length.
    let mut snapshots = BTreeMap::new();
    walk(dir, &mut |path, file| {
        let parent = path.parent().unwrap_or(dir);
        files += 1.0;
        space += file.blocks() as f64 * 512.0;
        if parent.ends_with("metadata") {
            metadata += file.len() as f64;
        }
        if path
            .extension()
            .is_some_and(|extension| extension == "snap")
        {
            let this = (path.to_owned(), file.len());
            let newest = snapshots.entry(parent.to_owned()).or_insert(this.clone());
            *newest = this.max(newest.clone());
        }
    });
    sample.set(&gauges::FILES, subject, Some(files));
    sample.set(&gauges::SPACE, subject, Some(space / MIB));
    if subject != BUCKET {
        let snapshots: u64 = snapshots.values().map(|(_, size)| size).sum();
        sample.set(
            &gauges::METADATA,
            subject,
            (metadata > 0.0).then_some(metadata / MIB),
        );
        sample.set(
            &gauges::SNAPSHOTS,
            subject,
            (snapshots > 0).then_some(snapshots as f64 / KIB),
        );
    }
}

/// Files that are deleted meanwhile are left out.
fn walk(dir: &Path, visit: &mut impl FnMut(&Path, &Metadata)) {
    for entry in read_dir(dir).into_iter().flatten().flatten() {
        if let Ok(file) = entry.metadata() {
            visit(&entry.path(), &file);
            if file.is_dir() {
                walk(&entry.path(), visit);
            }
        }
    }
}
