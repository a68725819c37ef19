//! Finds the home set of a remoting send: [`crate::services::home_set`].
//!
//! A send that recalls a delayed message goes to the set that has the timer. That need not be the home set: the timer may be
//! older than the attribute, have a sharding key, or lie in its next choice. A set acknowledges the recall of a message that it
//! does not know, so a recall is refused rather than given to a set that may be the wrong one.

use std::sync::Arc;

use futures_util::future::join_all;
use raftmq_broker_core::message::duplicates::checked_id;
use raftmq_broker_core::message::properties::SendOptions;
use raftmq_broker_core::schedule::recall::RecalledMessage;
use raftmq_broker_core::set::duplicates::home_sets::Candidate;
use raftmq_broker_core::set::topics::topic_sets::is_current;
use raftmq_remoting::codes::request;
use raftmq_remoting::header::extra;
use raftmq_remoting::message::{batch, properties as prop};

use super::call::{Call, Home, TimerSet};
use super::{Door, response};
use crate::services::home_set::{self, Choice};

/// The result of [`choose`].
pub enum Next {
    Chosen(Choice<Door>),
    /// The call recalls this message, and needs [`find_timer`] first.
    FindTimer(Box<RecalledMessage>),
    /// The call recalls a message that may be in these sets, and cannot be passed on: [`refuse_recall`].
    CannotSearch(String),
}

/// Chooses the home set if the call is a send that needs one, and prepares the call for that set.
pub fn choose(asked: &Door, call: &mut Call) -> Next {
    // The names of the fields with the topic, the properties and the mark of a batch.
    let fields = match call.cmd.code {
        request::SEND_MESSAGE => ["topic", "properties", "batch"],
        request::SEND_MESSAGE_V2 | request::SEND_BATCH_MESSAGE => ["b", "i", "m"],
        _ => return Next::Chosen(Choice::Open),
    };
    let all = asked.set.homes.candidates(&asked.set);
    if all.is_empty() || call.home != Home::Open {
        return Next::Chosen(Choice::Open);
    }
    let [topic, properties, batch] = fields.map(|name| call.cmd.ext.get(name).unwrap_or_default());
    let Some((candidates, config)) = all
        .of(topic)
        .and_then(|candidates| Some((candidates, asked.set.state().topic(topic)?)))
    else {
        return Next::Chosen(Choice::Open);
    };
    let batch = batch
        .trim()
        .eq_ignore_ascii_case("true")
        .then(|| call.cmd.body.to_bytes());
    let options = SendOptions::read(properties.as_bytes());
    if options.transaction {
        return Next::Chosen(Choice::Open);
    }
    let recalled = options.takes_back.and_then(|other| {
        let at_ms = options.timer?.deliver_at_ms(asked.set.now_ms())?;
        RecalledMessage::from_property(other, at_ms).filter(|other| other.topic == topic)
    });
    let can_pass = |home: &Door| {
        home_set::can_serve(home, home.hops_need_secret) && can_check(asked, home, call)
    };
    let by_id = |id: &str| match options.sharded || batch.as_deref().is_some_and(has_sharding_key) {
        true => Choice::Open,
        false => home_set::choose(asked, &asked.siblings, (topic, id), candidates, can_pass),
    };
    let choice = match (recalled, &call.timer_set) {
        (None, _) => {
            checked_id(&config, properties.as_bytes(), batch.as_deref()).map_or(Choice::Open, by_id)
        }
        (Some(recalled), TimerSet::NotSearched) => return Next::FindTimer(Box::new(recalled)),
        (Some(_), TimerSet::Found(name)) if **name == asked.set.config().name => Choice::Asked,
        (Some(_), TimerSet::Found(name)) => match asked.siblings.get(name) {
            Some(door) if can_pass(&door) => Choice::Other(door),
            // The leader's process may have the replica that is missing here.
            _ if !asked.set.leads() => Choice::Open,
            None if asked.siblings.has(name) => Choice::Wait,
            _ => return Next::CannotSearch(name.to_string()),
        },
        (Some(_), TimerSet::Unknown(sets)) if asked.set.leads() => {
            return Next::CannotSearch(sets.clone());
        }
        (Some(_), TimerSet::Unknown(_)) => Choice::Open,
        (Some(recalled), TimerSet::NotFound) => {
            let is_reached = |set: &Candidate| {
                let door = asked.siblings.get(&set.name);
                door.is_some_and(|door| is_current(&door.set) && can_pass(&door))
            };
            match asked.set.leads() || candidates.iter().all(is_reached) {
                true => by_id(&recalled.id),
                false => Choice::Open,
            }
        }
    };
    match &choice {
        Choice::Asked => call.home = Home::Asked,
        Choice::Other(home) => {
            call.home = Home::Other(home.set.config().name.as_str().into());
            call.hop_term = None;
            // A user of one set is nobody in another set.
            call.is_identified = false;
            call.requester.user = None;
        }
        Choice::Open | Choice::Wait => {}
    }
    Next::Chosen(choice)
}

fn has_sharding_key(batch_body: &[u8]) -> bool {
    batch::all_properties(batch_body).any(|own| prop::get(own, prop::SHARDING_KEY).is_some())
}

/// Searches the replicas of this process for the timer that a call recalls, and starts the call again.
pub fn find_timer(asked: &Arc<Door>, call: Call, recalled: RecalledMessage) {
    search_timer(asked, call, recalled, None);
}

/// Refuses a recall with a code that clients retry at another set.
pub fn refuse_recall(call: Call, sets: &str) {
    let remark = format!(
        "nothing was recalled: this broker cannot search {sets} for the delayed message now"
    );
    call.error(response::SERVICE_NOT_AVAILABLE, remark);
}

/// `behind` is the result of [`catch_up`]. None: this is the first search.
fn search_timer(
    asked: &Arc<Door>,
    call: Call,
    recalled: RecalledMessage,
    behind: Option<Vec<Arc<str>>>,
) {
    let door = asked.clone();
    let search = move |mut call: Call| {
        let all = door.set.homes.candidates(&door.set);
        let candidates = all.of(&recalled.topic).unwrap_or_default();
        let mut unsearched = behind;
        let found = candidates.iter().find(|set| {
            let sibling = door.siblings.get(&set.name);
            let sibling = sibling.filter(|one| one.set.is_in_cluster_of(&door.set));
            let sibling = sibling.filter(|one| is_current(&one.set));
            let is_pending = sibling.map_or(Some(false), |one| recalled.is_pending_in(&one.set));
            if let (None, Some(names)) = (is_pending, &mut unsearched)
                && !names.contains(&set.name)
            {
                names.push(set.name.clone());
            }
            is_pending == Some(true)
        });
        // A set that is not listed may lack the topic, and one without a replica here was not searched.
        let is_only_choice = |name: &str| {
            let mut listed = candidates.iter().filter(|set| set.is_listed);
            listed.clone().any(|set| *set.name == *name)
                && listed.all(|set| door.siblings.has(&set.name))
        };
        call.timer_set = match (found, unsearched.as_deref()) {
            (Some(set), _) => TimerSet::Found(set.name.clone()),
            (None, Some([])) => TimerSet::NotFound,
            (None, Some([name])) if is_only_choice(name) => TimerSet::Found(name.clone()),
            (None, Some(names)) => TimerSet::Unknown(names.join(", ")),
            // A follower applies a timer some milliseconds after its acknowledgement.
            (None, None) => {
                let names = Vec::from_iter(
                    candidates
                        .iter()
                        .map(|set| (set.name.clone(), set.is_listed)),
                );
                door.set.runtime.clone().spawn(async move {
                    let behind = catch_up(&door, names).await;
                    search_timer(&door, call, recalled, Some(behind));
                });
                return;
            }
        };
        door.dispatch(call);
    };
    if let Err(call) = asked.set.cold_reads.run(call, search) {
        call.error(response::SYSTEM_BUSY, "[OVERLOAD]too many reads from disk");
    }
}

/// Lets the replicas of these sets in this process catch up. Returns the sets that may have a timer which this process does not see.
/// Each set comes with whether the topic lists it.
async fn catch_up(asked: &Door, sets: Vec<(Arc<str>, bool)>) -> Vec<Arc<str>> {
    let if_behind = |(name, is_listed): (Arc<str>, bool)| async move {
        let is_behind = match asked.siblings.get(&name).map(|door| door.set.clone()) {
            None => is_listed || asked.siblings.has(&name),
            Some(set) if !set.is_in_cluster_of(&asked.set) => false,
            Some(set) if set.replica.role().removed => is_listed,
            Some(set) => !(is_current(&set) && set.try_catch_up().await),
        };
        is_behind.then_some(name)
    };
    let behind = join_all(sets.into_iter().map(if_behind)).await;
    behind.into_iter().flatten().collect()
}

/// Whether the home set can check the sender. If somebody has passed the send on, the client's address must come from a
/// proved replica, and the user needs a signature: the client's certificate is not here.
fn can_check(asked: &Door, home: &Door, call: &Call) -> bool {
    !call.is_passed_on
        || !home.access.is_on()
        || asked.hops_need_secret && call.cmd.ext.contains(extra::ACCESS_KEY)
}
