//! The log and its first snapshot as they are on the disk, for the continuous backup.

use std::ops::Range;

use futures_util::future::BoxFuture;
use raftmq_proto::raft::SetList;
use raftmq_store::StoreError;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::snapshots::Snapshot;

use crate::replica::Replica;

/// The applied entries that a replica has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedLog {
    /// Their indexes.
    pub indexes: Range<u64>,
    /// Their byte positions.
    pub positions: Range<u64>,
    /// `mappedFileSizeCommitLog`, bytes.
    pub segment_size: u64,
}

impl Replica {
    /// The applied entries that this replica has now.
    pub fn applied_log(&self) -> AppliedLog {
        let log = &self.shared.store.log;
        let first = log.bounds().0.map_or(0, |purged| purged.index + 1);
        let applied = self.shared.applied.applied();
        AppliedLog {
            indexes: first..applied.map_or(0, |mark| mark.index + 1),
            positions: log.start()..applied.map_or(0, |mark| mark.position),
            segment_size: self.shared.options.segment_size,
        }
    }

    /// The first entries with these indexes, up to `max_bytes` but at least one. It reads files, so async threads must not
    /// call it.
    ///
    /// # Errors
    /// I/O or damage; the log does not have the first entry.
    pub fn entries_with(
        &self,
        indexes: Range<u64>,
        max_bytes: usize,
    ) -> Result<Vec<RawEntry>, StoreError> {
        let (log, first) = (&self.shared.store.log, indexes.start);
        let entries = log.read_entries(first, indexes.end, max_bytes)?;
        match entries.first().map(|entry| entry.header.index) == Some(first) {
            true => Ok(entries),
            false => Err(StoreError::Refused(format!(
                "this replica does not have the entry {first}"
            ))),
        }
    }

    /// The snapshot at the log's start, or the next one if that is lost. `None`: the log begins with its first entry, or no
    /// snapshot is left.
    pub fn first_snapshot(&self) -> Option<Snapshot> {
        let store = &self.shared.store;
        store.snapshots.oldest_from(store.log.bounds().0?.index)
    }

    /// The oldest snapshot at or behind a byte position.
    pub fn snapshot_from(&self, position: u64) -> Option<Snapshot> {
        let snapshots = &self.shared.store.snapshots;
        let mut marks = snapshots.marks().into_iter();
        snapshots.oldest_from(marks.find(|mark| mark.position >= position)?.index)
    }

    /// The name of the set among its replicas: `raftGroup`, or else `brokerName`.
    pub fn group_name(&self) -> &str {
        &self.shared.options.set
    }

    /// `brokerClusterName`.
    pub fn cluster_name(&self) -> &str {
        &self.shared.options.cluster
    }

    /// The sets of this process, and those of its cluster if the name servers are to be asked. `None`: they are not known.
    pub fn known_sets(&self, ask_name_servers: bool) -> Option<BoxFuture<'static, SetList>> {
        let observer = self.controls.entered.as_ref()?.observer();
        observer.list_sets(ask_name_servers)
    }
}
