//! Lets code on a blocking thread read messages that may be in the bucket, without keeping that thread while the bucket answers.
//!
//! The code runs in passes. A read that needs the bucket fails with "try again", and the [`Lookup`] notes it. After the pass all noted
//! reads run at the same time, on no thread of their own, and the next pass finds their results. So a pass must have no effects, and
//! should ask for everything before it returns an error. Without a bucket there is one pass.
//!
//! The log may be trimmed between passes. A search therefore keeps its [`LocalPart`], or it would need other reads in each pass.

mod delayed;
mod messages;
mod queue;

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt};

pub use messages::{LocalPart, Matches};
pub use queue::{ColdQueue, Queued, message_at_offset, read_local};

use crate::failure::{Failure, Reason, Refusal};
use crate::set::BrokerSet;
use crate::task::boxed;

/// Passes of one request. Each but the last may wait for the bucket.
const MAX_PASSES: u8 = 5;
/// Reads of the bucket for one request, and how many of them run at a time.
const MAX_READS: usize = 1_024;
const MAX_RUNNING: usize = 16;
/// Memory for the reads and results of all requests of the process, bytes. The last result that is accepted may exceed it.
const MAX_BYTES: usize = 8 << 20;
/// Of these, the bytes up to which local parts are kept. The rest is left for reads, without which a request fails.
const MAX_BYTES_WITH_LOCAL: usize = MAX_BYTES / 2;
/// The charge for a read itself, bytes.
const READ_BYTES: usize = 1_024;

/// The part of [`MAX_BYTES`] that is in use.
static USED_BYTES: AtomicUsize = AtomicUsize::new(0);

type Value = Box<dyn Any + Send>;
/// It returns a value, and the bytes of the messages in it.
type Read = BoxFuture<'static, Result<(Value, usize), Failure>>;

/// The reads of one request.
pub struct Lookup {
    set: Arc<BrokerSet>,
    /// The request waits for the bucket until then.
    until: Cell<Instant>,
    began_ms: i64,
    passes: u8,
    /// By the name of the read. One that has not ended has a refusal.
    results: RefCell<HashMap<String, Result<Value, Refusal>>>,
    noted: RefCell<Vec<(String, Read)>>,
    /// By the name of the search.
    local_parts: RefCell<HashMap<String, LocalPart>>,
    charged: Cell<usize>,
    key_searches: Cell<usize>,
    /// Positions of the messages that came from the bucket, or from a local part that was trimmed since.
    cold_positions: RefCell<HashSet<i64>>,
}

fn try_again(why: &str) -> Refusal {
    Refusal::new(Reason::Busy, format!("{why}, try again"))
}

fn overloaded() -> Refusal {
    try_again("too many messages are being read from the object store")
}

impl Lookup {
    /// For a request that must be answered at `deadline`. The last quarter of its time is kept for the last pass and the response.
    pub fn new(set: &Arc<BrokerSet>, deadline: Instant) -> Self {
        let now = Instant::now();
        Self {
            set: set.clone(),
            until: Cell::new(now + deadline.saturating_duration_since(now) * 3 / 4),
            began_ms: set.now_ms(),
            passes: 1,
            results: RefCell::default(),
            noted: RefCell::default(),
            local_parts: RefCell::default(),
            charged: Cell::new(0),
            key_searches: Cell::new(0),
            cold_positions: RefCell::default(),
        }
    }

    pub fn set(&self) -> &Arc<BrokerSet> {
        &self.set
    }

    /// The time of the set when the request began. It is the same in all passes.
    pub fn began_ms(&self) -> i64 {
        self.began_ms
    }

    /// Waits for the bucket no longer than this, because the response is useful without it.
    fn wait_at_most(&self, longest: Duration) {
        self.until
            .set(self.until.get().min(Instant::now() + longest));
    }

    /// The result of a read of the bucket. `name` tells it from the other reads of the request. `read` returns a value, and the
    /// bytes of the messages in it.
    ///
    /// # Errors
    /// It has failed, or has not run yet.
    pub fn fetched<T, F>(&self, name: String, read: impl FnOnce() -> F) -> Result<T, Failure>
    where
        T: Clone + Send + 'static,
        F: Future<Output = Result<(T, usize), Failure>> + Send + 'static,
    {
        let late = || try_again("the object store has not answered in time");
        let mut results = self.results.borrow_mut();
        if let Some(result) = results.get(&name) {
            let value = result.as_ref().map_err(Refusal::clone)?;
            return Ok(value.downcast_ref::<T>().ok_or_else(late)?.clone());
        }
        if self.passes >= MAX_PASSES || Instant::now() >= self.until.get() {
            return Err(late().into());
        }
        if results.len() >= MAX_READS || !self.charge(READ_BYTES) {
            return Err(overloaded().into());
        }
        let read = read();
        let read: Read = Box::pin(async move {
            let (value, bytes) = read.await?;
            Ok((Box::new(value) as Value, bytes))
        });
        results.insert(name.clone(), Err(late()));
        self.noted.borrow_mut().push((name, read));
        Err(late().into())
    }

    fn charge(&self, bytes: usize) -> bool {
        let more = |used: usize| (used < MAX_BYTES || bytes == 0).then_some(used + bytes);
        let is_charged = USED_BYTES
            .try_update(Ordering::Relaxed, Ordering::Relaxed, more)
            .is_ok();
        if is_charged {
            self.charged.set(self.charged.get() + bytes);
        }
        is_charged
    }

    /// Whether this pass has noted reads. Then its result does not count.
    pub fn needs_bucket(&self) -> bool {
        !self.noted.borrow().is_empty()
    }

    /// Runs the noted reads, and returns the lookup for the next pass.
    pub async fn fetch(mut self) -> Self {
        self.passes += 1;
        let named = |(name, read): (String, Read)| -> BoxFuture<'static, _> {
            Box::pin(async move { (name, read.await) })
        };
        let noted: Vec<_> = self.noted.take().into_iter().map(named).collect();
        let mut running = stream::iter(noted).buffer_unordered(MAX_RUNNING);
        let until = self.until.get().into();
        while let Ok(Some((name, result))) = tokio::time::timeout_at(until, running.next()).await {
            let result = match result {
                Ok((value, bytes)) if self.charge(bytes) => Ok(value),
                Ok(_) => Err(overloaded()),
                Err(Failure::Refused(refusal)) => Err(refusal),
                Err(Failure::Nobody(why)) => Err(Refusal::new(Reason::Busy, why)),
                Err(Failure::Unreadable(error)) => Err(try_again(&error.to_string())),
                Err(_) => Err(try_again("the leader has changed")),
            };
            self.results.get_mut().insert(name, result);
        }
        self
    }

    /// Runs the noted reads, and then the next pass on a thread that may block. The pass gets an error if too many wait for one.
    pub fn then(self, pass: impl FnOnce(Result<Self, Failure>) + Send + 'static) {
        let set = self.set.clone();
        set.runtime.clone().spawn(boxed(async move {
            let lookup = self.fetch().await;
            if let Err(pass) = set.cold_reads.run(pass, move |pass| pass(Ok(lookup))) {
                pass(Err(overloaded().into()));
            }
        }));
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        USED_BYTES.fetch_sub(self.charged.get(), Ordering::Relaxed);
    }
}
