//! The faults of a run. Each run chooses some kinds at random, because a run with few kinds tests each more deeply. It
//! makes one of them from time to time and ends it after a while.

use super::random::SimRandom;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// One replica is cut off from all others, mostly the leader.
    Isolate,
    /// Two groups do not reach each other.
    Split,
    /// Two groups, and one replica that reaches both.
    Bridge,
    /// One replica cannot send, or cannot receive.
    OneWay,
    /// Packets are slow.
    Slow,
    /// Packets are lost and sent again.
    Lossy,
    /// Processes are killed.
    Kill,
    /// A process is killed during one of its next writes.
    KillWriting,
    /// All processes are killed.
    KillAll,
    /// A machine loses power.
    Power,
    /// All machines lose power.
    PowerAll,
    /// A process is stopped and continued.
    Pause,
    /// The leadership is transferred.
    Transfer,
    /// A process ends in order.
    Stop,
    /// A disk is slow.
    SlowDisk,
    /// A disk is full.
    FullDisk,
    /// A sync fails and may drop what was written, so the process ends. It starts again without a new boot, and may
    /// lose power later.
    SyncError,
    /// A clock is days off; always on the same minority.
    WallClock,
    /// The log is trimmed, even if a replica still needs the deleted part.
    Trim,
    /// The leader is cut off while the others restart. A replica that forgot its vote would vote again.
    Forget,
    /// The others take long to sync the leader's last entries. Meanwhile packets of the leader are lost, and it
    /// receives answers to what it sent long ago.
    LateAnswers,
    /// A process is killed and started again at once.
    Restart,
    /// A firewall resets all connections of a living replica.
    Reject,
    /// A replica is cut off, and a copy of its directory is started that answers at its address.
    Copy,
}

impl Fault {
    /// All kinds.
    pub const ALL: [Self; 24] = [
        Self::Isolate,
        Self::Split,
        Self::Bridge,
        Self::OneWay,
        Self::Slow,
        Self::Lossy,
        Self::Kill,
        Self::KillWriting,
        Self::KillAll,
        Self::Power,
        Self::PowerAll,
        Self::Pause,
        Self::Transfer,
        Self::Stop,
        Self::SlowDisk,
        Self::FullDisk,
        Self::SyncError,
        Self::WallClock,
        Self::Trim,
        Self::Forget,
        Self::LateAnswers,
        Self::Restart,
        Self::Reject,
        Self::Copy,
    ];

    /// The kinds of one run: each with a probability of 40 %, at least one. Those from [`Self::Restart`] on are
    /// drawn from `apart`, so that a seed keeps the rest of its settings.
    pub fn draw(random: &mut SimRandom, mut apart: SimRandom) -> Vec<Self> {
        let drawn: Vec<Self> = Self::ALL
            .into_iter()
            .filter(|kind| match (*kind as u8) < Self::Restart as u8 {
                true => random.permille(400),
                false => apart.permille(400),
            })
            .collect();
        match drawn.is_empty() {
            true => vec![Self::Isolate],
            false => drawn,
        }
    }
}

/// The end of a fault, or a later part of it.
#[derive(Debug, Clone, Copy)]
pub enum Undo {
    /// All links work again.
    Network,
    /// The machine is on and its process starts.
    Start(usize),
    /// The operator switches the machine on again.
    SwitchOn(usize),
    /// The power fails some time after a failed sync, in another process.
    Power(usize),
    /// The process continues.
    Continue(usize),
    /// The disk is fast and has room.
    Disk(usize),
    /// The log is trimmed now.
    Trim,
    /// From now on no packet of this host arrives.
    Mute(usize),
}
