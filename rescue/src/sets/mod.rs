//! The sets that a command works on: those in a store's directory or behind a peer port, and those that `--set` chooses.

mod peer_port;
pub mod root;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::bail;

use crate::secret::Secret;

/// The option `--set`.
#[derive(clap::Args)]
pub struct Choice {
    /// Selects only this set; may be repeated
    #[arg(long = "set", value_name = "NAME")]
    pub names: Vec<String>,
}

impl Choice {
    /// The chosen ones among the sets at `place`: all if none is named.
    pub fn among<'a, T>(
        &self,
        all: &'a [T],
        name: impl Fn(&T) -> &String,
        place: &Path,
    ) -> anyhow::Result<Vec<&'a T>> {
        let is_unknown = |wanted: &&String| !all.iter().any(|set| name(set) == *wanted);
        if let Some(unknown) = listed(self.names.iter().filter(is_unknown)) {
            let has = listed(all.iter().map(&name).filter(|name| !name.is_empty()));
            let has = has.as_deref().unwrap_or("none");
            bail!("{} has no set {unknown}: it has {has}", place.display());
        }
        let is_chosen = |set: &&T| self.names.is_empty() || self.names.contains(name(set));
        Ok(all.iter().filter(is_chosen).collect())
    }
}

/// Where a replica is.
pub enum Location {
    /// It is stopped.
    Directory(PathBuf),
    /// It runs, behind this `host:port`.
    PeerPort(String),
}

/// The replica of one set.
pub struct Set {
    /// `brokerName`. Empty: the directory does not tell.
    pub name: String,
    /// Its name among replicas: `raftGroup`, or else `brokerName`. `None`: not known.
    pub group: Option<String>,
    /// Its number among the sets of its process, which decides its port for clients.
    pub number: Option<usize>,
    pub location: Location,
}

impl Set {
    /// The directory of a stopped replica.
    pub fn directory(&self) -> anyhow::Result<&Path> {
        match &self.location {
            Location::Directory(dir) => Ok(dir),
            Location::PeerPort(addr) => bail!("{addr} is not a directory"),
        }
    }
}

/// The sets of one store or one process.
pub struct Sets {
    /// The directory or address, as the operator wrote it.
    place: PathBuf,
    /// At least one.
    pub held: Vec<Set>,
    /// The names of all sets that the cluster is known to have, the held ones among them.
    pub cluster: BTreeSet<String>,
    /// Name servers have just listed the cluster: a set that is not in `cluster` is gone.
    pub is_current: bool,
    /// Why the cluster may have more sets, for the operator.
    pub doubt: Option<String>,
}

impl Sets {
    /// The sets in a directory, or behind a peer port if `place` is `host:port`.
    pub fn find(place: &Path, secret: &Secret, choice: &Choice) -> anyhow::Result<Self> {
        match place.to_str() {
            Some(addr) if addr.contains(':') && !place.exists() => peer_port::sets(addr, secret),
            _ => Self::in_directory(place, choice),
        }
    }

    /// The sets in a `storePathRootDir`, or the one in a set's own directory.
    pub fn in_directory(dir: &Path, choice: &Choice) -> anyhow::Result<Self> {
        let mut held = root::sets(dir, &choice.names)?;
        let mut cluster = BTreeSet::new();
        if held.len() <= 1
            && held
                .iter()
                .all(|set| set.directory().is_ok_and(|own| own == dir))
        {
            // It may be the directory of one set in a store of several.
            let around = root::around(dir);
            cluster.extend(around.iter().map(|set| set.name.clone()));
            let mut own = held.pop().unwrap_or_else(|| root::set_in(dir));
            let is_own = |set: &Set| set.group.is_some() && set.group == own.group;
            if let Some(entry) = around.into_iter().find(is_own) {
                (own.name, own.number) = (entry.name, entry.number);
            }
            held.push(own);
        }
        cluster.extend(held.iter().map(|set| set.name.clone()));
        let doubt = "a stopped store does not know whether other machines hold further sets";
        Ok(Self {
            place: dir.to_owned(),
            doubt: (held.len() > 1).then(|| doubt.to_owned()),
            held,
            cluster,
            is_current: false,
        })
    }

    /// Whether there is more than one set here.
    pub fn are_several(&self) -> bool {
        self.held.len() > 1
    }

    /// The names of the sets here, as text.
    pub fn names(&self) -> String {
        listed(self.held.iter().map(|set| &set.name)).unwrap_or_default()
    }

    /// The sets of the cluster that are not here.
    pub fn elsewhere(&self) -> Vec<String> {
        let is_elsewhere = |name: &&String| !self.held.iter().any(|set| set.name == **name);
        self.cluster.iter().filter(is_elsewhere).cloned().collect()
    }

    /// The sets that the operator has chosen.
    pub fn chosen(&self, choice: &Choice) -> anyhow::Result<Vec<&Set>> {
        choice.among(&self.held, |set| &set.name, &self.place)
    }

    /// Does the work for each set, and returns the names of those for which it failed: one set's failure does not keep
    /// the others from being saved. The error of the only set of a store is returned as it is.
    pub fn for_each(
        &self,
        chosen: &[&Set],
        mut work: impl FnMut(&Set) -> anyhow::Result<()>,
    ) -> anyhow::Result<Vec<String>> {
        let mut failed = Vec::new();
        for set in chosen {
            let done = match &set.location {
                Location::Directory(dir) if self.are_several() && !dir.exists() => {
                    Err(anyhow::anyhow!(
                        "{} does not exist; if the set has a storePathRootDir of its own, give that directory",
                        dir.display()
                    ))
                }
                _ => work(set),
            };
            match done {
                Err(error) if self.are_several() => {
                    eprintln!("mqstore: {}: {error:#}", set.name);
                    failed.push(set.name.clone());
                }
                done => done?,
            }
        }
        Ok(failed)
    }
}

/// Fails with `what` and the names of the sets for which a command failed, if there are any.
pub fn all_done(failed: &[String], what: &str) -> anyhow::Result<bool> {
    match listed(failed) {
        Some(names) => bail!("{what}: {names}"),
        None => Ok(true),
    }
}

/// Names with commas between them. `None`: there are none.
pub fn listed<'a>(names: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// The names that `mqbroker --cluster` gives its sets, one for each machine.
pub fn default_names() -> impl Iterator<Item = String> {
    ('a'..='z').map(|letter| format!("broker-{letter}"))
}
