//! This module holds the health reports of a set's voters, and the leader's verdict on them.
//!
//! Each replica reports its own symptom and its links in its responses to heartbeats. Only the leader judges ([`judge`]), so a set has
//! at most one sick voter. Its heartbeats carry the verdict, so a machine that loses all large packets still learns it, and the next
//! leader inherits it. Nothing is stored, and no rule for leases, votes or commits reads it.

pub mod catch_up;
mod failures;
pub mod judge;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_proto::raft::{self as pb, HealthReport, HealthVerdict, Symptom};
use raftmq_store::recent_times::RecentTimes;

use self::failures::Failures;
use crate::environment::clock;

/// A report or a verdict counts for so long. A lossy link can delay the next one by seconds.
const FRESH: Duration = Duration::from_secs(3);
/// A verdict outlasts an election.
const VERDICT_KEPT: Duration = Duration::from_secs(10);
/// The lists in a peer's message are cut to this length, which exceeds the members of any set.
const MAX_LISTED: usize = 32;

#[derive(Default)]
pub struct Health {
    state: Mutex<State>,
    /// `avoidSickMachines=false`.
    only_reports: AtomicBool,
    /// When the broker's client threads have last run a timer.
    pub client_threads_ran: Mutex<Option<Instant>>,
    /// The leader whose silence has last made this replica campaign, and when.
    pub lost_leader: Mutex<Option<(u64, Instant)>>,
    /// Only a leader knows one.
    pub cut_link: Mutex<Option<judge::CutLink>>,
    /// The round trips of this replica's heartbeats, by node id. They are only reported, and no verdict uses them.
    round_trips: Mutex<BTreeMap<u64, RecentTimes>>,
}

#[derive(Default)]
struct State {
    own: HealthReport,
    reports: BTreeMap<u64, (HealthReport, Instant)>,
    /// The term of the verdict's leader, and when it was last confirmed.
    verdict_from: Option<(u64, Instant)>,
    sick: Option<(u64, Symptom)>,
    avoided: Vec<u64>,
    failures: BTreeMap<u64, Failures>,
}

impl State {
    fn has_verdict(&self) -> bool {
        self.verdict_from
            .is_some_and(|(_, at)| clock::since(at) < VERDICT_KEPT)
    }
}

impl Health {
    pub fn set_acts(&self, acts: bool) {
        self.only_reports.store(!acts, Ordering::Relaxed);
    }

    fn acts(&self) -> bool {
        !self.only_reports.load(Ordering::Relaxed)
    }

    pub fn own_report(&self) -> HealthReport {
        self.state.lock().own.clone()
    }

    pub fn set_own_report(&self, report: HealthReport) {
        let symptom = report.symptom();
        let before = std::mem::replace(&mut self.state.lock().own, report);
        match symptom {
            same if same == before.symptom() => {}
            Symptom::None => tracing::info!("this machine no longer hangs"),
            symptom => tracing::error!(why = describe(symptom), "this machine hangs"),
        }
    }

    pub fn note_report(&self, from: u64, mut report: HealthReport) {
        report.links.truncate(MAX_LISTED);
        self.state
            .lock()
            .reports
            .insert(from, (report, clock::now()));
    }

    pub fn note_round_trip(&self, node_id: u64, time: Duration) {
        let mut all = self.round_trips.lock();
        // Removed members would stay for ever.
        if all.len() > MAX_LISTED {
            all.clear();
        }
        all.entry(node_id).or_default().record(time);
    }

    pub fn round_trips(&self, node_id: u64) -> Option<RecentTimes> {
        self.round_trips.lock().get(&node_id).cloned()
    }

    pub fn has_reported_within(&self, node_id: u64, time: Duration) -> bool {
        self.state
            .lock()
            .reports
            .get(&node_id)
            .is_some_and(|(_, at)| clock::since(*at) < time)
    }

    /// Returns the fresh reports of these voters. Only a leader has any.
    pub fn reports(&self, voters: &[u64]) -> judge::Reports {
        let reports = &mut self.state.lock().reports;
        reports.retain(|id, (_, at)| voters.contains(id) && clock::since(*at) < FRESH);
        reports
            .iter()
            .map(|(id, (report, _))| (*id, report.clone()))
            .collect()
    }

    pub fn sick(&self) -> Option<(u64, Symptom)> {
        let state = self.state.lock();
        state.sick.filter(|_| state.has_verdict())
    }

    /// Returns the sick voter, unless the operator wants no action.
    pub fn demoted(&self) -> Option<u64> {
        self.sick().filter(|_| self.acts()).map(|(id, _)| id)
    }

    /// Returns the cut link, if its third voter should lead.
    pub fn bypassed_link(&self) -> Option<judge::CutLink> {
        let cut = (*self.cut_link.lock()).filter(|_| self.acts())?;
        let state = self.state.lock();
        let (third, _) = state.reports.get(&cut.third)?;
        (third.may_lead && !third.is_drained && third.symptom() == Symptom::None).then_some(cut)
    }

    /// Returns the members that clients should leave.
    pub fn avoided(&self) -> Vec<u64> {
        let state = self.state.lock();
        if state.has_verdict() {
            state.avoided.clone()
        } else {
            Vec::new()
        }
    }

    /// Sets the verdict of this leader. `avoided` are the drained and the silent members.
    pub fn decide(&self, term: u64, sick: Option<(u64, Symptom)>, mut avoided: Vec<u64>) {
        avoided.extend(sick.filter(|_| self.acts()).map(|(id, _)| id));
        let (mut state, now) = (self.state.lock(), clock::now());
        (state.verdict_from, state.sick, state.avoided) = (Some((term, now)), sick, avoided);
        state
            .failures
            .retain(|_, failures| now < failures.kept_until);
    }

    /// Notes that a voter has become sick, or has lost a leadership by its silence.
    pub fn note_failure(&self, node_id: u64) {
        let (mut state, now) = (self.state.lock(), clock::now());
        state
            .failures
            .entry(node_id)
            .or_insert(Failures::none(now))
            .add(now);
    }

    pub fn restart_probations(&self, is_down: impl Fn(u64) -> bool) {
        let mut state = self.state.lock();
        let down = state.failures.iter_mut().filter(|(id, _)| is_down(**id));
        down.for_each(|(_, failures)| failures.note_down(clock::now()));
    }

    /// Returns the ends of the running probations, by node id.
    pub fn probations(&self) -> BTreeMap<u64, Instant> {
        let state = self.state.lock();
        let ends = state
            .failures
            .iter()
            .map(|(id, failures)| (*id, failures.probation_until));
        ends.filter(|(_, until)| self.acts() && clock::now() < *until)
            .collect()
    }

    pub fn for_heartbeat(&self) -> HealthVerdict {
        let ((sick, symptom), avoided) = (self.sick().unwrap_or_default(), self.avoided());
        let of_voter = |(id, failures): (&u64, &Failures)| failures.encode(*id, clock::now());
        let failures = self.state.lock().failures.iter().map(of_voter).collect();
        HealthVerdict {
            sick,
            symptom: symptom.into(),
            avoided,
            failures,
        }
    }

    pub fn note_heartbeat(&self, term: u64, verdict: &HealthVerdict) {
        let (mut state, now) = (self.state.lock(), clock::now());
        if state.has_verdict() && state.verdict_from.is_some_and(|(newest, _)| term < newest) {
            return;
        }
        state.verdict_from = Some((term, now));
        state.sick = Some((verdict.sick, verdict.symptom())).filter(|(id, _)| *id != 0);
        state.avoided = verdict.avoided.iter().take(MAX_LISTED).copied().collect();
        let of_voter = |one: &pb::Failures| (one.node_id, Failures::decode(one, now));
        state.failures = verdict
            .failures
            .iter()
            .take(MAX_LISTED)
            .map(of_voter)
            .collect();
    }
}

/// Completes the sentence "the machine is sick: ...".
pub fn describe(symptom: Symptom) -> &'static str {
    match symptom {
        Symptom::None => "a newer binary has found a fault",
        Symptom::DiskHangs => "a call to its disk hangs",
        Symptom::ClientThreadsHang => "its threads for clients hang",
        Symptom::BadLinks => "its network or CPU delays or loses the traffic with all its peers",
    }
}
