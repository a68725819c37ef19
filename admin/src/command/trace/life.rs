//! The life of a message, as its broker set tells it.

use raftmq_client::{Admin, ClientError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::command::message::find::Found;
use crate::{output, times};

/// The message, and everything that is known of it. A value that a broker could not learn is `{"unknown": "why"}`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Life {
    msg_id: String,
    offset_msg_id: String,
    topic: String,
    broker_name: String,
    queue_id: i32,
    queue_offset: i64,
    #[serde(flatten)]
    told: Told,
}

/// The broker's answer.
#[derive(Deserialize, Serialize)]
struct Told {
    events: Vec<Event>,
    /// Whether all consumer groups of the topic are in it.
    complete: bool,
}

#[derive(Deserialize, Serialize)]
struct Event {
    /// Milliseconds since 1970, as text.
    at: Value,
    what: String,
    group: Option<String>,
    client: Value,
    text: Sentence,
}

/// Consoles translate it by its code.
#[derive(Deserialize, Serialize)]
struct Sentence {
    code: String,
    text: String,
}

impl Life {
    /// # Errors
    /// The broker does not answer, or is RocketMQ's.
    pub async fn of(admin: &Admin, found: Found) -> Result<Self, ClientError> {
        let Found { addr, message } = found;
        let asked = json!({ "position": message.physical_offset });
        let told: Option<Told> = admin.question_at(&addr, "life", &asked).await?;
        Ok(Self {
            msg_id: message.msg_id,
            offset_msg_id: message.offset_msg_id,
            topic: message.queue.topic,
            broker_name: message.queue.broker_name,
            queue_id: message.queue.queue_id,
            queue_offset: message.queue_offset,
            // None: it was deleted a moment ago.
            told: told.unwrap_or(Told {
                events: Vec::new(),
                complete: false,
            }),
        })
    }

    pub fn render(&self) -> String {
        let (id, topic, set) = (&self.msg_id, &self.topic, &self.broker_name);
        let (queue, offset) = (self.queue_id, self.queue_offset);
        let mut text = output::line(&format!(
            "{id}  {topic}  queue {queue} of {set}, offset {offset}"
        ));
        text.push('\n');
        text.extend(self.told.events.iter().map(Event::line));
        if !self.told.complete {
            text.push_str("Not all consumer groups are shown.\n");
        }
        text
    }
}

impl Event {
    /// Something without a time of its own stands below the times.
    fn line(&self) -> String {
        let at = self.at.as_str().and_then(|at| at.parse().ok());
        let at = at.map_or_else(|| "-".to_owned(), times::to_the_millisecond);
        let client = match self.client.as_str() {
            Some(client) => format!(" ({client})"),
            None => String::new(),
        };
        output::line(&format!("{at:<23}  {}{client}", self.text.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_has_no_time_is_told_all_the_same() {
        let event = |at: Value, client: Value| -> Event {
            let text = json!({"code": "x", "args": {}, "text": "It was stored."});
            let event =
                json!({"at": at, "what": "x", "group": null, "client": client, "text": text});
            serde_json::from_value(event).unwrap()
        };
        let unknown = json!({"unknown": "nobody keeps it"});
        let line = event(json!("1700000000000"), json!("c1")).line();
        assert!(
            line.ends_with("  It was stored. (c1)\n") && line.starts_with("20"),
            "{line}"
        );
        let line = event(unknown, Value::Null).line();
        assert_eq!(line, format!("-{}It was stored.\n", " ".repeat(24)));
    }
}
