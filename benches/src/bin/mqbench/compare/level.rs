//! The acknowledgement levels, and which failures their messages survive. The texts repeat `docs/durability.md`.

use clap::ValueEnum;
use serde::Serialize;

/// The replicas that must have a message before its send gets SEND_OK. Later levels are safer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// The leader has stored the message, as with ASYNC_MASTER.
    Leader,
    /// A majority has stored the message, as with SYNC_MASTER.
    Majority,
    /// All in-sync replicas have stored the message, as with ackQuorum=all.
    All,
}

/// The replicas of a set. Later layouts survive more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layout {
    Single,
    /// A master and a slave that does not vote.
    Pair,
    /// Several voters that elect their leader.
    Elected,
}

pub const SURVIVAL_TITLES: [&str; 5] = [
    "level",
    "SEND_OK when",
    "a killed process loses",
    "a lost disk loses",
    "a power cut of all loses",
];

impl Level {
    /// The value of `ackQuorum`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Majority => "majority",
            Self::All => "all",
        }
    }

    /// A row below [`SURVIVAL_TITLES`].
    pub fn survival(self, layout: Layout, is_sync_flush: bool) -> [&'static str; 5] {
        const NOTHING: &str = "nothing";
        const UNSENT: &str = "the last messages";
        let (holders, killed, disk_lost) = match (layout, self) {
            (Layout::Single, _) => ("the only replica has it", NOTHING, "everything"),
            (Layout::Pair, Self::Leader) => ("the master has it", NOTHING, UNSENT),
            (Layout::Pair, _) => ("master and slave have it", NOTHING, NOTHING),
            (Layout::Elected, Self::Leader) => ("the leader has it", UNSENT, UNSENT),
            (Layout::Elected, Self::Majority) => ("a majority has it", NOTHING, NOTHING),
            (Layout::Elected, Self::All) => ("all in sync have it", NOTHING, NOTHING),
        };
        let power_cut = match is_sync_flush {
            true => killed,
            false => "the last 0.5 s to 10 s",
        };
        [self.name(), holders, killed, disk_lost, power_cut]
    }
}
