//! Subscriptions: a SQL92 expression or tags, a zero byte, and the properties of a message.

use bytes::Bytes;
use raftmq_broker_core::filter::MessageFilter;
use raftmq_remoting::message::{MAX_PROPERTIES_LENGTH, NewMessage};

use crate::seeds::text;

/// One golden expression in this many is used.
const EACH: usize = 40;

pub fn decode(bytes: &[u8]) -> bool {
    let mut parts = bytes.splitn(2, |b| *b == 0);
    let expression = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let record = record(parts.next().unwrap_or_default());
    if let Ok(tags) = MessageFilter::new("TAG", Some(&expression)) {
        tags.may_match(bytes.len() as i64);
    }
    let Ok(filter) = MessageFilter::new("SQL92", Some(&expression)) else {
        return false;
    };
    filter.matches(&record);
    true
}

fn record(properties: &[u8]) -> Vec<u8> {
    let length = properties.len().min(MAX_PROPERTIES_LENGTH);
    let host = ([127, 0, 0, 1], 1).into();
    let message = NewMessage {
        topic: "t".into(),
        queue_id: 0,
        flag: 0,
        sys_flag: 0,
        born_timestamp: 0,
        born_host: host,
        store_host: host,
        reconsume_times: 0,
        prepared_transaction_offset: 0,
        body: Bytes::new(),
        body_crc: 0,
        properties: Bytes::copy_from_slice(&properties[..length]),
    };
    let mut record = Vec::new();
    message.encode_into(&mut record);
    record
}

pub fn seeds() -> Vec<Vec<u8>> {
    let golden = text("../broker/core/src/filter/sql/golden.txt");
    let lines = golden.lines().filter(|line| !line.starts_with('X'));
    let seeds = lines.step_by(EACH).filter_map(|line| {
        let mut fields = line.splitn(3, '\t').skip(1);
        let properties = fields.next()?.replace('=', "\u{1}").replace('&', "\u{2}");
        Some(format!("{}\0{properties}", fields.next()?).into_bytes())
    });
    seeds.collect()
}
