//! A deleted part of the log is put back while the store is in use: step by step, interrupted at every operation on the
//! disk, and with entries that do not belong there.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::crash::seeds;
use super::reference::{Reference, dir};
use super::world::{SEGMENT, World};
use crate::command::Command;
use crate::commitlog::FlushPolicy;
use crate::commitlog::draft::Draft;
use crate::commitlog::format::{EntryHeader, Record, records};
use crate::commitlog::marks::Mark;
use crate::error::{Result, StoreError};
use crate::housekeeping::Housekeeper;
use crate::queue_change::QueueChange;
use crate::testing::{Crash, FaultOp};
use crate::version;
use crate::vfs::FileSystem;

/// A store that has deleted all but the end of its log alone, and what another replica would still have.
struct Shortened {
    world: World,
    /// The snapshots before its start, oldest first, with their files.
    snapshots: Vec<(Mark, Vec<u8>)>,
    /// The files of the segments before its start.
    segments: Vec<Vec<u8>>,
}

fn grow(world: &mut World) {
    world.append().expect("appends");
    world.step();
    world.apply_all();
}

fn keeper(world: &mut World) -> &mut Housekeeper {
    world.housekeeper.as_mut().expect("open")
}

fn delete_alone(world: &mut World, position: u64) {
    keeper(world).own_trim().store(position, Ordering::Release);
    // The second tick follows a purge that the first one has made itself.
    world.tick().and_then(|()| world.tick()).expect("ticks");
    assert_eq!(world.store().log.start(), position);
}

fn read_segment(world: &World, nth: u64) -> Vec<u8> {
    let path = dir().join(format!("commitlog/segments/{:020}", nth * SEGMENT));
    world.fs.read(&path).expect("a segment")
}

impl Shortened {
    /// Without its first `deleted` segments.
    fn new(seed: u64, imports: bool, deleted: usize) -> Self {
        let mut world = World::new(seed, FlushPolicy::Sync);
        world.imports = imports;
        world.open().expect("opens");
        Self::of(world, deleted)
    }

    /// As [`Shortened::new`], for an open store with the first entries of its log.
    fn of(mut world: World, deleted: usize) -> Self {
        while world.store().snapshots.marks().len() <= deleted {
            grow(&mut world);
            if world.store().log.end() % SEGMENT < SEGMENT / 2 {
                world.tick().expect("ticks");
            }
        }
        let marks = world.store().snapshots.marks();
        let (start, earlier) = marks[..deleted].split_last().expect("marks");
        let with_file = |mark: &Mark| {
            let snapshot = world.store().snapshots.oldest_from(mark.index);
            let file = world.fs.read(&snapshot.expect("a snapshot").path);
            (*mark, file.expect("read"))
        };
        let snapshots = earlier.iter().map(with_file).collect();
        let segments = (0..start.position / SEGMENT).map(|nth| read_segment(&world, nth));
        let segments = segments.collect();
        delete_alone(&mut world, start.position);
        // As if it had begun with an installed snapshot.
        world.store().log.save_anchor(*start).expect("saved");
        Self {
            world,
            snapshots,
            segments,
        }
    }

    fn start(&self) -> u64 {
        self.world.store().log.start()
    }

    /// Begins a step back to a snapshot, or to the first entry. Returns the index of its first entry.
    fn begin(&mut self, snapshot: Option<usize>) -> Result<usize> {
        let Some((mark, file)) = snapshot.map(|nth| &self.snapshots[nth]) else {
            return keeper(&mut self.world).begin_fetch(None).map(|()| 0);
        };
        let snapshots = self.world.store().snapshots.clone();
        let path = snapshots.incoming_path();
        let written = self.world.fs.replace(&path, file);
        written.map_err(|e| StoreError::io("receive", e))?;
        keeper(&mut self.world).begin_fetch(Some(snapshots.check_received(&path)?))?;
        Ok(mark.index as usize + 1)
    }

    /// One whole step. `meanwhile` runs between its pieces.
    fn fetch(&mut self, snapshot: Option<usize>, meanwhile: fn(&mut World)) -> Result<()> {
        let first = self.begin(snapshot)?;
        for piece in self.world.entries.clone()[first..].chunks(4) {
            let next = keeper(&mut self.world).add_fetched(piece)?;
            meanwhile(&mut self.world);
            if next.is_none() {
                break;
            }
        }
        assert!(keeper(&mut self.world).finish_fetch()?, "it is ready");
        Ok(())
    }

    /// One step while entries are applied. An import may move the beginning of an empty queue: then it is repeated.
    fn fetch_under_load(&mut self, snapshot: Option<usize>, when: &str) {
        match self.fetch(snapshot, grow) {
            Err(StoreError::Refused(_)) if self.world.imports => {
                self.check(when);
                self.fetch(snapshot, |_| {}).expect(when);
            }
            fetched => fetched.expect(when),
        }
    }

    /// Lets housekeeping run, and compares everything with what the log implies.
    fn check(&mut self, when: &str) {
        let world = &mut self.world;
        let checked = world.tick().and_then(|()| world.check());
        checked.unwrap_or_else(|e| panic!("{when}: {e}"));
        let (store, start) = (world.store(), world.store().log.start());
        let deleted = deletions(&world.entries);
        for (topic, _, queue) in store.queues.queues() {
            let first = queue.read(0, 1).expect("reads");
            // An imported queue that is created again may begin above 0, and then gets messages of the deleted one.
            let is_exact = !world.imports || deleted.iter().all(|(name, _)| **name != *topic);
            for position in first.iter().filter(|_| is_exact).map(|e| e.physical_offset) {
                let is_later = |(name, at): &(String, i64)| **name == *topic && *at >= position;
                assert!(!deleted.iter().any(is_later), "{when}: {first:?}");
                let is_fetched = position as u64 / SEGMENT < self.segments.len() as u64;
                let is_void = store.state.is_void(position as u64);
                assert!(!(is_fetched && is_void), "{when}: {first:?}");
            }
            let is_stored = first.iter().all(|e| e.physical_offset as u64 >= start);
            assert!(is_stored, "{when}: {first:?} in a log from {start} on");
        }
        let base = store.snapshots.base().map(|base| base.header.mark.position);
        assert_eq!(base.unwrap_or(0), start, "{when}");
        assert!(store.snapshots.marks()[0].position >= start, "{when}");
        assert_eq!(store.queues.damaged(), [], "{when}");
        let before = dir().join(format!("commitlog/segments/{start:020}"));
        let mut left = world.fs.files();
        left.retain(|path| {
            path.starts_with(dir().join("commitlog/earlier"))
                || path.parent() == before.parent() && *path < before
        });
        assert!(left.is_empty(), "{when}: {left:?}");
    }

    fn crash(&mut self, kind: Crash, when: &str) {
        match self.world.crash(kind) {
            // The keys of a fetched part are indexed in the background.
            Err(error) if !error.starts_with("key ") => panic!("{when}: {error}"),
            _ => self.check(when),
        }
    }
}

/// The deleted topics, each with the position of the entry that deleted it.
fn deletions(entries: &[Bytes]) -> Vec<(String, i64)> {
    let mut found = Vec::new();
    for entry in entries {
        let position = EntryHeader::decode(entry).expect("an entry").position;
        for record in records(entry) {
            if let Ok(Record::Command(bytes)) = record
                && let Some(QueueChange::Delete(topic)) = QueueChange::read(bytes)
            {
                found.push((topic, position as i64));
            }
        }
    }
    found
}

#[test]
fn the_log_grows_back_step_by_step_while_entries_are_applied() {
    let (mut deleted, mut completed_imports) = (0, 0);
    'seeds: for seed in seeds(40) {
        let mut short = Shortened::new(seed, seed % 3 == 0, 4);
        let (end, when) = (short.start(), format!("seed {seed}"));
        let purged = short.world.store().log.bounds().0.map(|id| id.index);
        for snapshot in [Some(2), Some(0), None] {
            short.fetch_under_load(snapshot, &when);
            let start = snapshot.map_or(0, |nth| short.snapshots[nth].0.position);
            assert_eq!(short.start(), start, "{when}");
            if Reference::of(&short.world.entries).queues_void_before(end) {
                continue 'seeds;
            }
            short.check(&when);
        }
        completed_imports += usize::from(short.world.imports);
        deleted += deletions(&short.world.entries).len();
        for (nth, segment) in (0..).zip(&short.segments) {
            assert!(read_segment(&short.world, nth) == *segment, "{when}");
        }
        let for_raft = short.world.store().snapshots.for_raft();
        assert_eq!(for_raft.map(|s| s.header.mark.index), purged, "{when}");

        // The boundaries are back, and the part can be deleted and fetched again.
        delete_alone(&mut short.world, short.snapshots[2].0.position);
        short.check(&when);
        if seed % 2 == 0 {
            short.fetch_under_load(Some(1), &when);
        }
        let start = short.start();
        assert!(start < end);
        short.crash(Crash::Power, &when);
        assert_eq!(short.start(), start, "{when}");
    }
    assert!(deleted > 10, "{deleted} deleted topics are no test");
    assert!(completed_imports > 8, "{completed_imports} imports");
}

#[test]
fn a_crash_at_every_operation_of_a_fetch_leaves_the_old_or_the_new_log() {
    for (seed, snapshot) in [(1, Some(0)), (2, None)] {
        let run = |kill_at: Option<u64>| {
            let mut short = Shortened::new(seed, false, 3);
            let (before, end) = (short.world.fs.ops(), short.start());
            if let Some(at) = kill_at {
                short.world.fs.kill_after(before + at);
            }
            let is_done = short.fetch(snapshot, |_| {}).is_ok();
            let _ = short.world.tick();
            (short.world.fs.ops() - before, end, is_done, short)
        };
        let (operations, old, _, whole) = run(None);
        let new = whole.start();
        assert!(new < old && operations > 40, "{operations} operations");
        for at in 0..operations {
            for kind in [Crash::Kill, Crash::Power] {
                let when = format!("seed {seed}, {kind:?} at {at}");
                let (_, _, is_done, mut short) = run(Some(at));
                short.crash(kind, &when);
                if short.start() != new {
                    assert_eq!((short.start(), is_done), (old, false), "{when}");
                    short.fetch(snapshot, |_| {}).expect(&when);
                }
                short.crash(Crash::Power, &when);
                assert_eq!(short.start(), new, "{when}");
            }
        }
    }
}

#[test]
fn a_full_disk_at_any_operation_of_a_fetch_leaves_the_store_running() {
    for op in [FaultOp::Write, FaultOp::Allocate, FaultOp::Rename] {
        for after in 0.. {
            let when = format!("{op:?} {after}");
            let mut short = Shortened::new(4, false, 2);
            let old = short.start();
            short.world.fs.fail(op, after, ErrorKind::StorageFull);
            let Err(error) = short.fetch(Some(0), |_| {}) else {
                assert!(after > 0);
                break;
            };
            assert!(crate::io_error::is_no_space(&error), "{when}: {error}");
            assert_eq!(short.start(), old, "{when}");
            short.check(&when);
            short.fetch(Some(0), grow).expect(&when);
            short.crash(Crash::Power, &when);
            assert!(short.start() < old, "{when}");
        }
    }
}

#[test]
fn entries_that_are_damaged_or_of_another_log_are_refused() {
    let mut short = Shortened::new(5, false, 2);
    let (start, own) = (short.start(), short.world.entries.clone());
    let mut rotten = own[0].to_vec();
    *rotten.last_mut().expect("bytes") ^= 1;
    // Each has a good checksum and follows the one before. Only the log's first entry does not follow them.
    let mut previous_crc = 1;
    let forge = |entry: &Bytes| {
        let header = EntryHeader::decode(entry).expect("an entry");
        let (mut bytes, mut header) = (entry.to_vec(), header);
        header.previous_crc = previous_crc;
        previous_crc = header.seal(&mut bytes).crc;
        Bytes::from(bytes)
    };
    let foreign: Vec<Bytes> = own.iter().map(forge).collect();
    let gap = vec![own[0].clone(), own[2].clone()];
    for entries in [vec![rotten.into()], gap, own[1..].to_vec(), foreign] {
        short.begin(None).expect("begins");
        let refused = keeper(&mut short.world).add_fetched(&entries);
        assert!(matches!(refused, Err(StoreError::Corrupt { .. })));
        short.check("refused");
    }
    short.begin(None).expect("begins");
    let keeper = keeper(&mut short.world);
    keeper.add_fetched(&own[..2]).expect("they fit");
    keeper.finish_fetch().expect_err("it is not complete");
    short.check("too short");
    assert_eq!(short.start(), start);
}

/// Lets the queue `S-0` continue at this offset, as a restore does behind a skipped part, and adds a message there.
fn send_at(world: &mut World, next: i64) {
    let (mut skip, mut send) = (Draft::for_set(version::IMPORTS, 0), Draft::new(0));
    let command = Command::StartQueue {
        topic: "S".to_owned(),
        queue_id: 0,
        next,
    };
    skip.push_command(&command).expect("fits");
    let mut message = world.message();
    message.topic = "S".into();
    message.queue_id = 0;
    send.push_message(&message).expect("fits");
    for draft in [skip, send] {
        world.push(draft).expect("appends");
    }
    world.step();
    world.apply_all();
}

#[test]
fn skipped_offsets_in_a_fetched_part_and_behind_it_become_gaps() {
    let mut world = World::new(7, FlushPolicy::Sync);
    world.open().expect("opens");
    send_at(&mut world, 0);
    send_at(&mut world, 10);
    let mut short = Shortened::of(world, 2);
    // The queue is empty now, so this only raises its first offset.
    send_at(&mut short.world, 30);
    let queue = short.world.store().queues.get("S", 0).expect("a queue");
    assert_eq!(queue.min(), 30);
    short.fetch(None, |_| {}).expect("fetched");
    short.check("fetched");
    let ends = Vec::from_iter(queue.gaps().iter().map(|gap| gap.end));
    assert_eq!(ends, [10, 30]);
}

#[test]
fn a_trim_during_a_fetch_ends_it() {
    for is_carried_out in [false, true] {
        let mut short = Shortened::new(6, false, 2);
        short.begin(None).expect("begins");
        let (entries, later) = (short.world.entries.clone(), short.start() + SEGMENT);
        let next = keeper(&mut short.world).add_fetched(&entries);
        assert_eq!(next.expect("they fit"), None);
        let own_trim = keeper(&mut short.world).own_trim();
        own_trim.store(later, Ordering::Release);
        if is_carried_out {
            short.check("trimmed");
        }
        let refused = keeper(&mut short.world).finish_fetch();
        assert!(matches!(refused, Err(StoreError::Refused(_))));
        short.check("refused");
        assert_eq!(short.start(), later);
    }
}

#[test]
fn queues_that_are_rebuilt_without_the_base_snapshot_have_all_messages_of_the_log() {
    for seed in seeds(12) {
        let mut world = Shortened::new(seed, seed % 3 == 0, 1).world;
        (0..10).for_each(|_| grow(&mut world));
        let base = world.store().snapshots.base().expect("a base snapshot");
        world.store().close(&world.env(), dir()).expect("closes");
        let damaged = match seed % 2 {
            0 => world.fs.delete_file(&base.path),
            _ => world.fs.corrupt(&base.path, base.len - 1, 1),
        };
        damaged.expect("damaged");
        let table = dir().join("consumequeue/table");
        world.fs.delete_file(table).expect("deleted");
        // Each start compares the queues with the log. The second one reads the table that the first one has written.
        for kind in [Crash::Kill, Crash::Power] {
            let opened = world.crash(kind);
            opened.unwrap_or_else(|e| panic!("seed {seed}, {kind:?}: {e}"));
        }
    }
}

#[test]
fn a_fetch_puts_no_message_of_a_deleted_topic_in_front_of_its_successor() {
    const START: i64 = 1_000_000;
    let mut short = Shortened::new(6, false, 2);
    let mut commands = vec![Command::SetVersion {
        version: version::DELETIONS,
    }];
    for topic in ["A", "B", "C"].map(String::from) {
        commands.push(Command::DeleteTopic {
            topic: topic.clone(),
            now_ms: 7,
        });
        commands.push(Command::StartQueue {
            topic,
            queue_id: 0,
            next: START,
        });
    }
    let mut draft = Draft::for_set(version::NEWEST, 0);
    commands
        .iter()
        .try_for_each(|command| draft.push_command(command))
        .expect("fits");
    short.world.push(draft).expect("appends");
    short.world.step();
    short.world.apply_all();
    short.fetch(None, |_| {}).expect("fetches");
    let first = |topic| {
        short
            .world
            .store()
            .queues
            .get(topic, 0)
            .expect("a queue")
            .min()
    };
    assert_eq!(["A", "B", "C"].map(first), [START; 3]);
}
