//! A checkpoint makes the queues durable. It writes the entries in memory to the files, fsyncs the files, and then
//! writes the table that refers to them. The apply thread only notes the ends of the queues ([`QueueTable::cut`]).
//! Another thread does the slow work while apply continues.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::file_of;
use super::queue::ConsumeQueue;
use super::shared::QueueFile;
use super::table::QueueTable;
use super::unsynced::UnsyncedFiles;
use crate::error::{Result, StoreError};

/// The ends of all queues between two entries.
pub struct TableCut {
    index: u64,
    position: u64,
    /// Number of earlier cuts.
    number: u64,
    /// The other queues end where the last checkpoint left them.
    queues: Vec<(Arc<ConsumeQueue>, i64)>,
}

impl TableCut {
    /// Raft index of the last entry that is in the queues.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Byte position of the log after it.
    pub fn position(&self) -> u64 {
        self.position
    }
}

impl QueueTable {
    /// The ends of the queues now. The entry at `index`, which ends at the log position `position`, must be the last
    /// applied one. For the apply thread, with nothing staged.
    pub fn cut(&self, index: u64, position: u64) -> TableCut {
        let with_end = |queue: Arc<ConsumeQueue>| {
            let max = queue.max();
            (queue, max)
        };
        TableCut {
            index,
            position,
            number: self.cuts.fetch_add(1, Ordering::AcqRel),
            queues: self.changed_queues().into_iter().map(with_end).collect(),
        }
    }

    /// Makes the queues durable up to a cut: first the entries, then the files, then the table. For any thread; one
    /// checkpoint at a time.
    ///
    /// # Errors
    /// [`StoreError::Refused`] when the queues were cleared after the cut, or a later cut is saved; the table does not
    /// change then. I/O. After a failed fsync every later checkpoint fails with [`StoreError::WriteFailed`]; after other
    /// errors the caller can try again.
    pub fn checkpoint(&self, cut: TableCut) -> Result<()> {
        let mut write_failure = self.write_failure.lock();
        if let Some(why) = &*write_failure {
            return Err(StoreError::WriteFailed(why.clone()));
        }
        self.write_all()?;
        for (queue, _) in &cut.queues {
            // Every queue once more: another thread may still write one that has left the list.
            queue.write_out()?;
        }
        let dirty = self.shared.dirty.lock().take();
        self.sync(dirty, &mut write_failure)?;
        // Excludes a trim that has raised `min` and is about to delete files, and `clear`.
        let mut saved = self.saved.lock();
        if cut.number < saved.first_valid_cut {
            return Err(StoreError::Refused(
                "the consume queues were cleared or saved after the cut".to_owned(),
            ));
        }
        saved.first_valid_cut = cut.number;
        for (queue, max) in cut.queues {
            queue.saved_max.store(max, Ordering::Release);
            // The checkpoint of an earlier cut may have taken it off the list.
            queue.note_changed();
        }
        let save = || self.save(&mut saved, cut.index, cut.position);
        self.shared.packed.free_after(save)
    }

    fn sync(&self, mut dirty: UnsyncedFiles, write_failure: &mut Option<String>) -> Result<()> {
        let fs = &self.shared.fs;
        let mut fail_writes = |what: String, error: io::Error| {
            let error = StoreError::io(what, error);
            *write_failure = Some(error.to_string());
            error
        };
        if dirty.all {
            let dir = &self.shared.dir;
            return fs
                .sync_all(dir)
                .map_err(|e| fail_writes(format!("sync all of {}", dir.display()), e));
        }
        if dirty.packed {
            let synced = self.shared.packed.sync();
            synced.map_err(|e| fail_writes("sync the packed consume queues".to_owned(), e))?;
            dirty.dirs.insert(self.shared.dir.clone());
        }
        for ((uid, number), (topic, id)) in &dirty.files {
            let place = QueueFile {
                uid: *uid,
                topic,
                id: *id,
                number: *number,
            };
            match self.shared.existing(place) {
                Ok(Some(file)) => file
                    .sync_data()
                    .map_err(|e| fail_writes(format!("sync a file of {topic}-{id}"), e))?,
                Ok(None) => self.lost(place),
                Err(error) => {
                    // No fsync has failed, so the next checkpoint can fsync everything.
                    self.shared.dirty.lock().everything();
                    return Err(error);
                }
            }
        }
        for dir in &dirty.dirs {
            match fs.sync_dir(dir) {
                // The directory was deleted. The one above it is noted as well.
                Err(e) if e.kind() == io::ErrorKind::NotFound => {}
                synced => {
                    synced.map_err(|e| fail_writes(format!("sync {}", dir.display()), e))?;
                }
            }
        }
        Ok(())
    }

    /// A written file is missing. It was trimmed, its queue was deleted, or it is damage.
    fn lost(&self, place: QueueFile<'_>) {
        if let Some(queue) = self.get(place.topic, place.id)
            && queue.uid() == place.uid
            && file_of(queue.min()) <= place.number
        {
            queue.note_damaged();
        }
    }
}
