//! openraft's own test suite with this storage. The suite appends to an empty log at any index, applies entries that
//! were never appended, and purges beyond the last entry, as after a snapshot. The commitlog needs the anchor of such a
//! snapshot, so the wrapper writes one.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{OptionalSend, RaftLogReader, StorageError};
use raftmq_store::commitlog::draft::Draft;
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::commitlog::{CommitLog, EntryId, FlushPolicy, LogOptions};
use raftmq_store::{Command, Store};
use tempfile::TempDir;

use super::support::Counter;
use crate::lease::Lease;
use crate::log::log_storage::{LogStorage, waiter};
use crate::log::state_machine::StateMachine;
use crate::log::types::{EntryBody, LogEntry, LogId, TypeConfig, Vote, log_id};

struct Anchored {
    inner: LogStorage,
    log: CommitLog,
}

impl RaftLogReader<TypeConfig> for Anchored {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<LogEntry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.inner.try_get_log_entries(range).await
    }
    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.inner.read_vote().await
    }
}

impl RaftLogStorage<TypeConfig> for Anchored {
    type LogReader = LogStorage;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        self.inner.get_log_state().await
    }
    async fn get_log_reader(&mut self) -> LogStorage {
        self.inner.get_log_reader().await
    }
    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.inner.save_vote(vote).await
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
        self.inner.append(entries, callback).await
    }
    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        self.inner.truncate_after(last).await
    }
    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.log.save_anchor(Mark {
            index: upto.index,
            term: upto.leader_id.term,
            position: self.log.end(),
            ..Mark::default()
        })?;
        self.inner.purge(upto).await
    }
}

struct Builder {
    segment_size: u64,
}

impl StoreBuilder<TypeConfig, Anchored, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, Anchored, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().expect("temp dir");
        let options = LogOptions::new(self.segment_size, FlushPolicy::Async);
        options.tail_budget.limit_to(16 << 20);
        let (store, _lock) = Store::open(dir.path(), &options).expect("opens");
        let lease = Arc::new(Lease::new(Duration::from_secs(1)));
        let log = store.log.clone();
        let machine = StateMachine::new(
            store.machine.clone(),
            log.clone(),
            store.snapshots.clone(),
            Arc::<Counter>::default(),
            Arc::default(),
        );
        let anchored = Anchored {
            inner: LogStorage::new(
                log.clone(),
                store.snapshots.clone(),
                lease,
                0,
                Arc::default(),
                Arc::<Counter>::default(),
                Arc::new(|| 0),
            ),
            log,
        };
        Ok((dir, anchored, machine))
    }
}

#[test]
fn openraft_storage_conformance() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    runtime
        .block_on(Suite::test_all(Builder {
            segment_size: 64 * 1024,
        }))
        .expect("conforms");
}

/// openraft's worker collects each range, and may read the next one before it applies the first.
#[tokio::test(flavor = "multi_thread")]
async fn a_long_backlog_is_applied_whole_but_not_held_in_memory() {
    const ENTRY_BYTES: usize = 512 << 10;
    const MAX_READ_AHEAD_BYTES: usize = 16 << 20;
    let count = (3 * MAX_READ_AHEAD_BYTES / ENTRY_BYTES) as u64;
    let segment_size = 16 << 20;
    let built = Builder { segment_size }.build().await;
    let (_dir, Anchored { mut inner, log }, mut machine) = built.expect("opens");
    let mut batch = log.append();
    for index in 0..count {
        let mut draft = Draft::new(0);
        let setting = Command::PutKv {
            namespace: "n".into(),
            key: "k".into(),
            value: "v".repeat(ENTRY_BYTES),
        };
        draft.push_command(&setting).expect("fits");
        batch
            .push_draft(EntryId { term: 1, index }, draft, 1)
            .expect("fits");
    }
    let (done, written) = waiter();
    batch.submit(done);
    written.await.expect("written");

    let mut entries = Vec::new();
    for range in [0..count / 2, count / 2..count] {
        entries.extend(inner.entries_stream(range).await.collect::<Vec<_>>().await);
    }
    let in_memory = entries
        .iter()
        .flatten()
        .filter(|entry| matches!(entry.body, EntryBody::Stored(..)));
    assert_eq!(in_memory.count() * ENTRY_BYTES, MAX_READ_AHEAD_BYTES);
    let entries = entries.into_iter().map(|entry| Ok((entry?, None)));
    machine
        .apply(futures_util::stream::iter(entries))
        .await
        .expect("applied without a gap");
    let (applied, _) = machine.applied_state().await.expect("reads");
    assert_eq!(applied, Some(log_id(1, count - 1)));
}
