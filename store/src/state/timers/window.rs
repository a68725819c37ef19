//! The first pending timers in some order, kept in memory and up to date.

use std::collections::BTreeSet;

/// The first timers in the order of `K`.
pub(super) struct Window<K> {
    pub keys: BTreeSet<K>,
    /// All pending timers before this one are in `keys`; `None` when all timers are.
    pub end: Option<K>,
    /// Changes that apply wrote while the store is read: added (true) or removed.
    pub meanwhile: Option<Vec<(K, bool)>>,
}

impl<K: Ord + Copy> Window<K> {
    /// An empty window. `start` is less than every other key.
    pub fn new(start: K) -> Self {
        Self {
            keys: BTreeSet::new(),
            end: Some(start),
            meanwhile: None,
        }
    }

    fn change(&mut self, key: K, pends: bool) {
        match pends {
            true if self.end.is_none_or(|end| key < end) => drop(self.keys.insert(key)),
            true => {}
            false => drop(self.keys.remove(&key)),
        }
    }

    /// Follows changes that apply has written, and keeps `limit` keys at most.
    pub fn follow(&mut self, changes: impl Iterator<Item = (K, bool)>, limit: usize) {
        for (key, pends) in changes {
            self.change(key, pends);
            if let Some(meanwhile) = &mut self.meanwhile {
                meanwhile.push((key, pends));
            }
        }
        while self.meanwhile.is_none() && self.keys.len() > limit {
            self.end = self.keys.pop_last();
        }
    }

    /// Adds the timers that were read up to a new `end`, and then the changes that were made meanwhile.
    pub fn loaded(&mut self, mut keys: BTreeSet<K>, end: Option<K>) {
        let Some(meanwhile) = self.meanwhile.take() else {
            // Everything was replaced meanwhile.
            return;
        };
        keys.extend(&self.keys);
        (self.keys, self.end) = (keys, end);
        for (key, pends) in meanwhile {
            self.change(key, pends);
        }
    }
}
