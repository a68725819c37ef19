//! The workloads of a run and their rates.

use std::collections::BTreeSet;

use raftmq_testbed::TestbedError;

use super::args::{Args, Promise};
use super::cluster::{BrokerSet, Cluster};
use super::failed;
use crate::settings::{AckLevel, ClientProtocol, ExternalRun, ServerKind, Settings};
use crate::workload::{MIN_THREADS, Workload, register};

/// What one write adds to a replica's disk at most, with its second copy if it is delayed or a transaction, and its
/// consumers' records.
const BYTES_PER_WRITE: u64 = 1024;
/// The checkers hold a round's operations in memory.
const MAX_WRITES_OF_ROUND: u32 = 120_000;
/// Each register is a queue, and a higher rate would need more of them.
const MAX_REGISTER_RATE: u32 = 10;
/// The longest delay of a message and the invisible time are 10 s, and RocketMQ needs some seconds more after a restart.
const SETTLE_MS: u64 = 30_000;
/// With slower checks, transactions are left out, because a run could not wait for them.
const MAX_CHECK_MS: u64 = 600_000;
/// With clocks further apart, a due time means something else to the broker, and timers are left out.
const MAX_CLOCK_DIFFERENCE_MS: u64 = 2_000;
/// Replicas count a delay by their own clocks, which differ a little.
const REPLICA_CLOCKS_MS: u64 = 100;
/// Each replica gets a block of this many threads, half of which use only that replica.
const THREADS_PER_REPLICA: u32 = 8;
const MAX_REPLICAS_WITH_THREADS: usize = 3;
/// The delays of the levels that the clients use.
const DELAY_LEVELS: [&str; 3] = ["1s", "5s", "10s"];
/// The first set versions with POP and with `duplicate.window`.
const POP_VERSION: u32 = 2;
const DUPLICATE_WINDOW_VERSION: u32 = 6;

const REMOTING: ClientProtocol = ClientProtocol::Remoting;
const GRPC: ClientProtocol = ClientProtocol::Grpc;

/// The first one gets half of a set's rate, because a loss shows only in the messages that were sent at that moment.
const WORKLOADS: [(Workload, ClientProtocol, &str); 15] = [
    (Workload::Log, REMOTING, "plain messages"),
    (Workload::Ordered, REMOTING, "ordered messages"),
    (Workload::Delay, REMOTING, "delay levels"),
    (Workload::Timer, REMOTING, "timers"),
    (Workload::Transaction, REMOTING, "transactions"),
    (Workload::Pop, REMOTING, "POP"),
    (Workload::PopFifo, REMOTING, "ordered POP"),
    (Workload::Register, REMOTING, "consumer offsets"),
    (
        Workload::Duplicates,
        REMOTING,
        "repeated sends with duplicate.window",
    ),
    (Workload::Log, GRPC, "plain messages"),
    (Workload::Timer, GRPC, "timers"),
    (Workload::Transaction, GRPC, "transactions"),
    (Workload::Pop, GRPC, "POP"),
    (Workload::PopFifo, GRPC, "FIFO messages"),
    (Workload::Register, GRPC, "consumer offsets"),
];

/// One workload on one set, with a topic, a group and a history of its own.
#[derive(Clone)]
pub struct Part {
    /// The index in [`Cluster::sets`].
    pub set: usize,
    pub workload: Workload,
    /// "POP over gRPC"
    pub title: String,
    /// Without the name, which each round chooses.
    pub settings: Settings,
}

pub struct Plan {
    pub parts: Vec<Part>,
    /// Sentences on what is not checked.
    pub left_out: BTreeSet<String>,
    /// Writes a second, of all parts.
    pub rate: u32,
    pub round_seconds: u32,
    seconds: u32,
}

impl Plan {
    /// # Errors
    /// Even the lowest rate exceeds a limit.
    pub fn new(cluster: &Cluster, args: &Args, seed: u64) -> Result<Self, TestbedError> {
        let affordable =
            (u64::from(args.budget_mib) << 20) / BYTES_PER_WRITE / u64::from(args.seconds);
        let limit = u32::try_from(affordable).unwrap_or(u32::MAX).min(args.rate);
        let round_seconds = (MAX_WRITES_OF_ROUND / limit.max(1))
            .min(args.round_seconds)
            .min(args.seconds);
        let (mut parts, mut left_out) = (Vec::new(), BTreeSet::new());
        for (index, set) in cluster.sets.iter().enumerate() {
            let mut offered = Vec::from(WORKLOADS);
            offered.retain(|(workload, protocol, title)| {
                let why = not_offered(set, *workload, *protocol, title);
                left_out.extend(why.iter().map(|why| format!("Not checked: {why}.")));
                why.is_none()
            });
            // Half of a part's threads write, so these are twice the writes a second.
            let of_set = 2 * limit / cluster.sets.len() as u32;
            let others = offered.len() as u32 - 1;
            let small = (of_set / 2 / others.max(1)).max(1);
            let large = of_set.saturating_sub(small * others).max(1);
            for (number, (workload, protocol, title)) in offered.into_iter().enumerate() {
                let rate = if number == 0 { large } else { small };
                let mut settings = settings(set, args, workload, protocol, rate, round_seconds);
                settings.seed = seed.wrapping_add(parts.len() as u64);
                let protocol = if protocol == GRPC { "gRPC" } else { "remoting" };
                parts.push(Part {
                    set: index,
                    workload,
                    title: format!("{title} over {protocol}"),
                    settings,
                });
            }
        }
        let rate = parts
            .iter()
            .map(|part| part.settings.rate)
            .sum::<u32>()
            .div_ceil(2);
        if rate > limit {
            return Err(failed(format!(
                "the check needs {rate} writes a second, and --rate and --budget-mib allow {limit}: raise them, or choose fewer \
                 --sets or --seconds"
            )));
        }
        Ok(Self {
            parts,
            left_out,
            rate,
            round_seconds,
            seconds: args.seconds,
        })
    }

    /// Takes the measured difference between a set's clock and this machine's.
    pub fn allow_for_clock(&mut self, set: usize, name: &str, difference_ms: u64) {
        let is_affected = |part: &Part| part.set == set && part.workload == Workload::Timer;
        if difference_ms > MAX_CLOCK_DIFFERENCE_MS {
            self.parts.retain(|part| !is_affected(part));
            self.left_out.insert(format!(
                "Not checked: timers in {name}, because its clock differs from this machine's by up to {difference_ms} ms."
            ));
        }
    }

    /// The load, for the user who confirms it.
    pub fn announcement(&self) -> String {
        let (rate, seconds, topics) = (self.rate, self.seconds, self.parts.len());
        let mib = (u64::from(rate) * u64::from(seconds) * BYTES_PER_WRITE).div_ceil(1 << 20);
        format!(
            "It writes up to {rate} times a second for {seconds} s, to {topics} new topics with a group each, and changes no \
             setting.\nThe messages take at most {mib} MiB on one replica of each set together, and stay in the logs until they expire."
        )
    }
}

fn not_offered(
    set: &BrokerSet,
    workload: Workload,
    protocol: ClientProtocol,
    title: &str,
) -> Option<String> {
    if let (GRPC, Some(why)) = (protocol, &set.no_grpc) {
        return Some(format!("gRPC, because {why}"));
    }
    let is_rocketmq = set.raft.is_none();
    let set_version = set.raft.as_ref().map_or(0, |status| status.set_version);
    let levels = set.setting("messageDelayLevel").map(str::split_whitespace);
    let why = match workload {
        Workload::Timer | Workload::Pop | Workload::PopFifo
            if is_rocketmq && !set.is_enabled("timerWheelEnable") =>
        {
            "the broker has no timerWheelEnable"
        }
        Workload::Pop | Workload::PopFifo if !is_rocketmq && set_version < POP_VERSION => {
            "the set's upgrade is not finalized"
        }
        Workload::Delay if levels.is_some_and(|levels| levels.take(3).ne(DELAY_LEVELS)) => {
            "messageDelayLevel does not begin with 1s 5s 10s"
        }
        Workload::Transaction if set.is_enabled("rejectTransactionMessage") => {
            "the broker has rejectTransactionMessage"
        }
        Workload::Transaction if transaction_check_ms(set) > MAX_CHECK_MS => {
            "the broker checks them too rarely"
        }
        Workload::Register if is_rocketmq && protocol == GRPC => {
            return Some(
                "consumer offsets and reads by offset over gRPC, which RocketMQ's proxy lacks"
                    .to_owned(),
            );
        }
        Workload::Duplicates if set_version < DUPLICATE_WINDOW_VERSION => {
            "the set has no such attribute"
        }
        _ => return None,
    };
    Some(format!("{title}, because {why}"))
}

/// A transaction whose end was lost waits this long for the broker's check.
fn transaction_check_ms(set: &BrokerSet) -> u64 {
    let interval = set
        .milliseconds("transactionCheckInterval")
        .unwrap_or(60_000);
    let timeout = set.milliseconds("transactionTimeOut").unwrap_or(6_000);
    interval.saturating_mul(2).saturating_add(timeout)
}

fn settings(
    set: &BrokerSet,
    args: &Args,
    workload: Workload,
    protocol: ClientProtocol,
    rate: u32,
    seconds: u32,
) -> Settings {
    let is_raftmq = set.raft.is_some();
    let rate = match workload {
        Workload::Register => rate.min(MAX_REGISTER_RATE),
        // Three of its four threads write.
        Workload::Duplicates => (rate * 2 / 3).max(1),
        _ => rate,
    };
    let settle_ms = SETTLE_MS.max(u64::from(args.wait) * 1_000)
        + match workload {
            Workload::Transaction => transaction_check_ms(set),
            _ => 0,
        };
    Settings {
        workload: workload.name().to_owned(),
        servers: if is_raftmq {
            ServerKind::Raftmq
        } else {
            ServerKind::JavaMaster
        },
        door: protocol,
        ack: match set.promise() {
            Promise::Sync => AckLevel::Sync,
            Promise::Async => AckLevel::Async,
        },
        sets: 1,
        replicas: set.addrs.len(),
        slaves: usize::from(set.is_pair()),
        queues: match (workload, protocol) {
            (Workload::Register, _) => register::needed(rate, seconds.into()),
            // A gRPC producer cannot choose its queue.
            (_, GRPC) => 1,
            _ => 2,
        },
        concurrency: match (workload, protocol) {
            (Workload::Log, REMOTING) => {
                THREADS_PER_REPLICA * set.addrs.len().min(MAX_REPLICAS_WITH_THREADS) as u32
            }
            _ => MIN_THREADS,
        },
        rate,
        seconds: seconds.into(),
        least_ops: 1,
        pop_before_commit: set.is_enabled("popAnswerBeforeCommit"),
        external: Some(ExternalRun {
            name: String::new(),
            acked_may_be_lost: args.promise.unwrap_or(set.promise()) == Promise::Async,
            committed_may_be_lost: !is_raftmq || set.is_pair(),
            grpc_addr: args.grpc.clone(),
            settle_ms,
            wait_ms: u64::from(args.wait) * 1_000,
            clock_error_ms: REPLICA_CLOCKS_MS,
            timer_precision_ms: match workload {
                Workload::Timer if !is_raftmq => {
                    set.milliseconds("timerPrecisionMs").unwrap_or(1_000)
                }
                _ => 0,
            },
        }),
        ..Settings::default()
    }
}

/// What a set promises, as the checkers judge it.
pub fn promise(set: &BrokerSet, args: &Args) -> String {
    let mut text = match args.promise.unwrap_or(set.promise()) {
        Promise::Sync => "No message that got SEND_OK is lost".to_owned(),
        Promise::Async => {
            "Messages that got SEND_OK may be lost, but only when something fails".to_owned()
        }
    };
    if args.promise.is_some_and(|chosen| chosen != set.promise()) {
        text += ", by --promise and not by the cluster's mode";
    }
    text += ". None is reordered, early or invented. ";
    text += match (&set.raft, set.is_pair()) {
        (None, _) => "Messages may be repeated, and a failure may undo reads and consumer offsets.",
        (Some(_), true) => "The promotion of a slave may undo reads and consumer offsets.",
        (Some(_), false) => "Reads and consumer offsets are linearizable.",
    };
    text
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn rocketmq(name: &str, config: &[(&str, &str)]) -> BrokerSet {
        BrokerSet {
            name: name.to_owned(),
            addrs: vec!["a:10911".to_owned()],
            raft: None,
            version: String::new(),
            config: config
                .iter()
                .map(|(k, v)| (k.to_string(), v.to_string()))
                .collect(),
            no_grpc: None,
        }
    }

    fn plan(sets: Vec<BrokerSet>, flags: &str) -> Result<Plan, TestbedError> {
        let args = Args::parse_from(
            ["mqverify", "-n", "a:9876"]
                .into_iter()
                .chain(flags.split_whitespace()),
        );
        let name = String::new();
        Plan::new(
            &Cluster {
                name,
                sets,
                sizes: Default::default(),
            },
            &args,
            1,
        )
    }

    #[test]
    fn the_rate_keeps_within_the_budget() {
        let sets = || {
            Vec::from(["a", "b", "c"].map(|name| rocketmq(name, &[("timerWheelEnable", "true")])))
        };
        assert!((190..=200).contains(&plan(sets(), "").unwrap().rate));
        let long = plan(sets(), "--seconds 36000").unwrap();
        assert!(u64::from(long.rate) * 36_000 * BYTES_PER_WRITE <= 2048 << 20);
        assert_eq!(long.round_seconds, 600);
        assert_eq!(plan(sets(), "--rate 10000").unwrap().round_seconds, 12);
        assert!(plan(sets(), "--budget-mib 1").is_err());
    }

    #[test]
    fn what_a_broker_lacks_is_left_out_and_named() {
        let mut plan = plan(
            vec![rocketmq("a", &[("messageDelayLevel", "1s 2s 3s")])],
            "",
        )
        .unwrap();
        let has = |plan: &Plan, workload| plan.parts.iter().any(|part| part.workload == workload);
        assert!(
            has(&plan, Workload::Transaction)
                && !has(&plan, Workload::Pop)
                && !has(&plan, Workload::Delay)
        );
        plan.allow_for_clock(0, "a", 60_000);
        let text = String::from_iter(plan.left_out);
        assert!(
            ["messageDelayLevel", "timerWheelEnable", "60000 ms"]
                .iter()
                .all(|part| text.contains(part))
        );
    }

    #[test]
    fn the_mode_decides_the_promise_unless_a_flag_does() {
        let may_lose = |role, flags| {
            let plan = plan(vec![rocketmq("a", &[("brokerRole", role)])], flags).unwrap();
            plan.parts[0].settings.acked_may_be_lost()
        };
        assert!(may_lose("ASYNC_MASTER", "") && may_lose("SYNC_MASTER", "--promise async"));
        assert!(!may_lose("SYNC_MASTER", "") && !may_lose("ASYNC_MASTER", "--promise sync"));
    }
}
