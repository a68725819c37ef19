//! Errors that prevent the start of a broker, or stop it.

use std::net::SocketAddr;
use std::path::PathBuf;

use thiserror::Error;

/// Errors of this crate. A request that cannot be served is answered with a response code.
#[derive(Debug, Error)]
pub enum BrokerError {
    #[error("bad setting {key}={value}: expected {expected}")]
    BadSetting {
        key: String,
        value: String,
        expected: String,
    },

    /// A protection was asked for, and would not be in force.
    #[error("{0}")]
    Unprotected(String),

    #[error("cannot read the settings file {path}: {reason}")]
    ConfigFile { path: PathBuf, reason: String },

    #[error(
        "brokerIP1={ip} is a loopback address and the name server {namesrv} is on another machine: the other replicas of the set \
         would look for this one at themselves. Set brokerIP1 to the address that they reach it at. For one broker alone add --bootstrap"
    )]
    LoopbackAdvertised { ip: String, namesrv: String },

    #[error(
        "for one broker alone add --bootstrap, or --standalone for a name server in the same process: {dir} is empty, and with \
         settings that speak of other replicas no set is founded unasked. For a replicated set list its replicas in raftPeers. To join the set {set}, which exists, give namesrvAddr and \
         its secret, peerSecretFile=/path/of/raftmq.secret"
    )]
    NoSet { dir: PathBuf, set: String },

    #[error(
        "whoever reaches the peer port {addr} could change this set's log. Give all its replicas one secret: \
         `head -c 32 /dev/urandom | base64 > raftmq.secret`, that file on each machine, and the setting \
         peerSecretFile=/path/of/raftmq.secret. Or say peerAuth=off, where only replicas can reach that port"
    )]
    OpenPeerPort { addr: SocketAddr },

    #[error("{switch} has no effect here: {reason}. Start without it")]
    SwitchWithoutEffect {
        switch: &'static str,
        reason: String,
    },

    #[error("{0}")]
    TieredStore(String),

    #[error("cannot listen on {addr}: {source}")]
    Listen {
        addr: String,
        source: std::io::Error,
    },

    #[error("name server: {0}")]
    NameServer(String),

    #[error(transparent)]
    Raft(#[from] raftmq_raft::RaftError),

    #[error("{what}: {source}")]
    Io {
        what: String,
        source: std::io::Error,
    },
}
