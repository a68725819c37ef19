//! The snapshot with which a backup begins.

use raftmq_store::{StoreError, snapshots};

use super::local::{self, READ_BYTES, View};
use super::names::{Key, Link, Start};
use super::session::{Body, Session};
use super::{BackupError, Result, blocking};

/// Verifies and opens the snapshot at which the local log begins.
pub async fn open_start(session: &Session, view: &View) -> Result<(Start, Body)> {
    let lost = || BackupError::Other("this replica has no snapshot left".to_owned());
    let snapshot = view.snapshot.clone().ok_or_else(lost)?;
    let (replica, len) = (session.set.replica.clone(), snapshot.len);
    let fs = session.set.environment.storage.fs.clone();
    let unreadable = |error| BackupError::from(StoreError::io("read a snapshot", error));
    let (file, next) = blocking(move || {
        // The open file stays readable if the next trim deletes it.
        let file = fs.open(&snapshot.path, false).map_err(unreadable)?;
        let mark = snapshots::check(fs.as_ref(), &snapshot.path)?.mark;
        Ok((file, local::header(&replica, mark.index + 1)?))
    })
    .await?;
    let start = Start {
        key: Some(Key {
            position: next.position,
            ..Key::default()
        }),
        at: Link::before(&next),
        valid_from: view.log.indexes.end,
        time_ms: view.now_ms,
        is_complete: view.is_complete,
    };
    let mut at = 0;
    let next_part = move || {
        let mut part = vec![0; (len - at).min(READ_BYTES as u64) as usize];
        file.read_exact_at(&mut part, at).map_err(unreadable)?;
        at += part.len() as u64;
        Ok(part.into())
    };
    Ok((start, Box::new(next_part)))
}
