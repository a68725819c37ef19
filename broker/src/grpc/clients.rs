//! Connected clients: Heartbeat and NotifyClientTermination. Clients send their settings over [`super::telemetry`]
//! before.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_broker_core::clients::HeartbeatSender;
use raftmq_broker_core::clients::line::Line;
use raftmq_broker_core::clients::memberships::Step;
use raftmq_broker_core::failure::Failure;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::{
    ClientType, FilterExpression, FilterType, HeartbeatRequest, HeartbeatResponse,
    NotifyClientTerminationRequest, NotifyClientTerminationResponse, Settings, Status,
    SubscriptionEntry,
};
use raftmq_remoting::body::{
    ConsumeFromWhere, ConsumeType, ConsumerData, HeartbeatData, MessageModel, ProducerData,
    SubscriptionData,
};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::message::java_hash;

use super::GrpcDoor;
use super::call::Unary;
use super::caller::Caller;
use super::codes::{self, Code, Refused};
use super::line::GrpcLine;
use super::message::resource;
use super::route::{group_of, topic_of};

/// Telemetry streams of one client. It opens one to each address that it knows.
const MAX_STREAMS: usize = 16;
/// A longer filter waits for the client's next settings, whose size is bounded. In bytes.
const MAX_UPDATED_FILTER: usize = 1_024;

/// A client's telemetry stream and its settings.
pub struct Session {
    pub line: Arc<GrpcLine>,
    user: Option<Arc<str>>,
    said: Mutex<HeartbeatData>,
}

/// The telemetry streams of all clients, by client id. The limit of calls on a connection bounds them.
#[derive(Default)]
pub struct Sessions(Mutex<HashMap<String, Vec<Arc<Session>>>>);

impl Sessions {
    /// The streams of a client. Another user's client may have the same id, and is left out.
    fn of(&self, caller: &Caller) -> Vec<Arc<Session>> {
        let sessions = self.0.lock();
        let own = sessions.get(&caller.client_id).into_iter().flatten();
        own.filter(|session| session.user == caller.requester.user)
            .cloned()
            .collect()
    }

    /// None: the client has too many streams.
    pub fn open(&self, caller: &Caller, line: Arc<GrpcLine>) -> Option<Arc<Session>> {
        let mut sessions = self.0.lock();
        let own = sessions.entry(caller.client_id.clone()).or_default();
        if own.len() >= MAX_STREAMS {
            return None;
        }
        let session = Arc::new(Session {
            line,
            user: caller.requester.user.clone(),
            said: Mutex::default(),
        });
        own.push(session.clone());
        Some(session)
    }

    pub fn close(&self, client_id: &str, session: &Session) {
        let mut sessions = self.0.lock();
        if let Some(own) = sessions.get_mut(client_id) {
            own.retain(|other| other.line.id() != session.line.id());
            if own.is_empty() {
                sessions.remove(client_id);
            }
        }
    }
}

impl GrpcDoor {
    /// Registers a client with the settings that it has sent.
    pub fn register(
        &self,
        caller: &Caller,
        session: &Session,
        settings: &Settings,
    ) -> Result<(), Refused> {
        self.permit_settings(caller, settings)
            .map_err(Refused::With)?;
        let data = HeartbeatData {
            client_id: caller.client_id.clone(),
            ..said(self, settings)?
        };
        session.said.lock().clone_from(&data);
        self.beat(caller, session)
    }

    /// Takes the filter of a receive as the client's subscription. After a change, clients send their settings only minutes later.
    pub fn update_filter(&self, caller: &Caller, topic: &str, filter: Option<&FilterExpression>) {
        let text = filter.map_or("", |filter| filter.expression.trim());
        let text = if text.is_empty() { "*" } else { text };
        for session in self.sessions.of(caller) {
            let mut data = session.said.lock();
            let mut all = data
                .consumer_data_set
                .iter_mut()
                .flat_map(|one| &mut one.subscription_data_set);
            let Some(outdated) = all.find(|one| one.topic == topic && one.sub_string != text)
            else {
                continue;
            };
            let entry = SubscriptionEntry {
                topic: Some(resource(topic)),
                expression: filter.cloned(),
            };
            if text.len() <= MAX_UPDATED_FILTER
                && let Ok(current) = subscription_data(self, &entry)
            {
                *outdated = current;
                drop(data);
                // After a refusal the tables keep the old filter.
                drop(self.beat(caller, &session));
            }
        }
    }

    /// Whether a client is connected with settings that name no topic, as Rust's simple consumer is.
    pub fn states_no_subscriptions(&self, caller: &Caller) -> bool {
        self.sessions.of(caller).iter().any(|session| {
            let data = session.said.lock();
            (data.consumer_data_set.iter()).any(|one| one.subscription_data_set.is_empty())
        })
    }

    fn beat(&self, caller: &Caller, session: &Session) -> Result<(), Refused> {
        let mut data = session.said.lock().clone();
        for consumer in &mut data.consumer_data_set {
            // The attribute may have changed since the client sent its settings.
            if self.set.broadcasts(&consumer.group_name) {
                consumer.message_model = MessageModel::Broadcasting;
            }
        }
        let sender = HeartbeatSender {
            line: session.line.clone(),
            language: caller.language,
            version: caller.version,
        };
        let heard = self.clients.heartbeat(data, sender);
        heard
            .map_err(|refusal| Failure::from(refusal).into())
            .map(drop)
    }
}

/// A client's settings as a heartbeat of the remoting protocol.
fn said(door: &GrpcDoor, settings: &Settings) -> Result<HeartbeatData, Refused> {
    let mismatch = || {
        let why = format!(
            "settings do not fit a client of the type {:?}",
            settings.client_type()
        );
        Refused::new(Code::BadRequest, why)
    };
    let mut data = HeartbeatData::default();
    match &settings.pub_sub {
        Some(PubSub::Publishing(publishing)) => {
            if settings.client_type() != ClientType::Producer {
                return Err(mismatch());
            }
            // These producers have no group, so their topic stands for it. The broker asks a producer of this group
            // about a transaction.
            for topic in &publishing.topics {
                let group_name = topic_of(door, Some(topic))?;
                data.producer_data_set.push(ProducerData { group_name });
            }
        }
        Some(PubSub::Subscription(subscription)) => {
            let consume_type = match settings.client_type() {
                ClientType::PushConsumer => ConsumeType::Passively,
                ClientType::SimpleConsumer | ClientType::PullConsumer => ConsumeType::Actively,
                ClientType::LitePushConsumer | ClientType::LiteSimpleConsumer => {
                    let why = "lite topics are not supported";
                    return Err(Refused::new(Code::UnrecognizedClientType, why));
                }
                _ => return Err(mismatch()),
            };
            let entries = subscription.subscriptions.iter();
            let subscribed = entries.map(|entry| subscription_data(door, entry));
            data.consumer_data_set.push(ConsumerData {
                consume_from_where: ConsumeFromWhere::LastOffset,
                consume_type,
                group_name: group_of(subscription.group.as_ref())?,
                message_model: MessageModel::Clustering,
                subscription_data_set: subscribed.collect::<Result<_, _>>()?,
                unit_mode: false,
            });
        }
        None => return Err(mismatch()),
    }
    Ok(data)
}

fn subscription_data(
    door: &GrpcDoor,
    entry: &SubscriptionEntry,
) -> Result<SubscriptionData, Refused> {
    let filter = entry.expression.clone().unwrap_or_default();
    let mut data = SubscriptionData {
        topic: topic_of(door, entry.topic.as_ref())?,
        sub_string: match filter.expression.trim() {
            "" => "*".to_owned(),
            text => text.to_owned(),
        },
        sub_version: machine_ms(),
        ..Default::default()
    };
    if filter.r#type() == FilterType::Sql {
        data.expression_type = "SQL92".to_owned();
    } else if data.sub_string != "*" {
        let tags = data.sub_string.split("||").map(str::trim);
        data.tags_set = tags
            .filter(|tag| !tag.is_empty())
            .map(str::to_owned)
            .collect();
        data.code_set = data.tags_set.iter().map(|tag| java_hash(tag)).collect();
    }
    Ok(data)
}

fn unknown() -> Refused {
    let why = "cannot find client settings for this client";
    Refused::new(Code::UnrecognizedClientType, why)
}

impl Unary for HeartbeatRequest {
    type Answer = HeartbeatResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/Heartbeat";
    const REPEATABLE: bool = true;

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<HeartbeatResponse, Refused> {
        let sessions = door.sessions.of(caller);
        if sessions.is_empty() {
            return Err(unknown());
        }
        for session in sessions {
            door.beat(caller, &session)?;
        }
        Ok(self.refuse(codes::ok(LocalState::of(self))))
    }

    fn refuse(&self, status: Status) -> HeartbeatResponse {
        HeartbeatResponse {
            status: Some(status),
        }
    }
}

impl Unary for NotifyClientTerminationRequest {
    type Answer = NotifyClientTerminationResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/NotifyClientTermination";
    const REPEATABLE: bool = true;

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<NotifyClientTerminationResponse, Refused> {
        let sessions = door.sessions.of(caller);
        if sessions.is_empty() {
            // Java's client closes its stream without waiting for this call, so either can arrive first.
            if let Ok(group) = group_of(self.group.as_ref()) {
                door.pops.note_termination(&group, &caller.client_id);
            }
            return Err(unknown());
        }
        for session in sessions {
            // The end of the stream closes the line again, which has no effect then.
            door.clients
                .remove_line(session.line.id(), Step::Unregistered);
            let data = std::mem::take(&mut *session.said.lock());
            for consumer in data.consumer_data_set {
                door.pops
                    .note_termination(&consumer.group_name, &caller.client_id);
            }
        }
        Ok(self.refuse(codes::ok(LocalState::of(self))))
    }

    fn refuse(&self, status: Status) -> NotifyClientTerminationResponse {
        NotifyClientTerminationResponse {
            status: Some(status),
        }
    }
}
