//! Repairs a damaged log: the damaged ranges are read from the other replicas and written back in place. openraft does
//! not notice it. Committed entries never change, every replica has the same bytes at the same positions, and received
//! entries are checked against their neighbours. Until then the damaged entries are not served, and this replica does
//! not lead, unless no member has them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftmq_proto::raft as pb;
use raftmq_store::commitlog::damage::Damage;
use raftmq_store::commitlog::format::EntryHeader;
use raftmq_store::commitlog::{CommitLog, LogOptions};
use raftmq_store::version::NEWEST;
use raftmq_store::{Store, StoreError};
use tokio::sync::{Notify, watch};

use crate::eligibility::Eligibility;
use crate::environment::{Environment, Net, blocking};
use crate::error::RaftError;
use crate::identity::{Identity, OwnMembership};
use crate::log::role::Role;
use crate::options::ReplicaOptions;
use crate::wire::Call;
use crate::wire::compatibility::Compatibility;
use crate::wire::dial::dial;

/// Bytes asked for at once.
const PIECE: u32 = 4 * 1024 * 1024;
/// Pause after a round in which nothing could be repaired.
const AGAIN: Duration = Duration::from_secs(2);
/// Rounds before the log says again what is missing.
const REMIND_ROUNDS: u32 = 15;
/// Longest wait for an answer.
const ANSWER: Duration = Duration::from_secs(10);

/// Repairs damaged ranges while the replica runs.
pub struct LogRepair {
    pub log: CommitLog,
    pub net: Net,
    pub call: Call,
    pub role: watch::Receiver<Arc<Role>>,
    pub eligibility: Arc<Eligibility>,
    /// Notified when the log finds damage.
    pub damaged: Arc<Notify>,
}

impl LogRepair {
    /// Runs for the life of the replica.
    pub async fn run(self) {
        loop {
            loop {
                let ranges = self.log.damage();
                if ranges.is_empty() {
                    break;
                }
                // A range that no other member has must not hold up the others.
                let mut repaired = false;
                for range in ranges {
                    repaired |= self.repair_piece(range).await;
                }
                if !repaired {
                    tokio::time::sleep(AGAIN).await;
                }
            }
            self.damaged.notified().await;
        }
    }

    /// Repairs the beginning of a range with entries of the first member that has it.
    async fn repair_piece(&self, range: Damage) -> bool {
        let role = self.role.borrow().clone();
        let mut somebody_may = role.members.is_empty();
        let own = self.call.from;
        for member in role.members.iter().filter(|m| m.node_id != own) {
            let (addr, id) = (&member.peer_addr, member.node_id);
            let entries = match fetch(&self.net, addr, id, &self.call, range).await {
                Ok(entries) => entries,
                Err(status) => {
                    tracing::debug!(%status, from = %member.name, "a member does not send the damaged part of the log");
                    somebody_may |= status.code() != tonic::Code::NotFound;
                    continue;
                }
            };
            somebody_may = true;
            let log = self.log.clone();
            let written = blocking::run(move || write(&log, range, entries)).await;
            match written {
                Ok(Ok(())) => return true,
                Ok(Err(error)) => {
                    tracing::warn!(%error, from = %member.name, "a member sent entries that do not fit the damaged part of the log, or that cannot be written")
                }
                Err(error) => tracing::warn!(%error, "the repair of the log failed"),
            }
        }
        self.eligibility.note_repair(&range, somebody_may);
        false
    }
}

fn write(log: &CommitLog, range: Damage, entries: Vec<Bytes>) -> raftmq_store::Result<()> {
    let mut kept = Vec::new();
    let mut end = range.from;
    let mut whole = false;
    for bytes in entries {
        let header =
            EntryHeader::decode(&bytes).ok_or_else(|| StoreError::corrupt("repair", "no entry"))?;
        if header.position >= range.to {
            whole = true;
            break;
        }
        end = header.position + u64::from(header.size);
        kept.push(bytes);
    }
    let to = if whole || end >= range.to {
        range.to
    } else {
        end
    };
    log.repair(Damage::new(range.from, to), &kept)
}

/// Repairs the log of a store that cannot be opened because of its damage. Waits for the other replicas as long as
/// necessary, and blocks the thread.
///
/// # Errors
/// The log is not damaged, or there is no other replica.
pub fn before_start(
    environment: &Environment,
    options: &ReplicaOptions,
    log: &LogOptions,
    found: StoreError,
) -> Result<(), RaftError> {
    let identity = Identity::load_or_create(
        environment.storage.fs.as_ref(),
        &options.store_dir,
        &options.set,
    )?;
    let log = Store::open_log(&environment.storage, &options.store_dir, log)?;
    let repaired = match log.damage().is_empty() {
        // The damage is not in the log.
        true => Err(found.into()),
        false => repair_whole(&environment.net, options, &identity, &log),
    };
    log.close();
    repaired
}

/// Node id, name and peer address of the others: the last known members, or the founders in the peer list.
fn others(options: &ReplicaOptions, belongs: &OwnMembership) -> Vec<(u64, String, String)> {
    let members = belongs.members.iter();
    let mut others: Vec<_> = members
        .map(|(id, node)| (*id, node.name.clone(), node.peer_addr.clone()))
        .collect();
    if others.is_empty() {
        let addr = |name: &String| options.peers.iter().find(|p| p.name == *name);
        let founders = belongs.founders.iter();
        others = founders
            .filter_map(|(id, name, _)| Some((*id, name.clone(), addr(name)?.addr.clone())))
            .collect();
    }
    // They may have moved: the settings may have newer addresses.
    let names: Vec<(u64, String)> = others
        .iter()
        .map(|(id, name, _)| (*id, name.clone()))
        .collect();
    for (id, name) in names {
        if let Some(peer) = options.peers.iter().find(|p| p.name == name) {
            others.push((id, name, peer.addr.clone()));
        }
    }
    others.sort();
    others.dedup();
    others.retain(|(id, ..)| *id != belongs.node_id);
    others
}

/// Repairs all known damage from the other members. Blocks the thread.
///
/// # Errors
/// The log is not damaged, or there is no other replica.
pub fn repair_whole(
    net: &Net,
    options: &ReplicaOptions,
    identity: &Identity,
    log: &CommitLog,
) -> Result<(), RaftError> {
    let damage = log.damage();
    let belongs = identity.membership.as_ref();
    let others = belongs.map_or(Vec::new(), |belongs| others(options, belongs));
    let Some(belongs) = belongs.filter(|_| !damage.is_empty() && !others.is_empty()) else {
        return Err(RaftError::Store(StoreError::corrupt(
            options.store_dir.display().to_string(),
            "damaged, and there is no other replica to repair it from",
        )));
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| RaftError::Fatal(format!("runtime: {e}")))?;
    let call = Call {
        set: options.set.clone(),
        cluster_id: belongs.cluster_id.clone(),
        from: belongs.node_id,
        to: 0,
        compatibility: Arc::new(Compatibility::own(options.segment_size, NEWEST)),
    };
    let mut rounds = 0u32;
    while let Some(range) = log.damage().first().copied() {
        let mut repaired = false;
        for (node_id, name, addr) in &others {
            let fetched = runtime.block_on(fetch(net, addr, *node_id, &call, range));
            match fetched.map(|entries| write(log, range, entries)) {
                Ok(Ok(())) => {
                    repaired = true;
                    break;
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, from = %name, "a replica sent entries that do not fit the damaged part of the log, or that cannot be written");
                }
                Err(status) => {
                    tracing::debug!(%status, from = %name, "a replica does not send the damaged part of the log")
                }
            }
        }
        if !repaired {
            if rounds.is_multiple_of(REMIND_ROUNDS) {
                tracing::error!(
                    from = range.from,
                    to = range.to,
                    "the log is damaged: this replica starts when another one has sent what is missing"
                );
            }
            rounds += 1;
            std::thread::sleep(AGAIN);
        }
    }
    Ok(())
}

async fn fetch(
    net: &Net,
    addr: &str,
    to: u64,
    call: &Call,
    range: Damage,
) -> Result<Vec<Bytes>, tonic::Status> {
    let call = Call { to, ..call.clone() };
    let request = pb::ReadLogRequest {
        position: range.from,
        max_bytes: PIECE,
    };
    let mut client = dial(net, addr, ANSWER).await?;
    let answer = client.read_log(call.sign(request)?).await?;
    Ok(answer.into_inner().entries)
}
