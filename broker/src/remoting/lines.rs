//! Connections of remoting clients, and the requests that the broker sends over them.

use std::any::Any;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raftmq_broker_core::access::policy::{Action, Resource};
use raftmq_broker_core::access::{Requester, Rights};
use raftmq_broker_core::clients::line::{HalfMessage, Line, Notice, OffsetReset};
use raftmq_broker_core::forward::hop;
use raftmq_remoting::body::{
    MessageQueue, MessageQueueForC, MessageQueueMap, ResetOffsetBody, ResetOffsetBodyForC,
};
use raftmq_remoting::channel::{Channel, RemotingError, next_id};
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{
    CheckTransactionStateRequestHeader, NotifyConsumerIdsChangedRequestHeader,
    ResetOffsetRequestHeader,
};
use raftmq_remoting::json;

use super::Door;
use super::call::canonical;

/// See the module's text.
pub struct RemotingLine {
    /// The client's connection, or that of the replica which holds it.
    channel: Channel,
    /// The user who opened it.
    user: Option<Arc<str>>,
    /// The permissions of this user.
    rights: Rights,
    shared: Option<SharedLine>,
}

/// A connection that another replica holds.
struct SharedLine {
    id: u64,
    holders_id: u64,
    remote: SocketAddr,
    is_cut: AtomicBool,
}

impl RemotingLine {
    pub fn new(door: &Door, channel: &Channel, requester: &Requester) -> Self {
        Self {
            channel: channel.clone(),
            user: requester.user.clone(),
            rights: door.access.rights(requester),
            shared: None,
        }
    }

    /// The line to a client at `remote`, through the replica at the other end of this one.
    pub fn through_holder(self, holders_id: u64, remote: SocketAddr) -> Self {
        let shared = Some(SharedLine {
            id: next_id(),
            holders_id,
            remote,
            is_cut: AtomicBool::new(false),
        });
        Self { shared, ..self }
    }

    /// None: the client uses another protocol.
    pub fn of(line: &dyn Line) -> Option<&Self> {
        line.as_any().downcast_ref()
    }

    /// The holder does not have the connection any more.
    pub fn cut(&self) {
        if let Some(shared) = &self.shared {
            shared.is_cut.store(true, Ordering::Relaxed);
        }
    }

    fn is_cut(&self) -> bool {
        let shared = self.shared.as_ref();
        shared.is_some_and(|shared| shared.is_cut.load(Ordering::Relaxed))
    }

    fn addressed(&self, mut cmd: RemotingCommand) -> RemotingCommand {
        if let Some(shared) = &self.shared {
            cmd.ext.set_display(hop::CONNECTION, shared.holders_id);
        }
        cmd
    }

    /// As [`Channel::oneway`].
    pub fn oneway(&self, cmd: RemotingCommand) {
        if !self.is_cut() {
            self.channel.oneway(self.addressed(cmd));
        }
    }

    /// As [`Channel::invoke_with`].
    pub fn invoke_with(
        &self,
        cmd: RemotingCommand,
        timeout: Duration,
        done: impl FnOnce(Result<RemotingCommand, RemotingError>) + Send + 'static,
    ) {
        if self.shared.is_some() && self.is_closed() {
            return done(Err(RemotingError::NotSent {
                addr: self.remote().to_string(),
                why: "its replica is gone, and it has sent no heartbeat since".to_owned(),
            }));
        }
        self.channel.invoke_with(self.addressed(cmd), timeout, done);
    }
}

impl Line for RemotingLine {
    fn id(&self) -> u64 {
        self.shared
            .as_ref()
            .map_or(self.channel.id(), |shared| shared.id)
    }

    fn remote(&self) -> SocketAddr {
        let shared = self.shared.as_ref();
        shared.map_or(canonical(self.channel.remote()), |shared| shared.remote)
    }

    fn is_shared(&self) -> bool {
        self.shared.is_some()
    }

    fn protocol(&self) -> &'static str {
        "remoting"
    }

    fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    fn takes_replies(&self) -> bool {
        true
    }

    fn is_closed(&self) -> bool {
        self.channel.is_closed() || self.is_cut()
    }

    fn close(&self, reason: &str) {
        // Its holder closes a shared one.
        if self.shared.is_none() {
            self.channel.close(reason);
        }
    }

    fn may_send_to(&self, topic: &str) -> bool {
        let may = self.rights.permit(Resource::topic(topic), &[Action::Pub]);
        may.is_ok()
    }

    fn tell(&self, notice: &Notice) {
        self.oneway(match notice {
            Notice::GroupChanged { group } => RemotingCommand::request_with(
                request::NOTIFY_CONSUMER_IDS_CHANGED,
                &NotifyConsumerIdsChangedRequestHeader {
                    consumer_group: group.as_str().into(),
                },
            ),
            Notice::CheckTransaction(half) => check_transaction(half),
            Notice::ResetOffsets(reset) => reset_offsets(reset),
        });
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

fn check_transaction(half: &HalfMessage) -> RemotingCommand {
    let header = CheckTransactionStateRequestHeader {
        topic: Some(half.topic.clone()),
        tran_state_table_offset: half.queue_offset,
        commit_log_offset: half.position,
        msg_id: half.unique_id.clone(),
        transaction_id: half.unique_id.clone(),
        offset_msg_id: Some(half.offset_id.clone()),
    };
    RemotingCommand::request_with(request::CHECK_TRANSACTION_STATE, &header)
        .with_body(half.record.clone())
}

fn reset_offsets(reset: &OffsetReset) -> RemotingCommand {
    let header = ResetOffsetRequestHeader {
        topic: reset.topic.clone(),
        group: reset.group.clone(),
        queue_id: Some(-1),
        offset: None,
        timestamp: reset.timestamp,
        is_force: false,
    };
    let body = reset_body(&reset.topic, &reset.broker_name, &reset.offsets);
    let body = match reset.for_c {
        true => json::to_bytes(&for_c(&body)),
        false => json::to_bytes(&body),
    };
    RemotingCommand::request_with(request::RESET_CONSUMER_CLIENT_OFFSET, &header).with_body(body)
}

/// The new offsets, in the format for administrators and Java clients.
pub fn reset_body(topic: &str, broker_name: &str, offsets: &[(i32, i64)]) -> ResetOffsetBody {
    let of = |(queue_id, offset): &(i32, i64)| {
        let queue = MessageQueue::new(topic, broker_name, *queue_id);
        (queue, *offset)
    };
    let offset_table: MessageQueueMap<i64> = offsets.iter().map(of).collect();
    ResetOffsetBody { offset_table }
}

fn for_c(body: &ResetOffsetBody) -> ResetOffsetBodyForC {
    let of = |(queue, offset): (&MessageQueue, &i64)| MessageQueueForC {
        broker_name: queue.broker_name.clone(),
        offset: *offset,
        queue_id: queue.queue_id,
        topic: queue.topic.clone(),
    };
    ResetOffsetBodyForC {
        offset_table: body.offset_table.iter().map(of).collect(),
    }
}
