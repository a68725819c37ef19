//! Checks the rules of the tiered store against the committed messages.
//!
//! - Every message before a replica's local log, or before the set's trim, is in a listed object that can be read, unless it has
//!   expired. No message expires before its time.
//! - A consumer of cold messages gets the committed ones and skips none, whatever the bucket does.
//! - In the end a restore reaches the end of the log, with the committed entries.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use raftmq_bucket::{Bucket, Memory};
use raftmq_raft::Replica;
use raftmq_remoting::message::StoredRecord;
use raftmq_store::manifest::{ColdRange, Extent};
use raftmq_tiered::backup::restore::Backup;
use raftmq_tiered::format::{QueuePage, Root, decode_block};
use raftmq_tiered::names::SetFolder;

use super::oracle::Oracle;
use super::tiering::ColdRead;
use super::topic::{QUEUES, TOPIC, value_of};

type Check = Result<(), String>;

/// See the module's text. There is one for each set.
pub struct ColdOracle {
    /// The objects, without faults.
    objects: Memory,
    /// The offsets that a range was found to have, by the name of its index and the queue, with the number of their data object.
    verified: BTreeMap<(String, usize), (Range<i64>, u8)>,
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

impl ColdOracle {
    pub fn new(objects: Memory) -> Self {
        Self {
            objects,
            verified: BTreeMap::new(),
        }
    }

    fn get(&self, name: &str) -> Result<Bytes, String> {
        let object = self.objects.get(name, u64::MAX).now_or_never();
        let object = object.and_then(Result::ok);
        object.ok_or_else(|| format!("lost: the listed object {name} is not in the bucket"))
    }

    fn part(&self, name: &str, extent: Extent) -> Result<Bytes, String> {
        let part = self.objects.get_range(name, extent.range()).now_or_never();
        let part = part.and_then(Result::ok);
        part.ok_or_else(|| format!("the listed object {name} is too short"))
    }

    /// Decodes a queue's messages in a range, without the product's reader, and compares them with the committed ones.
    fn verify(
        &self,
        oracle: &Oracle,
        range: &ColdRange,
        queue: usize,
    ) -> Result<(Range<i64>, u8), String> {
        let (index, id) = (&range.index, queue as i32);
        let root = Root::decode(index.root, &self.part(&index.name, index.root)?).map_err(text)?;
        let Some(extent) = root.page_of_queue(TOPIC, id) else {
            return Ok((0..0, 0));
        };
        let page = QueuePage::decode(extent, &self.part(&index.name, extent)?).map_err(text)?;
        let listed = page.queue(TOPIC, id);
        let listed = listed.and_then(|own| Some((own, range.data_object(own.object)?)));
        let Some((own, object)) = listed else {
            return Ok((0..0, 0));
        };
        let first = own.blocks.first().map_or(0, |block| block.first);
        let mut next = first;
        for block in &own.blocks {
            let bytes = self.part(&object.name, block.extent)?;
            for record in decode_block(block.extent, &bytes).map_err(text)? {
                is_committed(oracle, queue, next, &record)?;
                next += 1;
            }
        }
        Ok((first..next, own.object))
    }

    /// Checks a replica that has applied every committed entry. Messages that were stored after `expired_ms` have not expired.
    pub fn check(&mut self, oracle: &Oracle, replica: &Replica, expired_ms: i64) -> Check {
        let (state, ranges) = (replica.state(), replica.state().cold_ranges());
        let mut names = ranges.iter().flat_map(|range| range.names());
        names.try_for_each(|name| self.get(name).map(drop))?;
        let start = state.trim_to().max(replica.local_start());
        for queue in 0..QUEUES {
            let mut next = state.first_offset(TOPIC, queue as i32).unwrap_or(0);
            if let Some(hidden) = oracle.message(queue, next - 1)
                && hidden.stored_ms > expired_ms
            {
                let early = hidden.stored_ms - expired_ms;
                return Err(format!(
                    "lost: queue {queue} begins at {next}, {early} ms too early"
                ));
            }
            // An expired object with an unreadable index is dropped before the first offset has passed it.
            while oracle
                .message(queue, next)
                .is_some_and(|m| m.stored_ms <= expired_ms)
            {
                next += 1;
            }
            for range in ranges.iter() {
                let key = (range.index.name.clone(), queue);
                if !self.verified.contains_key(&key) {
                    let found = self.verify(oracle, range, queue)?;
                    self.verified.insert(key.clone(), found);
                }
                let (offsets, object) = &self.verified[&key];
                if offsets.contains(&next) && range.data_object(*object).is_some() {
                    next = offsets.end;
                }
            }
            if let Some(lost) = oracle.message(queue, next).filter(|m| m.position < start) {
                return Err(format!(
                    "lost: {} at offset {next} of queue {queue} is in no listed object, and the log begins behind it, at {start}",
                    lost.value
                ));
            }
        }
        Ok(())
    }

    /// Reads the backup as a restore does. It must reach the position `end`.
    pub fn check_restore(&self, oracle: &Oracle, folder: SetFolder, end: u64) -> Check {
        let restore = async {
            let backup = Backup::list(Arc::new(self.objects.clone()), folder).await;
            let backup = backup.map_err(text)?;
            let plan = backup.plan(None).map_err(|why| format!("{why:?}"))?;
            if let Some(position) = plan.lacks_before {
                return Err(format!("it lacks the messages before {position}"));
            }
            let mut reader = backup.read(plan);
            let snapshot = reader.snapshot(&|| Ok(std::io::sink())).await;
            snapshot.map_err(text)?;
            let mut reached = 0;
            while let Some(entries) = reader.entries().await.map_err(text)? {
                for header in entries.iter().map(|entry| &entry.header) {
                    if !oracle.has_committed(header) {
                        return Err(format!("its entry {} is not committed", header.index));
                    }
                    reached = header.position + u64::from(header.size);
                }
            }
            match reached >= end {
                true => Ok(()),
                false => Err(format!("it ends at {reached}, and the log at {end}")),
            }
        };
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        let restored = runtime.map_err(text)?.block_on(restore);
        restored.map_err(|why| format!("a restore fails: {why}"))
    }
}

/// Checks the result of a consumer's read. Messages that were stored after `expired_ms` have not expired.
pub fn check_read(oracle: &Oracle, read: &ColdRead, expired_ms: i64) -> Check {
    let (queue, wanted) = (read.queue, read.wanted);
    let first = read.messages.first().map(|message| message.offsets.start);
    let first = first.unwrap_or(read.local_first);
    // An expired object with an unreadable index is dropped before the first offset has passed it.
    let has_expired = |offset| {
        oracle
            .message(queue, offset)
            .is_some_and(|m| m.stored_ms <= expired_ms)
    };
    if !(wanted..first).all(has_expired) {
        return Err(format!(
            "skipped: a cold read of queue {queue} at offset {wanted} goes on at {first}"
        ));
    }
    let mut messages = (first..).zip(&read.messages);
    messages.try_for_each(|(offset, message)| is_committed(oracle, queue, offset, &message.record))
}

fn is_committed(oracle: &Oracle, queue: usize, offset: i64, record: &[u8]) -> Check {
    let value = value_of(&StoredRecord::parse(record).map_err(text)?)?;
    match oracle.message(queue, offset).map(|message| message.value) {
        Some(committed) if committed == value => Ok(()),
        other => Err(format!(
            "the bucket has {value} at offset {offset} of queue {queue}, {other:?} is committed"
        )),
    }
}
