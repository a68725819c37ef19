//! `sets.json` in `storePathRootDir`: the sets that a process holds. It starts all of them, also those that `brokerNames` does not name any more.
//!
//! The file is replaced as a whole. A process with one set whose settings have no `brokerNames` has no such file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use raftmq_broker_core::error::BrokerError;
use raftmq_store::StoreError;
use raftmq_store::vfs::{FileSystem, ReadOnlyFs, RealFs};
use serde::{Deserialize, Serialize};

const FILE: &str = "sets.json";
/// The folder of the sets whose files do not lie directly in `storePathRootDir`.
const FOLDER: &str = "sets";
/// Version of the file. A process refuses a newer one.
const VERSION: u32 = 1;

/// One set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldSet {
    pub name: String,
    /// Its place among the sets of the process. It decides its port, and which replica prefers to lead.
    pub number: usize,
    /// Port for clients at the last start.
    pub port: u16,
    /// Until its first start: the port that it had before `mqstore restore`, which did not know its number on this machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_port: Option<u16>,
    /// Its directory, below `storePathRootDir` unless it is absolute. Empty: `storePathRootDir` itself.
    pub dir: PathBuf,
    /// Settings that it got when it was added to the running process.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// It was taken out of the running process, and does not start again.
    #[serde(default, skip_serializing_if = "is_false")]
    pub removed: bool,
}

fn is_false(value: &bool) -> bool {
    !value
}

impl HeldSet {
    /// The directory for a set that is founded below `storePathRootDir`.
    pub fn new_dir(name: &str) -> PathBuf {
        Path::new(FOLDER).join(name)
    }
}

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldSets {
    version: u32,
    pub sets: Vec<HeldSet>,
}

impl HeldSets {
    pub fn new(sets: Vec<HeldSet>) -> Self {
        Self {
            version: VERSION,
            sets,
        }
    }

    /// The sets that a process with this `storePathRootDir` holds. None: there is no list.
    ///
    /// # Errors
    /// The file is damaged or newer; I/O.
    pub fn read(root: &Path) -> Result<Option<Self>, BrokerError> {
        let path = root.join(FILE);
        if let Ok(false) = ReadOnlyFs.try_exists(&path) {
            return Ok(None);
        }
        let unreadable = |reason: String| BrokerError::ConfigFile {
            path: path.clone(),
            reason,
        };
        let bytes = ReadOnlyFs.read(&path);
        let bytes = bytes.map_err(|e| unreadable(e.to_string()))?;
        let held: Self = serde_json::from_slice(&bytes).map_err(|e| {
            unreadable(format!(
                "{e}; without this file name all sets of the process in brokerNames, in their old order"
            ))
        })?;
        if held.version > VERSION {
            let newer = format!("{} has version {}", path.display(), held.version);
            return Err(BrokerError::Raft(StoreError::Newer(newer).into()));
        }
        Ok(Some(held))
    }

    /// Replaces the file, unless it is as it should be.
    ///
    /// # Errors
    /// I/O.
    pub fn write(&self, root: &Path) -> Result<(), BrokerError> {
        if Self::read(root)?.as_ref() == Some(self) {
            return Ok(());
        }
        let path = root.join(FILE);
        let failed = |source| BrokerError::Io {
            what: format!("write {}", path.display()),
            source,
        };
        let text = serde_json::to_vec_pretty(self).map_err(|e| failed(e.into()))?;
        RealFs.make_dir(root).map_err(failed)?;
        RealFs.replace(&path, &text).map_err(failed)
    }

    /// Adds a set whose files lie in a directory of its own. It gets this number, or the first free one.
    pub fn add(&mut self, name: &str, number: usize) -> &mut HeldSet {
        let taken = |number: &usize| self.sets.iter().any(|set| set.number == *number);
        let free = (0..=self.sets.len()).find(|number| !taken(number));
        let number = match taken(&number) {
            true => free.unwrap_or(number),
            false => number,
        };
        self.sets.push(HeldSet {
            name: name.to_owned(),
            number,
            dir: HeldSet::new_dir(name),
            ..HeldSet::default()
        });
        let last = self.sets.len() - 1;
        &mut self.sets[last]
    }

    /// Gives restored sets the numbers of their former ports. A set that has run here keeps its number.
    pub fn return_to_former_ports(&mut self, number_of: impl Fn(u16) -> Option<usize>) {
        for nth in 0..self.sets.len() {
            let Some(wanted) = self.sets[nth].former_port.take().and_then(&number_of) else {
                continue;
            };
            let guessed = self.sets[nth].number;
            match self.sets.iter_mut().find(|set| set.number == wanted) {
                Some(other) if other.port != 0 => continue,
                Some(other) => other.number = guessed,
                None => {}
            }
            self.sets[nth].number = wanted;
        }
    }

    pub fn find(&self, name: &str) -> Option<&HeldSet> {
        self.sets.iter().find(|set| set.name == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_as_it_was_written() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("store");
        assert_eq!(HeldSets::read(&root).unwrap(), None);
        let set = HeldSet {
            name: "broker-b".to_owned(),
            number: 1,
            port: 10921,
            dir: HeldSet::new_dir("broker-b"),
            ..HeldSet::default()
        };
        let held = HeldSets::new(vec![set]);
        held.write(&root).unwrap();
        assert_eq!(HeldSets::read(&root).unwrap(), Some(held));
    }

    #[test]
    fn a_damaged_or_newer_list_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let refused = |text: &str| {
            std::fs::write(dir.path().join(FILE), text).unwrap();
            HeldSets::read(dir.path()).unwrap_err().to_string()
        };
        assert!(refused("{").contains("name all sets of the process in brokerNames"));
        assert!(refused(r#"{"version":2,"sets":[]}"#).contains("has version 2"));
    }
}
