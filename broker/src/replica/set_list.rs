//! Tells `mqstore` which sets this process holds and which sets its cluster has, so that a backup leaves none out
//! unnoticed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use raftmq_broker_core::forward::siblings::Siblings;
use raftmq_broker_core::set::registration::queries;
use raftmq_broker_core::set::{BrokerSet, blocking};
use raftmq_proto::raft::{ListedSet, SetList};

use super::options;
use crate::remoting::Door;

/// Longest wait for a name server.
const ANSWER: Duration = Duration::from_secs(3);

/// The list. None: the process has not named its sets yet.
pub fn of(
    siblings: &Siblings<Door>,
    ask_name_servers: bool,
) -> Option<BoxFuture<'static, SetList>> {
    let all = siblings.all();
    if all.is_empty() {
        return None;
    }
    let held = all.iter().map(|(name, door)| {
        let set = door.as_ref().map(|door| &door.set);
        ListedSet {
            name: name.clone(),
            group: set.map(|set| set.config().group().to_owned()),
            number: set.and_then(|set| u32::try_from(set.place.number?).ok()),
            cluster_id: set.and_then(|set| set.replica.cluster_id()),
        }
    });
    let held = held.collect();
    let running = all.iter().find_map(|(_, door)| door.as_ref());
    let running = running.filter(|_| ask_name_servers);
    // The caller is on a thread of Raft.
    let asked = running.map(|door| door.set.runtime.spawn(registered(door.set.clone())));
    Some(Box::pin(async move {
        let registered = match asked {
            Some(asked) => asked.await.ok().flatten(),
            None => None,
        };
        SetList {
            held,
            name_servers_silent: ask_name_servers && registered.is_none(),
            registered: registered.into_iter().flatten().collect(),
            ..SetList::default()
        }
    }))
}

/// The sets of the cluster that any name server knows. None: there are name servers, and none answers.
async fn registered(set: Arc<BrokerSet>) -> Option<BTreeSet<String>> {
    let name_servers = set.name_servers();
    let config = Arc::clone(&set.config());
    if !config.has_name_servers() {
        return Some(BTreeSet::new());
    }
    let cluster = config.cluster.clone();
    let client = blocking(move || options::client(&config, true)).await?;
    let client = &client.ok()?;
    let answers = queries::cluster_infos(client, &name_servers, ANSWER).await;
    client.close();
    let mut names = None;
    for mut info in answers {
        let known = info.cluster_addr_table.remove(&cluster).unwrap_or_default();
        names.get_or_insert_with(BTreeSet::new).extend(known);
    }
    names
}
