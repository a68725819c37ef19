//! The machine that `--witness` names: it runs the witness and a name server, and holds no set.

use std::net::SocketAddr;
use std::path::Path;

use raftmq_broker::config::PeerAuth;
use raftmq_broker::node::NodeSettings;
use raftmq_broker::{BrokerError, Config};
use raftmq_namesrv::NamesrvConfig;
use raftmq_raft::RaftError;
use raftmq_raft::witness::{Witness, WitnessOptions};
use raftmq_remoting::settings_text::host_and_port;
use raftmq_server::print;
use raftmq_server::signals::StopSignals;

use super::standalone::start_name_server;

/// The settings that `-p` prints on this machine. `mqrestart` would wait for a set at a `listenPort`.
pub const SETTINGS: [&str; 6] = [
    "bindAddress",
    "namesrvAddr",
    "peerAuth",
    "peerBindAddress",
    "peerSecretFile",
    "storePathRootDir",
];

/// The options of the witness that the replicas reach at `addr`. It takes its directory, local address and secret as a replica would.
///
/// # Errors
/// The secret cannot be read, or there is none and other machines could reach the port.
pub fn options(settings: &NodeSettings, addr: &str) -> Result<WitnessOptions, BrokerError> {
    let own = settings.sets.first().zip(settings.roots.first());
    let (Some((set, root)), Some((_, port))) = (own, host_and_port(addr)) else {
        return Err(RaftError::Config(format!("no witness can run at {addr}")).into());
    };
    let config = &set.config;
    let bind = SocketAddr::new(config.peer_bind_ip(addr), port);
    let peer_secret = config.peer_secret()?;
    if peer_secret.is_none() && !bind.ip().is_loopback() && config.peer_auth != PeerAuth::Off {
        return Err(BrokerError::OpenPeerPort { addr: bind });
    }
    Ok(WitnessOptions {
        dir: Path::new(&root.dir).join("witness"),
        bind,
        peer_secret,
    })
}

/// Runs until a signal.
///
/// # Errors
/// A port or the directory cannot be used.
pub async fn serve(
    options: WitnessOptions,
    name_server: Option<NamesrvConfig>,
    broker: &Config,
) -> Result<(), BrokerError> {
    let mut signals = StopSignals::catch().map_err(|source| BrokerError::Io {
        what: "signals".to_owned(),
        source,
    })?;
    let witness = Witness::start(options)?;
    let name_server = match name_server {
        Some(config) => Some(start_name_server(config, broker, "name it with -n HOST:PORT").await?),
        None => None,
    };
    let started = format!("The witness[{}] boot success.", witness.local_addr());
    print(&started);
    tracing::info!("{started}");
    signals.next().await;
    witness.shutdown().await;
    if let Some(name_server) = name_server {
        name_server.shutdown().await;
    }
    Ok(())
}
