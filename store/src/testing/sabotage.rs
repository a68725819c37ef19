//! Guarantees that can be broken on purpose, one at a time, to prove that the tests notice it.
//!
//! This needs the feature `sabotage`, which no release has: `mqbroker` cannot be built with it, and
//! `mqbroker-sabotaged` only with it. Without the feature [`on`] is a constant, and the code behind it is not in the
//! program.

use std::io;

use crate::vfs::File;

/// Whether this program can break its guarantees.
pub const BUILT_IN: bool = cfg!(feature = "sabotage");

/// A guarantee to break.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sabotage {
    /// The leader answers a send when it has the message, whatever the acknowledgement level and its lease.
    AckBeforeCommit,
    /// Log and vote are reported as fsynced without an fsync.
    IgnoreFsync,
    /// A start forgets the last term it voted in, and a lease that it may have granted.
    ForgetVote,
    /// The last leader counts as leader until it hears of another one.
    SkipLeaseCheck,
    /// The lease begins at the last request that an answer may belong to, not at the one that it does belong to.
    GuessAnswered,
    /// The leader's own clock sets the time of the set.
    TrustOwnClock,
    /// Apply fails for a message whose topic cannot be the name of a directory.
    FragileApply,
    /// A start trusts the page cache and does not write what it reads again.
    TrustPageCache,
    /// A popped message that was not acknowledged is stored again, but also stays in flight.
    ReviveAndKeep,
    /// A process with several broker sets ends when one of them fails.
    EndTogether,
    /// A follower takes a reset connection for the end of its leader.
    ElectOnReset,
    /// Any other run at the leader's address declares the leader's end, also one on a copy of its directory.
    BelieveCopy,
    /// A set with a tiered store trims segments whose upload is not committed.
    TrimBeforeUpload,
    /// A send counts as a repeat when its topic and unique id are known, without a comparison.
    TrustHash,
    /// All sends have one hash. This may cost duplicates, and must lose no message.
    ConstantHash,
    /// The set forgets the node ids of removed members.
    ReuseNodeId,
    /// A replica that was removed is not told so, and joins again with its old directory.
    ReadmitRemoved,
    /// A replica that comes back with an empty directory never replaces its former self.
    KeepWipedVoter,
    /// Queue offsets do not jump when committed entries may be lost.
    SkipOffsetJump,
    /// A new generation does not record the set that it replaces.
    ForgetAncestor,
    /// Apply keeps the timer of a delayed message that was delivered.
    KeepDoneTimer,
    /// The leader commits with one copy before its witness has recorded that.
    SkipWitnessRecord,
    /// A witness votes for a replica that is not in sync.
    VoteForStaleReplica,
    /// The leader treats a standby as any learner, and may make it a voter.
    StandbyGetsVote,
}

impl Sabotage {
    /// All of them.
    pub const ALL: [Self; 24] = [
        Self::AckBeforeCommit,
        Self::IgnoreFsync,
        Self::ForgetVote,
        Self::SkipLeaseCheck,
        Self::GuessAnswered,
        Self::TrustOwnClock,
        Self::FragileApply,
        Self::TrustPageCache,
        Self::ReviveAndKeep,
        Self::EndTogether,
        Self::ElectOnReset,
        Self::BelieveCopy,
        Self::TrimBeforeUpload,
        Self::TrustHash,
        Self::ConstantHash,
        Self::ReuseNodeId,
        Self::ReadmitRemoved,
        Self::KeepWipedVoter,
        Self::SkipOffsetJump,
        Self::ForgetAncestor,
        Self::KeepDoneTimer,
        Self::SkipWitnessRecord,
        Self::VoteForStaleReplica,
        Self::StandbyGetsVote,
    ];

    /// Its name on a command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::AckBeforeCommit => "ack-before-commit",
            Self::IgnoreFsync => "ignore-fsync",
            Self::ForgetVote => "forget-vote",
            Self::SkipLeaseCheck => "skip-lease-check",
            Self::GuessAnswered => "guess-answered",
            Self::TrustOwnClock => "trust-own-clock",
            Self::FragileApply => "fragile-apply",
            Self::TrustPageCache => "trust-page-cache",
            Self::ReviveAndKeep => "revive-and-keep",
            Self::EndTogether => "end-together",
            Self::ElectOnReset => "elect-on-reset",
            Self::BelieveCopy => "believe-copy",
            Self::TrimBeforeUpload => "trim-before-upload",
            Self::TrustHash => "trust-hash",
            Self::ConstantHash => "constant-hash",
            Self::ReuseNodeId => "reuse-node-id",
            Self::ReadmitRemoved => "readmit-removed",
            Self::KeepWipedVoter => "keep-wiped-voter",
            Self::SkipOffsetJump => "skip-offset-jump",
            Self::ForgetAncestor => "forget-ancestor",
            Self::KeepDoneTimer => "keep-done-timer",
            Self::SkipWitnessRecord => "skip-witness-record",
            Self::VoteForStaleReplica => "vote-for-stale-replica",
            Self::StandbyGetsVote => "standby-gets-vote",
        }
    }
}

impl std::str::FromStr for Sabotage {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|s| s.name() == name);
        found.ok_or_else(|| {
            // If LLVM knows the length, it unrolls the join, and its time grows exponentially with the number of names.
            let names = Self::ALL.map(Self::name);
            let known = std::hint::black_box(&names[..]).join(", ");
            format!("no sabotage is called {name:?}; there are {known}")
        })
    }
}

/// Whether this guarantee is broken.
#[cfg(not(feature = "sabotage"))]
pub const fn on(_which: Sabotage) -> bool {
    false
}

#[cfg(feature = "sabotage")]
pub use chosen::{choose, choose_from_environment, on};

#[cfg(feature = "sabotage")]
mod chosen {
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::Sabotage;

    /// The environment variable with the name of the guarantee to break.
    const VARIABLE: &str = "RAFTMQ_SABOTAGE";
    const NOTHING: u8 = u8::MAX;

    static CHOSEN: AtomicU8 = AtomicU8::new(NOTHING);

    /// Whether this guarantee is broken.
    pub fn on(which: Sabotage) -> bool {
        CHOSEN.load(Ordering::Relaxed) == which as u8
    }

    /// Breaks this guarantee in the whole process from now on; none for `None`.
    pub fn choose(which: Option<Sabotage>) {
        CHOSEN.store(which.map_or(NOTHING, |w| w as u8), Ordering::Relaxed);
    }

    /// Breaks the guarantee that `RAFTMQ_SABOTAGE` names, and logs it.
    ///
    /// # Errors
    /// An unknown name.
    pub fn choose_from_environment() -> Result<(), String> {
        let Ok(name) = std::env::var(VARIABLE) else {
            tracing::error!("this program was built to be sabotaged; {VARIABLE} names nothing");
            return Ok(());
        };
        let which: Sabotage = name.parse()?;
        choose(Some(which));
        tracing::error!("SABOTAGED: {name}. This program loses messages on purpose");
        Ok(())
    }
}

/// `fdatasync` of the log or the vote.
pub(crate) fn sync_data(file: &dyn File) -> io::Result<()> {
    match on(Sabotage::IgnoreFsync) {
        true => Ok(()),
        false => file.sync_data(),
    }
}
