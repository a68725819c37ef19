//! Verifies what `mqadmin check` says. When it finds nothing wrong, every producer and every group must make progress, and the
//! reported lags must be true. It must warn while a replica is missing. Clients must also make progress during the faults that the
//! cluster is meant to tolerate.

use std::time::{Duration, Instant};

use raftmq_remoting::clock::machine_ms;
use tokio::time::sleep;

use super::{ASYNC_FLUSH, Operator, SETTINGS, TRAFFIC};
use crate::week::checker::Messages;
use crate::week::cluster::{CLUSTER, Cluster, Output, POLL, RECOVERY_LIMIT, StepError};
use crate::week::history::{Entry, Event, GROUPS, Schedule, Topic, workloads};
use crate::week::plan::Step;
use crate::week::plan::model::Model;
use crate::week::plan::setup::Feature;

/// The group whose lag is verified. It is stopped, and its offsets are those of its last commit.
const LAGGING_GROUP: &str = "slow-push";
/// A producer tries each send so often, and every try may be stored.
const TRIES: usize = 3;
/// `check` reports a failed read of the bucket for 60 s, which is the whole time that a cluster gets to become healthy.
const FAILED_READ_MARGIN: Duration = Duration::from_secs(10);

/// Parts of the warnings that the manual announces for a cluster that works.
fn expected_warnings(cluster: &Cluster, model: &Model) -> Vec<&'static str> {
    let mut parts = Vec::new();
    if cluster.has(Feature::MasterFlushes) {
        parts.push("flushDiskType");
    }
    if cluster.has(Feature::MixedTimeouts) {
        parts.push("electionTimeoutMaxMs");
    }
    if model.has_done(Step::Abandon) || model.generation > 0 {
        parts.push("they were deleted before it had consumed them");
    }
    if model.has_done(Step::DamageBackup) || model.has_done(Step::LoseObject) {
        parts.push("lost or damaged");
    }
    // A power cut or an asynchronous fail-over may take messages that the standby has. The history allows their loss, so they are not sent again.
    if model.has_done(Step::PowerAll)
        || model.has_done(Step::Power)
        || cluster.has(Feature::AsyncMaster)
    {
        parts.push("that the first site has lost");
    }
    if model.is_upgrading {
        parts.push("the replicas run different versions");
    }
    parts
}

/// Runs `mqadmin check` once. Returns its output if it has a finding that is not expected.
async fn findings(
    cluster: &Cluster,
    model: &Model,
    sets: &[&str],
) -> Result<Option<Output>, StepError> {
    cluster.check_processes()?;
    let output = cluster
        .try_mqadmin(&format!("check -b {}", sets.join(" -b ")))
        .await?;
    let expected = expected_warnings(cluster, model);
    let is_expected = |line: &str| expected.iter().any(|part| line.contains(part));
    let mut warnings = output
        .text
        .lines()
        .filter(|line| line.starts_with("WARN"))
        .peekable();
    let has_only_expected =
        output.status.code() == Some(1) && warnings.peek().is_some() && warnings.all(is_expected);
    Ok((!output.status.success() && !has_only_expected).then_some(output))
}

/// Waits until `mqadmin check` has no finding, and every broker has joined. `check` cannot know of one that has not.
pub async fn wait_until_healthy(
    cluster: &Cluster,
    model: &Model,
    sets: &[&str],
    limit: Duration,
) -> Result<(), StepError> {
    let began = Instant::now();
    loop {
        sleep(POLL).await;
        let mut why = None;
        for machine in model.running() {
            why = why.or(cluster.first_replica(machine).await.err());
        }
        let finding = findings(cluster, model, sets).await?;
        let is_about_reads = |output: &Output| {
            let mut warnings = output.notable().filter(|line| !line.starts_with("NOTE"));
            warnings.all(|line| line.contains("cannot read cold messages"))
        };
        let limit = match why.is_none() && finding.as_ref().is_some_and(is_about_reads) {
            true => limit + FAILED_READ_MARGIN,
            false => limit,
        };
        match finding.map(|output| output.failure()).or(why) {
            None => return Ok(()),
            Some(why) if began.elapsed() > limit => {
                let why = format!("not healthy within {} s: {why}", limit.as_secs());
                return Err(StepError::Product(why));
            }
            Some(_) => {}
        }
    }
}

impl Operator<'_> {
    /// Ends a step. On a cluster that is not degraded, `check` has passed just before.
    pub(super) async fn check_claims(&mut self, slow_groups_work: bool) -> Result<(), StepError> {
        let schedule = match slow_groups_work {
            true => Schedule::Sometimes,
            false => Schedule::Always,
        };
        if self.model.is_degraded() {
            self.clients.run_groups(schedule).await?;
            sleep(TRAFFIC).await;
            let is_called_healthy = self.is_called_healthy().await?;
            if is_called_healthy && self.model.lacks_a_replica() {
                // The week goes on: the cluster itself is as the model expects it.
                let error = "check has no warning, but a replica is missing".to_owned();
                self.history.add(Event::FalseClaim { step: None, error });
            }
            if !is_called_healthy && !self.must_serve() {
                return Ok(());
            }
        } else {
            self.verify_settings().await?;
            self.verify_lag().await?;
            self.clients.run_groups(schedule).await?;
        }
        self.verify_progress(schedule).await
    }

    fn must_serve(&self) -> bool {
        (self.model).must_serve(self.cluster.has(Feature::AsyncMaster))
    }

    async fn is_called_healthy(&self) -> Result<bool, StepError> {
        Ok(findings(self.cluster, &self.model, &self.sets)
            .await?
            .is_none())
    }

    /// A change of settings is an entry of the log, so a loss that may take a message may take it, too.
    fn may_have_lost_settings(&self) -> bool {
        self.history.read(|all| {
            let is_change = |entry: &&Entry| {
                matches!(
                    entry.event,
                    Event::StepBegan {
                        step: Step::ChangeSettings,
                        ..
                    }
                )
            };
            let Some(change) = all.iter().rfind(is_change) else {
                return false;
            };
            all.iter().any(|entry| match &entry.event {
                Event::MayLose(loss) => {
                    loss.reason == ASYNC_FLUSH
                        && (loss.from_ms..=loss.until_ms).contains(&change.ms)
                }
                _ => false,
            })
        })
    }

    async fn verify_settings(&self) -> Result<(), StepError> {
        if self.may_have_lost_settings() {
            return Ok(());
        }
        for set in self
            .sets
            .iter()
            .filter(|_| self.model.has_done(Step::ChangeSettings))
        {
            let get = format!("getBrokerConfig -b {set}");
            let shown = self.cluster.mqadmin(&get).await?.replace(' ', "");
            for (key, value) in SETTINGS {
                let wanted = format!("{key}={value}");
                if !shown.lines().any(|line| line == wanted) {
                    return Err(StepError::Product(format!("{set} does not have {wanted}")));
                }
            }
        }
        Ok(())
    }

    async fn verify_lag(&self) -> Result<(), StepError> {
        let (topic, began_ms) = (Topic::Plain, machine_ms());
        let reported = self.cluster.look_up(async |admin| {
            let (mut lag, masters) = (0, admin.masters(CLUSTER).await?);
            for (_, addr) in &masters {
                let stats = admin
                    .consume_stats_at(addr, LAGGING_GROUP, Some(topic.name()))
                    .await?;
                let queues = stats.offset_table.values();
                lag += queues
                    .map(|q| q.broker_offset - q.consumer_offset)
                    .sum::<i64>();
            }
            Ok((masters.len() == self.sets.len()).then_some(lag))
        });
        // A leader may hand over at any time. A refusal claims nothing.
        let Ok(Some(reported)) = reported.await else {
            return Ok(());
        };
        let (least, most) = self.history.read(|all| {
            let messages = Messages::of(all);
            let unconsumed = messages.unreceived(LAGGING_GROUP, topic, began_ms);
            (unconsumed as i64, (TRIES * messages.sent_to(topic)) as i64)
        });
        match (least..=most).contains(&reported) {
            true => Ok(()),
            false => Err(StepError::FalseClaim(format!(
                "the lag of {LAGGING_GROUP} is reported as {reported}, and is between {least} and {most}"
            ))),
        }
    }

    pub(super) async fn verify_progress(&self, schedule: Schedule) -> Result<(), StepError> {
        match self.wait_for_progress(schedule).await {
            None => Ok(()),
            // A lasting fault may have got worse meanwhile.
            Some(why) if self.model.is_degraded() && !self.is_called_healthy().await? => {
                match self.must_serve() {
                    true => Err(StepError::Product(format!(
                        "the fault is tolerable, but {why}"
                    ))),
                    false => Ok(()),
                }
            }
            Some(why) => Err(StepError::FalseClaim(format!(
                "check has no warning, but {why}"
            ))),
        }
    }

    /// Every producer must get an acknowledgement, and every running group the messages that need no timer and no check. Returns what
    /// is still missing at the time limit.
    pub(super) async fn wait_for_progress(&self, schedule: Schedule) -> Option<String> {
        let (from, began, began_ms) = (self.history.read(<[_]>::len), Instant::now(), machine_ms());
        loop {
            sleep(POLL).await;
            let stalled = self.history.read(|all| {
                let served = Messages::of(&all[from..]).workloads();
                if let Some(workload) = workloads().find(|workload| !served.contains(workload)) {
                    return Some(format!("the sends of {workload:?} fail"));
                }
                let messages = Messages::of(all);
                let running = GROUPS.iter().filter(|group| group.schedule <= schedule);
                let mut pairs = running.flat_map(|g| g.topics.iter().map(|topic| (g.name, *topic)));
                pairs.find_map(|(group, topic)| {
                    let count = messages.unreceived(group, topic, began_ms);
                    let is_stalled = count > 0 && [Topic::Plain, Topic::Fifo].contains(&topic);
                    is_stalled.then(|| {
                        format!("{group} does not get {count} messages of {}", topic.name())
                    })
                })
            });
            if stalled.is_none() || began.elapsed() >= RECOVERY_LIMIT {
                return stalled;
            }
        }
    }
}
