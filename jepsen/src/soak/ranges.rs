//! A set of numbers whose memory depends on its gaps, not on its size.

use std::collections::BTreeMap;

/// The end of each range by its start. No two ranges touch.
#[derive(Default)]
pub(super) struct Ranges(BTreeMap<u64, u64>);

impl Ranges {
    /// Returns whether the number is new.
    pub fn insert(&mut self, number: u64) -> bool {
        let start = match self.0.range(..=number).next_back() {
            Some((_, end)) if number < *end => return false,
            Some((start, end)) if number == *end => *start,
            _ => number,
        };
        let end = self.0.remove(&(number + 1)).unwrap_or(number + 1);
        self.0.insert(start, end);
        true
    }

    /// One more than the highest number.
    pub fn end(&self) -> u64 {
        self.0.last_key_value().map_or(0, |(_, end)| *end)
    }

    /// The lowest number that is missing.
    pub fn first_missing(&self) -> u64 {
        self.0.get(&0).copied().unwrap_or(0)
    }

    pub fn missing_below(&self, limit: u64) -> u64 {
        let present = self.0.range(..limit);
        limit
            - present
                .map(|(start, end)| limit.min(*end) - start)
                .sum::<u64>()
    }

    /// Adds all numbers below the limit.
    pub fn fill_below(&mut self, limit: u64) {
        let later = self.0.split_off(&(limit + 1));
        let end = self.end().max(limit);
        self.0 = later;
        if end > 0 {
            self.0.insert(0, end);
        }
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use raftmq_testbed::random::Random;

    use super::*;

    #[test]
    fn ranges_behave_as_a_plain_set() {
        for seed in 0..50 {
            let mut random = Random::new(seed);
            let (mut ranges, mut set) = (Ranges::default(), BTreeSet::new());
            for _ in 0..60 {
                let number = random.below(40) as u64;
                if random.chance(0.05) {
                    ranges.fill_below(number);
                    set.extend(0..number);
                } else {
                    assert_eq!(ranges.insert(number), set.insert(number));
                }
                let limit = random.below(45) as u64;
                let missing = (0..limit).filter(|n| !set.contains(n)).count();
                assert_eq!(ranges.missing_below(limit), missing as u64);
                assert_eq!(
                    Some(ranges.first_missing()),
                    (0..50).find(|n| !set.contains(n))
                );
                assert_eq!(ranges.end(), set.last().map_or(0, |last| last + 1));
                let ends = set.iter().filter(|n| !set.contains(&(*n + 1)));
                assert_eq!(ranges.len(), ends.count());
            }
        }
    }
}
