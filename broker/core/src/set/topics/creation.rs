//! Topics and groups that are created because a client uses them. Only the leader creates them.
//!
//! Requests that need the same new topic share one proposal. A group is created in the background with RocketMQ's
//! defaults, and has them at once.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_raft::ProposeError;
use raftmq_remoting::body::{SubscriptionGroupConfig, TopicConfig};
use raftmq_remoting::json::Limits;
use raftmq_store::Command;

use super::new_queues::TopicChanges;
use crate::failure::{Failure, Reason, Refusal};
use crate::names;
use crate::set::BrokerSet;
use crate::task::boxed;

/// Creations under way at once; each is one small proposal.
const MAX_CREATIONS: usize = 4_096;

/// Requests that wait for one creation.
const MAX_WAITERS: usize = 8_192;

/// A name server refuses a larger table, and then drops the whole set from its routes. The difference is for creations under way, and
/// for the topics that the set makes for itself.
pub const MAX_TOPICS_OF_SET: usize = Limits::REGISTRATION.objects - 10_000;

/// A request that needs a topic. It gets [`Failure::Again`] when the topic exists.
type Waiter = Box<dyn FnOnce(Failure) + Send>;

/// Topics and groups being created.
#[derive(Default)]
pub struct Creations {
    topics: Mutex<HashMap<String, Vec<Waiter>>>,
    groups: Mutex<HashSet<String>>,
}

impl Creations {
    /// Whether a group is being created.
    pub fn is_creating_group(&self, name: &str) -> bool {
        self.groups.lock().contains(name)
    }
}

impl BrokerSet {
    /// # Errors
    /// The set cannot take so many further topics.
    pub fn check_room_for_topics(&self, new: usize) -> Result<(), Refusal> {
        if new == 0 || self.state().topic_count() + new <= MAX_TOPICS_OF_SET {
            return Ok(());
        }
        let remark = format!(
            "a set has at most {MAX_TOPICS_OF_SET} topics, retry topics included: delete unused topics and groups, or use another set"
        );
        Err(Refusal::new(Reason::Other, remark))
    }

    /// Creates a topic. `told` gets [`Failure::Again`] when it exists, or why it does not.
    pub fn create_topic(
        self: &Arc<Self>,
        config: TopicConfig,
        told: impl FnOnce(Failure) + Send + 'static,
    ) {
        if let Err(refusal) = self.check_room_for_topics(1) {
            return told(refusal.into());
        }
        let name = config.topic_name.clone();
        {
            let mut topics = self.creations.topics.lock();
            let room = match topics.get(&name) {
                Some(waiters) => waiters.len() < MAX_WAITERS,
                None => topics.len() < MAX_CREATIONS,
            };
            if !room {
                drop(topics);
                let remark = "[OVERLOAD]too many topics are being created";
                return told(Refusal::new(Reason::Busy, remark).into());
            }
            if let Some(waiters) = topics.get_mut(&name) {
                return waiters.push(Box::new(told));
            }
            topics.insert(name.clone(), vec![Box::new(told)]);
        }
        propose_topic(self, name, config);
    }

    /// Creates a topic in the background, for example the retry topic of a group that just came up.
    pub fn create_topic_soon(self: &Arc<Self>, config: TopicConfig) {
        let name = config.topic_name.clone();
        {
            let mut topics = self.creations.topics.lock();
            let has_room = topics.len() < MAX_CREATIONS && self.check_room_for_topics(1).is_ok();
            if topics.contains_key(&name) || !has_room {
                return;
            }
            topics.insert(name.clone(), Vec::new());
        }
        propose_topic(self, name, config);
    }

    /// The group's settings. A missing group is created in the background. None: that is not allowed, or the name is no
    /// group name.
    pub fn find_or_create_group(
        self: &Arc<Self>,
        name: &str,
    ) -> Option<Arc<SubscriptionGroupConfig>> {
        if let Some(config) = self.state().group(name) {
            return Some(config);
        }
        let allowed = self.config().auto_create_group || names::is_system_group(name);
        if !allowed || !names::is_group_name(name) {
            return None;
        }
        let config = default_group(name);
        // Followers answer with the defaults. The leader gets the same client's heartbeat, and creates the group.
        if self.leads() {
            create_group_soon(self, config.clone());
        }
        Some(Arc::new(config))
    }

    /// Whether a group exists or is being created.
    pub fn has_group(&self, name: &str) -> bool {
        self.state().group(name).is_some() || self.creations.is_creating_group(name)
    }
}

fn propose_topic(set: &Arc<BrokerSet>, name: String, config: TopicConfig) {
    let Some(_no_deletion) = set.deletion_lock.try_hold() else {
        let shared = set.clone();
        return drop(set.runtime.spawn(boxed(async move {
            drop(shared.deletion_lock.hold().await);
            if shared.state().topic(&name).is_none() {
                return propose_topic(&shared, name, config);
            }
            // An operator has created it meanwhile, and those settings stay.
            let waiters = shared.creations.topics.lock().remove(&name);
            waiters
                .into_iter()
                .flatten()
                .for_each(|waiter| waiter(Failure::Again));
        })));
    };
    let mut changes = TopicChanges::default();
    changes.put(set, config, &[]);
    let shared = set.clone();
    changes.propose(set, set.own_deadline(), move |result| {
        let waiters = shared.creations.topics.lock().remove(&name);
        let waiters = waiters.unwrap_or_default();
        let again =
            |waiters: Vec<Waiter>| waiters.into_iter().for_each(|told| told(Failure::Again));
        match result {
            Ok(_) => {
                tracing::info!(topic = %name, "created topic");
                if !waiters.is_empty() {
                    // A client that gets the first message's answer may ask for the route at once.
                    shared.when_registered(move || again(waiters));
                }
            }
            Err(Failure::Log(ProposeError::NotLeader(_) | ProposeError::WrongTerm)) => {
                again(waiters)
            }
            Err(failure) => {
                tracing::warn!(topic = %name, ?failure, "cannot create topic");
                waiters
                    .into_iter()
                    .for_each(|told| told(not_created(&failure)));
            }
        }
    });
}

/// The answer to a request that waited: nothing of it was stored, whether or not the topic was created.
fn not_created(failure: &Failure) -> Failure {
    match failure {
        Failure::Log(ProposeError::Busy) => {
            let remark = "[OVERLOAD]the topic cannot be created now";
            Refusal::new(Reason::Busy, remark).into()
        }
        Failure::Log(ProposeError::Unstorable(why)) => {
            Refusal::new(Reason::InvalidParameter, why.clone()).into()
        }
        _ => Failure::Nobody("the topic cannot be created now, try again"),
    }
}

/// A group's retry topic with so many queues. Messages are written to these, and read from the queues that it had before,
/// too. None: nothing has to change, or the group has no retry queues.
pub fn with_retry_queues(topic: &TopicConfig, queues: i32) -> Option<TopicConfig> {
    if queues <= 0 || (topic.write_queue_nums == queues && topic.read_queue_nums >= queues) {
        return None;
    }
    let mut config = topic.clone();
    config.write_queue_nums = queues;
    config.read_queue_nums = topic.read_queue_nums.max(queues);
    Some(config)
}

/// RocketMQ's defaults.
pub fn default_group(name: &str) -> SubscriptionGroupConfig {
    SubscriptionGroupConfig {
        group_name: name.to_owned(),
        ..Default::default()
    }
}

fn create_group_soon(set: &Arc<BrokerSet>, config: SubscriptionGroupConfig) {
    let name = config.group_name.clone();
    {
        let mut groups = set.creations.groups.lock();
        if groups.len() >= MAX_CREATIONS || !groups.insert(name.clone()) {
            return;
        }
    }
    let command = Command::PutGroup {
        config,
        now_ms: set.now_ms(),
    };
    let shared = set.clone();
    set.propose(vec![command], set.own_deadline(), move |result| {
        shared.creations.groups.lock().remove(&name);
        match result {
            Ok(()) => tracing::info!(group = %name, "created subscription group"),
            Err(failure) => {
                tracing::warn!(group = %name, ?failure, "cannot create subscription group")
            }
        }
    });
}

/// A topic that the broker creates by itself, with `queues` queues.
pub fn plain_topic(name: &str, queues: i32, permission: i32) -> TopicConfig {
    TopicConfig {
        topic_name: name.to_owned(),
        read_queue_nums: queues,
        write_queue_nums: queues,
        perm: permission,
        ..Default::default()
    }
}
