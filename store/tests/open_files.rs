//! The stores of a process under a low limit of open files. One test in a program of its own: the limit is the process's.

use std::fs::File;
use std::sync::Arc;

use raftmq_remoting::open_files;
use raftmq_store::consume_queue::{PackingLimits, QueueEntry, QueueTable};
use raftmq_store::vfs::{FileSystem, RealFs};
use rustix::process::{Resource, getrlimit, setrlimit};

const LIMIT: usize = 256;
const QUEUES: i32 = 150;

/// Opens files until no more can be opened, as clients' connections would.
fn take_all() -> Vec<File> {
    std::iter::from_fn(|| File::open("/dev/null").ok()).collect()
}

#[test]
fn the_queues_of_three_sets_leave_room_for_clients_and_give_way() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = Some(LIMIT as u64);
    setrlimit(Resource::Nofile, limit).unwrap();
    open_files::set_limit(LIMIT);
    let free = take_all().len();

    let dir = tempfile::tempdir().unwrap();
    let open = |set| QueueTable::open(Arc::new(RealFs), dir.path().join(set));
    let tables = ["a", "b", "c"].map(|set| open(set).unwrap().table);
    for table in &tables {
        table.set_packing_limits(PackingLimits {
            unpacked_queues: usize::MAX,
            ..PackingLimits::default()
        });
        for id in 0..QUEUES {
            let queue = table.get_or_create("T", id).unwrap();
            queue.stage(QueueEntry {
                queue_offset: 0,
                physical_offset: i64::from(id) * 100,
                size: 99,
                tags_code: 0,
            });
            table.publish(&mut vec![queue]).unwrap();
        }
        table.checkpoint(table.cut(1, 1)).unwrap();
    }

    let clients = take_all();
    let cached = free - clients.len();
    assert!((1..=LIMIT / 4).contains(&cached), "{cached}");
    let opened = RealFs.open(&dir.path().join("segment"), true);
    opened.expect("cached files give way");
    for (_, _, queue) in tables.iter().flat_map(QueueTable::queues) {
        assert_eq!(queue.read(0, 9).unwrap().len(), 1);
    }
}
