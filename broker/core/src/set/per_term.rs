//! State that a leader keeps for one term, such as its claims of timers, transactions and popped messages.
//!
//! A task of an earlier term may still run when the replica leads again. Its proposals are refused, and it must not touch the state
//! of the new term: nothing would release its claims there.

/// A value that begins empty in each term, and that callers of an earlier term cannot reach.
#[derive(Default)]
pub(crate) struct PerTerm<T> {
    term: u64,
    value: T,
}

impl<T: Default> PerTerm<T> {
    /// Returns the value for a caller in this term. `None`: a later term has begun.
    pub fn enter(&mut self, term: u64) -> Option<&mut T> {
        if self.term < term {
            (self.term, self.value) = (term, T::default());
        }
        (self.term == term).then_some(&mut self.value)
    }

    /// Returns the value of the latest term, for a caller that has entered it and still holds the lock.
    pub fn latest(&self) -> &T {
        &self.value
    }

    /// As [`Self::latest`], also for changes that are right in any term.
    pub fn latest_mut(&mut self) -> &mut T {
        &mut self.value
    }
}
