//! Asks a running broker for its sets.

use std::collections::BTreeSet;

use raftmq_raft::PeerSecret;
use raftmq_raft::rescue::{Source, list_sets, running_sets};

use super::{Location, Set, Sets, default_names};
use crate::secret::Secret;

/// The sets behind a peer port. `expected` are names to try if the broker cannot list its sets.
pub fn sets(addr: &str, secret: &Secret, expected: &[String]) -> anyhow::Result<Sets> {
    let peer_secret = secret.peer_secret()?;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    let found = runtime.block_on(ask(addr, peer_secret.as_ref(), expected));
    let mut sets = found.map_err(anyhow::Error::msg)?;
    let held = sets.held.iter().map(|set| set.name.clone());
    sets.cluster.extend(held);
    Ok(sets)
}

async fn ask(
    addr: &str,
    peer_secret: Option<&PeerSecret>,
    expected: &[String],
) -> Result<Sets, String> {
    let list = list_sets(addr, peer_secret, true).await?;
    let Some(list) = list.filter(|list| !list.held.is_empty()) else {
        return ask_by_name(addr, peer_secret, expected).await;
    };
    let are_several = list.held.len() > 1;
    let held = list.held.into_iter().map(|set| Set {
        // A call without a name reaches the first set, which is right only if it is the only one.
        group: set.group.or_else(|| are_several.then(|| set.name.clone())),
        name: set.name,
        number: set.number.map(|number| number as usize),
        location: Location::PeerPort(addr.to_owned()),
    });
    let doubt = format!("no name server answers {addr}: other machines may hold further sets");
    Ok(Sets {
        place: addr.into(),
        held: held.collect(),
        is_current: !list.registered.is_empty(),
        cluster: list.registered.into_iter().collect(),
        doubt: (list.name_servers_silent && are_several).then_some(doubt),
    })
}

/// An older broker answers for each of its sets, but only to a caller that knows the name.
async fn ask_by_name(
    addr: &str,
    peer_secret: Option<&PeerSecret>,
    expected: &[String],
) -> Result<Sets, String> {
    let first = Source::connect(addr, peer_secret, None).await?.set;
    let mut candidates: BTreeSet<String> = default_names().collect();
    candidates.extend(expected.iter().cloned());
    candidates.remove(&first);
    let others = running_sets(addr, peer_secret, candidates.into_iter().collect()).await?;
    let names = [first].into_iter().chain(others);
    let held = names.enumerate().map(|(number, name)| Set {
        group: Some(name.clone()),
        name,
        number: Some(number),
        location: Location::PeerPort(addr.to_owned()),
    });
    let mut sets = Sets {
        place: addr.into(),
        held: held.collect(),
        cluster: BTreeSet::new(),
        is_current: false,
        doubt: None,
    };
    sets.doubt = Some(format!(
        "the broker at {addr} is too old to list its sets, and only {} answered to their names. Compare with \
        `mqadmin raftStatus`, and name further sets with --set",
        sets.names()
    ));
    Ok(sets)
}
