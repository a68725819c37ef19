//! A replica never gives up its copy of committed messages for a leader that lacks them.
//!
//! Raft relies on a leader having every committed entry. It may not, if it was elected after `--accept-data-loss`, or is the master
//! of a pair on an old copy of its directory. openraft would then delete the follower's entries, or confirm other entries in their
//! place without storing them. So the follower compares first, and stops if the logs differ. A standby first tries to save
//! its entries instead ([`lost_branch`]).

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::raft::AppendEntriesRequest;
use raftmq_remoting::offset_jump::{MIN_JUMP, is_after_jump};
use raftmq_store::AppliedState;
use raftmq_store::snapshots::{SnapshotItem, SnapshotReader};
use tonic::Status;

use crate::environment::blocking;
use crate::log::types::{EntryBody, LogId, TypeConfig, log_id};
use crate::members::pair::TERMS_AFTER_LOSS;
use crate::members::{notes, standby};
use crate::service::lost_branch;
use crate::shared::Shared;

/// Whether this replica is a slave, or can become one while it runs.
fn may_be_slave(shared: &Shared) -> bool {
    let identity = shared.identity.lock();
    let mut members = identity.membership.iter().flat_map(|m| &m.members);
    shared.options.policy.slave_id.is_some() || members.any(|(_, node)| node.slave)
}

/// Also before the first role, and before the log has reached the entry with which this replica joined.
fn is_slave(shared: &Shared) -> bool {
    shared.role.borrow().voters.len() <= 1 && may_be_slave(shared)
}

/// As in a pair, no third replica has the messages that the leader lacks.
fn is_copy_beside_witness(shared: &Shared) -> bool {
    let role = shared.role.borrow();
    role.witness.is_some()
        && (shared.options.policy.standby || role.voters.contains(&role.me.node_id))
}

/// The index at which a request contradicts entries that must stay. Only those that the master may never have written can go.
fn contradiction(shared: &Shared, request: &AppendEntriesRequest<TypeConfig>) -> Option<u64> {
    let log = &shared.store.log;
    let last = log.bounds().1?;
    let has_lost = request.vote.leader_id.term >= last.term + TERMS_AFTER_LOSS;
    let (term, index) = match has_lost && is_slave(shared) {
        true => (last.term, last.index),
        false => shared.applied.applied().map(|a| (a.term, a.index))?,
    };
    let mut entries = request.entries.iter();
    let entry = entries.rfind(|entry| entry.log_id.index <= index);
    let previous = request.prev_log_id.filter(|id| id.index <= index);
    let id = entry.map(|entry| entry.log_id).or(previous)?;
    if id.leader_id.term > term || id.index == index && id.leader_id.term != term {
        return Some(id.index);
    }
    // An old copy of the master uses terms a second time. A checksum covers the entries before it, too.
    let EntryBody::Stored(sent, _) = &entry?.body else {
        return None;
    };
    let own = blocking::in_place(|| log.read_entries(id.index, id.index + 1, 1)).ok()?;
    let own = own.first().filter(|own| own.header.index == id.index)?;
    (own.header.crc != sent.header.crc).then_some(id.index)
}

/// The index before the first entry of a request, if this replica has another entry with the same log id there. A leader that uses a
/// term a second time takes such entries for common ones, and does not send them.
fn other_predecessor(shared: &Shared, request: &AppendEntriesRequest<TypeConfig>) -> Option<u64> {
    let (id, log) = (request.prev_log_id?, &shared.store.log);
    let EntryBody::Stored(first, _) = &request.entries.first()?.body else {
        return None;
    };
    let own = blocking::in_place(|| log.read_entries(id.index, id.index + 1, 1)).ok()?;
    let own = own.first()?.header;
    (log_id(own.term, own.index) == id && own.crc != first.header.previous_crc).then_some(id.index)
}

fn is_standby(shared: &Shared) -> bool {
    shared.options.policy.standby && {
        let role = shared.role.borrow();
        !role.voters.contains(&role.me.node_id)
    }
}

/// The index at which a request has another term than the log of a standby. Even an unapplied entry may have been acknowledged,
/// because a standby learns of a commit later than the producer.
fn other_term(shared: &Shared, request: &AppendEntriesRequest<TypeConfig>) -> Option<u64> {
    let (log, term) = (&shared.store.log, request.vote.leader_id.term);
    let is_compared = shared.divergence.compared_term.load(Ordering::Acquire) == term;
    let last = log
        .bounds()
        .1
        .filter(|last| last.term != term && !is_compared)?;
    let sent = request.entries.iter().map(|entry| entry.log_id);
    let id = request
        .prev_log_id
        .into_iter()
        .chain(sent)
        .rfind(|id| id.index <= last.index);
    let id = id.filter(|id| *id != log_id(last.term, last.index))?;
    let own = blocking::in_place(|| log.read_entries(id.index, id.index + 1, 1)).ok()?;
    (own.first()?.header.term != id.leader_id.term).then_some(id.index)
}

fn check_open(shared: &Shared) -> Result<(), Status> {
    match shared.divergence.refuses_entries.load(Ordering::Acquire) {
        true => Err(refusal()),
        false => Ok(()),
    }
}

/// Checks the entries of a leader before the core gets them. `is_first`: no earlier request of its stream had entries.
///
/// # Errors
/// The logs differ.
pub fn check_entries(
    shared: &Arc<Shared>,
    request: &AppendEntriesRequest<TypeConfig>,
    is_first: bool,
    voted_term: impl FnOnce() -> Result<u64, Status>,
) -> Result<(), Status> {
    check_open(shared)?;
    let is_standby = is_standby(shared);
    let unapplied = || is_standby.then(|| other_term(shared, request)).flatten();
    let before = || {
        is_first
            .then(|| other_predecessor(shared, request))
            .flatten()
    };
    let Some(index) = contradiction(shared, request)
        .or_else(before)
        .or_else(unapplied)
    else {
        return Ok(());
    };
    // The core refuses a late request of an earlier term.
    if request.vote.leader_id.term < voted_term()? {
        return Ok(());
    }
    let what = match is_slave(shared) {
        true => format!("the log of this slave differs from its master's at entry {index}"),
        false => format!(
            "the log of this replica differs from its leader's at the committed entry {index}"
        ),
    };
    let (replica, leader) = (shared.clone(), request.vote.leader_id);
    refuse_and_run(shared, async move {
        if !is_standby {
            stop(&replica, &what).await;
        } else if let Err(why) = lost_branch::resolve(&replica, leader, index).await {
            stop(&replica, &format!("{what}, and {why}")).await;
        }
    })
}

/// Checks a snapshot that ends with `last`. It would replace the log, of which the set has deleted the part before `trim_to`.
///
/// # Errors
/// The log has more than that, and this replica stops.
pub fn check_snapshot(shared: &Arc<Shared>, last: &LogId, trim_to: u64) -> Result<(), Status> {
    check_open(shared)?;
    let log = &shared.store.log;
    let applied = shared.applied.applied();
    let replaces = applied.is_some_and(|a| *last > log_id(a.term, a.index));
    if !replaces || log.end() <= log.start().max(trim_to) {
        return Ok(());
    }
    let what = if is_slave(shared) {
        "the master cannot continue the log of this slave, and the messages here have not expired"
    } else if is_copy_beside_witness(shared) {
        "the leader cannot continue the log of this replica, and the messages here have not expired"
    } else {
        return Ok(());
    };
    let replica = shared.clone();
    refuse_and_run(shared, async move { stop(&replica, what).await })
}

/// Checks the content of a snapshot for a standby. With a bucket, the set trims unexpired messages, and the bucket lacks those
/// that the set has lost. The logs can no longer be compared, so a jump of queue offsets is the only sign of such a loss.
///
/// # Errors
/// The file cannot be read, or the offsets have jumped and this standby stops.
pub async fn check_received_snapshot(shared: &Arc<Shared>, path: &Path) -> Result<(), Status> {
    if !is_standby(shared) {
        return Ok(());
    }
    let (replica, path) = (shared.clone(), path.to_owned());
    let jumped = blocking::run(move || has_jumped_with_bucket(&replica, &path)).await;
    let jumped = jumped.map_err(|e| Status::internal(e.to_string()))?;
    if !jumped.map_err(|e| Status::data_loss(e.to_string()))? {
        return Ok(());
    }
    let what = "the leader cannot continue the log of this standby, and the set may have lost messages meanwhile";
    let replica = shared.clone();
    refuse_and_run(shared, async move { stop(&replica, what).await })
}

fn has_jumped_with_bucket(shared: &Shared, snapshot: &Path) -> raftmq_store::Result<bool> {
    let mut reader = SnapshotReader::open(shared.environment.storage.fs.as_ref(), snapshot)?;
    let applied = shared.applied.applied().map_or(0, |mark| mark.position);
    let ends = shared.store.machine.lock().queue_offsets();
    // A second jump can be narrow, but without one no queue grows by more messages than the log by bytes.
    let bytes = reader.header().mark.position.saturating_sub(applied);
    let max_growth = bytes.min(MIN_JUMP as u64) as i64;
    let mut has_bucket = shared.store.state.tiered_store_url().is_some();
    let mut has_jumped = false;
    while let Some(items) = reader.next()? {
        for item in items {
            match item {
                // A new queue may begin at a high offset.
                SnapshotItem::Queue(topic, id, next) if is_after_jump(next) => {
                    has_jumped |= (1..next - max_growth).contains(&ends.get(&topic, id));
                }
                SnapshotItem::Pair(family, key, _) => {
                    has_bucket |= AppliedState::is_attachment_key(family, &key);
                }
                _ => {}
            }
        }
    }
    Ok(has_jumped && has_bucket)
}

/// Refuses this request and the following ones. Only the first of several concurrent callers gets its task run.
fn refuse_and_run(
    shared: &Shared,
    task: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Status> {
    if !shared
        .divergence
        .refuses_entries
        .swap(true, Ordering::AcqRel)
    {
        shared.tasks.spawn(task);
    }
    Err(refusal())
}

fn refusal() -> Status {
    Status::failed_precondition("the log of this replica does not fit its leader's")
}

async fn stop(shared: &Arc<Shared>, what: &str) {
    let dir = shared.options.store_dir.display();
    let reason = format!(
        "{what}: {dir} may have the only copy of acknowledged messages. Keep that directory; to follow this master, start the broker \
         with an empty one: stop it, run `mv {dir} ELSEWHERE`, and start it again. `mqstore dump ELSEWHERE` shows the messages"
    );
    shared.eligibility.set_stopping();
    if is_standby(shared) {
        standby::mark_far_behind(shared).await;
    }
    notes::report_stop(shared, &reason).await;
    shared.give_up(reason);
}
