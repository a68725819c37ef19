//! The leader notes facts in the log that an absent member cannot report, and that the next leader would not know: why a
//! replica has stopped, since when a standby lacks messages, and which standby an earlier generation had.
//!
//! The notes serve only reports. They are one KV config, which an older binary stores and ignores.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_proto::raft as pb;
use raftmq_remoting::message::StoredRecord;
use raftmq_store::Command;
use raftmq_store::commitlog::format::{Record, records};
use serde::{Deserialize, Serialize};
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::environment::blocking;
use crate::error::ChangeError;
use crate::log::lag::FollowerProgress;
use crate::members::membership::NAMESPACE;
use crate::members::standby::FAR_BEHIND;
use crate::shared::Shared;
use crate::wire::dial::dial;
use crate::wire::{self, Call};

const KEY: &str = "memberNotes";
/// A `Standing` call with this metadata says why its caller stops.
const STOPS: &str = "raftmq-stop-reason-bin";
/// The most bytes of such a reason.
const MAX_REASON: usize = 2048;
/// The time between two updates.
const PERIOD: Duration = Duration::from_secs(1);
/// The longest wait for a member, and for a commit.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The bytes of log in which the first message that a standby lacks is searched.
const SEARCH: usize = 64 << 10;

/// The note about one standby or stopped replica.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Note {
    /// The generation of which it is a member.
    pub cluster_id: String,
    pub node_id: u64,
    pub name: String,
    pub client_addr: String,
    pub standby: bool,
    /// The agreed time since which this standby is far behind.
    pub behind_since_ms: Option<i64>,
    /// The leader's last index when the replica stopped, and the reason.
    pub stopped: Option<(u64, String)>,
}

pub fn all(shared: &Shared) -> Vec<Note> {
    let stored = shared.store.state.kv(NAMESPACE, KEY);
    stored
        .and_then(|text| serde_json::from_str(&text).ok())
        .unwrap_or_default()
}

/// Returns the note about a member of this generation.
pub fn of(shared: &Shared, node_id: u64) -> Option<Note> {
    let (_, call) = shared.core.get()?;
    all(shared)
        .into_iter()
        .find(|note| note.node_id == node_id && note.cluster_id == call.cluster_id)
}

/// Tells the other members why this replica stops. Its process may end with it, so nobody could ask later.
pub async fn report_stop(shared: &Shared, reason: &str) {
    let Some((_, call)) = shared.core.get() else {
        return;
    };
    // Unlike the role, the identity has the members right after a start.
    let belongs = shared.identity.lock().membership.clone();
    let mut others = belongs.map(|own| own.members).unwrap_or_default();
    others.retain(|(id, _)| *id != call.from);
    let reports = others.into_iter().map(|(to, node)| async move {
        let call = Call { to, ..call.clone() };
        let mut request = call.sign(pb::StandingRequest::default())?;
        request
            .metadata_mut()
            .insert_bin(STOPS, MetadataValue::from_bytes(reason.as_bytes()));
        let mut client = dial(&shared.environment.net, &node.peer_addr, TIMEOUT).await?;
        client.standing(request).await
    });
    join_all(reports).await;
}

/// Keeps the report in a member's call, if it has one, for the next update.
pub fn receive_stop(shared: &Shared, metadata: &MetadataMap) {
    let Some(Ok(reason)) = metadata.get_bin(STOPS).map(MetadataValue::to_bytes) else {
        return;
    };
    let (caller, role) = (wire::caller(metadata), shared.role.borrow().clone());
    if role.members.iter().any(|one| one.node_id == caller) {
        let reason = String::from_utf8_lossy(&reason[..reason.len().min(MAX_REASON)]);
        shared
            .divergence
            .reported_stops
            .lock()
            .insert(caller, reason.into_owned());
    }
}

/// Keeps the notes up to date while this replica leads.
pub async fn run(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        // Every member keeps a report until the log has it, because the leader may change before that.
        let is_noted = |id| of(&shared, id).is_some_and(|note| note.stopped.is_some());
        shared
            .divergence
            .reported_stops
            .lock()
            .retain(|id, _| !is_noted(*id));
        // The next round tries again.
        let _ = update(&shared).await;
    }
}

async fn update(shared: &Shared) -> Result<(), ChangeError> {
    let (raft, call, term) = shared.leading_in_term()?;
    let (role, before) = (shared.role.borrow().clone(), all(shared));
    let progress = shared.lag.progress(&raft, call.from);
    let last = shared.store.log.bounds().1.map_or(0, |id| id.index);
    let mut notes = before.clone();
    notes.retain(|note| {
        let is_back = role
            .members
            .iter()
            .any(|one| one.standby || one.client_addr == note.client_addr);
        note.standby && note.cluster_id != call.cluster_id && !is_back
    });
    for member in &role.members {
        let Some(progress) = progress.get(&member.node_id) else {
            continue;
        };
        let old = of(shared, member.node_id).unwrap_or_default();
        let reported = shared
            .divergence
            .reported_stops
            .lock()
            .get(&member.node_id)
            .cloned();
        let stopped = old.stopped.filter(|(index, _)| progress.matched <= *index);
        let stopped = stopped.or(reported.map(|reason| (last, reason)));
        let standby = role.is_standby(member);
        if standby || stopped.is_some() {
            let is_behind = standby && progress.matched < last;
            notes.push(Note {
                cluster_id: call.cluster_id.clone(),
                node_id: member.node_id,
                name: member.name.clone(),
                client_addr: member.client_addr.clone(),
                standby,
                behind_since_ms: is_behind
                    .then(|| behind_since(shared, progress, old.behind_since_ms))
                    .flatten(),
                stopped,
            });
        }
    }
    match notes == before {
        true => Ok(()),
        false => write(shared, term, &notes).await,
    }
}

/// The leader's own measurement begins with its term and covers ten minutes, so the log's times count, too.
fn behind_since(shared: &Shared, progress: &FollowerProgress, noted: Option<i64>) -> Option<i64> {
    if noted.is_some() && (progress.matched == 0 || progress.silent_for() > FAR_BEHIND) {
        return noted;
    }
    let (now, far) = (shared.time.now_ms(), FAR_BEHIND.as_millis() as i64);
    let stored = (progress.matched > 0).then(|| first_store_time(shared, progress.matched + 1));
    let since = stored
        .flatten()
        .unwrap_or(now - progress.lag.as_millis() as i64);
    // A small change is not worth an entry.
    (now - since > far).then(|| {
        noted
            .filter(|noted| (since - noted).abs() < far)
            .unwrap_or(since)
    })
}

fn first_store_time(shared: &Shared, from: u64) -> Option<i64> {
    let entries =
        blocking::in_place(|| shared.store.log.read_entries(from, u64::MAX, SEARCH)).ok()?;
    let mut all = entries.iter().flat_map(|entry| records(&entry.bytes));
    all.find_map(|record| match record {
        Ok(Record::Message { bytes, .. }) => {
            Some(StoredRecord::parse(bytes).ok()?.store_timestamp())
        }
        _ => None,
    })
}

/// Erases the note about a standby that is no member. Returns whether there was one with this name.
///
/// # Errors
/// This replica does not lead.
pub async fn forget(shared: &Shared, name: &str) -> Result<bool, ChangeError> {
    let (named, others): (Vec<_>, Vec<_>) = all(shared)
        .into_iter()
        .partition(|note| note.standby && note.name == name);
    if named.is_empty() {
        return Ok(false);
    }
    let (_, _, term) = shared.leading_in_term()?;
    write(shared, term, &others).await.map(|()| true)
}

async fn write(shared: &Shared, term: u64, notes: &[Note]) -> Result<(), ChangeError> {
    let command = Command::PutKv {
        namespace: NAMESPACE.to_owned(),
        key: KEY.to_owned(),
        value: serde_json::to_string(notes).unwrap_or_default(),
    };
    let written = shared.decide(command, term, TIMEOUT).await;
    written.map_err(|error| ChangeError::Unknown(error.to_string()))
}
