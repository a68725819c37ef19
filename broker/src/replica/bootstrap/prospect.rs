//! `--check`: whether a broker would start with its settings, and as what.

use std::path::Path;

use raftmq_broker_core::access;
use raftmq_broker_core::config::Config;
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::set::write::disk;
use raftmq_raft::RaftError;
use raftmq_raft::rescue::Identity;
use raftmq_store::vfs::{FileSystem, ReadOnlyFs};
use raftmq_store::{StoreError, refuse_foreign};

use super::founding::{self, Founding};
use crate::replica::addresses::settle;
use crate::replica::{options, tiered};

/// Describes the broker that these settings would start, and lists the warnings. It changes nothing on this machine, but
/// writes and deletes one object in the tiered store.
///
/// # Errors
/// The broker would not start: a setting cannot work, or a file that it names cannot be used.
pub fn prospect(
    config: &Config,
    founding: Founding,
) -> Result<(String, Option<String>), BrokerError> {
    let (config, ip) = settle(config.clone())?;
    let founding = founding.for_set(&config);
    let doubt = founding::check(&config, founding)?;
    let clients = config.told(config.listen_port);
    let replica = options::replica(&config, founding, clients.clone())?;
    options::server_tls(&config)?;
    options::client(&config, true)?;
    access::check(&config)?;
    let dir = Path::new(&config.store_dir);
    let store = |error: StoreError| BrokerError::Raft(error.into());
    refuse_foreign(dir).map_err(store)?;
    let identity = Identity::read(&ReadOnlyFs, dir).map_err(store)?;
    let doubts =
        (space_warning(&config).into_iter().chain(doubt)).chain(tiered::prospect(&config)?);
    let doubts = doubts.chain(config.comments_as_secrets());
    let doubts = doubts.chain(access::protected_mode::warning(&config, ip));
    let doubt = doubts.reduce(|first, second| format!("{first}; {second}"));
    let (kind, of) = match identity.as_ref().and_then(|i| i.membership.as_ref()) {
        Some(membership) if membership.removed => {
            let why = format!(
                "{} was removed from the set {}: to join again this replica needs an empty directory",
                dir.display(),
                config.group()
            );
            return Err(RaftError::Hopeless(why).into());
        }
        Some(membership) => ("a", membership.members.len()),
        None if replica.peers.is_empty() && founding == Founding::FromPeers => {
            let at = match config.namesrv_addr.as_str() {
                "" => &config.address_server,
                addr => addr,
            };
            let would = format!(
                "a new replica of the set {}, which it looks for at {at}; clients at {clients}",
                config.group()
            );
            return Ok((would, doubt));
        }
        None if matches!(founding, Founding::Automatic(_)) => {
            let would = format!(
                "a new replica of the set {}, which it founds unless a name server knows it; clients at {clients}, messages in {}",
                config.group(),
                dir.display()
            );
            return Ok((would, doubt));
        }
        None => ("a new", replica.peers.len().max(1)),
    };
    let would = format!(
        "{kind} replica of the set {} of {of}; clients at {clients}, other replicas at {}, messages in {}",
        config.group(),
        replica.peer_advertise,
        dir.display()
    );
    Ok((would, doubt))
}

/// The warning about the disk of an existing store. The start logs it for a new one.
fn space_warning(config: &Config) -> Option<String> {
    let space = ReadOnlyFs.space(Path::new(&config.store_dir)).ok()?;
    disk::space_warning(config, space)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nearly_full_disk_names_the_setting_that_deletes_messages() {
        let dir = tempfile::tempdir().unwrap();
        let warning = |clean_forcibly| {
            let config = Config {
                ip1: "127.0.0.1".to_owned(),
                store_dir: dir.path().to_string_lossy().into_owned(),
                disk_clean_forcibly: 1,
                clean_forcibly,
                ..Config::default()
            };
            prospect(&config, Founding::Bootstrap).unwrap().1
        };
        assert!(
            warning(false)
                .unwrap()
                .contains("cleanFileForciblyEnable=true")
        );
        assert_eq!(warning(true), None);
    }

    #[test]
    fn the_first_command_of_a_newcomer_founds_a_set() {
        let dir = tempfile::tempdir().unwrap();
        let first = Config {
            ip1: "10.1.2.3".to_owned(),
            namesrv_addr: "localhost:9876".to_owned(),
            store_dir: dir.path().join("store").to_string_lossy().into_owned(),
            ..Config::default()
        };
        let refused = prospect(&first, Founding::FromPeers)
            .unwrap_err()
            .to_string();
        assert!(
            refused.starts_with("for one broker alone add --bootstrap"),
            "{refused}"
        );
        let (would, _) = prospect(&first, Founding::automatic()).unwrap();
        assert!(would.contains("which it founds unless"), "{would}");
        let (would, doubt) = prospect(&first, Founding::Bootstrap).unwrap();
        assert!(
            would.contains("a new replica of the set broker-a of 1"),
            "{would}"
        );
        assert_eq!(doubt, None);
    }
}
