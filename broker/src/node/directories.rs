//! The directory of each set. A set whose files lie directly in `storePathRootDir` stays there. A new one gets `sets/NAME` below it.

use std::path::{Path, PathBuf};

use raftmq_broker_core::config::Config;
use raftmq_broker_core::error::BrokerError;
use raftmq_raft::rescue::{Identity, OwnMembership};
use raftmq_store::vfs::ReadOnlyFs;

/// Entries of a directory that are examined in a search for a set.
const MAX_EXAMINED: usize = 1_000;

/// The set to which a directory belongs. None: to none, or its identity cannot be read.
pub fn set_in(dir: &Path) -> Option<String> {
    let identity = Identity::read(&ReadOnlyFs, dir).ok().flatten()?;
    let removed = identity.membership.is_some_and(|m| m.removed);
    (!removed).then_some(identity.set)
}

/// The name with which the set in a directory was founded. None: the directory has not belonged to a set.
pub fn founded_name(dir: &Path) -> Option<String> {
    let identity = Identity::read(&ReadOnlyFs, dir).ok()??;
    identity.membership.and(Some(identity.set))
}

/// The replica's identity, as the directory of a set stores it. None: it belongs to no set yet, or its identity cannot be read.
pub fn membership(config: &Config) -> Option<OwnMembership> {
    let identity = Identity::read(&ReadOnlyFs, Path::new(&config.store_dir));
    identity.ok()??.membership
}

/// Refuses a root whose own set cannot be identified. That set would be left out, or created again below it.
///
/// # Errors
/// The identity exists and cannot be read.
pub(super) fn refuse_unreadable(root: &Path) -> Result<(), BrokerError> {
    let read = Identity::read(&ReadOnlyFs, root);
    read.map(drop).map_err(|error| BrokerError::ConfigFile {
        path: root.join("identity"),
        reason: error.to_string(),
    })
}

/// Refuses to found a set at `dir` whose files lie in another directory below `root`.
///
/// # Errors
/// The setting, with the path of those files.
pub fn refuse_second(root: &Path, dir: &Path, name: &str, group: &str) -> Result<(), BrokerError> {
    if Identity::exists(&ReadOnlyFs, dir) {
        return Ok(());
    }
    let has_set = |dir: &PathBuf| set_in(dir).as_deref() == Some(group);
    let mut all = [root.to_owned()]
        .into_iter()
        .chain(folders(root))
        .chain(folders(&root.join("sets")));
    let Some(there) = all.find(has_set) else {
        return Ok(());
    };
    // A set with a directory of its own has a setting of its own.
    let key = match root == dir {
        true => "storePathRootDir".to_owned(),
        false => format!("{name}.storePathRootDir"),
    };
    Err(BrokerError::BadSetting {
        key: "storePathRootDir".to_owned(),
        value: root.display().to_string(),
        expected: format!(
            "the directory of the set {name}, whose files are in {there}: a new replica would begin in {dir}. Move them there, or write \
             {key}={there}. If they are of no use any more, move them out of {root}",
            there = there.display(),
            dir = dir.display(),
            root = root.display()
        ),
    })
}

fn folders(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.take(MAX_EXAMINED).map(|entry| entry.path())
}
