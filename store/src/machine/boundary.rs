//! Freezing the state between two segments for a snapshot. The log can only be purged up to such a boundary.

use parking_lot::Mutex;

use super::Machine;
use crate::commitlog::marks::Mark;
use crate::error::Result;
use crate::io_error::is_no_space;
use crate::snapshots::{FrozenState, SnapshotHeader};

/// Frozen states that wait to be written. Housekeeping writes them once a second, some milliseconds each.
const MAX_FROZEN: usize = 32;

impl Machine {
    /// Freezes the state between the last entry of a segment and the first one of the next, for a snapshot. On a full
    /// disk this boundary gets no snapshot.
    pub(super) fn freeze_at_boundary(&mut self, next: u64) -> Result<()> {
        let size = self.parts.segment_size;
        let base = next / size * size;
        let Some(applied) = self.applied else {
            return Ok(());
        };
        let crosses = applied.position > 0 && (applied.position - 1) / size < base / size;
        // After a crash the queues may have later messages than the metadata. Their ends do not belong to this boundary
        // then.
        let ahead = self.queued.is_some_and(|queued| queued > applied.index);
        if !crosses
            || ahead
            || !self
                .parts
                .snapshots
                .is_due(base, applied.store_timestamp, size)
        {
            return Ok(());
        }
        let mark = Mark {
            position: next,
            ..applied
        };
        match self.freeze(mark) {
            Ok(pending) => {
                self.pending.push_back(pending);
                self.thin_pending();
            }
            // All replicas come here at the same time, perhaps all with full disks. None may stop for it.
            Err(error) if is_no_space(&error) => {
                tracing::error!(%error, position = next, "the disk is full: this boundary between two segments gets no snapshot");
                self.parts.snapshots.remove_frozen(mark.position);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Drops one frozen state when there are too many: the one with the closest neighbours, never the oldest or the
    /// newest.
    fn thin_pending(&mut self) {
        if self.pending.len() <= MAX_FROZEN {
            return;
        }
        let at = |i: usize| self.pending[i].header.mark.position;
        let closest = (1..self.pending.len() - 1).min_by_key(|i| at(i + 1) - at(i - 1));
        if let Some(given_up) = closest.and_then(|nth| self.pending.remove(nth)) {
            self.discard(given_up);
        }
    }

    pub(super) fn discard(&self, pending: FrozenState) {
        let position = pending.header.mark.position;
        drop(pending);
        self.parts.snapshots.remove_frozen(position);
    }

    /// Freezes the present state, to write it as a snapshot later.
    ///
    /// # Errors
    /// I/O: the replica must stop.
    pub fn freeze(&mut self, mark: Mark) -> Result<FrozenState> {
        self.publish()?;
        self.save()?;
        let dir = self.parts.snapshots.frozen_dir(mark.position);
        Ok(FrozenState {
            header: SnapshotHeader {
                mark,
                membership: self.membership.clone(),
            },
            queues: self.parts.queues.offsets(),
            kv: self.parts.kv.freeze(&dir)?,
            dir,
        })
    }

    /// Writes a snapshot of the present state and returns its mark. The machine is locked only while it is frozen.
    ///
    /// # Errors
    /// I/O.
    pub fn write_snapshot(machine: &Mutex<Self>) -> Result<Mark> {
        let mut machine = machine.lock();
        let mark = machine.applied.unwrap_or_default();
        let (frozen, snapshots) = (machine.freeze(mark), machine.parts.snapshots.clone());
        drop(machine);
        let written = frozen.and_then(|frozen| snapshots.write(&frozen));
        if written.as_ref().is_err_and(is_no_space) {
            // The next attempt freezes the state again, which fails if the directory exists.
            snapshots.remove_frozen(mark.position);
        }
        written.map(|()| mark)
    }

    /// The oldest frozen state that is still to be written.
    pub fn take_pending(&mut self) -> Option<FrozenState> {
        self.pending.pop_front()
    }

    /// Returns a frozen state that could not be written on a full disk. Drops it when another state was installed
    /// meanwhile.
    pub(crate) fn put_back(&mut self, pending: FrozenState) {
        let mark = pending.header.mark;
        let is_older = |next: &FrozenState| mark.position < next.header.mark.position;
        let known = self.applied.is_some_and(|a| mark.index <= a.index);
        match known && self.pending.front().is_none_or(is_older) {
            true => self.pending.push_front(pending),
            false => self.discard(pending),
        }
    }
}
