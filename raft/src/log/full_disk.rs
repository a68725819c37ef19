//! The end of the last segment on a full disk. The log cannot get another segment then. But a proposal that frees disk
//! space still needs a place in the log, so other proposals are refused before the segment is full.

use raftmq_store::Command;

use crate::log::proposal::Proposal;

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

    /// Whether the rest of the last segment, `left` bytes, has a place for so many bytes.
    pub fn finds_place(self, left: u64, segment_size: u64, bytes: usize) -> bool {
        // Twice the size: other proposals may be appended first.
        left >= self.kept_free(segment_size) + 2 * bytes as u64
    }
}
