//! RaftMQ's own requests about a broker set: leader and members. Replicas go by name (`n0`) or node id. RAFT_STATUS (7001)
//! and RAFT_FINALIZE_UPGRADE (7005) have no fields. Each is answered with a [`crate::body::RaftStatus`].

use crate::headers;

headers! {
    /// RAFT_TRANSFER_LEADER (7002).
    pub struct RaftTransferLeaderRequestHeader {
        /// Empty: the one that can best lead.
        replica: String = "replica",
    }

    /// RAFT_ADD_REPLICA (7003): makes a learner a voter.
    pub struct RaftAddReplicaRequestHeader {
        replica: String = "replica" required,
    }

    /// RAFT_REMOVE_REPLICA (7004).
    pub struct RaftRemoveReplicaRequestHeader {
        replica: String = "replica" required,
        /// Remove it although not all of the voters that remain answer; a majority of them must.
        force: bool = "force",
    }

    /// Further fields of REGISTER_BROKER, by which a name server tells two sets with one name apart, and chooses one.
    pub struct SetClaimHeader {
        /// Made when the set was founded. Empty: the broker is RocketMQ's.
        set_id: String = "__RAFTMQ_SET_ID",
        /// The set has had a leader lately.
        has_leader: bool = "__RAFTMQ_HAS_LEADER",
        /// 0 for a set that was founded empty. That of a restored set is higher than its predecessor's.
        generation: i64 = "__RAFTMQ_GENERATION",
        /// Its log has had a message.
        has_messages: bool = "__RAFTMQ_HAS_MESSAGES",
        /// Ms since 1970. 0: before sets noted it.
        founded_ms: i64 = "__RAFTMQ_FOUNDED_MS",
        /// Its voters and learners, or those of a set that it has replaced if they were more. 0: the broker does not say.
        members: i64 = "__RAFTMQ_MEMBERS",
    }
}
