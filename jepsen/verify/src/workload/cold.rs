//! Counts the messages that clients have read from the bucket. A run with a bucket tests nothing without them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_client::Admin;

use crate::settings::ColdReads;

/// The longest wait for a replica, which may be paused.
const REQUEST_LIMIT: Duration = Duration::from_millis(500);
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// A message counts if it lay before the local log of every replica of its set when it was read.
pub struct ColdCounter {
    /// The last known start of each replica's local log, set by set.
    starts: Mutex<Vec<i64>>,
    replicas: usize,
    by_consumers: AtomicU64,
    by_final_reads: AtomicU64,
}

impl ColdCounter {
    pub fn new(sets: usize, replicas: usize) -> Self {
        Self {
            starts: Mutex::new(vec![0; sets * replicas]),
            replicas,
            by_consumers: AtomicU64::new(0),
            by_final_reads: AtomicU64::new(0),
        }
    }

    /// Keeps the starts up to date, for ever. The addresses are those of all replicas, set by set.
    pub async fn follow(&self, admin: Admin, addrs: &[String]) {
        loop {
            for (replica, addr) in addrs.iter().enumerate() {
                let info = tokio::time::timeout(REQUEST_LIMIT, admin.runtime_info(addr)).await;
                let info = info.ok().and_then(Result::ok);
                let start = info.and_then(|info| info.get("commitLogMinOffset")?.parse().ok());
                if let (Some(start), Some(known)) = (start, self.starts.lock().get_mut(replica)) {
                    *known = start;
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Whether every set has messages that no replica has locally.
    pub fn has_cold_messages(&self) -> bool {
        self.starts.lock().iter().all(|start| *start > 0)
    }

    /// Counts the messages of a poll by their positions in the log.
    pub fn count(&self, set: usize, is_final: bool, positions: impl Iterator<Item = i64>) {
        let starts = self.starts.lock();
        let own = starts.iter().skip(set * self.replicas).take(self.replicas);
        let start = own.min().copied().unwrap_or(0);
        let cold = positions.filter(|position| *position < start).count();
        let counter = match is_final {
            true => &self.by_final_reads,
            false => &self.by_consumers,
        };
        counter.fetch_add(cold as u64, Ordering::Relaxed);
    }

    pub fn reads(&self) -> ColdReads {
        ColdReads {
            by_consumers: self.by_consumers.load(Ordering::Relaxed),
            by_final_reads: self.by_final_reads.load(Ordering::Relaxed),
        }
    }
}
