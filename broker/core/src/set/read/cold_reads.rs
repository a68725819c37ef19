//! Reads of records that may be on disk only. They run on a bounded number of blocking threads, never on a connection's task.
//!
//! So a set whose disk hangs takes few threads from the other sets of its process: these, and one for each of its long-lived tasks.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// Blocking reads at once: enough to keep a disk busy. Reads of queues have as many of their own, so that hanging lookups stop
/// no consumer, and hanging pulls stop no lookup.
const MAX_RUNNING: usize = 16;

/// Those of one queue. Consumers repeat a read that hangs, and would otherwise take every thread.
const MAX_RUNNING_IN_QUEUE: usize = 4;

/// Reads of queues that no longer count as running, because they have taken [`HANGS_AFTER`]. One place in the log can stop many queues.
const MAX_HANGING: usize = 32;
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// Reads that may wait for a thread. Each belongs to one client's request.
const MAX_WAITING: usize = 4_096;

/// Holds `running` until `end`. Work that hangs exchanges it for a permit of `hanging`, if one is left, so that other work can start.
pub async fn hold_permit(
    running: OwnedSemaphorePermit,
    hanging: Arc<Semaphore>,
    mut end: impl Future + Unpin,
) {
    if tokio::time::timeout(HANGS_AFTER, &mut end).await.is_err() {
        let _permit = hanging.try_acquire_owned().unwrap_or(running);
        end.await;
    }
}

/// See the module's text.
pub struct ColdReads {
    places: Arc<Semaphore>,
    running: Arc<Semaphore>,
    running_in_queues: Arc<Semaphore>,
    hanging: Arc<Semaphore>,
    by_queue: Mutex<HashMap<(String, i32), Weak<Semaphore>>>,
    runtime: Handle,
}

impl ColdReads {
    pub fn new(runtime: Handle) -> Self {
        Self {
            places: Arc::new(Semaphore::new(MAX_RUNNING + MAX_WAITING)),
            running: Arc::new(Semaphore::new(MAX_RUNNING)),
            running_in_queues: Arc::new(Semaphore::new(MAX_RUNNING)),
            hanging: Arc::new(Semaphore::new(MAX_HANGING)),
            by_queue: Mutex::default(),
            runtime,
        }
    }

    /// Reads that run or wait, and how many may.
    pub fn fill(&self) -> (usize, usize) {
        let most = MAX_RUNNING + MAX_WAITING;
        (most - self.places.available_permits(), most)
    }

    /// Runs `work` with `item` on a blocking thread. Gives `item` back when too many reads wait already.
    pub fn run<T: Send + 'static>(
        &self,
        item: T,
        work: impl FnOnce(T) + Send + 'static,
    ) -> Result<(), T> {
        let Ok(place) = self.places.clone().try_acquire_owned() else {
            return Err(item);
        };
        self.start(place, Box::new(move || work(item)));
        Ok(())
    }

    /// As [`Self::run`], for a read of one queue.
    pub fn run_in_queue<T: Send + 'static>(
        &self,
        queue: (String, i32),
        item: T,
        work: impl FnOnce(T) + Send + 'static,
    ) -> Result<(), T> {
        let Ok(place) = self.places.clone().try_acquire_owned() else {
            return Err(item);
        };
        let (of_queue, running) = (self.limit_of(queue), self.running_in_queues.clone());
        let hanging = self.hanging.clone();
        self.runtime.spawn(async move {
            let _permits = (place, of_queue.acquire_owned().await);
            let Ok(running) = running.acquire_owned().await else {
                return;
            };
            let read = tokio::task::spawn_blocking(move || work(item));
            hold_permit(running, hanging, read).await;
        });
        Ok(())
    }

    fn limit_of(&self, queue: (String, i32)) -> Arc<Semaphore> {
        let mut all = self.by_queue.lock();
        if all.len() >= 2 * MAX_WAITING {
            all.retain(|_, limit| limit.strong_count() > 0);
        }
        let known = all.entry(queue).or_default();
        let limit = known
            .upgrade()
            .unwrap_or_else(|| Arc::new(Semaphore::new(MAX_RUNNING_IN_QUEUE)));
        *known = Arc::downgrade(&limit);
        limit
    }

    /// Not generic, so that its three tasks are compiled once.
    fn start(&self, place: OwnedSemaphorePermit, work: Box<dyn FnOnce() + Send>) {
        let read = move |permit: OwnedSemaphorePermit| {
            work();
            drop((permit, place));
        };
        let running = self.running.clone();
        match running.clone().try_acquire_owned() {
            Ok(permit) => drop(self.runtime.spawn_blocking(move || read(permit))),
            Err(_) => drop(self.runtime.spawn(async move {
                if let Ok(permit) = running.acquire_owned().await {
                    tokio::task::spawn_blocking(move || read(permit));
                }
            })),
        }
    }
}

impl ColdReads {
    /// The result of `work`. None: too many reads wait already, or the runtime ends.
    pub async fn result<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (done, result) = oneshot::channel();
        // The caller may have given up.
        let run = self.run(done, move |done| drop(done.send(work())));
        run.ok()?;
        result.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_whose_disk_hangs_leaves_threads_to_the_others() {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        runtime.enable_all().worker_threads(1);
        let runtime = runtime.max_blocking_threads(MAX_RUNNING + 1).build();
        let runtime = runtime.expect("threads");
        let [hangs, works] = [(); 2].map(|()| ColdReads::new(runtime.handle().clone()));
        let disk = Arc::new(parking_lot::Mutex::new(()));
        let hung = disk.lock();
        for _ in 0..10 * MAX_RUNNING {
            let disk = disk.clone();
            assert!(hangs.run((), move |()| drop(disk.lock())).is_ok());
        }
        let read =
            async { tokio::time::timeout(Duration::from_secs(30), works.result(|| 7)).await };
        assert_eq!(runtime.block_on(read), Ok(Some(7)));
        drop(hung);
    }

    #[tokio::test]
    async fn refuses_when_full() {
        let reads = ColdReads::new(Handle::current());
        let (tx, rx) = std::sync::mpsc::channel::<()>();
        let rx = Arc::new(parking_lot::Mutex::new(rx));
        let mut refused = 0;
        for n in 0..MAX_RUNNING + MAX_WAITING + 3 {
            let rx = rx.clone();
            let work = move |_| {
                let _ = rx.lock().recv();
            };
            if reads.run(n, work).is_err() {
                refused += 1;
            }
        }
        assert_eq!(refused, 3);
        drop(tx);
    }
}
