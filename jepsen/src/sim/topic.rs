//! The topic, the messages and the consumer group of all simulated clients.

use bytes::Bytes;
use raftmq_remoting::ByteStr;
use raftmq_remoting::message::{NewMessage, StoredRecord, body_crc};

pub const TOPIC: &str = "T";
pub const GROUP: &str = "g";
/// Number of the topic's queues.
pub const QUEUES: usize = 3;

/// A message whose body is this number.
pub fn message(queue: usize, value: u64, padding: usize) -> NewMessage {
    let body = Bytes::from(value.to_string());
    let mut properties = b"TAGS\x01a\x02PAD\x01".to_vec();
    properties.extend(std::iter::repeat_n(b'x', padding));
    properties.push(2);
    NewMessage {
        topic: ByteStr::from(TOPIC),
        queue_id: queue as i32,
        flag: 0,
        sys_flag: 0,
        born_timestamp: 1,
        born_host: ([127, 0, 0, 1], 1).into(),
        store_host: ([127, 0, 0, 1], 2).into(),
        reconsume_times: 0,
        prepared_transaction_offset: 0,
        body_crc: body_crc(&body),
        body,
        properties: properties.into(),
    }
}

/// The number of a [`message`].
pub fn value_of(view: &StoredRecord<'_>) -> Result<u64, String> {
    let text = String::from_utf8_lossy(view.body());
    text.parse()
        .map_err(|_| format!("a message that nobody sent: {text:?}"))
}
