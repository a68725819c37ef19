//! The reports that `mqadmin removeSet` reads before it retires a set. They read the disk.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_remoting::body::{Backlog, BacklogKind, MessageModel, RemovalState};
use raftmq_remoting::names::CHECK_MAX_TIME_TOPIC;
use raftmq_remoting::parts::Part;

use super::question::question;
use crate::clients::Clients;
use crate::consume::lag;
use crate::failure::Failure;
use crate::names;
use crate::set::BrokerSet;

/// Further rows are summed up by their kind, without topic and group.
const MAX_ROWS: usize = 1_000;
/// Open transactions are read in pages of this size.
const PAGE: usize = 10_000;

question! {
    /// The places of this replica's data, and the sets that were removed before.
    #[non_exhaustive]
    "removal": AskRemoval {} -> RemovalState
}

question! {
    /// The messages that would be lost with this set.
    #[non_exhaustive]
    "backlog": AskBacklog {
        /// The groups that consume each topic in other sets. They may have no offset here yet.
        #[serde(default)]
        groups: BTreeMap<String, BTreeSet<String>>,
    } -> Vec<Backlog>
}

/// Responds to [`AskRemoval`].
pub fn state(set: &BrokerSet) -> RemovalState {
    let (config, mut state) = (set.config(), RemovalState::default());
    let dir = std::path::absolute(&config.store_dir);
    state.directory = dir.map_or_else(
        |_| config.store_dir.clone(),
        |dir| dir.display().to_string(),
    );
    let bucket = set.state().tiered_store_url().zip(set.replica.cluster_id());
    state.objects =
        bucket.map(|(url, id)| format!("{}/{}/{id}/", url.trim_end_matches('/'), config.name));
    state.takes_sends = !set.refuses_sends();
    state.removed = set.removed_sets();
    state
}

/// Responds to [`AskBacklog`]. Messages move on meanwhile, so the places that they leave are counted before those that they enter.
///
/// # Errors
/// I/O.
pub fn backlog(
    set: &BrokerSet,
    clients: &Clients,
    question: AskBacklog,
) -> Result<Vec<Backlog>, Failure> {
    let mut rows: Vec<Backlog> = Vec::new();
    let mut add = |kind, topic: Option<&String>, group: Option<&String>, messages: i64| {
        if messages <= 0 {
            return;
        }
        let mut row = Backlog::default();
        (row.kind, row.messages) = (kind, messages);
        if rows.len() < MAX_ROWS {
            (row.topic, row.group) = (topic.cloned(), group.cloned());
        }
        match rows.iter_mut().skip(MAX_ROWS).find(|sum| sum.kind == kind) {
            Some(sum) => sum.messages = sum.messages.saturating_add(messages),
            None => rows.push(row),
        }
    };
    add(
        BacklogKind::OpenTransactions,
        None,
        None,
        open_transactions(set)?,
    );
    add(
        BacklogKind::Timers,
        None,
        None,
        set.state().timers().count()? as i64,
    );
    let mut consumers = question.groups;
    let mut known = Vec::new();
    set.state()
        .each_consumed_topic(|group, topic| known.push((group.to_owned(), topic.to_owned())));
    for member in set.state().members_with_offsets() {
        let group = raftmq_store::group_member::group_of(&member);
        let firsts = set.state().offsets_of(&member).into_iter();
        let firsts = firsts.filter(|one| one.queue_id == 0);
        known.extend(firsts.map(|one| (group.to_owned(), one.topic)));
    }
    // A deleted group may have left its offsets.
    known.retain(|(group, _)| set.state().group(group).is_some());
    let (mut broadcasting, mut with_remoting) = (BTreeSet::new(), BTreeSet::new());
    for (group, online) in clients.groups_online_in(Part::WHOLE) {
        if online.model == MessageModel::Broadcasting {
            broadcasting.insert(group.clone());
        }
        if online.protocols.contains("remoting") {
            with_remoting.insert(group.clone());
        }
        known.extend(
            online
                .topics
                .into_iter()
                .map(|topic| (group.clone(), topic)),
        );
    }
    for (group, topic) in known {
        consumers.entry(topic).or_default().insert(group);
    }
    // A topic that was shrunk may have messages beyond its number of queues.
    let mut queues: BTreeMap<_, Vec<i32>> = BTreeMap::new();
    for (topic, id) in set.replica.queue_names() {
        queues.entry(topic).or_default().push(id);
    }
    for kind in [
        BacklogKind::Lag,
        BacklogKind::Retries,
        BacklogKind::DeadLetters,
    ] {
        for topic in set.state().topics() {
            let name = &topic.topic_name;
            if kind_of(set, name) != Some(kind) {
                continue;
            }
            let ids = queues.remove(name.as_str()).unwrap_or_default();
            let groups = consumers.remove(name).unwrap_or_default();
            for group in &groups {
                let offset = |id| match broadcasting.contains(group) {
                    true => clients.slowest_position(group, name, id),
                    false => set.state().offset(group, name, id),
                };
                let of_member = |member: String| {
                    let offset = |id| set.state().offset(&member, name, id);
                    left(set, name, &ids, &member, offset)
                };
                let members = set
                    .broadcasts(group)
                    .then(|| set.popping_names(group, name));
                let slowest = members.into_iter().flatten().map(of_member).max();
                let has_others = slowest.is_none() || with_remoting.contains(group);
                let of_others = has_others.then(|| left(set, name, &ids, group, offset));
                let messages = slowest.max(of_others).unwrap_or(0);
                add(kind, Some(name), Some(group), messages);
            }
            if groups.is_empty() {
                let kind = if kind == BacklogKind::Lag {
                    BacklogKind::Unread
                } else {
                    kind
                };
                add(kind, Some(name), None, left(set, name, &ids, "", |_| None));
            }
        }
    }
    Ok(rows)
}

/// None: the topic belongs to the broker.
fn kind_of(set: &BrokerSet, topic: &str) -> Option<BacklogKind> {
    if names::is_dlq_topic(topic) || topic == CHECK_MAX_TIME_TOPIC {
        Some(BacklogKind::DeadLetters)
    } else if names::is_retry_topic(topic) {
        Some(BacklogKind::Retries)
    } else {
        (!names::is_system_topic(&set.config(), topic)).then_some(BacklogKind::Lag)
    }
}

/// The messages that a group has not finished. Without an offset it has finished none.
fn left(
    set: &BrokerSet,
    topic: &str,
    queue_ids: &[i32],
    group: &str,
    offset: impl Fn(i32) -> Option<i64>,
) -> i64 {
    let queues = queue_ids.iter().map(|&id| {
        let offset = offset(id).unwrap_or(0);
        lag::of_queue(set, group, (topic, id), offset)
    });
    queues.fold(0, i64::saturating_add)
}

fn open_transactions(set: &BrokerSet) -> Result<i64, Failure> {
    let (mut count, mut from) = (0, 0);
    loop {
        let page = set.state().transactions(from, PAGE)?;
        let Some(last) = page.last() else {
            return Ok(count);
        };
        (count, from) = (count + page.len() as i64, last.position + 1);
    }
}
