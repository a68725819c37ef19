//! What one replica knows of itself: its disk, its load, and the leaders that it has seen.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::body::AttachState;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::program_version;
use serde::{Deserialize, Serialize};

use super::views::question::question;
use super::views::values::{Big, Known, Maybe, Text, answers};
use super::{consumption, tiered};
use crate::access::Access;
use crate::attach::{self, Attach};
use crate::clients::Clients;
use crate::set::BrokerSet;
use crate::set::counting::{Election, LeaderChange};
use crate::set::write::disk::used_percent;

/// Growth that fills no disk within years, bytes a day.
const NO_GROWTH: i64 = 1 << 20;

question! {
    /// The state of the replica that gets the question.
    "replica": AskReplica {} -> ReplicaFacts
}

question! {
    /// How much this replica has stored and given out in the last hour.
    "course": AskCourse {} -> Vec<CoursePoint>
}

/// Messages a second up to a time, ms since 1970.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct CoursePoint {
    pub at: i64,
    pub stored: f64,
    pub given: f64,
}

/// See [`AskCourse`].
pub fn course(set: &BrokerSet) -> Vec<CoursePoint> {
    let stored = set.stats.course(|totals| totals.put);
    let given = set.stats.course(|totals| totals.got);
    let now = machine_ms();
    let points = stored.into_iter().zip(given);
    points
        .map(|((ago, stored), (_, given))| CoursePoint {
            at: now - ago.as_millis() as i64,
            stored,
            given,
        })
        .collect()
}

answers! {
    /// The disk of a replica.
    pub struct DiskSpace {
        total: Big,
        free: Big,
        used_percent: f64,
        /// From this use on, it is low on space; null: an older replica does not report it.
        clean_percent: Option<u32>,
        /// Messages are then deleted before they expire; null: an older replica does not report it.
        deletes_unexpired: Option<bool>,
        /// Messages are refused until there is room.
        full: bool,
        /// How fast it fills; null: it does not.
        bytes_per_day: Maybe<Big>,
        /// Time until messages are refused, ms; null: never at this rate.
        full_in: Maybe<Big>,
    }

    /// Another RocketMQ broker, whose log the set copies until it takes over.
    pub struct FollowedBroker {
        address: String,
        /// `waiting`, `copying` or `level`.
        state: String,
        /// Why nothing is copied.
        why: Option<String>,
        behind_bytes: Known<Big>,
        /// Age of the last copied message, or 0 without a lag.
        behind_ms: Known<Big>,
    }

    /// A change of a set's leader.
    pub struct LeaderElected {
        at: Big,
        set: String,
        term: Big,
        leader: Option<String>,
        before: Option<String>,
        reason: Text,
    }

    /// A replica's own account.
    pub struct ReplicaFacts {
        program: String,
        started: Big,
        disk: Known<DiskSpace>,
        damaged_ranges: u32,
        /// First and last byte position of the log.
        log_start: Big,
        log_end: Big,
        /// When its oldest message was stored; null: there is none.
        oldest: Maybe<Big>,
        /// Messages that clients have sent to and got from this replica in the last minute, a second.
        in_per_second: f64,
        out_per_second: f64,
        /// Connections of producers and consumers.
        clients: u32,
        elections: Vec<LeaderElected>,
        /// As the leader sees it.
        follows: Option<FollowedBroker>,
        /// The runtime figures of its tiered store. Older replicas, and those without a store, have none.
        #[serde(default)]
        tiered_store: BTreeMap<String, String>,
        /// The runtime figures about sick machines. Older replicas have none.
        #[serde(default)]
        sickness: BTreeMap<String, String>,
    }
}

/// How long the time of the oldest message is remembered. Only retention changes it.
const OLDEST_FRESH: Duration = Duration::from_secs(30);

/// The time of the oldest message, which takes many reads.
#[derive(Default)]
pub struct OldestMessage(Mutex<Option<(Instant, i64)>>);

impl OldestMessage {
    /// Ms since 1970; -1: there is no message, or the disk hangs.
    pub fn get(&self, set: &BrokerSet) -> i64 {
        if set.replica.has_hanging_disk() {
            return -1;
        }
        let mut known = self.0.lock();
        match *known {
            Some((at, time)) if time >= 0 && at.elapsed() < OLDEST_FRESH => time,
            _ => {
                let time = consumption::oldest_message(set);
                *known = Some((Instant::now(), time));
                time
            }
        }
    }
}

fn followed(attach: &Attach) -> Option<FollowedBroker> {
    let status = attach::status(attach, None);
    let is_over = matches!(status.state, AttachState::Alone | AttachState::TookOver);
    let known = |number: i64| {
        let number = (number >= 0).then_some(Big(number));
        Known::or(
            number,
            "the other broker has not reported the end of its log",
        )
    };
    (!is_over).then(|| FollowedBroker {
        address: status.source,
        state: status.state.name().to_owned(),
        why: Some(status.why).filter(|why| !why.is_empty()),
        behind_bytes: known(status.behind_bytes),
        behind_ms: known(status.behind_ms),
    })
}

/// The state of this replica. May read the disk.
pub fn facts(
    set: &BrokerSet,
    clients: &Clients,
    attach: &Attach,
    access: &Access,
    oldest: &OldestMessage,
) -> ReplicaFacts {
    let (start, end) = set.replica.log_range();
    let elections = set.elections.all();
    let tiered_store = tiered::status(set, access).map(|status| status.to_table());
    ReplicaFacts {
        program: program_version!().to_owned(),
        started: Big(set.stats.boot_ms),
        disk: disk(set),
        damaged_ranges: u32::try_from(set.replica.damaged_ranges()).unwrap_or(u32::MAX),
        log_start: Big(start),
        log_end: Big(end),
        oldest: Some(oldest.get(set)).filter(|ms| *ms >= 0).map(Big).into(),
        in_per_second: set.stats.rate(60, |totals| totals.put),
        out_per_second: set.stats.rate(60, |totals| totals.got),
        clients: clients.connections(),
        elections: elections.iter().map(|one| elected(set, one)).collect(),
        follows: followed(attach),
        tiered_store: tiered_store.unwrap_or_default(),
        sickness: super::runtime::sickness(set).to_table(),
    }
}

fn disk(set: &BrokerSet) -> Known<DiskSpace> {
    let Some(space) = set.disk.space() else {
        return Known::unknown("the free space could not be measured");
    };
    let early = "this replica has measured for less than ten minutes";
    let growth = set.disk.growth();
    let grows = growth.filter(|bytes| *bytes >= NO_GROWTH);
    let config = set.config();
    let full_in = set.disk.forecast().and_then(|forecast| forecast.full_in_ms);
    Known::Value(DiskSpace {
        total: space.total.into(),
        free: space.available.into(),
        used_percent: (used_percent(space) * 10.0).round() / 10.0,
        clean_percent: Some(config.disk_clean_forcibly),
        deletes_unexpired: Some(config.clean_forcibly),
        full: set.replica.is_full(),
        bytes_per_day: Known::or(growth.map(|_| grows.map(Big)), early),
        full_in: Known::or(
            (full_in.is_some() || growth.is_some()).then(|| full_in.map(Big)),
            early,
        ),
    })
}

fn elected(set: &BrokerSet, one: &Election) -> LeaderElected {
    let before = one.before.as_deref().unwrap_or_default();
    let args: [(&str, &dyn std::fmt::Display); 1] = [("from", &before)];
    let reason = match one.change {
        LeaderChange::Learned => Text::new(
            "started",
            &[],
            "The reporting replica started and discovered the leader.",
        ),
        LeaderChange::Silent => Text::new("leaderSilent", &args, "{from} did not respond."),
        LeaderChange::HandedOver => {
            Text::new("handedOver", &args, "{from} transferred the leadership.")
        }
        LeaderChange::Unclear => Text::new("notKnown", &[], "The reason is not known yet."),
    };
    LeaderElected {
        at: Big(one.at_ms),
        set: set.config().name.clone(),
        term: one.term.into(),
        leader: Some(one.leader.clone()).filter(|name| !name.is_empty()),
        before: one.before.clone(),
        reason,
    }
}
