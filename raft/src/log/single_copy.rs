//! The entries that a leader acknowledges in the name of its witness.
//!
//! A witness gets no entries, so a commit usually needs both replicas. While the witness has recorded that the leader is the only
//! replica in sync, it votes for no other. An entry on the leader's disk is then as safe from an election as one that the witness
//! had stored. `members/sync_state.rs` begins and ends that state, and `wire/witness.rs` gives the acknowledgements to openraft.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use crate::log::types::LogId;

/// Whether this leader commits with a single copy, and how far.
#[derive(Default)]
pub struct SingleCopy {
    state: watch::Sender<State>,
    needs_fsync: AtomicBool,
}

/// The state of [`SingleCopy`]. It is public because [`SingleCopy::changes`] returns a receiver of it.
#[derive(Default)]
pub struct State {
    /// The last persisted entry, and a byte position at or behind its end.
    persisted: Option<(LogId, u64)>,
    /// The term, and the node id of the witness that lists this leader alone.
    permit: Option<(u64, u64)>,
    /// The last entry that was acknowledged for a witness.
    acknowledged: Option<LogId>,
    /// The sync state set that the witness has confirmed, unless a change of it has begun.
    recorded: Option<Vec<u64>>,
}

impl SingleCopy {
    /// Notes an entry that is in the files before the byte position `written`.
    pub fn note_persisted(&self, entry: LogId, written: u64) {
        self.state.send_if_modified(|state| {
            state.persisted = Some((entry, written));
            state.permit.is_some()
        });
    }

    /// Begins the acknowledgements for this witness in this term.
    pub fn begin(&self, term: u64, witness: u64) {
        self.state
            .send_modify(|state| state.permit = Some((term, witness)));
    }

    /// Ends the acknowledgements, and forgets the confirmed set. Returns the last entry that was ever acknowledged.
    pub fn end(&self) -> Option<LogId> {
        let mut acknowledged = None;
        self.state.send_if_modified(|state| {
            (state.permit, state.recorded) = (None, None);
            acknowledged = state.acknowledged;
            false
        });
        acknowledged
    }

    /// Returns the entry up to which the log is acknowledged for this witness. The log is fsynced up to the position `durable`.
    pub fn acknowledge(&self, witness: u64, durable: u64) -> Option<LogId> {
        let mut allowed = None;
        self.state.send_if_modified(|state| {
            allowed = state.persisted.and_then(|(entry, written)| {
                let is_permitted = state.permit == Some((entry.leader_id.term, witness));
                (is_permitted && written <= durable).then_some(entry)
            });
            state.acknowledged = state.acknowledged.max(allowed);
            false
        });
        allowed
    }

    /// Changes whenever [`Self::acknowledge`] may return a later entry.
    pub fn changes(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    /// Notes the sync state set that the witness has confirmed.
    pub fn note_recorded(&self, replicas: Vec<u64>) {
        self.state
            .send_modify(|state| state.recorded = Some(replicas));
    }

    /// The sync state set that the witness has confirmed. `None`: a change of it has begun.
    pub fn recorded(&self) -> Option<Vec<u64>> {
        self.state.borrow().recorded.clone()
    }

    /// Whether the store has to run with `SYNC_FLUSH`, because the witness may list this replica alone.
    pub fn needs_fsync(&self) -> bool {
        self.needs_fsync.load(Ordering::Acquire)
    }

    /// Sets [`Self::needs_fsync`], and returns whether that has changed.
    pub fn set_needs_fsync(&self, needs: bool) -> bool {
        self.needs_fsync.swap(needs, Ordering::AcqRel) != needs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::types::log_id;

    #[test]
    fn only_fsynced_entries_of_the_permitted_term_are_acknowledged() {
        let single = SingleCopy::default();
        single.note_persisted(log_id(4, 10), 1000);
        assert_eq!(single.acknowledge(3, 1000), None, "nothing is recorded");
        single.begin(5, 3);
        assert_eq!(single.acknowledge(3, 1000), None, "an earlier term");
        single.note_persisted(log_id(5, 11), 1100);
        assert_eq!(single.acknowledge(3, 1099), None, "not fsynced");
        assert_eq!(single.acknowledge(4, 1100), None, "another witness");
        assert_eq!(single.acknowledge(3, 1100), Some(log_id(5, 11)));
        single.note_persisted(log_id(5, 12), 1200);
        assert_eq!(single.end(), Some(log_id(5, 11)));
        assert_eq!(single.acknowledge(3, 1200), None);
    }
}
