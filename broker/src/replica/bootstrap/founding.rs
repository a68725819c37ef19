//! What an empty directory becomes: a new set, or a replica of a set that exists.

use std::path::Path;

use raftmq_broker_core::config::{BrokerRole, Config, PeerAuth, is_loopback_host};
use raftmq_broker_core::error::BrokerError;
use raftmq_raft::rescue::{Identity, OwnMembership};
use raftmq_store::vfs::ReadOnlyFs;

use super::set_inquiry::Absence;
use crate::replica::addresses::is_here;

/// What to do when the store's directory is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Founding {
    /// Found the set together with the replicas in `raftPeers`, or join the set that has this broker's name.
    FromPeers,
    /// Found a set of one replica.
    Bootstrap,
    /// Join the set that has this broker's name, or found a set of one if none is known. With what the name servers have said before
    /// the start.
    Automatic(Absence),
}

impl Founding {
    /// [`Founding::Automatic`], before any name server was asked.
    pub fn automatic() -> Self {
        Self::Automatic(Absence::default())
    }

    /// Keeps [`Founding::Automatic`] only for a store that belongs to no set, with settings that speak of no other replica. May block.
    #[must_use]
    pub fn for_set(self, config: &Config) -> Self {
        let may_found = || replica_setting(config).is_none() && membership(config).is_none();
        match self {
            Self::Automatic(_) if !may_found() => Self::FromPeers,
            founding => founding,
        }
    }
}

/// A setting that speaks of other replicas, so that the broker founds no set by itself.
pub fn replica_setting(config: &Config) -> Option<&'static str> {
    let is_set = |value: &str| !value.trim().is_empty();
    // Both brokers of controller mode have the same settings, and their witness decides which one creates the set.
    let is_equal = config.controller_mode;
    let all = [
        ("brokerRole=SLAVE", config.role == BrokerRole::Slave),
        ("brokerId", config.broker_id != 0),
        ("raftPeers", is_set(&config.raft_peers)),
        ("raftSelfId", is_set(&config.raft_self_id)),
        ("raftStandby", config.standby),
        ("raftGroup", is_set(&config.raft_group)),
        ("raftReplicas", config.replicas > 1 && !is_equal),
        (
            "peerSecretFile",
            is_set(&config.peer_secret_file) && !is_equal,
        ),
        ("peerAuth", config.peer_auth != PeerAuth::Auto && !is_equal),
        ("preferredLeaderId", is_set(&config.preferred_leader)),
        ("importFrom", is_set(&config.import_from)),
        ("brokerNames", is_set(&config.broker_names)),
    ];
    all.into_iter().find(|(_, is)| *is).map(|(key, _)| key)
}

/// Whether this replica has founded its set by itself, or may still do so. May block.
pub fn founds_by_itself(config: &Config, founding: Founding) -> bool {
    match membership(config) {
        Some(membership) => membership.founded_by_itself,
        None => matches!(founding, Founding::Automatic(_)),
    }
}

fn membership(config: &Config) -> Option<OwnMembership> {
    let identity = Identity::read(&ReadOnlyFs, Path::new(&config.store_dir));
    identity.ok()??.membership
}

/// The directory is empty, and the settings name no set to found or to join.
pub fn no_set(config: &Config) -> BrokerError {
    BrokerError::NoSet {
        dir: (&config.store_dir).into(),
        set: config.group().to_owned(),
    }
}

/// Whether the directory is empty, and the settings name neither another replica nor a name server. May block.
pub fn cannot_find_set(config: &Config) -> bool {
    config.peers().is_ok_and(|peers| peers.is_empty())
        && !config.has_name_servers()
        && is_empty(Path::new(&config.store_dir))
}

/// What is doubtful about a start with these settings. May block.
///
/// # Errors
/// The start would be of no use: there is no set to join, or the other replicas could not reach this one.
pub fn check(config: &Config, founding: Founding) -> Result<Option<String>, BrokerError> {
    let dir = Path::new(&config.store_dir);
    let looks_for_set = founding == Founding::FromPeers && config.peers()?.is_empty();
    if looks_for_set && cannot_find_set(config) {
        return Err(no_set(config));
    }
    if !is_loopback_host(&config.told(0)) {
        return Ok(None);
    }
    let name_servers = config.name_servers();
    let Some(name_server) = name_servers.into_iter().find(|addr| !is_here(addr)) else {
        return Ok(None);
    };
    let ip = config.ip1.clone();
    // Without raftPeers the other replicas are told this address, too.
    let members = match Identity::read(&ReadOnlyFs, dir) {
        Ok(Some(identity)) => identity.membership.map_or(0, |m| m.members.len().max(1)),
        _ => 0,
    };
    if looks_for_set && members != 1 {
        return Err(BrokerError::LoopbackAdvertised {
            ip,
            namesrv: name_server,
        });
    }
    Ok(Some(format!(
        "brokerIP1={ip} is what clients are told: those on this machine alone reach the broker, though the name server {name_server} may have others"
    )))
}

/// Whether a directory has no files, or does not exist. RocketMQ's guides create empty folders in it before the first start.
pub fn is_empty(dir: &Path) -> bool {
    let is_empty_folder = |path: &Path| path.read_dir().is_ok_and(|mut all| all.next().is_none());
    match std::fs::read_dir(dir) {
        Ok(mut entries) => {
            entries.all(|entry| entry.is_ok_and(|entry| is_empty_folder(&entry.path())))
        }
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An address for documentation, which no machine has.
    const ELSEWHERE: &str = "192.0.2.77:9876";

    #[test]
    fn a_setting_that_speaks_of_other_replicas_forbids_founding() {
        let dir = tempfile::tempdir().unwrap();
        let founds = |setting: &str| {
            let mut config = Config {
                store_dir: dir.path().to_string_lossy().into_owned(),
                ..Config::default()
            };
            let (key, value) = setting.split_once('=').unwrap();
            assert!(config.set(key, value).unwrap(), "{setting}");
            founds_by_itself(&config, Founding::automatic().for_set(&config))
        };
        let of_others = "brokerId=1 brokerRole=SLAVE raftSelfId=n0 raftPeers=n0-a:1 raftReplicas=3 peerSecretFile=s peerAuth=off \
                         preferredLeaderId=n0 importFrom=a:1 brokerNames=a dLegerGroup=g dLegerPeers=n0-a:1 dLegerSelfId=n0";
        for setting in of_others.split(' ') {
            assert!(!founds(setting), "{setting}");
        }
        for setting in ["brokerId=0", "brokerRole=ASYNC_MASTER", "raftReplicas=1"] {
            assert!(founds(setting), "{setting}");
        }
    }

    #[test]
    fn a_loopback_address_is_for_clients_of_this_machine_and_for_no_replica() {
        let dir = tempfile::tempdir().unwrap();
        let config = |name_server: &str, peers: &str| Config {
            ip1: "127.0.0.1".to_owned(),
            namesrv_addr: name_server.to_owned(),
            raft_peers: peers.to_owned(),
            store_dir: dir.path().to_string_lossy().into_owned(),
            ..Config::default()
        };
        let here = config("127.0.0.1:9876;localhost:9877", "");
        assert!(matches!(check(&here, Founding::FromPeers), Ok(None)));
        let alone = check(&config(ELSEWHERE, ""), Founding::Bootstrap).unwrap();
        let told = alone.unwrap();
        assert!(
            told.contains("brokerIP1=127.0.0.1") && told.contains(ELSEWHERE),
            "{told}"
        );
        let listed = config(ELSEWHERE, "n0-10.0.0.1:40911;n1-10.0.0.2:40911");
        assert!(matches!(check(&listed, Founding::FromPeers), Ok(Some(_))));
        let joins = check(&config(ELSEWHERE, ""), Founding::FromPeers);
        assert!(matches!(joins, Err(BrokerError::LoopbackAdvertised { .. })));
    }
}
