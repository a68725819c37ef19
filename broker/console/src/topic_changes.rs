//! Creating, changing and deleting topics.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_broker_core::admin::views::topic_view::{AskTopic, perm_name, type_of};
use raftmq_broker_core::admin::views::values::{Text, requests};
use raftmq_client::admin::changes::{Change, TopicOutcome, delete_topic, put_topic};
use raftmq_client::admin::topic_plan::{self, BySet};
use raftmq_remoting::body::{DUPLICATE_WINDOW, TopicConfig};
use raftmq_remoting::message::perm;
use serde_json::json;

use super::asked::{Asked, Reply};
use super::changes::{self, ChangedValue, LeftOut, Undo, difference, differences};
use super::merged::OF_LISTS;
use super::reply::Problem;

requests! {
    /// What a request changes. Missing fields stay as they are.
    #[serde(deny_unknown_fields)]
    pub struct Wanted {
        read_queues: Option<i32>,
        write_queues: Option<i32>,
        perm: Option<String>,
        #[serde(rename = "type")]
        message_type: Option<String>,
        order: Option<bool>,
        /// The attribute `duplicate.window`, seconds. 0 turns it off.
        duplicate_window: Option<i32>,
        attributes: Option<BTreeMap<String, String>>,
        sets: Option<Vec<String>>,
        /// true: a set that lacks the topic does not get it.
        existing_only: Option<bool>,
    }
}

fn permission(text: &str) -> Result<i32, Problem> {
    Ok(match text {
        "RW" | "WR" => perm::READ | perm::WRITE,
        "R" => perm::READ,
        "W" => perm::WRITE,
        "-" | "" => 0,
        other => {
            return Err(Problem::bad(format!(
                "perm is RW, R, W or -, not {other:?}"
            )));
        }
    })
}

fn window_of(config: &TopicConfig) -> i32 {
    config
        .duplicate_window()
        .map_or(0, |time| time.as_secs() as i32)
}

impl Wanted {
    fn applied(&self, name: &str, before: Option<&TopicConfig>) -> Result<TopicConfig, Problem> {
        let mut config = before.cloned().unwrap_or_else(|| TopicConfig {
            topic_name: name.to_owned(),
            ..TopicConfig::default()
        });
        config.read_queue_nums = self.read_queues.unwrap_or(config.read_queue_nums);
        config.write_queue_nums = self.write_queues.unwrap_or(config.write_queue_nums);
        config.order = self.order.unwrap_or(config.order);
        if let Some(text) = &self.perm {
            // RocketMQ's other bits stay.
            let others = config.perm & !(perm::READ | perm::WRITE);
            config.perm = others | permission(text)?;
        }
        if let Some(attributes) = &self.attributes {
            changes::change_attributes(&mut config.attributes, attributes);
        }
        if let Some(text) = &self.message_type {
            let key = "message.type".to_owned();
            config.attributes.insert(key, text.to_uppercase());
        }
        // A topic that never had the attribute does not get it with the value 0, which older members would refuse.
        if let Some(seconds) = self.duplicate_window.filter(|s| *s != window_of(&config)) {
            let key = DUPLICATE_WINDOW.to_owned();
            config.attributes.insert(key, seconds.to_string());
        }
        Ok(config)
    }
}

/// The settings of a topic that differ.
fn compare(set: &str, before: Option<&TopicConfig>, after: &TopicConfig) -> Vec<ChangedValue> {
    let values = |config: &TopicConfig| {
        let mut all = vec![
            ("readQueues".to_owned(), config.read_queue_nums.to_string()),
            (
                "writeQueues".to_owned(),
                config.write_queue_nums.to_string(),
            ),
            ("perm".to_owned(), perm_name(config.perm)),
            ("type".to_owned(), type_of(config)),
            ("order".to_owned(), config.order.to_string()),
        ];
        let others = changes::kept_attributes(&config.attributes);
        all.extend(others.filter(|(key, _)| key != "message.type"));
        BTreeMap::from_iter(all)
    };
    let old = before.map(values).unwrap_or_default();
    differences(set, &old, &values(after))
}

/// The warnings about a change that all sets have accepted.
fn warnings_of(outcome: TopicOutcome, left_out: LeftOut) -> Result<Vec<Text>, Problem> {
    let of_sets = outcome.warnings().into_iter().map(|(set, why)| {
        let sentence = "{set} has accepted the change with a warning: {why}.";
        Text::new("setWarns", &[("set", &set), ("why", &why)], sentence)
    });
    left_out.all_accepted(outcome.sets)?;
    let groups = outcome.groups_unknown.iter().map(|(set, _)| {
        let sentence = "{set} does not respond. A consumer group that is known only there may skip the first messages of the new queues.";
        Text::new("groupsUnknown", &[("set", set)], sentence)
    });
    let name_servers = outcome.name_servers.iter().map(|(addr, why)| {
        let sentence = "Name server {address} keeps the old route or order configuration: {why}.";
        Text::new(
            "nameServerFailed",
            &[("address", addr), ("why", why)],
            sentence,
        )
    });
    Ok(of_sets.chain(groups).chain(name_servers).collect())
}

/// PUT /topics/{topic}
pub async fn put(asked: Asked) -> Result<Reply, Problem> {
    let name = asked.name();
    let wanted: Wanted = asked.json()?;
    let lines = changes::chosen(&asked, wanted.sets.as_deref()).await?;
    let question = AskTopic {
        topic: name.to_owned(),
    };
    let (lines, left_out) = changes::responding(&asked, lines, &question).await?;
    changes::check_is_new(&asked, &question, Option::is_some).await?;
    let (mut sets, mut all, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
    let mut existing = BySet::new();
    for line in asked.console.lines().await {
        match line.ask_before_change(&asked, &question).await {
            Ok(here) => {
                let config = here.and_then(|here| serde_json::from_value(here.config).ok());
                existing.extend(config.map(|config| (line.name.clone(), config)));
            }
            Err(problem) if lines.iter().any(|one| one.name == line.name) => return Err(problem),
            Err(_) => {}
        }
    }
    changes::check_may_exist(&asked, !existing.is_empty())?;
    let existing_only = wanted.existing_only == Some(true);
    if existing_only && lines.iter().all(|line| !existing.contains_key(&line.name)) {
        return Err(left_out.or_not_found(format!("there is no topic {name}")));
    }
    let mut changed = existing.clone();
    for line in &lines {
        let before = existing.get(&line.name).cloned();
        if existing_only && before.is_none() {
            continue;
        }
        let start = before.as_ref().or(topic_plan::template(&existing));
        let (set, mut after) = (line.target(), wanted.applied(name, start)?);
        if before.is_none() {
            after.read_queue_nums = wanted
                .read_queues
                .or(wanted.write_queues)
                .unwrap_or(after.read_queue_nums);
        }
        changed.insert(line.name.clone(), after.clone());
        all.extend(compare(&line.name, before.as_ref(), &after));
        let (from, to) = (
            before.as_ref().map(|old| old.read_queue_nums),
            after.read_queue_nums,
        );
        if let Some(from) = from.filter(|from| to < *from && warnings.is_empty()) {
            let sentence = "The queues shrink from {from} to {to}. Messages in the removed queues can no longer be consumed.";
            warnings.push(Text::new(
                "queuesShrink",
                &[("from", &from), ("to", &to)],
                sentence,
            ));
        }
        sets.push(Change { set, before, after });
    }
    if let Some(new) = topic_plan::spreads_order(&existing, &sets) {
        let sentence = "Adding this ordered topic to {sets} moves keys to other queues, where new messages can overtake those that are not consumed yet.";
        warnings.push(Text::new("spreadsOrder", &[("sets", &new)], sentence));
    }
    if topic_plan::window_moves_keys(&existing, &changed) {
        let sentence = "With a duplicate window the id of a message chooses its set and queue, so queue selectors do not keep the order. For ordered messages, make the topic ordered or FIFO.";
        warnings.push(Text::new("windowMovesKeys", &[], sentence));
    }
    if asked.is_preview() {
        warnings.extend(left_out.warnings());
        return changes::preview(all, warnings);
    }
    let order = wanted.order == Some(true) || sets.iter().any(changes_ordered_queues);
    warnings.extend(warnings_of(
        put_topic(&asked, name, &sets, None, order).await,
        left_out,
    )?);
    changes::done(undo(name, &wanted, &sets), warnings)
}

/// Whether the order configuration at the name servers needs another number of queues.
fn changes_ordered_queues(Change { before, after, .. }: &Change<TopicConfig>) -> bool {
    after.order && before.as_ref().map(|old| old.write_queue_nums) != Some(after.write_queue_nums)
}

fn undo(name: &str, wanted: &Wanted, sets: &[Change<TopicConfig>]) -> Option<Undo> {
    let path = format!("/topics/{}", super::encoded(name));
    if sets.iter().all(|change| change.before.is_none()) {
        return match (&wanted.sets, sets) {
            (None, _) => Some(Undo::deletion(path)),
            (Some(_), [one]) => {
                let set = super::encoded(&one.set.name);
                Some(Undo::deletion(format!("{path}?set={set}")))
            }
            // A deletion covers one set or all.
            (Some(_), _) => None,
        };
    }
    let fields = |config: &TopicConfig| {
        json!({
            "readQueues": config.read_queue_nums,
            "writeQueues": config.write_queue_nums,
            "perm": perm_name(config.perm),
            "type": type_of(config),
            "order": config.order,
            "duplicateWindow": window_of(config),
        })
    };
    let mut undo = Undo::of_fields(path, sets, fields).filter(|_| wanted.attributes.is_none())?;
    undo.body["existingOnly"] = true.into();
    Some(undo)
}

/// DELETE /topics/{topic}
pub async fn delete(asked: Asked) -> Result<Reply, Problem> {
    let name = asked.name();
    let only = asked.query.get("set");
    let mut lines = changes::chosen(&asked, None).await?;
    lines.retain(|line| only.is_none_or(|set| set == line.name));
    let question = AskTopic {
        topic: name.to_owned(),
    };
    let (lines, left_out) = changes::responding(&asked, lines, &question).await?;
    let (mut sets, mut messages) = (Vec::new(), 0);
    let mut connected: BTreeSet<String> = BTreeSet::new();
    for line in &lines {
        if let Some(topic) = line.ask_before_change(&asked, &question).await? {
            sets.push(line.target());
            let sizes = topic.queues.iter().map(|queue| queue.end.0 - queue.first.0);
            messages += topic.messages.unwrap_or_else(|| sizes.sum());
            let subscribed = topic.groups.iter().filter(|group| group.subscribed);
            connected.extend(subscribed.map(|group| group.name.clone()));
        }
    }
    if sets.is_empty() {
        return Err(left_out.or_not_found(format!("there is no topic {name}")));
    }
    let merged = asked.console.board(&asked.viewer, OF_LISTS).await;
    let topic = merged.topics.iter().find(|topic| topic.name == name);
    let groups = topic.map_or(0, |topic| topic.groups.len());
    let mut warnings = left_out.warnings();
    if messages > 0 {
        let sentence = "{messages} {messages|message is|messages are} lost.";
        warnings.push(Text::new(
            "losesMessages",
            &[("messages", &messages)],
            sentence,
        ));
    }
    if groups > 0 {
        let sentence = "{groups} {groups|group loses its|groups lose their} offsets in this topic.";
        warnings.push(Text::new("losesGroups", &[("groups", &groups)], sentence));
    }
    if !connected.is_empty() {
        let names = Vec::from_iter(connected).join(", ");
        let sentence = "Consumers of these groups are connected: {groups}. If a set is below version 10, stop them before the topic is created again, or they may skip its first messages.";
        warnings.push(Text::new("hasConsumers", &[("groups", &names)], sentence));
    }
    if asked.is_preview() {
        let gone = sets
            .iter()
            .filter_map(|set| difference(&set.name, "topic", Some(name.to_owned()), None));
        return changes::preview(gone.collect(), warnings);
    }
    let own = asked.console.own.doors();
    let cluster = own.first().map(|own| own.set.config().cluster.clone());
    let cluster = cluster.ok_or_else(|| Problem::no_leader("no set of this process runs"))?;
    let others_keep_it = only.is_some() || !left_out.warnings().is_empty();
    let outcome = delete_topic(&asked, &cluster, &sets, name, others_keep_it).await;
    warnings.extend(warnings_of(outcome, left_out)?);
    changes::done(None, warnings)
}
