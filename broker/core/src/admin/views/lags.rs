//! How far groups were behind in the last three hours, for each group and topic.
//!
//! Every replica takes a sample at each full minute, so the course goes on when another one leads. Only groups that were behind
//! have a row, which bounds the memory. A sample visits every consumed queue, so a set whose reports have several parts takes
//! samples only while somebody uses the console.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ahash::HashMap;
use parking_lot::Mutex;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::parts::Part;
use serde::{Deserialize, Serialize};

use super::board::{self, GroupNumbers};
use super::question::question;
use super::reports::part_count;
use crate::clients::Clients;
use crate::consume::pop::skipped::ConsumerReport;
use crate::set::BrokerSet;

/// Time between two samples, ms.
pub const STEP: i64 = 60_000;
/// Samples that are kept.
pub const POINTS: usize = 180;
/// Rows that are kept: 3 MB of numbers.
const MAX_ROWS: usize = 4_000;
/// A large set takes samples for so long after the last request of a console.
const VIEWED: Duration = Duration::from_secs(15 * 60);

question! {
    /// The course of a group's lag, or of a topic's: the sum over its groups.
    "lags": AskLags { group: Option<String>, topic: Option<String> } -> Vec<LagPoint>
}

question! {
    /// The messages that groups have lost or skipped, or are about to lose.
    "unconsumed": AskUnconsumed {} -> ConsumerReport
}

/// The lag at a full minute, ms since 1970. None: it was not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LagPoint {
    pub at: i64,
    pub lag: Option<i64>,
}

/// A group and a topic.
type Name = (String, String);

/// A sample.
#[derive(Clone, Copy)]
struct Moment {
    at: i64,
    /// There was room for all groups that were behind. Otherwise a missing row tells nothing.
    is_whole: bool,
}

#[derive(Default)]
struct LagSamples {
    moments: VecDeque<Moment>,
    /// The lag at each moment; not a number: it was not known.
    rows: HashMap<Name, VecDeque<f32>>,
    viewed: Option<Instant>,
}

/// See the module's text.
#[derive(Default)]
pub struct Lags(Mutex<LagSamples>);

impl LagSamples {
    /// Adds a sample of all lags that are not 0.
    fn add(&mut self, at: i64, mut found: HashMap<Name, f32>) {
        if self.moments.len() == POINTS {
            self.moments.pop_front();
            self.rows.values_mut().for_each(|row| {
                row.pop_front();
            });
        }
        for (name, row) in &mut self.rows {
            row.push_back(found.remove(name).unwrap_or(0.0));
        }
        self.rows.retain(|_, row| row.iter().any(|lag| *lag != 0.0));
        let mut is_whole = true;
        for (name, lag) in found {
            if self.rows.len() == MAX_ROWS {
                is_whole = false;
                break;
            }
            let before = self.moments.iter().map(|moment| match moment.is_whole {
                true => 0.0,
                false => f32::NAN,
            });
            self.rows.insert(name, before.chain([lag]).collect());
        }
        self.moments.push_back(Moment { at, is_whole });
    }

    fn course(&self, asked: &AskLags) -> Vec<LagPoint> {
        let fits = |(group, topic): &Name| {
            asked.group.as_ref().is_none_or(|wanted| wanted == group)
                && asked.topic.as_ref().is_none_or(|wanted| wanted == topic)
        };
        let rows = self.rows.iter().filter(|(name, _)| fits(name));
        let rows: Vec<&VecDeque<f32>> = rows.map(|(_, row)| row).collect();
        let points = self.moments.iter().enumerate().map(|(nth, moment)| {
            let sum: f32 = rows.iter().map(|row| row[nth]).sum();
            // One group has one row for each topic, so some of them may be missing.
            let is_known = moment.is_whole && !sum.is_nan();
            LagPoint {
                at: moment.at,
                lag: is_known.then_some(sum as i64),
            }
        });
        points.collect()
    }
}

impl Lags {
    /// See [`AskLags`].
    pub fn course(&self, asked: &AskLags) -> Vec<LagPoint> {
        self.note_viewer();
        self.0.lock().course(asked)
    }

    /// Somebody uses the console.
    pub fn note_viewer(&self) {
        self.0.lock().viewed = Some(Instant::now());
    }

    /// Takes a sample, unless the set is large and nobody looks. Not for async threads.
    pub fn sample(&self, set: &BrokerSet, clients: &Clients) {
        let is_viewed = self.0.lock().viewed.is_some_and(|at| at.elapsed() < VIEWED);
        if is_viewed || part_count(set) == 1 {
            let found = behind(set, board::groups(set, clients, Part::WHOLE).0);
            self.0.lock().add(machine_ms(), found);
        }
    }
}

/// The lags of all groups that are behind, or whose lag is not known though there are messages.
fn behind(set: &BrokerSet, groups: Vec<GroupNumbers>) -> HashMap<Name, f32> {
    let has_messages = |topic: &str| {
        let queues = set.state().topic(topic).map_or(0, |t| t.read_queue_nums);
        (0..queues).any(|queue| {
            let (min, max) = set.queue_range(topic, queue);
            max > min
        })
    };
    let mut found = HashMap::default();
    for group in groups {
        let keeps_to_itself = group.online.is_some_and(|online| online.broadcast);
        for (topic, lag) in group.topics {
            let lag = match lag {
                Some(0) => continue,
                Some(lag) if !keeps_to_itself => lag as f32,
                None if !has_messages(&topic) => continue,
                _ => f32::NAN,
            };
            found.insert((group.name.clone(), topic), lag);
        }
    }
    found
}

/// Takes the samples.
pub async fn run(set: Arc<BrokerSet>, clients: Arc<Clients>, lags: Arc<Lags>) {
    loop {
        let left = STEP - machine_ms().rem_euclid(STEP);
        tokio::time::sleep(Duration::from_millis(left as u64)).await;
        let (set, clients, lags) = (set.clone(), clients.clone(), lags.clone());
        let sampled = tokio::task::spawn_blocking(move || lags.sample(&set, &clients));
        if let Err(error) = sampled.await {
            tracing::error!(%error, "the lag of groups could not be sampled");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(of: &[(&str, &str, f32)]) -> HashMap<Name, f32> {
        let rows = of.iter();
        rows.map(|(group, topic, lag)| (((*group).to_owned(), (*topic).to_owned()), *lag))
            .collect()
    }

    fn course(kept: &LagSamples, group: Option<&str>, topic: Option<&str>) -> Vec<Option<i64>> {
        let (group, topic) = (group.map(str::to_owned), topic.map(str::to_owned));
        let course = kept.course(&AskLags { group, topic });
        course.iter().map(|point| point.lag).collect()
    }

    #[test]
    fn groups_and_topics_have_a_course() {
        let mut kept = LagSamples::default();
        kept.add(1, sample(&[("a", "T", 5.0)]));
        kept.add(
            2,
            sample(&[("a", "T", 3.0), ("a", "U", 2.0), ("b", "T", 4.0)]),
        );
        kept.add(3, sample(&[("b", "T", f32::NAN)]));
        assert_eq!(course(&kept, Some("a"), None), [Some(5), Some(5), Some(0)]);
        assert_eq!(course(&kept, None, Some("T")), [Some(5), Some(7), None]);
        assert_eq!(course(&kept, Some("c"), None), [Some(0); 3]);
    }

    #[test]
    fn what_has_no_room_is_not_shown_as_zero() {
        let mut kept = LagSamples::default();
        let many = |n: usize| (0..n).map(|n| ((n.to_string(), "T".to_owned()), 1.0));
        kept.add(1, many(MAX_ROWS + 1).collect());
        assert_eq!(kept.rows.len(), MAX_ROWS);
        assert_eq!(course(&kept, Some("new"), None), [None]);
        for at in 2..=POINTS as i64 + 1 {
            kept.add(at, sample(&[("new", "T", 1.0)]));
        }
        // The rows without any lag are gone, and so is the first sample.
        assert_eq!((kept.rows.len(), kept.moments.len()), (1, POINTS));
        assert_eq!(course(&kept, Some("new"), None).last(), Some(&Some(1)));
    }
}
