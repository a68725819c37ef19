//! Gauges of the replicated set. Every replica reports itself. Only the leader reports the other replicas.

use metrics::gauge;
use raftmq_broker_core::set::BrokerSet;
use raftmq_raft::{ReplicaRole, SetStatus, WITNESS_NAME};
use raftmq_remoting::tls::ServerTls;

/// Sets the gauges in the recorder of this scrape.
pub fn observe(set: &BrokerSet, status: &SetStatus) {
    let role = set.replica.role();
    let flag = |yes: bool| f64::from(u8::from(yes));
    let open = set.config().peer_port_is_open(&role.me.peer_addr);
    gauge!("raftmq_peer_port_open").set(flag(open));
    if let Some(end) = set.tls.get().and_then(ServerTls::expiry) {
        gauge!("raftmq_tls_certificate_expiry_timestamp_seconds").set(end as f64);
    }
    gauge!("raftmq_raft_term").set(role.term as f64);
    gauge!("raftmq_raft_is_leader").set(flag(role.leads()));
    gauge!("raftmq_raft_serving").set(flag(set.replica.is_serving()));
    gauge!("raftmq_raft_has_leader").set(flag(status.leader.is_some()));
    gauge!("raftmq_raft_voters").set(role.voters_with_witness().len() as f64);
    gauge!("raftmq_raft_uncommitted_seconds").set(set.replica.uncommitted_age().as_secs_f64());
    gauge!("raftmq_async_lost_messages").set(set.replica.lost_async_messages() as f64);
    for (member, why) in set.replica.sick_members() {
        gauge!("raftmq_raft_replica_sick", "replica" => member.name, "reason" => why).set(1.0);
    }
    let own = status
        .replicas
        .iter()
        .find(|r| r.member.node_id == role.me.node_id);
    if let Some(own) = own {
        gauge!("raftmq_raft_restricted").set(flag(own.restriction.is_some()));
        for (name, index) in [
            ("raftmq_raft_last_index", own.last),
            ("raftmq_raft_committed_index", own.committed),
            ("raftmq_raft_applied_index", own.applied),
        ] {
            if let Some(index) = index {
                gauge!(name).set(index as f64);
            }
        }
    }
    if !role.leads() {
        return;
    }
    gauge!("raftmq_route_writable").set(flag(!set.has_read_only_route()));
    for (addr, end) in set.name_server_certificates() {
        gauge!("raftmq_name_server_certificate_expiry_timestamp_seconds", "name_server" => addr)
            .set(end as f64);
    }
    let is_single_copy = set
        .replica
        .sync_state_set()
        .is_some_and(|ids| ids.len() == 1);
    gauge!("raftmq_raft_single_copy").set(flag(is_single_copy));
    if let Some(witness) = &status.witness {
        let labels = [("replica", WITNESS_NAME)];
        let reachable = witness.sync_state_set.is_ok();
        gauge!("raftmq_raft_replica_reachable", &labels).set(flag(reachable));
        gauge!("raftmq_raft_replica_voter", &labels).set(1.0);
    }
    if let Some((name, _)) = set.missing_standby() {
        // It gets no message of this set, and the alert needs a series.
        gauge!("raftmq_standby_lag_seconds", &[("replica", name)])
            .set(set.stats.uptime().as_secs_f64());
    }
    for replica in &status.replicas {
        let labels = [("replica", replica.member.name.clone())];
        let reachable = replica.role != ReplicaRole::Unreachable;
        gauge!("raftmq_raft_replica_reachable", &labels).set(flag(reachable));
        gauge!("raftmq_raft_replica_voter", &labels).set(flag(replica.voter));
        gauge!("raftmq_raft_replica_in_sync", &labels).set(flag(replica.in_sync));
        if let Some(ms) = replica.lag_ms.filter(|_| role.is_standby(&replica.member)) {
            gauge!("raftmq_standby_lag_seconds", &labels).set(ms as f64 / 1e3);
        }
        for (name, value) in [
            ("raftmq_raft_replica_lag_messages", replica.lag_messages),
            ("raftmq_raft_replica_lag_ms", replica.lag_ms),
            (
                "raftmq_raft_replica_last_contact_ms",
                replica.last_contact_ms,
            ),
        ] {
            if let Some(value) = value {
                gauge!(name, &labels).set(value as f64);
            }
        }
    }
}
