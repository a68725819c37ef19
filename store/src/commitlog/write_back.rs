//! Even write-back of a busy log. Without it each fsync of `ASYNC_FLUSH` gives the disk half a second of messages at once, and the
//! senders feel that burst.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use super::LogShared;

/// Only whole steps are written back, so that no append meets a page that is on its way to the disk. It would wait on some devices.
const STEP: u64 = 1024 * 1024;
/// The time between two checks for a whole step.
const CHECK_EVERY: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct WriteBack {
    /// The position up to which the write-back was started.
    started: u64,
    /// More than a step was left for the last fsync. Other logs need no wake-ups between their fsyncs.
    is_busy: bool,
}

impl WriteBack {
    /// Waits for `interval`, and starts the write-back meanwhile. Returns whether `stop` has ended the wait.
    pub fn wait(&mut self, log: &LogShared, stop: &Receiver<()>, interval: Duration) -> bool {
        let began = Instant::now();
        loop {
            let left = interval.saturating_sub(began.elapsed());
            let is_last = !self.is_busy || left <= CHECK_EVERY;
            let pause = if is_last { left } else { CHECK_EVERY };
            if stop.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                return true;
            }
            let durable = log.progress.durable.load(Ordering::Acquire);
            let written = log.progress.written.load(Ordering::Acquire);
            if is_last {
                self.is_busy = written.saturating_sub(durable) > STEP;
                return false;
            }
            let Range { mut start, end } = self.next(durable, written);
            while start < end
                && let Some(segment) = log.segments.containing(start)
            {
                let until = end.min(segment.base + segment.size);
                (segment.file).start_write_back(start - segment.base, until - start);
                start = until;
            }
        }
    }

    /// Returns the positions that are due. After a truncation `written` may lie before those that were started.
    fn next(&mut self, durable: u64, written: u64) -> Range<u64> {
        let end = written - written % STEP;
        let start = std::mem::replace(&mut self.started, end);
        start.max(durable).min(end)..end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_whole_step_is_written_back_once_unless_it_is_durable() {
        let mut write_back = WriteBack::default();
        assert!(write_back.next(0, STEP - 1).is_empty());
        assert_eq!(write_back.next(10, 2 * STEP + 5), 10..2 * STEP);
        assert!(write_back.next(10, 2 * STEP + 9).is_empty());
        assert_eq!(write_back.next(3 * STEP, 5 * STEP), 3 * STEP..5 * STEP);
        // A truncation.
        assert!(write_back.next(3 * STEP, 3 * STEP + 1).is_empty());
        assert_eq!(write_back.next(3 * STEP, 4 * STEP), 3 * STEP..4 * STEP);
    }
}
