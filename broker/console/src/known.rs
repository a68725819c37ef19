//! All sets of the cluster: those of this process, and those that the name servers know.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use raftmq_broker_core::set::registration::queries;
use raftmq_remoting::body::BrokerData;
use tokio::sync::Mutex;

use super::Console;
use super::sets::{OwnSet, SetLine};

/// How long the list of sets in other processes is used.
const FRESH: Duration = Duration::from_secs(5);
/// Time for a name server's answer.
const ANSWER: Duration = Duration::from_secs(1);
/// Sets in other processes at most.
const MAX_SETS: usize = 256;

/// Ways to sets in other processes, by name.
type Others = BTreeMap<String, Arc<SetLine>>;

/// See the module's text.
#[derive(Default)]
pub struct KnownSets(Mutex<Option<(Instant, Others)>>);

impl Console {
    /// The ways to all sets, in the order of their names.
    pub async fn lines(&self) -> Vec<Arc<SetLine>> {
        let own = self.own.doors();
        let mut all: Others = match own.first() {
            Some(first) => self.others(first).await,
            None => Others::new(),
        };
        for set in own {
            all.insert(set.name().to_owned(), set.line.clone());
        }
        all.into_values().collect()
    }

    /// The way to one set.
    pub async fn line(&self, set: &str) -> Option<Arc<SetLine>> {
        if let Some(own) = self.own.get(set) {
            return Some(own.line.clone());
        }
        let all = self.lines().await;
        all.into_iter().find(|line| line.name == set)
    }

    async fn others(&self, by: &Arc<OwnSet>) -> Others {
        let mut known = self.known.0.lock().await;
        if let Some((at, others)) = &*known
            && at.elapsed() < FRESH
        {
            return others.clone();
        }
        let before = known.take().map(|(_, others)| others).unwrap_or_default();
        let cluster = by.set.config().cluster.clone();
        let is_other = |broker: &BrokerData| {
            broker.cluster == cluster && self.own.get(&broker.broker_name).is_none()
        };
        let mut brokers = brokers(by).await;
        brokers.retain(is_other);
        brokers.truncate(MAX_SETS);
        let lines = brokers.into_iter().map(|broker| way(by, &before, broker));
        let lines = join_all(lines).await.into_iter().flatten();
        let others: Others = lines.map(|line| (line.name.clone(), line)).collect();
        *known = Some((Instant::now(), others.clone()));
        others
    }
}

/// All brokers that a name server knows.
async fn brokers(by: &OwnSet) -> Vec<BrokerData> {
    for name_server in by.set.name_servers() {
        if let Some(info) = queries::cluster_info(&by.name_servers, &name_server, ANSWER).await {
            return info.broker_addr_table.into_values().collect();
        }
    }
    Vec::new()
}

/// The way to a set in other processes. None: its brokers are not of RaftMQ.
async fn way(by: &OwnSet, before: &Others, broker: BrokerData) -> Option<Arc<SetLine>> {
    let name = &broker.broker_name;
    let addrs: Vec<String> = match by.peer_secret {
        Some(_) => by.routes.peers_of(name).await,
        None if by.routes.is_ours(&broker).await => broker.broker_addrs.values().cloned().collect(),
        None => Vec::new(),
    };
    match addrs.is_empty() {
        // It may not answer at the moment.
        true => before.get(name).cloned(),
        false => Some(match before.get(name) {
            // Its connections stay open.
            Some(known) if known.addrs == addrs => known.clone(),
            _ => Arc::new(by.line_to(name, addrs)),
        }),
    }
}
