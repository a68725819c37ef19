//! The settings of a run, and what the checkers may demand of it. They are stored beside the history, so that it can be
//! judged again.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Which servers a run uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum ServerKind {
    #[default]
    Raftmq,
    /// Apache's broker with DLedger.
    JavaDledger,
    /// Apache's master with slaves.
    JavaMaster,
}

/// Which replicas must have a message before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum AckLevel {
    /// A majority (SYNC_MASTER).
    #[default]
    Sync,
    /// The master (ASYNC_MASTER).
    Async,
    /// Every replica in sync.
    All,
}

/// The protocol of the clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum ClientProtocol {
    #[default]
    Remoting,
    /// RocketMQ 5's gRPC API.
    Grpc,
}

/// When a replica counts a message as stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum FlushMode {
    /// When it is on the disk.
    #[default]
    Sync,
    /// When it is in the page cache.
    Async,
}

/// The messages that were read when no replica had them in its local log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ColdReads {
    pub by_consumers: u64,
    pub by_final_reads: u64,
}

/// The topic and the group of a run on a cluster of the harness.
const HARNESS_NAME: &str = "jepsen";

/// A workload of `mqverify`. It runs on one set of somebody else's cluster, so it knows no faults and changes no settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct ExternalRun {
    /// Its own topic and group.
    pub name: String,
    /// The promise allows the loss of acknowledged messages.
    pub acked_may_be_lost: bool,
    /// The master serves and records things that only it has, so a fail-over may undo them.
    pub committed_may_be_lost: bool,
    /// The gRPC address, if it is not that of the replicas.
    pub grpc_addr: Option<String>,
    /// A message is missing once the set has served reads without it for this long, ms.
    pub settle_ms: u64,
    /// After the clients have stopped, the set may fail requests for this long, ms.
    pub wait_ms: u64,
    /// The most that the replicas' clocks may differ, ms.
    pub clock_error_ms: u64,
    /// RocketMQ delivers a timer up to this much early, ms.
    pub timer_precision_ms: u64,
}

/// Faults after which a majority may have lost what was not fsynced.
const POWER: [&str; 3] = ["power", "power:majority", "power:all"];
/// Faults in which a pair's master alone loses what was not fsynced.
const MASTER_POWER: [&str; 3] = ["power:leader", "power:minority", "power-leader-fast"];
/// Faults in which a slave is promoted without its master.
const PROMOTIONS: [&str; 2] = ["lose-master", "depose-master"];
/// Faults that change a broker's clock.
const CLOCKS: [&str; 3] = ["clock-jump", "clock-skew", "clock-strobe"];

/// See the module's text.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Settings {
    pub workload: String,
    pub servers: ServerKind,
    pub door: ClientProtocol,
    pub ack: AckLevel,
    pub flush: FlushMode,
    /// As on the command line: `kill:leader`.
    pub faults: Vec<String>,
    pub seed: u64,
    /// With several, each broker process holds a replica of each. Queue `q` then belongs to set `q mod sets`.
    pub sets: usize,
    pub replicas: usize,
    /// So many of them start as slaves of the first one, with RocketMQ's settings alone.
    pub slaves: usize,
    /// The two replicas have a witness in the name server.
    pub witness: bool,
    /// The last replica is a standby.
    pub standby: bool,
    pub queues: u32,
    pub concurrency: u32,
    /// Most operations a second; 0 for no limit.
    pub rate: u32,
    /// Length of the time with faults.
    pub seconds: u64,
    /// The set must take messages again within this time after the last fault, ms.
    pub recovery_limit_ms: u64,
    /// A run with fewer acknowledged operations is undecided.
    pub least_ops: u64,
    /// Faults of this run delete the oldest part of the log. Messages before a queue's first offset may be missing
    /// then.
    pub trims: bool,
    /// The sets have a tiered store, and keep hardly any log that is uploaded.
    pub bucket: bool,
    pub cold_reads: ColdReads,
    /// The brokers run with `popAnswerBeforeCommit`.
    pub pop_before_commit: bool,
    /// Timers that wait during the whole run.
    pub pending_timers: u32,
    /// Resident memory of each replica when the clients stopped, MiB.
    pub resident_mib: Vec<u64>,
    /// The promise that every broker breaks on purpose.
    pub sabotage: Option<String>,
    /// How often each fault took place.
    pub happened: BTreeMap<String, u64>,
    /// Time from the last fault until all replicas were up to date, ms.
    pub whole_ms: Option<u64>,
    /// Why the replicas did not become up to date.
    pub not_whole: Option<String>,
    /// What the servers did under a fault although they must not.
    pub problems: Vec<String>,
    /// Why the run could not be completed.
    pub harness_failure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external: Option<ExternalRun>,
}

impl Settings {
    /// The name of the topic and of the group.
    pub fn name(&self) -> &str {
        self.external.as_ref().map_or(HARNESS_NAME, |run| &run.name)
    }

    /// Whether reads by offset use gRPC. RocketMQ's proxy has none.
    pub fn reads_by_grpc(&self) -> bool {
        self.door == ClientProtocol::Grpc && self.servers == ServerKind::Raftmq
    }

    /// Whether the servers may store or deliver a message twice although the client sent it once. RocketMQ's do.
    pub fn may_repeat(&self) -> bool {
        self.external.is_some() && self.servers != ServerKind::Raftmq
    }

    fn has_any(&self, faults: &[&str]) -> bool {
        self.faults.iter().any(|f| faults.contains(&f.as_str()))
    }

    /// Whether the set is a master with one slave.
    pub fn is_pair(&self) -> bool {
        self.slaves == 1
    }

    /// Whether a slave is promoted without its master.
    pub fn promotes(&self) -> bool {
        self.has_any(&PROMOTIONS)
    }

    fn majority_loses_power(&self) -> bool {
        self.flush == FlushMode::Async && self.has_any(&POWER)
    }

    /// Whether messages that may have been consumed may be lost by design. A pair's master commits alone.
    pub fn committed_may_be_lost(&self) -> bool {
        if let Some(run) = &self.external {
            return run.committed_may_be_lost;
        }
        let master_loses_power = self.flush == FlushMode::Async && self.has_any(&MASTER_POWER);
        self.majority_loses_power() || self.is_pair() && (master_loses_power || self.promotes())
    }

    /// Whether acknowledged messages may be lost by design. The results then have their number.
    pub fn acked_may_be_lost(&self) -> bool {
        if let Some(run) = &self.external {
            return run.acked_may_be_lost;
        }
        // A pair elects nobody, so its master's log stays unless the master itself loses it.
        let log_may_go = !self.is_pair() || self.committed_may_be_lost();
        self.ack == AckLevel::Async && log_may_go || self.majority_loses_power()
    }

    /// Whether a reader must see what was acknowledged before it asked.
    pub fn acked_is_visible(&self) -> bool {
        self.servers == ServerKind::Raftmq
            && self.ack != AckLevel::Async
            && !self.acked_may_be_lost()
    }

    /// How long a popped message is invisible to other consumers, ms. Over gRPC this is the shortest allowed time.
    pub fn invisible_ms(&self) -> u32 {
        match self.door {
            ClientProtocol::Remoting => 4_000,
            ClientProtocol::Grpc => 10_000,
        }
    }

    /// The length of a body. With a bucket, the messages have to fill a segment every few seconds.
    pub fn body_size(&self) -> usize {
        if self.bucket { 4096 } else { 48 }
    }

    /// Whether a queue waits until its popped messages are acknowledged.
    pub fn consumes_in_order(&self) -> bool {
        self.workload == "pop-fifo"
    }

    /// Whether the clocks of so many brokers are wrong that the servers cannot know the time. RaftMQ goes by a majority
    /// of clocks.
    pub fn clocks_lie(&self) -> bool {
        let lies = |fault: &String| match fault.split_once(':') {
            Some((name, "majority" | "all")) => CLOCKS.contains(&name),
            Some((name, _)) => CLOCKS.contains(&name) && self.servers != ServerKind::Raftmq,
            None => CLOCKS.contains(&fault.as_str()) && self.servers != ServerKind::Raftmq,
        };
        self.faults.iter().any(lies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_be_lost_depends_on_mode_and_faults() {
        let with = |ack, flush, faults: &[&str]| Settings {
            ack,
            flush,
            faults: faults.iter().map(|f| (*f).to_owned()).collect(),
            ..Settings::default()
        };
        let strict = with(AckLevel::Sync, FlushMode::Sync, &["power:all", "kill:all"]);
        assert!(!strict.acked_may_be_lost() && strict.acked_is_visible());
        let cached = with(AckLevel::Sync, FlushMode::Async, &["power:all"]);
        assert!(cached.committed_may_be_lost());
        for harmless in ["kill:all", "power:minority", "power-leader-fast"] {
            assert!(!with(AckLevel::Sync, FlushMode::Async, &[harmless]).acked_may_be_lost());
        }
        let leader = with(AckLevel::Async, FlushMode::Sync, &["kill:leader"]);
        assert!(leader.acked_may_be_lost() && !leader.committed_may_be_lost());
        let lie = |servers, fault| {
            let settings = with(AckLevel::Sync, FlushMode::Sync, &[fault]);
            Settings {
                servers,
                ..settings
            }
            .clocks_lie()
        };
        for one in ["clock-jump", "clock-jump:leader"] {
            assert!(!lie(ServerKind::Raftmq, one) && lie(ServerKind::JavaMaster, one));
        }
        assert!(lie(ServerKind::Raftmq, "clock-skew:majority"));
    }
}
