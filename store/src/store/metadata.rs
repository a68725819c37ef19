//! Opening the metadata store, and restoring it from a snapshot when it does not fit the log.

use std::path::Path;
use std::sync::Arc;

use super::{Env, Stop};
use crate::commitlog::CommitLog;
use crate::error::{Result, StoreError};
use crate::kv::{self, Family, Kv, WaitingKv};
use crate::machine::{Applied, Machine};
use crate::snapshots::Snapshots;
use crate::state::AppliedState;

/// Opens the metadata store and loads its content. Renames a damaged one: its content comes from a snapshot and the
/// log. Other errors, like a full disk or too many open files, do not count as damage.
pub(super) fn open_metadata(
    env: &Env,
    dir: &Path,
    stop: Stop,
) -> Result<(Arc<dyn Kv>, Arc<AppliedState>)> {
    let error = match load_metadata(env, dir, stop) {
        Err(StoreError::MetadataDamaged(why)) => why,
        loaded => return loaded,
    };
    // Keeps one damaged store, or more when the disk does not delete them.
    let aside = (0..)
        .map(|n| dir.with_extension(format!("damaged-{n}")))
        .find(|path| !env.fs.exists(path) || env.fs.remove_dir_all(path).is_ok())
        .unwrap_or_else(|| dir.with_extension("damaged"));
    tracing::error!(%error, aside = %aside.display(), "the metadata store is damaged: it is set aside and rebuilt");
    if env.fs.exists(dir) {
        env.fs
            .rename(dir, &aside)
            .map_err(|e| StoreError::io("set the metadata store aside", e))?;
    }
    load_metadata(env, dir, stop)
}

fn load_metadata(env: &Env, dir: &Path, stop: Stop) -> Result<(Arc<dyn Kv>, Arc<AppliedState>)> {
    let kv: Arc<dyn Kv> = Arc::new(WaitingKv::new((env.open_kv)(dir)?));
    // Finds damage that opening does not detect. After a crash, which damage may have caused, it reads everything.
    // Loading the state reads all rows of the other families.
    for family in [Family::Meta, Family::Transactions] {
        match stop {
            Stop::Clean => kv.scan(family, &[], 1).map(|_| ())?,
            Stop::Killed | Stop::PowerLoss => {
                kv::for_each(kv.as_ref(), family, |_, _| Ok(()))?;
            }
        }
    }
    let state = Arc::new(AppliedState::load(kv.clone())?);
    Ok((kv, state))
}

/// Whether the metadata contains an entry that is not in the log.
pub(super) fn is_ahead(log: &CommitLog, machine: &Machine) -> Result<bool> {
    let last = log.bounds().1.map(|l| l.index);
    match machine.applied() {
        Some(applied) => Ok(last.is_none_or(|last| applied.index > last) || !is_in(log, &applied)?),
        None => Ok(false),
    }
}

/// Restores a snapshot when the metadata is missing, or does not fit the log.
pub(super) fn restore_state(
    log: &CommitLog,
    snapshots: &Snapshots,
    kv: &dyn Kv,
    machine: &mut Machine,
    ahead: bool,
    dir: &Path,
) -> Result<()> {
    let (purged, last) = log.bounds();
    let last_index = last.map(|l| l.index);
    if let Some(last) = last_index {
        snapshots.remove_beyond(last)?;
    }
    // The log may have lost just the first entry of a segment. Smaller entries then go to the segment before, and a trim
    // to the snapshot between the two would delete them. The snapshot that a purged log begins with has to stay.
    let base = purged.and_then(|purged| snapshots.oldest_from(purged.index));
    snapshots.remove_after(log.end().max(base.map_or(0, |s| s.header.mark.position)))?;
    let missing = match machine.applied() {
        None => purged.is_some() || !is_empty(kv)?,
        // A power cut lost applied entries, and the log that had them is purged.
        Some(applied) => purged.is_some_and(|p| applied.index < p.index),
    };
    if !ahead && !missing {
        return Ok(());
    }
    let from = last_index.map_or(Ok(None), |last| snapshots.newest_sound(last))?;
    tracing::warn!(
        applied = machine.applied().map(|a| a.index),
        log_ends = last_index,
        back_to = from.as_ref().map(|s| s.header.mark.index),
        "the metadata does not fit the log: it is restored and brought up to date from the log"
    );
    match from {
        Some(snapshot) if purged.is_none_or(|p| p.index <= snapshot.header.mark.index) => {
            machine.restore(snapshots.read(&snapshot)?)
        }
        _ if purged.is_none() => machine.wipe(),
        _ => Err(StoreError::corrupt(
            dir.display().to_string(),
            "the metadata cannot be restored: no snapshot is left, and the log no longer begins at its first entry; set this directory aside; a new replica has to take its place",
        )),
    }
}

/// Whether the log has exactly the entry that was applied last. After a power cut the log may end with an old entry at
/// that index: it had been truncated, and the new one was never fsynced.
fn is_in(log: &CommitLog, applied: &Applied) -> Result<bool> {
    if log.bounds().0.is_some_and(|p| applied.index <= p.index) || applied.crc == 0 {
        return Ok(true);
    }
    let entries = match log.read_entries(applied.index, applied.index + 1, 1) {
        // A damaged entry will be repaired.
        Err(StoreError::Corrupt { .. }) => return Ok(true),
        entries => entries?,
    };
    let found = entries.first().map(|e| (e.header.term, e.header.crc));
    Ok(found == Some((applied.term, applied.crc)))
}

fn is_empty(kv: &dyn Kv) -> Result<bool> {
    for family in Family::ALL {
        if !kv.scan(family, &[], 1)?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}
