//! The port for the other replicas: where it listens, and who may reach it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use raftmq_broker_core::config::{Config, PeerAuth};
use raftmq_broker_core::error::BrokerError;
use raftmq_raft::rescue::Identity;
use raftmq_store::vfs::ReadOnlyFs;

use super::bootstrap::founding::{Founding, founds_by_itself, is_empty, no_set};
use raftmq_remoting::settings_text::host_and_port;

/// Longest wait for the connection that holds a free port.
const HOLD_TIMEOUT: Duration = Duration::from_millis(100);

/// The address that the peer port listens on; `told` is what the other replicas are told.
///
/// Without a secret, everybody who reaches this port can change the log. So a new replica without a secret does not open it to other
/// machines, and a set of one replica needs no other machine. RocketMQ's files for a master and its slaves have no secret: they open
/// the port as long as the client port is open to everybody, too.
///
/// # Errors
/// The replica has no secret, and is new with a port that other machines reach, or belongs to a pair that protects its client port.
pub fn ip(
    config: &Config,
    founding: Founding,
    told: &str,
    has_secret: bool,
) -> Result<IpAddr, BrokerError> {
    let ip = config.peer_bind_ip(told);
    let dir = Path::new(&config.store_dir);
    let is_of_pair = config.slave_id().is_some() || config.controller_mode || has_slaves(dir);
    if is_of_pair {
        config.check_secret_of_pair()?;
    }
    if has_secret && config.peer_auth == PeerAuth::Accept && !ip.is_loopback() {
        tracing::warn!(%ip, "peerAuth=accept: whoever reaches the peer port can still change the log");
    }
    if has_secret || ip.is_loopback() {
        return Ok(ip);
    }
    let port = config.peer_listen_port()?;
    let (is_new, is_alone) = match Identity::read(&ReadOnlyFs, dir) {
        Ok(Some(identity)) => {
            let members = identity.membership.as_ref().map(|m| m.members.len());
            let may_found = || founds_by_itself(config, founding);
            (
                false,
                members.map_or_else(may_found, |members| members <= 1),
            )
        }
        _ => (is_empty(dir), founding != Founding::FromPeers),
    };
    if config.peer_auth == PeerAuth::Off {
        tracing::warn!(%ip, port, "peerAuth=off: whoever reaches the peer port can change the log");
    } else if (is_of_pair || founds_by_itself(config, founding))
        && config.check_secret_of_pair().is_ok()
    {
        tracing::warn!(
            %ip,
            port,
            "the peer port is open for slaves, and whoever reaches it can change the log: set peerSecretFile on the master and its slaves"
        );
    } else if is_alone && config.peers()?.is_empty() && config.peer_bind.is_empty() {
        tracing::info!(
            port,
            "the peer port is open to this machine only; with peerSecretFile other replicas can join"
        );
        return Ok(IpAddr::V4(Ipv4Addr::LOCALHOST));
    } else if is_new && config.peers()?.is_empty() {
        return Err(no_set(config));
    } else if is_new {
        let addr = SocketAddr::new(ip, port);
        return Err(BrokerError::OpenPeerPort { addr });
    } else {
        tracing::error!(%ip, port, "whoever reaches the peer port can change the log: set peerSecretFile");
    }
    Ok(ip)
}

/// Whether the directory belongs to a set with slaves.
fn has_slaves(dir: &Path) -> bool {
    let identity = Identity::read(&ReadOnlyFs, dir).ok().flatten();
    let belongs = identity.and_then(|identity| identity.membership);
    belongs.is_some_and(|m| m.members.iter().any(|(_, node)| node.slave))
}

/// The peer address of the last start, if only the port has changed since then, and no client port of the process is in its
/// place. The replica is reached there, too, until all members of its set know the new port.
pub fn former(config: &Config, told: &str, client_ports: &[u16]) -> Option<String> {
    let dir = Path::new(&config.store_dir);
    let belongs = Identity::read(&ReadOnlyFs, dir).ok()??.membership?;
    let (_, own) = belongs
        .members
        .into_iter()
        .find(|(id, _)| *id == belongs.node_id)?;
    let (host, port) = host_and_port(&own.peer_addr)?;
    let (new_host, new_port) = host_and_port(told)?;
    let is_free = port != new_port && !client_ports.contains(&port);
    (host == new_host && is_free).then_some(own.peer_addr)
}

/// A free port. The broker listens on it only when its store is open. Until then a closed connection (`TIME_WAIT`) holds
/// the port: the system gives it to no other socket, but a listener with `SO_REUSEADDR` may take it.
pub fn free_port(ip: IpAddr) -> Result<u16, BrokerError> {
    let addr = SocketAddr::new(ip, 0);
    let failed = |source| BrokerError::Listen {
        addr: addr.to_string(),
        source,
    };
    let listener = TcpListener::bind(addr).map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    // If this fails, the port is only not held.
    if let Ok(_caller) = TcpStream::connect_timeout(&bound, HOLD_TIMEOUT) {
        // The side that closes first keeps its port.
        drop(listener.accept());
    }
    Ok(bound.port())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_free_port_is_held_for_the_broker() {
        for ip in [[127, 0, 0, 1], [0, 0, 0, 0]].map(IpAddr::from) {
            let addr = SocketAddr::new(ip, free_port(ip).unwrap());
            let without_reuse = tokio::net::TcpSocket::new_v4().unwrap();
            assert!(without_reuse.bind(addr).is_err(), "{addr} is not held");
            TcpListener::bind(addr).expect("a listener takes it");
        }
    }
}
