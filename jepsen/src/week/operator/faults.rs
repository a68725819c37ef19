//! Injects the faults of a week, and ends the lasting ones.

use std::path::{Path, PathBuf};
use std::time::Duration;

use raftmq_remoting::clock::machine_ms;
use raftmq_testbed::TestbedError;
use raftmq_testbed::system::blocking;
use tokio::time::sleep;

use super::{Operator, TRAFFIC};
use crate::week::cluster::{FILE_SERVER, MACHINES, POLL, StepError};
use crate::week::plan::Step;
use crate::week::plan::setup::Feature;

/// How long a machine is away.
const DOWNTIME: Duration = Duration::from_secs(3);
/// Longer than an empty broker listens for its set before it creates one.
const HEAD_START: Duration = Duration::from_secs(10);
/// Between the limits for deleting unexpired messages and for refusing new ones.
const FULL_PERCENT: u64 = 88;
/// Below the limit for deleting, and above that for fetching messages back.
const NEARLY_FULL_PERCENT: u64 = 82;
/// Longer than an election timeout.
const DNS_DELAY: Duration = Duration::from_millis(700);
/// `flushCommitLogThoroughInterval`, and time for the flush itself.
const UNFLUSHED_MS: i64 = 13_000;
/// "The master's last messages" of `ASYNC_MASTER`, before and after a fault.
pub const UNREPLICATED_MS: i64 = 3000;

impl Operator<'_> {
    pub(super) async fn fault(&self, step: Step, machine: usize) -> Result<(), StepError> {
        let (cluster, running) = (self.cluster, self.model.running());
        match step {
            Step::Kill | Step::Wipe | Step::NewAddress | Step::Replace => {
                cluster.kill(machine);
                self.allow_unreplicated_loss();
                if matches!(step, Step::Wipe | Step::Replace) {
                    cluster.wipe(machine)?;
                }
                if matches!(step, Step::NewAddress | Step::Replace) {
                    cluster.machines.lock().change_address(machine)?;
                }
                sleep(DOWNTIME).await;
                cluster.start(machine)?;
            }
            Step::KillAll | Step::SlowDns => {
                if step == Step::SlowDns {
                    cluster.machines.lock().delay_dns(DNS_DELAY);
                }
                cluster.kill_each(&running);
                self.allow_unreplicated_loss();
                sleep(POLL).await;
                cluster.start_each(&running)?;
            }
            Step::Reboot => {
                cluster.kill_each(&running);
                self.allow_unreplicated_loss();
                cluster.start(machine)?;
                sleep(HEAD_START).await;
            }
            Step::Pause => {
                self.hold(machine, true);
                sleep(DOWNTIME).await;
                self.hold(machine, false);
            }
            Step::Power => self.cut_power(&[machine]).await?,
            Step::PowerAll => self.cut_power(&running).await?,
            Step::FillDisk => {
                self.fill_disk(machine).await?;
                self.free_disk(machine).await?;
            }
            Step::LoseObject | Step::DamageBackup => self.damage_bucket(step).await?,
            Step::OldMaster => self.start_old_master().await?,
            Step::KillWitness
            | Step::PowerWitness
            | Step::CutWitness
            | Step::WipeWitness
            | Step::KillStandby
            | Step::WipeStandby
            | Step::CutStandby
            | Step::SlowStandby => {
                self.remote_fault(step).await?;
            }
            _ => unreachable!("{step} is no fault"),
        }
        Ok(())
    }

    pub(super) async fn begin_lasting_fault(
        &mut self,
        step: Step,
        machine: usize,
    ) -> Result<(), StepError> {
        let cluster = self.cluster;
        match step {
            Step::Down => {
                cluster.kill(machine);
                self.allow_unreplicated_loss();
            }
            Step::Cut => {
                cluster.action(&format!(
                    "machine {machine} is cut off from the other brokers"
                ));
                (cluster.machines.lock()).cut_off(machine, 0..self.model.machines)?;
                self.allow_unreplicated_loss();
            }
            Step::ShortDisk => {
                self.fill_disk(machine).await?;
                self.free_disk(machine).await?;
                self.fill_to(machine, NEARLY_FULL_PERCENT)?;
            }
            Step::BucketDown => {
                let (bucket, away) = self.bucket_dirs();
                cluster.rename(&bucket, &away)?;
                self.bucket_down_ms = machine_ms();
            }
            Step::BucketFull => {
                cluster.action("another program fills the bucket's disk");
                cluster.machines.lock().disk(FILE_SERVER).fill()?;
            }
            _ => unreachable!("{step} is no lasting fault"),
        }
        // The machine or the bucket falls behind.
        sleep(TRAFFIC).await;
        Ok(())
    }

    /// Machines that are down stay down.
    pub(super) async fn end_lasting_faults(&self) -> Result<(), TestbedError> {
        self.end_machine_faults().await?;
        if self.cluster.machines.lock().disk(FILE_SERVER).is_filled() {
            self.free_disk(FILE_SERVER).await?;
        }
        let (bucket, away) = self.bucket_dirs();
        match away.exists() {
            true => self.cluster.rename(&away, &bucket),
            false => Ok(()),
        }
    }

    pub(super) async fn end_machine_faults(&self) -> Result<(), TestbedError> {
        if self.cluster.machines.lock().reconnect_all()? {
            self.cluster.action("all machines reach each other");
        }
        for machine in 0..MACHINES {
            if self.cluster.machines.lock().disk(machine).is_filled() {
                self.free_disk(machine).await?;
            }
        }
        Ok(())
    }

    /// The bucket's directory, and its place while it is down. A missing directory is what a lost mount looks like.
    pub(super) fn bucket_dirs(&self) -> (PathBuf, PathBuf) {
        let bucket = self.cluster.settings.lock().bucket_dir();
        (bucket.clone(), bucket.with_extension("down"))
    }

    /// With `ASYNC_MASTER`, each change of a leader that is not planned may lose its last messages.
    pub(super) fn allow_unreplicated_loss(&self) {
        self.allow_unreplicated_loss_since(machine_ms());
    }

    pub(super) fn allow_unreplicated_loss_since(&self, began_ms: i64) {
        if self.cluster.has(Feature::AsyncMaster) && self.model.master.is_none() {
            self.allow_loss(
                began_ms - UNREPLICATED_MS,
                machine_ms() + UNREPLICATED_MS,
                "ASYNC_MASTER",
            );
        }
    }

    fn hold(&self, machine: usize, hold: bool) {
        self.cluster.hold(machine, hold);
        self.allow_unreplicated_loss();
    }

    async fn cut_power(&self, machines: &[usize]) -> Result<(), StepError> {
        let (cluster, began_ms) = (self.cluster, machine_ms());
        cluster.action(&format!("the machines {machines:?} lose power"));
        cluster.machines.lock().cut_power(machines)?;
        self.allow_unreplicated_loss();
        let is_only_copy = self.model.machines == 1
            || self.model.survivor.is_some()
            || self.model.master.is_some() && cluster.has(Feature::AsyncMaster);
        let flushes = cluster.settings.lock().setup.flushes() && !cluster.has(Feature::AsyncMaster);
        if !flushes && (is_only_copy || machines.len() > 1) {
            self.allow_loss(
                began_ms - UNFLUSHED_MS,
                machine_ms() + 500,
                super::ASYNC_FLUSH,
            );
        }
        sleep(DOWNTIME).await;
        Ok(cluster.start_each(machines)?)
    }

    async fn fill_disk(&self, machine: usize) -> Result<(), StepError> {
        // Only whole segments are deleted, so the slow groups' backlog has to lie in older ones.
        sleep(TRAFFIC).await;
        self.seal_segments(3).await?;
        self.fill_to(machine, FULL_PERCENT)?;
        // Three rounds of `cleanResourceInterval`: the first ones only copy pending messages out of the way.
        sleep(match self.cluster.has(Feature::ShortIntervals) {
            true => Duration::from_secs(8),
            false => Duration::from_secs(32),
        })
        .await;
        Ok(())
    }

    async fn seal_segments(&self, count: usize) -> Result<(), StepError> {
        let bytes = count * self.cluster.settings.lock().segment_bytes();
        for set in &self.sets {
            self.send_bulk(set, bytes).await?;
        }
        Ok(())
    }

    fn fill_to(&self, machine: usize, percent: u64) -> Result<(), TestbedError> {
        let text = format!("machine {machine}: another program fills the disk to {percent} %");
        self.cluster.action(&text);
        self.cluster.machines.lock().disk(machine).fill_to(percent)
    }

    async fn free_disk(&self, machine: usize) -> Result<(), TestbedError> {
        (self.cluster).action(&format!("machine {machine}: that program frees the disk"));
        let disk = self.cluster.machines.lock().disk(machine);
        blocking(move || disk.free()).await
    }

    /// Hits the newest object of the first set, so that it holds no change of a topic which the operator would have to repeat.
    async fn damage_bucket(&self, step: Step) -> Result<(), StepError> {
        let folder = match step {
            Step::LoseObject => "cold",
            _ => "log",
        };
        self.seal_segments(1).await?;
        sleep(TRAFFIC * 2).await;
        let set = self.bucket_dirs().0.join(self.sets[0]);
        let Some(object) = newest_object(&set, folder) else {
            let why = format!("the bucket has no object in {folder}/");
            return Err(StepError::Product(why));
        };
        let changed = if step == Step::LoseObject {
            self.cluster.action(&format!("$ rm {}", object.display()));
            std::fs::remove_file(&object)
        } else {
            (self.cluster).action(&format!("a byte of {} changes", object.display()));
            std::fs::read(&object).and_then(|mut bytes| {
                let middle = bytes.len() / 2;
                bytes[middle] ^= 1;
                std::fs::write(&object, bytes)
            })
        };
        Ok(changed.map_err(TestbedError::io(object))?)
    }

    /// The manual promises that a name server which has seen the successor refuses the old master.
    async fn start_old_master(&self) -> Result<(), StepError> {
        let cluster = self.cluster;
        let (Some(old), Some(new)) = (self.model.old_master, self.model.survivor) else {
            unreachable!("the model allows this only after a promotion");
        };
        cluster.kill(new);
        let store = cluster.store(old);
        cluster.rename(&old_store(&store), &store)?;
        cluster.start(old)?;
        sleep(HEAD_START).await;
        cluster.kill(old);
        cluster.wipe(old)?;
        Ok(cluster.start(new)?)
    }
}

/// Where the directory of a replaced master is kept.
pub fn old_store(store: &Path) -> PathBuf {
    store.with_extension("old")
}

/// The newest object with messages in this folder of any cluster id of a set.
fn newest_object(set: &Path, folder: &str) -> Option<PathBuf> {
    let entries = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten();
    let objects = entries(set).flat_map(|id| entries(&id.path().join(folder)));
    let objects = objects.filter_map(|object| {
        let path = object.path();
        let has_messages = ["log", "data"]
            .iter()
            .any(|end| path.extension() == Some(end.as_ref()));
        has_messages.then_some((object.metadata().ok()?.modified().ok()?, path))
    });
    objects.max().map(|(_, path)| path)
}
