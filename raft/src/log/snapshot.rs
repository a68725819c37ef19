//! Snapshots between replicas: a file is sent in chunks and written to a file again. A snapshot has the metadata at one
//! position of the log. Messages are sent as log entries.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::Stream;
use raftmq_store::snapshots::Snapshot as Stored;
use raftmq_store::vfs::{File, FileSystem};

use crate::environment::blocking;
use crate::log::types::{CommittedLeaderId, Meta, decode_stored, log_id};

/// Bytes in one chunk.
const CHUNK: u64 = 1024 * 1024;
/// Largest snapshot that a follower accepts, bytes. It has metadata only, no messages.
const MAX_BYTES: u64 = 16 * 1024 * 1024 * 1024;
/// A snapshot may use half of the free disk space: during the installation it is there twice.
const PART_OF_DISK: u64 = 2;

/// A snapshot for openraft: its file.
#[derive(Clone)]
pub struct SnapshotFile {
    /// The file.
    pub path: PathBuf,
    /// The file system.
    pub fs: Arc<dyn FileSystem>,
    /// Set for a received snapshot: deletes the file when it is not needed any more.
    _received: Option<Arc<ReceivedFile>>,
}

/// The file of a received snapshot. It is deleted with the last clone, unless the installation has renamed it.
pub struct ReceivedFile {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
}

impl Drop for ReceivedFile {
    fn drop(&mut self) {
        if self.fs.exists(&self.path)
            && let Err(error) = self.fs.remove_file(&self.path)
        {
            tracing::warn!(%error, "the file of a received snapshot cannot be deleted");
        }
    }
}

impl SnapshotFile {
    /// A snapshot that is not deleted.
    pub fn permanent(fs: Arc<dyn FileSystem>, path: PathBuf) -> Self {
        Self {
            path,
            fs,
            _received: None,
        }
    }
}

impl fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

/// The metadata of a stored snapshot, for openraft.
///
/// # Errors
/// The membership in it is damaged.
pub fn meta_of(snapshot: &Stored) -> raftmq_store::Result<Meta> {
    let membership = snapshot.header.membership.as_deref();
    let mark = snapshot.header.mark;
    Ok(Meta {
        last_log_id: Some(log_id(mark.term, mark.index)),
        last_membership: membership
            .map(decode_stored)
            .transpose()?
            .unwrap_or_default(),
    })
}

/// The bytes of the file, read outside the async threads. The stream ends early when the file cannot be read; then the
/// receiver refuses the snapshot.
pub fn chunks(source: SnapshotFile) -> impl Stream<Item = Bytes> {
    futures_util::stream::unfold(
        (None, 0),
        move |(open, at): (Option<Arc<dyn File>>, u64)| {
            let SnapshotFile { path, fs, .. } = source.clone();
            async move {
                let read = blocking::run(move || -> io::Result<_> {
                    let file = match open {
                        Some(file) => file,
                        None => fs.open(&path, false)?,
                    };
                    let left = file.len()?.saturating_sub(at).min(CHUNK);
                    let mut bytes = vec![0; left as usize];
                    file.read_exact_at(&mut bytes, at)?;
                    Ok((bytes, file))
                });
                match read.await.map_err(io::Error::other).and_then(|r| r) {
                    Ok((bytes, _)) if bytes.is_empty() => None,
                    Ok((bytes, file)) => {
                        let next = at + bytes.len() as u64;
                        Some((Bytes::from(bytes), (Some(file), next)))
                    }
                    Err(error) => {
                        tracing::warn!(%error, "a snapshot cannot be read");
                        None
                    }
                }
            }
        },
    )
}

/// Writes received chunks to a file.
pub struct SnapshotWriter {
    target: SnapshotFile,
    file: Arc<dyn File>,
    bytes: u64,
    most: u64,
}

impl SnapshotWriter {
    /// Creates the file. No other transfer may use it.
    ///
    /// # Errors
    /// I/O.
    pub fn create(fs: Arc<dyn FileSystem>, path: PathBuf, dir: &Path) -> io::Result<Self> {
        let space = fs.space(dir)?;
        let file = fs.open(&path, true)?;
        let received = ReceivedFile {
            fs: fs.clone(),
            path: path.clone(),
        };
        Ok(Self {
            target: SnapshotFile {
                path,
                fs,
                _received: Some(Arc::new(received)),
            },
            file,
            bytes: 0,
            most: MAX_BYTES.min(space.available / PART_OF_DISK),
        })
    }

    /// Appends a chunk, outside the async threads.
    ///
    /// # Errors
    /// I/O, or the snapshot is too large.
    pub async fn write(mut self, chunk: Bytes) -> io::Result<Self> {
        let at = self.bytes;
        self.bytes += chunk.len() as u64;
        if self.bytes > self.most {
            let most = self.most;
            return Err(io::Error::other(format!(
                "the snapshot is larger than {most} bytes, which is half of the free disk space or the limit"
            )));
        }
        let written = blocking::run(move || {
            self.file.write_all_vectored_at(&[chunk], at)?;
            Ok(self)
        });
        written.await.map_err(io::Error::other)?
    }

    /// Makes it durable.
    ///
    /// # Errors
    /// I/O.
    pub async fn finish(self) -> io::Result<SnapshotFile> {
        let synced = blocking::run(move || {
            self.file.sync_data()?;
            Ok(self.target)
        });
        synced.await.map_err(io::Error::other)?
    }
}

/// openraft's snapshot with the file of this crate.
pub type Snapshot =
    openraft::storage::Snapshot<CommittedLeaderId, crate::log::types::Membership, SnapshotFile>;
