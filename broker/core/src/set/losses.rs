//! The recent losses of each group in each topic.

use std::cmp::Reverse;

use ahash::HashMap;
use parking_lot::Mutex;
use raftmq_remoting::body::ConsumerLoss;

use crate::stats::series::MAX_SERIES;

/// A loss is shown for so long after its last message. A group without a consumer counts as active for as long after its first loss.
pub(crate) const DAY_MS: i64 = 86_400_000;

struct Loss {
    messages: i64,
    last_ms: i64,
    /// The last of these deletions at which the group was active.
    active_ms: i64,
}

/// By group and topic. It has [`MAX_SERIES`] rows at most, and further losses are not kept.
#[derive(Default)]
pub(crate) struct Losses(Mutex<HashMap<(String, String), Loss>>);

impl Losses {
    pub(crate) fn add(&self, name: (String, String), messages: i64, is_active: bool, now_ms: i64) {
        let mut all = self.0.lock();
        if all.len() >= MAX_SERIES && !all.contains_key(&name) {
            return;
        }
        let loss = all.entry(name).or_insert(Loss {
            messages: 0,
            last_ms: now_ms,
            active_ms: now_ms,
        });
        (loss.messages, loss.last_ms) = (loss.messages.saturating_add(messages), now_ms);
        if is_active {
            loss.active_ms = now_ms;
        }
    }

    /// Whether the group was active at a loss of the last day.
    pub(crate) fn was_active(&self, group: &str, topic: &str, now_ms: i64) -> bool {
        let (all, name) = (self.0.lock(), (group.to_owned(), topic.to_owned()));
        (all.get(&name)).is_some_and(|loss| now_ms - loss.active_ms < DAY_MS)
    }

    /// Forgets the old losses, and those for whose group and topic `exists` is false. Returns the others, the largest first.
    pub(crate) fn recent(
        &self,
        now_ms: i64,
        exists: impl Fn(&str, &str) -> bool,
    ) -> Vec<ConsumerLoss> {
        let mut all = self.0.lock();
        all.retain(|(group, topic), loss| now_ms - loss.last_ms < DAY_MS && exists(group, topic));
        let rows = all.iter().map(|((group, topic), loss)| ConsumerLoss {
            group: group.clone(),
            topic: topic.clone(),
            messages: loss.messages,
            age_ms: (now_ms - loss.last_ms).max(0),
        });
        let mut rows = Vec::from_iter(rows);
        drop(all);
        rows.sort_unstable_by_key(|row| Reverse(row.messages));
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_are_bounded_and_old_ones_make_room() {
        let losses = Losses::default();
        let add = |n: usize, now_ms| losses.add((n.to_string(), "T".into()), 2, true, now_ms);
        (0..MAX_SERIES + 5).for_each(|n| add(n, 0));
        add(7, 10);
        let rows = losses.recent(10, |_, _| true);
        assert_eq!((rows.len(), &*rows[0].group), (MAX_SERIES, "7"));
        let rows = losses.recent(DAY_MS, |_, _| true);
        assert_eq!((rows.len(), rows[0].messages), (1, 4));
    }
}
