//! Sending messages: a test message, and old ones again.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raftmq_broker_core::admin::messages::MessageView;
use raftmq_broker_core::admin::resend::{OF_DELIVERY, ResendRequest};
use raftmq_broker_core::admin::views::values::{Big, answers, requests};
use raftmq_broker_core::random::random_below;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::extra;
use raftmq_remoting::message::{properties as prop, unique_id};
use raftmq_remoting::names::{DLQ_PREFIX, is_retry_topic};

use super::asked::{Asked, Reply};
use super::changes::CHANGE_TIME;
use super::merged::{Merged, OF_LISTS};
use super::messages::{SetAndPosition, read};
use super::reply::Problem;
use super::resend;

/// Messages that one request sends again.
const MAX_AGAIN: usize = 100;
/// A topic that was made a moment ago may be missing in the copies of the brokers: then they are asked so often, with a pause.
const LOOKS: u32 = 4;
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// The producer group of the console.
const GROUP: &str = "RAFTMQ_CONSOLE";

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
        /// The message ID of the copy, and its topic.
        id: Option<String>,
        topic: Option<String>,
        error: Option<String>,
    }

    /// The outcome for several messages.
    pub struct Again {
        sent: u32,
        results: Vec<SentAgain>,
    }
}

requests! {
    #[serde(deny_unknown_fields)]
    pub struct Wanted {
        topic: String,
        body: String,
        /// `text` or `base64`.
        encoding: Option<String>,
        tag: Option<String>,
        #[serde(default)]
        keys: Vec<String>,
        #[serde(default)]
        properties: BTreeMap<String, String>,
        delay_ms: Option<i64>,
        /// Without it: any set that has the topic.
        set: Option<String>,
    }

    #[serde(deny_unknown_fields)]
    pub struct WantedAgain {
        /// At most 100.
        messages: Vec<SetAndPosition>,
        /// Without it a dead letter goes to its consumer group only, and any other message to the topic that it was sent to.
        topic: Option<String>,
    }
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
        set: answer.ext.get(extra::HOME_SET).unwrap_or(set).to_owned(),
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
        let error = sent.as_ref().err().map(|problem| problem.message.clone());
        let (id, topic) = sent.ok().unzip();
        results.push(SentAgain {
            set: set.clone(),
            position: *position,
            id,
            topic,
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

/// Resends the message that the request names. Returns the message ID and the topic of the copy.
async fn again_one(
    asked: &Asked,
    merged: &Merged,
    topic: Option<&str>,
) -> Result<(String, String), Problem> {
    let message = read(asked, true).await?;
    let row = message.base.clone();
    let Some(group) = row.topic.strip_prefix(DLQ_PREFIX) else {
        let topic = topic.or(row.from.as_deref()).unwrap_or(&row.topic);
        return send_copy(asked, merged, message, topic).await;
    };
    let set = asked.console.line(&row.set).await;
    let set = set.ok_or_else(|| Problem::not_found(format!("no set {} is known", row.set)))?;
    let position = row.position.0;
    let Some(topic) = topic else {
        let request = ResendRequest::One { position };
        let mut sent = resend::invoke(asked, &set, group, &request).await?;
        let topic = sent.topics.pop().unwrap_or_default();
        return Ok((sent.id.unwrap_or_default(), topic));
    };
    // The topic may be in other sets only, so the copy and the mark are two entries.
    let sent = send_copy(asked, merged, message, topic).await?;
    let topic = topic.to_owned();
    let mark = ResendRequest::Mark { position, topic };
    if let Err(problem) = resend::invoke(asked, &set, group, &mark).await {
        tracing::debug!(why = problem.message, "a resent dead letter is not marked");
    }
    Ok(sent)
}

async fn send_copy(
    asked: &Asked,
    merged: &Merged,
    message: MessageView,
    topic: &str,
) -> Result<(String, String), Problem> {
    if message.body.cut {
        return Err(Problem::refused("the body cannot be decompressed"));
    }
    let body = STANDARD.decode(&message.body.content);
    let body = body.map_err(|e| Problem::refused(e.to_string()))?;
    let mut properties = message.properties;
    for name in OF_DELIVERY {
        properties.remove(*name);
    }
    if !is_retry_topic(topic) {
        properties.remove(prop::RETRY_TOPIC);
    }
    if let Some(id) = &message.base.id {
        let origin = properties.entry(prop::DLQ_ORIGIN_MESSAGE_ID.to_owned());
        origin.or_insert_with(|| id.clone());
    }
    properties.insert(prop::UNIQ_KEY.to_owned(), unique_id());
    let message = Outgoing {
        topic,
        set: None,
        properties,
        flag: message.flag,
        body,
    };
    Ok((send(asked, merged, message).await?.id, topic.to_owned()))
}
