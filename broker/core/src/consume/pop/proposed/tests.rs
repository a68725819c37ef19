use std::collections::VecDeque;

use super::*;
use crate::consume::pop::pop_id;

const QUEUE: (&str, &str, i32) = ("G", "T", 0);

fn of() -> GroupTopic {
    (ByteStr::from("G"), ByteStr::from("T"))
}

fn pop(from: Option<i64>, count: i64, pop_time: i64) -> Pop {
    let start = from.unwrap_or(0);
    Pop {
        id: pop_id("G", "T", 0, start, pop_time),
        from: from.unwrap_or(-1),
        next: start + count,
        taken: InFlight {
            bits: (1 << count) - 1,
            ..InFlight::default()
        },
        again: None,
    }
}

/// The applied state of one queue.
#[derive(Clone, Default)]
struct Model {
    offset: Option<i64>,
    popped: Vec<i64>,
}

impl Model {
    fn apply(&mut self, pop: &Pop) {
        if self.offset.unwrap_or(-1) == pop.from {
            self.offset = Some(pop.next);
            self.popped.extend(pop.taken.offsets(pop.id.start));
        }
    }

    fn progress(&self) -> Progress {
        Progress {
            offset: self.offset,
            in_flight: self.popped.len(),
        }
    }
}

#[test]
fn the_prediction_is_what_the_log_applies_and_no_message_is_skipped_or_doubled() {
    for seed in 1..=200_u64 {
        let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let mut below = |limit: usize| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as usize % limit
        };
        let (mut table, mut model, mut term) = (ProposedPops::default(), Model::default(), 1);
        let mut log: VecDeque<(ProposedRound, Pop)> = VecDeque::new();
        // Rounds that are applied, or of an earlier term, and still in the table.
        let mut ended: Vec<ProposedRound> = Vec::new();
        for step in 0..300 {
            match below(20) {
                0..=8 if table.may_begin(&of()) => {
                    let from = table.progress(term, QUEUE, model.progress()).offset;
                    let pop = pop(from, 1 + below(3) as i64, step);
                    let round = table.add(of(), term, std::slice::from_ref(&pop), false);
                    assert_eq!(table.get(&pop.id), Some(&pop.taken));
                    assert_eq!(table.find(&pop.id, pop.next - 1), Some(pop.id.clone()));
                    assert_eq!(table.find(&pop.id, pop.next), None);
                    log.push_back((round, pop));
                }
                9..=12 => {
                    if let Some((round, pop)) = log.pop_front() {
                        model.apply(&pop);
                        ended.push(round);
                    }
                }
                13..=15 => {
                    for round in ended.drain(..) {
                        table.remove(&round);
                    }
                }
                16..=17 if !log.is_empty() => {
                    // The callbacks of applied rounds come first. Then a proposal anywhere in the chain is refused.
                    let refused = log.remove(below(log.len())).map(|(round, _)| round);
                    for round in ended.drain(..).chain(refused) {
                        table.remove(&round);
                    }
                }
                18 => {
                    term += 1;
                    ended.extend(log.drain(..).map(|(round, _)| round));
                }
                _ => {}
            }
            let mut after = model.clone();
            log.iter().for_each(|(_, pop)| after.apply(pop));
            let predicted = table.progress(term, QUEUE, model.progress());
            assert_eq!(predicted, after.progress(), "seed {seed}, step {step}");
            let all: Vec<i64> = (0..after.offset.unwrap_or(0)).collect();
            assert_eq!(after.popped, all, "seed {seed}, step {step}");
            assert!(log.len() + ended.len() <= MAX_ROUNDS);
        }
        for round in ended.iter().chain(log.iter().map(|(round, _)| round)) {
            table.remove(round);
        }
        assert!(table.rounds.is_empty() && table.queues.is_empty());
    }
}

#[test]
fn a_reset_ends_the_chain() {
    let mut table = ProposedPops::default();
    table.add(of(), 1, &[pop(Some(10), 2, 1), pop(Some(12), 2, 1)], false);
    let from = |offset| {
        let applied = Progress {
            offset: Some(offset),
            in_flight: 0,
        };
        table.progress(1, QUEUE, applied).offset
    };
    assert_eq!((from(10), from(3), from(20)), (Some(14), Some(3), Some(20)));
}

#[test]
fn rounds_wait_for_the_limit_and_for_an_exclusive_round() {
    let mut table = ProposedPops::default();
    let mut rounds = Vec::new();
    while table.may_begin(&of()) {
        rounds.push(table.add(of(), 1, &[], false));
    }
    assert_eq!(rounds.len(), MAX_ROUNDS);
    let awaited: Vec<bool> = rounds[1..].iter().map(|one| table.remove(one)).collect();
    assert_eq!(awaited[..2], [true, false]);
    assert!(table.may_begin(&of()));
    assert!(!table.remove(&rounds[0]));
    let exclusive = table.add(of(), 1, &[], true);
    assert!(!table.may_begin(&of()));
    assert!(table.remove(&exclusive) && table.may_begin(&of()));
}
