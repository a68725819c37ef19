//! Sending messages: a test message, and old ones again.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::message::{properties as prop, unique_id};
use raftmq_remoting::names::{DLQ_PREFIX, is_dlq_topic, retry_topic};
use serde::Deserialize;

use super::asked::{Asked, Reply};
use super::changes::CHANGE_TIME;
use super::merged::{Merged, OF_LISTS};
use super::messages::{SetAndPosition, read};
use super::reply::Problem;
use crate::admin::messages::MessageView;
use crate::admin::values::{Big, answers};
use crate::names::PopTopic;
use crate::random::random_below;

/// Messages that one request sends again.
const MAX_AGAIN: usize = 100;
/// A topic that was made a moment ago may be missing in the copies of the brokers: then they are asked so often, with a pause.
const LOOKS: u32 = 4;
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// The producer group of the console.
const GROUP: &str = "RAFTMQ_CONSOLE";
/// Properties that the broker or a library has set for the first delivery.
const OF_DELIVERY: &[&str] = &[
    prop::UNIQ_KEY,
    prop::WAIT,
    prop::DELAY,
    prop::REAL_TOPIC,
    prop::REAL_QID,
    prop::TIMER_OUT_MS,
    prop::TIMER_DELAY_MS,
    prop::TIMER_DELAY_SEC,
    prop::TIMER_DELIVER_MS,
    prop::RECONSUME_TIME,
    prop::MAX_RECONSUME_TIMES,
    prop::TRAN_MSG,
    prop::MIN_OFFSET,
    prop::MAX_OFFSET,
    prop::POP_CK,
    prop::FIRST_POP_TIME,
    prop::CLUSTER,
    prop::MSG_REGION,
    prop::TRACE_ON,
    prop::CRC32,
];

answers! {
    /// Where a message was stored.
    pub struct Sent {
        set: String,
        queue: i32,
        offset: Big,
        id: String,
    }

    /// The outcome for one message.
    pub struct SentAgain {
        set: String,
        position: Big,
        id: Option<String>,
        error: Option<String>,
    }

    /// The outcome for several messages.
    pub struct Again {
        sent: u32,
        results: Vec<SentAgain>,
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Wanted {
    topic: String,
    body: String,
    encoding: Option<String>,
    tag: Option<String>,
    #[serde(default)]
    keys: Vec<String>,
    #[serde(default)]
    properties: BTreeMap<String, String>,
    delay_ms: Option<i64>,
    set: Option<String>,
}

/// A message that is to be sent.
struct Outgoing<'a> {
    topic: &'a str,
    /// A set with the topic; None: any.
    set: Option<&'a str>,
    properties: BTreeMap<String, String>,
    flag: i32,
    body: Vec<u8>,
}

/// Sends a message through a set that has its topic.
async fn send(asked: &Asked, merged: &Merged, message: Outgoing<'_>) -> Result<Sent, Problem> {
    let Outgoing {
        topic,
        set,
        properties,
        flag,
        body,
    } = message;
    let found = merged.topics.iter().find(|one| one.name == topic);
    let sets: Vec<(&str, i32)> = found
        .into_iter()
        .flat_map(|found| merged.of_topic(found))
        .filter(|(name, one)| one.write_queues > 0 && set.is_none_or(|set| set == *name))
        .map(|(name, one)| (name, one.write_queues))
        .collect();
    let chosen = sets.get(random_below(sets.len() as i32) as usize);
    let &(set, queues) = chosen.ok_or_else(|| {
        Problem::not_found(format!("no set has a topic {topic} that can be written"))
    })?;
    let pairs: Vec<(&str, &str)> = properties
        .iter()
        .map(|(k, v)| (k.as_str(), v.as_str()))
        .collect();
    if pairs
        .iter()
        .any(|(k, v)| !prop::is_encodable(k) || !prop::is_encodable(v))
    {
        return Err(Problem::bad("a property has a control character"));
    }
    let encoded = prop::encode(pairs);
    let line = asked.console.line(set).await;
    let line = line.ok_or_else(|| Problem::not_found(format!("no set {set} is known")))?;
    let queue = random_below(queues);
    let request = RemotingCommand::request(request::SEND_MESSAGE_V2)
        .with_ext("a", GROUP)
        .with_ext("b", topic)
        .with_ext("c", raftmq_remoting::names::AUTO_CREATE_TOPIC)
        .with_ext("d", "4")
        .with_ext("e", queue.to_string())
        .with_ext("f", "0")
        .with_ext("g", machine_ms().to_string())
        .with_ext("h", flag.to_string())
        .with_ext("i", String::from_utf8_lossy(&encoded))
        .with_ext("j", "0")
        .with_ext("k", "false")
        .with_ext("m", "false")
        .with_body(body);
    let answer = line.invoke(&asked.viewer, request, CHANGE_TIME).await?;
    let number = |name: &str| answer.ext.get(name).and_then(|text| text.parse().ok());
    Ok(Sent {
        set: set.to_owned(),
        queue: number("queueId").map_or(queue, |queue: i64| queue as i32),
        offset: Big(number("queueOffset").unwrap_or_default()),
        id: properties.get(prop::UNIQ_KEY).cloned().unwrap_or_default(),
    })
}

/// POST /messages
pub async fn one(asked: Asked) -> Result<Reply, Problem> {
    let wanted: Wanted = asked.json()?;
    let body = match wanted.encoding.as_deref() {
        None | Some("text") => wanted.body.into_bytes(),
        Some("base64") => STANDARD
            .decode(&wanted.body)
            .map_err(|e| Problem::bad(format!("the body is not valid base64: {e}")))?,
        Some(other) => {
            return Err(Problem::bad(format!(
                "encoding={other} is not text or base64"
            )));
        }
    };
    if body.is_empty() {
        return Err(Problem::bad("a message needs a body"));
    }
    asked.console.permit_sending(&asked.viewer, &wanted.topic)?;
    let mut properties = wanted.properties;
    properties.insert(prop::UNIQ_KEY.to_owned(), unique_id());
    properties.insert(prop::WAIT.to_owned(), "true".to_owned());
    let tag = wanted.tag.filter(|tag| !tag.is_empty());
    properties.extend(tag.map(|tag| (prop::TAGS.to_owned(), tag)));
    if !wanted.keys.is_empty() {
        properties.insert(prop::KEYS.to_owned(), wanted.keys.join(" "));
    }
    if let Some(delay) = wanted.delay_ms.filter(|delay| *delay > 0) {
        properties.insert(prop::TIMER_DELAY_MS.to_owned(), delay.to_string());
    }
    let mut merged = asked.console.board(&asked.viewer, OF_LISTS).await;
    for _ in 0..LOOKS {
        if merged.topics.iter().any(|one| one.name == wanted.topic) {
            break;
        }
        tokio::time::sleep(LOOK_AGAIN).await;
        merged = asked.console.board(&asked.viewer, Duration::ZERO).await;
    }
    let message = Outgoing {
        topic: &wanted.topic,
        set: wanted.set.as_deref(),
        properties,
        flag: 0,
        body,
    };
    Reply::json(&send(&asked, &merged, message).await?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WantedAgain {
    messages: Vec<SetAndPosition>,
    topic: Option<String>,
}

/// The topic in which the group of a dead letter finds it again, and no other group. The others send to the first topic.
fn way_back(merged: &Merged, message: &MessageView) -> String {
    let (topic, from) = (&message.base.topic, &message.base.from);
    let first = from.clone().unwrap_or_else(|| topic.clone());
    if !is_dlq_topic(topic) {
        return first;
    }
    let group = topic.trim_start_matches(DLQ_PREFIX);
    let has = |name: &String| merged.topics.iter().any(|one| one.name == *name);
    // Groups that pop have a retry topic for each topic.
    let of_pops =
        [PopTopic::RetryV2, PopTopic::RetryV1].map(|retries| retries.topic(group, &first));
    let known = merged.groups.iter().find(|one| one.name == group);
    let pops = known.is_some_and(|known| {
        let mut online = merged
            .of_group(known)
            .filter_map(|(_, one)| one.online.as_ref());
        online
            .any(|online| online.consumes == "pop" || online.protocols.iter().any(|p| p == "grpc"))
    });
    let found = of_pops.into_iter().filter(|_| pops).find(has);
    found
        .or_else(|| Some(retry_topic(group)).filter(has))
        .unwrap_or(first)
}

/// POST /messages/resend
pub async fn again(mut asked: Asked) -> Result<Reply, Problem> {
    let wanted: WantedAgain = asked.json()?;
    if wanted.messages.len() > MAX_AGAIN {
        return Err(Problem::bad(format!(
            "at most {MAX_AGAIN} messages in one request"
        )));
    }
    let merged = asked.console.board(&asked.viewer, OF_LISTS).await;
    let (mut results, mut refusals) = (Vec::new(), Vec::new());
    for SetAndPosition { set, position } in &wanted.messages {
        asked.names = vec![set.clone(), position.0.to_string()];
        let sent = again_one(&asked, &merged, wanted.topic.as_deref()).await;
        refusals.extend(sent.as_ref().err().cloned().filter(Problem::is_forbidden));
        let (id, error) = match sent {
            Ok(sent) => (Some(sent.id), None),
            Err(problem) => (None, Some(problem.message)),
        };
        results.push(SentAgain {
            set: set.clone(),
            position: *position,
            id,
            error,
        });
    }
    if refusals.len() == results.len()
        && let Some(refusal) = refusals.pop()
    {
        return Err(refusal);
    }
    Reply::json(&Again {
        sent: results.iter().filter(|one| one.error.is_none()).count() as u32,
        results,
    })
}

async fn again_one(asked: &Asked, merged: &Merged, topic: Option<&str>) -> Result<Sent, Problem> {
    let message = read(asked, true).await?;
    if message.body.cut {
        return Err(Problem::refused("the body cannot be decompressed"));
    }
    let body = STANDARD.decode(&message.body.content);
    let body = body.map_err(|e| Problem::refused(e.to_string()))?;
    let topic = topic.map_or_else(|| way_back(merged, &message), str::to_owned);
    let mut properties = message.properties;
    for name in OF_DELIVERY {
        properties.remove(*name);
    }
    if let Some(id) = &message.base.id {
        let origin = properties.entry(prop::DLQ_ORIGIN_MESSAGE_ID.to_owned());
        origin.or_insert_with(|| id.clone());
    }
    properties.insert(prop::UNIQ_KEY.to_owned(), unique_id());
    let message = Outgoing {
        topic: &topic,
        set: None,
        properties,
        flag: message.flag,
        body,
    };
    send(asked, merged, message).await
}
