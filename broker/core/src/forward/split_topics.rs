//! A topic is *split* if its sets do not all share its message groups and ids, because they ran in different processes when they got
//! it. See [`crate::set::topics::topic_sets`].
//!
//! A change that would split a topic is refused. A topic that is split already can be changed, with a warning. So can one that a
//! RocketMQ broker has, too, because such a broker is drained into a further set.

use std::collections::BTreeSet;
use std::time::Duration;

use raftmq_remoting::body::{TopicConfig, TopicRouteData};
use raftmq_remoting::message::perm;

use super::routes::Routes;
use crate::failure::{Reason, Refusal};
use crate::set::BrokerSet;
use crate::set::duplicates::home_sets::{ById, HomeSets};
use crate::set::topics::fifo_sets::{ByGroup, FifoSets};
use crate::set::topics::topic_sets::{Spread, is_current};

/// The pause before another attempt of [`check`].
const RETRY: Duration = Duration::from_millis(100);

/// A field of a request that changes topics: all sets that get it, separated by commas. With it each of them refuses a split,
/// including the first, whose route does not show the others yet.
pub const TARGET_SETS: &str = "__RAFTMQ_TARGET_SETS";
/// A field of GET_TOPIC_CONFIG. If the request has it, the response has the [`partners`] in it, as a JSON array.
pub const PARTNERS: &str = "__RAFTMQ_PARTNERS";

/// The sets with which this one shares the message groups and ids of a topic. None: it takes no such messages of the topic.
pub fn partners(set: &BrokerSet, topic: &str) -> Option<BTreeSet<String>> {
    let config = set.state().topic(topic)?;
    if !set.writable() || !perm::is_writable(config.perm) || config.write_queue_nums == 0 {
        return None;
    }
    let by_group = FifoSets::stored(set, topic).map(|list| &list.partners | &list.sets);
    let by_id = HomeSets::stored(set, topic).map(|list| &list.partners | &list.sets);
    let lists = by_group.into_iter().chain(by_id);
    lists.reduce(|one, other| &one & &other)
}

/// The warning for a topic whose route has a writable set that is not among the [`partners`].
pub async fn warning(set: &BrokerSet, routes: &Routes, topic: &str) -> Option<String> {
    let partners = partners(set, topic)?;
    let own = set.config().name.clone();
    let route = routes.latest(topic).await?;
    let other = route.queue_datas.iter().find(|other| {
        perm::is_writable(other.perm)
            && other.write_queue_nums > 0
            && other.broker_name != own
            && !partners.contains(&other.broker_name)
    })?;
    Some(format!(
        "{own} and {} did not run in the same processes when they got {topic}, so a message group or a repeated send may be \
         stored in both. To avoid that, keep the topic on one set, or on sets that share their processes",
        other.broker_name
    ))
}

/// Whether a set has write queues of a topic whose messages choose their set.
pub(super) fn is_spread_in(set: &BrokerSet, topic: &str) -> bool {
    set.state().topic(topic).is_some_and(|config| {
        config.write_queue_nums > 0 && (ByGroup::applies(&config) || ById::applies(&config))
    })
}

/// Whether a change needs [`check`].
pub fn begins_to_spread(set: &BrokerSet, changed: &TopicConfig) -> bool {
    FifoSets::begins_with(set, changed) || HomeSets::begins_with(set, changed)
}

/// Whether a change gives a set its first write queues of a topic, which needs [`check_further_set`].
pub fn adds_set(set: &BrokerSet, changed: &TopicConfig) -> bool {
    let now = set.state().topic(&changed.topic_name);
    changed.write_queue_nums > 0 && now.is_none_or(|now| now.write_queue_nums == 0)
}

/// Checks a change with which a topic [begins to spread](begins_to_spread) its messages. `targets` are the [`TARGET_SETS`], and `held`
/// the sets of this process. It waits without a limit while no name server responds, or one of the topic's sets is starting here.
///
/// # Errors
/// The change would split the topic.
pub async fn check(
    set: &BrokerSet,
    routes: &Routes,
    changed: &TopicConfig,
    (targets, held): (&[String], &[String]),
) -> Result<(), Refusal> {
    let topic = &changed.topic_name;
    loop {
        if let Some(route) = routes.latest(topic).await {
            // Read before the partners, so that a set which gets ready meanwhile is not taken for a distant one.
            let starting = starting_sets(set, held);
            let others = other_sets(set, routes, changed, &route, targets).await;
            if let Some(other) = others.iter().find(|other| !starting.contains(other)) {
                return Err(refusal(set, other, topic));
            } else if others.is_empty() {
                return Ok(());
            }
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Checks a topic that [comes to this set](adds_set) without the attributes that spread it in the sets `spread_in`.
///
/// # Errors
/// The change would split the topic.
pub fn check_further_set(
    set: &BrokerSet,
    topic: &str,
    spread_in: &BTreeSet<String>,
) -> Result<(), Refusal> {
    if spread_in.is_empty() {
        return Ok(());
    }
    let partners =
        &FifoSets::possible_partners(set, topic) | &HomeSets::possible_partners(set, topic);
    let other = spread_in.difference(&partners).next();
    other.map_or(Ok(()), |other| Err(refusal(set, other, topic)))
}

/// The refusal for a [`check`] that has not ended in time.
pub fn undecided() -> Refusal {
    let remark = "it is unknown whether the topic's sets can share its message groups and ids, because no name server responds or \
                  one of these sets is starting: try again";
    Refusal::new(Reason::Unavailable, remark)
}

/// The sets of this process whose members it does not know yet.
fn starting_sets<'a>(set: &BrokerSet, held: &'a [String]) -> Vec<&'a String> {
    let mut ready = set.siblings();
    ready.retain(|set| is_current(set) && !set.replica.role().voters.is_empty());
    let is_starting = |name: &&String| ready.iter().all(|set| set.config().name != **name);
    held.iter().filter(is_starting).collect()
}

/// The sets of RaftMQ that would take messages of the changed topic, and not share them with this one.
async fn other_sets(
    set: &BrokerSet,
    routes: &Routes,
    changed: &TopicConfig,
    route: &TopicRouteData,
    targets: &[String],
) -> BTreeSet<String> {
    let topic = &changed.topic_name;
    let by_group = ByGroup::applies(changed).then(|| FifoSets::possible_partners(set, topic));
    let by_id = ById::applies(changed).then(|| HomeSets::possible_partners(set, topic));
    let routed = (route.queue_datas.iter()).filter(|queues| queues.write_queue_nums > 0);
    let all = routed.map(|queues| &queues.broker_name).chain(targets);
    let lacks = |name: &&String| (by_group.iter().chain(&by_id)).any(|list| !list.contains(*name));
    let mut others = BTreeSet::from_iter(all.filter(lacks).cloned());
    for broker in &route.broker_datas {
        if others.contains(&broker.broker_name) {
            if routes.runs_raftmq(broker).await != Some(false) {
                // One is enough for a refusal, and each further query could take a second.
                break;
            }
            others.remove(&broker.broker_name);
        }
    }
    others
}

fn refusal(set: &BrokerSet, other: &str, topic: &str) -> Refusal {
    let remark = format!(
        "{topic} cannot have message groups or duplicate.window while both {} and {other} take its messages, because these sets do \
         not run in the same processes. Keep it in one set: use mqadmin updateTopic -b SET, after -w 0 in any other set that has it",
        set.config().name
    );
    Refusal::new(Reason::IllegalOperation, remark)
}
