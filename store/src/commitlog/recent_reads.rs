//! The stretches of a segment that readers have just verified and read into memory. Other readers take their messages
//! from there without a system call.
//!
//! The kernel does not promise to keep the pages. But it frees mapped pages that were just used last of all. If it has
//! freed one, the reader waits for the disk, as the write of a slow consumer's answer does.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// For so long the pages of a stretch count as in memory.
const STAYS: Duration = Duration::from_secs(1);
/// Stretches of one segment. The oldest one gives way.
const MAX_STRETCHES: usize = 64;

/// Byte positions with the time of their read, newest first.
#[derive(Default)]
pub struct RecentReads(Mutex<VecDeque<(Range<u64>, Instant)>>);

impl RecentReads {
    /// These bytes are verified and in memory.
    pub fn note(&self, stretch: Range<u64>, now: Instant) {
        let mut all = self.0.lock();
        all.truncate(MAX_STRETCHES - 1);
        all.push_front((stretch, now));
    }

    /// The newest stretch that has all of these bytes.
    pub fn containing(&self, bytes: &Range<u64>, now: Instant) -> Option<Range<u64>> {
        let all = self.0.lock();
        let fresh = all.iter().take_while(|(_, read)| now < *read + STAYS);
        let mut fresh = fresh.map(|(stretch, _)| stretch);
        let found = fresh.find(|stretch| stretch.start <= bytes.start && bytes.end <= stretch.end);
        found.cloned()
    }

    /// Forgets all stretches.
    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stretch_counts_for_a_moment_and_for_whole_records_only() {
        let (recent, now) = (RecentReads::default(), Instant::now());
        recent.note(100..200, now);
        assert_eq!(recent.containing(&(100..200), now), Some(100..200));
        assert_eq!(recent.containing(&(99..110), now), None);
        assert_eq!(recent.containing(&(190..201), now), None);
        assert_eq!(recent.containing(&(110..120), now + STAYS), None);
        (0..MAX_STRETCHES).for_each(|_| recent.note(0..1, now));
        assert_eq!(recent.containing(&(110..120), now), None);
    }
}
