//! The topics' pages.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use raftmq_broker_core::admin::views::board::TopicKind;
use raftmq_broker_core::admin::views::details::AskDetails;
use raftmq_broker_core::admin::views::topic_view::{
    AskTopic, ProducerSeen, TopicGroup, TopicHere, TopicQueue, TopicSettings,
};
use raftmq_broker_core::admin::views::values::{Big, Known, Maybe, answers};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::message::perm;

use super::asked::{Asked, MissingSet, Reply};
use super::cluster;
use super::each::ask_each;
use super::merged::{Merged, OF_LISTS, Topic};
use super::ordered::{self, Number};
use super::reply::Problem;
use super::sessions::Viewer;
use super::sets::SetLine;

answers! {
    /// A topic of all sets. Its numbers are sums.
    pub struct TopicRow {
        name: String,
        /// `normal`, `retry`, `dead` or `system`.
        kind: String,
        #[serde(rename = "type")]
        message_type: String,
        sets: Vec<String>,
        read_queues: u32,
        write_queues: u32,
        readable: bool,
        writable: bool,
        messages: Known<Big>,
        oldest: Maybe<Big>,
        newest: Maybe<Big>,
        in_per_second: Known<f64>,
        out_per_second: Known<f64>,
        groups: u32,
        lag: Known<Big>,
    }
}

answers! {
    /// An address of a replica for clients.
    pub struct ReplicaAddress {
        replica: String,
        address: String,
    }

    /// Where clients reach the topic.
    pub struct RouteOfSet {
        set: String,
        leader: Maybe<String>,
        addresses: Vec<ReplicaAddress>,
    }

    /// One topic.
    pub struct TopicView: TopicRow {
        settings: Vec<TopicSettings>,
        queue_list: Vec<TopicQueue>,
        group_list: Vec<TopicGroup>,
        route: Vec<RouteOfSet>,
        /// Only gRPC's producers name their topics.
        producers: Vec<ProducerSeen>,
        missing: Vec<MissingSet>,
        as_of: Big,
    }
}

/// As parameters and answers name it.
pub fn kind_name(kind: TopicKind) -> &'static str {
    match kind {
        TopicKind::Normal => "normal",
        TopicKind::Retry => "retry",
        TopicKind::Dead => "dead",
        TopicKind::System => "system",
    }
}

/// A topic's message type; RocketMQ's default without one.
fn type_name(said: &str) -> &str {
    match said {
        "" => "UNSPECIFIED",
        said => said,
    }
}

/// GET /topics
pub async fn list(asked: Asked) -> Result<Reply, Problem> {
    let (query, console) = (&asked.query, &asked.console);
    let merged = console.board(&asked.viewer, OF_LISTS).await;
    merged.permit_topics()?;
    let part = query.part_of_name();
    let kind = query.get("kind").unwrap_or("normal");
    let message_type = query.get("type");
    let group = query.get("group");
    let group = group.map(|name| merged.groups.iter().position(|one| one.name == name));
    let wanted = |topic: &&Topic| {
        part.is_in(&topic.name)
            && (kind == "all" || kind == kind_name(merged.kind(topic)))
            && group.is_none_or(|group| group.is_some_and(|at| topic.groups.contains(&at)))
            && message_type.is_none_or(|wanted| {
                let mut parts = merged.of_topic(topic);
                parts.any(|(_, one)| type_name(&one.message_type) == wanted)
            })
    };
    let found = merged.topics.iter().filter(wanted).collect();
    let list = ordered::part(&merged, found, |topic| &topic.name, number, query)?;
    let names = list.items.iter().map(|topic| topic.name.clone());
    let question = AskDetails {
        topics: names.collect(),
        ..AskDetails::default()
    };
    let spans = console.details(&asked, question).await;
    Reply::json(&list.map(|nth, topic| row(&merged, topic, spans.span(nth))))
}

/// The numbers by which topics can be sorted.
fn number(name: &str) -> Option<Number<Topic>> {
    Some(match name {
        "inPerSecond" => |all, topic| Some(all.of_topic(topic).map(|(_, t)| t.in_per_second).sum()),
        "outPerSecond" => {
            |all, topic| Some(all.of_topic(topic).map(|(_, t)| t.out_per_second).sum())
        }
        "messages" => |all, topic| Some(all.of_topic(topic).map(|(_, t)| t.messages as f64).sum()),
        "queues" => |all, topic| {
            let queues = all.of_topic(topic).map(|(_, t)| f64::from(t.write_queues));
            Some(queues.sum())
        },
        "groups" => |_, topic| Some(topic.groups.len() as f64),
        "lag" => |all, topic| all.topic_lag(topic).value().map(|lag| lag.0 as f64),
        _ => return None,
    })
}

/// GET /topics/{topic}
pub async fn one(asked: Asked) -> Result<Reply, Problem> {
    let (name, console, viewer) = (asked.name(), &asked.console, &asked.viewer);
    let question = AskTopic {
        topic: name.to_owned(),
    };
    let question = &question;
    let ask = |line: Arc<SetLine>| async move { line.ask_led(viewer, question).await };
    let told = ask_each(&console.lines().await, ask).await;
    let (told, missing) = told.unless(Problem::is_forbidden)?;
    let here = told.into_iter();
    let here: Vec<(Arc<SetLine>, TopicHere)> = here
        .filter_map(|(line, topic)| Some((line, topic?)))
        .collect();
    if here.is_empty() && missing.is_empty() {
        return Err(Problem::not_found(format!("there is no topic {name}")));
    }
    let merged = console.board(viewer, OF_LISTS).await;
    let topic = merged.topics.iter().find(|topic| topic.name == name);
    let empty = Topic::named(name);
    let routes = here.iter().map(|(line, _)| route(line, viewer));
    let route = join_all(routes).await;
    let queues = here.iter().flat_map(|(_, topic)| topic.queues.clone());
    let queue_list: Vec<TopicQueue> = queues.collect();
    let times = |of: fn(&TopicQueue) -> &Maybe<Big>| {
        let known = queue_list
            .iter()
            .filter_map(move |queue| of(queue).value().copied());
        known.flatten().map(|time| time.0)
    };
    let span = times(|queue| &queue.oldest)
        .min()
        .zip(times(|queue| &queue.newest).max());
    let mut groups: BTreeMap<String, TopicGroup> = BTreeMap::new();
    for group in here.iter().flat_map(|(_, topic)| topic.groups.clone()) {
        match groups.get_mut(&group.name) {
            Some(known) => add(known, &group),
            None => drop(groups.insert(group.name.clone(), group)),
        }
    }
    let mut producers: Vec<ProducerSeen> =
        here.iter().flat_map(|(_, t)| t.producers.clone()).collect();
    producers.sort_by(|a, b| a.client_id.cmp(&b.client_id));
    producers.dedup_by(|a, b| a.client_id == b.client_id);
    Reply::json(&TopicView {
        base: row(&merged, topic.unwrap_or(&empty), merged.whole(span)),
        settings: here
            .iter()
            .map(|(_, topic)| topic.settings.clone())
            .collect(),
        queue_list,
        group_list: groups.into_values().collect(),
        route,
        producers,
        missing,
        as_of: Big(machine_ms()),
    })
}

/// Adds what another set says of a group.
fn add(known: &mut TopicGroup, more: &TopicGroup) {
    known.lag = match (&known.lag, &more.lag) {
        (Known::Value(a), Known::Value(b)) => Big(a.0 + b.0).into(),
        (Known::Unknown { .. }, _) => known.lag.clone(),
        _ => more.lag.clone(),
    };
    let waits = |group: &TopicGroup| group.lag_ms.value().copied().flatten();
    known.lag_ms = waits(known).max(waits(more)).into();
    let members = |group: &TopicGroup| group.members.value().copied().unwrap_or_default();
    // Each member is connected to every set.
    known.members = Known::Value(members(known).max(members(more)));
    known.subscribed |= more.subscribed;
}

async fn route(line: &SetLine, viewer: &Viewer) -> RouteOfSet {
    let set = line.name.clone();
    match cluster::status(line, viewer).await {
        Ok(status) => RouteOfSet {
            set,
            leader: Some(status.leader_name)
                .filter(|name| !name.is_empty())
                .into(),
            addresses: status
                .replicas
                .into_iter()
                .map(|replica| ReplicaAddress {
                    replica: replica.name,
                    address: replica.client_addr,
                })
                .collect(),
        },
        Err(problem) => RouteOfSet {
            set,
            leader: Known::unknown(problem.message),
            addresses: Vec::new(),
        },
    }
}

/// A topic as the list shows it.
pub fn row(merged: &Merged, topic: &Topic, span: Maybe<(i64, i64)>) -> TopicRow {
    let parts = || merged.of_topic(topic).map(|(_, numbers)| numbers);
    let all = |flag: fn(i32) -> bool| parts().any(|one| flag(one.perm));
    let queues = |of: fn(&raftmq_broker_core::admin::views::board::TopicNumbers) -> i32| {
        parts().map(|one| of(one).max(0) as u32).sum()
    };
    TopicRow {
        name: topic.name.clone(),
        kind: kind_name(merged.kind(topic)).to_owned(),
        message_type: parts()
            .next()
            .map_or("", |one| type_name(&one.message_type))
            .to_owned(),
        sets: merged
            .of_topic(topic)
            .map(|(set, _)| set.to_owned())
            .collect(),
        read_queues: queues(|one| one.read_queues),
        write_queues: queues(|one| one.write_queues),
        readable: all(perm::is_readable),
        writable: all(perm::is_writable),
        messages: merged.whole(parts().map(|one| Big(one.messages)).sum()),
        oldest: span.clone().map(|span| span.map(|(oldest, _)| Big(oldest))),
        newest: span.map(|span| span.map(|(_, newest)| Big(newest))),
        in_per_second: merged.of_leaders(parts().map(|one| one.in_per_second).sum()),
        out_per_second: merged.of_leaders(parts().map(|one| one.out_per_second).sum()),
        groups: topic.groups.len() as u32,
        lag: merged.topic_lag(topic),
    }
}
