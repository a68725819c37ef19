//! Computes the manifest from a snapshot and the entries behind it, in memory. It serves tools that have no store.

use std::io::{self, Write};
use std::sync::Arc;

use super::ColdRange;
use crate::command::{Command, DecodedCommand};
use crate::commitlog::format::{EntryKind, Record, records};
use crate::commitlog::tail::RawEntry;
use crate::error::{Result, StoreError};
use crate::kv::{Batch, Family, Kv, MemoryKv};
use crate::snapshots::SnapshotItem;
use crate::snapshots::stream::ItemStream;
use crate::state::AppliedState;

/// Takes the bytes of a snapshot, and keeps the rows on which the manifest depends.
#[derive(Default)]
pub struct ManifestRows {
    stream: ItemStream,
    rows: Batch,
    is_invalid: bool,
}

impl Write for ManifestRows {
    /// Wrong bytes are reported by [`Replay::from_snapshot`], because the caller may have a checksum that explains them better.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let keep = |item| {
            if let SnapshotItem::Pair(family @ (Family::Meta | Family::KvConfig), key, value) = item
            {
                self.rows.put(family, key, value);
            }
        };
        self.is_invalid = self.is_invalid || self.stream.push(bytes, keep).is_none();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A manifest that follows a log.
pub struct Replay(AppliedState);

impl Replay {
    /// Begins behind a snapshot, or with the first entry of a log if there is none.
    ///
    /// # Errors
    /// The bytes were no snapshot.
    pub fn from_snapshot(snapshot: Option<ManifestRows>) -> Result<Self> {
        let kv = MemoryKv::default();
        if let Some(snapshot) = snapshot {
            if snapshot.is_invalid || !snapshot.stream.is_whole() {
                return Err(StoreError::corrupt("snapshot", "its frames are invalid"));
            }
            kv.write(&snapshot.rows)?;
        }
        AppliedState::load(Arc::new(kv)).map(Self)
    }

    /// Applies the next entry.
    ///
    /// # Errors
    /// [`StoreError::Newer`].
    pub fn follow(&self, entry: &RawEntry) -> Result<()> {
        if entry.header.kind != EntryKind::Normal {
            return Ok(());
        }
        for record in records(&entry.bytes).flatten() {
            let Record::Command(bytes) = record else {
                continue;
            };
            let command = match Command::read(bytes) {
                DecodedCommand::Known(command) => command,
                DecodedCommand::Unreadable(_) => continue,
                DecodedCommand::Newer(what) => return Err(StoreError::Newer(what)),
            };
            let (at, batch) = (entry.header.position, &mut Batch::default());
            self.0.apply_to_manifest(&command, (at, 0), batch)?;
            // The attachment and the start of the log decide which commands the manifest accepts.
            if let Command::PutKv { .. } | Command::DeleteKv { .. } | Command::TrimTo { .. } =
                command
            {
                self.0.apply(command, at, batch, &mut Default::default())?;
            }
        }
        Ok(())
    }

    /// As [`AppliedState::cold_ranges`].
    pub fn cold_ranges(&self) -> Arc<Vec<Arc<ColdRange>>> {
        self.0.cold_ranges()
    }
}
