//! How the last process ended: the file `abort`, and the file `doubt`, which stays until the consequences are settled.

use std::path::{Path, PathBuf};

use super::{Env, Store};
use crate::commitlog::{FlushPolicy, LogOptions};
use crate::error::{Result, StoreError};
use crate::vfs::{FileSystem, is_present, read_or_empty, replace_or_write_over};

/// How the last process with this directory ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// It stopped in order, and everything is on disk.
    Clean,
    /// It died. The page cache survived.
    Killed,
    /// The machine lost power. Writes without an fsync may be lost.
    PowerLoss,
}

pub(super) fn abort_path(dir: &Path) -> PathBuf {
    dir.join("abort")
}

/// Reads from `abort` how the last process ended and which flush mode it had. Marks the directory as used in this boot.
pub(super) fn mark_running(
    fs: &dyn FileSystem,
    dir: &Path,
    options: &LogOptions,
) -> Result<(Stop, FlushPolicy)> {
    let path = abort_path(dir);
    if is_present(fs, &path)? {
        let noted = read_or_empty(fs, &path)?;
        let noted = String::from_utf8_lossy(&noted);
        let (boot, mode) = noted.trim_end().split_once('\n').unwrap_or((&noted, ""));
        // Older versions did not write this line. The present mode counts for them.
        let ran_with = match mode.trim() {
            "flushDiskType=ASYNC_FLUSH" => FlushPolicy::Async,
            "flushDiskType=SYNC_FLUSH" => FlushPolicy::Sync,
            _ => options.flush,
        };
        // A power cut counts until its consequences are settled, also after interrupted starts.
        let stop = match boot.trim() == options.boot.trim() {
            true => Stop::Killed,
            false => Stop::PowerLoss,
        };
        return Ok((stop, ran_with));
    }
    write_abort(fs, dir, options)?;
    Ok((Stop::Clean, options.flush))
}

pub(super) fn write_abort(fs: &dyn FileSystem, dir: &Path, options: &LogOptions) -> Result<()> {
    note(fs, dir, &options.boot, options.flush)
}

fn note(fs: &dyn FileSystem, dir: &Path, boot: &str, flush: FlushPolicy) -> Result<()> {
    let path = abort_path(dir);
    let mode = match flush {
        FlushPolicy::Sync => "SYNC_FLUSH",
        FlushPolicy::Async => "ASYNC_FLUSH",
    };
    let noted = format!("{}\nflushDiskType={mode}\n", boot.trim());
    replace_or_write_over(fs, &path, noted.as_bytes())
        .map_err(|e| StoreError::io(format!("write {}", path.display()), e))
}

impl Store {
    /// Changes the flush policy while the store runs, and waits for the disk. The file `abort` says `SYNC_FLUSH` only while
    /// every answered append is durable. Call it after [`Store::settle`], because it replaces the evidence of the last stop.
    ///
    /// # Errors
    /// I/O. The call may be repeated.
    pub fn set_flush(&self, env: &Env, dir: &Path, boot: &str, flush: FlushPolicy) -> Result<()> {
        let _one_at_a_time = self.log.progress().policy_change.lock();
        if self.log.is_closed() {
            return Ok(());
        }
        match flush {
            FlushPolicy::Sync => {
                self.log.set_flush_policy(flush)?;
                note(env.fs.as_ref(), dir, boot, flush)
            }
            FlushPolicy::Async => {
                note(env.fs.as_ref(), dir, boot, flush)?;
                self.log.set_flush_policy(flush)
            }
        }
    }
}

pub(super) fn doubt_path(dir: &Path) -> PathBuf {
    dir.join("doubt")
}
