//! The messages of a soak. Each kind has a topic and [`LANES`] producers, and each producer numbers its messages from 0.

use bytes::{Buf, BufMut};

use super::options::SETS;

/// Queues of a topic in each set.
pub(super) const QUEUES: usize = 2;
/// Producers of each kind: one for each queue.
pub(super) const LANES: usize = SETS * QUEUES;
pub(super) const PRODUCERS: usize = Kind::ALL.len() * LANES;
const BODY_BYTES: usize = 18;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Batch,
    Ordered,
    Timer,
    Transaction,
}

impl Kind {
    pub const ALL: [Self; 5] = [
        Self::Plain,
        Self::Batch,
        Self::Ordered,
        Self::Timer,
        Self::Transaction,
    ];

    pub fn of(producer: usize) -> Self {
        Self::ALL[producer / LANES]
    }

    pub fn topic(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Batch => "batches",
            Self::Ordered => "ordered",
            Self::Timer => "timers",
            Self::Transaction => "transactions",
        }
    }

    /// Its part of the rate. Batches cost the least CPU for each message.
    pub fn share(self) -> f64 {
        match self {
            Self::Batch => 0.93,
            Self::Plain => 0.05,
            Self::Timer => 0.01,
            Self::Transaction => 0.006,
            Self::Ordered => 0.004,
        }
    }
}

/// The consumer groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    /// Pulls the newest messages.
    Live,
    /// Pulls far behind, from the bucket. So it notices messages that vanish after the others have read them.
    Late,
    Pop,
}

impl Group {
    pub const ALL: [Self; 3] = [Self::Live, Self::Late, Self::Pop];

    pub fn name(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Late => "late",
            Self::Pop => "pop",
        }
    }

    /// A pop has 32 messages at most and costs two commits, which is too much for the batches' rate.
    pub fn consumes(self, kind: Kind) -> bool {
        self != Self::Pop || kind != Kind::Batch
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Body {
    pub producer: usize,
    pub number: u64,
    /// Of a timer, ms since 1970; else 0.
    pub due_ms: i64,
    /// Such a transaction is sent beside the message of its number, and nobody may receive it.
    pub is_rolled_back: bool,
}

impl Body {
    pub fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(BODY_BYTES);
        bytes.put_u8(self.producer as u8);
        bytes.put_u64(self.number);
        bytes.put_i64(self.due_ms);
        bytes.put_u8(self.is_rolled_back.into());
        bytes
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let body = (bytes.len() == BODY_BYTES).then(|| Self {
            producer: bytes.get_u8().into(),
            number: bytes.get_u64(),
            due_ms: bytes.get_i64(),
            is_rolled_back: bytes.get_u8() != 0,
        });
        body.filter(|body| body.producer < PRODUCERS)
    }
}
