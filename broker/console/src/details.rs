//! Times and sizes in the rows of lists. The sets read them from their disks, for the shown rows alone.

use futures_util::future::join_all;
use raftmq_broker_core::admin::views::details::{AskDetails, Details};
use raftmq_broker_core::admin::views::values::{Known, Maybe};

use super::asked::Asked;
use super::reply::Problem;
use super::sets::At;
use super::{ANSWER, Console};

/// The answers of all sets. Rows have their place in the question.
pub struct RowDetails(Vec<Result<Details, Problem>>);

impl Console {
    /// Asks all sets, unless there is no row.
    pub async fn details(&self, asked: &Asked, question: AskDetails) -> RowDetails {
        if question.topics.is_empty() && question.groups.is_empty() {
            return RowDetails(Vec::new());
        }
        let lines = self.lines().await;
        let told = lines
            .iter()
            .map(|line| line.ask(&asked.viewer, At::Here, &question, ANSWER));
        RowDetails(join_all(told).await)
    }
}

impl RowDetails {
    /// The values of all sets, joined. None: no set has one.
    fn joined<T>(&self, of: impl Fn(&Details) -> Option<T>, join: fn(T, T) -> T) -> Maybe<T> {
        let mut all = None;
        for told in &self.0 {
            match told {
                Ok(details) => all = all.into_iter().chain(of(details)).reduce(join),
                Err(problem) => return Known::unknown(&problem.message),
            }
        }
        all.into()
    }

    /// Store times of the oldest and the newest message of a topic.
    pub fn span(&self, nth: usize) -> Maybe<(i64, i64)> {
        let of = |details: &Details| details.topics.get(nth).copied().flatten();
        self.joined(of, |a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    /// Store time of the oldest message that waits for a group.
    pub fn waits_since(&self, nth: usize) -> Maybe<i64> {
        let of = |details: &Details| details.groups.get(nth).copied().flatten();
        self.joined(of, i64::min)
    }

    /// Bytes of a topic's messages, None if they are too many to be counted, and messages of the last hour.
    pub fn size(&self, nth: usize) -> (Option<i64>, i64) {
        let told = self.0.iter().flatten();
        let sizes = told.filter_map(|details| details.sizes.get(nth).copied());
        sizes.fold((Some(0), 0), |(bytes, new), (more, newer)| {
            (bytes.zip(more).map(|(a, b)| a + b), new + newer)
        })
    }
}
