//! `Channel`: one connection, as the rest of the program uses it, on the server's or the client's side.
//!
//! [`Channel::send`] queues a frame and never blocks. [`Channel::invoke`] also waits for the response. Both sides may send requests, and each
//! side numbers its own. The reading task matches responses to requests by that number. The sweeper of the server or client times requests
//! out: one task for all its channels ([`crate::sweeper`]).
//!
//! Memory is bounded: a connection whose peer does not read is closed when [`MAX_OUTBOUND_BYTES`] wait for the peer. A connection with too
//! many unanswered requests is not read further. All connections share a [`Budget`].

mod account;
mod calls;
mod cork;

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::budget::Budget;
use crate::codes::response;
use crate::command::{RemotingCommand, SerializeType};
use crate::frame::{Answer, FrameError};
use crate::outbound::{Batch, Size};
use crate::signature::Credentials;
pub use account::{MAX_INFLIGHT_BYTES, MAX_OUTBOUND_BYTES};
pub(crate) use account::{MemoryAccount, Pass};
pub use calls::MAX_PENDING;
use calls::{Calls, Receiver};
pub use cork::corked;

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum RemotingError {
    /// The request was sent, and no response came in time: the peer may have executed it.
    #[error("no response from {addr} within {timeout_ms} ms")]
    Timeout { addr: String, timeout_ms: u64 },
    /// The connection closed after the request may have left: the peer may have executed it.
    #[error("connection to {addr} closed before the response: {why}")]
    Closed { addr: String, why: String },
    /// The connection closed before the request left: the peer has not executed it.
    #[error("not sent, connection to {addr} is closed: {why}")]
    NotSent { addr: String, why: String },
    /// There is no connection: the peer has not executed the request.
    #[error("cannot connect to {addr}: {why}")]
    Connect { addr: String, why: String },
    /// Too many requests wait on this connection: the peer has not executed this one.
    #[error("{MAX_PENDING} requests already wait for {addr}")]
    TooManyInFlight { addr: String },
    /// The request cannot be encoded: the peer has not executed it.
    #[error("cannot send: {0}")]
    Frame(#[from] FrameError),
}

impl RemotingError {
    /// Whether the request surely did not reach the peer, so that repeating it elsewhere cannot execute it twice.
    pub fn surely_not_sent(&self) -> bool {
        !matches!(self, Self::Timeout { .. } | Self::Closed { .. })
    }
}

#[derive(Default)]
struct Outbound {
    batch: Batch,
    closed: bool,
}

struct Inner {
    id: u64,
    remote: SocketAddr,
    local: SocketAddr,
    /// The name in the certificate that the client has shown.
    certified: Option<Arc<str>>,
    /// Requests are signed with them.
    credentials: OnceLock<Credentials>,
    out: Mutex<Outbound>,
    /// Wakes the writing task: frames are queued, or the channel is closed.
    wake: Notify,
    calls: Calls,
    account: MemoryAccount,
    closed: AtomicBool,
    /// Notified when the channel is closed.
    gone: Notify,
    /// Frames that are queued at the close are not written.
    aborted: AtomicBool,
    why_closed: Mutex<Option<String>>,
    /// [`Channel::mark_used`] has been called.
    used: AtomicBool,
}

/// One connection. Clones are the same connection.
#[derive(Clone)]
pub struct Channel(Arc<Inner>);

/// [`Channel::why_closed`] after the peer has closed the connection in order, between two frames.
pub const CLOSED_BY_PEER: &str = "the peer closed the connection";

/// An id that no channel of this process has, for connections of other protocols.
pub fn next_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl Channel {
    /// `sweeper` is notified when a request waits for its response after none did.
    pub(crate) fn new(
        remote: SocketAddr,
        local: SocketAddr,
        certified: Option<Arc<str>>,
        max_inflight_bytes: usize,
        sweeper: Arc<Notify>,
        budget: Arc<Budget>,
    ) -> Self {
        Self(Arc::new(Inner {
            id: next_id(),
            remote,
            local,
            certified,
            credentials: OnceLock::new(),
            out: Mutex::default(),
            wake: Notify::new(),
            calls: Calls::new(sweeper),
            account: MemoryAccount::new(budget, max_inflight_bytes),
            closed: AtomicBool::new(false),
            gone: Notify::new(),
            aborted: AtomicBool::new(false),
            why_closed: Mutex::new(None),
            used: AtomicBool::new(false),
        }))
    }

    /// Unique in this process.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    pub fn remote(&self) -> SocketAddr {
        self.0.remote
    }

    pub fn local(&self) -> SocketAddr {
        self.0.local
    }

    /// The name in the certificate that the client has shown, if the server asked for one.
    pub fn certified(&self) -> Option<&str> {
        self.0.certified.as_deref()
    }

    /// Bytes queued for the peer or being written to it.
    pub fn outbound_bytes(&self) -> usize {
        self.0.account.outbound()
    }

    /// Bytes of requests that the handler has and did not answer yet, without those that wait.
    pub fn inflight_bytes(&self) -> usize {
        self.0.account.inflight()
    }

    pub(crate) fn account(&self) -> &MemoryAccount {
        &self.0.account
    }

    /// Marks a connection over which a replica passes requests of its clients on: the server reads it when other connections have to wait.
    /// Only a few connections can be marked. Returns whether this one is.
    pub fn mark_peer(&self) -> bool {
        self.0.account.mark_peer()
    }

    /// Returns true at the first call only. So a handler can count a connection once, without a lock for each request.
    #[inline]
    pub fn mark_used(&self) -> bool {
        !self.0.used.load(Ordering::Relaxed) && !self.0.used.swap(true, Ordering::Relaxed)
    }

    // --- closing ---

    pub fn is_closed(&self) -> bool {
        self.0.closed.load(Ordering::SeqCst)
    }

    /// Resolves when the channel is closed.
    pub async fn closed(&self) {
        // Created before the check: it hears every notification from now on.
        let gone = self.0.gone.notified();
        if !self.is_closed() {
            gone.await;
        }
    }

    /// Why the channel was closed. Empty while it is open.
    pub fn why_closed(&self) -> String {
        self.0.why_closed.lock().clone().unwrap_or_default()
    }

    /// Closes the connection. Queued responses are still written, within [`crate::connection::FLUSH_GRACE`]. Queued requests are not
    /// written, and fail as [`RemotingError::NotSent`].
    pub fn close(&self, why: &str) {
        self.close_with(why, false);
    }

    /// Closes the connection at once. Nothing that is queued is written.
    pub(crate) fn abort(&self, why: &str) {
        self.close_with(why, true);
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.0.aborted.load(Ordering::Acquire)
    }

    fn close_with(&self, why: &str, abort: bool) {
        let inner = &*self.0;
        let unsent = {
            let mut out = inner.out.lock();
            if out.closed {
                return;
            }
            out.closed = true;
            let unsent = out.batch.requests().to_vec();
            if abort || !unsent.is_empty() {
                out.batch.clear();
            }
            unsent
        };
        *inner.why_closed.lock() = Some(why.to_owned());
        inner.aborted.store(abort, Ordering::Release);
        inner.closed.store(true, Ordering::SeqCst);
        inner.gone.notify_waiters();
        self.wake_writer();
        tracing::debug!(peer = %inner.remote, why, "connection closed");
        let unsent = unsent.into_iter().filter_map(|id| inner.calls.take(id));
        let unsent: Vec<Receiver> = unsent.collect();
        let sent = inner.calls.take_all();
        for receiver in unsent {
            receiver.receive(Err(self.not_sent()));
        }
        for receiver in sent {
            receiver.receive(Err(self.outcome_unknown()));
        }
    }

    fn not_sent(&self) -> RemotingError {
        RemotingError::NotSent {
            addr: self.0.remote.to_string(),
            why: self.why_closed(),
        }
    }

    fn outcome_unknown(&self) -> RemotingError {
        RemotingError::Closed {
            addr: self.0.remote.to_string(),
            why: self.why_closed(),
        }
    }

    // --- sending ---

    /// Queues a response or a prepared command as it is. Never blocks. A closed channel drops the command. An error response replaces a
    /// response that is too large for a frame.
    pub fn send(&self, cmd: RemotingCommand) {
        if let Err(RemotingError::Frame(e)) = self.enqueue(|batch| batch.push(&cmd)) {
            tracing::warn!(peer = %self.remote(), code = cmd.code, error = %e, "command not sent");
            if cmd.is_response() {
                let error = RemotingCommand::error_reply(
                    &cmd,
                    response::SYSTEM_ERROR,
                    format!("response: {e}"),
                );
                let _ = self.enqueue(|batch| batch.push(&error));
            }
        }
    }

    /// Queues an answer to the request with this number and serialize type. Never blocks.
    pub(crate) fn answer(&self, answer: &Answer<'_>, opaque: i32, serialize: SerializeType) {
        let queued = self.enqueue(|batch| batch.push_answer(answer, opaque, serialize));
        if let Err(RemotingError::Frame(e)) = queued {
            let response = RemotingCommand::response(response::SYSTEM_ERROR)
                .with_remark(format!("response: {e}"));
            self.send(RemotingCommand {
                opaque,
                serialize,
                ..response
            });
        }
    }

    /// Queues a request that wants no response. Never blocks.
    pub fn oneway(&self, mut cmd: RemotingCommand) {
        cmd.mark_oneway();
        self.prepare(&mut cmd);
        self.send(cmd);
    }

    /// Sends a request and waits for its response. Dropping the future forgets the request.
    pub async fn invoke(
        &self,
        cmd: RemotingCommand,
        timeout: Duration,
    ) -> Result<RemotingCommand, RemotingError> {
        let (waiter, response) = oneshot::channel();
        let opaque = self.call(cmd, timeout, Receiver::Waiter(waiter));
        let _forget = Forget {
            channel: self,
            opaque,
        };
        response
            .await
            .unwrap_or_else(|_| Err(self.outcome_unknown()))
    }

    /// Sends a request. `done` gets the response or the error, on the reading task, the sweeper or the caller's thread. It must not block.
    pub fn invoke_with(
        &self,
        cmd: RemotingCommand,
        timeout: Duration,
        done: impl FnOnce(Result<RemotingCommand, RemotingError>) + Send + 'static,
    ) {
        self.call(cmd, timeout, Receiver::Callback(Box::new(done)));
    }

    fn call(&self, mut cmd: RemotingCommand, timeout: Duration, receiver: Receiver) -> i32 {
        let calls = &self.0.calls;
        self.prepare(&mut cmd);
        let opaque = cmd.opaque;
        if let Err(receiver) = calls.add(opaque, timeout, receiver) {
            receiver.receive(Err(RemotingError::TooManyInFlight {
                addr: self.0.remote.to_string(),
            }));
        } else if let Err(e) = self.enqueue(|batch| batch.push(&cmd))
            && let Some(receiver) = calls.take(opaque)
        {
            receiver.receive(Err(e));
        }
        opaque
    }

    /// From now on requests are signed.
    pub(crate) fn sign_with(&self, credentials: Credentials) {
        // Called once, before anybody else has the channel.
        let _ = self.0.credentials.set(credentials);
    }

    /// Numbers a request and signs it.
    fn prepare(&self, cmd: &mut RemotingCommand) {
        cmd.opaque = self.0.calls.next_opaque();
        if let Some(credentials) = self.0.credentials.get() {
            credentials.sign(cmd);
        }
    }

    fn enqueue(
        &self,
        push: impl FnOnce(&mut Batch) -> Result<Size, FrameError>,
    ) -> Result<(), RemotingError> {
        let (was_empty, waiting) = {
            let mut out = self.0.out.lock();
            if out.closed {
                drop(out);
                return Err(self.not_sent());
            }
            let was_empty = out.batch.is_empty();
            let size = push(&mut out.batch)?;
            (was_empty, self.0.account.queued(size))
        };
        if waiting > MAX_OUTBOUND_BYTES {
            tracing::warn!(peer = %self.remote(), bytes = waiting, "peer does not read, connection closed");
            self.abort("the peer does not read what is sent to it");
        } else {
            cork::frame_queued(self, was_empty);
        }
        Ok(())
    }

    // --- for the connection's tasks ---

    fn wake_writer(&self) {
        self.0.wake.notify_one();
    }

    /// Waits for frames, or until the channel is closed.
    pub(crate) async fn frames_queued(&self) {
        self.0.wake.notified().await;
    }

    /// Swaps the queued frames into the empty `batch`. False: there are none.
    pub(crate) fn take_batch(&self, batch: &mut Batch) -> bool {
        let mut out = self.0.out.lock();
        if out.batch.is_empty() {
            return false;
        }
        std::mem::swap(&mut out.batch, batch);
        true
    }

    /// Copies some of the queued slices out of the store. Returns the number of bytes, 0 when there are no more.
    pub(crate) fn detach_queued(&self) -> usize {
        let copied = self.0.out.lock().batch.detach();
        self.0.account.note_detached(copied);
        copied
    }

    /// Hands a response to the request that it answers.
    pub(crate) fn complete(&self, response: RemotingCommand) {
        match self.0.calls.take(response.opaque) {
            Some(receiver) => receiver.receive(Ok(response)),
            None => {
                tracing::debug!(peer = %self.remote(), opaque = response.opaque, "response to no request, or a late one")
            }
        }
    }

    /// Fails the requests whose time is over. Returns whether there may be others.
    pub(crate) fn fail_expired(&self, now: u64) -> bool {
        self.0.calls.fail_expired(now, self.0.remote)
    }
}

/// Forgets the request of an abandoned [`Channel::invoke`].
struct Forget<'a> {
    channel: &'a Channel,
    opaque: i32,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        drop(self.channel.0.calls.take(self.opaque));
    }
}

impl PartialEq for Channel {
    fn eq(&self, other: &Self) -> bool {
        self.id() == other.id()
    }
}

impl Eq for Channel {}

impl std::hash::Hash for Channel {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.id().hash(state);
    }
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Channel({} {} -> {})",
            self.0.id, self.0.local, self.0.remote
        )
    }
}
