//! Measures how busy this machine is. Load causes queues, and it follows a leadership, so a delay that it explains is no sickness.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

const PERIOD: Duration = Duration::from_secs(1);
/// The delay that a probe may have on an idle machine.
const IDLE: Duration = Duration::from_millis(30);
/// The same under load. It is below the 200 ms after which TCP resends a lost packet.
pub const BUSY: Duration = Duration::from_millis(180);
const BUSY_CPUS: f64 = 0.3;
const BUSY_BYTES_PER_SECOND: f64 = 1e6;
/// The same while the traffic may fill a link. A machine that loses many packets cannot keep up such a rate.
pub const SATURATED: Duration = Duration::from_secs(1);
const SATURATED_BYTES_PER_SECOND: f64 = 8e6;

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    cpu: Duration,
    bytes: u64,
    tolerance: Duration,
    timer_tolerance: Duration,
}

#[derive(Default)]
pub struct Load(Mutex<Option<Sample>>);

impl Load {
    /// Reads the kernel's counters, unless another set has just done so. A simulation never calls it.
    pub fn measure(&self, at: Instant) {
        let last = *self.0.lock();
        if last.is_some_and(|last| at < last.at + PERIOD) {
            return;
        }
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        let bytes = network_bytes(&std::fs::read_to_string("/proc/net/dev").unwrap_or_default());
        let (tolerance, timer_tolerance) = last.map_or((BUSY, BUSY), |last| {
            let seconds = (at - last.at).as_secs_f64();
            let cpus = cpu.saturating_sub(last.cpu).as_secs_f64() / seconds;
            tolerances(cpus, bytes.saturating_sub(last.bytes) as f64 / seconds)
        });
        *self.0.lock() = Some(Sample {
            at,
            cpu,
            bytes,
            tolerance,
            timer_tolerance,
        });
    }

    /// Returns the delay that the present load explains.
    pub fn tolerance(&self) -> Duration {
        self.0.lock().map_or(IDLE, |sample| sample.tolerance)
    }

    /// Returns how late a timer may be at the present load.
    pub fn timer_tolerance(&self) -> Duration {
        self.0.lock().map_or(IDLE, |sample| sample.timer_tolerance)
    }
}

/// Returns the tolerances of a round trip and of a timer. Traffic delays packets, but only a busy CPU delays timers.
fn tolerances(cpus: f64, bytes_per_second: f64) -> (Duration, Duration) {
    let round_trip = match bytes_per_second {
        SATURATED_BYTES_PER_SECOND.. => SATURATED,
        rate if rate >= BUSY_BYTES_PER_SECOND || cpus >= BUSY_CPUS => BUSY,
        _ => IDLE,
    };
    (
        round_trip,
        if cpus >= BUSY_CPUS { round_trip } else { IDLE },
    )
}

/// Adds the received and the sent bytes of all interfaces. Each direction has eight columns.
fn network_bytes(table: &str) -> u64 {
    let rows = table.lines().filter_map(|line| line.rsplit_once(':'));
    let bytes = rows.flat_map(|(_, columns)| columns.split_whitespace().step_by(8));
    bytes
        .filter_map(|count| count.parse().ok())
        .fold(0, u64::wrapping_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_excuses_no_late_timer() {
        assert_eq!(tolerances(0.1, 1e5), (IDLE, IDLE));
        assert_eq!(tolerances(0.1, 2e6), (BUSY, IDLE));
        assert_eq!(tolerances(0.1, 1e7), (SATURATED, IDLE));
        assert_eq!(tolerances(0.5, 1e5), (BUSY, BUSY));
        assert_eq!(tolerances(0.5, 1e7), (SATURATED, SATURATED));
    }

    #[test]
    fn both_directions_of_all_interfaces_count() {
        let table = " face |bytes packets\n  lo: 1 9 0 0 0 0 0 0 20 9 0 0 0 0 0 0\neth0:300 9 0 0 0 0 0 0 4000 9 0 0 0 0 0 0\n";
        assert_eq!(network_bytes(table), 4321);
    }
}
