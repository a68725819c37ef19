//! The arithmetic of jumps in queue offsets.
//!
//! A set that may have lost messages which consumers have read lets its queues go on at higher offsets. Consumers keep their
//! offsets in memory or in files of their own, and a pull does not say from which log its offset comes. So only an offset that
//! is never used again is safe for every client.
//!
//! The new offset comes from the time, which advances faster than any queue. So it is also above the offsets of an earlier
//! successor of the same log, of which this one knows nothing.

use std::ops::Range;

/// The lowest offset after a jump, and the width of a jump that the time does not carry beyond the queue's end.
pub const MIN_JUMP: i64 = 1_000_000_000;
/// Every jump ends at a multiple of this. Readers recognise a jump by that when the log no longer has it.
const STEP: i64 = 1_000_000;
/// The offset that stands for the time grows by so much each millisecond: two million messages a second in one queue.
const OFFSETS_A_MS: i64 = 2_000;
/// 2026-01-01, in ms since 1970.
const EPOCH_MS: i64 = 1_767_225_600_000;
/// The offsets that stand for a time. No queue reaches the first one without a jump. The last one is reached in 2150, and
/// leaves room below 2^53, the largest integer that JavaScript and many JSON parsers hold exactly.
const TIME_SCALE: Range<i64> = 1_000_000_000_000..7_880_000_000_000_000;

/// The offset at which a queue that ends at `end` goes on, for a jump at the time `now_ms`.
pub fn target(end: i64, now_ms: i64) -> i64 {
    let elapsed = now_ms.saturating_sub(EPOCH_MS);
    let by_time = elapsed.saturating_mul(OFFSETS_A_MS);
    let by_time = by_time.clamp(TIME_SCALE.start, TIME_SCALE.end) / STEP * STEP;
    match by_time > end {
        true => by_time,
        // The clock is behind that of an earlier jump.
        false => end.saturating_add(MIN_JUMP + STEP) / STEP * STEP,
    }
}

/// Whether a jump may have ended at this offset. It is also true for one in a million offsets behind a jump.
pub fn is_target(offset: i64) -> bool {
    offset >= MIN_JUMP && offset % STEP == 0
}

/// Whether these offsets without a message can be a jump. Earlier programs added [`MIN_JUMP`] to the queue's end.
pub fn is_jump(gap: &Range<i64>) -> bool {
    is_target(gap.end) || gap.end.saturating_sub(gap.start) >= MIN_JUMP
}

/// Whether only a queue that has jumped can have this offset.
pub fn is_after_jump(offset: i64) -> bool {
    (TIME_SCALE.start..1 << 53).contains(&offset)
}

/// Whether a consumer got this offset through a jump that its queue has not made. The queue has no message in `unused`. Offsets
/// near its bounds are no proof: they come from lost messages, or from a tool that counts back from the queue's end.
pub fn is_of_other_jump(offset: i64, unused: &Range<i64>) -> bool {
    let inner = unused.start.saturating_add(STEP / 2)..unused.end.saturating_sub(STEP / 2);
    is_after_jump(offset) && inner.contains(&offset)
}

/// The number of messages that these offsets had, for a reader who cannot see their gaps. Across a jump it is a lower bound.
pub fn count_at_least(offsets: Range<i64>) -> i64 {
    let width = offsets.end.saturating_sub(offsets.start).max(0);
    match offsets.end >= MIN_JUMP && is_jump(&offsets) {
        true => (offsets.end % STEP).min(width % MIN_JUMP),
        false => width,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_800_000_000_000;

    #[test]
    fn a_later_jump_passes_all_offsets_of_an_earlier_one() {
        let first = target(7, NOW_MS);
        let read_within_a_minute = first + 60 * 1_900_000;
        for known_end in [7, first, first + 5] {
            assert!(target(known_end, NOW_MS + 60_000) > read_within_a_minute);
        }
    }

    #[test]
    fn no_clock_makes_a_jump_go_back_or_beyond_what_javascript_holds() {
        for now_ms in [i64::MIN, 0, NOW_MS, i64::MAX] {
            let mut end = target(0, NOW_MS) + 3;
            for _ in 0..3 {
                let next = target(end, now_ms);
                assert!(next >= end + MIN_JUMP, "{now_ms}");
                assert!(is_target(next) && is_after_jump(next), "{next}");
                end = next + 3;
            }
        }
    }

    #[test]
    fn a_jump_counts_as_no_messages() {
        let first = target(7, NOW_MS);
        assert_eq!(count_at_least(7..first), 0);
        assert_eq!(count_at_least(7..first + 40), 40);
        assert_eq!(count_at_least(first + 2..first + 40), 38);
        assert_eq!(count_at_least(7..7 + MIN_JUMP + 40), 40);
        assert_eq!(count_at_least(7..3_000_000), 2_999_993);
        assert_eq!(count_at_least(i64::MIN..0), i64::MAX);
    }
}
