//! Fetches the part of the log before its start from a member that has it.
//!
//! One fetch is one step back: the member's last snapshot before this log, and the entries from there on. So the log gets
//! its boundaries back, and a failure or a restart costs one step. The store checks everything, and puts it in front of the log
//! ([`Housekeeper::begin_fetch`]).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_proto::raft as pb;
use raftmq_store::housekeeping::Housekeeper;
use tonic::{Code, Status, Streaming};

use crate::environment::{PeerClient, blocking, clock};
use crate::log::snapshot::{SnapshotFile, SnapshotWriter};
use crate::log::throttle::Throttle;
use crate::members::log_ranges::begins_late;
use crate::options::Member;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::dial;

/// Bytes asked for at once.
const PIECE: u32 = 4 * 1024 * 1024;
/// Longest wait for an answer, and for each piece of a snapshot.
const ANSWER: Duration = Duration::from_secs(15);
/// Time between two lines about the progress of a long step.
const PROGRESS: Duration = Duration::from_secs(30);
/// Attempts to put a complete part in front of the log, and the pause between them.
const ATTEMPTS: u32 = 600;
const PAUSE: Duration = Duration::from_millis(100);

/// The housekeeper of a store; `None` when the replica has stopped.
pub type SharedHousekeeper = Arc<Mutex<Option<Housekeeper>>>;

/// How much a fetch may take.
pub struct FetchLimits {
    /// It does not begin if the step has more bytes.
    pub bytes: u64,
    /// Bytes a second.
    pub rate: u64,
    /// Asked before each piece. False ends the fetch.
    pub has_room: Box<dyn Fn() -> bool + Send + Sync>,
}

/// How a fetch has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fetched {
    /// The log begins earlier.
    Extended,
    /// The disk has no room for the step, or no longer.
    NoRoom,
    /// The member offers no whole segments before this log.
    Nothing,
}

/// See [`crate::Replica::fetch_earlier_log`]. If it is cancelled, the next fetch or the end of the replica deletes its files.
pub async fn fetch(
    shared: Arc<Shared>,
    housekeeper: SharedHousekeeper,
    from: Member,
    limits: FetchLimits,
) -> Result<Fetched, String> {
    let (_, call) = shared.core.get().ok_or("this replica belongs to no set")?;
    let client = dial(&shared.environment.net, &from.peer_addr, ANSWER).await;
    let mut step = Step {
        client: client.map_err(reason)?,
        call: Call {
            to: from.node_id,
            ..call.clone()
        },
        end: shared.store.log.start(),
        throttle: Throttle::new(limits.rate),
        shared,
        housekeeper,
        limits,
    };
    let fetched = step.run().await;
    if fetched != Ok(Fetched::Extended) {
        // It only fails when the replica has stopped, which deletes the files, too.
        let _ = step
            .in_store(|housekeeper| {
                housekeeper.discard_fetch();
                Ok(())
            })
            .await;
    }
    fetched
}

fn reason(status: Status) -> String {
    status.message().to_owned()
}

struct Step {
    shared: Arc<Shared>,
    housekeeper: SharedHousekeeper,
    client: PeerClient,
    call: Call,
    /// Where the log begins.
    end: u64,
    limits: FetchLimits,
    throttle: Throttle,
}

impl Step {
    async fn run(&mut self) -> Result<Fetched, String> {
        let Some((head, chunks)) = self.offer().await? else {
            return Ok(Fetched::Nothing);
        };
        if (self.end - head.start).saturating_add(head.snapshot_len) > self.limits.bytes {
            return Ok(Fetched::NoRoom);
        }
        // Dropping it deletes the file, unless the store has taken it.
        let file = match head.snapshot_len {
            0 => None,
            _ => Some(self.receive(chunks).await?),
        };
        let snapshots = self.shared.store.snapshots.clone();
        let path = file.as_ref().map(|file| file.path.clone());
        let checked = blocking::run(move || path.map(|path| snapshots.check_received(&path)));
        let checked = checked.await.map_err(|e| e.to_string())?;
        let snapshot = checked.transpose().map_err(|e| e.to_string())?;
        self.in_store(|keeper| keeper.begin_fetch(snapshot)).await?;

        let (mut next, mut logged) = (Some(head.start), clock::now());
        while let Some(position) = next {
            if !(self.limits.has_room)() {
                return Ok(Fetched::NoRoom);
            }
            if clock::since(logged) >= PROGRESS {
                logged = clock::now();
                tracing::info!(
                    fetched_bytes = position.saturating_sub(head.start),
                    step_bytes = self.end - head.start,
                    "a part of the missing messages is being fetched"
                );
            }
            let entries = self.entries(position).await?;
            next = self
                .in_store(move |keeper| keeper.add_fetched(&entries))
                .await?;
        }
        self.finish().await
    }

    /// Where the member lets the step begin, and the snapshot there.
    async fn offer(&mut self) -> Result<Option<(pb::BaseHead, Streaming<pb::BaseChunk>)>, String> {
        let request = pb::ReadBaseRequest {
            before_position: Some(self.end),
            ..Default::default()
        };
        let request = self.call.sign(request).map_err(reason)?;
        let mut chunks = match self.client.read_base(request).await {
            Ok(answer) => answer.into_inner(),
            // It has lost the snapshot.
            Err(status) if status.code() == Code::FailedPrecondition => return Ok(None),
            Err(status) => return Err(reason(status)),
        };
        let head = next_chunk(&mut chunks).await?.and_then(|chunk| chunk.head);
        let head = head.filter(|head| head.cluster_id == self.call.cluster_id);
        let head = head.ok_or("an invalid answer")?;
        let is_boundary = |position: u64| position.is_multiple_of(self.shared.options.segment_size);
        let fits = head.start < self.end && is_boundary(head.start) && is_boundary(self.end);
        Ok(fits.then_some((head, chunks)))
    }

    async fn receive(&self, mut chunks: Streaming<pb::BaseChunk>) -> Result<SnapshotFile, String> {
        let (shared, io) = (&self.shared, |e: std::io::Error| e.to_string());
        let fs = shared.environment.storage.fs.clone();
        let path = shared.store.snapshots.incoming_path();
        let mut writer = SnapshotWriter::create(fs, path, &shared.options.store_dir).map_err(io)?;
        while let Some(chunk) = next_chunk(&mut chunks).await? {
            self.throttle.pay(chunk.data.len() as u64).await;
            writer = writer.write(chunk.data).await.map_err(io)?;
        }
        writer.finish().await.map_err(io)
    }

    async fn entries(&mut self, position: u64) -> Result<Vec<Bytes>, String> {
        let left = u32::try_from(self.end.saturating_sub(position)).unwrap_or(PIECE);
        let request = pb::ReadLogRequest {
            position,
            max_bytes: left.min(PIECE),
        };
        let request = self.call.sign(request).map_err(reason)?;
        let answer = self.client.read_log(request).await.map_err(reason)?;
        let entries = answer.into_inner().entries;
        if entries.is_empty() {
            return Err(format!("it sends no entry at {position}"));
        }
        let bytes = entries.iter().map(|entry| entry.len() as u64).sum();
        self.throttle.pay(bytes).await;
        Ok(entries)
    }

    async fn finish(&self) -> Result<Fetched, String> {
        for _ in 0..ATTEMPTS {
            let shared = self.shared.clone();
            let finished = self.in_store(move |keeper| {
                // Also before: no request may see the longer log without this note.
                // A part that the tiered store has was never missed.
                let was_missed = begins_late(&shared);
                let note = || {
                    if was_missed {
                        *shared.log_space.extended.lock() = Some(clock::now());
                    }
                };
                note();
                keeper.finish_fetch().inspect(|_| note())
            });
            if finished.await? {
                return Ok(Fetched::Extended);
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err("the store does not catch up with its writes".to_owned())
    }

    async fn in_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Housekeeper) -> raftmq_store::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let housekeeper = self.housekeeper.clone();
        let done = blocking::run(move || housekeeper.lock().as_mut().map(work));
        let done = done.await.map_err(|e| e.to_string())?;
        let done = done.ok_or("the replica has stopped")?;
        done.map_err(|e| e.to_string())
    }
}

async fn next_chunk(
    chunks: &mut Streaming<pb::BaseChunk>,
) -> Result<Option<pb::BaseChunk>, String> {
    let chunk = tokio::time::timeout(ANSWER, chunks.message()).await;
    chunk.map_err(|_| "it stopped sending")?.map_err(reason)
}
