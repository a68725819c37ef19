//! Reports the messages that members of popping groups have not got, although the set had them.
//!
//! The leader counts them in memory. So unlike deleted messages ([`crate::retention::unconsumed`]), the numbers of a set's
//! replicas add up.

use std::time::Duration;

use raftmq_remoting::body::{ConsumerLoss, UnconsumedReport};
use serde::{Deserialize, Serialize};

use super::Pops;
use super::proposed::{GroupTopic, Skip};
use crate::set::losses::Losses;

/// One call logs so many groups.
const MAX_LOGGED: usize = 20;

#[derive(Default)]
pub(super) struct SkippedMessages {
    of_departed_filters: Losses,
    of_expired_members: Losses,
}

/// The response to the question `unconsumed`. Older tools read only `deletions`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConsumerReport {
    #[serde(flatten)]
    pub deletions: UnconsumedReport,
    pub of_departed_filters: Vec<ConsumerLoss>,
    pub of_expired_members: Vec<ConsumerLoss>,
    /// The broadcasting groups that refuse new members.
    pub full_groups: Vec<String>,
}

impl Pops {
    /// Counts the skips of an applied round that have taken effect.
    pub(super) fn count_skips(&self, (group, topic): &GroupTopic, skips: &[Skip]) {
        for Skip { id, next, messages } in skips {
            if self.set.state().offset(group, &id.topic, id.queue_id) >= Some(*next) {
                let name = (group.to_string(), topic.to_string());
                (self.skipped.of_departed_filters).add(name, *messages, true, self.set.now_ms());
            }
        }
    }

    /// Counts the messages that a broadcasting member has missed because its position had expired.
    pub(super) fn count_missed(&self, group: &str, topic: &str, messages: i64) {
        let name = (group.to_owned(), topic.to_owned());
        (self.skipped.of_expired_members).add(name, messages, true, self.set.now_ms());
    }

    fn recent(&self, losses: &Losses) -> Vec<ConsumerLoss> {
        let state = self.set.state();
        let exists =
            |group: &str, topic: &str| state.group(group).is_some() && state.topic(topic).is_some();
        losses.recent(self.set.now_ms(), exists)
    }

    /// The skipped messages of the last day, by reason.
    pub fn skipped_messages(&self) -> [(&'static str, Vec<ConsumerLoss>); 2] {
        [
            ("departed_filter", &self.skipped.of_departed_filters),
            ("expired_member", &self.skipped.of_expired_members),
        ]
        .map(|(reason, losses)| (reason, self.recent(losses)))
    }

    /// Logs the groups that have skipped a departed filter's messages within `period`. A line for each round would flood the log.
    pub(super) fn log_skips(&self, period: Duration) {
        let rows = self.recent(&self.skipped.of_departed_filters).into_iter();
        let rows = rows.filter(|row| row.age_ms <= period.as_millis() as i64);
        for row in rows.take(MAX_LOGGED) {
            tracing::warn!(
                group = row.group,
                topic = row.topic,
                total = row.messages,
                "messages were skipped that only a departed member's filter wanted"
            );
        }
    }

    pub fn report(&self, deletions: UnconsumedReport) -> ConsumerReport {
        let [of_departed_filters, of_expired_members] =
            self.skipped_messages().map(|(_, mut rows)| {
                rows.truncate(UnconsumedReport::MAX_ROWS);
                rows
            });
        let mut full_groups = self.full_groups();
        full_groups.truncate(UnconsumedReport::MAX_ROWS);
        ConsumerReport {
            deletions,
            of_departed_filters,
            of_expired_members,
            full_groups,
        }
    }
}
