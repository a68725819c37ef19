//! The rate and the latency of writes over time, in bounded memory.

use raftmq_testbed::chart::{Band, Chart, Mark, Series};

use super::timeline::{event_legend, event_table};
use crate::ops::{NEVER, OpOutcome, OpSpan, Ops};

const SECOND: u64 = 1_000_000_000;
/// Most points of a line. When a run outgrows them, neighbours are merged.
const MAX_BUCKETS: usize = 400;
/// The least time over which a rate is measured.
const MIN_COVERED_S: f64 = 0.1;
/// The first bin of a latency histogram begins here, ns.
const MIN_LATENCY: f64 = 10_000.0;
/// The middle of a bin is within 5 % of its latencies.
const BINS_PER_DOUBLING: f64 = 8.0;
/// The last bin begins at about 150 s.
const BINS: usize = 192;

/// The writes that ended in one period.
#[derive(Clone)]
struct Bucket {
    acknowledged: u64,
    refused: u64,
    unknown: u64,
    latencies: [u64; BINS],
}

impl Bucket {
    const EMPTY: Self = Self {
        acknowledged: 0,
        refused: 0,
        unknown: 0,
        latencies: [0; BINS],
    };

    fn merged(mut self, other: &Self) -> Self {
        self.acknowledged += other.acknowledged;
        self.refused += other.refused;
        self.unknown += other.unknown;
        for (bin, count) in self.latencies.iter_mut().zip(other.latencies) {
            *bin += count;
        }
        self
    }

    fn percentile_ms(&self, percent: u64) -> Option<f64> {
        let rank = (self.acknowledged * percent).div_ceil(100).max(1);
        let mut below = 0;
        let bin = self.latencies.iter().position(|count| {
            below += count;
            below >= rank
        })?;
        Some(MIN_LATENCY * ((bin as f64 + 0.5) / BINS_PER_DOUBLING).exp2() / 1e6)
    }
}

/// The writes of any number of histories that share one clock.
#[derive(Default)]
pub struct WriteRates {
    buckets: Vec<Bucket>,
    /// A bucket covers 2 to this power seconds.
    doublings: u32,
    /// When the last write ended, ns.
    end: u64,
}

impl WriteRates {
    /// Adds the sends and the commits of offsets in a history.
    pub fn add(&mut self, ops: &Ops) {
        for send in &ops.sends {
            self.record(send.span, send.outcome);
        }
        for commit in ops.registers.iter().filter(|op| op.write && !op.oneway) {
            self.record(commit.span, commit.outcome);
        }
    }

    /// Adds one write.
    pub fn record(&mut self, span: OpSpan, outcome: OpOutcome) {
        let end = match span.completed {
            NEVER => span.invoked,
            end => end,
        };
        let second = end / SECOND;
        self.end = self.end.max(end);
        while second >> self.doublings >= MAX_BUCKETS as u64 {
            let pairs = self.buckets.chunks(2);
            self.buckets =
                Vec::from_iter(pairs.map(|pair| pair.iter().fold(Bucket::EMPTY, Bucket::merged)));
            self.doublings += 1;
        }
        let index = (second >> self.doublings) as usize;
        if self.buckets.len() <= index {
            self.buckets.resize(index + 1, Bucket::EMPTY);
        }
        let bucket = &mut self.buckets[index];
        match outcome {
            OpOutcome::Ok => {
                let latency = end.saturating_sub(span.invoked) as f64;
                let bin = (latency / MIN_LATENCY).log2() * BINS_PER_DOUBLING;
                bucket.acknowledged += 1;
                bucket.latencies[(bin as usize).min(BINS - 1)] += 1;
            }
            OpOutcome::Fail => bucket.refused += 1,
            OpOutcome::Info => bucket.unknown += 1,
        }
    }

    /// Both charts as HTML, with a legend and a table of the events. The legend groups labels by their text before " (".
    pub fn charts(&self, bands: &[Band], marks: &[Mark]) -> String {
        if self.buckets.is_empty() {
            return event_table(bands, marks);
        }
        let step = 1_u64 << self.doublings;
        let line = |label: &str, color, dashed, value: &dyn Fn(&Bucket, f64) -> Option<f64>| {
            let points = (0_u64..).zip(&self.buckets).filter_map(|(index, bucket)| {
                // The last bucket is only partly covered. A sliver of it would give a wild rate.
                let begin = (index * step) as f64;
                let seconds = (self.end as f64 / 1e9 - begin).clamp(MIN_COVERED_S, step as f64);
                Some((begin + seconds, value(bucket, seconds)?))
            });
            Series {
                label: label.to_owned(),
                color,
                dashed,
                points: points.collect(),
            }
        };
        let draw = |title: &str, log, format: fn(f64) -> String, series: Vec<Series>| {
            let keys = series.iter().map(|line| {
                let dashed = if line.dashed { " (dashed)" } else { "" };
                format!(
                    "<span class=\"key c{}\">{}{dashed}</span>",
                    line.color, line.label
                )
            });
            let keys: String = keys.collect();
            let chart = Chart {
                title,
                log,
                series,
                marks,
                bands,
                format,
            };
            let svg = chart.svg_with_step(step as f64);
            format!(
                "<h2>{title} <small>one point for {step} s</small></h2>\n<p class=\"legend\">{keys}</p>\n{svg}"
            )
        };
        let rates = vec![
            line("acknowledged", 0, false, &|b, s| {
                Some(b.acknowledged as f64 / s)
            }),
            line("refused", 2, true, &|b, s| Some(b.refused as f64 / s)),
            line("unknown outcome", 1, true, &|b, s| {
                Some(b.unknown as f64 / s)
            }),
        ];
        let latencies = vec![
            line("99th percentile", 0, false, &|b, _| b.percentile_ms(99)),
            line("median", 0, true, &|b, _| b.percentile_ms(50)),
        ];
        let latency_text = |ms: f64| match ms >= 1_000.0 {
            true => format!("{} s", rounded(ms / 1_000.0)),
            false => format!("{} ms", rounded(ms)),
        };
        [
            draw("Writes a second", false, rounded, rates),
            event_legend(bands, marks),
            draw(
                "Latency of acknowledged writes",
                true,
                latency_text,
                latencies,
            ),
            event_table(bands, marks),
        ]
        .concat()
    }
}

fn rounded(value: f64) -> String {
    let scale = if value < 10.0 { 100.0 } else { 1.0 };
    ((value * scale).round() / scale).to_string()
}
