//! The sets that this name server has known lately. They are kept in a file, so that after a start it can tell "no such topic" from "its set has
//! not registered yet".
//!
//! A set is remembered when its master registers, and forgotten when it has been absent for one registration period. It is not forgotten
//! when it leaves: in a cluster that stops, the brokers leave first.
//!
//! Sets of several members are also remembered without a time limit, so that a member whose disk was replaced founds no second set while
//! the others are down. That ends when the set registers with one member, or when an operator erases it. The same holds for
//! the ids of [replaced sets](crate::replaced_sets), which only an operator erases. The file also has each set's ordered topics.
//!
//! The file is a hint. Without it, or with a damaged one, the name server starts and waits for nobody.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::header::set_memory;

use crate::error::KvError;
use crate::kv_config::{KvChange, KvConfig};
use crate::replaced_sets::{ReplacedSets, Successor};
use crate::route_table::RouteTable;

/// The namespace in the file. Keys are broker names, values their registration periods in ms.
const NAMESPACE: &str = "registerPeriodMs";
/// The namespace with the [`ReplacedSets`] of each broker name, as JSON.
const REPLACED: &str = "replacedSets";
/// The namespace with the comma-separated ids of each broker name whose replacement an operator has erased.
const REINSTATED: &str = "reinstatedSets";
/// The namespace with the ordered topics of each broker name, as JSON.
const ORDERED: &str = "orderedQueues";
/// Namespace and key of an entry that is written at the start. It is there only if the file can be written.
const WRITABLE: (&str, &str) = ("file", "writable");
/// The period of a broker that does not name its own: RocketMQ's default.
const DEFAULT_PERIOD: Duration = Duration::from_secs(30);
/// The longest period that a broker can be configured with.
const MAX_PERIOD: Duration = Duration::from_secs(60);
/// Sets that are remembered. Further ones are not waited for.
const MAX_SETS: usize = 1024;
/// The longest broker name whose replaced sets are remembered, bytes.
const MAX_NAME: usize = 255;

/// See the module's text.
pub struct KnownSets {
    file: Option<KvConfig>,
    sets: Mutex<BTreeMap<String, KnownSet>>,
    /// By broker name. The file follows a moment later.
    replaced: Mutex<BTreeMap<String, ReplacedSets>>,
    /// The entries of [`REINSTATED`]. The file follows a moment later.
    reinstated: Mutex<BTreeMap<String, String>>,
    /// The names that an operator has erased since the start.
    erased: Mutex<BTreeSet<String>>,
    started: Instant,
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
        let replaced = file.as_ref().and_then(|file| file.namespace(REPLACED));
        let replaced = replaced.into_iter().flatten().take(MAX_SETS);
        let replaced =
            replaced.filter_map(|(name, json)| Some((name, serde_json::from_str(&json).ok()?)));
        let reinstated = file.as_ref().and_then(|file| file.namespace(REINSTATED));
        let known = Self {
            reinstated: Mutex::new(reinstated.unwrap_or_default()),
            replaced: Mutex::new(replaced.collect()),
            sets: Mutex::new(sets.collect()),
            file,
            erased: Mutex::default(),
            started: now,
        };
        known.write(KvChange::Put {
            namespace: WRITABLE.0.to_owned(),
            key: WRITABLE.1.to_owned(),
            value: true.to_string(),
        });
        known
    }

    /// Whether a set had several members at its last registration. `None`: this name server could not have remembered that.
    pub fn is_replicated(&self, name: &str) -> Option<bool> {
        let file = self.file.as_ref()?;
        if file.get(set_memory::NAMESPACE, name).is_some() {
            return Some(true);
        }
        file.get(WRITABLE.0, WRITABLE.1)?;
        let remembered = file.namespace(set_memory::NAMESPACE).unwrap_or_default();
        (remembered.len() < MAX_SETS).then_some(false)
    }

    /// The sets that had several members at their last registration, as keys. `None`: no such set is remembered.
    pub fn replicated(&self) -> Option<BTreeMap<String, String>> {
        self.file.as_ref()?.namespace(set_memory::NAMESPACE)
    }

    /// Notes the cluster of a set that has several members. `None`: it has one member.
    pub fn note_replicated(&self, name: &str, cluster: Option<&str>) {
        let stored = (self.file.as_ref()).and_then(|file| file.get(set_memory::NAMESPACE, name));
        let knows_more = stored.is_some() && cluster == Some(set_memory::UNKNOWN_CLUSTER);
        if stored.as_deref() == cluster || knows_more || self.is_replicated(name).is_none() {
            return;
        }
        let (namespace, key) = (set_memory::NAMESPACE.to_owned(), name.to_owned());
        self.write(match cluster {
            Some(cluster) => KvChange::Put {
                namespace,
                key,
                value: cluster.to_owned(),
            },
            None => KvChange::Delete { namespace, key },
        });
    }

    /// Creates the route table, with the ordered topics from before the start.
    pub fn route_table(&self) -> RouteTable {
        let saved = self.file.as_ref().and_then(|file| file.namespace(ORDERED));
        RouteTable::with_ordered(saved.unwrap_or_default())
    }

    /// Writes the ordered topics that have changed in the table.
    pub fn save_ordered(&self, routes: &RouteTable) {
        routes.save_ordered(|key, record| {
            let namespace = ORDERED.to_owned();
            self.write(match record {
                Some(value) => KvChange::Put {
                    namespace,
                    key,
                    value,
                },
                None => KvChange::Delete { namespace, key },
            });
        });
    }

    /// The replaced sets of a name.
    pub fn replaced(&self, name: &str) -> Option<ReplacedSets> {
        self.replaced.lock().get(name).cloned()
    }

    /// Whether the lack of a record proves nothing yet: the file may be lost, and a running successor may not have registered again.
    pub fn may_lack_successor(&self, name: &str, now: Instant) -> bool {
        now < self.started + DEFAULT_PERIOD && !self.erased.lock().contains(name)
    }

    /// Notes that a set replaces those with these comma-separated ids.
    pub fn note_replaced(&self, name: &str, successor: &Successor, ids: &str) {
        let mut all = self.replaced.lock();
        let before = all.get(name).cloned().unwrap_or_default();
        let mut after = before.clone();
        after.note(successor, ids);
        let has_room = all.len() < MAX_SETS || all.contains_key(name);
        if after == before || !has_room || name.len() > MAX_NAME {
            return;
        }
        tracing::warn!(broker = name, replaced = after.ids(), by = %successor.addr, "these sets were replaced, and are refused from now on");
        self.write(KvChange::Put {
            namespace: REPLACED.to_owned(),
            key: name.to_owned(),
            // Texts and numbers can always be written.
            value: serde_json::to_string(&after).unwrap_or_default(),
        });
        all.insert(name.to_owned(), after);
    }

    /// Returns the file if an operator's change erases the memory of a set, and forgets the sets that were replaced under its
    /// name and its ordered topics. The caller makes the change, which is written after that.
    pub fn erase(&self, change: &KvChange, routes: &RouteTable) -> Option<&KvConfig> {
        let name = match change {
            KvChange::Delete { namespace, key } if namespace == set_memory::NAMESPACE => key,
            _ => return None,
        };
        let mut erased = self.erased.lock();
        if erased.len() < MAX_SETS && name.len() <= MAX_NAME {
            erased.insert(name.clone());
        }
        drop(erased);
        routes.forget_ordered(name);
        self.save_ordered(routes);
        let mut all = self.replaced.lock();
        if let Some(replaced) = all.remove(name) {
            let mut reinstated = self.reinstated.lock();
            if reinstated.len() < MAX_SETS {
                reinstated.insert(name.clone(), replaced.ids());
                self.write(KvChange::Put {
                    namespace: REINSTATED.to_owned(),
                    key: name.clone(),
                    value: replaced.ids(),
                });
            }
            self.write(KvChange::Delete {
                namespace: REPLACED.to_owned(),
                key: name.clone(),
            });
        }
        self.file.as_ref()
    }

    /// Whether an operator has erased the replacement of a set, and no leader has confirmed a jump of its queue offsets since.
    pub fn needs_jump(&self, name: &str, id: &str, has_jumped: bool) -> bool {
        let mut all = self.reinstated.lock();
        let is_listed = all
            .get(name)
            .is_some_and(|ids| ids.split(',').any(|one| one == id));
        if is_listed && has_jumped {
            all.remove(name);
            self.write(KvChange::Delete {
                namespace: REINSTATED.to_owned(),
                key: name.to_owned(),
            });
        }
        is_listed && !has_jumped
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

    /// The time between two registrations of a set's master.
    pub fn period_of(&self, name: &str) -> Duration {
        (self.sets.lock().get(name)).map_or(MAX_PERIOD, |set| set.period)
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
    fn a_name_server_that_cannot_write_its_file_claims_no_memory() {
        let dir = tempfile::tempdir().unwrap();
        let claims = |path: Option<&Path>| {
            let sets = KnownSets::open(path, Instant::now());
            sets.close();
            sets.is_replicated("a")
        };
        assert_eq!(claims(Some(&dir.path().join("sets.json"))), Some(false));
        assert_eq!(claims(None), None);
        let dangling = dir.path().join("dangling");
        std::os::unix::fs::symlink(dir.path().join("no/such/folder"), &dangling).unwrap();
        assert_eq!(claims(Some(&dangling.join("sets.json"))), None);
    }

    #[test]
    fn a_reinstated_set_needs_a_jump_until_its_leader_confirms_one() {
        let dir = tempfile::tempdir().unwrap();
        let open = || KnownSets::open(Some(&dir.path().join("sets.json")), Instant::now());
        let sets = open();
        let successor = Successor {
            generation: 1,
            id: "new".to_owned(),
            addr: "there".to_owned(),
        };
        sets.note_replaced("a", &successor, "old");
        let (namespace, key) = (set_memory::NAMESPACE.to_owned(), "a".to_owned());
        sets.erase(&KvChange::Delete { namespace, key }, &RouteTable::default());
        sets.close();
        for (id, has_jumped, needs_jump) in [
            ("new", true, false),
            ("old", false, true),
            ("old", true, false),
            ("old", false, false),
        ] {
            assert_eq!(open().needs_jump("a", id, has_jumped), needs_jump, "{id}");
        }
    }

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
