//! Tracks the calls of this process to the real disk, so that one that never returns is noticed.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A call that works on many files or a whole segment counts only after this time.
const BULK_GRACE: Duration = Duration::from_secs(60);

/// The time from which a thread's present call counts. Each thread has its own, so calls never contend.
type Slot = Mutex<Option<Instant>>;

static SLOTS: Mutex<Vec<Weak<Slot>>> = Mutex::new(Vec::new());

thread_local! {
    static OWN: Arc<Slot> = {
        let (own, mut all) = (Arc::default(), SLOTS.lock());
        all.retain(|slot| slot.strong_count() > 0);
        all.push(Arc::downgrade(&own));
        own
    };
}

/// Marks this thread as being in a disk call until it is dropped.
pub(crate) struct RunningCall(Option<Instant>);

impl RunningCall {
    pub(crate) fn begin() -> Self {
        Self(replace(Some(Instant::now())))
    }

    pub(crate) fn begin_bulk() -> Self {
        Self(replace(Some(Instant::now() + BULK_GRACE)))
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        replace(self.0);
    }
}

fn replace(since: Option<Instant>) -> Option<Instant> {
    OWN.try_with(|own| std::mem::replace(&mut *own.lock(), since))
        .ok()?
}

pub(super) fn longest() -> Duration {
    let oldest = SLOTS
        .lock()
        .iter()
        .filter_map(|slot| *slot.upgrade()?.lock())
        .min();
    oldest.map_or(Duration::ZERO, |since| since.elapsed())
}
