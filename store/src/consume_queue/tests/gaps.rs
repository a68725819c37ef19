//! Queues with offsets that have no message, and queues that are cut back.

use super::{QueueFile, entries, entry};
use crate::consume_queue::queue::ConsumeQueue;
use crate::consume_queue::{ENTRIES_PER_FILE, QueueEntry, QueueMove, QueueTable};

const FILE: i64 = ENTRIES_PER_FILE as i64;

fn publish(table: &QueueTable, change: impl Fn(&ConsumeQueue)) {
    let queue = table.get_or_create("t", 0).expect("makes");
    change(&queue);
    table.publish(&mut vec![queue]).expect("publishes");
}

fn import(table: &QueueTable, offsets: &[i64]) {
    publish(table, |queue| {
        offsets.iter().for_each(|offset| {
            queue.stage_imported(entry(*offset));
        });
    });
}

fn read(table: &QueueTable, from: i64, max: usize) -> Vec<i64> {
    let queue = table.get("t", 0).expect("is there");
    let read = queue.read(from, max).expect("reads");
    read.iter().map(|e| e.queue_offset).collect()
}

#[test]
fn readers_go_on_behind_a_gap() {
    let place = QueueFile::new();
    let table = place.open().table;
    import(&table, &[100, 101]);
    import(&table, &[105]);
    import(&table, &[106, 2 * FILE, 2 * FILE + 1]);
    let queue = table.get("t", 0).expect("is there");
    assert_eq!((queue.min(), queue.max()), (100, 2 * FILE + 2));
    let check = |table: &QueueTable| {
        assert_eq!(
            read(table, 0, 9),
            [100, 101, 105, 106, 2 * FILE, 2 * FILE + 1]
        );
        assert_eq!(read(table, 101, 3), [101, 105, 106]);
        assert_eq!(read(table, 102, 1), [105]);
        assert_eq!(read(table, 107, 1), [2 * FILE]);
        let queue = table.get("t", 0).expect("is there");
        assert_eq!(
            [101, 102, 105, 106, 107, 2 * FILE].map(|at| queue.end_before(at)),
            [101, 102, 102, 106, 107, 107]
        );
    };
    check(&table);
    table.checkpoint(table.cut(1, 1)).expect("checkpoint");
    drop(table);
    let opened = place.open();
    assert_eq!(opened.damaged, []);
    check(&opened.table);

    // The messages before the last gap are deleted.
    opened.table.trim(10_700).expect("trims");
    let queue = opened.table.get("t", 0).expect("is there");
    assert_eq!(queue.min(), 2 * FILE);
    assert_eq!(read(&opened.table, 0, 9), [2 * FILE, 2 * FILE + 1]);
    assert_eq!(opened.table.damaged(), []);
}

#[test]
fn a_gap_at_the_end_is_no_damage() {
    let place = QueueFile::new();
    let table = place.open().table;
    import(&table, &[0, 1]);
    publish(&table, |queue| {
        assert!(queue.stage_move(QueueMove::Skip(FILE + 5)));
        assert!(!queue.stage_move(QueueMove::Skip(3)), "it is beyond it");
    });
    table.checkpoint(table.cut(1, 1)).expect("checkpoint");
    let opened = place.open();
    assert_eq!(opened.damaged, []);
    let queue = opened.table.get("t", 0).expect("is there");
    assert_eq!((queue.min(), queue.max()), (0, FILE + 5));
    assert_eq!(read(&opened.table, 0, 9), [0, 1]);
    assert!(read(&opened.table, 2, 9).is_empty());
    publish(&opened.table, |queue| {
        queue.stage(entry(FILE + 5));
    });
    assert_eq!(read(&opened.table, 1, 9), [1, FILE + 5]);
    opened.table.trim(u64::MAX).expect("trims");
    assert_eq!((queue.min(), queue.max()), (FILE + 6, FILE + 6));
}

#[test]
fn what_is_taken_out_is_replaced() {
    let place = QueueFile::new();
    let table = place.open().table;
    import(&table, &[0, 1, 2, 5, 6]);
    table.checkpoint(table.cut(1, 1)).expect("checkpoint");
    import(&table, &[7, 9]);
    let other = |offset: i64| QueueEntry {
        physical_offset: 5_000,
        ..entry(offset)
    };
    publish(&table, |queue| {
        queue.stage(entry(10));
        assert!(
            !queue.stage_move(QueueMove::CutBack(2)),
            "the batch has begun"
        );
        queue.stage(other(2));
        queue.stage(other(3));
    });
    let queue = table.get("t", 0).expect("is there");
    let expected = [&entries(0..2)[..], &[other(2), other(3)]].concat();
    assert_eq!(queue.read(0, 99).expect("reads"), expected);
    assert_eq!(queue.max(), 4);

    // Before its first message.
    table.trim(5_000).expect("trims");
    assert_eq!(queue.min(), 2);
    publish(&table, |queue| {
        assert!(queue.stage_move(QueueMove::CutBack(1)));
        queue.stage(entry(1));
    });
    assert_eq!((queue.min(), queue.max()), (1, 2));
    assert_eq!(queue.read(0, 99).expect("reads"), entries(1..2));
}

#[test]
fn a_repair_passes_a_jump_in_one_step() {
    const FAR: i64 = 1 << 46;
    let place = QueueFile::new();
    let table = place.open().table;
    import(&table, &[0, 1, FAR]);
    let queue = table.get("t", 0).expect("is there");
    queue.write_out().expect("written");
    queue.give_up_unreadable().expect("readable");
    table.mark_repaired("t", 0, entry(FAR).physical_offset as u64);
    assert_eq!((queue.min(), queue.gaps()), (FAR, Vec::new()));
}
