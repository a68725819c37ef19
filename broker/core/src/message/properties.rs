//! The properties of stored messages: those that the client sent, and those that the broker sets.

use std::borrow::Cow;
use std::collections::HashMap;

use bytes::Bytes;
use raftmq_remoting::message::properties::{self, self as names, TRANSIENT_PREFIX};
use raftmq_remoting::message::{inner_batch, sysflag};

use super::priority::queue_of;
use crate::config::Config;

/// A record keeps the length of its properties in a signed 16-bit number.
pub const MAX_PROPERTIES: usize = 32_767;

const NAME_END: u8 = 1;
const PAIR_END: u8 = 2;

/// Marks a send as a message that was delivered before. Only a half message keeps it, until its commit.
pub const DELIVERED: &str = "__RAFTMQ_DELIVERED";

/// The `TIMER_OUT_MS` of an earlier delivery, while a message waits for its delay level and needs that name for its due time.
pub(crate) const EARLIER_TIMER_OUT: &str = "__RAFTMQ_TIMER_OUT_MS";

/// How many of a retry's `reconsumeTimes` were counted before its group got the message.
pub const EARLIER_TRIES: &str = "__RAFTMQ_EARLIER_TRIES";

/// The properties with which a client sets a delay without a level.
pub(crate) const TIMER_NAMES: [&str; 3] = [
    names::TIMER_DELAY_SEC,
    names::TIMER_DELAY_MS,
    names::TIMER_DELIVER_MS,
];

/// The `TRAN_MSG` of a committed message. Clients read it as true, and write `true` when they begin a transaction. Nothing else
/// tells a producer that sends a committed message on from one that uses it for a new transaction.
pub(crate) const COMMITTED: &str = "TRUE";

/// Properties that only the broker sets. A client's values are dropped.
pub(super) const BROKERS_OWN: &[&str] = &[
    names::POP_CK,
    names::MSG_REGION,
    names::TRACE_ON,
    names::CLUSTER,
    names::TIMER_OUT_MS,
    DELIVERED,
    EARLIER_TIMER_OUT,
    EARLIER_TRIES,
];

/// Whether only a delivered message has this property: consumers' clients add the first three, and the broker stores the others.
pub(super) fn is_of_delivery(name: &str) -> bool {
    matches!(
        name,
        names::MIN_OFFSET | names::MAX_OFFSET | names::CONSUME_START_TIME
    ) || BROKERS_OWN.contains(&name)
}

/// MSG_REGION, CLUSTER and TRACE_ON, encoded once.
pub struct Stamps(Bytes);

impl Stamps {
    /// Their bytes.
    pub fn size(&self) -> usize {
        self.0.len()
    }

    pub fn new(config: &Config) -> Self {
        let mut out = Vec::new();
        put(&mut out, names::MSG_REGION, &config.region);
        put(&mut out, names::CLUSTER, &config.cluster);
        put(
            &mut out,
            names::TRACE_ON,
            if config.trace_on { "true" } else { "false" },
        );
        Self(out.into())
    }
}

fn put(out: &mut Vec<u8>, name: &str, value: &str) {
    out.extend_from_slice(name.as_bytes());
    out.push(NAME_END);
    out.extend_from_slice(value.as_bytes());
    out.push(PAIR_END);
}

/// The client's properties that decide where a message is stored, and when it is answered.
#[derive(Debug, Default)]
pub struct SendOptions<'a> {
    pub unique_key: Option<&'a str>,
    pub delay: Option<&'a str>,
    /// `WAIT=false`: answered when the leader has stored it.
    pub no_wait: bool,
    pub transaction: bool,
    /// A delivery time or a delay without a level.
    pub timer: Option<Timer<'a>>,
    /// `topic+id` of a delayed message that this one recalls.
    pub takes_back: Option<&'a str>,
    /// Its priority. It has no effect for messages of another kind.
    pub priority: Option<&'a str>,
    /// It has a sharding key: its queue is chosen by that.
    pub sharded: bool,
    /// It holds several messages, which only queues of another type can store.
    pub inner_batch: bool,
}

/// A delay without a level. When a message has several, the last in this order counts, as in RocketMQ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer<'a> {
    DeliverMs(&'a str),
    DelayMs(&'a str),
    DelaySec(&'a str),
}

impl<'a> Timer<'a> {
    pub(super) fn of(name: &str, value: &'a str) -> Option<Self> {
        match name {
            names::TIMER_DELIVER_MS => Some(Self::DeliverMs(value)),
            names::TIMER_DELAY_MS => Some(Self::DelayMs(value)),
            names::TIMER_DELAY_SEC => Some(Self::DelaySec(value)),
            _ => None,
        }
    }

    /// When it is due, ms since 1970; None: the text is no number.
    pub fn deliver_at_ms(self, now_ms: i64) -> Option<i64> {
        match self {
            Self::DeliverMs(text) => text.parse().ok(),
            Self::DelayMs(text) => now_ms.checked_add(text.parse().ok()?),
            Self::DelaySec(text) => {
                now_ms.checked_add(text.parse::<i64>().ok()?.checked_mul(1000)?)
            }
        }
    }
}

impl Timer<'_> {
    /// The length of a delay, ms. None: it is a point in time, or no number.
    pub(crate) fn delay_ms(self) -> Option<i64> {
        match self {
            Self::DeliverMs(_) => None,
            _ => self.deliver_at_ms(0),
        }
    }
}

impl<'a> SendOptions<'a> {
    pub fn read(sent: &'a [u8]) -> Self {
        Self::read_with_timer_out(sent).0
    }

    /// Also returns the `TIMER_OUT_MS` of a message that was delivered after a timer, and is sent on.
    pub(crate) fn read_with_timer_out(sent: &'a [u8]) -> (Self, Option<&'a str>) {
        let (mut wishes, mut timer_out) = (Self::default(), None);
        for (name, value) in properties::iter(sent) {
            match name {
                names::UNIQ_KEY if !value.is_empty() => wishes.unique_key = Some(value),
                names::DELAY => wishes.delay = Some(value),
                names::WAIT => wishes.no_wait = value.eq_ignore_ascii_case("false"),
                names::TRAN_MSG => wishes.transaction = value.eq_ignore_ascii_case("true"),
                names::TIMER_DEL_UNIQKEY => wishes.takes_back = Some(value),
                names::PRIORITY => wishes.priority = Some(value),
                names::SHARDING_KEY => wishes.sharded = true,
                names::INNER_NUM => wishes.inner_batch = true,
                names::TIMER_OUT_MS => timer_out = Some(value),
                names::TIMER_DELAY_SEC | names::TIMER_DELAY_MS | names::TIMER_DELIVER_MS => {
                    wishes.timer = wishes.timer.max(Timer::of(name, value));
                }
                _ => {}
            }
        }
        (wishes, timer_out)
    }

    /// Whether such a send may be dropped as a repeat. Half messages and recalls are always stored.
    pub fn may_be_checked(&self) -> bool {
        !self.transaction && self.takes_back.is_none()
    }

    /// The queue for the message's priority, of `queues`; None: it has no priority, or is of another kind.
    pub fn priority_queue(&self, queues: i32) -> Option<i32> {
        let other =
            self.transaction || self.delay.is_some() || self.timer.is_some() || self.sharded;
        let priority = self.priority.filter(|_| !other)?;
        queue_of(priority, queues)
    }
}

/// Builds the stored form: the sent pairs without the broker's own and without `drop`, then `add`, then the stamps.
pub fn build(stamps: &Stamps, sent: &[u8], drop: &[&str], add: &[(&str, &str)]) -> Bytes {
    let extra: usize = add.iter().map(|(k, v)| k.len() + v.len() + 2).sum();
    let mut out = Vec::with_capacity(sent.len() + 1 + extra + stamps.0.len());
    copy(&mut out, sent, |name, value| {
        is_stored(name, value) && !drop.contains(&name) && !add.iter().any(|(k, _)| *k == name)
    });
    for (name, value) in add {
        put(&mut out, name, value);
    }
    out.extend_from_slice(&stamps.0);
    out.into()
}

/// Builds the stored form for each message of a batch: its own pairs, those of the `envelope` that it lacks, then the stamps. They
/// share one buffer.
///
/// No two messages get the envelope's id, because consumers skip repeats by it: a message without an id gets one that is
/// derived from it. The envelope's keys count only if no message has any, because Java's automatic batching collects them there.
pub fn build_batch<'a, I: ExactSizeIterator<Item = &'a [u8]> + Clone>(
    stamps: &Stamps,
    envelope: &[u8],
    own: I,
) -> Vec<Bytes> {
    let has = |pairs: &[u8], name: &str| properties::get(pairs, name).is_some();
    let batch_id = properties::get(envelope, names::UNIQ_KEY);
    let has_own_keys = has(envelope, names::KEYS) && own.clone().any(|own| has(own, names::KEYS));
    let is_common = |name: &str, value: &str| match name {
        names::UNIQ_KEY => false,
        names::KEYS => !has_own_keys,
        _ => is_stored(name, value),
    };
    let mut common = Vec::new();
    copy(&mut common, envelope, is_common);
    // For each common name, the last message that has a value of its own.
    let mut last_owner: HashMap<&str, Option<usize>> = properties::iter(&common)
        .map(|(name, _)| (name, None))
        .collect();
    let size = own
        .clone()
        .map(|pairs| pairs.len() + 1 + common.len() + stamps.0.len());
    let mut out = Vec::with_capacity(size.sum());
    let mut places = Vec::with_capacity(own.len());
    for (nth, pairs) in own.enumerate() {
        let (start, mut has_id) = (out.len(), false);
        // Bytes that are no text become the mark that a consumer would read them as; RocketMQ stores the bytes.
        let text =
            std::str::from_utf8(pairs).map_or_else(|_| String::from_utf8_lossy(pairs), Cow::from);
        copy(&mut out, text.as_bytes(), |name, value| {
            has_id |= name == names::UNIQ_KEY;
            if let Some(owner) = last_owner.get_mut(name) {
                *owner = Some(nth);
            }
            is_stored(name, value)
        });
        match batch_id.filter(|_| !has_id) {
            Some(id) if nth == 0 => put(&mut out, names::UNIQ_KEY, id),
            Some(id) => put(&mut out, names::UNIQ_KEY, &format!("{id}-{nth}")),
            None => {}
        }
        copy(&mut out, &common, |name, _| last_owner[name] != Some(nth));
        out.extend_from_slice(&stamps.0);
        places.push(start..out.len());
    }
    let all = Bytes::from(out);
    places.into_iter().map(|place| all.slice(place)).collect()
}

/// Whether a pair that a client has sent is stored.
fn is_stored(name: &str, value: &str) -> bool {
    !BROKERS_OWN.contains(&name)
        // Nearly every message says that it waits; as in RocketMQ only those that do not are stored with it.
        && (name != names::WAIT || value != "true")
        && !name.starts_with(TRANSIENT_PREFIX)
}

/// A stored message's properties with some dropped and some added; its stamps stay, and a batch stays one.
pub fn rebuild(stored: &[u8], drop: &[&str], add: &[(&str, &str)]) -> Bytes {
    if let Some(count) = inner_batch::count(sysflag::INNER_BATCH, stored) {
        let own = &stored[..stored.len() - inner_batch::PROPERTIES_LENGTH];
        return inner_batch::with_count(&rebuild(own, drop, add), count);
    }
    let extra: usize = add.iter().map(|(k, v)| k.len() + v.len() + 2).sum();
    let mut out = Vec::with_capacity(stored.len() + extra);
    copy(&mut out, stored, |name, _| {
        !drop.contains(&name) && !add.iter().any(|(k, _)| *k == name)
    });
    for (name, value) in add {
        put(&mut out, name, value);
    }
    out.into()
}

fn copy(out: &mut Vec<u8>, from: &[u8], mut keep: impl FnMut(&str, &str) -> bool) {
    for (name, value) in properties::iter(from) {
        if keep(name, value) {
            put(out, name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(b: &Bytes) -> String {
        String::from_utf8_lossy(b)
            .replace('\u{1}', "=")
            .replace('\u{2}', ";")
    }

    #[test]
    fn stamps_replace_what_the_client_sent() {
        let stamps = Stamps::new(&Config::default());
        let sent =
            b"KEYS\x01k\x02POP_CK\x01x\x02TRACE_ON\x01false\x02WAIT\x01true\x02TAGS\x01t\x02";
        let stored = build(&stamps, sent, &[], &[("UNIQ_KEY", "U")]);
        assert_eq!(
            text(&stored),
            "KEYS=k;TAGS=t;UNIQ_KEY=U;MSG_REGION=DefaultRegion;CLUSTER=DefaultCluster;TRACE_ON=true;"
        );
    }

    #[test]
    fn malformed_pairs_disappear() {
        let stamps = Stamps::new(&Config::default());
        let stored = build(&stamps, b"abc", &[], &[]);
        assert!(text(&stored).starts_with("MSG_REGION"), "{}", text(&stored));
    }

    #[test]
    fn wishes_are_read() {
        let w = SendOptions::read(b"UNIQ_KEY\x01U\x02DELAY\x013\x02WAIT\x01false\x02TRAN_MSG\x01TRUE\x02TIMER_DELAY_MS\x015\x02");
        assert_eq!(w.unique_key, Some("U"));
        assert_eq!(w.delay, Some("3"));
        assert!(w.no_wait && w.transaction && w.timer.is_some());
        let w = SendOptions::read(b"");
        assert!(!w.no_wait && !w.transaction && w.timer.is_none() && w.delay.is_none());
    }

    #[test]
    fn a_batch_that_is_stored_again_stays_one() {
        let stored = inner_batch::with_count(b"DELAY\x013\x02", 4);
        let out = rebuild(&stored, &["DELAY"], &[("KEYS", "j")]);
        assert_eq!(inner_batch::count(sysflag::INNER_BATCH, &out), Some(4));
        let pairs: Vec<_> = properties::iter(&out).collect();
        assert_eq!(
            pairs,
            [("KEYS", "j"), ("INNER_NUM", "4"), ("INNER_BASE", "0")]
        );
    }

    #[test]
    fn rebuild_replaces() {
        let out = rebuild(b"DELAY\x013\x02KEYS\x01k\x02", &["DELAY"], &[("KEYS", "j")]);
        assert_eq!(text(&out), "KEYS=j;");
    }
}
