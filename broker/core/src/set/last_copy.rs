//! Protects the oldest messages while only an unreachable replica can have them. The replica's own check before a removal
//! compares the logs of those members that respond.

use raftmq_raft::{ChangeError, ReplicaRole, ReplicaStatus};

use super::BrokerSet;

impl BrokerSet {
    /// Refuses the removal of a replica, by name or node id, after which consumers might skip unexpired messages.
    pub(super) async fn check_not_last_copy(&self, replica: &str) -> Result<(), ChangeError> {
        if !self.replica.lacks_messages() {
            return Ok(());
        }
        let all = self.replica.set_status().await.replicas;
        let role = self.replica.role();
        let own = all.iter().find(|one| one.member.node_id == role.me.node_id);
        let (Ok(leaving), Some(own)) = (role.find(replica), own) else {
            return Ok(());
        };
        let is_down = |one: &ReplicaStatus| one.role == ReplicaRole::Unreachable;
        let has_them = |one: &ReplicaStatus| {
            !is_down(one)
                && !one.lacks_messages
                && one.log_start < own.log_start
                && one.applied_position >= own.log_start
        };
        // Nothing shows which of several unreachable replicas has them.
        let may_have_them =
            |one: &ReplicaStatus| is_down(one) && one.member.node_id == leaving.node_id;
        if own.lacks_messages && all.iter().any(may_have_them) && !all.iter().any(has_them) {
            return Err(ChangeError::Refused(format!(
                "{} is unreachable, and no reachable replica has the oldest messages: start it, or give these messages up with \
                 `mqadmin removeReplica --accept-data-loss`",
                leaving.name
            )));
        }
        Ok(())
    }
}
