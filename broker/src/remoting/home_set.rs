//! Finds the home set of a remoting send: [`crate::services::home_set`].
//!
//! A send that recalls a delayed message goes to the set that has the timer. That need not be the home set: the timer may be
//! older than the attribute, have a sharding key, or lie in its next choice.

use std::sync::Arc;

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
        (Some(recalled), timer_set) => {
            let door = match timer_set {
                TimerSet::Found(name) => asked.siblings.get(name),
                TimerSet::NotSearched | TimerSet::NotFound => None,
            };
            let is_reached = |set: &Candidate| {
                let door = asked.siblings.get(&set.name);
                door.is_some_and(|door| is_current(&door.set) && can_pass(&door))
            };
            match door.filter(|door| can_pass(door)) {
                Some(door) => Choice::Other(door),
                // The leader's process may have the replica that is missing here.
                None if !asked.set.leads() && !candidates.iter().all(is_reached) => Choice::Open,
                None => by_id(&recalled.id),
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
    search_timer(asked, call, recalled, false);
}

fn search_timer(asked: &Arc<Door>, call: Call, recalled: RecalledMessage, has_caught_up: bool) {
    let door = asked.clone();
    let search = move |mut call: Call| {
        let all = door.set.homes.candidates(&door.set);
        let candidates = all.of(&recalled.topic).unwrap_or_default();
        let has_timer = |set: &&Candidate| {
            let sibling = door.siblings.get(&set.name);
            let sibling = sibling.filter(|one| one.set.is_in_cluster_of(&door.set));
            sibling.is_some_and(|one| is_current(&one.set) && recalled.is_pending_in(&one.set))
        };
        let found = candidates.iter().find(has_timer);
        if found.is_none() && !has_caught_up {
            // A follower applies a timer some milliseconds after its acknowledgement.
            door.set.runtime.clone().spawn(async move {
                for (_, sibling) in door.siblings.all() {
                    if let Some(sibling) = sibling.filter(|one| is_current(&one.set)) {
                        sibling.set.catch_up_with_leader().await;
                    }
                }
                search_timer(&door, call, recalled, true);
            });
            return;
        }
        call.timer_set = found.map_or(TimerSet::NotFound, |set| TimerSet::Found(set.name.clone()));
        door.dispatch(call);
    };
    if let Err(call) = asked.set.cold_reads.run(call, search) {
        call.error(response::SYSTEM_BUSY, "[OVERLOAD]too many reads from disk");
    }
}

/// Whether the home set can check the sender. If somebody has passed the send on, the client's address must come from a
/// proved replica, and the user needs a signature: the client's certificate is not here.
fn can_check(asked: &Door, home: &Door, call: &Call) -> bool {
    !call.is_passed_on
        || !home.access.is_on()
        || asked.hops_need_secret && call.cmd.ext.contains(extra::ACCESS_KEY)
}
