//! Tables with many queues: the packed file, and the file of changes.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raftmq_remoting::random::splitmix64;

use super::{add, entries, is_corrupt};
use crate::consume_queue::{EarlierEntries, OpenedTable, PackingLimits, QueueMove, QueueTable};
use crate::error::Result;
use crate::testing::{Crash, FaultOp, FaultyFs, SimFs};
use crate::vfs::FileSystem;

const PACKED: &str = "queues.packed";
const BUSY: i64 = 64;

fn path(name: &str) -> PathBuf {
    Path::new("/queues").join(name)
}

fn open(fs: &SimFs) -> OpenedTable {
    let opened = QueueTable::open(Arc::new(fs.clone()), "/queues".into()).expect("opens");
    opened.table.set_packing_limits(PackingLimits {
        unpacked_queues: 0,
        busy_entries: BUSY,
    });
    opened
}

fn checkpoint(table: &QueueTable) {
    table.checkpoint(table.cut(1, 1)).expect("checkpoint");
}

fn len(fs: &SimFs, name: &str) -> usize {
    fs.read(&path(name)).map_or(0, |bytes| bytes.len())
}

fn own_files(fs: &SimFs) -> usize {
    fs.files()
        .iter()
        .filter(|file| file.iter().count() > 3)
        .count()
}

#[track_caller]
fn assert_has(table: &QueueTable, topic: &str, id: i32, offsets: Range<i64>) {
    let queue = table.get(topic, id).expect("is there");
    assert_eq!(queue.read(0, usize::MAX).expect("reads"), entries(offsets));
}

#[test]
fn only_a_large_table_is_packed_and_a_small_one_keeps_the_old_format() {
    let fs = SimFs::new(1);
    let table = QueueTable::open(Arc::new(fs.clone()), "/queues".into())
        .expect("opens")
        .table;
    (0..256).for_each(|id| add(&table, "old", id, 0..2).expect("adds"));
    checkpoint(&table);
    assert!(fs.read(&path("table")).expect("reads").starts_with(b"CQT2"));
    (0..1000).for_each(|id| add(&table, "new", id, 0..2).expect("adds"));
    add(&table, "old", 7, 2..9).expect("adds");
    checkpoint(&table);
    assert_eq!(own_files(&fs), 256);

    let table = open(&fs).table;
    assert_has(&table, "old", 7, 0..9);
    assert_has(&table, "new", 999, 0..2);
    table.trim(200).expect("trims");
    assert_eq!(own_files(&fs), 0, "the files go with their last entry");
    let opened = open(&fs.crash(Crash::Power, 1));
    assert_eq!(opened.damaged, []);
    assert_has(&opened.table, "old", 7, 2..9);
}

#[test]
fn a_queue_has_a_file_while_it_is_busy_and_blocks_are_used_again() {
    let fs = SimFs::new(1);
    let table = open(&fs).table;
    for end in (3..3_000).step_by(3) {
        add(&table, "t", 0, end - 3..end).expect("adds");
        checkpoint(&table);
        match end {
            ..BUSY | 330.. => assert_eq!(own_files(&fs), 0, "{end}"),
            BUSY..300 => assert_eq!(own_files(&fs), 1, "{end}"),
            _ => {}
        }
        let min = if end < 300 { 0 } else { end - 10 };
        table.trim(min as u64 * 100).expect("trims");
        assert_has(&table, "t", 0, min..end);
        assert!(len(&fs, PACKED) <= 2 * BUSY as usize * 24, "{end}");
    }
    table.remove_topic("t").expect("removes");
    checkpoint(&table);
    assert_eq!(len(&fs, PACKED), 0);
}

#[test]
fn a_checkpoint_and_a_trim_cost_what_has_changed() {
    let disk = SimFs::new(1);
    let fs = Arc::new(FaultyFs::new(Arc::new(disk.clone())));
    let table = QueueTable::open(fs.clone(), "/queues".into())
        .expect("opens")
        .table;
    for id in 0..500 {
        table
            .get_or_create("t", id)
            .expect("creates")
            .start_at(5)
            .expect("starts");
        add(&table, "t", id, 5..6).expect("adds");
    }
    add(&table, "again", 0, 0..2).expect("adds");
    add(&table, "again", 1, 0..2).expect("adds");
    checkpoint(&table);
    let whole = disk.read(&path("table")).expect("reads");
    add(&table, "t", 3, 6..20).expect("adds");
    table.remove_topic("again").expect("removes");
    add(&table, "again", 1, 0..1).expect("adds");
    checkpoint(&table);
    assert_eq!(disk.read(&path("table")).expect("reads"), whole);
    assert!(len(&disk, "table.changes") < 200);
    let reopened = open(&disk).table;
    assert_eq!(reopened.len(), 501);
    assert_has(&reopened, "t", 3, 5..20);
    assert_has(&reopened, "again", 1, 0..1);

    table.trim(100).expect("trims");
    fs.fail_on(FaultOp::Read, PACKED, io::ErrorKind::OutOfMemory);
    table.trim(500).expect("reads nothing");
    table.trim(501).expect_err("has to read");
}

#[test]
fn the_slots_of_another_queue_are_damage() {
    let fs = SimFs::new(1);
    let table = open(&fs).table;
    add(&table, "a", 0, 0..4).expect("adds");
    checkpoint(&table);
    let of_a = fs.read(&path(PACKED)).expect("reads");
    table.clear().expect("clears");
    add(&table, "b", 0, 0..4).expect("adds");
    checkpoint(&table);
    fs.replace(&path(PACKED), &of_a).expect("replaces");
    let table = open(&fs).table;
    let queue = table.get("b", 0).expect("is there");
    assert!(is_corrupt(&queue.read(0, 1)));
    queue.repair(&entries(1..4)).expect("repairs");
    table.mark_repaired("b", 0, 100);
    assert_has(&table, "b", 0, 1..4);
    fs.delete_file(path(PACKED)).expect("deletes");
    assert_eq!(open(&fs).damaged, [("b".to_owned(), 0)]);
}

#[test]
fn one_damaged_queue_reveals_the_others_of_its_page() {
    let fs = SimFs::new(1);
    let table = open(&fs).table;
    (0..20).for_each(|id| add(&table, "t", id, 0..4).expect("adds"));
    checkpoint(&table);
    let mut bytes = fs.read(&path(PACKED)).expect("reads");
    let half = bytes.len() / 2;
    bytes[..half].fill(0);
    fs.replace(&path(PACKED), &bytes).expect("replaces");
    let table = open(&fs).table;
    assert_eq!(table.damaged_with_neighbours(), []);
    let is_damaged = |id: &i32| table.get("t", *id).expect("is there").read(0, 4).is_err();
    (0..20).find(is_damaged).expect("a damaged one");
    let found = table.damaged_with_neighbours().len();
    assert!(found > 1 && found < 20, "{found}");
    assert_eq!(found, (0..20).filter(is_damaged).count());
}

#[test]
fn queues_on_a_bad_sector_get_files() {
    let fs = SimFs::new(1);
    let table = open(&fs).table;
    (0..2).for_each(|id| add(&table, "t", id, 0..3).expect("adds"));
    checkpoint(&table);
    fs.spoil(path(PACKED), 0, 1).expect("breaks");
    add(&table, "t", 0, 3..4).expect("adds");
    checkpoint(&table);
    for (id, end) in [(0, 4), (1, 3)] {
        let queue = table.get("t", id).expect("is there");
        queue.read(0, 9).expect_err("unreadable");
        queue.give_up_unreadable().expect("moves");
        queue.repair(&entries(0..end)).expect("repairs");
        table.mark_repaired("t", id, 0);
        checkpoint(&table);
        assert_has(&open(&fs).table, "t", id, 0..end);
    }
}

#[test]
fn jumps_and_fetched_entries_are_packed() {
    let fs = SimFs::new(1);
    let table = Arc::new(open(&fs).table);
    add(&table, "t", 0, 0..5).expect("adds");
    let (queue, far) = (table.get("t", 0).expect("is there"), 1 << 40);
    queue.stage_move(QueueMove::Skip(far));
    add(&table, "t", 0, far..far + 6).expect("adds");
    table.trim((far as u64 + 2) * 100).expect("trims");
    checkpoint(&table);
    let all = [entries(0..5), entries(far..far + 6)].concat();
    let mut earlier = EarlierEntries::new(table.clone());
    earlier.add("t", 0, all.iter().copied()).expect("adds");
    let cut = table.cut(2, 2);
    earlier.publish(0, true).expect("publishes");
    table.checkpoint(cut).expect("checkpoint");
    let opened = open(&fs.crash(Crash::Power, 1));
    let queue = opened.table.get("t", 0).expect("is there");
    assert_eq!(queue.read(0, 99).expect("reads"), all);
    assert_eq!((opened.damaged, own_files(&fs)), (vec![], 0));
}

/// The ends of the queues at each cut, and the first offset that no trim has taken.
#[derive(Default)]
struct History {
    cuts: Vec<BTreeMap<i32, i64>>,
    trimmed: i64,
}

fn operate(table: &QueueTable, history: &mut History, random: &mut u64) -> Result<()> {
    let mut below = |n: u64| splitmix64(random) % n;
    let mut cuts = Vec::new();
    table.set_limits(5, 20);
    loop {
        match below(10) {
            0 => {
                cuts.push(table.cut(history.cuts.len() as u64, 0));
                let ends = table.queues().into_iter().map(|(_, id, q)| (id, q.max()));
                history.cuts.push(ends.collect());
            }
            1 | 2 if !cuts.is_empty() => table.checkpoint(cuts.remove(0))?,
            3 => {
                history.trimmed += below(4) as i64;
                table.trim(history.trimmed as u64 * 100)?;
            }
            _ => {
                let id = below(24).min(below(24)) as i32;
                let end = table.get_or_create("t", id)?.max();
                add(table, "t", id, end..end + 1 + below(16) as i64)?;
            }
        }
    }
}

#[test]
fn after_any_crash_the_queues_are_whole_as_of_one_cut() {
    let mut with_changes = 0;
    for seed in 0..60 {
        let (mut fs, mut history, mut random) = (SimFs::new(seed), History::default(), seed);
        for crash in [Crash::Power, Crash::Kill].repeat(4) {
            with_changes += usize::from(len(&fs, "table.changes") > 0);
            let OpenedTable {
                table,
                as_of,
                damaged,
                ..
            } = open(&fs);
            assert_eq!(damaged, [], "seed {seed}");
            let ends = as_of.map(|(index, _)| history.cuts[index as usize].clone());
            assert_eq!(
                table.len(),
                ends.as_ref().map_or(0, BTreeMap::len),
                "seed {seed}"
            );
            for (id, end) in ends.unwrap_or_default() {
                let min = table.get("t", id).expect("is there").min();
                assert!(min <= history.trimmed, "seed {seed}");
                assert_has(&table, "t", id, min..end);
            }
            fs.kill_after(fs.ops() + splitmix64(&mut random) % 300);
            operate(&table, &mut history, &mut random).expect_err("killed");
            fs = fs.crash(crash, seed);
        }
    }
    assert!(with_changes > 50, "{with_changes}");
}
