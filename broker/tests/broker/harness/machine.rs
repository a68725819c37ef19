//! A disk and a clock that a test controls.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use raftmq_raft::environment::Environment;
use raftmq_store::vfs::{File, FileSystem, RealFs, Space};

use super::{Cluster, eventually};

pub const ROOM: u64 = 50;

/// Not short of space, and without room for a fetch.
pub const TIGHT: u64 = 82;

pub const SHORT: u64 = 88;

/// The real file system, of which other programs use as many percent as a test says.
pub struct Disk {
    used_percent: AtomicU64,
    bytes: AtomicU64,
    refuses_segments: AtomicBool,
}

impl Disk {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            used_percent: AtomicU64::new(ROOM),
            bytes: AtomicU64::new(100 << 30),
            refuses_segments: AtomicBool::new(false),
        })
    }

    pub fn set_used(&self, percent: u64) {
        self.used_percent.store(percent, Ordering::SeqCst);
    }

    /// From now on it has no room for a new segment of a log.
    pub fn refuse_segments(&self) {
        self.refuses_segments.store(true, Ordering::SeqCst);
    }

    pub fn set_size(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::SeqCst);
    }

    pub fn machine(self: &Arc<Self>) -> Environment {
        let mut machine = Environment::real();
        machine.storage.fs = self.clone();
        machine
    }
}

impl FileSystem for Disk {
    fn open(&self, path: &Path, create: bool) -> io::Result<Arc<dyn File>> {
        let is_segment = path.parent().is_some_and(|dir| dir.ends_with("segments"));
        if create && is_segment && !path.exists() && self.refuses_segments.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        RealFs.open(path, create)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealFs.list(dir)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealFs.create_dir_all(dir)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealFs.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        RealFs.remove_dir_all(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFs.rename(from, to)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealFs.sync_dir(dir)
    }
    fn exists(&self, path: &Path) -> bool {
        RealFs.exists(path)
    }
    fn sync_all(&self, dir: &Path) -> io::Result<()> {
        RealFs.sync_all(dir)
    }
    fn space(&self, _: &Path) -> io::Result<Space> {
        let percent = self.bytes.load(Ordering::SeqCst) / 100;
        Ok(Space {
            total: 100 * percent,
            available: (100 - self.used_percent.load(Ordering::SeqCst)) * percent,
        })
    }
}

/// A machine whose clock can be set, and which can be put to sleep.
#[derive(Clone, Default)]
pub struct Machine {
    wrong_ms: Arc<AtomicI64>,
    pub slept_ms: Arc<AtomicI64>,
}

impl Machine {
    pub fn environment(&self) -> Environment {
        let (real, machine) = (Environment::real(), self.clone());
        let (clock, slept) = (real.machine_ms.clone(), self.slept_ms.clone());
        Environment {
            machine_ms: Arc::new(move || {
                let slept = machine.slept_ms.load(Ordering::SeqCst);
                clock() + slept + machine.wrong_ms.load(Ordering::SeqCst)
            }),
            slept: Arc::new(move || Duration::from_millis(slept.load(Ordering::SeqCst) as u64)),
            ..real
        }
    }

    /// Sets its clock: by how much it is wrong from now on, ms.
    pub fn set_clock(&self, wrong_ms: i64) {
        self.wrong_ms.store(wrong_ms, Ordering::SeqCst);
    }

    pub fn sleep(&self, ms: i64) {
        self.slept_ms.fetch_add(ms, Ordering::SeqCst);
    }
}

/// The clocks of a set's three machines.
#[derive(Default)]
pub struct Clocks([Machine; 3]);

impl Clocks {
    pub fn environments(&self) -> Vec<Environment> {
        self.0.iter().map(Machine::environment).collect()
    }

    /// Moves all clocks past the invisible time of a push consumer, and waits until the set's time has followed.
    pub async fn pass_invisible_time(&self, cluster: &Cluster) {
        const EXPIRED_MS: i64 = 65_000;
        let set = cluster.set(cluster.wait_for_leader().await);
        let end = set.now_ms() + EXPIRED_MS;
        for machine in &self.0 {
            machine.wrong_ms.fetch_add(EXPIRED_MS, Ordering::SeqCst);
        }
        eventually("the time has passed", async || set.now_ms() >= end).await;
    }
}
