//! The bucket of a run with a tiered store: its faults, the trims and cold reads that depend on it, and its checks. All of it has
//! random numbers of its own, so the faults of the bucket overlap with the others.

use std::sync::Arc;
use std::time::Duration;

use raftmq_bucket::{Faults, Memory, SimulatedBucket};
use raftmq_tiered::names::SetFolder;
use raftmq_tiered::{Settings, TieredSet};

use super::super::cold::{self, ColdOracle};
use super::super::host::HostAction;
use super::super::random::SimRandom;
use super::super::tiering::TieringOptions;
use super::{Check, World};

/// The leader trims what it may so often, ms.
const TRIM_EVERY: u64 = 250;
/// A consumer reads cold messages so often, ms.
const READ_EVERY: u64 = 40;
/// A replica's manifest is checked so often, ms.
const CHECK_EVERY: u64 = 50;
/// The longest time from the healing until everything is uploaded, ms. A request that hangs takes 30 s, and a leader that is not
/// admitted to the bucket then waits up to 15 s for a response to its challenge.
const UPLOADED_WITHIN: u64 = 60_000;

/// See the module's text.
pub struct WorldBucket {
    bucket: SimulatedBucket,
    settings: Settings,
    random: SimRandom,
    /// By set.
    oracles: Vec<ColdOracle>,
    next_fault: u64,
    /// Whether this run has writes that leave no object. The backup may then have a gap.
    drops_writes: bool,
    /// The latest time by which a leader has gone, ms since the epoch.
    latest_ms: i64,
    /// The messages that consumers have read from the bucket.
    pub read: u64,
}

impl WorldBucket {
    pub fn new(seed: u64, sets: usize) -> Self {
        let (mut random, objects) = (SimRandom::new(seed, 0xb0c4e7), Memory::default());
        let mut settings = Settings {
            upload_interval: Duration::from_millis(random.within(30, 300)),
            ..Settings::default()
        };
        if random.permille(400) {
            // Messages expire within the run, and their objects are deleted 360 intervals later.
            settings.bucket_retention = Duration::from_millis(random.within(1_500, 5_000));
            settings.upload_interval = Duration::from_millis(10);
            (settings.local_retention, settings.backup_retention) = Default::default();
        }
        Self {
            oracles: Vec::from_iter((0..sets).map(|_| ColdOracle::new(objects.clone()))),
            bucket: SimulatedBucket::around(Arc::new(objects), random.next()),
            settings,
            next_fault: random.below(3_000),
            drops_writes: random.permille(300),
            latest_ms: 0,
            read: 0,
            random,
        }
    }

    pub fn options(&self) -> TieringOptions {
        TieringOptions {
            bucket: Arc::new(self.bucket.clone()),
            settings: self.settings.clone(),
        }
    }

    /// Replaces the faults when it is time.
    pub fn disturb(&mut self, now: u64) {
        if now < self.next_fault {
            return;
        }
        self.next_fault = now + self.random.within(100, 1_500);
        let mut faults = Faults {
            jitter: Duration::from_millis(self.random.below(20)),
            ..Faults::default()
        };
        let share = self.random.within(1, 11) as f64 / 10.0;
        match self.random.below(30) {
            0 => faults.hang = share,
            1..4 => faults.error = share,
            4..7 => faults.error_after_effect = share,
            7..10 => faults.wrong_bytes = share,
            10..13 => faults.jitter = Duration::from_secs(2).mul_f64(share),
            13..17 if self.drops_writes => faults.lost_object = share,
            _ => {}
        }
        tracing::info!(ms = now, ?faults, "bucket");
        self.bucket.set_faults(faults);
    }

    pub fn heal(&self) {
        self.bucket.set_faults(Faults::default());
    }

    /// Returns numbers for the digest.
    pub fn summary(&self) -> [u64; 4] {
        let counts = self.bucket.counts();
        let (written, read) = (counts.bytes_written, counts.bytes_read);
        [written, read, counts.deletes, self.read]
    }

    fn expired_ms(&self) -> i64 {
        self.latest_ms - self.settings.default_retention().as_millis() as i64
    }
}

impl World {
    /// Runs after the turns of all hosts.
    pub(super) fn use_bucket(&mut self) -> Check {
        let Some(bucket) = &mut self.bucket else {
            return Ok(());
        };
        for (host, machine) in self.hosts.iter().enumerate() {
            for read in machine.tiering().iter().flat_map(|own| own.take_reads()) {
                let checked =
                    cold::check_read(&self.sets[read.set].oracle, &read, bucket.expired_ms());
                checked.map_err(|why| format!("n{host}: {why}"))?;
                bucket.read += read.messages.len() as u64;
            }
        }
        if bucket.bucket.counts().overwrites > 0 {
            return Err("an object was overwritten".to_owned());
        }
        let true_ms = self.common.epoch_ms + self.now as i64;
        for (number, set) in self.sets.iter_mut().enumerate() {
            for look in set.looks.iter().flatten().filter(|look| look.serving) {
                bucket.latest_ms = bucket.latest_ms.max(true_ms + look.ahead_ms);
            }
            if self.now.is_multiple_of(TRIM_EVERY)
                && let Some(leader) = set.leading()
            {
                set.acts[leader].push(HostAction::Trim(0));
            }
            let host = bucket.random.below(self.hosts.len() as u64) as usize;
            let Some(replica) = self.hosts[host].replica(number) else {
                continue;
            };
            if self.now.is_multiple_of(READ_EVERY) {
                set.acts[host].push(HostAction::ReadCold(bucket.random.next()));
            }
            // A replica that is behind may list objects that have expired and are deleted.
            let applied = replica.applied().map_or(0, |mark| mark.index + 1);
            if self.now.is_multiple_of(CHECK_EVERY) && applied == set.oracle.committed() as u64 {
                let expired_ms = bucket.expired_ms();
                let checked = bucket.oracles[number].check(&set.oracle, replica, expired_ms);
                checked.map_err(|why| format!("n{host}: {why}"))?;
            }
        }
        Ok(())
    }

    /// After the healing: waits until the sealed segments are tiered and the log is in the backup, and then tries a restore.
    pub(super) fn finish_uploads(&mut self) -> Check {
        let deadline = self.now + UPLOADED_WITHIN;
        for number in 0..self.sets.len() {
            let end = self.sets[number].oracle.messages_end();
            let folder = loop {
                let leader = self.sets[number].serving();
                let set = leader.and_then(|host| Some(&self.hosts[host].tiering()?.sets[number]));
                let is_done = |set: &&Arc<TieredSet>| {
                    set.untiered_bytes() == 0 && set.backup.backed_up_to() >= end
                };
                // Nothing here may ask for the lease: outside a host's turn the clock is the real one.
                let folder = |set: &Arc<TieredSet>| {
                    Some(SetFolder::new(&set.name, &set.replica.cluster_id()?))
                };
                match set.filter(is_done).and_then(folder) {
                    Some(folder) => break folder,
                    None if self.now < deadline => self.tick()?,
                    None => {
                        let status = set.map(|set| {
                            let problem = set.attachment_status().problem;
                            (problem, set.upload_status(), set.backup.status())
                        });
                        return Err(format!("the uploads do not catch up: {status:?}"));
                    }
                }
            };
            if let Some(bucket) = self.bucket.as_ref().filter(|bucket| !bucket.drops_writes) {
                bucket.oracles[number].check_restore(&self.sets[number].oracle, folder, end)?;
            }
        }
        Ok(())
    }
}
