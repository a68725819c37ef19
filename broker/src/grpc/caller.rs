//! The client that makes a call, as the call's metadata describes it, also when another replica forwards the call.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::Stream;
use parking_lot::RwLock;
use raftmq_broker_core::access::Requester;
use raftmq_proto::rocketmq::Status;
use raftmq_remoting::command::LanguageCode;
use raftmq_remoting::version::{CURRENT_VERSION, V5_0_0};
use tonic::metadata::{KeyAndValueRef, MetadataMap, MetadataValue};
use tonic::{Extensions, Request};

use super::GrpcDoor;
use super::codes;
use super::codes::Code;
use crate::listener::entrance::ConnectionOrigin;

/// Metadata that a replica adds when it forwards a call: a mark, the client's address, the user.
const HOP: &str = "x-raftmq-hop";
/// The mark of a call that comes from a process without a replica of the set. The receiver may forward it to the leader.
const FROM_ANOTHER_SET: &str = "set";
/// As [`FROM_ANOTHER_SET`], and the receiver chooses the set.
const UNDECIDED: &str = "undecided";
/// The user in the client's certificate, for the set that has to check it.
const CERTIFICATE: &str = "x-raftmq-certificate-bin";
const CLIENT: &str = "x-raftmq-client";
const USER: &str = "x-raftmq-user-bin";
/// The deadline of a call that has none, and the latest one.
const DEFAULT_TIME: Duration = Duration::from_secs(10);
const MAX_TIME: Duration = Duration::from_secs(120);

/// A stream of answers to one call.
pub type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, tonic::Status>> + Send>>;

/// See the module's text.
#[derive(Clone, Debug)]
pub struct Caller {
    pub client_id: String,
    pub language: LanguageCode,
    /// The client's version as RocketMQ numbers it.
    pub version: i32,
    pub addr: SocketAddr,
    pub arrived: Instant,
    /// When the client expects the answer.
    pub deadline: Instant,
    /// Another replica of this set has forwarded the call.
    pub is_forwarded: bool,
    pub tls: bool,
    /// See [`ConnectionOrigin::told`].
    pub told: Arc<RwLock<BTreeSet<String>>>,
    pub requester: Requester,
    /// Memory that a consumer's poll takes while it waits, bytes.
    pub bytes: usize,
}

impl Caller {
    /// Reads a call's metadata; `name` is the name of the request message.
    ///
    /// # Errors
    /// The client id is missing, or the user cannot be authenticated.
    pub fn of<T>(door: &GrpcDoor, name: &str, request: &Request<T>) -> Result<Self, Status> {
        let metadata = request.metadata();
        let said = Said::of(metadata);
        let from = request.extensions().get::<ConnectionOrigin>();
        // Where users authenticate, only a replica that has proved itself may state another user.
        let replica = from.is_some_and(|from| from.replica) && door.hops_need_secret;
        let believed = replica || !door.hops_need_secret && !door.access.authenticates();
        let mark = said.hop.filter(|_| believed);
        let unknown = SocketAddr::from(([0, 0, 0, 0], 0));
        let mut addr = from.map_or(unknown, |from| from.addr);
        if mark.is_some()
            && let Some(told) = said.client_addr.and_then(|addr| addr.parse().ok())
        {
            addr = told;
        }
        let client_id = said.client_id.unwrap_or_default();
        if client_id.trim().is_empty() {
            let why = "client id cannot be empty";
            return Err(codes::status(Code::ClientIdRequired, why));
        }
        // The name of a user may have any characters.
        let told = |field| {
            mark?;
            metadata.get_bin(field)?.to_bytes().ok()
        };
        let user = match told(USER) {
            Some(name) => std::str::from_utf8(&name).ok().map(Arc::from),
            // A replica that does not authenticate yet forwards the client's signature.
            None => {
                let shown = told(CERTIFICATE);
                let shown = shown
                    .as_deref()
                    .and_then(|name| std::str::from_utf8(name).ok());
                let certificate = from.and_then(|from| from.certificate.as_deref());
                door.authenticate(name, metadata, addr.ip(), certificate.or(shown))?
            }
        };
        let addr = SocketAddr::new(addr.ip().to_canonical(), addr.port());
        let arrived = Instant::now();
        let time = said.timeout.and_then(read_timeout);
        Ok(Self {
            client_id: client_id.to_owned(),
            language: language(said.language.unwrap_or_default()),
            version: said.version.map_or(CURRENT_VERSION, version),
            requester: Requester {
                user,
                from: addr.ip(),
            },
            addr,
            arrived,
            deadline: arrived + time.unwrap_or(DEFAULT_TIME).min(MAX_TIME),
            is_forwarded: mark.is_some_and(|mark| mark != FROM_ANOTHER_SET && mark != UNDECIDED),
            tls: from.is_some_and(|from| from.tls),
            told: from.map_or_else(Arc::default, |from| from.told.clone()),
            bytes: 0,
        })
    }

    pub fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// The call as this replica forwards it to the leader. [`Self::of`] reads there what is written here.
    pub fn forwarded<T>(&self, metadata: &MetadataMap, message: T) -> Request<T> {
        let mut metadata = metadata.clone();
        metadata.insert(HOP, MetadataValue::from_static("1"));
        metadata.remove_bin(USER);
        if let Some(user) = &self.requester.user {
            metadata.insert_bin(USER, MetadataValue::from_bytes(user.as_bytes()));
        }
        if let Ok(addr) = self.addr.to_string().parse() {
            metadata.insert(CLIENT, addr);
        }
        // In milliseconds, of which eight digits are more than a day.
        if let Ok(left) = format!("{}m", self.left().as_millis()).parse() {
            metadata.insert("grpc-timeout", left);
        }
        Request::from_parts(metadata, Extensions::default(), message)
    }
}

/// The client in a call's metadata. Every message of a producer has it, so it is read in one pass.
#[derive(Default)]
struct Said<'a> {
    client_id: Option<&'a str>,
    language: Option<&'a str>,
    version: Option<&'a str>,
    timeout: Option<&'a str>,
    hop: Option<&'a str>,
    client_addr: Option<&'a str>,
}

impl<'a> Said<'a> {
    fn of(metadata: &'a MetadataMap) -> Self {
        let mut said = Self::default();
        for field in metadata.iter() {
            let KeyAndValueRef::Ascii(name, value) = field else {
                continue;
            };
            let place = match name.as_str() {
                "x-mq-client-id" => &mut said.client_id,
                "x-mq-language" => &mut said.language,
                "x-mq-client-version" => &mut said.version,
                "grpc-timeout" => &mut said.timeout,
                HOP => &mut said.hop,
                CLIENT => &mut said.client_addr,
                _ => continue,
            };
            // The first of several counts.
            *place = place.or_else(|| value.to_str().ok());
        }
        said
    }
}

/// A client's call as this process passes it to a process that runs the call's set. That set authenticates the user.
pub fn passed_on<T>(request: Request<T>) -> Request<T> {
    let (mut metadata, extensions, message) = request.into_parts();
    let from = extensions.get::<ConnectionOrigin>();
    // The replica that the client has called has described it already.
    let is_described = is_undecided(&metadata) && from.is_some_and(|from| from.replica);
    metadata.insert(HOP, MetadataValue::from_static(FROM_ANOTHER_SET));
    metadata.remove_bin(USER);
    if is_described {
        return Request::from_parts(metadata, Extensions::default(), message);
    }
    metadata.remove_bin(CERTIFICATE);
    if let Some(from) = from {
        if let Ok(addr) = from.addr.to_string().parse() {
            metadata.insert(CLIENT, addr);
        }
        if let Some(name) = &from.certificate {
            let name = MetadataValue::from_bytes(name.as_bytes());
            metadata.insert_bin(CERTIFICATE, name);
        }
    }
    Request::from_parts(metadata, Extensions::default(), message)
}

/// As [`passed_on`], to a process that chooses the set.
pub fn passed_on_undecided<T>(request: Request<T>) -> Request<T> {
    let mut request = passed_on(request);
    let mark = MetadataValue::from_static(UNDECIDED);
    request.metadata_mut().insert(HOP, mark);
    request
}

/// Whether a replica has forwarded a call to its leader, with the user whom it has authenticated.
pub fn is_from_follower(metadata: &MetadataMap) -> bool {
    let mark = metadata.get(HOP);
    mark.is_some_and(|mark| mark != FROM_ANOTHER_SET && mark != UNDECIDED)
}

/// Prepares a call from a follower for another set. That set authenticates the user itself, and may forward the call.
pub fn leave_set(metadata: &mut MetadataMap) {
    metadata.insert(HOP, MetadataValue::from_static(FROM_ANOTHER_SET));
    metadata.remove_bin(USER);
    // A follower has passed this on unchecked if its client has set it.
    metadata.remove_bin(CERTIFICATE);
}

/// Whether another process has left the choice of the set to this one.
pub fn is_undecided(metadata: &MetadataMap) -> bool {
    metadata.get(HOP).is_some_and(|mark| mark == UNDECIDED)
}

/// Whether a call has come from another process. Such a call belongs to the set that its connection names.
pub fn has_hopped(metadata: &MetadataMap) -> bool {
    metadata.contains_key(HOP)
}

pub fn is_go_client(metadata: &MetadataMap) -> bool {
    Said::of(metadata).language.map(language) == Some(LanguageCode::Go)
}

/// Memory that a call's metadata takes, bytes.
pub fn metadata_bytes(metadata: &MetadataMap) -> usize {
    let bytes = metadata.iter().map(|field| match field {
        KeyAndValueRef::Ascii(name, value) => name.as_str().len() + value.len(),
        KeyAndValueRef::Binary(name, value) => name.as_str().len() + value.as_encoded_bytes().len(),
    });
    bytes.sum()
}

fn language(name: &str) -> LanguageCode {
    match name {
        "GOLANG" => LanguageCode::Go,
        // The Node.js client calls itself so.
        "HTTP" => LanguageCode::NodeJs,
        "DOT_NET" | "CSHARP" => LanguageCode::Dotnet,
        name => LanguageCode::from_name(name),
    }
}

/// RocketMQ's number for `5.x.y`. Each minor version has ten patch versions, with two numbers each.
fn version(text: &str) -> i32 {
    let mut numbers = text.split('.').map(|n| n.parse::<i32>().ok());
    match (
        numbers.next().flatten(),
        numbers.next().flatten(),
        numbers.next().flatten(),
    ) {
        (Some(5), Some(minor @ 0..=9), Some(patch @ 0..=9)) => V5_0_0 + 20 * minor + 2 * patch,
        _ => CURRENT_VERSION,
    }
}

/// `grpc-timeout`: up to eight digits and a unit.
fn read_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > 8 {
        return None;
    }
    let n: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(n * 3600),
        "M" => Duration::from_secs(n * 60),
        "S" => Duration::from_secs(n),
        "m" => Duration::from_millis(n),
        "u" => Duration::from_micros(n),
        "n" => Duration::from_nanos(n),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_read() {
        for (text, ms) in [
            ("3S", 3_000),
            ("250m", 250),
            ("1M", 60_000),
            ("5000000u", 5_000),
        ] {
            assert_eq!(
                read_timeout(text),
                Some(Duration::from_millis(ms)),
                "{text}"
            );
        }
        for bad in ["", "S", "3", "3x", "999999999S", "-1S", "é"] {
            assert_eq!(read_timeout(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn versions_are_rocketmqs() {
        use raftmq_remoting::version::describe;
        assert_eq!(describe(version("5.0.3")), "V5_0_3");
        assert_eq!(describe(version("5.2.0")), "V5_2_0");
        assert_eq!(version("1.0.8"), CURRENT_VERSION);
        assert_eq!(version("5.x"), CURRENT_VERSION);
    }
}
