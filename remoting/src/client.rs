//! The client: one connection for each address. It is opened on demand, shared by all callers, and opened again when it breaks.
//!
//! Each attempt to connect runs in a task of its own, so a caller that gives up does not stop it for the others. After a failed attempt the
//! client makes a pause, which doubles up to [`MAX_BACKOFF`]. Requests to that address fail at once in the meantime, as surely not sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ahash::AHashMap;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::budget::Budget;
use crate::channel::{Channel, MAX_INFLIGHT_BYTES, RemotingError};
use crate::command::{LanguageCode, RemotingCommand};
use crate::connection;
use crate::handler::Handler;
use crate::server::DEFAULT_IDLE;
use crate::signature::Credentials;
use crate::stream::{Connector, Stream};
use crate::sweeper::{self, OpenConnections};
use crate::version::CURRENT_VERSION;

/// First pause after a failed attempt to connect.
pub const MIN_BACKOFF: Duration = Duration::from_millis(50);
/// Longest pause: a peer that is back is found again within this time.
pub const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Addresses that the client remembers. With more, it forgets those without a connection.
const MAX_ADDRESSES: usize = 4096;

/// How a client connects.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    pub connect_timeout: Duration,
    /// A connection without traffic in either direction for this long is closed.
    pub idle: Duration,
    /// Announced in every request.
    pub language: LanguageCode,
    /// Announced in every request.
    pub version: i32,
    /// Limit for unanswered requests from one server, in bytes. With more, its connection is not read.
    pub max_inflight_bytes: usize,
    /// Every request is signed with them.
    pub credentials: Option<Credentials>,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(3),
            idle: DEFAULT_IDLE,
            language: LanguageCode::Rust,
            version: CURRENT_VERSION,
            max_inflight_bytes: MAX_INFLIGHT_BYTES,
            credentials: None,
        }
    }
}

type Attempt = Option<Result<Channel, String>>;

enum Slot {
    Open(Channel),
    Connecting(watch::Receiver<Attempt>),
    Resting {
        until: Instant,
        backoff: Duration,
        why: String,
    },
}

struct Shared {
    options: ClientOptions,
    push: Option<Arc<dyn Handler>>,
    connector: Connector,
    slots: Mutex<AHashMap<String, Slot>>,
    connections: Arc<OpenConnections>,
    /// Without a limit: this process trusts the servers that it connects to.
    budget: Arc<Budget>,
    has_sweeper: AtomicBool,
    closed: AtomicBool,
}

impl Drop for Shared {
    /// The last clone is dropped: no caller can use the connections any more.
    fn drop(&mut self) {
        self.connections.close_all("the client is dropped");
    }
}

/// Connections by address. Clones share them; when the last clone is dropped they are closed.
#[derive(Clone)]
pub struct RemotingClient(Arc<Shared>);

impl RemotingClient {
    /// Requests from a server go to `push`; without one they are answered "not supported".
    pub fn new(options: ClientOptions, push: Option<Arc<dyn Handler>>) -> Self {
        let tcp = |addr: String| async move { Stream::tcp(TcpStream::connect(addr).await?) };
        Self::through(options, push, Arc::new(move |addr| Box::pin(tcp(addr))))
    }

    /// As [`Self::new`], over connections that `connector` makes.
    pub fn through(
        options: ClientOptions,
        push: Option<Arc<dyn Handler>>,
        connector: Connector,
    ) -> Self {
        Self(Arc::new(Shared {
            options,
            push,
            connector,
            slots: Mutex::default(),
            connections: Arc::default(),
            budget: Arc::new(Budget::unlimited()),
            has_sweeper: AtomicBool::new(false),
            closed: AtomicBool::new(false),
        }))
    }

    /// The connection to `addr` (`host:port`), made now if there is none.
    pub async fn channel(&self, addr: &str) -> Result<Channel, RemotingError> {
        let mut attempt = match self.slot(addr)? {
            Ok(channel) => return Ok(channel),
            Err(attempt) => attempt,
        };
        let refused = |why: String| RemotingError::Connect {
            addr: addr.to_owned(),
            why,
        };
        let done = attempt
            .wait_for(Option::is_some)
            .await
            .map_err(|_| refused("attempt abandoned".into()))?;
        match done.as_ref() {
            Some(Ok(channel)) => Ok(channel.clone()),
            Some(Err(why)) => Err(refused(why.clone())),
            None => Err(refused("attempt abandoned".into())),
        }
    }

    /// The open channel, or the attempt to wait for.
    fn slot(&self, addr: &str) -> Result<Result<Channel, watch::Receiver<Attempt>>, RemotingError> {
        let shared = &self.0;
        let refused = |why: String| RemotingError::Connect {
            addr: addr.to_owned(),
            why,
        };
        if shared.closed.load(Ordering::Acquire) {
            return Err(refused("the client is closed".into()));
        }
        let mut slots = shared.slots.lock();
        let mut backoff = MIN_BACKOFF;
        match slots.get(addr) {
            Some(Slot::Open(channel)) if !channel.is_closed() => return Ok(Ok(channel.clone())),
            Some(Slot::Connecting(attempt)) => return Ok(Err(attempt.clone())),
            Some(Slot::Resting { until, why, .. }) if Instant::now() < *until => {
                return Err(refused(why.clone()));
            }
            Some(Slot::Resting { backoff: last, .. }) => backoff = (*last * 2).min(MAX_BACKOFF),
            _ => {}
        }
        if slots.len() >= MAX_ADDRESSES {
            let now = Instant::now();
            slots.retain(|_, slot| match slot {
                Slot::Open(channel) => !channel.is_closed(),
                Slot::Connecting(_) => true,
                Slot::Resting { until, .. } => now < *until,
            });
        }
        if !shared.has_sweeper.swap(true, Ordering::AcqRel) {
            tokio::spawn(sweeper::run(
                Arc::downgrade(&shared.connections),
                shared.options.idle,
                shared.budget.clone(),
            ));
        }
        let (tx, rx) = watch::channel(None);
        slots.insert(addr.to_owned(), Slot::Connecting(rx.clone()));
        drop(slots);
        tokio::spawn(connect(shared.clone(), addr.to_owned(), backoff, tx));
        Ok(Err(rx))
    }

    /// Sends a request and waits for its response; `timeout` covers the connection attempt too.
    pub async fn invoke(
        &self,
        addr: &str,
        mut cmd: RemotingCommand,
        timeout: Duration,
    ) -> Result<RemotingCommand, RemotingError> {
        let start = Instant::now();
        let channel = match tokio::time::timeout(timeout, self.channel(addr)).await {
            Ok(channel) => channel?,
            Err(_) => {
                return Err(RemotingError::Connect {
                    addr: addr.to_owned(),
                    why: "timed out".into(),
                });
            }
        };
        self.announce(&mut cmd);
        channel
            .invoke(cmd, timeout.saturating_sub(start.elapsed()))
            .await
    }

    /// Sends a request that wants no response, connecting first if need be.
    pub async fn oneway(&self, addr: &str, mut cmd: RemotingCommand) -> Result<(), RemotingError> {
        let channel = self.channel(addr).await?;
        self.announce(&mut cmd);
        channel.oneway(cmd);
        Ok(())
    }

    fn announce(&self, cmd: &mut RemotingCommand) {
        cmd.language = self.0.options.language;
        cmd.version = self.0.options.version;
    }

    /// Returns the addresses whose last connection has failed or was closed, in their order.
    pub fn disconnected_addrs(&self) -> Vec<String> {
        let slots = self.0.slots.lock();
        let failed = slots.iter().filter(|(_, slot)| match slot {
            Slot::Open(channel) => channel.is_closed(),
            Slot::Connecting(_) => false,
            Slot::Resting { .. } => true,
        });
        let mut addrs = Vec::from_iter(failed.map(|(addr, _)| addr.clone()));
        addrs.sort_unstable();
        addrs
    }

    /// Closes all connections and refuses new ones.
    pub fn close(&self) {
        self.0.closed.store(true, Ordering::Release);
        self.0.slots.lock().clear();
        self.0.connections.close_all("the client is closed");
    }
}

async fn connect(
    shared: Arc<Shared>,
    addr: String,
    backoff: Duration,
    result: watch::Sender<Attempt>,
) {
    let limit = shared.options.connect_timeout;
    let made = match tokio::time::timeout(limit, (shared.connector)(addr.clone())).await {
        Ok(Ok(stream)) => {
            let channel = connection::start(
                stream,
                &shared.connections,
                shared.push.clone(),
                shared.options.max_inflight_bytes,
                shared.budget.clone(),
            );
            if let Some(credentials) = &shared.options.credentials {
                channel.sign_with(credentials.clone());
            }
            Ok(channel)
        }
        Ok(Err(e)) => Err(e.to_string()),
        Err(_) => Err(format!("no connection within {} ms", limit.as_millis())),
    };
    let slot = match &made {
        Ok(channel) => Slot::Open(channel.clone()),
        Err(why) => {
            tracing::debug!(%addr, why, "connection attempt failed");
            Slot::Resting {
                until: Instant::now() + backoff,
                backoff,
                why: why.clone(),
            }
        }
    };
    {
        let mut slots = shared.slots.lock();
        if shared.closed.load(Ordering::Acquire) {
            drop(slots);
            if let Ok(channel) = &made {
                channel.close("the client is closed");
            }
        } else {
            slots.insert(addr, slot);
        }
    }
    // All callers may have given up.
    let _ = result.send(Some(made));
}
