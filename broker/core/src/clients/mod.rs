//! Connected producers and consumers, as their heartbeats describe them.
//!
//! Clients send heartbeats to every replica, and every replica keeps them. So a new leader knows its consumers at once. When the
//! members or subscriptions of a group change, every member gets a [`line::Notice`] and rebalances. A client is removed when its
//! connection closes, or after `channelExpiredTimeout` without a heartbeat. Only its [`Line`] knows which protocol it speaks.
//!
//! Behind an external address a client reaches one replica only. Then the replicas share their clients ([`sharing`]), and keep those
//! of a replica that is gone until their next heartbeat is due ([`lost`]). A client may be in a group on several connections, own
//! and shared ones. Only the first to come and the last to go change the group.

mod heartbeat;
pub mod line;
pub mod lookup;
pub mod lost;
pub mod memberships;
pub mod overview;
pub mod sharing;
mod subscriptions;

use std::cmp::Reverse;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

pub use lookup::Consumer;

use ahash::{HashMap, HashMapExt, HashSet};
use parking_lot::RwLock;
use raftmq_remoting::body::{
    Connection, ConsumeFromWhere, ConsumeType, ConsumerConnection, ConsumerData, HeartbeatData,
    MessageModel, ProducerConnection, SubscriptionData,
};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::command::LanguageCode;

use crate::random::random_below;
use crate::set::BrokerSet;
use line::Line;
use memberships::{Events, Step, Wanted};
use sharing::{Change, Feeds};
use subscriptions::{Subscription, Subscriptions, subscription_bytes};

/// Consumer groups, and producer groups, known at once.
const MAX_GROUPS: usize = 200_000;

/// Bytes that the data of heartbeats may take, roughly: enough for more than a hundred thousand memberships in groups.
const MAX_BYTES: usize = 64 << 20;
/// Bytes of a connection's membership in a group, without its client id.
const MEMBER_BYTES: usize = 256;
/// Bytes of a group without its name.
const GROUP_BYTES: usize = 512;

/// How often expired clients are removed.
pub const SCAN: Duration = Duration::from_secs(10);

/// How a connection is known to be in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
enum Presence {
    /// By a heartbeat.
    Heard,
    /// The replica that held the connection is gone.
    Lost,
    /// By a request, as the new connection of a lost client.
    Recognized,
    /// The same, but it is not known of which client. It gets notices and transaction checks, and is in no list.
    Unnamed,
}

/// A group of producers or of consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GroupName<'a> {
    Producers(&'a str),
    Consumers(&'a str),
}

impl<'a> GroupName<'a> {
    fn all_in(data: &'a HeartbeatData) -> impl Iterator<Item = Self> {
        let producers = data.producer_data_set.iter();
        let consumers = data.consumer_data_set.iter();
        producers
            .map(|producer| Self::Producers(&producer.group_name))
            .chain(consumers.map(|consumer| Self::Consumers(&consumer.group_name)))
    }
}

#[derive(Clone)]
struct Client {
    line: Arc<dyn Line>,
    /// Shared by all groups that one heartbeat names.
    client_id: Arc<str>,
    language: LanguageCode,
    version: i32,
    seen: Instant,
    /// When it joined the group, ms since 1970.
    since_ms: i64,
    /// What it consumes in the group.
    wants: Arc<[Wanted]>,
    /// The same in full, for other replicas. Empty while clients are not shared.
    subscribed: Arc<[SubscriptionData]>,
    unit_mode: bool,
    presence: Presence,
    /// When the same client has closed another connection since its last heartbeat on this one.
    closed_another: Option<Instant>,
}

/// The members of a group as they are listed: all own connections, and one shared connection of each other client.
fn listed(clients: &HashMap<u64, Client>) -> Vec<&Client> {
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
    fn is_named(&self) -> bool {
        self.presence != Presence::Unnamed
    }

    fn user(&self) -> Option<&str> {
        self.line.user()
    }

    /// Of a client's connections the one with the highest preference is used.
    fn preference(&self) -> (bool, bool, u64) {
        let is_open = self.presence != Presence::Lost;
        (is_open, !self.line.is_shared(), self.line.id())
    }

    /// Whether this is another connection of the same client, and one of the two is shared.
    fn is_twin_of(&self, other: &Self) -> bool {
        self.client_id == other.client_id
            && self.line.id() != other.line.id()
            && (self.line.is_shared() || other.line.is_shared())
            && self.is_named()
    }

    fn connection(&self) -> Connection {
        Connection {
            client_addr: self.line.remote().to_string(),
            client_id: (*self.client_id).to_owned(),
            language: self.language.name().to_owned(),
            version: self.version,
        }
    }

    /// Memory of its membership in a group, bytes.
    fn bytes(&self) -> usize {
        let wants: usize = self.wants.iter().map(Wanted::bytes).sum();
        let subscribed: usize = self.subscribed.iter().map(subscription_bytes).sum();
        // Most members of a group share their wants.
        MEMBER_BYTES
            + self.client_id.len()
            + subscribed
            + wants / Arc::strong_count(&self.wants).max(1)
    }
}

impl ConsumerGroup {
    /// Whether a member's coming or going changes the list of members.
    fn is_changed_by(&self, client: &Client) -> bool {
        client.is_named() && !self.clients.values().any(|other| other.is_twin_of(client))
    }

    /// The connections that get a notice when the group changes.
    fn to_notify(&self) -> Vec<Arc<dyn Line>> {
        let unnamed = self.clients.values().filter(|client| !client.is_named());
        let all = listed(&self.clients).into_iter().chain(unnamed);
        all.map(|client| client.line.clone()).collect()
    }

    fn bytes(&self, name: &str) -> usize {
        let clients: usize = self.clients.values().map(Client::bytes).sum();
        GROUP_BYTES + name.len() + clients + self.subscriptions.bytes()
    }

    /// The connection whose subscriptions hold for a client that sends a heartbeat without any: its own, or else its
    /// latest other one.
    fn stated_before(&self, client: &Client) -> Option<&Client> {
        let has_stated = |other: &&Client| !other.wants.is_empty();
        let own = self.clients.get(&client.line.id()).filter(has_stated);
        own.or_else(|| {
            let others = self.clients.values().filter(has_stated);
            others
                .filter(|c| c.client_id == client.client_id && c.user() == client.user())
                .max_by_key(|c| c.seen)
        })
    }
}

struct ConsumerGroup {
    clients: HashMap<u64, Client>,
    subscriptions: Subscriptions,
    consume_type: ConsumeType,
    model: MessageModel,
    from_where: ConsumeFromWhere,
}

/// The part of a consumer group that a pull needs.
pub struct GroupView {
    pub model: MessageModel,
    /// The subscription of the member that pulls, and the version in which it is known.
    pub subscription: Option<(Arc<Subscription>, i64)>,
}

/// The groups of one connection.
#[derive(Default)]
struct LineGroups {
    /// Producer groups, with the client id that it has in each.
    produces: HashMap<String, Arc<str>>,
    /// How many producer groups have each id.
    ids: HashMap<Arc<str>, usize>,
    consumes: HashSet<String>,
}

impl LineGroups {
    /// Joins a producer group, or gets another id in it. Gives back an id that is not used any more.
    fn produce(&mut self, group: &str, id: &Arc<str>) -> Option<Arc<str>> {
        if self.produces.get(group).is_some_and(|known| known == id) {
            return None;
        }
        *self.ids.entry(id.clone()).or_default() += 1;
        let before = self.produces.insert(group.to_owned(), id.clone())?;
        self.drop_id(before)
    }

    /// Leaves a producer group. Gives back an id that is not used any more.
    fn leave(&mut self, group: &str) -> Option<Arc<str>> {
        let id = self.produces.remove(group)?;
        self.drop_id(id)
    }

    fn drop_id(&mut self, id: Arc<str>) -> Option<Arc<str>> {
        let count = self.ids.get_mut(&id)?;
        *count -= 1;
        (*count == 0).then(|| {
            self.ids.remove(&id);
            id
        })
    }
}

/// All data of heartbeats.
#[derive(Default)]
struct ClientTables {
    consumers: HashMap<String, ConsumerGroup>,
    producers: HashMap<String, HashMap<u64, Client>>,
    /// The connections that get replies to a client's requests: for each user that uses this client id, the newest own one and all shared ones.
    producer_ids: HashMap<Arc<str>, Vec<Arc<dyn Line>>>,
    /// The groups of each connection.
    lines: HashMap<u64, LineGroups>,
    /// Fingerprint of the last full heartbeat on a connection.
    fingerprints: HashMap<u64, i32>,
    /// Memory of all producers and consumers, bytes. Heartbeats add to it, and every scan counts it again.
    bytes: usize,
}

impl ClientTables {
    fn members(&self, group: GroupName<'_>) -> Option<&HashMap<u64, Client>> {
        match group {
            GroupName::Producers(name) => self.producers.get(name),
            GroupName::Consumers(name) => self.consumers.get(name).map(|group| &group.clients),
        }
    }

    /// The groups of a connection, and its entry in each.
    fn memberships(&self, line: u64) -> impl Iterator<Item = (GroupName<'_>, &Client)> {
        let names = self.lines.get(&line).into_iter().flat_map(|groups| {
            let produces = groups
                .produces
                .keys()
                .map(|name| GroupName::Producers(name));
            produces.chain(
                groups
                    .consumes
                    .iter()
                    .map(|name| GroupName::Consumers(name)),
            )
        });
        names.filter_map(move |group| Some((group, self.members(group)?.get(&line)?)))
    }

    /// The producer groups and the consumer groups of a connection.
    fn groups_of(&self, line: u64) -> (Vec<String>, Vec<String>) {
        let names = |groups: &LineGroups| {
            let produces = groups.produces.keys().cloned().collect();
            (produces, groups.consumes.iter().cloned().collect())
        };
        self.lines.get(&line).map(names).unwrap_or_default()
    }

    /// Takes `more` bytes, if there is room.
    fn take(&mut self, more: usize) -> Result<(), Full> {
        if self.bytes + more > MAX_BYTES {
            return Err(Full);
        }
        self.bytes += more;
        Ok(())
    }

    fn producer_seen(&mut self, group: &str, seen: &SeenClient) -> Result<(), Full> {
        let tables = self;
        let client = seen.client();
        match tables.producers.get_mut(group) {
            Some(clients) if clients.contains_key(&seen.line()) => {
                clients.insert(seen.line(), client);
            }
            Some(_) => {
                tables.take(client.bytes())?;
                let clients = tables.producers.entry(group.to_owned()).or_default();
                clients.insert(seen.line(), client);
            }
            None => {
                if tables.producers.len() >= MAX_GROUPS {
                    return Err(Full);
                }
                tables.take(GROUP_BYTES + group.len() + client.bytes())?;
                let clients = HashMap::from_iter([(seen.line(), client)]);
                tables.producers.insert(group.to_owned(), clients);
            }
        }
        // Otherwise a connection could use up memory by a new client id in each heartbeat.
        let groups = tables.lines.entry(seen.line()).or_default();
        if let Some(id) = groups.produce(group, &seen.client_id) {
            tables.forget_id(&id, seen.line());
        }
        let line = &seen.sender.line;
        if line.takes_replies() && seen.presence != Presence::Unnamed {
            let id = seen.client_id.clone();
            let lines = tables.producer_ids.entry(id).or_default();
            lines.retain(|known| match known.is_shared() || line.is_shared() {
                true => known.id() != line.id(),
                false => !known.is_closed() && known.user() != line.user(),
            });
            let is_replaced = |known: &&Arc<dyn Line>| {
                let is_lost = known.is_shared() && known.is_closed();
                seen.presence == Presence::Heard && is_lost && known.user() == line.user()
            };
            let replaced: Vec<u64> = lines.iter().filter(is_replaced).map(|l| l.id()).collect();
            lines.push(line.clone());
            for lost in replaced {
                tables.remove_producer(group, lost);
            }
        }
        Ok(())
    }

    /// The connection that gets a reply. None when several users use the client id: only one of them can be the client.
    fn producer(&self, client_id: &str) -> Option<Arc<dyn Line>> {
        let lines = self.producer_ids.get(client_id)?;
        let open = lines.iter().filter(|line| !line.is_closed());
        let line = open.max_by_key(|line| (!line.is_shared(), line.id()))?;
        // A lost client keeps its claim.
        let mut claims = lines.iter().filter(|l| l.is_shared() || !l.is_closed());
        claims
            .all(|other| other.user() == line.user())
            .then(|| line.clone())
    }

    fn remove_producer(&mut self, group: &str, line: u64) {
        let Some(clients) = self.producers.get_mut(group) else {
            return;
        };
        let Some(gone) = clients.remove(&line) else {
            return;
        };
        let mut freed = gone.bytes();
        if clients.is_empty() {
            self.producers.remove(group);
            freed += GROUP_BYTES + group.len();
        }
        self.bytes = self.bytes.saturating_sub(freed);
        let unused = self.lines.get_mut(&line).and_then(|g| g.leave(group));
        if let Some(id) = unused {
            self.forget_id(&id, line);
        }
        self.forget_line(line);
    }

    /// Gives back the remaining members, which have to be notified; none when nothing changed for them.
    fn remove_consumer(
        &mut self,
        group: &str,
        line: u64,
        mut gone: impl FnMut(&Client),
    ) -> Vec<Arc<dyn Line>> {
        let is_cut = |client: &Client| client.line.is_shared() && client.line.is_closed();
        // A client that ends its new connection has ended, and is not waited for any more.
        let client = self.consumers.get(group).and_then(|g| g.clients.get(&line));
        let recognized = client.filter(|c| c.presence == Presence::Recognized && !is_cut(c));
        let lost = recognized.map(|c| self.lost_lines(group, &c.client_id, c.user()));
        self.remove_twins(group, lost.unwrap_or_default());
        let Some(entry) = self.consumers.get_mut(group) else {
            return Vec::new();
        };
        let Some(client) = entry.clients.remove(&line) else {
            return Vec::new();
        };
        let mut left = Vec::new();
        if entry.is_changed_by(&client) {
            gone(&client);
            left = entry.to_notify();
        } else if client.presence == Presence::Heard && !is_cut(&client) {
            let twins = entry.clients.values_mut().filter(|c| c.is_twin_of(&client));
            twins.for_each(|twin| twin.closed_another = Some(Instant::now()));
        }
        let mut freed = client.bytes();
        if entry.clients.is_empty() {
            freed += entry.bytes(group);
            self.consumers.remove(group);
        } else {
            entry.subscriptions.leave(line);
        }
        self.bytes = self.bytes.saturating_sub(freed);
        if let Some(groups) = self.lines.get_mut(&line) {
            groups.consumes.remove(group);
        }
        self.forget_line(line);
        left
    }

    /// Removes connections of a consumer that stays in the group on another one.
    fn remove_twins(&mut self, group: &str, lines: Vec<u64>) {
        fn ignore(_: &Client) {}
        for line in lines {
            self.remove_consumer(group, line, ignore);
        }
    }

    /// Forgets a connection that is in no group.
    fn forget_line(&mut self, line: u64) {
        let groups = self.lines.get(&line);
        if groups.is_some_and(|g| g.produces.is_empty() && g.consumes.is_empty()) {
            self.lines.remove(&line);
        }
    }

    /// Forgets the id by which a connection was a producer, unless the client came back on another.
    fn forget_id(&mut self, id: &Arc<str>, line: u64) {
        if let Some(lines) = self.producer_ids.get_mut(id) {
            lines.retain(|known| known.id() != line);
            if lines.is_empty() {
                self.producer_ids.remove(id);
            }
        }
    }

    /// Counts the memory of all entries.
    fn count(&mut self) {
        let producers = self.producers.iter().map(|(name, clients)| {
            let clients: usize = clients.values().map(Client::bytes).sum();
            GROUP_BYTES + name.len() + clients
        });
        let consumers = self.consumers.iter().map(|(name, group)| group.bytes(name));
        self.bytes = producers.chain(consumers).sum();
    }
}

/// The tables have no room for more clients.
#[derive(Debug, PartialEq, Eq)]
struct Full;

/// Numbers of connections by kind.
pub type Counts<K> = HashMap<K, usize>;
/// Language and version.
pub type ProducerKind = (LanguageCode, i32);
/// Group, how it consumes, language and version.
pub type ConsumerKind = (String, ConsumeType, LanguageCode, i32);

/// All clients of this replica.
pub struct Clients {
    set: Arc<BrokerSet>,
    tables: RwLock<ClientTables>,
    /// Who has joined and left consumer groups.
    events: Events,
    feeds: Feeds,
    /// The tables may have lost clients.
    has_lost: AtomicBool,
}

/// The sender of a heartbeat, as its connection describes it.
pub struct HeartbeatSender {
    pub line: Arc<dyn Line>,
    pub language: LanguageCode,
    /// An ordinal of RocketMQ's.
    pub version: i32,
}

/// A client at the moment of its heartbeat.
struct SeenClient {
    sender: HeartbeatSender,
    client_id: Arc<str>,
    now: Instant,
    presence: Presence,
}

impl SeenClient {
    fn line(&self) -> u64 {
        self.sender.line.id()
    }

    fn client(&self) -> Client {
        Client {
            line: self.sender.line.clone(),
            client_id: self.client_id.clone(),
            language: self.sender.language,
            version: self.sender.version,
            seen: self.now,
            since_ms: machine_ms(),
            wants: Arc::default(),
            subscribed: Arc::default(),
            unit_mode: false,
            presence: self.presence,
            closed_another: None,
        }
    }
}

impl Clients {
    pub fn new(set: Arc<BrokerSet>) -> Self {
        Self {
            set,
            tables: RwLock::default(),
            events: Events::default(),
            feeds: Feeds::default(),
            has_lost: AtomicBool::new(false),
        }
    }

    fn producer_seen(&self, group: &str, seen: &SeenClient) -> Result<(), Full> {
        self.tables.write().producer_seen(group, seen)
    }

    /// Adds a consumer or renews it. Gives back the members that have to be notified because the group changed.
    fn consumer_seen(
        &self,
        data: ConsumerData,
        keep_subscriptions: bool,
        seen: &SeenClient,
    ) -> Result<Vec<Arc<dyn Line>>, Full> {
        let mut tables = self.tables.write();
        let known = tables.consumers.get(&data.group_name);
        if known.is_none() && tables.consumers.len() >= MAX_GROUPS {
            return Err(Full);
        }
        let mut client = seen.client();
        let before = known.and_then(|group| group.clients.get(&seen.line()));
        if let Some(before) = before.filter(|b| b.client_id == seen.client_id) {
            client.since_ms = before.since_ms;
        }
        client.unit_mode = data.unit_mode;
        let stated = data.subscription_data_set.as_slice();
        let kept = known.filter(|_| keep_subscriptions);
        let kept = kept.and_then(|group| group.stated_before(&client));
        if let Some(kept) = kept {
            (client.wants, client.subscribed) = (kept.wants.clone(), kept.subscribed.clone());
        } else if !keep_subscriptions {
            client.wants = match known {
                Some(group) => group.wanted(seen.line(), stated),
                None => stated.iter().map(Wanted::of).collect(),
            };
            if self.is_sharing() || client.line.is_shared() {
                client.subscribed = stated.into();
            }
        }
        let inherits_from = kept.map(|c| c.line.id()).filter(|id| *id != seen.line());
        let mut more = match known {
            None => GROUP_BYTES + data.group_name.len(),
            Some(_) => 0,
        };
        more += match before {
            None => client.bytes(),
            Some(_) if client.subscribed.is_empty() => 0,
            Some(before) => client.bytes().saturating_sub(before.bytes()),
        };
        if !keep_subscriptions {
            // The next scan subtracts replaced subscriptions. An unchanged one adds nothing.
            more += match known {
                Some(group) => group.subscriptions.growth(seen.line(), stated),
                None => Subscriptions::default().growth(seen.line(), stated),
            };
        }
        tables.take(more)?;
        let groups = tables.lines.entry(seen.line()).or_default();
        if !groups.consumes.contains(&data.group_name) {
            groups.consumes.insert(data.group_name.clone());
        }
        let group_name = data.group_name.clone();
        let group = tables
            .consumers
            .entry(data.group_name)
            .or_insert_with(|| ConsumerGroup {
                clients: HashMap::new(),
                subscriptions: Subscriptions::default(),
                consume_type: data.consume_type,
                model: data.message_model,
                from_where: data.consume_from_where,
            });
        group.consume_type = data.consume_type;
        group.model = data.message_model;
        group.from_where = data.consume_from_where;
        let previous = group.clients.insert(seen.line(), client.clone());
        let is_same = |p: &Client| p.client_id == client.client_id && p.presence == client.presence;
        let is_new = !previous.as_ref().is_some_and(is_same);
        let was_other = |p: &Client| p.client_id != client.client_id || !p.is_named();
        let joined = previous.as_ref().is_none_or(was_other) && group.is_changed_by(&client);
        if joined {
            self.events.add(&group_name, &client, self.joined());
        }
        let other_left = previous.is_some_and(|p| was_other(&p) && group.is_changed_by(&p));
        let (subscriptions, remote) = (&mut group.subscriptions, client.line.remote());
        if let Some(from) = inherits_from {
            subscriptions.inherit(from, seen.line(), remote);
        }
        let changed = !keep_subscriptions
            && subscriptions.state(seen.line(), remote, data.subscription_data_set);
        let mut members = match joined || other_left || changed {
            true => group.to_notify(),
            false => Vec::new(),
        };
        if is_new && client.presence != Presence::Lost && self.has_lost() {
            let lost = tables.lost_lines(&group_name, &client.client_id, client.user());
            let is_back = !lost.is_empty() || !client.is_named();
            if client.presence == Presence::Heard {
                tables.remove_twins(&group_name, lost);
            }
            // It may have missed a notice while it had no connection.
            if is_back && members.is_empty() && !client.line.is_shared() {
                members.push(client.line);
            }
        }
        Ok(members)
    }

    /// Memory of the data of all heartbeats, bytes, roughly.
    pub fn bytes(&self) -> usize {
        self.tables.read().bytes
    }

    /// Whether the heartbeat's content differs from the last full one on this connection; remembers it when it is full.
    fn fingerprint_changed(&self, line: u64, fingerprint: i32, full: bool) -> bool {
        let mut tables = self.tables.write();
        let same = tables.fingerprints.get(&line) == Some(&fingerprint);
        if full {
            tables.fingerprints.insert(line, fingerprint);
        }
        !same
    }

    /// A connection of this producer group whose user may send to the topic, chosen at random. The right is checked because any client
    /// can claim to belong to the group.
    pub fn a_producer(&self, group: &str, topic: &str) -> Option<Arc<dyn Line>> {
        let lines: Vec<Arc<dyn Line>> = {
            let tables = self.tables.read();
            let clients = tables.producers.get(group)?.values();
            clients.map(|client| client.line.clone()).collect()
        };
        let first = usize::try_from(random_below(i32::try_from(lines.len()).ok()?)).ok()?;
        let (before, from) = lines.split_at(first);
        let mut all = from.iter().chain(before);
        all.find(|line| !line.is_closed() && line.may_send_to(topic))
            .cloned()
    }

    /// Removes a consumer. Gives back the members that have to be notified.
    fn remove_consumer(&self, group: &str, line: u64) -> Vec<Arc<dyn Line>> {
        let note = |client: &Client| self.events.add(group, client, Step::Unregistered);
        self.tables.write().remove_consumer(group, line, note)
    }

    /// Removes a connection and notifies its groups.
    pub fn line_closed(&self, line: u64) {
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

    /// Connections of producers and of consumers, by kind.
    pub fn count_connections(&self) -> (Counts<ProducerKind>, Counts<ConsumerKind>) {
        let tables = self.tables.read();
        let (mut producers, mut consumers) = (Counts::new(), Counts::new());
        let is_own = |client: &&Client| client.is_named() && !client.line.is_shared();
        for client in tables
            .producers
            .values()
            .flat_map(HashMap::values)
            .filter(is_own)
        {
            *producers
                .entry((client.language, client.version))
                .or_default() += 1;
        }
        for (name, group) in &tables.consumers {
            for client in group.clients.values().filter(is_own) {
                let kind = (
                    name.clone(),
                    group.consume_type,
                    client.language,
                    client.version,
                );
                *consumers.entry(kind).or_default() += 1;
            }
        }
        (producers, consumers)
    }

    /// The group as a pull from `remote` with this version of its subscription needs it; None: no consumer of the group is online.
    pub fn group_view(
        &self,
        group: &str,
        topic: &str,
        remote: SocketAddr,
        version: i64,
    ) -> Option<GroupView> {
        let tables = self.tables.read();
        let group = tables.consumers.get(group)?;
        Some(GroupView {
            model: group.model,
            subscription: group.subscriptions.for_pull(topic, remote, version),
        })
    }

    /// Ids of a group's consumers, each once, sorted.
    pub fn client_ids(&self, group: &str) -> Vec<String> {
        let tables = self.tables.read();
        let mut ids: Vec<String> = tables
            .consumers
            .get(group)
            .map(|g| {
                g.clients
                    .values()
                    .filter(|c| c.is_named())
                    .map(|c| (*c.client_id).to_owned())
                    .collect()
            })
            .unwrap_or_default();
        ids.sort();
        ids.dedup();
        ids
    }

    /// Groups online that subscribe to a topic.
    pub fn groups_of_topic(&self, topic: &str) -> Vec<String> {
        let tables = self.tables.read();
        let subscribed = tables
            .consumers
            .iter()
            .filter(|(_, g)| g.subscriptions.has(topic));
        subscribed.map(|(name, _)| name.clone()).collect()
    }

    /// A group's connections and subscriptions; None: no consumer is online.
    pub fn consumer_connection(&self, group: &str) -> Option<ConsumerConnection> {
        let tables = self.tables.read();
        let group = tables.consumers.get(group)?;
        let mut connection_set: Vec<Connection> = listed(&group.clients)
            .into_iter()
            .map(Client::connection)
            .collect();
        connection_set.sort();
        Some(ConsumerConnection {
            connection_set,
            consume_from_where: group.from_where,
            consume_type: group.consume_type,
            message_model: group.model,
            subscription_table: group
                .subscriptions
                .topics()
                .filter_map(|t| Some((t.clone(), group.subscriptions.get(t)?.data.clone())))
                .collect(),
        })
    }

    /// A producer group's connections; None: no producer is online.
    pub fn producer_connection(&self, group: &str) -> Option<ProducerConnection> {
        let tables = self.tables.read();
        let clients = listed(tables.producers.get(group)?).into_iter();
        let mut connection_set: Vec<Connection> = clients.map(Client::connection).collect();
        connection_set.sort();
        Some(ProducerConnection { connection_set })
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
