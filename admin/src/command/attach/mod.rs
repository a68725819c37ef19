//! Taking over from another RocketMQ broker: `attach`, `attachStatus`, `cutover` and `forward`.

mod cutover;
mod follow;
mod forward;
mod old_broker;
mod routes;
mod status;
mod steps;

use anyhow::{Context, bail};
use raftmq_client::Admin;
use raftmq_remoting::body::RaftStatus;

use crate::{brokers, sets};

#[derive(clap::Subcommand)]
#[command(rename_all = "camelCase")]
pub enum Command {
    /// Starts a migration: a new broker set replicates a running RocketMQ broker
    Attach(follow::Args),
    /// Shows the replication lag of a set that replicates a RocketMQ broker
    AttachStatus(status::Args),
    /// Completes a migration: the set takes over from the RocketMQ broker, step by step, while clients keep running
    Cutover(cutover::Args),
    /// Listens on the old broker's port after it has stopped, and forwards its clients to the new set; run it on the old machine
    Forward(forward::Args),
}

/// # Errors
/// The command was refused or failed.
pub async fn run(admin: &Admin, command: &Command) -> anyhow::Result<()> {
    match command {
        Command::Attach(args) => follow::run(admin, args).await,
        Command::AttachStatus(args) => status::run(admin, args).await,
        Command::Cutover(args) => cutover::run(admin, args).await,
        Command::Forward(args) => forward::run(admin, args).await,
    }
}

/// The set that follows, or will.
#[derive(clap::Args)]
pub struct FollowingSet {
    /// Address of one of its brokers. Its name is enough as soon as it is registered
    #[arg(long = "set", short = 'b', value_name = "SET")]
    place: String,
}

impl FollowingSet {
    /// Its state.
    ///
    /// # Errors
    /// No broker there is one of RaftMQ.
    async fn status(&self, admin: &Admin) -> anyhow::Result<RaftStatus> {
        let found = brokers::at(admin, &self.place).await?;
        // The broker from which the set takes over is registered under the same name.
        let ask = async |addr: &str| admin.raft_status(addr).await;
        sets::status(&found.addrs, ask).await.with_context(|| {
            format!(
                "a set that follows another broker is not registered before the cutover: name the address of one of its \
                 brokers instead of {}",
                self.place
            )
        })
    }

    /// The address of its leader.
    ///
    /// # Errors
    /// No broker there is one of RaftMQ, or the set has no leader.
    async fn leader(&self, admin: &Admin) -> anyhow::Result<String> {
        let status = self.status(admin).await?;
        let mut replicas = status.replicas.iter();
        match replicas.find(|replica| replica.node_id == status.leader_id) {
            Some(leader) => Ok(leader.client_addr.clone()),
            None => bail!("{} has no leader at the moment", status.set),
        }
    }
}
