//! The operations in which the operator stops and starts brokers.

use std::path::Path;
use std::time::{Duration, Instant};

use raftmq_remoting::body::RaftReplica;
use raftmq_testbed::TestbedError;
use tokio::time::sleep;

use super::{Operator, TRAFFIC};
use crate::week::cluster::{CLUSTER, POLL, RECOVERY_LIMIT, StepError};
use crate::week::history::Schedule;
use crate::week::plan::setup::Feature;
use crate::week::plan::{FOUNDERS, Step};

/// How long a stopping broker may forward requests, and how long it may take after the second SIGTERM.
const DRAIN_TIME: Duration = Duration::from_secs(4);
const STOP_LIMIT: Duration = Duration::from_secs(30);
/// The least `replicaEvictAfterMs`.
const EVICT_AFTER_MS: u32 = 5000;

impl Operator<'_> {
    pub(super) async fn procedure(&mut self, step: Step, machine: usize) -> Result<(), StepError> {
        let cluster = self.cluster;
        match step {
            // It follows every step after which the model is healthy.
            Step::Heal => Ok(()),
            // The model remembers it.
            Step::IgnoreStatements => Ok(()),
            Step::RollingRestart => self.rolling_restart(machine).await,
            Step::BackupRestore => self.backup_and_restore(machine).await,
            Step::AddSlave => {
                cluster.start(FOUNDERS - 1)?;
                sleep(TRAFFIC).await;
                match self.model.is_degraded() {
                    true => Ok(()),
                    false => self.wait_for_voter(FOUNDERS - 1).await,
                }
            }
            Step::Grow => {
                self.stop(0).await?;
                cluster.settings.lock().has_grown = true;
                cluster.start_each(&[0, 1, 2])?;
                self.wait_for_voter(FOUNDERS - 1).await
            }
            Step::Evict => self.evict(machine).await,
            Step::FiveVoters => self.grow_to_five_and_shrink(machine).await,
            Step::ChangeSecret => self.change_secret(machine).await,
            Step::AddSecret => {
                cluster.settings.lock().has_secret = true;
                for is_optional in [true, false] {
                    cluster.settings.lock().is_secret_optional = is_optional;
                    self.rolling_restart(machine).await?;
                }
                Ok(())
            }
            Step::RemoveReplica => self.remove_replica(machine).await,
            Step::ReplaceDisks => {
                for machine in self.in_turn(machine) {
                    self.fault(Step::Wipe, machine).await?;
                    self.wait_until_healthy().await?;
                    // Each replica fetches the older segments after it has got its vote.
                    sleep(TRAFFIC).await;
                }
                Ok(())
            }
            Step::AddBucket => {
                let features = [Feature::Bucket, Feature::ColdReads];
                cluster.settings.lock().setup.features.extend(features);
                // `check` warns until all files are equal.
                for machine in self.restart_order(machine) {
                    self.stop(machine).await?;
                    cluster.start(machine)?;
                    sleep(TRAFFIC * 2).await;
                }
                Ok(())
            }
            _ => unreachable!("{step} is no procedure"),
        }
    }

    /// The running machines, beginning with `first`.
    pub(super) fn in_turn(&self, first: usize) -> Vec<usize> {
        let mut machines = self.model.running();
        machines.sort_by_key(|machine| *machine < first);
        machines
    }

    pub(super) async fn rolling_restart(&self, first: usize) -> Result<(), StepError> {
        for machine in self.restart_order(first) {
            self.stop(machine).await?;
            self.cluster.start(machine)?;
            match self.model.is_degraded() {
                true => sleep(TRAFFIC).await,
                false => self.wait_until_healthy().await?,
            }
        }
        Ok(())
    }

    /// A second SIGTERM ends the wait of `drainTimeout`. These clients have new routes long before.
    async fn stop(&self, machine: usize) -> Result<(), StepError> {
        for limit in [DRAIN_TIME, STOP_LIMIT] {
            self.cluster.action(&format!("machine {machine}: SIGTERM"));
            if let Some(process) = self.cluster.machines.lock().process(machine) {
                process.ask_to_stop();
            }
            let began = Instant::now();
            while began.elapsed() < limit {
                sleep(POLL / 10).await;
                let ended = self
                    .cluster
                    .machines
                    .lock()
                    .process(machine)
                    .and_then(|p| p.ended());
                match ended {
                    Some(status) if status.success() => return Ok(()),
                    Some(status) => {
                        let why = format!("machine {machine} ended after SIGTERM with {status}");
                        return Err(StepError::Product(why));
                    }
                    None => {}
                }
            }
        }
        let why = format!("machine {machine} does not stop after two SIGTERMs");
        Err(StepError::Product(why))
    }

    async fn change_secret(&self, first: usize) -> Result<(), StepError> {
        let file = self.cluster.settings.lock().secret();
        let old = std::fs::read_to_string(&file).map_err(TestbedError::io(&file))?;
        let new = format!("new-{old}");
        for (lines, what) in [
            (format!("{old}{new}"), "the old and the new secret"),
            (format!("{new}{old}"), "the new and the old secret"),
            (new.clone(), "the new secret"),
        ] {
            self.cluster.action(&format!("{file} has {what}"));
            std::fs::write(&file, lines).map_err(TestbedError::io(&file))?;
            self.rolling_restart(first).await?;
        }
        Ok(())
    }

    async fn evict(&self, machine: usize) -> Result<(), StepError> {
        let update = |ms| format!("updateBrokerConfig -c {CLUSTER} -k replicaEvictAfterMs -v {ms}");
        self.start_fourth_machine().await?;
        self.cluster.mqadmin(&update(EVICT_AFTER_MS)).await?;
        self.cluster.kill(machine);
        self.allow_unreplicated_loss();
        self.wait_for_voter(FOUNDERS).await?;
        self.cluster.start(machine)?;
        self.wait_until_healthy().await?;
        self.cluster.mqadmin(&update(0)).await.map(drop)
    }

    async fn grow_to_five_and_shrink(&self, machine: usize) -> Result<(), StepError> {
        let (cluster, set, added) = (self.cluster, self.sets[0], [FOUNDERS, FOUNDERS + 1]);
        let update = |voters| format!("updateBrokerConfig -b {set} -k raftReplicas -v {voters}");
        cluster.start_each(&added)?;
        cluster.mqadmin(&update(5)).await?;
        for machine in added {
            self.wait_for_voter(machine).await?;
        }
        self.wait_until_healthy().await?;

        cluster.kill_each(&[machine, FOUNDERS]);
        self.allow_unreplicated_loss();
        self.send_bulk(set, 1).await?;
        cluster.start_each(&[machine, FOUNDERS])?;
        self.wait_until_healthy().await?;

        cluster.mqadmin(&update(3)).await?;
        for machine in added {
            let remove = format!("removeReplica -b {set} -r n{machine} -y");
            cluster.mqadmin(&remove).await?;
            cluster.kill(machine);
            cluster.wipe(machine)?;
        }
        Ok(())
    }

    /// A rolling upgrade, a rollback, and the upgrade again. The slow groups' backlog has messages of each stage.
    pub async fn upgrade(&mut self, old_bin_dir: &Path) -> Result<(), StepError> {
        self.clients.run_groups(Schedule::Always).await?;
        self.begin_phase("upgrade".to_owned());
        self.model.is_upgrading = true;
        for dir in [None, Some(old_bin_dir.to_owned()), None] {
            self.cluster.settings.lock().old_bin_dir = dir;
            self.rolling_restart(0).await?;
        }
        self.model.is_upgrading = false;
        for set in &self.sets {
            let finalize = format!("finalizeUpgrade -b {set} -y");
            self.cluster.mqadmin(&finalize).await?;
        }
        self.heal().await?;
        self.check_claims(false).await
    }

    async fn remove_replica(&self, machine: usize) -> Result<(), StepError> {
        let cluster = self.cluster;
        for set in &self.sets {
            let name = self.wait_for_replica(set, machine, false).await?.name;
            let remove = format!("removeReplica -b {set} -r {name} -y");
            cluster.mqadmin(&remove).await?;
        }
        cluster.kill(machine);
        cluster.wipe(machine)?;
        self.end_machine_faults().await?;
        cluster.start(machine)?;
        for set in &self.sets {
            self.wait_for_replica(set, machine, false).await?;
        }
        // A set that knows how many voters it should have gives the vote by itself.
        sleep(TRAFFIC).await;
        for set in self.sets.iter().filter(|_| self.model.master.is_none()) {
            let RaftReplica { name, voter, .. } =
                self.wait_for_replica(set, machine, false).await?;
            if !voter {
                let add = format!("addReplica -b {set} -r {name} -y");
                cluster.mqadmin(&add).await?;
            }
        }
        Ok(())
    }

    /// Waits until a machine's replica of the first set has a vote.
    async fn wait_for_voter(&self, machine: usize) -> Result<(), StepError> {
        self.wait_for_replica(self.sets[0], machine, true)
            .await
            .map(drop)
    }

    /// Finds it by its address, because a broker without `raftSelfId` gets a new name with each empty disk.
    pub(super) async fn wait_for_replica(
        &self,
        set: &str,
        machine: usize,
        must_vote: bool,
    ) -> Result<RaftReplica, StepError> {
        let (began, peer_addr) = (Instant::now(), self.cluster.peer_addr(machine));
        while began.elapsed() < RECOVERY_LIMIT {
            sleep(POLL).await;
            let status = self.cluster.look_up(async |admin| {
                // The name server of a machine that is cut off may know no master.
                for name_server in self.cluster.client_config().namesrv_addrs.split(';') {
                    let info = admin.cluster_info_at(name_server).await.unwrap_or_default();
                    let brokers = info.broker_addr_table.get(set);
                    if let Some(master) = brokers.and_then(|one| one.broker_addrs.get(&0)) {
                        return Ok(admin.raft_status(master).await?.replicas);
                    }
                }
                Ok(Vec::new())
            });
            let mut replicas = status.await.unwrap_or_default().into_iter();
            if let Some(found) =
                replicas.find(|one| one.peer_addr == peer_addr && (one.voter || !must_vote))
            {
                return Ok(found);
            }
        }
        let role = if must_vote { "voter" } else { "member" };
        Err(StepError::Product(format!(
            "machine {machine} does not become a {role} of {set}"
        )))
    }
}
