//! A replica stores that an operator has replaced its set, so that it stays fenced while the successor is unreachable.
//!
//! Only a name server that has seen the successor causes this mark. The mark ends when each of those name servers has accepted the
//! set again, when the directory starts a new generation, or when an operator deletes the file. Queue offsets jump then,
//! because the offsets of running consumers may rest on retries that only the successor has.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use raftmq_raft::Replica;
use raftmq_raft::rescue::REPLACED_BY as FILE;
use raftmq_store::vfs::{FileSystem, RealFs};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::name_claim::erase_command;
use crate::config::Config;
use crate::set::{BrokerSet, blocking};

/// This file accompanies the mark, so that a start notices that an operator has deleted that. Where there was no mark, the
/// operator creates it.
const WAS_REPLACED: &str = "was-replaced";
/// The mark lists at most so many name servers.
const MAX_NAME_SERVERS: usize = 64;

/// A name server's response to a registration.
pub(super) enum Verdict {
    Accepted,
    /// It has seen the successor, at this address.
    Replaced(String),
    /// It has no record itself, but the member at `reporter` has the mark.
    Reported {
        successor: String,
        reporter: String,
    },
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mark {
    cluster_id: String,
    /// The address of the successor, by name server.
    successors: BTreeMap<String, String>,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct State {
    mark: Mark,
    /// The successor and the reporting member, by name server. This is not stored, because it must end with that member's mark.
    reports: BTreeMap<String, (String, String)>,
}

/// This replica's knowledge of a successor.
pub(crate) struct Replacement {
    replica: Replica,
    name: String,
    dir: PathBuf,
    state: watch::Sender<State>,
    /// Writes read this without a lock.
    is_replaced: AtomicBool,
    /// The content of the file. It is locked while the file changes.
    stored: Mutex<Option<Mark>>,
}

impl Replacement {
    /// Reads the file. A damaged one is ignored, because it may be about an earlier generation.
    pub(crate) fn open(replica: Replica, config: &Config) -> Self {
        let dir = PathBuf::from(&config.store_dir);
        let path = dir.join(FILE);
        let read = RealFs.read(&path);
        let stored = match read.and_then(|json| Ok(serde_json::from_slice::<Mark>(&json)?)) {
            Ok(mark) => Some(mark),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                tracing::error!(file = %path.display(), %error, "the record of this set's successor is unreadable, and is ignored");
                None
            }
        };
        if stored.is_none() && RealFs.has_marker(&dir.join(WAS_REPLACED)) {
            replica.require_offset_jump();
            remove_was_replaced(&dir);
        }
        let is_own = |mark: &Mark| Some(&mark.cluster_id) == replica.cluster_id().as_ref();
        let mark = stored.clone().filter(is_own).unwrap_or_default();
        let replacement = Self {
            replica,
            name: config.name.clone(),
            dir,
            state: watch::Sender::default(),
            is_replaced: AtomicBool::new(false),
            stored: Mutex::new(stored),
        };
        replacement.change(|state| state.mark = mark);
        replacement
    }

    /// Returns whether the state has changed.
    fn change(&self, change: impl FnOnce(&mut State)) -> bool {
        let before = self.refusal();
        let has_changed = self.state.send_if_modified(|state| {
            let old = state.clone();
            change(state);
            let reported = state.reports.values().map(|(successor, _)| successor);
            let successor = state.mark.successors.values().chain(reported).next();
            if successor.is_none() && self.is_replaced() {
                self.replica.require_offset_jump();
            }
            self.is_replaced
                .store(successor.is_some(), Ordering::Release);
            self.replica.note_successor(successor.cloned());
            *state != old
        });
        match self.refusal() {
            after if after == before => {}
            Some(why) => tracing::error!(why, "this replica accepts and deletes nothing"),
            None => tracing::warn!("this set no longer counts as replaced"),
        }
        has_changed
    }

    pub(crate) fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Acquire)
    }

    /// Explains why writes are refused, and how to end that.
    pub(crate) fn refusal(&self) -> Option<String> {
        let state = self.is_replaced().then(|| self.state.borrow())?;
        let (successor, remedy) = match state.mark.successors.values().next() {
            Some(successor) => {
                let dir = std::path::absolute(&self.dir).unwrap_or_else(|_| self.dir.clone());
                let name_servers = Vec::from_iter(state.mark.successors.keys().cloned());
                let remedy = format!(
                    "run `{}`. If one of those name servers is gone, then run `rm -f '{}'; touch '{}'` for each replica",
                    erase_command(&name_servers, &self.name),
                    dir.join(FILE).display(),
                    dir.join(WAS_REPLACED).display()
                );
                (successor, remedy)
            }
            None => {
                let (successor, reporter) = state.reports.values().next()?;
                (
                    successor,
                    format!(
                        "run the commands in the log of the replica at {reporter}, which has the file {FILE}"
                    ),
                )
            }
        };
        Some(format!(
            "another set has this brokerName, with a broker at {successor}: an operator has replaced this set. Only if that set is \
             permanently lost, {remedy}"
        ))
    }

    /// Returns the successor's address by each name server that can end the mark.
    pub(super) fn successors(&self) -> BTreeMap<String, String> {
        self.state.borrow().mark.successors.clone()
    }

    pub(super) fn changes(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    /// Forgets another member's mark, because the name server no longer confirms it.
    pub(super) fn forget_report(&self, name_server: &str) {
        if self.is_replaced() {
            self.change(|state| drop(state.reports.remove(name_server)));
        }
    }

    /// Makes the offsets jump after a successor that this replica has missed. The end of a mark does that anyway.
    pub(super) fn note_former_successor(&self) {
        if !self.is_replaced() {
            self.replica.require_offset_jump();
        }
    }

    /// Ends the mark if its file was deleted, and otherwise brings the file up to date. It blocks.
    fn sync(&self) -> io::Result<()> {
        let (path, mut stored) = (self.dir.join(FILE), self.stored.lock());
        let had_mark = stored.is_some();
        if had_mark && !path.try_exists()? {
            *stored = None;
            self.change(|state| state.mark = Mark::default());
        }
        let mark = self.state.borrow().mark.clone();
        let wanted = Some(mark).filter(|mark| !mark.successors.is_empty());
        // While another member reports the successor, the file must outlast a restart.
        if !self.is_replaced() && remove_was_replaced(&self.dir) && !had_mark {
            self.note_former_successor();
        }
        if wanted == *stored {
            return Ok(());
        }
        match &wanted {
            Some(mark) => {
                // A failure must not prevent the mark. The printed command creates the file, too.
                let _ = RealFs.open(&self.dir.join(WAS_REPLACED), true);
                RealFs.replace(&path, &serde_json::to_vec(mark)?)?;
            }
            None => RealFs.remove_file(&path)?,
        }
        *stored = wanted;
        RealFs.sync_dir(&self.dir)
    }

    /// Notices an operator's change of the files, and repeats a write that has failed.
    pub(super) async fn sync_file(self: &Arc<Self>) {
        let own = self.clone();
        if let Some(Err(error)) = blocking(move || own.sync()).await {
            tracing::warn!(%error, "the file {FILE} cannot be updated, trying again");
        }
    }

    /// Notes a name server's response, and waits for the disk if that changes the mark.
    pub(super) async fn note(self: &Arc<Self>, name_server: &str, verdict: Verdict) {
        let Some(cluster_id) = self.replica.cluster_id() else {
            return;
        };
        let has_changed = self.change(|State { mark, reports }| {
            mark.successors.remove(name_server);
            reports.remove(name_server);
            match verdict {
                Verdict::Replaced(successor) if mark.successors.len() < MAX_NAME_SERVERS => {
                    mark.cluster_id = cluster_id;
                    mark.successors.insert(name_server.to_owned(), successor);
                }
                Verdict::Reported {
                    successor,
                    reporter,
                } => {
                    reports.insert(name_server.to_owned(), (successor, reporter));
                }
                Verdict::Accepted | Verdict::Replaced(_) => {}
            }
        });
        if has_changed {
            self.sync_file().await;
        }
    }
}

/// Returns whether it has removed the file. If that stays, the offsets only jump again at the next start.
fn remove_was_replaced(dir: &Path) -> bool {
    let path = dir.join(WAS_REPLACED);
    path.exists() && RealFs.remove_file(&path).is_ok()
}

impl BrokerSet {
    /// Explains why sends are refused, if another set has replaced this one or outranks it.
    pub(crate) fn name_refusal(&self) -> Option<String> {
        let of_rival = || self.registrations.conflicts.refusal();
        self.replacement.refusal().or_else(of_rival)
    }
}
