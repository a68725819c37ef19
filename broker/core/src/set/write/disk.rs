//! How full the disk is. It is measured once a second.
//!
//! At `diskSpaceWarningLevelRatio`, or without room for the log's next segment, the disk is *full*. Sends are refused while the
//! leader's disk is full, or one that it needs for a majority. Remoting clients get code 14, gRPC clients INTERNAL_SERVER_ERROR.
//! The rest of the disk is for what consumers and administrators write. When there is room, sends are accepted again.
//!
//! From `diskSpaceCleanForciblyRatio` on the replica is *short of space*, and says so to the other members. It stays short
//! while the disk could not take back what was deleted last. Otherwise disks that are all at their limit would be short in
//! turns, and the leadership would move with each deleted segment.
//!
//! A full disk needs no operator, because each part waits for room and none of them ends:
//! - A follower cannot refuse entries of the leader. Its storage thread waits ([`raftmq_store::commitlog`]).
//! - Applying goes on with changes that are kept in memory ([`raftmq_store::kv`]).
//! - A reserve file is deleted, so that there is room for necessary writes.
//! - Retention deletes expired messages (`retention/`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_raft::{Proposal, ProposeError, Space, Stored};
use raftmq_remoting::body::DiskForecast;

use crate::config::Config;
use crate::set::{BrokerSet, blocking};

/// How often the disk is measured.
const PERIOD: Duration = Duration::from_secs(1);

/// Time between two notes of the used space, and how many are kept: six hours.
const NOTE: Duration = Duration::from_secs(60);
const NOTES: usize = 360;
/// From a shorter time nobody can tell how fast the disk fills.
const LEAST_TIME: Duration = Duration::from_secs(600);

/// A disk is nearly low on space so many percent below that limit. One that deletes messages to make room stays in this range.
pub const NEARLY_LOW: f64 = 5.0;

/// See the module's text.
#[derive(Default)]
pub struct Disk {
    state: Mutex<DiskState>,
    /// This replica leads, and needs a voter with a full disk for a majority.
    followers_are_full: AtomicBool,
}

#[derive(Default)]
struct DiskState {
    space: Option<Space>,
    full: bool,
    /// The disk is short of space while fewer bytes than these are free below its limit.
    margin: u64,
    /// Used bytes at different times.
    notes: VecDeque<(Instant, u64)>,
    rewritten_bytes: u64,
    forecast: Option<DiskForecast>,
    has_warned: bool,
}

impl DiskState {
    /// Whether the disk is short of space. `limit`: see [`low_percent`].
    fn is_short(&mut self, space: Space, limit: f64, is_full: bool) -> bool {
        let available = space.available.saturating_sub(self.margin);
        let used = used_percent(Space { available, ..space });
        let is_short = is_full || used >= limit;
        if !is_short {
            self.margin = 0;
        }
        is_short
    }

    fn note(&mut self, now: Instant, space: Space) {
        let last = self.notes.back();
        if last.is_none_or(|(at, _)| now.duration_since(*at) >= NOTE) {
            if self.notes.len() == NOTES {
                self.notes.pop_front();
            }
            let used = space.total.saturating_sub(space.available);
            self.notes.push_back((now, used));
        }
    }

    /// Bytes a day by which the used space grows. None: it is too early to tell.
    fn growth(&self) -> Option<i64> {
        let ((from, before), (to, after)) = (self.notes.front()?, self.notes.back()?);
        let time = to.duration_since(*from);
        let grown = *after as f64 - *before as f64;
        (time >= LEAST_TIME).then(|| (grown * 86_400.0 / time.as_secs_f64()) as i64)
    }
}

impl Disk {
    /// The space at the last measurement; `None`: it failed.
    pub fn space(&self) -> Option<Space> {
        self.state.lock().space
    }

    /// Bytes a day by which the used space has grown in the last hours; negative: it has shrunk. None: it is too early to
    /// tell.
    pub fn growth(&self) -> Option<i64> {
        self.state.lock().growth()
    }

    /// Returns the bytes of delayed and half messages that this replica has written again as the leader, because they must
    /// stay in the local log.
    pub fn rewritten_bytes(&self) -> u64 {
        self.state.lock().rewritten_bytes
    }

    /// The forecast of the cleaner's last round.
    pub fn forecast(&self) -> Option<DiskForecast> {
        self.state.lock().forecast.clone()
    }

    pub(crate) fn set_forecast(&self, forecast: Option<DiskForecast>) {
        self.state.lock().forecast = forecast;
    }

    pub(crate) fn set_followers_full(&self, are_full: bool) {
        let changes = self.followers_are_full.swap(are_full, Ordering::Relaxed) != are_full;
        if changes && are_full {
            tracing::error!("the disks of other voters are too full: new messages are refused");
        }
    }

    fn update(&self, set: &BrokerSet, space: Option<Space>) {
        let limit = f64::from(set.config().disk_warning);
        let mut state = self.state.lock();
        state.space = space;
        // Without a measurement the replica keeps its state. A write that finds no room tells.
        if let Some(space) = space {
            state.note(Instant::now(), space);
            state.full = used_percent(space) >= limit;
            set.replica.set_full(state.full);
            let limit = low_percent(&set.config());
            let is_short = state.is_short(space, limit, set.replica.is_full());
            set.replica.set_short_of_space(is_short);
            if !state.has_warned
                && let Some(warning) = space_warning(&set.config(), space)
            {
                state.has_warned = true;
                tracing::warn!("{warning}");
            }
        }
    }
}

impl BrokerSet {
    /// Whether sends are refused for lack of disk space. Retries, dead letters and the broker's own messages are not.
    pub fn has_no_room_for_sends(&self) -> bool {
        self.replica.is_full() || self.disk.followers_are_full.load(Ordering::Relaxed)
    }

    /// Proposes pending messages again, so that the oldest part of the log can be deleted, and waits. `None`: the replica has
    /// ended.
    pub async fn proposed_to_make_room(
        &self,
        proposal: Proposal,
    ) -> Option<Result<Stored, ProposeError>> {
        let bytes: usize = proposal.messages.iter().map(|m| m.encoded_len()).sum();
        let (tx, rx) = tokio::sync::oneshot::channel();
        self.replica
            .propose_to_make_room(proposal, move |result| drop(tx.send(result)));
        let result = rx.await.ok()?;
        if result.is_ok() {
            self.disk.state.lock().rewritten_bytes += bytes as u64;
        }
        Some(result)
    }
}

/// Use of the disk, percent, from which on it is short of space.
pub fn low_percent(config: &Config) -> f64 {
    f64::from(config.disk_clean_forcibly.min(config.disk_warning))
}

/// The warning for a disk that may rely on the deletion of unexpired messages, which is the default of RocketMQ and of version 1.1.0.
pub fn space_warning(config: &Config, space: Space) -> Option<String> {
    let (used, full) = (used_percent(space), config.disk_warning);
    (!config.clean_forcibly && used >= low_percent(config) - NEARLY_LOW).then(|| {
        format!(
            "the disk is {used:.0} % full, and sends stop at {full} %: free space, shorten fileReservedTime, or set \
             cleanFileForciblyEnable=true to delete unexpired messages instead"
        )
    })
}

/// Notes that a set's disk is short of space, and that so many bytes of unexpired messages are deleted from it now.
pub fn note_shortage(set: &BrokerSet, deleted: u64) {
    let mut state = set.disk.state.lock();
    if deleted > 0 {
        // Consume queues and key index shrink with the log.
        state.margin = deleted.saturating_add(deleted / 2);
    }
    set.replica.set_short_of_space(true);
}

/// The space of the disk that these sets share, for retention. Segments that are being deleted count as free, or as many again
/// would be deleted.
pub fn space_after_cleaning(sets: &[&BrokerSet]) -> Space {
    let leaving: u64 = sets.iter().map(|set| set.replica.not_yet_free()).sum();
    let measured = sets.iter().find_map(|set| set.disk.space());
    let Space { total, available } = measured.unwrap_or(Space {
        total: 1,
        available: 1,
    });
    // Without room for the log's next segment a small disk is full, however little of it is used. One set's warning level
    // says nothing about the others.
    let has_no_room = |set: &&BrokerSet| set.replica.is_full() && !set.disk.state.lock().full;
    let available = match leaving == 0 && sets.iter().any(has_no_room) {
        true => 0,
        false => available.saturating_add(leaving).min(total),
    };
    Space { total, available }
}

/// Percent of a disk that is used, 0 to 100.
pub fn used_percent(space: Space) -> f64 {
    match space.total {
        0 => 0.0,
        total => total.saturating_sub(space.available) as f64 * 100.0 / total as f64,
    }
}

/// Tells the replica whether the disk is too full for messages; for the life of the set.
pub async fn watch(set: Arc<BrokerSet>) {
    let mut tick = tokio::time::interval(PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let replica = set.replica.clone();
        let Some(space) = blocking(move || replica.space()).await else {
            return;
        };
        let space = space
            .map_err(|e| tracing::error!(error = %e, "the free space of the disk cannot be read"));
        set.disk.update(&set, space.ok());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_growth_of_hours_counts() {
        let mut disk = DiskState::default();
        let began = Instant::now();
        let note = |disk: &mut DiskState, minutes: u32, used: u64| {
            let space = Space {
                total: 1_000_000,
                available: 1_000_000 - used,
            };
            disk.note(began + NOTE * minutes, space);
        };
        note(&mut disk, 0, 1_000);
        note(&mut disk, 5, 2_000);
        assert_eq!(disk.growth(), None, "too early");
        note(&mut disk, 60, 3_000);
        assert_eq!(disk.growth(), Some(48_000));
        for minute in 61..1_000 {
            note(&mut disk, minute, 500);
        }
        assert_eq!((disk.growth(), disk.notes.len()), (Some(0), NOTES));
    }

    #[test]
    fn a_disk_stays_short_while_it_could_not_take_back_what_was_deleted() {
        let mut disk = DiskState::default();
        let is_short = |disk: &mut DiskState, used: u64| {
            let (total, available) = (100, 100 - used);
            disk.is_short(Space { total, available }, 85.0, false)
        };
        assert!(!is_short(&mut disk, 84) && is_short(&mut disk, 85));
        disk.margin = 3;
        assert!(is_short(&mut disk, 82));
        assert!(!is_short(&mut disk, 81));
        assert!(!is_short(&mut disk, 84), "it had room in between");
    }

    #[test]
    fn percent_of_a_disk() {
        let space = |total, available| Space { total, available };
        assert_eq!(used_percent(space(0, 0)), 0.0);
        assert_eq!(used_percent(space(200, 50)), 75.0);
        assert_eq!(used_percent(space(200, 0)), 100.0);
        assert_eq!(used_percent(space(10, 20)), 0.0);
    }
}
