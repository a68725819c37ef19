//! The ancestors of a set. Each recovery by an operator starts a new generation, with a new cluster id, and records in the log
//! where the generations before it ended.

use std::path::Path;

use raftmq_store::vfs::FileSystem;
use raftmq_store::{AppliedState, Command, StoreError};
use serde::{Deserialize, Serialize};

const NAMESPACE: &str = "generation";
const ANCESTORS: &str = "ancestors";
/// The newest ancestors that a set remembers.
pub const MAX_ANCESTORS: usize = 16;
/// This file has the parent of a generation from before the directory gets its new id until the log has the record.
const PARENT: &str = "parent-generation";

/// Why a directory becomes a set with a new id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin<'a> {
    /// A member goes on without the others, and replaces its old set.
    Recovery,
    /// A backup of the set `cluster_id` was restored. With `replace` the operator has said that the old set must not serve again.
    Restore { cluster_id: &'a str, replace: bool },
    /// The directory has the messages of a stopped RocketMQ broker. Nothing is lost, so the offsets stay.
    Import,
}

/// An earlier generation of a set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Ancestor {
    pub cluster_id: String,
    /// The last entry that its successor has taken over.
    pub last_index: u64,
    /// The term of that entry.
    pub last_term: u64,
    /// The log position behind that entry.
    pub end_position: u64,
    /// The number of its voters and learners.
    pub members: usize,
    /// The operator has replaced it. Otherwise its successor may be a rehearsal, and it may still serve.
    pub replaced: bool,
}

/// The ancestors of a set, its parent first. Generations that an older program has started are not recorded.
pub fn ancestors(state: &AppliedState) -> Vec<Ancestor> {
    let stored = state.kv(NAMESPACE, ANCESTORS);
    let parsed = stored.and_then(|text| serde_json::from_str(&text).ok());
    parsed.unwrap_or_default()
}

/// The ancestors that must never serve again. The parent of a rehearsal ends the list, because it may be in production.
pub fn replaced_ancestors(state: &AppliedState) -> Vec<Ancestor> {
    let all = ancestors(state).into_iter();
    all.take_while(|ancestor| ancestor.replaced).collect()
}

/// Returns the command that records `parent`. After an interrupted attempt the directory has an id that has never served, so
/// the parent of that attempt is recorded instead.
///
/// # Errors
/// I/O.
pub(super) fn begin(
    fs: &dyn FileSystem,
    dir: &Path,
    state: &AppliedState,
    parent: Ancestor,
) -> Result<Command, StoreError> {
    let (path, mut all) = (dir.join(PARENT), ancestors(state));
    let earlier = fs.read(&path).ok();
    let earlier = earlier.and_then(|json| serde_json::from_slice::<Ancestor>(&json).ok());
    let parent = earlier.filter(|one| !all.contains(one)).unwrap_or(parent);
    let unwritable = |e: serde_json::Error| StoreError::Metadata(e.to_string());
    let written = fs.replace(&path, &serde_json::to_vec(&parent).map_err(unwritable)?);
    written.map_err(|e| StoreError::io(format!("write {}", path.display()), e))?;
    all.insert(0, parent);
    all.truncate(MAX_ANCESTORS);
    Ok(Command::PutKv {
        namespace: NAMESPACE.to_owned(),
        key: ANCESTORS.to_owned(),
        value: serde_json::to_string(&all).map_err(unwritable)?,
    })
}

/// Removes the files that describe the old generation, once the log has the new one.
///
/// # Errors
/// I/O.
pub(super) fn finish(fs: &dyn FileSystem, dir: &Path) -> Result<(), StoreError> {
    // Missing entries are lost now: no other replica can have more.
    for name in ["quarantine", REPLACED, PROMOTED, PARENT] {
        let path = dir.join(name);
        if fs.exists(&path) {
            let removed = fs.remove_file(&path);
            removed.map_err(|e| StoreError::io(format!("remove {}", path.display()), e))?;
        }
    }
    let synced = fs.sync_dir(dir);
    synced.map_err(|e| StoreError::io(format!("sync {}", dir.display()), e))
}

/// The next start of a directory with this file starts a new generation.
pub const PROMOTED: &str = "promoted";
/// The master with this file has found a successor, and does not start.
pub const REPLACED: &str = "replaced";

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raftmq_store::kv::MemoryKv;
    use raftmq_store::vfs::RealFs;

    use super::*;

    #[test]
    fn a_repeated_recovery_records_the_id_that_has_served() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = AppliedState::load(Arc::new(MemoryKv::default())).expect("an empty store");
        let attempt = |id: &str| {
            let parent = Ancestor {
                cluster_id: id.to_owned(),
                ..Ancestor::default()
            };
            begin(&RealFs, dir.path(), &state, parent).expect("written")
        };
        let first = attempt("served");
        assert_eq!(attempt("of the first attempt"), first);
        finish(&RealFs, dir.path()).expect("removed");
        assert_ne!(attempt("of the first attempt"), first);
    }
}
