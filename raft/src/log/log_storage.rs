//! openraft's log storage over the commitlog: each entry is written once. `log_reader` reads them.
//!
//! Order of effects for an entry on the leader:
//!
//! ```text
//! append() returns       the entry has its offsets and time, and every LogReader can read it from memory; the storage
//!                        thread will write it, or it is small and written already
//! io_completed(Ok)       written (ASYNC_FLUSH) or fsynced (SYNC_FLUSH); ASYNC_MASTER sends are answered
//! commit, then apply     SYNC_MASTER sends are answered
//! ```
//!
//! All calls come from the task of the Raft core, one after the other. Votes and log writes keep that order: they share
//! the queue of the storage thread, and a write without that thread is made only when its queue is empty.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use parking_lot::Mutex;
use raftmq_store::commitlog::draft::Draft;
use raftmq_store::commitlog::{CommitLog, Done, EntryId};
use raftmq_store::invariant;
use raftmq_store::sabotage::{self, Sabotage};
use raftmq_store::snapshots::Snapshots;
use tokio::sync::watch;

use crate::environment::{blocking, clock};
use crate::lease::Lease;
use crate::log::applied::{AppliedView, Observer};
use crate::log::async_backlog::AsyncBacklog;
use crate::log::catch_up_pace::CatchUpPace;
use crate::log::single_copy::SingleCopy;
use crate::log::throttle::Throttle;
use crate::log::types::{EntryBody, LogEntry, LogId, TypeConfig, Vote, encode_membership, log_id};
use crate::log::unreadable::UnreadableEntries;
use crate::log::vote::{decode_vote, encode_vote};

/// The end of the log, as indexes.
#[derive(Clone, Copy)]
pub struct Appended {
    pub last: u64,
    /// The last entry that has more than asynchronous sends.
    pub awaited: u64,
}

/// The commitlog as openraft sees it.
#[derive(Clone)]
pub struct LogStorage {
    pub(super) log: CommitLog,
    lease: Arc<Lease>,
    snapshots: Arc<Snapshots>,
    pub(super) catch_up: Arc<Throttle>,
    pub(super) pace: Arc<CatchUpPace>,
    /// Messages that this replica has stored as leader since its start.
    stamped: Arc<AtomicU64>,
    /// Sends the responses of an entry together.
    observer: Arc<dyn Observer>,
    async_backlog: Arc<AsyncBacklog>,
    appended: watch::Sender<Appended>,
    /// When the log last said that a follower needs damaged entries.
    pub(super) said_damaged: Arc<Mutex<Option<Instant>>>,
    /// Damaged entries that followers need.
    pub(super) unreadable: Arc<UnreadableEntries>,
    /// The time for new messages, ms since 1970.
    now_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// Damaged entries are read as blank ones: see [`LogStorage::guess_damaged`].
    pub(super) guesses: Arc<AtomicBool>,
    /// Learns how far entries may be applied.
    pub(super) applied: Arc<AppliedView>,
    /// The entries that this reader has read for the state machine and that are not applied yet: last index and bytes of each piece.
    pub(super) read_ahead: Vec<(u64, usize)>,
    /// Learns which entries are persisted.
    single_copy: Arc<SingleCopy>,
}

impl LogStorage {
    /// Over an opened commitlog.
    pub fn new(
        log: CommitLog,
        snapshots: Arc<Snapshots>,
        lease: Arc<Lease>,
        catch_up_rate: u64,
        stamped: Arc<AtomicU64>,
        observer: Arc<dyn Observer>,
        now_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
    ) -> Self {
        let last = log.bounds().1.map_or(0, |last| last.index);
        Self {
            appended: watch::Sender::new(Appended {
                last,
                awaited: last,
            }),
            said_damaged: Arc::default(),
            unreadable: Arc::default(),
            log,
            snapshots,
            lease,
            catch_up: Arc::new(Throttle::new(catch_up_rate)),
            pace: Arc::default(),
            stamped,
            observer,
            async_backlog: Arc::default(),
            now_ms,
            guesses: Arc::default(),
            applied: Arc::default(),
            read_ahead: Vec::new(),
            single_copy: Arc::default(),
        }
    }

    /// Notes damaged entries that followers need there.
    pub fn noting(self, unreadable: Arc<UnreadableEntries>) -> Self {
        Self { unreadable, ..self }
    }

    /// Gives entries from the files to followers at this pace.
    pub fn paced_by(self, pace: Arc<CatchUpPace>) -> Self {
        Self { pace, ..self }
    }

    /// Notes the core's commits there.
    pub fn committing(self, applied: Arc<AppliedView>) -> Self {
        Self { applied, ..self }
    }

    /// Acknowledges asynchronous sends within the bounds of this backlog.
    pub fn with_async_backlog(self, async_backlog: Arc<AsyncBacklog>) -> Self {
        Self {
            async_backlog,
            ..self
        }
    }

    /// Notes persisted entries there.
    pub fn persisting(self, single_copy: Arc<SingleCopy>) -> Self {
        Self {
            single_copy,
            ..self
        }
    }

    /// For the start of an only voter. openraft reads the first and the last entry of each term, and one of them may be
    /// damaged. No other replica can repair it, and none needs it. So it is read as a blank entry of the term behind
    /// the damage, until the caller clears the flag.
    pub fn guess_damaged(&self) -> Arc<AtomicBool> {
        self.guesses.store(true, Ordering::Relaxed);
        self.guesses.clone()
    }

    /// Watches the end of the log.
    pub fn appended(&self) -> watch::Receiver<Appended> {
        self.appended.subscribe()
    }
}

/// A callback for the storage thread, and a future that waits for it.
pub fn waiter() -> (Done, impl Future<Output = io::Result<()>>) {
    let (tx, rx) = tokio::sync::oneshot::channel();
    let done: Done = Box::new(move |result| {
        let _ = tx.send(result);
    });
    let wait = async {
        match rx.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(reason)) => Err(io::Error::other(reason)),
            Err(_) => Err(io::Error::other("the storage thread has ended")),
        }
    };
    (done, wait)
}

impl RaftLogStorage<TypeConfig> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let (purged, last) = self.log.bounds();
        let id = |id: EntryId| log_id(id.term, id.index);
        Ok(LogState {
            last_purged_log_id: purged.map(id),
            last_log_id: last.map(id),
        })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let saved = self.log.vote().and_then(|bytes| decode_vote(&bytes).ok());
        if let Some(saved) = saved.filter(|saved| saved.leader_id.term > vote.leader_id.term) {
            let what = format_args!("the term goes back from the vote {saved} to {vote}");
            return Err(invariant::violated(what).into());
        }
        let (done, wait) = waiter();
        self.log.save_vote(encode_vote(vote), done);
        wait.await
    }

    /// Only in memory: after a start the leader says again what is committed.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(committed) = committed {
            self.applied.note_committed(committed.index);
            self.async_backlog.note_committed(committed.index);
        }
        Ok(())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let now_ms = (self.now_ms)();
        let mut batch = self.log.append();
        let mut tickets = Vec::new();
        let mut newest = None;
        let mut is_awaited = false;
        for entry in entries {
            let id = EntryId {
                term: entry.log_id.leader_id.term,
                index: entry.log_id.index,
            };
            newest = Some(entry.log_id);
            is_awaited |= !matches!(entry.body, EntryBody::Proposed(_));
            match entry.body {
                EntryBody::Stored(raw, _) => batch.push_encoded(id, raw)?,
                EntryBody::Unread { .. } => {
                    return Err(invariant::violated(format_args!(
                        "the unread entry {} is appended",
                        id.index
                    ))
                    .into());
                }
                EntryBody::Blank => {
                    batch.push_draft(id, Draft::blank(), now_ms)?;
                }
                EntryBody::Membership(membership) => {
                    batch.push_draft(
                        id,
                        Draft::membership(&encode_membership(&membership)),
                        now_ms,
                    )?;
                }
                EntryBody::Proposed(proposed) => {
                    let (_, placed) = batch.push_draft(id, proposed.draft, now_ms)?;
                    self.stamped
                        .fetch_add(placed.len() as u64, Ordering::Relaxed);
                    let (has_async, awaits_commit) = proposed.ticket.appended(id.index, placed);
                    is_awaited |= awaits_commit;
                    if has_async || sabotage::on(Sabotage::AckBeforeCommit) {
                        tickets.push((id.index, proposed.ticket));
                    }
                }
            }
        }
        let (lease, log) = (self.lease.clone(), self.log.clone());
        let (backlog, single_copy) = (self.async_backlog.clone(), self.single_copy.clone());
        let observer = self.observer.clone();
        let persisted = Box::new(move |result: Result<(), String>| {
            let persisted = result.is_ok();
            callback.io_completed(result.map_err(io::Error::other));
            if let Some(newest) = newest.filter(|_| persisted) {
                single_copy.note_persisted(newest, log.progress().written.load(Ordering::Acquire));
            }
            if !persisted || tickets.is_empty() {
                return;
            }
            observer.answering(&mut || {
                for (index, ticket) in &tickets {
                    let size = (ticket.async_messages(), ticket.bytes() as u64);
                    let fits = || backlog.try_add(*index, size, log.uncommitted(), clock::now());
                    if lease.is_valid() && fits() || sabotage::on(Sabotage::AckBeforeCommit) {
                        ticket.persisted_under_lease();
                    }
                }
            });
        });
        batch.submit(persisted);
        if let Some(newest) = newest {
            self.appended.send_modify(|appended| {
                appended.last = newest.index;
                if is_awaited {
                    appended.awaited = newest.index;
                }
            });
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let (done, wait) = waiter();
        let last = last_log_id.map(|id| id.index);
        blocking::in_place(|| self.log.truncate_after(last, done))?;
        wait.await?;
        self.async_backlog.truncate_after(last);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let (done, wait) = waiter();
        let upto = EntryId {
            term: upto.leader_id.term,
            index: upto.index,
        };
        let known = self.snapshots.base().map(|base| base.header.mark);
        blocking::in_place(|| self.log.purge(upto, known, done))?;
        wait.await
    }
}
