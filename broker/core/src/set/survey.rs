//! Surveys the members of the set and its backup at the same time.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_raft::ChangeError;
use raftmq_raft::rescue::Registered;
use raftmq_remoting::survey::{CopyState, LogCopy, Survey};
use raftmq_tiered::retention::Retention;

use super::BrokerSet;
use super::settings::stored_reserved_hours;

/// A promotion that follows a survey within this time does not wait for the silent members again.
const FRESH: Duration = Duration::from_secs(5);

/// The last survey of a standby, and when it ended.
pub(super) type LastSurvey = Mutex<Option<(Instant, Survey)>>;

impl BrokerSet {
    /// Returns the survey that this standby has just taken, once.
    pub(super) fn take_fresh_survey(&self) -> Option<Survey> {
        let (ended, survey) = self.last_survey.lock().take()?;
        (ended.elapsed() < FRESH).then_some(survey)
    }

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
        if survey.own.standby {
            let is_down = |copy: &&LogCopy| {
                copy.is_backup && matches!(copy.state, CopyState::Silent | CopyState::Unreadable)
            };
            let failure = survey
                .others
                .iter()
                .find(is_down)
                .map(|copy| copy.why.as_str());
            let problem = self.tiered.why_cold_messages_are_unreadable(failure);
            survey.own.bucket_problem = problem.unwrap_or_default();
            survey.own.cannot_restart = self.tiered.check_restart().err().unwrap_or_default();
            survey.own.shorter_retention = self.shorter_retention().unwrap_or_default();
            *self.last_survey.lock() = Some((Instant::now(), survey.clone()));
        }
        Ok(survey)
    }

    /// Returns a warning if messages would expire sooner by this replica's settings, which count once it is no standby.
    fn shorter_retention(&self) -> Option<String> {
        let config = self.config();
        let hours = |times: Retention| times.default_ms as f64 / 3_600_000.0;
        let (key, kept, own) = match self.tiered.is_attached() {
            true => (
                "tieredStoreFileReservedTime",
                hours(Retention::stored(self.state())?),
                hours(Retention::of_settings(&self.tiered.settings())),
            ),
            false => (
                "fileReservedTime",
                f64::from(stored_reserved_hours(self)?),
                f64::from(config.file_reserved_hours),
            ),
        };
        let name = &config.name;
        (own < kept).then(|| {
            format!(
                "{name} has kept messages for {kept} h, but the standby's settings say {own} h. The longer time applies while it \
                 leads as a standby. To make that permanent, run this after the promotion: mqadmin updateBrokerConfig -b {name} -k {key} -v {kept}"
            )
        })
    }
}
