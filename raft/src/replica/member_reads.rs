//! Reads messages of one queue from another member, because they lie before this replica's log.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use raftmq_proto::raft as pb;
use raftmq_remoting::message::StoredRecord;
use tonic::Status;

use crate::options::Member;
use crate::replica::Replica;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::dial;

/// The longest wait for a connection, and then for the response.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Consecutive committed messages of a queue, from another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueuePart {
    /// The node id of that member.
    pub member: u64,
    /// The set has no other message at these offsets. The range is not empty, and begins at the requested offset.
    pub offsets: Range<i64>,
    /// The stored messages with their queue offsets. A batch has several.
    pub messages: Vec<(Range<i64>, Bytes)>,
}

impl Replica {
    /// Reads the first messages at these offsets of a queue. The member with the node id `first` is tried before the others.
    /// `None`: no member that responds can say which messages these are.
    pub fn read_from_members(
        &self,
        (topic, queue_id): (&str, i32),
        offsets: Range<i64>,
        first: u64,
    ) -> BoxFuture<'static, Option<QueuePart>> {
        let request = pb::ReadQueueRequest {
            topic: topic.to_owned(),
            queue_id,
            offset: offsets.start,
            end_offset: offsets.end,
            log_start: self.local_start(),
        };
        let (shared, role) = (self.shared.clone(), self.role());
        let mut others = role.members.clone();
        others.retain(|member| member.node_id != role.me.node_id);
        others.sort_by_key(|member| member.node_id != first);
        let task = self.controls.handle.spawn(async move {
            for member in &others {
                match read_from(&shared, member, &request).await {
                    Ok(part) => return Some(part),
                    Err(error) => {
                        tracing::debug!(member = member.name, %error, "a member has sent no old messages");
                    }
                }
            }
            None
        });
        Box::pin(async { task.await.ok().flatten() })
    }
}

async fn read_from(
    shared: &Shared,
    member: &Member,
    request: &pb::ReadQueueRequest,
) -> Result<QueuePart, Status> {
    let core = shared.core.get();
    let (_, own) = core.ok_or_else(|| Status::unavailable("this replica has not started"))?;
    let call = Call {
        to: member.node_id,
        ..own.clone()
    };
    let mut peer = dial(&shared.environment.net, &member.peer_addr, TIMEOUT).await?;
    let response = peer.read_queue(call.sign(request.clone())?).await?;
    checked(member.node_id, request, response.into_inner())
        .ok_or_else(|| Status::data_loss("the response does not match the request"))
}

fn checked(
    member: u64,
    request: &pb::ReadQueueRequest,
    response: pb::ReadQueueResponse,
) -> Option<QueuePart> {
    let (mut messages, mut next) = (Vec::new(), request.offset);
    for bytes in response.records {
        let record = StoredRecord::parse(&bytes).ok()?;
        let offsets = record.queue_offsets();
        let is_next = record.topic() == request.topic
            && record.queue_id() == request.queue_id
            && offsets.end > next
            && offsets.start < request.end_offset;
        next = is_next.then_some(offsets.end)?;
        messages.push((offsets, bytes));
    }
    let possible = next.max(request.offset.saturating_add(1))..=next.max(request.end_offset);
    possible
        .contains(&response.next_offset)
        .then_some(QueuePart {
            member,
            offsets: request.offset..response.next_offset,
            messages,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_must_advance_and_stay_before_the_local_log() {
        let request = pb::ReadQueueRequest {
            offset: 5,
            end_offset: 9,
            ..Default::default()
        };
        let is_taken = |records, next_offset| {
            let response = pb::ReadQueueResponse {
                records,
                next_offset,
            };
            checked(2, &request, response).is_some()
        };
        let taken = [4, 5, 6, 9, 10].map(|next| is_taken(Vec::new(), next));
        assert_eq!(taken, [false, false, true, true, false]);
        assert!(!is_taken(vec![Bytes::from_static(b"no message")], 6));
    }
}
