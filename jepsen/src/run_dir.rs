//! Keeps a run from deleting a user's files, or those of a run that has not ended.

use std::fs::{self, File, TryLockError};
use std::io::Read;
use std::path::Path;

use raftmq_testbed::TestbedError;

const MAX_SEARCHED_BYTES: u64 = 16 << 20;

/// While it exists, no other run can use the directory.
pub(crate) struct RunDirLock(File);

impl RunDirLock {
    /// Creates the directory if it is missing.
    pub(crate) fn acquire(dir: &Path) -> Result<Self, TestbedError> {
        let opened = fs::create_dir_all(dir).and_then(|()| File::open(dir));
        let file = opened.map_err(TestbedError::io(dir))?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => Err(TestbedError::Failed(format!(
                "another run uses {}; choose another --dir",
                dir.display()
            ))),
            // Some network file systems cannot lock a directory.
            Ok(()) | Err(TryLockError::Error(_)) => Ok(Self(file)),
        }
    }
}

impl Drop for RunDirLock {
    fn drop(&mut self) {
        // A process that another thread is starting shares the file, so closing it is not enough.
        let _ = self.0.unlock();
    }
}

/// Whether the start of the file has this text. A user's file may have the name of a run's file.
pub(crate) fn file_has(path: &Path, text: &str) -> bool {
    let mut start = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_SEARCHED_BYTES).read_to_end(&mut start))
        .is_ok_and(|_| String::from_utf8_lossy(&start).contains(text))
}

/// Deletes what an earlier run left in `dir`, and refuses other files. The directory stays, because it may be locked.
pub(crate) fn clear(dir: &Path, is_earlier_run: bool) -> Result<(), TestbedError> {
    if !dir.exists() {
        return Ok(());
    }
    for entry in fs::read_dir(dir).map_err(TestbedError::io(dir))? {
        if !is_earlier_run {
            return Err(TestbedError::Failed(format!(
                "{} is not empty, and not from an earlier run; choose another --dir",
                dir.display()
            )));
        }
        let entry = entry.map_err(TestbedError::io(dir))?;
        let path = entry.path();
        let removed = match entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            true => fs::remove_dir_all(&path),
            false => fs::remove_file(&path),
        };
        removed.map_err(TestbedError::io(path))?;
    }
    Ok(())
}
