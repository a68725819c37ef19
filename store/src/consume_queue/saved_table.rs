//! The table on disk. A large one is two files, so that a checkpoint costs what has changed: `table` has all queues, and
//! `table.changes` those that have changed since. When the changes have cost as many rows as there are queues, `table`
//! is written again. Its new generation makes the old changes invalid.

use std::collections::HashSet;

use super::free_space::FreeSpace;
use super::packed_file::Block;
use super::shared::TableShared;
use super::table_file::{QueueRow, TableImage};
use crate::error::{Result, StoreError};

/// The state of the two files.
#[derive(Default)]
pub(super) struct SavedTable {
    /// The highest generation that a file may have.
    pub generation: u64,
    /// Rows that may still be written as changes. With 0 the next checkpoint writes all queues.
    pub row_budget: usize,
    /// Cuts with a lower number are outdated.
    pub first_valid_cut: u64,
}

impl SavedTable {
    /// Reads the table with its changes, and tells the packed file which blocks are in use. `None` when there is none.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when a file is damaged; I/O.
    pub fn load(&mut self, shared: &TableShared) -> Result<Option<TableImage>> {
        let Some(mut image) = TableImage::read(&*shared.fs, &shared.table_path())? else {
            return Ok(None);
        };
        self.generation = image.generation;
        if let Some(changes) = TableImage::read(&*shared.fs, &shared.changes_path())? {
            self.generation = self.generation.max(changes.generation);
            if changes.generation == image.generation {
                image = merged(image, changes);
            }
        }
        let blocks = image.rows.iter().flat_map(|row| &row.blocks);
        let free = FreeSpace::around(blocks.map(Block::slots).collect());
        let overlap = || StoreError::corrupt("the table of consume queues", "blocks overlap");
        shared.packed.reset(free.ok_or_else(overlap)?);
        Ok(Some(image))
    }
}

fn merged(mut whole: TableImage, mut changes: TableImage) -> TableImage {
    let changed: HashSet<_> = changes.rows.iter().map(QueueRow::name).collect();
    let removed = std::mem::take(&mut changes.removed_topics);
    let stays = |row: &QueueRow| !removed.contains(&row.topic) && !changed.contains(&row.name());
    whole.rows.retain(stays);
    whole.rows.append(&mut changes.rows);
    TableImage {
        rows: whole.rows,
        ..changes
    }
}
