//! Notices that a periodic task has not run, so that a server can refuse the changes that waited in its sockets meanwhile.

use std::time::{Duration, Instant};

/// The period of [`Pauses::tick`].
pub const TICK: Duration = Duration::from_millis(250);
/// A process has read its sockets after so many ticks. Ticks are counted because they slow down with a busy process.
pub const TICKS_AFTER_FREEZE: u32 = 8;
/// No tool gives up during a shorter pause: RocketMQ's shortest default timeout is this long.
const MIN_PAUSE: Duration = Duration::from_secs(3);

/// The pauses between ticks.
#[derive(Default)]
pub struct Pauses {
    last_tick: Option<Instant>,
    ticks_left: u32,
}

impl Pauses {
    fn is_pausing(&self, now: Instant) -> bool {
        self.last_tick.is_some_and(|last| now >= last + MIN_PAUSE)
    }

    /// A pause that ends with this tick stays recent for `remembered_for` further ones.
    pub fn tick(&mut self, now: Instant, remembered_for: u32) {
        self.ticks_left = match self.is_pausing(now) {
            true => remembered_for,
            false => self.ticks_left.saturating_sub(1),
        };
        self.last_tick = Some(now);
    }

    /// A request may be read before the first tick after a pause, so a pause that has not ended counts, too.
    pub fn is_recent(&self) -> bool {
        self.ticks_left > 0 || self.is_pausing(Instant::now())
    }
}
