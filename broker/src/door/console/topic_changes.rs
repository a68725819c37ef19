//! Creating, changing and deleting topics.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use raftmq_remoting::body::{CreateTopicListRequestBody, GroupList, TopicConfig};
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{DeleteTopicRequestHeader, QueryTopicConsumeByWhoRequestHeader};
use raftmq_remoting::json;
use raftmq_remoting::message::perm;
use serde_json::json;

use super::SLOW_ANSWER;
use super::asked::{Asked, Reply};
use super::changes::{self, ChangedValue, Undo, difference, differences};
use super::merged::OF_LISTS;
use super::reply::Problem;
use crate::admin::topic_view::{AskTopic, TopicHere, perm_name, type_of};
use crate::admin::values::{Text, requests};
use crate::set::new_queues::{CONSUMER_GROUPS, WITH_OFFSETS};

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
        attributes: Option<BTreeMap<String, String>>,
        sets: Option<Vec<String>>,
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

impl Wanted {
    fn applied(&self, name: &str, before: Option<&TopicConfig>) -> Result<TopicConfig, Problem> {
        let mut config = before.cloned().unwrap_or_else(|| TopicConfig {
            topic_name: name.to_owned(),
            ..TopicConfig::default()
        });
        config.read_queue_nums = self
            .read_queues
            .or(self.write_queues.filter(|_| before.is_none()))
            .unwrap_or(config.read_queue_nums);
        config.write_queue_nums = self.write_queues.unwrap_or(config.write_queue_nums);
        config.order = self.order.unwrap_or(config.order);
        if let Some(text) = &self.perm {
            // RocketMQ's other bits stay.
            let others = config.perm & !(perm::READ | perm::WRITE);
            config.perm = others | permission(text)?;
        }
        if let Some(attributes) = &self.attributes {
            config.attributes.clone_from(attributes);
        }
        if let Some(text) = &self.message_type {
            let key = "message.type".to_owned();
            config.attributes.insert(key, text.to_uppercase());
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
        let others = config
            .attributes
            .iter()
            .filter(|(key, _)| *key != "message.type");
        all.extend(others.map(|(key, value)| (key.clone(), value.clone())));
        BTreeMap::from_iter(all)
    };
    let old = before.map(values).unwrap_or_default();
    differences(set, &old, &values(after))
}

fn body(config: &TopicConfig) -> RemotingCommand {
    let list = CreateTopicListRequestBody {
        topic_config_list: vec![config.clone()],
    };
    RemotingCommand::request(request::UPDATE_AND_CREATE_TOPIC_LIST).with_body(json::to_bytes(&list))
}

/// The groups that consume a topic in any set, as [`CONSUMER_GROUPS`] lists them. A set that does not answer adds a
/// warning.
async fn consumers(asked: &Asked, topic: &str, warnings: &mut Vec<Text>) -> String {
    let header = QueryTopicConsumeByWhoRequestHeader {
        topic: topic.to_owned(),
    };
    let request = RemotingCommand::request_with(request::QUERY_TOPIC_CONSUME_BY_WHO, &header)
        .with_ext(WITH_OFFSETS, "true");
    let sets = asked.console.lines().await;
    let answers = sets
        .iter()
        .map(|set| set.invoke(&asked.viewer, request.clone(), SLOW_ANSWER));
    let answers = join_all(answers).await;
    let mut groups = BTreeSet::new();
    for (set, answer) in sets.iter().zip(answers) {
        let list = answer.map(|answer| json::from_slice::<GroupList>(&answer.body.to_bytes()));
        match list {
            Ok(Ok(list)) => groups.extend(list.group_list),
            _ => warnings.push(Text::new(
                "groupsUnknown",
                &[("set", &set.name)],
                "{set} does not answer. A group that consumes the topic only there may skip the first messages of the new queues.",
            )),
        }
    }
    Vec::from_iter(groups).join(",")
}

/// PUT /topics/{topic}
pub async fn put(asked: Asked) -> Result<Reply, Problem> {
    let name = asked.name();
    let wanted: Wanted = asked.json()?;
    let lines = changes::chosen(&asked, wanted.sets.as_deref()).await?;
    let question = AskTopic {
        topic: name.to_owned(),
    };
    let (mut requests, mut all, mut before) = (Vec::new(), Vec::new(), Vec::new());
    for line in &lines {
        let here = line.ask_before_change(&asked, &question).await?;
        let old = here.and_then(|here| serde_json::from_value::<TopicConfig>(here.config).ok());
        let new = wanted.applied(name, old.as_ref())?;
        let changes = compare(&line.name, old.as_ref(), &new);
        if !changes.is_empty() || old.is_none() {
            requests.push((&**line, body(&new)));
        }
        all.extend(changes);
        before.push(old);
    }
    let mut warnings = Vec::new();
    let fewer = all.iter().find(|change| {
        let number =
            |text: &Option<String>| text.as_ref().and_then(|text| text.parse::<i32>().ok());
        change.what == "readQueues" && number(&change.to) < number(&change.from)
    });
    if let Some(change) = fewer {
        let (from, to) = (change.from.clone(), change.to.clone());
        let (from, to) = (from.unwrap_or_default(), to.unwrap_or_default());
        let sentence = "Of {from} queues {to} stay. Messages in the others are not read any more.";
        warnings.push(Text::new(
            "queuesShrink",
            &[("from", &from), ("to", &to)],
            sentence,
        ));
    }
    if asked.is_preview() {
        return changes::preview(all, warnings);
    }
    if before.iter().any(Option::is_none) {
        let groups = consumers(&asked, name, &mut warnings).await;
        for (_, request) in &mut requests {
            request.ext.set(CONSUMER_GROUPS, &groups);
        }
    }
    changes::send(&asked, requests).await?;
    let path = format!("/topics/{}", super::encoded(name));
    let back = Undo::to(path, &before, |old| {
        json!({
            "readQueues": old.read_queue_nums,
            "writeQueues": old.write_queue_nums,
            "perm": perm_name(old.perm),
            "type": type_of(old),
            "order": old.order,
        })
    });
    changes::done(back, warnings)
}

/// DELETE /topics/{topic}
pub async fn delete(asked: Asked) -> Result<Reply, Problem> {
    let name = asked.name();
    let only = asked.query.get("set");
    let mut lines = asked.console.lines().await;
    lines.retain(|line| only.is_none_or(|set| set == line.name));
    let question = AskTopic {
        topic: name.to_owned(),
    };
    let mut here: Vec<(&super::sets::SetLine, TopicHere)> = Vec::new();
    for line in &lines {
        if let Some(topic) = line.ask_before_change(&asked, &question).await? {
            here.push((line, topic));
        }
    }
    if here.is_empty() {
        return Err(Problem::not_found(format!("there is no topic {name}")));
    }
    let queues = here.iter().flat_map(|(_, topic)| &topic.queues);
    let messages: i64 = queues.map(|queue| queue.end.0 - queue.first.0).sum();
    let merged = asked.console.board(&asked.viewer, OF_LISTS).await;
    let topic = merged.topics.iter().find(|topic| topic.name == name);
    let groups = topic.map_or(0, |topic| topic.groups.len());
    let mut warnings = Vec::new();
    if messages > 0 {
        let sentence = "{messages} {messages|message is|messages are} lost.";
        warnings.push(Text::new(
            "losesMessages",
            &[("messages", &messages)],
            sentence,
        ));
    }
    if groups > 0 {
        let sentence =
            "{groups} {groups|group loses its|groups lose their} progress in this topic.";
        warnings.push(Text::new("losesGroups", &[("groups", &groups)], sentence));
    }
    if asked.is_preview() {
        let gone = here
            .iter()
            .filter_map(|(line, _)| difference(&line.name, "topic", Some(name.to_owned()), None));
        return changes::preview(gone.collect(), warnings);
    }
    let header = DeleteTopicRequestHeader {
        topic: name.to_owned(),
    };
    let request = RemotingCommand::request_with(request::DELETE_TOPIC_IN_BROKER, &header);
    let requests = here.iter().map(|(line, _)| (*line, request.clone()));
    changes::send(&asked, requests.collect()).await?;
    changes::done(None, warnings)
}
