//! The sets in a `storePathRootDir`. One may lie directly in it, the others lie in `sets/NAME`. The broker lists them in
//! `sets.json` (`broker/src/node/held.rs`), and starts all that are listed.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use raftmq_raft::rescue::Identity;
use raftmq_store::vfs::{FileSystem, ReadOnlyFs, RealFs};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Location, Set};

/// The list of the sets.
pub const LIST: &str = "sets.json";
/// The folder with a directory for each set, in a store and in a backup.
pub const FOLDER: &str = "sets";
/// The newest version of the list that this program knows.
const VERSION: u32 = 1;

/// The content of [`LIST`]. Fields that only the broker uses are written back as they were.
#[derive(Serialize, Deserialize)]
pub struct SetList {
    version: u32,
    sets: Vec<Entry>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    name: String,
    number: usize,
    /// Below the root, unless it is absolute. Empty: the root itself.
    dir: PathBuf,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    removed: bool,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl SetList {
    /// The list in a root; an empty one if it has none.
    pub fn read(root: &Path) -> anyhow::Result<Self> {
        let path = root.join(LIST);
        if let Ok(false) = ReadOnlyFs.try_exists(&path) {
            return Ok(Self {
                version: VERSION,
                sets: Vec::new(),
                other: Map::new(),
            });
        }
        let bytes = ReadOnlyFs.read(&path);
        let bytes = bytes.with_context(|| format!("read {}", path.display()))?;
        let list: Self = serde_json::from_slice(&bytes).with_context(|| {
            format!(
                "{} is damaged; without this file the sets are found by their directories",
                path.display()
            )
        })?;
        if list.version > VERSION {
            let (path, version) = (path.display(), list.version);
            bail!("{path} has version {version}: a newer mqstore is needed");
        }
        Ok(list)
    }

    /// Lists a set in `sets/NAME`. One that is listed already keeps its number and settings. A new one gets `number`,
    /// or the first free one.
    pub fn add(&mut self, name: &str, group: Option<&str>, number: Option<usize>) {
        let dir = Path::new(FOLDER).join(name);
        self.sets.retain(|set| set.name != name || !set.removed);
        if let Some(known) = self.sets.iter_mut().find(|set| set.name == name) {
            known.dir = dir;
            return;
        }
        let is_free = |number: &usize| self.sets.iter().all(|set| set.number != *number);
        let mut numbers = number.into_iter().chain(0..=self.sets.len());
        let number = numbers.find(is_free).unwrap_or_default();
        // The broker notes the port at its start.
        let mut other = Map::from_iter([("port".to_owned(), json!(0))]);
        if let Some(group) = group.filter(|group| *group != name) {
            other.insert("settings".to_owned(), json!({"raftGroup": group}));
        }
        self.sets.push(Entry {
            name: name.to_owned(),
            number,
            dir,
            removed: false,
            other,
        });
    }

    /// Notes the port for clients that a set had on this machine, unless a broker has given it one. The broker derives the set's
    /// number from it.
    pub fn note_former_port(&mut self, name: &str, port: u16) {
        let is_it = |set: &&mut Entry| set.name == name && set.other.get("port") == Some(&json!(0));
        if let Some(set) = self.sets.iter_mut().find(is_it) {
            set.other.insert("former_port".to_owned(), json!(port));
        }
    }

    /// Replaces the file, durably.
    pub fn write(&self, root: &Path) -> anyhow::Result<()> {
        let path = root.join(LIST);
        let written = RealFs.replace(&path, &serde_json::to_vec_pretty(self)?);
        written.with_context(|| format!("write {}", path.display()))
    }
}

/// `sets/NAME` below a store or a backup. The name may come from the network.
pub fn directory_for(root: &Path, name: &str) -> anyhow::Result<PathBuf> {
    if Path::new(name).file_name().is_none_or(|file| file != name) {
        bail!("the name of the set {name:?} cannot be the name of a directory");
    }
    Ok(root.join(FOLDER).join(name))
}

/// The set whose files lie directly in a directory.
pub fn set_in(dir: &Path) -> Set {
    let identity = Identity::read(&ReadOnlyFs, dir).ok().flatten();
    let group = identity.map(|identity| identity.set);
    Set {
        name: group.clone().unwrap_or_default(),
        group,
        number: None,
        location: Location::Directory(dir.to_owned()),
    }
}

/// The sets in a root: the listed ones, and those that were put there by hand. One that was taken out of the process
/// counts only if it is `named`.
pub fn sets(root: &Path, named: &[String]) -> anyhow::Result<Vec<Set>> {
    let list = SetList::read(root)?;
    let dir_of = |entry: &Entry| match entry.dir.as_os_str().is_empty() {
        true => root.to_owned(),
        false => root.join(&entry.dir),
    };
    let entries = list.sets.iter();
    let entries = entries.filter(|entry| !entry.removed || named.contains(&entry.name));
    let as_set = |entry: &Entry| Set {
        name: entry.name.clone(),
        number: Some(entry.number),
        ..set_in(&dir_of(entry))
    };
    let mut sets: Vec<Set> = entries.map(as_set).collect();

    let folder = root.join(FOLDER);
    let names = ReadOnlyFs.list(&folder).unwrap_or_default();
    let below = names.iter().filter_map(|name| {
        // A copy that was set aside under another name is no set of the process.
        Some(set_in(&folder.join(name))).filter(|set| set.name == *name)
    });
    let direct = root.join("commitlog").exists().then(|| set_in(root));
    let is_listed = |set: &Set| {
        let is_there = |entry: &Entry| set.directory().is_ok_and(|dir| dir == dir_of(entry));
        let mut entries = list.sets.iter();
        entries.any(|entry| entry.name == set.name || is_there(entry))
    };
    sets.extend(direct.into_iter().chain(below).filter(|s| !is_listed(s)));
    Ok(sets)
}

/// The sets of the root in whose folder `sets` this directory lies. Empty: it lies in none.
pub fn around(dir: &Path) -> Vec<Set> {
    let dir = std::path::absolute(dir).unwrap_or_default();
    let folder = dir.parent().filter(|folder| folder.ends_with(FOLDER));
    let root = folder.and_then(Path::parent);
    let root = root.filter(|root| root.join(LIST).exists());
    root.and_then(|root| sets(root, &[]).ok())
        .unwrap_or_default()
}
