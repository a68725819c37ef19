//! Uploads spare starts, at which a restore can begin when an older object is damaged.
//!
//! A spare start is the snapshot at a boundary before which all messages are in `cold/`. Unlike a regular start it may lie behind
//! pending timers and half messages, which a restore then fetches from the older pieces. So it makes no object unnecessary, and
//! neither the upkeep nor the restore of an intact backup looks at it.

use super::local::View;
use super::names::Stored;
use super::session::{End, Session};
use super::start::open_start;
use super::{BackupError, Result};

/// Spare starts add at most one part in so many to the bytes of the backup.
const PART_OF_LOG: u64 = 8;

/// Returns the position before which all messages are in `cold/`. Call it before the [`View`] is taken, so that the commands
/// which say so lie within that view.
pub fn cold_end(session: &Session) -> u64 {
    let state = session.set.replica.state();
    // At the end of an import, timers become pending anywhere in the log.
    match state.is_importing() {
        true => 0,
        false => state.tiered_up_to(),
    }
}

/// Uploads a spare start if one is due. The backup has all entries of the view, and `newest` is the position of its last spare.
pub async fn upload(
    session: &Session,
    (view, cold_end): (&View, u64),
    end: &End,
    newest: &mut u64,
) -> Result<()> {
    let replica = &session.set.replica;
    let after = end.start.position().max(*newest);
    let fits = |position: &u64| {
        *position > after.max(view.log.positions.start)
            && *position <= cold_end
            && *position < end.position
            && position.is_multiple_of(view.log.segment_size)
    };
    let positions = replica.boundaries().into_iter().map(|one| one.position);
    let Some(position) = positions.filter(fits).max() else {
        return Ok(());
    };
    let snapshot = replica.snapshot_from(position).filter(|snapshot| {
        snapshot.header.mark.position == position
            && snapshot.len <= (position - after) / PART_OF_LOG
    });
    if snapshot.is_none() {
        return Ok(());
    }
    let behind = View {
        snapshot,
        is_complete: true,
        ..view.clone()
    };
    let uploaded = async {
        let (start, body) = open_start(session, &behind).await?;
        session.put(Stored::Spare(start), body).await
    };
    match uploaded.await {
        // The backup is whole without it, and the next boundary gives another one.
        Err(BackupError::Store(error)) => {
            tracing::warn!(%error, position, "a snapshot cannot be read, so the backup gets no spare start there");
        }
        uploaded => drop(uploaded?),
    }
    *newest = position;
    Ok(())
}
