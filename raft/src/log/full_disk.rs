//! The end of the last segment on a full disk. The log cannot get another segment then. But a proposal that frees disk
//! space still needs a place in the log, so other proposals are refused before the segment is full.

use std::sync::atomic::Ordering;

use raftmq_store::Command;

use crate::log::proposal::Proposal;
use crate::shared::Shared;

/// Whether the disk has no room for the messages of producers.
pub fn is_full(shared: &Shared) -> bool {
    shared.log_space.is_above_limit.load(Ordering::Relaxed)
        || shared.store.log.progress().no_space()
}

/// The bytes that are left for entries. `None`: the log can get another segment, here and on a majority.
pub fn place_left(shared: &Shared) -> Option<u64> {
    let log = &shared.store.log;
    if shared
        .log_space
        .followers_lack_segment
        .load(Ordering::Relaxed)
    {
        // The segments are the same on all replicas, but this one may have the next already.
        let rest = log.segment_size() - log.end() % log.segment_size();
        return Some(rest.min(log.place_left()));
    }
    log.progress().no_space().then(|| log.place_left())
}

/// What a proposal is for, from the least to the most important on a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskUse {
    /// New messages, such as retries and due timers.
    Messages,
    /// Another request of a client, such as an offset commit.
    Clients,
    /// Messages of the oldest part of the log, which are written again so that this part can be deleted.
    MovesMessages,
    /// A decision to shorten the log, or a setting that causes one.
    MakesRoom,
}

impl DiskUse {
    /// The purpose of a client's or an administrator's proposal.
    pub fn of(proposal: &Proposal) -> Self {
        if !proposal.messages.is_empty() {
            Self::Messages
        } else if proposal.commands.iter().any(Command::makes_room) {
            Self::MakesRoom
        } else {
            Self::Clients
        }
    }

    /// Bytes at the end of a segment that this purpose may not use.
    fn kept_free(self, segment_size: u64) -> u64 {
        match self {
            Self::Messages => segment_size / 8 * 3,
            Self::Clients => segment_size / 4,
            Self::MovesMessages => segment_size / 8,
            Self::MakesRoom => 0,
        }
    }

    /// Whether the log has a place for so many bytes.
    pub fn finds_place(self, shared: &Shared, bytes: impl FnOnce() -> usize) -> bool {
        let kept_free = self.kept_free(shared.store.log.segment_size());
        // Twice the size: other proposals may be appended first.
        place_left(shared).is_none_or(|left| left >= kept_free + 2 * bytes() as u64)
    }
}
