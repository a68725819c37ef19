//! Judges a run with a bucket. Nothing expires in it, so no response may say that a queue begins later than at offset 0: a consumer
//! would follow it past messages that are only unavailable. [`super::log_linear`] finds all other skips. The run is undecided unless
//! the consumers and the final reads have both read messages that only the bucket had.

use serde_json::json;

use super::verdict::{Anomalies, Valid, Verdict};
use crate::ops::Ops;
use crate::settings::Settings;

/// See the module's text.
pub fn check(ops: &Ops, settings: &Settings) -> Verdict {
    let mut found = Anomalies::default();
    for poll in ops.polls.iter().filter(|p| p.min > 0 && !settings.trims) {
        let example = || json!({"q": poll.queue, "via": poll.via, "start": poll.min});
        found.add("start-moved", example);
    }
    let reads = settings.cold_reads;
    let verdict = found.verdict(&[]).with("cold-reads", reads);
    match reads.by_consumers > 0 && reads.by_final_reads > 0 {
        true => verdict,
        false => verdict.at_least(Valid::Unknown),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::{OpSpan, PollOp};
    use crate::settings::ColdReads;

    #[test]
    fn a_moved_start_is_invalid_and_a_run_without_cold_reads_is_undecided() {
        let valid = |min, by_consumers, by_final_reads| {
            let poll = PollOp {
                process: 0,
                queue: 0,
                via: 0,
                from: 0,
                min,
                next: min,
                span: OpSpan {
                    invoked: 0,
                    completed: 1,
                },
                messages: 0..0,
                last: false,
                follows: false,
            };
            let ops = Ops {
                polls: vec![poll],
                ..Ops::default()
            };
            let settings = Settings {
                cold_reads: ColdReads {
                    by_consumers,
                    by_final_reads,
                },
                ..Settings::default()
            };
            check(&ops, &settings).valid
        };
        assert_eq!(valid(0, 1, 1), Valid::True);
        assert_eq!(valid(5, 1, 1), Valid::False);
        assert_eq!([valid(0, 0, 1), valid(0, 1, 0)], [Valid::Unknown; 2]);
    }
}
