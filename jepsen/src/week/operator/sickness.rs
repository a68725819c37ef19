//! Makes one machine of a healthy cluster sick, demands what `docs/members.md` promises meanwhile, and repairs the machine.

use std::time::{Duration, Instant};

use raftmq_remoting::clock::machine_ms;
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::packet::PacketFaults;
use raftmq_testbed::machines::Machines;
use tokio::time::sleep;

use super::{Operator, TRAFFIC};
use crate::week::cluster::{MACHINES, POLL, RECOVERY_LIMIT, StepError};
use crate::week::history::Schedule;
use crate::week::plan::FOUNDERS;
use crate::week::plan::sickness::{SickFault, Sickness};

/// A fault that makes nobody sick lasts at least so long, which is longer than a verdict would take.
const UNJUDGED: Duration = Duration::from_secs(20);

impl Operator<'_> {
    pub fn is_degraded(&self) -> bool {
        self.model.is_degraded()
    }

    /// It does not wait for the leaderships to return, because a probation takes up to 30 minutes.
    pub async fn sickness(&mut self, sickness: Sickness) -> Result<(), StepError> {
        let (cluster, Sickness { fault, machine }) = (self.cluster, sickness);
        self.clients.run_groups(Schedule::Always).await?;
        self.begin_phase(format!("sick: {sickness}"));
        let observed = tokio::select! {
            biased;
            Err(error) = self.make_sick(sickness) => return Err(error.into()),
            observed = self.observe_sickness(sickness) => observed,
        };
        cluster.check_processes()?;
        match fault {
            SickFault::Stalls => cluster.hold(machine, false),
            // The calls that hang end only with their process.
            SickFault::FsyncHangs => cluster.kill(machine),
            SickFault::PacketLoss | SickFault::LargePackets | SickFault::CutLink => {}
        }
        self.allow_unreplicated_loss();
        observed?;
        self.heal().await?;
        self.check_claims(false).await
    }

    /// Stalls last while this future is polled.
    async fn make_sick(&self, Sickness { fault, machine }: Sickness) -> Result<(), TestbedError> {
        let machines = &self.cluster.machines;
        match fault {
            SickFault::Stalls => loop {
                for (is_stalled, ms) in [(true, 180), (false, 20)] {
                    if let Some(process) = machines.lock().process(machine) {
                        process.hold(is_stalled);
                    }
                    sleep(Duration::from_millis(ms)).await;
                }
            },
            SickFault::FsyncHangs => self.cluster.hang_fsyncs(machine),
            SickFault::PacketLoss => {
                let faults = PacketFaults {
                    loss: 0.2,
                    ..PacketFaults::default()
                };
                machines.lock().disturb(machine, 0..MACHINES, faults)
            }
            SickFault::LargePackets => machines.lock().drop_larger_than(machine, 0..MACHINES, 1400),
            SickFault::CutLink => {
                let peer = (machine + 1) % self.model.machines;
                machines.lock().cut_off(machine, peer..peer + 1)
            }
        }
    }

    async fn observe_sickness(&self, sickness: Sickness) -> Result<(), StepError> {
        let (began_ms, elects) = (machine_ms(), self.model.master.is_none());
        // With two replicas, nobody can say which end of a bad link is at fault.
        let has_two_peers = self.model.machines >= FOUNDERS;
        let (is_named, must_serve) = match sickness.fault {
            SickFault::FsyncHangs => (true, elects),
            SickFault::CutLink => (false, elects),
            SickFault::Stalls | SickFault::PacketLoss | SickFault::LargePackets => {
                (has_two_peers, has_two_peers)
            }
        };
        let mut adapted = Ok(());
        match is_named {
            true => adapted = self.wait_for_verdict(sickness, elects).await,
            false => sleep(UNJUDGED).await,
        }
        self.allow_unreplicated_loss_since(began_ms);
        adapted?;
        if !must_serve {
            return Ok(());
        }
        sleep(TRAFFIC).await;
        match self.wait_for_progress(Schedule::Always).await {
            Some(why) => Err(StepError::Product(format!(
                "{sickness} is tolerable, but {why}"
            ))),
            None => Ok(()),
        }
    }

    /// Waits until `check` calls this machine sick, and, if the sets elect their leaders, until others lead them all.
    async fn wait_for_verdict(&self, sickness: Sickness, elects: bool) -> Result<(), StepError> {
        let (cluster, began) = (self.cluster, Instant::now());
        let named = format!(" on {} is sick: ", cluster.host(sickness.machine));
        loop {
            sleep(POLL).await;
            let output = cluster.try_mqadmin("check").await?;
            if let Some(line) = output
                .notable()
                .find(|line| line.contains(" is sick: ") && !line.contains(&named))
            {
                return Err(StepError::FalseClaim(format!("{sickness}, but {line}")));
            }
            let why = if !output.text.contains(&named) {
                "check does not call the machine sick"
            } else if elects && !self.others_lead(sickness.machine).await {
                "a set has no leader on another machine"
            } else {
                return Ok(());
            };
            if began.elapsed() > RECOVERY_LIMIT {
                return Err(StepError::Product(format!("{sickness}: {why}")));
            }
        }
    }

    /// It skips the machine's own name server, whose routes may be old.
    async fn others_lead(&self, machine: usize) -> bool {
        let name_servers = self.cluster.client_config().namesrv_addrs;
        let other = name_servers
            .split(';')
            .find(|one| !one.starts_with(&Machines::name(machine)));
        let info = self
            .cluster
            .look_up(async |admin| admin.cluster_info_at(other.unwrap_or_default()).await);
        let sets = info.await.unwrap_or_default().broker_addr_table;
        let host = format!("{}:", self.cluster.host(machine));
        self.sets.iter().all(|set| {
            let master = sets.get(*set).and_then(|one| one.broker_addrs.get(&0));
            master.is_some_and(|addr| !addr.starts_with(&host))
        })
    }
}
