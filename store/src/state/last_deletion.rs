//! The consumer offsets as they were when messages were last deleted.
//!
//! A consumer that meets a deleted message moves past it at once. Afterwards its offset does not show whether it has consumed that
//! message or lost it. So after a deletion the first change of each offset keeps the old value here, until the reader has used it.
//! Nothing of this is stored, and apply does not depend on it.

use parking_lot::Mutex;

use super::AppliedState;
use super::offsets::{Offsets, find, insert};
use crate::command::{Command, OffsetCommit};

/// Old offsets that are kept at most. For further queues the reader gets the present offset.
const MAX_OFFSETS: usize = 1 << 17;
/// Stands for a queue in which the group had no offset.
const NO_OFFSET: i64 = i64::MIN;

/// Counts the events since this replica's start that raise the first offsets of queues.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeletionCount {
    /// Trims of the log, expiries of messages, and abandoned buckets.
    pub deletions: u64,
    /// Snapshots that have replaced the queues. They delete no message of the set.
    pub installed_snapshots: u64,
}

#[derive(Default)]
struct Notes {
    count: DeletionCount,
    /// The old offsets and their number. `None`: nothing is noted.
    old: Option<(Offsets, usize)>,
}

/// Its lock is taken after that of the offsets.
#[derive(Default)]
pub(super) struct LastDeletion(Mutex<Notes>);

impl LastDeletion {
    /// Keeps the present value of an offset that is about to change.
    pub(super) fn keep(&self, present: &Offsets, change: &OffsetCommit) {
        let mut notes = self.0.lock();
        let Some((old, count)) = notes.old.as_mut().filter(|old| old.1 < MAX_OFFSETS) else {
            return;
        };
        let of = |offsets: &Offsets| find(offsets, &change.group, &change.topic, change.queue_id);
        if of(old).is_none() {
            let mut before = change.clone();
            before.offset = of(present).unwrap_or(NO_OFFSET);
            insert(old, before);
            *count += 1;
        }
    }
}

impl AppliedState {
    /// Notes that messages are about to be deleted.
    pub(crate) fn note_deletion(&self) {
        let mut notes = self.last_deletion.0.lock();
        notes.count.deletions += 1;
        notes.old = Some(Default::default());
    }

    /// Notes a command that is about to be applied, if it deletes messages.
    pub(super) fn note_deleting_command(&self, command: &Command) {
        if let Command::TrimTo { .. }
        | Command::ExpireMessages { .. }
        | Command::ForgetTieredStore {} = command
        {
            self.note_deletion();
        }
    }

    /// Notes that a snapshot is about to replace the state and the queues.
    pub(crate) fn note_installation(&self) {
        let mut notes = self.last_deletion.0.lock();
        notes.count.installed_snapshots += 1;
        notes.old = None;
    }

    /// Returns how often messages were deleted.
    pub fn deletion_count(&self) -> DeletionCount {
        self.last_deletion.0.lock().count
    }

    /// Returns a consumer offset as it was at the last deletion, or the present one after [`Self::forget_deletion`].
    pub fn offset_at_deletion(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        let (present, notes) = (self.offsets.read(), self.last_deletion.0.lock());
        let of = |offsets: &Offsets| find(offsets, group, topic, queue_id);
        let old = notes.old.as_ref().and_then(|(old, _)| of(old));
        old.or_else(|| of(&present)).filter(|at| *at != NO_OFFSET)
    }

    /// Stops keeping old offsets, unless there was a further deletion after `seen`.
    pub fn forget_deletion(&self, seen: DeletionCount) {
        let mut notes = self.last_deletion.0.lock();
        if notes.count == seen {
            notes.old = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::kv::{Batch, MemoryKv};

    #[test]
    fn offsets_are_kept_as_they_were_at_the_last_deletion() {
        let state = AppliedState::load(Arc::new(MemoryKv::default())).unwrap();
        let commit = |queue_id, offset| {
            let one = OffsetCommit {
                group: "G".into(),
                topic: "T".into(),
                queue_id,
                offset,
            };
            state.store_offsets([one].into_iter(), &mut Batch::default());
        };
        let offsets = || [0, 1, 2].map(|queue| state.offset_at_deletion("G", "T", queue));
        commit(0, 3);
        commit(1, 4);
        state.note_deleting_command(&Command::TrimTo { position: 1 });
        let first = state.deletion_count();
        for (queue, offset) in [(0, 50), (0, 60), (2, 50)] {
            commit(queue, offset);
        }
        assert_eq!(offsets(), [Some(3), Some(4), None]);

        state.note_deleting_command(&Command::ForgetTieredStore {});
        commit(0, 70);
        state.forget_deletion(first);
        assert_eq!(offsets(), [Some(60), Some(4), Some(50)]);
        state.forget_deletion(state.deletion_count());
        assert_eq!(offsets(), [Some(70), Some(4), Some(50)]);
    }
}
