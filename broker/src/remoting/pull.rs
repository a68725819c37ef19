//! PULL_MESSAGE and LITE_PULL_MESSAGE (11, 361).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftmq_broker_core::clients::Puller;
use raftmq_broker_core::consume::check::ConsumerRefusal;
use raftmq_broker_core::consume::pull::{
    PullRequest, PullResult, PullStatus, Selector, TOO_MANY_WAIT,
};
use raftmq_broker_core::consume::replica_choice::LEADER;
use raftmq_broker_core::consume::waiting::ConsumerRequest;
use raftmq_broker_core::failure::Failure;
use raftmq_broker_core::filter::is_tag_type;
use raftmq_broker_core::message::old_batches;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::{Body, RemotingCommand};
use raftmq_remoting::ext::ExtFields;
use raftmq_remoting::header::{Header, PullMessageRequestHeader, PullMessageResponseHeader};
use raftmq_remoting::message::sysflag::pull as flag;
use raftmq_remoting::message::{StoredRecord, move_record};
use raftmq_store::OffsetCommit;

use super::call::Call;
use super::codes::code;
use super::response::{self, Response};
use super::{Door, forward};

/// A forwarded pull may be held by the master for its suspend time; this much more for both ways.
const FORWARD_GRACE: Duration = Duration::from_secs(5);

/// Longest hold a client may ask for; clients ask for 15 to 30 s.
const MAX_SUSPEND: Duration = Duration::from_secs(60);

/// Requests up to this size are held as they are, bytes; what is longer shares its memory with fields nobody reads.
const HELD_AS_IT_IS: usize = 4 << 10;

/// The bit of `sysFlag` that marks a lite pull. Clients of RocketMQ 4 have no request code for it.
const LITE_FLAG: i32 = 0x10;

/// PULL_MESSAGE, LITE_PULL_MESSAGE.
pub fn pull(door: &Arc<Door>, mut call: Call, local: LocalState) {
    if call.has_offset_commit() && door.commit_may_be_stale(&call) {
        call.drop_offset_commit();
    }
    let header: PullMessageRequestHeader = header!(call);
    let suspend = Duration::from_millis(header.suspend_timeout_millis.max(0) as u64);
    let waiting = WaitingCall {
        door: door.clone(),
        call,
        local,
        suspend: suspend.min(MAX_SUSPEND),
    };
    let set = &door.set;
    let leads = set.leads();
    let is_lone_slave = !leads && door.serves_as_lone_slave(&waiting.call);
    let reads_here = is_lone_slave || set.config().slave_read && !set.replica.role().removed;
    if !leads && (!reads_here || waiting.call.hop_term.is_some()) {
        return waiting.pass_on();
    }
    if leads && !set.replica.is_serving() {
        return door.failed(waiting.call, Failure::NoLease);
    }
    let (group, topic, id) = (&header.consumer_group, &header.topic, header.queue_id);
    let is_lite =
        waiting.call.cmd.code == request::LITE_PULL_MESSAGE || header.sys_flag & LITE_FLAG != 0;
    let may_start = is_lite && set.state().offset(group, topic, id).is_none();
    // The leader has to see the first pull.
    if may_start && !leads && !is_lone_slave {
        return waiting.pass_on();
    }
    let start = (may_start && leads).then(|| (group.clone(), topic.clone(), header.queue_offset));
    let commits = header.sys_flag & flag::COMMIT_OFFSET != 0;
    let commit = commits.then(|| {
        let (group, topic) = (header.consumer_group.clone(), header.topic.clone());
        (group, topic, header.queue_id, header.commit_offset)
    });
    let pull = match door.pulls.check(asked(&waiting, header)) {
        Ok(pull) => pull,
        // A follower may not have applied yet what the client was told: what it would refuse is the master's to judge.
        Err(_) if !leads && !is_lone_slave => return waiting.pass_on(),
        Err(refused) => return refuse(waiting.call, refused),
    };
    if let Some((group, topic, offset)) = start {
        (door.offsets).store_lite_start(waiting.call.client, (&group, &topic, id), offset);
    }
    if let Some((group, topic, queue_id, offset)) = commit {
        if leads {
            let (queue, from) = ((&*group, &*topic, queue_id), Some(waiting.call.client));
            if !door
                .offsets
                .after_jump
                .ignores_commit(queue, offset, from, true)
            {
                door.offsets.commit_soon(&group, &topic, queue_id, offset);
            }
        } else if is_lone_slave {
            let commit = OffsetCommit {
                group: group.into(),
                topic: topic.into(),
                queue_id,
                offset,
            };
            // Consumers repeat their commits.
            let _ = (door.offsets.of_slave).commit(commit, &waiting.call.requester);
        } else {
            let mut commit = RemotingCommand::request(request::UPDATE_CONSUMER_OFFSET);
            commit.ext.set("consumerGroup", &group);
            commit.ext.set("topic", &topic);
            commit.ext.set_display("queueId", queue_id);
            commit.ext.set_display("commitOffset", offset);
            forward::oneway_to_leader(door, commit, &waiting.call.requester);
        }
    }
    door.pulls.run(pull, Box::new(waiting), true);
}

fn asked(waiting: &WaitingCall, header: PullMessageRequestHeader) -> PullRequest {
    let has = |bit: i32| header.sys_flag & bit != 0;
    let kind = header.expression_type.as_deref().unwrap_or_default();
    PullRequest {
        suspend: has(flag::SUSPEND).then_some(waiting.suspend),
        selector: if has(flag::CLASS_FILTER) {
            Selector::Class
        } else if has(flag::SUBSCRIPTION) {
            let text = header.subscription.as_deref().map(str::to_owned);
            Selector::Expression(kind.to_owned(), text)
        } else {
            Selector::Subscribed(Puller {
                line: waiting.call.channel().id(),
                remote: waiting.call.client,
                version: header.sub_version,
                is_by_tags: is_tag_type(kind),
            })
        },
        group: header.consumer_group,
        topic: header.topic,
        queue_id: header.queue_id,
        offset: header.queue_offset,
        count: header.max_msg_nums,
        lite: waiting.call.cmd.code == request::LITE_PULL_MESSAGE,
        consumer: waiting.call.client,
    }
}

fn refuse(call: Call, refused: ConsumerRefusal) {
    let ConsumerRefusal { refusal, forbidden } = refused;
    let mut answer = Response::new(code(refusal.reason)).with_remark(refusal.remark);
    if let Some(kind) = forbidden {
        answer = answer.with_ext("forbiddenType", &(kind as i32).to_string());
    }
    call.reply(answer)
}

/// A pull's call, until it is answered.
struct WaitingCall {
    door: Arc<Door>,
    call: Call,
    /// Every replica has committed messages, and may serve them.
    local: LocalState,
    suspend: Duration,
}

impl WaitingCall {
    fn pass_on(mut self) {
        if !self.call.pay_from(&self.door.pulls.waiting.account) {
            return self.call.error(response::SYSTEM_BUSY, TOO_MANY_WAIT);
        }
        let time = self.suspend + FORWARD_GRACE;
        forward::to_leader_within(&self.door, self.call, time);
    }
}

impl ConsumerRequest<PullResult> for WaitingCall {
    fn is_gone(&self) -> bool {
        self.call.channel().is_closed()
    }

    /// Keeps nothing but what a pull needs: neither body nor fields that are not a pull's.
    fn wait(&mut self) {
        self.call.wait();
        self.call.drop_body();
        if self.call.charged() <= HELD_AS_IT_IS {
            return;
        }
        // Written down and read again, so that its texts share the memory of no others.
        if let Ok(header) = self.call.cmd.header::<PullMessageRequestHeader>() {
            let mut ext = ExtFields::new();
            header.encode(&mut ext);
            drop(header);
            self.call.replace_fields(ext);
        }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.call.charged()
    }

    fn answer(self: Box<Self>, outcome: Result<PullResult, Failure>) {
        match outcome {
            Ok(pulled) => reply(&self.door, self.call, self.local, pulled),
            Err(Failure::NotMaster) => self.pass_on(),
            Err(failure) => self.door.failed(self.call, failure),
        }
    }
}

fn reply(door: &Door, call: Call, local: LocalState, pulled: PullResult) {
    let code = match pulled.status {
        PullStatus::Found => response::success(local),
        PullStatus::NotFound => response::PULL_NOT_FOUND,
        PullStatus::Retry => response::PULL_RETRY_IMMEDIATELY,
        PullStatus::Moved => response::PULL_OFFSET_MOVED,
    };
    let suggest = match pulled.suggest {
        LEADER => door.set.leader_id_for_consumers(),
        other => other,
    };
    let header = PullMessageResponseHeader {
        suggest_which_broker_id: suggest,
        next_begin_offset: pulled.next,
        min_offset: pulled.min,
        max_offset: pulled.max,
        offset_delta: None,
        topic_sys_flag: Some(pulled.topic_sys_flag),
        group_sys_flag: Some(pulled.group_sys_flag),
        forbidden_type: None,
    };
    let mut answer = Response::new(code)
        .with_remark(pulled.name)
        .with_header(&header);
    if !pulled.parts.is_empty() {
        let parts = old_batches::shown(pulled.parts);
        answer = answer.with_body(match door.set.follows() {
            true => Body::One(without_positions(&parts)),
            false => Body::Parts(parts),
        });
    }
    call.reply(answer);
}

/// The messages without their positions in this log. Consumers give messages back to the broker that this set follows, by
/// position, and another message may lie there in its log. Without one they send the message itself.
fn without_positions(parts: &[Bytes]) -> Bytes {
    const NOWHERE: i64 = -1;
    let mut messages = parts.concat();
    let mut rest = &mut messages[..];
    while let Ok(size) = StoredRecord::parse(rest).map(|record| record.total_size()) {
        let (message, behind) = rest.split_at_mut(size);
        move_record(message, NOWHERE);
        rest = behind;
    }
    messages.into()
}
