//! The requests of an operator to a replica.

use raftmq_raft::{ChangeError, Replica};

/// A change of the members. The numbers are node ids.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Change {
    AddVoter(u64),
    Remove {
        id: u64,
        force: bool,
    },
    /// The master of a pair hands over to this slave.
    Swap(u64),
    /// The slave of a pair becomes the master of a new generation, at its next start.
    PromoteSlave,
}

impl Change {
    pub async fn request(self, replica: Replica) -> Result<(), ChangeError> {
        match self {
            Self::AddVoter(id) => replica.add_voter(&id.to_string()).await,
            Self::Remove { id, force } => replica.remove_replica(&id.to_string(), force).await,
            Self::Swap(id) => replica
                .transfer_leader(Some(&id.to_string()))
                .await
                .map(drop),
            Self::PromoteSlave => {
                let cluster_id = replica.cluster_id().unwrap_or_default();
                let survey = replica.survey(replica.group_name(), Vec::new()).await?;
                // The master is silent, so the survey cannot rule out a loss. The oracle still demands every SEND_OK.
                replica.promote_slave_after(survey, &cluster_id, true).await
            }
        }
    }
}
