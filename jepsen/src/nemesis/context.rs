//! What faults use while they run: the cluster, the history, the choice of replicas, and the end of the run.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::random::Random;
use raftmq_verify::history::{EventKind, HistoryRecorder};

/// How often a leader is looked for. After that the fault affects any replica.
const LEADER_TRIES: u32 = 20;
const LEADER_PAUSE: Duration = Duration::from_millis(100);

/// Whether a fault had an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultOutcome {
    TookPlace,
    /// It had none, for this reason.
    DidNotHappen(String),
}

impl FaultOutcome {
    pub fn when(place: bool, why_not: &str) -> Self {
        match place {
            true => Self::TookPlace,
            false => Self::DidNotHappen(why_not.to_owned()),
        }
    }
}

/// One run of a fault.
#[derive(Clone, Debug)]
pub struct FaultRun {
    /// Its name with the option, as in the history: `kill:leader`.
    pub name: String,
    pub option: Option<&'static str>,
    pub hold: Duration,
    seed: u64,
}

impl FaultRun {
    pub fn new(fault: &str, option: Option<&'static str>, hold: Duration, seed: u64) -> Self {
        let suffix = option.map_or(String::new(), |o| format!(":{o}"));
        Self {
            name: format!("{fault}{suffix}"),
            option,
            hold,
            seed,
        }
    }

    /// Random numbers that are the same in each repetition.
    pub fn random(&self) -> Random {
        Random::new(self.seed)
    }
}

/// See the module's text.
pub struct FaultContext {
    pub cluster: Arc<FaultyCluster>,
    recorder: Arc<HistoryRecorder>,
    stop: watch::Receiver<bool>,
    problems: Mutex<Vec<String>>,
}

impl FaultContext {
    pub fn new(
        cluster: Arc<FaultyCluster>,
        recorder: Arc<HistoryRecorder>,
        stop: watch::Receiver<bool>,
    ) -> Self {
        Self {
            cluster,
            recorder,
            stop,
            problems: Mutex::default(),
        }
    }

    /// Waits, but not longer than the run lasts.
    pub async fn hold(&self, time: Duration) {
        let mut stop = self.stop.clone();
        let ended = async move {
            // This fails when the sender is gone, which also means the end.
            let _ = stop.wait_for(|stop| *stop).await;
        };
        let _ = tokio::time::timeout(time, ended).await;
    }

    /// Whether the run has ended.
    pub fn is_over(&self) -> bool {
        *self.stop.borrow() || self.stop.has_changed().is_err()
    }

    /// Asks the clients to write nothing for this time.
    pub fn pause_writes(&self, time: Duration) {
        self.recorder.pause_writes(time);
    }

    /// Acknowledged writes of clients so far.
    pub fn acknowledged(&self) -> u64 {
        self.recorder.acknowledged()
    }

    /// Records the start of a fault.
    pub fn begin(&self, fault: &FaultRun, targets: &[usize], detail: &str) {
        self.note(EventKind::Info, &fault.name, targets, detail);
    }

    /// Records the end of a fault.
    pub fn heal(&self, fault: &FaultRun, targets: &[usize], detail: &str) {
        self.note(
            EventKind::Info,
            &format!("heal-{}", fault.name),
            targets,
            detail,
        );
    }

    pub fn note(&self, kind: EventKind, f: &str, targets: &[usize], detail: &str) {
        self.recorder.nemesis(kind, f, targets, detail);
    }

    /// Records something that the servers must not do.
    pub fn problem(&self, what: &str) {
        self.note(EventKind::Info, "problem", &[], what);
        self.problems.lock().push(what.to_owned());
    }

    /// All problems so far.
    pub fn problems(&self) -> Vec<String> {
        self.problems.lock().clone()
    }

    /// The leader of any set; any replica when there is none for two seconds.
    pub async fn leader(&self, random: &mut Random) -> usize {
        let set = self.any_set(random);
        self.leader_of(set, random).await
    }

    /// The number of any set.
    pub fn any_set(&self, random: &mut Random) -> usize {
        match self.cluster.options().sets {
            0 | 1 => 0,
            sets => random.below(sets),
        }
    }

    /// As [`Self::leader`], of one set.
    pub async fn leader_of(&self, set: usize, random: &mut Random) -> usize {
        for _ in 0..LEADER_TRIES {
            if let Some(leader) = self.cluster.leader_of(set).await {
                return leader;
            }
            tokio::time::sleep(LEADER_PAUSE).await;
        }
        random.below(self.cluster.replicas())
    }

    /// The replicas that a fault affects. Without an option it is one.
    pub async fn targets(&self, fault: &FaultRun, random: &mut Random) -> Vec<usize> {
        let leader = match fault.option {
            Some("leader" | "follower") => self.leader(random).await,
            _ => 0,
        };
        chosen(fault.option, leader, self.cluster.replicas(), random)
    }
}

/// See [`FaultContext::targets`].
fn chosen(option: Option<&str>, leader: usize, replicas: usize, random: &mut Random) -> Vec<usize> {
    let mut all: Vec<_> = (0..replicas).collect();
    random.shuffle(&mut all);
    let minority = replicas.saturating_sub(1) / 2;
    let count = match option {
        Some("leader") => return vec![leader],
        Some("follower") => {
            all.retain(|r| *r != leader);
            1
        }
        Some("minority") => 1 + random.below(minority),
        Some("majority") => replicas / 2 + 1,
        Some("all") => replicas,
        _ => 1,
    };
    all.truncate(count);
    all.sort_unstable();
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_meets_as_many_as_its_option_says() {
        let mut random = Random::new(1);
        for replicas in [3, 5] {
            for _ in 0..100 {
                let mut of = |option| chosen(Some(option), 1, replicas, &mut random);
                assert_eq!(of("leader"), [1]);
                let follower = of("follower");
                assert!(follower.len() == 1 && follower != [1]);
                assert!((1..=replicas / 2).contains(&of("minority").len()));
                assert_eq!(of("majority").len(), replicas / 2 + 1);
                assert_eq!(of("all"), (0..replicas).collect::<Vec<_>>());
            }
            assert_eq!(chosen(None, 0, replicas, &mut random).len(), 1);
        }
    }
}
