//! A replica's doubt that the set still has every committed entry. A leader with this doubt lets the queue offsets jump before
//! it serves (`replica/offset_jump.rs`).
//!
//! The doubt begins when a replica may have lost the end of its log, and with a new generation. It passes to a candidate with a
//! vote, and to a follower with the leader's requests, before they can replace its entries. So a replica that once stored a
//! committed entry has either that entry or the doubt, and every majority contains such a replica. The doubt ends when the
//! replica has committed the jump, or has caught up with a leader that has no doubt.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use raftmq_store::vfs::FileSystem;

/// The file in the store directory that keeps the doubt over restarts.
const FILE: &str = "jump-pending";

/// Whether a jump is pending at this replica.
pub struct PendingJump {
    fs: Arc<dyn FileSystem>,
    /// Locked while the file changes.
    dir: Mutex<PathBuf>,
    is_pending: AtomicBool,
}

/// Writes the file into a store directory, durably.
///
/// # Errors
/// I/O.
pub fn write(fs: &dyn FileSystem, dir: &Path) -> io::Result<()> {
    let text = b"committed entries may be lost: queue offsets jump if this replica is elected\n";
    fs.replace(&dir.join(FILE), text).or_else(|_| {
        // An empty file means the same, and fits on a full disk.
        fs.open(&dir.join(FILE), true)?;
        fs.sync_dir(dir)
    })
}

impl PendingJump {
    /// Reads the state of a store directory.
    pub fn open(fs: Arc<dyn FileSystem>, dir: PathBuf) -> Self {
        Self {
            is_pending: AtomicBool::new(fs.has_marker(&dir.join(FILE))),
            fs,
            dir: Mutex::new(dir),
        }
    }

    pub fn is_pending(&self) -> bool {
        self.is_pending.load(Ordering::Acquire)
    }

    /// Begins the doubt. It waits for the disk. A failed write must not stop the replica, so the doubt is then kept in memory only.
    pub fn raise(&self) {
        let dir = self.dir.lock();
        if !self.is_pending.swap(true, Ordering::AcqRel)
            && let Err(error) = write(self.fs.as_ref(), &dir)
        {
            tracing::warn!(%error, "the file {FILE} cannot be written: a restart would forget the pending jump of queue offsets");
        }
    }

    /// Ends the doubt. It waits for the disk.
    pub fn clear(&self) {
        let dir = self.dir.lock();
        let removed = self.fs.remove_file(&dir.join(FILE));
        if let Err(error) = removed.and_then(|()| self.fs.sync_dir(&dir))
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, "the file {FILE} cannot be deleted: queue offsets may jump once more after a restart");
        }
        self.is_pending.store(false, Ordering::Release);
    }
}
