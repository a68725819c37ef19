//! openraft's state machine over the store's [`Machine`]. It runs on one task of the Raft runtime, and applies
//! committed entries only. For each batch of entries, consume queues and metadata are written first. Then readers see
//! the changes, sends are answered, and waiting pulls are woken.

use std::io;
use std::mem::take;
use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use raftmq_store::commitlog::CommitLog;
use raftmq_store::snapshots::{Snapshot as Stored, Snapshots};
use raftmq_store::{Machine, StoreError};

use crate::log::applied::{AppliedView, Observer};
use crate::log::apply::{APPLY_CHUNK, Applier};
use crate::log::log_reader::read_committed;
use crate::log::snapshot::{Snapshot, SnapshotFile, meta_of};
use crate::log::types::{
    EntryBody, LogEntry, LogId, Meta, StoredMembership, TypeConfig, decode_stored, log_id,
};

/// The state machine that openraft's worker calls.
pub struct StateMachine {
    machine: Arc<Mutex<Machine>>,
    applier: Arc<Applier>,
    log: CommitLog,
    snapshots: Arc<Snapshots>,
    /// The last snapshot that was built because the base snapshot was missing.
    built: Arc<Mutex<Option<Stored>>>,
    observer: Arc<dyn Observer>,
    view: Arc<AppliedView>,
}

impl StateMachine {
    /// Over an opened store.
    pub fn new(
        machine: Arc<Mutex<Machine>>,
        log: CommitLog,
        snapshots: Arc<Snapshots>,
        observer: Arc<dyn Observer>,
        view: Arc<AppliedView>,
    ) -> Self {
        let parts = (machine.clone(), log.clone(), observer.clone());
        Self {
            applier: Applier::new(parts.0, parts.1, parts.2, view.clone()),
            view,
            machine,
            log,
            snapshots,
            built: Arc::default(),
            observer,
        }
    }

    /// A responder that is dropped gives its requests "outcome unknown".
    fn apply_batch(
        &self,
        batch: &[LogEntry],
        mut responders: Vec<ApplyResponder<TypeConfig>>,
    ) -> io::Result<()> {
        // openraft continues. The state of this replica stays as it is until a newer program applies more.
        if self.view.newer().is_some() {
            return Ok(());
        }
        if let Some(effects) = self.applier.apply(batch)? {
            self.observer.answering(&mut || {
                let answered = responders.drain(..);
                answered.for_each(|responder| responder.send(()));
            });
            self.applier.tell(&effects);
        }
        Ok(())
    }

    /// Reads and applies the entries `[from, to)`, piece by piece.
    async fn apply_unread(&self, mut from: u64, to: u64) -> io::Result<()> {
        while from < to && self.view.newer().is_none() {
            let piece = read_committed(&self.log, from, to).await?;
            from += piece.len() as u64;
            let piece: Vec<LogEntry> = piece
                .into_iter()
                .map(LogEntry::stored)
                .collect::<Result<_, _>>()?;
            for batch in piece.chunks(APPLY_CHUNK) {
                self.apply_batch(batch, Vec::new())?;
            }
        }
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    // From the store: applying may have ended before the entries that openraft counts as applied.
    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let machine = self.machine.lock();
        let membership = machine.membership().map(decode_stored).transpose()?;
        let applied = machine.applied().map(|a| log_id(a.term, a.index));
        Ok((applied, membership.unwrap_or_default()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.ready_chunks(APPLY_CHUNK);
        while let Some(chunk) = chunks.next().await {
            let mut batch = Vec::with_capacity(chunk.len());
            let mut responders = Vec::new();
            for item in chunk {
                let (entry, responder) = item?;
                if let EntryBody::Unread { from } = entry.body {
                    self.apply_batch(&take(&mut batch), take(&mut responders))?;
                    self.apply_unread(from, entry.log_id.index + 1).await?;
                } else {
                    batch.push(entry);
                    responders.extend(responder);
                }
            }
            self.apply_batch(&batch, responders)?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            machine: self.machine.clone(),
            snapshots: self.snapshots.clone(),
            built: self.built.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &Meta,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        tracing::info!(last = ?meta.last_log_id, "a snapshot is installed");
        let (machine, log, snapshots) = (
            self.machine.clone(),
            self.log.clone(),
            self.snapshots.clone(),
        );
        // Then openraft purges the log.
        let installed = crate::environment::blocking::run(move || {
            raftmq_store::install(&machine, &log, &snapshots, &snapshot.path)
        });
        installed.await.map_err(io::Error::other)??;
        self.view.note(&self.machine.lock());
        self.observer.kv_changed();
        self.observer.topics_changed();
        self.observer.groups_changed();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let purged = self.log.bounds().0.map(|id| id.index);
        // A follower with an older snapshot would need entries that openraft takes for purged.
        let purged = purged.max(self.snapshots.purged_for_raft());
        // Without the base snapshot the next one: a new replica begins there.
        let next = || purged.and_then(|index| self.snapshots.oldest_from(index));
        let current = self.snapshots.for_raft().or_else(next);
        match current.or_else(|| self.built.lock().clone()) {
            Some(stored) => Ok(Some(open(&self.snapshots, &stored)?)),
            // A follower needs one now: openraft would end this replica if there is none.
            None if purged.is_some() => {
                let builder = self.get_snapshot_builder().await;
                builder.of_present_state().await.map(Some)
            }
            None => Ok(None),
        }
    }
}

fn open(snapshots: &Snapshots, stored: &Stored) -> raftmq_store::Result<Snapshot> {
    Ok(Snapshot {
        meta: meta_of(stored)?,
        snapshot: SnapshotFile::permanent(snapshots.fs().clone(), stored.path.clone()),
    })
}

/// Returns the base snapshot, which exists already: the state at the start of the log. Only if the log was purged and
/// no snapshot is left, it writes one of the present state.
pub struct Builder {
    machine: Arc<Mutex<Machine>>,
    snapshots: Arc<Snapshots>,
    built: Arc<Mutex<Option<Stored>>>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        if let Some(base) = self.snapshots.for_raft().or_else(|| self.snapshots.base()) {
            return Ok(open(&self.snapshots, &base)?);
        }
        self.of_present_state().await
    }
}

impl Builder {
    async fn of_present_state(&self) -> Result<Snapshot, io::Error> {
        let (machine, snapshots) = (self.machine.clone(), self.snapshots.clone());
        let built = crate::environment::blocking::run(move || -> raftmq_store::Result<Stored> {
            let position = Machine::write_snapshot(&machine)?.position;
            let written = snapshots.newest_until(u64::MAX);
            let written = written.filter(|s| s.header.mark.position == position);
            written
                .ok_or_else(|| StoreError::corrupt("snapshot", "gone right after it was written"))
        });
        let built = built.await.map_err(io::Error::other)??;
        *self.built.lock() = Some(built.clone());
        Ok(open(&self.snapshots, &built)?)
    }
}
