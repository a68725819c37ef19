//! The trait [`Target`] gives the faults and the clients access to a RaftMQ or RocketMQ cluster with three machines and three sets.

use std::path::Path;

use raftmq_remoting::RemotingCommand;
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::faults::packet_relay::PacketRelay;
use raftmq_testbed::faults::production::{CLUSTER_NAME, MACHINES};
use raftmq_testbed::netns::NetworkNamespaces;
use raftmq_testbed::process::ServerProcess;

/// Machine N leads set N at first.
pub const SETS: [&str; MACHINES] = ["broker-a", "broker-b", "broker-c"];
/// The queues of a topic in each set.
pub const QUEUES: i32 = 2;

pub trait Target {
    /// The ports for replication and elections.
    const PEER_PORTS: &[u16];

    fn dir(&self) -> &Path;
    fn links(&self) -> Result<(&NetworkNamespaces, &PacketRelay), TestbedError>;
    fn processes(&self, machine: usize) -> &[ServerProcess];
    fn has_grpc(&self) -> bool {
        true
    }
    /// Only RaftMQ reports a sick machine.
    fn as_raftmq(&self) -> Option<&FaultyCluster>;
    async fn create_topic(&self, topic: &str) -> Result<(), TestbedError>;
    async fn leader_and_term(&self, set: usize) -> Option<(usize, u64)>;
    /// Whether the broker of a set on a machine responds with success.
    async fn accepts(&self, set: usize, machine: usize, request: RemotingCommand) -> bool;
}

impl Target for FaultyCluster {
    const PEER_PORTS: &[u16] = &[10912];

    fn dir(&self) -> &Path {
        &self.options().dir
    }

    fn links(&self) -> Result<(&NetworkNamespaces, &PacketRelay), TestbedError> {
        Ok((self.network()?, self.relay()?))
    }

    fn processes(&self, machine: usize) -> &[ServerProcess] {
        std::slice::from_ref(self.process(machine))
    }

    fn as_raftmq(&self) -> Option<&FaultyCluster> {
        Some(self)
    }

    async fn create_topic(&self, topic: &str) -> Result<(), TestbedError> {
        let update = format!("updateTopic -c {CLUSTER_NAME} -t {topic} -r {QUEUES} -w {QUEUES}");
        self.mqadmin(&update).await.map(drop)
    }

    async fn leader_and_term(&self, set: usize) -> Option<(usize, u64)> {
        let (machine, status) = self.status_of(set).await?;
        Some((machine, status.term))
    }

    async fn accepts(&self, set: usize, machine: usize, request: RemotingCommand) -> bool {
        self.admin()
            .call(&self.addrs_of(set)[machine], request)
            .await
            .is_ok()
    }
}
