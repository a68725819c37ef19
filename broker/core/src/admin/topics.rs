//! Topics: create, change, delete.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use raftmq_remoting::body::{DUPLICATE_WINDOW, TopicConfig};
use raftmq_remoting::message::{StoredRecord, perm};
use raftmq_store::{Command, version};
use raftmq_tiered::retention::{forget_dead_letters, keep_dead_letters, note_reserve_time};

use super::attributes::{self, OF_TOPICS};
use super::reserve_time;
use crate::clients::Clients;
use crate::failure::{Failure, Reason, Refusal};
use crate::filter::retried_by;
use crate::names;
use crate::set::BrokerSet;
use crate::set::duplicates::home_sets::HomeSets;
use crate::set::read::lookup::{Queued, read_local};
use crate::set::topics::new_queues::TopicChanges;
use crate::set::topics::retry_topics::{self, Removal};
use crate::set::topics::{deleted_topics, deletions, fewer_queues, fifo_sets};
use crate::set::write::evidence::Confirmed;

/// Queues of one topic. Each queue has files at every replica.
pub const MAX_QUEUES: i32 = 65_536;

/// Topics in one request, which bounds an entry's size.
const MAX_TOPICS: usize = 4_096;

fn check(set: &BrokerSet, config: &TopicConfig) -> Result<(), Refusal> {
    let invalid = |remark: String| Err(Refusal::new(Reason::InvalidParameter, remark));
    let name = &config.topic_name;
    if let Err(why) = names::check_topic(name) {
        return invalid(why.to_owned());
    }
    if names::is_system_topic(&set.config(), name) {
        return invalid(format!("The topic[{name}] is conflict with system topic."));
    }
    for queues in [config.read_queue_nums, config.write_queue_nums] {
        if !(0..=MAX_QUEUES).contains(&queues) {
            return invalid(format!(
                "{queues} queues: the number must be from 0 to {MAX_QUEUES}"
            ));
        }
    }
    if !perm::is_valid(config.perm) {
        return invalid(format!("perm {} is not from 0 to 7", config.perm));
    }
    Ok(())
}

/// Whether every member of the set knows an attribute that exists from this set version on.
pub(super) fn members_know(set: &BrokerSet, attribute: &str, since: u32) -> Result<(), Failure> {
    if set.state().set_version() >= since {
        return Ok(());
    }
    if set.replica.is_being_upgraded() {
        // As every new set, in its first moments.
        return Err(Failure::NoLease);
    }
    let remark = format!(
        "{attribute}: all members of this set must run a program that knows it first, \
         and then the set be upgraded: mqadmin finalizeUpgrade"
    );
    Err(Refusal::new(Reason::Other, remark).into())
}

/// Refuses `duplicate.window` on topics whose messages keep their unique id on purpose when they are stored again.
fn check_duplicate_window(set: &BrokerSet, topic: &str) -> Result<(), Failure> {
    if names::is_retry_topic(topic) || names::is_dlq_topic(topic) {
        let remark = format!(
            "{DUPLICATE_WINDOW} cannot be set on the retry or dead letter topic {topic}: \
             set it on the topic that producers send to"
        );
        return Err(Refusal::new(Reason::InvalidParameter, remark).into());
    }
    members_know(set, DUPLICATE_WINDOW, version::DUPLICATE_WINDOW)
}

fn check_groups(groups: &[String]) -> Result<(), Refusal> {
    let Some(group) = groups.iter().find(|group| !names::is_group_name(group)) else {
        return Ok(());
    };
    let remark = format!("no consumer group can have the name {group:?}");
    Err(Refusal::new(Reason::InvalidParameter, remark))
}

/// The attributes of a topic in a request.
pub enum TopicAttributes {
    /// Changes as text: `+key=value,-key`.
    Changes(String),
    /// All attributes, in the topic's settings. Keys may have a sign.
    Whole,
}

impl TopicAttributes {
    /// The attributes that a topic has after a request with these settings.
    ///
    /// # Errors
    /// An attribute is invalid, or cannot be changed.
    pub fn applied(
        &self,
        set: &BrokerSet,
        config: &TopicConfig,
    ) -> Result<BTreeMap<String, String>, Refusal> {
        let current = set.state().topic(&config.topic_name);
        let current = current.as_ref().map(|c| &c.attributes);
        let mixed = set.config().mixed_message_type;
        match self {
            Self::Changes(text) => attributes::alter(OF_TOPICS, current, text, mixed),
            Self::Whole => attributes::from_map(OF_TOPICS, current, &config.attributes, mixed),
        }
    }
}

/// Creates or changes topics, all or none. `done` runs when the name servers have them.
///
/// `consumers` are groups that consume the topics in other sets.
pub fn put(
    set: &Arc<BrokerSet>,
    topics: Vec<(TopicConfig, TopicAttributes)>,
    consumers: &[String],
    deadline: Instant,
    done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
) {
    put_with_consumers(set, topics, |_| consumers, deadline, done);
}

/// As [`put`], with the groups of each topic.
pub fn put_with_consumers<'a>(
    set: &Arc<BrokerSet>,
    topics: Vec<(TopicConfig, TopicAttributes)>,
    consumers: impl Fn(&str) -> &'a [String],
    deadline: Instant,
    done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
) {
    if topics.is_empty() {
        return done(set.nothing_to_change());
    }
    if topics.len() > MAX_TOPICS {
        let remark = format!("at most {MAX_TOPICS} topics in one request");
        return done(Err(Refusal::new(Reason::InvalidParameter, remark).into()));
    }
    let is_new = |name: &&String| set.state().topic(name).is_none();
    let names = topics.iter().map(|(config, _)| &config.topic_name);
    if let Err(refusal) = set.check_room_for_topics(names.filter(is_new).count()) {
        return done(Err(refusal.into()));
    }
    let mut entry = TopicChanges::default();
    let checked = topics.into_iter().try_for_each(|(mut config, attributes)| {
        check(set, &config)?;
        config.attributes = attributes.applied(set, &config)?;
        let changes = match &attributes {
            TopicAttributes::Changes(text) => text.as_str(),
            TopicAttributes::Whole => "",
        };
        if config.keeps_batches() {
            members_know(set, "queue.type=BatchCQ", version::INNER_BATCHES)?;
        }
        if config.attributes.contains_key(DUPLICATE_WINDOW) {
            check_duplicate_window(set, &config.topic_name)?;
        }
        for (group, messages) in fewer_queues::unconsumed(set, &config) {
            tracing::warn!(
                topic = config.topic_name,
                group,
                messages,
                "fewer read queues hide messages that a group has not consumed: raise readQueueNums again to deliver them"
            );
        }
        let commands = &mut entry.commands;
        commands.extend(fifo_sets::with_change(set, &config));
        commands.extend(reserve_time::with_change(set, &config, changes));
        commands.extend(HomeSets::with_change(set, &config));
        let groups = consumers(&config.topic_name);
        check_groups(groups)?;
        entry.put(set, config, groups);
        Ok(())
    });
    match checked {
        Ok(()) => entry.propose(set, deadline, set.after_registration(done)),
        Err(failure) => done(Err(failure)),
    }
}

/// The warning for a change that is not made yet, if its fewer read queues hide messages that a group has not consumed.
pub fn hiding_warning(set: &BrokerSet, changed: &TopicConfig) -> Option<String> {
    let groups = fewer_queues::unconsumed(set, changed);
    let (group, messages) = groups.iter().max_by_key(|(_, messages)| *messages)?;
    let others = match groups.len() {
        1 => String::new(),
        count => format!(", the most of {count} groups"),
    };
    Some(format!(
        "the fewer read queues of {} hide unconsumed messages ({messages} for the group {group}{others}): raise readQueueNums \
         again to deliver them",
        changed.topic_name
    ))
}

/// The topics in a request, each once.
///
/// # Errors
/// They are too many.
pub fn distinct(topics: Vec<String>) -> Result<BTreeSet<String>, Refusal> {
    let topics = BTreeSet::from_iter(topics);
    match topics.len() > MAX_TOPICS {
        true => Err(Refusal::new(
            Reason::InvalidParameter,
            format!("at most {MAX_TOPICS} topics in one request"),
        )),
        false => Ok(topics),
    }
}

/// Whether a group has messages in flight in a POP retry topic, or unread ones. Only the next one of each queue is read, because a
/// group stores no more retries in a topic once another group shares it.
fn has_retries_in(set: &BrokerSet, group: &str, topic: &str) -> bool {
    let state = set.state();
    let is_foreign = |record: StoredRecord<'_>| retried_by(&record).is_some_and(|by| by != group);
    let queues = state.topic(topic).map_or(0, |one| one.read_queue_nums);
    (0..queues).any(|queue_id| {
        if state.popped().in_flight(group, topic, queue_id) > 0 {
            return true;
        }
        let (min, max) = set.queue_range(topic, queue_id);
        let next = state.offset(group, topic, queue_id).unwrap_or(min).max(min);
        if next >= max {
            return false;
        }
        match read_local(set, topic, queue_id, next) {
            Ok(Queued::Local(bytes)) => !StoredRecord::parse(&bytes).is_ok_and(is_foreign),
            _ => true,
        }
    })
}

/// Deletes topics together with the retry topics of consumers that popped from them: all or none.
pub fn delete(
    set: &Arc<BrokerSet>,
    clients: &Clients,
    topics: BTreeSet<String>,
    deadline: Instant,
    done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
) {
    let refused = |remark: String| Err(Refusal::new(Reason::InvalidParameter, remark).into());
    let state = set.state();
    // A new set gets its version in a moment. An upgrade may take days, so the deletion waits only for a part of its time.
    let may_wait = Instant::now() + set.config().ack_timeout() / 2 < deadline;
    if state.set_version() == version::FIRST && set.replica.is_being_upgraded() && may_wait {
        return done(Err(Failure::NoLease));
    }
    let mut consumers = BTreeSet::new();
    for topic in &topics {
        if topic.trim().is_empty() {
            return done(refused("The specified topic is blank.".to_owned()));
        }
        if names::is_system_topic(&set.config(), topic) {
            return done(refused(format!(
                "The topic[{topic}] is conflict with system topic."
            )));
        }
        // Tools delete `%RETRY%a_b` with the group `a_b`, but it may hold the retries that the group `a` has of the topic `b`.
        for (group, origin) in retry_topics::popping_groups(state, topic) {
            if !topics.contains(origin) && has_retries_in(set, group, topic) {
                let remark = format!(
                    "{topic} has retries that the group {group} has not finished. To give them up: mqadmin \
                     skipAccumulatedMessage -g '{group}' -t '{topic}'"
                );
                return done(Err(Refusal::new(Reason::IllegalOperation, remark).into()));
            }
        }
        let groups = state.groups_with_offsets(topic).into_iter();
        consumers.extend(groups.map(|group| (group, topic.clone())));
    }
    let mut running = BTreeMap::new();
    for topic in topics.iter().filter(|topic| state.topic(topic).is_some()) {
        let mut groups = state.groups_with_offsets(topic);
        groups.retain(|group| {
            clients.may_be_running(group) && !clients.has_unsubscribed(group, topic)
        });
        // A consumer has offsets in its memory before its first commit. Broadcasting groups must not get any here.
        let online = clients.groups_of_topic(topic).into_iter();
        groups.extend(online.filter(|group| clients.is_clustering(group) && set.has_group(group)));
        groups.sort_unstable();
        groups.dedup();
        running.insert(topic.clone(), groups);
    }
    let has_unknown_consumer = clients.has_unknown_consumer();
    let is_read = |topic: &str| {
        has_unknown_consumer
            || !clients.groups_of_topic(topic).is_empty()
            || clients.is_pulled(topic)
    };
    let has_consumers = |topic: &str| {
        (running.get(topic)).is_some_and(|groups| !groups.is_empty() || is_read(topic))
    };
    let retries = Removal::of(set, &consumers);
    consumers.retain(|(group, _)| !topics.contains(&names::dlq_topic(group)));
    let mut commands = keep_dead_letters(state, &consumers);
    commands.extend(deletion(set, topics, retries, has_consumers));
    if commands.is_empty() {
        return done(set.nothing_to_change());
    }
    commands.extend(deleted_topics::record(set, &running));
    let unused = deletions::kept_for_consumers(state)
        .filter(|topic| deleted_topics::groups(set, topic).is_empty() && !is_read(topic));
    deletions::commit(
        set,
        commands,
        unused.collect(),
        deadline,
        set.after_registration(done),
    );
}

/// The commands that delete these topics and retries.
pub(super) fn deletion(
    set: &BrokerSet,
    mut gone: BTreeSet<String>,
    retries: Removal,
    has_consumers: impl Fn(&str) -> bool,
) -> Vec<Command> {
    let state = set.state();
    gone.extend(retries.topics);
    gone.retain(|t| state.topic(t).is_some());
    let mut offsets = retries.offsets;
    offsets.retain(|one| !gone.contains(&one.topic));
    let now_ms = set.now_ms();
    let forget = |topic: &String| [fifo_sets::forget(set, topic), HomeSets::forget(set, topic)];
    let mut commands: Vec<_> = gone.iter().flat_map(forget).flatten().collect();
    let forget = |topic: &String| note_reserve_time(state, topic, None);
    commands.extend(gone.iter().filter_map(forget));
    commands.extend(forget_dead_letters(state, &gone));
    let ends = |topic: &String| deletions::record_ends(set, topic, has_consumers(topic));
    commands.extend(gone.iter().filter_map(ends));
    let delete = |topic| Command::DeleteTopic { topic, now_ms };
    commands.extend(gone.into_iter().map(delete));
    if !offsets.is_empty() {
        let reset = false;
        commands.push(Command::AssignOffsets { offsets, reset });
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_names_so_many_topics_at_most() {
        let named = |topics: usize| (0..topics).map(|n| n.to_string());
        let twice = named(MAX_TOPICS).chain(named(MAX_TOPICS)).collect();
        assert_eq!(distinct(twice).map_or(0, |all| all.len()), MAX_TOPICS);
        assert!(distinct(named(MAX_TOPICS + 1).collect()).is_err());
    }
}
