//! Reads that need the leader's lease, the disk or the bucket.

use std::sync::Arc;

use raftmq_broker_core::failure::{Failure, Reason, Refusal};
use raftmq_broker_core::set::read::lookup::Lookup;
use raftmq_broker_core::set::write::evidence::{Confirmed, MasterOrSlave};

use super::Door;
use super::call::Call;
use super::response::Response;

/// Runs a read under the leader's lease, without which its result could be old. A leader without a lease lets the call
/// wait.
pub fn with_lease(door: &Arc<Door>, call: Call, read: impl FnOnce(Call, Confirmed)) {
    match door.set.lease() {
        Ok(lease) => read(call, lease),
        Err(failure) => door.failed(call, failure),
    }
}

/// As [`with_lease`], for a read that the slave of a pair serves while its master is gone.
pub fn with_lease_or_as_slave(
    door: &Arc<Door>,
    call: Call,
    read: impl FnOnce(Call, MasterOrSlave),
) {
    match door.set.lease_or_lone_slave() {
        Ok(evidence) => read(call, evidence),
        Err(failure) => door.failed(call, failure),
    }
}

/// Runs `work` on a thread that may block. Too many such calls at a time are refused.
pub fn with_disk(
    door: &Arc<Door>,
    call: Call,
    work: impl FnOnce(&Arc<Door>, Call) + Send + 'static,
) {
    let shared = door.clone();
    let run = move |call: Call| work(&shared, call);
    if let Err(call) = door.set.cold_reads.run(call, run) {
        refuse(door, call);
    }
}

/// As [`with_disk`], for a read of one queue.
pub(super) fn with_queue(
    door: &Arc<Door>,
    call: Call,
    queue: (String, i32),
    work: impl FnOnce(&Arc<Door>, Call) + Send + 'static,
) {
    let shared = door.clone();
    let run = move |call: Call| work(&shared, call);
    if let Err(call) = door.set.cold_reads.run_in_queue(queue, call, run) {
        refuse(door, call);
    }
}

pub(super) fn refuse(door: &Arc<Door>, call: Call) {
    let remark = "[OVERLOAD]too many requests read from disk, start flow control";
    door.failed(call, Refusal::new(Reason::Busy, remark).into());
}

/// As [`with_disk`], for work that reads messages which may be in the bucket. It runs once for each pass of the [`Lookup`].
pub fn look_up(
    door: &Arc<Door>,
    call: Call,
    work: impl Fn(&Arc<Door>, &Lookup) -> Result<Response, Failure> + Send + 'static,
) {
    let pass: Pass = Box::new(move |door, call, lookup| {
        match work(door, lookup) {
            _ if lookup.needs_bucket() => return Some(call),
            Ok(response) => call.reply(response),
            Err(failure) => door.failed(call, failure),
        }
        None
    });
    with_disk(door, call, |door, call| in_passes(door, call, pass));
}

/// One pass of a [`Lookup`]. It answers the call, or returns it if the lookup needs the bucket.
pub type Pass = Box<dyn Fn(&Arc<Door>, Call, &Lookup) -> Option<Call> + Send>;

/// Runs passes until the call is answered. The first one runs on this thread, which may block.
pub fn in_passes(door: &Arc<Door>, call: Call, pass: Pass) {
    let lookup = Lookup::new(&door.set, call.deadline);
    run_pass(door.clone(), call, pass, lookup);
}

fn run_pass(door: Arc<Door>, call: Call, pass: Pass, lookup: Lookup) {
    let Some(mut call) = pass(&door, call, &lookup) else {
        return;
    };
    if let Some(ticket) = &mut call.large {
        ticket.give_way();
    }
    lookup.then(move |lookup| match lookup {
        Ok(lookup) => run_pass(door, call, pass, lookup),
        Err(failure) => door.failed(call, failure),
    });
}
