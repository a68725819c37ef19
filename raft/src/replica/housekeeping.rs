//! The threads that look after the store while the replica runs.

use std::sync::atomic::AtomicU64;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_store::commitlog::Drive;
use raftmq_store::housekeeping::{Housekeeper, HousekeepingCounters, TICK};
use tokio::sync::Notify;

use crate::environment::clock;
use crate::error::RaftError;
use crate::log::Raft;
use crate::repair::earlier_log::SharedHousekeeper;
use crate::shared::Shared;

/// A write to the log that takes longer is logged.
const HUNG: Duration = Duration::from_secs(1);

/// The housekeeping of the store: snapshots, checkpoints, trims, the scrubber.
pub struct Housekeeping {
    /// Its counters.
    pub progress: Arc<HousekeepingCounters>,
    /// Position before which this replica alone gives up its log.
    pub own_trim: Arc<AtomicU64>,
    /// Notified when the base snapshot has moved: openraft may purge the log up to it.
    pub base_moved: Arc<Notify>,
    thread: Mutex<Option<(Sender<()>, JoinHandle<()>)>>,
    /// For the thread, or for a simulation that calls [`Self::tick`], and for a fetch of earlier entries.
    pub housekeeper: SharedHousekeeper,
}

impl Housekeeping {
    /// Starts its thread, unless the caller performs the writes.
    ///
    /// # Errors
    /// There can be no more threads.
    pub fn start(shared: &Shared, base_moved: Arc<Notify>) -> Result<Self, RaftError> {
        let housekeeper = Housekeeper::new(&shared.store, shared.options.scrub_rate, clock::now());
        let housekeeping = Self {
            progress: housekeeper.progress(),
            own_trim: housekeeper.own_trim(),
            base_moved: base_moved.clone(),
            thread: Mutex::default(),
            housekeeper: Arc::new(Mutex::new(Some(housekeeper))),
        };
        if shared.environment.drive == Drive::Caller {
            return Ok(housekeeping);
        }
        let (stop, stopped) = channel::<()>();
        let housekeeper = housekeeping.housekeeper.clone();
        let run = move || {
            while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                tick(&housekeeper, &base_moved);
            }
        };
        let thread = std::thread::Builder::new().name("housekeeping".into());
        let thread = thread
            .spawn(run)
            .map_err(|e| RaftError::Fatal(format!("housekeeping thread: {e}")))?;
        *housekeeping.thread.lock() = Some((stop, thread));
        Ok(housekeeping)
    }

    /// What the thread does at each tick, for a simulation.
    pub fn tick(&self) {
        tick(&self.housekeeper, &self.base_moved);
    }

    /// Ends the thread and a fetch, and waits for them.
    pub fn stop(&self) {
        if let Some((stop, thread)) = self.thread.lock().take() {
            drop(stop);
            if thread.join().is_err() {
                tracing::error!("the housekeeping thread panicked");
            }
        }
        if let Some(mut housekeeper) = self.housekeeper.lock().take() {
            housekeeper.discard_fetch();
        }
    }
}

fn tick(housekeeper: &SharedHousekeeper, base_moved: &Notify) {
    let mut housekeeper = housekeeper.lock();
    if housekeeper.as_mut().is_some_and(|k| k.tick(clock::now())) {
        base_moved.notify_one();
    }
}

/// Tells openraft of each new base snapshot: openraft purges the log up to it.
pub async fn purge_up_to_base(base_moved: Arc<Notify>, raft: Raft) {
    loop {
        base_moved.notified().await;
        if let Err(error) = raft.trigger().snapshot().await {
            tracing::debug!(%error, "the core has ended");
            return;
        }
    }
}

/// Starts a thread that logs when the disk hangs. The write may hang on the Raft thread, and every other thread that uses
/// files hangs with it.
///
/// # Errors
/// There can be no more threads.
pub fn watch_disk(shared: &Arc<Shared>) -> Result<(), RaftError> {
    if shared.environment.drive == Drive::Caller {
        return Ok(());
    }
    let watched: Weak<Shared> = Arc::downgrade(shared);
    let watch = move || {
        let mut told = false;
        while let Some(shared) = watched.upgrade() {
            let stuck = shared.store.log.progress().stuck_for();
            drop(shared);
            match (stuck >= HUNG, told) {
                (true, false) => tracing::error!(
                    stuck_ms = stuck.as_millis() as u64,
                    "the disk hangs: a write to the log does not end"
                ),
                (false, true) => tracing::info!("the disk answers again"),
                _ => {}
            }
            told = stuck >= HUNG;
            std::thread::sleep(HUNG / 2);
        }
    };
    let thread = std::thread::Builder::new().name("disk-watch".into());
    let spawned = thread.spawn(watch);
    spawned
        .map(drop)
        .map_err(|e| RaftError::Fatal(format!("disk watch thread: {e}")))
}
