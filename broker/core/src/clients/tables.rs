//! The groups and their members, within a bound on memory.

use std::sync::Arc;
use std::time::Instant;

use ahash::{HashMap, HashSet};
use raftmq_remoting::body::{ConsumeFromWhere, ConsumeType, HeartbeatData, MessageModel};

use super::client::{Client, Presence, SeenClient, listed};
use super::line::Line;
use super::subscriptions::Subscriptions;

/// Consumer groups, and producer groups, known at once.
pub(super) const MAX_GROUPS: usize = 200_000;

/// Bytes that the data of heartbeats may take, roughly: enough for more than a hundred thousand memberships in groups.
pub(super) const MAX_BYTES: usize = 64 << 20;
/// Bytes of a group without its name.
pub(super) const GROUP_BYTES: usize = 512;

/// A group of producers or of consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GroupName<'a> {
    Producers(&'a str),
    Consumers(&'a str),
}

impl<'a> GroupName<'a> {
    pub(super) fn all_in(data: &'a HeartbeatData) -> impl Iterator<Item = Self> {
        let producers = data.producer_data_set.iter();
        let consumers = data.consumer_data_set.iter();
        producers
            .map(|producer| Self::Producers(&producer.group_name))
            .chain(consumers.map(|consumer| Self::Consumers(&consumer.group_name)))
    }
}

pub(super) struct ConsumerGroup {
    pub clients: HashMap<u64, Client>,
    pub subscriptions: Subscriptions,
    pub consume_type: ConsumeType,
    pub model: MessageModel,
    pub from_where: ConsumeFromWhere,
}

impl ConsumerGroup {
    /// Whether a member's coming or going changes the list of members.
    pub(super) fn is_changed_by(&self, client: &Client) -> bool {
        client.is_named() && !self.clients.values().any(|other| other.is_twin_of(client))
    }

    /// The connections that get a notice when the group changes.
    pub(super) fn to_notify(&self) -> Vec<Arc<dyn Line>> {
        let unnamed = self.clients.values().filter(|client| !client.is_named());
        let all = listed(&self.clients).into_iter().chain(unnamed);
        all.map(|client| client.line.clone()).collect()
    }

    pub(super) fn bytes(&self, name: &str) -> usize {
        let clients: usize = self.clients.values().map(Client::bytes).sum();
        GROUP_BYTES + name.len() + clients + self.subscriptions.bytes()
    }

    /// The connection whose subscriptions hold for a client that sends a heartbeat without any: its own, or else its
    /// latest other one.
    pub(super) fn stated_before(&self, client: &Client) -> Option<&Client> {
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

/// The groups of one connection.
#[derive(Default)]
pub(super) struct LineGroups {
    /// Producer groups, with the client id that it has in each.
    pub produces: HashMap<String, Arc<str>>,
    /// How many producer groups have each id.
    pub ids: HashMap<Arc<str>, usize>,
    pub consumes: HashSet<String>,
}

impl LineGroups {
    /// Joins a producer group, or gets another id in it. Gives back an id that is not used any more.
    pub(super) fn produce(&mut self, group: &str, id: &Arc<str>) -> Option<Arc<str>> {
        if self.produces.get(group).is_some_and(|known| known == id) {
            return None;
        }
        *self.ids.entry(id.clone()).or_default() += 1;
        let before = self.produces.insert(group.to_owned(), id.clone())?;
        self.drop_id(before)
    }

    /// Leaves a producer group. Gives back an id that is not used any more.
    pub(super) fn leave(&mut self, group: &str) -> Option<Arc<str>> {
        let id = self.produces.remove(group)?;
        self.drop_id(id)
    }

    pub(super) fn drop_id(&mut self, id: Arc<str>) -> Option<Arc<str>> {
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
pub(super) struct ClientTables {
    pub consumers: HashMap<String, ConsumerGroup>,
    pub producers: HashMap<String, HashMap<u64, Client>>,
    /// The connections that get replies to a client's requests: for each user that uses this client id, the newest own one and all shared ones.
    pub producer_ids: HashMap<Arc<str>, Vec<Arc<dyn Line>>>,
    /// The groups of each connection.
    pub lines: HashMap<u64, LineGroups>,
    /// Fingerprint of the last full heartbeat on a connection.
    pub fingerprints: HashMap<u64, i32>,
    /// Memory of all producers and consumers, bytes. Heartbeats add to it, and every scan counts it again.
    pub bytes: usize,
}

impl ClientTables {
    pub(super) fn members(&self, group: GroupName<'_>) -> Option<&HashMap<u64, Client>> {
        match group {
            GroupName::Producers(name) => self.producers.get(name),
            GroupName::Consumers(name) => self.consumers.get(name).map(|group| &group.clients),
        }
    }

    /// The groups of a connection, and its entry in each.
    pub(super) fn memberships(&self, line: u64) -> impl Iterator<Item = (GroupName<'_>, &Client)> {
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
    pub(super) fn groups_of(&self, line: u64) -> (Vec<String>, Vec<String>) {
        let names = |groups: &LineGroups| {
            let produces = groups.produces.keys().cloned().collect();
            (produces, groups.consumes.iter().cloned().collect())
        };
        self.lines.get(&line).map(names).unwrap_or_default()
    }

    /// Takes `more` bytes, if there is room.
    pub(super) fn take(&mut self, more: usize) -> Result<(), Full> {
        if self.bytes + more > MAX_BYTES {
            return Err(Full);
        }
        self.bytes += more;
        Ok(())
    }

    pub(super) fn producer_seen(&mut self, group: &str, seen: &SeenClient) -> Result<(), Full> {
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
    pub(super) fn producer(&self, client_id: &str) -> Option<Arc<dyn Line>> {
        let lines = self.producer_ids.get(client_id)?;
        let open = lines.iter().filter(|line| !line.is_closed());
        let line = open.max_by_key(|line| (!line.is_shared(), line.id()))?;
        // A lost client keeps its claim.
        let mut claims = lines.iter().filter(|l| l.is_shared() || !l.is_closed());
        claims
            .all(|other| other.user() == line.user())
            .then(|| line.clone())
    }

    pub(super) fn remove_producer(&mut self, group: &str, line: u64) {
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
    pub(super) fn remove_consumer(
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
    pub(super) fn remove_twins(&mut self, group: &str, lines: Vec<u64>) {
        fn ignore(_: &Client) {}
        for line in lines {
            self.remove_consumer(group, line, ignore);
        }
    }

    /// Forgets a connection that is in no group.
    pub(super) fn forget_line(&mut self, line: u64) {
        let groups = self.lines.get(&line);
        if groups.is_some_and(|g| g.produces.is_empty() && g.consumes.is_empty()) {
            self.lines.remove(&line);
        }
    }

    /// Forgets the id by which a connection was a producer, unless the client came back on another.
    pub(super) fn forget_id(&mut self, id: &Arc<str>, line: u64) {
        if let Some(lines) = self.producer_ids.get_mut(id) {
            lines.retain(|known| known.id() != line);
            if lines.is_empty() {
                self.producer_ids.remove(id);
            }
        }
    }

    /// Counts the memory of all entries.
    pub(super) fn count(&mut self) {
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
pub(super) struct Full;
