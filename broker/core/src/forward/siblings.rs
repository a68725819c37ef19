//! The broker sets of which this process holds a replica, by name, each with its door of one protocol. A door passes a
//! request that belongs to another of these sets to that set's door. So a client needs one address for all of them.
//!
//! A set that starts, has failed or stops has a name here and no door.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::watch;

/// See the module's text. `D` is the door of one set.
pub struct Siblings<D> {
    doors: watch::Sender<BTreeMap<String, Weak<D>>>,
    /// There are several sets. Every request asks for this.
    are_several: AtomicBool,
}

impl<D> Default for Siblings<D> {
    fn default() -> Self {
        Self {
            doors: watch::Sender::default(),
            are_several: AtomicBool::new(false),
        }
    }
}

impl<D> Siblings<D> {
    fn change(&self, change: impl FnOnce(&mut BTreeMap<String, Weak<D>>)) {
        self.doors.send_modify(|doors| {
            change(doors);
            self.are_several.store(doors.len() > 1, Ordering::Relaxed);
        });
    }

    /// Adds the name of a set that will start. A process does this for all its sets before it starts the first.
    pub fn expect(&self, set: &str) {
        self.change(|doors| {
            doors.entry(set.to_owned()).or_default();
        });
    }

    /// Removes a set that this process holds no more.
    pub fn forget(&self, set: &str) {
        self.change(|doors| drop(doors.remove(set)));
    }

    /// Adds the door of a set, until the returned value is dropped. A set that was started again replaces its former
    /// door.
    pub fn enter(self: &Arc<Self>, set: &str, door: &Arc<D>) -> Entered<D> {
        let door = Arc::downgrade(door);
        self.change(|doors| drop(doors.insert(set.to_owned(), door.clone())));
        Entered {
            siblings: self.clone(),
            door,
        }
    }

    /// Whether there is at most one set.
    pub fn is_alone(&self) -> bool {
        !self.are_several.load(Ordering::Relaxed)
    }

    /// Whether a set belongs to this process, also while it does not run.
    pub fn has(&self, set: &str) -> bool {
        self.doors.borrow().contains_key(set)
    }

    /// The door of a set, if it has one.
    pub fn get(&self, set: &str) -> Option<Arc<D>> {
        self.doors.borrow().get(set).and_then(Weak::upgrade)
    }

    /// The names of all sets in their order, each with its door if it has one.
    pub fn all(&self) -> Vec<(String, Option<Arc<D>>)> {
        let doors = self.doors.borrow();
        let all = doors
            .iter()
            .map(|(set, door)| (set.clone(), door.upgrade()));
        all.collect()
    }

    /// All doors, in the order of the sets' names.
    pub fn doors(&self) -> Vec<Arc<D>> {
        self.doors
            .borrow()
            .values()
            .filter_map(Weak::upgrade)
            .collect()
    }

    /// Tells when a door was added or removed.
    pub fn changes(&self) -> watch::Receiver<BTreeMap<String, Weak<D>>> {
        self.doors.subscribe()
    }
}

/// A door is among the siblings as long as this lives.
pub struct Entered<D> {
    siblings: Arc<Siblings<D>>,
    door: Weak<D>,
}

impl<D> Drop for Entered<D> {
    fn drop(&mut self) {
        self.siblings.change(|doors| {
            let own = doors.values_mut().filter(|door| door.ptr_eq(&self.door));
            own.for_each(|door| *door = Weak::new());
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_that_starts_again_keeps_its_new_door_when_the_old_one_leaves() {
        let siblings = Arc::new(Siblings::default());
        let (old, new, other) = (Arc::new(1), Arc::new(2), Arc::new(3));
        let left = siblings.enter("b", &old);
        assert!(siblings.is_alone());
        siblings.expect("a");
        assert!(!siblings.is_alone() && siblings.get("a").is_none());
        let _stays = siblings.enter("a", &other);
        let stays = siblings.enter("b", &new);
        drop(left);
        assert_eq!(siblings.get("b").as_deref(), Some(&2));
        assert_eq!(siblings.doors(), [other.clone(), new.clone()]);
        drop(stays);
        let all = [("a".to_owned(), Some(other)), ("b".to_owned(), None)];
        assert_eq!(siblings.all(), all);
        siblings.forget("b");
        assert!(siblings.is_alone());
    }
}
