//! Another member's account of its log and its disk.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::options::Member;

/// The log of another member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberLog {
    /// The member.
    pub member: Member,
    /// Whether it votes.
    pub voter: bool,
    /// It is the slave of a pair.
    pub slave: bool,
    /// The text that it has given to `Replica::set_tiered_store_report`. It is empty if the member does not answer.
    pub tiered_store_report: String,
    /// The set has a tiered store, and this member could not upload there as the leader.
    pub cannot_upload: bool,
    /// It is a healthy voter, and would keep the leadership.
    pub may_lead: bool,
    /// Byte positions of its applied log. `None`: it does not answer.
    pub log: Option<Range<u64>>,
    /// Its disk is low on space.
    pub short_of_space: bool,
    /// Its disk has no room for the messages of producers.
    pub is_full: bool,
    /// Its disk has no room for the next segment of the log.
    pub lacks_next_segment: bool,
    /// It wants to delete its log before this position; 0: it does not.
    pub wanted_start: u64,
    /// It knows that no delayed or half message lies before this position any more.
    pub no_pending_before: u64,
    /// It lacks the oldest messages, and is fetching them.
    pub fetches: bool,
    /// Its [`Policy::settings`](crate::Policy::settings). They are empty if it does not respond.
    pub settings: BTreeMap<String, String>,
}

impl MemberLog {
    /// Whether the set relies on its copy of the messages. It does not on that of another learner.
    pub fn counts(&self) -> bool {
        self.voter || self.slave
    }

    /// Where its log begins; `None`: unknown.
    pub fn start(&self) -> Option<u64> {
        self.log.as_ref().map(|log| log.start)
    }
}
