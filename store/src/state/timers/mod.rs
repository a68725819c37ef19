//! Pending timers, for delivering, moving and recalling delayed messages.
//!
//! All timers are in the metadata store, sorted by due time. Delivered ones leave deletion marks at the beginning,
//! which slow down every scan until RocksDB compacts them. So the earliest timers are kept in memory, and the store is
//! read from there on. Apply updates the memory after it has written a change.

mod oldest;
mod window;

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_remoting::message::{StoredRecord, properties};
use raftmq_remoting::names::TIMER_TOPIC;

use self::oldest::OldestTimers;
use self::window::Window;
use crate::command::TimerKey;
use crate::error::{Result, StoreError};
use crate::key_index::key_hash;
use crate::kv::{self, Batch, Family, Kv};

/// Timers read from the store at once. At most twice as many are in memory.
const LOAD: usize = 4096;

/// Less than every other key.
const START: TimerKey = TimerKey {
    deliver_at_ms: 0,
    physical_offset: 0,
};

/// Up to so many timers are counted one by one.
const COUNTED_EXACTLY: u64 = 4 * LOAD as u64;

/// Totals of the pending timers, so that statistics need not read them all.
#[derive(Default)]
struct Summary {
    /// Additions less removals. It is off if a command names a timer twice.
    count: u64,
    /// No timer with a delay level is due later.
    last_level_ms: Option<i64>,
}

impl Summary {
    /// `value` is `None` for a removal.
    fn follow(&mut self, key: TimerKey, value: Option<&[u8]>) {
        self.count = self.count.saturating_add_signed(value.map_or(-1, |_| 1));
        if value.is_some_and(<[u8]>::is_empty) {
            self.last_level_ms = self.last_level_ms.max(Some(key.deliver_at_ms));
        }
    }
}

/// See the module's text.
pub struct Timers {
    kv: Arc<dyn Kv>,
    summary: Mutex<Summary>,
    oldest: OldestTimers,
    /// The earliest timers.
    window: Mutex<Window<TimerKey>>,
    /// Locked while the store is read. Apply never waits for it.
    loading: Mutex<()>,
}

impl Timers {
    pub(crate) fn new(kv: Arc<dyn Kv>) -> Self {
        Self {
            kv,
            summary: Mutex::default(),
            oldest: OldestTimers::new(),
            window: Mutex::new(Window::new(START)),
            loading: Mutex::new(()),
        }
    }

    /// Reads every timer: at a start, and after the content of the store was replaced.
    pub(crate) fn reload(&self) -> Result<()> {
        *self.window.lock() = Window::new(START);
        self.oldest.reset();
        let mut summary = Summary::default();
        kv::for_each(self.kv.as_ref(), Family::Timers, |key, value| {
            if let Some(key) = TimerKey::decode(key) {
                summary.follow(key, Some(value));
            }
            Ok(())
        })?;
        *self.summary.lock() = summary;
        Ok(())
    }

    /// Follows a batch that apply has written.
    pub(crate) fn written(&self, batch: &Batch) {
        let rows = batch.changes.iter().filter(|row| row.0 == Family::Timers);
        let rows =
            rows.filter_map(|(_, key, value)| Some((TimerKey::decode(key)?, value.as_deref())));
        if rows.clone().next().is_none() {
            return;
        }
        let count = {
            let mut summary = self.summary.lock();
            rows.clone()
                .for_each(|(key, value)| summary.follow(key, value));
            summary.count
        };
        let changes = rows.map(|(key, value)| (key, value.is_some()));
        self.window.lock().follow(changes.clone(), 2 * LOAD);
        self.oldest.follow(changes, count);
    }

    fn load_more(&self) -> Result<()> {
        let Some(end) = ({
            let mut window = self.window.lock();
            window.meanwhile = window.end.map(|_| Vec::new());
            window.end
        }) else {
            return Ok(());
        };
        let pairs = self.kv.scan(Family::Timers, &end.encode(), LOAD);
        let keys = pairs.map(|pairs| {
            let keys = pairs.iter().map(|(key, _)| TimerKey::decode(key));
            keys.collect::<Option<BTreeSet<_>>>()
        });
        let mut window = self.window.lock();
        match keys {
            Ok(Some(keys)) => {
                let end = keys
                    .last()
                    .filter(|_| keys.len() == LOAD)
                    .map(|last| TimerKey {
                        physical_offset: last.physical_offset.saturating_add(1),
                        ..*last
                    });
                window.loaded(keys, end);
                Ok(())
            }
            Ok(None) => {
                window.meanwhile = None;
                Err(StoreError::corrupt("metadata: timers", "an invalid key"))
            }
            Err(e) => {
                window.meanwhile = None;
                Err(e)
            }
        }
    }

    /// Timers due at `now_ms`, earliest first. May read the metadata store: not for async threads.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn due(&self, now_ms: i64, limit: usize) -> Result<Vec<TimerKey>> {
        let _one = self.loading.lock();
        loop {
            {
                let window = self.window.lock();
                let due = window.keys.iter().take_while(|k| k.deliver_at_ms <= now_ms);
                let due: Vec<TimerKey> = due.take(limit).copied().collect();
                let has_all = window.end.is_none_or(|end| end.deliver_at_ms > now_ms);
                if due.len() >= limit || has_all {
                    return Ok(due);
                }
            }
            self.load_more()?;
        }
    }

    /// As [`Self::due`], but only timers after `after`. Always reads the metadata store.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn due_after(&self, after: TimerKey, now_ms: i64, limit: usize) -> Result<Vec<TimerKey>> {
        let next = TimerKey {
            physical_offset: after.physical_offset.saturating_add(1),
            ..after
        };
        let pairs = self.kv.scan(Family::Timers, &next.encode(), limit)?;
        let keys = pairs.iter().filter_map(|(key, _)| TimerKey::decode(key));
        Ok(keys.take_while(|k| k.deliver_at_ms <= now_ms).collect())
    }

    /// When the earliest timer is due, milliseconds since the epoch. May read the metadata store.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn next_ms(&self) -> Result<Option<i64>> {
        let _one = self.loading.lock();
        loop {
            {
                let window = self.window.lock();
                if let Some(first) = window.keys.first() {
                    return Ok(Some(first.deliver_at_ms));
                }
                if window.end.is_none() {
                    return Ok(None);
                }
            }
            self.load_more()?;
        }
    }

    /// The first pending timers whose message lies before a position, in the order of the log. It may return fewer than
    /// `limit`, and none only if there is none. Seldom reads every timer: not for async threads.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn first_before(&self, position: u64, limit: usize) -> Result<Vec<TimerKey>> {
        Ok(self.oldest_before(position, limit)?.0)
    }

    fn oldest_before(&self, position: u64, limit: usize) -> Result<(Vec<TimerKey>, bool)> {
        let count = self.summary.lock().count;
        self.oldest.before(self.kv.as_ref(), count, position, limit)
    }

    /// All pending timers whose message lies before a position, unsorted. If they are many, it reads every timer: not for
    /// async threads.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn before(&self, position: u64) -> Result<Vec<TimerKey>> {
        if let (all, true) = self.oldest_before(position, usize::MAX)? {
            return Ok(all);
        }
        let mut found = Vec::new();
        kv::for_each(self.kv.as_ref(), Family::Timers, |key, _| {
            let key = TimerKey::decode(key);
            found.extend(key.filter(|key| (key.physical_offset as u64) < position));
            Ok(())
        })?;
        Ok(found)
    }

    /// The positions of the pending messages with a delay level, sorted. Reads the timers up to the last of them: not
    /// for async threads.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn with_delay_level(&self) -> Result<Vec<i64>> {
        let mut found = Vec::new();
        let Some(last_ms) = self.summary.lock().last_level_ms else {
            return Ok(found);
        };
        kv::for_each_while(self.kv.as_ref(), Family::Timers, |key, value| {
            let key = TimerKey::decode(key);
            found.extend(
                key.filter(|_| value.is_empty())
                    .map(|key| key.physical_offset),
            );
            Ok(key.is_none_or(|key| key.deliver_at_ms <= last_ms))
        })?;
        found.sort_unstable();
        Ok(found)
    }

    /// Number of pending timers, for statistics. May read the metadata store: not for async threads.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn count(&self) -> Result<u64> {
        let running = self.summary.lock().count;
        if running > COUNTED_EXACTLY {
            return Ok(running);
        }
        let mut count = 0;
        kv::for_each(self.kv.as_ref(), Family::Timers, |_, _| {
            count += 1;
            Ok(())
        })?;
        Ok(count)
    }

    /// The timers of this list that are still pending. Reads the metadata store.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn still_pending(&self, keys: Vec<TimerKey>) -> Result<Vec<TimerKey>> {
        let mut pending = Vec::with_capacity(keys.len());
        for key in keys {
            if self.kv.get(Family::Timers, &key.encode())?.is_some() {
                pending.push(key);
            }
        }
        Ok(pending)
    }

    /// Timers of arbitrary time, due in `[from_ms, to_ms]`, that may belong to this topic and unique id. The caller
    /// compares the message. Reads every timer in that range: not for async threads.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn like(&self, topic: &str, id: &str, from_ms: i64, to_ms: i64) -> Result<Vec<TimerKey>> {
        let want = key_hash(topic, id).to_be_bytes();
        let mut found = Vec::new();
        let mut from = TimerKey {
            deliver_at_ms: from_ms,
            physical_offset: 0,
        };
        loop {
            let pairs = self.kv.scan(Family::Timers, &from.encode(), LOAD)?;
            for (key, value) in &pairs {
                let Some(key) = TimerKey::decode(key) else {
                    continue;
                };
                if key.deliver_at_ms > to_ms {
                    return Ok(found);
                }
                found.extend((value[..] == want).then_some(key));
                from = TimerKey {
                    physical_offset: key.physical_offset.saturating_add(1),
                    ..key
                };
            }
            if pairs.len() < LOAD {
                return Ok(found);
            }
        }
    }
}

/// The value stored with a timer: a hash of topic and unique id, for recalling it. Empty for a delay level, which
/// cannot be recalled.
pub(crate) fn value_of(view: &StoredRecord<'_>) -> Vec<u8> {
    if view.topic() != TIMER_TOPIC {
        return Vec::new();
    }
    let names = [properties::REAL_TOPIC, properties::UNIQ_KEY];
    match names.map(|name| view.property(name)) {
        [Some(topic), Some(id)] => key_hash(topic, id).to_be_bytes().to_vec(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::MemoryKv;

    struct World {
        kv: Arc<dyn Kv>,
        timers: Timers,
    }

    impl World {
        fn new() -> Self {
            let kv: Arc<dyn Kv> = Arc::new(MemoryKv::default());
            let timers = Timers::new(kv.clone());
            Self { kv, timers }
        }

        /// As apply does it.
        fn change(&self, add: &[TimerKey], remove: &[TimerKey]) {
            let mut batch = Batch::default();
            let hash = key_hash("T", "id").to_be_bytes();
            add.iter()
                .for_each(|k| batch.put(Family::Timers, k.encode(), hash));
            remove
                .iter()
                .for_each(|k| batch.delete(Family::Timers, k.encode()));
            self.kv.write(&batch).unwrap();
            self.timers.written(&batch);
        }
    }

    fn key(at: i64, position: i64) -> TimerKey {
        TimerKey {
            deliver_at_ms: at,
            physical_offset: position,
        }
    }

    #[test]
    fn what_is_due_behind_a_timer_is_found_without_those_before_it() {
        let world = World::new();
        let all: Vec<TimerKey> = (1..=9).map(|n| key(n / 3, n)).collect();
        world.change(&all, &[]);
        let after = |nth: usize, now_ms, limit| {
            let due = world.timers.due_after(all[nth], now_ms, limit);
            due.unwrap()
        };
        assert_eq!(after(1, 2, 100), all[2..8]);
        assert_eq!(after(1, 2, 2), all[2..4]);
        assert_eq!(after(7, 2, 100), []);
    }

    #[test]
    fn what_memory_says_is_what_the_store_holds() {
        let world = World::new();
        let mut pending = BTreeSet::new();
        let mut random = 7_u64;
        let mut next = |below: u64| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (random >> 33) % below
        };
        let mut now = 0;
        for round in 0..3_000 {
            let add: Vec<_> = (0..next(24))
                .map(|n| key(now + next(60_000) as i64, round * 100 + n as i64))
                .collect();
            world.change(&add, &[]);
            pending.extend(add);
            now += next(30) as i64;
            // Some are moved or taken back before their time.
            let early: Vec<_> = pending
                .iter()
                .skip(next(500) as usize)
                .take(1)
                .copied()
                .collect();
            world.change(&[], &early);
            early.iter().for_each(|k| {
                pending.remove(k);
            });
            let limit = 1 + next(300) as usize;
            let due = world.timers.due(now, limit).unwrap();
            let want = pending.iter().take_while(|k| k.deliver_at_ms <= now);
            assert!(want.take(limit).eq(due.iter()), "round {round}");
            if round % 3 > 0 {
                world.change(&[], &due);
                due.iter().for_each(|k| {
                    pending.remove(k);
                });
            }
            let first = pending.first().map(|k| k.deliver_at_ms);
            assert_eq!(world.timers.next_ms().unwrap(), first);
            assert!(world.timers.window.lock().keys.len() <= 2 * LOAD + 24);
        }
        assert!(pending.len() > 2 * LOAD, "the window was the smaller one");
        world.timers.reload().unwrap();
        let all = world.timers.due(i64::MAX, usize::MAX).unwrap();
        assert!(all.iter().eq(pending.iter()));
    }

    #[test]
    fn timers_are_found_by_what_they_are() {
        let world = World::new();
        let mine: Vec<_> = (0..10_000).map(|n| key(1_000 + n, n)).collect();
        world.change(&mine, &[]);
        let like = |topic, from, to| world.timers.like(topic, "id", from, to).unwrap();
        assert_eq!(like("T", 0, i64::MAX).len(), 10_000);
        assert_eq!(like("T", 1_005, 1_006), [key(1_005, 5), key(1_006, 6)]);
        assert!(like("U", 0, i64::MAX).is_empty());
        world.change(&[], &mine[..9_000]);
        let left = world.timers.still_pending(mine[8_999..9_002].to_vec());
        assert_eq!(left.unwrap(), mine[9_000..9_002]);
        assert_eq!(world.timers.before(9_001).unwrap().len(), 1);
    }
}
