//! The record of a move after which the old addresses could still form a majority.
//!
//! If one of three voters moves, any majority at the old addresses includes a member that knows of it. Otherwise this set may be a
//! copy, and its original may run or return. So the leader stores the old addresses before it changes the first one. They are one KV
//! config, which an older binary stores and ignores.
//!
//! The record ends when an operator confirms the move, or when enough voters turn out to have stayed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use raftmq_remoting::layout::QuorumSet;
use raftmq_store::Command;
use serde::{Deserialize, Serialize};

use super::{RESPONSE, copies, hello, is_unrecorded};
use crate::environment::clock;
use crate::error::ChangeError;
use crate::log::Raft;
use crate::log::types::{Membership, replicas};
use crate::members::membership::{NAMESPACE, answers, final_membership};
use crate::members::status::hears_leader;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::ask_status;

const KEY: &str = "move";
/// The pause between two checks of the record.
const PERIOD: Duration = Duration::from_secs(1);
/// The longest wait for a commit.
const COMMIT: Duration = Duration::from_secs(5);
/// For so long the set gives way to brokers at its old addresses. Later it has more messages to lose than they have.
const GIVES_WAY_MS: i64 = 86_400_000;
/// The pause between two calls to the old addresses is this fraction of the time since the move. Other programs may get them.
const WATCH_FRACTION: u32 = 100;
/// The record keeps so many old addresses, the newest ones.
const MAX_PLACES: usize = 32;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Record {
    /// A restored set inherits the record, and ignores it.
    cluster_id: String,
    /// The agreed time of the last move.
    moved_ms: i64,
    /// The set neither writes nor deletes in its bucket.
    is_paused: bool,
    /// The only voter has moved, and runs in the same directory as before.
    kept_directory: bool,
    /// The voters before the first unconfirmed move.
    voters: Vec<BTreeSet<u64>>,
    /// All members at that time, with the witness.
    members: Vec<Place>,
    /// The old addresses at which no member has been seen since.
    left: Vec<Place>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Place {
    node_id: u64,
    peer_addr: String,
    client_addr: String,
}

fn places(membership: &Membership) -> impl Iterator<Item = Place> {
    membership.nodes().map(|(id, node)| Place {
        node_id: *id,
        peer_addr: node.peer_addr.clone(),
        client_addr: node.client_addr.clone(),
    })
}

impl Record {
    fn of(shared: &Shared) -> Option<Self> {
        let record: Self = serde_json::from_str(&shared.store.state.kv(NAMESPACE, KEY)?).ok()?;
        let identity = shared.identity.lock();
        (identity.membership.as_ref()?.cluster_id == record.cluster_id).then_some(record)
    }

    fn age_ms(&self, shared: &Shared) -> i64 {
        shared.time.now_ms().saturating_sub(self.moved_ms).max(0)
    }

    fn gives_way(&self, shared: &Shared) -> bool {
        self.age_ms(shared) < GIVES_WAY_MS
    }

    /// Returns the record after these members have been seen at their places. `None`: it has ended.
    fn with_present(mut self, shared: &Shared, present: &[Place]) -> Option<Self> {
        let has_stayed = |id: u64| {
            let mut before = self.members.iter().filter(|old| old.node_id == id);
            before.any(|old| {
                let mut present = present.iter();
                present.any(|now| now.node_id == id && now.peer_addr == old.peer_addr)
            })
        };
        if !QuorumSet::of_halves(&self.voters).has_majority(|id| !has_stayed(id)) {
            return None;
        }
        // A broker in a container may get another address at each start, and its backup must not stop for that.
        let votes = |id| self.voters.iter().any(|voters| voters.contains(&id));
        let mut ids = self.members.iter().map(|old| old.node_id);
        if self.kept_directory && ids.all(|id| votes(id) || has_stayed(id)) {
            self.is_paused = false;
        }
        self.left.retain(|old| {
            old.client_addr != shared.options.client_advertise
                && present.iter().all(|now| now.client_addr != old.client_addr)
        });
        Some(self)
    }
}

/// Returns the members that are in contact with this leader at their addresses in the membership.
fn present(shared: &Shared, (raft, call): (&Raft, &Call), membership: &Membership) -> Vec<Place> {
    let (progress, found) = (shared.lag.progress(raft, call.from), shared.book.found());
    let is_present = |place: &Place| match place.node_id {
        id if id == call.from => !is_unrecorded(shared),
        id => answers(&progress, &id) && found.get(&id).is_none_or(|found| !found.has_moved),
    };
    places(membership).filter(is_present).collect()
}

fn others_have_majority(membership: &Membership, present: &[Place]) -> bool {
    let voters = QuorumSet::of_halves(membership.get_joint_config());
    voters.has_majority(|id| present.iter().all(|place| place.node_id != id))
}

/// Whether the set has moved, and waits for an operator's confirmation.
pub fn is_unconfirmed(shared: &Shared) -> bool {
    Record::of(shared).is_some_and(|record| record.is_paused)
}

/// As [`is_unconfirmed`], and also in the time before the leader has stored the record.
pub fn may_be_copy(shared: &Shared) -> bool {
    let has_moved = || shared.book.found().values().any(|found| found.has_moved);
    let is_due = || {
        shared.core.get().is_none_or(|(raft, call)| {
            let stored = raft.metrics().borrow_watched().membership_config.clone();
            let present = present(shared, (raft, call), stored.membership());
            others_have_majority(stored.membership(), &present)
        })
    };
    // In this order, because the record is applied before the first address changes.
    (is_unrecorded(shared) || has_moved()) && is_due() || is_unconfirmed(shared)
}

/// Returns the client addresses at which a leader with this set's id would belong to its original.
pub fn former_client_addrs(shared: &Shared) -> BTreeSet<String> {
    let record = Record::of(shared).filter(|record| record.gives_way(shared));
    let left = record.into_iter().flat_map(|record| record.left);
    let mut all = BTreeSet::from_iter(left.map(|place| place.client_addr));
    if is_unrecorded(shared) {
        let role = shared.role.borrow().clone();
        let mut responding = shared.moves.searched.lock().client_addrs.clone();
        let leader = role
            .leader
            .as_ref()
            .filter(|_| !role.leads() && hears_leader(shared));
        responding.extend(leader.map(|leader| leader.client_addr.clone()));
        let stored = shared.moves.left.get().into_iter().flatten().cloned();
        all.extend(stored.filter(|addr| !responding.contains(addr)));
    }
    all.retain(|addr| !addr.is_empty() && *addr != shared.options.client_advertise);
    all
}

/// Stores the record if it is needed, before the leader changes the address of the member `moved`. The caller holds
/// [`Shared::changing`].
///
/// # Errors
/// The record is not committed.
pub async fn before_move(
    shared: &Shared,
    term: u64,
    membership: &Membership,
    moved: u64,
) -> Result<(), ChangeError> {
    let (raft, call) = shared.core.get().ok_or(ChangeError::NoLeader)?;
    let mut present = present(shared, (raft, call), membership);
    present.retain(|place| place.node_id != moved);
    if !others_have_majority(membership, &present) {
        return Ok(());
    }
    let is_only_voter = membership.voter_ids().eq([call.from]);
    let kept_directory = is_only_voter && copies::has_kept_directory(shared);
    let earlier = Record::of(shared).filter(|record| record.is_paused);
    let was_paused = earlier.is_some();
    let mut record = earlier.unwrap_or_else(|| Record {
        cluster_id: call.cluster_id.clone(),
        is_paused: true,
        kept_directory,
        voters: membership.get_joint_config().clone(),
        members: places(membership).collect(),
        ..Record::default()
    });
    record.kept_directory &= kept_directory;
    record.moved_ms = shared.time.now_ms();
    let has_log = |place: &Place| replicas(membership).any(|(id, _)| *id == place.node_id);
    for place in places(membership).filter(has_log) {
        if !record.left.contains(&place) {
            record.left.push(place);
        }
    }
    (record.left).drain(..record.left.len().saturating_sub(MAX_PLACES));
    let record = record.with_present(shared, &present);
    write(shared, term, record.as_ref()).await?;
    if !was_paused && record.is_some_and(|record| record.is_paused) {
        tracing::warn!(
            "the set has moved to new addresses: it changes nothing in a bucket until `mqadmin confirmMove`"
        );
    }
    Ok(())
}

async fn write(shared: &Shared, term: u64, record: Option<&Record>) -> Result<(), ChangeError> {
    let (namespace, key) = (NAMESPACE.to_owned(), KEY.to_owned());
    let command = match record {
        Some(record) => Command::PutKv {
            namespace,
            key,
            value: serde_json::json!(record).to_string(),
        },
        None => Command::DeleteKv { namespace, key },
    };
    let written = shared.decide(command, term, COMMIT).await;
    written.map_err(|error| ChangeError::Unknown(error.to_string()))
}

/// Returns the old peer addresses at which their members still run, and whether each one serves as a leader.
async fn running(shared: &Shared, call: &Call, record: &Record) -> Vec<(String, bool)> {
    let responses = record.left.iter().map(|place| async {
        let addr = &place.peer_addr;
        // An old address may lead to this very replica.
        let there = hello(shared, addr).await;
        there.filter(|there| there.peer_addr != shared.options.peer_advertise)?;
        let net = &shared.environment.net;
        let status = ask_status(net, addr, place.node_id, call, RESPONSE).await;
        Some((addr.clone(), status.ok()?.serving))
    });
    join_all(responses).await.into_iter().flatten().collect()
}

/// Ends the record for an operator. Returns whether there was one.
///
/// # Errors
/// This replica does not lead, or a member still runs at an old address.
pub async fn confirm(shared: &Shared) -> Result<bool, ChangeError> {
    let _one_at_a_time = shared.changing.lock().await;
    let (_, call, term) = shared.leading_in_term()?;
    if is_unrecorded(shared) || shared.book.found().values().any(|found| found.has_moved) {
        let why =
            "the set is still storing its new addresses: try again when all moved replicas run";
        return Err(ChangeError::Refused(why.to_owned()));
    }
    let Some(record) = Record::of(shared) else {
        return Ok(false);
    };
    if let Some((addr, _)) = running(shared, &call, &record).await.first() {
        return Err(ChangeError::Refused(format!(
            "a replica of this set still runs at its old address {addr}: stop it for good first"
        )));
    }
    write(shared, term, None).await.map(|()| true)
}

/// Keeps the record up to date and watches the old addresses while this replica leads.
pub async fn run(shared: Arc<Shared>) {
    let mut has_noted_directory = false;
    let mut watched: Option<Instant> = None;
    loop {
        if !has_noted_directory && !is_unrecorded(&shared) {
            has_noted_directory = copies::note_directory(&shared);
        }
        tokio::time::sleep(PERIOD).await;
        let (Ok((raft, call, term)), Some(record)) =
            (shared.leading_in_term(), Record::of(&shared))
        else {
            continue;
        };
        let pause = Duration::from_millis(record.age_ms(&shared).unsigned_abs()) / WATCH_FRACTION;
        if record.is_paused
            && record.gives_way(&shared)
            && watched.is_none_or(|at| clock::since(at) >= pause)
        {
            watched = Some(clock::now());
            let running = running(&shared, &call, &record).await;
            // One set never has two leaders with a lease.
            if let Some((addr, _)) = running.iter().find(|(_, serves)| *serves)
                && shared.leading_in_term().is_ok_and(|(.., now)| now == term)
            {
                let evidence = format!("the set had another leader at its old address {addr}");
                copies::stop(&shared, &evidence);
                return;
            }
        }
        // The next round tries again.
        let _ = update(&shared, (&raft, &call), term).await;
    }
}

async fn update(shared: &Shared, core: (&Raft, &Call), term: u64) -> Result<(), ChangeError> {
    let change = || {
        let membership = final_membership(shared, core.0, term).ok()?.membership;
        let before = Record::of(shared)?;
        let now = (before.clone()).with_present(shared, &present(shared, core, &membership));
        (now != Some(before)).then_some(now)
    };
    // Most rounds change nothing, and must not make an operator's change wait.
    if change().is_none() {
        return Ok(());
    }
    let _one_at_a_time = shared.changing.lock().await;
    let Some(record) = change() else {
        return Ok(());
    };
    let was_paused = is_unconfirmed(shared);
    write(shared, term, record.as_ref()).await?;
    if was_paused && !is_unconfirmed(shared) {
        tracing::info!("enough members have kept their addresses: the move needs no confirmation");
    }
    Ok(())
}
