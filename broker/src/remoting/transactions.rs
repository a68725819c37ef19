//! END_TRANSACTION (37) and RESUME_CHECK_HALF_MESSAGE (323).

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use raftmq_broker_core::access::RequestName;
use raftmq_broker_core::access::policy::{Action, Resource};
use raftmq_broker_core::failure::{Failure, Refusal};
use raftmq_broker_core::set::read::lookup::Lookup;
use raftmq_broker_core::transaction::TransactionEnd;
use raftmq_remoting::header::EndTransactionRequestHeader;
use raftmq_remoting::message::{StoredRecord, parse_offset_msg_id, properties as prop, sysflag};

use super::Door;
use super::call::Call;
use super::reads::{Pass, in_passes, with_disk};
use super::response;

/// END_TRANSACTION.
pub fn end(door: &Arc<Door>, mut call: Call) {
    let header: EndTransactionRequestHeader = header!(call);
    let commit = match header.commit_or_rollback {
        sysflag::TRANSACTION_COMMIT => true,
        sysflag::TRANSACTION_ROLLBACK => false,
        // The producer does not know yet. The broker asks again later.
        0 => return door.finish(call, door.set.nothing_to_change()),
        other => {
            let remark = format!("commitOrRollback is {other}, not 0, 8 or 12");
            return call.error(response::SYSTEM_ERROR, remark);
        }
    };
    let id = header.transaction_id.filter(|id| !id.is_empty());
    let end = TransactionEnd {
        arrived: call.arrived,
        rights: door.access.rights(&call.requester),
        commit,
        producer_group: header.producer_group.to_string(),
        position: header.commit_log_offset,
        queue_offset: header.tran_state_table_offset,
        unique_id: id.unwrap_or(header.msg_id).to_string(),
        from_check: header.from_transaction_check,
    };
    let (shared, deadline) = (door.clone(), call.deadline);
    door.transactions.end(end, deadline, move |ended| {
        // The leader has changed while the end waited for the disk. Its producer does not send it again, so it gets new time.
        if matches!(ended, Err(Failure::NotMaster | Failure::Nobody(_)))
            && call.is_oneway()
            && call.restarts == 0
        {
            let now = Instant::now();
            (call.deadline, call.arrived) = (now + (deadline - call.arrived), now);
            (call.hop_term, call.restarts) = (None, 1);
            return shared.failed(call, Failure::NotMaster);
        }
        shared.finish(call, ended);
    });
}

/// The request may name the topic in which the message lies. With any other name, the topic to which the message was sent
/// decides. Reads the disk.
fn permit_resuming(
    door: &Door,
    call: &Call,
    lookup: &Lookup,
    record: &StoredRecord<'_>,
) -> Result<(), Refusal> {
    let is_named = call.cmd.ext.get("topic") == Some(record.topic());
    let sent_to = record.property(prop::REAL_TOPIC).filter(|_| !is_named);
    let topic = Resource::topic(sent_to.unwrap_or(record.topic()));
    let request = RequestName::Code(call.cmd.code);
    let rights = door.access.rights_in(request, &call.requester);
    rights.permit_found(lookup, record, topic, &[Action::Update])
}

/// RESUME_CHECK_HALF_MESSAGE.
pub fn resume(door: &Arc<Door>, call: Call) {
    let id = call.cmd.ext.get("msgId").unwrap_or_default();
    let Ok((_, position)) = parse_offset_msg_id(id) else {
        let remark = format!("msgId {id:?} is no offset message id");
        return call.error(response::SYSTEM_ERROR, remark);
    };
    let pass: Pass = Box::new(move |door, call, lookup| {
        match lookup.record_at(position) {
            _ if lookup.needs_bucket() => return Some(call),
            Ok(message) => resume_found(door, call, lookup, position, &message.unwrap_or_default()),
            Err(failure) => door.failed(call, failure),
        }
        None
    });
    with_disk(door, call, |door, call| in_passes(door, call, pass));
}

/// The bytes that decide the permission are the ones that are resumed. They are empty if the position has no message.
fn resume_found(door: &Arc<Door>, call: Call, lookup: &Lookup, position: i64, message: &Bytes) {
    let Ok(record) = StoredRecord::parse(message) else {
        let remark = format!("the message cannot be read: none is at the position {position}");
        return call.error(response::SYSTEM_ERROR, remark);
    };
    if let Err(refusal) = permit_resuming(door, &call, lookup, &record) {
        return door.deny(call, refusal);
    }
    let (shared, deadline) = (door.clone(), call.deadline);
    let done = move |put| shared.finish(call, put);
    (door.transactions).resume_message(position, message, deadline, done);
}
