//! A replica joins a set, tells the leader its new address, or finds out that it was removed.
//!
//! - An empty directory asks all known peer addresses until the leader has made it a learner. The addresses come from
//!   its peer list and, through the broker, from the name servers.
//! - A member whose addresses or name differ from the membership tells the leader. When a majority was restarted at other
//!   addresses at once, there is no leader. So the members first find each other ([`super::moves`]).
//! - A member that hears from no leader asks the others whether it is still a member. If it was removed, it notes that
//!   in `identity` and stops serving its own data. A removal is final: such a directory cannot join again.

use std::sync::Arc;
use std::time::Duration;

use raftmq_proto::raft as pb;
use raftmq_store::sabotage::{self, Sabotage};
use raftmq_store::version;
use tokio::sync::watch;
use tonic::Status;

use crate::environment::Net;
use crate::identity::OwnMembership;
use crate::log::Raft;
use crate::members::{admission, master_gone, standby};
use crate::options::{Member, Node, ReplicaOptions};
use crate::shared::Shared;
use crate::wire::compatibility::Compatibility;
use crate::wire::dial::{ask_status, dial, may_lack_secret};
use crate::wire::{Call, check_bounds};

/// Pause between two rounds.
const ROUND: Duration = Duration::from_millis(500);
/// Rounds before the log says that the replica waits: the name servers have to answer, or the other founders to start.
const PATIENT_ROUNDS: u32 = 6;
/// Rounds after which the log says again what is missing.
const REMIND_ROUNDS: u32 = 30;
const NOBODY_KNOWN: &str =
    "no address of the set is known: raftPeers is empty, and no name server knows the set";
/// Longest wait for an answer: the leader connects back and commits meanwhile.
const ANSWER: Duration = Duration::from_secs(12);
/// Longest wait for the answer of another member to a member.
const SHORT_ANSWER: Duration = Duration::from_millis(500);
/// Addresses asked in a round at most.
const MAX_ADDRESSES: usize = 32;
/// Longest name and id that are accepted from a leader, bytes.
const MAX_TEXT: usize = 255;
/// How often a member checks its address in the membership, and whether there is a leader.
const LOOK: Duration = Duration::from_secs(1);

/// Sends the request to `addr`, and then to the leader that is named there. Returns the answering address, too.
async fn ask(
    net: &Net,
    addr: &str,
    request: &pb::JoinRequest,
) -> Result<(String, pb::JoinResponse), Status> {
    let mut addr = addr.to_owned();
    for _ in 0..3 {
        let answer = dial(net, &addr, ANSWER)
            .await?
            .join(request.clone())
            .await?
            .into_inner();
        if answer.leader_addr.is_empty() {
            return Ok((addr, answer));
        }
        addr = answer.leader_addr;
    }
    Err(Status::unavailable("the leader moves"))
}

fn request(shared: &Shared, cluster_id: String, incarnation: String) -> pb::JoinRequest {
    let options = &shared.options;
    pb::JoinRequest {
        set: options.set.clone(),
        // With `--bootstrap` the name may be a mere default, which renames no member.
        name: match options.bootstrap {
            true => String::new(),
            false => options.self_name.clone(),
        },
        incarnation,
        peer_addr: shared.told_peer_addr.lock().clone(),
        client_addr: options.client_advertise.clone(),
        cluster_id,
        about: Some(shared.compatibility.message()),
        slave_id: options.policy.slave_id,
        standby: options.policy.standby,
    }
}

/// Waits until this directory is a member of a set. `hints` are further peer addresses to ask.
///
/// # Errors
/// The directory's identity cannot be written.
pub async fn until_joined(
    shared: &Arc<Shared>,
    hints: watch::Receiver<Vec<String>>,
) -> raftmq_store::Result<OwnMembership> {
    let incarnation = shared.identity.lock().incarnation.clone();
    let request = request(shared, String::new(), incarnation);
    let mut round = 0u32;
    let mut told = String::new();
    loop {
        let configured = shared.options.peers.iter().map(|p| p.addr.clone());
        let heard: Vec<String> = hints.borrow().clone();
        let own = &shared.options.peer_advertise;
        let (mut refused, mut why) = (None, NOBODY_KNOWN.to_owned());
        for addr in configured
            .chain(heard)
            .filter(|a| a != own)
            .take(MAX_ADDRESSES)
        {
            match ask(&shared.environment.net, &addr, &request).await {
                Ok((leader, answer)) if answer.refused.is_empty() => {
                    match malformed(&answer).or_else(|| conflict(shared, &leader, &answer)) {
                        None => return accept(shared, leader, answer),
                        why => refused = why,
                    }
                }
                Ok((leader, answer)) => {
                    refused = Some(format!("{leader} refuses: {}", answer.refused));
                }
                Err(status) if shared.options.peer_secret.is_none() && may_lack_secret(&status) => {
                    refused = Some(format!(
                        "{addr} breaks off the connection: if the set has a secret, this replica needs it, too \
                         (peerSecretFile)"
                    ));
                }
                Err(status) => why = format!("{addr}: {}", status.message()),
            }
        }
        if let Some(why) = refused {
            if why != told {
                tracing::warn!(set = shared.options.set, why, "not taken into the set");
                shared.waiting.lock().why = Some(why.clone());
                told = why;
            }
        } else if shared.options.peers.is_empty()
            && round >= PATIENT_ROUNDS
            && round.is_multiple_of(REMIND_ROUNDS)
        {
            // With a list of peers, `founding.rs` logs which replicas are missing.
            tracing::info!(set = shared.options.set, why, "not a member of the set yet");
        }
        round += 1;
        tokio::time::sleep(ROUND).await;
    }
}

/// Why an answer cannot come from a leader.
fn malformed(answer: &pb::JoinResponse) -> Option<String> {
    let longest = answer.cluster_id.len().max(answer.name.len());
    let plain = answer.cluster_id.bytes().all(|b| b.is_ascii_alphanumeric());
    let ids = check_bounds(answer.node_id, answer.leader_id).is_ok() && answer.node_id > 0;
    let good = plain && ids && longest <= MAX_TEXT && !answer.cluster_id.is_empty();
    (!good).then(|| "an invalid answer".to_owned())
}

/// Why this replica cannot belong to the leader's set.
fn conflict(shared: &Shared, leader: &str, answer: &pb::JoinResponse) -> Option<String> {
    let (own, about) = (
        &shared.compatibility,
        Compatibility::told(answer.about.clone()),
    );
    let me = match shared.options.self_name.as_str() {
        "" => "this replica",
        name => name,
    };
    own.conflict(me, (leader, &about), 0)
        .or_else(|| about.conflict(leader, (me, own), answer.set_version))
}

fn accept(
    shared: &Shared,
    leader: String,
    answer: pb::JoinResponse,
) -> raftmq_store::Result<OwnMembership> {
    let node = Node {
        peer_addr: leader,
        ..Node::default()
    };
    let belongs = OwnMembership {
        cluster_id: answer.cluster_id,
        node_id: answer.node_id,
        name: answer.name,
        // The address to ask until the first membership arrives.
        members: vec![(answer.leader_id, node)],
        ..OwnMembership::default()
    };
    let mut identity = shared.identity.lock();
    if let Some(founded) = &identity.membership {
        // Meanwhile it has become a founder.
        return Ok(founded.clone());
    }
    let mut joined = identity.clone();
    joined.membership = Some(belongs.clone());
    joined.save(
        shared.environment.storage.fs.as_ref(),
        &shared.options.store_dir,
    )?;
    *identity = joined;
    Ok(belongs)
}

/// Tells the leader a new address of this member, and finds out when it was removed, for the life of the replica.
pub async fn stay(shared: Arc<Shared>, raft: Raft, call: Call) {
    let wanted = request(&shared, call.cluster_id.clone(), String::new());
    let mut reminder = master_gone::Reminder::default();
    // An operator waits until a promoted standby has its address in the membership.
    let mut early = std::iter::repeat_n(LOOK / 10, 10).filter(|_| shared.options.policy.standby);
    loop {
        tokio::time::sleep(early.next().unwrap_or(LOOK)).await;
        let role = shared.role.borrow().clone();
        let names = role.members.iter().map(|member| &member.name);
        let moved = role.me.node_id == call.from
            && role.members.iter().any(|m| m.node_id == call.from)
            && (role.me.peer_addr != *shared.told_peer_addr.lock()
                || role.me.client_addr != shared.options.client_advertise
                || admission::takes_name(&shared, &role.me.name, &wanted, names)
                || has_new_slave_id(&shared, &role.me)
                || standby::has_new_setting(&shared, &role.me));
        let lonely = !role.leads()
            && !shared
                .eligibility
                .has_heard_leader(shared.options.election_max * 3);
        reminder.note(&shared, lonely);
        // The leader may send to a wrong address. Without a leader, this replica tells its address again.
        let removed = lonely && was_removed(&shared, &call).await;
        if removed || (moved || lonely) && tell_where(&shared, &call).await == Told::Removed {
            leave(&shared, &raft);
            return;
        }
    }
}

/// Whether this replica runs as a slave, and the membership does not say so: after its promotion, or a change of its settings.
fn has_new_slave_id(shared: &Shared, me: &Member) -> bool {
    let is_new = |id| !me.slave || me.broker_id != id;
    shared.options.policy.slave_id.is_some_and(is_new)
        && shared.store.state.set_version() >= version::SLAVES
}

/// Peer addresses of the other members, as far as this replica knows.
fn others(shared: &Shared, call: &Call) -> Vec<(u64, String)> {
    let role = shared.role.borrow().clone();
    let members = role
        .members
        .iter()
        .map(|m| (m.node_id, m.peer_addr.clone()));
    let mut all: Vec<(u64, String)> = members.collect();
    if let Some(belongs) = &shared.identity.lock().membership {
        all.extend(
            belongs
                .members
                .iter()
                .map(|(id, node)| (*id, node.peer_addr.clone())),
        );
    }
    all.retain(|(id, _)| *id != call.from);
    for (id, addr) in &mut all {
        *addr = shared.book.locate(*id, addr);
    }
    all.sort();
    all.dedup();
    all
}

/// The answer to a member that tells its address.
#[derive(PartialEq, Eq)]
enum Told {
    /// The address is noted, or will be later.
    Heard,
    /// The replica is not a member any more.
    Removed,
}

async fn tell_where(shared: &Arc<Shared>, call: &Call) -> Told {
    let incarnation = shared.identity.lock().incarnation.clone();
    let request = request(shared, call.cluster_id.clone(), incarnation);
    if shared.role.borrow().leads() {
        if let Err(status) = admission::join(shared, request).await {
            tracing::warn!(%status, "the new address of this replica is not in the membership yet");
        }
        return Told::Heard;
    }
    let configured = shared.options.peers.iter().map(|p| (0, p.addr.clone()));
    for (_, addr) in others(shared, call).into_iter().chain(configured) {
        // An abandoned address may take the whole time limit.
        if (shared.moves.searched.lock().silent_peer_addrs).contains(&addr) {
            continue;
        }
        match ask(&shared.environment.net, &addr, &request).await {
            Ok((_, answer)) if answer.removed => return Told::Removed,
            Ok((_, answer)) if !answer.refused.is_empty() => {
                tracing::warn!(
                    why = answer.refused,
                    "the leader refuses the address of this replica"
                );
                return Told::Heard;
            }
            Ok(_) => return Told::Heard,
            Err(status) => tracing::debug!(%status, addr, "no leader there"),
        }
    }
    Told::Heard
}

/// Whether another member says that this replica was removed.
async fn was_removed(shared: &Arc<Shared>, call: &Call) -> bool {
    for (id, addr) in others(shared, call) {
        let answer = ask_status(&shared.environment.net, &addr, id, call, SHORT_ANSWER).await;
        if answer.is_ok_and(|answer| answer.caller_removed)
            && !sabotage::on(Sabotage::ReadmitRemoved)
        {
            return true;
        }
    }
    false
}

/// Notes in the directory that this replica was removed. If it was running, it continues, and forwards the requests of
/// its clients. If it was started afterwards, it ends.
fn leave(shared: &Shared, raft: &Raft) {
    tracing::error!(
        "this replica was removed from the set: it only forwards requests now; to join again it needs an empty directory"
    );
    let was_member = shared.eligibility.has_heard_leader(Duration::MAX);
    raft.runtime_config().elect(false);
    shared
        .role
        .send_modify(|role| Arc::make_mut(role).removed = true);
    let mut identity = shared.identity.lock();
    if let Some(belongs) = &mut identity.membership {
        belongs.removed = true;
    }
    if let Err(error) = identity.save(
        shared.environment.storage.fs.as_ref(),
        &shared.options.store_dir,
    ) {
        tracing::warn!(%error, "the file identity cannot be written: a restart may not know of the removal");
    }
    drop(identity);
    if !was_member {
        let why = removed(&shared.options);
        shared.stopped.send_replace(Some(why));
    }
}

/// Why a replica that was removed from its set does not start.
pub fn removed(options: &ReplicaOptions) -> String {
    format!(
        "{} was removed from the set {}: to join again this replica needs an empty directory",
        options.store_dir.display(),
        options.set
    )
}

/// Saves the members in `identity`: a start that cannot read the metadata yet finds the other replicas there.
pub fn note_members(shared: &Arc<Shared>) {
    let noted = shared.clone();
    shared.tasks.spawn(async move {
        let mut is_retry = false;
        loop {
            let shared = noted.clone();
            let save = crate::environment::blocking::run(move || save_members(&shared, is_retry));
            let Ok(Err(error)) = save.await else {
                return;
            };
            if !is_retry {
                tracing::warn!(%error, "the file identity cannot be written yet: it has an old list of members");
            }
            is_retry = true;
            tokio::time::sleep(LOOK).await;
        }
    });
}

/// `is_retry`: the list in memory may be newer than the file.
fn save_members(shared: &Shared, is_retry: bool) -> raftmq_store::Result<()> {
    // The present members: the last of several tasks writes the newest ones.
    let role = shared.role.borrow().clone();
    let node = |m: &Member| Node {
        name: m.name.clone(),
        peer_addr: m.peer_addr.clone(),
        client_addr: m.client_addr.clone(),
        broker_id: m.broker_id,
        slave: m.slave,
        standby: m.standby,
        ..Node::default()
    };
    let members: Vec<_> = role.members.iter().map(|m| (m.node_id, node(m))).collect();
    let mut identity = shared.identity.lock();
    if members.is_empty() || shared.is_closed() {
        return Ok(());
    }
    match &mut identity.membership {
        Some(belongs) if is_retry || belongs.members != members => {
            if let Some((_, own)) = members.iter().find(|(id, _)| *id == belongs.node_id) {
                belongs.name.clone_from(&own.name);
            }
            belongs.members = members;
        }
        _ => return Ok(()),
    }
    identity.save(
        shared.environment.storage.fs.as_ref(),
        &shared.options.store_dir,
    )
}
