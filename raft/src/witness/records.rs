//! The records of all sets of a witness, in one file. The file also has the witness's incarnation, so no record can be lost while
//! the witness keeps its identity. For the same reason a record is deleted only when its set was removed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_proto::raft as pb;
use raftmq_store::StoreError;
use raftmq_store::vfs::{FileSystem, is_present};
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::record::Record;
use crate::environment::{blocking, clock};
use crate::identity::new_id;

const FILE: &str = "witness.json";
/// The version of the file's format.
const FORMAT: u32 = 1;
/// Records of one witness. Each recovery of a set takes a further one. The file stays below 1 MiB.
pub const MAX_SETS: usize = 1024;
/// Longest name of a set, bytes.
pub const MAX_NAME: usize = 255;
/// Longest cluster id or incarnation, bytes.
pub const MAX_ID: usize = 64;

/// While calls come, the file is also written this often. That saves the committed entries, and shows a failed disk before a vote
/// needs it.
const CHECKPOINT: Duration = Duration::from_secs(1);
/// A checkpoint that takes longer counts as failed.
const SLOW_CHECKPOINT: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Checkpoint {
    began: Option<Instant>,
    is_running: bool,
    /// Why the last one has failed.
    error: Option<Status>,
}

#[derive(Serialize, Deserialize)]
struct Content {
    format: u32,
    incarnation: String,
    /// By cluster id.
    sets: BTreeMap<String, Record>,
    /// Counts the changes that have to be saved.
    #[serde(skip)]
    version: u64,
    /// The version of each record's last such change, by cluster id.
    #[serde(skip)]
    changed_in: BTreeMap<String, u64>,
}

/// The records in memory and on the disk.
pub struct Records {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    content: Mutex<Content>,
    /// The version on the disk. It changes under [`Self::is_open`].
    saved: Mutex<u64>,
    checkpoint: Mutex<Checkpoint>,
    /// Locked while the file is written.
    is_open: tokio::sync::Mutex<bool>,
}

impl Records {
    /// Reads the file in `dir`, or creates it with a new incarnation.
    ///
    /// # Errors
    /// The file is damaged, or of a newer program; I/O.
    pub fn open(fs: Arc<dyn FileSystem>, dir: &Path) -> Result<Self, StoreError> {
        let path = dir.join(FILE);
        let failed = |e| StoreError::io(format!("use {}", path.display()), e);
        fs.make_dir(dir).map_err(failed)?;
        let mut content = match is_present(fs.as_ref(), &path)? {
            true => decode(&path, &fs.read(&path).map_err(failed)?)?,
            false => Content {
                format: FORMAT,
                incarnation: new_id(),
                sets: BTreeMap::new(),
                version: 0,
                changed_in: BTreeMap::new(),
            },
        };
        // The last run may have ended between writing the file and syncing it.
        fs.replace(&path, &encode(&content)).map_err(failed)?;
        let now = clock::now();
        content.sets.values_mut().for_each(|set| set.promise(now));
        Ok(Self {
            fs,
            path,
            content: Mutex::new(content),
            saved: Mutex::new(0),
            checkpoint: Mutex::default(),
            is_open: tokio::sync::Mutex::new(true),
        })
    }

    pub fn incarnation(&self) -> String {
        self.content.lock().incarnation.clone()
    }

    /// Whether a set with this name has a record.
    pub fn has_set(&self, name: &str) -> bool {
        let content = self.content.lock();
        content.sets.values().any(|record| record.set() == name)
    }

    /// Runs `work` on a set's record, and returns its result when the record is on the disk. A record that is missing is empty, and is
    /// kept only if `work` changes it.
    ///
    /// # Errors
    /// The call is for another witness, or invalid; `work` fails; there is no room for the record; I/O.
    pub async fn with_record<T>(
        self: &Arc<Self>,
        target: Option<pb::WitnessTarget>,
        work: impl FnOnce(&mut Record) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let (result, version) = self.change(target.unwrap_or_default(), work)?;
        if *self.saved.lock() < version {
            // A task of its own, so that a caller that gives up does not let two writes overlap.
            let saved = tokio::spawn(self.clone().save(version)).await;
            saved.map_err(|e| Status::unavailable(e.to_string()))??;
        }
        self.begin_checkpoint();
        Ok(result)
    }

    /// Deletes a record. One of the set's two replicas never runs again, so the other one has no rival for a forgotten vote.
    ///
    /// # Errors
    /// The call is for another witness, or invalid; I/O.
    pub async fn release(self: &Arc<Self>, target: pb::WitnessTarget) -> Result<(), Status> {
        let id = target.cluster_id.clone();
        self.change(target, |_| Ok(()))?;
        {
            let mut content = self.content.lock();
            content.sets.remove(&id);
            content.changed_in.remove(&id);
        }
        let saved = tokio::spawn(self.clone().save(self.next_version())).await;
        saved.map_err(|e| Status::unavailable(e.to_string()))?
    }

    /// # Errors
    /// The last checkpoint has failed, so a vote probably would.
    pub fn check_disk(&self) -> Result<(), Status> {
        let checkpoint = self.checkpoint.lock();
        let is_slow = |began| clock::since(began) >= SLOW_CHECKPOINT;
        if checkpoint.is_running && checkpoint.began.is_some_and(is_slow) {
            return Err(Status::unavailable("the disk of the witness hangs"));
        }
        checkpoint.error.clone().map_or(Ok(()), Err)
    }

    /// Does nothing unless a checkpoint is due.
    fn begin_checkpoint(self: &Arc<Self>) {
        let mut checkpoint = self.checkpoint.lock();
        let is_recent = |began| clock::since(began) < CHECKPOINT;
        if checkpoint.is_running || checkpoint.began.is_some_and(is_recent) {
            return;
        }
        (checkpoint.began, checkpoint.is_running) = (Some(clock::now()), true);
        let records = self.clone();
        tokio::spawn(async move {
            let error = records.clone().save(records.next_version()).await.err();
            let mut checkpoint = records.checkpoint.lock();
            if let Some(error) = error.as_ref().filter(|_| checkpoint.error.is_none()) {
                tracing::error!(why = error.message(), "this witness cannot vote");
            }
            (checkpoint.error, checkpoint.is_running) = (error, false);
        });
    }

    fn next_version(&self) -> u64 {
        let mut content = self.content.lock();
        content.version += 1;
        content.version
    }

    fn change<T>(
        &self,
        target: pb::WitnessTarget,
        work: impl FnOnce(&mut Record) -> Result<T, Status>,
    ) -> Result<(T, u64), Status> {
        let (id, name) = (target.cluster_id, target.set);
        let is_id = (1..=MAX_ID).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_graphic());
        if !is_id || name.len() > MAX_NAME || name.contains(char::is_control) {
            return Err(Status::invalid_argument("invalid set name or cluster id"));
        }
        let mut content = self.content.lock();
        if target.incarnation != content.incarnation {
            return Err(Status::permission_denied(
                "another witness runs at this address, or this one has lost its directory",
            ));
        }
        let known = content.sets.get(&id).cloned();
        let is_known = known.is_some();
        let mut record = known.unwrap_or_else(|| Record::new(name));
        let before = record.durable.clone();
        let result = work(&mut record)?;
        let has_changed = record.durable != before;
        if has_changed {
            if !is_known && content.sets.len() >= MAX_SETS {
                return Err(Status::resource_exhausted(format!(
                    "this witness has the records of {MAX_SETS} sets: use another one, or start it with an empty directory"
                )));
            }
            content.version += 1;
            let version = content.version;
            content.changed_in.insert(id.clone(), version);
        }
        let version = content.changed_in.get(&id).copied().unwrap_or(0);
        if is_known || has_changed {
            content.sets.insert(id, record);
        }
        Ok((result, version))
    }

    /// Writes the file for the last time.
    pub async fn close(self: &Arc<Self>) {
        if let Err(error) = self.clone().save(self.next_version()).await {
            tracing::warn!(why = error.message(), "the last checkpoint has failed");
        }
        *self.is_open.lock().await = false;
    }

    /// Returns when `version` is on the disk. One write serves all changes that have waited for it.
    async fn save(self: Arc<Self>, version: u64) -> Result<(), Status> {
        let is_open = self.is_open.lock().await;
        if !*is_open {
            return Err(Status::unavailable("the witness stops"));
        }
        if *self.saved.lock() >= version {
            return Ok(());
        }
        let (bytes, version) = {
            let content = self.content.lock();
            (encode(&content), content.version)
        };
        let (fs, path) = (self.fs.clone(), self.path.clone());
        let written = blocking::run(move || fs.replace(&path, &bytes)).await;
        let written = written.unwrap_or_else(|ended| Err(ended.into()));
        written.map_err(|error| {
            let path = self.path.display();
            Status::unavailable(format!("the witness cannot write {path}: {error}"))
        })?;
        *self.saved.lock() = version;
        Ok(())
    }
}

fn encode(content: &Content) -> Vec<u8> {
    serde_json::to_vec_pretty(content)
        .unwrap_or_else(|e| unreachable!("the records hold only strings and numbers: {e}"))
}

fn decode(path: &Path, bytes: &[u8]) -> Result<Content, StoreError> {
    let unusable = |why: String| {
        let advice =
            "delete it while both replicas of each set run, and the sets add the empty witness";
        StoreError::corrupt(path.display().to_string(), format!("{why}: {advice}"))
    };
    let content: Content = serde_json::from_slice(bytes).map_err(|e| unusable(e.to_string()))?;
    match content.format {
        FORMAT => Ok(content),
        other => Err(unusable(format!("this program cannot read format {other}"))),
    }
}
