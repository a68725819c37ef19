//! Confidence intervals of rates and latencies over a few rounds.
//!
//! A busy machine changes such values by a factor, not by an amount. So the interval is Student's, of their logarithms.

use serde::Serialize;

/// The 97.5 % quantile of Student's t distribution, from one degree of freedom on. More rounds use the last value, which is a little
/// too large for them.
const T_QUANTILES: [f64; 20] = [
    12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160,
    2.145, 2.131, 2.120, 2.110, 2.101, 2.093, 2.086,
];

/// A ratio counts as 1 if its whole interval is within this factor of 1.
const NEGLIGIBLE: f64 = 1.1;
/// If the ends of an interval differ by a greater factor, they say nothing useful about the size of the value.
const MAX_SPREAD: f64 = 10.0;

/// What the interval of a ratio shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    Different,
    /// It includes 1, and is narrow.
    Equal,
    /// It includes 1 and differences that matter.
    TooNoisy,
}

/// A geometric mean with its 95 % confidence interval.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Interval {
    pub mean: f64,
    pub low: f64,
    pub high: f64,
}

impl Interval {
    /// None for fewer than two values, or if one is not above 0.
    pub fn of(values: &[f64]) -> Option<Self> {
        if values.len() < 2 || !values.iter().all(|value| *value > 0.0) {
            return None;
        }
        let count = values.len() as f64;
        let logarithms = || values.iter().map(|value| value.ln());
        let mean = logarithms().sum::<f64>() / count;
        let variance = logarithms().map(|x| (x - mean).powi(2)).sum::<f64>() / (count - 1.0);
        let quantile = T_QUANTILES[(values.len() - 2).min(T_QUANTILES.len() - 1)];
        let half_width = quantile * (variance / count).sqrt();
        Some(Self {
            mean: mean.exp(),
            low: (mean - half_width).exp(),
            high: (mean + half_width).exp(),
        })
    }

    /// The ratio of two values that were measured in the same rounds. Whatever slows a whole round cancels out in its ratio.
    pub fn of_pairs(values: &[f64], bases: &[f64]) -> Option<Self> {
        let is_paired = values.len() == bases.len() && bases.iter().all(|base| *base > 0.0);
        let ratios = values.iter().zip(bases).map(|(value, base)| value / base);
        Self::of(&Vec::from_iter(ratios)).filter(|_| is_paired)
    }

    /// The ratio of two means. Its interval includes 1 exactly when theirs overlap, so its confidence is above 95 %.
    pub fn divided_by(self, other: Self) -> Self {
        Self {
            mean: self.mean / other.mean,
            low: self.low / other.high,
            high: self.high / other.low,
        }
    }

    pub fn includes(self, value: f64) -> bool {
        (self.low..=self.high).contains(&value)
    }

    pub fn is_too_wide(self) -> bool {
        self.high > self.low * MAX_SPREAD
    }

    pub fn finding(self) -> Finding {
        match self.includes(1.0) {
            false => Finding::Different,
            true if self.low * NEGLIGIBLE >= 1.0 && self.high <= NEGLIGIBLE => Finding::Equal,
            true => Finding::TooNoisy,
        }
    }
}

#[cfg(test)]
mod tests {
    use raftmq_testbed::random::Random;

    use super::*;

    #[test]
    fn the_interval_is_students_of_the_logarithms() {
        // 1 to 5 have the mean 3 and the interval 3 ± 1.963.
        let interval = Interval::of(&[1.0, 2.0, 3.0, 4.0, 5.0].map(f64::exp)).unwrap();
        let found = [interval.low, interval.mean, interval.high].map(|x| format!("{:.3}", x.ln()));
        assert_eq!(found, ["1.037", "3.000", "4.963"]);
        assert_eq!(Interval::of(&[1.0]), None);
        assert_eq!(Interval::of(&[1.0, 0.0]), None);
    }

    /// How many of 1000 comparisons of five rounds with a noise of ±20 % find a difference.
    fn differences_found(factor: f64) -> usize {
        let mut random = Random::new(1);
        let mut measure = |mean: f64| {
            let rounds = [(); 5].map(|()| mean * (800 + random.below(401)) as f64);
            Interval::of(&rounds).unwrap()
        };
        let ratios = (0..1000).map(|_| measure(factor).divided_by(measure(1.0)));
        ratios.filter(|ratio| !ratio.includes(1.0)).count()
    }

    #[test]
    fn equal_modes_come_out_equal_and_different_ones_do_not() {
        assert!(differences_found(1.0) < 20);
        assert!(differences_found(1.7) > 980);
    }

    #[test]
    fn paired_rounds_show_a_difference_that_is_smaller_than_that_between_rounds() {
        let mut random = Random::new(1);
        let mut differences = |factor: f64| {
            let mut compare = || {
                let speeds = [(); 5].map(|()| (1 + random.below(8)) as f64);
                let mut measure =
                    |mean: f64| speeds.map(|speed| mean * speed * (950 + random.below(101)) as f64);
                Interval::of_pairs(&measure(factor), &measure(1.0)).unwrap()
            };
            (0..1000)
                .filter(|_| compare().finding() == Finding::Different)
                .count()
        };
        // A confidence of 95 % allows 50.
        assert!((25..80).contains(&differences(1.0)));
        assert!(differences(1.2) > 980);
        assert_eq!(Interval::of_pairs(&[1.0, 2.0], &[1.0, 0.0]), None);
        assert_eq!(Interval::of_pairs(&[1.0, 2.0], &[1.0, 2.0, 3.0]), None);
    }
}
