//! Tests that trims and statistics seldom read all timers.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::world::Rng;
use crate::kv::{Batch, Family, FrozenKv, Kv, MemoryKv, Pair};
use crate::{AppliedState, Result, TimerKey};

const TIMERS: usize = 40_000;

#[derive(Default)]
struct CountingKv {
    kv: MemoryKv,
    rows_read: AtomicUsize,
    /// Runs once, when a scan has read its rows.
    during_scan: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl Kv for CountingKv {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.kv.get(family, key)
    }
    fn scan(&self, family: Family, from: &[u8], limit: usize) -> Result<Vec<Pair>> {
        let pairs = self.kv.scan(family, from, limit)?;
        self.rows_read.fetch_add(pairs.len(), Ordering::Relaxed);
        if let Some(change) = self.during_scan.lock().take() {
            change();
        }
        Ok(pairs)
    }
    fn write(&self, batch: &Batch) -> Result<()> {
        self.kv.write(batch)
    }
    fn flush(&self) -> Result<()> {
        self.kv.flush()
    }
    fn freeze(&self, dir: &Path) -> Result<FrozenKv> {
        self.kv.freeze(dir)
    }
}

#[derive(Clone)]
struct Replica {
    kv: Arc<CountingKv>,
    state: Arc<AppliedState>,
}

impl Replica {
    fn open(kv: Arc<CountingKv>) -> Self {
        let state = Arc::new(AppliedState::load(kv.clone()).unwrap());
        Self { kv, state }
    }

    /// A timer at each position from 1 on.
    fn with_timers() -> (Self, BTreeSet<(i64, i64)>) {
        let (replica, mut rng) = (Self::open(Arc::default()), Rng(1));
        let all = (1..=TIMERS as i64).map(|at| (at, 1_000 + rng.below(1 << 30) as i64));
        let all = BTreeSet::from_iter(all);
        all.iter()
            .for_each(|timer| replica.apply(*timer, Some(b"hash")));
        (replica, all)
    }

    fn apply(&self, (physical_offset, deliver_at_ms): (i64, i64), value: Option<&[u8]>) {
        let key = TimerKey {
            deliver_at_ms,
            physical_offset,
        };
        let mut batch = Batch::default();
        match value {
            Some(value) => batch.put(Family::Timers, key.encode(), value),
            None => batch.delete(Family::Timers, key.encode()),
        }
        self.kv.write(&batch).unwrap();
        self.state.timers().written(&batch);
    }

    fn first_before(&self, position: i64, limit: usize) -> Vec<(i64, i64)> {
        let keys = self
            .state
            .timers()
            .first_before(position as u64, limit)
            .unwrap();
        keys.iter()
            .map(|key| (key.physical_offset, key.deliver_at_ms))
            .collect()
    }

    fn take_rows_read(&self) -> usize {
        self.kv.rows_read.swap(0, Ordering::Relaxed)
    }
}

#[test]
fn a_hundred_trims_find_every_timer_in_a_few_passes() {
    let (replica, mut pending) = Replica::with_timers();
    let mut end = TIMERS as i64;
    for position in (0..=TIMERS as i64).step_by(TIMERS / 100) {
        while let found @ [_, ..] = &replica.first_before(position, 150)[..] {
            for timer in found {
                assert_eq!(Some(*timer), pending.pop_first());
                end += 1;
                replica.apply(*timer, None);
                replica.apply((end, timer.1), Some(b"hash"));
                pending.insert((end, timer.1));
            }
        }
        assert_eq!(pending.first().unwrap().0, position.max(1));
    }
    assert!(replica.take_rows_read() <= 9 * TIMERS);
    assert_eq!(
        replica.state.timers().before(u64::MAX).unwrap().len(),
        TIMERS
    );
}

#[test]
fn changes_behind_a_running_pass_are_not_missed() {
    let (replica, _) = Replica::with_timers();
    let (removed, added) = ((0, 1), (0, 2));
    replica.apply(removed, Some(b"hash"));
    let apply = replica.clone();
    *replica.kv.during_scan.lock() = Some(Box::new(move || {
        apply.apply(removed, None);
        apply.apply(added, Some(b"hash"));
    }));
    assert_eq!(replica.first_before(1, 9), [added]);
}

#[test]
fn statistics_do_not_read_all_timers() {
    let (replica, mut pending) = Replica::with_timers();
    replica.apply((50_000, 2_000), Some(b""));
    replica.apply(pending.pop_first().unwrap(), None);
    for replica in [Replica::open(replica.kv.clone()), replica] {
        replica.take_rows_read();
        assert_eq!(replica.state.timers().count().unwrap(), TIMERS as u64);
        assert_eq!(replica.state.timers().with_delay_level().unwrap(), [50_000]);
        assert!(replica.take_rows_read() < TIMERS / 8);
    }
}
