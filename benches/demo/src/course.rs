//! The course of the demonstration: drawn in the terminal while it runs, and as a picture at the end.

use std::time::{Duration, Instant};

use raftmq_testbed::chart::{self, Chart, Mark, Series};
use raftmq_testbed::load::MessageTally;

/// Length of a point in time.
const BEAT: Duration = Duration::from_millis(100);
/// Points shown in a terminal.
const SHOWN: usize = 60;
const HEIGHTS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// One point: 0.1 s.
struct Point {
    /// Its end, seconds since the start.
    at: f64,
    acked_per_second: f64,
    slowest_ms: f64,
}

/// See the module's text.
pub struct Course {
    began: Instant,
    last: Instant,
    points: Vec<Point>,
    marks: Vec<Mark>,
}

impl Course {
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            began: now,
            last: now,
            points: Vec::new(),
            marks: Vec::new(),
        }
    }

    /// Records what the tally has counted. Call it often.
    pub fn look(&mut self, tally: &MessageTally) {
        let since = self.last.elapsed();
        if since < BEAT {
            return;
        }
        self.last = Instant::now();
        let recent = tally.recent_acks();
        self.points.push(Point {
            at: self.began.elapsed().as_secs_f64(),
            acked_per_second: recent.acked as f64 / since.as_secs_f64(),
            slowest_ms: f64::from(recent.slowest_ms),
        });
    }

    /// Records an event now.
    pub fn mark(&mut self, label: &str, color: usize) {
        self.marks.push(Mark {
            at: self.began.elapsed().as_secs_f64(),
            label: label.to_owned(),
            color,
        });
    }

    /// The last seconds as two lines of bars: acknowledged messages, and the slowest of them. The scale ends at a
    /// second.
    pub fn bars(&self) -> [String; 2] {
        let last = &self.points[self.points.len().saturating_sub(SHOWN)..];
        let most = self
            .points
            .iter()
            .map(|p| p.acked_per_second)
            .fold(1.0, f64::max);
        [
            last.iter()
                .map(|p| bar(p.acked_per_second / most))
                .collect(),
            // Each step is twice the one before, from 8 ms on.
            last.iter()
                .map(|p| bar(((p.slowest_ms / 8.0).max(1.0).log2() / 7.0).min(1.0)))
                .collect(),
        ]
    }

    /// Both lines as a picture.
    pub fn svg(&self) -> String {
        let series = |label: &str, color, value: fn(&Point) -> f64| Series {
            label: label.to_owned(),
            color,
            dashed: false,
            points: self.points.iter().map(|p| (p.at, value(p))).collect(),
        };
        let draw = |title, log, series| Chart {
            title,
            log,
            series: vec![series],
            marks: &self.marks,
            bands: &[],
            format: |value| value.to_string(),
        };
        let acked = "Messages acknowledged a second";
        let slowest = "The longest that one of them took, ms";
        chart::file(&[
            (
                acked,
                draw(acked, false, series(acked, 0, |p| p.acked_per_second)).svg(),
            ),
            (
                slowest,
                draw(slowest, true, series(slowest, 4, |p| p.slowest_ms.max(1.0))).svg(),
            ),
        ])
    }
}

fn bar(part: f64) -> char {
    match part <= 0.0 {
        true => ' ',
        false => HEIGHTS[((part * 8.0) as usize).min(7)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_drawn() {
        let mut course = Course::new();
        for (at, acked_per_second) in [(0.1, 3000.0), (0.2, 0.0), (0.3, 1500.0)] {
            let slowest_ms = 8.0;
            course.points.push(Point {
                at,
                acked_per_second,
                slowest_ms,
            });
        }
        course.mark("kill -9", 1);
        assert_eq!(course.bars(), ["█ ▅".to_owned(), "   ".to_owned()]);
        let svg = course.svg();
        assert_eq!(svg.matches("<g ").count(), 2);
        assert!(svg.contains("kill -9"));
    }
}
