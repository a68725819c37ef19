//! Faults that leave a machine running, and never end.

use std::cell::Cell;
use std::fmt;
use std::time::Duration;

use clap::ValueEnum;
use futures_util::future::join_all;
use raftmq_client::{Message, MessageQueue, Producer, ProducerConfig};
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::faults::hanging_disk::{DiskCall, HangingDisk};
use raftmq_testbed::faults::packet::PacketFaults;
use raftmq_testbed::faults::production::MACHINES;
use raftmq_testbed::netns::LinkFault;
use raftmq_testbed::netns::NetworkEnd::{Node, Outside};
use raftmq_testbed::process::ServerProcess;
use tokio::time::{interval, sleep};

use super::target::Target;

/// The machine that gets the fault. It leads the first set.
pub const SICK: usize = 0;
/// Only the hanging read uses this topic.
const OLD_TOPIC: &str = "old-messages";
/// With so many messages, the first entries of a queue are only in its file.
const OLD_MESSAGES: usize = 1000;
/// The period of [`LastingFault::Flapping`] and the length of its stalls, in seconds.
const FLAP_PERIOD: u64 = 40;
const FLAP_STALL: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LastingFault {
    /// The control: no leader may change, and mqadmin check must pass.
    None,
    /// The process runs for 20 ms in every 400.
    LongStalls,
    /// The process runs for 10 ms in every 100.
    ShortStalls,
    /// The process stalls for 5 s in every 40.
    Flapping,
    /// The machine loses 20 % of its packets.
    PacketLoss,
    /// The machine and one peer cannot reach each other.
    CutLink,
    /// One consumer's read of an old queue entry never returns.
    ReadHangs,
    /// No fsync returns.
    FsyncHangs,
    /// Packets over 1400 bytes vanish between the machine and its peers.
    LargePackets,
    /// The process is frozen, and its kernel responds.
    Frozen,
    /// The machine cannot connect to peer ports, but its peers can connect to it.
    NoOutgoing,
}

impl fmt::Display for LastingFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl LastingFault {
    /// The time that the cluster gets to heal, given the seconds that the user has chosen.
    pub fn patience(self, chosen: Option<u64>) -> Duration {
        let seconds = chosen.unwrap_or(match self {
            // These two recur each time that the leadership returns.
            Self::Flapping | Self::NoOutgoing => 170,
            _ => 60,
        });
        let phase = 2 * FLAP_STALL;
        Duration::from_secs(match self {
            // The rates are measured between two stalls.
            Self::Flapping => seconds.saturating_sub(phase).next_multiple_of(FLAP_PERIOD) + phase,
            _ => seconds,
        })
    }

    /// The most leader changes in one set.
    pub(super) fn max_leader_changes(self) -> usize {
        match self {
            Self::None => 0,
            // Three stalls may hit a leader, and the leadership may return after each.
            Self::Flapping => 6,
            _ => 2,
        }
    }

    /// Whether `mqadmin check` has to pass at the end. Between two stalls it may do either.
    pub(super) fn check_must_pass(self) -> Option<bool> {
        (self != Self::Flapping).then_some(self == Self::None)
    }

    /// Whether the machine keeps responding, and is worse than both of its peers.
    pub(super) fn makes_sick(self) -> bool {
        !matches!(
            self,
            Self::None | Self::Flapping | Self::CutLink | Self::Frozen
        )
    }

    pub(super) async fn prepare(self, cluster: &impl Target) -> Result<(), TestbedError> {
        if self != Self::ReadHangs {
            return Ok(());
        }
        let cluster = with_read_calls(cluster)?;
        let (set, name_servers) = (cluster.set(), cluster.namesrv_addr());
        cluster
            .mqadmin(&format!("updateTopic -b {set} -t {OLD_TOPIC} -r 1 -w 1"))
            .await?;
        let producer = Producer::new(ProducerConfig {
            client: cluster.access().config(&name_servers),
            ..ProducerConfig::new(&name_servers, OLD_TOPIC)
        })?;
        for _ in 0..OLD_MESSAGES {
            producer
                .send_to(
                    Message::new(OLD_TOPIC, "old"),
                    MessageQueue::new(OLD_TOPIC, set, 0),
                )
                .await?;
        }
        Ok(())
    }

    /// Begins the fault. A periodic one lasts while this future is polled. `leader_hits` counts the flaps that hit a leader.
    pub(super) async fn apply<T: Target>(
        self,
        cluster: &T,
        disk: &HangingDisk,
        leader_hits: &Cell<usize>,
    ) -> Result<(), TestbedError> {
        let ((network, relay), processes) = (cluster.links()?, cluster.processes(SICK));
        let hang = |call, part| {
            processes
                .iter()
                .try_for_each(|one| disk.hang(one, call, part))
        };
        let links_with = |other| [(Node(SICK), other), (other, Node(SICK))];
        match self {
            Self::None => {}
            Self::LongStalls => stall(processes, 380, 20).await,
            Self::ShortStalls => stall(processes, 90, 10).await,
            Self::Flapping => {
                let mut periods = interval(Duration::from_secs(FLAP_PERIOD));
                loop {
                    periods.tick().await;
                    let leaders =
                        join_all((0..MACHINES).map(|set| cluster.leader_and_term(set))).await;
                    let leads = leaders
                        .iter()
                        .flatten()
                        .any(|(machine, _)| *machine == SICK);
                    leader_hits.set(leader_hits.get() + usize::from(leads));
                    hold(processes, true);
                    sleep(Duration::from_secs(FLAP_STALL)).await;
                    hold(processes, false);
                }
            }
            Self::Frozen => hold(processes, true),
            Self::PacketLoss => {
                let links = [&network.peers(SICK)[..], &links_with(Outside)].concat();
                relay.begin(packet_loss(), links)?;
            }
            Self::CutLink => network.set_fault(LinkFault::Drop, &links_with(Node(1)), true)?,
            Self::LargePackets => relay.drop_larger_than(1400, network.peers(SICK))?,
            Self::NoOutgoing => T::PEER_PORTS
                .iter()
                .try_for_each(|port| network.block_port_permanently(SICK, *port))?,
            Self::FsyncHangs => hang(DiskCall::Sync, "/")?,
            Self::ReadHangs => {
                let cluster = with_read_calls(cluster)?;
                hang(DiskCall::Read, OLD_TOPIC)?;
                let read = format!(
                    "consumeMessage -t {OLD_TOPIC} -b {} -i 0 -o 0 -c 1",
                    cluster.set()
                );
                // This consumer is expected to time out.
                let _ = cluster.mqadmin(&read).await;
            }
        }
        Ok(())
    }

    /// Whether a packet or a call has met the fault. Otherwise a valid run would prove nothing.
    pub(super) fn has_struck(
        self,
        cluster: &impl Target,
        disk: &HangingDisk,
    ) -> Result<bool, TestbedError> {
        let (network, relay) = cluster.links()?;
        Ok(match self {
            Self::PacketLoss | Self::LargePackets => relay.touched() > 0,
            Self::CutLink | Self::NoOutgoing => network.dropped()? > 0,
            Self::ReadHangs | Self::FsyncHangs => disk.has_hung(),
            Self::None | Self::LongStalls | Self::ShortStalls | Self::Flapping | Self::Frozen => {
                true
            }
        })
    }
}

fn with_read_calls(cluster: &impl Target) -> Result<&FaultyCluster, TestbedError> {
    let why = "RocketMQ maps its files, so it has no read call that could hang";
    cluster
        .as_raftmq()
        .ok_or_else(|| TestbedError::Failed(why.to_owned()))
}

pub fn packet_loss() -> PacketFaults {
    PacketFaults {
        loss: 0.2,
        ..PacketFaults::default()
    }
}

/// Never returns. The processes may be stopped when this future is dropped.
pub async fn stall(processes: &[ServerProcess], stalled_ms: u64, running_ms: u64) {
    loop {
        for (is_stalled, ms) in [(true, stalled_ms), (false, running_ms)] {
            hold(processes, is_stalled);
            sleep(Duration::from_millis(ms)).await;
        }
    }
}

fn hold(processes: &[ServerProcess], is_stalled: bool) {
    processes
        .iter()
        .for_each(|process| process.hold(is_stalled));
}
