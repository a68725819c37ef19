//! Batches that are one message and take several offsets of their queue.

use bytes::Bytes;
use raftmq_remoting::ByteStr;
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::{
    NewMessage, StoredRecord, body_crc, inner_batch, properties, sysflag,
};

use super::reference::dir;
use super::world::World;
use crate::commitlog::FlushPolicy;
use crate::commitlog::draft::Draft;
use crate::crc::crc32c;
use crate::testing::Crash;
use crate::vfs::FileSystem;
use crate::{Command, StoreError, version};

/// A message with this unique id; a batch of `count`, or a plain one.
fn message(id: &str, count: Option<usize>) -> NewMessage {
    let body = Bytes::copy_from_slice(id.as_bytes());
    let plain = properties::encode([("UNIQ_KEY", id)]);
    NewMessage {
        topic: ByteStr::from("A"),
        queue_id: 0,
        flag: 0,
        sys_flag: count.map_or(0, |_| sysflag::INNER_BATCH | sysflag::NEED_UNWRAP),
        born_timestamp: 5,
        born_host: ([127, 0, 0, 1], 1).into(),
        store_host: ([127, 0, 0, 1], 2).into(),
        reconsume_times: 0,
        prepared_transaction_offset: 0,
        body_crc: body_crc(&body),
        body,
        properties: match count {
            Some(count) => inner_batch::with_count(&plain, count),
            None => plain,
        },
    }
}

fn append(world: &mut World, id: &str, count: Option<usize>) {
    let mut draft = Draft::new(0);
    draft.push_message(&message(id, count)).expect("storable");
    world.push(draft).expect("appends");
    world.step();
}

/// The unique id, first offset and INNER_BASE of the message at each offset of the queue.
fn listed(world: &World) -> Vec<String> {
    let store = world.store();
    let queue = store.queues.get("A", 0).expect("a queue");
    let entries = queue.read(0, usize::MAX).expect("reads");
    assert_eq!(entries.len() as i64, queue.max());
    let shown = entries.iter().map(|entry| {
        let record = store
            .log
            .read_record(entry.physical_offset as u64, entry.size);
        let record = record.expect("reads");
        let view = StoredRecord::parse(&record).expect("a record");
        assert!(view.queue_offsets().contains(&entry.queue_offset));
        let id = view.property(properties::UNIQ_KEY).expect("an id");
        let base = view.property(properties::INNER_BASE).unwrap_or("-");
        format!("{id}{}/{base}", view.queue_offset())
    });
    shown.collect()
}

#[test]
fn a_batch_is_found_at_each_of_its_offsets_after_a_truncation_a_kill_and_without_its_queue() {
    let mut world = World::new(3, FlushPolicy::Sync);
    world.open().expect("opens");
    append(&mut world, "a", None);
    append(&mut world, "b", Some(3));
    append(&mut world, "c", None);
    append(&mut world, "d", Some(1));
    let four = ["a0/-", "b1/1", "b1/1", "b1/1", "c4/-", "d5/5"];
    world.apply_all();
    assert_eq!(listed(&world), four);

    // What another leader has instead gets the offsets of what is cut off.
    append(&mut world, "lost", Some(7));
    let kept = world.entries.len() as u64 - 1;
    let log = world.store().log.clone();
    log.truncate_after(Some(kept - 1), Box::new(|_| {}))
        .expect("truncates");
    world.step();
    world.forget_after(kept);
    append(&mut world, "e", Some(2));
    world.apply_all();
    let five = [&four[..], &["e6/6", "e6/6"]].concat();
    assert_eq!(listed(&world), five);
    world.check().expect("as the log implies");

    // The next offset is known from the log alone.
    append(&mut world, "f", Some(2));
    world.crash(Crash::Kill).expect("opens again");
    append(&mut world, "g", None);
    world.apply_all();
    let all = [&five[..], &["f8/8", "f8/8", "g10/-"]].concat();
    assert_eq!(listed(&world), all);
    for derived in ["consumequeue", "index"] {
        world.store = None;
        let derived = dir().join(derived);
        world.fs.remove_dir_all(&derived).expect("removed");
        world.crash(Crash::Kill).expect("opens again");
        assert_eq!(listed(&world), all);
    }
}

/// It replays a batch as one offset when it is started after a kill, and only then says that it is too old.
#[test]
fn a_table_that_an_older_program_wrote_is_not_believed() {
    let mut world = World::new(4, FlushPolicy::Sync);
    world.open().expect("opens");
    let mut draft = Draft::new(0);
    let raised = Command::SetVersion {
        version: version::INNER_BATCHES,
    };
    draft.push_command(&raised).expect("storable");
    world.push(draft).expect("appends");
    append(&mut world, "a", Some(3));
    world.apply_all();
    world.crash(Crash::Kill).expect("opens again");

    // The end of the only queue is the last number of the file.
    let path = dir().join("consumequeue").join("table");
    let mut table = world.fs.read(&path).expect("reads");
    let end = table.len() - 8;
    assert_eq!(table[end..], 3i64.to_be_bytes());
    table[end..].copy_from_slice(&1i64.to_be_bytes());
    let crc = crc32c(&table[8..]);
    table[..4].copy_from_slice(b"CQT1");
    table[4..8].copy_from_slice(&crc.to_be_bytes());
    world.store = None;
    world.fs.replace(&path, &table).expect("replaced");
    world.crash(Crash::Kill).expect("opens again");
    assert_eq!(listed(&world), ["a0/0"; 3]);
}

#[test]
fn an_older_set_gets_neither_such_a_batch_nor_a_topic_for_it() {
    let batch = message("b", Some(2));
    let mut topic = TopicConfig {
        topic_name: "A".to_owned(),
        ..TopicConfig::default()
    };
    for older in 0..version::INNER_BATCHES {
        let mut draft = Draft::for_set(older, 0);
        // In front of it, so that the topic is known already.
        let plain = draft.push_message(&message("a", None));
        plain.expect("storable");
        let refused = |result: crate::Result<()>| match result {
            Err(StoreError::Unstorable(why)) => assert!(why.contains("finalizeUpgrade"), "{why}"),
            other => panic!("version {older}: {other:?}"),
        };
        refused(draft.push_message(&batch));
        let put = |config: &TopicConfig| Command::PutTopic {
            config: config.clone(),
            now_ms: 1,
        };
        topic.attributes.clear();
        draft.push_command(&put(&topic)).expect("storable");
        let own = ("queue.type".to_owned(), "BatchCQ".to_owned());
        topic.attributes.extend([own]);
        refused(draft.push_command(&put(&topic)));
        let mut newer = Draft::for_set(version::INNER_BATCHES, 0);
        newer.push_message(&batch).expect("storable");
        newer.push_command(&put(&topic)).expect("storable");
    }
}
