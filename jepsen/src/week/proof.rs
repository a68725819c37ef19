//! Selects the few entries of a week's history that prove a checker's example.

use std::collections::HashSet;

use serde_json::Value;

use super::facts::Fact;
use super::history::{Entry, Event, Protocol};

/// Most entries about one message in a proof.
const MAX_ENTRIES: usize = 6;

/// The messages with one such key keep their order. Only a week with a fault plan has one producer for each protocol.
type OrderKey = (&'static str, Option<Protocol>, u64);

/// What an entry says about a message, in both kinds of weeks.
pub(super) enum Operation<'a> {
    Sent {
        topic: &'static str,
        order: Option<OrderKey>,
    },
    Acknowledged,
    Failed(&'a str),
    Received {
        group: &'static str,
        set: &'a str,
        queue: i32,
        offset: i64,
    },
}

impl<'a> Operation<'a> {
    /// Also returns the message's id.
    pub fn of(entry: &'a Entry) -> Option<(u64, Self)> {
        let sent = |topic, protocol, key: Option<u64>| Self::Sent {
            topic,
            order: key.map(|key| (topic, protocol, key)),
        };
        let received = |group, set, queue, offset| Self::Received {
            group,
            set,
            queue,
            offset,
        };
        Some(match &entry.event {
            Event::Sent(m) => (m.id, sent(m.topic.name(), Some(m.protocol), m.key)),
            Event::Everyday(Fact::Sent(m)) => {
                (m.id, sent(m.topic, None, m.key.map(|key| key as u64)))
            }
            Event::Acknowledged { id } | Event::Everyday(Fact::Acknowledged { id }) => {
                (*id, Self::Acknowledged)
            }
            Event::SendFailed { id, error } | Event::Everyday(Fact::SendFailed { id, error }) => {
                (*id, Self::Failed(error))
            }
            Event::Received {
                group,
                id,
                set,
                queue,
                offset,
                ..
            } => ((*id)?, received(*group, set.as_str(), *queue, *offset)),
            Event::Everyday(Fact::Delivered(d)) => {
                (d.id?, received(d.group, d.set.as_str(), d.queue, d.offset))
            }
            _ => return None,
        })
    }

    fn text(&self, id: u64) -> String {
        match self {
            Self::Sent { topic, order: None } => {
                format!("message {id} is sent to the topic {topic}")
            }
            Self::Sent {
                topic,
                order: Some((.., key)),
            } => format!("message {id} is sent to the topic {topic} with key {key}"),
            Self::Acknowledged => format!("message {id} is acknowledged"),
            Self::Failed(error) => format!("the send of message {id} fails: {error}"),
            Self::Received {
                group,
                set,
                queue,
                offset,
            } => {
                format!(
                    "the group {group} receives message {id} from {set}, queue {queue}, offset {offset}"
                )
            }
        }
    }
}

/// The time of an entry since the first one.
pub(super) fn seconds(history: &[Entry], entry: &Entry) -> f64 {
    history.first().map_or(0, |first| entry.ms - first.ms) as f64 / 1e3
}

/// An example that is not about a message is shown as it is.
pub(super) fn of_example(history: &[Entry], name: &str, example: &Value) -> Vec<String> {
    let Some(id) = example["message"]["id"].as_u64().or(example["id"].as_u64()) else {
        let text = ["error", "text"]
            .iter()
            .find_map(|field| example[field].as_str());
        return vec![
            text.or(example.as_str())
                .map_or_else(|| example.to_string(), str::to_owned),
        ];
    };
    let group = example["group"]
        .as_str()
        .or(example["delivery"]["group"].as_str());
    let overtaker = group
        .filter(|_| name == "out-of-order")
        .and_then(|group| overtaker(history, id, group));
    let mut steps = Vec::new();
    for wanted in [Some(id), overtaker].into_iter().flatten() {
        let entries = history.iter().filter_map(|entry| {
            let (_, operation) = Operation::of(entry).filter(|(id, _)| *id == wanted)?;
            let is_other_group = matches!(operation, Operation::Received { group: other, .. } if group.is_some_and(|group| group != other));
            (!is_other_group).then(|| (entry, operation.text(wanted)))
        });
        steps.extend(entries.take(MAX_ENTRIES));
    }
    let is_loss = name.starts_with("lost");
    let first_ms = steps.first().map_or(i64::MAX, |(entry, _)| entry.ms);
    let last_ms = steps
        .iter()
        .map(|(entry, _)| entry.ms)
        .max()
        .filter(|_| !is_loss)
        .unwrap_or(i64::MAX);
    let phases = history.iter().filter_map(|entry| match &entry.event {
        Event::Phase { name } => Some((entry, format!("{name} begins"))),
        _ => None,
    });
    // The phase of the send, and the next one.
    steps.extend(phases.clone().rfind(|(entry, _)| entry.ms <= first_ms));
    steps.extend(
        phases
            .clone()
            .find(|(entry, _)| first_ms < entry.ms && entry.ms <= last_ms),
    );
    steps.sort_by_key(|(entry, _)| entry.ms);
    let mut lines = Vec::from_iter(
        steps
            .iter()
            .map(|(entry, text)| format!("{:.3} s: {text}", seconds(history, entry))),
    );
    if let (Some(due_ms), Some(first)) = (example["message"]["due_ms"].as_i64(), history.first()) {
        lines.push(format!(
            "it is due at {:.3} s",
            (due_ms - first.ms) as f64 / 1e3
        ));
    }
    if is_loss {
        let groups = group.map_or_else(
            || example["groups"].to_string().replace('"', ""),
            |group| format!("[{group}]"),
        );
        lines.push(format!(
            "at the end: it has not reached the groups {groups}"
        ));
    }
    lines
}

/// The first later message with the same key that the group has received.
fn overtaker(history: &[Entry], overtaken: u64, group: &str) -> Option<u64> {
    let operations = || history.iter().filter_map(Operation::of);
    let keys = || {
        operations().filter_map(|(id, operation)| match operation {
            Operation::Sent { order, .. } => Some((id, order?)),
            _ => None,
        })
    };
    let (_, wanted) = keys().find(|(id, _)| *id == overtaken)?;
    let later: HashSet<u64> = keys()
        .filter(|(id, key)| *id > overtaken && *key == wanted)
        .map(|(id, _)| id)
        .collect();
    let is_delivery = |operation: &Operation<'_>| matches!(operation, Operation::Received { group: other, .. } if *other == group);
    operations()
        .find(|(id, operation)| later.contains(id) && is_delivery(operation))
        .map(|(id, _)| id)
}
