//! Computes each level's figures from its samples, and the cost of one level against another.

use raftmq_benches::interval::Interval;
use serde::Serialize;

use super::level::Level;
use super::load::{Load, Sample};

/// The samples of one entry of `--levels`.
#[derive(Serialize)]
pub struct Series {
    pub level: Level,
    /// Each round has a sample of every load.
    pub rounds: Vec<Vec<Sample>>,
}

impl Series {
    /// None if the value is missing in a round. Leaving that round out would hide the worst one.
    fn interval(&self, value: impl Fn(&[&Sample]) -> Option<f64>) -> Option<Interval> {
        let values = self.rounds.iter().map(|round| {
            let valid = round.iter().filter(|sample| sample.errors.is_empty());
            value(&Vec::from_iter(valid))
        });
        Interval::of(&values.collect::<Option<Vec<f64>>>()?)
    }

    pub fn at(&self, load: Load, value: fn(&Sample) -> f64) -> Option<Interval> {
        self.interval(|round| round.iter().find(|s| s.load == load).map(|s| value(s)))
    }

    fn highest_rate(&self, p99_ms: f64) -> Option<Interval> {
        self.interval(|round| {
            let in_bound = round.iter().filter(|sample| sample.p99_ms <= p99_ms);
            in_bound.map(|s| s.messages_per_second).reduce(f64::max)
        })
    }
}

/// One row of the results.
#[derive(Serialize)]
pub struct Figure {
    pub name: String,
    /// For each level.
    pub values: Vec<Option<Interval>>,
    /// Each level from the second on, divided by the one before it.
    pub ratios: Vec<Option<Interval>>,
}

pub fn figures(all: &[Series], rates: &[u32], p99_ms: f64) -> Vec<Figure> {
    let figure = |name: String, value: &dyn Fn(&Series) -> Option<Interval>| {
        let values = Vec::from_iter(all.iter().map(value));
        let ratio = |pair: &[Option<Interval>]| Some(pair[1]?.divided_by(pair[0]?));
        Figure {
            name,
            ratios: values.windows(2).map(ratio).collect(),
            values,
        }
    };
    let mut figures = Vec::new();
    for load in rates.iter().copied().map(Load::Rate) {
        let (p50, p99) = (format!("p50 at {load}, ms"), format!("p99 at {load}, ms"));
        figures.push(figure(p50, &|series| series.at(load, |s| s.p50_ms)));
        figures.push(figure(p99, &|series| series.at(load, |s| s.p99_ms)));
    }
    let name = format!("highest rate with p99 ≤ {p99_ms} ms, /s");
    figures.push(figure(name, &|series| series.highest_rate(p99_ms)));
    figures
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(level: Level, slowness: f64) -> Series {
        let sample = |load, rate: f64, ms: f64| Sample {
            load,
            seconds: 1.0,
            messages_per_second: rate / slowness,
            p50_ms: ms * slowness / 2.0,
            p99_ms: ms * slowness,
            messages: 0,
            errors: [].into(),
        };
        let round = |noise: f64| {
            vec![
                sample(Load::Rate(1000), 1000.0, noise),
                sample(Load::InFlight(64), 80_000.0 * noise, 2.0),
                sample(Load::InFlight(1024), 200_000.0, 30.0),
            ]
        };
        Series {
            level,
            rounds: [0.95, 1.0, 1.0 / 0.95].map(round).into(),
        }
    }

    #[test]
    fn a_load_beyond_the_latency_bound_gives_no_rate() {
        let all = [series(Level::Leader, 1.0), series(Level::Majority, 2.0)];
        let found = figures(&all, &[1000], 10.0);
        let means = found.iter().map(|f| f.ratios[0].unwrap().mean);
        let means = Vec::from_iter(means.map(|mean| format!("{mean:.2}")));
        assert_eq!(means, ["2.00", "2.00", "0.50"]);
        assert_eq!(found[2].values[0].unwrap().mean.round(), 80_000.0);
        assert_eq!(figures(&all, &[], 1.5)[0].values[1], None);
    }

    #[test]
    fn a_failed_round_is_not_left_out() {
        let mut all = [series(Level::Leader, 1.0), series(Level::All, 1.0)];
        all[1].rounds[2][0].errors.insert("timeout".to_owned(), 1);
        let found = figures(&all, &[1000], 10.0);
        assert_eq!((found[0].values[1], found[0].ratios[0]), (None, None));
        assert!(found[2].ratios[0].unwrap().includes(1.0));
    }
}
