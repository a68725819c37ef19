//! The clients that replicas share: updates about own connections for the other replicas, and taking in theirs.
//!
//! Behind `externalAddress` a remoting client sends its heartbeats to one replica, the *holder* of its connection. The
//! holder sends the groups of that connection to every other member. They enter them like heartbeats, with a [`Line`]
//! that goes through the holder. An update has the whole state of a connection, so a slow replica gets only the last one.
//!
//! gRPC clients are not shared: a follower relays their stream to the leader, with their settings.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ahash::HashSet;
use parking_lot::Mutex;
use raftmq_remoting::body::{ConsumerData, HeartbeatData, ProducerData};
use raftmq_remoting::command::LanguageCode;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};

use super::line::Line;
use super::memberships::Step;
use super::validation::check_heartbeat;
use super::{Client, ClientTables, Clients, GroupName, HeartbeatSender, Presence, SeenClient};
use crate::failure::Refusal;

/// Changes that wait for one replica. With more, it gets all connections again.
const MAX_PENDING: usize = 200_000;

/// A message of a holder to the other replicas. Connections have the holder's ids.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Update {
    Connection(SharedConnection),
    /// The connection is in no group any more.
    Ended(u64, Step),
    /// The holder has closed the connection. The client will connect to another replica.
    Cut(u64),
    Unregistered(Departure),
}

/// A client's connection with all its groups.
#[derive(Debug, Serialize, Deserialize)]
pub struct SharedConnection {
    pub id: u64,
    pub remote: SocketAddr,
    pub user: Option<String>,
    language: u8,
    version: i32,
    groups: Vec<SharedMembership>,
}

impl SharedConnection {
    /// Its holder is gone, and the sender tells a replica that has started since.
    pub fn is_lost(&self) -> bool {
        self.groups.iter().all(|one| one.presence == Presence::Lost)
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SharedMembership {
    presence: Presence,
    age_ms: u64,
    /// Names one group.
    heartbeat: HeartbeatData,
}

/// A consumer has left its group, perhaps over another connection than the one that was lost.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Departure {
    pub group: String,
    pub client_id: String,
    pub user: Option<String>,
}

/// The last thing that has happened to a connection.
#[derive(Clone, Copy)]
pub(super) enum Change {
    /// With the reason, in case it is in no group afterwards.
    Groups(Step),
    Cut,
}

/// Changes that a replica has not got yet.
#[derive(Default)]
pub struct Pending {
    connections: BTreeMap<u64, Change>,
    departures: Vec<Departure>,
    /// Dropped when the changes are delivered.
    waiting: Vec<oneshot::Sender<()>>,
    is_incomplete: bool,
}

/// The changes for one other replica, collected as long as this exists.
pub struct Feed {
    node_id: u64,
    pending: Mutex<Pending>,
    changed: Notify,
}

impl Feed {
    fn add(&self, change: impl FnOnce(&mut Pending)) {
        let mut pending = self.pending.lock();
        let count = pending.connections.len() + pending.departures.len() + pending.waiting.len();
        match count < MAX_PENDING {
            true => change(&mut pending),
            false => pending.is_incomplete = true,
        }
        self.changed.notify_one();
    }

    /// The next changes; none after `longest`. None: some were dropped, and a new feed is needed.
    pub async fn next(&self, longest: Duration) -> Option<Pending> {
        let _ = tokio::time::timeout(longest, self.changed.notified()).await;
        let pending = std::mem::take(&mut *self.pending.lock());
        (!pending.is_incomplete).then_some(pending)
    }
}

/// The feeds of all other replicas.
#[derive(Default)]
pub(super) struct Feeds {
    all: Mutex<Vec<Weak<Feed>>>,
    is_stopping: AtomicBool,
}

impl Feeds {
    fn each(&self, mut visit: impl FnMut(&Feed)) {
        let mut all = self.all.lock();
        all.retain(|feed| feed.upgrade().map(|feed| visit(&feed)).is_some());
    }

    pub(super) fn changed(&self, line: u64, change: Change) {
        self.each(|feed| {
            feed.add(|pending| {
                pending.connections.insert(line, change);
            });
        });
    }

    pub(super) fn departed(&self, departure: &Departure) {
        self.each(|feed| feed.add(|pending| pending.departures.push(departure.clone())));
    }
}

impl ClientTables {
    /// The heartbeat by which a client joins one group.
    pub(super) fn heartbeat_of(&self, group: GroupName<'_>, client: &Client) -> HeartbeatData {
        let mut data = HeartbeatData {
            client_id: (*client.client_id).to_owned(),
            ..HeartbeatData::default()
        };
        match group {
            GroupName::Producers(name) => data.producer_data_set.push(ProducerData {
                group_name: name.to_owned(),
            }),
            GroupName::Consumers(name) => {
                let consumer = self.consumers.get(name).map(|group| ConsumerData {
                    consume_from_where: group.from_where,
                    consume_type: group.consume_type,
                    group_name: name.to_owned(),
                    message_model: group.model,
                    subscription_data_set: client.subscribed.to_vec(),
                    unit_mode: client.unit_mode,
                });
                data.consumer_data_set.extend(consumer);
            }
        }
        data
    }

    /// None: the connection is in no group, or is not this replica's to share.
    fn shared_connection(&self, line: u64) -> Option<SharedConnection> {
        let (_, first) = self.memberships(line).next()?;
        let is_own = !first.line.is_shared() && first.line.takes_replies();
        let membership = |(group, client): (GroupName<'_>, &Client)| SharedMembership {
            presence: client.presence,
            age_ms: client.seen.elapsed().as_millis() as u64,
            heartbeat: self.heartbeat_of(group, client),
        };
        (is_own || first.presence == Presence::Lost).then(|| SharedConnection {
            id: line,
            remote: first.line.remote(),
            user: first.line.user().map(str::to_owned),
            language: first.language as u8,
            version: first.version,
            groups: self.memberships(line).map(membership).collect(),
        })
    }
}

impl Clients {
    /// Whether this replica sends its clients to the others. Without an external address clients reach each replica themselves.
    pub fn is_sharing(&self) -> bool {
        !self.set.config().external_address.is_empty()
    }

    /// This replica is about to close its clients' connections. From now on the end of one is not the end of its client.
    pub fn expect_cuts(&self) {
        self.feeds.is_stopping.store(true, Ordering::SeqCst);
    }

    pub(super) fn expects_cuts(&self) -> bool {
        self.feeds.is_stopping.load(Ordering::SeqCst) || self.set.draining.load(Ordering::Relaxed)
    }

    /// A feed for another replica, which begins with all connections.
    pub fn feed(&self, node_id: u64) -> Arc<Feed> {
        let feed = Arc::new(Feed {
            node_id,
            pending: Mutex::default(),
            changed: Notify::new(),
        });
        self.feeds.all.lock().push(Arc::downgrade(&feed));
        let lines: Vec<u64> = {
            let tables = self.tables.read();
            let is_for_others = |line: &u64| {
                let first = tables.memberships(*line).next();
                first.is_some_and(|(_, c)| !c.line.is_shared() || c.presence == Presence::Lost)
            };
            tables.lines.keys().copied().filter(is_for_others).collect()
        };
        feed.add(|pending| {
            for line in lines {
                let change = Change::Groups(Step::Disconnected);
                pending.connections.entry(line).or_insert(change);
            }
        });
        feed
    }

    /// The updates for these changes, each made when it is taken. Newer connections come first, so that a client that has
    /// replaced its connection does not leave its groups in between.
    pub fn updates<'a>(&'a self, pending: &'a Pending) -> impl Iterator<Item = Update> + Send + 'a {
        let connections = pending.connections.iter().rev();
        let connections = connections.map(|(&line, change)| match *change {
            Change::Cut => Update::Cut(line),
            Change::Groups(why) => {
                let state = self.tables.read().shared_connection(line);
                state.map_or(Update::Ended(line, why), Update::Connection)
            }
        });
        connections.chain(pending.departures.iter().cloned().map(Update::Unregistered))
    }

    /// Ends when the leader has all changes up to now, or cannot get them. None: there is no feed for a leader.
    pub fn delivered_to_leader(&self) -> Option<oneshot::Receiver<()>> {
        let leader = self.set.replica.role().leader.as_ref()?.node_id;
        let mut delivered = None;
        self.feeds.each(|feed| {
            if feed.node_id == leader {
                let (sender, receiver) = oneshot::channel();
                feed.add(|pending| pending.waiting.push(sender));
                delivered = Some(receiver);
            }
        });
        delivered
    }

    /// A connection that this replica holds, by its id.
    pub fn own_line(&self, line: u64) -> Option<Arc<dyn Line>> {
        let tables = self.tables.read();
        let (_, client) = tables.memberships(line).next()?;
        (!client.line.is_shared()).then(|| client.line.clone())
    }

    /// Takes the state of a connection that another replica holds. `line` goes through that replica.
    ///
    /// # Errors
    /// As [`Self::heartbeat`].
    pub fn take_shared(&self, line: Arc<dyn Line>, state: SharedConnection) -> Result<(), Refusal> {
        self.leave_other_groups(line.id(), &state);
        let now = Instant::now();
        for membership in state.groups {
            let (data, presence) = (membership.heartbeat, membership.presence);
            check_heartbeat(&data)?;
            let age = Duration::from_millis(membership.age_ms);
            let seen = SeenClient {
                sender: HeartbeatSender {
                    line: line.clone(),
                    language: LanguageCode::from_ordinal(state.language),
                    version: state.version,
                },
                client_id: data.client_id.as_str().into(),
                now: now.checked_sub(age).unwrap_or(now),
                presence,
            };
            let is_known =
                |group: GroupName<'_>| self.tables.read().has_other_line(group, &seen.client());
            if presence == Presence::Lost && GroupName::all_in(&data).any(is_known) {
                continue;
            }
            self.enter_again(data, &seen)?;
            if presence == Presence::Lost {
                self.has_lost.store(true, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Removes a connection from the groups that its state does not name.
    fn leave_other_groups(&self, line: u64, state: &SharedConnection) {
        let heartbeats = state.groups.iter().map(|one| &one.heartbeat);
        let named: HashSet<GroupName<'_>> = heartbeats.flat_map(GroupName::all_in).collect();
        let (produces, consumes) = self.tables.read().groups_of(line);
        for group in produces {
            if !named.contains(&GroupName::Producers(&group)) {
                self.unregister(line, Some(&group), None);
            }
        }
        for group in consumes {
            if !named.contains(&GroupName::Consumers(&group)) {
                self.unregister(line, None, Some(&group));
            }
        }
    }
}
