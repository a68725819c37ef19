//! A hundred thousand queues in one table: memory and files. It runs in a process of its own, because it measures the
//! process.

use std::fs;
use std::sync::Arc;

use raftmq_store::consume_queue::{ConsumeQueue, MAX_OPEN_FILES, QueueEntry, QueueTable};
use raftmq_store::vfs::RealFs;

const QUEUES_EACH: i32 = 8;

/// Resident memory, bytes; pages of 4 KiB.
fn resident() -> usize {
    let statm = fs::read_to_string("/proc/self/statm").expect("statm");
    let pages = statm.split(' ').nth(1).expect("resident pages");
    pages.parse::<usize>().expect("a number") * 4096
}

fn descriptors() -> usize {
    fs::read_dir("/proc/self/fd").expect("lists").count()
}

#[test]
fn a_hundred_thousand_queues_fit() {
    let topics = 12_500;
    let queues = (topics * QUEUES_EACH) as usize;
    assert!(size_of::<ConsumeQueue>() <= 176);
    let temp = tempfile::tempdir().expect("temp dir");
    let dir = temp.path().join("consumequeue");
    let others = descriptors();
    let table = QueueTable::open(Arc::new(RealFs), dir.clone()).expect("opens");
    let table = table.table;
    for topic in 0..topics {
        for id in 0..QUEUES_EACH {
            let queue = table.get_or_create(&format!("topic-{topic}"), id);
            let queue = queue.expect("makes");
            queue.stage(QueueEntry {
                queue_offset: 0,
                physical_offset: i64::from(topic * QUEUES_EACH + id) * 100,
                size: 99,
                tags_code: 0,
            });
            table.publish(&mut vec![queue]).expect("publishes");
        }
    }
    assert!(descriptors() - others <= MAX_OPEN_FILES);

    table.checkpoint(table.cut(1, 1)).expect("checkpoint");
    assert_eq!(fs::read_dir(&dir).expect("lists").count(), 2);
    drop(table);

    let first = QueueTable::open(Arc::new(RealFs), dir.clone()).expect("opens");
    assert_eq!((first.as_of, first.damaged.len()), (Some((1, 1)), 0));
    // The first two reuse freed memory. The third shows the cost of one.
    let second = QueueTable::open(Arc::new(RealFs), dir.clone()).expect("opens");
    let before = resident();
    let third = QueueTable::open(Arc::new(RealFs), dir).expect("opens");
    let bytes = resident().saturating_sub(before) / third.table.len();
    drop((first, third));

    let table = second.table;
    table.trim(queues as u64 / 2 * 100).expect("trims");
    let all = table.queues();
    let empty = all.iter().filter(|(_, _, q)| q.min() == q.max()).count();
    assert_eq!((all.len(), empty), (queues, queues / 2));
    for (_, _, queue) in all.iter().filter(|(_, _, q)| q.min() < q.max()).take(2_000) {
        assert_eq!(queue.read(0, 9).expect("reads").len(), 1);
    }
    assert!(descriptors() - others <= MAX_OPEN_FILES);
    assert!(bytes <= 400, "{bytes} bytes a queue");
}
