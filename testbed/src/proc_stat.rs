//! State, processor time, memory and disk use of a process, from `/proc`. Linux only.

use std::time::Duration;

/// `USER_HZ`, the unit of times in `/proc/PID/stat`. Linux fixes it at 100 a second.
const TICKS_PER_SECOND: u64 = 100;

/// Processor time and memory of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessUsage {
    /// User and system time of all threads since the start, in steps of 10 ms.
    pub cpu: Duration,
    /// Resident memory, bytes.
    pub rss: u64,
}

impl ProcessUsage {
    /// The current values; None when there is no such process.
    pub fn of(pid: u32) -> Option<Self> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        Some(Self {
            cpu: cpu_of(&stat)?,
            rss: bytes_of(&status, "VmRSS:")?,
        })
    }

    /// The sum of several processes. A missing process counts as zero.
    pub fn of_all(pids: &[u32]) -> Self {
        let all = pids.iter().filter_map(|pid| Self::of(*pid));
        all.fold(Self::default(), |sum, one| Self {
            cpu: sum.cpu + one.cpu,
            rss: sum.rss + one.rss,
        })
    }
}

/// The CPU time of the living threads of a process whose names contain `part`. Linux cuts a name to 15 bytes.
pub fn cpu_of_threads(pid: u32, part: &str) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let stats =
        threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok());
    stats
        .filter(|stat| stat.contains(part))
        .filter_map(|stat| cpu_of(&stat))
        .sum()
}

/// Whether a process exists, and is neither stopped nor a zombie.
pub(crate) fn is_active(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(") ");
    state.is_some_and(|(_, rest)| rest.starts_with(['R', 'S', 'D']))
}

/// Fields 14 and 15. Field 2, the name, may hold blanks and brackets, so counting begins after its last bracket.
fn cpu_of(stat: &str) -> Option<Duration> {
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace().skip(11);
    let mut ticks = || fields.next()?.parse::<u64>().ok();
    let sum = ticks()? + ticks()?;
    Some(Duration::from_millis(sum * 1000 / TICKS_PER_SECOND))
}

/// Bytes that this process read from and wrote to the disk, not the page cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskIo {
    /// Read from the disk.
    pub read: u64,
    /// Pages made dirty, including those truncated before they were written.
    pub written: u64,
}

impl DiskIo {
    /// Of this process so far; None when the system does not report it.
    pub fn own() -> Option<Self> {
        let io = std::fs::read_to_string("/proc/self/io").ok()?;
        let field = |name: &str| {
            let line = io.lines().find_map(|l| l.strip_prefix(name))?;
            line.trim().parse().ok()
        };
        Some(Self {
            read: field("read_bytes:")?,
            written: field("write_bytes:")?,
        })
    }
}

/// The number of open file descriptors of this process.
pub fn own_descriptors() -> usize {
    // Reading the directory opens one itself.
    std::fs::read_dir("/proc/self/fd").map_or(0, |dir| dir.count().saturating_sub(1))
}

/// The resident memory of a process without mapped files, bytes; None when there is no such process.
pub fn anonymous_memory(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    bytes_of(&status, "RssAnon:")
}

fn bytes_of(status: &str, field: &str) -> Option<u64> {
    let line = status.lines().find_map(|l| l.strip_prefix(field))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_brackets_do_not_shift_the_fields() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 100 0 0 0 150 50 0 0 20 0 9 0 100 1 2";
        assert_eq!(cpu_of(stat), Some(Duration::from_secs(2)));
        assert_eq!(cpu_of("7 (a"), None);
    }

    #[test]
    fn this_process_is_seen() {
        let usage = ProcessUsage::of(std::process::id()).unwrap();
        assert!(usage.rss > 100_000);
        assert_eq!(ProcessUsage::of(u32::MAX), None);
        assert!(own_descriptors() >= 3);
    }
}
