//! Which sends to a topic with `duplicate.window` are checked for being a repeat, and when two of them are equal.

use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::{NewMessage, StoredRecord, batch, properties as prop, sysflag};
use raftmq_remoting::names::{HALF_TOPIC, SCHEDULE_TOPIC, TIMER_TOPIC};
use raftmq_store::recent_sends;

use super::properties::{BROKERS_OWN, SendOptions, is_of_delivery};

/// The unique id by which a remoting send is checked. None: the send is always stored, because its topic has no window, its
/// client gave it no id, or it is a half message, a recall, or has a message that was delivered before.
///
/// `properties` are those of the request, and `batch_body` is the body of a batch. The id of a batch is that of its first
/// message, because the batch itself has none in Java 4.9, and a new one whenever a Java 5 application sends it again.
pub fn checked_id<'a>(
    topic: &TopicConfig,
    properties: &'a [u8],
    batch_body: Option<&'a [u8]>,
) -> Option<&'a str> {
    topic.duplicate_window()?;
    let options = SendOptions::read(properties);
    let first = batch_body.and_then(batch::first_properties);
    let inner = first.and_then(|first| prop::get(first, prop::UNIQ_KEY));
    let mut items = batch_body.into_iter().flat_map(batch::all_properties);
    let is_delivered = was_delivered(properties) || items.any(was_delivered);
    inner
        .or(options.unique_key)
        .filter(|_| options.may_be_checked() && !is_delivered)
}

/// Whether these properties of a send are those of a delivered message. A consumer that puts a message back into its topic
/// keeps the id, and has consumed the equal copy that the set may have.
pub(crate) fn was_delivered(sent: &[u8]) -> bool {
    prop::iter(sent).any(|(name, _)| is_of_delivery(name))
}

/// The hash under which the set remembers a message that was sent to `topic`. None: it has no unique id.
pub fn hash_of(topic: &str, message: &NewMessage) -> Option<u64> {
    let sender = message.born_host.ip();
    recent_sends::hash_of(topic, &message.properties, message.body_crc, sender)
}

/// Whether a message repeats a stored one. A retry may differ in queue, born time, port, trace context and the
/// order of its properties.
pub fn is_equal(message: &NewMessage, record: &StoredRecord<'_>) -> bool {
    const OF_HOSTS: i32 = sysflag::BORN_HOST_V6 | sysflag::STORE_HOST_V6;
    let own = compared_properties(record, &message.properties);
    *message.topic == *record.topic()
        && message.flag == record.flag()
        && message.sys_flag & !OF_HOSTS == record.sys_flag() & !OF_HOSTS
        && message.reconsume_times == record.reconsume_times()
        && message.born_host.ip() == record.born_host().ip()
        && message.body == record.body()
        && own.iter().any(|(name, _)| *name == prop::UNIQ_KEY)
        && own == compared_properties(record, record.properties())
}

/// The properties that must be equal in a message like `record`, sorted by name.
fn compared_properties<'a>(
    record: &StoredRecord<'_>,
    encoded: &'a [u8],
) -> Vec<(&'a str, &'a str)> {
    let waits = matches!(record.topic(), HALF_TOPIC | SCHEDULE_TOPIC | TIMER_TOPIC);
    let is_inner_batch = record.sys_flag() & sysflag::INNER_BATCH != 0;
    let mut has_id = false;
    let mut pairs: Vec<_> = prop::iter(encoded).collect();
    pairs.retain(|(name, _)| match *name {
        // Older programs have stored the id of the batch as a second one.
        prop::UNIQ_KEY => !std::mem::replace(&mut has_id, true),
        prop::REAL_QID => !waits,
        // gRPC sends have these. The time differs between attempts, and older programs have stored neither.
        prop::BORN_TIMESTAMP | prop::RECONSUME_TIME => false,
        prop::INNER_BASE => !is_inner_batch,
        name => !BROKERS_OWN.contains(&name) && !is_trace_context(name),
    });
    // The sort is stable, because the last of two values with one name counts.
    pairs.sort_by_key(|(name, _)| *name);
    pairs
}

/// Whether a property is the trace context of W3C, Jaeger, Zipkin or SkyWalking. A producer's tracing hook sets it anew for
/// each attempt. The names come from HTTP headers, so their case varies.
fn is_trace_context(name: &str) -> bool {
    const NAMES: [&str; 4] = ["traceparent", "tracestate", "uber-trace-id", "b3"];
    const PREFIXES: [&str; 2] = ["X-B3-", "sw8"];
    let has_prefix = |prefix: &&str| {
        let start = name.get(..prefix.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    NAMES.iter().any(|known| name.eq_ignore_ascii_case(known)) || PREFIXES.iter().any(has_prefix)
}
