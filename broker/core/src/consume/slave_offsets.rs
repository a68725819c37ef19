//! Consumer offsets that the slave of a pair takes while its master is gone.
//!
//! The slave cannot write to the log, so it keeps them in a file until a master has taken or refused them
//! ([`super::offsets::Offsets::take_from_slave`]). Each one has the log position that the slave had applied. By that
//! position a master tells whether the offsets were reset, or the topic deleted, without the slave's knowledge.
//!
//! Losing such an offset is safe: messages come twice.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_store::{OffsetCommit, storable};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::access::Requester;
use crate::failure::{Failure, Reason, Refusal};
use crate::set::write::evidence::OnSlaveDisk;
use crate::set::{BrokerSet, blocking};

const FILE: &str = "slave-offsets.json";
/// Queues with such an offset. Commits for further ones are refused.
const MAX_QUEUES: usize = 100_000;
/// Commits whose responses wait for the file.
const MAX_WAITING: usize = 10_000;
/// Shortest time between two writes of the file.
const PAUSE: Duration = Duration::from_millis(200);

/// One offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlaveOffset {
    pub commit: OffsetCommit,
    /// The end of the entries that the slave had applied, byte position.
    pub applied: u64,
    /// Who has committed it: the master checks the permission again.
    pub user: Option<String>,
    pub from: IpAddr,
}

/// Group, topic, queue.
type QueueKey = (String, String, i32);

fn key(commit: &OffsetCommit) -> QueueKey {
    (commit.group.clone(), commit.topic.clone(), commit.queue_id)
}

type Waiter = Box<dyn FnOnce(Result<OnSlaveDisk, Failure>) + Send>;

#[derive(Default)]
struct Table {
    offsets: BTreeMap<QueueKey, SlaveOffset>,
    waiting: Vec<Waiter>,
}

/// See the module's text.
pub struct SlaveOffsets {
    set: Arc<BrokerSet>,
    path: PathBuf,
    table: Mutex<Table>,
    changed: Notify,
}

impl SlaveOffsets {
    /// Reads the file, if there is one.
    pub fn open(set: Arc<BrokerSet>) -> Self {
        let path = Path::new(&set.config().store_dir).join(FILE);
        let stored = read(&path).unwrap_or_else(|error| {
            tracing::warn!(file = %path.display(), %error, "the offsets that were committed without a master are lost: messages may come twice");
            Vec::new()
        });
        let stored = stored.into_iter().take(MAX_QUEUES);
        let table = Table {
            offsets: stored.map(|one| (key(&one.commit), one)).collect(),
            waiting: Vec::new(),
        };
        Self {
            set,
            path,
            table: Mutex::new(table),
            changed: Notify::new(),
        }
    }

    /// The offset of a queue, unless a reset or a deletion has outdated it.
    pub fn get(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        let table = self.table.lock();
        let key = (group.to_owned(), topic.to_owned(), queue_id);
        let one = table.offsets.get(&key)?;
        let state = self.set.state();
        (!state.was_rewound_since(group, topic, one.applied)).then_some(one.commit.offset)
    }

    /// The offset to which a queue was reset, unless this slave has sent its consumer there.
    fn open_reset(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        let reset = self.set.state().reset(group, topic, queue_id)?;
        self.get(group, topic, queue_id).is_none().then_some(reset)
    }

    /// Whether the consumer of a queue has to be sent to the offset of a reset now. From then on its commits count here. The
    /// reset stays in the log, so the next master sends it there once more.
    pub fn send_to_reset(&self, group: &str, topic: &str, queue_id: i32) -> bool {
        let Some(offset) = self.open_reset(group, topic, queue_id) else {
            return false;
        };
        let commit = OffsetCommit {
            group: group.to_owned(),
            topic: topic.to_owned(),
            queue_id,
            offset,
        };
        let nobody = Requester {
            user: None,
            from: Ipv4Addr::UNSPECIFIED.into(),
        };
        if let Err(refusal) = self.keep(commit, &nobody) {
            tracing::debug!(refusal.remark, "a consumer is sent to its reset again");
        }
        true
    }

    /// Keeps a consumer's commit, unless it is older than a reset. The file has it soon.
    ///
    /// # Errors
    /// It cannot be stored, or there are too many.
    pub fn commit(&self, commit: OffsetCommit, by: &Requester) -> Result<(), Refusal> {
        match self.open_reset(&commit.group, &commit.topic, commit.queue_id) {
            Some(_) => Ok(()),
            None => self.keep(commit, by),
        }
    }

    fn keep(&self, mut commit: OffsetCommit, by: &Requester) -> Result<(), Refusal> {
        storable::commit(&commit.group, &commit.topic, commit.queue_id, commit.offset)
            .map_err(|error| Refusal::new(Reason::InvalidParameter, error.to_string()))?;
        let applied = self.set.replica.applied_position();
        // The consumer may have read more at the master, whose next messages may get those offsets again.
        let (_, end) = self.set.queue_range(&commit.topic, commit.queue_id);
        commit.offset = commit.offset.min(end);
        let key = key(&commit);
        let new = SlaveOffset {
            commit,
            applied,
            user: by.user.as_deref().map(str::to_owned),
            from: by.from,
        };
        let mut table = self.table.lock();
        if table.offsets.len() >= MAX_QUEUES && !table.offsets.contains_key(&key) {
            let remark = "[OVERLOAD]too many offsets wait for a master";
            return Err(Refusal::new(Reason::Busy, remark));
        }
        if table.offsets.get(&key) != Some(&new) {
            table.offsets.insert(key, new);
            self.changed.notify_one();
        }
        Ok(())
    }

    /// Runs `done` when the file has all offsets that were kept before.
    pub fn when_written(&self, done: impl FnOnce(Result<OnSlaveDisk, Failure>) + Send + 'static) {
        let mut table = self.table.lock();
        if table.waiting.len() >= MAX_WAITING {
            drop(table);
            let remark = "[OVERLOAD]too many commits wait for the disk";
            return done(Err(Refusal::new(Reason::Busy, remark).into()));
        }
        table.waiting.push(Box::new(done));
        self.changed.notify_one();
    }

    /// All offsets that no master has taken or refused yet.
    pub fn all(&self) -> Vec<SlaveOffset> {
        self.table.lock().offsets.values().cloned().collect()
    }

    /// Drops an offset that a master has taken or refused, unless a newer one has replaced it.
    pub fn forget(&self, settled: &SlaveOffset) {
        let (mut table, key) = (self.table.lock(), key(&settled.commit));
        if table.offsets.get(&key) == Some(settled) {
            table.offsets.remove(&key);
            self.changed.notify_one();
        }
    }
}

fn read(path: &Path) -> std::io::Result<Vec<SlaveOffset>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Writes the file after each change; for the life of the set.
pub async fn run(offsets: Arc<SlaveOffsets>) {
    loop {
        offsets.changed.notified().await;
        let waiting = std::mem::take(&mut offsets.table.lock().waiting);
        let shared = offsets.clone();
        let write = move || {
            let bytes = serde_json::to_vec(&shared.all())?;
            OnSlaveDisk::write(&shared.path, &bytes)
        };
        let Some(written) = blocking(write).await else {
            return;
        };
        if let Err(error) = &written {
            tracing::warn!(file = %offsets.path.display(), %error, "offsets that were committed without a master cannot be written");
        }
        for done in waiting {
            done(written.as_ref().copied().map_err(|error| {
                Refusal::new(Reason::Other, format!("the offset is not stored: {error}")).into()
            }));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Saves how far a slave has applied its log, so that it serves the same messages after a crash without its master; for the
/// life of the set.
pub async fn save_applied(set: Arc<BrokerSet>) {
    let mut saved = 0;
    let mut role = set.replica.watch_role();
    while role.wait_for(|role| role.is_slave()).await.is_ok() {
        let (applied, replica) = (set.replica.applied_position(), set.replica.clone());
        if applied != saved {
            blocking(move || replica.save_applied()).await;
            saved = applied;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
