//! Where the log should begin, decided from the state at one moment. No clock and no disk are read here.
//!
//! Messages are deleted in order, the oldest first, up to one of the log's boundaries. There are three decisions:
//!
//! - [`RetentionPolicy::for_the_set`]: expired messages are deleted at an hour of `deleteWhen`, on a disk above
//!   `diskMaxUsedSpaceRatio`, or on demand. While all disks have room, only messages that every replica has are deleted, or a
//!   replica that is behind would have to start over.
//! - [`make_room`]: what the replicas on a nearly full disk give up.
//! - [`start_by_majority`]: the whole set deletes a part of the log that a majority of its voters cannot keep, if these have
//!   `cleanFileForciblyEnable`.
//!
//! With a tiered store, "expired" here means that a message has had its time on the local disk and is in the bucket.

use raftmq_raft::{MemberLog, TrimPoint};
use raftmq_remoting::layout::majority_of;

use crate::config::Config;
use crate::set::write::disk::low_percent;

const FORCIBLY: &str = "cleanFileForciblyEnable";

/// RocketMQ's bounds of diskMaxUsedSpaceRatio.
const MAX_USED: std::ops::RangeInclusive<u32> = 10..=95;

/// The settings of retention.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RetentionPolicy {
    /// `fileReservedTime`, ms.
    pub reserved_ms: i64,
    /// `diskMaxUsedSpaceRatio`, percent.
    pub max_used: f64,
    /// Percent from which on the disk is short of space.
    pub low: f64,
}

/// The state of a replica's log and disk at one moment.
#[derive(Clone, Copy, Debug)]
pub struct LogSituation<'a> {
    /// Clock, ms since the epoch.
    pub now_ms: i64,
    /// How full the disk is, percent.
    pub used: f64,
    /// It is an hour of `deleteWhen`.
    pub is_time: bool,
    /// An administrator has asked to delete expired messages, or a member is short of space.
    pub manual: bool,
    /// Where the log begins, byte position.
    pub log_start: u64,
    /// Where it could begin, oldest first.
    pub boundaries: &'a [TrimPoint],
    /// The last entry that every replica has.
    pub everywhere: u64,
    /// The position before which the tiered store has the log; `None`: the set has no tiered store.
    pub uploaded: Option<u64>,
}

impl LogSituation<'_> {
    /// When the last message before a boundary was stored, at the latest; `None`: unknown. A clock may have been ahead or behind
    /// for a while. So a time in the future, or before that of an earlier boundary, is ignored, and the next valid one counts.
    /// A wrong clock keeps messages for longer, and never deletes them too early.
    pub(super) fn stored_ms(&self, point: &TrimPoint) -> Option<i64> {
        let mut last = i64::MIN;
        let mut valid = self.boundaries.iter().filter(|p| {
            let good = (last..=self.now_ms).contains(&p.store_timestamp);
            if good {
                last = p.store_timestamp;
            }
            good
        });
        let found = valid.find(|p| p.position >= point.position);
        found.map(|p| p.store_timestamp)
    }

    fn is_uploaded(&self, point: &TrimPoint) -> bool {
        self.uploaded.is_some_and(|end| point.position <= end)
    }

    pub(super) fn candidates(&self) -> impl Iterator<Item = &TrimPoint> {
        self.boundaries
            .iter()
            .filter(|point| point.position > self.log_start)
    }
}

impl RetentionPolicy {
    /// The policy of these settings.
    pub fn of(config: &Config) -> Self {
        let (least, most) = MAX_USED.into_inner();
        Self {
            reserved_ms: i64::from(config.file_reserved_hours) * 3_600_000,
            max_used: f64::from(config.disk_max_used.clamp(least, most)),
            low: low_percent(config),
        }
    }

    /// Whether the disk is short of space.
    pub fn is_low(&self, used: f64) -> bool {
        used >= self.low
    }

    fn has_expired(&self, point: &TrimPoint, now: &LogSituation<'_>) -> bool {
        let is_old = |stored: i64| stored.saturating_add(self.reserved_ms) < now.now_ms;
        (now.uploaded.is_none() || now.is_uploaded(point))
            && now.stored_ms(point).is_some_and(is_old)
    }

    /// Whether all messages before the log's start have expired.
    pub fn has_start_expired(&self, now: &LogSituation<'_>) -> bool {
        let start = now.boundaries.iter().find(|p| p.position >= now.log_start);
        start.is_some_and(|point| self.has_expired(point, now))
    }

    fn expired<'a>(&'a self, now: &'a LogSituation<'_>) -> impl Iterator<Item = &'a TrimPoint> {
        now.candidates().take_while(|p| self.has_expired(p, now))
    }

    /// The position before which all messages have expired.
    pub fn expired_before(&self, now: &LogSituation<'_>) -> u64 {
        self.expired(now).last().map_or(0, |point| point.position)
    }

    /// The beginning of the set's log without its expired messages; `None`: it stays. For the leader.
    pub fn for_the_set(&self, now: &LogSituation<'_>) -> Option<u64> {
        // A short local retention would mean little if it waited for an hour of the day.
        let is_time = now.is_time || now.uploaded.is_some();
        if !(self.is_low(now.used) || is_time || now.manual || now.used >= self.max_used) {
            return None;
        }
        let everywhere = self.expired(now).take_while(|p| p.index <= now.everywhere);
        everywhere.last().map(|p| p.position)
    }
}

/// One of the logs on a disk.
pub struct LogOnDisk<'a> {
    pub policy: RetentionPolicy,
    pub now: LogSituation<'a>,
    /// It has not deleted what it should have. The others do not wait for it any longer.
    pub is_stuck: bool,
    /// It keeps everything from this position on, however full the disk is.
    pub keeps_from: u64,
}

impl LogOnDisk<'_> {
    fn may_give_up(&self, point: &TrimPoint) -> bool {
        point.position <= self.keeps_from
    }
}

/// The parts of the logs on a disk that one round deletes.
#[derive(Debug, PartialEq, Eq)]
pub struct Room {
    /// The new beginning of each log; `None`: it stays.
    pub starts: Vec<Option<u64>>,
    /// Bytes of messages among them that have not expired, without those that only make up for growth.
    pub unexpired_bytes: u64,
}

/// Chooses the deletions for a disk of `total` bytes. Nothing unless it is nearly full. Then the expired messages of all logs, and
/// when there are none, the oldest messages of all logs: as many boundaries as are needed. Messages that a tiered store has go before
/// all others.
///
/// Another program may fill the disk for a moment only. So a round deletes one boundary for each log at most, unless the logs
/// themselves have `grown` by more bytes since the disk had room.
pub fn make_room(logs: &[LogOnDisk<'_>], total: u64, grown: u64) -> Room {
    let is_low = |log: &LogOnDisk<'_>| log.policy.is_low(log.now.used);
    let is_short = logs.iter().any(is_low);
    let expired = |log: &LogOnDisk<'_>| {
        let may_go = |point: &&TrimPoint| log.may_give_up(point);
        let last = log
            .policy
            .expired(&log.now)
            .take_while(may_go)
            .last()
            .filter(|_| is_short);
        // A log that is stuck goes on trying.
        let next = || log.now.candidates().next().filter(may_go);
        let stuck = || next().filter(|_| log.is_stuck && is_low(log));
        last.or_else(stuck).map(|point| point.position)
    };
    let mut room = Room {
        starts: logs.iter().map(expired).collect(),
        unexpired_bytes: 0,
    };
    let frees = |(log, start): (&LogOnDisk<'_>, &Option<u64>)| !log.is_stuck && start.is_some();
    if logs.iter().zip(&room.starts).any(frees) {
        return room;
    }
    let mut freed = 0;
    for step in 0.. {
        if step >= logs.len() && freed >= grown {
            break;
        }
        let next = logs.iter().enumerate().filter_map(|(nth, log)| {
            let excess = (log.now.used - log.policy.low) / 100.0 * total as f64;
            let is_needed = !log.is_stuck && excess >= freed as f64;
            let from = room.starts[nth].unwrap_or(log.now.log_start);
            let point = log.now.candidates().find(|point| point.position > from)?;
            let stored = log.now.stored_ms(point).unwrap_or(i64::MAX);
            let is_lost = !log.now.is_uploaded(point);
            (is_needed && log.may_give_up(point)).then_some((
                is_lost,
                stored,
                nth,
                from,
                point.position,
            ))
        });
        let Some((_, _, nth, from, to)) = next.min() else {
            break;
        };
        room.starts[nth] = Some(to);
        freed += to - from;
        if step < logs.len() {
            room.unexpired_bytes = freed;
        }
    }
    room
}

/// The position before which a majority of the voters has this replica's log and room to keep it. It is 0 without such a majority.
///
/// A replica calls itself short of space before it asks. So of two that ask at the same time, at least one does not count the other.
pub fn kept_by_majority(own_start: u64, is_voter: bool, others: &[MemberLog]) -> u64 {
    let voters = || others.iter().filter(|other| other.counts());
    let with_room =
        voters().filter(|other| !other.short_of_space && other.wanted_start <= own_start);
    let logs = with_room.filter_map(|other| other.log.as_ref());
    let mut ends = Vec::from_iter(logs.filter(|log| log.start <= own_start).map(|log| log.end));
    ends.sort_unstable_by(|a, b| b.cmp(a));
    let all = voters().count() + usize::from(is_voter);
    ends.get(majority_of(all) - 1).copied().unwrap_or(0)
}

/// The position before which a majority of the voters keeps nothing, or wants to keep nothing, for lack of space. Only voters with
/// `cleanFileForciblyEnable` count. `None`: no such majority is short of space. `own` is that position of the leader, if it is one
/// of them. The slave of a pair counts as a voter, so both disks have to be short.
pub fn start_by_majority(own: Option<u64>, others: &[MemberLog]) -> Option<u64> {
    let voters = || others.iter().filter(|other| other.counts());
    let deletes = |other: &MemberLog| other.settings.get(FORCIBLY).is_some_and(|on| on == "true");
    let short = voters().filter(|other| other.short_of_space && deletes(other));
    let starts = short.map(|other| other.start().unwrap_or(0).max(other.wanted_start));
    let mut starts: Vec<u64> = starts.chain(own).collect();
    starts.sort_unstable_by(|a, b| b.cmp(a));
    let all = voters().count() + 1;
    starts.get(majority_of(all) - 1).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;
    const POLICY: RetentionPolicy = RetentionPolicy {
        reserved_ms: 72 * HOUR,
        max_used: 75.0,
        low: 85.0,
    };

    /// Boundaries at 100, 200, 300, 400, whose last messages are 90, 80, 70, 60 hours old; the log begins at 0.
    fn boundaries() -> Vec<TrimPoint> {
        (1..=4)
            .map(|n| TrimPoint {
                position: n * 100,
                index: n * 10,
                store_timestamp: (n as i64 * 10) * HOUR,
            })
            .collect()
    }

    fn quiet(boundaries: &[TrimPoint]) -> LogSituation<'_> {
        LogSituation {
            now_ms: 100 * HOUR,
            used: 50.0,
            is_time: false,
            manual: false,
            log_start: 0,
            boundaries,
            everywhere: u64::MAX,
            uploaded: None,
        }
    }

    /// The new beginning of the only log on a disk.
    fn alone(policy: RetentionPolicy, now: LogSituation<'_>) -> Option<u64> {
        let log = LogOnDisk {
            policy,
            now,
            is_stuck: false,
            keeps_from: u64::MAX,
        };
        make_room(&[log], 10_000, 0).starts[0]
    }

    #[test]
    fn ratios_are_bounded_as_in_rocketmq() {
        let with = |used, forcibly, warning| {
            let policy = RetentionPolicy::of(&Config {
                disk_max_used: used,
                disk_clean_forcibly: forcibly,
                disk_warning: warning,
                ..Config::default()
            });
            (policy.max_used, policy.low)
        };
        assert_eq!(with(75, 85, 95), (75.0, 85.0));
        assert_eq!(with(0, 85, 95), (10.0, 85.0));
        assert_eq!(
            with(100, 85, 80),
            (95.0, 80.0),
            "a disk that refuses messages also deletes some"
        );
    }

    #[test]
    fn nothing_is_deleted_without_a_reason() {
        let all = boundaries();
        assert_eq!(POLICY.for_the_set(&quiet(&all)), None);
        for used in [0.0, 74.9] {
            let now = LogSituation {
                used,
                ..quiet(&all)
            };
            assert_eq!(POLICY.for_the_set(&now), None, "{used}");
        }
    }

    #[test]
    fn each_reason_deletes_expired_messages() {
        let all = boundaries();
        let reasons = [
            LogSituation {
                is_time: true,
                ..quiet(&all)
            },
            LogSituation {
                manual: true,
                ..quiet(&all)
            },
            LogSituation {
                used: 75.0,
                ..quiet(&all)
            },
            LogSituation {
                used: 84.9,
                ..quiet(&all)
            },
        ];
        for now in reasons {
            assert_eq!(POLICY.for_the_set(&now), Some(200), "{now:?}");
        }
    }

    #[test]
    fn with_a_tiered_store_old_messages_go_at_any_hour_but_only_when_they_are_uploaded() {
        let all = boundaries();
        let at = |uploaded, used| LogSituation {
            uploaded: Some(uploaded),
            used,
            ..quiet(&all)
        };
        let starts = [0, 199, 400].map(|end| POLICY.for_the_set(&at(end, 50.0)));
        assert_eq!(starts, [None, Some(100), Some(200)]);
        assert_eq!(
            alone(POLICY, at(0, 85.0)),
            Some(100),
            "a short disk gives up no more than it must"
        );
        let logs = [
            at(0, 85.0),
            LogSituation {
                log_start: 300,
                ..at(400, 85.0)
            },
        ];
        let logs = logs.map(|now| LogOnDisk {
            policy: POLICY,
            now,
            is_stuck: false,
            keeps_from: u64::MAX,
        });
        assert_eq!(make_room(&logs, 10_000, 0).starts, [None, Some(400)]);
    }

    #[test]
    fn the_reserved_time_is_exact() {
        let all = boundaries();
        let at = |now_ms| LogSituation {
            now_ms,
            is_time: true,
            ..quiet(&all)
        };
        assert_eq!(POLICY.for_the_set(&at(82 * HOUR)), None);
        assert_eq!(POLICY.for_the_set(&at(82 * HOUR + 1)), Some(100));
        assert_eq!(POLICY.for_the_set(&at(1_000 * HOUR)), Some(400));
        let nothing = RetentionPolicy {
            reserved_ms: 0,
            ..POLICY
        };
        assert_eq!(nothing.for_the_set(&at(40 * HOUR + 1)), Some(400));
        assert_eq!(
            nothing.for_the_set(&at(0)),
            None,
            "a clock that was set back"
        );
        let forever = RetentionPolicy {
            reserved_ms: i64::MAX,
            ..POLICY
        };
        assert_eq!(forever.for_the_set(&at(i64::MAX)), None);
    }

    #[test]
    fn a_clock_that_was_ahead_delays_no_deletion() {
        let mut all = boundaries();
        all[0].store_timestamp = 900 * HOUR;
        let at = |now_ms| LogSituation {
            now_ms,
            is_time: true,
            ..quiet(&all)
        };
        assert_eq!(POLICY.for_the_set(&at(92 * HOUR)), None);
        assert_eq!(POLICY.for_the_set(&at(93 * HOUR)), Some(200));
    }

    #[test]
    fn a_clock_that_was_behind_deletes_nothing_too_early() {
        let mut all = boundaries();
        // Of a leader whose clock began in 1970.
        all[2].store_timestamp = 5;
        let at = |now_ms| LogSituation {
            now_ms,
            is_time: true,
            ..quiet(&all)
        };
        assert_eq!(POLICY.for_the_set(&at(81 * HOUR)), None);
        assert_eq!(POLICY.for_the_set(&at(93 * HOUR)), Some(200));
        assert_eq!(
            POLICY.for_the_set(&at(112 * HOUR)),
            Some(200),
            "the third as the fourth"
        );
        assert_eq!(POLICY.for_the_set(&at(113 * HOUR)), Some(400));
    }

    #[test]
    fn a_deleted_part_is_no_candidate() {
        let all = boundaries();
        for (log_start, expected) in [
            (99, Some(200)),
            (100, Some(200)),
            (200, None),
            (300, None),
            (400, None),
        ] {
            let now = LogSituation {
                manual: true,
                log_start,
                ..quiet(&all)
            };
            assert_eq!(POLICY.for_the_set(&now), expected, "{log_start}");
        }
        let now = LogSituation {
            used: 99.0,
            manual: true,
            ..quiet(&[])
        };
        assert_eq!(POLICY.for_the_set(&now), None);
        assert_eq!(alone(POLICY, now), None);
    }

    #[test]
    fn a_replica_that_is_behind_delays_deletion() {
        let all = boundaries();
        for (everywhere, expected) in [
            (0, None),
            (9, None),
            (10, Some(100)),
            (19, Some(100)),
            (20, Some(200)),
            (1_000, Some(200)),
        ] {
            let now = LogSituation {
                manual: true,
                everywhere,
                ..quiet(&all)
            };
            assert_eq!(POLICY.for_the_set(&now), expected, "{everywhere}");
        }
    }

    #[test]
    fn the_full_disk_of_the_leader_takes_only_expired_messages_from_the_set() {
        let all = boundaries();
        let now = |log_start, everywhere| LogSituation {
            used: 99.0,
            log_start,
            everywhere,
            ..quiet(&all)
        };
        assert_eq!(POLICY.for_the_set(&now(0, u64::MAX)), Some(200));
        assert_eq!(POLICY.for_the_set(&now(0, 10)), Some(100));
        assert_eq!(POLICY.for_the_set(&now(200, u64::MAX)), None);
    }

    #[test]
    fn a_full_disk_deletes_expired_messages_and_then_one_boundary_a_round() {
        let all = boundaries();
        let now = |used, log_start| LogSituation {
            used,
            log_start,
            everywhere: 0,
            ..quiet(&all)
        };
        for (used, log_start, expected) in [
            (84.9, 0, None),
            (85.0, 0, Some(200)),
            (85.0, 200, Some(300)),
            (99.0, 200, Some(300)),
            (99.0, 300, Some(400)),
            (99.0, 400, None),
        ] {
            let start = alone(POLICY, now(used, log_start));
            assert_eq!(start, expected, "{used} {log_start}");
        }
        for is_stuck in [false, true] {
            let log = LogOnDisk {
                policy: POLICY,
                now: now(99.0, 200),
                is_stuck,
                keeps_from: 299,
            };
            assert_eq!(make_room(&[log], 10_000, 1_000).starts, [None]);
        }
    }

    #[test]
    fn a_round_deletes_as_much_as_the_logs_have_grown_and_no_more_than_is_needed() {
        let all = boundaries();
        let start = |used, grown| {
            let log = LogOnDisk {
                policy: RetentionPolicy {
                    reserved_ms: i64::MAX,
                    ..POLICY
                },
                now: LogSituation {
                    used,
                    ..quiet(&all)
                },
                is_stuck: false,
                keeps_from: u64::MAX,
            };
            // A boundary is one percent of the disk.
            make_room(&[log], 10_000, grown).starts[0]
        };
        assert_eq!(start(94.0, 0), Some(100), "another program");
        assert_eq!(start(94.0, 250), Some(300));
        assert_eq!(start(86.5, 1_000), Some(200));
        assert_eq!(start(84.0, 1_000), None);
    }

    #[test]
    fn the_logs_on_a_disk_are_deleted_by_age() {
        let old = boundaries();
        let mut young = boundaries();
        young
            .iter_mut()
            .for_each(|p| p.store_timestamp += 50 * HOUR);
        let starts = |used, old_start, is_stuck| {
            let log = |boundaries, log_start, is_stuck| LogOnDisk {
                policy: POLICY,
                now: LogSituation {
                    used,
                    log_start,
                    ..quiet(boundaries)
                },
                is_stuck,
                keeps_from: u64::MAX,
            };
            let logs = [log(&young, 0, false), log(&old, old_start, is_stuck)];
            // A boundary is one percent of the disk.
            make_room(&logs, 10_000, 0).starts
        };
        assert_eq!(starts(99.0, 0, false), [None, Some(200)], "expired first");
        assert_eq!(starts(85.5, 200, false), [None, Some(300)]);
        assert_eq!(starts(99.0, 200, false), [None, Some(400)]);
        assert_eq!(starts(99.0, 300, false), [Some(100), Some(400)]);
        assert_eq!(starts(85.5, 0, true), [Some(100), Some(200)]);
        assert_eq!(starts(85.5, 200, true), [Some(100), Some(300)]);
        assert_eq!(starts(84.0, 200, true), [None, None]);
    }

    #[test]
    fn the_set_gives_up_what_a_majority_of_its_voters_cannot_keep() {
        let voter = |short_of_space, start, wanted_start| MemberLog {
            voter: true,
            log: Some(start..900),
            short_of_space,
            wanted_start,
            settings: [(FORCIBLY.to_owned(), true.to_string())].into(),
            ..MemberLog::default()
        };
        let (room, short) = (|| voter(false, 500, 0), || voter(true, 100, 200));
        let silent = || MemberLog {
            log: None,
            ..room()
        };
        let learner = || MemberLog {
            voter: false,
            ..short()
        };
        let start = start_by_majority;
        let slave = |short_of_space| MemberLog {
            slave: true,
            short_of_space,
            ..learner()
        };
        assert_eq!(start(Some(700), &[slave(false)]), None);
        assert_eq!(start(None, &[slave(true)]), None);
        assert_eq!(start(Some(700), &[slave(true)]), Some(200));
        assert_eq!(start(Some(700), &[]), Some(700), "a set of one");
        assert_eq!(start(None, &[learner(), learner()]), None);
        assert_eq!(start(Some(700), &[room()]), None);
        assert_eq!(start(Some(700), &[room(), silent(), learner()]), None);
        assert_eq!(start(None, &[room(), short()]), None);
        assert_eq!(start(Some(700), &[silent(), short()]), Some(200));
        assert_eq!(start(None, &[voter(true, 300, 0), short()]), Some(200));
        let keeps = MemberLog {
            settings: [(FORCIBLY.to_owned(), false.to_string())].into(),
            ..short()
        };
        assert_eq!(start(Some(700), &[keeps.clone(), keeps]), None);
    }

    #[test]
    fn a_replica_gives_up_only_what_a_majority_keeps() {
        let voter = |log, short_of_space| MemberLog {
            voter: true,
            log,
            short_of_space,
            ..MemberLog::default()
        };
        let whole = || voter(Some(100..900), false);
        let beside = |other| kept_by_majority(100, true, &[whole(), other]);
        assert_eq!(beside(voter(Some(0..700), false)), 700);
        assert_eq!(beside(voter(Some(0..700), true)), 0, "short, too");
        assert_eq!(beside(voter(Some(200..700), false)), 0, "lacks that part");
        assert_eq!(beside(voter(None, false)), 0, "silent");
        assert_eq!(
            beside(MemberLog {
                wanted_start: 200,
                ..whole()
            }),
            0
        );
        assert_eq!(kept_by_majority(100, true, &[]), 0, "a set of one");
        assert_eq!(kept_by_majority(100, true, &[whole()]), 0, "a pair");
        assert_eq!(kept_by_majority(100, false, &[whole()]), 900, "a standby");
    }

    #[test]
    fn messages_without_a_time_have_expired() {
        let all = [TrimPoint {
            position: 100,
            index: 1,
            store_timestamp: 0,
        }];
        let now = LogSituation {
            manual: true,
            ..quiet(&all)
        };
        assert_eq!(POLICY.for_the_set(&now), Some(100));
    }
}
