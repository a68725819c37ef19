//! Between the start of a broker and its first service: it prints at once what it waits for.

use std::collections::BTreeSet;
use std::time::Duration;

use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::registration::queries;
use raftmq_remoting::client::RemotingClient;
use tokio::time::{sleep, timeout};

use super::founding;
use crate::replica::Service;

/// A broker that serves within this time prints nothing.
const SHORT: Duration = Duration::from_millis(500);
/// Time between two requests for the sets that the name servers know.
const ASK_AGAIN: Duration = Duration::from_secs(5);
/// Time between two checks of the reason for the wait.
const CHECK_REASON: Duration = Duration::from_millis(100);
/// Longest wait for an answer.
const ANSWER: Duration = Duration::from_secs(2);
/// The message names no more sets.
const MAX_NAMED: usize = 10;

impl Service {
    /// Returns when this broker serves, or when its set has other replicas. Calls `say` with the reason of the wait.
    ///
    /// A broker that knows the other replicas does not wait for them here: scripts start one replica after the other, and wait for the success of
    /// each start.
    pub async fn serves_or_joined(&self, say: impl Fn(&str)) {
        tokio::select! {
            () = self.wait_for_set(&say) => {}
            () = self.report_reasons(&say) => {}
        }
    }

    /// Says each new reason why the set is not founded, or why the replica cannot start. Never returns.
    async fn report_reasons(&self, say: impl Fn(&str)) {
        let (set, mut said) = (self.set(), String::new());
        loop {
            let of_founding = || Some(self.founding_waits.as_ref()?.borrow().clone());
            let why = set.replica.why_waiting().or_else(of_founding);
            if let Some(why) = why.filter(|why| *why != said && !why.is_empty()) {
                let name = set.config().name.clone();
                say(&format!(
                    "The broker[{name}, {}] waits: {why}.",
                    set.client_addr
                ));
                said = why;
            }
            sleep(CHECK_REASON).await;
        }
    }

    async fn wait_for_set(&self, say: impl Fn(&str)) {
        let mut role = self.set().replica.watch_role();
        let there = role.wait_for(|role| {
            let joined = role.me.node_id != 0 && role.members.len() > 1;
            role.serving || role.removed || joined
        });
        tokio::pin!(there);
        if timeout(SHORT, &mut there).await.is_ok() {
            return;
        }
        // A master that founds its set, or fetches the end of its log from its slave, needs no other start.
        let now = self.set().replica.role();
        let fetches =
            now.me.node_id != 0 && now.members.is_empty() && self.other_peers().is_empty();
        if self.founding_waits.is_some() || fetches {
            let _ = there.await;
            return;
        }
        say(&self.waits_for());
        if self.set().replica.role().me.node_id != 0 || !self.other_peers().is_empty() {
            return;
        }
        let mut told = BTreeSet::new();
        loop {
            let ask = async {
                let others = other_sets(self.set(), &self.client).await;
                if !others.is_empty() && others != told {
                    say(&self.other_names(&others));
                    told = others;
                }
                sleep(ASK_AGAIN).await;
            };
            tokio::select! {
                _ = &mut there => return,
                () = ask => {}
            }
        }
    }

    /// The other replicas that `raftPeers` names.
    fn other_peers(&self) -> Vec<String> {
        let config = self.set().config();
        let own = config.self_name(false);
        let peers = config.peers().unwrap_or_default().into_iter();
        let others = peers.filter(|peer| peer.name != own);
        others.map(|p| format!("{}-{}", p.name, p.addr)).collect()
    }

    fn waits_for(&self) -> String {
        let (set, role) = (self.set(), self.set().replica.role());
        let config = set.config();
        let broker = format!("The broker[{}, {}] waits", config.name, set.client_addr);
        if role.me.node_id != 0 {
            return format!("{broker} for a master of its set.");
        }
        let others = self.other_peers();
        if !others.is_empty() {
            let others = others.join(", ");
            return format!("{broker} for the other replicas of its set: {others}.");
        }
        let at = match set.name_servers().join(";") {
            none if none.is_empty() => "the name servers, which are not found yet".to_owned(),
            at => at,
        };
        let hint = match founding::replica_setting(&config) {
            Some("brokerRole=SLAVE" | "brokerId") => "Start its master.".to_owned(),
            Some(key) => format!(
                "With {key} it creates no set: for one broker alone stop it and add --bootstrap."
            ),
            None => "For one broker alone stop it and add --bootstrap.".to_owned(),
        };
        let security = match config.tls_client {
            true => "",
            false => " If the name servers require TLS, add --security-dir or tls.enable=true.",
        };
        format!(
            "{broker} for the set {} and looks for it at {at}. {hint}{security}",
            config.group()
        )
    }

    fn other_names(&self, names: &BTreeSet<String>) -> String {
        let first: Vec<&str> = names.iter().take(MAX_NAMED).map(String::as_str).collect();
        let more = match names.len().saturating_sub(MAX_NAMED) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        format!(
            "The name servers know no set {}, but {}{more}: is brokerName right?",
            self.set().config().name,
            first.join(", ")
        )
    }
}

/// The sets that the name servers know. Empty: this broker's set is one of them, or it does not look for its set.
async fn other_sets(set: &BrokerSet, client: &RemotingClient) -> BTreeSet<String> {
    let config = std::sync::Arc::clone(&set.config());
    let has_peers = !config.raft_peers.trim().is_empty();
    let mut names = BTreeSet::new();
    if has_peers || set.replica.role().me.node_id != 0 {
        return names;
    }
    for info in queries::cluster_infos(client, &set.name_servers(), ANSWER).await {
        names.extend(info.broker_addr_table.into_keys());
    }
    match names.contains(&config.name) {
        true => BTreeSet::new(),
        false => names,
    }
}
