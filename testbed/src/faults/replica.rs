//! Actions on one or several replicas: processes, power, store directories, clocks.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::{Cluster, TestbedError};

use super::FaultyCluster;
use super::disk::ReplicaDisk;
use crate::system::{blocking, run_program};

/// How often the end of a process is checked.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The end of a process that was not killed here.
#[derive(Clone, Debug)]
pub struct ProcessEnd {
    /// Exit code; None when a signal ended it.
    pub code: Option<i32>,
    pub signal: Option<i32>,
    /// The end of its log.
    pub last_output: String,
}

impl FaultyCluster {
    /// Runs an action on the processes, on a thread that may block.
    async fn act<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut Cluster) -> Result<T, TestbedError> + Send + 'static,
    ) -> Result<T, TestbedError> {
        let cluster = self.cluster.clone();
        blocking(move || action(&mut cluster.lock())).await
    }

    /// Kills processes (-9) and waits until they are gone. Returns those that had run.
    ///
    /// # Errors
    /// The action itself fails.
    pub async fn kill(&self, replicas: &[usize]) -> Result<Vec<usize>, TestbedError> {
        let replicas = replicas.to_vec();
        self.act(move |cluster| Ok(kill(cluster, &replicas))).await
    }

    /// Starts processes that do not run. A disk without power is mounted again first, and its replica gets a new boot
    /// id.
    ///
    /// # Errors
    /// A process or a disk cannot be started; the others were tried.
    pub async fn start_replicas(&self, replicas: &[usize]) -> Result<(), TestbedError> {
        let (replicas, disks) = (replicas.to_vec(), self.disks.clone());
        let machines = self.machines.clone();
        self.act(move |cluster| {
            let mut outcome = Ok(());
            for replica in replicas {
                let Some(broker) = cluster.brokers.get_mut(replica) else {
                    continue;
                };
                if let Some(disk) = disks.get(replica).filter(|disk| disk.is_without_power()) {
                    broker.process.kill();
                    if let Err(error) = disk.restore_power() {
                        // The broker would create an empty store on the host's file system.
                        outcome = outcome.and(Err(error));
                        continue;
                    }
                    outcome = outcome.and(machines[replica].boot_anew());
                }
                outcome = outcome.and(broker.process.restart());
            }
            outcome
        })
        .await
    }

    /// Stops processes (SIGSTOP) or continues them. Returns those that run.
    ///
    /// # Errors
    /// The action itself fails.
    pub async fn hold(&self, replicas: &[usize], held: bool) -> Result<Vec<usize>, TestbedError> {
        let replicas = replicas.to_vec();
        self.act(move |cluster| {
            let mut running = Vec::new();
            for replica in replicas {
                if let Some(broker) = cluster.brokers.get_mut(replica)
                    && broker.process.pid().is_some()
                    && broker.process.ended().is_none()
                {
                    broker.process.hold(held);
                    running.push(replica);
                }
            }
            Ok(running)
        })
        .await
    }

    /// Asks processes to end (SIGTERM).
    ///
    /// # Errors
    /// The action itself fails.
    pub async fn ask_to_stop(&self, replicas: &[usize]) -> Result<(), TestbedError> {
        let replicas = replicas.to_vec();
        self.act(move |cluster| {
            for broker in replicas.iter().filter_map(|r| cluster.brokers.get(*r)) {
                broker.process.ask_to_stop();
            }
            Ok(())
        })
        .await
    }

    /// Waits until a process ends by itself. None: it still runs.
    ///
    /// # Errors
    /// The action itself fails.
    pub async fn wait_ended(
        &self,
        replica: usize,
        limit: Duration,
    ) -> Result<Option<ProcessEnd>, TestbedError> {
        let deadline = Instant::now() + limit;
        loop {
            let look = self.act(move |cluster| {
                let Some(broker) = cluster.brokers.get_mut(replica) else {
                    return Ok(None);
                };
                let status = broker.process.ended();
                let words = broker.process.check().err();
                Ok(status.zip(words).map(|(status, words)| ProcessEnd {
                    code: status.code(),
                    signal: status.signal(),
                    last_output: words.to_string(),
                }))
            });
            let ended = look.await?;
            if ended.is_some() || Instant::now() >= deadline {
                return Ok(ended);
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Cuts the power of replicas at one moment: their processes are gone, and so is everything that was not fsynced.
    /// [`Self::start_replicas`] starts them again with a new boot id.
    ///
    /// # Errors
    /// The cluster has no disks, or the power of one cannot be cut.
    pub async fn power_off(&self, replicas: &[usize]) -> Result<Vec<usize>, TestbedError> {
        let held = self.hold(replicas, true).await?;
        let (all, disks) = (held.clone(), self.disks.clone());
        self.act(move |cluster| {
            let shut = cut_power(&disks, &all);
            kill(cluster, &all);
            shut
        })
        .await?;
        Ok(held)
    }

    /// Makes the disks of running processes fail: every write and fsync is an error.
    ///
    /// # Errors
    /// As [`Self::power_off`].
    pub async fn fail_disks(&self, replicas: &[usize]) -> Result<(), TestbedError> {
        let (all, disks) = (replicas.to_vec(), self.disks.clone());
        blocking(move || cut_power(&disks, &all)).await
    }

    /// Runs an action on a replica's disk.
    ///
    /// # Errors
    /// The cluster has no disks, or the action fails.
    pub async fn with_disk<T: Send + 'static>(
        &self,
        replica: usize,
        action: impl FnOnce(&ReplicaDisk) -> Result<T, TestbedError> + Send + 'static,
    ) -> Result<T, TestbedError> {
        let disks = self.disks.clone();
        blocking(move || action(disks.get(replica).ok_or_else(no_disks)?)).await
    }

    /// Moves a replica's clock by `seconds`.
    ///
    /// # Errors
    /// The cluster has no fake clocks, or a file cannot be written.
    pub fn set_clock(&self, replica: usize, seconds: f64) -> Result<(), TestbedError> {
        match self.machines.get(replica) {
            Some(machine) if self.options.clocks => machine.set_clock(seconds),
            _ => Err(TestbedError::Failed(
                "the cluster has no clocks of its own".into(),
            )),
        }
    }

    /// The only set of a process goes together with the process's list of its sets.
    fn removable_store(&self, replica: usize) -> PathBuf {
        match self.sets.len() {
            1 => self.store_root(replica),
            _ => self.store_dir(replica),
        }
    }

    /// Deletes a replica's store. Its process must not run.
    ///
    /// # Errors
    /// I/O.
    pub async fn wipe(&self, replica: usize) -> Result<(), TestbedError> {
        let store = self.removable_store(replica);
        blocking(move || remove(&store)).await
    }

    /// Moves a replica's store aside, or back. Its process must not run.
    ///
    /// # Errors
    /// I/O, or there is nothing to move back.
    pub async fn set_aside(&self, replica: usize, aside: bool) -> Result<(), TestbedError> {
        let (store, other) = (
            self.removable_store(replica),
            self.home(replica).join("aside"),
        );
        blocking(move || {
            let (from, to) = if aside {
                (store, other)
            } else {
                (other, store)
            };
            if fs::exists(&from).map_err(TestbedError::io(&from))? {
                remove(&to)?;
                fs::rename(&from, &to).map_err(TestbedError::io(&from))?;
            }
            Ok(())
        })
        .await
    }

    /// A directory for copies of a replica's files, not on the replica's disk.
    pub fn copy_dir(&self, replica: usize) -> PathBuf {
        self.options.dir.join(format!("copy-n{replica}"))
    }

    /// Kills the name server. Returns whether it ran.
    ///
    /// # Errors
    /// The action itself fails.
    pub async fn kill_namesrv(&self) -> Result<bool, TestbedError> {
        if self.is_production() {
            let why = "the name servers of the production cluster run inside its brokers";
            return Err(TestbedError::Failed(why.into()));
        }
        self.act(|cluster| {
            let ran = cluster.namesrv.pid().is_some();
            cluster.namesrv.kill();
            Ok(ran)
        })
        .await
    }

    /// Starts the name server if it does not run.
    ///
    /// # Errors
    /// It cannot be started.
    pub async fn start_namesrv(&self) -> Result<(), TestbedError> {
        self.act(|cluster| cluster.namesrv.restart()).await
    }

    /// Process ids by replica; None when a replica does not run.
    pub async fn pids(&self) -> Vec<Option<u32>> {
        let pids =
            self.act(|cluster| Ok(cluster.brokers.iter().map(|b| b.process.pid()).collect()));
        pids.await.unwrap_or_default()
    }
}

fn kill(cluster: &mut Cluster, replicas: &[usize]) -> Vec<usize> {
    // All are stopped before the first is killed, so that they end at one moment.
    let mut running = Vec::new();
    for replica in replicas {
        if let Some(broker) = cluster.brokers.get_mut(*replica)
            && broker.process.pid().is_some()
            && broker.process.ended().is_none()
        {
            broker.process.hold(true);
            running.push(*replica);
        }
    }
    for replica in &running {
        cluster.brokers[*replica].process.kill();
    }
    running
}

fn cut_power(disks: &[ReplicaDisk], replicas: &[usize]) -> Result<(), TestbedError> {
    let some: Vec<_> = replicas.iter().filter_map(|r| disks.get(*r)).collect();
    match some.len() == replicas.len() {
        true if some.is_empty() => Ok(()),
        true => ReplicaDisk::cut_power(&some),
        false => Err(no_disks()),
    }
}

fn no_disks() -> TestbedError {
    TestbedError::Failed("the cluster has no disks of its own".into())
}

/// Copies a file or directory and replaces the target.
///
/// # Errors
/// I/O.
pub fn copy(from: &Path, to: &Path) -> Result<(), TestbedError> {
    remove(to)?;
    if let Some(parent) = to.parent() {
        fs::create_dir_all(parent).map_err(TestbedError::io(parent))?;
    }
    run_program("cp", ["-a".as_ref(), from.as_os_str(), to.as_os_str()])
}

/// A missing path is no error.
fn remove(path: &Path) -> Result<(), TestbedError> {
    let removed = match path.is_dir() {
        true => fs::remove_dir_all(path),
        false => fs::remove_file(path),
    };
    match removed {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(TestbedError::io(path)(e)),
        _ => Ok(()),
    }
}
