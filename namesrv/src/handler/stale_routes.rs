//! Moves clients to another name server when this one does not hear a master.
//!
//! A name server can be cut off from the brokers while clients still reach it. It then never learns of the next master, and a Java
//! client stays with it as long as its connection is open. The name server cannot tell this from a set that is really down. So it
//! still gives its route, and closes the connection afterwards, which does no harm if the others know no more.
//!
//! On a sick or [isolated](super::isolation) machine every route counts as stale, because registrations may not arrive.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ahash::AHashMap;
use parking_lot::Mutex;
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::body::TopicRouteData;
use raftmq_remoting::header::extra;

use super::NamesrvHandler;

/// Clients request the routes of all their topics in a row, and a close in between would fail one request.
const QUIET_TIME: Duration = Duration::from_millis(500);

/// The connections that have got a stale route, with the time of their last request for a route.
pub(super) type StaleConnections = Mutex<AHashMap<u64, Instant>>;

impl NamesrvHandler {
    /// Returns a set whose master is overdue, and notes that the connection is to be closed.
    pub(super) fn note_route(&self, connection: u64, route: &TopicRouteData) -> Option<String> {
        let now = Instant::now();
        let stale = (route.broker_datas.iter().map(|set| &set.broker_name)).find(|set| {
            self.is_sick.load(Ordering::Relaxed)
                || (self.routes).is_master_overdue(set, self.known_sets.period_of(set), now)
        });
        let stale = stale
            .cloned()
            .or_else(|| self.set_without_topics.lock().clone());
        let mut connections = self.stale_connections.lock();
        if stale.is_some() || connections.contains_key(&connection) {
            connections.insert(connection, now);
        }
        stale
    }

    /// Tells RaftMQ's tools that another name server may know the masters better.
    pub(super) fn marked_if_sick(&self, response: RemotingCommand) -> RemotingCommand {
        match self.is_sick.load(Ordering::Relaxed) {
            true => response.with_ext(extra::STALE_SET, "*"),
            false => response,
        }
    }

    pub(crate) fn note_sickness(&self, is_sick: bool) {
        let is_sick = is_sick || self.is_isolated();
        let (was_sick, now) = (
            self.is_sick.swap(is_sick, Ordering::Relaxed),
            Instant::now(),
        );
        // A client that leaves now reads even its next route elsewhere.
        if is_sick && !was_sick {
            let all = Vec::from_iter(self.channels.lock().keys().map(|id| (*id, now)));
            self.stale_connections.lock().extend(all);
        }
        if is_sick {
            self.close_stale_connections(now);
        }
    }

    pub(super) fn close_stale_connections(&self, now: Instant) {
        let is_quiet = |_: &u64, last: &mut Instant| now >= *last + QUIET_TIME;
        let due = Vec::from_iter(self.stale_connections.lock().extract_if(is_quiet));
        for (id, _) in due {
            self.disconnect_client(id, "another name server may have a newer route");
        }
    }
}
