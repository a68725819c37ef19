//! A replica that lacks the oldest messages fetches them from another member when its disk has room. It has deleted them
//! alone, or it has begun with a later snapshot. It also fetches what the tiered store has, because the set keeps that part on
//! its disks, too. It votes and serves meanwhile.
//!
//! It goes back step by step, the newest missing part first, until it has what the others have or the rest has expired. A
//! step must leave the disk well below the limit at which the cleaner deletes, so the two do not undo each other's work.

use std::sync::Arc;
use std::time::Duration;

use raftmq_raft::{FetchLimits, Fetched, MemberLog, Space};

use super::{policy_in, situation};
use crate::config::Config;
use crate::set::write::disk::{low_percent, used_percent};
use crate::set::{BrokerSet, blocking};

/// How often a replica that lacks messages asks the others, unless `cleanResourceInterval` is shorter.
const PERIOD: Duration = Duration::from_secs(10);
/// Longest pause after a fetch that failed. Each pause is twice as long as the one before.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);
/// Failures in a row after which a learner may become a voter without the missing messages.
const MAX_FAILURES: u32 = 3;
/// Bytes a second, unless `maxHaTransferByteInSecond` is lower: less than half of a gigabit.
const RATE: u64 = 50 << 20;
/// A step leaves so many percent of the disk free below the limit.
const MARGIN: f64 = 5.0;
/// A step is given up when only so many are left, before the cleaner deletes anything for its sake.
const LAST_MARGIN: f64 = 2.0;

/// Fetches what is missing; for the life of the set. The sets of a process take turns at holding `fetching`: they share
/// the free space and the network.
pub async fn run(set: &Arc<BrokerSet>, fetching: &tokio::sync::Mutex<()>) {
    set.replica.note_fetcher();
    let (mut pause, mut last, mut failures) = (Duration::ZERO, Fetched::Nothing, 0u32);
    loop {
        let period = PERIOD.min(Duration::from_millis(set.config().clean_interval_ms));
        if last != Fetched::Extended || !pause.is_zero() {
            tokio::time::sleep(period.max(pause)).await;
        }
        // Until then it does not know what the set has trimmed, or what it can read from the tiered store.
        while !set.replica.has_caught_up() || !set.tiered.note_uploads() {
            tokio::time::sleep(period).await;
        }
        let start = log_start(set);
        let fetched = match is_wanted(set) {
            true => step(set, fetching).await,
            false => Ok(Fetched::Nothing),
        };
        failures = fetched.map_or(failures.saturating_add(1), |_| 0);
        if fetched.map_or(failures >= MAX_FAILURES, |fetched| {
            fetched != Fetched::Extended
        }) {
            set.replica.note_fetch_ended(start);
        }
        let Ok(fetched) = fetched else {
            pause = (2 * pause.max(period)).min(LONGEST_PAUSE);
            continue;
        };
        match (last, fetched) {
            (Fetched::Extended | Fetched::Nothing, Fetched::NoRoom) => tracing::info!(
                log_start = log_start(set),
                "this replica lacks the oldest messages: it fetches them when the disk has room"
            ),
            (Fetched::Extended, Fetched::Nothing) => {
                tracing::info!(
                    log_start = log_start(set),
                    "no more messages are to be fetched"
                );
            }
            _ => {}
        }
        (pause, last) = (Duration::ZERO, fetched);
    }
}

fn log_start(set: &BrokerSet) -> u64 {
    set.replica.log_range().0 as u64
}

/// Whether the set keeps unexpired messages before this replica's log.
fn is_wanted(set: &BrokerSet) -> bool {
    if log_start(set) <= set.state().trim_to() {
        return false;
    }
    let boundaries = set.replica.boundaries();
    let now = situation(set, &boundaries, 0.0);
    // An attached set keeps a segment beyond its local time if it cannot verify the objects, so only its trim counts.
    let is_attached = now.uploaded.is_some();
    let has_expired = !is_attached && policy_in(set, &now, &[]).has_start_expired(&now);
    (set.replica).note_expired_before(if has_expired { now.log_start } else { 0 });
    is_attached || set.replica.lacks_messages() && !has_expired
}

/// Fetches one part from the first member that sends it.
///
/// # Errors
/// A member that has the part failed, and no other one sent it. That is logged.
async fn step(set: &Arc<BrokerSet>, fetching: &tokio::sync::Mutex<()>) -> Result<Fetched, ()> {
    let _one_set_at_a_time = fetching.lock().await;
    // The step of another set may have taken long.
    if !is_wanted(set) {
        return Ok(Fetched::Nothing);
    }
    let (others, start) = (set.replica.member_logs().await, log_start(set));
    let leader = set.replica.role().leader.as_ref().map(|l| l.node_id);
    let mut outcome = Ok(Fetched::Nothing);
    for source in sources(&others, start, leader) {
        let Some(limits) = limits(set).await else {
            return Ok(Fetched::NoRoom);
        };
        let (from, member) = (&source.member.name, source.member.clone());
        match set.replica.fetch_earlier_log(member, limits).await {
            Ok(Fetched::Extended) => {
                let first = others.iter().filter_map(MemberLog::start).min();
                let first = first.unwrap_or(0).max(set.state().trim_to());
                tracing::info!(
                    from,
                    fetched_bytes = start.saturating_sub(log_start(set)),
                    missing_bytes = log_start(set).saturating_sub(first),
                    "this replica has fetched messages that it lacked"
                );
                return Ok(Fetched::Extended);
            }
            Ok(Fetched::NoRoom) => outcome = outcome.map(|_| Fetched::NoRoom),
            Ok(Fetched::Nothing) => {}
            Err(error) => {
                tracing::warn!(
                    error,
                    from,
                    "the messages that this replica lacks were not fetched"
                );
                outcome = Err(());
            }
        }
    }
    outcome
}

/// The members that have the log right before `start`. The leader has other work, and comes last.
fn sources(others: &[MemberLog], start: u64, leader: Option<u64>) -> Vec<&MemberLog> {
    let has_it = |other: &&MemberLog| {
        let log = other.log.as_ref();
        log.is_some_and(|log| log.start < start && start <= log.end)
    };
    let mut sources: Vec<&MemberLog> = others.iter().filter(has_it).collect();
    sources.sort_by_key(|other| Some(other.member.node_id) == leader);
    sources
}

/// `None`: there is no room for a segment.
async fn limits(set: &Arc<BrokerSet>) -> Option<FetchLimits> {
    // The last measurement may be older than the last step.
    let replica = set.replica.clone();
    let space = blocking(move || replica.space()).await?.ok()?;
    let bytes = room(&set.config(), space);
    let (rate, own) = (RATE.min(set.config().catch_up_rate), set.clone());
    (bytes >= set.config().segment_size && has_room(set)).then(|| FetchLimits {
        bytes,
        rate,
        has_room: Box::new(move || has_room(&own)),
    })
}

/// Bytes of log that may be fetched to a disk. The log's next segment needs room, too, and so do consume queues and key
/// index.
fn room(config: &Config, space: Space) -> u64 {
    let percent = (low_percent(config) - MARGIN - used_percent(space)).max(0.0);
    let free = (percent / 100.0 * space.total as f64) as u64;
    free.saturating_sub(config.segment_size) / 5 * 4
}

fn has_room(set: &BrokerSet) -> bool {
    let is_below = |space| used_percent(space) < low_percent(&set.config()) - LAST_MARGIN;
    let is_short = set.replica.is_short_of_space() || set.replica.is_full();
    !is_short && set.disk.space().is_some_and(is_below)
}

#[cfg(test)]
mod tests {
    use raftmq_raft::Member;

    use super::*;

    #[test]
    fn a_step_leaves_the_disk_well_below_the_limit() {
        let room = |used: u64| {
            let config = Config {
                segment_size: 1_000,
                disk_clean_forcibly: 85,
                disk_warning: 95,
                ..Config::default()
            };
            let (total, available) = (100_000, 100_000 - used * 1_000);
            room(&config, Space { total, available })
        };
        assert_eq!([30, 79, 84, 99].map(room), [39_200, 0, 0, 0]);
    }

    #[test]
    fn followers_with_the_missing_part_are_asked_before_the_leader() {
        let other = |node_id, log| MemberLog {
            member: Member {
                node_id,
                ..Member::default()
            },
            log,
            ..MemberLog::default()
        };
        let others = [
            other(1, Some(0..900)),
            other(2, Some(500..900)),
            other(3, Some(0..400)),
            other(4, None),
            other(5, Some(400..900)),
        ];
        let asked = sources(&others, 500, Some(1));
        let asked: Vec<u64> = asked.iter().map(|other| other.member.node_id).collect();
        assert_eq!(asked, [5, 1]);
    }
}
