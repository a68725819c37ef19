//! The one definition of a majority.

use std::collections::BTreeSet;

use smallvec::SmallVec;

/// The size of a majority of so many members.
pub fn majority_of(members: usize) -> usize {
    members / 2 + 1
}

/// The node ids of members that decide by majority. A joint membership needs a majority in each of its halves.
#[derive(Clone, Debug)]
pub struct QuorumSet<'a> {
    ids: SmallVec<u64, { super::USUAL_MEMBERS }>,
    joint: Option<&'a [BTreeSet<u64>; 2]>,
}

impl FromIterator<u64> for QuorumSet<'_> {
    fn from_iter<I: IntoIterator<Item = u64>>(ids: I) -> Self {
        Self {
            ids: ids.into_iter().collect(),
            joint: None,
        }
    }
}

impl<'a> QuorumSet<'a> {
    /// The voters of a Raft membership, which has one group or two.
    pub fn of_halves(halves: &'a [BTreeSet<u64>]) -> Self {
        let mut all = Self::from_iter(halves.iter().flatten().copied());
        all.ids.sort_unstable();
        all.ids.dedup();
        all.with_joint(halves.try_into().ok())
    }

    pub(super) fn with_joint(self, joint: Option<&'a [BTreeSet<u64>; 2]>) -> Self {
        Self { joint, ..self }
    }

    pub fn ids(&self) -> &[u64] {
        &self.ids
    }

    pub fn size(&self) -> usize {
        self.ids.len()
    }

    pub fn contains(&self, node_id: u64) -> bool {
        self.ids.contains(&node_id)
    }

    pub fn count(&self, is_counted: impl Fn(u64) -> bool) -> usize {
        self.ids.iter().filter(|id| is_counted(**id)).count()
    }

    pub fn has_majority(&self, agrees: impl Fn(u64) -> bool) -> bool {
        self.spare(agrees).is_some()
    }

    /// How many of the members that are up may fail, whichever they are. None: they are no majority.
    pub fn spare(&self, is_up: impl Fn(u64) -> bool) -> Option<usize> {
        self.least_of_halves(|half| half.count(&is_up).checked_sub(majority_of(half.size())))
    }

    /// The highest value that a majority has reached. None: no majority has a value.
    pub fn reached<T: Ord>(&self, value: impl Fn(u64) -> Option<T>) -> Option<T> {
        self.least_of_halves(|half| {
            let mut values = Vec::from_iter(half.ids.iter().filter_map(|id| value(*id)));
            values.sort_unstable();
            values.into_iter().nth_back(majority_of(half.size()) - 1)
        })
    }

    fn least_of_halves<T: Ord>(&self, of: impl Fn(&Self) -> Option<T>) -> Option<T> {
        let Some(halves) = self.joint else {
            return of(self);
        };
        halves
            .iter()
            .map(|half| of(&half.iter().copied().collect()))
            .min()?
    }
}
