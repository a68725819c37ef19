//! The set that a call belongs to. A client that knows a single address sends the calls for all sets there. The door
//! that gets them passes each to the door of its set.
//!
//! | the call is about | its set |
//! |---|---|
//! | a queue | the broker of the queue |
//! | a received or delayed message, a transaction | the set in its handle or id |
//! | a message to send | that of its message group ([`super::message_group`]), or any that has the topic and a master; then its home set ([`super::home_set`]) |
//! | the client itself | every set |
//!
//! A call from another process comes over a connection that names the set, and stays in that set, unless that process has
//! left the choice to this one.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use raftmq_broker_core::consume::pop::handle::Handle;
use raftmq_broker_core::random::random_below;
use raftmq_broker_core::schedule::recall;
use raftmq_proto::rocketmq::{self as calls, MessageQueue};
use raftmq_remoting::body::QueueData;
use raftmq_remoting::message::perm;
use tonic::Request;

use super::caller::{has_hopped, is_undecided};
use super::{GrpcDoor, message_group, transaction};
use crate::listener::entrance::ConnectionOrigin;

/// A call that belongs to one set.
pub trait OfOneSet {
    /// The name of the set. None: it is the set to which the client has connected.
    fn set(&self) -> Option<Cow<'_, str>>;

    /// As [`Self::set`], for calls whose set follows from more than the call.
    fn find_set(&self, _here: &GrpcDoor, _told: &BTreeSet<String>) -> Option<Cow<'_, str>> {
        self.set()
    }

    /// The topic of a message that has a message group. No other set than the group's may take it.
    fn ordered_topic(&self) -> Option<&str> {
        None
    }
}

fn of_queue(queue: &Option<MessageQueue>) -> Option<Cow<'_, str>> {
    let broker = queue.as_ref()?.broker.as_ref()?;
    Some(broker.name.as_str().into())
}

/// The set in a receipt handle.
pub fn of_handle(handle: &str) -> Option<Cow<'_, str>> {
    Handle::read(handle).map(|handle| handle.broker.into())
}

macro_rules! sets {
    ($($call:ident: |$own:ident| $set:expr;)*) => {
        $(impl OfOneSet for calls::$call {
            fn set(&self) -> Option<Cow<'_, str>> {
                let $own = self;
                $set
            }
        })*
    };
}

sets! {
    HeartbeatRequest: |_call| None;
    NotifyClientTerminationRequest: |_call| None;
    SyncLiteSubscriptionRequest: |_call| None;
    ReceiveMessageRequest: |call| of_queue(&call.message_queue);
    PullMessageRequest: |call| of_queue(&call.message_queue);
    UpdateOffsetRequest: |call| of_queue(&call.message_queue);
    GetOffsetRequest: |call| of_queue(&call.message_queue);
    QueryOffsetRequest: |call| of_queue(&call.message_queue);
    AckMessageRequest: |call| call.entries.first().and_then(|entry| of_handle(&entry.receipt_handle));
    ChangeInvisibleDurationRequest: |call| of_handle(&call.receipt_handle);
    ForwardMessageToDeadLetterQueueRequest: |call| of_handle(&call.receipt_handle);
    EndTransactionRequest: |call| transaction::set_of(&call.transaction_id).map(Cow::from);
    RecallMessageRequest: |call| recall::set_of(&call.recall_handle).map(Cow::from);
}

impl OfOneSet for calls::SendMessageRequest {
    fn set(&self) -> Option<Cow<'_, str>> {
        None
    }

    fn find_set(&self, here: &GrpcDoor, told: &BTreeSet<String>) -> Option<Cow<'_, str>> {
        let topic = self.messages.first()?.topic.as_ref()?.name.as_str();
        let group = message_group::of(&self.messages);
        let is_own = |set: &String| *set == here.set.config().name;
        // Only a message group may belong to a set that neither this process nor the connection knows.
        if group.is_none() && here.siblings.is_alone() && told.iter().all(is_own) {
            return None;
        }
        let set = match group {
            Some(group) => message_group::set_of(here, topic, group),
            // By the address the client has chosen the set. While that has no master or is read-only, another set takes the message.
            None if told.is_empty() && here.takes_sends(topic) => return None,
            None => here.any_with(topic),
        };
        let set = set.or_else(|| here.any_elsewhere(topic, group, told));
        set.map(Cow::from)
    }

    fn ordered_topic(&self) -> Option<&str> {
        message_group::of(&self.messages)?;
        Some(&self.messages.first()?.topic.as_ref()?.name)
    }
}

impl GrpcDoor {
    /// The door of the set that a call belongs to.
    ///
    /// # Errors
    /// The set does not run in this process. This is its name.
    pub fn door_of<Q: OfOneSet>(
        self: &Arc<Self>,
        request: &Request<Q>,
    ) -> Result<Arc<Self>, String> {
        let from = request.extensions().get::<ConnectionOrigin>();
        let told = from.map(|from| from.told.read());
        let none = BTreeSet::new();
        let told = told.as_deref().unwrap_or(&none);
        let config = self.set.config();
        let is_own = |set: &str| set == config.name;
        let is_decided = has_hopped(request.metadata()) && !is_undecided(request.metadata());
        if is_decided {
            return Ok(self.clone());
        }
        let set = request.get_ref().find_set(self, told);
        let Some(set) = set.filter(|set| !set.is_empty() && !is_own(set)) else {
            return Ok(self.clone());
        };
        // Offsets, handles and transaction ids mean something else in this set, even if it is the only one of its process.
        self.siblings.get(&set).ok_or_else(|| set.into_owned())
    }

    /// The sets of this process that a send to this set may go to: those of its cluster. A send names no set, and the process has
    /// one gRPC port. So if none of them has the topic, the send is meant for the other sets in the client's route.
    pub(super) fn doors_for(&self, topic: &str) -> Vec<Arc<Self>> {
        let mut doors = self.siblings.doors();
        let is_own = |door: &Arc<Self>| door.set.is_in_cluster_of(&self.set);
        if !doors.iter().all(is_own) {
            let has_topic = |door: &Arc<Self>| door.set.state().topic(topic).is_some();
            match doors.iter().any(|door| is_own(door) && has_topic(door)) {
                true => doors.retain(is_own),
                false => doors.retain(|door| door.set.shares_routes_with(&self.set)),
            }
        }
        doors
    }

    fn takes_sends(&self, topic: &str) -> bool {
        let set = &self.set;
        set.replica.hears_leader()
            && set.writable()
            && set
                .state()
                .topic(topic)
                .is_none_or(|topic| perm::is_writable(topic.perm))
    }

    /// A set that has the topic, those with more queues more often. Sets without a master are left out if there are
    /// others.
    fn any_with(&self, topic: &str) -> Option<String> {
        let doors = self.doors_for(topic);
        let queues = |door: &Arc<Self>| {
            let topic = door.set.state().topic(topic)?;
            let is_writable = perm::is_writable(topic.perm) && door.set.writable();
            is_writable.then(|| topic.write_queue_nums.max(1))
        };
        let with_queues = doors.iter().filter_map(|door| Some((door, queues(door)?)));
        let mut sets: Vec<_> = with_queues.collect();
        let has_leader = |door: &Arc<Self>| door.set.replica.hears_leader();
        if sets.iter().any(|(door, _)| has_leader(door)) {
            sets.retain(|(door, _)| has_leader(door));
        }
        let all = sets.iter().map(|(_, queues)| *queues);
        let mut nth = random_below(all.fold(0, i32::saturating_add));
        let chosen = sets.iter().find(|(_, queues)| {
            nth -= queues;
            nth < 0
        });
        chosen.map(|(door, _)| door.set.config().name.clone())
    }

    /// A set of another process that has the topic, among those that were `told` to the client.
    fn any_elsewhere(
        &self,
        topic: &str,
        group: Option<&str>,
        told: &BTreeSet<String>,
    ) -> Option<String> {
        let route = self.routes.known(topic)?;
        let is_there = |queues: &&QueueData| {
            perm::is_writable(queues.perm)
                && told.contains(&queues.broker_name)
                && !self.siblings.has(&queues.broker_name)
        };
        let sets = route.queue_datas.iter().filter(is_there);
        let sets: Vec<&String> = sets.map(|queues| &queues.broker_name).collect();
        let set = match group {
            Some(group) => message_group::among(sets, group),
            None => sets.get(random_below(sets.len() as i32) as usize).copied(),
        };
        set.cloned()
    }
}
