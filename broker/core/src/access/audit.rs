//! The audit log: refused requests, and permitted changes.
//!
//! The records are lines of the broker's log with the target `audit`. `logLevel` can leave them out (`info,audit=off`)
//! or keep nothing else (`off,audit=info`); `logFormat=json` writes them as JSON. With `auditTopicEnable` they are also
//! stored as messages of a topic to which clients cannot send. A message has the records of a second, one JSON object a
//! line. A follower stores its records when it becomes the leader.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_remoting::ByteStr;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::logging::LogLimit;
use raftmq_remoting::message::{NewMessage, body_crc, properties, unique_id};
use serde::Serialize;

use super::{Access, Requester};
use crate::names;
use crate::set::BrokerSet;

/// Bytes of a user's name, a request's fields or a reason in a record.
const MAX_SHOWN: usize = 512;
/// Records that wait to be stored. Of more, the oldest are dropped and counted.
const MAX_WAITING: usize = 1_000;
/// Records that the console can show.
const MAX_LATEST: usize = 1_000;
/// How often records are stored.
const EVERY: Duration = Duration::from_secs(1);

/// One line of a message.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    pub time: i64,
    pub user: Option<String>,
    pub from: std::net::IpAddr,
    pub request: String,
    pub decision: &'static str,
    /// The reason of a refusal, or the fields of a permitted request.
    pub about: String,
    /// Refusals since the previous record that have none, because there were too many.
    #[serde(skip_serializing_if = "is_zero")]
    not_recorded: u64,
}

fn is_zero(n: &u64) -> bool {
    *n == 0
}

/// See the module's text.
pub struct Audit {
    is_stored: bool,
    limit: LogLimit,
    waiting: Mutex<UnwrittenRecords>,
    /// For the console.
    latest: Mutex<VecDeque<Record>>,
}

#[derive(Default)]
struct UnwrittenRecords {
    records: VecDeque<Record>,
    lost: u64,
}

/// A text from a client, cut to the length that a log line may have.
pub fn shortened(text: &str) -> String {
    let mut end = text.len().min(MAX_SHOWN);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text[..end].to_owned()
}

impl Audit {
    pub fn new(is_stored: bool) -> Self {
        Self {
            is_stored,
            limit: LogLimit::new(),
            waiting: Mutex::default(),
            latest: Mutex::default(),
        }
    }

    /// Records a refused request. Of thousands a second only a few get a record, which says how many more there were.
    pub fn refused(&self, requester: &Requester, request: &str, why: &str) {
        if let Some(more) = self.limit.allow() {
            // Without authentication the name is whatever the client says.
            let user = shortened(requester.user.as_deref().unwrap_or("-"));
            let (from, why) = (requester.from, shortened(why));
            tracing::warn!(target: "audit", user, %from, request, why, not_logged = more, "refused");
            self.keep(requester, request, "refused", why, more);
        }
    }

    /// Records a permitted request that changes more than messages and offsets.
    pub fn allowed(&self, requester: &Requester, request: &str, fields: &str) {
        let user = shortened(requester.user.as_deref().unwrap_or("-"));
        let (from, fields) = (requester.from, shortened(fields));
        tracing::info!(target: "audit", user, %from, request, fields, "allowed");
        self.keep(requester, request, "allowed", fields, 0);
    }

    /// As [`Self::allowed`], without a line in the log: where everybody may change topics, everybody could fill it.
    pub fn noted(&self, requester: &Requester, request: &str, fields: &str) {
        self.keep(requester, request, "allowed", shortened(fields), 0);
    }

    /// The latest records, the newest first.
    pub fn latest(&self) -> Vec<Record> {
        self.latest.lock().iter().cloned().collect()
    }

    fn keep(
        &self,
        requester: &Requester,
        request: &str,
        decision: &'static str,
        about: String,
        more: u64,
    ) {
        let record = Record {
            time: machine_ms(),
            user: requester.user.as_deref().map(shortened),
            from: requester.from,
            request: request.to_owned(),
            decision,
            about,
            not_recorded: more,
        };
        let mut latest = self.latest.lock();
        latest.truncate(MAX_LATEST - 1);
        latest.push_front(record.clone());
        drop(latest);
        if self.is_stored {
            self.waiting.lock().add(record);
        }
    }
}

impl UnwrittenRecords {
    fn add(&mut self, record: Record) {
        if self.records.len() >= MAX_WAITING {
            self.records.pop_front();
            self.lost += 1;
        }
        self.records.push_back(record);
    }

    fn lines(&self) -> String {
        let mut text = String::new();
        if self.lost > 0 {
            text.push_str(&format!("{{\"lost\":{}}}\n", self.lost));
        }
        for record in &self.records {
            text.push_str(&serde_json::to_string(record).unwrap_or_default());
            text.push('\n');
        }
        text
    }
}

/// Stores records while this replica leads. Runs for the life of the broker.
pub async fn run(access: Arc<Access>) {
    loop {
        tokio::time::sleep(EVERY).await;
        store(&access).await;
    }
}

/// Stores the waiting records if this replica leads.
pub async fn store(access: &Access) {
    let (set, audit) = (&access.set, &access.audit);
    let role = set.replica.role();
    if !audit.is_stored || !role.serving || set.state().topic(names::AUDIT_TOPIC).is_none() {
        return;
    }
    let taken = std::mem::take(&mut *audit.waiting.lock());
    if taken.records.is_empty() {
        return;
    }
    let entry = set.entry(role.term, vec![message(set, taken.lines())], Vec::new());
    if let Some(Err(error)) = set.proposed(entry).await {
        tracing::debug!(%error, "audit records cannot be stored now, and are kept for later");
        // The message may be stored after all. Records are stored twice rather than lost.
        let mut waiting = audit.waiting.lock();
        let later = std::mem::replace(&mut *waiting, taken);
        waiting.lost += later.lost;
        later.records.into_iter().for_each(|one| waiting.add(one));
    }
}

fn message(set: &BrokerSet, lines: String) -> NewMessage {
    let body = Bytes::from(lines);
    NewMessage {
        topic: ByteStr::from_static(names::AUDIT_TOPIC),
        queue_id: 0,
        flag: 0,
        sys_flag: 0,
        born_timestamp: machine_ms(),
        born_host: set.store_host,
        store_host: set.store_host,
        reconsume_times: 0,
        prepared_transaction_offset: 0,
        body_crc: body_crc(&body),
        body,
        properties: properties::encode([(properties::UNIQ_KEY, unique_id().as_str())]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_is_cut() {
        let audit = Audit::new(false);
        let name = "é".repeat(MAX_SHOWN);
        let requester = Requester {
            user: Some(name.as_str().into()),
            from: [10, 0, 0, 7].into(),
        };
        audit.refused(&requester, "SEND_MESSAGE", &name);
        let record = &audit.latest()[0];
        let lengths = (record.user.as_ref().map(String::len), record.about.len());
        assert_eq!(lengths, (Some(MAX_SHOWN), MAX_SHOWN));
    }

    #[test]
    fn records_are_lines_and_bounded() {
        let audit = Audit::new(true);
        let requester = Requester {
            user: Some("eve".into()),
            from: [10, 0, 0, 7].into(),
        };
        audit.allowed(&requester, "UPDATE_AND_CREATE_TOPIC", "topic=Orders");
        let lines = audit.waiting.lock().lines();
        let line: serde_json::Value = serde_json::from_str(lines.trim_end()).unwrap();
        assert_eq!(
            (&line["user"], &line["from"], &line["decision"]),
            (&"eve".into(), &"10.0.0.7".into(), &"allowed".into())
        );
        for _ in 0..MAX_WAITING + 5 {
            audit.allowed(&requester, "UPDATE_AND_CREATE_TOPIC", "topic=Orders");
        }
        let waiting = audit.waiting.lock();
        assert_eq!((waiting.records.len(), waiting.lost), (MAX_WAITING, 6));
        assert!(waiting.lines().starts_with("{\"lost\":6}\n{"));
    }
}
