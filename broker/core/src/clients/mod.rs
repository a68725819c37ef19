//! Connected producers and consumers, as their heartbeats describe them.
//!
//! Clients send heartbeats to every replica, and every replica keeps them. So a new leader knows its consumers at once. When the
//! members or subscriptions of a group change, every member gets a [`line::Notice`] and rebalances. A client is removed when its
//! connection closes, or after `channelExpiredTimeout` without a heartbeat. Only its [`Line`] knows which protocol it speaks.
//!
//! Behind an external address a client reaches one replica only. Then the replicas share their clients ([`sharing`]), and keep those
//! of a replica that is gone until their next heartbeat is due ([`lost`]). A client may be in a group on several connections, own
//! and shared ones. Only the first to come and the last to go change the group.

mod client;
mod connections;
mod drain_positions;
mod heartbeat;
mod joining;
pub mod line;
pub mod lookup;
pub mod lost;
pub mod memberships;
pub mod overview;
mod recent_pulls;
pub mod sharing;
mod subscriptions;
mod tables;
mod validation;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

pub use client::HeartbeatSender;
pub use connections::{ConsumerKind, Counts, GroupView, ProducerKind};
pub use lookup::Consumer;
pub use subscriptions::Puller;
pub use tables::GroupName;

use ahash::{HashMap, HashSet};
use parking_lot::{Mutex, RwLock};

use crate::set::BrokerSet;
use client::{Client, Presence, SeenClient, listed};
use line::Line;
use memberships::{Events, Step};
use sharing::{Change, Feeds};
use tables::{ClientTables, ConsumerGroup, Full};

/// How often expired clients are removed.
pub const SCAN: Duration = Duration::from_secs(10);

/// All clients of this replica.
pub struct Clients {
    set: Arc<BrokerSet>,
    tables: RwLock<ClientTables>,
    /// Who has joined and left consumer groups.
    events: Events,
    feeds: Feeds,
    /// The tables may have lost clients.
    has_lost: AtomicBool,
    /// Ids of the open connections that have sent or requested messages.
    with_traffic: Mutex<HashSet<u64>>,
    drain_positions: drain_positions::DrainPositions,
    recent_pulls: recent_pulls::RecentPulls,
}

impl Clients {
    pub fn new(set: Arc<BrokerSet>) -> Self {
        Self {
            set,
            tables: RwLock::default(),
            events: Events::default(),
            feeds: Feeds::default(),
            has_lost: AtomicBool::new(false),
            with_traffic: Mutex::default(),
            drain_positions: Default::default(),
            recent_pulls: Default::default(),
        }
    }

    /// Memory of the data of all heartbeats, bytes, roughly.
    pub fn bytes(&self) -> usize {
        self.tables.read().bytes
    }

    /// Removes a consumer. Gives back the members that have to be notified.
    fn remove_consumer(&self, group: &str, line: u64) -> Vec<Arc<dyn Line>> {
        let note = |client: &Client| self.events.add(group, client, Step::Unregistered);
        self.tables.write().remove_consumer(group, line, note)
    }

    /// Removes a connection and notifies its groups.
    pub fn line_closed(&self, line: u64) {
        self.with_traffic.lock().remove(&line);
        if self.expects_cuts() {
            self.cut(line);
        }
        self.remove_line(line, Step::Disconnected);
    }

    /// As [`Self::line_closed`], with the reason.
    pub fn remove_line(&self, line: u64, why: Step) {
        let mut changed = Vec::new();
        {
            let mut tables = self.tables.write();
            tables.fingerprints.remove(&line);
            // A connection that was cut is lost already.
            let is_open = |(_, client): &(_, &Client)| client.presence != Presence::Lost;
            let Some((_, client)) = tables.memberships(line).find(is_open) else {
                return;
            };
            // A feed reads the tables when they are unlocked again.
            if !client.line.is_shared() {
                self.feeds.changed(line, Change::Groups(why));
            }
            let (produces, consumes) = tables.groups_of(line);
            for group in produces {
                tables.remove_producer(&group, line);
            }
            for group in consumes {
                let note = |client: &Client| self.events.add(&group, client, why);
                let left = tables.remove_consumer(&group, line, note);
                if !left.is_empty() {
                    changed.push((group, left));
                }
            }
        }
        self.notify_groups(changed);
    }

    /// Removes clients without heartbeats.
    pub fn expire(&self, now: Instant) {
        let limit = Duration::from_millis(self.set.config().channel_expired_ms);
        self.expire_unconfirmed(now, limit);
        self.expire_pulls(now);
        let is_silent = |client: &&Client| now.duration_since(client.seen) > limit;
        let silent: Vec<Client> = {
            let tables = self.tables.read();
            let producers = tables.producers.values().flat_map(HashMap::values);
            let consumers = tables.consumers.values().flat_map(|g| g.clients.values());
            producers
                .chain(consumers)
                .filter(is_silent)
                .cloned()
                .collect()
        };
        for client in silent {
            tracing::info!(client = %client.client_id, "no heartbeat from this client: its connection is closed");
            // Its end must not be noted first.
            self.remove_line(client.line.id(), Step::Silent);
            client.line.close("no heartbeat");
        }
        self.tables.write().count();
    }
}

/// Removes clients without heartbeats; for the life of the set.
pub async fn run(clients: Arc<Clients>) {
    loop {
        tokio::time::sleep(SCAN).await;
        clients.expire(Instant::now());
    }
}

#[cfg(test)]
mod tests;
