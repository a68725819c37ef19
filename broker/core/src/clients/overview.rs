//! All consumer groups that are online, for administrators.

use std::collections::BTreeSet;

use ahash::{HashMap, HashSet};
use raftmq_remoting::body::{ConsumeType, MessageModel};
use raftmq_remoting::parts::Part;

use super::Clients;

/// A consumer group that is online.
pub struct GroupOnline {
    pub members: usize,
    /// Names of the protocols that its members speak.
    pub protocols: BTreeSet<&'static str>,
    pub consume_type: ConsumeType,
    pub model: MessageModel,
    /// The topics to which it subscribes.
    pub topics: Vec<String>,
}

impl Clients {
    /// All consumer groups that are online.
    pub fn groups_online(&self) -> HashMap<String, GroupOnline> {
        self.groups_online_in(Part::WHOLE)
    }

    /// Those of them that belong to a part of a report.
    pub fn groups_online_in(&self, part: Part) -> HashMap<String, GroupOnline> {
        let tables = self.tables.read();
        let groups = tables.consumers.iter().filter(|(name, _)| part.has(name));
        let groups = groups.map(|(name, group)| {
            let clients = group.clients.values().filter(|client| client.is_named());
            let ids: HashSet<&str> = clients.clone().map(|client| &*client.client_id).collect();
            let online = GroupOnline {
                members: ids.len(),
                protocols: clients.map(|client| client.line.protocol()).collect(),
                consume_type: group.consume_type,
                model: group.model,
                topics: group.subscriptions.topics().cloned().collect(),
            };
            (name.clone(), online)
        });
        groups.collect()
    }

    /// Counts a connection that sends or requests messages, until [`Self::line_closed`]. Some clients send their first heartbeat
    /// late, and `mqbench` sends none.
    pub fn note_traffic(&self, line: u64) {
        self.with_traffic.lock().insert(line);
    }

    /// Number of connections on which producers or consumers have sent heartbeats, or have sent or requested messages.
    pub fn connections(&self) -> u32 {
        let mut all = self.with_traffic.lock().clone();
        let tables = self.tables.read();
        let is_own = |line: &u64| {
            let first = tables.memberships(*line).next();
            first.is_some_and(|(_, client)| !client.line.is_shared())
        };
        all.extend(tables.lines.keys().copied().filter(is_own));
        u32::try_from(all.len()).unwrap_or(u32::MAX)
    }
}
