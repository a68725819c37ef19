//! A file system on which a chosen write, fsync or allocation fails, or every operation of one kind on chosen files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::FaultOp;
use crate::vfs::{File, FileSystem, Space};

/// The operation that fails, counted from the moment when the fault is armed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// One write fails after `after` successful ones.
    Write {
        /// Writes that still succeed.
        after: u64,
    },
    /// One fsync fails after `after` successful ones.
    Sync {
        /// Fsyncs that still succeed.
        after: u64,
    },
    /// The next allocation fails.
    Allocate,
    /// Writes and fsyncs hang until [`FaultyFs::heal`].
    Hang,
}

/// The faults of [`FaultyFs::fail_on`].
#[derive(Default)]
struct PathFaults {
    rules: Vec<(FaultOp, String, io::ErrorKind)>,
    failures: u64,
}

impl PathFaults {
    fn check(&mut self, op: FaultOp, path: &Path) -> io::Result<()> {
        for (failing, part, kind) in &self.rules {
            if *failing == op && format!("{}$", path.display()).contains(part) {
                self.failures += 1;
                return Err(io::Error::new(*kind, "injected fault"));
            }
        }
        Ok(())
    }
}

/// Adds faults to a file system. [`FaultyFs::arm`] arms one; it occurs once.
pub struct FaultyFs {
    inner: Arc<dyn FileSystem>,
    by_path: Arc<Mutex<PathFaults>>,
    armed: Arc<Mutex<Option<Fault>>>,
}

impl FaultyFs {
    /// Begins without a fault.
    pub fn new(inner: Arc<dyn FileSystem>) -> Self {
        Self {
            inner,
            by_path: Arc::default(),
            armed: Arc::default(),
        }
    }

    /// Arms one fault.
    pub fn arm(&self, fault: Fault) {
        *self.armed.lock() = Some(fault);
    }

    /// Makes `op` fail on every path that contains `part`, until [`FaultyFs::heal`]. Unlike a counted fault, it does not
    /// depend on what other threads do. An open file keeps the path with which it was opened. In `part`, `$` stands for the
    /// end of the path.
    pub fn fail_on(&self, op: FaultOp, part: &str, kind: io::ErrorKind) {
        self.by_path.lock().rules.push((op, part.to_owned(), kind));
    }

    /// How many operations [`FaultyFs::fail_on`] has failed since the last [`FaultyFs::heal`].
    pub fn failures(&self) -> u64 {
        self.by_path.lock().failures
    }

    /// Ends all faults.
    pub fn heal(&self) {
        *self.by_path.lock() = PathFaults::default();
        *self.armed.lock() = None;
    }
}

struct FaultyFile {
    inner: Arc<dyn File>,
    path: PathBuf,
    by_path: Arc<Mutex<PathFaults>>,
    armed: Arc<Mutex<Option<Fault>>>,
}

#[derive(PartialEq)]
enum Op {
    Write,
    Sync,
    Allocate,
}

fn check(armed: &Mutex<Option<Fault>>, op: Op) -> io::Result<()> {
    while op != Op::Allocate && *armed.lock() == Some(Fault::Hang) {
        std::thread::sleep(Duration::from_millis(1));
    }
    let mut guard = armed.lock();
    let fires = match (guard.as_mut(), op) {
        (Some(Fault::Write { after }), Op::Write) | (Some(Fault::Sync { after }), Op::Sync) => {
            let now = *after == 0;
            *after = after.saturating_sub(1);
            now
        }
        (Some(Fault::Allocate), Op::Allocate) => true,
        _ => false,
    };
    if fires {
        *guard = None;
        return Err(io::Error::other("injected fault"));
    }
    Ok(())
}

impl FileSystem for FaultyFs {
    fn open(&self, path: &Path, create: bool) -> io::Result<Arc<dyn File>> {
        self.by_path.lock().check(FaultOp::Open, path)?;
        Ok(Arc::new(FaultyFile {
            inner: self.inner.open(path, create)?,
            path: path.to_owned(),
            by_path: self.by_path.clone(),
            armed: self.armed.clone(),
        }))
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.create_dir_all(dir)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.by_path.lock().check(FaultOp::Remove, path)?;
        self.inner.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.by_path.lock().check(FaultOp::Remove, path)?;
        self.inner.remove_dir_all(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.by_path.lock().check(FaultOp::Rename, to)?;
        self.inner.rename(from, to)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.by_path.lock().check(FaultOp::Sync, dir)?;
        self.inner.sync_dir(dir)
    }
    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.try_exists(path)
    }

    fn exists(&self, path: &Path) -> bool {
        self.inner.exists(path)
    }
    fn sync_all(&self, dir: &Path) -> io::Result<()> {
        check(&self.armed, Op::Sync)?;
        self.by_path.lock().check(FaultOp::Sync, dir)?;
        self.inner.sync_all(dir)
    }
    fn space(&self, dir: &Path) -> io::Result<Space> {
        self.inner.space(dir)
    }
}

impl File for FaultyFile {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.by_path.lock().check(FaultOp::Read, &self.path)?;
        self.inner.read_exact_at(buf, offset)
    }
    fn write_all_vectored_at(&self, bufs: &[Bytes], offset: u64) -> io::Result<()> {
        check(&self.armed, Op::Write)?;
        self.by_path.lock().check(FaultOp::Write, &self.path)?;
        self.inner.write_all_vectored_at(bufs, offset)
    }
    fn sync_data(&self) -> io::Result<()> {
        check(&self.armed, Op::Sync)?;
        self.by_path.lock().check(FaultOp::Sync, &self.path)?;
        self.inner.sync_data()
    }
    fn allocate(&self, len: u64) -> io::Result<()> {
        check(&self.armed, Op::Allocate)?;
        self.by_path.lock().check(FaultOp::Allocate, &self.path)?;
        self.inner.allocate(len)
    }
    fn zero_range(&self, offset: u64, len: u64) -> io::Result<()> {
        check(&self.armed, Op::Write)?;
        self.inner.zero_range(offset, len)
    }
    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        self.by_path.lock().check(FaultOp::Write, &self.path)?;
        self.inner.punch_hole(offset, len)
    }
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }
    fn map(&self, len: u64) -> io::Result<Bytes> {
        self.inner.map(len)
    }
    fn read_view(&self, offset: u64, len: usize) -> io::Result<Option<Bytes>> {
        self.by_path.lock().check(FaultOp::Read, &self.path)?;
        self.inner.read_view(offset, len)
    }
}
