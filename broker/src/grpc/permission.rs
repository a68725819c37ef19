//! Authentication and permissions of gRPC calls, by the rules of RocketMQ's proxy.

use std::net::IpAddr;
use std::sync::Arc;

use chrono::{DateTime, NaiveDateTime, Utc};
use raftmq_broker_core::access::policy::{Action, Resource};
use raftmq_broker_core::access::{ClaimedIdentity, RequestName, Requester};
use raftmq_broker_core::failure::Refusal;
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::telemetry_command::Command;
use raftmq_proto::rocketmq::{self as calls, Status};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::signature::Key;
use tonic::metadata::MetadataMap;

use super::GrpcDoor;
use super::caller::Caller;
use super::codes;
use Action::{Pub, Sub};

use super::codes::Code;

/// A topic or group, and actions of which the user needs one.
pub type RequiredPermission<'a> = (Resource<'a>, &'static [Action]);

/// A request with the permissions that it needs.
pub trait RequiresPermission {
    /// The request's name in `authenticationWhitelist` and `authorizationWhitelist`.
    const NAME: &'static str;

    fn permissions(&self) -> Vec<RequiredPermission<'_>>;
}

fn topic<'a>(
    topic: &'a Option<calls::Resource>,
    actions: &'static [Action],
) -> Option<RequiredPermission<'a>> {
    let topic = topic.as_ref()?;
    Some((Resource::topic(&topic.name), actions))
}

fn group(group: &Option<calls::Resource>) -> Option<RequiredPermission<'_>> {
    let group = group.as_ref().filter(|group| !group.name.is_empty())?;
    Some((Resource::group(&group.name), &[Sub]))
}

fn queue(queue: &Option<calls::MessageQueue>) -> Option<RequiredPermission<'_>> {
    queue.as_ref().and_then(|queue| topic(&queue.topic, &[Sub]))
}

macro_rules! permissions {
    ($($call:ident: |$own:ident| $needs:expr;)*) => {
        $(impl RequiresPermission for calls::$call {
            const NAME: &'static str = concat!("apache.rocketmq.v2.", stringify!($call));

            fn permissions(&self) -> Vec<RequiredPermission<'_>> {
                let $own = self;
                $needs.into_iter().flatten().collect()
            }
        })*
    };
}

permissions! {
    QueryRouteRequest: |call| [topic(&call.topic, &[Pub, Sub])];
    QueryAssignmentRequest: |call| [group(&call.group), topic(&call.topic, &[Sub])];
    HeartbeatRequest: |call| [group(&call.group)];
    SendMessageRequest: |call| call.messages.first().map(|first| topic(&first.topic, &[Pub]));
    ReceiveMessageRequest: |call| [group(&call.group), queue(&call.message_queue)];
    AckMessageRequest: |call| [group(&call.group), topic(&call.topic, &[Sub])];
    ForwardMessageToDeadLetterQueueRequest: |call| [group(&call.group), topic(&call.topic, &[Sub])];
    EndTransactionRequest: |call| [topic(&call.topic, &[Pub])];
    NotifyClientTerminationRequest: |call| [group(&call.group)];
    ChangeInvisibleDurationRequest: |call| [group(&call.group), topic(&call.topic, &[Sub])];
    RecallMessageRequest: |call| [topic(&call.topic, &[Pub])];
    PullMessageRequest: |call| [group(&call.group), queue(&call.message_queue)];
    UpdateOffsetRequest: |call| [group(&call.group), queue(&call.message_queue)];
    GetOffsetRequest: |call| [group(&call.group), queue(&call.message_queue)];
    QueryOffsetRequest: |call| [queue(&call.message_queue)];
    SyncLiteSubscriptionRequest: |call| [group(&call.group), topic(&call.topic, &[Sub])];
    TelemetryCommand: |call| match &call.command {
        Some(Command::Settings(settings)) => of_settings(settings),
        _ => Vec::new(),
    };
}

/// The permissions for the topics and the group in a client's settings.
pub fn of_settings(settings: &calls::Settings) -> Vec<Option<RequiredPermission<'_>>> {
    match &settings.pub_sub {
        Some(PubSub::Publishing(publishing)) => {
            let topics = publishing.topics.iter();
            topics
                .map(|topic| Some((Resource::topic(&topic.name), &[Pub][..])))
                .collect()
        }
        Some(PubSub::Subscription(subscription)) => {
            let entries = subscription.subscriptions.iter();
            let topics = entries.map(|entry| topic(&entry.topic, &[Sub]));
            std::iter::once(group(&subscription.group))
                .chain(topics)
                .collect()
        }
        None => Vec::new(),
    }
}

/// RocketMQ has one status for a failed authentication and a missing permission.
fn unauthorized(refusal: Refusal) -> Status {
    codes::status(Code::Unauthorized, refusal.remark)
}

fn unreadable(why: &str) -> Status {
    codes::status(Code::Unauthorized, why)
}

/// Reads the user and the signature from `MQv2-HMAC-SHA1 Credential=alice/…, SignedHeaders=x-mq-date-time,
/// Signature=0A1B…`.
fn read(authorization: &str) -> Result<(&str, Vec<u8>), Status> {
    let Some((_, fields)) = authorization.split_once(' ') else {
        return Err(unreadable("authentication header is incorrect."));
    };
    let (mut user, mut signature) = ("", Vec::new());
    for field in fields.split(',') {
        let Some((name, value)) = field.trim().split_once('=') else {
            return Err(unreadable("authentication keyValues length is incorrect."));
        };
        match name {
            "Credential" => user = value.split('/').next().unwrap_or_default(),
            "Signature" => signature = from_hex(value).unwrap_or_default(),
            _ => {}
        }
    }
    Ok((user, signature))
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.as_bytes().chunks(2);
    let byte = |pair: &[u8]| {
        let pair = std::str::from_utf8(pair)
            .ok()
            .filter(|pair| pair.len() == 2)?;
        u8::from_str_radix(pair, 16).ok()
    };
    digits.map(byte).collect()
}

/// Whether a signature's time is so far from now that somebody may have recorded it and sent it again. The Rust client
/// writes the time as in RFC 3339.
fn is_stale(signed: &str, most_ms: u64, now_ms: i64) -> bool {
    let at = NaiveDateTime::parse_from_str(signed, "%Y%m%dT%H%M%SZ").map(|at| at.and_utc());
    let at = at.or_else(|_| signed.parse::<DateTime<Utc>>());
    let age = at.map(|at| now_ms.abs_diff(at.timestamp_millis()));
    age.map_or(true, |age| age > most_ms)
}

impl GrpcDoor {
    /// The user who has signed the call, or whose certificate the client has shown.
    ///
    /// # Errors
    /// There is no such user, or the signature is wrong.
    pub fn authenticate(
        &self,
        call: &str,
        metadata: &MetadataMap,
        from: IpAddr,
        certificate: Option<&str>,
    ) -> Result<Option<Arc<str>>, Status> {
        if !self.access.is_on() {
            return Ok(None);
        }
        let text = |name| metadata.get(name).and_then(|value| value.to_str().ok());
        let authorization = text("authorization").filter(|text| !text.is_empty());
        let (user, signature) = authorization.map(read).transpose()?.unwrap_or_default();
        let signed = text("x-mq-date-time").unwrap_or_default();
        if authorization.is_some() && signed.is_empty() {
            return Err(unreadable("datetime is null."));
        }
        let most_ms = self.set.config().authentication_skew_ms;
        if authorization.is_some() && most_ms > 0 && is_stale(signed, most_ms, machine_ms()) {
            return Err(unreadable(
                "the signature is too old, or this machine's clock is wrong.",
            ));
        }
        let has_signed = |key: &Key| key.is_of(&signature, signed.as_bytes());
        let claimed = ClaimedIdentity {
            signer: Some(user),
            certificate,
        };
        let user = self
            .access
            .authenticate(RequestName::Call(call), claimed, has_signed);
        user.map_err(|refusal| {
            let user = None;
            self.access
                .audit
                .refused(&Requester { user, from }, call, &refusal.remark);
            unauthorized(refusal)
        })
    }

    /// Checks the permissions that a call needs.
    ///
    /// # Errors
    /// One is missing.
    pub fn permit<Q: RequiresPermission>(
        &self,
        requester: &Requester,
        call: &Q,
    ) -> Result<(), Status> {
        if !self.access.is_on() {
            return self.may_serve();
        }
        self.permit_all(Q::NAME, requester, call.permissions())
    }

    /// As [`Self::permit`], for the settings that a client sends over its stream.
    pub fn permit_settings(&self, caller: &Caller, said: &calls::Settings) -> Result<(), Status> {
        let needs = of_settings(said).into_iter().flatten().collect();
        self.permit_all(calls::TelemetryCommand::NAME, &caller.requester, needs)
    }

    fn may_serve(&self) -> Result<(), Status> {
        let unavailable = |why: Refusal| codes::status(Code::InternalServerError, why.remark);
        self.access.may_serve().map_err(unavailable)
    }

    fn permit_all(
        &self,
        call: &str,
        requester: &Requester,
        needs: Vec<RequiredPermission<'_>>,
    ) -> Result<(), Status> {
        self.may_serve()?;
        self.access
            .is_still_known(requester)
            .map_err(unauthorized)?;
        let request = RequestName::Call(call);
        needs
            .into_iter()
            .try_for_each(|(resource, actions)| {
                self.access.permit(request, requester, resource, actions)
            })
            .map_err(|refusal| {
                self.access.audit.refused(requester, call, &refusal.remark);
                unauthorized(refusal)
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_rocketmqs() {
        let text =
            "MQv2-HMAC-SHA1 Credential=alice/x/y, SignedHeaders=x-mq-date-time, Signature=0aFF";
        assert_eq!(read(text).unwrap(), ("alice", vec![10, 255]));
        assert_eq!(read("x Signature=0a1").unwrap(), ("", vec![]));
        assert_eq!(read("x Signature=\u{e9}\u{e9}").unwrap().1, b"");
        for bad in ["", "alone", "x alone", "x Credential=a,,"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn old_signatures_are_found_out() {
        let now = 1_766_188_800_000;
        assert!(!is_stale("20251220T000000Z", 60_000, now));
        assert!(!is_stale("20251220T000059Z", 60_000, now));
        assert!(!is_stale("2025-12-20T08:00:00.25+08:00", 60_000, now));
        for bad in ["20251219T235859Z", "20251220T000101Z", "2025-12-20", ""] {
            assert!(is_stale(bad, 60_000, now), "{bad}");
        }
    }
}
