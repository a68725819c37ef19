//! A set of queue offsets that stays small when they are neighbours.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// Half-open ranges in ascending order. None is empty, and no two touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetRanges(Vec<(i64, i64)>);

impl OffsetRanges {
    pub fn iter(&self) -> impl Iterator<Item = Range<i64>> {
        self.0.iter().map(|&(start, end)| start..end)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of offsets.
    pub fn count(&self) -> i64 {
        self.0.iter().map(|(start, end)| end - start).sum()
    }

    pub fn contains(&self, offset: i64) -> bool {
        self.iter().any(|range| range.contains(&offset))
    }

    pub fn insert(&mut self, Range { mut start, mut end }: Range<i64>) {
        if start >= end {
            return;
        }
        let first = self.0.partition_point(|other| other.1 < start);
        let after = self.0.partition_point(|other| other.0 <= end);
        for other in self.0.drain(first..after) {
            (start, end) = (start.min(other.0), end.max(other.1));
        }
        self.0.insert(first, (start, end));
    }

    /// Returns how many of these offsets were in the set.
    pub fn remove(&mut self, gone: Range<i64>) -> i64 {
        if gone.is_empty() {
            return 0;
        }
        let before = self.count();
        let sides =
            |&(start, end): &(i64, i64)| [(start, end.min(gone.start)), (start.max(gone.end), end)];
        let left = self.0.iter().flat_map(sides);
        self.0 = left.filter(|(start, end)| start < end).collect();
        before - self.count()
    }

    /// Drops the lowest ranges until at most `most` are left.
    pub fn keep_highest(&mut self, most: usize) {
        self.0.drain(..self.0.len().saturating_sub(most));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ranges_behave_like_a_set() {
        let all = || (0..6).flat_map(|start| (start..7).map(move |end| start..end));
        for (a, b) in all().flat_map(|a| all().map(move |b| (a.clone(), b))) {
            for gone in all() {
                let mut ranges = OffsetRanges::default();
                ranges.insert(a.clone());
                ranges.insert(b.clone());
                let mut model: BTreeSet<i64> = a.clone().chain(b.clone()).collect();
                let removed = gone.clone().filter(|offset| model.remove(offset)).count();
                assert_eq!(ranges.remove(gone), removed as i64);
                assert!(ranges.iter().flatten().eq(model));
                assert!(ranges.0.is_sorted_by(|a, b| a.1 < b.0), "{ranges:?}");
            }
        }
    }

    #[test]
    fn the_lowest_ranges_are_dropped() {
        let mut ranges = OffsetRanges(vec![(0, 1), (2, 3), (4, 6)]);
        ranges.keep_highest(2);
        assert_eq!(ranges.0, [(2, 3), (4, 6)]);
    }
}
