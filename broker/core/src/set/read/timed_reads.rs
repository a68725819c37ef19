//! Reads that give up when the disk hangs. They are for callers that work for many requests, or hold a lock that others need.
//!
//! Data in memory is read at once. Any other read gets its own thread, because a disk call cannot be cancelled. While an abandoned
//! read has not returned, further disk reads of its [`Area`] fail without a wait.

use std::io::ErrorKind;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_raft::environment::blocking;
use raftmq_raft::{LogWindow, Replica};
use raftmq_store::StoreError;
use raftmq_store::consume_queue::QueueEntry;

use crate::set::BrokerSet;

/// The same time makes the machine sick.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout while another read hangs already.
const SHORT_TIMEOUT: Duration = Duration::from_secs(1);
/// A pause of the whole process ends only one step of a wait, so it does not look like a hang.
const WAIT_STEPS: u32 = 5;
/// With so many abandoned threads, no further read starts.
const MAX_ABANDONED: usize = 64;
/// The size of an [`Area::Log`].
const LOG_AREA_BYTES: i64 = 1 << 20;

/// Data that is assumed to hang together.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Area {
    /// The part of the log that begins at this position.
    Log(i64),
    Queue(String, i32),
    /// The key index of a topic, and the messages that it points to.
    Keys(String),
}

/// The abandoned reads of a set.
#[derive(Default)]
pub(crate) struct TimedReads(Mutex<Vec<(Area, JoinHandle<()>)>>);

/// Whether a read was given up. The data is not damaged, and the hang is logged already.
pub(crate) fn is_hang(error: &StoreError) -> bool {
    matches!(error, StoreError::Io { source, .. } if source.kind() == ErrorKind::TimedOut)
}

impl TimedReads {
    /// Returns the result of `read`, or an error for which [`is_hang`] holds.
    pub fn run<T: Send + 'static>(
        &self,
        area: Area,
        read: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let hang = || StoreError::io("read from the disk", ErrorKind::TimedOut.into());
        let timeout = self.timeout_in(&area).ok_or_else(hang)?;
        let (done, result) = mpsc::channel();
        let thread = thread::Builder::new().name("timed-read".to_owned());
        let thread = thread.spawn(move || drop(done.send(read())));
        let thread = thread.map_err(|error| StoreError::io("start a thread for a read", error))?;
        let wait = || (0..WAIT_STEPS).find_map(|_| result.recv_timeout(timeout / WAIT_STEPS).ok());
        blocking::in_place(wait).unwrap_or_else(|| {
            tracing::error!(
                ?area,
                "a read from the disk hangs: other work continues without this data"
            );
            self.0.lock().push((area, thread));
            Err(hang())
        })
    }

    /// Returns `None` if no read may start there.
    fn timeout_in(&self, area: &Area) -> Option<Duration> {
        let mut abandoned = self.0.lock();
        abandoned.retain(|(_, thread)| !thread.is_finished());
        if abandoned.is_empty() {
            return Some(TIMEOUT);
        }
        let may_start =
            abandoned.len() < MAX_ABANDONED && abandoned.iter().all(|(other, _)| other != area);
        may_start.then_some(SHORT_TIMEOUT)
    }
}

impl BrokerSet {
    /// As [`Replica::read_record_at`].
    pub(crate) fn timed_record_at(&self, position: i64) -> Result<Bytes, StoreError> {
        if !self.may_be_on_disk(position) || self.state().is_void(position as u64) {
            return self.replica.read_record_at(position);
        }
        match self.replica.log().read_cached_record_at(position as u64) {
            Some(record) => Ok(record),
            None => self.timed_in_log(position, move |replica| replica.read_record_at(position)),
        }
    }

    /// As [`Replica::read_queued`].
    pub(crate) fn timed_queued(
        &self,
        topic: &str,
        queue_id: i32,
        entry: QueueEntry,
    ) -> Result<Bytes, StoreError> {
        let (log, position) = (self.replica.log(), entry.physical_offset);
        if !self.may_be_on_disk(position) || log.read_cached_record_at(position as u64).is_some() {
            return self.replica.read_queued(topic, queue_id, &entry);
        }
        let topic = topic.to_owned();
        self.timed_in_log(position, move |replica| {
            replica.read_queued(&topic, queue_id, &entry)
        })
    }

    /// Reads `first`, and those of the `next` that lie close behind it, into `window`. The caller's own read reports any error but a hang.
    pub(super) fn timed_window<'a>(
        &self,
        first: &'a QueueEntry,
        next: impl Iterator<Item = &'a QueueEntry> + Clone,
        window: &mut LogWindow,
    ) -> Result<(), StoreError> {
        let records = std::iter::once(first)
            .chain(next)
            .map(|entry| (entry.physical_offset as u64, entry.size));
        if self
            .replica
            .log()
            .fill_window_from_cache(records.clone(), window)
            || !self.may_be_on_disk(first.physical_offset)
        {
            return Ok(());
        }
        let records = Vec::from_iter(records);
        *window = self.timed_in_log(first.physical_offset, move |replica| {
            let mut window = LogWindow::default();
            let _ = replica.log().read_first(records.into_iter(), &mut window);
            Ok(window)
        })?;
        Ok(())
    }

    /// As [`Replica::read_queue`].
    pub(super) fn timed_queue(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
        count: usize,
    ) -> Result<Vec<QueueEntry>, StoreError> {
        if let Some(entries) = self
            .replica
            .read_queue_cached(topic, queue_id, offset, count)
        {
            return Ok(entries);
        }
        let (replica, topic) = (self.replica.clone(), topic.to_owned());
        let area = Area::Queue(topic.clone(), queue_id);
        self.timed_reads.run(area, move || {
            replica.read_queue(&topic, queue_id, offset, count)
        })
    }

    fn may_be_on_disk(&self, position: i64) -> bool {
        !self.replica.is_hot(position) && position >= self.replica.log().start() as i64
    }

    fn timed_in_log<T: Send + 'static>(
        &self,
        position: i64,
        read: impl FnOnce(&Replica) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (replica, area) = (
            self.replica.clone(),
            Area::Log(position - position % LOG_AREA_BYTES),
        );
        self.timed_reads.run(area, move || read(&replica))
    }
}
