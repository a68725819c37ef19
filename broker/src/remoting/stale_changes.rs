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
//! The first rule also refuses new changes. `mqadmin` and followers send these again, which proves that they still wait.
//!
//! The rules apply to offset commits, too, because these could undo a reset. Most commits have no response, so their
//! connection may close at once. After a partition, the first of these on each older connection are dropped instead. Consumers repeat
//! them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_broker_core::forward::hop;
use raftmq_broker_core::task::boxed;
use raftmq_remoting::LanguageCode;
use raftmq_remoting::channel::next_id;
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
/// The commits that have waited in a client's socket arrive within this time after the first one.
const BACKLOG_FOLLOWS: Duration = Duration::from_secs(1);
/// The agreed time of two replicas may differ by so much.
const CLOCK_TOLERANCE_MS: i64 = 1_000;

/// The recent times in which this replica did not run, or did not hear its set.
#[derive(Default)]
pub(super) struct Interruptions {
    freeze: Pauses,
    partition: Pauses,
    /// Connections with a lower id were open when this replica last lost its leader.
    first_new_connection: u64,
    /// When each of these connections has delivered its first commit since the partition began.
    first_commits: HashMap<u64, Instant>,
}

impl Interruptions {
    /// Whether a commit on this connection may have waited for the end of a partition.
    fn is_backlog(&mut self, connection: u64) -> bool {
        if connection >= self.first_new_connection || !self.partition.is_recent() {
            return false;
        }
        let first = self.first_commits.entry(connection);
        first.or_insert_with(Instant::now).elapsed() < BACKLOG_FOLLOWS
    }
}

/// Notes interruptions for the life of the broker.
pub(crate) async fn watch(door: Arc<Door>) {
    let mut heard_leader = false;
    loop {
        let hears_leader = door.set.replica.hears_leader();
        {
            let (mut gaps, now) = (door.interruptions.lock(), Instant::now());
            gaps.freeze.tick(now, TICKS_AFTER_FREEZE);
            if hears_leader {
                gaps.partition.tick(now, TICKS_AFTER_PARTITION);
            } else if heard_leader {
                (gaps.first_new_connection, gaps.first_commits) = (next_id(), HashMap::new());
            }
        }
        heard_leader = hears_leader;
        tokio::time::sleep(TICK).await;
    }
}

pub(super) fn is_change(row: &RequestRow) -> bool {
    row.permission.is_administrative() || row.code == request::RESEND_DEAD_LETTERS
}

/// Starts a request that was just read. After a partition a change first waits a moment, because the end of its connection is read
/// only after it.
pub(super) fn admit(door: &Arc<Door>, call: Call) {
    let is_commit = call.cmd.code == request::UPDATE_CONSUMER_OFFSET;
    if is_commit && door.commit_may_be_stale(&call) {
        return refuse(call);
    }
    let is_awaited_commit = is_awaited_commit(&call) && door.checks_commit_age(&call);
    let waits = is_awaited_commit || requests::find(call.cmd.code).is_some_and(is_change);
    if !(waits && door.interruptions.lock().partition.is_recent()) {
        return door.dispatch(call);
    }
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        tokio::time::sleep(CLOSE_FOLLOWS).await;
        match is_awaited_commit && call.channel().is_closed() {
            true => refuse(call),
            false => door.dispatch(call),
        }
    }));
}

/// The Go client reads no response to a commit, although it does not mark the request as oneway.
fn is_awaited_commit(call: &Call) -> bool {
    call.cmd.code == request::UPDATE_CONSUMER_OFFSET
        && !call.is_oneway()
        && call.cmd.language != LanguageCode::Go
}

impl Door {
    /// Whether this replica has to infer a commit's age from its own partitions. A forwarded one has a deadline, and a master compares a
    /// slave's offsets with its resets.
    fn checks_commit_age(&self, call: &Call) -> bool {
        call.hop_term.is_none() && !self.serves_as_lone_slave(call)
    }

    /// Whether the offset in a commit or a pull may be older than a reset.
    pub(super) fn commit_may_be_stale(&self, call: &Call) -> bool {
        if has_expired(self, call) {
            return true;
        }
        let may_be_backlog = !is_awaited_commit(call) && self.checks_commit_age(call);
        let is_serving = self.set.replica.is_serving();
        let mut gaps = self.interruptions.lock();
        // If this replica still serves as the leader after a freeze, no other one has stored a reset.
        !is_serving && gaps.freeze.is_recent()
            || may_be_backlog && gaps.is_backlog(call.channel().id())
    }
}

/// Whether the deadline of a forwarded request has passed on its way.
fn has_expired(door: &Door, call: &Call) -> bool {
    let until = call.hop_term.and_then(|_| call.cmd.ext.get(hop::UNTIL_MS));
    let until = until.and_then(|ms| ms.parse::<i64>().ok());
    until.is_some_and(|until| until < door.set.now_ms() - CLOCK_TOLERANCE_MS)
}

pub(super) fn may_be_stale(door: &Door, call: &Call) -> bool {
    has_expired(door, call)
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
