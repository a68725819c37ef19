//! Defines the soak's gauges, and decides whether one keeps growing.
//!
//! Most gauges are sawteeth with spikes at the faults, and a cache may take one late step. So a series is cut into thirds, and it keeps
//! growing when the median rises by more than a tolerance from the first to the second, and again to the third. The same test on its
//! second half finds growth that begins late.

use super::options::{Options, SURVIVOR};

pub(super) const BUCKET: &str = "bucket";
/// The process of the soak: clients, checker and S3 mock.
pub(super) const HARNESS: &str = "harness";
/// Fewer samples in a third say nothing.
const MIN_SAMPLES: usize = 15;

pub(super) fn machine(number: usize) -> String {
    format!("machine {number}")
}

pub(super) struct Gauge {
    pub name: &'static str,
    pub title: &'static str,
    /// A restart resets it.
    is_of_process: bool,
    /// A rise counts when it exceeds this amount, and this part of the value. None: it is only plotted.
    tolerance: Option<(f64, f64)>,
}

const fn gauge(
    name: &'static str,
    title: &'static str,
    is_of_process: bool,
    tolerance: Option<(f64, f64)>,
) -> Gauge {
    Gauge {
        name,
        title,
        is_of_process,
        tolerance,
    }
}

pub(super) const RATE: Gauge = gauge("rate", "Acknowledged messages a second", false, None);
pub(super) const P99: Gauge = gauge("p99", "p99 of sends, ms", false, Some((5.0, 0.3)));
pub(super) const BACKLOG: Gauge = gauge(
    "backlog",
    "Messages that groups have yet to receive",
    false,
    None,
);
pub(super) const AGE: Gauge = gauge(
    "age",
    "Age of the oldest message that a group received, s",
    false,
    None,
);
pub(super) const MEMORY: Gauge = gauge(
    "memory",
    "Memory without mapped files, MiB",
    true,
    Some((4.0, 0.03)),
);
pub(super) const MAPPINGS: Gauge = gauge("mappings", "Memory mappings", true, Some((10.0, 0.05)));
pub(super) const OPEN_FILES: Gauge = gauge(
    "open-files",
    "Open files and connections",
    true,
    Some((5.0, 0.05)),
);
pub(super) const THREADS: Gauge = gauge("threads", "Threads", true, Some((2.0, 0.0)));
pub(super) const FILES: Gauge = gauge("files", "Files and directories", false, Some((10.0, 0.05)));
pub(super) const SPACE: Gauge = gauge("space", "Disk space, MiB", false, Some((8.0, 0.1)));
pub(super) const METADATA: Gauge = gauge(
    "metadata",
    "Files of the metadata, MiB",
    false,
    Some((1.0, 0.1)),
);
pub(super) const SNAPSHOTS: Gauge = gauge(
    "snapshots",
    "The newest snapshots of the metadata, KiB",
    false,
    Some((8.0, 0.05)),
);
pub(super) const CPU: Gauge = gauge("cpu", "CPU, % of a core", false, None);

pub(super) const ALL: [Gauge; 13] = [
    RATE, P99, BACKLOG, AGE, MEMORY, MAPPINGS, OPEN_FILES, THREADS, FILES, SPACE, METADATA,
    SNAPSHOTS, CPU,
];

#[derive(Debug, PartialEq)]
pub(super) enum Trend {
    TooShort,
    Steady,
    /// With the medians of the thirds.
    Growing([f64; 3]),
}

impl Gauge {
    /// The second of the run from which it has to be steady.
    pub fn warm_up(&self, options: &Options) -> f64 {
        match self.name == MEMORY.name {
            true => options.memory_warm_up().as_secs_f64(),
            false => options.warm_up().as_secs_f64(),
        }
    }

    /// The trend of the values after the warm-up. None: this series is not judged.
    pub fn trend(&self, subject: &str, values: &[f64]) -> Option<Trend> {
        // Of the harness only the memory matters, which has the checker's.
        let lives_long =
            subject == machine(SURVIVOR) || (subject == HARNESS && self.name == MEMORY.name);
        let (amount, part) = self
            .tolerance
            .filter(|_| lives_long || !self.is_of_process)?;
        let rises = |from: f64, to: f64| to - from > amount.max(part * from);
        let medians = [values, &values[values.len() / 2..]].map(thirds);
        let growing = medians
            .into_iter()
            .flatten()
            .find(|[a, b, c]| rises(*a, *b) && rises(*b, *c));
        Some(match (medians[0], growing) {
            (None, _) => Trend::TooShort,
            (_, None) => Trend::Steady,
            (_, Some(medians)) => Trend::Growing(medians),
        })
    }
}

fn thirds(values: &[f64]) -> Option<[f64; 3]> {
    let length = values.len() / 3;
    (length >= MIN_SAMPLES).then(|| {
        [0, 1, 2].map(|third| {
            let mut part = values[third * length..][..length].to_vec();
            *part.select_nth_unstable_by(length / 2, f64::total_cmp).1
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory_grows(value: fn(f64) -> f64) -> bool {
        let values = Vec::from_iter((0..600).map(|n| value(f64::from(n))));
        MEMORY.trend(&machine(SURVIVOR), &values) != Some(Trend::Steady)
    }

    #[test]
    fn only_lasting_growth_counts() {
        assert!(!memory_grows(|_| 200.0));
        assert!(!memory_grows(|n| 200.0 + n % 50.0), "a sawtooth");
        assert!(
            !memory_grows(|n| if n % 6.0 == 0.0 { 200.0 + n } else { 200.0 }),
            "spikes"
        );
        assert!(
            !memory_grows(|n| if n < 290.0 { 200.0 } else { 300.0 }),
            "one step"
        );
        assert!(
            !memory_grows(|n| 200.0 + n.min(250.0)),
            "a cache that fills"
        );
        assert!(memory_grows(|n| 200.0 + n / 20.0));
        assert!(
            memory_grows(|n| 200.0 + n / 20.0 + n % 50.0),
            "under a sawtooth"
        );
        assert!(
            memory_grows(|n| 200.0 + (n / 150.0).floor() * 10.0),
            "a staircase"
        );
        assert!(
            memory_grows(|n| 200.0 + (n - 320.0).max(0.0) / 5.0),
            "a late start"
        );
    }

    #[test]
    fn a_restarted_process_and_a_short_series_are_not_judged() {
        let rising = Vec::from_iter((0..60).map(f64::from));
        assert_eq!(MEMORY.trend(&machine(SURVIVOR + 1), &rising), None);
        assert_eq!(
            FILES.trend(&machine(SURVIVOR + 1), &rising),
            Some(Trend::Growing([10.0, 30.0, 50.0]))
        );
        assert_eq!(FILES.trend(BUCKET, &rising[..44]), Some(Trend::TooShort));
    }
}
