//! Messages of batches as older programs and RocketMQ 5.3.3 have stored them.
//!
//! Their own properties are followed by those of the batch, and clients keep the last value of a name. So all messages of a batch
//! would show one id, and a consumer that skips repeats would drop all but one. The log cannot be changed, so each delivery hides
//! the second values.

use std::collections::HashSet;
use std::sync::LazyLock;

use bytes::Bytes;
use memchr::memmem::Finder;
use raftmq_remoting::message::{StoredRecord, properties as prop};
use raftmq_remoting::slices::Slices;

use super::{copy, encode_as};

static ID: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"UNIQ_KEY\x01"));

/// The record with its own id and properties. None: it has no second id.
pub fn with_own_properties(bytes: &Bytes) -> Option<Bytes> {
    let record = StoredRecord::parse(bytes).ok()?;
    let stored = record.properties();
    // This runs for every delivered message, and is quicker than reading the pairs.
    ID.find_iter(stored).nth(1)?;
    let ids = prop::iter(stored).filter(|(name, _)| *name == prop::UNIQ_KEY);
    if ids.count() < 2 {
        return None;
    }
    let mut seen = HashSet::new();
    let own = prop::encode(prop::iter(stored).filter(|(name, _)| seen.insert(*name)));
    let place = (record.topic(), record.queue_id());
    let message = copy(record.store_host(), bytes, &record, place, own);
    encode_as(&message, &record)
}

/// The records as their consumer gets them.
pub fn shown(mut records: Slices) -> Slices {
    for nth in 0..records.len() {
        if let Some(record) = with_own_properties(&records[nth]) {
            records.replace(nth, record);
        }
    }
    records
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::message::NewMessage;

    use super::*;

    fn record(pairs: &[(&str, &str)]) -> Bytes {
        let host = "127.0.0.1:1".parse().unwrap();
        let message = NewMessage {
            topic: "T".into(),
            queue_id: 3,
            flag: 0,
            sys_flag: 0,
            born_timestamp: 1,
            born_host: host,
            store_host: host,
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body_crc: 0,
            body: Bytes::from_static(b"body"),
            properties: prop::encode(pairs.iter().copied()),
        };
        let mut bytes = Vec::new();
        message.encode_into(&mut bytes);
        raftmq_remoting::message::stamp(&mut bytes, 7, 800, 900);
        bytes.into()
    }

    #[test]
    fn the_values_of_the_batch_do_not_hide_those_of_its_message() {
        let own = [("UNIQ_KEY", "own"), ("KEYS", "a")];
        let of_batch = [("UNIQ_KEY", "batch"), ("KEYS", "a b"), ("CLUSTER", "c")];
        let similar = record(&[("UNIQ_KEY", "own"), ("MY_UNIQ_KEY", "x")]);
        let stored = vec![record(&[&own[..], &of_batch].concat()), similar.clone()];
        let records = shown(Slices::of_files(stored));
        let expected = record(&[own[0], own[1], of_batch[2]]);
        assert_eq!(records[..], [expected, similar]);
        assert!(!records.is_mapped(0) && records.is_mapped(1));
    }
}
