//! The measured works. Each is one load on some clusters, with the figures that the table shows of it.

use clap::ValueEnum;

use super::case::{Case, Flush};

/// Works that `--only` chooses together, in the order they are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Group {
    /// From the start of the processes to the first accepted message; memory of an idle cluster.
    Start,
    /// 1 KiB, 64 in flight.
    Send,
    /// 128 B, 64 KiB, and batches of 256 KiB.
    Sizes,
    /// 1 KiB, 1 and 1024 in flight.
    Depth,
    /// Latency at a fixed rate: of sends, and from the producer to one group and to 500.
    Latency,
    /// 10 000 queues, and 1000 connections.
    Scale,
    /// 2 ms between the replicas.
    Delay,
    /// One replica beside a bare TCP server that writes what it gets to a file.
    Floor,
    /// A backlog read from memory, by pull and by POP, and from the disk.
    Backlog,
    /// Sends with SYNC_FLUSH.
    Flush,
    /// Only the cells of other groups that the goals compare.
    Goals,
    /// Only the cells of other groups that compare this build with that of --before.
    Before,
}

impl Group {
    pub fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Send => "send",
            Self::Depth => "depth",
            Self::Sizes => "sizes",
            Self::Latency => "latency",
            Self::Scale => "scale",
            Self::Backlog => "backlog",
            Self::Delay => "delay",
            Self::Floor => "floor",
            Self::Flush => "flush",
            Self::Goals => "goals",
            Self::Before => "before",
        }
    }
}

/// How fast messages are sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// As fast as the answers come.
    Most,
    /// At this share of what [`Case::JavaAsync`] takes with 1 KiB and 64 in flight.
    ShareOfJava(f64),
    /// This number of messages a second.
    Rate(u32),
}

/// A load on some clusters in turn.
#[derive(Debug)]
pub struct Work {
    pub name: &'static str,
    pub group: Group,
    pub flush: Flush,
    pub cases: &'static [Case],
    pub pace: Pace,
    /// Bytes of a body.
    pub size: u32,
    /// Requests in flight, or consumers that pop.
    pub in_flight: u32,
    /// Messages in a request.
    pub batch: u32,
    /// Further flags of mqbench.
    pub flags: &'static str,
    /// It uses code or groups that a cluster's first load does not, so it runs once before it is measured.
    pub rehearsed: bool,
    pub figures: &'static [Figure],
}

/// A figure of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    Sends,
    Consumed,
    P50,
    P99,
    /// The p99 of the worst round; every other figure is a median.
    WorstP99,
    EndToEnd50,
    EndToEnd99,
    Cpu,
    ClientCpu,
    IdleMemory,
    Start,
}

/// How the table shows a figure.
pub struct FigureFacts {
    pub name: &'static str,
    /// Its place in a report (RFC 6901).
    pub pointer: &'static str,
    /// From the report's unit to the table's.
    pub factor: f64,
    pub less_is_better: bool,
}

impl Figure {
    pub fn facts(self) -> FigureFacts {
        let (name, pointer, factor, less_is_better) = match self {
            Self::Sends => ("sends/s", "/messages_per_second", 1.0, false),
            Self::Consumed => ("consumed/s", "/consumed_per_second", 1.0, false),
            Self::P50 => ("p50, ms", "/latency_us/p50", 1e-3, true),
            Self::P99 => ("p99, ms", "/latency_us/p99", 1e-3, true),
            Self::WorstP99 => ("worst round's p99, ms", "/latency_us/p99", 1e-3, true),
            Self::EndToEnd50 => ("p50, ms", "/end_to_end_us/p50", 1e-3, true),
            Self::EndToEnd99 => ("p99, ms", "/end_to_end_us/p99", 1e-3, true),
            Self::Cpu => (
                "CPU a message, µs",
                "/servers/cpu_us_per_message",
                1.0,
                true,
            ),
            Self::ClientCpu => ("client's CPU, µs", "/own_cpu_us_per_message", 1.0, true),
            Self::IdleMemory => ("idle: MiB", "/rss_bytes", 1.0 / 1_048_576.0, true),
            Self::Start => ("ms", "/start_ms", 1.0, true),
        };
        FigureFacts {
            name,
            pointer,
            factor,
            less_is_better,
        }
    }
}

/// The work that gives a cluster's maximum.
pub const BASE: &str = "1 KiB, 64 in flight";
pub const DEEP: &str = "1 KiB, 1024 in flight";
pub const SINGLE: &str = "1 KiB, 1 in flight";
pub const LARGE: &str = "64 KiB, 64 in flight";
pub const BATCHES: &str = "batches of 256 KiB, 64 in flight";
pub const FAN_OUT: &str = "from producer to 500 groups at 20/s";
pub const POPPED: &str = "a backlog popped by 16 consumers";
pub const COLD: &str = "a backlog read from disk";

use Case::{
    Bare, JavaAsync, JavaDledger, JavaSync2, Kafka, Nats, Raftmq1, Raftmq1Before, Raftmq3All,
    Raftmq3Async, Raftmq3AsyncBefore, Raftmq3Before, Raftmq3Delayed, Raftmq3DelayedBefore,
    Raftmq3EarlyPop, Raftmq3Flush, Raftmq3JavaClient, Raftmq3Secret, Raftmq3Sets, Raftmq3Sync,
    RaftmqPair,
};
use Figure::{
    ClientCpu, Consumed, Cpu, EndToEnd50, EndToEnd99, IdleMemory, P50, P99, Sends, WorstP99,
};

/// Each list is in the order of the turns. Clusters that are compared most stand next to each other.
#[rustfmt::skip]
const MODES: &[Case] = &[
    Raftmq1, Raftmq3Sets, JavaAsync, Raftmq3Sync, Raftmq3Before, Raftmq3Secret, JavaDledger, JavaSync2, RaftmqPair, Raftmq3Async,
    Raftmq3AsyncBefore, Raftmq3All, Raftmq3Flush, Raftmq3JavaClient, Kafka, Nats,
];
#[rustfmt::skip]
const SYSTEMS: &[Case] = &[Raftmq1, JavaAsync, Raftmq3Before, Raftmq3Sync, Kafka, Nats, Raftmq3JavaClient];
#[rustfmt::skip]
const POPPING: &[Case] = &[Raftmq1, JavaAsync, Raftmq3Sync, Raftmq3EarlyPop, Raftmq3Before];
const THREE: &[Case] = &[Raftmq1, JavaAsync, Raftmq3Sync, Raftmq3Before];
const OURS: &[Case] = &[Raftmq1, Raftmq3Sync, Raftmq3Before];
const ONE_EACH: &[Case] = &[Raftmq1Before, Raftmq1, JavaAsync];
const FLOOR: &[Case] = &[Raftmq1Before, Raftmq1, Bare];
/// At a fixed rate this limit only matters when the cluster cannot keep up.
const PACED: u32 = 4096;

const fn work(
    group: Group,
    name: &'static str,
    cases: &'static [Case],
    in_flight: u32,
    flags: &'static str,
    figures: &'static [Figure],
) -> Work {
    Work {
        name,
        group,
        flush: Flush::Async,
        cases,
        pace: Pace::Most,
        size: 1024,
        in_flight,
        batch: 1,
        flags,
        rehearsed: false,
        figures,
    }
}

/// Every work, in the order of the table.
#[rustfmt::skip]
pub const WORKS: &[Work] = &[
    work(Group::Depth, SINGLE, MODES, 1, "", &[P50, P99, Cpu]),
    work(Group::Send, BASE, MODES, 64, "", &[Sends, P99, Cpu]),
    work(Group::Depth, DEEP, MODES, 1024, "", &[Sends, P99, Cpu, ClientCpu]),
    Work { size: 128, ..work(Group::Sizes, "128 B, 1024 in flight", THREE, 1024, "", &[Sends]) },
    Work { size: 65_536, ..work(Group::Sizes, LARGE, SYSTEMS, 64, "", &[Sends, P99, WorstP99]) },
    // The other clients have one connection to a leader, too.
    Work { batch: 256, rehearsed: true, ..work(Group::Sizes, BATCHES, SYSTEMS, 64, "-c 1", &[Sends, Cpu]) },
    Work {
        pace: Pace::ShareOfJava(0.3),
        ..work(Group::Latency, "30 % of java-async's maximum", THREE, PACED, "", &[P50])
    },
    Work {
        pace: Pace::Rate(10_000),
        rehearsed: true,
        ..work(Group::Latency, "from producer to consumer at 10 000/s", THREE, PACED, "--mode end-to-end", &[EndToEnd50, EndToEnd99])
    },
    Work {
        pace: Pace::Rate(20),
        rehearsed: true,
        ..work(Group::Latency, FAN_OUT, THREE, PACED, "--mode end-to-end -t fan-out --consumers 500 -c 1", &[EndToEnd50, EndToEnd99, Consumed])
    },
    work(Group::Backlog, "a backlog read from memory", ONE_EACH, 64, "--mode consume", &[Consumed, Cpu]),
    work(Group::Backlog, POPPED, POPPING, 16, "--mode pop", &[Consumed, Cpu]),
    work(Group::Backlog, COLD, ONE_EACH, 64, "--mode consume", &[Consumed]),
    work(Group::Scale, "10 000 queues, 64 in flight", OURS, 64, "-t many --topics 1250", &[Sends]),
    work(Group::Scale, "1000 connections, 1024 in flight", OURS, 1024, "-c 1000", &[Sends]),
    work(Group::Delay, "4096 in flight", &[Raftmq3Sync, Raftmq3Before], 4096, "", &[Sends]),
    work(Group::Delay, "4096 in flight, 2 ms between replicas", &[Raftmq3Delayed, Raftmq3DelayedBefore], 4096, "", &[Sends]),
    // Few connections with many messages show the server's own cost, many connections with one message each that of the network.
    work(Group::Floor, "4 connections, 64 in flight on each, beside a bare server", FLOOR, 256, "-c 4", &[Sends]),
    work(Group::Floor, "1000 connections, 1 in flight on each, beside a bare server", FLOOR, 1000, "-c 1000", &[Sends]),
    Work { flush: Flush::Sync, ..work(Group::Flush, "SYNC_FLUSH, 64 in flight", THREE, 64, "", &[Sends]) },
    Work { flush: Flush::Sync, ..work(Group::Flush, "SYNC_FLUSH, 1024 in flight", THREE, 1024, "", &[Sends]) },
    work(Group::Start, "from the start to the first accepted message", THREE, 1, "", &[Figure::Start, IdleMemory]),
];

/// The works of a group.
pub fn of(group: Group) -> impl Iterator<Item = &'static Work> {
    WORKS.iter().filter(move |work| work.group == group)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_work_has_a_name_of_its_own_and_every_group_a_work() {
        for (place, work) in WORKS.iter().enumerate() {
            let others = &WORKS[..place];
            assert!(others.iter().all(|w| w.name != work.name), "{}", work.name);
            assert!(!work.figures.is_empty() && !work.cases.is_empty());
        }
        for group in Group::value_variants()
            .iter()
            .filter(|g| !matches!(g, Group::Goals | Group::Before))
        {
            assert!(of(*group).next().is_some(), "{}", group.name());
        }
    }
}
