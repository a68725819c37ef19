//! Chooses the home set of a send ([`raftmq_broker_core::set::duplicates::home_sets`]), for both protocols.
//!
//! The send is given to the home set's door in this process, before the user is authenticated. From there it takes the way
//! of any send: that set checks the user, its permission and its quotas, and forwards the send or lets it wait for a leader.
//!
//! The choice is made once, and the send is marked. So sets that disagree cause no loop; they may cost a duplicate. A follower
//! that cannot choose forwards the send without the mark, and its leader chooses.

use std::ops::Deref;
use std::sync::Arc;

use raftmq_broker_core::forward::siblings::Siblings;
use raftmq_broker_core::set::duplicates::home_sets::{Candidate, HomeSets, ranked};
use raftmq_broker_core::set::topics::topic_sets::is_current;

use super::Services;

/// Where a send goes. `D` is the door of a set.
pub enum Choice<D> {
    /// To the set that the client has asked.
    Asked,
    /// To this other set.
    Other(Arc<D>),
    /// This replica cannot choose, or there is nothing to choose. It serves or forwards the send as any other.
    Open,
    /// The home set's replica in this process does not run yet. The choice is repeated soon.
    Wait,
}

/// Chooses the set for a message with this id. `can_pass` says whether another set's door can serve this very send.
pub fn choose<D: Deref<Target = Services>>(
    asked: &D,
    siblings: &Siblings<D>,
    (topic, id): (&str, &str),
    candidates: &[Candidate],
    can_pass: impl Fn(&D) -> bool,
) -> Choice<D> {
    let set = &asked.set;
    // The stored list of a replica that is catching up may be an early one.
    if !set.replica.has_caught_up() {
        return Choice::Open;
    }
    // The candidates are read again only a moment after a change of the topic.
    let config = set
        .state()
        .topic(topic)
        .filter(|config| config.has_home_sets());
    let Some(window) = config.and_then(|config| config.duplicate_window()) else {
        return Choice::Open;
    };
    let (mut choice, mut missed) = (Choice::Asked, None);
    for candidate in ranked(candidates, id) {
        let name = &*candidate.name;
        let is_asked = name == set.config().name;
        let door = (!is_asked).then(|| siblings.get(name)).flatten();
        let replica = door.as_ref().map(|door| &door.set);
        let takes_share = match replica.or(is_asked.then_some(set)) {
            Some(other) if !other.is_in_cluster_of(set) => {
                candidate.is_listed && !other.is_apart_from(set)
            }
            Some(set) if HomeSets::takes_share(set, topic) => true,
            Some(set) if is_current(set) => false,
            _ => candidate.is_listed,
        };
        if !takes_share {
            continue;
        }
        let is_starting = !is_asked && door.is_none() && siblings.has(name);
        let door = door.filter(|door| !door.set.replica.role().removed && can_pass(door));
        let why = if !is_asked && door.is_none() && !set.leads() {
            return Choice::Open;
        } else if !is_asked && door.is_none() && !is_starting {
            "this process holds no replica of it, or cannot pass this user's sends to it without peerSecretFile and a password"
        } else if set.homes.is_given_up(name, window) {
            "this process has reached no leader of it for too long (see `mqadmin check`)"
        } else if is_starting {
            return Choice::Wait;
        } else {
            choice = door.map_or(Choice::Asked, Choice::Other);
            break;
        };
        missed.get_or_insert((name, why));
    }
    if let Some((home_set, why)) = missed {
        set.homes.note_missed(set, topic, home_set, why);
    }
    choice
}

/// Whether a set's door can serve a send now. Without a secret, a follower forwards no sends of users.
pub fn can_serve(home: &Services, has_secret: bool) -> bool {
    has_secret || !home.access.authenticates() || home.set.leads()
}
