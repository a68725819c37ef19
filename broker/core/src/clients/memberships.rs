//! Who has joined and left consumer groups, and what each member subscribes to: for administrators who look for a group
//! that cannot settle.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::body::{ConsumeType, SubscriptionData};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::command::LanguageCode;

use super::{Client, Clients, ConsumerGroup, listed};
use crate::names;

/// Events of all groups that a replica remembers.
const MAX_EVENTS: usize = 10_000;
/// Events of one group in an answer.
const MAX_SHOWN: usize = 100;
/// A client that is there when a replica starts sends its first heartbeat to it within this time.
const FIRST_HEARTBEATS: Duration = Duration::from_secs(35);

/// What has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Step {
    Joined,
    /// It may have been there before: this replica has just started.
    Found,
    /// It has said so.
    Unregistered,
    /// Its connection is closed.
    Disconnected,
    /// It has sent no heartbeat for too long.
    Silent,
}

/// A client has joined or left a group.
#[derive(Clone, Debug)]
pub struct Event {
    pub at_ms: i64,
    pub step: Step,
    group: Arc<str>,
    pub client_id: Arc<str>,
    pub remote: SocketAddr,
    pub protocol: &'static str,
}

/// The latest events, the newest first.
#[derive(Default)]
pub struct Events(Mutex<VecDeque<Event>>);

impl Events {
    pub(super) fn add(&self, group: &str, client: &Client, step: Step) {
        let mut all = self.0.lock();
        all.truncate(MAX_EVENTS - 1);
        // A group that cannot settle has many events.
        let known = all.front().filter(|last| *last.group == *group);
        let group = known.map_or_else(|| group.into(), |last| last.group.clone());
        all.push_front(Event {
            at_ms: machine_ms(),
            step,
            group,
            client_id: client.client_id.clone(),
            remote: client.line.remote(),
            protocol: client.line.protocol(),
        });
    }
}

/// A subscription as one member has stated it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub topic: String,
    /// `TAG` or `SQL92`.
    pub kind: String,
    pub filter: String,
}

impl Wanted {
    pub(super) fn of(data: &SubscriptionData) -> Self {
        Self {
            topic: data.topic.clone(),
            kind: match data.expression_type.as_str() {
                "" => "TAG".to_owned(),
                kind => kind.to_owned(),
            },
            filter: data.sub_string.clone(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        const FIXED: usize = 96;
        FIXED + self.topic.len() + self.kind.len() + self.filter.len()
    }
}

impl ConsumerGroup {
    /// The subscriptions of a member. Members that say the same share them.
    pub(super) fn wanted(&self, line: u64, data: &[SubscriptionData]) -> Arc<[Wanted]> {
        let wanted: Vec<Wanted> = data.iter().map(Wanted::of).collect();
        let own = self.clients.get(&line);
        let mut known = own.into_iter().chain(self.clients.values().take(1));
        let same = known.find(|client| *client.wants == *wanted);
        same.map_or_else(|| wanted.into(), |client| client.wants.clone())
    }
}

/// A member of a consumer group.
pub struct Member {
    pub client_id: Arc<str>,
    pub remote: SocketAddr,
    pub protocol: &'static str,
    pub user: Option<String>,
    pub language: LanguageCode,
    pub version: i32,
    pub consume_type: ConsumeType,
    pub since_ms: i64,
    pub seen_ms: i64,
    pub wants: Arc<[Wanted]>,
    had_subscriptions: bool,
}

impl Member {
    /// Whether it may consume a topic. The Rust gRPC client's simple consumer states no subscriptions, and others state them late.
    pub(crate) fn may_consume(&self, topic: &str) -> bool {
        self.wants.is_empty() && !self.had_subscriptions && self.protocol == "grpc"
            || self.wants.iter().any(|want| want.topic == topic)
    }
}

impl Clients {
    /// Whether a client that joins now may have been there before.
    pub(super) fn joined(&self) -> Step {
        match self.set.stats.uptime() < FIRST_HEARTBEATS {
            true => Step::Found,
            false => Step::Joined,
        }
    }

    /// Whether a consumer of the group is connected, or may only have lost its connection.
    pub(crate) fn may_be_running(&self, group: &str) -> bool {
        if self.tables.read().consumers.contains_key(group) {
            return true;
        }
        let events = self.events(group).into_iter().rev();
        let last_steps: BTreeMap<Arc<str>, Step> =
            events.map(|event| (event.client_id, event.step)).collect();
        if last_steps.is_empty() {
            // Heartbeats create the retry topic, so it shows that the group had consumers before this replica started.
            let retry_topic = self.set.state().topic(&names::retry_topic(group));
            return self.joined() == Step::Found && retry_topic.is_some();
        }
        last_steps.values().any(|step| *step != Step::Unregistered)
    }

    /// The latest events of a group, the newest first.
    pub fn events(&self, group: &str) -> Vec<Event> {
        let all = self.events.0.lock();
        let own = all.iter().filter(|event| *event.group == *group);
        own.take(MAX_SHOWN).cloned().collect()
    }

    /// The members of a group, by client id; of several connections the newest.
    pub fn members(&self, group: &str) -> Vec<Member> {
        let (now, now_ms) = (Instant::now(), machine_ms());
        let tables = self.tables.read();
        let Some(group) = tables.consumers.get(group) else {
            return Vec::new();
        };
        let mut newest: BTreeMap<&str, &Client> = BTreeMap::new();
        for client in listed(&group.clients) {
            let one = newest.entry(&client.client_id).or_insert(client);
            if client.line.id() > one.line.id() {
                *one = client;
            }
        }
        let member = |client: &Client| Member {
            client_id: client.client_id.clone(),
            remote: client.line.remote(),
            protocol: client.line.protocol(),
            user: client.line.user().map(str::to_owned),
            language: client.language,
            version: client.version,
            consume_type: group.consume_type,
            since_ms: client.since_ms,
            seen_ms: now_ms - now.saturating_duration_since(client.seen).as_millis() as i64,
            wants: client.wants.clone(),
            had_subscriptions: client.had_subscriptions,
        };
        newest.into_values().map(member).collect()
    }
}
