//! Surveys the members of the set and its backup at the same time.

use raftmq_raft::ChangeError;
use raftmq_raft::rescue::Registered;
use raftmq_remoting::survey::Survey;

use super::BrokerSet;

impl BrokerSet {
    /// Finds where each copy of the log begins and ends. `registered` are the other brokers that the name servers list.
    ///
    /// # Errors
    /// This replica belongs to no set, or stops.
    pub async fn survey(&self, registered: Vec<Registered>) -> Result<Survey, ChangeError> {
        let name = self.config().name.clone();
        // The settings count, and not the applied state: a stale replica may not know that its set uses the bucket.
        let backup = async {
            let (store, cluster_id) = (self.tiered.store.as_ref()?, self.replica.cluster_id()?);
            let own = self.replica.log_end();
            Some(store.survey(&name, &cluster_id, own).await)
        };
        let (survey, backup) = tokio::join!(self.replica.survey(&name, registered), backup);
        let mut survey = survey?;
        survey.others.extend(backup);
        Ok(survey)
    }
}
