//! The options of a commitlog.

use std::sync::Arc;
use std::time::Duration;

use super::marks;
pub use super::progress::FlushPolicy;
use super::short_cut::DirectWrites;
use super::tail::TailBudget;

/// Default of [`LogOptions::tail_bytes`].
const TAIL_BYTES: usize = 64 * 1024 * 1024;

/// The options of a commitlog.
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// `mappedFileSizeCommitLog`, bytes.
    pub segment_size: u64,
    /// When an append counts as persisted.
    pub flush: FlushPolicy,
    /// When the flusher fsyncs with `ASYNC_FLUSH`.
    pub every: FlushEvery,
    /// `warmMapedFileEnable`: fills new segments with zeros before they are used.
    pub warm: bool,
    /// Whether threads or the caller perform the writes.
    pub drive: Drive,
    /// Memory for the end of the log, bytes. Followers and consumers that keep up read from it.
    pub tail_bytes: usize,
    /// Memory for the ends of all logs of the process.
    pub tail_budget: Arc<TailBudget>,
    /// Id of this boot of the machine. After another boot, writes without an fsync may be lost.
    pub boot: String,
    /// What this log shares with those whose callers use the same threads.
    pub direct: Arc<DirectWrites>,
}

impl LogOptions {
    /// These choices, and RocketMQ's defaults.
    pub fn new(segment_size: u64, flush: FlushPolicy) -> Self {
        Self {
            segment_size,
            flush,
            every: FlushEvery::default(),
            warm: false,
            drive: Drive::Threads,
            tail_bytes: TAIL_BYTES,
            tail_budget: Arc::default(),
            boot: marks::boot_id(),
            direct: Arc::new(DirectWrites::new(1)),
        }
    }
}

/// When the flusher fsyncs: after `interval` if enough bytes wait, and after `thorough` in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlushEvery {
    /// `flushIntervalCommitLog`.
    pub interval: Duration,
    /// `flushCommitLogLeastPages`, in bytes. Less than this waits for the next interval.
    pub least_bytes: u64,
    /// `flushCommitLogThoroughInterval`.
    pub thorough: Duration,
}

impl Default for FlushEvery {
    fn default() -> Self {
        Self {
            interval: Duration::from_millis(500),
            least_bytes: 4 * 4096,
            thorough: Duration::from_secs(10),
        }
    }
}

/// Performs the writes of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drive {
    /// Threads of the log, as in a broker.
    Threads,
    /// The caller, with [`CommitLog::step`](super::CommitLog::step): tests and simulations decide when the disk works.
    Caller,
}
