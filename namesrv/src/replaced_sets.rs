//! The sets that an operator has replaced. They are refused, also while their successor is down.
//!
//! A set that was made by a recovery names the ids that it replaces with each registration. So every name server learns them,
//! and one that has lost its file learns them again.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Replaced ids that are remembered for one name, the newest ones.
const MAX_REPLACED: usize = 32;
/// The longest id or address that is remembered, bytes.
pub const MAX_TEXT: usize = 128;

/// A set that has replaced others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successor {
    pub generation: i64,
    pub id: String,
    /// The address of its first broker that registered.
    pub addr: String,
}

/// The replaced ids of one name, each with its successor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedSets(BTreeMap<String, Successor>);

impl ReplacedSets {
    pub fn successor_of(&self, id: &str) -> Option<&Successor> {
        self.0.get(id)
    }

    /// The ids, separated by commas.
    pub fn ids(&self) -> String {
        let ids: Vec<&str> = self.0.keys().map(String::as_str).collect();
        ids.join(",")
    }

    /// Notes that `new` replaces the sets with these comma-separated ids.
    ///
    /// An operator who recovers one set twice gives up the first result, which the second one does not know. So of two
    /// successors of one set, the later generation replaces the other.
    pub fn note(&mut self, new: &Successor, ids: &str) {
        let is_id = |id: &&str| (1..=MAX_TEXT).contains(&id.len());
        if self.0.contains_key(&new.id) || !is_id(&new.id.as_str()) || new.addr.len() > MAX_TEXT {
            return;
        }
        let ids = ids.split(',').filter(is_id).filter(|id| *id != new.id);
        let ids: Vec<&str> = ids.take(MAX_REPLACED).collect();
        let successors = ids.iter().filter_map(|id| self.0.get(*id));
        let is_rival = |other: &&Successor| other.id != new.id && !ids.contains(&other.id.as_str());
        let rivals: Vec<Successor> = successors.filter(is_rival).cloned().collect();
        let is_later =
            |rival: &&Successor| (rival.generation, &rival.id) > (new.generation, &new.id);
        if let Some(later) = rivals.iter().find(is_later) {
            self.0.insert(new.id.clone(), later.clone());
        } else {
            for id in ids.into_iter().chain(rivals.iter().map(|r| r.id.as_str())) {
                if self.0.get(id).is_none_or(|known| known.id != new.id) {
                    self.0.insert(id.to_owned(), new.clone());
                }
            }
        }
        while self.0.len() > MAX_REPLACED {
            let oldest = self.0.iter().min_by_key(|(_, by)| by.generation);
            let oldest = oldest.map(|(id, _)| id.clone()).unwrap_or_default();
            self.0.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(registrations: &[(&str, i64, &str)]) -> String {
        let mut sets = ReplacedSets::default();
        for (id, generation, replaces) in registrations {
            let new = Successor {
                generation: *generation,
                id: (*id).to_owned(),
                addr: format!("{id}:1"),
            };
            sets.note(&new, replaces);
        }
        sets.ids()
    }

    #[test]
    fn the_later_of_two_successors_wins_in_any_order() {
        let (first, second) = (("a", 1, "old"), ("b", 2, "old"));
        assert_eq!(after(&[first, second, first]), "a,old");
        assert_eq!(after(&[second, first, second]), "a,old");
    }

    #[test]
    fn a_restored_ancestor_replaces_the_newest_descendant() {
        let line = [("a", 1, "old"), ("b", 2, "a,old"), ("restored", 3, "old")];
        assert_eq!(after(&line[..2]), "a,old");
        assert_eq!(after(&line), "a,b,old");
    }

    #[test]
    fn unrelated_sets_and_nonsense_replace_nothing_else() {
        assert_eq!(after(&[("a", 1, "old"), ("b", 2, "other")]), "old,other");
        assert_eq!(after(&[("a", 1, "a,,"), ("", 1, "x")]), "");
        let many: Vec<String> = (0..100).map(|n| n.to_string()).collect();
        let kept = after(&[("a", 1, "old"), ("b", 2, &many.join(","))]);
        assert_eq!(kept.split(',').count(), MAX_REPLACED);
    }
}
