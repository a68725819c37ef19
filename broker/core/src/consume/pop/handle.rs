//! Receipt handles, with which consumers acknowledge messages, in RocketMQ's form.
//!
//! A handle has eight words: `startOffset popTime invisibleTime reviveQid retries brokerName queueId queueOffset`. A ninth one
//! is ignored. Java's remoting clients build handles themselves.

use std::fmt;

use raftmq_store::pops::PopId;

use super::pop_id;
use crate::names::PopTopic;

/// The word `reviveQid`. In RocketMQ it names the queue by which messages come back; those that are consumed in order do not.
pub const REVIVE_QUEUE: i32 = 0;
pub const IN_ORDER: i32 = 999;

/// The word `retries`: in which topic the message lies.
pub fn mark(retries: PopTopic) -> &'static str {
    match retries {
        PopTopic::Own => "0",
        PopTopic::RetryV1 => "1",
        PopTopic::RetryV2 => "2",
    }
}

/// The topic for the word `retries`.
pub fn retries(mark: &str) -> PopTopic {
    match mark {
        "1" => PopTopic::RetryV1,
        "2" => PopTopic::RetryV2,
        _ => PopTopic::Own,
    }
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handle<'a> {
    /// First offset of its pop.
    pub start: i64,
    /// ms since 1970.
    pub pop_time: i64,
    /// From then on, ms.
    pub invisible_ms: i64,
    pub in_order: bool,
    pub retries: PopTopic,
    pub broker: &'a str,
    pub queue_id: i32,
    pub offset: i64,
}

impl fmt::Display for Handle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} {} {} {} {} {} {}",
            self.start,
            self.pop_time,
            self.invisible_ms,
            if self.in_order {
                IN_ORDER
            } else {
                REVIVE_QUEUE
            },
            mark(self.retries),
            self.broker,
            self.queue_id,
            self.offset
        )
    }
}

impl<'a> Handle<'a> {
    /// Reads a handle; None: the text is none.
    pub fn read(text: &'a str) -> Option<Self> {
        let mut words = text.split(' ');
        let mut word = || words.next();
        Some(Self {
            start: word()?.parse().ok()?,
            pop_time: word()?.parse().ok()?,
            invisible_ms: word()?.parse().ok()?,
            in_order: word()?.parse::<i32>().ok()? == IN_ORDER,
            retries: retries(word()?),
            broker: word()?,
            queue_id: word()?.parse().ok()?,
            offset: word()?.parse().ok()?,
        })
    }

    /// The pop of the message, for this group and topic.
    pub fn pop(&self, group: &str, topic: &str) -> PopId {
        let topic = self.retries.topic(group, topic);
        pop_id(group, &topic, self.queue_id, self.start, self.pop_time)
    }

    /// Whether the invisible time in the handle is over. It may have been changed since.
    pub fn is_over(&self, now_ms: i64) -> bool {
        self.pop_time.saturating_add(self.invisible_ms) <= now_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_are_read_as_they_are_written() {
        let handle = Handle {
            start: 7,
            pop_time: 1_000,
            invisible_ms: 60_000,
            in_order: false,
            retries: PopTopic::RetryV1,
            broker: "broker-a",
            queue_id: 3,
            offset: 9,
        };
        let text = handle.to_string();
        assert_eq!(text, "7 1000 60000 0 1 broker-a 3 9");
        assert_eq!(Handle::read(&text), Some(handle.clone()));
        // RocketMQ's proxy adds the position in the log.
        assert_eq!(Handle::read(&format!("{text} 12345")), Some(handle));
        for bad in ["", "7 1000", "7 x 60000 0 1 b 3 9", "7 1000 60000 0 1 b 3"] {
            assert_eq!(Handle::read(bad), None, "{bad:?}");
        }
    }
}
