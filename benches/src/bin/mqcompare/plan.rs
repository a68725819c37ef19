//! Turns the flags into the cells that a run measures.

use clap::ValueEnum as _;

use super::case::Case;
use super::clusters::FirstLoads;
use super::results::Measurement;
use super::works::{self, Group, WORKS, Work};
use super::{Args, before, goals};

/// The rounds of a work that matters less, unless `--rounds` or `--full` is given.
const FEW_ROUNDS: u32 = 2;

/// A work with the clusters that get it, in the order of their turns.
pub struct Job {
    pub work: &'static Work,
    pub cases: Vec<Case>,
    pub rounds: u32,
}

pub struct Plan {
    /// In the order of the groups.
    pub jobs: Vec<Job>,
    /// Length of a load, seconds.
    pub seconds: u64,
    pub first_loads: FirstLoads,
    /// Messages in the topic that is read.
    pub drained: u64,
    /// Bytes that are sent after them, before they are read from the disk.
    pub backlog: u64,
}

impl Plan {
    pub fn of(args: &Args) -> Self {
        let seconds = args.seconds.unwrap_or(if args.full { 3 } else { 2 });
        let all = Group::value_variants()
            .iter()
            .flat_map(|group| works::of(*group));
        let jobs = all.map(|work| Job {
            work,
            cases: work
                .cases
                .iter()
                .copied()
                .filter(|case| is_wanted(args, work, *case))
                .collect(),
            rounds: rounds(args, work),
        });
        Self {
            jobs: jobs.filter(|job| !job.cases.is_empty()).collect(),
            seconds,
            first_loads: args.first_loads(),
            drained: match (args.full, seconds) {
                (true, _) => 2_000_000,
                (false, ..10) => 200_000,
                (false, _) => 400_000,
            },
            backlog: if args.full { 10 << 30 } else { 1 << 30 },
        }
    }

    /// Whether this run measures the line's cell again.
    pub fn replaces(&self, line: &Measurement) -> bool {
        // Older files record a failed start under a name that is no work's.
        let of_no_work = WORKS.iter().all(|work| work.name != line.work);
        self.jobs.iter().any(|Job { work, cases, .. }| {
            (work.name == line.work || of_no_work && work.group.name() == line.group)
                && cases.iter().any(|case| case.name() == line.subject)
        })
    }
}

fn is_wanted(args: &Args, work: &Work, case: Case) -> bool {
    let available = match case.is_before() {
        true => args.before.is_some(),
        false => args.rivals || case.driver().is_none(),
    };
    let in_group = args.only.is_empty()
        || args.only.contains(&work.group)
        || args.only.contains(&Group::Goals) && goals::need(work.name, case)
        || args.only.contains(&Group::Before)
            && args.before.is_some()
            && before::pairs(work).any(|pair| pair.contains(&case));
    let left_out = args
        .without
        .iter()
        .any(|name| name == work.name || name == case.name());
    let is_work = |name: &&String| WORKS.iter().any(|work| work.name == *name);
    let (works, cases): (Vec<_>, Vec<_>) = args.pick.iter().partition(is_work);
    let has =
        |picked: &[&String], name: &str| picked.is_empty() || picked.iter().any(|p| *p == name);
    !args.table_only
        && available
        && in_group
        && !left_out
        && has(&works, work.name)
        && has(&cases, case.name())
}

fn rounds(args: &Args, work: &Work) -> u32 {
    let matters_less = work.name == works::COLD
        || matches!(
            work.group,
            Group::Scale | Group::Delay | Group::Floor | Group::Flush
        );
    match (args.full, args.rounds) {
        (true, rounds) => rounds.unwrap_or(5),
        // These figures vary little.
        (false, rounds) if work.group == Group::Start => {
            rounds.unwrap_or(FEW_ROUNDS).min(FEW_ROUNDS)
        }
        (false, Some(rounds)) => rounds,
        (false, None) if matters_less => FEW_ROUNDS,
        (false, None) => 3,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn plan(flags: &[&str]) -> Plan {
        let mut args = Args::parse_from(["mqcompare"].iter().chain(flags));
        args.before = args.rivals.then(|| "before".into());
        Plan::of(&args)
    }

    fn cells(flags: &[&str]) -> Vec<Case> {
        plan(flags)
            .jobs
            .into_iter()
            .flat_map(|job| job.cases)
            .collect()
    }

    #[test]
    fn flags_choose_the_cells() {
        let needs_more = |case: &Case| case.driver().is_some() || case.is_before();
        assert!(!cells(&[]).iter().any(needs_more));
        assert!(
            Case::ALL
                .iter()
                .all(|case| cells(&["--rivals"]).contains(case) != (*case == Case::JavaAsync2))
        );
        assert!(cells(&["--table-only"]).is_empty());
        assert_eq!(cells(&["--rivals", "--only", "goals"]).len(), 19);
        let picked = [
            "--rivals",
            "--pick",
            works::DEEP,
            "kafka",
            "nats",
            "--without",
            "nats",
        ];
        assert_eq!(cells(&picked), [Case::Kafka]);
    }

    #[test]
    fn only_the_measured_cells_are_replaced() {
        let goals = plan(&["--only", "goals"]);
        let replaces = |work: &str, subject: &str| {
            let line = serde_json::json!({
                "commit": "c", "group": "depth", "work": work, "subject": subject, "round": 1, "report": {},
            });
            goals.replaces(&serde_json::from_value(line).unwrap())
        };
        assert!(replaces(works::DEEP, "java-async"));
        assert!(replaces("start of the loads", "java-async"));
        assert!(!replaces(works::DEEP, "java-dledger"));
        assert!(!replaces(works::SINGLE, "java-async"));
    }
}
