//! The threads of a real bucket. Signing, TLS and waiting for a disk take none of the caller's threads.

use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

use crate::api::BucketError;

/// A request without bytes fails after this time.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);
/// A request gets one second more for each so many bytes.
const SLOWEST_BYTES_A_SECOND: u64 = 512 << 10;
/// The threads that run requests.
const WORKERS: usize = 2;
/// The threads that may wait for a disk or for a name lookup. A mount that hangs takes no more.
pub(crate) const BLOCKING: usize = 16;

pub(crate) struct Threads {
    pub(crate) handle: Handle,
    runtime: Option<Runtime>,
}

impl Threads {
    pub(crate) fn start() -> Result<Self, BucketError> {
        let runtime = Builder::new_multi_thread()
            .enable_all()
            .thread_name("bucket")
            .worker_threads(WORKERS)
            .max_blocking_threads(BLOCKING)
            .build()
            .map_err(|e| BucketError::Unavailable(format!("cannot start threads: {e}")))?;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    /// Runs a request that transfers so many bytes. The timeout runs on the caller's runtime, so it works when all these
    /// threads hang. `place` names the bucket in the error.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        place: &str,
        bytes: u64,
        request: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, BucketError> {
        let timeout = TIMEOUT + Duration::from_secs(bytes / SLOWEST_BYTES_A_SECOND);
        let task = AbortOnDropHandle::new(self.handle.spawn(request));
        let why = match tokio::time::timeout(timeout, task).await {
            Ok(Ok(result)) => return Ok(result),
            Ok(Err(error)) => format!("a request to {place} has ended: {error}"),
            Err(_) => format!("{place} has not responded in {} s", timeout.as_secs()),
        };
        Err(BucketError::Unavailable(why))
    }
}

impl Drop for Threads {
    /// A thread may hang in a system call, so nobody waits for them.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
