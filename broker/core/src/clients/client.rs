//! One connection as a member of a group.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Instant;

use ahash::{HashMap, HashSet};
use raftmq_remoting::body::{Connection, SubscriptionData};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::command::LanguageCode;

use super::line::Line;
use super::memberships::Wanted;
use super::subscriptions::subscription_bytes;

/// Bytes of a connection's membership in a group, without its client id.
pub(super) const MEMBER_BYTES: usize = 256;

/// How a connection is known to be in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) enum Presence {
    /// By a heartbeat.
    Heard,
    /// The replica that held the connection is gone.
    Lost,
    /// By a request, as the new connection of a lost client.
    Recognized,
    /// The same, but it is not known of which client. It gets notices and transaction checks, and is in no list.
    Unnamed,
}

#[derive(Clone)]
pub(super) struct Client {
    pub line: Arc<dyn Line>,
    /// Shared by all groups that one heartbeat names.
    pub client_id: Arc<str>,
    pub language: LanguageCode,
    pub version: i32,
    pub seen: Instant,
    /// When it joined the group, ms since 1970.
    pub since_ms: i64,
    /// What it consumes in the group.
    pub wants: Arc<[Wanted]>,
    /// It has had subscriptions on this connection before its last heartbeat.
    pub had_subscriptions: bool,
    /// The same in full, for other replicas. Empty while clients are not shared.
    pub subscribed: Arc<[SubscriptionData]>,
    pub unit_mode: bool,
    pub presence: Presence,
    /// When the same client has closed another connection since its last heartbeat on this one.
    pub closed_another: Option<Instant>,
}

/// The members of a group as they are listed: all own connections, and one shared connection of each other client.
pub(super) fn listed(clients: &HashMap<u64, Client>) -> Vec<&Client> {
    let named = clients.values().filter(|client| client.is_named());
    let (mut shared, mut all): (Vec<_>, Vec<_>) = named.partition(|c| c.line.is_shared());
    if !shared.is_empty() {
        let mut ids: HashSet<&str> = all.iter().map(|client| &*client.client_id).collect();
        shared.sort_by_key(|client| Reverse(client.preference()));
        all.extend(shared.into_iter().filter(|c| ids.insert(&c.client_id)));
    }
    all
}

impl Client {
    pub(super) fn is_named(&self) -> bool {
        self.presence != Presence::Unnamed
    }

    pub(super) fn user(&self) -> Option<&str> {
        self.line.user()
    }

    /// Of a client's connections the one with the highest preference is used.
    pub(super) fn preference(&self) -> (bool, bool, u64) {
        let is_open = self.presence != Presence::Lost;
        (is_open, !self.line.is_shared(), self.line.id())
    }

    /// Whether this is another connection of the same client, and one of the two is shared.
    pub(super) fn is_twin_of(&self, other: &Self) -> bool {
        self.client_id == other.client_id
            && self.line.id() != other.line.id()
            && (self.line.is_shared() || other.line.is_shared())
            && self.is_named()
    }

    pub(super) fn connection(&self) -> Connection {
        Connection {
            client_addr: self.line.remote().to_string(),
            client_id: (*self.client_id).to_owned(),
            language: self.language.name().to_owned(),
            version: self.version,
        }
    }

    /// Memory of its membership in a group, bytes.
    pub(super) fn bytes(&self) -> usize {
        let wants: usize = self.wants.iter().map(Wanted::bytes).sum();
        let subscribed: usize = self.subscribed.iter().map(subscription_bytes).sum();
        // Most members of a group share their wants.
        MEMBER_BYTES
            + self.client_id.len()
            + subscribed
            + wants / Arc::strong_count(&self.wants).max(1)
    }
}

/// The sender of a heartbeat, as its connection describes it.
pub struct HeartbeatSender {
    pub line: Arc<dyn Line>,
    pub language: LanguageCode,
    /// An ordinal of RocketMQ's.
    pub version: i32,
}

/// A client at the moment of its heartbeat.
pub(super) struct SeenClient {
    pub sender: HeartbeatSender,
    pub client_id: Arc<str>,
    pub now: Instant,
    pub presence: Presence,
}

impl SeenClient {
    pub(super) fn line(&self) -> u64 {
        self.sender.line.id()
    }

    pub(super) fn client(&self) -> Client {
        Client {
            line: self.sender.line.clone(),
            client_id: self.client_id.clone(),
            language: self.sender.language,
            version: self.sender.version,
            seen: self.now,
            since_ms: machine_ms(),
            wants: Arc::default(),
            had_subscriptions: false,
            subscribed: Arc::default(),
            unit_mode: false,
            presence: self.presence,
            closed_another: None,
        }
    }
}
