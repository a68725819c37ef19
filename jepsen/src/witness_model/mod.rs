//! A small model of a set with a witness, and a search of all its states. The simulation runs the real code through some orders of
//! events; this runs the rules through all orders, within small bounds.
//!
//! The model has Raft's elections, replication and joint memberships, the leader's writes to the witness, power cuts with the
//! quarantine after them, a witness that loses its directory, and the lease. It has no time, no snapshots and no leadership transfer.

mod state;
mod steps;

use std::collections::HashMap;
use std::collections::hash_map::Entry as Place;
use std::process::ExitCode;

use self::state::{
    A, B, Budget, C, Entry, Leader, NEW_W, Nodes, REPLICAS, Replica, Role, State, W, WITNESSES,
    Witness, bit,
};
use self::steps::{Step, Transition, Weakness};

/// A scenario sets the members, the faults and the bounds of one search.
#[derive(Debug, Clone, Copy)]
struct Scenario {
    name: &'static str,
    /// The voters at the start, and after each change.
    voters: &'static [Nodes],
    /// The highest term. The search begins in term 1.
    terms: u8,
    budget: Budget,
    sync_flush: bool,
    has_lease: bool,
}

const fn budget(messages: u8, writes: u8, power_cuts: u8, wipes: u8) -> Budget {
    Budget {
        messages,
        writes,
        power_cuts,
        wipes,
    }
}

const LATE_WRITES: Scenario = Scenario {
    name: "elections and late writes",
    voters: &[A | B | W],
    terms: 3,
    budget: budget(2, 3, 0, 0),
    sync_flush: false,
    has_lease: false,
};
const POWER_CUTS: Scenario = Scenario {
    name: "power cuts with ASYNC_FLUSH",
    budget: budget(1, 2, 2, 0),
    ..LATE_WRITES
};
const LEASE: Scenario = Scenario {
    name: "the lease",
    budget: budget(1, 2, 0, 0),
    has_lease: true,
    ..LATE_WRITES
};
const WIPED: Scenario = Scenario {
    name: "a wiped witness is replaced",
    voters: &[A | B | W, A | B, A | B | NEW_W],
    budget: budget(1, 2, 0, 1),
    ..LATE_WRITES
};

const fn change(name: &'static str, voters: &'static [Nodes]) -> Scenario {
    Scenario {
        name,
        voters,
        budget: budget(1, 2, 0, 0),
        ..LATE_WRITES
    }
}

/// A third replica multiplies the states, so only memberships and the first entries of terms are appended.
const fn with_third(name: &'static str, voters: &'static [Nodes]) -> Scenario {
    Scenario {
        budget: budget(0, 2, 0, 0),
        ..change(name, voters)
    }
}

const SCENARIOS: [Scenario; 10] = [
    LATE_WRITES,
    POWER_CUTS,
    Scenario {
        name: "power cuts with SYNC_FLUSH",
        sync_flush: true,
        ..POWER_CUTS
    },
    LEASE,
    WIPED,
    change("a pair gets a witness", &[A, A | B | W]),
    change("the follower is removed", &[A | B | W, A]),
    with_third("a replica is replaced", &[A | B | W, A | C | W]),
    with_third("the set grows to three", &[A | B | W, A | B | C]),
    with_third("three shrink", &[A | B | C, A | B, A | B | W]),
];

const CONTROLS: [(Weakness, Scenario); 11] = [
    (Weakness::VoteForAnybody, LATE_WRITES),
    (Weakness::AcknowledgeUnconfirmed, LATE_WRITES),
    (Weakness::ListBeforeStop, LATE_WRITES),
    (Weakness::NoSequence, LATE_WRITES),
    (Weakness::NoTermCheck, LATE_WRITES),
    (Weakness::NoEntryOfTerm, LATE_WRITES),
    (Weakness::WipedKeepsIdentity, WIPED),
    (Weakness::AcknowledgeUnsynced, POWER_CUTS),
    (Weakness::SyncOnlyAcknowledged, POWER_CUTS),
    (Weakness::LeaseFromOwnAcknowledgement, LEASE),
    (Weakness::ForgetPromise, LEASE),
];

/// A broken rule, and the shortest way to it.
#[derive(Debug)]
struct Violation {
    rule: &'static str,
    steps: Vec<Step>,
}

impl Scenario {
    fn replicas(&self) -> Nodes {
        self.voters.iter().fold(0, |all, one| all | one) & !WITNESSES
    }

    /// Replica 0 leads, and all have its first entry.
    fn start(&self) -> State {
        let (mut state, voters) = (State::default(), self.voters[0]);
        state.committed.push(Entry {
            term: 1,
            voters: [voters; 2],
        });
        state.committed_in[0] = 1;
        state.replicas = [Replica {
            term: 1,
            voted_for: A,
            log: state.committed,
            durable: 1,
            syncs: self.sync_flush,
            ..Replica::default()
        }; REPLICAS];
        state.replicas[0].role = Role::Leader(Leader {
            matched: [1; REPLICAS],
            committed: 1,
            ..Leader::default()
        });
        state.witness = Witness {
            id: W,
            term: 1,
            in_sync: if voters & W == 0 { 0 } else { voters & !W },
            ..Witness::default()
        };
        state.left = self.budget;
        state
    }

    /// Returns the number of states.
    fn search(&self, weakness: Option<Weakness>) -> Result<usize, Violation> {
        // Only the hash of a state is kept. Among ten million, two are equal with a chance of 1 in 300 000.
        let hasher = ahash::RandomState::with_seeds(1, 2, 3, 4);
        let (steps, start) = (steps::all(self), self.start());
        let mut ways: HashMap<u64, Option<(u64, u8)>, _> = HashMap::with_hasher(hasher.clone());
        ways.insert(hasher.hash_one(start), None);
        let mut states = vec![start];
        while !states.is_empty() {
            for state in std::mem::take(&mut states) {
                let before = hasher.hash_one(state);
                for (number, step) in (0..).zip(&steps) {
                    let transition = Transition {
                        state,
                        scenario: self,
                        weakness,
                    };
                    let Some(next) = transition.take(*step).filter(|next| *next != state) else {
                        continue;
                    };
                    let mut hash = hasher.hash_one(next);
                    let Place::Vacant(place) = ways.entry(hash) else {
                        continue;
                    };
                    place.insert(Some((before, number)));
                    match self.check(&next, weakness) {
                        Ok(true) => states.push(next),
                        Ok(false) => {}
                        Err(rule) => {
                            let mut way = Vec::new();
                            while let Some((before, number)) = ways[&hash] {
                                way.insert(0, steps[usize::from(number)]);
                                hash = before;
                            }
                            return Err(Violation { rule, steps: way });
                        }
                    }
                }
            }
        }
        Ok(ways.len())
    }

    /// Returns whether the search goes on from this state. It ends at a loss that is allowed and announced.
    fn check(&self, state: &State, weakness: Option<Weakness>) -> Result<bool, &'static str> {
        let leaders = (0..REPLICAS).filter_map(|n| match state.replicas[n].role {
            Role::Leader(leader) => Some((n, &state.replicas[n], leader)),
            _ => None,
        });
        for (n, own, leader) in leaders.clone() {
            let lacked = own.log.common(&state.committed);
            if lacked < state.committed.len && state.committed_in[usize::from(lacked)] < own.term {
                return match (state.lost_power.count_ones(), own.jump_pending) {
                    (2.., true) => Ok(false),
                    (2.., false) => Err("entries are lost, and the queue offsets do not jump"),
                    _ => Err("a leader lacks a committed entry"),
                };
            }
            let mut others = leaders.clone().filter(|(other, ..)| *other != n);
            let has_lease = self.has_lease && own.log.last().is_quorum(leader.promises | bit(n));
            if others
                .any(|(_, other, _)| other.term == own.term || has_lease && other.term > own.term)
            {
                return Err("two leaders serve");
            }
        }
        if state.has_conflict {
            return Err("two entries are committed at one index");
        }
        // A control has to do harm, and not only break this means to the end. It holds while the members stay.
        let is_stale = |n: usize| {
            let replica = &state.replicas[n];
            state.witness.in_sync & bit(n) != 0
                && !replica.is_quarantined
                && replica.log.common(&state.committed) < state.committed.len
        };
        match weakness.is_none() && self.voters.len() == 1 && (0..REPLICAS).any(is_stale) {
            true => Err("a listed replica lacks a committed entry"),
            false => Ok(true),
        }
    }
}

/// The command `witness-model`: searches all scenarios, or the two smallest ones, and then the controls.
pub fn run(is_quick: bool) -> ExitCode {
    let (mut states, mut failed) = (0, 0);
    let scenarios = match is_quick {
        true => &[LATE_WRITES, LEASE][..],
        false => &SCENARIOS[..],
    };
    for scenario in scenarios {
        match scenario.search(None) {
            Ok(count) => {
                println!("{count:>10} states  {}", scenario.name);
                states += count;
            }
            Err(Violation { rule, steps }) => {
                println!("FAILED {}: {rule} after {steps:?}", scenario.name);
                failed += 1;
            }
        }
    }
    for (weakness, scenario) in CONTROLS {
        match scenario.search(Some(weakness)) {
            Err(Violation { rule, steps }) => {
                println!("control {weakness:?}: {rule} after {steps:?}")
            }
            Ok(_) => {
                println!("FAILED control {weakness:?}: no violation was found");
                failed += 1;
            }
        }
    }
    println!(
        "states={states} controls={} failed={failed}",
        CONTROLS.len()
    );
    match failed {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}
