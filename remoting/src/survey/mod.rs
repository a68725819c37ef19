//! A survey says where each copy of a set's log begins and ends. It comes before every step that cannot be undone.
//!
//! `mqadmin`, `mqstore` and the broker must reach one verdict in the same words, and this is the only crate that all three
//! import. So the facts are here, with what follows from them (`verdict.rs`) and their text (`text.rs`). The crates
//! `raftmq-raft` and `raftmq-tiered` collect the facts.

mod text;
mod verdict;

use serde::{Deserialize, Serialize};

pub use verdict::Step;

/// The copies of one set's log, as one of them finds them. It is also the body of a response.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Survey {
    /// The `brokerName`.
    pub set: String,
    pub cluster_id: String,
    /// The time of the survey, in milliseconds since 1970.
    pub taken_ms: i64,
    /// The peer ports need a secret.
    pub has_secret: bool,
    /// Always false.
    pub is_partial: bool,
    /// The copy that would go on.
    pub own: LogCopy,
    pub others: Vec<LogCopy>,
    /// The witness in the membership of `own`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub witness: Option<WitnessRecord>,
}

/// The response of a set's witness, which has no copy of the log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct WitnessRecord {
    /// Its address.
    pub place: String,
    pub responds: bool,
    /// The reason why it does not respond.
    pub why: String,
    /// It has heard a leader within the election timeout.
    pub has_leader: bool,
    /// The node ids of the replicas that have every committed entry.
    pub sync_state_set: Vec<u64>,
}

/// The log of a member, or the backup in the bucket.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LogCopy {
    pub name: String,
    /// A peer address, a directory, or the URL of the bucket.
    pub place: String,
    pub is_backup: bool,
    /// It is 0 if the copy is no member, or is not known as one.
    pub node_id: u64,
    pub broker_id: Option<u64>,
    pub client_addr: String,
    pub voter: bool,
    /// It runs with `brokerRole=SLAVE`.
    pub slave: bool,
    /// It runs with `raftStandby=true`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
    /// It was still catching up when it last heard a leader. Only the surveying copy says this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_far_behind: bool,
    /// Why it cannot read the bucket that has its set's older messages. Only a surveying standby says this.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub bucket_problem: String,
    /// Why its settings would not let it start again. Only a surveying standby says this.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cannot_restart: String,
    /// A warning if its settings keep messages for a shorter time than the set has. Only a surveying standby says this.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub shorter_retention: String,
    pub state: CopyState,
    /// The reason why it is silent or unreadable.
    pub why: String,
    /// Its last entry, if that was measured.
    pub end: Option<LogEnd>,
    /// The store time of its last message. Here and below, 0 stands for none or unknown.
    pub last_stored_ms: i64,
    /// The byte position at which it begins.
    pub start: u64,
    /// The store time of the last message before `start`.
    pub start_stored_ms: i64,
    /// As far as it knows, everything before this position has expired or is in the bucket. `None`: it does not say.
    pub needed_from: Option<u64>,
    /// The end of its log may be missing, so it does not vote.
    pub in_doubt: bool,
    /// It leads under a lease.
    pub serves: bool,
    /// The node id of the leader that it hears; 0 for none.
    pub leader_id: u64,
    /// Its directory on its machine. It is empty if the member does not say.
    pub store_dir: String,
    /// The messages that it has behind the end of [`Survey::own`], if they were counted.
    pub surplus: Option<Surplus>,
}

/// The result of querying a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CopyState {
    /// It answers as a part of this set.
    Answers,
    /// Its broker runs on an empty directory, or the bucket has nothing to restore.
    Empty,
    /// It belongs to a newer set with this name.
    Successor,
    /// A program listens at its address and refuses the call, as it does for a caller without the secret.
    Unreadable,
    #[default]
    #[serde(other)]
    Silent,
}

/// The last entry of a log. As in an election, the higher term is the later end, and then the higher index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct LogEnd {
    /// It is 0 in all copies of a survey that does not know the terms.
    pub term: u64,
    pub index: u64,
}

/// The messages that one copy has behind the end of another one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Surplus {
    pub messages: u64,
    /// It is false if there may be more: the count stopped at its bound, or the logs differ before that end.
    pub is_exact: bool,
    /// The store times of the first and the last counted message.
    pub first_ms: i64,
    pub last_ms: i64,
}

impl LogCopy {
    /// The backup at this URL, before it is queried.
    pub fn backup(url: &str) -> Self {
        Self {
            name: "the backup".to_owned(),
            place: url.to_owned(),
            is_backup: true,
            ..Self::default()
        }
    }

    /// A newer set that is known to have replaced this one, whether it runs or not.
    fn successor(place: &str) -> Self {
        Self {
            name: "its successor".to_owned(),
            place: place.to_owned(),
            state: CopyState::Successor,
            ..Self::default()
        }
    }

    fn answers(&self) -> bool {
        self.state == CopyState::Answers
    }

    /// Whether nothing is known about what it has.
    fn is_unmeasured(&self) -> bool {
        match self.state {
            CopyState::Silent | CopyState::Unreadable => true,
            CopyState::Answers => self.end.is_none(),
            CopyState::Empty | CopyState::Successor => false,
        }
    }
}

impl Survey {
    /// Adds a successor that the survey has not reached.
    pub fn note_successor(&mut self, place: &str) {
        if self
            .others
            .iter()
            .all(|copy| copy.state != CopyState::Successor)
        {
            self.others.push(LogCopy::successor(place));
        }
    }

    fn copies(&self) -> impl Iterator<Item = &LogCopy> + Clone {
        std::iter::once(&self.own).chain(&self.others)
    }

    /// The copies whose end was measured.
    fn readable(&self) -> impl Iterator<Item = &LogCopy> {
        self.copies()
            .filter(|copy| copy.answers() && copy.end.is_some())
    }

    /// The bytes of log with unexpired messages that a copy lacks at its beginning. Each copy knows only committed trims, so
    /// the latest one counts for all.
    fn missing_bytes(&self, copy: &LogCopy) -> u64 {
        let needed_from = self.readable().filter_map(|copy| copy.needed_from).max();
        needed_from.map_or(0, |needed_from| copy.start.saturating_sub(needed_from))
    }

    /// The copy with the latest end. Among equals it is the one that lacks the least, and then the one that is easiest to use.
    fn best(&self) -> &LogCopy {
        let rank = |copy: &&LogCopy| {
            let missing = std::cmp::Reverse(self.missing_bytes(copy));
            (copy.end, missing, self.is_own(copy), !copy.is_backup)
        };
        self.readable().max_by_key(rank).unwrap_or(&self.own)
    }

    fn is_own(&self, copy: &LogCopy) -> bool {
        std::ptr::eq(copy, &self.own)
    }

    /// The witness, if it hears a leader although no copy says that it serves.
    fn witness_of_silent_leader(&self) -> Option<&WitnessRecord> {
        let serves = self.copies().any(|copy| copy.serves);
        (self.witness.as_ref()).filter(|witness| witness.has_leader && !serves)
    }

    /// The replicas that the witness lists as in sync. Empty if it does not respond.
    fn sync_state_set(&self) -> &[u64] {
        (self.witness.as_ref()).map_or(&[], |witness| &witness.sync_state_set)
    }

    /// Whether the witness lists only replicas whose logs could not be measured. They may have acknowledged messages alone.
    fn misses_replicas_in_sync(&self) -> bool {
        let listed = self.sync_state_set();
        // A standby is never listed. Its loss is stated like that after the loss of three voters.
        !self.own.standby
            && !listed.is_empty()
            && !self.readable().any(|copy| listed.contains(&copy.node_id))
    }

    /// The witness, if it does not respond and the other voter is not measured. Nobody can say then whether `own` is in sync.
    fn missed_witness(&self) -> Option<&WitnessRecord> {
        let has_both = self.readable().filter(|copy| copy.voter).count() > 1;
        // A standby is never listed, and loses the witness together with the first site.
        (self.witness.as_ref()).filter(|w| !w.responds && !has_both && !self.own.standby)
    }

    /// A member that hears a leader which does not answer the survey. That leader is cut off from here, or has just died.
    fn follower_of_silent_leader(&self) -> Option<&LogCopy> {
        let answering = self.copies().filter(|copy| copy.answers());
        let answers = |id| answering.clone().any(|copy| copy.node_id == id);
        (answering.clone()).find(|copy| copy.leader_id != 0 && !answers(copy.leader_id))
    }
}

#[cfg(test)]
mod tests;
