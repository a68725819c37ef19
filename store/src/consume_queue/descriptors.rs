//! The open files of all queues of a table. The most recently used ones stay open.

use std::collections::HashMap;
use std::sync::Arc;

use raftmq_remoting::open_files;

use crate::vfs::File;

/// Files that a table keeps open, if its share of the process's limit allows it. Threads may hold others while they use them.
pub const MAX_OPEN_FILES: usize = 512;

/// A queue's uid and the number of the file. A queue that is created again has a new uid, so nothing finds its old
/// descriptors.
pub(super) type FileKey = (u64, u64);

struct Open {
    file: Arc<dyn File>,
    used: u64,
}

/// Open files. The least recently used one is closed first.
#[derive(Default)]
pub(super) struct Descriptors {
    open: HashMap<FileKey, Open, ahash::RandomState>,
    clock: u64,
}

impl Descriptors {
    /// The open file.
    pub fn get(&mut self, key: FileKey) -> Option<Arc<dyn File>> {
        self.clock += 1;
        let open = self.open.get_mut(&key)?;
        open.used = self.clock;
        Some(open.file.clone())
    }

    /// Keeps an opened file. Returns the descriptor to use, which may be another thread's. Also returns those that are no
    /// longer kept: the caller closes them after releasing the lock.
    pub fn put(
        &mut self,
        key: FileKey,
        file: Arc<dyn File>,
    ) -> (Arc<dyn File>, Vec<Arc<dyn File>>) {
        if let Some(first) = self.get(key) {
            return (first, vec![file]);
        }
        let mut evicted = Vec::new();
        let limit = MAX_OPEN_FILES.min(open_files::share());
        while self.open.len() >= limit {
            // Scanning so few costs less than the open before it.
            let oldest = self.open.iter().min_by_key(|(_, open)| open.used);
            let oldest = oldest.map(|(key, _)| *key);
            let closed = oldest.and_then(|oldest| self.open.remove(&oldest));
            evicted.extend(closed.map(|open| open.file));
        }
        let used = self.clock;
        let kept = file.clone();
        self.open.insert(key, Open { file, used });
        (kept, evicted)
    }

    /// Removes the descriptors of deleted files. The caller closes them after releasing the lock.
    pub fn remove(&mut self, doomed: impl Fn(FileKey) -> bool) -> Vec<Arc<dyn File>> {
        let gone = self.open.extract_if(|key, _| doomed(*key));
        gone.map(|(_, open)| open.file).collect()
    }

    /// Number of open files.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.open.len()
    }
}
