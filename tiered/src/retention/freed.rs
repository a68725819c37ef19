//! An operator's decision to delete dropped objects at once (`mqadmin freeBucket`).
//!
//! A full bucket cannot back up the command that drops an object, so its newest restore point goes on needing that object. The
//! decision is in the log, so the next leader carries it out, too.

use raftmq_raft::{AppliedState, Command};
use serde::{Deserialize, Serialize};

const NAMESPACE: &str = "raftmq.retention";
const KEY: &str = "freed";

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Freed {
    /// The objects that were dropped before this position of the log are deleted without a delay.
    pub before: u64,
    /// A restore to before this time may lack them.
    pub until_ms: i64,
}

impl Freed {
    pub(crate) fn of(state: &AppliedState) -> Self {
        let stored = state.kv(NAMESPACE, KEY);
        (stored.and_then(|json| serde_json::from_str(&json).ok())).unwrap_or_default()
    }
}

/// The dropped objects that stay in the bucket only for restores.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeptForRestores {
    /// Their number.
    pub objects: u64,
    /// All of them were dropped before this position of the log.
    pub before: u64,
    /// The time at which the last one was dropped, in milliseconds since the epoch.
    pub until_ms: i64,
}

impl KeptForRestores {
    /// Returns the command that lets the leader delete these objects at once.
    pub fn free(self) -> Command {
        let (before, until_ms) = (self.before, self.until_ms);
        Command::PutKv {
            namespace: NAMESPACE.to_owned(),
            key: KEY.to_owned(),
            value: serde_json::json!(Freed { before, until_ms }).to_string(),
        }
    }
}
