//! The server: accepts connections and hands their requests to a [`Handler`].

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_util::sync::CancellationToken;

use crate::budget::Budget;
use crate::channel::{Channel, MAX_INFLIGHT_BYTES};
use crate::connection;
use crate::handler::Handler;
use crate::logging::LogLimit;
use crate::stream::Stream;
use crate::sweeper::{self, OpenConnections};

/// A connection without traffic in either direction is closed after this, as stock servers do.
pub const DEFAULT_IDLE: Duration = Duration::from_secs(120);
/// Default limit of open connections: the usual number of file descriptors of a process.
pub const DEFAULT_MAX_CONNECTIONS: usize = 65_536;
/// Connections that the kernel may queue before they are accepted: a few thousand clients may connect again at once.
const BACKLOG: u32 = 4096;
/// Pause after a failed accept (no file descriptors left), so that the loop does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Clients cannot take one part in so many of the process's open files, up to [`MAX_RESERVED_FILES`]. A replica stops when it
/// cannot create a segment, and needs new connections to its peers.
const RESERVED_FILES_PART: RawFd = 8;
const MAX_RESERVED_FILES: RawFd = 1024;
const EMFILE: i32 = 24;
/// How long a shutdown waits for connections to end.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(5);
const SHUTS_DOWN: &str = "the server shuts down";

/// Decides what to do with each new connection of a port that serves more than this protocol.
pub trait Entrance: Send + Sync + 'static {
    /// Takes a new connection, and gives it to `adopter` if its client speaks this protocol. Runs inside the server's runtime and must not block.
    fn enter(&self, tcp: TcpStream, adopter: &Adopter);
}

/// How a server listens.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Port 0 picks a free one.
    pub bind: SocketAddr,
    /// A connection without traffic in either direction for this long is closed.
    pub idle: Duration,
    /// Limit for unanswered requests of one connection, in bytes. With more, the connection is not read.
    pub max_inflight_bytes: usize,
    /// Further connections are closed at once.
    pub max_connections: usize,
    /// The memory of all connections. Several servers may share it.
    pub budget: Arc<Budget>,
}

impl ServerOptions {
    /// The defaults, listening on `bind`.
    pub fn new(bind: SocketAddr) -> Self {
        Self {
            bind,
            idle: DEFAULT_IDLE,
            max_inflight_bytes: MAX_INFLIGHT_BYTES,
            max_connections: DEFAULT_MAX_CONNECTIONS,
            budget: Arc::default(),
        }
    }
}

/// A listening server; dropping it stops accepting and closes its connections.
pub struct Server {
    local: SocketAddr,
    connections: Arc<OpenConnections>,
    options: ServerOptions,
    stop: CancellationToken,
    /// Ends when the port is closed.
    accepting: tokio::task::JoinHandle<()>,
}

/// Serves connections that a server did not accept itself. Clones share its limits.
#[derive(Clone)]
pub struct Adopter {
    connections: Arc<OpenConnections>,
    options: ServerOptions,
    handler: Arc<dyn Handler>,
    stop: CancellationToken,
}

impl Adopter {
    /// Serves a connection over TCP; see [`Self::adopt`].
    pub fn adopt_tcp(&self, tcp: TcpStream) {
        match Stream::tcp(tcp) {
            Ok(stream) => self.adopt(stream),
            Err(error) => tracing::debug!(%error, "connection lost at its start"),
        }
    }

    /// Serves a connection, unless there are too many. Call it inside a Tokio runtime.
    pub fn adopt(&self, stream: Stream) {
        static LIMIT: LogLimit = LogLimit::new();
        let (options, peer) = (&self.options, stream.remote);
        if self.connections.len() >= options.max_connections {
            if let Some(more) = LIMIT.allow() {
                let max = options.max_connections;
                tracing::warn!(%peer, max, not_logged = more, "too many connections, this one is closed");
            }
            return;
        }
        let channel = connection::start(
            stream,
            &self.connections,
            Some(self.handler.clone()),
            options.max_inflight_bytes,
            options.budget.clone(),
        );
        // Checked after the connection is listed: a server that stops meanwhile closes either here or from its list.
        if self.stop.is_cancelled() {
            channel.close(SHUTS_DOWN);
        }
    }
}

impl Server {
    /// Listens and serves until shut down. Call it inside a Tokio runtime.
    pub async fn bind(options: ServerOptions, handler: Arc<dyn Handler>) -> io::Result<Self> {
        Self::bind_behind(options, handler, None)
    }

    /// As [`Self::bind`], with an entrance that sees each connection first.
    pub fn bind_behind(
        options: ServerOptions,
        handler: Arc<dyn Handler>,
        entrance: Option<Arc<dyn Entrance>>,
    ) -> io::Result<Self> {
        let socket = if options.bind.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        socket.set_reuseaddr(true)?;
        socket.bind(options.bind)?;
        let listener = socket.listen(BACKLOG)?;
        let local = listener.local_addr()?;
        let connections = Arc::new(OpenConnections::default());
        let stop = CancellationToken::new();
        tokio::spawn(sweeper::run(
            Arc::downgrade(&connections),
            options.idle,
            options.budget.clone(),
        ));
        let adopter = Adopter {
            connections: connections.clone(),
            options: options.clone(),
            handler,
            stop: stop.clone(),
        };
        let accepting = tokio::spawn(accept_loop(listener, adopter, entrance));
        Ok(Self {
            local,
            connections,
            options,
            stop,
            accepting,
        })
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// For connections that arrive in another way and are served by `handler`. They count as this server's, and end with it.
    pub fn adopter(&self, handler: Arc<dyn Handler>) -> Adopter {
        Adopter {
            connections: self.connections.clone(),
            options: self.options.clone(),
            handler,
            stop: self.stop.clone(),
        }
    }

    /// The open connections.
    pub fn channels(&self) -> Vec<Channel> {
        self.connections.channels()
    }

    /// Stops accepting, closes all connections (queued responses are still written) and waits for them to end. The port
    /// is free afterwards.
    pub async fn shutdown(mut self) {
        self.stop.cancel();
        let ended = async {
            let _ = (&mut self.accepting).await;
            self.connections.close_all(SHUTS_DOWN);
            while self.connections.len() > 0 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        if tokio::time::timeout(SHUTDOWN_WAIT, ended).await.is_err() {
            tracing::warn!(
                open = self.connections.len(),
                "connections still open at shutdown"
            );
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop.cancel();
        self.connections.close_all(SHUTS_DOWN);
    }
}

/// The system always assigns the lowest free descriptor. So refusing the highest ones keeps them free, without counting files.
fn first_reserved_descriptor() -> Option<RawFd> {
    let limits = std::fs::read_to_string("/proc/self/limits").ok()?;
    let (_, values) = limits.split_once("Max open files")?;
    let limit: RawFd = values.split_whitespace().next()?.parse().ok()?;
    Some(limit - (limit / RESERVED_FILES_PART).min(MAX_RESERVED_FILES))
}

async fn accept_loop(listener: TcpListener, adopter: Adopter, entrance: Option<Arc<dyn Entrance>>) {
    static LIMIT: LogLimit = LogLimit::new();
    let reserved = first_reserved_descriptor().unwrap_or(RawFd::MAX);
    loop {
        let accepted = tokio::select! {
            () = adopter.stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((tcp, peer)) if tcp.as_raw_fd() >= reserved => {
                // Not for each connection: clients that keep trying would keep the caches empty.
                if let Some(more) = LIMIT.allow() {
                    crate::open_files::make_room_after(&io::Error::from_raw_os_error(EMFILE));
                    tracing::warn!(%peer, open_files = reserved, not_logged = more, "near the limit of open files, this connection is closed: raise the hard limit (ulimit -Hn, LimitNOFILE)");
                }
            }
            Ok((tcp, _)) => match &entrance {
                Some(entrance) => entrance.enter(tcp, &adopter),
                None => adopter.adopt_tcp(tcp),
            },
            Err(e) => {
                crate::open_files::make_room_after(&e);
                if let Some(more) = LIMIT.allow() {
                    tracing::warn!(error = %e, not_logged = more, "accept failed");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
