//! The groups' pages.

use std::collections::BTreeMap;
use std::sync::Arc;

use raftmq_broker_core::admin::views::board::GroupNumbers;
use raftmq_broker_core::admin::views::details::AskDetails;
use raftmq_broker_core::admin::views::group_view::{
    AskGroup, GroupEvent, GroupHere, GroupMember, GroupQueue, GroupSettings,
};
use raftmq_broker_core::admin::views::values::{Big, Known, Maybe, answers};
use raftmq_broker_core::names;
use raftmq_remoting::clock::machine_ms;

use super::asked::{Asked, MissingSet, Reply};
use super::each::ask_each;
use super::merged::{Group, Merged, OF_LISTS};
use super::ordered::{self, Number};
use super::reply::Problem;
use super::sets::SetLine;

/// Events of a group in an answer.
const SHOWN_EVENTS: usize = 100;
/// Two sets that note the same event within this time mean one, ms.
const SAME_EVENT_MS: i64 = 5_000;
/// Names of topics in a row.
const SHOWN_TOPICS: usize = 5;
/// A lag that shrinks more slowly does not end in a time that anybody plans with, messages a second.
const LEAST_DRAIN: f64 = 0.01;

answers! {
    /// A consumer group of all sets. Its numbers are sums.
    pub struct GroupRow {
        name: String,
        system: bool,
        /// Some of its topics.
        topics: Vec<String>,
        topic_count: u32,
        members: Known<u32>,
        protocols: Vec<String>,
        consumes: Maybe<String>,
        broadcast: bool,
        lag: Known<Big>,
        lag_ms: Maybe<Big>,
        in_flight: Known<Big>,
        consumed_per_second: Maybe<f64>,
        drain_per_second: Maybe<f64>,
        empty_in: Maybe<Big>,
        retry: Known<Big>,
        dead: Known<Big>,
        /// Those of the dead letters that were resent.
        dead_resent: Known<Big>,
    }
}

answers! {
    /// Members that state the same subscription.
    pub struct Variant {
        filter: String,
        filter_type: String,
        members: Vec<String>,
    }

    /// A subscription of a group.
    pub struct SubscriptionView: Variant {
        topic: String,
    }

    /// A topic to which members subscribe in different ways.
    pub struct Differing {
        topic: String,
        variants: Vec<Variant>,
    }

    /// A retry topic.
    pub struct RetryTopic {
        topic: String,
        messages: Big,
    }

    /// One group.
    pub struct GroupView: GroupRow {
        settings: Vec<GroupSettings>,
        member_list: Vec<GroupMember>,
        queue_list: Vec<GroupQueue>,
        subscriptions: Vec<SubscriptionView>,
        /// Members of a group must agree. These do not.
        differing: Vec<Differing>,
        retry_topics: Vec<RetryTopic>,
        dead_topic: String,
        events: Vec<GroupEvent>,
        missing: Vec<MissingSet>,
        as_of: Big,
    }
}

/// The sum of a speed, which is not known at first.
fn speed(merged: &Merged, group: &Group, of: fn(&GroupNumbers) -> Option<f64>) -> Option<f64> {
    let speeds: Option<Vec<f64>> = merged.of_group(group).map(|(_, one)| of(one)).collect();
    speeds.map(|speeds| speeds.iter().sum())
}

/// Number of members that are connected.
pub fn members(merged: &Merged, group: &Group) -> u32 {
    // Each member is connected to every set.
    let online = merged
        .of_group(group)
        .filter_map(|(_, one)| one.online.as_ref());
    online
        .map(|online| online.members)
        .max()
        .unwrap_or_default()
}

fn sum(merged: &Merged, group: &Group, of: fn(&GroupNumbers) -> i64) -> i64 {
    merged.of_group(group).map(|(_, one)| of(one)).sum()
}

/// GET /groups
pub async fn list(asked: Asked) -> Result<Reply, Problem> {
    let (query, console) = (&asked.query, &asked.console);
    let merged = console.board(&asked.viewer, OF_LISTS).await;
    merged.permit_groups()?;
    let part = query.part_of_name();
    let topic = query.get("topic");
    let topic = topic.map(|name| merged.topics.iter().position(|one| one.name == name));
    let of_topic: Option<Vec<usize>> = topic.map(|at| {
        let topic = at.map(|at| &merged.topics[at]);
        topic.map_or_else(Vec::new, |topic| topic.groups.clone())
    });
    let state = query.get("state");
    if state.is_some_and(|state| !["lagging", "idle", "dead", "system"].contains(&state)) {
        return Err(Problem::bad("state is lagging, idle, dead or system"));
    }
    let wanted = |(at, group): &(usize, &Group)| {
        let is_system = names::is_system_group(&group.name);
        part.is_in(&group.name)
            && is_system == (state == Some("system"))
            && of_topic
                .as_ref()
                .is_none_or(|groups| groups.binary_search(at).is_ok())
            && match state {
                Some("lagging") => group.lag > 0,
                Some("idle") => members(&merged, group) == 0,
                Some("dead") => sum(&merged, group, |one| one.dead) > 0,
                _ => true,
            }
    };
    let groups = merged.groups.iter().enumerate().filter(wanted);
    let found = groups.map(|(_, group)| group).collect();
    let list = ordered::part(&merged, found, |group| &group.name, number, query)?;
    let names = list.items.iter().map(|group| group.name.clone());
    let question = AskDetails {
        groups: names.collect(),
        ..AskDetails::default()
    };
    let ages = console.details(&asked, question).await;
    Reply::json(&list.map(|nth, group| row(&merged, group, ages.waits_since(nth))))
}

/// The numbers by which groups can be sorted.
fn number(name: &str) -> Option<Number<Group>> {
    Some(match name {
        "lag" => |all, group| all.group_lag(group).value().map(|lag| lag.0 as f64),
        "members" => |all, group| Some(f64::from(members(all, group))),
        "inFlight" => |all, group| Some(sum(all, group, |one| one.in_flight) as f64),
        "dead" => |all, group| Some(sum(all, group, |one| one.dead) as f64),
        "drainPerSecond" => |all, group| speed(all, group, |one| one.drain_per_second),
        "consumedPerSecond" => |all, group| speed(all, group, |one| one.consumed_per_second),
        _ => return None,
    })
}

/// GET /groups/{group}
pub async fn one(asked: Asked) -> Result<Reply, Problem> {
    let (name, console, viewer) = (asked.name(), &asked.console, &asked.viewer);
    let question = AskGroup {
        group: name.to_owned(),
    };
    let question = &question;
    let ask = |line: Arc<SetLine>| async move { line.ask_led(viewer, question).await };
    let told = ask_each(&console.lines().await, ask).await;
    let (here, missing) = told.unless(Problem::is_forbidden)?;
    let here: Vec<GroupHere> = here.into_iter().map(|(_, group)| group).collect();
    let exists = |one: &GroupHere| {
        one.settings.is_some() || !one.queues.is_empty() || !one.members.is_empty()
    };
    if missing.is_empty() && !here.iter().any(exists) {
        return Err(Problem::not_found(format!("there is no group {name}")));
    }
    let merged = console.board(viewer, OF_LISTS).await;
    let group = merged.groups.iter().find(|group| group.name == name);
    let empty = Group::named(name);
    let queue_list: Vec<GroupQueue> = here.iter().flat_map(|one| one.queues.clone()).collect();
    let waits = queue_list
        .iter()
        .filter_map(|queue| queue.lag_ms.value().copied().flatten());
    let waits_since = waits.map(|lag| machine_ms() - lag.0).min();
    let members = joined(here.iter().flat_map(|one| one.members.clone()));
    let mut events: Vec<GroupEvent> = here.iter().flat_map(|one| one.events.clone()).collect();
    // A client joins and leaves every set at nearly the same time.
    events.sort_by(|a, b| (b.at, &b.client_id).cmp(&(a.at, &a.client_id)));
    events.dedup_by(|a, b| {
        (&a.client_id, &a.what) == (&b.client_id, &b.what)
            && (a.at.0 - b.at.0).abs() < SAME_EVENT_MS
    });
    events.truncate(SHOWN_EVENTS);
    let mut retries: BTreeMap<String, Big> = BTreeMap::new();
    for (topic, messages) in here.iter().flat_map(|one| &one.retry_topics) {
        retries.entry(topic.clone()).or_default().0 += messages.0;
    }
    let (subscriptions, differing) = subscriptions(&members);
    let mut base = row(&merged, group.unwrap_or(&empty), merged.whole(waits_since));
    // The queues are more recent than the list of groups.
    let in_queues: Big = queue_list.iter().map(|queue| queue.in_flight).sum();
    base.in_flight = base.in_flight.map(|popped| popped.max(in_queues));
    Reply::json(&GroupView {
        base,
        settings: here.iter().filter_map(|one| one.settings.clone()).collect(),
        member_list: members,
        queue_list,
        subscriptions,
        differing,
        retry_topics: retries
            .into_iter()
            .map(|(topic, messages)| RetryTopic { topic, messages })
            .collect(),
        dead_topic: names::dlq_topic(name),
        events,
        missing,
        as_of: Big(machine_ms()),
    })
}

/// The members that all sets name, each once.
fn joined(all: impl Iterator<Item = GroupMember>) -> Vec<GroupMember> {
    let mut members: BTreeMap<String, GroupMember> = BTreeMap::new();
    for member in all {
        match members.get_mut(&member.client_id) {
            Some(known) => {
                known.sets.extend(member.sets);
                known.lag = known
                    .lag
                    .into_iter()
                    .chain(member.lag)
                    .reduce(|a, b| Big(a.0 + b.0));
                known.last_seen = known.last_seen.max(member.last_seen);
            }
            None => drop(members.insert(member.client_id.clone(), member)),
        }
    }
    members.into_values().collect()
}

/// What the members subscribe to, and where they do not agree.
fn subscriptions(members: &[GroupMember]) -> (Vec<SubscriptionView>, Vec<Differing>) {
    let mut topics: BTreeMap<&str, BTreeMap<(&str, &str), Vec<String>>> = BTreeMap::new();
    for member in members {
        for want in &member.wants {
            let variants = topics.entry(&want.topic).or_default();
            let same = variants
                .entry((&want.filter, &want.filter_type))
                .or_default();
            same.push(member.client_id.clone());
        }
    }
    let (mut all, mut differing) = (Vec::new(), Vec::new());
    for (topic, variants) in topics {
        let told = variants.values().map(Vec::len).sum::<usize>();
        let mut variants: Vec<Variant> = variants
            .into_iter()
            .map(|((filter, filter_type), members)| Variant {
                filter: filter.to_owned(),
                filter_type: filter_type.to_owned(),
                members,
            })
            .collect();
        all.extend(variants.iter().map(|variant| SubscriptionView {
            base: variant.clone(),
            topic: topic.to_owned(),
        }));
        // Some do not subscribe to it at all.
        if told < members.len() && !names::is_retry_topic(topic) {
            let others = members
                .iter()
                .filter(|m| m.wants.iter().all(|w| w.topic != topic));
            variants.push(Variant {
                filter: String::new(),
                filter_type: "none".to_owned(),
                members: others.map(|member| member.client_id.clone()).collect(),
            });
        }
        if variants.len() > 1 {
            let topic = topic.to_owned();
            differing.push(Differing { topic, variants });
        }
    }
    (all, differing)
}

/// A group as the list shows it.
pub fn row(merged: &Merged, group: &Group, waits_since: Maybe<i64>) -> GroupRow {
    let parts = || merged.of_group(group).map(|(_, numbers)| numbers);
    let online = || parts().filter_map(|one| one.online.as_ref());
    let mut protocols: Vec<String> = online().flat_map(|one| one.protocols.clone()).collect();
    protocols.sort_unstable();
    protocols.dedup();
    let lag = merged.group_lag(group);
    let drain = speed(merged, group, |one| one.drain_per_second);
    let speed_of = |speed: Option<f64>| match merged.of_leaders(speed) {
        Known::Value(speed) => Known::Value(speed.map(|speed| (speed * 100.0).round() / 100.0)),
        unknown => unknown,
    };
    let retries = parts().flat_map(|one| &one.topics);
    let retries = retries.filter(|(topic, _)| names::is_retry_topic(topic));
    GroupRow {
        name: group.name.clone(),
        system: names::is_system_group(&group.name),
        topics: group.topics.iter().take(SHOWN_TOPICS).cloned().collect(),
        topic_count: group.topics.len() as u32,
        members: merged.whole(members(merged, group)),
        protocols,
        consumes: merged.whole(online().next().map(|one| one.consumes.clone())),
        broadcast: online().any(|one| one.broadcast),
        lag_ms: waits_since.map(|since| since.map(|ms| Big((machine_ms() - ms).max(0)))),
        in_flight: merged.whole(parts().map(|one| Big(one.in_flight)).sum()),
        consumed_per_second: speed_of(speed(merged, group, |one| one.consumed_per_second)),
        drain_per_second: speed_of(drain),
        empty_in: match (&lag, drain) {
            (Known::Unknown { unknown }, _) => Known::unknown(unknown),
            (Known::Value(Big(1..)), Some(drain)) if drain >= LEAST_DRAIN => {
                Some(Big((group.lag as f64 / drain * 1000.0) as i64)).into()
            }
            _ => None.into(),
        },
        retry: merged.whole(retries.filter_map(|(_, lag)| *lag).map(Big).sum()),
        dead: merged.whole(parts().map(|one| Big(one.dead)).sum()),
        dead_resent: merged.whole(parts().map(|one| Big(one.resent)).sum()),
        lag,
    }
}
