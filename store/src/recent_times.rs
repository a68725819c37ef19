//! The durations of the latest calls of one kind, for tools that show what a disk or a link costs.

use std::collections::VecDeque;
use std::time::Duration;

/// So many durations are kept.
const KEPT: usize = 64;

/// The latest durations, and how many were ever recorded.
#[derive(Clone, Debug, Default)]
pub struct RecentTimes {
    count: u64,
    latest: VecDeque<Duration>,
}

impl RecentTimes {
    pub fn record(&mut self, time: Duration) {
        if self.latest.len() == KEPT {
            self.latest.pop_back();
        }
        self.latest.push_front(time);
        self.count += 1;
    }

    /// `COUNT:MICROS,MICROS,…`, the newest first. From two counts a reader knows which durations are new.
    pub fn to_text(&self) -> String {
        let micros = self.latest.iter().map(|time| time.as_micros().to_string());
        format!("{}:{}", self.count, Vec::from_iter(micros).join(","))
    }
}
