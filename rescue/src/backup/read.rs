//! Reads the copy of a set and verifies every checksum, for a restore and for a check.

use std::path::Path;

use anyhow::{Context, bail, ensure};
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::snapshots;
use raftmq_store::vfs::ReadOnlyFs;

use super::manifest::Manifest;
use super::snapshot_path;
use crate::log::{Found, LogFiles};
use crate::progress::Progress;

/// The manifest of a copy that can be restored, and its last entry.
pub fn restorable(backup: &Path) -> anyhow::Result<(Manifest, Mark)> {
    let manifest = Manifest::load(backup)?;
    let manifest = manifest.with_context(|| format!("{} is not a backup", backup.display()))?;
    let Some(last) = manifest.last else {
        bail!(
            "{} has no entry yet: its first run was interrupted",
            backup.display()
        );
    };
    Ok((manifest, last))
}

pub fn check_snapshot(dir: &Path, base: &Mark) -> anyhow::Result<()> {
    let path = snapshot_path(dir, base);
    ensure!(
        snapshots::check(&ReadOnlyFs, &path)?.mark == *base,
        "{} is not the snapshot that the backup names",
        path.display()
    );
    Ok(())
}

/// Passes the entries up to `last` to `visit`. `activity` labels the progress bar.
pub fn read_log(
    backup: &Path,
    manifest: &Manifest,
    last: Mark,
    activity: &'static str,
    mut visit: impl FnMut(&RawEntry) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let files = LogFiles::open(&backup.join("segments"), manifest.segment_size)?;
    let mut walk = files.walk(manifest.start(), manifest.base);
    let mut progress = Progress::new(activity, last.position - manifest.start());
    let mut reached = manifest.base.map(|base| (base.index, base.crc));
    while reached.is_none_or(|(index, _)| index < last.index) {
        let Some(Found::Entry(entry)) = walk.next()? else {
            let (at, path) = (walk.position(), files.path(walk.position()));
            bail!(
                "{} is damaged at position {at}: this backup cannot be restored",
                path.display()
            );
        };
        visit(&entry)?;
        reached = Some((entry.header.index, entry.header.crc));
        progress.add(entry.bytes.len() as u64);
    }
    ensure!(
        reached.map(|(_, crc)| crc) == Some(last.crc),
        "the backup in {} does not end with the entry that it names",
        backup.display()
    );
    Ok(())
}
