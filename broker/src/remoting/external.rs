//! Clients that have connected to `externalAddress`. Their routes never change, so only the end of their connection moves them
//! to another replica.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::channel::{CLOSED_BY_PEER, Channel};
use raftmq_remoting::codes::request;
use raftmq_remoting::handler::{Handler, Request};

use super::call::Call;
use super::{ClientPort, Door, named_set, response};

/// Time between two checks whether this replica is in contact with its set.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// After so long, a client that the load balancer has moved has sent a heartbeat on its new connection.
const HEARTBEAT: Duration = Duration::from_secs(30);

/// Such clients at one replica.
#[derive(Default)]
pub struct ExternalClients {
    /// Their connections, by id.
    open: Mutex<HashMap<u64, Channel>>,
    contact: Mutex<Contact>,
}

/// A load balancer ends the connections to a silent machine, which learns of that when it is back. Their clients are alive, and
/// at another replica. A replica cannot see the load balancer, so it takes a gap in the contact with its set for its own silence.
#[derive(Default)]
struct Contact {
    last: Option<Instant>,
    last_gap: Option<Instant>,
}

impl Contact {
    fn note(&mut self, now: Instant, longest_gap: Duration) {
        if self
            .last
            .replace(now)
            .is_some_and(|last| now > last + longest_gap)
        {
            self.last_gap = Some(now);
        }
    }

    fn was_silent(&self, now: Instant, longest_gap: Duration) -> bool {
        self.last.is_some_and(|last| now > last + longest_gap)
            || self.last_gap.is_some_and(|gap| now < gap + HEARTBEAT)
    }
}

fn longest_gap(door: &Door) -> Duration {
    Duration::from_millis(door.set.config().election_max_ms) + CHECK_EVERY
}

/// Notes when this replica is in contact with its set, while it has an external port; for the life of the broker.
pub async fn follow_contact(door: Arc<Door>) {
    let mut port = door.set.external.changes();
    while port.wait_for(Option::is_some).await.is_ok() {
        if door.set.replica.hears_leader() {
            let contact = &door.external_clients.contact;
            contact.lock().note(Instant::now(), longest_gap(&door));
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

impl ExternalClients {
    pub fn has(&self, channel: &Channel) -> bool {
        self.open.lock().contains_key(&channel.id())
    }
}

/// Ends a connection so that its client reconnects. The client stays in its groups, and queued responses are still written.
pub fn disconnect(door: &Door, channel: &Channel, why: &str) {
    door.clients.cut(channel.id());
    channel.close(why);
}

/// As [`disconnect`], for every client of the external port.
pub(super) fn disconnect_all(door: &Door, why: &str) {
    let open = Vec::from_iter(door.external_clients.open.lock().values().cloned());
    for channel in open {
        disconnect(door, &channel, why);
    }
}

/// Disconnects them when an operator gives the set another port: a client would use its connection for the next set there.
pub async fn follow_port(door: Arc<Door>) {
    let mut changes = door.set.external.changes();
    let mut index = door.set.external.index();
    while changes.changed().await.is_ok() {
        let now = door.set.external.index();
        if std::mem::replace(&mut index, now).is_some_and(|before| Some(before) != now) {
            disconnect_all(&door, "the set has left this external port");
        }
    }
}

/// Serves them at the external port of the set.
pub struct ExternalClientPort(ClientPort);

impl ExternalClientPort {
    pub fn new(door: Arc<Door>) -> Self {
        let (main, peers) = (true, false);
        Self(ClientPort { door, main, peers })
    }
}

impl Handler for ExternalClientPort {
    fn handle(&self, request: Request) {
        const WHY: &str = "this external port leads to another set than the request names";
        let door = &self.0.door;
        let is_elsewhere =
            |name: &str| name != door.set.config().name && door.siblings.get(name).is_none();
        let is_route = request.cmd.code == request::GET_ROUTEINFO_BY_TOPIC;
        if !is_route && named_set(&request.cmd).is_some_and(is_elsewhere) {
            let call = Call::new(request, Duration::ZERO, false);
            return call.error(response::SERVICE_NOT_AVAILABLE, WHY);
        }
        self.0.handle(request);
    }

    fn together(&self, run: &mut dyn FnMut()) {
        self.0.together(run);
    }

    fn connected(&self, channel: &Channel) {
        let clients = &self.0.door.external_clients;
        clients.open.lock().insert(channel.id(), channel.clone());
        self.0.connected(channel);
    }

    fn disconnected(&self, channel: &Channel) {
        let door = &self.0.door;
        door.external_clients.open.lock().remove(&channel.id());
        // A broker that passes a connection on closes it in order when the client ends. Otherwise that broker has ended.
        let is_relayed = channel.local().port() == door.set.store_host.port();
        let contact = &door.external_clients.contact;
        let was_silent = contact.lock().was_silent(Instant::now(), longest_gap(door));
        if was_silent || is_relayed && channel.why_closed() != CLOSED_BY_PEER {
            door.clients.cut(channel.id());
        }
        self.0.disconnected(channel);
    }
}

/// Serves them at a port whose set cannot be reached. They still need routes, to use the other sets.
pub struct RoutesOnlyPort(ExternalClientPort);

impl RoutesOnlyPort {
    pub fn new(door: Arc<Door>) -> Self {
        Self(ExternalClientPort::new(door))
    }
}

impl Handler for RoutesOnlyPort {
    fn handle(&self, request: Request) {
        const WHY: &str = "no replica of the set at this external port can be reached";
        if request.cmd.code == request::GET_ROUTEINFO_BY_TOPIC {
            return self.0.handle(request);
        }
        let channel = request.channel.clone();
        let call = Call::new(request, Duration::ZERO, false);
        call.error(response::SERVICE_NOT_AVAILABLE, WHY);
        // The next connection may reach the set.
        channel.close(WHY);
    }

    fn connected(&self, channel: &Channel) {
        self.0.connected(channel);
    }

    fn disconnected(&self, channel: &Channel) {
        self.0.disconnected(channel);
    }
}
