//! Clients whose holder is gone, or has cut their connection ([`super::sharing`]).
//!
//! Such a client connects to another replica at once, but may send its next heartbeat only half a minute later. Until
//! then it stays in its groups as *lost*: its subscriptions hold, and no consumer rebalances. Its new connection is
//! recognized by its requests, which name a group and seldom a client.

use std::any::Any;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::line::{Line, Notice};
use super::memberships::Step;
use super::sharing::{Change, Departure};
use super::{Client, ClientTables, Clients, GroupName, HeartbeatSender, Presence, SeenClient};
use crate::names::{MAX_CLIENT_ID, MAX_TEXT, is_text};

/// How long a membership lasts that no heartbeat confirms. RocketMQ's clients send one every 30 s.
const UNCONFIRMED_LIFE: Duration = Duration::from_secs(40);

/// A consumer that has closed another connection so shortly before its holder was lost has ended, too.
const ENDED_TOGETHER: Duration = Duration::from_secs(10);

/// A request that names a group, on a connection that may be a lost client's new one.
pub struct Sighting<'a> {
    pub line: u64,
    pub user: Option<&'a str>,
    pub ip: IpAddr,
    pub group: GroupName<'a>,
    /// The client id, if the request has it.
    pub client_id: Option<&'a str>,
}

/// Stands for a connection that this replica has cut. No replica holds it, so it counts as shared.
struct CutLine {
    id: u64,
    remote: SocketAddr,
    user: Option<String>,
}

impl Line for CutLine {
    fn id(&self) -> u64 {
        self.id
    }

    fn remote(&self) -> SocketAddr {
        self.remote
    }

    fn protocol(&self) -> &'static str {
        "remoting"
    }

    fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    fn is_shared(&self) -> bool {
        true
    }

    fn is_closed(&self) -> bool {
        true
    }

    fn close(&self, _: &str) {}

    fn tell(&self, _: &Notice) {}

    fn as_any(&self) -> &dyn Any {
        self
    }
}

impl ClientTables {
    /// Whether the same client of the same user is in the group on another connection.
    pub(super) fn has_other_line(&self, group: GroupName<'_>, client: &Client) -> bool {
        let Some(members) = self.members(group) else {
            return false;
        };
        let is_twin = |other: &Client| other.is_twin_of(client) && other.user() == client.user();
        match group {
            GroupName::Consumers(_) => members.values().any(is_twin),
            // All clients are in one producer group, so it is not searched.
            GroupName::Producers(_) => {
                let lines = self
                    .producer_ids
                    .get(&client.client_id)
                    .into_iter()
                    .flatten();
                lines
                    .filter_map(|line| members.get(&line.id()))
                    .any(is_twin)
            }
        }
    }

    /// The lost connections of a consumer.
    pub(super) fn lost_lines(&self, group: &str, client_id: &str, user: Option<&str>) -> Vec<u64> {
        let members = self.consumers.get(group).into_iter();
        members
            .flat_map(|group| group.clients.values())
            .filter(|c| c.presence == Presence::Lost && *c.client_id == *client_id)
            .filter(|c| c.user() == user)
            .map(|c| c.line.id())
            .collect()
    }

    fn member_mut(&mut self, group: GroupName<'_>, line: u64) -> Option<&mut Client> {
        match group {
            GroupName::Producers(name) => self.producers.get_mut(name)?.get_mut(&line),
            GroupName::Consumers(name) => self.consumers.get_mut(name)?.clients.get_mut(&line),
        }
    }

    /// Puts a line in the place of the one with its id.
    fn replace_line(&mut self, line: &Arc<dyn Line>) {
        let (produces, consumes) = self.groups_of(line.id());
        let produces = produces.iter().map(|name| GroupName::Producers(name));
        for group in produces.chain(consumes.iter().map(|name| GroupName::Consumers(name))) {
            let Some(client) = self.member_mut(group, line.id()) else {
                continue;
            };
            client.line = line.clone();
            let id = client.client_id.clone();
            let for_replies = self.producer_ids.get_mut(&id).into_iter().flatten();
            for known in for_replies.filter(|known| known.id() == line.id()) {
                *known = line.clone();
            }
        }
    }

    /// Marks a membership as lost. False: it is to be removed instead.
    fn mark_lost(&mut self, group: GroupName<'_>, line: u64) -> bool {
        let Some(client) = self.members(group).and_then(|all| all.get(&line)) else {
            return false;
        };
        let has_ended = client
            .closed_another
            .is_some_and(|at| at.elapsed() < ENDED_TOGETHER);
        if !client.is_named() || has_ended || self.has_other_line(group, client) {
            return false;
        }
        if let Some(client) = self.member_mut(group, line) {
            (client.presence, client.seen) = (Presence::Lost, Instant::now());
        }
        true
    }

    /// The lost member that a request comes from, and whether that is certain. None: there is nothing to learn.
    fn lost_member(&self, seen: &Sighting<'_>) -> Option<(&Client, bool)> {
        let is_heard = |(_, client): (_, &Client)| client.presence == Presence::Heard;
        if self.memberships(seen.line).any(is_heard) {
            return None;
        }
        let members = self.members(seen.group)?;
        let own = members.get(&seen.line);
        if own.is_some_and(|own| own.is_named() || seen.client_id.is_none()) {
            return None;
        }
        let of_user = members.values().filter(|c| c.user() == seen.user);
        let is_lost = |client: &&Client| client.presence == Presence::Lost;
        let neighbours = of_user.clone().filter(|c| c.line.remote().ip() == seen.ip);
        let mut lost = neighbours.clone().filter(is_lost);
        let certain = match seen.client_id {
            Some(id) => lost.find(|client| *client.client_id == *id),
            None => lost
                .next()
                .filter(|lost| neighbours.clone().all(|c| c.client_id == lost.client_id)),
        };
        match certain {
            Some(client) => Some((client, true)),
            None if own.is_some() => None,
            None => Some((of_user.clone().find(is_lost)?, false)),
        }
    }
}

impl Clients {
    /// Whether there may be lost clients. Only then is [`Self::recognize`] worth a call.
    pub fn has_lost(&self) -> bool {
        self.has_lost.load(Ordering::Relaxed)
    }

    /// This replica is about to close a connection, so that its client goes to another one. The client is lost, not ended.
    pub fn cut(&self, id: u64) {
        let own = self.own_line(id);
        let Some(own) = own.filter(|line| line.takes_replies() && self.is_sharing()) else {
            return;
        };
        let line: Arc<dyn Line> = Arc::new(CutLine {
            id,
            remote: own.remote(),
            user: own.user().map(str::to_owned),
        });
        {
            let mut tables = self.tables.write();
            tables.replace_line(&line);
            self.feeds.changed(id, Change::Cut);
        }
        self.lose(id);
    }

    /// The holder of this connection is gone, or has cut it. The line must be closed.
    pub fn lose(&self, line: u64) {
        let mut changed = Vec::new();
        {
            let mut tables = self.tables.write();
            let (produces, consumes) = tables.groups_of(line);
            let mut is_kept = false;
            for group in produces {
                match tables.mark_lost(GroupName::Producers(&group), line) {
                    true => is_kept = true,
                    false => tables.remove_producer(&group, line),
                }
            }
            for group in consumes {
                if tables.mark_lost(GroupName::Consumers(&group), line) {
                    is_kept = true;
                    continue;
                }
                let note = |client: &Client| self.events.add(&group, client, Step::Disconnected);
                let left = tables.remove_consumer(&group, line, note);
                changed.push((group, left));
            }
            self.has_lost.fetch_or(is_kept, Ordering::Relaxed);
        }
        self.notify_groups(changed);
    }

    /// Enters a connection without heartbeats into a group in which its user has a lost client. It takes that client's id
    /// if the request names it, or if the group has no other client at this IP address. The lost client stays until a
    /// heartbeat confirms that.
    pub fn recognize(&self, seen: &Sighting<'_>, sender: impl FnOnce() -> HeartbeatSender) {
        let (mut data, is_certain) = {
            let tables = self.tables.read();
            let Some((lost, is_certain)) = tables.lost_member(seen) else {
                return;
            };
            (tables.heartbeat_of(seen.group, lost), is_certain)
        };
        if !is_certain {
            data.client_id.clear();
            for consumer in &mut data.consumer_data_set {
                consumer.subscription_data_set.clear();
            }
        }
        let client = SeenClient {
            sender: sender(),
            client_id: Arc::from(data.client_id.as_str()),
            now: Instant::now(),
            presence: match is_certain {
                true => Presence::Recognized,
                false => Presence::Unnamed,
            },
        };
        // With full tables the client has to wait for its heartbeat.
        if self.enter_again(data, &client).is_ok() {
            self.feeds
                .changed(seen.line, Change::Groups(Step::Disconnected));
        }
    }

    /// A consumer has unregistered at this replica. If it is lost, it leaves its group at all replicas.
    pub fn departed(&self, departure: &Departure) {
        if self.has_lost()
            && is_text(&departure.group, MAX_TEXT)
            && is_text(&departure.client_id, MAX_CLIENT_ID)
        {
            self.feeds.departed(departure);
            self.remove_lost(departure);
        }
    }

    /// Removes a lost consumer that has unregistered.
    pub fn remove_lost(&self, departure: &Departure) {
        let (group, user) = (&departure.group, departure.user.as_deref());
        let lost = self
            .tables
            .read()
            .lost_lines(group, &departure.client_id, user);
        for line in lost {
            self.unregister(line, None, Some(group));
        }
    }

    /// Removes memberships that no heartbeat has confirmed in time. Their connections stay open.
    pub(super) fn expire_unconfirmed(&self, now: Instant, longest: Duration) {
        let life = UNCONFIRMED_LIFE.min(longest);
        let is_over =
            |c: &Client| c.presence != Presence::Heard && now.duration_since(c.seen) > life;
        let mut changed = Vec::new();
        {
            let mut tables = self.tables.write();
            let (mut producers, mut consumers, mut has_lost) = (Vec::new(), Vec::new(), false);
            for &line in tables.lines.keys() {
                for (group, client) in tables.memberships(line) {
                    match group {
                        _ if !is_over(client) => has_lost |= client.presence == Presence::Lost,
                        GroupName::Producers(name) => producers.push((name.to_owned(), line)),
                        GroupName::Consumers(name) => consumers.push((name.to_owned(), line)),
                    }
                }
            }
            for (group, line) in producers {
                tables.remove_producer(&group, line);
            }
            for (group, line) in consumers {
                let note = |client: &Client| self.events.add(&group, client, Step::Silent);
                let left = tables.remove_consumer(&group, line, note);
                changed.push((group, left));
            }
            self.has_lost.store(has_lost, Ordering::Relaxed);
        }
        self.notify_groups(changed);
    }
}
