//! How a call is served: here when this replica leads, else by the leader, to which this replica forwards it. A call that finds no
//! leader waits for one ([`crate::services::waiting_room`]).
//!
//! [`Unary`] calls have one answer. [`Listed`] calls are a consumer's polls; they may wait for messages and are answered with a list.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::Either;
use prost::Message;
use raftmq_broker_core::consume::account::Account;
use raftmq_broker_core::failure::Failure;
use raftmq_proto::rocketmq::Status;
use tokio::sync::oneshot;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{ConnectError, Request, Response, Streaming};
use tonic_prost::ProstCodec;

use super::GrpcDoor;
use super::caller::{Answers, Caller, metadata_bytes};
use super::codes::{self, Code, Refused};
use super::permission::RequiresPermission;
use crate::services::waiting_room::{self, NO_LEADER};

/// In the status of a forwarded call: this replica did nothing, so the call may be served elsewhere.
const NOTHING_DONE: &str = "x-raftmq-nothing-done";
/// Time in which a leader may still answer after another replica was elected.
const LAST_ANSWERS: Duration = Duration::from_millis(500);
const OUTCOME_UNKNOWN: &str = "the master's answer is lost, outcome unknown";
const STOPS: &str = "the broker stops";

/// A call with one answer.
pub trait Unary: RequiresPermission + Message + Clone + Default + Send + Sync + 'static {
    type Answer: Message + Default + Send + Sync + 'static;
    /// The path of its HTTP/2 request.
    const PATH: &'static str;
    /// Executing it again does no harm, so it is sent again when the leader's answer is lost.
    const REPEATABLE: bool;

    /// Runs on the leader.
    fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> impl Future<Output = Result<Self::Answer, Refused>> + Send;

    /// An answer that has only a status.
    fn refuse(&self, status: Status) -> Self::Answer;

    /// The time within which a leader recognises this call as a repeat. It is sent again then, even if it is not
    /// [`Self::REPEATABLE`].
    fn duplicate_window(&self, _door: &GrpcDoor) -> Option<Duration> {
        None
    }

    /// Whether the answer to a call with a [`Self::duplicate_window`] says that it was not executed.
    fn is_refusal(_answer: &Self::Answer) -> bool {
        false
    }
}

/// A consumer's poll. Its answer is a list.
pub trait Listed: RequiresPermission + Message + Clone + Default + Send + Sync + 'static {
    type Item: Message + Default + Send + Sync + 'static;
    /// The path of its HTTP/2 request.
    const PATH: &'static str;

    /// The account that is charged while the consumer waits for messages.
    fn account(door: &GrpcDoor) -> &Arc<Account>;

    /// Runs on the leader. It may be dropped at any time.
    fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> impl Future<Output = Result<Vec<Self::Item>, Refused>> + Send;

    /// An answer that has only a status.
    fn refuse(status: Status) -> Vec<Self::Item>;
}

/// Another replica, which leads.
pub struct OtherLeader {
    pub channel: Channel,
    node_id: u64,
}

/// The replica that can serve a call.
pub enum ServedBy {
    ThisReplica,
    Leader(OtherLeader),
}

impl GrpcDoor {
    /// The replica that can serve a call now; None: there is none, or another replica has forwarded the call to this one in vain.
    async fn leader(&self, caller: &Caller) -> Option<ServedBy> {
        if self.set.leads() {
            return Some(ServedBy::ThisReplica);
        }
        let role = self.set.replica.role();
        let leader = role.leader.as_ref();
        let leader =
            leader.filter(|leader| leader.node_id != role.me.node_id && !caller.is_forwarded)?;
        // Boxed, so that a call that is served here needs no room for it.
        let channel = Box::pin(self.forwarder.channel(leader, &caller.client_id)).await?;
        Some(ServedBy::Leader(OtherLeader {
            channel,
            node_id: leader.node_id,
        }))
    }

    /// As [`Self::leader`]. When there is none a client's call, which takes so many `bytes`, waits until this time.
    ///
    /// # Errors
    /// The call cannot wait, or has waited in vain.
    pub async fn wait_for_leader(
        &self,
        caller: &Caller,
        until: Instant,
        bytes: impl Fn() -> usize,
    ) -> Result<ServedBy, waiting_room::Refused> {
        loop {
            match self.leader(caller).await {
                Some(leader) => return Ok(leader),
                None if caller.is_forwarded => return Err(waiting_room::Refused::NoLeader),
                None => self.waiting_room.wait(bytes(), until).await?,
            }
        }
    }

    /// Tries a call until an attempt has an answer. An attempt without one had no effect.
    ///
    /// # Errors
    /// As [`Self::wait_for_leader`].
    async fn with_leader<A, F: Future<Output = Option<A>>>(
        &self,
        caller: &Caller,
        bytes: impl Fn() -> usize,
        attempt: impl Fn(ServedBy) -> F,
    ) -> Result<A, waiting_room::Refused> {
        let until = self
            .waiting_room
            .time_limit(caller.arrived, caller.deadline);
        let mut is_first = true;
        loop {
            let leader = self.wait_for_leader(caller, until, &bytes).await?;
            if let Some(answer) = attempt(leader).await {
                return Ok(answer);
            }
            // The first attempt may have created the topic, or leadership has just moved.
            if !std::mem::take(&mut is_first) {
                self.waiting_room.wait(bytes(), until).await?;
            }
        }
    }

    /// Runs until a replica other than this leader leads. The leader's machine may have died without closing the connection.
    pub async fn replaced(&self, leader: &OtherLeader) {
        let mut role = self.set.replica.watch_role();
        let id = leader.node_id;
        let other = role.wait_for(|role| {
            role.leader
                .as_ref()
                .is_some_and(|other| other.node_id != id)
        });
        if other.await.is_err() {
            // This replica stops.
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(LAST_ANSWERS).await;
    }

    /// The leader's answer; an error when another replica leads by now.
    pub async fn answer<T>(
        &self,
        leader: &OtherLeader,
        call: impl Future<Output = Result<T, tonic::Status>>,
    ) -> Result<T, tonic::Status> {
        tokio::select! {
            answer = call => answer,
            () = self.replaced(leader) => Err(tonic::Status::unavailable("another replica leads")),
        }
    }

    /// Answers a call with one answer.
    pub async fn unary<Q: Unary>(
        self: &Arc<Self>,
        request: Request<Q>,
    ) -> Result<Response<Q::Answer>, tonic::Status> {
        let caller = match Caller::of(self, Q::NAME, &request) {
            Ok(caller) => caller,
            Err(status) => return Ok(Response::new(request.get_ref().refuse(status))),
        };
        let (metadata, _, message) = request.into_parts();
        let bytes = || metadata_bytes(&metadata) + message.encoded_len();
        let may_be_stored = AtomicBool::new(false);
        let attempt = |by| self.try_unary(by, &caller, &metadata, &message, &may_be_stored);
        let result = self.with_leader(&caller, bytes, attempt).await;
        conclude(&message, &caller, result, &may_be_stored)
    }

    /// As [`Self::unary`], for a client's call that a leader must look at before it serves it. If this replica is elected
    /// meanwhile, `elected` gets the time left and answers instead. Its None means that it did nothing.
    pub async fn forward_undecided<Q: Unary, F: Future<Output = Option<Response<Q::Answer>>>>(
        self: &Arc<Self>,
        request: &Request<Q>,
        elected: impl Fn(Duration) -> F,
    ) -> Result<Response<Q::Answer>, tonic::Status> {
        let (metadata, message) = (request.metadata(), request.get_ref());
        let caller = match Caller::of(self, Q::NAME, request) {
            Ok(caller) => caller,
            Err(status) => return Ok(Response::new(message.refuse(status))),
        };
        let bytes = || metadata_bytes(metadata) + message.encoded_len();
        let may_be_stored = AtomicBool::new(false);
        let attempt = |by| match by {
            ServedBy::ThisReplica => Either::Left(elected(caller.left())),
            by => Either::Right(self.try_unary(by, &caller, metadata, message, &may_be_stored)),
        };
        let result = self.with_leader(&caller, bytes, attempt).await;
        conclude(message, &caller, result, &may_be_stored)
    }

    async fn try_unary<Q: Unary>(
        self: &Arc<Self>,
        by: ServedBy,
        caller: &Caller,
        metadata: &MetadataMap,
        message: &Q,
        may_be_stored: &AtomicBool,
    ) -> Option<Response<Q::Answer>> {
        let refuse = |status| Some(Response::new(message.refuse(status)));
        let leader = match by {
            ServedBy::Leader(leader) => leader,
            ServedBy::ThisReplica => {
                if let Err(status) = self.permit(&caller.requester, message) {
                    return refuse(status);
                }
                return match message.serve(self, caller).await {
                    Ok(answer) => Some(Response::new(answer)),
                    Err(Refused::With(status)) => refuse(status),
                    Err(Refused::Elsewhere) => None,
                };
            }
        };
        let request = caller.forwarded(metadata, message.clone());
        let answer = forward::<Q>(leader.channel.clone(), request);
        let is_recognised = || {
            let room = &self.waiting_room;
            let waits_until = room.time_limit(caller.arrived, caller.deadline);
            let window = message.duplicate_window(self);
            window.is_some_and(|window| waits_until <= caller.arrived + window)
        };
        match Box::pin(self.answer(&leader, answer)).await {
            Ok(answer) => Some(answer),
            Err(status) if did_nothing(&status) || Q::REPEATABLE => None,
            Err(_) if is_recognised() => {
                may_be_stored.store(true, Ordering::Relaxed);
                None
            }
            Err(status) => {
                tracing::debug!(path = Q::PATH, %status, "the leader's answer to a forwarded call is lost");
                let status = codes::status(Code::InternalServerError, OUTCOME_UNKNOWN);
                refuse(status)
            }
        }
    }

    /// Answers a consumer's poll. The consumer asks again at once, so what fails on the way is an empty answer to it, and no error.
    pub async fn listed<Q: Listed>(
        self: &Arc<Self>,
        request: Request<Q>,
    ) -> Result<Response<Answers<Q::Item>>, tonic::Status> {
        let mut caller = match Caller::of(self, Q::NAME, &request) {
            Ok(caller) => caller,
            Err(status) => return Ok(list(Q::refuse(status))),
        };
        let (metadata, _, message) = request.into_parts();
        caller.bytes = metadata_bytes(&metadata) + 2 * message.encoded_len();
        let attempt = |by| self.try_listed(by, &caller, &metadata, &message);
        match self.with_leader(&caller, || caller.bytes, attempt).await {
            Ok(answer) => Ok(answer),
            Err(_) if caller.is_forwarded => Err(nothing_done()),
            Err(waiting_room::Refused::NoLeader) => Ok(nothing::<Q>(NO_LEADER)),
            // The consumer asks again after a pause.
            Err(refused) => {
                let status = codes::status(Code::TooManyRequests, refused.remark());
                Ok(list(Q::refuse(status)))
            }
        }
    }

    async fn try_listed<Q: Listed>(
        self: &Arc<Self>,
        by: ServedBy,
        caller: &Caller,
        metadata: &MetadataMap,
        message: &Q,
    ) -> Option<Response<Answers<Q::Item>>> {
        let refuse = |status| Some(list(Q::refuse(status)));
        let leader = match by {
            ServedBy::Leader(leader) => leader,
            ServedBy::ThisReplica => {
                if let Err(status) = self.permit(&caller.requester, message) {
                    return refuse(status);
                }
                let served = tokio::select! {
                    served = message.serve(self, caller) => served,
                    () = self.closes() => return Some(nothing::<Q>(STOPS)),
                };
                return match served {
                    Ok(items) => Some(list(items)),
                    Err(Refused::With(status)) => refuse(status),
                    Err(Refused::Elsewhere) => None,
                };
            }
        };
        let Some(_seat) = Q::account(self).seat(caller.bytes) else {
            return refuse(codes::status(Code::TooManyRequests, "polling full"));
        };
        let request = caller.forwarded(metadata, message.clone());
        let answer = forward_listed::<Q>(leader.channel.clone(), request);
        let answer = tokio::select! {
            answer = self.answer(&leader, answer) => answer,
            () = self.closes() => return Some(nothing::<Q>(STOPS)),
        };
        match answer {
            Ok(answer) => Some(answer.map(|all| Box::pin(all) as Answers<_>)),
            Err(status) if did_nothing(&status) => None,
            // Messages that the leader had handed out are delivered again.
            Err(_) => Some(nothing::<Q>("the master has changed")),
        }
    }
}

/// The answer to a call after its last attempt. If an earlier attempt may be stored, no refusal may claim that nothing is.
fn conclude<Q: Unary>(
    message: &Q,
    caller: &Caller,
    result: Result<Response<Q::Answer>, waiting_room::Refused>,
    may_be_stored: &AtomicBool,
) -> Result<Response<Q::Answer>, tonic::Status> {
    let may_be_stored = may_be_stored.load(Ordering::Relaxed);
    match result {
        Ok(answer) if !(may_be_stored && Q::is_refusal(answer.get_ref())) => Ok(answer),
        Err(_) if caller.is_forwarded => Err(nothing_done()),
        Err(refused) if !may_be_stored => {
            let status = codes::status(Code::InternalServerError, refused.remark());
            Ok(Response::new(message.refuse(status)))
        }
        _ => {
            let status = codes::status(Code::InternalServerError, OUTCOME_UNKNOWN);
            Ok(Response::new(message.refuse(status)))
        }
    }
}

pub fn list<T: Send + 'static>(items: Vec<T>) -> Response<Answers<T>> {
    let items = items.into_iter().map(Ok);
    Response::new(Box::pin(futures_util::stream::iter(items)))
}

/// An answer without messages, and why.
fn nothing<Q: Listed>(why: &str) -> Response<Answers<Q::Item>> {
    list(Q::refuse(codes::status(Code::MessageNotFound, why)))
}

pub async fn forward_listed<Q: Listed>(
    leader: Channel,
    request: Request<Q>,
) -> Result<Response<Streaming<Q::Item>>, tonic::Status> {
    let mut stub = stub(leader).await?;
    let path = PathAndQuery::from_static(Q::PATH);
    let codec = ProstCodec::<Q, Q::Item>::default();
    stub.server_streaming(request, path, codec).await
}

/// Makes calls to the leader.
pub async fn stub(leader: Channel) -> Result<Grpc<Channel>, tonic::Status> {
    let mut stub = Grpc::new(leader).max_decoding_message_size(usize::MAX);
    let ready = stub.ready().await;
    ready.map_err(|e| tonic::Status::from_error(Box::new(e)))?;
    Ok(stub)
}

pub async fn forward<Q: Unary>(
    leader: Channel,
    request: Request<Q>,
) -> Result<Response<Q::Answer>, tonic::Status> {
    let mut stub = stub(leader).await?;
    let path = PathAndQuery::from_static(Q::PATH);
    let codec = ProstCodec::<Q, Q::Answer>::default();
    stub.unary(request, path, codec).await
}

/// Answers a replica that has forwarded a call to this one, which does not lead any more.
pub fn nothing_done() -> tonic::Status {
    let mut metadata = MetadataMap::new();
    metadata.insert(NOTHING_DONE, MetadataValue::from_static("1"));
    tonic::Status::with_metadata(tonic::Code::Unavailable, NO_LEADER, metadata)
}

/// Whether a forwarded call certainly had no effect.
pub fn did_nothing(status: &tonic::Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    status.metadata().contains_key(NOTHING_DONE)
}

/// Waits for the result that a service gives to a callback.
pub async fn outcome<T>(
    door: &GrpcDoor,
    ask: impl FnOnce(Box<dyn FnOnce(Result<T, Failure>) + Send>),
) -> Result<T, Refused>
where
    T: Send + 'static,
{
    let (told, hears) = oneshot::channel();
    let done = Box::new(move |result| drop(told.send(result)));
    door.proposals.with(|| ask(done));
    match hears.await {
        Ok(result) => result.map_err(Refused::from),
        Err(_) => Err(Refused::Elsewhere),
    }
}

/// A request for one more attempt.
pub fn copy<Q: Clone>(request: &Request<Q>) -> Request<Q> {
    Request::from_parts(
        request.metadata().clone(),
        request.extensions().clone(),
        request.get_ref().clone(),
    )
}
