//! The few files that queries keep open. The least recently used one is closed first.

use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_remoting::open_files::{self, FileCache};

use super::file::IndexFile;
use crate::error::Result;
use crate::vfs::{File, FileSystem};

/// Open descriptors by file id, least recently used first.
pub struct Descriptors {
    limit: usize,
    open: Mutex<Vec<(u64, Arc<dyn File>)>>,
}

impl Descriptors {
    /// Keeps at most `limit` files open, and no more than its share of the process's limit.
    pub fn new(limit: usize) -> Arc<Self> {
        let cache = Arc::new(Self {
            limit,
            open: Mutex::new(Vec::new()),
        });
        open_files::add_cache(Arc::<Self>::downgrade(&cache));
        cache
    }

    /// The descriptor of a file. Opens the file if necessary.
    ///
    /// # Errors
    /// `StoreError::Corrupt` when the file is gone, I/O when it cannot be opened.
    pub fn get(&self, fs: &dyn FileSystem, of: &IndexFile) -> Result<Arc<dyn File>> {
        {
            let mut open = self.open.lock();
            if let Some(i) = open.iter().position(|(id, _)| *id == of.id) {
                let used = open.remove(i);
                let file = used.1.clone();
                open.push(used);
                return Ok(file);
            }
        }
        let file = of.open(fs)?;
        let mut open = self.open.lock();
        // Tested with the lock held: a file is marked as removed before it is closed here, and must not come back.
        if !of.is_removed() && open.iter().all(|(id, _)| *id != of.id) {
            while open.len() >= self.limit.min(open_files::share()) {
                open.remove(0);
            }
            open.push((of.id, file.clone()));
        }
        Ok(file)
    }

    /// Closes a deleted file, so that its disk space is freed.
    pub fn forget(&self, id: u64) {
        self.open.lock().retain(|(open, _)| *open != id);
    }

    /// Number of open files.
    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.open.lock().len()
    }
}

impl FileCache for Descriptors {
    fn close_all(&self) {
        self.open.lock().clear();
    }
}
