//! The interface to the file system. The store accesses files only through [`FileSystem`] and [`File`], so tests can
//! replace them by disks that fail (`testing/`). [`RealFs`] is the real disk.

pub(crate) mod page_cache;
mod read_only;
mod real;
pub(crate) mod running_calls;

pub use read_only::ReadOnlyFs;
pub use real::RealFs;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use raftmq_remoting::logging::LogLimit;

use crate::error::StoreError;
use crate::io_error::{ErrorMeaning, meaning};

/// An open file. Each file has one descriptor for a long time, so that the fsync after a failed write reports the
/// error.
pub trait File: Send + Sync {
    /// Fills `buf` from `offset` on. A short file is an error.
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bufs`, one after the other, from `offset` on.
    fn write_all_vectored_at(&self, bufs: &[Bytes], offset: u64) -> io::Result<()>;
    /// `fdatasync`.
    fn sync_data(&self) -> io::Result<()>;
    /// A hint that a range will not change again, and may be written to the disk now.
    fn start_write_back(&self, _offset: u64, _len: u64) {}
    /// Reserves `len` bytes on the disk, so that a full disk is reported here and not by a later write.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Disk space that the file takes, bytes. Less than its length where [`File::allocate`] reserves nothing.
    fn taken(&self) -> io::Result<u64> {
        self.len()
    }
    /// Makes a range read as zeros and keeps it reserved. `Unsupported` when the file system has no fast way.
    fn zero_range(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Frees the disk space of a range, which then reads as zeros. `Unsupported` when the file system cannot do that.
    fn punch_hole(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Present length, bytes.
    fn len(&self) -> io::Result<u64>;
    /// Sets the length.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// A read-only view of the first `len` bytes.
    fn map(&self, len: u64) -> io::Result<Bytes>;
    /// A copy of a range, for file systems whose [`File::map`] does not show later writes. `None` from all others. A
    /// range beyond the end is an error.
    fn read_view(&self, _offset: u64, _len: usize) -> io::Result<Option<Bytes>> {
        Ok(None)
    }
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Disk space of a file system, bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Total space for an unprivileged process.
    pub total: u64,
    /// Free space.
    pub available: u64,
}

/// Directories and names.
pub trait FileSystem: Send + Sync {
    /// Opens a file for reading and writing. Creates it for `create`.
    fn open(&self, path: &Path, create: bool) -> io::Result<Arc<dyn File>>;
    /// File and directory names in `dir`, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Creates `dir` and its parents.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Deletes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Deletes a directory with its content.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Renames a file or directory. Does not sync the directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Makes created, renamed and deleted names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Whether the path exists. Also false after an I/O error.
    fn exists(&self, path: &Path) -> bool;
    /// As [`FileSystem::exists`], for a caller that must not take an I/O error for a missing file.
    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        Ok(self.exists(path))
    }
    /// Whether a marker file exists. An I/O error is logged and counts as yes, because a marker forbids something unsafe.
    fn has_marker(&self, path: &Path) -> bool {
        static LIMIT: LogLimit = LogLimit::new();
        self.try_exists(path).unwrap_or_else(|error| {
            if LIMIT.allow().is_some() {
                let path = path.display();
                tracing::warn!(%path, %error, "cannot check for a marker file, assuming that it exists");
            }
            true
        })
    }
    /// Makes everything on the file system that holds `dir` durable (`syncfs`).
    fn sync_all(&self, dir: &Path) -> io::Result<()>;
    /// Total and free space of the file system that holds `dir`.
    fn space(&self, dir: &Path) -> io::Result<Space>;
    /// The age of this process's oldest call that has not returned.
    fn longest_running_call(&self) -> Duration {
        Duration::ZERO
    }

    /// Creates `dir` and makes its name durable.
    fn make_dir(&self, dir: &Path) -> io::Result<()> {
        if self.exists(dir) {
            return Ok(());
        }
        self.create_dir_all(dir)?;
        match dir.parent() {
            Some(parent) => self.sync_dir(parent),
            None => Ok(()),
        }
    }

    /// Reads a small file whole.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, false)?;
        let len = file.len()?;
        if len > MAX_SMALL_FILE {
            return Err(io::Error::other(format!(
                "{} has {len} bytes, more than expected",
                path.display()
            )));
        }
        let mut buf = vec![0; len as usize];
        file.read_exact_at(&mut buf, 0)?;
        Ok(buf)
    }

    /// Replaces a small file: writes a temporary file, fsyncs it, renames it, and syncs the directory.
    fn replace(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let temp: PathBuf = path.with_extension("tmp");
        if self.exists(&temp) {
            self.remove_file(&temp)?;
        }
        let file = self.open(&temp, true)?;
        let written = file.write_all_vectored_at(&[Bytes::copy_from_slice(content)], 0);
        if let Err(error) = written.and_then(|()| file.sync_data()) {
            // On a full disk the unfinished file would waste space.
            let _ = self.remove_file(&temp);
            return Err(error);
        }
        self.rename(&temp, path)?;
        match path.parent() {
            Some(dir) => self.sync_dir(dir),
            None => Ok(()),
        }
    }
}

/// [`FileSystem::try_exists`], with the path in its error.
///
/// # Errors
/// I/O.
pub fn is_present(fs: &dyn FileSystem, path: &Path) -> Result<bool, StoreError> {
    fs.try_exists(path)
        .map_err(|e| StoreError::io(format!("look at {}", path.display()), e))
}

/// Reads a small file that a start can do without. A missing or damaged one is empty. A refusal, such as too many open files,
/// says nothing about the file and is an error.
pub(crate) fn read_or_empty(fs: &dyn FileSystem, path: &Path) -> Result<Vec<u8>, StoreError> {
    match fs.read(path) {
        Err(e) if meaning(&e) == ErrorMeaning::Refused => {
            Err(StoreError::io(format!("read {}", path.display()), e))
        }
        read => Ok(read.unwrap_or_default()),
    }
}

/// Replaces a small file. On a full disk it is overwritten in place. For files that are needed to free disk space, and
/// that may be torn without harm.
///
/// # Errors
/// As [`FileSystem::replace`]: on a full disk only if the file does not exist yet.
pub fn replace_or_write_over(fs: &dyn FileSystem, path: &Path, content: &[u8]) -> io::Result<()> {
    match fs.replace(path, content) {
        Err(error) if meaning(&error) == ErrorMeaning::NoSpace && fs.exists(path) => {
            let file = fs.open(path, false)?;
            file.write_all_vectored_at(&[Bytes::copy_from_slice(content)], 0)?;
            file.sync_data()
        }
        replaced => replaced,
    }
}

/// Largest file that [`FileSystem::read`] reads, bytes. Real ones are much smaller.
const MAX_SMALL_FILE: u64 = 64 * 1024 * 1024;
