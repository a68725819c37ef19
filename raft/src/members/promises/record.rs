//! The leader writes the promises of its settings into the log, and notes which members ask for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_store::Command;

use super::holders::Holders;
use super::{ACK, LEVELS, PROMISES, Promise, SECOND_COPY, logged_ack};
use crate::error::ProposeError;
use crate::log::role::Role;
use crate::members::membership::NAMESPACE;
use crate::members::transfer;
use crate::options::Policy;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::ask_status;

/// Time between two rounds. A change of the role starts one at once.
const PERIOD: Duration = Duration::from_secs(5);
/// The same after a failure, and while the leader serves no client.
const SOON: Duration = Duration::from_millis(500);
/// The same while a new leader takes no proposals yet: its promises should precede the first messages.
const AT_ONCE: Duration = Duration::from_millis(10);
/// Longest wait for a member's settings.
const ANSWER: Duration = Duration::from_millis(500);
/// Longest wait for a change to be committed.
const COMMIT: Duration = Duration::from_secs(2);

/// The settings of members, by node id.
type Reports = Vec<(u64, BTreeMap<String, String>)>;

/// Keeps the log's promises up to date while this replica leads, and the store's flush mode at all times. It runs for the
/// life of the replica.
pub async fn run(shared: Arc<Shared>, call: Call) {
    let mut roles = shared.role.subscribe();
    let mut flush_fails = false;
    loop {
        let flushed = super::apply_flush(&shared).await;
        if let (Err(error), false) = (&flushed, flush_fails) {
            tracing::error!(%error, "this replica cannot change to the flush mode of its set yet");
        }
        flush_fails = flushed.is_err();
        let role = roles.borrow_and_update().clone();
        let pause = match role.serving && !role.is_slave() {
            true => lead(&shared, &call, &role).await,
            false => PERIOD,
        };
        if flush_fails {
            // The change is still due, so the notification below would come at once.
            tokio::time::sleep(SOON).await;
        }
        tokio::select! {
            biased;
            () = shared.promises.changed.notified() => {}
            changed = roles.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// One round of the leader. Returns the pause before the next one.
async fn lead(shared: &Arc<Shared>, call: &Call, role: &Role) -> Duration {
    // A new promise does not wait for a silent member.
    let mut written = write_new(shared, role.has_slaves()).await;
    if matches!(written, Err(ProposeError::WrongTerm)) {
        return AT_ONCE;
    }
    let is_logged = |promise: &Promise| promise.holders(&shared.store.state).is_some();
    if written.is_ok() && PROMISES.iter().any(is_logged) {
        let reports = settings_of_members(shared, call, role).await;
        written = write_holders(shared, role, &reports).await;
    }
    if let Err(error) = &written {
        tracing::debug!(%error, "the promises of the set are not in the log yet");
    }
    super::apply(shared);
    if !super::lacks_access_control(shared) {
        return written.map_or(SOON, |()| PERIOD);
    }
    if let Err(error) = transfer::transfer(shared, None).await {
        tracing::debug!(%error, "no voter with access control takes the leadership");
    }
    SOON
}

/// Writes what this leader's settings promise and the log lacks. A slave's settings name no acknowledgement level, so a set
/// with slaves needs that, too.
///
/// # Errors
/// As [`ProposeError`] says.
pub async fn write_new(shared: &Shared, with_slaves: bool) -> Result<(), ProposeError> {
    let (policy, role) = (shared.policy.read().clone(), shared.role.borrow().clone());
    let state = &shared.store.state;
    let level = LEVELS.iter().find(|(level, _)| *level == policy.ack);
    let is_news = with_slaves && !policy.takes_masters_ack && logged_ack(state) != Some(policy.ack);
    if let Some((_, word)) = level.filter(|_| is_news) {
        write(shared, role.term, ACK, Some((*word).to_owned())).await?;
    }
    for promise in PROMISES {
        if promise.holders(state).is_none() && makes(shared, &policy, &role, promise) {
            let own = [(role.me.node_id, true)].into_iter();
            let holders = Holders::default().after(own, &member_ids(&role));
            write(shared, role.term, promise.key, holders.map(encode)).await?;
        }
    }
    Ok(())
}

fn makes(shared: &Shared, policy: &Policy, role: &Role, promise: Promise) -> bool {
    let counts = || role.voters.len() > 1 || super::needs_second_copy(shared, policy);
    promise.asked_in(&policy.settings) == Some(true) && (promise != SECOND_COPY || counts())
}

async fn settings_of_members(shared: &Shared, call: &Call, role: &Role) -> Reports {
    let asked = role.members.iter().map(|member| async move {
        let (id, net) = (member.node_id, &shared.environment.net);
        if id == call.from {
            return Some((id, shared.policy.read().settings.clone()));
        }
        let status = ask_status(net, &member.peer_addr, id, call, ANSWER).await;
        Some((id, status.ok()?.settings.into_iter().collect()))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

async fn write_holders(
    shared: &Shared,
    role: &Role,
    reports: &Reports,
) -> Result<(), ProposeError> {
    for promise in PROMISES {
        let Some(before) = promise.holders(&shared.store.state) else {
            continue;
        };
        let reports = reports.iter();
        let asking = reports.filter_map(|(id, settings)| Some((*id, promise.asked_in(settings)?)));
        let after = before.clone().after(asking, &member_ids(role));
        if after.as_ref() == Some(&before) {
            continue;
        }
        let ends = before.holds() && !after.as_ref().is_some_and(Holders::holds);
        write(shared, role.term, promise.key, after.map(encode)).await?;
        if ends {
            let Promise { key, value } = promise;
            tracing::warn!(
                "{key}={value} no longer holds for the whole set: most replicas that had this setting run without it"
            );
        }
    }
    Ok(())
}

fn member_ids(role: &Role) -> BTreeSet<u64> {
    role.members.iter().map(|member| member.node_id).collect()
}

fn encode(holders: Holders) -> String {
    serde_json::to_string(&holders).unwrap_or_default()
}

async fn write(
    shared: &Shared,
    term: u64,
    key: &str,
    value: Option<String>,
) -> Result<(), ProposeError> {
    let (namespace, key) = (NAMESPACE.to_owned(), key.to_owned());
    let command = match value {
        Some(value) => Command::PutKv {
            namespace,
            key,
            value,
        },
        None => Command::DeleteKv { namespace, key },
    };
    shared.decide(command, term, COMMIT).await
}
