//! Memory accounts of consumers that wait for messages. A waiting consumer is charged here, not to the budget that all
//! connections share. So any number of them leaves room for other requests.
//!
//! Pulls have one account, and pops another. Both serve all protocols.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// See the module's text.
#[derive(Debug)]
pub struct Account {
    max_count: usize,
    max_bytes: usize,
    count: AtomicUsize,
    bytes: AtomicUsize,
}

/// The place of one waiting consumer, until it is dropped.
#[derive(Debug)]
pub struct Seat {
    account: Arc<Account>,
    bytes: usize,
}

impl Account {
    /// For so many consumers, which take so many bytes together.
    pub fn new(max_count: usize, max_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            max_count,
            max_bytes,
            count: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
        })
    }

    /// A place for a consumer that takes so many bytes; None: there is no room.
    pub fn seat(self: &Arc<Self>, bytes: usize) -> Option<Seat> {
        // Counted before the queues are read, so that a message that arrives now wakes the consumer.
        let more = |count| (count < self.max_count).then_some(count + 1);
        let counted = self
            .count
            .try_update(Ordering::SeqCst, Ordering::SeqCst, more);
        counted.ok()?;
        let mut seat = Seat {
            account: self.clone(),
            bytes: 0,
        };
        seat.charge(bytes).then_some(seat)
    }

    /// The number of consumers.
    pub fn len(&self) -> usize {
        self.count.load(Ordering::SeqCst)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Their memory, bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Seat {
    /// Charges so many bytes more. False: there is no room for them, and nothing is charged.
    pub fn charge(&mut self, more: usize) -> bool {
        let most = self.account.max_bytes;
        let sum = |bytes: usize| bytes.checked_add(more).filter(|sum| *sum <= most);
        let account = &self.account.bytes;
        let charged = account.try_update(Ordering::Relaxed, Ordering::Relaxed, sum);
        if charged.is_ok() {
            self.bytes += more;
        }
        charged.is_ok()
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.account.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.account.count.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_bounded_by_number_and_bytes_and_become_free_again() {
        let account = Account::new(3, 100);
        let mut first = account.seat(60).unwrap();
        assert!(account.seat(41).is_none());
        assert_eq!((account.len(), account.bytes()), (1, 60));
        assert!(first.charge(40) && !first.charge(1));
        let others = [account.seat(0).unwrap(), account.seat(0).unwrap()];
        assert!(account.seat(0).is_none());
        drop(first);
        assert_eq!((account.len(), account.bytes()), (2, 0));
        assert!(account.seat(100).is_some());
        drop(others);
        assert!(account.is_empty());
    }
}
