//! The master of a pair looks for a set that has replaced it: a promoted slave, or a restored store.
//!
//! A pair's master needs no vote of another replica, so nothing else tells it. It asks its slaves and the name servers before
//! it serves and while it runs. Silence is no reason to stop: a dead slave must not stop the master. Only the
//! slave's own response prevents the next start, because an operator can erase a name server's memory.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_raft::RaftError;
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::header::SetClaimHeader;

use super::replacement::Verdict;
use super::{name_claim, queries};
use crate::set::BrokerSet;

/// Time between two rounds.
const ROUND: Duration = Duration::from_secs(1);
/// Longest wait for a name server.
const ANSWER: Duration = Duration::from_secs(2);

/// Asks once, if this replica is the master of a pair.
///
/// # Errors
/// There is a successor. The replica has ended.
pub async fn check(set: &BrokerSet, client: &RemotingClient) -> Result<(), RaftError> {
    if !set.replica.is_master_of_pair() {
        return Ok(());
    }
    let name_servers = set.name_servers();
    let at_name_servers = name_servers.iter().map(|addr| ask(set, client, addr));
    let (slave, registered) = tokio::join!(set.replica.promoted_slave(), join_all(at_name_servers));
    match (slave, registered.into_iter().flatten().next()) {
        (Some(addr), _) => Err(set.replica.stop_for_promoted_slave(&addr)),
        (None, Some(Successor::Registered(at))) => Err(set.replica.stop_for_registration(&at)),
        (None, Some(Successor::Remembered(at))) => {
            let erase = name_claim::erase_command(&name_servers, &set.config().name);
            Err(set.replica.stop_for_replacement(&at, &erase))
        }
        (None, None) => Ok(()),
    }
}

/// Asks again and again, and watches the mark of a replaced set; for the life of the set.
pub async fn watch(set: Arc<BrokerSet>, client: RemotingClient) {
    loop {
        tokio::time::sleep(ROUND).await;
        set.replacement.sync_file().await;
        if check(&set, &client).await.is_err() {
            return;
        }
    }
}

/// The successor of this set that the name server at an address has reported.
enum Successor {
    /// An operator has replaced this set.
    Remembered(String),
    /// A later generation is registered now. It may be a rehearsal.
    Registered(String),
}

/// The successor that a name server has in this cluster. RocketMQ's name servers know no sets, and name none.
/// A name server that remembers a replacement enters the mark.
async fn ask(set: &BrokerSet, client: &RemotingClient, name_server: &str) -> Option<Successor> {
    let config = Arc::clone(&set.config());
    let name = (&*config.cluster, &*config.name);
    let answer = queries::member_group(client, name_server, name, ANSWER).await?;
    if queries::lists_as_replaced(&answer, &set.replica.cluster_id()?) {
        let successor = format!("an address that the name server {name_server} knows");
        set.replacement
            .note(name_server, Verdict::Replaced(successor))
            .await;
        return Some(Successor::Remembered(name_server.to_owned()));
    }
    let master: SetClaimHeader = answer.header().ok()?;
    let generation = u64::try_from(master.generation).ok()?;
    (set.replica.is_replaced_by(&master.set_id, generation))
        .then(|| Successor::Registered(name_server.to_owned()))
}
