//! RocketMQ's `haListenPort` as the default of `peerListenPort`.
//!
//! Older versions ignored the key, and so does RocketMQ 4. A file that started with them must still start, and a replica must stay
//! where its set knows it.

use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

use raftmq_raft::rescue::Identity;
use raftmq_remoting::settings_text::{Pair, host_and_port};
use raftmq_store::vfs::ReadOnlyFs;

use super::{Config, Notes};

/// RocketMQ's default. Guides copy it into the files of all brokers of a machine, whatever their `listenPort`.
const COPIED: u16 = 10912;

/// Folders below `sets` that are examined at most.
const MAX_EXAMINED: usize = 1_000;

/// Sets the peer port, if `haListenPort` is among `pairs` and nothing else decides.
pub fn apply(config: &mut Config, pairs: &[Pair], notes: &mut Notes) {
    let pair = pairs.iter().rfind(|pair| pair.key == "haListenPort");
    let Some(port) = pair.and_then(|pair| pair.value.parse::<u16>().ok()) else {
        return;
    };
    let usual = config.listen_port.saturating_add(1);
    // Also `NAME.raftPeers`: the sets of a process have one peer port.
    let names_peers = |pair: &Pair| {
        let key = pair.key.rsplit('.').next().unwrap_or_default();
        Config::usual_key(key) == "raftPeers" && !pair.value.is_empty()
    };
    let is_decided = config.peer_port != 0 || pairs.iter().any(names_peers);
    if is_decided || config.listen_port == 0 || [0, usual].contains(&port) {
        return;
    }
    let second = config.listen_port.saturating_sub(2);
    let is_free = || TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok();
    let why_not = match stored_port(Path::new(&config.store_dir)) {
        Some(stored) if stored == port => None,
        Some(stored) if stored == usual => Some("the set knows this replica at its former port"),
        _ if port == COPIED => Some("that port belongs to a broker with listenPort=10911"),
        _ if [config.listen_port, second, config.grpc_port].contains(&port) || !is_free() => {
            Some("that port is in use")
        }
        _ => None,
    };
    match why_not {
        None => config.peer_port = port,
        Some(why) => notes.infos.push(format!(
            "haListenPort={port}: {usual} is used, because {why}; peerListenPort={port} would change that"
        )),
    }
}

/// The peer port at which its set knows the replica in this directory, or one below it. None: there is no member of a set.
fn stored_port(root: &Path) -> Option<u16> {
    let sets = std::fs::read_dir(root.join("sets")).into_iter().flatten();
    let sets = sets.flatten().take(MAX_EXAMINED).map(|entry| entry.path());
    std::iter::once(root.to_owned())
        .chain(sets)
        .find_map(|dir| {
            let membership = Identity::read(&ReadOnlyFs, &dir).ok()??.membership?;
            let mut members = membership.members.into_iter();
            let (_, own) = members.find(|(id, _)| *id == membership.node_id)?;
            host_and_port(&own.peer_addr).map(|(_, port)| port)
        })
}
