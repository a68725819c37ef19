//! The record of a soak: one JSON line for the options, and one for each event. Verdict and page follow from it alone.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::faults::Fault;
use super::ledger::Totals;
use super::options::Options;
use raftmq_verify::report::RunFacts;

pub(super) const FILE: &str = "journal.jsonl";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Sample {
    /// Since the start of the load, as all times here.
    pub seconds: f64,
    /// The load has ended, and the groups catch up.
    pub is_draining: bool,
    pub totals: Totals,
    /// By the name of the gauge, and then by what was measured: a machine, the bucket, the harness or a group.
    pub gauges: BTreeMap<String, BTreeMap<String, f64>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct FaultRecord {
    pub fault: Fault,
    pub machine: Option<usize>,
    pub began: f64,
    /// When the cluster was healthy again.
    pub ended: f64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Event {
    /// Journals of older releases lack it.
    Began(RunFacts),
    Sample(Sample),
    Fault(FaultRecord),
    /// The load has had its full length, and every message is checked.
    Completed,
    /// The harness has failed for this reason.
    Failed(String),
}

pub(super) struct Journal {
    pub options: Options,
    pub facts: RunFacts,
    pub samples: Vec<Sample>,
    pub faults: Vec<FaultRecord>,
    pub is_complete: bool,
    pub failure: Option<String>,
}

impl Journal {
    fn new(options: Options) -> Self {
        Self {
            options,
            facts: RunFacts::default(),
            samples: Vec::new(),
            faults: Vec::new(),
            is_complete: false,
            failure: None,
        }
    }

    pub fn create(dir: &Path, options: Options) -> io::Result<()> {
        append_line(&File::create(dir.join(FILE))?, &options)
    }

    pub fn read(dir: &Path) -> io::Result<Self> {
        let text = std::fs::read_to_string(dir.join(FILE))?;
        // A kill may have torn the last line.
        let mut lines = text
            .split_inclusive('\n')
            .filter(|line| line.ends_with('\n'));
        let mut journal = Self::new(serde_json::from_str(lines.next().unwrap_or_default())?);
        for line in lines {
            journal.apply(serde_json::from_str(line)?);
        }
        Ok(journal)
    }

    /// Adds an event to the file in `dir`.
    pub fn append(dir: &Path, event: &Event) -> io::Result<()> {
        append_line(&File::options().append(true).open(dir.join(FILE))?, event)
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Began(facts) => self.facts = facts,
            Event::Sample(sample) => self.samples.push(sample),
            Event::Fault(fault) => self.faults.push(fault),
            Event::Completed => self.is_complete = true,
            Event::Failed(why) => self.failure = Some(why),
        }
    }

    /// The samples under load.
    pub fn loaded(&self) -> impl DoubleEndedIterator<Item = &Sample> {
        self.samples.iter().filter(|sample| !sample.is_draining)
    }

    /// The times and values of a gauge under load, by what was measured.
    pub fn series(&self, gauge: &str) -> BTreeMap<&str, Vec<(f64, f64)>> {
        let mut series = BTreeMap::<_, Vec<_>>::new();
        for sample in self.loaded() {
            for (subject, value) in sample.gauges.get(gauge).into_iter().flatten() {
                series
                    .entry(subject.as_str())
                    .or_default()
                    .push((sample.seconds, *value));
            }
        }
        series
    }
}

fn append_line(mut file: &File, value: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    file.write_all(&line)
}
