//! Converts stored messages into messages of this protocol.

use bytes::Bytes;
use md5::{Digest as _, Md5};
use raftmq_broker_core::message::compression::{GZIP, MAX_DECOMPRESSED, decompress};
use raftmq_broker_core::message::old_batches;
use raftmq_broker_core::message::properties::EARLIER_TRIES;
use raftmq_broker_core::message::tries::Tries;
use raftmq_proto::rocketmq::{
    DeadLetterQueue, Digest, DigestType, Encoding, Message, MessageType, Resource, SystemProperties,
};
use raftmq_proto::{Duration, Timestamp};
use raftmq_remoting::message::{StoredRecord, offset_msg_id, properties as prop, sysflag};

pub fn timestamp(ms: i64) -> Timestamp {
    Timestamp {
        seconds: ms.div_euclid(1000),
        nanos: (ms.rem_euclid(1000) * 1_000_000) as i32,
    }
}

/// ms since 1970.
pub fn millis(at: &Timestamp) -> i64 {
    let seconds = at.seconds.saturating_mul(1000);
    seconds.saturating_add(i64::from(at.nanos) / 1_000_000)
}

pub fn duration(ms: i64) -> Duration {
    Duration {
        seconds: ms / 1000,
        nanos: (ms % 1000 * 1_000_000) as i32,
    }
}

/// ms.
pub fn length(of: &Duration) -> i64 {
    let seconds = of.seconds.saturating_mul(1000);
    seconds.saturating_add(i64::from(of.nanos) / 1_000_000)
}

/// A topic or group with this name.
pub fn resource(topic: &str) -> Resource {
    Resource {
        resource_namespace: String::new(),
        name: topic.to_owned(),
    }
}

/// What a delivered message says besides its stored properties.
pub struct DeliveryFields<'a> {
    /// The topic to which the consumer has subscribed.
    pub topic: &'a Resource,
    pub handle: Option<String>,
    pub invisible_ms: i64,
    /// Earlier deliveries that the stored message does not count.
    pub tries: i32,
    /// The group that gets it, whose own tries count. None: it is shown outside a group.
    pub group: Option<&'a str>,
}

/// A stored message as its consumer gets it. None: it cannot be read.
pub fn show(bytes: &Bytes, fields: DeliveryFields<'_>) -> Option<Message> {
    let corrected = old_batches::with_own_properties(bytes);
    let bytes = corrected.as_ref().unwrap_or(bytes);
    let record = StoredRecord::parse(bytes).ok()?;
    let stored_tries =
        (fields.group).map_or(record.reconsume_times(), |g| Tries::of(&record, g).own);
    let mut own = SystemProperties {
        message_type: MessageType::Normal.into(),
        born_timestamp: Some(timestamp(record.born_timestamp())),
        store_timestamp: Some(timestamp(record.store_timestamp())),
        store_host: record.store_host().to_string(),
        receipt_handle: fields.handle,
        queue_id: record.queue_id(),
        queue_offset: Some(record.queue_offset()),
        invisible_duration: (fields.invisible_ms > 0).then(|| duration(fields.invisible_ms)),
        delivery_attempt: Some(fields.tries.saturating_add(stored_tries).saturating_add(1)),
        ..Default::default()
    };
    let mut user = std::collections::HashMap::new();
    let (mut delay, mut half, mut dead) = (false, false, (None, None));
    for (name, value) in prop::iter(record.properties()) {
        let text = || value.to_owned();
        if !prop::RESERVED.contains(&name) && name != EARLIER_TRIES {
            user.insert(name.to_owned(), text());
        }
        match name {
            prop::TAGS => own.tag = Some(text()),
            prop::KEYS => own.keys = prop::split_keys(value).map(str::to_owned).collect(),
            prop::UNIQ_KEY => own.message_id = text(),
            prop::TRAN_MSG => half = value.eq_ignore_ascii_case("true"),
            prop::DELAY => delay = true,
            prop::TIMER_DELAY_SEC | prop::TIMER_DELAY_MS => {
                delay = true;
                let due = record.property(prop::TIMER_OUT_MS);
                own.delivery_timestamp = due.and_then(|ms| ms.parse().ok()).map(timestamp);
            }
            prop::TIMER_DELIVER_MS => {
                delay = true;
                own.delivery_timestamp = value.parse().ok().map(timestamp);
            }
            prop::SHARDING_KEY => own.message_group = Some(text()),
            prop::TRACE_CONTEXT => own.trace_context = Some(text()),
            prop::BORN_HOST => own.born_host = text(),
            prop::PRIORITY => own.priority = value.parse().ok(),
            prop::DLQ_ORIGIN_TOPIC => dead.0 = Some(text()),
            prop::DLQ_ORIGIN_MESSAGE_ID => dead.1 = Some(text()),
            _ => {}
        }
    }
    // The messages of Go's batches have no unique id.
    if own.message_id.is_empty() {
        own.message_id = offset_msg_id(record.store_host(), record.physical_offset());
    }
    if own.born_host.is_empty() {
        own.born_host = record.born_host().ip().to_string();
    }
    let kind = match (half, delay, &own.message_group) {
        (true, ..) => MessageType::Transaction,
        (_, true, _) => MessageType::Delay,
        (.., Some(_)) => MessageType::Fifo,
        _ if own.priority.is_some() => MessageType::Priority,
        _ => MessageType::Normal,
    };
    own.message_type = kind.into();
    match dead {
        (Some(topic), Some(message_id)) => {
            own.dead_letter_queue = Some(DeadLetterQueue { topic, message_id });
        }
        // A resent dead letter: its consumer recognises it by the first id.
        (None, Some(id)) => drop(user.insert(prop::DLQ_ORIGIN_MESSAGE_ID.to_owned(), id)),
        _ => {}
    }
    let (body, encoding) = body(bytes, &record);
    own.body_encoding = encoding.into();
    own.body_digest = Some(Digest {
        r#type: DigestType::Md5.into(),
        checksum: checksum(&body),
    });
    Some(Message {
        topic: Some(fields.topic.clone()),
        user_properties: user,
        system_properties: Some(own),
        body,
    })
}

/// Whether the body could not be decompressed. Clients would hand such bytes to their application as they are.
pub fn is_undecodable(message: &Message) -> bool {
    let own = message.system_properties.as_ref();
    own.is_some_and(|own| own.body_encoding() == Encoding::Unspecified)
}

/// MD5 in capital hexadecimal digits. Every client supports that.
fn checksum(body: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    let hash = Md5::digest(body);
    let mut text = String::with_capacity(2 * hash.len());
    for byte in hash {
        text.push(char::from(DIGITS[usize::from(byte >> 4)]));
        text.push(char::from(DIGITS[usize::from(byte & 15)]));
    }
    text
}

/// The body and its encoding. These clients can decompress GZIP only, so other formats of remoting clients are
/// decompressed here. A body that cannot be decompressed has no specified encoding.
fn body(bytes: &Bytes, record: &StoredRecord<'_>) -> (Bytes, Encoding) {
    let body = bytes.slice_ref(record.body());
    let flag = record.sys_flag();
    if flag & sysflag::COMPRESSED == 0 {
        return (body, Encoding::Identity);
    }
    if body.starts_with(&GZIP) {
        return (body, Encoding::Gzip);
    }
    match decompress(flag & sysflag::COMPRESSION_MASK, &body, MAX_DECOMPRESSED) {
        Some(unpacked) => (unpacked, Encoding::Identity),
        None => (body, Encoding::Unspecified),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_exact_to_the_millisecond() {
        for ms in [0, 1, 999, 1_000, 1_700_000_000_123, -1] {
            assert_eq!(millis(&timestamp(ms)), ms, "{ms}");
        }
        assert_eq!(length(&duration(60_500)), 60_500);
        let huge = Timestamp {
            seconds: i64::MAX,
            nanos: i32::MAX,
        };
        assert_eq!(millis(&huge), i64::MAX);
    }

    #[test]
    fn checksums_are_md5() {
        assert_eq!(checksum(b"abc"), "900150983CD24FB0D6963F7D28E17F72");
    }
}
