//! The health of broker sets, as `mqadmin check`, `top`, `raftStatus` and the console show it. No I/O.

mod applications;
mod certificates;
mod copies;
mod disks;
mod settings;
mod sickness;
mod standby;
mod tiered;
mod witness;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use raftmq_remoting::body::{RaftReplica, RaftStatus, Sickness, TieredStatus};
use serde::Serialize;

use super::members::{Quorum, newer_version};

pub use applications::no_writable_route;
pub use copies::how_to_accept_one_copy;
pub use sickness::spare_healthy_voters;

/// Largest lag of a healthy replica. The brokers' log and the alert have the same limit.
pub const MAX_LAG_MS: i64 = 5_000;
/// A disk that will be full sooner is reported: three days.
const FULL_SOON_MS: i64 = 3 * 86_400_000;
/// Stands for the sets, or for a replica and its sets, until equal findings are merged.
const IT: &str = "\0";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Level {
    #[default]
    Ok,
    /// Healthy, but an operator may want to know it.
    #[serde(rename = "OK")]
    Note,
    Warn,
    Fail,
}

/// The result of one check.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Finding {
    pub status: Level,
    /// The checked thing, such as `leader`, `voters`, `replica`, `version`, `damage`, `messages`, `settings`, `disk` or `backup`.
    pub check: &'static str,
    pub text: String,
    /// The key of the text's translations, and the values in it.
    #[serde(skip)]
    pub code: &'static str,
    #[serde(skip)]
    pub args: Vec<(&'static str, String)>,
    #[serde(skip)]
    pub sets: Vec<String>,
    /// Name and host of the replica. A process has one name in all its sets.
    #[serde(skip)]
    pub machine: Option<(String, String)>,
}

impl Finding {
    pub fn new(status: Level, check: &'static str, text: String) -> Self {
        Self {
            status,
            check,
            text,
            ..Self::default()
        }
    }

    /// Whether somebody should look at it.
    pub fn is_wrong(&self) -> bool {
        self.status >= Level::Warn
    }

    fn code(self, code: &'static str) -> Self {
        Self { code, ..self }
    }

    fn arg(mut self, name: &'static str, value: impl ToString) -> Self {
        self.args.push((name, value.to_string()));
        self
    }

    /// The sets of a machine share its disk, but measure it at different moments.
    fn has_same_cause(&self, other: &Self) -> bool {
        self.status != Level::Ok
            && (self.code, &self.machine) == (other.code, &other.machine)
            && (self.text == other.text || self.check == "disk")
    }
}

/// A set's status, and the stores of its replicas by node id.
pub struct SetState<'a> {
    pub status: &'a RaftStatus,
    pub stores: BTreeMap<u64, StoreState>,
}

/// Log and disk of one replica. An unknown value gives no finding.
#[derive(Default)]
pub struct StoreState {
    pub damaged_ranges: Option<u32>,
    pub used_percent: Option<f64>,
    /// From this use of the disk on, messages are deleted before they expire.
    pub clean_percent: Option<f64>,
    pub is_full: bool,
    pub full_in_ms: Option<i64>,
    /// It is `None` without a tiered store.
    pub tiered: Option<TieredStatus>,
    /// The replica was asked to probe its bucket just now. The result of an earlier probe gives no finding.
    pub is_probed: bool,
}

/// Checks the sets. A problem that several sets have for one reason, such as a dead machine, is one finding.
pub fn judge(sets: &[SetState<'_>]) -> Vec<Finding> {
    judge_with_sickness(sets, &[])
}

/// As [`judge`]. For each set, `views` has those of its replicas by node id.
pub fn judge_with_sickness(
    sets: &[SetState<'_>],
    views: &[BTreeMap<u64, Sickness>],
) -> Vec<Finding> {
    let mut all: Vec<Finding> = Vec::new();
    for (nth, set) in sets.iter().enumerate() {
        let mut findings = of_set(set);
        if let Some(views) = views.get(nth) {
            sickness::amend(&mut findings, set.status, views);
            findings.extend(certificates::findings(set.status, views));
            findings.extend(disks::sends_stop(set, views));
            let stuck = views
                .get(&set.status.leader_id)
                .into_iter()
                .flat_map(|view| &view.stuck_queues);
            findings.extend(stuck.map(|queue| applications::stuck_queue(&set.status.set, queue)));
        }
        for finding in findings
            .into_iter()
            .chain(standby::missing(set.status, sets))
        {
            let same = all.iter().position(|one| one.has_same_cause(&finding));
            let nth = same.unwrap_or(all.len());
            all.extend(same.is_none().then_some(finding));
            all[nth].sets.push(set.status.set.clone());
        }
    }
    for finding in &mut all {
        finding.sets.dedup();
        let subject = match &finding.machine {
            Some((replica, _)) => format!("{replica} of {}", finding.sets.join(", ")),
            None => finding.sets.join(", "),
        };
        finding.text = finding.text.replacen(IT, &subject, 1);
    }
    all
}

/// A set whose status no replica reports.
pub fn unavailable(set: &str, why: &str) -> Finding {
    let finding = Finding {
        sets: vec![set.to_owned()],
        ..Finding::new(Level::Fail, "leader", format!("{set}: no status: {why}"))
    };
    finding.code("setSilent").arg("why", why)
}

/// The voters that may fail before writes stop. None: nothing can be written.
pub fn spare_voters(set: &RaftStatus) -> Option<usize> {
    Quorum::of(set, None).spare().filter(|_| set.leader_id != 0)
}

fn of_set(state: &SetState<'_>) -> Vec<Finding> {
    let set = state.status;
    let mut all = vec![voters(set)];
    if set.leader_id == 0 {
        let text = format!("{IT}: no leader, nothing can be written");
        all.push(Finding::new(Level::Fail, "leader", text).code("noLeader"));
    } else if spare_voters(set).is_some() {
        let text = format!("{} leads {IT}", set.leader_name);
        all.push(Finding::new(Level::Ok, "leader", text));
    }
    let voters = set.voters.len();
    all.extend(witness::of_set(set));
    let has_witness = set.witness.is_some() || voters <= 2 && set.configured_witness.is_some();
    if voters > 0 && voters.is_multiple_of(2) && !has_witness {
        let odd = voters - 1;
        let text = format!(
            "{IT}: {voters} voters survive no more failures than {odd}: add one or remove one"
        );
        let finding = Finding::new(Level::Warn, "voters", text);
        all.push(finding.code("evenVoters").arg("voters", voters));
    }
    match (
        copies::one_disk(set),
        set.is_pair() && set.wanted_voters == 0,
    ) {
        (None, true) if set.leader_id == 0 || has_witness => {}
        (None, true) => all.push(pair(set)),
        (one_disk, true) => all.extend(one_disk),
        (one_disk, false) => all.extend(one_disk.into_iter().chain(shortfall(set))),
    }
    all.extend(critical_machine(set));
    all.extend(copies::refuses_sends(set));
    all.extend(copies::out_of_reach(set));
    let copies = set.layout().copies().size();
    for one in &set.replicas {
        let host = one.peer_addr.rsplit_once(':').unwrap_or_default().0;
        let store = state.stores.get(&one.node_id);
        let damage = store.and_then(|store| damage(store, copies));
        let found = [
            stopped(one)
                .or_else(|| standby::lag(set, one))
                .or_else(|| replica(set, one)),
            standby::lacks_bucket(state, one),
            settings::access_control(set, one),
            copies::lacks_messages(set, one),
            damage,
            store.and_then(disk),
        ];
        let bucket = store.map(|store| tiered::of_replica(store, one.node_id == set.leader_id));
        let found = found.into_iter().flatten();
        all.extend(
            found
                .chain(bucket.into_iter().flatten())
                .map(|finding| Finding {
                    machine: Some((one.name.clone(), host.to_owned())),
                    ..finding
                }),
        );
    }
    all.extend(settings::differences(set));
    all.push(versions(set));
    all.extend(tiered::of_set(state));
    all
}

fn voters(set: &RaftStatus) -> Finding {
    let quorum @ Quorum { voters, reachable } = Quorum::of(set, None);
    let (level, code) = match quorum.spare() {
        None => (Level::Fail, "noMajority"),
        Some(_) if reachable < voters => (Level::Warn, "votersDown"),
        Some(_) => (Level::Ok, ""),
    };
    let mut text = format!(
        "{IT}: {reachable} of {} reachable",
        counted(voters, "voter")
    );
    // Without a leader, writes have stopped already.
    if set.leader_id != 0 || level == Level::Fail {
        text += &format!("; {}", quorum.outlook());
    }
    let finding = Finding::new(level, "voters", text).code(code);
    finding.arg("up", reachable).arg("voters", voters)
}

/// A set that survives the loss of any voter, but not that of one machine. Voters that all share a machine are a trial.
pub fn critical_machine(set: &RaftStatus) -> Option<Finding> {
    let layout = set.layout();
    let machines = layout.voting_machines();
    // A host name or a loopback address may stand for the replicas' machine.
    let witness_ip = set
        .witness
        .as_ref()
        .and_then(|one| Some(one.addr.parse::<SocketAddr>().ok()?.ip()));
    let has_remote_witness = witness_ip.is_some_and(|ip| {
        !ip.is_loopback()
            && machines.iter().all(|host| {
                host.parse::<IpAddr>()
                    .is_ok_and(|own| own != ip && !own.is_loopback())
            })
    });
    let is_meant_to_survive =
        layout.voters().spare(|_| true) > Some(0) && (machines.len() > 1 || has_remote_witness);
    let host = layout
        .critical_machines()
        .pop_first()
        .filter(|host| is_meant_to_survive && !host.is_empty())?;
    let step = match set.witness {
        Some(_) if machines.len() > 1 => &format!(
            "name a witness or controller on a third machine with `mqadmin updateBrokerConfig -b {} -k raftWitness -v HOST:PORT`",
            set.set
        ),
        _ => "move one of them with mqadmin moveReplica",
    };
    let text =
        format!("{IT}: the loss of {host} stops writes, because several voters run there: {step}");
    Some(
        Finding::new(Level::Warn, "machines", text)
            .code("criticalMachine")
            .arg("host", host),
    )
}

/// A master with one slave is healthy, but nobody takes over from it.
fn pair(set: &RaftStatus) -> Finding {
    let ids = set.replicas.iter().filter(|r| r.slave).map(|r| r.broker_id);
    let id = ids.max().unwrap_or(0).saturating_add(1);
    let text = format!(
        "{IT}: a master and its slave; a third replica would give it automatic fail-over: start another slave, with brokerId={id}"
    );
    Finding::new(Level::Note, "failover", text)
}

/// Too few voters, with the command that helps. One voter with learners is always too few: a learner makes no message safer.
/// An operator who wants one voter sets `raftReplicas` to 1.
fn shortfall(set: &RaftStatus) -> Option<Finding> {
    let voters = Quorum::of(set, None).voters;
    // A promoted standby gives its vote up again.
    let members = voters.max(set.replicas.iter().filter(|r| !r.standby).count());
    let wanted = match (set.wanted_voters as usize, voters) {
        // The next odd number.
        (0, 1) => members | 1,
        (wanted, _) => wanted,
    };
    if voters == 0 || voters >= wanted {
        return None;
    }
    let name = &set.set;
    let command = |n| format!("`mqadmin updateBrokerConfig -b {name} -k raftReplicas -v {n}`");
    let more = counted(wanted.saturating_sub(members), "more replica");
    let fix = match (set.wanted_voters, members < wanted) {
        (0, false) => command(wanted),
        (0, true) => format!("{}, and start {more}", command(wanted)),
        (_, false) => "the learners become voters when they have caught up".to_owned(),
        (_, true) => format!(
            "start {more}, or, if {members} will do, {}",
            command(members)
        ),
    };
    let risk = match voters {
        1 => "a message is safe on one disk only; ",
        _ => "",
    };
    // A restored set has one member, and no other machine has an added set in its settings.
    let added = match members {
        1 => "; if the set came from `mqadmin addSet`, repeat that command to start them",
        _ => "",
    };
    let text = format!(
        "{IT}: {} instead of {wanted}: {risk}{fix}{added}",
        counted(voters, "voter")
    );
    let finding = Finding::new(Level::Warn, "voters", text).code("fewVoters");
    Some(finding.arg("voters", voters).arg("wanted", wanted))
}

/// A replica that has reported why it stops. It does not return without an operator.
fn stopped(replica: &RaftReplica) -> Option<Finding> {
    let why = &replica.restriction;
    (!replica.reachable && !why.is_empty()).then(|| {
        let finding = Finding::new(Level::Fail, "replica", format!("{IT} has stopped: {why}"));
        finding.code("replicaStopped").arg("why", why)
    })
}

/// None for a healthy leader.
fn replica(set: &RaftStatus, replica: &RaftReplica) -> Option<Finding> {
    let found = |level, text: &str| Finding::new(level, "replica", format!("{IT} {text}"));
    let (why, ms) = (&replica.restriction, replica.lag_ms);
    let has_copy = set.layout().copies().contains(replica.node_id);
    Some(match replica {
        r if !r.reachable => found(Level::Warn, "is unreachable").code("replicaGone"),
        _ if !why.is_empty() => {
            let finding = found(Level::Warn, &format!("may neither vote nor lead: {why}"));
            finding.code("replicaRestricted").arg("why", why)
        }
        r if ms > MAX_LAG_MS => {
            let text = format!(
                "has a lag of {ms} ms ({})",
                counted(r.lag_messages, "message")
            );
            let finding = found(Level::Warn, &text).code("replicaBehind");
            finding
                .arg("ms", ms)
                .arg("time", duration(ms as u64 / 1000))
        }
        r if r.drained => found(
            Level::Note,
            "is drained until a restart or mqadmin drainMachine --undo",
        ),
        r if r.node_id == set.leader_id => return None,
        _ if set.leader_id == 0 || !has_copy => found(Level::Ok, "is reachable"),
        r if !r.in_sync => found(
            Level::Note,
            "is not in sync: it is catching up, or too slow",
        ),
        _ => found(Level::Ok, "is in sync"),
    })
}

fn damage(store: &StoreState, copies: usize) -> Option<Finding> {
    let ranges = store.damaged_ranges?;
    let damaged = format!("has {}", counted(ranges, "damaged range"));
    let (level, text) = match (ranges, copies) {
        (0, _) => (Level::Ok, "is not damaged".to_owned()),
        (_, 2..) => (Level::Warn, damaged + ": another replica repairs that"),
        _ => (Level::Fail, damaged + ": messages there cannot be read"),
    };
    let finding = Finding::new(level, "damage", format!("the log of {IT} {text}"));
    Some(finding.code("damaged").arg("ranges", ranges))
}

fn disk(store: &StoreState) -> Option<Finding> {
    let percent = store.used_percent?;
    let found = |level, effect: &str| {
        let text = format!("the disk of {IT} is {percent:.0} % full{effect}");
        Finding::new(level, "disk", text).arg("percent", percent.round())
    };
    Some(match store.full_in_ms.filter(|ms| *ms < FULL_SOON_MS) {
        _ if store.is_full => found(Level::Fail, ": new messages are refused").code("diskFull"),
        _ if store.clean_percent.is_some_and(|limit| percent >= limit) => found(
            Level::Warn,
            ": its oldest messages are deleted before they expire",
        )
        .code("diskShort"),
        Some(ms) => {
            let time = duration(ms.unsigned_abs() / 1000);
            let finding = found(Level::Warn, &format!(", and will be full in {time}"));
            finding.code("diskFillsUp").arg("ms", ms).arg("time", time)
        }
        None => found(Level::Ok, ""),
    })
}

fn versions(set: &RaftStatus) -> Finding {
    let found = |level, text: &str| Finding::new(level, "version", format!("{IT}: {text}"));
    let reachable = set.replicas.iter().filter(|r| r.reachable);
    let newest = reachable.clone().map(|r| r.newest_version).max();
    let older = reachable.filter(|r| Some(r.newest_version) < newest);
    let older = Vec::from_iter(older.map(|r| r.name.as_str())).join(", ");
    match newer_version(set) {
        _ if !older.is_empty() => {
            let finding = found(
                Level::Warn,
                &format!("the replicas run different versions; older: {older}"),
            );
            finding.code("mixedVersions").arg("older", older)
        }
        // This is no fault: until the upgrade is finalized, the older program can come back.
        Some(version) => found(
            Level::Note,
            &format!("its version can be raised to {version} (mqadmin finalizeUpgrade)"),
        ),
        None => found(Level::Ok, "all replicas run one version"),
    }
}

/// `1 voter`, `3 voters`.
fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// A time in its largest unit.
pub fn duration(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests;
