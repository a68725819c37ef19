//! Popping and acknowledging messages.

use std::collections::BTreeMap;
use std::time::Instant;

use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::PopMessageResponseHeader;

use super::{Client, Message, ResponseExt, TIMEOUT, command, header, records};

/// A pop of whatever queue of topic T has something, with some fields of its own.
pub fn pop(own: &[(&str, &str)]) -> RemotingCommand {
    let born = machine_ms().to_string();
    let fields = BTreeMap::from([
        ("consumerGroup", "G"),
        ("topic", "T"),
        ("queueId", "-1"),
        ("maxMsgNums", "32"),
        // Longer than any wait, so that no message comes again unless the test asks for that.
        ("invisibleTime", "600000"),
        ("pollTime", "0"),
        ("bornTime", born.as_str()),
        ("initMode", "0"),
        ("expType", "TAG"),
        ("exp", "*"),
        ("order", "false"),
    ]);
    let mut fields = fields;
    fields.extend(own.iter().copied());
    let fields: Vec<(&str, &str)> = fields.into_iter().collect();
    command(request::POP_MESSAGE, &fields)
}

/// A message with what its consumer needs to acknowledge it.
#[derive(Debug)]
pub struct Got {
    pub message: Message,
    pub topic: String,
    handle: String,
    offset: String,
}

impl Got {
    pub fn fields(&self, own: &[(&str, &str)]) -> Vec<(String, String)> {
        let queue = self.message.queue_id.to_string();
        let fields = [
            ("consumerGroup", "G"),
            ("topic", &self.topic),
            ("queueId", &queue),
            ("extraInfo", &self.handle),
            ("offset", &self.offset),
        ];
        let all = fields.iter().chain(own);
        all.map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect()
    }

    pub fn request(&self, code: i32, own: &[(&str, &str)]) -> RemotingCommand {
        let fields = self.fields(own);
        let fields: Vec<_> = fields
            .iter()
            .map(|(k, v)| (k.as_str(), v.as_str()))
            .collect();
        command(code, &fields)
    }

    pub async fn ack(&self, client: &Client) {
        client
            .invoke_ok(self.request(request::ACK_MESSAGE, &[]))
            .await;
    }
}

pub fn got(answer: &RemotingCommand) -> Vec<Got> {
    if answer.code == response::POLLING_TIMEOUT {
        return Vec::new();
    }
    answer.assert_ok();
    let info: PopMessageResponseHeader = header(answer);
    let starts = info.start_offset_info.unwrap_or_default();
    let starts: BTreeMap<String, String> = starts
        .split(';')
        .filter_map(|entry| {
            let (queue, start) = entry.rsplit_once(' ')?;
            Some((queue.to_owned(), start.to_owned()))
        })
        .collect();
    let of = |message: Message| {
        let queue = message.queue_id;
        let handle = match message.property("POP_CK") {
            Some(handle) => handle.to_owned(),
            None => format!(
                "{} {} {} {} 0 broker-a {queue} {}",
                starts[&format!("0 {queue}")],
                info.pop_time,
                info.invisible_time,
                info.revive_qid,
                message.queue_offset
            ),
        };
        let words: Vec<&str> = handle.split(' ').collect();
        let topic = match words[4] {
            "0" => message.topic.clone(),
            "1" => format!("%RETRY%G_{}", message.topic),
            _ => format!("%RETRY%G+{}", message.topic),
        };
        let offset = words[7].to_owned();
        Got {
            message,
            topic,
            handle,
            offset,
        }
    };
    records(answer).into_iter().map(of).collect()
}

/// Pops until there are so many.
pub async fn pop_all(client: &Client, count: usize) -> Vec<Got> {
    let end = Instant::now() + TIMEOUT;
    let mut all = Vec::new();
    while all.len() < count {
        assert!(Instant::now() < end, "{} of {count}", all.len());
        all.extend(got(&client.invoke(pop(&[("pollTime", "500")])).await));
    }
    all
}
