//! How far the backup of a set reaches. Trims and deletions wait for it, and operators see it.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

/// The state of a set's backup, as its leader knows it. Other replicas have the default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupStatus {
    /// Agreed time since which this replica makes the backup, ms since 1970. `None`: it does not.
    pub running_since_ms: Option<i64>,
    /// The log before this byte position is in the bucket. 0 while that is unknown.
    pub backed_up_to: u64,
    /// Bytes of committed log that wait for their upload.
    pub pending_bytes: u64,
    /// The earliest time to which a restore can go without a gap after it and with all its cold objects, ms since 1970.
    pub restorable_from_ms: Option<i64>,
    /// Everything that was committed before this time can be restored, ms since 1970. `None`: nothing is known to be
    /// restorable.
    pub complete_until_ms: Option<i64>,
    /// A restore would lack the oldest messages, which only other members have.
    pub lacks_oldest_messages: bool,
    /// The byte positions of a damaged part of the log that nobody can repair. The backup continues behind it.
    pub skipped_damage: Option<std::ops::Range<u64>>,
    /// Objects that this process has uploaded.
    pub uploaded_objects: u64,
    /// Their bytes.
    pub uploaded_bytes: u64,
    /// Objects that this process has deleted.
    pub deleted_objects: u64,
    /// How often this process has found objects lost or damaged.
    pub losses: u64,
    /// The agreed time of the last of these findings, ms since 1970.
    pub last_loss_ms: Option<i64>,
    /// Failed attempts of this process to upload, list, verify or delete.
    pub failures: u64,
    /// Why the last upload failed. `None` after a success.
    pub upload_error: Option<String>,
    /// Why the last round of verifying and deleting failed. `None` after a success.
    pub upkeep_error: Option<String>,
    /// Other cluster ids with objects under this set's name, which no operator has adopted.
    pub foreign_ids: Vec<String>,
    /// See [`Progress::adopted`].
    pub adopted_ids: Vec<String>,
    /// The longest retention that the backups of these ids name. The default retention of an ancestor does not count.
    pub adopted_retention: Duration,
}

impl BackupStatus {
    /// How much a restore would lose now, milliseconds: 0 if everything is uploaded. While nothing is known to be restorable, it
    /// is the time since this leader began. `None` on a replica that makes no backup.
    pub fn age_ms(&self, now_ms: i64) -> Option<u64> {
        let since = self.running_since_ms?;
        Some(match self.complete_until_ms {
            Some(_) if self.pending_bytes == 0 => 0,
            until => now_ms.saturating_sub(until.unwrap_or(since)).max(0) as u64,
        })
    }
}

/// Shares the [`BackupStatus`] of one set between the backup and the tasks that wait for it.
#[derive(Default)]
pub struct Progress(Mutex<BackupStatus>);

impl Progress {
    /// The set may trim its log up to this byte position. It goes back when an object is lost or leadership ends.
    pub fn backed_up_to(&self) -> u64 {
        self.0.lock().backed_up_to
    }

    /// See [`BackupStatus::complete_until_ms`]. It follows the clock while the set is idle.
    pub fn complete_until_ms(&self) -> Option<i64> {
        self.0.lock().complete_until_ms
    }

    /// Former cluster ids that an operator has adopted and whose backups have ended before `tieredStoreBackupReservedTime`. The
    /// set may delete their cold objects as these expire.
    pub fn adopted(&self) -> Vec<String> {
        self.0.lock().adopted_ids.clone()
    }

    /// The present state.
    pub fn status(&self) -> BackupStatus {
        self.0.lock().clone()
    }

    /// Locks the state to change it. Only the backup and tests do that.
    pub fn edit(&self) -> MutexGuard<'_, BackupStatus> {
        self.0.lock()
    }
}
