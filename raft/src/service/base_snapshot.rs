//! Sends the base snapshot, the state at the log's start, and the identity of this replica. A member that has lost its
//! base snapshot asks for it, and so does `mqstore` to copy a running replica. The tool then reads the committed log
//! with the call that repairs use.

use std::sync::atomic::Ordering;

use futures_util::{Stream, StreamExt};
use raftmq_proto::raft as pb;
use raftmq_store::snapshots::Snapshot;
use tonic::Status;

use crate::identity::OwnMembership;
use crate::log::snapshot::{SnapshotFile, chunks};
use crate::members::log_ranges::set_start;
use crate::options::Member;
use crate::service::catch_up;
use crate::shared::Shared;

/// The head, then the base snapshot's bytes. With `before_position`, those of the last boundary before that position, for a
/// member that fetches the log step by step.
///
/// # Errors
/// This replica belongs to no set, or has lost the snapshot itself.
pub async fn chunks_of(
    shared: &Shared,
    request: pb::ReadBaseRequest,
) -> Result<impl Stream<Item = pb::BaseChunk> + Send + use<>, Status> {
    let not_caught_up = match request.catch_up {
        true => Some(
            catch_up::with_leader(shared)
                .await
                .err()
                .unwrap_or_default(),
        ),
        false => None,
    };
    let snapshots = &shared.store.snapshots;
    let (before, segment_size) = (request.before_position, shared.options.segment_size);
    let boundary = before.and_then(|position| snapshots.boundary_before(position, segment_size));
    let base = boundary.or_else(|| snapshots.base());
    let head = head(shared, base.as_ref());
    let mut head = head.ok_or_else(|| Status::unavailable("it belongs to no set yet"))?;
    head.not_caught_up = not_caught_up;
    let purged = shared.store.log.bounds().0;
    if base.is_none() && purged.is_some() && !request.head_only {
        let why = "the snapshot at its log's start is lost: copy another replica";
        return Err(Status::failed_precondition(why));
    }
    let base = base.filter(|_| !request.head_only);
    let head = pb::BaseChunk {
        head: Some(head),
        ..Default::default()
    };
    let file = base.map(|base| SnapshotFile::permanent(snapshots.fs().clone(), base.path));
    let data = futures_util::stream::iter(file).flat_map(|file| Box::pin(chunks(file)));
    let data = data.map(|data| pb::BaseChunk { head: None, data });
    Ok(futures_util::stream::iter([head]).chain(data))
}

/// Describes this replica and its log from the snapshot `base` on. `None`: it belongs to no set.
pub fn head(shared: &Shared, base: Option<&Snapshot>) -> Option<pb::BaseHead> {
    let identity = shared.identity.lock().clone();
    let belongs = identity.membership?;
    let store_dir = std::path::absolute(&shared.options.store_dir).unwrap_or_default();
    let name = shared.role.borrow().me.name.clone();
    Some(pb::BaseHead {
        members: members(shared, &belongs),
        set: identity.set,
        cluster_id: belongs.cluster_id,
        node_id: belongs.node_id,
        name,
        about: Some(shared.compatibility.message()),
        start: base.map_or(0, |base| base.header.mark.position),
        applied: shared
            .applied
            .applied()
            .map_or(0, |applied| applied.position),
        snapshot_len: base.map_or(0, |base| base.len),
        set_start: set_start(shared),
        tiered_store_url: shared.store.state.tiered_store_url(),
        not_caught_up: None,
        start_stored_ms: base.map_or(0, |base| base.header.mark.store_timestamp),
        last_stored_ms: shared.store.log.last_stored_ms().unwrap_or(0),
        store_dir: store_dir.display().to_string(),
    })
}

/// Before its core runs, a replica knows the members from its directory.
fn members(shared: &Shared, belongs: &OwnMembership) -> Vec<pb::KnownMember> {
    let role = shared.role.borrow().clone();
    let (mut members, mut voters) = (role.members.clone(), role.voters.clone());
    if members.is_empty() && shared.is_pair_master.load(Ordering::Acquire) {
        let noted = belongs.members.iter();
        members.extend(noted.map(|(id, node)| Member::new(*id, node)));
        voters.push(belongs.node_id);
    }
    let known = |member: Member| pb::KnownMember {
        node_id: member.node_id,
        name: member.name,
        peer_addr: member.peer_addr,
        client_addr: member.client_addr,
        broker_id: member.broker_id,
        voter: voters.contains(&member.node_id),
        slave: member.slave,
        standby: member.standby,
    };
    members.into_iter().map(known).collect()
}
