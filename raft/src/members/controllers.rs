//! The witnesses that a set can choose from. `raftWitness` names one. RocketMQ's `controllerAddr` names several, and one of its
//! addresses may lead to several, too. They know nothing of each other, and a set uses only one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_proto::raft as pb;
use raftmq_remoting::machine::Machine;
use raftmq_remoting::settings_text::addresses;
use tonic::{Code, Status};

use crate::error::ChangeError;
use crate::log::types::{Membership, replicas};
use crate::options::{Policy, WitnessNode};
use crate::shared::Shared;

/// The time between two searches for other witnesses at the address of the set's own.
const SEARCH_EVERY: Duration = Duration::from_secs(300);
/// After its start, a replica waits so long for all controllers, because any of them may have the record of its set.
const ALL_AWAITED_MS: i64 = 60_000;
/// The pause after a search without a response.
const SEARCH_AGAIN: Duration = Duration::from_secs(5);

/// Returns the addresses of the settings, in their order.
pub fn listed(policy: &Policy) -> Vec<String> {
    policy.witness.as_deref().map(addresses).unwrap_or_default()
}

/// Returns the address that a status shows as the configured one. Each listed witness satisfies the settings.
pub fn configured(policy: &Policy, present: Option<&WitnessNode>) -> Option<String> {
    let listed = listed(policy);
    let used = present.map(|witness| &witness.addr);
    let used = used.filter(|addr| listed.contains(addr));
    used.or(listed.first()).cloned()
}

/// Moves the addresses on a replica's machine to the end, because the loss of that machine would take two votes.
pub async fn by_preference(listed: Vec<String>, membership: &Membership) -> Vec<String> {
    if listed.len() < 2 {
        return listed;
    }
    let may_vote = replicas(membership).filter(|(_, node)| !node.standby);
    let taken = join_all(may_vote.map(|(_, node)| Machine::at(&node.peer_addr))).await;
    let machines = join_all(listed.iter().map(|addr| Machine::at(addr))).await;
    let mut all = Vec::from_iter(listed.into_iter().zip(machines));
    all.sort_by_cached_key(|(_, machine)| taken.iter().any(|other| machine.is_same(other)));
    all.into_iter().map(|(addr, _)| addr).collect()
}

/// Asks every witness that responds whether this empty replica may create its set. One at the first address has to respond.
///
/// # Errors
/// [`ChangeError::Refused`] with the reason.
pub async fn claim_creation(shared: &Shared) -> Result<(), ChangeError> {
    let listed = listed(&shared.policy.read());
    let found = join_all(listed.iter().map(|addr| shared.witness.find_all(addr))).await;
    // All brokers ask in the order of the incarnations, so no two of them hold a part of the claims each.
    let is_early = shared.time.now_ms() - shared.time.started_ms() < ALL_AWAITED_MS;
    let mut witnesses = BTreeMap::new();
    for (nth, (addr, found)) in listed.iter().zip(found).enumerate() {
        match found {
            Ok(found) => witnesses.extend(found.into_iter().map(|(id, one)| (id, (addr, one)))),
            Err(status) if nth == 0 || is_early => {
                return Err(ChangeError::Refused(silent(addr, &status)));
            }
            Err(_) => {}
        }
    }
    let request = pb::IdentifyRequest {
        set: shared.options.set.clone(),
        creator: shared.identity.lock().incarnation.clone(),
    };
    for (addr, witness) in witnesses.into_values() {
        let why = match witness.identify(request.clone()).await {
            Ok(response) if response.may_create => continue,
            Ok(_) => "another broker is creating the set".to_owned(),
            Err(status) if status.code() == Code::AlreadyExists => status.message().to_owned(),
            Err(status) => silent(addr, &status),
        };
        return Err(ChangeError::Refused(why));
    }
    Ok(())
}

pub fn silent(addr: &str, status: &Status) -> String {
    let why = status.message();
    format!("no witness responds at {addr} ({why}): does it run, with the same peerSecretFile?")
}

/// Notes whether other witnesses respond at the address of the set's own, whose machine is unknown then. It runs for the life of
/// the replica.
pub async fn watch_address(shared: Arc<Shared>) {
    let mut roles = shared.role.subscribe();
    loop {
        let witness = roles.borrow_and_update().witness.clone();
        shared.witness.set_has_shared_address(false);
        tokio::select! {
            changed = roles.wait_for(|role| role.witness != witness) => if changed.is_err() { return },
            () = search_repeatedly(&shared, witness.as_ref()) => {}
        }
    }
}

async fn search_repeatedly(shared: &Shared, witness: Option<&WitnessNode>) {
    let Some(witness) = witness else {
        return std::future::pending().await;
    };
    loop {
        let found = shared.witness.find_all(&witness.addr).await;
        let pause = found.map_or(SEARCH_AGAIN, |found| {
            let has_others = found.keys().any(|id| *id != witness.incarnation);
            shared.witness.set_has_shared_address(has_others);
            SEARCH_EVERY
        });
        tokio::time::sleep(pause).await;
    }
}
