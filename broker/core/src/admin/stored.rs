//! Stored messages and queue entries as RocketMQ's tools ask for them. Reads the disk.

use std::time::Instant;

use bytes::Bytes;
use raftmq_remoting::body::{ConsumeQueueData, QueryConsumeQueueResponseBody};
use raftmq_remoting::message::StoredRecord;

use crate::clients::Clients;
use crate::consume::by_tag;
use crate::failure::Failure;
use crate::filter::is_tag_type;
use crate::set::read::lookup::{Lookup, Matches};

/// Most bytes of messages in one answer. A single message may be larger.
const MAX_BYTES: usize = 8 << 20;
/// Most entries of a queue in one answer.
const MAX_ENTRIES: usize = 4_096;

/// The mark that the messages of a search share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Key,
    /// The unique id, which a repeated send has, too.
    Id,
    Tag,
}

/// A search for messages of a topic.
pub struct Search {
    pub topic: String,
    pub mark: Mark,
    pub text: String,
    /// Store times, ms since 1970.
    pub times: (i64, i64),
    pub most: usize,
    pub deadline: Instant,
}

/// The newest messages with a mark that fit into an answer, the oldest first.
///
/// # Errors
/// I/O.
pub fn marked(lookup: &Lookup, search: &Search) -> Result<Matches, Failure> {
    let set = lookup.set();
    let Search {
        topic,
        mark,
        text,
        times,
        deadline,
        ..
    } = search;
    let config = set.config();
    let most = match mark {
        Mark::Id => config.default_query,
        Mark::Key | Mark::Tag => search.most,
    };
    let most = most.min(config.max_query);
    let mut found = match mark {
        Mark::Tag => by_tag::find(lookup, topic, text, *times, most, *deadline)?,
        Mark::Key => lookup.with_key(topic, text, *times, (most, most))?,
        // The copies of a repeated send are stored within seconds, so one local copy saves the search of the bucket.
        Mark::Id => lookup.with_key(topic, text, *times, (1, most))?,
    };
    if *mark == Mark::Id && found.records.is_empty() {
        let old = set.message_with_old_id(text)?;
        found.records.extend(old.filter(|one| is_of(one, topic)));
    }
    found.records = fitting(found.records, MAX_BYTES);
    Ok(found)
}

fn is_of(record: &Bytes, topic: &str) -> bool {
    StoredRecord::parse(record).is_ok_and(|record| record.topic() == topic)
}

/// The first records up to `max` bytes, at least one, in reverse order.
fn fitting(newest_first: Vec<Bytes>, max: usize) -> Vec<Bytes> {
    let mut bytes = 0;
    let mut parts: Vec<Bytes> = Vec::with_capacity(newest_first.len());
    for record in newest_first {
        bytes += record.len();
        if bytes > max && !parts.is_empty() {
            break;
        }
        parts.push(record);
    }
    parts.reverse();
    parts
}

/// The entries of a consume queue from an offset on, and the filter of a group that reads them. None: there is no such queue.
/// No entries: the offset is not in the queue.
///
/// # Errors
/// I/O.
pub fn queue_entries(
    lookup: &Lookup,
    clients: &Clients,
    (topic, queue_id): (&str, i32),
    (offset, count): (i64, usize),
    group: Option<&str>,
) -> Result<Option<QueryConsumeQueueResponseBody>, Failure> {
    let set = lookup.set();
    let Some((min, max)) = set.replica.queue_range(topic, queue_id) else {
        return Ok(None);
    };
    let mut told = QueryConsumeQueueResponseBody {
        min_queue_index: min,
        max_queue_index: max,
        ..Default::default()
    };
    if let Some(group) = group {
        told.subscription_data = clients.subscription(group, topic);
        told.filter_data = Some(match &told.subscription_data {
            None => format!("{group}@{topic} is not online!"),
            // A filter by tags has no data besides the subscription. An SQL filter has its expression.
            Some(data) if is_tag_type(&data.expression_type) => "null".to_owned(),
            Some(data) => data.sub_string.clone(),
        });
    }
    let (count, cold) = (
        count.min(MAX_ENTRIES),
        lookup.cold_offsets(topic, queue_id)?,
    );
    if cold.contains(&offset) {
        let wanted = offset..cold.end.min(offset + count as i64);
        for message in lookup.cold_messages(topic, queue_id, wanted.clone())? {
            let Ok(record) = StoredRecord::parse(&message.record) else {
                continue;
            };
            let offsets = message.offsets.clone().filter(|one| wanted.contains(one));
            told.queue_data.extend(offsets.map(|_| ConsumeQueueData {
                physic_offset: record.physical_offset(),
                physic_size: message.record.len() as i32,
                tags_code: record.tags_code(),
                ..Default::default()
            }));
        }
    } else if (min..max).contains(&offset) {
        let entries = set.timed_entries(topic, queue_id, offset, count)?.local();
        let shown = entries.iter().flatten().map(|entry| ConsumeQueueData {
            physic_offset: entry.physical_offset,
            physic_size: entry.size as i32,
            tags_code: entry.tags_code,
            ..Default::default()
        });
        told.queue_data = shown.collect();
    }
    Ok(Some(told))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_holds_the_newest_in_order() {
        let records = || ["cccc", "bb", "a"].map(Bytes::from).to_vec();
        assert_eq!(fitting(records(), 7), ["a", "bb", "cccc"]);
        assert_eq!(fitting(records(), 6), ["bb", "cccc"]);
        assert_eq!(fitting(records(), 5), ["cccc"]);
        assert_eq!(fitting(records(), 0), ["cccc"]);
        assert!(fitting(Vec::new(), 10).is_empty());
    }
}
