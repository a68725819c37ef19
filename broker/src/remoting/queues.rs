//! The entries of a consume queue of this replica: QUERY_CONSUME_QUEUE (321).

use std::sync::Arc;

use raftmq_broker_core::admin::stored::queue_entries;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_remoting::header::{HeaderError, QueryConsumeQueueRequestHeader};
use raftmq_remoting::json;

use super::Door;
use super::call::Call;
use super::reads::look_up;
use super::response::{self, Response};

/// QUERY_CONSUME_QUEUE.
pub fn query(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: QueryConsumeQueueRequestHeader = header!(call);
    let Some(topic) = header.topic.clone() else {
        return call.bad_header(HeaderError::Missing("topic"));
    };
    look_up(door, call, move |door, lookup| {
        let (queue_id, index) = (header.queue_id, header.index);
        let part = (index, usize::try_from(header.count).unwrap_or(0));
        let group = header.consumer_group.as_deref();
        let found = queue_entries(lookup, &door.clients, (&topic, queue_id), part, group)?;
        let Some(found) = found else {
            let remark = format!("{queue_id}@{topic} is not exist!");
            return Ok(Response::new(response::SYSTEM_ERROR).with_remark(remark));
        };
        let mut answer = Response::success(local);
        if !(found.min_queue_index..found.max_queue_index).contains(&index) {
            let remark = format!("Index {index} of {queue_id}@{topic} is not exist!");
            answer = answer.with_remark(remark);
        }
        Ok(answer.with_body(json::to_bytes(&found)))
    });
}
