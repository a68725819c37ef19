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
    /// 1 KiB, 1 and 1024 in flight.
    Depth,
    /// 128 B and 64 KiB.
    Sizes,
    /// Latency at a fixed rate: of sends, and from the producer to the consumer.
    Latency,
    /// 10 000 queues, and 1000 connections.
    Scale,
    /// A backlog read from memory, by pull and by POP, and from the disk.
    Backlog,
    /// 2 ms between the replicas.
    Delay,
    /// One replica beside a bare TCP server that writes what it gets to a file.
    Floor,
    /// Sends with SYNC_FLUSH.
    Flush,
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
        }
    }

    /// Whether its works are plain runs of mqbench on running clusters.
    pub fn is_plain(self) -> bool {
        !matches!(self, Self::Start | Self::Backlog | Self::Floor)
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
    /// Further flags of mqbench.
    pub flags: &'static str,
    pub figures: &'static [Figure],
}

/// A figure of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    Sends,
    Consumed,
    P50,
    P99,
    EndToEnd50,
    EndToEnd99,
    Cpu,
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
            Self::EndToEnd50 => ("p50, ms", "/end_to_end_us/p50", 1e-3, true),
            Self::EndToEnd99 => ("p99, ms", "/end_to_end_us/p99", 1e-3, true),
            Self::Cpu => (
                "CPU a message, µs",
                "/servers/cpu_us_per_message",
                1.0,
                true,
            ),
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
/// Works that are no plain runs of mqbench.
pub const START: &str = "from the start to the first accepted message";
pub const WARM: &str = "a backlog read from memory";
pub const POPPED: &str = "a backlog popped by 16 consumers";
pub const COLD: &str = "a backlog read from disk";
pub const FLOOR: &str = "4 connections, 64 in flight on each, beside a bare server";
pub const FLOOR_MANY: &str = "1000 connections, 1 in flight on each, beside a bare server";
/// The bare server's name in results.
pub const BARE: &str = "mqfloor";

use Case::{JavaAsync, Raftmq1, Raftmq3Delayed, Raftmq3Sync};
use Figure::{Consumed, Cpu, EndToEnd50, EndToEnd99, IdleMemory, P50, P99, Sends};

const THREE: &[Case] = &[Raftmq1, JavaAsync, Raftmq3Sync];
const OURS: &[Case] = &[Raftmq1, Raftmq3Sync];
const ONE_EACH: &[Case] = &[Raftmq1, JavaAsync];
const DRAIN: &str = "--mode consume";

const fn work(
    group: Group,
    name: &'static str,
    cases: &'static [Case],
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
        flags,
        figures,
    }
}

/// Every work, in the order of the table.
#[rustfmt::skip]
pub const WORKS: &[Work] = &[
    work(Group::Start, START, THREE, "", &[Figure::Start, IdleMemory]),
    work(Group::Send, BASE, &Case::ALL, "-w 64", &[Sends, P99, Cpu]),
    work(Group::Depth, DEEP, &Case::ALL, "-w 1024", &[Sends, P99, Cpu]),
    work(Group::Depth, "1 KiB, 1 in flight", THREE, "-w 1", &[P50, Cpu]),
    Work { size: 128, ..work(Group::Sizes, "128 B, 1024 in flight", THREE, "-w 1024", &[Sends]) },
    Work { size: 65_536, ..work(Group::Sizes, "64 KiB, 64 in flight", THREE, "-w 64", &[Sends]) },
    Work {
        pace: Pace::ShareOfJava(0.3),
        ..work(Group::Latency, "30 % of java-async's maximum", THREE, "", &[P50])
    },
    Work {
        pace: Pace::Rate(10_000),
        ..work(Group::Latency, "from producer to consumer at 10 000/s", THREE, "--mode end-to-end", &[EndToEnd50, EndToEnd99])
    },
    work(Group::Scale, "10 000 queues, 64 in flight", OURS, "-t many --topics 1250 -w 64", &[Sends]),
    work(Group::Scale, "1000 connections, 1024 in flight", OURS, "-c 1000 -w 1024", &[Sends]),
    work(Group::Backlog, WARM, ONE_EACH, DRAIN, &[Consumed, Cpu]),
    work(Group::Backlog, POPPED, ONE_EACH, "--mode pop -w 16 --warm-up 0", &[Consumed, Cpu]),
    work(Group::Backlog, COLD, ONE_EACH, DRAIN, &[Consumed]),
    work(Group::Delay, "4096 in flight", &[Raftmq3Sync], "-w 4096", &[Sends]),
    work(Group::Delay, "4096 in flight, 2 ms between replicas", &[Raftmq3Delayed], "-w 4096", &[Sends]),
    work(Group::Floor, FLOOR, &[Raftmq1], "-c 4 -w 256", &[Sends]),
    work(Group::Floor, FLOOR_MANY, &[Raftmq1], "-c 1000 -w 1000", &[Sends]),
    Work { flush: Flush::Sync, ..work(Group::Flush, "SYNC_FLUSH, 64 in flight", THREE, "-w 64", &[Sends]) },
    Work { flush: Flush::Sync, ..work(Group::Flush, "SYNC_FLUSH, 1024 in flight", THREE, "-w 1024", &[Sends]) },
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
        for group in Group::value_variants() {
            assert!(of(*group).next().is_some(), "{}", group.name());
        }
    }
}
