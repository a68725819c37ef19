//! Send requests that are encoded once. Values that differ have a fixed place and length and are overwritten.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use memchr::memmem;
use raftmq_remoting::frame::encode_head;
use raftmq_remoting::header::SendMessageRequestHeader;
use raftmq_remoting::header::extra::SIGNATURE;
use raftmq_remoting::message::batch::{BatchItem, encode as encode_batch};
use raftmq_remoting::message::{properties, unique_id};
use raftmq_remoting::names::AUTO_CREATE_TOPIC;
use raftmq_remoting::signature::{Credentials, Key};
use raftmq_remoting::{ByteStr, RemotingCommand, SerializeType, request_code};
use raftmq_testbed::TestbedError;

use super::due_time::{self, STAMP};
use super::in_flight::FIRST_OPAQUE;
use super::socket::RequestBuffer;

/// Producer group of the sends.
const GROUP: &str = "mqbench";
/// Digits of a time in milliseconds, until the year 2286.
pub const MILLIS_DIGITS: usize = 13;
/// Hexadecimal digits of a message's number at the end of its UNIQ_KEY and its key.
const NUMBER_DIGITS: usize = 12;
/// Position of the header in a frame.
const HEADER: usize = 8;
/// Position of the opaque number in a binary header.
const BINARY_OPAQUE: usize = HEADER + 5;

/// The names of `queueId` and `bornTimestamp` in the short form of the header.
const QUEUE_FIELD: &str = "e";
const BORN_FIELD: &str = "g";
/// Length of a signature in Base64.
const SIGNATURE_LENGTH: usize = 28;

/// What all messages of a run have in common.
pub struct Shape {
    pub body: Bytes,
    pub serialize: SerializeType,
    /// Messages of a request.
    pub batch: u32,
    pub oneway: bool,
    pub keys: bool,
    pub no_wait: bool,
    pub run_id: u64,
    /// The name and the password that sign the requests.
    pub user: Option<(String, String)>,
}

impl Shape {
    /// The bytes after the head of every request: the body after the stamp. A batch has none.
    pub fn tail(&self) -> Bytes {
        match self.batch {
            1 if self.body.len() >= STAMP => self.body.slice(STAMP..),
            _ => Bytes::new(),
        }
    }
}

/// The values that differ between requests.
pub struct Values<'a> {
    pub opaque: i32,
    pub queue: u32,
    /// Decimal digits.
    pub born_ms: &'a [u8; MILLIS_DIGITS],
    /// Number of the first message: 48 bits, each number used once.
    pub number: u64,
    /// DueRequests time of the request, µs since the run began.
    pub due_us: u64,
}

/// A request to the queues of one topic.
pub struct Template {
    head: Image,
    binary: bool,
    opaque: usize,
    signing: Option<Signing>,
}

/// A signature covers the values of the fields without their escapes, so that text has its own image.
struct Signing {
    key: Key,
    text: Image,
    tail: Bytes,
    /// The place of the signature in the head.
    signature: usize,
}

/// The header and the body before its tail, with the places of the values that differ.
struct Image {
    bytes: Vec<u8>,
    queue: Range<usize>,
    born: usize,
    messages: Vec<Message>,
    run_id: u64,
}

/// The places of a message's values.
#[derive(Default)]
struct Message {
    number: u64,
    /// The places of the number in UNIQ_KEY and KEYS.
    numbers: Vec<usize>,
    stamp: Option<usize>,
}

impl Template {
    /// A request to a topic of `queues` queues.
    ///
    /// # Errors
    /// The request is longer than a frame may be.
    pub fn new(
        shape: &Shape,
        set: &str,
        topic: &str,
        tag: Option<&str>,
        queues: u32,
    ) -> Result<Self, TestbedError> {
        let too_long = |e: &dyn std::fmt::Display| TestbedError::Failed(format!("messages: {e}"));
        let queue_digits = queues.saturating_sub(1).max(1).ilog10() as usize + 1;
        let (unique, key) = (unique_id(), format!("K{:016X}000000000000", shape.run_id));
        let mut encoded = properties::Builder::with_capacity(128);
        encoded
            .push(properties::UNIQ_KEY, &unique)
            .push("WAIT", if shape.no_wait { "false" } else { "true" });
        if shape.keys {
            encoded.push(properties::KEYS, &key);
        }
        if let Some(tag) = tag {
            encoded.push(properties::TAGS, tag);
        }
        let encoded = encoded.build();
        let item = BatchItem {
            flag: 0,
            body: shape.body.clone(),
            properties: encoded.clone(),
        };
        let body = match shape.batch {
            1 => shape.body.clone(),
            n => encode_batch((0..n).map(|_| &item)).map_err(|e| too_long(&e))?,
        };
        let header = SendMessageRequestHeader {
            producer_group: ByteStr::from_static(GROUP),
            topic: topic.into(),
            default_topic: ByteStr::from_static(AUTO_CREATE_TOPIC),
            default_topic_queue_nums: 4,
            // The smallest number with this many digits.
            queue_id: 10_i32.pow(queue_digits as u32 - 1),
            born_timestamp: 10_i64.pow(MILLIS_DIGITS as u32 - 1),
            properties: ByteStr::from_utf8(encoded).ok(),
            reconsume_times: Some(0),
            batch: shape.batch > 1,
            broker_name: Some(set.into()),
            ..SendMessageRequestHeader::default()
        };
        let code = match shape.batch {
            1 => request_code::SEND_MESSAGE_V2,
            _ => request_code::SEND_BATCH_MESSAGE,
        };
        let mut command = RemotingCommand::request(code).with_body(body.clone());
        command.serialize = shape.serialize;
        command.opaque = FIRST_OPAQUE;
        if shape.oneway {
            command.mark_oneway();
        }
        header.encode_v2(&mut command.ext);
        if let Some((name, password)) = &shape.user {
            Credentials::new(name, password).sign(&mut command);
        }
        let mut head = Vec::new();
        encode_head(&command, &mut head).map_err(|e| too_long(&e))?;

        let binary = shape.serialize == SerializeType::RocketMq;
        let not_found = || too_long(&"a field is missing");
        let behind = |needle: &[u8]| {
            let at = memmem::find(&head, needle).ok_or_else(not_found)?;
            Ok::<_, TestbedError>(at + needle.len())
        };
        let field = |name: &str, length: usize| match binary {
            true => {
                let (name_length, length) = (name.len() as u16, length as u32);
                let parts = [
                    &name_length.to_be_bytes(),
                    name.as_bytes(),
                    &length.to_be_bytes(),
                ];
                behind(&parts.concat())
            }
            false => behind(format!("\"{name}\":\"").as_bytes()),
        };
        let image = |header: Vec<u8>, queue: usize, born: usize| {
            let body_at = header.len();
            let bytes = [&header, &body[..body.len() - shape.tail().len()]].concat();
            Image {
                messages: Message::find_all(shape, &bytes, body_at, [&unique, &key]),
                bytes,
                queue: queue..queue + queue_digits,
                born,
                run_id: shape.run_id,
            }
        };
        let signing = match &shape.user {
            None => None,
            Some((_, password)) => {
                let mut fields = BTreeMap::from_iter(command.ext.iter());
                fields.remove(SIGNATURE);
                let place = |name| fields.range(..name).map(|(_, value)| value.len()).sum();
                let values = String::from_iter(fields.values().copied()).into_bytes();
                Some(Signing {
                    key: Key::new(password),
                    text: image(values, place(QUEUE_FIELD), place(BORN_FIELD)),
                    tail: shape.tail(),
                    signature: field(SIGNATURE, SIGNATURE_LENGTH)?,
                })
            }
        };
        let queue = field(QUEUE_FIELD, queue_digits)?;
        Ok(Self {
            opaque: if binary {
                BINARY_OPAQUE
            } else {
                behind(b"\"opaque\":")?
            },
            head: image(head.clone(), queue, field(BORN_FIELD, MILLIS_DIGITS)?),
            binary,
            signing,
        })
    }

    /// Length of the request, bytes.
    pub fn len(&self) -> usize {
        self.head.bytes.len()
    }

    /// Adds the request to the bytes to write. `text` is only a buffer.
    pub fn write(&self, out: &mut RequestBuffer, text: &mut Vec<u8>, values: &Values<'_>) {
        let head = out.push(&self.head.bytes);
        match self.binary {
            true => {
                head[self.opaque..self.opaque + 4].copy_from_slice(&values.opaque.to_be_bytes())
            }
            false => decimal(
                &mut head[self.opaque..self.opaque + 10],
                values.opaque as u64,
            ),
        }
        self.head.fill(head, values);
        if let Some(signing) = &self.signing {
            text.clear();
            text.extend_from_slice(&signing.text.bytes);
            text.extend_from_slice(&signing.tail);
            signing.text.fill(text, values);
            let place = &mut head[signing.signature..][..SIGNATURE_LENGTH];
            // The place has the length of every signature, so this cannot fail.
            let _ = STANDARD.encode_slice(signing.key.sign(text), place);
        }
    }
}

impl Image {
    /// Writes the values into a copy of the image.
    fn fill(&self, copy: &mut [u8], values: &Values<'_>) {
        decimal(&mut copy[self.queue.clone()], values.queue.into());
        copy[self.born..self.born + MILLIS_DIGITS].copy_from_slice(values.born_ms);
        for message in &self.messages {
            for at in &message.numbers {
                hexadecimal(
                    &mut copy[*at..*at + NUMBER_DIGITS],
                    values.number + message.number,
                );
            }
            if let Some(at) = message.stamp {
                due_time::write(&mut copy[at..at + STAMP], self.run_id, values.due_us);
            }
        }
    }
}

impl Message {
    /// `ids` are the texts that end with a message's number.
    fn find_all(shape: &Shape, bytes: &[u8], body_at: usize, ids: [&str; 2]) -> Vec<Self> {
        let numbers = |part: Range<usize>| {
            let ends = |id: &str| {
                let found = memmem::find_iter(&bytes[part.clone()], id.as_bytes());
                Vec::from_iter(found.map(|at| part.start + at + id.len() - NUMBER_DIGITS))
            };
            ids.map(ends).concat()
        };
        // The header's own UNIQ_KEY belongs to the first message. Those of the messages in a batch follow.
        let stamped = shape.body.len() >= STAMP;
        let mut messages = vec![Self {
            number: 0,
            numbers: numbers(0..body_at),
            stamp: (stamped && shape.batch == 1).then_some(body_at),
        }];
        if shape.batch > 1 {
            let each = (bytes.len() - body_at) / shape.batch as usize;
            messages.extend((0..u64::from(shape.batch)).map(|number| {
                let start = body_at + number as usize * each;
                Self {
                    number,
                    numbers: numbers(start..start + each),
                    stamp: stamped.then_some(start + BATCH_BODY),
                }
            }));
        }
        messages
    }
}

/// Bytes of a batched message before its body.
const BATCH_BODY: usize = 20;

/// Writes the last digits of a number.
pub fn decimal(place: &mut [u8], mut value: u64) {
    for digit in place.iter_mut().rev() {
        *digit = b'0' + (value % 10) as u8;
        value /= 10;
    }
}

fn hexadecimal(place: &mut [u8], mut value: u64) {
    for digit in place.iter_mut().rev() {
        *digit = b"0123456789ABCDEF"[(value & 15) as usize];
        value >>= 4;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use raftmq_remoting::frame::decode_frame;
    use raftmq_remoting::message::batch;

    use super::*;

    fn request(shape: &Shape, number: u64, queues: u32, queue: u32) -> RemotingCommand {
        let template = Template::new(shape, "broker-a", "T", Some("tag3"), queues).unwrap();
        let mut out = RequestBuffer::new(Default::default());
        template.write(
            &mut out,
            &mut Vec::new(),
            &Values {
                opaque: 2_000_000_123,
                queue,
                born_ms: b"1700000000123",
                number,
                due_us: 77,
            },
        );
        let mut bytes = out.push(&[]).to_vec();
        assert!(bytes.is_empty());
        bytes = out.unwritten().to_vec();
        bytes.extend_from_slice(&shape.tail());
        let length = u32::from_be_bytes(*bytes.first_chunk().unwrap());
        assert_eq!(length as usize, bytes.len() - 4);
        decode_frame(Bytes::from(bytes).slice(4..)).unwrap()
    }

    fn shape(serialize: SerializeType, size: usize, batch: u32) -> Shape {
        Shape {
            no_wait: false,
            body: vec![b'x'; size].into(),
            serialize,
            batch,
            oneway: batch == 1,
            keys: true,
            run_id: 5,
            user: None,
        }
    }

    #[test]
    fn everything_that_differs_is_where_it_belongs() {
        for serialize in [SerializeType::Json, SerializeType::RocketMq] {
            for size in [1, STAMP, 100] {
                let shape = shape(serialize, size, 1);
                let mut ids = BTreeSet::new();
                for (number, queues, queue) in [(0, 8, 7), (1, 1000, 12), (0xABCD_EF01_2345, 1, 0)]
                {
                    let command = request(&shape, number, queues, queue);
                    assert_eq!(command.code, request_code::SEND_MESSAGE_V2);
                    assert_eq!((command.opaque, command.is_oneway()), (2_000_000_123, true));
                    let header =
                        SendMessageRequestHeader::decode_for(command.code, &command.ext).unwrap();
                    assert_eq!(header.queue_id, queue as i32);
                    assert_eq!(header.born_timestamp, 1_700_000_000_123);
                    assert!(!header.batch);
                    let encoded = header.properties.unwrap();
                    let get = |name| {
                        properties::get(encoded.as_bytes(), name)
                            .unwrap()
                            .to_owned()
                    };
                    assert_eq!(get("TAGS"), "tag3");
                    assert!(get("UNIQ_KEY").ends_with(&format!("{number:012X}")));
                    assert!(ids.insert(get("KEYS")));
                    let body = command.body.to_bytes();
                    assert_eq!(body.len(), size);
                    assert_eq!(due_time::read(&body, 5), (size >= STAMP).then_some(77));
                }
            }
        }
    }

    #[test]
    fn the_signature_covers_the_values_of_each_request() {
        for serialize in [SerializeType::Json, SerializeType::RocketMq] {
            for (size, batch) in [(1, 1), (100, 1), (50, 5)] {
                let shape = Shape {
                    user: Some(("alice".to_owned(), "secret".to_owned())),
                    ..shape(serialize, size, batch)
                };
                let command = request(&shape, 0xABCD, 100, 42);
                assert_eq!(command.ext.get(QUEUE_FIELD), Some("42"));
                assert!(Key::new("secret").has_signed(&command), "{size}, {batch}");
            }
        }
    }

    #[test]
    fn batches_hold_messages_of_their_own() {
        for serialize in [SerializeType::Json, SerializeType::RocketMq] {
            let command = request(&shape(serialize, 50, 5), 40, 8, 3);
            assert_eq!(command.code, request_code::SEND_BATCH_MESSAGE);
            let header = SendMessageRequestHeader::decode_for(command.code, &command.ext).unwrap();
            assert!(header.batch);
            let items = batch::decode(command.body.to_bytes(), 10).unwrap();
            assert_eq!(items.len(), 5);
            for (number, item) in (40..).zip(&items) {
                let id = properties::get(&item.properties, "UNIQ_KEY").unwrap();
                assert!(id.ends_with(&format!("{number:012X}")));
                let key = properties::get(&item.properties, "KEYS").unwrap();
                assert!(key.ends_with(&format!("{number:012X}")));
                assert_eq!(due_time::read(&item.body, 5), Some(77));
                assert_eq!(item.body.len(), 50);
            }
        }
    }
}
