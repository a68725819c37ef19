//! The clusters that are compared, with their settings.

use std::time::Duration;

/// A cluster to measure. The order is that of the table's columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Case {
    Raftmq1,
    Raftmq3Sync,
    Raftmq3Async,
    Raftmq3All,
    Raftmq3Flush,
    RaftmqPair,
    Raftmq3EarlyPop,
    Raftmq3Before,
    Raftmq3JavaClient,
    JavaAsync,
    JavaSync2,
    JavaDledger,
    Kafka,
    Nats,
    Bare,
    Raftmq3Delayed,
    /// Only `--modes` has it.
    JavaAsync2,
    Raftmq1Before,
    Raftmq3AsyncBefore,
    Raftmq3DelayedBefore,
    Raftmq3Secret,
    /// It is the last, because it needs more ports than the others.
    Raftmq3Sets,
}

/// The programs that a cluster runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum System {
    RaftMq,
    RocketMq,
    Kafka,
    Nats,
    /// `mqfloor`
    Bare,
}

impl Case {
    pub const ALL: [Self; 22] = [
        Self::Raftmq1,
        Self::Raftmq3Sync,
        Self::Raftmq3Async,
        Self::Raftmq3All,
        Self::Raftmq3Flush,
        Self::RaftmqPair,
        Self::Raftmq3EarlyPop,
        Self::Raftmq3Before,
        Self::Raftmq3JavaClient,
        Self::JavaAsync,
        Self::JavaSync2,
        Self::JavaDledger,
        Self::Kafka,
        Self::Nats,
        Self::Bare,
        Self::Raftmq3Delayed,
        Self::JavaAsync2,
        Self::Raftmq1Before,
        Self::Raftmq3AsyncBefore,
        Self::Raftmq3DelayedBefore,
        Self::Raftmq3Secret,
        Self::Raftmq3Sets,
    ];

    /// Its name in tables, results and directories.
    pub fn name(self) -> &'static str {
        self.texts().0
    }

    pub fn description(self) -> &'static str {
        self.texts().1
    }

    #[rustfmt::skip]
    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::Raftmq1 => ("raftmq-1", "RaftMQ, one replica, ASYNC_MASTER"),
            Self::Raftmq3Sync => ("raftmq-3-sync", "RaftMQ, three replicas, SYNC_MASTER (the default)"),
            Self::Raftmq3Async => ("raftmq-3-async", "RaftMQ, three replicas, ASYNC_MASTER"),
            Self::Raftmq3All => ("raftmq-3-all", "RaftMQ, three replicas, ackQuorum=all"),
            Self::Raftmq3Flush => ("raftmq-3-flush", "RaftMQ, three replicas, SYNC_MASTER with SYNC_FLUSH"),
            Self::RaftmqPair => ("raftmq-pair", "RaftMQ, a SYNC_MASTER and its SLAVE"),
            Self::Raftmq3EarlyPop => ("raftmq-3-early-pop", "raftmq-3-sync with popAnswerBeforeCommit=true"),
            Self::Raftmq3Before => ("raftmq-3-before", "raftmq-3-sync of another build (--before)"),
            Self::Raftmq1Before => ("raftmq-1-before", "raftmq-1 of another build (--before)"),
            Self::Raftmq3AsyncBefore => ("raftmq-3-async-before", "raftmq-3-async of another build (--before)"),
            Self::Raftmq3DelayedBefore => ("raftmq-3-delayed-before", "raftmq-3-delayed of another build (--before)"),
            Self::Raftmq3Secret => ("raftmq-3-secret", "raftmq-3-sync with the replicas' secret"),
            Self::Raftmq3Sets => ("raftmq-3-sets", "raftmq-3-secret with three sets in the three processes"),
            Self::Raftmq3JavaClient => ("raftmq-3-java-client", "raftmq-3-sync, loaded by RocketMQ's Java client"),
            Self::JavaAsync => ("java-async", "RocketMQ 5.3.3, one broker"),
            Self::JavaAsync2 => ("java-async2", "RocketMQ 5.3.3, an ASYNC_MASTER and its SLAVE"),
            Self::JavaSync2 => ("java-sync2", "RocketMQ 5.3.3, a SYNC_MASTER and its SLAVE, inSyncReplicas=2"),
            Self::JavaDledger => ("java-dledger", "RocketMQ 5.3.3, three brokers with DLedger"),
            Self::Kafka => ("kafka", "Kafka 4.4.0, three replicas, acks=all, loaded by its Java client"),
            Self::Nats => ("nats", "NATS JetStream 2.15.3, three replicas in files, loaded by nats.go 1.56.0"),
            Self::Bare => ("mqfloor", "a bare TCP server that writes what it gets to a file"),
            Self::Raftmq3Delayed => ("raftmq-3-delayed", "raftmq-3-sync with 2 ms between the replicas"),
        }
    }

    /// The same cluster without the binaries of `--before`.
    pub fn of_this_build(self) -> Self {
        match self {
            Self::Raftmq1Before => Self::Raftmq1,
            Self::Raftmq3Before => Self::Raftmq3Sync,
            Self::Raftmq3AsyncBefore => Self::Raftmq3Async,
            Self::Raftmq3DelayedBefore => Self::Raftmq3Delayed,
            _ => self,
        }
    }

    pub fn is_before(self) -> bool {
        self != self.of_this_build()
    }

    /// The case whose processes it uses. In namespaces the modes share them, so that only one pair of JVMs is warmed up.
    pub fn runs_on(self, topology: Topology) -> Self {
        match self {
            _ if topology == Topology::Loopback => self,
            Self::Raftmq3Async | Self::Raftmq3All => Self::Raftmq3Sync,
            Self::Raftmq3AsyncBefore => Self::Raftmq3Before,
            Self::JavaAsync2 => Self::JavaSync2,
            _ => self,
        }
    }

    pub fn system(self) -> System {
        match self {
            Self::JavaAsync | Self::JavaAsync2 | Self::JavaSync2 | Self::JavaDledger => {
                System::RocketMq
            }
            Self::Kafka => System::Kafka,
            Self::Nats => System::Nats,
            Self::Bare => System::Bare,
            _ => System::RaftMq,
        }
    }

    /// Whether its servers are JVMs, which are slow until they have been loaded for a while.
    pub fn is_java(self) -> bool {
        matches!(self.system(), System::RocketMq | System::Kafka)
    }

    /// The program of `rivals/run` that loads it in place of mqbench. Such a cluster needs `--rivals`.
    pub fn driver(self) -> Option<&'static str> {
        match self {
            Self::Raftmq3JavaClient => Some("rocketmq-driver"),
            Self::Kafka => Some("kafka-driver"),
            Self::Nats => Some("nats-driver"),
            _ => None,
        }
    }

    /// Processes that store messages.
    pub fn replicas(self) -> usize {
        match self.of_this_build() {
            Self::Raftmq1 | Self::JavaAsync | Self::Bare => 1,
            Self::RaftmqPair | Self::JavaAsync2 | Self::JavaSync2 => 2,
            _ => 3,
        }
    }

    /// The delay between its replicas.
    pub fn peer_delay(self, conditions: Conditions) -> Duration {
        match self.of_this_build() {
            Self::Raftmq3Delayed => Duration::from_millis(2),
            _ => conditions.peer_delay,
        }
    }

    /// The settings of a RaftMQ or RocketMQ broker that differ from the testbed's defaults.
    pub fn settings(self, flush: Flush) -> Vec<(String, String)> {
        let flush = match self {
            Self::Raftmq3Flush => Flush::Sync,
            _ => flush,
        };
        let own: &[_] = match self.of_this_build() {
            Self::Raftmq1 | Self::Raftmq3Async => &[("brokerRole", "ASYNC_MASTER")],
            Self::JavaAsync2 => &[("brokerRole", "ASYNC_MASTER"), ("inSyncReplicas", "1")],
            Self::Raftmq3All => &[("ackQuorum", "all")],
            // Otherwise the master would count as healthy before its slave has joined.
            Self::RaftmqPair => &[("inSyncReplicas", "2")],
            Self::Raftmq3EarlyPop => &[("popAnswerBeforeCommit", "true")],
            _ => &[],
        };
        let common = [
            ("flushDiskType", flush.name()),
            // On a disk that fills up, a broker would delete segments during a load, or the backlog that is to be read.
            ("cleanFileForciblyEnable", "false"),
        ];
        let settings = common.iter().chain(own);
        settings
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }
}

/// All clusters that take turns share them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    pub topology: Topology,
    pub flush: Flush,
    /// Between two replicas, in each direction.
    pub peer_delay: Duration,
}

impl Conditions {
    /// Whether running clusters can change to `next`. The relay of packets takes a new delay, and `mqdelay` does not.
    pub fn can_change_to(self, next: Self) -> bool {
        (self.topology, self.flush) == (next.topology, next.flush)
            && (self.topology != Topology::Loopback || self.peer_delay == next.peer_delay)
    }
}

/// Where the brokers run, and how they are protected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Topology {
    /// One set on loopback, without a secret, users or TLS.
    #[default]
    Loopback,
    /// One set with its secret in network namespaces, without users or TLS. It needs root.
    OneSet,
    /// Three sets with their secret in network namespaces, with users and TLS. It needs root.
    Production,
}

impl Topology {
    /// Its group in the results.
    pub fn group(self) -> &'static str {
        match self {
            Self::Loopback => "modes",
            Self::OneSet => "modes-one-set",
            Self::Production => "modes-production",
        }
    }

    pub fn description(self) -> &'static str {
        match self {
            Self::Loopback => {
                "One set on loopback. The delay is between two replicas, in each direction."
            }
            Self::OneSet => {
                "One set with its secret and RocketMQ's pair, on the same links, without users or TLS."
            }
            Self::Production => {
                "Three sets with their secret and RocketMQ's pair, on the same links, with users and TLS."
            }
        }
    }
}

/// `flushDiskType` of all brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Flush {
    #[default]
    Async,
    Sync,
}

impl Flush {
    pub fn name(self) -> &'static str {
        match self {
            Self::Async => "ASYNC_FLUSH",
            Self::Sync => "SYNC_FLUSH",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_descriptions_name_the_versions_that_are_installed() {
        let installed = concat!(
            include_str!("../../../java-peer/pom.xml"),
            include_str!("../../../rivals/pom.xml"),
            include_str!("../../../rivals/install"),
            include_str!("../../../rivals/nats/go.mod"),
        );
        for case in Case::ALL {
            let words = case.description().split([' ', ',']);
            for version in words.filter(|word| word.matches('.').count() == 2) {
                assert!(installed.contains(version), "{version}");
            }
        }
    }
}
