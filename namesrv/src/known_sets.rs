//! The sets that this name server has known lately. They are kept in a file, so that after a start it can tell "no such topic" from "its set has
//! not registered yet".
//!
//! A set is remembered when its master registers, and forgotten when it has been absent for one registration period. It is not forgotten
//! when it leaves: in a cluster that stops, the brokers leave first.
//!
//! The file is a hint. Without it, or with a damaged one, the name server starts and waits for nobody.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::error::KvError;
use crate::kv_config::{KvChange, KvConfig};
use crate::route_table::RouteTable;

/// The namespace in the file. Keys are broker names, values their registration periods in ms.
const NAMESPACE: &str = "registerPeriodMs";
/// The period of a broker that does not name its own: RocketMQ's default.
const DEFAULT_PERIOD: Duration = Duration::from_secs(30);
/// The longest period that a broker can be configured with.
const MAX_PERIOD: Duration = Duration::from_secs(60);
/// Sets that are remembered. Further ones are not waited for.
const MAX_SETS: usize = 1024;

/// See the module's text.
pub struct KnownSets {
    file: Option<KvConfig>,
    sets: Mutex<BTreeMap<String, KnownSet>>,
}

struct KnownSet {
    period: Duration,
    /// Until when its master is waited for. None: it has registered since the start.
    awaited_until: Option<Instant>,
    /// Since when no member is registered.
    absent_since: Option<Instant>,
}

fn period(ms: Option<&str>) -> Duration {
    let ms = ms.and_then(|ms| ms.parse().ok());
    ms.map_or(DEFAULT_PERIOD, Duration::from_millis)
        .min(MAX_PERIOD)
}

fn open_file(path: &Path) -> Result<KvConfig, KvError> {
    match KvConfig::open(path) {
        Err(error @ KvError::Damaged { .. }) if std::fs::remove_file(path).is_ok() => {
            tracing::warn!(%error, "the list of known sets is damaged and starts anew");
            KvConfig::open(path)
        }
        opened => opened,
    }
}

impl KnownSets {
    /// Reads the file of a name server that starts `now`.
    pub fn open(path: Option<&Path>, now: Instant) -> Self {
        let file = path.map(open_file).transpose().unwrap_or_else(|error| {
            tracing::warn!(%error, "sets are not remembered, so routes may be incomplete after a start");
            None
        });
        let stored = file.as_ref().and_then(|file| file.namespace(NAMESPACE));
        let sets = stored
            .into_iter()
            .flatten()
            .take(MAX_SETS)
            .map(|(name, ms)| {
                let period = period(Some(&ms));
                let set = KnownSet {
                    period,
                    awaited_until: Some(now + period),
                    absent_since: Some(now),
                };
                (name, set)
            });
        Self {
            sets: Mutex::new(sets.collect()),
            file,
        }
    }

    /// The sets from before the start whose masters may still register.
    pub fn awaited(&self, now: Instant) -> Vec<String> {
        let sets = self.sets.lock();
        let is_awaited = |set: &KnownSet| set.awaited_until.is_some_and(|until| now < until);
        let awaited = sets.iter().filter(|(_, set)| is_awaited(set));
        awaited.map(|(name, _)| name.clone()).collect()
    }

    /// Notes that the master of a set has registered, with the period that it names.
    pub fn registered(&self, name: &str, period_ms: Option<&str>) {
        let mut sets = self.sets.lock();
        if sets.len() >= MAX_SETS && !sets.contains_key(name) {
            return;
        }
        let period = period(period_ms);
        let set = KnownSet {
            period,
            awaited_until: None,
            absent_since: None,
        };
        let before = sets.insert(name.to_owned(), set);
        if before.is_none_or(|before| before.period != period) {
            self.write(KvChange::Put {
                namespace: NAMESPACE.to_owned(),
                key: name.to_owned(),
                value: period.as_millis().to_string(),
            });
        }
    }

    /// Forgets the sets that have been absent for their period.
    pub fn forget_absent(&self, routes: &RouteTable, now: Instant) {
        self.sets.lock().retain(|name, set| {
            if routes.has_set(name) {
                set.absent_since = None;
                return true;
            }
            let stays = now < *set.absent_since.get_or_insert(now) + set.period;
            if !stays {
                self.write(KvChange::Delete {
                    namespace: NAMESPACE.to_owned(),
                    key: name.clone(),
                });
            }
            stays
        });
    }

    /// Does not wait for the disk. The writing thread logs a failure.
    fn write(&self, change: KvChange) {
        if let Some(file) = &self.file {
            file.change(change, drop);
        }
    }

    /// Writes the remaining changes. Blocks for the time of one file write.
    pub fn close(&self) {
        self.file.iter().for_each(KvConfig::close);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_is_awaited_for_its_period_and_forgotten_after_one_of_absence() {
        let dir = tempfile::tempdir().unwrap();
        let (path, start) = (dir.path().join("sets.json"), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let restart = |old: KnownSets| {
            old.close();
            KnownSets::open(Some(&path), start)
        };
        let sets = KnownSets::open(Some(&path), start);
        sets.registered("a", Some("10000"));
        sets.registered("b", Some("no number"));
        sets.registered("c", Some("18446744073709551615"));
        assert!(sets.awaited(start).is_empty());
        sets.forget_absent(&RouteTable::default(), at(500));

        let sets = restart(sets);
        assert_eq!(sets.awaited(at(9)), ["a", "b", "c"]);
        assert_eq!(sets.awaited(at(10)), ["b", "c"]);
        assert_eq!(sets.awaited(at(30)), ["c"]);
        assert!(sets.awaited(at(60)).is_empty());
        sets.forget_absent(&RouteTable::default(), at(30));
        assert_eq!(restart(sets).awaited(start), ["c"]);
    }
}
