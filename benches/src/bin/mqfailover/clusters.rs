//! The cluster of a sub-command: its files, programs and ports.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raftmq_testbed::cluster::own_bin_dir;
use raftmq_testbed::netns::NetworkNamespaces;
use raftmq_testbed::programs::Servers;
use raftmq_testbed::{Cluster, ClusterOptions, Layout, TestbedError};

use crate::{ExperimentArgs, Peer};

/// Replicas of a set.
pub const REPLICAS: usize = 3;
/// Longest time until a new set serves; JVMs are slow.
pub const READY_LIMIT: Duration = Duration::from_secs(120);
/// Longest time until a restarted replica is up to date.
pub const WHOLE_LIMIT: Duration = Duration::from_secs(300);

/// A cluster and its directory.
pub struct Running {
    pub cluster: Cluster,
    /// The set whose replicas fail.
    pub set: String,
    pub dir: PathBuf,
    pub temporary: Option<tempfile::TempDir>,
}

/// Starts the cluster and waits until its first set is whole.
///
/// # Errors
/// Something cannot be started, or does not serve in time.
pub async fn start(
    args: &ExperimentArgs,
    namespaces: Option<Arc<NetworkNamespaces>>,
) -> Result<Running, TestbedError> {
    let (dir, temporary) = directory(args)?;
    let mut options = ClusterOptions {
        servers: match args.peer {
            Peer::Raftmq => Servers::RaftMq(bin_dir(args)?),
            Peer::JavaDledger => Servers::JavaDledger(script(args, "java-peer/run")?),
            Peer::JavaMaster => Servers::JavaMaster(script(args, "java-peer/run")?),
        },
        dir: dir.clone(),
        namesrv_port: 0,
        port_base: 0,
        sets: args.sets.unwrap_or(1).into(),
        replicas: match args.peer {
            Peer::Raftmq | Peer::JavaDledger if !args.controller => REPLICAS,
            _ => 2,
        },
        layout: match args.nodes {
            _ if args.controller => Layout::Controller,
            true => Layout::Nodes,
            false => Layout::Replicas,
        },
        settings: args.settings.clone(),
        namespaces,
        peers_listen_behind: 0,
        wrappers: Vec::new(),
    };
    match args.port {
        Some(port) => (options.namesrv_port, options.port_base) = (port, port + 11),
        None => options.choose_ports()?,
    }
    let cluster = Cluster::start(options)?;
    cluster.wait_ready(READY_LIMIT).await?;
    let set = cluster.sets().into_iter().next().unwrap_or_default();
    cluster.wait_whole(&set, WHOLE_LIMIT).await?;
    Ok(Running {
        cluster,
        set,
        dir,
        temporary,
    })
}

fn directory(args: &ExperimentArgs) -> Result<(PathBuf, Option<tempfile::TempDir>), TestbedError> {
    if let Some(dir) = &args.dir {
        return Ok((
            std::path::absolute(dir).map_err(TestbedError::io(dir))?,
            None,
        ));
    }
    let temporary = tempfile::Builder::new()
        .prefix("raftmq-failover.")
        .tempdir()
        .map_err(TestbedError::io(std::env::temp_dir()))?;
    Ok((temporary.path().to_owned(), Some(temporary)))
}

/// The directory of the servers and `mqbench`.
///
/// # Errors
/// The path of this program is unknown.
pub fn bin_dir(args: &ExperimentArgs) -> Result<PathBuf, TestbedError> {
    args.bin_dir.clone().map_or_else(own_bin_dir, Ok)
}

/// The absolute path of a script in the folder benches.
///
/// # Errors
/// There is no current directory.
pub fn script(args: &ExperimentArgs, name: &str) -> Result<PathBuf, TestbedError> {
    let path = args.scripts.join(name);
    std::path::absolute(&path).map_err(TestbedError::io(path))
}
