//! A simple consumer's receive, which waits for all sets of its topic. The client polls one set at a time, and would otherwise wait
//! at an empty one while the others have messages.
//!
//! The call stays in the process that the client has reached. That process sees new messages in its own replicas, and then sends a
//! receive without a wait to their set, which checks the user as usual. No poll is held at a leader, because cancelling one could
//! leave messages invisible. Sets without a replica here are polled periodically.
//!
//! Of the equal calls that wait, only the first one watches the sets. When it gets messages, it wakes two others, and so on.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ahash::HashMap;
use futures_util::StreamExt;
use parking_lot::Mutex;
use prost::Message;
use raftmq_broker_core::consume::pop::backlog::{Backlog, GroupTopics};
use raftmq_broker_core::random::random_below;
use raftmq_broker_core::task::boxed;
use raftmq_proto::rocketmq::receive_message_response::Content;
use raftmq_proto::rocketmq::{self, Broker, ReceiveMessageRequest, ReceiveMessageResponse};
use raftmq_remoting::message::perm;
use tokio::sync::Notify;
use tonic::{Request, Response};

use super::GrpcDoor;
use super::call::{Listed, copy, list};
use super::caller::{Answers, Caller, has_hopped, is_go_client, metadata_bytes};
use super::cancellations::Cancellations;
use super::codes::{self, Code};
use super::permission::RequiresPermission;
use super::receive::{FILTERS_DIFFER, NO_WAIT, RENEW_FILTER, wait_of};

/// The pause before a set is tried again that had a backlog and no message for the consumer. It doubles up to the second value.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// How often the replicas are looked at although no message has arrived. A reset or a snapshot causes no notification.
const RECHECK: Duration = Duration::from_secs(5);
/// The same for a set that may not be read, or has refused the consumer. A new permission causes no notification either.
const RECHECK_PERMISSION: Duration = Duration::from_secs(1);
/// The longest time for a receive in one set.
const SET_TIMEOUT: Duration = Duration::from_secs(3);

type Responses = Vec<ReceiveMessageResponse>;

/// Calls are equal if they have the same group, topic, filter and user.
type Key = (String, String, String, Option<Arc<str>>);

/// The calls that wait at one set of this process. Each has a seat in the account of pops, which bounds them.
#[derive(Default)]
pub struct WaitingReceives(Mutex<HashMap<Key, Weak<EqualCalls>>>);

struct EqualCalls {
    key: Key,
    table: Arc<WaitingReceives>,
    /// The call that watches the sets holds this lock.
    watching: tokio::sync::Mutex<()>,
    /// One of the calls has got messages, and there may be more.
    found: Notify,
}

impl WaitingReceives {
    fn join(self: &Arc<Self>, key: Key) -> Arc<EqualCalls> {
        let mut all = self.0.lock();
        all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let calls = Arc::new(EqualCalls {
                key: key.clone(),
                table: self.clone(),
                watching: Default::default(),
                found: Notify::new(),
            });
            all.insert(key, Arc::downgrade(&calls));
            calls
        })
    }
}

impl Drop for EqualCalls {
    fn drop(&mut self) {
        let mut all = self.table.0.lock();
        if all
            .get(&self.key)
            .is_some_and(|calls| calls.strong_count() == 0)
        {
            all.remove(&self.key);
        }
    }
}

/// One set of the topic, as one call sees it.
struct Source {
    name: String,
    /// None: the set has no replica in this process.
    local: Option<Arc<GrpcDoor>>,
    /// The backlog at the last attempt. Until it changes, the next attempt waits until `next_attempt`.
    tried: Option<Backlog>,
    next_attempt: Instant,
    pause: Duration,
}

enum Outcome {
    Messages(Responses),
    Empty,
    /// As `Empty`, and the group's members have different filters.
    FiltersDiffer,
    /// The set is busy or unreachable.
    Failed(Responses),
    Refused(Responses),
}

struct Receive<'a> {
    entry: &'a Arc<GrpcDoor>,
    request: &'a Request<ReceiveMessageRequest>,
    topic: &'a str,
    caller: Caller,
    until: Instant,
    /// The polled set is the first one.
    sources: Vec<Source>,
}

/// Serves a ReceiveMessage call.
pub async fn serve(
    entry: &Arc<GrpcDoor>,
    request: Request<ReceiveMessageRequest>,
) -> Result<Response<Answers<ReceiveMessageResponse>>, tonic::Status> {
    if request.get_ref().auto_renew
        && (request.get_ref().attempt_id().is_empty() || is_go_client(request.metadata()))
        && !has_hopped(request.metadata())
        && let Some(cancellations) = request.extensions().get::<Arc<Cancellations>>()
    {
        cancellations.watch();
    }
    match from_any_set(entry, &request).await {
        Some(responses) => Ok(list(responses)),
        None => Box::pin(entry.dispatch_listed(request)).await,
    }
}

/// None: the polled set serves the call by itself, or says why it does not.
async fn from_any_set(
    entry: &Arc<GrpcDoor>,
    request: &Request<ReceiveMessageRequest>,
) -> Option<Responses> {
    if has_hopped(request.metadata()) {
        return None;
    }
    let (call, polled) = (request.get_ref(), entry.door_of(request));
    let (group, topic) = (
        &call.group.as_ref()?.name,
        &call.message_queue.as_ref()?.topic.as_ref()?.name,
    );
    let nearest = polled.as_ref().unwrap_or(entry).clone();
    // A push consumer polls all sets at once.
    let sources = match call.auto_renew {
        true => Vec::new(),
        false => sources(&nearest, polled, topic).await,
    };
    if sources.len() < 2
        && nearest.set.state().offset(group, topic, 0).is_some()
        && !nearest.set.broadcasts(group)
    {
        return None;
    }
    let caller = Caller::of(&nearest, ReceiveMessageRequest::NAME, request).ok()?;
    let group = &nearest.set.popping_name(group, &caller.client_id);
    nearest.permit(&caller.requester, call).ok()?;
    nearest.set.note_group_request(group, topic, caller.arrived);
    if sources.len() < 2 || !sources.iter().any(Source::has_leader) {
        return None;
    }
    let bytes = metadata_bytes(request.metadata()) + 3 * call.encoded_len();
    let _seat = ReceiveMessageRequest::account(&nearest).seat(bytes)?;
    let filter = call
        .filter_expression
        .as_ref()
        .map(|filter| filter.expression.clone());
    let key = (
        group.clone(),
        topic.clone(),
        filter.unwrap_or_default(),
        caller.requester.user.clone(),
    );
    let mut receive = Receive {
        entry,
        request,
        topic,
        until: caller.arrived + wait_of(&caller, call.long_polling_timeout.as_ref()).ok()?,
        caller,
        sources,
    };
    // The polled set is tried even without a backlog, because it validates the call.
    let outcome = receive.attempt(0).await;
    let mut local = receive.sources.iter().filter_map(|one| one.local.as_ref());
    let filters_differ = match outcome {
        Outcome::Refused(_) => false,
        Outcome::FiltersDiffer => true,
        _ => local.any(|set| set.pops.have_different_filters(group, topic)),
    };
    if filters_differ {
        receive.renew_filter(bytes);
    }
    if let Outcome::Messages(all) | Outcome::Failed(all) | Outcome::Refused(all) = outcome {
        return Some(all);
    }
    let (topics, equal) = (
        GroupTopics::new(group, topic),
        entry.waiting_receives.join(key),
    );
    let Some(responses) = receive.wait(&topics, &equal).await else {
        return Some(ReceiveMessageRequest::refuse(codes::status(
            Code::MessageNotFound,
            "no new message",
        )));
    };
    equal.found.notify_one();
    equal.found.notify_one();
    Some(responses)
}

/// The polled set, and the other sets of a topic to which this process can forward receives and acknowledgements.
async fn sources(
    nearest: &Arc<GrpcDoor>,
    polled: Result<Arc<GrpcDoor>, String>,
    topic: &str,
) -> Vec<Source> {
    let mut all = vec![Source::new(polled)];
    for other in nearest.siblings.doors() {
        if other.set.state().topic(topic).is_some()
            && other.set.config().name != all[0].name
            && other.set.shares_routes_with(&nearest.set)
        {
            all.push(Source::new(Ok(other)));
        }
    }
    if nearest.hops_need_secret
        && let Some(route) = nearest.routes.recent(topic).await
    {
        for queues in route
            .queue_datas
            .iter()
            .filter(|queues| perm::is_readable(queues.perm))
        {
            let name = &queues.broker_name;
            if *name != all[0].name
                && !nearest.siblings.has(name)
                && nearest.routes.has_peers(name).await
            {
                all.push(Source::new(Err(name.clone())));
            }
        }
    }
    all
}

impl Source {
    fn new(set: Result<Arc<GrpcDoor>, String>) -> Self {
        Self {
            name: set
                .as_ref()
                .map_or_else(String::clone, |local| local.set.config().name.clone()),
            pause: if set.is_ok() { FIRST_PAUSE } else { MAX_PAUSE },
            local: set.ok(),
            tried: None,
            next_attempt: Instant::now(),
        }
    }

    fn has_leader(&self) -> bool {
        self.local
            .as_ref()
            .is_none_or(|local| local.set.replica.hears_leader())
    }

    fn is_write_only(&self, topic: &str) -> bool {
        self.local
            .as_ref()
            .is_some_and(|local| !local.pops.is_readable(topic))
    }

    /// When to try this set. None: it has nothing for the group.
    fn due(&mut self, topics: &GroupTopics, now: Instant) -> Option<Instant> {
        if let Some(local) = &self.local {
            let backlog = local.pops.backlog(topics);
            if std::mem::replace(&mut self.tried, backlog) != backlog {
                (self.next_attempt, self.pause) = (now, FIRST_PAUSE);
            }
            backlog?;
        }
        Some(self.next_attempt)
    }
}

impl Receive<'_> {
    /// Waits for messages until the poll's time is over, or the broker stops.
    async fn wait(&mut self, topics: &GroupTopics, equal: &EqualCalls) -> Option<Responses> {
        let local: Vec<Arc<GrpcDoor>> = self
            .sources
            .iter()
            .filter_map(|one| one.local.clone())
            .collect();
        let (entry, until, arrival) = (self.entry, self.until, Arc::new(Notify::new()));
        // A set that stops must not be kept alive by the calls of other sets.
        let closes = local
            .iter()
            .chain([entry])
            .map(|set| Box::pin(set.closes()));
        let mut over = std::pin::pin!(tokio::time::timeout_at(
            until.into(),
            futures_util::future::select_all(closes.collect::<Vec<_>>())
        ));
        let mut watching = equal.watching.try_lock().ok();
        let mut watches = Vec::new();
        loop {
            if watching.is_some() && watches.is_empty() {
                watches.extend(local.iter().map(|set| set.pops.watch(topics, &arrival)));
            }
            let next = match self.try_due_sets(topics).await {
                Ok(responses) => return Some(responses),
                Err(next) => next,
            };
            tokio::select! {
                biased;
                _ = &mut over => return None,
                guard = equal.watching.lock(), if watching.is_none() => watching = Some(guard),
                () = equal.found.notified(), if watching.is_none() => {}
                () = arrival.notified() => {}
                () = tokio::time::sleep_until(next.into()), if watching.is_some() => {}
            }
        }
    }

    /// Returns the messages of the first set that has some, or else when to look again.
    async fn try_due_sets(&mut self, topics: &GroupTopics) -> Result<Responses, Instant> {
        let mut next = Instant::now() + RECHECK;
        let (count, first) = (
            self.sources.len(),
            random_below(self.sources.len() as i32) as usize,
        );
        for nth in (first..count).chain(0..first) {
            let now = Instant::now();
            if self.sources[nth].is_write_only(self.topic) {
                next = next.min(now + RECHECK_PERMISSION);
            }
            let Some(due) = self.sources[nth]
                .due(topics, now)
                .filter(|_| now < self.until)
            else {
                continue;
            };
            if due <= now {
                let outcome = self.attempt(nth).await;
                let source = &mut self.sources[nth];
                source.next_attempt = Instant::now() + source.pause;
                source.pause = MAX_PAUSE.min(2 * source.pause);
                match outcome {
                    Outcome::Messages(responses) => return Ok(responses),
                    Outcome::Empty | Outcome::FiltersDiffer | Outcome::Failed(_) => {}
                    // The client gets this refusal when it polls that set.
                    Outcome::Refused(_) => {
                        (source.local, source.next_attempt) = (None, now + RECHECK_PERMISSION)
                    }
                }
            }
            next = next.min(self.sources[nth].next_attempt);
        }
        Err(next)
    }

    /// Keeps this member's messages in the other sets from other members, however long the client stays with the polled set.
    fn renew_filter(&self, bytes: usize) {
        for source in self.sources[1..].iter().filter(|one| one.has_leader()) {
            let Some(seat) = ReceiveMessageRequest::account(self.entry).seat(bytes) else {
                return;
            };
            let (entry, mut request) = (self.entry.clone(), self.request_for(source, RENEW_FILTER));
            request.get_mut().invisible_duration = None;
            tokio::spawn(boxed(async move {
                drop(entry.dispatch_listed(request).await);
                drop(seat);
            }));
        }
    }

    fn request_for(
        &self,
        source: &Source,
        polling_time: raftmq_proto::Duration,
    ) -> Request<ReceiveMessageRequest> {
        let mut request = copy(self.request);
        request.set_timeout(self.caller.left().min(SET_TIMEOUT));
        let call = request.get_mut();
        call.long_polling_timeout = Some(polling_time);
        call.message_queue.get_or_insert_default().broker = Some(Broker {
            name: source.name.clone(),
            ..Broker::default()
        });
        request
    }

    /// Receives from one set without waiting for messages.
    async fn attempt(&self, nth: usize) -> Outcome {
        if !self.sources[nth].has_leader() {
            return Outcome::Empty;
        }
        let request = self.request_for(&self.sources[nth], NO_WAIT);
        let Ok(stream) = Box::pin(self.entry.dispatch_listed(request)).await else {
            return Outcome::Empty;
        };
        let responses = stream
            .into_inner()
            .filter_map(|one| std::future::ready(one.ok()));
        let responses: Responses = responses.collect().await;
        let Some(Content::Status(status)) =
            responses.first().and_then(|first| first.content.as_ref())
        else {
            return Outcome::Empty;
        };
        match status.code() {
            rocketmq::Code::Ok => Outcome::Messages(responses),
            rocketmq::Code::MessageNotFound if status.message == FILTERS_DIFFER => {
                Outcome::FiltersDiffer
            }
            rocketmq::Code::MessageNotFound => Outcome::Empty,
            rocketmq::Code::InternalServerError
            | rocketmq::Code::TooManyRequests
            | rocketmq::Code::HaNotAvailable => Outcome::Failed(responses),
            _ => Outcome::Refused(responses),
        }
    }
}
