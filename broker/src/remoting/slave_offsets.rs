//! Hands the offsets that a slave took without a master ([`raftmq_broker_core::consume::slave_offsets`]) to the next master. Each one is
//! an UPDATE_CONSUMER_OFFSET of its user, with the further field [`SLAVE_APPLIED`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_broker_core::consume::slave_offsets::SlaveOffset;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::UpdateConsumerOffsetRequestHeader;
use tokio::sync::oneshot;

use super::{Door, forward};

/// The end of the entries that the slave had applied when it took the offset, byte position.
pub const SLAVE_APPLIED: &str = "__RAFTMQ_SLAVE_APPLIED";

/// Time between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// Offsets under way at once.
const AT_ONCE: usize = 256;

/// Runs for the life of the set.
pub async fn hand_over_slave_offsets(door: Arc<Door>) {
    let (replica, offsets) = (&door.set.replica, &door.offsets.of_slave);
    let mut role = replica.watch_role();
    loop {
        // A master that this replica has not caught up with may have another log, in which the positions mean nothing.
        if replica.hears_leader() && replica.has_caught_up() {
            for part in offsets.all().chunks(AT_ONCE) {
                let settled = join_all(part.iter().map(|one| hand_over(&door, one))).await;
                let settled = part.iter().zip(settled).filter(|(_, settled)| *settled);
                settled.for_each(|(one, _)| offsets.forget(one));
            }
        }
        if let Ok(Err(_)) = tokio::time::timeout(PAUSE, role.changed()).await {
            return;
        }
    }
}

/// Whether the master has taken the offset, or refused it for good.
async fn hand_over(door: &Arc<Door>, one: &SlaveOffset) -> bool {
    let commit = one.commit.clone();
    if door.set.leads() {
        let (done, outcome) = oneshot::channel();
        let deadline = door.set.own_deadline();
        door.offsets
            .take_from_slave(commit, one.applied, deadline, |taken| {
                let _ = done.send(taken.is_ok());
            });
        return outcome.await.unwrap_or(false);
    }
    let header = UpdateConsumerOffsetRequestHeader {
        consumer_group: commit.group.as_str().into(),
        topic: commit.topic.as_str().into(),
        queue_id: commit.queue_id,
        commit_offset: commit.offset,
    };
    let request = RemotingCommand::request_with(request::UPDATE_CONSUMER_OFFSET, &header)
        .with_ext(SLAVE_APPLIED, one.applied.to_string());
    let client = SocketAddr::new(one.from, 0);
    let answer = forward::ask_leader(door, request, one.user.as_deref(), client).await;
    answer.is_some_and(|answer| {
        !matches!(
            answer.code,
            response::SYSTEM_ERROR | response::SYSTEM_BUSY | response::SERVICE_NOT_AVAILABLE
        )
    })
}
