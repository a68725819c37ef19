//! The promises of a set: its acknowledgement level, its flush mode, a second copy, and access control. They are KV configs
//! in the log, so they do not depend on the file of the replica that serves, and every successor inherits them.
//!
//! The leader's settings make a promise ([`record`]), and [`holders`] says when it ends. A setting that was changed for the
//! whole set at run time overrides it. Access control cannot be inherited, because its keys and whitelists are in the file.
//! A replica whose file lacks it serves no client by itself.

mod holders;
pub mod record;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use raftmq_remoting::layout::{Guarantees, Layout, ListedReplica};
use raftmq_store::AppliedState;
use raftmq_store::commitlog::FlushPolicy;

use crate::environment::blocking;
use crate::error::RaftError;
use crate::log::role::Role;
use crate::members::membership::NAMESPACE;
use crate::options::{AckLevel, FlushMode, Policy};
use crate::shared::Shared;
use holders::Holders;

/// Namespace of the KV configs that override settings for the whole set.
pub const SETTINGS_NAMESPACE: &str = "settings";

const ACK: &str = "ack";
/// The levels as the log has them.
const LEVELS: [(AckLevel, &str); 3] = [
    (AckLevel::Leader, "leader"),
    (AckLevel::Majority, "majority"),
    (AckLevel::All, "all"),
];

/// A setting that protects messages or clients. Its key is also the key of its holders in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Promise {
    key: &'static str,
    value: &'static str,
}

const SYNC_FLUSH: Promise = Promise::new("flushDiskType", "SYNC_FLUSH");
const SECOND_COPY: Promise = Promise::new("inSyncReplicas", "2");
const AUTHENTICATION: Promise = Promise::new("authenticationEnabled", "true");
const AUTHORIZATION: Promise = Promise::new("authorizationEnabled", "true");
const PROMISES: [Promise; 4] = [SYNC_FLUSH, SECOND_COPY, AUTHENTICATION, AUTHORIZATION];

impl Promise {
    const fn new(key: &'static str, value: &'static str) -> Self {
        Self { key, value }
    }

    fn is_asked_by(self, value: &str) -> bool {
        match self == SECOND_COPY {
            true => value.parse::<i64>().is_ok_and(|copies| copies > 1),
            false => value == self.value,
        }
    }

    /// Whether a replica with these settings asks for the promise. `None`: it does not say.
    fn asked_in(self, settings: &BTreeMap<String, String>) -> Option<bool> {
        settings.get(self.key).map(|value| self.is_asked_by(value))
    }

    /// A record that cannot be read counts as an inherited promise.
    fn holders(self, state: &AppliedState) -> Option<Holders> {
        let text = state.kv(NAMESPACE, self.key)?;
        Some(serde_json::from_str(&text).unwrap_or_default())
    }

    /// Returns the value that an operator has set for the whole set at run time.
    fn overridden(self, state: &AppliedState) -> Option<bool> {
        let value = state.kv(SETTINGS_NAMESPACE, self.key)?;
        Some(self.is_asked_by(&value))
    }

    fn holds(self, state: &AppliedState) -> bool {
        self.holders(state).is_some_and(|holders| holders.holds())
            && self.overridden(state) != Some(false)
    }
}

/// The promises that hold, as settings.
pub fn promised(state: &AppliedState) -> BTreeMap<String, String> {
    let holding = PROMISES.iter().filter(|promise| promise.holds(state));
    (holding.map(|promise| (promise.key.to_owned(), promise.value.to_owned()))).collect()
}

/// The level that a slave takes from the log, as a setting, unless it is the default. Its own settings do not show it.
pub fn inherited_ack(policy: &Policy, state: &AppliedState) -> Option<(String, String)> {
    let is_inherited = policy.takes_masters_ack && logged_ack(state)? != AckLevel::Majority;
    Some((
        "ackQuorum".to_owned(),
        state.kv(NAMESPACE, ACK).filter(|_| is_inherited)?,
    ))
}

fn logged_ack(state: &AppliedState) -> Option<AckLevel> {
    let word = state.kv(NAMESPACE, ACK)?;
    let known = LEVELS.iter().find(|(_, known)| *known == word);
    known.map(|(level, _)| *level)
}

/// Whether the set, or one from which it was made, has had a slave. Only then is its level in the log.
pub fn had_slave(state: &AppliedState) -> bool {
    logged_ack(state).is_some()
}

/// The level of this replica's settings, or of its master's.
pub fn configured_ack(policy: &Policy, state: &AppliedState) -> AckLevel {
    let logged = policy.takes_masters_ack.then(|| logged_ack(state));
    logged.flatten().unwrap_or(policy.ack)
}

/// Whether a second copy is needed even while the set has one member. A set of one that was founded with a flag or from
/// `raftPeers`, and never had another member, goes on without it.
pub fn needs_second_copy(shared: &Shared, policy: &Policy) -> bool {
    let state = &shared.store.state;
    let founded_by_itself = || {
        let identity = shared.identity.lock();
        (identity.membership.as_ref()).is_some_and(|own| own.founded_by_itself)
    };
    let has_more = || had_slave(state) || founded_by_itself() || policy.witness.is_some();
    SECOND_COPY.holds(state) || policy.needs_second_copy && has_more()
}

/// The demands on a send, from these settings and the log.
pub fn guarantees(shared: &Shared, policy: &Policy) -> Guarantees {
    Guarantees {
        ack: configured_ack(policy, &shared.store.state),
        needs_second_copy: needs_second_copy(shared, policy),
        min_in_sync: policy.min_in_sync,
        expects_witness: policy.witness.is_some(),
    }
}

/// Only a single voter can serve in its first role, so until then a replica has the rules of one.
fn layout_at_start(shared: &Shared) -> Layout<'_> {
    let master = ListedReplica {
        votes: true,
        ..Default::default()
    };
    let slave = ListedReplica {
        node_id: 1,
        slave: true,
        ..Default::default()
    };
    let slave = shared
        .is_pair_master
        .load(Ordering::Acquire)
        .then_some(slave);
    Layout::new([master].into_iter().chain(slave), None)
}

fn flush_policy(shared: &Shared) -> FlushPolicy {
    if shared.witness.single_copy.needs_fsync() {
        return FlushPolicy::Sync;
    }
    let state = &shared.store.state;
    let by_default = || shared.options.flush == FlushMode::Sync || SYNC_FLUSH.holds(state);
    match SYNC_FLUSH.overridden(state).unwrap_or_else(by_default) {
        true => FlushPolicy::Sync,
        false => FlushPolicy::Async,
    }
}

/// Puts the promises in force, after a change of the settings, the members or the log. It does not wait for the disk, so it
/// leaves a change of the flush mode to [`record::run`].
pub fn apply(shared: &Shared) {
    // Exclusive, so that of two callers the later one has the newer facts.
    let (policy, state) = (shared.policy.write(), &shared.store.state);
    let role = shared.promises.last_members.lock().clone();
    let layout = role
        .as_deref()
        .map_or_else(|| layout_at_start(shared), Role::layout);
    shared
        .proposer
        .set_ack_level(layout.send_rule(guarantees(shared, &policy)).level);

    let is_missing = |p: &Promise| p.asked_in(&policy.settings) == Some(false) && p.holds(state);
    let lacks = [AUTHENTICATION, AUTHORIZATION].iter().any(is_missing);
    let lacked = (shared.promises.lacks_access_control).swap(lacks, Ordering::AcqRel);
    if lacks && !lacked {
        tracing::warn!(
            "the set has access control, and this replica's settings do not: it serves no client by itself"
        );
    } else if lacked && !lacks {
        tracing::info!("the set has no access control any more: this replica serves clients again");
    }
    if lacks != lacked || flush_policy(shared) != shared.store.log.progress().flush_policy() {
        shared.promises.changed.notify_one();
    }
}

/// Whether the set has access control that this replica's file lacks.
pub fn lacks_access_control(shared: &Shared) -> bool {
    shared.promises.lacks_access_control.load(Ordering::Acquire)
}

/// Gives the store the flush mode that is in force.
///
/// # Errors
/// I/O.
pub async fn apply_flush(shared: &Arc<Shared>) -> Result<(), RaftError> {
    let flush = flush_policy(shared);
    if flush == shared.store.log.progress().flush_policy() {
        return Ok(());
    }
    let shared = shared.clone();
    let changed = blocking::run(move || {
        let (environment, dir) = (&shared.environment, &shared.options.store_dir);
        (shared.store).set_flush(&environment.storage, dir, &environment.boot, flush)
    });
    changed
        .await
        .map_err(|e| RaftError::Fatal(e.to_string()))??;
    tracing::info!(?flush, "this replica follows the flush mode of its set");
    Ok(())
}

/// Returns a sentence for each promise in this state that may keep a new set of one replica from serving as its operator expects.
pub fn notes_for_successor(state: &AppliedState, set: &str) -> Vec<String> {
    let mut notes = Vec::new();
    if SECOND_COPY.holds(state) {
        notes.push(format!(
            "{set} keeps inSyncReplicas=2: a SYNC_MASTER answers sends with SLAVE_NOT_AVAILABLE until a second replica has \
             them. To accept one copy: mqadmin updateBrokerConfig -b {set} -k inSyncReplicas -v 1"
        ));
    }
    let access = [AUTHENTICATION, AUTHORIZATION].into_iter();
    let access = access.filter(|promise| promise.holds(state));
    let settings = Vec::from_iter(access.map(|p| format!("{}={}", p.key, p.value)));
    if !settings.is_empty() {
        notes.push(format!(
            "{set} has access control: its broker serves clients only with {}",
            settings.join(" and ")
        ));
    }
    notes
}
