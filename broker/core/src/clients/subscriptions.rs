//! The subscriptions of a consumer group. Each one lasts as long as a member that has stated it.
//!
//! Members disagree while an application is rolled out. Then each pulls with its own filter, because an offset passes for
//! good what a filter leaves out. Versions cannot settle that: they come from the clients' clocks, in ms or in ns.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use ahash::{HashMap, HashSet};
use raftmq_remoting::body::SubscriptionData;

use crate::filter::{BY_CLASS, BadFilter, MessageFilter, TagFilter, is_tag_type};

/// Bytes of a subscription without its texts.
const SUBSCRIPTION_BYTES: usize = 512;
/// Bytes of a tag or its hash without its text.
const TAG_BYTES: usize = 48;
/// Bytes of the note that a member has stated a subscription.
const STATEMENT_BYTES: usize = 56;
/// After two heartbeat intervals, a member with another filter would have stated it, even on a new connection.
const AGREED_AFTER: Duration = Duration::from_secs(60);

static ALL_MESSAGES: LazyLock<Arc<Subscription>> =
    LazyLock::new(|| Arc::new(Subscription::new(SubscriptionData::default())));

/// Identifies the group member that sends a pull without an expression.
#[derive(Clone, Copy)]
pub struct Puller {
    /// The connection on which the pull has arrived. If a replica has forwarded it, that is not the member's.
    pub line: u64,
    pub remote: SocketAddr,
    /// The version of its subscription.
    pub version: i64,
    /// It names no other expression type than TAG.
    pub is_by_tags: bool,
}

/// A subscription to a topic.
#[derive(Clone)]
pub struct Subscription {
    /// It has the highest version that a member has stated for this filter.
    pub data: SubscriptionData,
    /// The filter, if the expression is valid.
    pub filter: Result<MessageFilter, BadFilter>,
}

/// Memory of a subscription with its filter, bytes.
pub(super) fn subscription_bytes(data: &SubscriptionData) -> usize {
    let tags: usize = data.tags_set.iter().map(|t| t.len() + TAG_BYTES).sum();
    let texts = data.topic.len() + 2 * data.sub_string.len() + data.expression_type.len();
    SUBSCRIPTION_BYTES + texts + tags + data.code_set.len() * TAG_BYTES
}

impl Subscription {
    pub(super) fn new(data: SubscriptionData) -> Self {
        let filter = if data.class_filter_mode {
            Err(BadFilter(BY_CLASS.to_owned()))
        } else if !is_tag_type(&data.expression_type) {
            MessageFilter::new(&data.expression_type, Some(&data.sub_string))
        } else if matches!(data.sub_string.as_str(), "" | "*") {
            Ok(MessageFilter::Tags(TagFilter::All))
        } else {
            let codes = data.code_set.iter().copied().collect();
            Ok(MessageFilter::Tags(TagFilter::of_codes(codes)))
        };
        Self { data, filter }
    }
}

/// How one member has stated a subscription.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Statement {
    version: i64,
    remote: SocketAddr,
}

/// One filter for a topic, with the members that have stated it, by connection.
struct Variant {
    subscription: Arc<Subscription>,
    members: HashMap<u64, Statement>,
    /// From then on the group counts as agreed on this filter, unless it has another one.
    agreed_at: Instant,
}

impl Variant {
    fn has_filter_of(&self, other: &SubscriptionData) -> bool {
        let own = &self.subscription.data;
        own.sub_string == other.sub_string
            && own.expression_type == other.expression_type
            && own.code_set == other.code_set
            && own.class_filter_mode == other.class_filter_mode
    }

    fn insert(&mut self, line: u64, statement: Statement) {
        if self.members.insert(line, statement) != Some(statement) {
            self.update_version();
        }
    }

    /// Returns whether other members are left.
    fn remove(&mut self, line: u64) -> bool {
        if self.members.remove(&line).is_some() {
            self.update_version();
        }
        !self.members.is_empty()
    }

    fn update_version(&mut self) {
        let highest = self.members.values().map(|one| one.version).max();
        if let Some(version) = highest.filter(|v| *v != self.subscription.data.sub_version) {
            Arc::make_mut(&mut self.subscription).data.sub_version = version;
        }
    }
}

/// Drops filters. The others do not count as agreed at once, because a dropped one's member may only have lost its connection.
fn retain(variants: &mut Vec<Variant>, keep: impl FnMut(&mut Variant) -> bool) {
    let before = variants.len();
    variants.retain_mut(keep);
    if variants.len() < before {
        for variant in variants {
            variant.agreed_at = Instant::now() + AGREED_AFTER;
        }
    }
}

fn newest(variants: &[Variant]) -> Option<&Arc<Subscription>> {
    let all = variants.iter().map(|variant| &variant.subscription);
    all.max_by_key(|subscription| subscription.data.sub_version)
}

/// The subscriptions of a group's present members, by topic.
#[derive(Default)]
pub(super) struct Subscriptions(BTreeMap<String, Vec<Variant>>);

impl Subscriptions {
    /// Replaces all subscriptions of a member. Returns whether the group has got or lost a topic.
    pub fn state(&mut self, line: u64, remote: SocketAddr, all: Vec<SubscriptionData>) -> bool {
        let named: HashSet<&str> = all.iter().map(|data| data.topic.as_str()).collect();
        let mut changed = self.withdraw(line, |topic| !named.contains(topic));
        for data in all {
            let variants = self.0.entry(data.topic.clone()).or_default();
            changed |= variants.is_empty();
            retain(variants, |one| one.has_filter_of(&data) || one.remove(line));
            let version = data.sub_version;
            let statement = Statement { version, remote };
            match variants.iter_mut().find(|one| one.has_filter_of(&data)) {
                Some(variant) => variant.insert(line, statement),
                None => variants.push(Variant {
                    subscription: Arc::new(Subscription::new(data)),
                    members: HashMap::from_iter([(line, statement)]),
                    agreed_at: Instant::now() + AGREED_AFTER,
                }),
            }
        }
        changed
    }

    /// Gives a client's new connection the subscriptions that it has stated on another one.
    pub fn inherit(&mut self, from: u64, line: u64, remote: SocketAddr) {
        for variant in self.0.values_mut().flatten() {
            if let Some(&Statement { version, .. }) = variant.members.get(&from) {
                variant.insert(line, Statement { version, remote });
            }
        }
    }

    /// Removes the subscriptions of a member that has left.
    pub fn leave(&mut self, line: u64) {
        self.withdraw(line, |_| true);
    }

    /// Returns whether the group has lost a topic.
    fn withdraw(&mut self, line: u64, is_withdrawn: impl Fn(&str) -> bool) -> bool {
        let before = self.0.len();
        self.0.retain(|topic, variants| {
            if is_withdrawn(topic) {
                retain(variants, |variant| variant.remove(line));
            }
            !variants.is_empty()
        });
        self.0.len() != before
    }

    /// The subscription that stands for the whole group: the one with the highest version.
    pub fn get(&self, topic: &str) -> Option<&Arc<Subscription>> {
        newest(self.0.get(topic)?)
    }

    /// The subscription for a pull, and the version in which it is known. The pull's member is recognized by its connection, its
    /// address or its version. The version is None if the pull has to wait for its member's heartbeat.
    pub fn for_pull(
        &self,
        topic: &str,
        puller: Puller,
    ) -> Option<(Arc<Subscription>, Option<i64>)> {
        let variants = self.0.get(topic)?;
        let newest = newest(variants)?;
        let highest = Some(newest.data.sub_version);
        if let [only] = variants.as_slice()
            && only.members.contains_key(&puller.line)
        {
            return Some((newest.clone(), highest));
        }
        let stated = |is_own: &dyn Fn(&Statement) -> bool| {
            variants.iter().find_map(|variant| {
                let own = variant.members.values().find(|one| is_own(one))?;
                let version = match variants.len() {
                    1 => highest,
                    _ => Some(own.version),
                };
                Some((variant.subscription.clone(), version))
            })
        };
        // Go's push consumer always names version 0 and the type TAG, and it cannot evaluate SQL92.
        let is_sql = |one: &Variant| !is_tag_type(&one.subscription.data.expression_type);
        let is_unversioned_sql = puller.version == 0 && variants.iter().any(is_sql);
        let own = stated(&|one| one.remote == puller.remote)
            .or_else(|| stated(&|one| !is_unversioned_sql && one.version == puller.version));
        if own.is_some() {
            return own;
        }
        // A forwarded pull comes from another port, so no heartbeat would identify its member. Go 2.1.1 and older need their own
        // filter even for tags, because they do not compare them again.
        if let [only] = variants.as_slice()
            && puller.version == 0
            && only.agreed_at <= Instant::now()
            && (only.members.values()).any(|one| one.remote.ip() == puller.remote.ip())
        {
            return Some((newest.clone(), highest));
        }
        // The member may have reconnected, and its filter is unknown until its next heartbeat.
        Some(if puller.is_by_tags && !is_unversioned_sql {
            // Clients compare the tags again.
            (ALL_MESSAGES.clone(), highest)
        } else {
            (newest.clone(), None)
        })
    }

    /// The different subscriptions of the members to a topic.
    pub fn all(&self, topic: &str) -> impl Iterator<Item = &Subscription> {
        self.0
            .get(topic)
            .into_iter()
            .flatten()
            .map(|variant| &*variant.subscription)
    }

    pub fn topics(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub fn has(&self, topic: &str) -> bool {
        self.0.contains_key(topic)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Their memory, bytes.
    pub fn bytes(&self) -> usize {
        let bytes = |one: &Variant| {
            subscription_bytes(&one.subscription.data) + one.members.len() * STATEMENT_BYTES
        };
        self.0.values().flatten().map(bytes).sum()
    }

    /// The memory that a member adds by stating these subscriptions, bytes.
    pub fn growth(&self, line: u64, all: &[SubscriptionData]) -> usize {
        let added = |data: &SubscriptionData| {
            let mut variants = self.0.get(&data.topic).into_iter().flatten();
            match variants.find(|variant| variant.has_filter_of(data)) {
                Some(variant) if variant.members.contains_key(&line) => 0,
                Some(_) => STATEMENT_BYTES,
                None => STATEMENT_BYTES + subscription_bytes(data),
            }
        };
        all.iter().map(added).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn join(group: &mut Subscriptions, host: u8, kind: &str, expression: &str) {
        let data = SubscriptionData {
            topic: "T".to_owned(),
            expression_type: kind.to_owned(),
            sub_string: expression.to_owned(),
            sub_version: 5,
            ..SubscriptionData::default()
        };
        group.state(host.into(), ([127, 0, 0, host], 1).into(), vec![data]);
    }

    fn pass_two_heartbeats(group: &mut Subscriptions) {
        for variant in group.0.values_mut().flatten() {
            variant.agreed_at -= AGREED_AFTER;
        }
    }

    #[test]
    fn a_forwarded_pull_of_go_gets_the_filter_on_which_its_group_agrees() {
        for (kind, own, other) in [("TAG", "a", "b"), ("SQL92", "a = 1", "b = 1")] {
            let is_filtered = |group: &Subscriptions, host: u8| {
                let puller = Puller {
                    line: 9,
                    remote: ([127, 0, 0, host], 2).into(),
                    version: 0,
                    is_by_tags: true,
                };
                let (subscription, version) = group.for_pull("T", puller).unwrap();
                version.is_some() && subscription.data.sub_string == own
            };
            let mut group = Subscriptions::default();
            join(&mut group, 1, kind, own);
            assert!(!is_filtered(&group, 1), "other members may be unknown");
            pass_two_heartbeats(&mut group);
            join(&mut group, 1, kind, own);
            assert!(is_filtered(&group, 1) && !is_filtered(&group, 2));

            join(&mut group, 2, kind, other);
            assert!(!is_filtered(&group, 1));
            group.leave(2);
            assert!(!is_filtered(&group, 1), "the other member may reconnect");
            pass_two_heartbeats(&mut group);
            assert!(is_filtered(&group, 1));
        }
    }
}
