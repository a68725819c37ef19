//! The heartbeats of all leaders of a process. One timer triggers them together. So a process that leads several sets
//! wakes once for all of them, and so do the processes that follow.
//!
//! A leader whose disk hangs leaves, and the others go on.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::environment::clock;

/// Sends the heartbeats of one leader. It must not wait.
pub type Beat = Box<dyn Fn() + Send + Sync>;

/// See the module's text.
#[derive(Default)]
pub struct Heartbeats {
    /// When the first leader came. Leaders with the same interval send at the same times, which are counted from here.
    began: OnceLock<Instant>,
    state: Mutex<TimedLeaders>,
    /// A leader came or left.
    changed: Notify,
}

#[derive(Default)]
struct TimedLeaders {
    leaders: Vec<Arc<Leader>>,
    /// The task with the timer runs. It ends when no leader is left.
    runs: bool,
}

struct Leader {
    every: Duration,
    next: Mutex<Instant>,
    beat: Beat,
}

/// A leader sends heartbeats as long as this lives.
pub struct Leading {
    heartbeats: Arc<Heartbeats>,
    leader: Arc<Leader>,
}

impl Heartbeats {
    /// Sends heartbeats at this interval from now on, the first one at once. The timer runs on the present runtime.
    pub fn lead(self: &Arc<Self>, every: Duration, beat: Beat) -> Leading {
        let now = clock::now();
        self.began.get_or_init(|| now);
        let leader = Arc::new(Leader {
            every,
            next: Mutex::new(now),
            beat,
        });
        let mut state = self.state.lock();
        state.leaders.push(leader.clone());
        if !std::mem::replace(&mut state.runs, true) {
            tokio::spawn(self.clone().run());
        }
        drop(state);
        self.changed.notify_one();
        Leading {
            heartbeats: self.clone(),
            leader,
        }
    }

    async fn run(self: Arc<Self>) {
        while let Some(next) = self.beat(clock::now()) {
            tokio::select! {
                () = tokio::time::sleep_until(next.into()) => {}
                () = self.changed.notified() => {}
            }
        }
    }

    /// Sends what is due. Returns the time of the next heartbeat; `None`: no leader is left, and the task ends.
    fn beat(&self, now: Instant) -> Option<Instant> {
        let leaders = {
            let mut state = self.state.lock();
            state.runs = !state.leaders.is_empty();
            state.leaders.clone()
        };
        let next = leaders.iter().map(|leader| {
            let mut next = leader.next.lock();
            if *next <= now {
                (leader.beat)();
                *next = self.after(now, leader.every);
            }
            *next
        });
        next.min()
    }

    /// The first time after `now` at which all leaders with this interval send.
    fn after(&self, now: Instant, every: Duration) -> Instant {
        let every = every.max(Duration::from_millis(1)).as_nanos();
        let began = *self.began.get_or_init(|| now);
        let since = now.saturating_duration_since(began).as_nanos();
        let wait = every - since % every;
        now + Duration::from_nanos(u64::try_from(wait).unwrap_or(u64::MAX))
    }
}

impl Drop for Leading {
    fn drop(&mut self) {
        let mut state = self.heartbeats.state.lock();
        state
            .leaders
            .retain(|leader| !Arc::ptr_eq(leader, &self.leader));
        drop(state);
        self.heartbeats.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tokio::time::sleep;

    use super::*;

    /// The times of heartbeats by leader, ms.
    type Seen = Arc<Mutex<BTreeMap<&'static str, Vec<u64>>>>;

    fn lead(heartbeats: &Arc<Heartbeats>, seen: &Seen, name: &'static str, every: u64) -> Leading {
        let (began, seen) = (*heartbeats.began.get_or_init(clock::now), seen.clone());
        let beat = move || {
            let ms = clock::since(began).as_millis() as u64;
            seen.lock().entry(name).or_default().push(ms);
        };
        heartbeats.lead(Duration::from_millis(every), Box::new(beat))
    }

    #[tokio::test(start_paused = true)]
    async fn all_leaders_of_a_process_send_at_the_same_time_whenever_they_were_elected() {
        let (heartbeats, seen) = (Arc::new(Heartbeats::default()), Seen::default());
        let first = lead(&heartbeats, &seen, "a", 100);
        sleep(Duration::from_millis(130)).await;
        let _second = lead(&heartbeats, &seen, "b", 100);
        let _slow = lead(&heartbeats, &seen, "c", 250);
        sleep(Duration::from_millis(200)).await;
        drop(first);
        sleep(Duration::from_millis(200)).await;
        let expected = BTreeMap::from([
            ("a", vec![0, 100, 200, 300]),
            ("b", vec![130, 200, 300, 400, 500]),
            ("c", vec![130, 250, 500]),
        ]);
        assert_eq!(*seen.lock(), expected);
    }

    #[tokio::test(start_paused = true)]
    async fn the_timer_ends_with_the_last_leader_and_begins_again_with_the_next() {
        let (heartbeats, seen) = (Arc::new(Heartbeats::default()), Seen::default());
        for _ in 0..2 {
            drop(lead(&heartbeats, &seen, "a", 100));
            sleep(Duration::from_millis(1)).await;
            assert!(!heartbeats.state.lock().runs);
            assert_eq!(Arc::strong_count(&heartbeats), 1, "its task has ended");
        }
        let _leads = lead(&heartbeats, &seen, "a", 100);
        sleep(Duration::from_millis(350)).await;
        assert!(seen.lock()["a"].len() >= 3);
    }
}
