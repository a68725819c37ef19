//! Installing a snapshot that another replica has sent.

use std::path::Path;

use parking_lot::Mutex;

use crate::commitlog::CommitLog;
use crate::error::{Result, StoreError};
use crate::machine::Machine;
use crate::snapshots::Snapshots;

/// Replaces this replica's state by a received snapshot. Afterwards the caller purges the log up to it.
///
/// Order of effects: the file is accepted, the anchor allows the log to begin anew after it, the state is replaced. The
/// next start completes or discards an interrupted installation.
///
/// # Errors
/// [`StoreError::Corrupt`] for a damaged file; I/O.
pub fn install(
    machine: &Mutex<Machine>,
    log: &CommitLog,
    snapshots: &Snapshots,
    received: &Path,
) -> Result<()> {
    let _no_fetch = snapshots.lock_start();
    let snapshot = snapshots.adopt(received)?;
    log.save_anchor(snapshot.header.mark)?;
    let mut machine = machine.lock();
    machine.install(snapshots.read(&snapshot)?, snapshots.read(&snapshot)?)?;
    // New entries continue the queues from the snapshot's offsets.
    let applied = machine.applied().map(|a| a.index);
    log.rebuild_offsets(applied, machine.queue_offsets())?;
    snapshots.keep_only(snapshot.header.mark.position)
}

/// Completes an installation that was interrupted because the process was killed. Returns whether there was one.
pub(super) fn finish_install(
    log: &CommitLog,
    snapshots: &Snapshots,
    machine: &mut Machine,
) -> Result<bool> {
    let Some(anchor) = log.anchor()? else {
        return Ok(false);
    };
    let purged = log.bounds().0.map_or(0, |p| p.index);
    if purged >= anchor.index && log.bounds().0.is_some() {
        return Ok(false);
    }
    let Some(snapshot) = snapshots
        .newest_until(anchor.index)
        .filter(|s| s.header.mark == anchor)
    else {
        return Err(StoreError::corrupt(
            "snapshot",
            "the one that was being installed is missing: set this directory aside; a new replica has to take its place",
        ));
    };
    tracing::info!(
        index = anchor.index,
        "the interrupted installation of a snapshot is completed"
    );
    machine.install(snapshots.read(&snapshot)?, snapshots.read(&snapshot)?)?;
    log.restart_at(anchor)?;
    snapshots.keep_only(anchor.position)?;
    Ok(true)
}
