//! The load and the state of this replica in numbers. RocketMQ's tools get them as a table with the keys of
//! GET_BROKER_RUNTIME_INFO.

use raftmq_raft::Space;

use super::consumption::oldest_message;
use crate::set::BrokerSet;
use crate::stats::Totals;

/// See the module's text.
pub struct Runtime {
    /// Counters since the program has started: now, and at the last two midnights.
    pub now: Totals,
    pub this_morning: Totals,
    pub yesterday_morning: Totals,
    /// First and last byte position of the log.
    pub log: (i64, i64),
    /// When its oldest message was stored, ms since 1970; -1: there is none.
    pub oldest_ms: i64,
    pub damaged_ranges: usize,
    /// Messages are refused until there is room.
    pub is_full: bool,
    /// None: it could not be measured.
    pub space: Option<Space>,
    /// Delayed messages, and how late the next one is, s.
    pub timers: u64,
    pub timers_late_s: i64,
    /// Reads that wait for the disk, and how many may.
    pub reads: (usize, usize),
    pub has_leader: bool,
}

impl Runtime {
    /// Bytes of a stored message on average.
    pub fn average_size(&self) -> f64 {
        match self.now.put {
            0 => 0.0,
            count => self.now.put_bytes as f64 / count as f64,
        }
    }
}

/// Reads the disk.
pub fn runtime(set: &BrokerSet) -> Runtime {
    set.count_timers();
    let (yesterday_morning, this_morning) = set.stats.mornings();
    Runtime {
        now: set.stats.totals(),
        this_morning,
        yesterday_morning,
        log: set.replica.log_range(),
        // The figures must still say that the disk hangs.
        oldest_ms: if set.replica.has_hanging_disk() {
            -1
        } else {
            oldest_message(set)
        },
        damaged_ranges: set.replica.damaged_ranges(),
        is_full: set.replica.is_full(),
        space: if set.replica.has_hanging_disk() {
            set.disk.space()
        } else {
            set.replica.space().ok()
        },
        timers: set.stats.pending_timers(set.state()),
        timers_late_s: seconds_late(set),
        reads: set.cold_reads.fill(),
        has_leader: set.replica.role().leader.is_some(),
    }
}

/// Returns the figures about sick machines, and about other conditions that stop clients.
pub fn sickness(set: &BrokerSet) -> raftmq_remoting::body::Sickness {
    let mut sickness = raftmq_remoting::body::Sickness::default();
    let sick = set.replica.sick_members().into_iter();
    sickness.reasons = sick
        .map(|(member, why)| (member.node_id, why.to_owned()))
        .collect();
    sickness.cut_link = set.replica.cut_link();
    sickness.disk_forecast = set.disk.forecast();
    let expiry = set
        .tls
        .get()
        .and_then(raftmq_remoting::tls::ServerTls::expiry);
    let left = |end: i64| end.saturating_sub(raftmq_remoting::clock::machine_ms() / 1000);
    sickness.certificate_seconds_left = expiry.map(left);
    let of_name_servers = set.name_server_certificates().into_iter();
    sickness.name_server_certificates = of_name_servers
        .map(|(addr, end)| (addr, left(end)))
        .collect();
    sickness.is_read_only = set.has_read_only_route();
    sickness.stuck_queues = crate::consume::stuck_queues::oldest(set);
    sickness.uncommitted_ms = set.replica.uncommitted_age().as_millis() as u64;
    sickness
}

fn seconds_late(set: &BrokerSet) -> i64 {
    match set.state().timers().next_ms() {
        Ok(next) => next.map_or(0, |at| set.now_ms().saturating_sub(at).max(0) / 1000),
        Err(e) => {
            tracing::error!(error = %e, "the earliest timer cannot be read");
            0
        }
    }
}
