//! Founds a set from a list of peers, when every listed replica answers and is new. The replica with the lowest name
//! founds the set. It sends the random cluster id and the list of incarnations to all others, and names the first leader: the
//! preferred replica. That one initialises Raft when all have accepted. If a listed replica is silent or was used before,
//! no set is founded: there may be a set with this name already.
//!
//! The set may also live on machines that the list does not name, after it was moved or restored there. So none is founded
//! while a listed directory has the file [`JOIN_ONLY`], or once a member that the name servers know has answered. A record at
//! a name server or the witness prevents it, too, unless the operator has created the file [`CREATE_SET`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_proto::raft as pb;
use raftmq_store::vfs::is_present;

use crate::environment::{Net, PeerClient, blocking};
use crate::identity::{CREATE_SET, Identity, JOIN_ONLY, OwnMembership, new_id};
use crate::log::applied::Observer;
use crate::options::{Node, Peer, Policy};
use crate::shared::Shared;
use crate::wire::compatibility::Compatibility;
use crate::wire::dial::{dial, dial_patiently, may_lack_secret};

/// Pause between two rounds.
const ROUND: Duration = Duration::from_millis(100);
/// Rounds after which the log says again what is missing.
const REMIND_ROUNDS: u32 = 100;
/// Longest wait for one answer.
const ANSWER: Duration = Duration::from_secs(1);
/// Longest wait for a replica that the name servers know. Only a set of this name that was registered lately costs it.
const REGISTERED_ANSWER: Duration = Duration::from_secs(3);
/// Rounds before the name servers are asked again, when the set seemed to exist.
const RECHECK_ROUNDS: u32 = 10;

/// Raft members by node id.
pub type Members = BTreeMap<u64, Node>;

async fn connect(net: &Net, peer: &Peer) -> Result<PeerClient, String> {
    let client = dial_patiently(net, &peer.addr, ANSWER).await;
    client.map_err(|_| "does not answer".to_owned())
}

/// What this replica says of itself.
pub fn introduction(shared: &Shared) -> pb::HelloResponse {
    let identity = shared.identity.lock().clone();
    let marker = shared.options.store_dir.join(JOIN_ONLY);
    let fs = &shared.environment.storage.fs;
    let joins_only = identity.membership.is_none() && fs.has_marker(&marker);
    let will_not_found = joins_only.then(|| {
        format!(
            "the set existed before a restore, or is on another machine: start the broker that has it; if it is lost for \
             good, delete {}",
            marker.display()
        )
    });
    pb::HelloResponse {
        will_not_found: will_not_found.unwrap_or_default(),
        can_lead_first: true,
        standby: shared.options.policy.standby,
        name: shared.options.self_name.clone(),
        incarnation: identity.incarnation,
        cluster_id: identity
            .membership
            .map(|m| m.cluster_id)
            .unwrap_or_default(),
        client_addr: shared.options.client_advertise.clone(),
        about: Some(shared.compatibility.message()),
        peer_addr: shared.options.peer_advertise.clone(),
        generation: generation(shared),
    }
}

/// The generation of the log ([`crate::Role::generation`]). It is known before the core runs.
pub fn generation(shared: &Shared) -> u64 {
    let last = shared.store.log.bounds().1;
    last.map_or(0, |last| last.term / crate::log::role::TERMS_A_SECOND)
}

/// The request that asks another replica who it is.
pub fn hello_request(shared: &Shared) -> pb::HelloRequest {
    let identity = shared.identity.lock().clone();
    pb::HelloRequest {
        set: identity.set,
        name: shared.options.self_name.clone(),
        incarnation: identity.incarnation,
        about: Some(shared.compatibility.message()),
    }
}

async fn hello(shared: &Shared, peer: &Peer) -> Result<pb::HelloResponse, String> {
    if peer.name == shared.options.self_name {
        return Ok(introduction(shared));
    }
    let answer = connect(&shared.environment.net, peer)
        .await?
        .hello(hello_request(shared))
        .await
        .map_err(|status| match may_lack_secret(&status) {
            true => "breaks off the connection: do all have the same peerSecretFile?".to_owned(),
            false => status.message().to_owned(),
        })?
        .into_inner();
    if answer.name != peer.name {
        return Err(format!("calls itself {}", answer.name));
    }
    let about = Compatibility::told(answer.about.clone());
    if let Some(why) =
        shared
            .compatibility
            .conflict(&shared.options.self_name, (&peer.name, &about), 0)
    {
        return Err(why);
    }
    Ok(answer)
}

async fn hello_all(shared: &Shared, peers: &[Peer]) -> Result<Vec<pb::HelloResponse>, String> {
    let (mut answers, mut missing) = (Vec::with_capacity(peers.len()), Vec::new());
    for peer in peers {
        match hello(shared, peer).await {
            Ok(answer) => answers.push(answer),
            Err(why) => missing.push(format!("{} at {}: {why}", peer.name, peer.addr)),
        }
    }
    match missing.is_empty() {
        true => Ok(answers),
        false => Err(missing.join("; ")),
    }
}

/// The peers in the order of their names, which is the order of the node ids.
fn by_name(peers: &[Peer]) -> Vec<Peer> {
    let mut peers = peers.to_vec();
    peers.sort_by(|a, b| a.name.cmp(&b.name));
    peers
}

/// Why one of the listed replicas founds no set.
fn objection(answers: &[pb::HelloResponse]) -> Option<String> {
    let answer = answers.iter().find(|a| !a.will_not_found.is_empty())?;
    Some(format!("{}: {}", answer.name, answer.will_not_found))
}

/// The first of these peer addresses at which a member of a set with this name answers.
async fn living_member(shared: &Shared, addrs: Vec<String>) -> Option<String> {
    let ask = |addr: String| async move {
        let client = dial(&shared.environment.net, &addr, REGISTERED_ANSWER).await;
        let answer = client.ok()?.hello(hello_request(shared)).await.ok()?;
        (!answer.into_inner().cluster_id.is_empty()).then_some(addr)
    };
    let answers = join_all(addrs.into_iter().map(ask)).await;
    answers.into_iter().flatten().next()
}

/// Returns the address of a witness in the settings that has a record of a set with this name. Silence is no evidence.
pub async fn witness_with_record(shared: &Shared) -> Option<String> {
    let addrs = shared.policy.read().witness.clone()?;
    for addr in addrs.split(';') {
        let request = pb::IdentifyRequest {
            set: shared.options.set.clone(),
            creator: String::new(),
        };
        let response = shared.witness.identify(addr, request).await;
        if response.is_err_and(|status| status.code() == tonic::Code::AlreadyExists) {
            return Some(addr.to_owned());
        }
    }
    None
}

/// Says who has a record of the set, and how to override that.
async fn record_of_set(shared: &Shared, observer: &dyn Observer) -> Option<String> {
    let file = shared.options.store_dir.join(CREATE_SET);
    if is_present(shared.environment.storage.fs.as_ref(), &file).unwrap_or(false) {
        return None;
    }
    let holder = match observer.remembered_at().await {
        Some(addr) => format!("the name server {addr}"),
        None => format!("the witness {}", witness_with_record(shared).await?),
    };
    Some(format!(
        "{holder} has a record of it. Start a broker that has its data. If all its data is permanently lost, or the record is that of \
         another cluster, run `touch '{}'`",
        std::path::absolute(&file).unwrap_or(file).display()
    ))
}

/// Keeps this directory from ever creating the set. Every recovery stops or restarts the surviving member, so its silence does
/// not show that the set is gone. After an error the next round tries again.
async fn remember_set(shared: &Shared, member_addr: &str) {
    let text = format!("A member of this set has responded at {member_addr}.\n");
    let (fs, marker) = (
        shared.environment.storage.fs.clone(),
        shared.options.store_dir.join(JOIN_ONLY),
    );
    let written = blocking::run(move || fs.replace(&marker, text.as_bytes()));
    if let Ok(Err(error)) = written.await {
        tracing::debug!(%error, "the file that forbids the founding is not written");
    }
}

/// Waits until this directory belongs to a set. The replica with the lowest name founds it.
pub async fn until_founded(
    shared: &Arc<Shared>,
    peers: &[Peer],
    observer: &dyn Observer,
) -> OwnMembership {
    let peers = by_name(peers);
    let founds = peers
        .first()
        .is_some_and(|p| p.name == shared.options.self_name);
    let (mut round, mut recheck_at) = (0u32, 0u32);
    let mut logged = String::new();
    if peers.is_empty() {
        return std::future::pending().await;
    }
    loop {
        if let Some(membership) = shared.identity.lock().membership.clone() {
            return membership;
        }
        let (mut missing, mut exists) = (None, None);
        match hello_all(shared, &peers).await {
            Err(why) => missing = Some(why),
            // A founder that belongs to the new set already will send it. An older set has to let this replica join
            // (`join.rs`).
            Ok(answers) if answers.iter().any(|a| !a.cluster_id.is_empty()) => {}
            Ok(answers) => {
                exists = objection(&answers);
                let is_due = exists.is_none() && founds && round >= recheck_at;
                if is_due && let Some(registered) = observer.registered_peers().await {
                    exists = match living_member(shared, registered).await {
                        Some(addr) => {
                            remember_set(shared, &addr).await;
                            Some(format!("one of its members answers at {addr}"))
                        }
                        None => record_of_set(shared, observer).await,
                    };
                    match exists {
                        Some(_) => recheck_at = round + RECHECK_ROUNDS,
                        None => match plan(shared, &answers) {
                            Ok(()) => continue,
                            Err(why) => missing = Some(why),
                        },
                    }
                }
            }
        }
        if let Some(why) = exists.filter(|why| *why != logged) {
            tracing::warn!(
                why,
                "the set exists elsewhere: this replica waits to join it"
            );
            logged = why;
        }
        if let Some(why) = missing
            && round.is_multiple_of(REMIND_ROUNDS)
        {
            tracing::info!(
                why,
                "the set is not founded yet: every listed replica has to answer and be new"
            );
        }
        round += 1;
        tokio::select! {
            () = shared.founded.notified() => {}
            () = tokio::time::sleep(ROUND) => {}
        }
    }
}

/// The node id of the preferred replica among the founders, which stand in the order of their names. 0: there is none.
/// Only the planning replica decides, so settings that differ do no harm.
fn first_leader(policy: &Policy, founders: &[pb::HelloResponse]) -> u64 {
    let preferred = match &policy.preferred_leader {
        Some(name) => founders.iter().position(|founder| founder.name == *name),
        None => policy
            .rank
            .and_then(|rank| rank.checked_rem(founders.len())),
    };
    preferred.map_or(0, |nth| nth as u64 + 1)
}

/// Saves the new set in `identity`, before another replica gets it.
fn plan(shared: &Shared, answers: &[pb::HelloResponse]) -> Result<(), String> {
    let founders: Vec<(u64, String, String)> = (1..)
        .zip(answers)
        .map(|(id, a)| (id, a.name.clone(), a.incarnation.clone()))
        .collect();
    let node_id = founders
        .iter()
        .find(|(_, name, _)| *name == shared.options.self_name)
        .map_or(1, |(id, ..)| *id);
    // The set begins with the newest version that all founders know.
    let newest = answers
        .iter()
        .map(|a| Compatibility::told(a.about.clone()).newest);
    let version = newest.min().unwrap_or(0);
    let first_leader = first_leader(&shared.policy.read(), answers);
    let mut identity = shared.identity.lock();
    let founded = Identity {
        membership: Some(OwnMembership {
            cluster_id: new_id(),
            node_id,
            founders,
            first_leader,
            name: shared.options.self_name.clone(),
            version,
            ..OwnMembership::default()
        }),
        ..identity.clone()
    };
    founded
        .save(
            shared.environment.storage.fs.as_ref(),
            &shared.options.store_dir,
        )
        .map_err(|e| e.to_string())?;
    *identity = founded;
    Ok(())
}

/// Repeats until every founder has accepted, and returns the first membership. The process may be killed at any point:
/// the next start continues.
pub async fn convince_all(shared: &Shared, peers: &[Peer], belongs: &OwnMembership) -> Members {
    let mut round = 0u32;
    loop {
        match convince_once(shared, peers, belongs).await {
            Ok(members) => return members,
            Err(why) if round.is_multiple_of(REMIND_ROUNDS) => {
                tracing::info!(why, "the founding of the set waits for another replica")
            }
            Err(_) => {}
        }
        round += 1;
        tokio::time::sleep(ROUND).await;
    }
}

async fn convince_once(
    shared: &Shared,
    peers: &[Peer],
    belongs: &OwnMembership,
) -> Result<Members, String> {
    let peers = by_name(peers);
    let founders = belongs
        .founders
        .iter()
        .map(|(node_id, name, incarnation)| pb::Founder {
            node_id: *node_id,
            name: name.clone(),
            incarnation: incarnation.clone(),
        });
    let request = pb::FoundRequest {
        set: shared.identity.lock().set.clone(),
        cluster_id: belongs.cluster_id.clone(),
        founders: founders.collect(),
        about: Some(shared.compatibility.message()),
        version: belongs.version,
        first_leader: belongs.first_leader,
    };
    let answers = hello_all(shared, &peers).await?;
    let mut members = Members::new();
    for (peer, answer) in peers.iter().zip(answers) {
        let Some((node_id, _, incarnation)) = belongs
            .founders
            .iter()
            .find(|(_, name, _)| *name == peer.name)
        else {
            return Err(format!("{} is not among the founders", peer.name));
        };
        if *incarnation != answer.incarnation {
            return Err(format!(
                "{} has another directory than when the set was planned",
                peer.name
            ));
        }
        if peer.name != shared.options.self_name {
            let mut client = connect(&shared.environment.net, peer)
                .await
                .map_err(|why| format!("{}: {why}", peer.name))?;
            let answer = client
                .found(request.clone())
                .await
                .map_err(|s| s.message().to_owned())?
                .into_inner();
            if !answer.refused.is_empty() {
                return Err(format!("{} refuses: {}", peer.name, answer.refused));
            }
        }
        members.insert(
            *node_id,
            Node {
                name: peer.name.clone(),
                peer_addr: peer.addr.clone(),
                client_addr: answer.client_addr,
                broker_id: *node_id,
                incarnation: answer.incarnation,
                ..Node::default()
            },
        );
    }
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_leader_is_the_preferred_founder() {
        let founders = ["n0", "n1", "n2"].map(|name| pb::HelloResponse {
            name: name.to_owned(),
            ..Default::default()
        });
        let chosen = |name: Option<&str>, rank| {
            let policy = Policy {
                preferred_leader: name.map(str::to_owned),
                rank,
                ..Policy::default()
            };
            first_leader(&policy, &founders)
        };
        assert_eq!(
            [0, 1, 2, 4].map(|rank| chosen(None, Some(rank))),
            [1, 2, 3, 2]
        );
        assert_eq!(chosen(Some("n1"), Some(0)), 2);
        assert_eq!(chosen(Some("n9"), Some(1)), 0);
        assert_eq!(chosen(None, None), 0);
    }
}
