//! Everything about one message.

use std::borrow::Cow;
use std::collections::BTreeMap;

use raftmq_client::{Admin, ReceivedMessage};
use serde::Serialize;

use super::charset::Charset;
use super::find::Found;
use super::track::{Track, tracks};
use crate::{java_text, output, times};

/// A message without its body.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Head {
    pub msg_id: String,
    offset_msg_id: String,
    topic: String,
    tags: Option<String>,
    keys: Option<String>,
    broker_name: String,
    queue_id: i32,
    queue_offset: i64,
    commit_log_offset: i64,
    reconsume_times: i32,
    born_timestamp: i64,
    store_timestamp: i64,
    born_host: String,
    store_host: String,
    sys_flag: i32,
    flag: i32,
    body_size: usize,
    properties: BTreeMap<String, String>,
}

#[derive(Serialize)]
pub struct Detail {
    #[serde(flatten)]
    pub head: Head,
    /// None: it is no text, or not wanted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
}

impl Detail {
    pub fn of(message: &ReceivedMessage, charset: Charset) -> Self {
        let keys: Vec<_> = message.keys().collect();
        let properties = message.properties();
        let head = Head {
            msg_id: message.msg_id.clone(),
            offset_msg_id: message.offset_msg_id.clone(),
            topic: message.topic.clone(),
            tags: message.tags().map(str::to_owned),
            keys: (!keys.is_empty()).then(|| keys.join(" ")),
            broker_name: message.queue.broker_name.clone(),
            queue_id: message.queue.queue_id,
            queue_offset: message.queue_offset,
            commit_log_offset: message.physical_offset,
            reconsume_times: message.reconsume_times,
            born_timestamp: message.born_timestamp,
            store_timestamp: message.store_timestamp,
            born_host: message.born_host.to_string(),
            store_host: message.store_host.to_string(),
            sys_flag: message.sys_flag,
            flag: message.flag,
            body_size: message.body.len(),
            properties: properties
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        };
        let body = charset.decode_without_bom_handling_and_without_replacement(&message.body);
        Self {
            head,
            body: body.map(Cow::into_owned),
        }
    }

    /// The body, or why it is not shown.
    pub fn body(&self) -> String {
        match &self.body {
            Some(text) => text.clone(),
            None => format!("({} bytes, no text)", self.head.body_size),
        }
    }

    fn render(&self) -> String {
        let head = &self.head;
        let name = |text: &Option<String>| format!("[{}]", text.as_deref().unwrap_or("null"));
        let lines = [
            ("OffsetID:", head.offset_msg_id.clone()),
            ("Topic:", head.topic.clone()),
            ("Tags:", name(&head.tags)),
            ("Keys:", name(&head.keys)),
            ("Queue ID:", head.queue_id.to_string()),
            ("Queue Offset:", head.queue_offset.to_string()),
            ("CommitLog Offset:", head.commit_log_offset.to_string()),
            ("Reconsume Times:", head.reconsume_times.to_string()),
            (
                "Born Timestamp:",
                times::to_the_millisecond(head.born_timestamp),
            ),
            (
                "Store Timestamp:",
                times::to_the_millisecond(head.store_timestamp),
            ),
            ("Born Host:", head.born_host.clone()),
            ("Store Host:", head.store_host.clone()),
            ("System Flag:", head.sys_flag.to_string()),
            ("Properties:", java_text::fields(&head.properties)),
            ("Message Body:", self.body()),
        ];
        let line = |(name, value): (&str, String)| output::line(&format!("{name:<20} {value}"));
        lines.into_iter().map(line).collect()
    }
}

/// A message, and the groups that have consumed it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Tracked {
    #[serde(flatten)]
    message: Detail,
    message_tracks: Vec<Track>,
}

impl Tracked {
    /// # Errors
    /// The broker does not report the groups of the topic.
    pub async fn of(admin: &Admin, found: &Found, charset: Charset) -> anyhow::Result<Self> {
        Ok(Self {
            message: Detail::of(&found.message, charset),
            message_tracks: tracks(admin, &found.addr, &found.message).await?,
        })
    }
}

/// The messages, with an empty line behind each.
pub fn render(all: &[Tracked]) -> String {
    let mut text = String::new();
    for one in all {
        text.push_str(&one.message.render());
        text.push('\n');
        match one.message_tracks.is_empty() {
            true => text.push_str("WARN: No Consumer\n"),
            false => {
                for track in &one.message_tracks {
                    text.push_str(&output::line(&track.line()));
                }
            }
        }
        text.push('\n');
    }
    text
}
