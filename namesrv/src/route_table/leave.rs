//! Removes brokers: after UNREGISTER_BROKER, a closed connection, or a long silence.

use std::time::Instant;

use raftmq_remoting::body::DataVersion;
use raftmq_remoting::message::perm;

use super::queues::topic_bytes;
use super::{MASTER_ID, MinIdChange, Registrations, RouteTable};

impl RouteTable {
    /// Removes an address from a set. With its last member the set loses its topics.
    pub fn unregister(&self, broker_name: &str, addr: &str) -> Option<MinIdChange> {
        self.state.write().leave(broker_name, addr, "unregistered")
    }

    /// Whether the last registration of a broker came on this connection.
    pub fn has_broker_on(&self, connection: u64) -> bool {
        let state = self.state.read();
        let sets = state.sets.values();
        let mut members = sets.flat_map(|set| set.members.values().chain(&set.refused));
        members.any(|m| m.connection == connection)
    }

    /// Removes every broker whose last registration came on this connection.
    pub fn connection_closed(&self, connection: u64) -> Vec<MinIdChange> {
        // Most connections belong to clients: the read lock is enough for them.
        if !self.has_broker_on(connection) {
            return Vec::new();
        }
        self.leave_where("its connection closed", |m| m.connection == connection)
    }

    /// Removes every broker that has been silent for longer than its timeout, and notes which sets have no master.
    pub fn evict(&self, now: Instant) -> Vec<MinIdChange> {
        let changes = self.leave_where("silent for too long", |m| {
            now.saturating_duration_since(m.seen) > m.timeout
        });
        for set in self.state.write().sets.values_mut() {
            set.note_outage(now);
        }
        changes
    }

    fn leave_where(&self, why: &str, gone: impl Fn(&super::Member) -> bool) -> Vec<MinIdChange> {
        let mut state = self.state.write();
        for set in state.sets.values_mut() {
            set.refused.retain(|m| !gone(m));
        }
        let leaving: Vec<(String, String)> = state
            .sets
            .iter()
            .flat_map(|(name, set)| set.members.values().map(move |m| (name, m)))
            .filter(|(_, m)| gone(m))
            .map(|(name, m)| (name.clone(), m.addr.clone()))
            .collect();
        leaving
            .into_iter()
            .filter_map(|(name, addr)| state.leave(&name, &addr, why))
            .collect()
    }

    /// BROKER_HEARTBEAT: the broker is alive. False: it is not registered.
    pub fn heartbeat(&self, broker_name: &str, addr: &str, now: Instant) -> bool {
        let mut state = self.state.write();
        let member = state
            .sets
            .get_mut(broker_name)
            .and_then(|s| s.member_mut(addr));
        member.is_some_and(|m| {
            m.seen = now;
            true
        })
    }

    /// QUERY_DATA_VERSION: the version of the broker's last registration, if it is registered. Counts as a heartbeat.
    pub fn data_version(&self, broker_name: &str, addr: &str, now: Instant) -> Option<DataVersion> {
        let mut state = self.state.write();
        let member = state.sets.get_mut(broker_name)?.member_mut(addr)?;
        member.seen = now;
        Some(member.data_version)
    }
}

impl Registrations {
    fn leave(&mut self, broker_name: &str, addr: &str, why: &str) -> Option<MinIdChange> {
        let min_before = self.sets.get(broker_name)?.min_id();
        let (id, ha_addr) = self.remove_member(broker_name, addr)?;
        tracing::info!(broker = broker_name, id, addr, why, "broker left");
        let set = self.sets.get(broker_name)?;
        let mut change = set.min_id_change(broker_name, Some(addr.to_owned()))?;
        if set.enable_acting_master && id == MASTER_ID && !set.has_external_address() {
            self.edit_permissions(broker_name, |p| p & !perm::WRITE);
        }
        change.ha_addr = (id == MASTER_ID).then_some(ha_addr);
        (min_before == Some(id)).then_some(change)
    }

    /// Removes an address from its set, and the topics of the set with its last member. Returns id and HA address.
    pub(super) fn remove_member(&mut self, broker_name: &str, addr: &str) -> Option<(i64, String)> {
        let set = self.sets.get_mut(broker_name)?;
        let id = set.id_of(addr)?;
        let member = set.members.remove(&id)?;
        if set.members.is_empty() {
            self.sets.remove(broker_name);
            self.drop_queues(broker_name, |_| true);
        }
        Some((id, member.ha_addr))
    }

    /// Removes the queues at a set from the topics that `is_dropped` selects. Returns those that have no set left.
    pub(super) fn drop_queues(
        &mut self,
        broker_name: &str,
        is_dropped: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let mut gone = Vec::new();
        self.topics.retain(|topic, brokers| {
            if is_dropped(topic)
                && let Some(dropped) = brokers.remove(broker_name)
            {
                self.bytes -= dropped.bytes();
            }
            if brokers.is_empty() {
                self.bytes -= topic_bytes(topic);
                gone.push(topic.clone());
            }
            !brokers.is_empty()
        });
        gone
    }

    /// Changes the permission of every topic at a set; returns how many topics the set has.
    pub(super) fn edit_permissions(
        &mut self,
        broker_name: &str,
        edit: impl Fn(i32) -> i32,
    ) -> usize {
        let at_set = self
            .topics
            .values_mut()
            .filter_map(|brokers| brokers.get_mut(broker_name));
        at_set.map(|at| at.perm = edit(at.perm)).count()
    }
}
