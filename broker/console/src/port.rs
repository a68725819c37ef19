//! The console's port: accepts connections, reads requests within bounds, and answers them.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use raftmq_broker_core::task::boxed;
use raftmq_remoting::tls::ServerTls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::Console;
use super::connections::{Connection, Connections};
use super::reply::{Answer, Problem};

/// How long a request's head may take to arrive, and how long an idle connection stays open.
const MAX_SILENCE: Duration = Duration::from_secs(30);
/// How long a request's body may take to arrive.
const BODY_TIME: Duration = Duration::from_secs(20);
/// The largest head of a request, bytes.
const MAX_HEAD: usize = 32 * 1024;
/// The largest body, bytes: a message of 4 MiB in base64.
const MAX_BODY: u32 = 6 << 20;
/// The largest body that needs no login, bytes: a name and a password, each character escaped.
const SMALL_BODY: u32 = 4 << 10;
/// How long such a body may take to arrive.
const SMALL_BODY_TIME: Duration = Duration::from_secs(5);
/// Bodies of all requests at a time, bytes.
const ALL_BODIES: usize = 24 << 20;
/// Requests that are served at a time. More wait.
const MAX_REQUESTS: usize = 32;
/// How long a request waits for room.
const WAIT: Duration = Duration::from_secs(5);
/// Pause when no connection can be accepted, for example because the process has too many open files.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// What limits all requests together.
pub struct Room {
    bodies: Arc<Semaphore>,
    requests: Arc<Semaphore>,
}

impl Default for Room {
    fn default() -> Self {
        Self {
            bodies: Arc::new(Semaphore::new(ALL_BODIES)),
            requests: Arc::new(Semaphore::new(MAX_REQUESTS)),
        }
    }
}

fn busy<T>(_: T) -> Problem {
    Problem::busy("too many requests at a time")
}

impl Room {
    /// Waits for a place. It is given back when the returned value is dropped.
    pub async fn place(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let place = timeout(WAIT, self.requests.clone().acquire_owned()).await;
        place.map_err(busy)?.map_err(busy)
    }

    /// Reads the body of a change.
    pub async fn body(&self, body: Incoming) -> Result<Bytes, Problem> {
        let least = body.size_hint().lower();
        if least > u64::from(MAX_BODY) {
            return Err(Problem::too_large(MAX_BODY));
        }
        // Without a length it may be as large as allowed.
        let size = match body.size_hint().exact() {
            Some(exact) => u32::try_from(exact).unwrap_or(MAX_BODY),
            None => MAX_BODY,
        };
        // The limit of connections bounds small ones.
        if size <= SMALL_BODY {
            return read(body, size, BODY_TIME).await;
        }
        let room = timeout(WAIT, self.bodies.clone().acquire_many_owned(size)).await;
        let _room = room.map_err(busy)?.map_err(busy)?;
        read(body, MAX_BODY, BODY_TIME).await
    }
}

/// Reads the body of a request that changes nothing or needs no login. It takes nothing that other requests wait for.
pub async fn small_body(body: Incoming) -> Result<Bytes, Problem> {
    read(body, SMALL_BODY, SMALL_BODY_TIME).await
}

async fn read(body: Incoming, most: u32, time: Duration) -> Result<Bytes, Problem> {
    if body.size_hint().lower() > u64::from(most) {
        return Err(Problem::too_large(most));
    }
    match timeout(time, Limited::new(body, most as usize).collect()).await {
        Ok(Ok(all)) => Ok(all.to_bytes()),
        Ok(Err(error)) if error.is::<http_body_util::LengthLimitError>() => {
            Err(Problem::too_large(most))
        }
        Ok(Err(error)) => Err(Problem::bad(format!("the body cannot be read: {error}"))),
        Err(_) => Err(Problem::bad("the body takes too long to arrive")),
    }
}

/// Serves until it is aborted.
pub async fn accept(console: Arc<Console>, listener: TcpListener, tls: Option<ServerTls>) {
    let connections = Arc::new(Connections::default());
    loop {
        match listener.accept().await {
            Ok((tcp, from)) => {
                // Streams have no end of their own, so the end of the console closes all connections.
                let admitted = connections.admit(from.ip(), console.stops.child_token());
                let Some(connection) = admitted.await else {
                    return;
                };
                let (console, tls) = (console.clone(), tls.clone());
                tokio::spawn(boxed(async move {
                    let served = enter(console, tcp, from, tls, &connection);
                    connection.closes.run_until_cancelled(served).await;
                }));
            }
            Err(error) => {
                tracing::warn!(%error, "the console's port cannot accept a connection");
                tokio::time::sleep(ACCEPT_AGAIN).await;
            }
        }
    }
}

async fn enter(
    console: Arc<Console>,
    tcp: TcpStream,
    from: SocketAddr,
    tls: Option<ServerTls>,
    connection: &Connection,
) {
    // Otherwise small answers wait for more.
    let _ = tcp.set_nodelay(true);
    match tls {
        None => serve(console, tcp, from, connection).await,
        Some(tls) => match tls.accept(tcp).await {
            Ok(io) => serve(console, io, from, connection).await,
            Err(error) => tracing::debug!(%error, %from, "a TLS handshake with the console failed"),
        },
    }
}

async fn serve(
    console: Arc<Console>,
    io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    from: SocketAddr,
    connection: &Connection,
) {
    let service = service_fn(|request: Request<Incoming>| {
        let console = console.clone();
        async move {
            Ok::<Response<Answer>, Infallible>(console.respond(request, from, connection).await)
        }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(MAX_SILENCE)
        .max_buf_size(MAX_HEAD)
        .serve_connection(TokioIo::new(io), service);
    if let Err(error) = served.await {
        tracing::debug!(%error, "a connection of the console ended");
    }
}
