//! A bucket with faults that a seed decides. It uses the runtime's clock, so it works in simulated time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::api::{Bucket, BucketError, Page, Upload};
use crate::memory::Memory;

/// A request that hangs fails after this time, as it would by the timeout of a real bucket.
const HANG: Duration = Duration::from_secs(30);

/// The names that are kept for [`Counts::overwrites`]. A soak writes new ones for hours, and its memory must not grow.
const MAX_NAMES: usize = 8192;

/// The faults of a [`Faulty`] bucket. The numbers are probabilities for each request, from 0 to 1.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Faults {
    /// Every request takes this long.
    pub latency: Duration,
    /// Every request takes up to this much longer.
    pub jitter: Duration,
    /// The request has no effect, and fails after 30 s.
    pub hang: f64,
    /// The request has no effect, and fails.
    pub error: f64,
    /// A write or deletion takes effect, and fails all the same.
    pub error_after_effect: f64,
    /// A read returns one wrong byte. The object stays as it is.
    pub wrong_bytes: f64,
    /// A write succeeds, but the object is not there.
    pub lost_object: f64,
}

/// The requests that a [`Faulty`] bucket has received, and the bytes that it has transferred.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Calls of `put`, and of `finish` for an upload.
    pub puts: u64,
    /// Calls of `get` and `get_range`.
    pub gets: u64,
    /// Calls of `list` and `folders`.
    pub lists: u64,
    /// Calls of `delete`.
    pub deletes: u64,
    /// Reads of an object that does not exist.
    pub not_found: u64,
    /// Bytes of the objects that were written.
    pub bytes_written: u64,
    /// Bytes that reads have returned.
    pub bytes_read: u64,
    /// Writes to a name that was written before. A correct caller causes none, but the S3 client repeats a write whose
    /// response is lost, with the same bytes. After thousands of names, some are forgotten.
    pub overwrites: u64,
}

/// Another bucket behind faults and counters. Clones share the objects, the faults and the counts.
pub struct Faulty<B: ?Sized> {
    inner: Arc<B>,
    state: Arc<Mutex<State>>,
}

/// The bucket of tests and of the simulation.
pub type SimulatedBucket = Faulty<Memory>;

impl<B: ?Sized> Clone for Faulty<B> {
    fn clone(&self) -> Self {
        Self {
            inner: self.inner.clone(),
            state: self.state.clone(),
        }
    }
}

#[derive(Default)]
struct State {
    faults: Faults,
    counts: Counts,
    written: BTreeSet<String>,
    random: u64,
}

impl State {
    /// Returns a number from 0 up to 1, by splitmix64.
    fn fraction(&mut self) -> f64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) >> 11) as f64 / (1u64 << 53) as f64
    }

    fn happens(&mut self, fault: fn(&Faults) -> f64) -> bool {
        self.fraction() < fault(&self.faults)
    }

    fn after_effect(&mut self) -> Result<(), BucketError> {
        match self.happens(|f| f.error_after_effect) {
            true => Err(unavailable("the response was lost")),
            false => Ok(()),
        }
    }

    fn respond_with(&mut self, read: Result<Bytes, BucketError>) -> Result<Bytes, BucketError> {
        self.counts.not_found += u64::from(matches!(read, Err(BucketError::NotFound(_))));
        let bytes = read?;
        self.counts.bytes_read += bytes.len() as u64;
        if bytes.is_empty() || !self.happens(|f| f.wrong_bytes) {
            return Ok(bytes);
        }
        let mut wrong = bytes.to_vec();
        wrong[(self.fraction() * bytes.len() as f64) as usize] ^= 0x55;
        Ok(wrong.into())
    }
}

fn unavailable(why: &str) -> BucketError {
    BucketError::Unavailable(format!("simulated fault: {why}"))
}

impl SimulatedBucket {
    /// Makes an empty bucket without faults.
    pub fn new(seed: u64) -> Self {
        Self::around(Arc::default(), seed)
    }

    /// Returns all objects by name, without faults and without counting.
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.inner.0.lock().clone()
    }

    /// Replaces an object for good, or loses it with `None`. Returns the former one.
    pub fn replace(&self, name: &str, bytes: Option<Bytes>) -> Option<Bytes> {
        let mut objects = self.inner.0.lock();
        match bytes {
            Some(bytes) => objects.insert(name.to_owned(), bytes),
            None => objects.remove(name),
        }
    }
}

impl<B: ?Sized> Faulty<B> {
    /// Wraps a bucket. It has no faults yet.
    pub fn around(inner: Arc<B>, seed: u64) -> Self {
        let state = State {
            random: seed,
            ..State::default()
        };
        Self {
            inner,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Sets the faults of the requests from now on.
    pub fn set_faults(&self, faults: Faults) {
        self.state.lock().faults = faults;
    }

    /// Returns the counts since the bucket was made.
    pub fn counts(&self) -> Counts {
        self.state.lock().counts
    }

    /// Waits as a request does before it has an effect.
    ///
    /// # Errors
    /// The request hangs or fails.
    pub async fn delay_or_fail(&self) -> Result<(), BucketError> {
        let (delay, result) = {
            let mut state = self.state.lock();
            let jitter = state.fraction();
            let delay = state.faults.latency + state.faults.jitter.mul_f64(jitter);
            if state.happens(|f| f.hang) {
                (HANG, Err(unavailable("no response")))
            } else if state.happens(|f| f.error) {
                (delay, Err(unavailable("503 Service Unavailable")))
            } else {
                (delay, Ok(()))
            }
        };
        match delay.is_zero() {
            true => tokio::task::yield_now().await,
            false => tokio::time::sleep(delay).await,
        }
        result
    }

    async fn request(&self, count: fn(&mut Counts)) -> Result<(), BucketError> {
        count(&mut self.state.lock().counts);
        self.delay_or_fail().await
    }

    /// Runs `effect`, which stores an object of so many bytes.
    async fn write(
        &self,
        name: &str,
        bytes: u64,
        effect: BoxFuture<'_, Result<(), BucketError>>,
    ) -> Result<(), BucketError> {
        self.request(|counts| counts.puts += 1).await?;
        let is_lost = self.state.lock().happens(|f| f.lost_object);
        if !is_lost {
            effect.await?;
        }
        let mut state = self.state.lock();
        let is_new = state.written.insert(name.to_owned());
        if state.written.len() > MAX_NAMES {
            state.written.pop_first();
        }
        state.counts.overwrites += u64::from(!is_new);
        state.counts.bytes_written += bytes;
        state.after_effect()
    }
}

impl<B: Bucket + ?Sized + 'static> Bucket for Faulty<B> {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), BucketError>> {
        Box::pin(self.write(name, bytes.len() as u64, self.inner.put(name, bytes)))
    }

    fn upload<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Box<dyn Upload>, BucketError>> {
        Box::pin(async move {
            let upload = FaultyUpload {
                inner: self.inner.upload(name).await?,
                bucket: self.clone(),
                name: name.to_owned(),
                bytes: 0,
            };
            Ok(Box::new(upload) as Box<dyn Upload>)
        })
    }

    fn get<'a>(&'a self, name: &'a str, limit: u64) -> BoxFuture<'a, Result<Bytes, BucketError>> {
        Box::pin(async move {
            self.request(|counts| counts.gets += 1).await?;
            let read = self.inner.get(name, limit).await;
            self.state.lock().respond_with(read)
        })
    }

    fn get_range<'a>(
        &'a self,
        name: &'a str,
        range: Range<u64>,
    ) -> BoxFuture<'a, Result<Bytes, BucketError>> {
        Box::pin(async move {
            self.request(|counts| counts.gets += 1).await?;
            let read = self.inner.get_range(name, range).await;
            self.state.lock().respond_with(read)
        })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Page, BucketError>> {
        Box::pin(async move {
            self.request(|counts| counts.lists += 1).await?;
            self.inner.list(folder, after).await
        })
    }

    fn folders<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<Vec<String>, BucketError>> {
        Box::pin(async move {
            self.request(|counts| counts.lists += 1).await?;
            self.inner.folders(folder).await
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), BucketError>> {
        Box::pin(async move {
            self.request(|counts| counts.deletes += 1).await?;
            self.inner.delete(name).await?;
            self.state.lock().after_effect()
        })
    }
}

struct FaultyUpload<B: ?Sized> {
    inner: Box<dyn Upload>,
    bucket: Faulty<B>,
    name: String,
    bytes: u64,
}

impl<B: Bucket + ?Sized + 'static> Upload for FaultyUpload<B> {
    fn write(&mut self, piece: Bytes) -> BoxFuture<'_, Result<(), BucketError>> {
        self.bytes += piece.len() as u64;
        self.inner.write(piece)
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<(), BucketError>> {
        let Self {
            inner,
            bucket,
            name,
            bytes,
        } = *self;
        Box::pin(async move { bucket.write(&name, bytes, inner.finish()).await })
    }
}
