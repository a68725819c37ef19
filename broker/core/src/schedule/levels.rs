//! How many messages of each delay level were stored, and how many of them still wait.
//!
//! A timer does not know its level, but each level has a queue, and its waiting messages are nearly always the last ones in it.

use std::collections::BTreeMap;

use raftmq_remoting::message::StoredRecord;
use raftmq_store::StoreError;

use crate::names::SCHEDULE_TOPIC;
use crate::set::BrokerSet;
use crate::set::read::timed_reads::is_hang;
use crate::stats::DelayLevels;

/// Queue entries that are read together.
const CHUNK: i64 = 4_096;

/// Counts the messages of all levels. Reads the disk.
///
/// # Errors
/// I/O.
pub fn progress(set: &BrokerSet) -> Result<DelayLevels, StoreError> {
    let pending = set.state().timers().with_delay_level()?;
    let mut is_counted = vec![false; pending.len()];
    let mut waiting: BTreeMap<i32, i64> = BTreeMap::new();
    let topic = set.state().topic(SCHEDULE_TOPIC);
    for queue_id in 0..topic.map_or(0, |topic| topic.write_queue_nums) {
        let (first, mut end) = set.local_queue_range(SCHEDULE_TOPIC, queue_id);
        let count = waiting.entry(queue_id).or_default();
        while end > first {
            let from = (end - CHUNK).max(first);
            let size = (end - from) as usize;
            let before = *count;
            let entries = set.timed_entries(SCHEDULE_TOPIC, queue_id, from, size)?;
            for entry in entries.local().unwrap_or_default() {
                if let Ok(nth) = pending.binary_search(&entry.physical_offset) {
                    *count += i64::from(!std::mem::replace(&mut is_counted[nth], true));
                }
            }
            end = if *count > before { from } else { first };
        }
    }
    // These were overtaken, or belong to a level that the settings do not have any more.
    for (position, _) in pending.iter().zip(is_counted).filter(|(_, known)| !known) {
        let bytes = match set.timed_record_at(*position) {
            Err(error) if is_hang(&error) => return Err(error),
            read => read.unwrap_or_default(),
        };
        let record = StoredRecord::parse(&bytes).ok();
        if let Some(record) = record.filter(|record| record.topic() == SCHEDULE_TOPIC) {
            *waiting.entry(record.queue_id()).or_default() += 1;
        }
    }
    let level = |(queue_id, count): (i32, i64)| {
        let (_, stored) = set.queue_range(SCHEDULE_TOPIC, queue_id);
        (stored > 0).then_some((queue_id + 1, (stored - count, stored)))
    };
    Ok(waiting.into_iter().filter_map(level).collect())
}
