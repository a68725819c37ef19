//! The state of a broker set, RaftMQ's own: the answer to RAFT_STATUS (7001) and, after a change, to 7002-7005 and 7008.

use std::collections::BTreeMap;

use super::{named, shapes};
use crate::layout::{AckLevel, Guarantees, Layout, ListedReplica, SendRule};

named! {
    /// The role of a replica.
    pub enum RaftRole {
        /// The replica that reports this gets no answer from it.
        #[default]
        Unreachable = "unreachable",
        Leader = "leader",
        Follower = "follower",
        /// Gets the log and does not vote.
        Learner = "learner",
        Candidate = "candidate",
    }
}

shapes! {
    /// A broker set as one of its replicas sees it.
    #[derive(Default)]
    pub struct RaftStatus {
        /// Broker name.
        set: String,
        cluster: String,
        /// Made when the set was founded; empty before.
        cluster_id: String,
        term: u64,
        /// Node id; 0: no leader is known.
        leader_id: u64,
        /// Empty: no leader is known.
        leader_name: String,
        /// Name of the replica that reports this.
        answered_by: String,
        /// Node ids.
        voters: Vec<u64>,
        /// Node ids of the voters whose lag is small. Only a leader knows them.
        in_sync: Vec<u64>,
        replicas: Vec<RaftReplica>,
        /// The set's version: what its members may write. Raised by RAFT_FINALIZE_UPGRADE.
        set_version: u32,
        /// Voters that the set should have. 0: as many as it has.
        wanted_voters: u32,
        /// Name of the replica to which the leader hands over next, without an operator. Empty: to none, or this replica does
        /// not lead.
        next_leader: String,
        /// Why; a sentence.
        next_leader_why: String,
        /// The settings that hold for all replicas whatever their files say, such as `flushDiskType=SYNC_FLUSH`.
        promised: BTreeMap<String, String>,
        /// A send gets SEND_OK only with a second copy, even if the set has one member.
        needs_second_copy: bool,
        /// The set, or one from which it was made, has had a slave.
        had_slave: bool,
        /// The further voter of a set with two replicas. It is in neither `voters` nor `replicas`.
        #[serde(skip_serializing_if = "Option::is_none")]
        witness: Option<RaftWitness>,
        /// The address of the witness in the settings of the replica that responds.
        #[serde(skip_serializing_if = "Option::is_none")]
        configured_witness: Option<String>,
    }

    /// The witness of a set: it votes, and stores no messages.
    #[derive(Default)]
    pub struct RaftWitness {
        node_id: u64,
        addr: String,
        reachable: bool,
        /// Why it is not reachable.
        error: String,
        /// Node ids of the replicas that have every committed entry. It votes for these only.
        sync_state_set: Vec<u64>,
        /// It has heard a leader within the election timeout.
        has_leader: bool,
    }

    /// One replica. Indexes count log entries, positions bytes of the log; -1 stands for what is not known.
    pub struct RaftReplica {
        node_id: u64,
        name: String,
        /// Its id at the name servers while it is a follower, from 1 on.
        broker_id: i64,
        client_addr: String,
        peer_addr: String,
        role: RaftRole,
        reachable: bool,
        voter: bool,
        in_sync: bool,
        term: u64,
        last_index: i64,
        committed_index: i64,
        applied_index: i64,
        last_position: i64,
        applied_position: i64,
        /// Its lag behind the leader, in messages.
        lag_messages: i64,
        lag_ms: i64,
        /// Time since the leader last heard from it.
        last_contact_ms: i64,
        /// Why it may not vote or lead; empty: it may.
        restriction: String,
        /// The set's version as it has applied it.
        set_version: i64,
        /// The newest set version its program knows.
        newest_version: i64,
        /// `rack` of its process; empty: not set, or not known.
        rack: String,
        /// An operator has drained it: it does not lead until it restarts.
        drained: bool,
        /// It runs with `brokerRole=SLAVE`.
        slave: bool,
        /// It runs with `raftStandby=true`.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        standby: bool,
        /// The position at which its log begins.
        log_start: i64,
        /// Its log begins after messages that the set keeps, and they have not expired.
        lacks_oldest_messages: bool,
        /// The set has access control and its file does not, so it serves no client by itself.
        lacks_access_control: bool,
        /// Its values of the settings that should be equal on all replicas. Empty: they are not known.
        settings: BTreeMap<String, String>,
    }
}

impl RaftStatus {
    /// Whether the set is a master with slaves that do not vote.
    pub fn is_pair(&self) -> bool {
        self.layout().is_pair()
    }

    /// A status does not show the halves of a joint membership.
    pub fn layout(&self) -> Layout<'_> {
        let replicas = self.replicas.iter().map(|one| ListedReplica {
            node_id: one.node_id,
            peer_addr: &one.peer_addr,
            votes: self.voters.contains(&one.node_id),
            slave: one.slave,
            standby: one.standby,
        });
        Layout::new(
            replicas,
            self.witness
                .as_ref()
                .map(|one| (one.node_id, one.addr.as_str())),
        )
    }

    /// Whether the replica or the witness with this id responds.
    pub fn is_reachable(&self, node_id: u64) -> bool {
        self.replicas
            .iter()
            .any(|one| one.node_id == node_id && one.reachable)
            || self
                .witness
                .iter()
                .any(|one| one.node_id == node_id && one.reachable)
    }

    /// The leader's rule for sends, from the settings that it reports.
    pub fn send_rule(&self) -> SendRule {
        let leader = self
            .replicas
            .iter()
            .find(|one| one.node_id == self.leader_id);
        // A slave that leads has no level of its own, and uses that of its master.
        let setting = |key: &str| {
            let mut replicas = leader.into_iter().chain(&self.replicas);
            replicas
                .find_map(|one| one.settings.get(key))
                .or(self.promised.get(key))
                .map_or("", String::as_str)
        };
        self.layout().send_rule(Guarantees {
            ack: match setting("ackQuorum") {
                "leader" => AckLevel::Leader,
                "majority" => AckLevel::Majority,
                "all" => AckLevel::All,
                _ if setting("allAckInSyncStateSet") == "true" => AckLevel::All,
                _ if setting("brokerRole") == "ASYNC_MASTER" => AckLevel::Leader,
                _ => AckLevel::Majority,
            },
            needs_second_copy: self.needs_second_copy,
            min_in_sync: setting("minInSyncReplicas").parse().unwrap_or(1),
            expects_witness: self.configured_witness.is_some(),
        })
    }
}

/// A replica that is unreachable, and of which nothing is known.
impl Default for RaftReplica {
    fn default() -> Self {
        Self {
            node_id: 0,
            name: String::new(),
            broker_id: -1,
            client_addr: String::new(),
            peer_addr: String::new(),
            role: RaftRole::Unreachable,
            reachable: false,
            voter: false,
            in_sync: false,
            term: 0,
            last_index: -1,
            committed_index: -1,
            applied_index: -1,
            last_position: -1,
            applied_position: -1,
            lag_messages: -1,
            lag_ms: -1,
            last_contact_ms: -1,
            restriction: String::new(),
            set_version: -1,
            newest_version: -1,
            rack: String::new(),
            drained: false,
            slave: false,
            standby: false,
            log_start: -1,
            lacks_oldest_messages: false,
            lacks_access_control: false,
            settings: BTreeMap::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;

    #[test]
    fn what_is_missing_is_unknown() {
        let text = br#"{"set":"a","leaderId":7,"inSync":[7],"replicas":[{"nodeId":7,"role":"leader","inSync":true,"lagMs":0}]}"#;
        let status: RaftStatus = json::from_slice(text).unwrap();
        let leader = RaftReplica {
            node_id: 7,
            role: RaftRole::Leader,
            in_sync: true,
            lag_ms: 0,
            ..Default::default()
        };
        assert_eq!((leader.last_index, leader.lag_messages), (-1, -1));
        assert_eq!((status.leader_id, &status.replicas[..]), (7, &[leader][..]));
        let again = json::to_bytes(&status);
        assert_eq!(json::from_slice::<RaftStatus>(&again).unwrap(), status);
    }
}
