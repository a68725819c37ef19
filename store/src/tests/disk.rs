//! Realistic failures of a disk: an fsync that fails while the next one succeeds, a sector that is unreadable until it
//! is written, and an open that the system refuses.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::crash::seeds;
use super::reference::dir;
use super::world::World;
use crate::commitlog::FlushPolicy;
use crate::commitlog::format::EntryHeader;
use crate::housekeeping::Housekeeper;
use crate::scrub::{HousekeepingCounters, Scrubber};
use crate::snapshots::Snapshots;
use crate::testing::{Crash, FaultOp};
use crate::vfs::FileSystem;

/// An fsync fails and the process ends. It is started again in the same boot, where the whole log is still readable,
/// and continues. Then the power fails.
fn failed_syncs(seeds: std::ops::Range<u64>) -> (u32, Vec<String>) {
    let (mut tried, mut wrong) = (0, Vec::new());
    for seed in seeds {
        let mut world = World::new(seed, FlushPolicy::Sync);
        world.open().expect("opens");
        for _ in 0..20 + seed % 60 {
            world.operate().expect("operates");
        }
        world.fs.fail(FaultOp::Sync, seed % 3, ErrorKind::Other);
        if (0..80).all(|_| world.operate().is_ok()) {
            continue;
        }
        // If the kernel dropped the pages from memory as well, the marker reveals it. Another test covers that.
        if world.crash(Crash::Kill).is_err() {
            continue;
        }
        tried += 1;
        if let Err(why) = world.crash(Crash::Power) {
            wrong.push(format!("seed {seed}: {why}"));
        }
    }
    (tried, wrong)
}

#[test]
fn what_a_failed_fsync_left_in_the_page_cache_is_written_again() {
    let (tried, wrong) = failed_syncs(seeds(300));
    assert!(tried > 100, "only {tried} failed");
    assert_eq!(wrong, Vec::<String>::new());
}

/// The control: without the rewrite the same histories lose acknowledged entries.
#[cfg(feature = "sabotage")]
#[test]
#[ignore = "breaks a promise of the whole process: run it alone"]
fn a_start_that_trusts_the_page_cache_is_caught() {
    crate::testing::sabotage::choose(Some(crate::testing::sabotage::Sabotage::TrustPageCache));
    let (tried, wrong) = failed_syncs(0..300);
    crate::testing::sabotage::choose(None);
    assert!(wrong.len() > 10, "{} of {tried}", wrong.len());
}

#[test]
fn a_short_log_is_not_checked_all_the_time() {
    let mut world = World::new(1, FlushPolicy::Async);
    world.open().expect("opens");
    for _ in 0..50 {
        world.operate().expect("operates");
    }
    world.step();
    world.apply_all();
    let begin = Instant::now();
    let mut housekeeper = Housekeeper::new(world.store(), 8 << 20, begin);
    let progress = housekeeper.progress();
    let mut passes_until = |seconds| {
        for second in seconds {
            housekeeper.tick(begin + Duration::from_secs(second));
        }
        progress.scrub_passes.load(Ordering::Relaxed)
    };
    assert_eq!([passes_until(1..60), passes_until(60..100)], [1, 2]);
}

#[test]
fn a_pass_ends_at_a_state_that_ends_between_two_segments() {
    let boundary = super::world::SEGMENT;
    let mut world = World::new(1, FlushPolicy::Sync);
    world.open().expect("opens");
    while world.store().log.end() <= boundary {
        world.append().expect("appends");
        world.step();
    }
    // As after a start that has restored the metadata from a snapshot.
    let store = world.store();
    store.log.set_committed(boundary, 0);
    let progress = HousekeepingCounters::default();
    let scrubbed = Scrubber::new(8 << 20).run(
        Duration::from_secs(1),
        &store.log,
        &store.queues,
        &store.keys,
        boundary,
        &progress,
    );
    scrubbed.expect("the pad is no error");
    let end_of_entries = progress.scrub_position.load(Ordering::Relaxed);
    assert!((1..boundary).contains(&end_of_entries), "there is a pad");
    assert_eq!(progress.scrub_passes.load(Ordering::Relaxed), 1);
    assert!(store.log.damage().is_empty());
}

#[test]
fn a_sector_that_cannot_be_read_is_damage_and_is_whole_after_a_repair() {
    let mut repaired = 0;
    for seed in 0..30 {
        let mut world = World::new(seed, FlushPolicy::Sync);
        world.open().expect("opens");
        for _ in 0..150 {
            world.operate().expect("operates");
        }
        world.step();
        world.apply_all();
        let start = world.store().log.start();
        let end = world.store().log.end();
        // Within an entry: nothing lies behind the pad of a segment.
        let places: Vec<u64> = world
            .entries
            .iter()
            .filter_map(|bytes| EntryHeader::decode(bytes))
            .map(|header| header.position)
            .filter(|at| (start..end.saturating_sub(30_000)).contains(at))
            .collect();
        let Some(place) = places
            .get(world.rng.below(places.len() as u64) as usize)
            .copied()
        else {
            continue;
        };
        let segment = super::world::SEGMENT;
        let name = crate::commitlog::format::segment_name(place / segment * segment);
        let path = dir().join("commitlog/segments").join(name);
        world.fs.spoil(&path, place % segment, 1).expect("spoiled");
        // The scrubber finds the damage and continues behind it.
        let passes = |world: &World| {
            let progress = world.scrubbed().expect("runs");
            progress
                .scrub_passes
                .load(std::sync::atomic::Ordering::Relaxed)
        };
        let before = passes(&world);
        for _ in 0..12 {
            world.tick().expect("ticks");
        }
        assert!(
            passes(&world) > before,
            "seed {seed}: it never came past it"
        );
        if place < world.store().log.start() {
            continue;
        }
        assert!(
            !world.store().log.damage().is_empty(),
            "seed {seed}: not noted"
        );
        let mut rounds = 0;
        while let Some(range) = world.store().log.damage().first().copied() {
            let inside = world.entries.iter().filter(|bytes| {
                let header = EntryHeader::decode(bytes).expect("an entry");
                (range.from..range.to).contains(&header.position)
            });
            let inside: Vec<_> = inside.cloned().collect();
            let done = world.store().log.repair(range, &inside);
            done.unwrap_or_else(|e| panic!("seed {seed}: {range:?}: {e}"));
            rounds += 1;
            assert!(rounds < 20, "seed {seed}: {range:?} is never whole");
        }
        repaired += 1;
        world.check().unwrap_or_else(|e| panic!("seed {seed}: {e}"));
        world
            .crash(Crash::Power)
            .unwrap_or_else(|e| panic!("seed {seed}: {e}"));
    }
    assert!(repaired > 10, "{repaired}");
}

#[test]
fn a_bad_sector_under_a_consume_queue_is_written_anew_from_the_log() {
    let mut repaired = 0;
    for seed in 0..30 {
        let mut world = World::new(seed, FlushPolicy::Sync);
        world.open().expect("opens");
        for _ in 0..150 {
            world.operate().expect("operates");
        }
        world.step();
        world.apply_all();
        // Checkpoints write the queues' files. A start knows only those.
        for _ in 0..4 {
            world.tick().expect("ticks");
        }
        world
            .crash(Crash::Kill)
            .unwrap_or_else(|e| panic!("seed {seed}: {e}"));
        let queues = dir().join("consumequeue");
        let files = world.fs.files().into_iter();
        let files = files.filter(|path| path.starts_with(&queues) && !path.ends_with("table"));
        let files: Vec<_> = files.collect();
        let len = |path| world.fs.read(path).map_or(0, |bytes| bytes.len() as u64);
        let Some(victim) = files.iter().find(|path| len(path) > 0) else {
            continue;
        };
        // The whole file or a part of it. The readable part is kept.
        let bad = len(victim).div_ceil(1 + seed % 3);
        world.fs.spoil(victim, 0, bad).expect("spoiled");
        let progress = world.scrubbed().expect("runs");
        let count = |n: &std::sync::atomic::AtomicU64| n.load(std::sync::atomic::Ordering::Relaxed);
        let passes = count(&progress.scrub_passes);
        for _ in 0..12 {
            world.tick().expect("ticks");
        }
        let progress = world.scrubbed().expect("runs");
        assert!(
            count(&progress.scrub_passes) > passes,
            "seed {seed}: it never came past it"
        );
        repaired += count(&progress.repaired_queues);
        // New messages are written beside it.
        for _ in 0..30 {
            world.operate().expect("operates");
        }
        world.check().unwrap_or_else(|e| panic!("seed {seed}: {e}"));
    }
    assert!(repaired > 10, "{repaired}");
}

#[test]
fn a_refused_open_or_a_bad_sector_deletes_no_snapshot() {
    let mut world = World::new(4, FlushPolicy::Sync);
    world.open().expect("opens");
    let snaps = |world: &World| -> Vec<PathBuf> {
        let mut files = world.fs.files();
        files.retain(|path| path.extension().is_some_and(|e| e == "snap"));
        files
    };
    for _ in 0..400 {
        world.operate().expect("operates");
    }
    let before = snaps(&world);
    assert!(!before.is_empty());
    let open = || Snapshots::open(Arc::new(world.fs.clone()), dir().join("snapshots"));
    world.fs.fail(FaultOp::Open, 0, ErrorKind::PermissionDenied);
    assert!(open().is_err());
    assert_eq!(snaps(&world), before);
    world.fs.spoil(&before[0], 0, 1).expect("spoiled");
    let opened = open().expect("goes without it");
    assert_eq!(opened.marks().len(), before.len() - 1);
    assert_eq!(snaps(&world), before);
}

#[test]
fn a_power_cut_is_judged_by_the_flush_mode_of_the_process_that_ran() {
    for (ran, starts) in [
        (FlushPolicy::Async, FlushPolicy::Sync),
        (FlushPolicy::Sync, FlushPolicy::Async),
    ] {
        let mut world = World::new(6, ran);
        world.open().expect("opens");
        assert!(!world.store().unsynced);
        for _ in 0..20 {
            world.append().expect("appends");
        }
        world.step();
        world.policy = starts;
        world.store = None;
        world.fs = world.fs.crash(Crash::Power, 1);
        world.boot += 1;
        world.kv.lose_power(|_| 0);
        world.open().expect("opens");
        assert_eq!(world.store().unsynced, ran == FlushPolicy::Async);
    }
}

#[test]
fn after_a_change_of_the_flush_mode_abort_claims_no_more_than_the_disk_has() {
    use FlushPolicy::{Async, Sync};
    for (before, after, appends_after) in [(Async, Sync, 0), (Async, Sync, 20), (Sync, Async, 20)] {
        let mut world = World::new(6, before);
        world.open().expect("opens");
        let append = |world: &mut World, count| {
            (0..count).for_each(|_| world.append().expect("appends"));
            world.step();
        };
        append(&mut world, 20);
        world.set_flush(after).expect("changes");
        append(&mut world, appends_after);
        let log = &world.store().log;
        let (end, durable) = (log.end(), &log.progress().durable);
        let durable = durable.load(std::sync::atomic::Ordering::Acquire);
        assert_eq!(durable == end, after == Sync);
        world.store = None;
        world.fs = world.fs.crash(Crash::Power, 1);
        world.boot += 1;
        world.kv.lose_power(|_| 0);
        world.open().expect("opens");
        assert_eq!(world.store().unsynced, after == Async);
        assert!(after == Async || world.store().log.end() == end);
    }
}

/// All replicas reach a boundary at the same time, all with full disks. The boundary gets no snapshot, and no replica
/// ends.
#[test]
fn a_full_disk_at_a_boundary_of_the_log_stops_nobody() {
    let mut later = 0;
    for seed in 0..20 {
        let mut world = World::new(seed, FlushPolicy::Sync);
        world.open().expect("opens");
        world.kv.fill(true);
        for _ in 0..200 {
            world
                .operate()
                .unwrap_or_else(|e| panic!("seed {seed}: {e}"));
        }
        assert!(world.store().snapshots.marks().is_empty(), "seed {seed}");
        world.kv.fill(false);
        for _ in 0..200 {
            world
                .operate()
                .unwrap_or_else(|e| panic!("seed {seed}: {e}"));
        }
        later += world.store().snapshots.marks().len();
        world
            .crash(Crash::Kill)
            .unwrap_or_else(|e| panic!("seed {seed}: {e}"));
    }
    assert!(later > 0, "there was no boundary");
}
