//! Consumer offsets (14, 15), queue bounds (29, 30, 31, 32), and resets (222).

use std::sync::Arc;

use raftmq_broker_core::consume::broadcast_start;
use raftmq_broker_core::consume::resets::{self, NewOffsets, ResetRequest};
use raftmq_broker_core::failure::Failure;
use raftmq_broker_core::set::read::expiring;
use raftmq_broker_core::set::write::evidence::{Confirmed, MasterOrSlave};
use raftmq_broker_core::task::boxed;
use raftmq_raft::Boundary;
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::command::LanguageCode;
use raftmq_remoting::header::{
    GetEarliestMsgStoretimeRequestHeader, GetEarliestMsgStoretimeResponseHeader,
    GetMaxOffsetRequestHeader, GetMaxOffsetResponseHeader, GetMinOffsetRequestHeader,
    GetMinOffsetResponseHeader, HeaderError, QueryConsumerOffsetRequestHeader,
    QueryConsumerOffsetResponseHeader, ResetOffsetRequestHeader, SearchOffsetRequestHeader,
    SearchOffsetResponseHeader, UpdateConsumerOffsetRequestHeader,
};
use raftmq_remoting::names::is_retry_topic;
use raftmq_remoting::offset_jump;
use raftmq_store::OffsetCommit;

use super::Door;
use super::call::Call;
use super::lines::reset_body;
use super::reads::{with_lease, with_lease_or_as_slave, with_queue};
use super::response::{self, Response};
use super::slave_offsets::SLAVE_APPLIED;

/// QUERY_CONSUMER_OFFSET.
pub fn query(door: &Arc<Door>, call: Call) {
    let h: QueryConsumerOffsetRequestHeader = header!(call);
    with_lease_or_as_slave(door, call, |call, _| {
        let (shared, deadline) = (door.clone(), call.deadline);
        door.offsets
            .after_commits(deadline, move |committed| match committed {
                Ok(()) => {
                    let (set, topic, id) = (&shared.set, &*h.topic, h.queue_id);
                    // A new group needs the queue's first entry, and this may run in the task that applies the log.
                    let needs_disk = set.state().offset(&h.consumer_group, topic, id).is_none()
                        && set
                            .cached_entries(topic, id, set.queue_range(topic, id).0, 1)
                            .is_none();
                    let on_disk = needs_disk.then(|| (topic.to_owned(), id));
                    let respond = move |door: &Arc<Door>, call| {
                        with_lease_or_as_slave(door, call, |call, lease| {
                            tell_offset(door, call, lease, &h)
                        })
                    };
                    match on_disk {
                        Some(queue) => with_queue(&shared, call, queue, respond),
                        None => respond(&shared, call),
                    }
                }
                Err(failure) => shared.failed(call, failure),
            });
    });
}

fn tell_offset(
    door: &Door,
    call: Call,
    lease: MasterOrSlave,
    h: &QueryConsumerOffsetRequestHeader,
) {
    let found =
        |call: Call, offset| call.told(lease, &QueryConsumerOffsetResponseHeader { offset });
    let (group, topic) = (&h.consumer_group, &h.topic);
    let of_slave = match door.set.leads() {
        true => None,
        false => door.offsets.of_slave.get(group, topic, h.queue_id),
    };
    if let Some(offset) = of_slave.or_else(|| door.set.state().offset(group, topic, h.queue_id)) {
        return found(call, offset);
    }
    if h.set_zero_if_not_found == Some(false) {
        let remark = "Not found, do not set to zero, maybe this group boot first";
        return call.error(response::QUERY_NOT_FOUND, remark);
    }
    let (first, end) = door.set.queue_range(topic, h.queue_id);
    // Clients read a retry topic from its beginning by themselves.
    let starts_at_end = match is_retry_topic(topic) {
        true => Some(false),
        false => door.clients.starts_at_end(group),
    };
    // The client would request the end next, and skip a first message that is stored in between.
    let start = if first == end && starts_at_end == Some(true)
        // A new group starts at the beginning of a queue when the queue's first message is still in memory.
        || door.pulls.replicas.starts_in_memory(topic, h.queue_id)
    {
        Some(first)
    } else {
        let jump = door.set.start_after_recent_jump(topic, h.queue_id);
        jump.and_then(|jump| match starts_at_end {
            Some(true) => Some(jump),
            // A rebalance may come before the first heartbeat. Only the beginning skips nothing for any kind of group.
            None => Some(first),
            Some(false) => None,
        })
    };
    // After a recovery, other groups without an offset return to the beginning.
    if starts_at_end == Some(true) && start != Some(0) {
        door.offsets
            .store_start(group, topic, h.queue_id, start.unwrap_or(end));
    }
    if let Some(start) = start {
        return found(call, start);
    }
    door.offsets
        .after_jump
        .note_start((group, topic, h.queue_id));
    (door.offsets.lite_starts).note_no_offset(&door.set, call.client, (group, topic, h.queue_id));
    let remark = "Not found, V3_0_6_SNAPSHOT maybe this group consumer boot first";
    call.error(response::QUERY_NOT_FOUND, remark)
}

/// UPDATE_CONSUMER_OFFSET.
pub fn update(door: &Arc<Door>, call: Call) {
    let h: UpdateConsumerOffsetRequestHeader = match call.cmd.header() {
        Ok(header) => header,
        Err(HeaderError::Missing("commitOffset")) => {
            let topic = call.cmd.ext.get("topic").unwrap_or_default();
            let remark = format!("Offset is null, topic is {topic}");
            return call.error(response::INVALID_PARAMETER, remark);
        }
        Err(e) => return call.bad_header(e),
    };
    let slave_applied = call.cmd.ext.get(SLAVE_APPLIED);
    let slave_applied = slave_applied.and_then(|position| position.parse::<u64>().ok());
    let is_slave = door.serves_as_lone_slave(&call);
    // A slave cannot create the group of a new consumer.
    let has_group = match is_slave || slave_applied.is_some() {
        true => door.set.find_or_create_group(&h.consumer_group).is_some(),
        false => door.set.has_group(&h.consumer_group),
    };
    if !has_group {
        let remark = format!("Group {} not exist!", h.consumer_group);
        return call.error(response::SUBSCRIPTION_GROUP_NOT_EXIST, remark);
    }
    if door.set.state().topic(&h.topic).is_none() {
        let remark = format!("Topic {} not exist!", h.topic);
        return call.error(response::TOPIC_NOT_EXIST, remark);
    }
    if h.queue_id < 0 {
        let remark = format!("queueId[{}] is illegal, topic is {}", h.queue_id, h.topic);
        return call.error(response::INVALID_PARAMETER, remark);
    }
    let after_jump = &door.offsets.after_jump;
    let queue = (&*h.consumer_group, &*h.topic, h.queue_id);
    // A slave would repeat a refused commit, so `take_from_slave` drops it instead.
    if !is_slave
        && slave_applied.is_none()
        && after_jump.ignores_commit(queue, h.commit_offset, Some(call.client), call.is_oneway())
    {
        let remark = "queue offsets have jumped, and this commit would skip messages whose retries may be lost. To skip them, \
                      use mqadmin resetOffsetByTime";
        return call.error(response::SYSTEM_ERROR, remark);
    }
    if call.is_oneway() && !is_slave {
        let (group, topic) = (&h.consumer_group, &h.topic);
        return door
            .offsets
            .commit_soon(group, topic, h.queue_id, h.commit_offset);
    }
    if call.is_oneway() && h.commit_offset < 0 {
        return;
    }
    let commit = OffsetCommit {
        group: h.consumer_group.into(),
        topic: h.topic.into(),
        queue_id: h.queue_id,
        offset: h.commit_offset.max(0),
    };
    let (shared, deadline) = (door.clone(), call.deadline);
    if is_slave {
        let offsets = &door.offsets.of_slave;
        return match offsets.commit(commit, &call.requester) {
            Err(refusal) => door.failed(call, refusal.into()),
            Ok(()) if call.is_oneway() => {}
            Ok(()) => offsets.when_written(move |written| shared.finish(call, written)),
        };
    }
    if let Some(applied) = slave_applied {
        let done = move |taken| shared.finish(call, taken);
        return door
            .offsets
            .take_from_slave(commit, applied, deadline, done);
    }
    door.offsets
        .commit(commit, deadline, move |committed| match committed {
            Ok((confirmed, true)) => call.ok(confirmed),
            Ok((confirmed, false)) => {
                let answer = Response::success(confirmed);
                call.reply(answer.with_remark("Offset has been previously reset"));
            }
            Err(failure) => shared.failed(call, failure),
        });
}

/// GET_MAX_OFFSET: the offset that the next message gets.
pub fn max(door: &Arc<Door>, call: Call) {
    let h: GetMaxOffsetRequestHeader = header!(call);
    let shared = door.clone();
    door.set.when_caught_up(move || {
        with_lease_or_as_slave(&shared, call, |call, lease| {
            let (_, offset) = shared.set.queue_range(&h.topic, h.queue_id);
            let (set, queue) = (&shared.set, (&*h.topic, h.queue_id));
            let Some(start) =
                broadcast_start::instead_of_end(set, &shared.clients, call.channel().id(), queue)
            else {
                return call.told(lease, &GetMaxOffsetResponseHeader { offset });
            };
            set.runtime.spawn(boxed(async move {
                let offset = start.await.unwrap_or(offset);
                call.told(lease, &GetMaxOffsetResponseHeader { offset });
            }));
        });
    });
}

/// As in RocketMQ, a queue of a `BatchCQ` topic that never had a message has the minimum offset -1. A queue that begins at a jump
/// has 0, because Java's `seek` refuses an offset below the minimum, and a pull before the jump gets the next message.
fn min_for_clients(door: &Door, topic: &str, min: i64, max: i64) -> i64 {
    if offset_jump::is_target(min) {
        return 0;
    }
    let has_batches = |topic: Arc<TopicConfig>| topic.keeps_batches();
    match max == 0 && door.set.state().topic(topic).is_some_and(has_batches) {
        true => -1,
        false => min,
    }
}

/// GET_MIN_OFFSET.
pub fn min(door: &Arc<Door>, call: Call) {
    let h: GetMinOffsetRequestHeader = header!(call);
    with_lease_or_as_slave(door, call, |call, lease| {
        let shared = door.clone();
        door.set.runtime.spawn(boxed(async move {
            match expiring::first_in_set(&shared.set, &h.topic, h.queue_id).await {
                Ok(offset) => {
                    let (_, max) = shared.set.queue_range(&h.topic, h.queue_id);
                    let offset = min_for_clients(&shared, &h.topic, offset, max);
                    call.told(lease, &GetMinOffsetResponseHeader { offset });
                }
                Err(failure) => shared.failed(call, failure),
            }
        }));
    });
}

/// SEARCH_OFFSET_BY_TIMESTAMP.
pub fn search(door: &Arc<Door>, call: Call) {
    let h: SearchOffsetRequestHeader = header!(call);
    let boundary = match h.boundary_type.as_deref() {
        Some(b) if b.eq_ignore_ascii_case("upper") => Boundary::Upper,
        _ => Boundary::Lower,
    };
    with_lease_or_as_slave(door, call, |call, lease| {
        let replica = &door.set.replica;
        if replica.queue_range(&h.topic, h.queue_id).is_none() {
            return call.told(lease, &SearchOffsetResponseHeader { offset: 0 });
        }
        let shared = door.clone();
        door.set.runtime.spawn(boxed(async move {
            let set = &shared.set;
            match expiring::search_offset(set, &h.topic, h.queue_id, h.timestamp, boundary).await {
                Ok(offset) => call.told(lease, &SearchOffsetResponseHeader { offset }),
                Err(failure) => shared.failed(call, failure),
            }
        }));
    });
}

/// GET_EARLIEST_MSG_STORETIME: -1 for an empty queue.
pub fn earliest(door: &Arc<Door>, call: Call) {
    let h: GetEarliestMsgStoretimeRequestHeader = header!(call);
    with_lease(door, call, |call, lease| {
        let shared = door.clone();
        door.set.runtime.spawn(boxed(async move {
            match expiring::earliest_time(&shared.set, &h.topic, h.queue_id).await {
                Ok(timestamp) => {
                    call.told(lease, &GetEarliestMsgStoretimeResponseHeader { timestamp });
                }
                Err(failure) => shared.failed(call, failure),
            }
        }));
    });
}

/// INVOKE_BROKER_TO_RESET_OFFSET.
pub fn reset(door: &Arc<Door>, call: Call) {
    let h: ResetOffsetRequestHeader = header!(call);
    let topic = h.topic.clone();
    let asked = ResetRequest {
        group: h.group,
        topic: h.topic,
        queue_id: h.queue_id,
        offset: h.offset,
        timestamp: h.timestamp,
        force: h.is_force,
        for_c: call.cmd.language == LanguageCode::Cpp,
    };
    let (shared, deadline) = (door.clone(), call.deadline);
    let done = move |result: Result<(Confirmed, NewOffsets), Failure>| match result {
        Ok((confirmed, targets)) => call.found(
            confirmed,
            &reset_body(&topic, &shared.set.config().name, &targets),
        ),
        Err(failure) => shared.failed(call, failure),
    };
    resets::reset(&door.pulls, asked, deadline, done);
}
