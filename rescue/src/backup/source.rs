//! The source of a copy: a directory, or a running replica with its peer port.

use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};

use anyhow::{Context, anyhow, bail};
use raftmq_raft::rescue::{Identity, Source as Replica};
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::kv::ReadOnlyKv;
use raftmq_store::manifest::stored_up_to;
use raftmq_store::snapshots;
use raftmq_store::stored_trim;
use raftmq_store::vfs::ReadOnlyFs;
use tokio::runtime::Runtime;

use super::manifest::Manifest;
use crate::directory::Directory;
use crate::log::Found;
use crate::secret::Secret;

/// Bytes of entries passed on at once.
const BATCH: usize = 4 * 1024 * 1024;
/// Number of batches that may wait for the disk here.
const AHEAD: usize = 4;

/// Entries in the order of the log.
pub type Entries<'a> = Box<dyn Iterator<Item = anyhow::Result<Vec<RawEntry>>> + 'a>;

/// Whether a source had everything that its set had committed when the copy began.
#[derive(Clone)]
pub enum Completeness {
    /// It had caught up with a leader.
    Complete,
    /// It had not, for this reason.
    Behind(String),
    /// It cannot tell, for this reason.
    Unknown(&'static str),
}

/// A replica whose log is copied.
pub trait Source {
    /// Whether the end of [`Self::range`] is the end of the set's log.
    fn completeness(&self) -> Completeness;
    /// A manifest without content.
    fn manifest(&self) -> &Manifest;
    /// First position and end of its log, bytes.
    fn range(&self) -> (u64, u64);
    /// The position from which a complete copy has the log. It lies before the source's own start if that replica has deleted
    /// messages which the other members keep.
    fn set_start(&self) -> u64;
    /// The bucket to which the set is attached.
    fn bucket_url(&self) -> Option<String>;
    /// Copies the snapshot at the log's start. Returns false when the log begins at its first entry.
    fn copy_base(&mut self, to: &Path) -> anyhow::Result<bool>;
    /// Whether its log has this entry.
    fn has(&mut self, mark: &Mark) -> anyhow::Result<bool>;
    /// The entries after `last`; without it the entries from the position `from` on.
    fn entries(&mut self, last: Option<Mark>, from: u64) -> Entries<'_>;
}

/// A directory on which no broker runs.
pub struct StoppedStore {
    directory: Directory,
    manifest: Manifest,
    /// The snapshot at the log's start.
    base: Option<std::path::PathBuf>,
    range: (u64, u64),
    set_start: u64,
}

impl StoppedStore {
    /// Locks a directory.
    pub fn open(dir: &Path) -> anyhow::Result<Self> {
        let directory = Directory::open(dir)?;
        let identity = Identity::read(&ReadOnlyFs, dir)?;
        let identity = identity.with_context(|| format!("{} has no identity", dir.display()))?;
        let belongs = identity.membership;
        let belongs =
            belongs.with_context(|| format!("{} belongs to no set yet", dir.display()))?;
        let size = directory.log.segment_size;
        let manifest = Manifest::new(&identity.set, &belongs.cluster_id, &belongs.name, size);
        let (mut start, mut base) = (directory.start(), None);
        if let Some(purged) = directory.log_start() {
            let whole = |path: &std::path::PathBuf| {
                let header = snapshots::check(&ReadOnlyFs, path).ok()?;
                (header.mark.index >= purged.index).then(|| (header.mark.position, path.clone()))
            };
            let found = directory.snapshots().iter().find_map(whole);
            let (position, path) = found.with_context(|| {
                format!(
                    "{} has no good snapshot left: its log alone cannot be restored; see `mqstore dump`",
                    dir.display()
                )
            })?;
            if position > start {
                eprintln!(
                    "mqstore: the snapshot at the log's start is lost: the copy begins at position {position}, \
                    not {start}"
                );
            }
            (start, base) = (position, Some(path));
        }
        let end = directory.bound().max(start);
        let metadata = ReadOnlyKv::open(&dir.join("metadata")).ok();
        // A copy does not lack the messages that the tiered store has.
        let trimmed =
            metadata.and_then(|kv| Some(stored_trim(&kv).ok()?.max(stored_up_to(&kv).ok()?)));
        let trimmed = trimmed.filter(|_| belongs.members.len() > 1);
        Ok(Self {
            set_start: trimmed.unwrap_or(start),
            directory,
            manifest,
            base,
            range: (start, end),
        })
    }
}

impl Source for StoppedStore {
    fn completeness(&self) -> Completeness {
        Completeness::Unknown("its broker is stopped")
    }

    fn bucket_url(&self) -> Option<String> {
        crate::tiered::url_in(&self.directory.path)
    }

    fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    fn range(&self) -> (u64, u64) {
        self.range
    }

    fn set_start(&self) -> u64 {
        self.set_start
    }

    fn copy_base(&mut self, to: &Path) -> anyhow::Result<bool> {
        let Some(base) = &self.base else {
            return Ok(false);
        };
        std::fs::copy(base, to).with_context(|| format!("copy {}", base.display()))?;
        Ok(true)
    }

    fn has(&mut self, mark: &Mark) -> anyhow::Result<bool> {
        let mut walk = self.directory.log.walk(mark.start, None);
        Ok(matches!(walk.next()?, Some(Found::Entry(entry)) if entry.header.crc == mark.crc))
    }

    fn entries(&mut self, last: Option<Mark>, from: u64) -> Entries<'_> {
        let from = last.map_or(from, |last| last.position);
        let bound = self.directory.bound();
        let mut walk = self.directory.log.walk(from, last);
        let (mut ended, mut failed) = (false, None);
        Box::new(std::iter::from_fn(move || {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while bytes < BATCH && !ended {
                match walk.next() {
                    Ok(Some(Found::Entry(entry))) => {
                        bytes += entry.bytes.len();
                        batch.push(entry);
                    }
                    Ok(Some(Found::Damage { from, to })) => {
                        ended = true;
                        failed = Some(anyhow!(
                            "the log is damaged from position {from} to {to}: the part before it is copied; \
                             `mqstore dump` shows the part after it, and another replica may have all of it"
                        ));
                    }
                    Ok(None) => {
                        ended = true;
                        let end = walk.position();
                        if end < bound {
                            eprintln!(
                                "mqstore: the log can be read up to position {end}, and had been written up to \
                                {bound}: its end is missing"
                            );
                        }
                    }
                    Err(error) => {
                        ended = true;
                        failed = Some(error);
                    }
                }
            }
            // The entries before a failure are passed on first.
            match batch.is_empty() {
                true => failed.take().map(Err),
                false => Some(Ok(batch)),
            }
        }))
    }
}

/// A running replica.
pub struct RunningReplica {
    replica: Option<Replica>,
    manifest: Manifest,
    range: (u64, u64),
    set_start: u64,
    bucket_url: Option<String>,
    completeness: Completeness,
    runtime: Runtime,
}

impl RunningReplica {
    /// Connects to a set at a peer address. `None`: to the only one there.
    pub fn connect(addr: &str, secret: &Secret, set: Option<&str>) -> anyhow::Result<Self> {
        let peer_secret = secret.peer_secret()?;
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build()?;
        let replica = runtime.block_on(Replica::connect_caught_up(addr, peer_secret.as_ref(), set));
        let replica = replica.map_err(anyhow::Error::msg)?;
        let manifest = Manifest::new(
            &replica.set,
            &replica.cluster_id,
            &replica.name,
            replica.segment_size,
        );
        Ok(Self {
            manifest,
            range: (replica.start, replica.applied),
            set_start: replica.set_start.unwrap_or(replica.start),
            bucket_url: replica.tiered_store_url.clone(),
            completeness: match replica.caught_up.clone() {
                Ok(()) => Completeness::Complete,
                Err(why) => Completeness::Behind(why),
            },
            replica: Some(replica),
            runtime,
        })
    }

    fn replica(&mut self) -> anyhow::Result<&mut Replica> {
        self.replica.as_mut().context("it was copied already")
    }
}

impl Source for RunningReplica {
    fn completeness(&self) -> Completeness {
        self.completeness.clone()
    }

    fn bucket_url(&self) -> Option<String> {
        self.bucket_url.clone()
    }

    fn set_start(&self) -> u64 {
        self.set_start
    }

    fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    fn range(&self) -> (u64, u64) {
        self.range
    }

    fn copy_base(&mut self, to: &Path) -> anyhow::Result<bool> {
        let handle = self.runtime.handle().clone();
        let replica = self.replica()?;
        if replica.snapshot_len == 0 {
            return Ok(false);
        }
        let mut file =
            std::fs::File::create(to).with_context(|| format!("make {}", to.display()))?;
        let mut len = 0;
        while let Some(bytes) = handle
            .block_on(replica.snapshot())
            .map_err(anyhow::Error::msg)?
        {
            len += bytes.len() as u64;
            std::io::Write::write_all(&mut file, &bytes)
                .with_context(|| format!("write {}", to.display()))?;
        }
        if len != replica.snapshot_len {
            bail!("the snapshot arrived incomplete: try again, or copy another replica");
        }
        Ok(true)
    }

    fn has(&mut self, mark: &Mark) -> anyhow::Result<bool> {
        let handle = self.runtime.handle().clone();
        let entries = handle.block_on(self.replica()?.entries(mark.start));
        Ok(entries.is_ok_and(|entries| entries.first().is_some_and(|e| e.header.crc == mark.crc)))
    }

    fn entries(&mut self, last: Option<Mark>, from: u64) -> Entries<'_> {
        let Some(mut replica) = self.replica.take() else {
            return Box::new(std::iter::empty());
        };
        let (tx, rx) = sync_channel(AHEAD);
        let end = self.range.1;
        let mut at = last.map_or(from, |last| last.position);
        self.runtime.spawn(async move {
            while at < end {
                let read = replica.entries(at).await;
                let read = read.map_err(|why| anyhow!("the log from position {at} on: {why}"));
                let next = read
                    .as_ref()
                    .ok()
                    .and_then(|read| read.last())
                    .map(RawEntry::end);
                let sent = tokio::task::block_in_place(|| tx.send(read));
                match next {
                    Some(next) if next > at && sent.is_ok() => at = next,
                    _ => return,
                }
            }
        });
        let received: Receiver<anyhow::Result<Vec<RawEntry>>> = rx;
        Box::new(received.into_iter())
    }
}
