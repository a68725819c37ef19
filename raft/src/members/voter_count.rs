//! How many voters the set should have: `raftReplicas`, or else as many as the set had before it was restored. A set with
//! slaves or a witness grows by itself when it has three replicas.
//!
//! `mqstore restore` and `recover-alone` make a set of one voter, whose messages are on one disk only. They note in its
//! log how many voters there were before. The leader promotes replicas that join until there are as many again. Then it
//! deletes the number, and only `raftReplicas` or an operator adds voters.

use std::collections::BTreeSet;
use std::time::Duration;

use raftmq_store::{AppliedState, Command};

use crate::error::ProposeError;
use crate::log::role::Role;
use crate::members::in_sync::NAMESPACE;
use crate::shared::Shared;

const VOTERS: &str = "voters";
/// Longest wait for a change of the number to be committed.
const COMMIT: Duration = Duration::from_secs(2);

/// The noted number of voters; 0 for none.
pub fn noted(state: &AppliedState) -> usize {
    let text = state.kv(NAMESPACE, VOTERS);
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// The command that notes a number of voters.
pub fn note(voters: usize) -> Command {
    let (namespace, key) = (NAMESPACE.to_owned(), VOTERS.to_owned());
    match voters {
        0 | 1 => Command::DeleteKv { namespace, key },
        _ => Command::PutKv {
            namespace,
            key,
            value: voters.to_string(),
        },
    }
}

/// Number of voters that the set should have; 0: the present number.
pub fn wanted(shared: &Shared) -> usize {
    let (configured, names_witness) = {
        let policy = shared.policy.read();
        (policy.voters, policy.witness.is_some())
    };
    if configured > 0 {
        return configured;
    }
    let role = shared.role.borrow().clone();
    let candidates = role.members.iter().filter(|m| !m.standby);
    let names: BTreeSet<&str> = candidates.map(|m| m.name.as_str()).collect();
    let outgrows_witness = (names_witness || role.witness.is_some()) && names.len() >= 3;
    let least = if outgrows_witness { 3 } else { 0 };
    (noted(&shared.store.state).max(with_slaves(&role))).max(least)
}

/// The odd number of voters of a set with slaves; 0 for a pair, and for a set without slaves. Beyond three, learners stay
/// learners. A wiped replica and its former self have one name, and count once.
fn with_slaves(role: &Role) -> usize {
    let names = |only_slaves: bool| {
        let members = role.members.iter().filter(|m| m.slave || !only_slaves);
        members.map(|m| &m.name).collect::<BTreeSet<_>>().len()
    };
    let (all, slaves) = (names(false), names(true));
    match slaves > 0 && all >= 3 {
        true => ((all.min(slaves + 1) - 1) / 2 * 2 + 1).max(3),
        false => 0,
    }
}

/// Whether a set has too few voters. A set of one voter with learners has too few, too, unless the settings ask for
/// one: the learners do not make a message safer. The slave of a pair does.
pub fn is_short(role: &Role, wanted: usize) -> bool {
    let (voters, members) = (role.voters.len(), role.members_without_standbys().count());
    voters < wanted || wanted == 0 && voters == 1 && members > 1 && !role.is_pair()
}

/// Deletes the noted number when the set has so many voters, or when `raftReplicas` is set. The caller repeats it until
/// it succeeds.
pub async fn settle(shared: &Shared, voters: usize) {
    let noted = noted(&shared.store.state);
    if noted > 0 && (voters >= noted || shared.policy.read().voters > 0) {
        let done = change(shared, 0).await;
        done.unwrap_or_else(
            |error| tracing::debug!(%error, noted, "the noted number of voters is not deleted yet"),
        );
    }
}

/// Lowers the noted number after an operator has removed a replica: no learner takes its place. `members` are left.
pub async fn lower(shared: &Shared, members: usize) {
    let noted = noted(&shared.store.state);
    if members < noted {
        let done = change(shared, noted - 1).await;
        done.unwrap_or_else(|error| {
            tracing::warn!(%error, voters = noted, "the set should still have as many voters as before the removal: raftReplicas changes the number");
        });
    }
}

async fn change(shared: &Shared, voters: usize) -> Result<(), ProposeError> {
    let term = shared.role.borrow().term;
    shared.decide(note(voters), term, COMMIT).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Member;

    #[test]
    fn slaves_become_voters_two_at_a_time() {
        let voters = |names: &[&str]| {
            let member = |name: &&str| Member {
                name: (*name).to_owned(),
                slave: name.starts_with("slave"),
                ..Member::default()
            };
            with_slaves(&Role {
                members: names.iter().map(member).collect(),
                ..Role::default()
            })
        };
        assert_eq!(voters(&["n0", "n1", "n2"]), 0, "standbys");
        assert_eq!(voters(&["n0", "slave1"]), 0);
        assert_eq!(voters(&["n0", "slave1", "slave1"]), 0, "one was wiped");
        assert_eq!(voters(&["n0", "slave1", "slave2"]), 3);
        assert_eq!(voters(&["n0", "slave1", "n2", "n3", "n4"]), 3);
        assert_eq!(voters(&["n0", "slave1", "slave2", "slave3"]), 3);
        assert_eq!(voters(&["n0", "slave1", "slave2", "slave3", "slave4"]), 5);
    }

    #[test]
    fn a_voter_with_standbys_is_too_few_unless_the_settings_say_so() {
        let role = |voters: u64, members: u64| Role {
            voters: (1..=voters).collect(),
            members: vec![Member::default(); members as usize],
            ..Role::default()
        };
        assert!(is_short(&role(1, 3), 0));
        assert!(!is_short(&role(1, 3), 1), "asked for");
        assert!(!is_short(&role(1, 1), 0), "a set of one");
        assert!(is_short(&role(1, 1), 3));
        assert!(!is_short(&role(3, 5), 0) && !is_short(&role(3, 5), 3));
    }
}
