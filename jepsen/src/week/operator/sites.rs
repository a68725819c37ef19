//! The fourth machine of the layouts `witness` and `standby`: its faults, the loss of the first site, and the failback.

use std::time::{Duration, Instant};

use raftmq_raft::rescue::REPLACED_BY;
use raftmq_remoting::clock::machine_ms;
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::packet::PacketFaults;
use tokio::time::sleep;

use super::recoveries::{ACCEPT, HEALTHY_LAG_MS};
use super::{Operator, REMOTE, TRAFFIC};
use crate::week::cluster::{POLL, RECOVERY_LIMIT, StepError};
use crate::week::history::Schedule;
use crate::week::plan::{FOUNDERS, Step};
use crate::week::settings::Join;

/// The batch job alone sends more than this link carries, so the standby falls behind.
const SLOW_LINK_BYTES: u64 = 200_000;
const SLOW_LINK_DELAY: Duration = Duration::from_millis(150);

impl Operator<'_> {
    /// Neither a witness nor a standby is needed while all voters run, so the clients must go on during the fault.
    pub(super) async fn remote_fault(&self, step: Step) -> Result<(), StepError> {
        let cluster = self.cluster;
        match step {
            Step::KillWitness | Step::KillStandby => cluster.kill(REMOTE),
            Step::WipeWitness | Step::WipeStandby => {
                cluster.kill(REMOTE);
                cluster.wipe(REMOTE)?;
            }
            Step::PowerWitness => {
                cluster.action(&format!("machine {REMOTE} loses power"));
                cluster.machines.lock().cut_power(&[REMOTE])?;
            }
            Step::CutWitness => self.cut_remote_link()?,
            Step::CutStandby => {
                if cluster
                    .has_option("mqadmin", "promoteStandby", "--dry-run")
                    .await?
                {
                    cluster
                        .mqadmin(&format!("{} --dry-run", self.promotion()))
                        .await?;
                }
                self.cut_remote_link()?;
                sleep(TRAFFIC).await;
                if cluster
                    .try_mqadmin(&format!("{} -y", self.promotion()))
                    .await?
                    .status
                    .success()
                {
                    return Err(StepError::Product(
                        "promoteStandby succeeds beside running leaders".to_owned(),
                    ));
                }
            }
            Step::SlowStandby => {
                cluster.action(&format!("the link to machine {REMOTE} is slow"));
                let faults = PacketFaults {
                    delay: SLOW_LINK_DELAY,
                    bytes_per_second: SLOW_LINK_BYTES,
                    ..PacketFaults::default()
                };
                (cluster.machines.lock()).disturb(REMOTE, 0..FOUNDERS, faults)?;
            }
            _ => unreachable!("{step} is no fault of the fourth machine"),
        }
        sleep(TRAFFIC).await;
        let is_healthy = !self.model.is_degraded();
        if is_healthy {
            self.require_progress(&format!("during {step}")).await?;
            self.end_machine_faults().await?;
        }
        if !cluster.is_started(REMOTE) {
            cluster.start(REMOTE)?;
        }
        Ok(())
    }

    fn cut_remote_link(&self) -> Result<(), TestbedError> {
        let (first_site, remote) = self.sites();
        self.cluster.action(&format!(
            "machine {remote} is cut off from the other brokers"
        ));
        let mut others = first_site.into_iter();
        others.try_for_each(|other| {
            self.cluster
                .machines
                .lock()
                .cut_off(remote, other..other + 1)
        })
    }

    fn sites(&self) -> ([usize; FOUNDERS], usize) {
        self.cluster.settings.lock().sites
    }

    fn promotion(&self) -> String {
        format!(
            "promoteStandby -n {}",
            self.cluster.name_server(self.sites().1)
        )
    }

    /// `check` has claimed nothing here, so a stall is a failure of the step.
    async fn require_progress(&self, when: &str) -> Result<(), StepError> {
        match self.verify_progress(Schedule::Always).await {
            Err(StepError::FalseClaim(why)) => {
                let why = why.trim_start_matches("check has no warning, but ");
                Err(StepError::Product(format!("{when}, {why}")))
            }
            done => done,
        }
    }

    /// Loses the first site, promotes the standby, and returns to three empty machines. [`Step::LoseSite`] describes the variants.
    pub(super) async fn lose_site(&mut self, step: Step, variant: usize) -> Result<(), StepError> {
        let in_sync_ms = match self.model.is_degraded() {
            true => self.healthy_ms,
            false => machine_ms(),
        };
        self.promote_standby(step, in_sync_ms).await?;
        // The failback also follows a stall, because the old directories must not start again.
        let served = self.require_progress("after promoteStandby").await;
        let ([a, b, c], standby) = self.sites();
        match variant {
            1 if served.is_ok() => self.start_old_site().await?,
            2 if served.is_ok() => {
                self.join(Join::FirstHost, ([standby, a, b], c)).await?;
                self.require_progress("at the second site").await?;
                self.promote_standby(step, machine_ms()).await?;
                return self.join(Join::FirstHost, ([c, a, b], standby)).await;
            }
            _ => {}
        }
        served.and(self.join(Join::Standby, self.sites()).await)
    }

    /// The old machines learn of their successor, and then restart while it is down. They must acknowledge no message, because
    /// the operator empties their disks afterwards.
    async fn start_old_site(&self) -> Result<(), StepError> {
        let (cluster, (first_site, standby)) = (self.cluster, self.sites());
        self.end_machine_faults().await?;
        cluster.settings.lock().join = None;
        cluster.start_each(&first_site)?;
        sleep(2 * TRAFFIC).await;
        self.wait_for_replaced_marks(&first_site).await;
        cluster.kill(standby);
        cluster.kill_each(&first_site);
        // Name servers that have never seen the successor leave the fence to the replicas.
        for machine in first_site {
            cluster.remove(machine, &cluster.store(machine).join("namesrv"))?;
        }
        cluster.start_each(&first_site)?;
        sleep(3 * TRAFFIC).await;
        cluster.kill_each(&first_site);
        Ok(cluster.start(standby)?)
    }

    /// A replica that has not yet met a name server cannot know of its successor, and a busy machine starts its sets late. A
    /// missing mark is no error here, because the checker judges what the old site acknowledges.
    async fn wait_for_replaced_marks(&self, machines: &[usize]) {
        let has_marks = |machine: &usize| {
            let mut dirs = (self.sets.iter()).map(|set| self.cluster.set_dir(*machine, set));
            dirs.all(|dir| dir.join(REPLACED_BY).exists())
        };
        let began = Instant::now();
        while !machines.iter().all(has_marks) && began.elapsed() < RECOVERY_LIMIT {
            sleep(POLL).await;
        }
    }

    /// Empties the lost machines, and starts all with the lines for these sites.
    async fn join(&self, join: Join, sites: ([usize; FOUNDERS], usize)) -> Result<(), StepError> {
        let (cluster, (lost, promoted)) = (self.cluster, self.sites());
        lost.iter().try_for_each(|machine| cluster.wipe(*machine))?;
        self.end_machine_faults().await?;
        cluster.settings.lock().join = Some(join);
        cluster.settings.lock().sites = sites;
        if join == Join::FirstHost {
            cluster.kill(promoted);
            cluster.start(promoted)?;
        }
        cluster.start_each(&lost)?;
        for set in &self.sets {
            for machine in sites.0 {
                self.wait_for_replica(set, machine, true).await?;
            }
        }
        self.wait_for_standby().await
    }

    async fn promote_standby(&mut self, step: Step, in_sync_ms: i64) -> Result<(), StepError> {
        let (cluster, (first_site, _)) = (self.cluster, self.sites());
        if step == Step::CutSite {
            // The standby gets messages that the stopped groups have not read.
            sleep(TRAFFIC).await;
        }
        // A lost site is silent: it does not even refuse connections.
        self.cut_remote_link()?;
        if step == Step::CutSite {
            // Their retries are lost, and the consumers keep running.
            self.clients.run_groups(Schedule::Sometimes).await?;
            // The first site goes on acknowledging messages until the operator fences it.
            sleep(TRAFFIC).await;
            cluster.kill_each(&first_site);
        } else {
            cluster.action("the first site loses power");
            cluster.machines.lock().cut_power(&first_site)?;
            sleep(TRAFFIC).await;
        }
        let promote = format!("{} -y", self.promotion());
        let mut output = cluster.try_mqadmin(&promote).await?;
        if !output.status.success() && output.text.contains(ACCEPT) {
            output = cluster.try_mqadmin(&format!("{promote} {ACCEPT}")).await?;
        }
        let text = output.required()?;
        self.allow_announced_loss(&text, in_sync_ms - HEALTHY_LAG_MS, "promoteStandby");
        if !text.contains(" --join") {
            let why = "promoteStandby prints no line for the first site".to_owned();
            return Err(StepError::Product(why));
        }
        Ok(())
    }

    /// Waits until the standby, if there is one, is a member without a vote of every set.
    pub(super) async fn wait_for_standby(&self) -> Result<(), StepError> {
        if !self.model.has_standby() {
            return Ok(());
        }
        let began = Instant::now();
        for set in &self.sets {
            while self
                .wait_for_replica(set, self.sites().1, false)
                .await?
                .voter
            {
                if began.elapsed() > RECOVERY_LIMIT {
                    return Err(StepError::Product(format!("the standby votes in {set}")));
                }
            }
        }
        Ok(())
    }

    /// As [`Self::in_turn`], followed by a running standby, which needs the same settings and binary.
    pub(super) fn restart_order(&self, first: usize) -> Vec<usize> {
        let mut machines = self.in_turn(first);
        if self.model.has_standby() && self.cluster.is_started(REMOTE) {
            machines.push(REMOTE);
        }
        machines
    }
}
