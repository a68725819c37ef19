//! The real disk.

use std::fs;
use std::io::{self, IoSlice};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftmq_remoting::open_files::with_room;

use super::running_calls::{self, RunningCall};
use super::{File, FileSystem, Space, page_cache};
use crate::mapped;

/// Buffers for one `pwritev`; the kernel's limit is 1 024.
const MAX_IOVECS: usize = 512;

/// The operating system's file system.
#[derive(Debug, Default, Clone, Copy)]
pub struct RealFs;

struct RealFile {
    file: fs::File,
}

impl FileSystem for RealFs {
    fn open(&self, path: &Path, create: bool) -> io::Result<Arc<dyn File>> {
        if page_cache::is_required() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let _call = RunningCall::begin();
        let mut options = fs::OpenOptions::new();
        options
            .read(true)
            .write(true)
            .create(create)
            .truncate(false);
        let file = with_room(|| options.open(path))?;
        Ok(Arc::new(RealFile { file }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let _call = RunningCall::begin();
        let mut names = Vec::new();
        for entry in with_room(|| fs::read_dir(dir))? {
            if let Some(name) = entry?.file_name().to_str() {
                names.push(name.to_owned());
            }
        }
        names.sort();
        Ok(names)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let _call = RunningCall::begin();
        fs::create_dir_all(dir)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let _call = RunningCall::begin_bulk();
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        let _call = RunningCall::begin_bulk();
        with_room(|| fs::remove_dir_all(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let _call = RunningCall::begin();
        fs::rename(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let _call = RunningCall::begin();
        with_room(|| fs::File::open(dir))?.sync_all()
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        let _call = RunningCall::begin();
        match path.try_exists() {
            Err(e) if e.kind() == io::ErrorKind::NotADirectory => Ok(false),
            found => found,
        }
    }

    fn exists(&self, path: &Path) -> bool {
        let _call = RunningCall::begin();
        path.exists()
    }

    fn sync_all(&self, dir: &Path) -> io::Result<()> {
        let _call = RunningCall::begin_bulk();
        Ok(rustix::fs::syncfs(&with_room(|| fs::File::open(dir))?)?)
    }

    fn longest_running_call(&self) -> Duration {
        running_calls::longest()
    }

    fn space(&self, dir: &Path) -> io::Result<Space> {
        let _call = RunningCall::begin();
        let stat = rustix::fs::statvfs(dir)?;
        // Blocks that are reserved for root count as used, as in `df`.
        let used = stat.f_blocks.saturating_sub(stat.f_bfree);
        Ok(Space {
            total: (used + stat.f_bavail) * stat.f_frsize,
            available: stat.f_bavail * stat.f_frsize,
        })
    }
}

impl File for RealFile {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        if page_cache::is_required() {
            return page_cache::read_exact_at(&self.file, buf, offset);
        }
        let _call = RunningCall::begin();
        self.file.read_exact_at(buf, offset)
    }

    fn write_all_vectored_at(&self, bufs: &[Bytes], mut offset: u64) -> io::Result<()> {
        let _call = RunningCall::begin();
        for group in bufs.chunks(MAX_IOVECS) {
            let total: usize = group.iter().map(Bytes::len).sum();
            let slices: Vec<IoSlice<'_>> = group.iter().map(|b| IoSlice::new(b)).collect();
            let written =
                rustix::io::retry_on_intr(|| rustix::io::pwritev(&self.file, &slices, offset))?;
            if written < total {
                // A short write: writes the rest buffer by buffer.
                let mut skip = written;
                let mut at = offset;
                for buf in group {
                    if skip < buf.len() {
                        self.file.write_all_at(&buf[skip..], at + skip as u64)?;
                    }
                    skip = skip.saturating_sub(buf.len());
                    at += buf.len() as u64;
                }
            }
            offset += total as u64;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let _call = RunningCall::begin();
        self.file.sync_data()
    }

    fn start_write_back(&self, offset: u64, len: u64) {
        let _call = RunningCall::begin();
        crate::mapped::start_write_back(&self.file, offset, len);
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let _call = RunningCall::begin_bulk();
        match rustix::fs::fallocate(&self.file, rustix::fs::FallocateFlags::empty(), 0, len) {
            Ok(()) => Ok(()),
            // File systems without fallocate: only the length is set.
            Err(rustix::io::Errno::OPNOTSUPP) => self.file.set_len(len.max(self.len()?)),
            Err(errno) => Err(errno.into()),
        }
    }

    fn taken(&self) -> io::Result<u64> {
        /// Unit of `stat`'s block count, bytes. The same on every file system.
        const BLOCK: u64 = 512;
        let _call = RunningCall::begin();
        Ok(self.file.metadata()?.blocks() * BLOCK)
    }

    fn zero_range(&self, offset: u64, len: u64) -> io::Result<()> {
        let _call = RunningCall::begin_bulk();
        use rustix::fs::FallocateFlags;
        let flags = FallocateFlags::ZERO_RANGE | FallocateFlags::KEEP_SIZE;
        Ok(rustix::fs::fallocate(&self.file, flags, offset, len)?)
    }

    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        let _call = RunningCall::begin_bulk();
        use rustix::fs::FallocateFlags;
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        Ok(rustix::fs::fallocate(&self.file, flags, offset, len)?)
    }

    fn len(&self) -> io::Result<u64> {
        let _call = RunningCall::begin();
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let _call = RunningCall::begin();
        self.file.set_len(len)
    }

    fn map(&self, len: u64) -> io::Result<Bytes> {
        let _call = RunningCall::begin();
        mapped::map_readonly(&self.file, len)
    }
}
