//! The ratios that the project has set itself as goals. `--only goals` measures exactly their cells.

use raftmq_benches::page::number;

use super::case::Case;
use super::results::Results;
use super::table::rounds_of;
use super::works::{BASE, BATCHES, DEEP, FAN_OUT, Figure, LARGE, POPPED};

/// A bound for our figure divided by the best of theirs: an upper one if less is better, otherwise a lower one.
struct Goal {
    work: &'static str,
    figure: Figure,
    ours: Case,
    theirs: &'static [Case],
    bound: f64,
}

#[rustfmt::skip]
const GOALS: [Goal; 11] = [
    Goal { work: BATCHES, figure: Figure::Cpu, ours: Case::Raftmq3Sync, theirs: &[Case::Kafka], bound: 0.5 },
    Goal { work: BATCHES, figure: Figure::Cpu, ours: Case::Raftmq3JavaClient, theirs: &[Case::Kafka], bound: 0.5 },
    Goal { work: DEEP, figure: Figure::Sends, ours: Case::Raftmq3Sync, theirs: &[Case::JavaAsync], bound: 2.5 },
    Goal { work: LARGE, figure: Figure::WorstP99, ours: Case::Raftmq3Sync, theirs: &[Case::Kafka, Case::Nats], bound: 1.0 },
    Goal { work: LARGE, figure: Figure::WorstP99, ours: Case::Raftmq3JavaClient, theirs: &[Case::Kafka, Case::Nats], bound: 1.0 },
    Goal { work: POPPED, figure: Figure::Consumed, ours: Case::Raftmq1, theirs: &[Case::JavaAsync], bound: 1.75 },
    Goal { work: POPPED, figure: Figure::Consumed, ours: Case::Raftmq3EarlyPop, theirs: &[Case::Raftmq3Before], bound: 1.5 },
    Goal { work: FAN_OUT, figure: Figure::EndToEnd99, ours: Case::Raftmq1, theirs: &[Case::JavaAsync], bound: 0.5 },
    Goal { work: BASE, figure: Figure::Sends, ours: Case::Raftmq3Sets, theirs: &[Case::JavaAsync], bound: 1.5 },
    Goal { work: DEEP, figure: Figure::Sends, ours: Case::Raftmq3Sets, theirs: &[Case::JavaAsync], bound: 2.5 },
    Goal { work: DEEP, figure: Figure::Sends, ours: Case::Raftmq3Secret, theirs: &[Case::Raftmq3Sync], bound: 0.9 },
];

/// Whether a goal compares this cell.
pub fn need(work: &str, case: Case) -> bool {
    let mut of_work = GOALS.iter().filter(|goal| goal.work == work);
    of_work.any(|goal| goal.ours == case || goal.theirs.contains(&case))
}

/// A line for each goal whose cells were all measured in turn.
pub fn verdicts(results: &Results) -> Vec<String> {
    GOALS
        .iter()
        .filter_map(|goal| goal.verdict(results))
        .collect()
}

impl Goal {
    fn verdict(&self, results: &Results) -> Option<String> {
        let facts = self.figure.facts();
        let cell = |case| results.cell(self.work, case, self.figure);
        let ours = cell(self.ours)?;
        let against = |case: &Case| Some((ours.divided_by(cell(*case)?)?, case.name()));
        let mut ratios = self
            .theirs
            .iter()
            .map(against)
            .collect::<Option<Vec<_>>>()?;
        ratios.sort_by(|a, b| a.0.total_cmp(&b.0));
        let ((ratio, rival), side) = match facts.less_is_better {
            true => (*ratios.last()?, "at most"),
            false => (*ratios.first()?, "at least"),
        };
        let met = ratio == self.bound || (ratio < self.bound) == facts.less_is_better;
        // The round that failed may have been the worst one.
        let mut theirs = self.theirs.iter().filter_map(|case| cell(*case));
        let outcome = match theirs.all(|theirs| theirs.rounds == ours.rounds) {
            false => "undecided, because rounds have failed",
            true if met => "met",
            true => "missed",
        };
        Some(format!(
            "{}, {}: {} : {rival} = {} ({}). The goal is {side} {}: {outcome}.",
            self.work,
            facts.name,
            self.ours.name(),
            number(ratio),
            rounds_of(ours),
            self.bound,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_round_is_compared_with_the_better_rival() {
        let dir = tempfile::tempdir().unwrap();
        let mut results = Results::open(&dir.path().join("l"), "c", false, |_| false).unwrap();
        results.add_sends(LARGE, Case::Raftmq3Sync, 10, &[10.0, 10.0, 120.0]);
        results.add_sends(LARGE, Case::Kafka, 10, &[50.0, 50.0, 200.0]);
        assert!(verdicts(&results).is_empty(), "one rival is missing");
        results.add_sends(LARGE, Case::Nats, 10, &[70.0, 80.0, 70.0]);
        results.add_sends(DEEP, Case::Raftmq3Sync, 10, &[300.0]);
        results.add_sends(DEEP, Case::JavaAsync, 10, &[100.0]);
        assert_eq!(
            verdicts(&results),
            [
                "1 KiB, 1024 in flight, sends/s: raftmq-3-sync : java-async = 3.00 (1 × 10 s). The goal is at least 2.5: met.",
                "64 KiB, 64 in flight, worst round's p99, ms: raftmq-3-sync : nats = 1.50 (3 × 10 s). The goal is at most 1: missed.",
            ]
        );
        results.add_sends(LARGE, Case::Kafka, 10, &[50.0]);
        assert!(verdicts(&results)[1].ends_with("undecided, because rounds have failed."));
    }
}
