//! The fourth machine of the layouts `witness` and `standby`: its faults, the loss of the first site, and the failback.

use std::time::{Duration, Instant};

use raftmq_remoting::clock::machine_ms;
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::packet::PacketFaults;
use tokio::time::sleep;

use super::recoveries::{ACCEPT, HEALTHY_LAG_MS};
use super::{Operator, REMOTE, TRAFFIC};
use crate::week::cluster::{RECOVERY_LIMIT, StepError};
use crate::week::history::Schedule;
use crate::week::plan::{FOUNDERS, Step};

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
            Step::CutWitness | Step::CutStandby => self.cut_remote_link()?,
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
        let text = format!("machine {REMOTE} is cut off from the other brokers");
        self.cluster.action(&text);
        self.cluster.machines.lock().cut_off(REMOTE, 0..FOUNDERS)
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

    /// Loses the first site, promotes the standby, and returns to three empty machines.
    pub(super) async fn lose_site(&self, step: Step) -> Result<(), StepError> {
        let (cluster, first_site) = (self.cluster, Vec::from_iter(0..FOUNDERS));
        let in_sync_ms = match self.model.is_degraded() {
            true => self.healthy_ms,
            false => machine_ms(),
        };
        // A lost site is silent: it does not even refuse connections.
        self.cut_remote_link()?;
        if step == Step::CutSite {
            // The first site goes on acknowledging messages until the operator fences it.
            sleep(TRAFFIC).await;
            cluster.kill_each(&first_site);
        } else {
            cluster.action("the first site loses power");
            cluster.machines.lock().cut_power(&first_site)?;
            sleep(TRAFFIC).await;
        }
        let promote = format!("promoteStandby -n {} -y", cluster.name_server(REMOTE));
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
        let served = self.require_progress("after promoteStandby").await;

        // The failback also follows a stall, because the old directories must not start again.
        for &machine in &first_site {
            cluster.wipe(machine)?;
        }
        self.end_machine_faults().await?;
        cluster.settings.lock().joins_standby = true;
        cluster.start_each(&first_site)?;
        served?;
        for set in &self.sets {
            for &machine in &first_site {
                self.wait_for_replica(set, machine, true).await?;
            }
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
            while self.wait_for_replica(set, REMOTE, false).await?.voter {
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
