//! Conditions in which no machine is at fault. The production cluster must call nobody sick, and move no leader ([`verdict`]).

mod load;
mod verdict;

use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use futures_util::future::join_all;
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::faults::hanging_disk::{DiskCall, HangingDisk};
use raftmq_testbed::faults::packet::PacketFaults;
use raftmq_testbed::faults::production::{CLUSTER_NAME, MACHINES, ProductionOptions, ROUND_TRIP};
use raftmq_testbed::netns::NetworkEnd::Node;
use tokio::time::{sleep, timeout};

use super::faults::{packet_loss, stall};
use super::{POLL, Report};
use load::{Load, TOPIC};
use verdict::{Observed, RETURN_LIMIT};

/// The load connects before a fault begins.
const WARM_UP: Duration = Duration::from_secs(3);
/// Machines recover at different times, so the end of a fault can cause a verdict, too.
const AFTERMATH: Duration = Duration::from_secs(15);
/// The longest wait for a leader, a stop or a start.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// A second SIGTERM then ends the wait for the clients.
const DRAIN_TIME: Duration = Duration::from_secs(4);
const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(60);
/// The slow link carries this many KiB in a second. A message has 1 KiB.
const SLOW_LINK_KIB: u64 = 1024;
/// A catch-up may take so many times as long as the link needs for the bodies.
const CATCH_UP_FACTOR: u32 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Control {
    /// mqbench sends and consumes as fast as it can.
    FullLoad,
    /// The same load goes to one set.
    OneSet,
    /// Every link between the machines loses 20 % of its packets.
    SharedLoss,
    /// Every process runs for 10 ms in about every 100.
    SharedStalls,
    /// No fsync returns on any machine.
    SharedFsyncHangs,
    /// From its start, machine 0 is 30 ms away from the others in each direction.
    Distant,
    /// Machine 0 fetches a backlog of 1 MiB for each of the --seconds, over a link of 1 MiB/s.
    CatchUp,
    /// All machines restart in turn, and again when the leaderships are back.
    RollingRestart,
    /// As shared-stalls, but on machine 0 alone. It must be invalid, so it runs only when it is named.
    OneStalls,
}

impl fmt::Display for Control {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl Control {
    pub fn duration(self) -> Duration {
        Duration::from_secs(if self == Self::FullLoad { 600 } else { 60 })
    }

    /// Whether heartbeats can miss an election timeout, so that Raft holds its ordinary elections.
    fn delays_heartbeats(self) -> bool {
        matches!(
            self,
            Self::SharedLoss | Self::SharedStalls | Self::OneStalls
        )
    }

    fn has_full_load(self) -> bool {
        matches!(self, Self::FullLoad | Self::OneSet)
    }

    /// Starts a cluster, and keeps it in this condition for `duration`.
    ///
    /// # Errors
    /// The harness has failed, or the condition has had no effect.
    pub async fn run(
        self,
        (options, disk): (ProductionOptions, &HangingDisk),
        bin_dir: &Path,
        duration: Duration,
    ) -> Result<Report, TestbedError> {
        let cluster = &self.start(options).await?;
        if self == Self::CatchUp {
            stop(cluster, 0).await?;
            let flags = format!("--messages {}", duration.as_secs() * SLOW_LINK_KIB);
            Load::start(cluster, bin_dir, &flags)?.wait().await?;
        }
        let (terms_before, logs_before) = (sum_of_terms(cluster).await?, logs(cluster)?);
        let flags = match self.has_full_load() {
            true => "--mode end-to-end --inflight 512",
            false => "--mode end-to-end --rate 60 --connections 1",
        };
        let load = Load::start(cluster, bin_dir, flags)?;
        sleep(WARM_UP).await;
        let mut observed = Observed {
            sets: cluster.sets(),
            ..Observed::default()
        };
        let has_struck = self.apply(cluster, disk, duration, &mut observed).await?;
        if !has_struck {
            return Err(TestbedError::Failed(format!("{self} has had no effect")));
        }
        if self.delays_heartbeats() || self == Self::CatchUp {
            sleep(AFTERMATH).await;
        }
        observed.terms = sum_of_terms(cluster).await?.saturating_sub(terms_before);
        // The logs are read later than the terms, because a transfer is logged after its term has begun.
        observed.sent_per_second = load.stop().await?;
        for (log, before) in logs(cluster)?.iter().zip(logs_before) {
            observed.log += &String::from_utf8_lossy(log);
            observed.later_log += &String::from_utf8_lossy(&log[before.len()..]);
        }
        cluster.check_processes().await?;
        Ok(verdict::check(self, &observed))
    }

    async fn start(self, mut options: ProductionOptions) -> Result<FaultyCluster, TestbedError> {
        if self.has_full_load() {
            // Ten minutes of messages would not fit on the disk.
            let hours = Vec::from_iter((0..24).map(|hour| format!("{hour:02}")));
            let retention = [
                ("mappedFileSizeCommitLog", (256 << 20).to_string()),
                ("fileReservedTime", "0".to_owned()),
                ("deleteWhen", hours.join(";")),
            ];
            options
                .cluster
                .settings
                .splice(0..0, retention.map(|(key, value)| (key.to_owned(), value)));
        }
        if self == Self::Distant {
            // A link that has once been fast is expected to stay so.
            options.round_trip = Some(DISTANT_ROUND_TRIP);
        }
        let cluster = options.start().await?;
        if self == Self::Distant {
            cluster
                .relay()?
                .set_delay(&[(Node(1), Node(2)), (Node(2), Node(1))], ROUND_TRIP / 2)?;
        }
        let place = match self {
            Self::OneSet => format!("-b {}", cluster.set()),
            _ => format!("-c {CLUSTER_NAME}"),
        };
        cluster
            .mqadmin(&format!("updateTopic {place} -t {TOPIC}"))
            .await?;
        Ok(cluster)
    }

    /// Returns false if no packet or disk call has met a fault.
    async fn apply(
        self,
        cluster: &FaultyCluster,
        disk: &HangingDisk,
        duration: Duration,
        observed: &mut Observed,
    ) -> Result<bool, TestbedError> {
        let (network, relay) = (cluster.network()?, cluster.relay()?);
        match self {
            Self::FullLoad | Self::OneSet | Self::Distant => sleep(duration).await,
            Self::SharedLoss => {
                relay.begin(packet_loss(), network.links_between_nodes())?;
                sleep(duration).await;
                relay.end()?;
                return Ok(relay.touched() > 0);
            }
            Self::SharedStalls | Self::OneStalls => {
                let machines = 0..if self == Self::OneStalls { 1 } else { MACHINES };
                // The periods differ, because real machines do not stall in step.
                let stalls = machines.clone().map(|machine| {
                    stall(
                        std::slice::from_ref(cluster.process(machine)),
                        90 + 2 * machine as u64,
                        10,
                    )
                });
                let _ = timeout(duration, join_all(stalls)).await;
                machines.for_each(|machine| cluster.process(machine).hold(false));
            }
            Self::SharedFsyncHangs => {
                for machine in 0..MACHINES {
                    disk.hang(cluster.process(machine), DiskCall::Sync, "/")?;
                }
                sleep(duration).await;
                return Ok(disk.has_hung());
            }
            Self::CatchUp => {
                let slow = PacketFaults {
                    bytes_per_second: SLOW_LINK_KIB << 10,
                    ..PacketFaults::default()
                };
                relay.begin(slow, vec![(Node(1), Node(0)), (Node(2), Node(0))])?;
                restart(cluster, 0, WAIT_LIMIT + duration * CATCH_UP_FACTOR).await?;
                return Ok(relay.touched() > 0);
            }
            Self::RollingRestart => {
                // Only a machine's second failure would give it a probation.
                for _ in 0..2 {
                    let time = rolling_restart(cluster).await?;
                    observed.returned_after = observed.returned_after.max(Some(time));
                }
            }
        }
        Ok(true)
    }
}

/// Returns the time that the leaderships need afterwards to return, up to [`RETURN_LIMIT`].
async fn rolling_restart(cluster: &FaultyCluster) -> Result<Duration, TestbedError> {
    for machine in 0..MACHINES {
        stop(cluster, machine).await?;
        restart(cluster, machine, WAIT_LIMIT).await?;
    }
    let began = Instant::now();
    for set in 0..MACHINES {
        while cluster.leader_of(set).await != Some(set) && began.elapsed() < RETURN_LIMIT {
            sleep(POLL).await;
        }
    }
    Ok(began.elapsed())
}

async fn stop(cluster: &FaultyCluster, machine: usize) -> Result<(), TestbedError> {
    for limit in [DRAIN_TIME, WAIT_LIMIT] {
        cluster.process(machine).ask_to_stop();
        if cluster.wait_ended(machine, limit).await?.is_some() {
            return Ok(());
        }
    }
    Err(TestbedError::Failed(format!(
        "machine {machine} does not stop"
    )))
}

/// Returns when the machine has caught up. It polls rarely, because each poll uses the links between the machines.
async fn restart(
    cluster: &FaultyCluster,
    machine: usize,
    limit: Duration,
) -> Result<(), TestbedError> {
    cluster.start_replicas(&[machine]).await?;
    let began = Instant::now();
    loop {
        sleep(POLL).await;
        match cluster.wait_whole(Duration::ZERO).await {
            Err(TestbedError::Timeout { .. }) if began.elapsed() < limit => {}
            Err(TestbedError::Timeout { what, .. }) => {
                let seconds = limit.as_secs();
                return Err(TestbedError::Timeout { what, seconds });
            }
            waited => return waited,
        }
    }
}

async fn sum_of_terms(cluster: &FaultyCluster) -> Result<u64, TestbedError> {
    let began = Instant::now();
    while began.elapsed() < WAIT_LIMIT {
        let statuses = join_all((0..MACHINES).map(|set| cluster.status_of(set))).await;
        if let Some(sum) = statuses
            .into_iter()
            .map(|status| Some(status?.1.term))
            .sum()
        {
            return Ok(sum);
        }
        sleep(POLL).await;
    }
    Err(TestbedError::Failed("a set has no leader".to_owned()))
}

fn logs(cluster: &FaultyCluster) -> Result<Vec<Vec<u8>>, TestbedError> {
    let paths = (0..MACHINES).map(|machine| cluster.log_file(machine));
    paths
        .map(|path| std::fs::read(&path).map_err(TestbedError::io(path)))
        .collect()
}
