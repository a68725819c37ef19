//! Read-only access to the disk: writes and changes of names are refused.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::{File, FileSystem, RealFs, Space};

/// See the module's text.
#[derive(Debug, Default, Clone, Copy)]
pub struct ReadOnlyFs;

struct ReadOnlyFile(fs::File);

fn refused<T>() -> io::Result<T> {
    Err(ErrorKind::ReadOnlyFilesystem.into())
}

impl FileSystem for ReadOnlyFs {
    fn open(&self, path: &Path, _create: bool) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(ReadOnlyFile(fs::File::open(path)?)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealFs.list(dir)
    }

    /// Succeeds when the directory exists.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        match dir.is_dir() {
            true => Ok(()),
            false => refused(),
        }
    }

    fn remove_file(&self, _path: &Path) -> io::Result<()> {
        refused()
    }

    fn remove_dir_all(&self, _path: &Path) -> io::Result<()> {
        refused()
    }

    fn rename(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        refused()
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        refused()
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        RealFs.try_exists(path)
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn sync_all(&self, _dir: &Path) -> io::Result<()> {
        refused()
    }

    fn space(&self, dir: &Path) -> io::Result<Space> {
        RealFs.space(dir)
    }
}

impl File for ReadOnlyFile {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buf, offset)
    }

    fn write_all_vectored_at(&self, _bufs: &[Bytes], _offset: u64) -> io::Result<()> {
        refused()
    }

    fn sync_data(&self) -> io::Result<()> {
        refused()
    }

    fn allocate(&self, _len: u64) -> io::Result<()> {
        refused()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        refused()
    }

    fn map(&self, _len: u64) -> io::Result<Bytes> {
        Err(ErrorKind::Unsupported.into())
    }
}
