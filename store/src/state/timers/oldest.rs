//! The pending timers whose messages come first in the log. Every trim asks for them.
//!
//! The store is sorted by due time, so finding them reads all timers. One such pass keeps a fixed share of them in memory.
//! So the store is read a few times while the whole log is trimmed away, however many trims that takes. A stored index
//! would need no pass, but an older program would not update it, and a trim that misses a timer loses its message.

use parking_lot::Mutex;

use super::window::Window;
use crate::command::TimerKey;
use crate::error::Result;
use crate::kv::{self, Family, Kv};

/// One timer in so many is kept, within the following limits. Each takes about 20 bytes.
const SHARE: u64 = 8;
const MIN_KEPT: u64 = 1 << 12;
const MAX_KEPT: u64 = 1 << 21;

/// The position of a timer's message, and its due time.
type ByPosition = (u64, i64);

const START: ByPosition = (0, i64::MIN);

fn by_position(key: TimerKey) -> ByPosition {
    (key.physical_offset as u64, key.deliver_at_ms)
}

fn kept_of(timers: u64) -> usize {
    (timers / SHARE).clamp(MIN_KEPT, MAX_KEPT) as usize
}

/// See the module's text.
pub(super) struct OldestTimers {
    window: Mutex<Window<ByPosition>>,
    /// Locked while the store is read. Apply never waits for it.
    loading: Mutex<()>,
}

impl OldestTimers {
    pub fn new() -> Self {
        Self {
            window: Mutex::new(Window::new(START)),
            loading: Mutex::default(),
        }
    }

    pub fn reset(&self) {
        *self.window.lock() = Window::new(START);
    }

    /// Follows changes that apply has written to a store with about so many `timers`.
    pub fn follow(&self, changes: impl Iterator<Item = (TimerKey, bool)>, timers: u64) {
        let changes = changes.map(|(key, pends)| (by_position(key), pends));
        self.window.lock().follow(changes, kept_of(timers));
    }

    /// The first timers before a position in the order of the log, up to `limit`, and whether these are all. The list is
    /// empty only if there is none.
    pub fn before(
        &self,
        kv: &dyn Kv,
        timers: u64,
        position: u64,
        limit: usize,
    ) -> Result<(Vec<TimerKey>, bool)> {
        let _one = self.loading.lock();
        loop {
            let mut window = self.window.lock();
            let keys = window.keys.range(..(position, i64::MIN)).take(limit.max(1));
            let found = Vec::from_iter(keys.map(|&(position, deliver_at_ms)| TimerKey {
                deliver_at_ms,
                physical_offset: position as i64,
            }));
            let is_covered = window.end.is_none_or(|(end, _)| position <= end);
            if is_covered || !found.is_empty() {
                let are_all = is_covered && found.len() < limit;
                return Ok((found, are_all));
            }
            // An end that does not move meanwhile, and that the new one cannot lie before.
            *window = Window::new(START);
            window.meanwhile = Some(Vec::new());
            drop(window);
            let read = read_oldest(kv, kept_of(timers));
            let (keys, end) = read.inspect_err(|_| self.reset())?;
            let keys = keys.into_iter().collect();
            self.window.lock().loaded(keys, end);
        }
    }
}

/// The first `count` timers, unsorted, and the one after them.
fn read_oldest(kv: &dyn Kv, count: usize) -> Result<(Vec<ByPosition>, Option<ByPosition>)> {
    let (mut keys, mut end) = (Vec::new(), None);
    let shorten = |keys: &mut Vec<ByPosition>| {
        let next = *keys.select_nth_unstable(count).1;
        keys.truncate(count);
        Some(next)
    };
    kv::for_each(kv, Family::Timers, |key, _| {
        let key = TimerKey::decode(key).map(by_position);
        keys.extend(key.filter(|key| end.is_none_or(|end| *key < end)));
        if keys.len() >= count + count / 2 {
            end = shorten(&mut keys);
        }
        Ok(())
    })?;
    if keys.len() > count {
        end = shorten(&mut keys);
    }
    Ok((keys, end))
}
