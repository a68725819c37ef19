//! Refuses administrative changes whose callers may have given up. Such a change could undo newer ones.
//!
//! RocketMQ's requests have no time, so their age follows from other evidence:
//!
//! | the request has waited | evidence |
//! |---|---|
//! | in a socket of this process, which was frozen | the process has just woken up |
//! | in the network, or here for a leader | its caller has closed the connection |
//! | between a follower and the leader | the follower's deadline has passed, in the set's agreed time |
//!
//! The first rule also refuses new changes. `mqadmin` and followers send these again, which proves that they still wait. It also
//! applies to offset commits, which could undo a reset. Consumers repeat them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_broker_core::forward::hop;
use raftmq_broker_core::task::boxed;
use raftmq_remoting::codes::request;
use raftmq_remoting::header::extra;
use raftmq_server::pauses::{Pauses, TICK, TICKS_AFTER_FREEZE};

use super::Door;
use super::call::Call;
use super::requests::{self, RequestRow};
use super::response::{self, Response};

/// TCP repeats a segment after two minutes at most.
const TICKS_AFTER_PARTITION: u32 = 480;
/// The end of a connection follows its repeated segments within this time.
const CLOSE_FOLLOWS: Duration = Duration::from_millis(50);
/// The agreed time of two replicas may differ by so much.
const CLOCK_TOLERANCE_MS: i64 = 1_000;

/// The recent times in which this replica did not run, or did not hear its set.
#[derive(Default)]
pub(super) struct Interruptions {
    freeze: Pauses,
    partition: Pauses,
}

/// Notes interruptions for the life of the broker.
pub(crate) async fn watch(door: Arc<Door>) {
    loop {
        let hears_leader = door.set.replica.hears_leader();
        {
            let (mut gaps, now) = (door.interruptions.lock(), Instant::now());
            gaps.freeze.tick(now, TICKS_AFTER_FREEZE);
            if hears_leader {
                gaps.partition.tick(now, TICKS_AFTER_PARTITION);
            }
        }
        tokio::time::sleep(TICK).await;
    }
}

pub(super) fn is_change(row: &RequestRow) -> bool {
    row.permission.is_administrative() || row.code == request::RESEND_DEAD_LETTERS
}

/// Starts a request that was just read. After a partition a change first waits a moment, because the end of its connection is read
/// only after it.
pub(super) fn admit(door: &Arc<Door>, call: Call) {
    if call.cmd.code == request::UPDATE_CONSUMER_OFFSET && door.commits_may_be_stale() {
        return refuse(call);
    }
    let is_change = requests::find(call.cmd.code).is_some_and(is_change);
    if !(is_change && door.interruptions.lock().partition.is_recent()) {
        return door.dispatch(call);
    }
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        tokio::time::sleep(CLOSE_FOLLOWS).await;
        door.dispatch(call);
    }));
}

impl Door {
    /// If this replica still serves as the leader, no other one has stored a reset.
    pub(super) fn commits_may_be_stale(&self) -> bool {
        !self.set.replica.is_serving() && self.interruptions.lock().freeze.is_recent()
    }
}

pub(super) fn may_be_stale(door: &Door, call: &Call) -> bool {
    let until = call.hop_term.and(call.cmd.ext.get(hop::UNTIL_MS));
    let until = until.and_then(|ms| ms.parse::<i64>().ok());
    until.is_some_and(|until| until < door.set.now_ms() - CLOCK_TOLERANCE_MS)
        || call.channel().is_closed() && !call.is_oneway()
        || door.interruptions.lock().freeze.is_recent()
}

pub(super) fn refuse(call: Call) {
    const WHY: &str = "nothing was changed: this broker was interrupted, so the request may be old. Send it again";
    let mut refusal = Response::new(response::SERVICE_NOT_AVAILABLE)
        .with_remark(WHY)
        .with_ext(extra::MAY_BE_STALE, "true");
    if call.hop_term.is_some() {
        refusal = refusal.with_ext(hop::REFUSED, "true");
    }
    call.reply(refusal);
}
