//! A set that was added to the running process has the process's name in its own `raftSelfId` and `raftPeers`, in `sets.json`.
//! Both follow when the process gets another name, as a promoted standby does when it becomes an ordinary machine.

use raftmq_broker_core::config::Config;

use super::directories;
use super::held::HeldSets;

const NAME: &str = "raftSelfId";
const PEERS: &str = "raftPeers";

/// Gives the added sets the present name of the process. `sets` are the settings of the sets in `held`. Returns whether anything
/// has changed.
pub fn follow(held: &mut HeldSets, sets: &[&Config]) -> bool {
    let is_added = |name: &str| {
        held.find(name)
            .is_some_and(|set| set.settings.contains_key(NAME))
    };
    let configured = Vec::from_iter(sets.iter().filter(|config| !is_added(&config.name)));
    let renamed = configured.iter().filter_map(|config| {
        let (old, new) = (directories::membership(config)?.name, &config.raft_self_id);
        let is_given_up = configured.iter().all(|other| other.raft_self_id != old);
        (is_given_up && !new.is_empty()).then_some((old, new))
    });
    let mut has_changed = false;
    for (old, new) in renamed {
        let all = held.sets.iter_mut().map(|set| &mut set.settings);
        for settings in all.filter(|settings| settings.get(NAME) == Some(&old)) {
            settings.insert(NAME.to_owned(), new.clone());
            if let Some(peers) = settings.get_mut(PEERS) {
                *peers = swap_names(peers, &old, new);
            }
            has_changed = true;
        }
    }
    has_changed
}

/// An entry that has the new name already stays in the list, because a list of one would let an empty directory create the set.
fn swap_names(peers: &str, old: &str, new: &str) -> String {
    let swap = |entry: &str| match entry.trim().split_once('-') {
        Some((name, addr)) if name == old => format!("{new}-{addr}"),
        Some((name, addr)) if name == new => format!("{old}-{addr}"),
        _ => entry.to_owned(),
    };
    Vec::from_iter(peers.split(';').map(swap)).join(";")
}
