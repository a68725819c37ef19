//! The tasks of one replica. They end with it, while the runtime goes on for the other replicas of the process.

use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tracing::{Instrument, Span};

/// Longest wait for tasks to end: one may be in the middle of a write to a disk that hangs.
const END: Duration = Duration::from_secs(2);

/// See the module's text.
pub struct Tasks {
    runtime: Handle,
    /// What the log says of the replica that opened them: in a process with several sets, the name of its set.
    span: Span,
    /// `None` after the end.
    running: Mutex<Option<JoinSet<()>>>,
}

impl Tasks {
    /// On this runtime.
    pub fn on(runtime: Handle) -> Self {
        Self {
            runtime,
            span: Span::current(),
            running: Mutex::new(Some(JoinSet::new())),
        }
    }

    /// Starts a task. After the end of the replica nothing is started.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(work));
    }

    /// Not generic: tokio's code for a task is compiled again for each type of future.
    fn spawn_boxed(&self, work: BoxFuture<'static, ()>) {
        if let Some(running) = &mut *self.running.lock() {
            while running.try_join_next().is_some() {}
            running.spawn_on(work.instrument(self.span.clone()), &self.runtime);
        }
    }

    /// Tells all tasks to end, and does not wait.
    pub fn abort(&self) {
        drop(self.running.lock().take());
    }

    /// Ends all tasks.
    pub async fn end(&self) {
        let Some(mut running) = self.running.lock().take() else {
            return;
        };
        running.abort_all();
        let all = async { while running.join_next().await.is_some() {} };
        if tokio::time::timeout(END, all).await.is_err() {
            tracing::warn!("a task of the replica does not end: does its disk hang?");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_task_that_blocks_does_not_keep_the_replica_from_ending() {
        let tasks = Tasks::on(Handle::current());
        let (started, has_started) = tokio::sync::oneshot::channel();
        let (release, released) = std::sync::mpsc::channel();
        tasks.spawn(async move {
            let _ = started.send(());
            let _ = tokio::task::block_in_place(|| released.recv_timeout(END * 30));
        });
        has_started.await.expect("runs");
        tasks.end().await;
        release.send(()).expect("the task still blocks");
    }

    #[tokio::test]
    async fn nothing_of_a_replica_runs_after_its_end() {
        let (tasks, used) = (Tasks::on(Handle::current()), Arc::new(()));
        let task = || {
            let used = used.clone();
            async move {
                let _used = used;
                std::future::pending().await
            }
        };
        tasks.spawn(task());
        tokio::task::yield_now().await;
        assert_eq!(Arc::strong_count(&used), 2, "the control");
        tasks.end().await;
        tasks.spawn(task());
        tokio::task::yield_now().await;
        assert_eq!(Arc::strong_count(&used), 1);
    }
}
