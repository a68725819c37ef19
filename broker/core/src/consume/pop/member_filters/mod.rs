//! The filters of a group's members for a topic.
//!
//! The members share the group's offsets, and their filters differ during a rollout. So a pop stops at a message that only
//! another member wants, instead of moving the offset over it. A filter reserves its messages:
//!
//! - while its member is connected, however long that takes. [`crate::consume::stuck_queues`] reports a long wait.
//! - for [`RESERVATION`] after its last pop or connection. A simple consumer's receive at another set counts, too.
//! - for [`INHERITED_RESERVATION`] under a new leader. For that, filters that differ are stored. A set that is new to the group
//!   takes them from the other sets, because members connect to it only with their next route.
//!
//! After that the filter has departed. Its messages are skipped, and counted ([`super::skipped`]). For that, all known
//! filters are stored, too: a group may stop, and return with another filter at another leader.

mod group;

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ahash::RandomState;
use parking_lot::Mutex;
use raftmq_store::Command;
use raftmq_store::group_member::is_member;

use super::Pops;
use super::proposed::GroupTopic;
use super::request::PopPurpose;
use super::waiting::WaitingPop;
use crate::consume::account::Account;
use crate::filter::{Expression, MessageFilter};
use crate::set::group_starts::pair_key;
use crate::set::per_term::PerTerm;
use crate::set::{AwaitedMessages, BrokerSet};
use group::{Group, MAX_IN_GROUP, Wait, is_recent, overflow_mark};

/// A waiting pop is in a round every few seconds.
const RESERVATION: Duration = Duration::from_secs(30);
/// A client needs about 30 s to leave a machine that has lost power, and as long again for its next route or heartbeat.
pub(super) const INHERITED_RESERVATION: Duration = Duration::from_secs(90);
/// Filters of all groups, and the bytes of their expressions.
const MAX_FILTERS: usize = 50_000;
const MAX_BYTES: usize = 16 << 20;
/// The key is [`pair_key`], and the value a JSON list of expressions.
const NAMESPACE: &str = "raftmq.pops.filters";
/// The same for all known filters of a group, also a sole one and departed ones.
const KNOWN_NAMESPACE: &str = "raftmq.pops.knownFilters";
/// In place of a longer list, only [`overflow_mark`] is stored.
const MAX_STORED_BYTES: usize = 64 << 10;

/// The filters of a group's members in one round. Both lists are empty if the group has only one.
#[derive(Default)]
pub(super) struct RoundFilters {
    /// No pop passes their messages.
    pub reserving: Vec<MessageFilter>,
    /// A pop counts their messages that it passes. Those of members that read only assigned queues are here, too.
    pub departed: Vec<MessageFilter>,
}

/// A message at which a pop has stopped, with the filter that reserves it.
pub(super) struct AwaitedMessage {
    pub topic: String,
    pub queue_id: i32,
    pub offset: i64,
    pub filter: MessageFilter,
}

/// The groups that have popped lately in this term.
pub struct MemberFilters {
    groups: Mutex<PerTerm<HashMap<GroupTopic, Group, RandomState>>>,
    account: Arc<Account>,
}

impl Default for MemberFilters {
    fn default() -> Self {
        Self {
            groups: Mutex::default(),
            account: Account::new(MAX_FILTERS, MAX_BYTES),
        }
    }
}

impl MemberFilters {
    /// Notes where a round has stopped.
    pub(super) fn note_awaited(&self, of: &GroupTopic, messages: Vec<AwaitedMessage>) {
        if let Some(group) = self.groups.lock().latest_mut().get_mut(of) {
            for one in messages {
                let (offset, filter, at) = (one.offset, one.filter, Instant::now());
                (group.waits).insert((one.topic, one.queue_id), Wait { offset, filter, at });
            }
        }
    }
}

fn client_hash(client_id: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(client_id)
}

/// The expression of a filter's type and text. None: it is invalid.
fn valid_expression(filter: Option<&(String, String)>) -> Option<Expression> {
    let expression = filter.map(|(kind, text)| Expression::new(kind, text));
    Some(expression.unwrap_or_default()).filter(|one| one.filter().is_ok())
}

fn delete(namespace: &str, key: String) -> Command {
    let namespace = namespace.to_owned();
    Command::DeleteKv { namespace, key }
}

fn stored_filters(
    set: &BrokerSet,
    namespace: &str,
    (group, topic): &GroupTopic,
) -> Vec<Expression> {
    let json = set.state().kv(namespace, &pair_key(group, topic));
    json.and_then(|json| serde_json::from_str(&json).ok())
        .unwrap_or_default()
}

impl Pops {
    /// Notes the pops of a round, and returns the filters of the group's members.
    pub(super) fn member_filters(
        &self,
        of: &GroupTopic,
        term: u64,
        pops: &[WaitingPop],
    ) -> RoundFilters {
        let takers = pops
            .iter()
            .filter(|pop| pop.request.purpose == PopPurpose::Take)
            .map(|pop| (&pop.expression, pop.request.queue_id));
        // A broadcasting member shares its offsets with nobody.
        match takers.clone().next().is_none() || is_member(&of.0) {
            true => RoundFilters::default(),
            false => self.note_filters(of, term, takers),
        }
    }

    /// The term in which this replica notes a group's filters for a request that is not a checked pop. None: it notes none.
    fn term_for_filters(&self, group: &str, topic: &str) -> Option<u64> {
        let term = self.set.replica.role().term;
        let has_topic = self.set.state().topic(topic).is_some();
        (self.set.lease().is_ok() && has_topic && !is_member(group)).then_some(term)
    }

    /// Renews the reservation of a member that receives from another set. `filter` has the type and the text.
    pub fn renew_filter(&self, group: &str, topic: &str, filter: Option<&(String, String)>) {
        if let Some(term) = self.term_for_filters(group, topic)
            && let Some(expression) = valid_expression(filter)
        {
            let of = (group.into(), topic.into());
            self.note_filters(&of, term, [(&expression, -1)].into_iter());
        }
    }

    /// Notes the filter of a connected client that states no subscriptions, so that it counts like a stated one.
    pub fn note_unstated_filter(
        &self,
        group: &str,
        topic: &str,
        client_id: &str,
        filter: Option<&(String, String)>,
    ) {
        if let Some(term) = self.term_for_filters(group, topic)
            && let Some(expression) = valid_expression(filter)
        {
            self.with_group(&(group.into(), topic.into()), term, |group, now| {
                group.note_receiver(&expression, client_hash(client_id), now);
            });
        }
    }

    /// The filters that a group's connected members have stated.
    fn stated_filters(&self, (group, topic): &GroupTopic) -> Vec<Expression> {
        let mut all = self.clients.expressions(group, topic, MAX_IN_GROUP + 1);
        if let Some(further) = all.get_mut(MAX_IN_GROUP) {
            *further = overflow_mark();
        }
        all
    }

    /// None: a later term has begun.
    fn with_group<T>(
        &self,
        of: &GroupTopic,
        term: u64,
        work: impl FnOnce(&mut Group, Instant) -> T,
    ) -> Option<T> {
        let (mut groups, now) = (self.filters.groups.lock(), Instant::now());
        let groups = groups.enter(term)?;
        let load = || {
            let mut group = Group::new(self.filters.account.clone(), now);
            let (stored, inherited) = (
                stored_filters(&self.set, NAMESPACE, of),
                self.inherited_filters(of),
            );
            group.renew(stored.iter().chain(&inherited), now, INHERITED_RESERVATION);
            group.stored = stored;
            let known = stored_filters(&self.set, KNOWN_NAMESPACE, of);
            group.renew(known.iter(), now, Duration::ZERO);
            group.stored_known = known;
            group
        };
        if groups.len() < MAX_FILTERS || groups.contains_key(of) {
            return Some(work(groups.entry(of.clone()).or_insert_with(load), now));
        }
        // Without room, the connected members still count. Stored filters would be loaded anew for ever.
        let mut group = Group::new(self.filters.account.clone(), now);
        group.stored_known = stored_filters(&self.set, KNOWN_NAMESPACE, of);
        Some(work(&mut group, now))
    }

    /// `pops` has the filter and the queue of each pop.
    fn note_filters<'a>(
        &self,
        of: &GroupTopic,
        term: u64,
        pops: impl Iterator<Item = (&'a Expression, i32)> + Clone,
    ) -> RoundFilters {
        let stated = self.stated_filters(of);
        let note = |group: &mut Group, now: Instant| {
            let popped = pops.clone().map(|(expression, _)| expression);
            group.renew(
                Vec::from_iter(popped).into_iter().chain(&stated),
                now,
                RESERVATION,
            );
            pops.for_each(|(expression, queue_id)| group.note_pop(expression, queue_id, now));
            let differing = group.differing(now);
            if differing != group.stored {
                self.store_filters(NAMESPACE, of, term, &differing);
                group.stored = differing;
            }
            if !group.known().eq(&group.stored_known) {
                group.stored_known = group.known().cloned().collect();
                self.store_filters(KNOWN_NAMESPACE, of, term, &group.stored_known);
            }
            group.for_round(now)
        };
        self.with_group(of, term, note).unwrap_or_default()
    }

    pub(super) fn awaited_messages(&self) -> AwaitedMessages {
        let (groups, mut all) = (self.filters.groups.lock(), HashMap::new());
        for ((name, _), group) in groups.latest() {
            for ((topic, queue_id), wait) in &group.waits {
                if self.set.state().offset(name, topic, *queue_id) == Some(wait.offset) {
                    let filter = match group.expression_of(&wait.filter) {
                        Some(expression) => format!("{:.200}", expression.text()),
                        None => "unknown, because the members have too many filters".to_owned(),
                    };
                    all.insert(
                        (name.to_string(), topic.clone(), *queue_id, wait.offset),
                        filter,
                    );
                }
            }
        }
        all
    }

    /// The filters that other sets have stored, if the group has consumed nothing here. Later, sets would keep reviving each
    /// other's outdated filters.
    fn inherited_filters(&self, of: &GroupTopic) -> Vec<Expression> {
        let (set, (group, topic)) = (&self.set, of);
        let has_consumed =
            |id| set.state().offset(group, topic, id) > Some(set.queue_range(topic, id).0);
        if set.read_queues(topic).any(has_consumed) {
            return Vec::new();
        }
        let others = set.others_in_routes().into_iter();
        others
            .flat_map(|other| stored_filters(&other, NAMESPACE, of))
            .collect()
    }

    /// Whether the members of a group have different filters for a topic. A follower knows it from the log.
    pub fn have_different_filters(&self, group: &str, topic: &str) -> bool {
        if self
            .set
            .state()
            .kv(NAMESPACE, &pair_key(group, topic))
            .is_some()
        {
            return true;
        }
        let groups = self.filters.groups.lock();
        let group = groups.latest().get(&(group.into(), topic.into()));
        group.is_some_and(|group| !group.differing(Instant::now()).is_empty())
    }

    /// Follows the connections of a group's members between its rounds. Returns whether the group is still needed.
    fn sweep_group(&self, of: &GroupTopic, group: &mut Group, now: Instant) -> bool {
        let (set, (name, topic)) = (&self.set, of);
        group.waits.retain(|_, wait| is_recent(wait.at, now));
        if group.has_receivers() {
            let members = self.clients.members(name).into_iter();
            let unstated = members.filter(|one| one.wants.is_empty() && one.may_consume(topic));
            let connected: HashSet<u64> = unstated.map(|one| client_hash(&one.client_id)).collect();
            group.retain_receivers(|client| connected.contains(&client), now);
        }
        if group.has_several(now) {
            group.renew(self.stated_filters(of).iter(), now, RESERVATION);
            let end = |id| set.queue_range(topic, id).1;
            let has_passed = |ends: &[i64]| {
                let offset = |id| set.state().offset(name, topic, id).unwrap_or(0);
                (0..).zip(ends).all(|(id, end)| offset(id) >= *end)
            };
            group.forget_departed(
                || set.read_queues(topic).map(end).collect(),
                has_passed,
                now,
            );
        }
        is_recent(group.popped, now) || group.has_several(now) || group.has_receivers()
    }

    /// Returns the groups that have popped lately, with the time of their last round. Forgets those that are not needed.
    pub(super) fn sweep_filters(&self) -> Vec<(GroupTopic, Instant)> {
        let (mut groups, now) = (self.filters.groups.lock(), Instant::now());
        (groups.latest_mut()).retain(|of, group| self.sweep_group(of, group, now));
        let recent = groups
            .latest()
            .iter()
            .filter(|(_, group)| is_recent(group.popped, now));
        recent
            .map(|(of, group)| (of.clone(), group.popped))
            .collect()
    }

    fn store_filters(
        &self,
        namespace: &str,
        of: &GroupTopic,
        term: u64,
        expressions: &[Expression],
    ) {
        let key = pair_key(&of.0, &of.1);
        let json = |all: &[Expression]| serde_json::to_string(all).ok();
        let value = json(expressions).filter(|value| value.len() <= MAX_STORED_BYTES);
        let command = match value.or_else(|| json(&[overflow_mark()])) {
            Some(value) if !expressions.is_empty() => Command::PutKv {
                namespace: namespace.to_owned(),
                key,
                value,
            },
            _ => delete(namespace, key),
        };
        self.set
            .write(self.set.entry(term, Vec::new(), vec![command]), drop);
    }

    /// The commands that remove the stored filters of groups whose members no longer differ, although no round has noticed that,
    /// and the known filters of groups that have no offset in their topic any more.
    pub(super) fn expired_filters(&self) -> Vec<Command> {
        let is_used = |key: &str| {
            let (name, topic) = key.split_once(' ').unwrap_or_default();
            let mut groups = self.filters.groups.lock();
            match groups.latest_mut().get_mut(&(name.into(), topic.into())) {
                Some(group) => {
                    if group.differing(Instant::now()).is_empty() {
                        group.stored.clear();
                    }
                    !group.stored.is_empty()
                }
                None => self.clients.subscription(name, topic).is_some(),
            }
        };
        let has_offset = |key: &str| {
            let (name, topic) = key.split_once(' ').unwrap_or_default();
            let state = self.set.state();
            state.group(name).is_some() && state.offset(name, topic, 0).is_some()
        };
        let unused = |namespace: &'static str, is_used: &dyn Fn(&str) -> bool| {
            let mut rows = self.set.state().kvs(namespace);
            rows.retain(|(key, _)| !is_used(key));
            Vec::from_iter(rows.into_iter().map(|(key, _)| delete(namespace, key)))
        };
        let mut commands = unused(NAMESPACE, &is_used);
        commands.extend(unused(KNOWN_NAMESPACE, &has_offset));
        commands
    }
}
