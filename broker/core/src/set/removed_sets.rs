//! The sets that an operator has removed from the cluster.
//!
//! A removed set cannot tell a member that was down or has lost its disk. So every remaining set stores a record of it as a KV
//! config, and a process stops its replica when any of its sets has that record. Records are never deleted.

use std::io;
use std::path::Path;

use raftmq_remoting::body::RemovedSet;
use raftmq_store::Command;
use raftmq_store::vfs::{FileSystem, RealFs};

use super::BrokerSet;
use crate::failure::{Reason, Refusal};
use crate::names;

/// The key is the name of the removed set.
const NAMESPACE: &str = "removedSets";
const MAX_RECORDS: usize = 1024;
const MAX_RECORD_BYTES: usize = 8 << 10;
/// Names in the header of a registration.
const MAX_REGISTERED: usize = 16;

/// No replica starts in a directory that has this file.
pub const MARKER: &str = "set-removed";

/// Writes [`MARKER`], and waits for the disk.
///
/// # Errors
/// I/O.
pub fn mark(dir: &Path) -> io::Result<()> {
    let text =
        "mqadmin removeSet has removed this set. No broker starts it while this file exists.\n";
    RealFs.make_dir(dir)?;
    RealFs.replace(&dir.join(MARKER), text.as_bytes())
}

/// Whether a set is not the one in the record that `other` has, and has stored messages since. A binary that ignores the records
/// lets an operator create such a set.
pub fn reuses_name(set: &BrokerSet, other: &BrokerSet) -> bool {
    other.removed_set(&set.config().name).is_some_and(|record| {
        !record.cluster_id.is_empty()
            && set.replica.cluster_id() != Some(record.cluster_id)
            && set.replica.last_stored_ms() > Some(record.removed_ms)
    })
}

impl BrokerSet {
    /// The record of a set that was removed from this set's cluster.
    pub fn removed_set(&self, name: &str) -> Option<RemovedSet> {
        serde_json::from_str(&self.state().kv(NAMESPACE, name)?).ok()
    }

    /// The records of all such sets.
    pub fn removed_sets(&self) -> Vec<RemovedSet> {
        let stored = self.state().kvs(NAMESPACE).into_iter();
        stored
            .filter_map(|(_, json)| serde_json::from_str(&json).ok())
            .collect()
    }

    /// The names of the sets that were removed last, separated by commas.
    pub(crate) fn last_removed_names(&self) -> Option<String> {
        let mut records = self.removed_sets();
        for set in self.siblings().iter().filter(|set| reuses_name(set, self)) {
            records.retain(|record| record.name != set.config().name);
        }
        records.sort_by_key(|record| record.removed_ms);
        let names = records.into_iter().rev().map(|record| record.name);
        names
            .take(MAX_REGISTERED)
            .reduce(|all, name| format!("{all},{name}"))
    }

    /// The command that stores a record.
    ///
    /// # Errors
    /// The record names this set, or exceeds a bound.
    pub fn record_removal(&self, mut record: RemovedSet) -> Result<Command, Refusal> {
        let refused = |why: String| Refusal::new(Reason::InvalidParameter, why);
        names::check_text("name", &record.name, names::MAX_TEXT).map_err(refused)?;
        if record.name.is_empty() || record.name == self.config().name {
            return Err(refused("the record must name another set".to_owned()));
        }
        if record.removed_ms == 0 {
            record.removed_ms = self.now_ms();
        }
        // Texts and numbers can always be written.
        let value = serde_json::to_string(&record).unwrap_or_default();
        let is_new = self.removed_set(&record.name).is_none();
        if value.len() > MAX_RECORD_BYTES
            || is_new && self.state().kvs(NAMESPACE).len() >= MAX_RECORDS
        {
            return Err(refused(format!(
                "a set stores at most {MAX_RECORDS} records of removed sets, of {MAX_RECORD_BYTES} bytes each"
            )));
        }
        Ok(Command::PutKv {
            namespace: NAMESPACE.to_owned(),
            key: record.name,
            value,
        })
    }
}
