//! What the replicas of one process share: the threads of the Raft runtime, the timer of heartbeats, the peer ports and
//! the table of locks. Replicas share them when they are opened with clones of one [`Environment`](super::Environment).
//!
//! Everything ends when the last replica and the last clone are gone.

use std::any::Any;
use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use raftmq_store::commitlog::{DirectWrites, TailBudget};
use tokio::runtime::{Builder, Handle, Runtime};

use crate::environment::heartbeats::Heartbeats;
use crate::environment::links::Links;
use crate::environment::load::Load;
use crate::environment::locks::Locks;
use crate::environment::take_overs::TakeOvers;

/// The entries that a leader may have in flight: those of 10 000 single sends a second, over a round trip of 100 ms.
pub const ENTRIES_IN_FLIGHT: usize = 1024;

/// See the module's text.
pub struct Process {
    /// Threads of the runtime.
    threads: usize,
    /// Each new thread of the runtime calls it.
    thread_start: OnceLock<fn()>,
    /// `None` before the first replica is opened.
    runtime: Mutex<Option<Runtime>>,
    /// The peer ports (`service/ports.rs`), a type of a higher floor.
    ports: OnceLock<Arc<dyn Any + Send + Sync>>,
    /// When its replicas become leaders.
    pub take_overs: TakeOvers,
    /// The heartbeats of those that lead.
    pub heartbeats: Arc<Heartbeats>,
    /// The results of its probes.
    pub(crate) links: Links,
    pub(crate) load: Load,
    /// The locks on its store directories.
    pub locks: Arc<Locks>,
    /// Leaves a thread of the runtime to the other sets while the disk of one hangs.
    pub direct_writes: Arc<DirectWrites>,
    /// Memory for the ends of the logs.
    pub tail_budget: Arc<TailBudget>,
    /// Limit on the caches and write buffers of all metadata stores, bytes. It must be set before the first replica opens.
    pub metadata_budget: Arc<AtomicUsize>,
    /// The entries that each leader may have in flight. It must be set before the first replica opens.
    pub entries_in_flight: AtomicUsize,
}

impl Process {
    /// For so many sets. There may be more: then they have fewer threads each.
    pub fn for_sets(sets: usize) -> Arc<Self> {
        let threads = threads(sets, processors());
        Arc::new(Self {
            threads,
            thread_start: OnceLock::new(),
            runtime: Mutex::default(),
            ports: OnceLock::new(),
            take_overs: TakeOvers::default(),
            heartbeats: Arc::default(),
            links: Links::default(),
            load: Load::default(),
            locks: Arc::default(),
            direct_writes: Arc::new(DirectWrites::new(threads)),
            tail_budget: Arc::default(),
            metadata_budget: Arc::new(AtomicUsize::new(usize::MAX)),
            entries_in_flight: AtomicUsize::new(ENTRIES_IN_FLIGHT),
        })
    }

    /// Names a function that each thread of the runtime calls first. It has no effect on a runtime that runs already.
    pub fn on_thread_start(&self, start: fn()) {
        let _ = self.thread_start.set(start);
    }

    /// The Raft runtime. The first call starts it.
    ///
    /// # Errors
    /// There can be no more threads.
    pub fn runtime(&self) -> io::Result<Handle> {
        let mut runtime = self.runtime.lock();
        if let Some(runtime) = &*runtime {
            return Ok(runtime.handle().clone());
        }
        let started = Builder::new_multi_thread()
            .worker_threads(self.threads)
            .thread_name("raft")
            .on_thread_start(self.thread_start.get().copied().unwrap_or(|| {}))
            .enable_all()
            .build()?;
        Ok(runtime.insert(started).handle().clone())
    }

    /// The peer ports.
    pub fn ports<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let ports = self.ports.get_or_init(|| Arc::new(T::default()));
        // There is one such type.
        ports.clone().downcast().unwrap_or_default()
    }
}

impl Drop for Process {
    /// Does not wait: this may be an async context. The replicas have ended before.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

fn processors() -> usize {
    // Tests run as on a small machine: they notice a task that leaves no time to the others.
    match cfg!(test) {
        true => 1,
        false => std::thread::available_parallelism().map_or(1, usize::from),
    }
}

/// Threads of the Raft runtime. Tasks of one set wake each other, which costs a fifth less on one thread than on two. So
/// one set gets few threads. Several sets do not wait for each other, and get up to half of the processors: the other
/// half is for the requests of clients. They get two threads at least, because a write to a disk that hangs may hold one
/// of them ([`DirectWrites`]).
fn threads(sets: usize, processors: usize) -> usize {
    let of_one = (processors / 4).clamp(1, 2);
    match sets {
        0 | 1 => of_one,
        _ => (of_one * sets).min(processors / 2).max(2),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_sets_get_half_of_the_processors_at_most_and_never_one_thread_alone() {
        let threads = |sets| [1, 2, 4, 8, 16, 64].map(|processors| threads(sets, processors));
        assert_eq!(threads(1), [1, 1, 1, 2, 2, 2]);
        assert_eq!(threads(3), [2, 2, 2, 4, 6, 6]);
        assert_eq!(threads(9), [2, 2, 2, 4, 8, 18]);
    }

    #[tokio::test]
    async fn the_last_one_ends_the_runtime_also_in_an_async_context() {
        let process = Process::for_sets(1);
        let on_it = process.runtime().expect("starts");
        let (held, kept) = tokio::sync::oneshot::channel::<()>();
        on_it.spawn(async move {
            let _held = held;
            std::future::pending::<()>().await
        });
        drop(process);
        kept.await.expect_err("its tasks are dropped");
    }
}
