//! Whether this broker runs, and whether clients should use it.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raftmq_raft::{Role, SetStatus};

use super::BrokerSet;

/// How far a replica that is ready may be behind its leader.
const MAX_LAG: Duration = Duration::from_secs(10);

/// How many committed entries it may still have to apply.
const MAX_UNAPPLIED: u64 = 10_000;

/// How long an answer of the members is used again.
const FRESH: Duration = Duration::from_millis(500);

/// The status of the set. However many requests need it, the members are asked at most twice a second, and after this replica
/// has learned of a new leader or new members.
#[derive(Default)]
pub struct StatusCache(tokio::sync::Mutex<Option<CachedStatus>>);

struct CachedStatus {
    at: Instant,
    /// This replica's view before it asked the members.
    role: Arc<Role>,
    status: Arc<SetStatus>,
}

impl StatusCache {
    pub async fn get(&self, set: &BrokerSet) -> Arc<SetStatus> {
        let mut last = self.0.lock().await;
        let role = set.replica.role();
        match &*last {
            Some(last) if last.at.elapsed() < FRESH && last.role == role => last.status.clone(),
            _ => {
                let status = Arc::new(set.replica.set_status().await);
                *last = Some(CachedStatus {
                    at: Instant::now(),
                    role,
                    status: status.clone(),
                });
                status
            }
        }
    }
}

/// Why the replica has stopped for good; `None`: it runs.
pub async fn failure(set: &BrokerSet) -> Option<String> {
    tokio::select! {
        biased;
        reason = set.replica.stopped() => Some(reason.to_string()),
        () = ready(()) => None,
    }
}

/// Why this replica cannot serve clients, by itself or through its leader; empty: it can. No other replica is asked: a silent
/// one would make the probes of the healthy ones time out.
pub async fn hindrances(set: &BrokerSet) -> Vec<String> {
    let role = set.replica.role();
    let me = role.me.node_id;
    let is_member = !role.removed && role.members.iter().any(|m| m.node_id == me);
    let mut all: Vec<String> = failure(set).await.into_iter().collect();
    all.extend(set.replica.outdated());
    all.extend(set.name_refusal());
    let mut hindered = |by: bool, reason: &str| {
        if by {
            all.push(reason.to_owned());
        }
    };
    hindered(set.draining.load(Ordering::Relaxed), "it is about to stop");
    hindered(!is_member, "it is not a member of a set");
    // A rolling update would stop the next voter while this one does not count yet.
    hindered(role.awaits_vote(), "it does not have its vote back yet");
    let has_leader = set.replica.has_live_leader();
    hindered(!has_leader, "no leader is known");
    let idle = role.leads() && !set.replica.is_serving();
    hindered(
        idle,
        "it leads and does not serve yet, or its lease is over",
    );
    let unknown = set.config().has_name_servers() && set.registrations.is_empty();
    hindered(unknown, "it is not registered at any name server");
    let lag = set.replica.own_lag();
    hindered(
        has_leader && lag.is_none(),
        "it has not caught up with the leader yet",
    );
    if let Some(lag) = lag.filter(|lag| *lag > MAX_LAG) {
        all.push(format!("it is {} ms behind the leader", lag.as_millis()));
    }
    let entries = set.replica.unapplied_entries();
    if entries > MAX_UNAPPLIED {
        all.push(format!("{entries} committed entries are not applied yet"));
    }
    all
}

/// Lets the Raft threads notice when the threads for clients hang. It runs for the life of the set.
pub async fn watch_client_threads(set: Arc<BrokerSet>) {
    loop {
        set.replica.note_client_threads_run();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
