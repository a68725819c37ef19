//! Which entry of a queue is right, as repairs and the scrubber decide it.

use super::world::World;
use crate::Command;
use crate::commitlog::FlushPolicy;
use crate::commitlog::draft::Draft;
use crate::commitlog::format::Record;
use crate::consume_queue::QueueEntry;
use crate::repair::{is_backed, repair_queues};
use crate::stored::queued_view;

#[test]
fn an_entry_is_backed_by_a_message_of_its_own_queue_alone() {
    let mut world = World::new(3, FlushPolicy::Sync);
    world.open().expect("opens");
    while world.entries.len() < 40 {
        world.append().expect("appends");
    }
    world.step();
    world.apply_all();
    let log = &world.store().log;
    let last = log.bounds().1.expect("entries").index;
    let mut seen = 0;
    let visited = log.visit_records(0, last, |entry, record| {
        let Record::Message { at, bytes } = record else {
            return Ok(std::ops::ControlFlow::Continue(()));
        };
        if let Some(view) = queued_view(bytes) {
            seen += 1;
            let position = (entry.header.position + at as u64) as i64;
            let (topic, id) = (view.topic(), view.queue_id());
            for one in QueueEntry::all_of(&view, position) {
                assert!(is_backed(log, (topic, id), &one));
                assert!(!is_backed(log, (topic, id + 1), &one));
                assert!(!is_backed(log, ("another", id), &one));
            }
        }
        Ok(std::ops::ControlFlow::Continue(()))
    });
    visited.expect("reads");
    assert!(seen > 10, "{seen} messages");
}

#[test]
fn a_repair_that_ends_early_has_written_no_message_of_a_deleted_topic() {
    let mut world = World::new(3, FlushPolicy::Sync);
    world.open().expect("opens");
    let message = world.message();
    let (topic, id) = (message.topic.to_string(), message.queue_id);
    let (mut old, mut new) = (Draft::new(0), Draft::new(0));
    old.push_message(&message).expect("fits");
    let deletion = Command::DeleteTopic {
        topic: topic.clone(),
        now_ms: 7,
    };
    old.push_command(&deletion).expect("fits");
    new.push_message(&message).expect("fits");
    world
        .push(old)
        .and_then(|()| world.push(new))
        .expect("appends");
    world.step();
    world.apply_all();
    let store = world.store();
    let queue = store.queues.get(&topic, id).expect("is there");
    let mut lost = queue.read(0, 9).expect("reads");
    lost.iter_mut().for_each(|entry| entry.size = 0);
    queue.write(&lost).expect("writes");
    let deleted_at = store.log.bounds().1.expect("entries").index - 1;
    repair_queues(&store.log, &store.queues, &[(topic, id)], deleted_at).expect("repairs");
    assert_eq!(queue.read(0, 9).unwrap_or_default(), []);
}
