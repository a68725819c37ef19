//! What is made of PEM files, and made again when they change.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;

/// The files are checked at most once in this time. Files that were written within it may be incomplete.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A value made of files. The first call of [`Reloaded::get`] after they have changed makes it again. Open connections keep the old one.
pub(super) struct Reloaded<T> {
    files: Vec<PathBuf>,
    make: Box<dyn Fn() -> Result<T, String> + Send + Sync>,
    current: Mutex<Made<T>>,
}

struct Made<T> {
    value: Arc<T>,
    /// When its files were written.
    written: Vec<Option<SystemTime>>,
    checked: Instant,
}

impl<T> Reloaded<T> {
    /// # Errors
    /// A sentence: the value cannot be made now.
    pub(super) fn new(
        files: Vec<PathBuf>,
        make: impl Fn() -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        let current = Mutex::new(Made {
            written: written(&files),
            value: Arc::new(make()?),
            checked: Instant::now(),
        });
        let make = Box::new(make);
        Ok(Self {
            files,
            make,
            current,
        })
    }

    pub(super) fn get(&self) -> Arc<T> {
        let mut current = self.current.lock();
        if current.checked.elapsed() < CHECK_INTERVAL {
            return current.value.clone();
        }
        current.checked = Instant::now();
        let written = written(&self.files);
        if current.written != written && written.iter().all(is_complete) {
            match (self.make)() {
                Ok(new) => {
                    tracing::info!("the TLS files have changed: new connections use them");
                    current.value = Arc::new(new);
                    current.written = written;
                }
                // Another file may follow.
                Err(why) => {
                    let why = why.trim_start_matches(super::certificates::EXPECTED);
                    tracing::warn!(%why, "the TLS files have changed and cannot be used: the old ones stay in use");
                }
            }
        }
        current.value.clone()
    }
}

/// When each file was written. None: the file cannot be read.
fn written(files: &[PathBuf]) -> Vec<Option<SystemTime>> {
    let modified = |path: &PathBuf| std::fs::metadata(path).and_then(|m| m.modified()).ok();
    files.iter().map(modified).collect()
}

/// Whether a file exists and nobody is writing it now. Half of a file may be valid, and mean something else.
fn is_complete(written: &Option<SystemTime>) -> bool {
    // A time in the future was copied together with the file.
    written.is_some_and(|at| !at.elapsed().is_ok_and(|age| age <= CHECK_INTERVAL))
}
