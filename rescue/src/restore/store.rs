//! Creates the store of one set from its copy, as a new set of one replica. Other replicas can join it.
//!
//! The new store has the topics, groups, offsets, timers, half messages and messages of the old set, but not its vote,
//! incarnation, members and cluster id. A broker refuses an unfinished directory, because it has a log and no vote.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use indicatif::HumanBytes;
use raftmq_raft::rescue::{self, Alone, Amend, JOIN_ONLY, start_amended_generation};
use raftmq_raft::{Member, RaftError, SETTINGS_NAMESPACE};
use raftmq_store::vfs::{FileSystem, ReadOnlyFs, RealFs};
use raftmq_store::{Command, DirectoryLock, StoreError};

use super::Args;
use super::bucket::BucketCopy;
use super::new_log::{NewLog, oldest_local};
use crate::alone::before;
use crate::backup::manifest::Manifest;
use crate::backup::read::{check_snapshot, read_log, restorable};
use crate::backup::snapshot_path;
use crate::progress::Progress;
use crate::tiered::{after_new_id, state_in, url_in};
use crate::writer::sync_dir;
use crate::{print, time};

/// This file exists while a restore is unfinished.
const UNFINISHED: &str = "restore-unfinished";
/// The run-time settings that name machines of the old cluster.
const OLD_ADDRESSES: [&str; 3] = ["externalAddress", "namesrvAddr", "raftWitness"];
/// A directory with nothing else counts as empty.
pub const NO_CONTENT: [&str; 3] = ["lock", "lost+found", JOIN_ONLY];

/// The name of the replica that was copied. The copy of a slave gets its master's: under its own, the slave could not join it.
fn default_name<'a>(copied: &'a str, old: &'a [Member]) -> &'a str {
    let is_slave = old
        .iter()
        .any(|member| member.slave && member.name == copied);
    let master = old.iter().find(|member| is_slave && !member.slave);
    master.map_or(copied, |master| &master.name)
}

/// The place of a set's backup.
pub enum Origin {
    /// A copy that `mqstore backup` has made.
    Directory(PathBuf),
    /// A continuous backup.
    Bucket(Box<BucketCopy>),
}

impl Origin {
    /// Describes the set. A damaged manifest gives `None`, and is reported by [`restore`].
    pub fn manifest(&self) -> Option<Manifest> {
        match self {
            Self::Directory(dir) => Manifest::load(dir).ok().flatten(),
            Self::Bucket(copy) => Some(copy.manifest()),
        }
    }
}

/// Fills a directory after [`begin`]. `name` is that of the replica; `None`: [`default_name`].
pub fn restore(
    origin: &Origin,
    dir: &Path,
    name: Option<&str>,
    args: &Args,
) -> anyhow::Result<Alone> {
    let (replace, reach) = (args.replace, &args.reach);
    let (manifest, mut copied) = match origin {
        Origin::Directory(backup) => (copy(backup, dir)?, None),
        Origin::Bucket(backup) => {
            let copied = backup.copy_to(dir)?;
            (copied.manifest.clone(), Some(copied))
        }
    };
    let last = manifest.last.unwrap_or_default();
    let name = |old: &[Member]| {
        let copied = match origin {
            Origin::Directory(_) => &manifest.replica,
            // Different replicas have uploaded the sets of a cluster, and one broker needs one name for all.
            Origin::Bucket(_) => old
                .iter()
                .map(|m| &m.name)
                .min()
                .unwrap_or(&manifest.replica),
        };
        name.unwrap_or(default_name(copied, old)).to_owned()
    };
    let total = last.position - manifest.start();
    let mut progress = Progress::new("building queues and indexes", total);
    let mut old_addresses = Vec::new();
    let amend: Amend<'_> = &mut |state, append| {
        let stored = |key: &'static str| Some((key, state.kv(SETTINGS_NAMESPACE, key)?));
        old_addresses = OLD_ADDRESSES.into_iter().filter_map(stored).collect();
        // A rehearsal would lead its clients to production, and use production's name servers and witness.
        for (key, _) in old_addresses.iter().filter(|_| !replace) {
            let delete = Command::DeleteKv {
                namespace: SETTINGS_NAMESPACE.to_owned(),
                key: (*key).to_owned(),
            };
            append(rescue::drafts(&[delete], state.set_version())?)?;
        }
        let amended = copied
            .as_mut()
            .map_or(Ok(()), |copied| copied.amend(state, append));
        amended.map_err(|error| RaftError::from(StoreError::Refused(format!("{error:#}"))))
    };
    let made = start_amended_generation(
        dir,
        manifest.segment_size,
        (&manifest.set, &name),
        (
            rescue::Origin::Restore {
                cluster_id: &manifest.cluster_id,
                replace,
            },
            amend,
        ),
        &mut |bytes| progress.add(bytes),
    )?;
    let name = name(&made.old_members);
    drop(progress);
    finish(dir)?;
    for (key, addr) in old_addresses {
        let (verb, advice) = match replace {
            true => (
                "keeps",
                "If that address is wrong for the new brokers, change it",
            ),
            false => ("no longer has", "If this is no rehearsal, set it again"),
        };
        eprintln!(
            "mqstore: {} {verb} the run-time setting {key}={addr}. {advice} with mqadmin updateBrokerConfig",
            manifest.set
        );
    }
    if !manifest.finished {
        eprintln!(
            "mqstore: the last run of this backup was interrupted: it may have reached further"
        );
    }
    print(&format!(
        "{} restored, up to entry {}, {}.\n{}{} is a new set {} of one replica, {name}, from term {} on: \
        start a broker on it.\n",
        HumanBytes(total),
        last.index,
        time::of_last_message(last.store_timestamp),
        before(made.voters),
        dir.display(),
        manifest.set,
        made.term,
    ))?;
    print(match replace {
        true => "Once it has registered, the name servers refuse the old set for good.\n",
        false => {
            "Without --replace, replicas of the old set serve again whenever this set is down.\n"
        }
    })?;
    match copied {
        None => {
            print(&after_new_id(dir, &manifest.cluster_id, &made.cluster_id))?;
            print(&expiry_note(dir, &manifest).unwrap_or_default())?;
        }
        Some(copied) => copied.print_result(dir)?,
    }
    let url = url_in(dir).filter(|_| matches!(origin, Origin::Directory(_)));
    let old_set = (&*manifest.set, &*manifest.cluster_id);
    print(&reach.after_restore(dir, old_set, last, &made.old_members, url.as_deref()))?;
    Ok(made)
}

/// The lines about the expiry of the restored messages. `None`: there are no messages, or the finished store cannot be read.
fn expiry_note(dir: &Path, manifest: &Manifest) -> Option<String> {
    let oldest = time::show(oldest_local(dir, manifest).ok().flatten()?);
    let state = state_in(dir).ok()?;
    let (key, delay) = match state.tiered_store_url() {
        Some(_) => (
            "tieredStoreFileReservedTime",
            "tieredStoreBackupReservedTime",
        ),
        None => ("fileReservedTime", "a day"),
    };
    let setting = match state.kv(SETTINGS_NAMESPACE, key) {
        Some(hours) => format!("the restored {key}={hours}, which overrides the settings file"),
        None => key.to_owned(),
    };
    Some(format!(
        "The oldest message in its log is from {oldest}. Unless a disk is low on space, nothing expires for {delay} after its \
         start. Then messages expire by {setting}. To keep them, raise that time while the set runs:\n  \
         mqadmin updateBrokerConfig -b {} -k {key} -v HOURS\n",
        manifest.set
    ))
}

/// Whether [`begin`] would refuse the directory for what is in it.
pub fn is_occupied(dir: &Path) -> bool {
    let names = RealFs.list(dir).unwrap_or_default();
    let is_content = |name: &String| !NO_CONTENT.contains(&name.as_str());
    names.iter().any(is_content) && !is_unfinished(dir)
}

/// A run that is killed after its last entry leaves the file in a store on which a broker starts. That store may have
/// the only copy of new messages, so an unreadable vote counts as an election.
fn is_unfinished(dir: &Path) -> bool {
    dir.join(UNFINISHED).exists() && !rescue::has_had_election(&ReadOnlyFs, dir).unwrap_or(true)
}

/// The store is complete.
pub fn finish(dir: &Path) -> anyhow::Result<()> {
    std::fs::remove_file(dir.join(UNFINISHED))?;
    sync_dir(dir)
}

/// Prepares the directory of a new store. Deletes an unfinished one, and refuses any other content.
pub fn begin(dir: &Path) -> anyhow::Result<DirectoryLock> {
    let made = || format!("make {}", dir.display());
    std::fs::create_dir_all(dir).with_context(made)?;
    let names = RealFs.list(dir).with_context(made)?;
    let names: Vec<&String> = names
        .iter()
        .filter(|name| !NO_CONTENT.contains(&name.as_str()))
        .collect();
    if is_unfinished(dir) {
        // Another process may still be working on it.
        let lock = File::create(dir.join("lock")).with_context(made)?;
        if lock.try_lock().is_err() {
            bail!("{} is in use by another process", dir.display());
        }
        eprintln!(
            "mqstore: an earlier run into {} was interrupted: starting over",
            dir.display()
        );
        for name in &names {
            let path = dir.join(name);
            let removed = match path.is_dir() {
                true => std::fs::remove_dir_all(&path),
                false => std::fs::remove_file(&path),
            };
            removed.with_context(|| format!("delete {}", path.display()))?;
        }
    } else if let Some(name) = names.first() {
        bail!(
            "{} is not empty (found {name}): nothing was changed; choose an empty directory",
            dir.display()
        );
    }
    let lock = DirectoryLock::take(dir)?;
    File::create(dir.join(UNFINISHED)).with_context(made)?;
    for part in ["commitlog/segments", "snapshots"] {
        std::fs::create_dir_all(dir.join(part)).with_context(made)?;
    }
    sync_dir(dir)?;
    Ok(lock)
}

/// Copies log and snapshot from a directory, and verifies every checksum.
fn copy(backup: &Path, dir: &Path) -> anyhow::Result<Manifest> {
    let (manifest, last) = restorable(backup)?;
    let size = manifest.segment_size;
    if let Some(base) = &manifest.base {
        let (from, to) = (snapshot_path(backup, base), snapshot_path(dir, base));
        std::fs::copy(&from, &to).with_context(|| format!("copy {}", from.display()))?;
        check_snapshot(dir, base).with_context(|| format!("copy {}", from.display()))?;
    }
    let mut log = NewLog::begin(dir, size, manifest.base)?;
    read_log(backup, &manifest, last, "copying", |entry| log.push(entry))?;
    log.finish(last)?;
    Ok(manifest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_of_a_slave_is_named_after_its_master() {
        let members = [("n0", false), ("slave1", true), ("n2", false)];
        let members = members.map(|(name, slave)| Member {
            name: name.to_owned(),
            slave,
            ..Member::default()
        });
        let names = ["slave1", "n2", "gone"].map(|copied| default_name(copied, &members));
        assert_eq!(names, ["n0", "n2", "gone"]);
    }
}
