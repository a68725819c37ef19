//! Applies entries to the store, also when the disk has no room for their effects.
//!
//! openraft has one worker that applies entries and handles snapshots. Only a snapshot makes the log shorter, so this
//! worker must not wait for room. On a full disk it continues as if the entries were applied. Another task applies them
//! from the log as soon as there is room. Until then their requests are not answered, and readers do not see their
//! effects.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_store::commitlog::{CommitLog, EntryId, ParsedEntry};
use raftmq_store::io_error::is_no_space;
use raftmq_store::{Arrived, Effects, Machine, StoreError, invariant};

use crate::log::applied::{AppliedView, Observer};
use crate::log::types::{EntryBody, LogEntry, encode_stored};

/// Pause between two attempts on a full disk.
const LOOK_FOR_SPACE: Duration = Duration::from_millis(500);
/// Entries applied between two writes of the metadata.
pub const APPLY_CHUNK: usize = 64;
/// Bytes of log read at once, to apply the entries that waited.
const READ_BYTES: usize = 4 * 1024 * 1024;

/// The applier collects the effects and the messages of applied entries here, until it tells the observer.
#[derive(Default)]
pub struct Changes {
    effects: Effects,
    entries: Vec<ParsedEntry>,
    has_membership: bool,
}

/// See the module's text.
pub struct Applier {
    machine: Arc<Mutex<Machine>>,
    log: CommitLog,
    observer: Arc<dyn Observer>,
    view: Arc<AppliedView>,
    /// While entries wait for room: the last one that openraft counts as applied.
    late: Mutex<Option<u64>>,
}

impl Applier {
    /// Over an opened store.
    pub fn new(
        machine: Arc<Mutex<Machine>>,
        log: CommitLog,
        observer: Arc<dyn Observer>,
        view: Arc<AppliedView>,
    ) -> Arc<Self> {
        view.note(&machine.lock());
        Arc::new(Self {
            machine,
            log,
            observer,
            view,
            late: Mutex::default(),
        })
    }

    /// Applies these entries. `None`: their requests cannot be answered yet, because the entries wait for room or need
    /// a newer program.
    pub fn apply(self: &Arc<Self>, chunk: &[LogEntry]) -> raftmq_store::Result<Option<Changes>> {
        let Some(last) = chunk.last().map(|entry| entry.log_id.index) else {
            return Ok(None);
        };
        self.view.check_committed(last)?;
        if let Some(late) = &mut *self.late.lock() {
            *late = last;
            let machine = self.machine.lock();
            for entry in chunk {
                if let EntryBody::Stored(raw, _) = &entry.body {
                    machine.follow_trims(raw);
                }
            }
            return Ok(None);
        }
        // There may be only one Raft thread: a wait for the disk must not delay heartbeats.
        let apply = || self.apply_chunk(&mut self.machine.lock(), chunk);
        let (applied, effects) = match self.may_wait_for_disk(chunk) {
            true => crate::environment::blocking::in_place(apply)?,
            false => apply()?,
        };
        match self.finish() {
            Err(error) if is_no_space(&error) => {
                tracing::error!(%error, "committed entries cannot be applied: the disk is full");
                *self.late.lock() = Some(last);
                tokio::spawn(self.clone().catch_up(effects));
                Ok(None)
            }
            finished => {
                finished?;
                if applied < chunk.len() {
                    self.tell(&effects);
                    return Ok(None);
                }
                Ok(Some(effects))
            }
        }
    }

    fn may_wait_for_disk(&self, chunk: &[LogEntry]) -> bool {
        let stored = chunk.iter().filter_map(|entry| match &entry.body {
            EntryBody::Stored(raw, _) => Some(raw),
            _ => None,
        });
        let sizes = stored.map(|raw| (raw.end(), raw.header.records as usize));
        let all = sizes.reduce(|(_, records), (end, more)| (end, records + more));
        all.is_some_and(|(end, records)| self.machine.lock().may_wait_for_disk(end, records))
    }

    /// Applies these entries up to the first one that needs a newer program ([`StoreError::Newer`]).
    fn apply_chunk(
        &self,
        machine: &mut Machine,
        chunk: &[LogEntry],
    ) -> raftmq_store::Result<(usize, Changes)> {
        let mut changes = Changes::default();
        let mut applied = 0;
        for entry in chunk {
            let encoded = match &entry.body {
                EntryBody::Membership(m) | EntryBody::Stored(_, Some(m)) => {
                    changes.has_membership = true;
                    let before = machine.membership();
                    self.view.check_node_ids(entry.log_id.index, m, before);
                    Some(encode_stored(entry.log_id, m, before))
                }
                _ => None,
            };
            let id = EntryId {
                term: entry.log_id.leader_id.term,
                index: entry.log_id.index,
            };
            match &entry.body {
                EntryBody::Stored(raw, _) => {
                    let parsed = self.log.take_parsed(raw);
                    match machine.apply_parsed(
                        raw,
                        &parsed,
                        encoded.as_deref(),
                        &mut changes.effects,
                    ) {
                        Err(StoreError::Newer(what)) => {
                            self.view.end_applying(what);
                            break;
                        }
                        done => done?,
                    }
                    changes.entries.push(parsed);
                }
                EntryBody::Unread { .. } => {
                    return Err(invariant::violated(format_args!(
                        "the unread entry {} is applied",
                        id.index
                    )));
                }
                EntryBody::Membership(_) | EntryBody::Blank | EntryBody::Proposed(_) => {
                    machine.apply_without_records(id, encoded.as_deref())
                }
            }
            applied += 1;
        }
        // From here on, readers may read the log behind new consume queue entries.
        if let Some(applied) = machine.applied() {
            self.log.set_committed(applied.position, applied.index);
        }
        Ok((applied, changes))
    }

    /// Makes applied changes visible and saves them. After an error for lack of room it can be called again.
    fn finish(&self) -> raftmq_store::Result<()> {
        let mut machine = self.machine.lock();
        machine.finish()?;
        // Only now do readers see all changes.
        self.view.note(&machine);
        Ok(())
    }

    /// Tells the observer of these changes.
    pub fn tell(&self, changes: &Changes) {
        let (effects, entries) = (&changes.effects, &changes.entries);
        if effects.touched.kv || changes.has_membership {
            self.observer.kv_changed();
        }
        if effects.touched.topics {
            self.observer.topics_changed();
        }
        if effects.touched.groups {
            self.observer.groups_changed();
        }
        if self.observer.wants_messages() {
            let arrived: Vec<Arrived> = entries.iter().flat_map(Arrived::all_of).collect();
            if !arrived.is_empty() {
                self.observer.messages_applied(&arrived);
            }
        }
        if effects.touched.timers {
            self.observer.timers_changed();
        }
    }

    /// Saves the applied changes as soon as there is room, and applies the entries that were committed since.
    async fn catch_up(self: Arc<Self>, mut effects: Changes) {
        loop {
            match self.finish() {
                Ok(()) => self.tell(&std::mem::take(&mut effects)),
                Err(_) if self.log.is_closed() => return,
                Err(error) if is_no_space(&error) => {
                    tokio::time::sleep(LOOK_FOR_SPACE).await;
                    continue;
                }
                Err(error) => return self.log.progress().fail_writes(&error.to_string()),
            }
            let this = self.clone();
            let next = crate::environment::blocking::run(move || this.apply_next()).await;
            match next {
                Ok(Ok(Some(more))) => effects = more,
                Ok(Ok(None)) => return,
                Ok(Err(error)) => return self.log.progress().fail_writes(&error.to_string()),
                Err(error) => return self.log.progress().fail_writes(&error.to_string()),
            }
        }
    }

    /// Applies some of the entries that waited. `None`: there are no more.
    fn apply_next(&self) -> raftmq_store::Result<Option<Changes>> {
        let next = |machine: &Machine| machine.applied().map_or(0, |applied| applied.index + 1);
        let from = next(&self.machine.lock());
        let last = {
            let mut late = self.late.lock();
            match *late {
                Some(last) if from <= last && self.view.newer().is_none() => last,
                _ => {
                    *late = None;
                    return Ok(None);
                }
            }
        };
        let to = (last + 1).min(from + APPLY_CHUNK as u64);
        let entries = self.log.read_entries(from, to, READ_BYTES)?;
        let entries = entries.into_iter().map(LogEntry::stored);
        let entries: Vec<LogEntry> = entries.collect::<Result<_, _>>()?;
        let mut machine = self.machine.lock();
        if next(&machine) != from {
            // Meanwhile a snapshot was installed.
            return Ok(Some(Changes::default()));
        }
        if entries.is_empty() {
            return Err(StoreError::corrupt(
                "log",
                format!("entry {from} is committed and not in the log"),
            ));
        }
        let (_, effects) = self.apply_chunk(&mut machine, &entries)?;
        Ok(Some(effects))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use raftmq_store::commitlog::draft::Draft;
    use raftmq_store::commitlog::{Drive, FlushPolicy, LogOptions};
    use raftmq_store::testing::KvDisk;
    use raftmq_store::testing::SimFs;
    use raftmq_store::{Command, Env, Store};

    use super::*;

    struct Nobody;

    impl Observer for Nobody {
        fn messages_applied(&self, _: &[raftmq_store::Arrived]) {}
        fn topics_changed(&self) {}
        fn groups_changed(&self) {}
        fn timers_changed(&self) {}
    }

    /// Some entries of large settings.
    fn entries(store: &Store, from: u64, count: u64) -> Vec<LogEntry> {
        let mut batch = store.log.append();
        let mut all = Vec::new();
        for index in from..from + count {
            let mut draft = Draft::new(0);
            let setting = Command::PutKv {
                namespace: "n".into(),
                key: index.to_string(),
                value: "v".repeat(1 << 20),
            };
            draft.push_command(&setting).expect("fits");
            let id = EntryId { term: 1, index };
            let (raw, _) = batch.push_draft(id, draft, 1).expect("fits");
            all.push(LogEntry::stored(raw).expect("an entry"));
        }
        batch.submit(Box::new(|_| {}));
        store.log.step();
        all
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn who_applies_does_not_wait_for_room() {
        let disk = Arc::new(KvDisk::default());
        let kv = disk.clone();
        let env = Env {
            fs: Arc::new(SimFs::new(1)),
            open_kv: Arc::new(move |_| kv.open()),
        };
        let mut options = LogOptions::new(1 << 28, FlushPolicy::Async);
        options.drive = Drive::Caller;
        let store = Store::open_on(&env, "/store".as_ref(), &options).expect("opens");
        let view = Arc::new(AppliedView::default());
        let applier = Applier::new(
            store.machine.clone(),
            store.log.clone(),
            Arc::new(Nobody),
            view.clone(),
        );
        let applied = || view.applied().map_or(0, |mark| mark.index);
        assert!(
            applier
                .apply(&entries(&store, 0, 2))
                .expect("applies")
                .is_some()
        );
        // More than may wait in memory.
        disk.fill(true);
        let answers: Vec<bool> = (0..5)
            .map(|nth| {
                let chunk = entries(&store, 2 + nth * 10, 10);
                applier.apply(&chunk).expect("goes on").is_some()
            })
            .collect();
        assert_eq!(answers.first(), Some(&true));
        assert_eq!(answers.last(), Some(&false));
        let stopped_at = applied();
        assert!(stopped_at < 51, "{stopped_at}");
        disk.fill(false);
        let deadline = Instant::now() + Duration::from_secs(30);
        while applied() < 51 {
            assert!(Instant::now() < deadline, "{} are applied", applied());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        for nth in 0..52 {
            let value = store.state.kv("n", &nth.to_string());
            assert_eq!(value.map_or(0, |v| v.len()), 1 << 20, "{nth}");
        }
        // The next ones are applied at once again.
        while applier.late.lock().is_some() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert!(
            applier
                .apply(&entries(&store, 52, 1))
                .expect("applies")
                .is_some()
        );
    }
}
