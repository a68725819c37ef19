//! A bucket in a directory that all machines have mounted. An object is a file.
//!
//! A file is written in `.partial/`, synced, and then renamed, and all directories down to it are synced before the write
//! returns. The root is never created: if it is missing, the share is not mounted. An empty mount point is noticed by the
//! missing `.partial/`, if this process has seen that before.

use std::collections::BinaryHeap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use uuid::Uuid;

use crate::api::{
    Bucket, BucketError, LIST_PAGE, Object, Page, Upload, broken_upload, check_name, check_range,
    is_part, prefix_of,
};
use crate::threads::{BLOCKING, Threads};

/// The folder of the files that are being written. No object can have this name.
const PARTIAL: &str = ".partial";
/// A partial file that has not changed for this time belongs to a writer that was killed.
const LEFTOVER_AGE: Duration = Duration::from_secs(3600);
/// The time between two searches for such files.
const CLEAN_EVERY: Duration = Duration::from_secs(600);
/// An upload syncs its file after so many bytes, so that the last sync is short, and the page cache does not fill up.
const SYNC_EVERY: u64 = 8 << 20;

#[derive(Clone)]
pub(crate) struct Directory(Arc<Root>);

struct Root {
    path: PathBuf,
    threads: Threads,
    /// Work waits here and not in the queue of the threads, so a request that has timed out frees its bytes.
    free_threads: Arc<Semaphore>,
    has_seen_partial: AtomicBool,
    cleaned: Mutex<Option<Instant>>,
}

/// A file in [`PARTIAL`]. Dropping it deletes the file.
struct Partial {
    path: PathBuf,
    file: Arc<File>,
    threads: Handle,
}

impl Drop for Partial {
    /// Closing and deleting may hang, and a cancelled request drops this on any thread. After a rename there is nothing to
    /// delete.
    fn drop(&mut self) {
        let (path, file) = (std::mem::take(&mut self.path), self.file.clone());
        self.threads.spawn_blocking(move || {
            let _ = fs::remove_file(path);
            drop(file);
        });
    }
}

fn failed(path: &Path, error: &io::Error) -> BucketError {
    let text = format!("{}: {error}", path.display());
    match error.kind() {
        ErrorKind::PermissionDenied => BucketError::Denied(text),
        ErrorKind::ReadOnlyFilesystem => BucketError::Denied(format!(
            "{text} (under systemd, the unit needs the directory in ReadWritePaths=)"
        )),
        _ => BucketError::Unavailable(text),
    }
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn create_dir(path: &Path) -> Result<(), BucketError> {
    match fs::create_dir(path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(failed(path, &error)),
        _ => Ok(()),
    }
}

impl Root {
    fn check_mounted(&self) -> Result<(), BucketError> {
        let partial = self.path.join(PARTIAL);
        let why = match fs::metadata(&partial) {
            Ok(_) => {
                self.has_seen_partial.store(true, Ordering::Relaxed);
                return Ok(());
            }
            Err(error) if !is_missing(&error) => return Err(failed(&partial, &error)),
            Err(_) if !self.path.is_dir() => "does not exist: mount the share, or create it",
            Err(_) if self.has_seen_partial.load(Ordering::Relaxed) => {
                "has lost its content: mount the share, or restart the broker if it was replaced on purpose"
            }
            Err(_) => return Ok(()),
        };
        let path = self.path.display();
        Err(BucketError::Unavailable(format!(
            "the directory {path} {why}"
        )))
    }

    fn begin(&self) -> Result<Partial, BucketError> {
        let folder = self.path.join(PARTIAL);
        if !self.has_seen_partial.load(Ordering::Relaxed) {
            create_dir(&folder)?;
            self.has_seen_partial.store(true, Ordering::Relaxed);
        }
        let path = folder.join(Uuid::new_v4().simple().to_string());
        let file = File::create_new(&path).map_err(|e| failed(&path, &e))?;
        let is_due = |at: Instant| at.elapsed() >= CLEAN_EVERY;
        if self.cleaned.lock().is_none_or(is_due) {
            *self.cleaned.lock() = Some(Instant::now());
            let _ = delete_leftovers(&folder, &file);
        }
        Ok(Partial {
            path,
            file: Arc::new(file),
            threads: self.threads.handle.clone(),
        })
    }

    fn finish(&self, partial: &Partial, name: &str) -> Result<(), BucketError> {
        let synced = partial.file.sync_all();
        synced.map_err(|e| failed(&partial.path, &e))?;
        let path = self.path.join(name);
        let folders = Path::new(name).ancestors().skip(1);
        let folders: Vec<PathBuf> = folders.map(|folder| self.path.join(folder)).collect();
        // The last one is the root.
        for folder in folders.iter().rev().skip(1) {
            create_dir(folder)?;
        }
        fs::rename(&partial.path, &path).map_err(|e| failed(&path, &e))?;
        // A folder that existed may come from a writer that was killed before it synced it.
        for folder in &folders {
            let synced = File::open(folder).and_then(|folder| folder.sync_all());
            synced.map_err(|e| failed(folder, &e))?;
        }
        Ok(())
    }

    /// Reads the range that `choose` returns for the size of the file.
    fn read(
        &self,
        name: &str,
        choose: impl FnOnce(u64) -> Option<Range<u64>>,
    ) -> Result<Bytes, BucketError> {
        let path = self.path.join(name);
        let missing = || BucketError::NotFound(name.to_owned());
        let file = File::open(&path).map_err(|error| match is_missing(&error) {
            true => missing(),
            false => failed(&path, &error),
        })?;
        let metadata = file.metadata().map_err(|e| failed(&path, &e))?;
        if !metadata.is_file() {
            return Err(missing());
        }
        let range = choose(metadata.len()).ok_or(BucketError::WrongSize(name.to_owned()))?;
        let mut bytes = vec![0; (range.end - range.start) as usize];
        let read = file.read_exact_at(&mut bytes, range.start);
        read.map_err(|e| failed(&path, &e))?;
        Ok(bytes.into())
    }

    /// Calls `visit` with the name of each entry of a folder that is a folder itself, or with that of each file.
    fn entries(
        &self,
        folder: &str,
        wants_folders: bool,
        mut visit: impl FnMut(String),
    ) -> Result<(), BucketError> {
        let path = self.path.join(folder);
        let entries = match fs::read_dir(&path) {
            Err(error) if is_missing(&error) => return Ok(()),
            entries => entries.map_err(|e| failed(&path, &e))?,
        };
        for entry in entries {
            let entry = entry.map_err(|e| failed(&path, &e))?;
            let is_folder = match entry.file_type() {
                Err(error) if is_missing(&error) => continue,
                file_type => file_type.map_err(|e| failed(&path, &e))?.is_dir(),
            };
            match entry.file_name().into_string() {
                Ok(name) if is_part(&name) && is_folder == wants_folders => visit(name),
                _ => {}
            }
        }
        Ok(())
    }

    fn list(&self, prefix: &str, after: &str) -> Result<Page, BucketError> {
        let mut first = BinaryHeap::new();
        self.entries(prefix, false, |name| {
            let name = format!("{prefix}{name}");
            if name.as_str() > after {
                first.push(name);
            }
            if first.len() > LIST_PAGE + 1 {
                first.pop();
            }
        })?;
        let names = first.into_sorted_vec().into_iter();
        let mut page = Page::of(names.map(|name| Object { name, size: 0 }).collect());
        for Object { name, .. } in std::mem::take(&mut page.objects) {
            let path = self.path.join(&name);
            match fs::metadata(&path).map(|metadata| metadata.len()) {
                Ok(size) => page.objects.push(Object { name, size }),
                Err(error) if is_missing(&error) => {}
                Err(error) => return Err(failed(&path, &error)),
            }
        }
        Ok(page)
    }
}

/// The time of a new file is that of the file server, which also gave the others their times.
fn delete_leftovers(folder: &Path, new: &File) -> io::Result<()> {
    let now = new.metadata()?.modified()?;
    for entry in fs::read_dir(folder)?.flatten() {
        let changed = entry.metadata().and_then(|metadata| metadata.modified());
        if changed.is_ok_and(|at| now.duration_since(at).is_ok_and(|age| age >= LEFTOVER_AGE)) {
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

impl Directory {
    pub(crate) fn open(path: &Path) -> Result<Self, BucketError> {
        Ok(Self(Arc::new(Root {
            path: path.to_owned(),
            threads: Threads::start()?,
            free_threads: Arc::new(Semaphore::new(BLOCKING)),
            has_seen_partial: AtomicBool::new(false),
            cleaned: Mutex::new(None),
        })))
    }

    /// Runs work that reads or writes so many bytes, on a thread that may wait for the disk.
    async fn run<T: Send + 'static>(
        &self,
        bytes: u64,
        work: impl FnOnce(&Root) -> Result<T, BucketError> + Send + 'static,
    ) -> Result<T, BucketError> {
        let root = self.0.clone();
        let request = async move {
            let thread = root.free_threads.clone().acquire_owned().await;
            let done = tokio::task::spawn_blocking(move || {
                let _thread = thread;
                root.check_mounted()?;
                work(&root)
            });
            let ended = |error: tokio::task::JoinError| BucketError::Unavailable(error.to_string());
            done.await.map_err(ended)?
        };
        let place = self.0.path.display().to_string();
        self.0.threads.run(&place, bytes, request).await?
    }
}

impl Bucket for Directory {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), BucketError>> {
        Box::pin(async move {
            check_name(name)?;
            let (name, size) = (name.to_owned(), bytes.len() as u64);
            let write = move |root: &Root| {
                let partial = root.begin()?;
                let written = partial.file.as_ref().write_all(&bytes);
                written.map_err(|e| failed(&partial.path, &e))?;
                root.finish(&partial, &name)
            };
            self.run(size, write).await
        })
    }

    fn upload<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Box<dyn Upload>, BucketError>> {
        Box::pin(async move {
            check_name(name)?;
            let upload = FileUpload {
                directory: self.clone(),
                name: name.to_owned(),
                partial: Some(self.run(0, Root::begin).await?),
                unsynced: 0,
            };
            Ok(Box::new(upload) as Box<dyn Upload>)
        })
    }

    fn get<'a>(&'a self, name: &'a str, limit: u64) -> BoxFuture<'a, Result<Bytes, BucketError>> {
        Box::pin(async move {
            check_name(name)?;
            let name = name.to_owned();
            let read =
                move |root: &Root| root.read(&name, |size| (size <= limit).then_some(0..size));
            // The limit may be far above the size, and must not take the timeout with it.
            self.run(limit.min(SYNC_EVERY), read).await
        })
    }

    fn get_range<'a>(
        &'a self,
        name: &'a str,
        range: Range<u64>,
    ) -> BoxFuture<'a, Result<Bytes, BucketError>> {
        Box::pin(async move {
            check_range(name, &range)?;
            let (name, bytes) = (name.to_owned(), range.end - range.start);
            let read =
                move |root: &Root| root.read(&name, |size| (range.end <= size).then_some(range));
            self.run(bytes, read).await
        })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Page, BucketError>> {
        Box::pin(async move {
            let (prefix, after) = (prefix_of(folder)?, after.unwrap_or_default().to_owned());
            self.run(0, move |root| root.list(&prefix, &after)).await
        })
    }

    fn folders<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<Vec<String>, BucketError>> {
        Box::pin(async move {
            let prefix = prefix_of(folder)?;
            let list = move |root: &Root| {
                let mut names = Vec::new();
                root.entries(&prefix, true, |name| names.push(name))?;
                names.sort();
                Ok(names)
            };
            self.run(0, list).await
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), BucketError>> {
        Box::pin(async move {
            check_name(name)?;
            let path = self.0.path.join(name);
            let delete = move |_: &Root| match fs::remove_file(&path) {
                Err(error) if !is_missing(&error) => Err(failed(&path, &error)),
                _ => Ok(()),
            };
            self.run(0, delete).await
        })
    }
}

struct FileUpload {
    directory: Directory,
    name: String,
    /// It is `None` during a write, and after one that has failed or was cancelled.
    partial: Option<Partial>,
    unsynced: u64,
}

impl Upload for FileUpload {
    fn write(&mut self, piece: Bytes) -> BoxFuture<'_, Result<(), BucketError>> {
        Box::pin(async move {
            let partial = self.partial.take().ok_or_else(broken_upload)?;
            let bytes = self.unsynced + piece.len() as u64;
            let syncs = bytes >= SYNC_EVERY;
            self.unsynced = if syncs { 0 } else { bytes };
            let write = move |_: &Root| {
                let mut written = partial.file.as_ref().write_all(&piece);
                if syncs {
                    written = written.and_then(|()| partial.file.sync_data());
                }
                written.map_err(|e| failed(&partial.path, &e))?;
                Ok(partial)
            };
            self.partial = Some(self.directory.run(bytes, write).await?);
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> BoxFuture<'static, Result<(), BucketError>> {
        Box::pin(async move {
            let partial = self.partial.take().ok_or_else(broken_upload)?;
            let name = self.name.clone();
            let finish = move |root: &Root| root.finish(&partial, &name);
            self.directory.run(self.unsynced, finish).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_only_mount_names_the_setting_of_the_unit() {
        let has_advice = |kind: ErrorKind| {
            let error = failed(Path::new("/share"), &kind.into());
            assert!(matches!(error, BucketError::Denied(_)), "{error}");
            error.to_string().contains("ReadWritePaths=")
        };
        assert!(has_advice(ErrorKind::ReadOnlyFilesystem));
        assert!(!has_advice(ErrorKind::PermissionDenied));
    }
}
