//! Single files that cannot be read, written or deleted, mostly while the store recovers from something else.

use std::io::ErrorKind::{OutOfMemory, PermissionDenied, StorageFull};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raftmq_remoting::body::TopicConfig;

use super::reference::dir;
use super::rot::{nothing_wrong_is_served, repair};
use super::world::{SEGMENT, World};
use crate::StoreError;
use crate::commitlog::draft::Draft;
use crate::commitlog::reserve::Reserve;
use crate::commitlog::{Drive, EntryId, FlushPolicy};
use crate::io_error::{is_damage, is_no_space};
use crate::kv::{Batch, Family};
use crate::recent_sends::RecentSends;
use crate::store::{Env, Stop, Store};
use crate::testing::{Crash, FaultOp, FaultyFs};
use crate::vfs::FileSystem;

/// A store with several segments of applied entries. Housekeeping has not run yet.
fn filled() -> (World, Arc<FaultyFs>) {
    let mut world = World::new(21, FlushPolicy::Sync);
    let disk = Arc::new(FaultyFs::new(Arc::new(world.fs.clone())));
    open(&mut world, &disk).expect("opens");
    fill_to(&mut world, 4 * SEGMENT);
    (world, disk)
}

fn fill_to(world: &mut World, end: u64) {
    while world.store().log.end() <= end {
        world.append().expect("appends");
        world.step();
        world.apply_all();
    }
}

fn env(world: &World, disk: &Arc<FaultyFs>) -> Env {
    Env {
        fs: disk.clone(),
        ..world.env()
    }
}

fn open(world: &mut World, disk: &Arc<FaultyFs>) -> crate::Result<()> {
    world.open_on(&env(world, disk))
}

fn close(world: &mut World) {
    world.store().close(&world.env(), dir()).expect("closes");
    (world.store, world.housekeeper) = (None, None);
}

fn housekeeping(world: &mut World) {
    (0..4).for_each(|_| world.tick().expect("ticks"));
}

fn purge_first_segment(world: &mut World) {
    world.trim_to(SEGMENT).expect("appends");
    world.step();
    world.apply_all();
    housekeeping(world);
}

fn files(world: &World, part: &str) -> Vec<PathBuf> {
    let mut files = world.fs.files();
    files.retain(|path| path.to_string_lossy().contains(part));
    files
}

fn segment(nth: u64) -> PathBuf {
    dir().join(format!("commitlog/segments/{:020}", nth * SEGMENT))
}

fn damage_first_segment(world: &World) {
    world.fs.corrupt(segment(0), 200, 1).expect("flipped");
    world.store().log.forget_verified();
}

fn flip_last_byte(world: &World, part: &str) {
    let path = files(world, part).pop().expect("a file");
    let len = world.fs.read(&path).expect("reads").len() as u64;
    world.fs.corrupt(path, len - 1, 1).expect("flipped");
}

#[track_caller]
fn heal(disk: &FaultyFs) {
    assert!(disk.failures() > 0, "the fault was never met");
    disk.heal();
}

/// The store agrees with the model, takes more entries, and keeps all of them in a power cut.
#[track_caller]
fn assert_whole(world: &mut World) {
    world.catch_up().expect("applies");
    world.check().expect("agrees with the model");
    let end = world.store().log.end();
    fill_to(world, end);
    world.crash(Crash::Power).expect("recovers");
}

#[test]
fn a_log_with_an_unreadable_end_opens_without_room_for_a_copy_of_it() {
    let (mut world, disk) = filled();
    let end = world.store().log.end();
    close(&mut world);
    world
        .fs
        .corrupt(segment(4), end % SEGMENT - 10, 1)
        .expect("flipped");
    disk.fail_on(FaultOp::Write, "cut-off-", StorageFull);
    open(&mut world, &disk).expect("opens");
    heal(&disk);
    assert!(world.store().lost_end);
    assert!(files(&world, "cut-off-").is_empty());
    world.forget_after(world.entries.len() as u64 - 1);
    // Every start reports the loss until a newer marker is durable.
    fill_to(&mut world, end);
    close(&mut world);
    world.open().expect("opens");
    assert!(!world.store().lost_end);
    assert_whole(&mut world);
}

#[test]
fn damage_that_cannot_be_recorded_is_found_again_after_a_restart() {
    let (mut world, disk) = filled();
    disk.fail_on(FaultOp::Write, "commitlog/damage", StorageFull);
    damage_first_segment(&world);
    assert!(nothing_wrong_is_served(&world) > 0);
    let found = world.store().log.damage();
    assert_eq!(found.len(), 1);
    close(&mut world);
    heal(&disk);
    world.open().expect("opens");
    assert!(nothing_wrong_is_served(&world) > 0);
    assert_eq!(world.store().log.damage(), found);
    repair(&world);
    assert_whole(&mut world);
}

#[test]
fn purged_damage_does_not_come_back_from_an_outdated_list() {
    let (mut world, disk) = filled();
    damage_first_segment(&world);
    assert!(nothing_wrong_is_served(&world) > 0);
    disk.fail_on(FaultOp::Write, "commitlog/damage", StorageFull);
    purge_first_segment(&mut world);
    heal(&disk);
    assert_eq!(world.store().log.damage(), []);
    assert_whole(&mut world);
}

#[test]
fn segments_are_deleted_only_after_the_new_start_of_the_log_is_written() {
    let (mut world, disk) = filled();
    disk.fail_on(FaultOp::Write, "log_start", StorageFull);
    purge_first_segment(&mut world);
    assert!(world.fs.exists(&segment(0)));
    heal(&disk);
    fill_to(&mut world, 5 * SEGMENT);
    assert!(!world.fs.exists(&segment(0)));
    assert_whole(&mut world);
}

#[test]
fn a_kill_before_the_new_start_of_the_log_is_written_keeps_queues_and_snapshots() {
    let (mut world, disk) = filled();
    purge_first_segment(&mut world);
    disk.fail_on(FaultOp::Write, "log_start", StorageFull);
    world.trim_to(3 * SEGMENT).expect("appends");
    fill_to(&mut world, 5 * SEGMENT);
    housekeeping(&mut world);
    let store = world.store();
    assert_eq!(store.log.start(), 3 * SEGMENT);
    assert_eq!(store.queues.trimmed_to(), SEGMENT);
    assert_eq!(store.snapshots.marks()[0].position, SEGMENT);
    heal(&disk);
    world.crash(Crash::Kill).expect("recovers");
    assert_eq!(world.store().log.start(), SEGMENT);
}

#[test]
fn a_repair_before_the_new_start_of_the_log_is_written_hides_no_message() {
    let (mut world, disk) = filled();
    disk.fail_on(FaultOp::Write, "log_start", StorageFull);
    world.trim_to(3 * SEGMENT).expect("appends");
    fill_to(&mut world, 5 * SEGMENT);
    housekeeping(&mut world);
    for (topic, id, _) in world.store().queues.queues() {
        world.store().queues.mark_damaged(&topic, id);
    }
    housekeeping(&mut world);
    let store = world.store();
    let cut = store.machine.lock().cut().expect("cuts");
    store.queues.checkpoint(cut.expect("a cut")).expect("saves");
    heal(&disk);
    world.crash(Crash::Kill).expect("recovers");
    assert_eq!(world.store().log.start(), 0);
}

#[test]
fn queues_that_begin_later_than_the_log_are_rebuilt_once() {
    let (mut world, _disk) = filled();
    purge_first_segment(&mut world);
    world.store().queues.trim(3 * SEGMENT).expect("trims");
    let snapshots = &world.store().snapshots;
    snapshots.remove_before(3 * SEGMENT).expect("deletes");
    close(&mut world);
    world.crash(Crash::Kill).expect("recovers");
    assert_eq!(world.store().log.start(), SEGMENT);
    assert!(world.store().queues.trimmed_to() <= SEGMENT);
}

#[test]
fn a_stop_without_room_to_sync_the_log_is_not_clean() {
    for drive in [Drive::Caller, Drive::Threads] {
        let world = World::new(1, FlushPolicy::Async);
        let disk = Arc::new(FaultyFs::new(Arc::new(world.fs.clone())));
        let (env, mut options) = (env(&world, &disk), world.options());
        options.drive = drive;
        options.every.interval = Duration::from_secs(3600);
        let store = Store::open_on(&env, dir(), &options).expect("opens");
        let id = EntryId { term: 1, index: 0 };
        let appended = store.log.wait(|done| {
            let mut batch = store.log.append();
            batch.push_draft(id, Draft::blank(), 1)?;
            batch.submit(done);
            Ok(())
        });
        appended.expect("written");
        disk.fail_on(FaultOp::Sync, "segments/", StorageFull);
        let closed = store.close(&env, dir());
        assert!(
            closed.as_ref().is_err_and(is_no_space),
            "{drive:?}: {closed:?}"
        );
        drop(store);
        heal(&disk);
        let store = Store::open_on(&env, dir(), &world.options()).expect("opens");
        assert_eq!((store.stop, store.log.bounds().1), (Stop::Killed, Some(id)));
    }
}

fn reserve(world: &World) -> Reserve {
    Reserve::of(world.env().fs, &dir().join("commitlog"), SEGMENT)
}

#[test]
fn a_reserve_that_cannot_be_refilled_does_not_keep_the_log_full() {
    let (mut world, disk) = filled();
    disk.fail_on(FaultOp::Allocate, "", StorageFull);
    while !world.store().log.progress().no_space() {
        world.append().expect("appends");
        world.step();
    }
    heal(&disk);
    reserve(&world).halve().expect("freed");
    disk.fail_on(FaultOp::Allocate, "reserve", StorageFull);
    fill_to(&mut world, 7 * SEGMENT);
    assert!(!world.store().log.progress().no_space());
    heal(&disk);
    assert_whole(&mut world);
}

/// Opens the store with a metadata store whose first opening fails.
fn open_after(world: &mut World, error: fn() -> StoreError) {
    let (Env { fs, open_kv }, is_first) = (world.env(), AtomicBool::new(true));
    let env = Env {
        fs,
        open_kv: Arc::new(move |dir| match is_first.swap(false, Ordering::Relaxed) {
            true => Err(error()),
            false => open_kv(dir),
        }),
    };
    world.open_on(&env).expect("opens");
}

#[test]
fn a_start_on_a_full_disk_tries_again_until_the_reserve_is_used_up() {
    let (mut world, disk) = filled();
    housekeeping(&mut world);
    close(&mut world);
    open_after(&mut world, || StoreError::io("open", StorageFull.into()));
    close(&mut world);
    disk.fail_on(FaultOp::Write, "abort", StorageFull);
    assert!(open(&mut world, &disk).is_err_and(|error| is_no_space(&error)));
    assert_eq!(reserve(&world).held(), 0);
    world.open().expect("opens");
    assert_whole(&mut world);
}

/// A closed store whose metadata cannot be rebuilt from the log alone.
fn purged() -> (World, Arc<FaultyFs>) {
    let (mut world, disk) = filled();
    purge_first_segment(&mut world);
    assert_eq!(world.store().log.start(), SEGMENT);
    close(&mut world);
    (world, disk)
}

#[test]
fn damaged_metadata_is_set_aside_and_restored_from_an_undamaged_snapshot() {
    let (mut world, _) = purged();
    flip_last_byte(&world, ".snap");
    world.kv.forget();
    open_after(&mut world, || {
        StoreError::MetadataDamaged("a checksum".into())
    });
    assert!(world.fs.exists(&dir().join("metadata.damaged-0")));
    assert_whole(&mut world);
}

#[test]
fn snapshots_that_the_system_refuses_to_open_do_not_count_as_damaged() {
    let (mut world, disk) = purged();
    world.kv.forget();
    let Env { fs, open_kv } = env(&world, &disk);
    // The metadata store takes what the process had left, after the snapshots were listed.
    let greedy = Env {
        fs,
        open_kv: Arc::new(move |dir| {
            disk.fail_on(FaultOp::Open, ".snap", OutOfMemory);
            open_kv(dir)
        }),
    };
    let error = world.open_on(&greedy).expect_err("needs a snapshot");
    assert!(!is_damage(&error), "{error}");
    world.open().expect("opens");
    assert_whole(&mut world);
}

#[test]
fn metadata_with_an_unreadable_applied_entry_is_rebuilt() {
    let (mut unpurged, _) = filled();
    close(&mut unpurged);
    for mut world in [unpurged, purged().0] {
        let mut batch = Batch::default();
        batch.put(Family::Meta, b"applied".to_vec(), b"{".to_vec());
        batch.put(Family::Meta, b"not in the log".to_vec(), Vec::new());
        let kv = world.kv.open().expect("opens");
        kv.write(&batch).expect("written");
        world.open().expect("opens");
        let kv = world.store().machine.lock().kv();
        assert_eq!(
            kv.get(Family::Meta, b"not in the log").expect("reads"),
            None
        );
        assert_whole(&mut world);
    }
}

#[test]
fn a_damaged_anchor_of_a_finished_installation_is_ignored() {
    let (mut world, _) = filled();
    purge_first_segment(&mut world);
    let base = world.store().snapshots.base().expect("a base");
    world
        .store()
        .log
        .save_anchor(base.header.mark)
        .expect("saved");
    world
        .fs
        .truncate_file(&files(&world, "anchor")[0], 3)
        .expect("cut");
    assert_eq!(world.store().log.anchor().expect("no error"), None);
    assert_whole(&mut world);
}

#[test]
fn an_unfinished_snapshot_that_cannot_be_deleted_goes_at_the_next_start() {
    let (mut world, disk) = filled();
    let frozen = world.store().snapshots.frozen_dir(5 * SEGMENT);
    world.fs.make_dir(&frozen).expect("made");
    disk.fail_on(FaultOp::Remove, ".frozen", PermissionDenied);
    world.kv.fill(true);
    fill_to(&mut world, 5 * SEGMENT);
    world.kv.fill(false);
    heal(&disk);
    assert_whole(&mut world);
    assert!(!world.fs.exists(&frozen));
}

#[test]
fn a_store_opens_without_room_to_rebuild_its_queues_and_does_it_later() {
    let (mut world, disk) = filled();
    close(&mut world);
    for file in world.fs.files() {
        if file.starts_with(dir().join("consumequeue"))
            && !file.with_extension("").ends_with("table")
        {
            world.fs.truncate_file(file, 0).expect("cut");
        }
    }
    disk.fail_on(FaultOp::Write, "consumequeue", StorageFull);
    open(&mut world, &disk).expect("opens");
    assert!(!world.store().queues.damaged().is_empty());
    heal(&disk);
    housekeeping(&mut world);
    world.check().expect("rebuilt");
    // A repair is durable only with the next checkpoint.
    close(&mut world);
    world.open().expect("opens");
    assert_whole(&mut world);
}

#[test]
fn a_queue_stays_marked_as_damaged_until_its_repair_can_be_read() {
    let (mut world, disk) = filled();
    close(&mut world);
    open(&mut world, &disk).expect("opens");
    let queues = world.store().queues.clone();
    let (topic, id, _) = queues.queues().pop().expect("a queue");
    queues.mark_damaged(&topic, id);
    disk.fail_on(FaultOp::Read, "consumequeue", OutOfMemory);
    queues.mark_repaired(&topic, id, 0);
    assert_eq!(queues.damaged(), [(topic.to_string(), id)]);
    heal(&disk);
    housekeeping(&mut world);
    assert_eq!(queues.damaged(), []);
    assert_whole(&mut world);
}

const FIRST_KEYS: &str = "index/00000000000000000000/";

#[test]
fn a_key_file_that_cannot_be_opened_for_a_while_is_skipped_and_kept() {
    let (mut world, disk) = filled();
    housekeeping(&mut world);
    disk.fail_on(FaultOp::Open, FIRST_KEYS, OutOfMemory);
    let missing = world.check().expect_err("keys are missing");
    assert!(missing.starts_with("key "), "{missing}");
    heal(&disk);
    assert_whole(&mut world);
}

#[test]
fn a_damaged_key_file_is_replaced_even_if_it_cannot_be_deleted() {
    let (mut world, disk) = filled();
    flip_last_byte(&world, FIRST_KEYS);
    disk.fail_on(FaultOp::Remove, FIRST_KEYS, PermissionDenied);
    world.store().keys.maintain().expect("merges the others");
    assert_eq!(world.store().keys.gaps(), [(0, SEGMENT)]);
    heal(&disk);
    housekeeping(&mut world);
    assert_whole(&mut world);
    assert_eq!(files(&world, FIRST_KEYS).len(), 1);
}

#[test]
fn a_key_file_on_a_bad_sector_is_rebuilt() {
    for restarts in [false, true] {
        let (mut world, _) = filled();
        housekeeping(&mut world);
        world
            .fs
            .spoil(&files(&world, FIRST_KEYS)[0], 0, 1)
            .expect("spoiled");
        if restarts {
            close(&mut world);
            world.open().expect("opens");
        }
        housekeeping(&mut world);
        assert_whole(&mut world);
    }
}

#[test]
fn an_unreadable_log_shortens_the_duplicate_window_and_does_not_delay_sends() {
    let (world, disk) = filled();
    let topic = TopicConfig {
        topic_name: "A".into(),
        attributes: [("duplicate.window".into(), "60".into())].into(),
        ..TopicConfig::default()
    };
    let (store, sends, now_ms) = (world.store(), RecentSends::default(), 2_000);
    sends.reset([&topic].into_iter());
    assert!(sends.delays_sends());
    disk.fail_on(FaultOp::Read, "segments/", OutOfMemory);
    sends.fill_some(&store.log, || store.machine.lock().applied(), now_ms);
    heal(&disk);
    assert!(!sends.delays_sends());
    assert_eq!(sends.window_held(now_ms), Some(Duration::ZERO));
}
