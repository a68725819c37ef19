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

    /// Number of connections on which producers or consumers have sent heartbeats.
    pub fn connections(&self) -> u32 {
        let tables = self.tables.read();
        let first = |line: &u64| tables.memberships(*line).next();
        let own = tables.lines.keys().filter_map(first);
        let own = own.filter(|(_, client)| !client.line.is_shared());
        u32::try_from(own.count()).unwrap_or(u32::MAX)
    }
}
