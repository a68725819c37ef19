//! `Call`: one client request on its way through the broker, with its client, user and deadline.
//!
//! A call is answered exactly once: answering consumes it, and success needs [`Evidence`]. A oneway call is dropped
//! without an answer. A call that another replica has forwarded is served or refused here, and never forwarded again,
//! unless it moves to another set ([`super::home_set`]).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_broker_core::access::Requester;
use raftmq_broker_core::consume::account::{Account, Seat};
use raftmq_broker_core::forward::hop;
use raftmq_broker_core::set::write::evidence::Evidence;
use raftmq_broker_core::stats::exporter::Exporter;
use raftmq_remoting::LanguageCode;
use raftmq_remoting::channel::Channel;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::{Body, RemotingCommand};
use raftmq_remoting::ext::ExtFields;
use raftmq_remoting::frame::{Answer, Value};
use raftmq_remoting::handler::{Replier, Request};
use raftmq_remoting::header::{Header, HeaderError};
use raftmq_remoting::json::{self, Limits};
use raftmq_remoting::message::sysflag::pull::COMMIT_OFFSET;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::large_answers::Ticket;
use super::response::{self, Code, Response};

/// The latest deadline. Later ones would let clients fill the broker's memory with waiting requests.
const MAX_LEFT: Duration = Duration::from_secs(120);

/// In the words of RocketMQ's replicated store.
pub const OUTCOME_UNKNOWN: &str = "in-sync replicas not enough, outcome unknown";

/// How the set that serves a send relates to the send's home set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Home {
    /// None was chosen so far. Other requests, and sends to most topics, never get one.
    Open,
    /// The set that the client has asked keeps the send.
    Asked,
    /// The client has asked another set than this one, whose name this is.
    Other(Arc<str>),
}

/// The set with the pending timer that a send recalls.
pub enum TimerSet {
    NotSearched,
    NotFound,
    /// This set has it, or is the only one that may have it.
    Found(Arc<str>),
    /// It was not found, but this process has no current state of these sets.
    Unknown(String),
}

/// One request being served.
pub struct Call {
    pub cmd: RemotingCommand,
    replier: Replier,
    /// The client's address, also when a replica has forwarded the request.
    pub client: SocketAddr,
    /// The term in which another replica has forwarded the request; None: it comes from a client.
    pub hop_term: Option<u64>,
    /// A replica or the console has sent the request for somebody else, and says for whom: [`hop`].
    pub is_passed_on: bool,
    pub home: Home,
    pub timer_set: TimerSet,
    /// The user and the client's address. The user counts when `is_identified`.
    pub requester: Requester,
    pub is_identified: bool,
    pub arrived: Instant,
    /// When the client expects the answer.
    pub deadline: Instant,
    /// The request may be sent to the leader again after the answer was lost.
    pub is_repeatable: bool,
    /// The request is an administrative change, which must not run after its deadline.
    pub(super) is_change: bool,
    /// A send that is repeated after its answer was lost. No refusal may claim that nothing is stored.
    pub may_be_stored: bool,
    /// How often the request has started again, for example after its topic was created.
    pub restarts: u8,
    /// The right to run, for a request with a large answer.
    pub large: Option<Ticket>,
    /// Charges the account of waiting consumers while the leader holds the forwarded request.
    seat: Option<Seat>,
    /// Counts the response. A forwarded request is counted by the replica to which its client sent it.
    pub exporter: Option<Arc<Exporter>>,
    /// It has waited for messages.
    was_held: bool,
}

impl Call {
    /// A request from the server, with a deadline after `time`. With `from_replica` the fields of [`hop`] count, and
    /// may state another one.
    pub fn new(request: Request, time: Duration, from_replica: bool) -> Self {
        let (cmd, replier) = request.split();
        let arrived = Instant::now();
        let mut client = canonical(replier.channel().remote());
        let mut left = time;
        let is_forwarded = from_replica && cmd.ext.contains(hop::COUNT);
        let is_passed_on = is_forwarded || from_replica && cmd.ext.contains(hop::CLIENT);
        if is_passed_on {
            if let Some(addr) = cmd.ext.get(hop::CLIENT).and_then(|a| a.parse().ok()) {
                client = addr;
            }
            if let Some(ms) = cmd.ext.get(hop::LEFT_MS).and_then(|ms| ms.parse().ok()) {
                left = Duration::from_millis(ms).min(MAX_LEFT);
            }
        }
        let term = || cmd.ext.get(hop::TERM).and_then(|term| term.parse().ok());
        let hop_term = is_forwarded.then(|| term().unwrap_or(0));
        let user = cmd.ext.get(hop::USER).filter(|_| hop_term.is_some());
        let requester = Requester {
            user: user.filter(|name| !name.is_empty()).map(Arc::from),
            from: client.ip(),
        };
        let home = match is_forwarded.then(|| cmd.ext.get(hop::HOME)).flatten() {
            None => Home::Open,
            Some(hop::ASKED_SET) => Home::Asked,
            Some(set) => Home::Other(set.into()),
        };
        Self {
            home,
            timer_set: TimerSet::NotSearched,
            is_identified: requester.user.is_some(),
            requester,
            cmd,
            replier,
            client,
            hop_term,
            is_passed_on,
            arrived,
            deadline: arrived + left,
            is_repeatable: false,
            is_change: false,
            may_be_stored: false,
            restarts: 0,
            large: None,
            seat: None,
            exporter: None,
            was_held: false,
        }
    }

    /// The connection the request came on.
    pub fn channel(&self) -> &Channel {
        self.replier.channel()
    }

    pub fn is_oneway(&self) -> bool {
        self.cmd.is_oneway()
    }

    /// Memory that the request takes while it waits, bytes, roughly.
    pub fn bytes(&self) -> usize {
        const FIXED: usize = 512;
        FIXED + self.replier.size().max(self.cmd.body.len())
    }

    /// Memory that its connection is charged for until the request is answered, bytes.
    pub fn charged(&self) -> usize {
        self.replier.size()
    }

    /// Charges `more` bytes until the request is answered. False: there is no memory for them.
    pub fn grow(&mut self, more: usize) -> bool {
        self.replier.grow(more)
    }

    /// Reduces the charge to `bytes`.
    pub fn shrink(&mut self, bytes: usize) {
        self.replier.shrink(bytes);
    }

    /// Ends the charge to the connection, because an account of waiting consumers is charged from now on:
    /// [`Replier::wait`].
    pub fn wait(&mut self) {
        self.was_held = true;
        self.replier.wait();
    }

    /// Charges this account while the leader holds the forwarded request. False: the account is full.
    pub fn pay_from(&mut self, account: &Arc<Account>) -> bool {
        if self.seat.is_none() {
            self.drop_body();
            self.seat = account.seat(self.bytes());
            self.wait();
        }
        self.seat.is_some()
    }

    /// Frees the body, which is not needed any more.
    pub fn drop_body(&mut self) {
        let left = self.replier.size().saturating_sub(self.cmd.body.len());
        self.cmd.body = Body::Empty;
        self.replier.shrink(left);
    }

    /// Replaces the header fields by equivalent ones, to free the old ones. The caller holds no part of those any more.
    pub fn replace_fields(&mut self, ext: ExtFields) {
        const FIXED: usize = 512;
        let texts: usize = ext.iter().map(|(name, text)| name.len() + text.len()).sum();
        self.cmd.ext = ext;
        self.cmd.remark = None;
        self.replier.shrink(FIXED + 2 * texts);
    }

    pub fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Answers.
    pub fn reply(self, response: Response) {
        let mut response = response.into_command();
        if self.may_be_stored && !response::is_stored(&response) {
            let unknown = Response::new(response::SYSTEM_ERROR).with_remark(OUTCOME_UNKNOWN);
            response = unknown.into_command();
        }
        if let Some(ticket) = &self.large {
            ticket.count(&mut response);
        }
        // The client would blame the set that it has asked.
        if let (Home::Other(set), None) = (&self.home, self.hop_term)
            && let Some(remark) = response.remark.as_mut().filter(|text| !text.is_empty())
        {
            *remark =
                format!("{remark} (from {set}, the home set of this message: duplicate.window)");
        }
        self.count(response.code);
        if !self.is_taken_for_success(response.code) {
            self.replier.reply(response);
        }
    }

    /// Older Go clients take every response to a send-back for a success, and drop the message. Without a response they time out,
    /// and consume it again.
    fn is_taken_for_success(&self, code: i32) -> bool {
        code == i32::from(response::SYSTEM_BUSY)
            && self.cmd.code == request::CONSUMER_SEND_MSG_BACK
            && self.cmd.language == LanguageCode::Go
            && !self.is_passed_on
    }

    fn count(&self, code: i32) {
        if let Some(exporter) = self.exporter.as_ref().filter(|_| !self.is_passed_on) {
            exporter.responded(&self.cmd, code, self.was_held, self.arrived.elapsed());
        }
    }

    /// Answers with fields that are encoded at once, without a command in between.
    pub fn reply_with(self, code: Code, fields: &[(&'static str, Value<'_>)]) {
        let code = code.into();
        self.count(code);
        self.replier.reply_with(&Answer { code, fields });
    }

    /// Whether the request stores a consumer's offset.
    pub(super) fn has_offset_commit(&self) -> bool {
        match self.cmd.code {
            request::UPDATE_CONSUMER_OFFSET => true,
            request::PULL_MESSAGE | request::LITE_PULL_MESSAGE => self
                .pull_flags()
                .is_some_and(|flags| flags & COMMIT_OFFSET != 0),
            _ => false,
        }
    }

    fn pull_flags(&self) -> Option<i32> {
        self.cmd.ext.get("sysFlag")?.parse().ok()
    }

    /// Takes the consumer's offset out of a pull. The signature covers it, so the call must be authenticated already.
    pub fn drop_offset_commit(&mut self) {
        if let Some(flags) = self.pull_flags() {
            self.cmd.ext.set_integer("sysFlag", flags & !COMMIT_OFFSET);
        }
    }

    /// Answers success without header and body.
    pub fn ok(self, evidence: impl Evidence) {
        self.reply(Response::success(evidence));
    }

    /// Reads the JSON body. None: it cannot be read, and the client was told so.
    pub fn body<T: DeserializeOwned>(self, what: &str) -> Option<(Self, T)> {
        match json::from_request(&self.cmd.body.to_bytes(), Limits::REQUEST) {
            Ok(body) => Some((self, body)),
            Err(e) => {
                let remark = format!("the {what} cannot be read: {e}");
                self.error(response::SYSTEM_ERROR, remark);
                None
            }
        }
    }

    /// Answers success with a body.
    pub fn found<T: Serialize>(self, evidence: impl Evidence, body: &T) {
        self.reply(found(evidence, body));
    }

    /// Answers success with a header.
    pub fn told(self, evidence: impl Evidence, header: &impl Header) {
        self.reply(Response::success(evidence).with_header(header));
    }

    /// Answers that this port does not serve the request code.
    pub fn not_supported(self) {
        let code = self.cmd.code;
        let why = match code {
            // RocketMQ 5.5 has these codes for them.
            200_070..=200_079 => ": lite topics are not supported",
            _ => "",
        };
        let remark = format!(" request type {code} not supported{why}");
        self.error(response::REQUEST_CODE_NOT_SUPPORTED, remark);
    }

    /// Answers with a code and a reason.
    pub fn error(self, code: Code, remark: impl Into<String>) {
        self.reply(Response::new(code).with_remark(remark));
    }

    /// Answers that the header cannot be read.
    pub fn bad_header(self, error: HeaderError) {
        self.error(response::SYSTEM_ERROR, error.to_string());
    }

    /// Answers that nothing was done. A replica that has forwarded the request may start it again.
    pub fn refuse(self, remark: &str) {
        let mut answer = Response::new(response::SERVICE_NOT_AVAILABLE).with_remark(remark);
        if self.hop_term.is_some() {
            answer = answer.with_ext(hop::REFUSED, "true");
        }
        self.reply(answer);
    }
}

/// Success with a JSON body.
pub fn found<T: Serialize>(evidence: impl Evidence, body: &T) -> Response {
    Response::success(evidence).with_body(json::to_bytes(body))
}

/// Turns an IPv4-mapped IPv6 address into the IPv4 address, which is stored in 4 bytes and compared as such.
pub fn canonical(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}
