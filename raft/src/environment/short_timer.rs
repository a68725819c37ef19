//! Waits of less than a millisecond. The timers of the runtime are too coarse for them.

use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::unix::AsyncFd;

use crate::environment::blocking::one_thread;
use crate::environment::clock;

/// A timer for one task. Without a file descriptor, or with a simulated clock, it uses the runtime's timers.
pub struct ShortTimer {
    fd: Option<AsyncFd<OwnedFd>>,
    /// The time that the descriptor is set to. A repeated wait for it needs no system call.
    armed: Mutex<Option<Instant>>,
}

impl ShortTimer {
    /// A timer of the runtime in which it is called.
    pub fn in_runtime() -> Self {
        let armed = Mutex::default();
        if one_thread() {
            return Self { fd: None, armed };
        }
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags).ok();
        // Deprecated for types whose file descriptor may change. This one does not change.
        #[allow(deprecated)]
        let fd = timer.and_then(|fd| AsyncFd::new(fd).ok());
        Self { fd, armed }
    }

    /// Waits until a moment that is less than a second away. `None`: waits for ever.
    pub async fn until(&self, at: Option<Instant>) {
        let Some(at) = at else {
            return std::future::pending().await;
        };
        let Some(timer) = &self.fd else {
            return tokio::time::sleep_until(at.into()).await;
        };
        let left = at.saturating_duration_since(clock::now());
        // Zero would disarm it.
        let left = left.clamp(Duration::from_nanos(1), Duration::from_millis(999));
        let once = Itimerspec {
            it_interval: Timespec::default(),
            it_value: Timespec {
                tv_sec: 0,
                tv_nsec: left.subsec_nanos().into(),
            },
        };
        let is_armed = self.armed.lock().replace(at) == Some(at);
        if !is_armed && timerfd_settime(timer, TimerfdTimerFlags::empty(), &once).is_err() {
            *self.armed.lock() = None;
            return;
        }
        // An earlier wait may have ended without a read. Then the timer counts as readable, and the read says that it
        // is not.
        while let Ok(mut ready) = timer.readable().await {
            let mut count = [0; 8];
            if ready
                .try_io(|fd| Ok(rustix::io::read(fd, &mut count)?))
                .is_ok()
            {
                ready.clear_ready();
                *self.armed.lock() = None;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_wait_is_neither_early_nor_ended_by_one_that_was_given_up() {
        let timer = ShortTimer::in_runtime();
        for _ in 0..3 {
            let long = Duration::from_millis(20);
            let given_up = timer.until(Some(Instant::now() + Duration::from_micros(50)));
            let _ = tokio::time::timeout(Duration::ZERO, given_up).await;
            std::thread::sleep(Duration::from_millis(1));
            let began = Instant::now();
            timer.until(Some(began + long)).await;
            assert!(began.elapsed() >= long);
        }
    }
}
