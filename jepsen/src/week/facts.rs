//! The entries that everyday steps and their clients add to the history.

use serde::Serialize;

type Name = &'static str;

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Published {
    /// It is the body, and grows with each message of the run.
    pub id: u64,
    pub topic: Name,
    pub tag: Name,
    pub key: Option<usize>,
    /// It is a timer or a half message.
    pub is_deferred: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct Delivery {
    pub group: Name,
    /// The member subscribes to this tag, or to `*`.
    pub filter: Name,
    /// It is None for a body that no producer wrote.
    pub id: Option<u64>,
    pub set: String,
    pub queue: i32,
    pub offset: i64,
    pub is_grpc: bool,
    pub is_retry: bool,
    /// The consumer sends it back, or does not acknowledge it.
    pub is_rejected: bool,
}

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "fact", rename_all = "kebab-case")]
pub enum Fact {
    Sent(Published),
    /// The message is stored. If it was a half message, it is committed.
    Acknowledged {
        id: u64,
    },
    SendFailed {
        id: u64,
        error: String,
    },
    Delivered(Delivery),
    /// A simple consumer's receive has returned no message.
    EmptyPoll {
        group: Name,
        began_ms: i64,
    },
    AckFailed {
        group: Name,
        error: String,
    },
    /// The model ignores it. It helps to explain an anomaly.
    ConsumerError {
        group: Name,
        error: String,
    },
    /// Each member has got the response to its first request.
    Started {
        group: Name,
    },
    Stopped {
        group: Name,
    },
    Rewound {
        group: Name,
    },
    GroupDeleted {
        group: Name,
    },
    TopicDeleted {
        topic: Name,
    },
    /// The operator has changed the topic's queues, so its keys may move.
    QueuesChanged {
        topic: Name,
    },
    /// Its messages are gone, so a rewind does not bring them back.
    SetRemoved {
        set: Name,
    },
    /// The brokers may have deleted all messages so far.
    Expired,
    /// From now on exactly these sets refuse the topic's sends.
    ReadOnly {
        topic: Name,
        sets: Vec<Name>,
    },
    /// From now on this set delivers no message without a key.
    WriteOnly {
        set: Option<Name>,
    },
    /// Deliveries may be slow until [`Self::Calm`].
    Disturbed {
        sends_may_fail: bool,
    },
    Calm,
    /// The running groups have had the time to receive everything.
    CaughtUp,
    /// A set or a name server has other metadata than the commands so far should leave.
    Differs {
        anomaly: Name,
        place: String,
        expected: String,
        found: String,
    },
}
