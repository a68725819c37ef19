//! Consumer offsets as registers. After a limited number of operations a new register replaces the old one, because
//! linearizability is hard to decide for long histories.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::RateLimit;
use super::client::ClientThread;
use super::requests::WriteOutcome;

/// Threads for each register in use. The time to check a register doubles with each further write at the same time.
const THREADS_EACH: u32 = 4;
/// Most operations on one register. Threads that use it at that moment may add one each.
const MOST_OPS: u32 = 150;
/// Number of different values.
const VALUES: usize = 5;
/// Pause of a thread between two operations, so that it does not use up registers.
const LEAST: Duration = Duration::from_millis(2);

/// The registers that a run needs at most. In an external run each is a queue of its topic.
pub fn needed(rate: u32, seconds: u64) -> u32 {
    let ops = 2 * u64::from(rate) * seconds;
    u32::try_from(ops / u64::from(MOST_OPS) + 2).unwrap_or(u32::MAX)
}

/// The registers in use. Each word has a register's number and its operations so far.
pub struct Registers {
    used: Vec<AtomicU32>,
}

impl Registers {
    /// For so many threads.
    pub fn new(threads: u32) -> Self {
        let places = 0..threads.div_ceil(THREADS_EACH).max(1);
        Self {
            used: places.map(|_| AtomicU32::new(0)).collect(),
        }
    }

    /// The register for the next `ops` operations.
    fn take(&self, place: usize, ops: u32) -> u32 {
        let used = self.used[place].fetch_add(ops, Ordering::Relaxed);
        used / MOST_OPS * self.used.len() as u32 + place as u32
    }
}

/// Reads, writes, and writes the read value plus one.
pub async fn run(mut thread: ClientThread, registers: std::sync::Arc<Registers>) {
    let mut pace = RateLimit::of(&thread);
    while !thread.shared.is_stopped() {
        pace.wait().await;
        let place = thread.random.below(registers.used.len());
        let settings = &thread.shared.settings;
        if settings.external.is_some() && registers.take(place, 0) + 1 >= settings.queues {
            return;
        }
        match thread.random.below(4) {
            0 => {
                let k = registers.take(place, 1);
                let value = i64::try_from(thread.random.below(VALUES)).unwrap_or(0);
                thread.commit(k, value, false).await;
            }
            1 => {
                let k = registers.take(place, 2);
                if let Some(read) = thread.query(k).await {
                    let next = (read.unwrap_or(0) + 1) % VALUES as i64;
                    if thread.commit(k, next, false).await == WriteOutcome::Refused {
                        continue;
                    }
                }
            }
            _ => {
                let k = registers.take(place, 1);
                thread.query(k).await;
            }
        }
        tokio::time::sleep(LEAST).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_register_is_used_up() {
        let registers = Registers::new(16);
        let taken: Vec<_> = (0..MOST_OPS + 1).map(|_| registers.take(1, 1)).collect();
        assert!(taken[..MOST_OPS as usize].iter().all(|k| *k == 1));
        assert_eq!(taken[MOST_OPS as usize], 1 + 4);
        assert_eq!(registers.take(2, 1), 2);
    }

    /// With 40 threads on each register the search had not ended after 20 minutes.
    #[test]
    fn more_threads_use_more_registers() {
        assert_eq!(Registers::new(160).used.len(), 40);
    }
}
