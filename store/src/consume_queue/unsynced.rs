//! Files and directories that changed since the last checkpoint and may not be durable. A few are noted one by one.
//! Beyond that one fsync of the whole file system is cheaper.

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use super::descriptors::FileKey;

/// Files or directories that are fsynced one by one.
pub(super) const MAX_SINGLE_SYNCS: usize = 256;

/// Changes since the last checkpoint.
///
/// A change is noted after it was made, never before. So a checkpoint that takes the note finds the change in place,
/// and one that comes too early leaves the note for the next.
#[derive(Default)]
pub(super) struct UnsyncedFiles {
    /// Written files, with the queue's topic and id.
    pub files: HashMap<FileKey, (Arc<str>, i32), ahash::RandomState>,
    /// Directories with new or deleted names.
    pub dirs: HashSet<PathBuf, ahash::RandomState>,
    /// The packed file was written, and perhaps created.
    pub packed: bool,
    /// Too many changes, or unknown ones: the whole file system must be synced.
    pub all: bool,
}

impl UnsyncedFiles {
    /// Notes a written file.
    pub fn file(&mut self, key: FileKey, topic: &Arc<str>, id: i32) {
        if !self.all {
            let place = || (topic.clone(), id);
            self.files.entry(key).or_insert_with(place);
            self.bound();
        }
    }

    /// Notes a directory with new or deleted names.
    pub fn dir(&mut self, dir: PathBuf) {
        if !self.all {
            self.dirs.insert(dir);
            self.bound();
        }
    }

    fn bound(&mut self) {
        if self.files.len() > MAX_SINGLE_SYNCS || self.dirs.len() > MAX_SINGLE_SYNCS {
            self.everything();
        }
    }

    /// Notes that everything must be synced.
    pub fn everything(&mut self) {
        *self = Self {
            all: true,
            ..Self::default()
        };
    }

    /// Returns all notes and starts again.
    pub fn take(&mut self) -> Self {
        std::mem::take(self)
    }
}
