//! Asks a running broker for its sets.

use raftmq_raft::PeerSecret;
use raftmq_raft::rescue::list_sets;

use super::{Location, Set, Sets};
use crate::secret::Secret;

/// The sets behind a peer port.
pub fn sets(addr: &str, secret: &Secret) -> anyhow::Result<Sets> {
    let peer_secret = secret.peer_secret()?;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    let found = runtime.block_on(ask(addr, peer_secret.as_ref()));
    let mut sets = found.map_err(anyhow::Error::msg)?;
    let held = sets.held.iter().map(|set| set.name.clone());
    sets.cluster.extend(held);
    Ok(sets)
}

async fn ask(addr: &str, peer_secret: Option<&PeerSecret>) -> Result<Sets, String> {
    let list = list_sets(addr, peer_secret, true).await?;
    if list.held.is_empty() {
        return Err(format!(
            "the broker at {addr} lists no set: it may still be starting"
        ));
    }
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
