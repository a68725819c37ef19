//! Notes which queues have changed, and writes their rows to the files of `saved_table`.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::gaps::within;
use super::queue::{ConsumeQueue, NOT_SAVED};
use super::saved_table::SavedTable;
use super::table::QueueTable;
use super::table_file::{QueueRow, TableImage};
use crate::error::{Result, StoreError};

impl ConsumeQueue {
    /// Notes that the queue's row has changed. Call it after the change.
    pub(super) fn note_changed(&self) {
        // Not a plain load: a checkpoint that clears the flag afterwards must see the change.
        if self.changed.fetch_or(false, Ordering::AcqRel) {
            return;
        }
        let mut changes = self.shared.changes.lock();
        if !self.changed.swap(true, Ordering::AcqRel) {
            changes.queues.push(self.this.clone());
        }
    }

    /// The row as of the last checkpoint's cut. A queue that was deleted after the cut has none. Its files are gone, and
    /// the entry that deleted it is applied again.
    fn row(&self) -> Option<QueueRow> {
        let max = self.saved_max.load(Ordering::Acquire);
        let placement = self.placement.lock();
        if max == NOT_SAVED || self.is_gone() {
            return None;
        }
        let gaps = self.gaps();
        // The present value: files before it may be deleted already.
        let min = self.min().min(max);
        let gaps = gaps.iter().map(|gap| within(gap, &(min..max)));
        Some(QueueRow {
            topic: self.topic.clone(),
            id: self.id,
            min,
            max,
            gaps: gaps.filter(|gap| !gap.is_empty()).collect(),
            blocks: placement.parts(min..max).map(|(block, _)| block).collect(),
        })
    }
}

impl QueueTable {
    /// The queues that may differ from the file `table`. Every other queue ends at its `saved_max`.
    pub(super) fn changed_queues(&self) -> Vec<Arc<ConsumeQueue>> {
        let changes = self.shared.changes.lock();
        changes.queues.iter().filter_map(Weak::upgrade).collect()
    }

    /// Writes the table for the entry at `index`, at which every queue ends at its `saved_max`.
    pub(super) fn save(&self, saved: &mut SavedTable, index: u64, position: u64) -> Result<()> {
        let (shared, fs) = (&self.shared, &*self.shared.fs);
        let mut image = TableImage {
            index,
            position,
            log_start: self.trimmed_to(),
            ..TableImage::default()
        };
        let changed = self.changed_queues();
        let cost = changed.len() + shared.changes.lock().removed_topics.len();
        if cost < saved.row_budget {
            image.generation = saved.generation;
            image.rows = changed.iter().filter_map(|queue| queue.row()).collect();
            // After the rows: a queue without one must not come back from the other file.
            image.removed_topics = shared.changes.lock().removed_topics.clone();
            saved.row_budget -= cost;
            return image.write(fs, &shared.changes_path());
        }
        saved.row_budget = 0;
        self.forget_saved_changes();
        let all = self.queues().into_iter();
        image.rows = all.filter_map(|(_, _, queue)| queue.row()).collect();
        if shared.packing().is_some() || image.rows.iter().any(|row| !row.blocks.is_empty()) {
            saved.generation += 1;
            image.generation = saved.generation;
        }
        image.write(fs, &shared.table_path())?;
        if image.generation > 0 {
            saved.row_budget = image.rows.len();
        }
        if fs.exists(&shared.changes_path()) {
            // A file that stays is ignored.
            let _ = fs.remove_file(&shared.changes_path());
        }
        Ok(())
    }

    /// Keeps only the queues in the list of changes that have grown since the cut.
    fn forget_saved_changes(&self) {
        let mut changes = self.shared.changes.lock();
        changes.removed_topics.clear();
        changes.queues.retain(|queue| {
            queue.upgrade().is_some_and(|queue| {
                queue.changed.swap(false, Ordering::AcqRel);
                let has_grown = queue.max() != queue.saved_max.load(Ordering::Acquire);
                queue.changed.fetch_or(has_grown, Ordering::AcqRel);
                has_grown
            })
        });
        changes.queues.shrink_to_fit();
    }

    /// Updates the first offsets on disk, at least those of these queues. Everything else in the table stays.
    ///
    /// # Errors
    /// I/O.
    pub(super) fn save_mins(&self, queues: &[Arc<ConsumeQueue>]) -> Result<()> {
        let saved = self.saved.lock();
        let mut left: HashSet<_> = queues.iter().map(|q| (q.topic.clone(), q.id)).collect();
        for path in [self.shared.changes_path(), self.shared.table_path()] {
            let mut image = match TableImage::read(&*self.shared.fs, &path) {
                Ok(Some(image)) => image,
                // Without a valid table all queues are rebuilt.
                Ok(None) | Err(StoreError::Corrupt { .. }) => continue,
                Err(error) => return Err(error),
            };
            for row in &mut image.rows {
                // The name may belong to a newer queue. That is harmless: the deletion of the old one is applied again
                // first.
                if let Some(queue) = self.get(&row.topic, row.id) {
                    row.min = queue.min().clamp(row.min, row.max);
                    left.remove(&row.name());
                }
            }
            image.log_start = image.log_start.max(self.trimmed_to());
            image.write(&*self.shared.fs, &path)?;
            if left.is_empty() && saved.row_budget > 0 && image.generation == saved.generation {
                break;
            }
        }
        Ok(())
    }
}
