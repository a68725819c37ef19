//! Receives a snapshot from the leader.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raftmq_proto::raft as pb;
use raftmq_store::vfs::FileSystem;
use tokio::sync::Semaphore;
use tonic::{Status, Streaming};

use crate::environment::blocking;
use crate::log::Raft;
use crate::log::snapshot::{Snapshot, SnapshotWriter};
use crate::log::types::{LogId, Meta, decode_stored};
use crate::service::own_copy;
use crate::shared::Shared;
use crate::wire;

/// Longest wait for the next piece.
const NEXT_CHUNK: Duration = Duration::from_secs(30);

/// Receives the snapshot into a file, checks it, and hands it to the core. `receiving` has a slot for each transfer.
///
/// # Errors
/// gRPC statuses: the snapshot is damaged, the disk has no room, or other transfers use all slots.
pub async fn install(
    shared: &Arc<Shared>,
    raft: &Raft,
    receiving: &Semaphore,
    mut input: Streaming<pb::SnapshotChunk>,
) -> Result<pb::SnapshotResponse, Status> {
    let fatal = |error: String| Status::unavailable(error);
    let head = input
        .message()
        .await?
        .ok_or_else(|| Status::invalid_argument("an empty snapshot"))?;
    let last = wire::id_from(head.last)?
        .ok_or_else(|| Status::invalid_argument("a snapshot of nothing"))?;
    let disk = |e: std::io::Error| Status::resource_exhausted(e.to_string());
    let vote = wire::vote_from(head.vote)?;
    let promised = raft.with_raft_state(|state| *state.vote_ref());
    let promised = promised.await.map_err(|e| fatal(e.to_string()))?;
    let valid = vote
        .partial_cmp(&promised)
        .is_some_and(std::cmp::Ordering::is_ge);
    if !valid {
        // The sender is deposed: it is told before it has sent the whole snapshot.
        return Ok(pb::SnapshotResponse {
            vote: Some(wire::vote_to(&promised)),
        });
    }
    wire::check_jump(promised.leader_id.term, &vote)?;
    if last.leader_id.term > vote.leader_id.term {
        return Err(Status::invalid_argument(
            "a snapshot of a later term than its sender's",
        ));
    }
    own_copy::check_snapshot(shared, &last, head.trim_to)?;
    let busy = |_| Status::resource_exhausted("other snapshots are being received");
    let _slot = receiving.try_acquire().map_err(busy)?;
    let mut writer = SnapshotWriter::create(
        shared.environment.storage.fs.clone(),
        shared.store.snapshots.incoming_path(),
        &shared.options.store_dir,
    )
    .map_err(disk)?;
    let silent = |_| Status::deadline_exceeded("no more of the snapshot comes");
    while let Some(chunk) = tokio::time::timeout(NEXT_CHUNK, input.message())
        .await
        .map_err(silent)??
    {
        writer = writer.write(chunk.data).await.map_err(disk)?;
    }
    let file = writer.finish().await.map_err(disk)?;
    let last_membership = match head.membership_at {
        Some(_) => decode_stored(&head.membership).map_err(|e| Status::data_loss(e.to_string()))?,
        None => Default::default(),
    };
    // Checked before openraft has it: the sender repeats a damaged transfer, and this replica must not stop for it.
    check(shared.environment.storage.fs.clone(), &file.path, &last).await?;
    own_copy::check_received_snapshot(shared, &file.path).await?;
    let snapshot = Snapshot {
        meta: Meta {
            last_log_id: Some(last),
            last_membership,
        },
        snapshot: file,
    };
    let answer = raft.install_full_snapshot(vote, snapshot).await;
    let answer = answer.map_err(|e| fatal(e.to_string()))?;
    Ok(pb::SnapshotResponse {
        vote: Some(wire::vote_to(&answer.vote)),
    })
}

/// Reads a received snapshot whole.
async fn check(fs: Arc<dyn FileSystem>, path: &Path, last: &LogId) -> Result<(), Status> {
    let path = path.to_path_buf();
    let checked = blocking::run(move || raftmq_store::snapshots::check(fs.as_ref(), &path));
    let header = checked
        .await
        .map_err(|e| Status::internal(e.to_string()))?
        .map_err(|e| Status::data_loss(e.to_string()))?;
    let membership = header.membership.as_deref().map(decode_stored);
    if membership.is_some_and(|decoded| decoded.is_err()) {
        return Err(Status::data_loss(
            "a snapshot without a membership that can be read",
        ));
    }
    if (header.mark.term, header.mark.index) != (last.leader_id.term, last.index) {
        return Err(Status::data_loss("a snapshot of another entry"));
    }
    Ok(())
}
