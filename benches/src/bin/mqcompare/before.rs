//! Compares this build with the one of `--before`. `--only before` measures exactly these cells.

use raftmq_benches::page::number;

use super::case::Case;
use super::results::Results;
use super::table::has_ratio;
use super::works::{WORKS, Work};

/// The clusters that get this work in both builds, each with this build first.
pub fn pairs(work: &Work) -> impl Iterator<Item = [Case; 2]> {
    let others = work.cases.iter().filter(|case| case.is_before());
    others.map(|other| [other.of_this_build(), *other])
}

/// A line for each pair that was measured in turn. A ratio above 1 means that this build is better.
pub fn ratios(results: &Results) -> Vec<String> {
    let line = |work: &Work, pair: [Case; 2]| {
        let figures = work
            .figures
            .iter()
            .filter(|figure| has_ratio(work, **figure));
        let ratios = Vec::from_iter(figures.filter_map(|figure| {
            let [this, other] = pair.map(|case| results.cell(work.name, case, *figure));
            let ratio = this?.times_better_than(other?, *figure)?;
            Some(format!("{} ×{}", figure.facts().name, number(ratio)))
        }));
        (!ratios.is_empty())
            .then(|| format!("{}, {}: {}", work.name, pair[0].name(), ratios.join("; ")))
    };
    let lines = WORKS
        .iter()
        .flat_map(|work| pairs(work).filter_map(move |pair| line(work, pair)));
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::works::BASE;

    #[test]
    fn every_work_is_measured_in_both_builds() {
        for work in WORKS {
            assert!(pairs(work).next().is_some(), "{}", work.name);
            assert!(pairs(work).all(|[this, _]| work.cases.contains(&this)));
        }
    }

    #[test]
    fn a_ratio_above_one_is_better() {
        let dir = tempfile::tempdir().unwrap();
        let mut results = Results::open(&dir.path().join("l"), "c", false, |_| false).unwrap();
        results.add_sends(BASE, Case::Raftmq3Sync, 2, &[200.0]);
        results.add_sends(BASE, Case::Raftmq3Before, 2, &[100.0]);
        assert_eq!(
            ratios(&results),
            [
                "1 KiB, 64 in flight, raftmq-3-sync: sends/s ×2.00; p99, ms ×0.50; CPU a message, µs ×0.50"
            ]
        );
    }
}
