//! The HTTP port: `/metrics` for Prometheus, `/healthz` and `/readyz` for health checks.
//!
//! A process has one such port for all its sets. `/healthz` fails when none of them runs, `/readyz` when one of them cannot serve. With several
//! sets each reason names its set.
//!
//! It is open with `metricsExporterType=PROM` or `healthCheckEnable=true`. Connections have one request each, and their
//! number and duration are limited, so that this port cannot slow down the clients' ports.

mod attach_gauges;
mod client_gauges;
mod consumer_gauges;
mod families;
mod metrics;
mod overview;
mod pending_gauges;
mod raft_gauges;
mod storage_gauges;
mod tiered_gauges;

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::task::boxed;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use overview::Overview;

/// Connections at a time. A further one closes the oldest of the address that has the most, so that no client can block another.
const MAX_CONNECTIONS: usize = 64;

/// The longest duration of a connection.
const MAX_LIFE: Duration = Duration::from_secs(10);

/// How long a request may take to arrive.
const MAX_SILENCE: Duration = Duration::from_secs(1);

/// The largest request, bytes.
const MAX_REQUEST: usize = 16 * 1024;

/// Pause when no connection can be accepted, for example because the process has too many open files.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const METRICS: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

/// The HTTP port of a process. It opens once, and closes when the last set has dropped this.
#[derive(Default)]
pub struct HttpDoor {
    /// What the port shows.
    pub overview: Arc<Overview>,
    port: Mutex<Option<(SocketAddr, AbortOnDropHandle<()>)>>,
}

impl HttpDoor {
    /// Opens the port, unless it is open. Returns its address. None: the settings do not ask for it.
    pub async fn open(
        &self,
        wanted: Option<SocketAddr>,
    ) -> Result<Option<SocketAddr>, BrokerError> {
        let Some(wanted) = wanted else {
            return Ok(None);
        };
        let mut port = self.port.lock().await;
        if let Some((addr, _)) = &*port {
            return Ok(Some(*addr));
        }
        let failed = |source| BrokerError::Listen {
            addr: wanted.to_string(),
            source,
        };
        let listener = TcpListener::bind(wanted).await.map_err(failed)?;
        let addr = listener.local_addr().map_err(failed)?;
        tracing::info!(%addr, "the HTTP port for metrics and health checks is open");
        let task = tokio::spawn(boxed(accept(self.overview.clone(), listener)));
        *port = Some((addr, AbortOnDropHandle::new(task)));
        Ok(Some(addr))
    }
}

async fn accept(overview: Arc<Overview>, listener: TcpListener) {
    let mut open: Vec<(IpAddr, JoinHandle<()>)> = Vec::new();
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                open.retain(|(_, task)| !task.is_finished());
                if open.len() >= MAX_CONNECTIONS {
                    let share =
                        |nth: &usize| open.iter().filter(|(ip, _)| *ip == open[*nth].0).count();
                    let oldest = (0..open.len()).rev().max_by_key(share).unwrap_or_default();
                    open.remove(oldest).1.abort();
                }
                let overview = overview.clone();
                let task = tokio::spawn(boxed(async move {
                    let _ = timeout(MAX_LIFE, serve(overview, stream)).await;
                }));
                open.push((from.ip(), task));
            }
            Err(error) => {
                tracing::warn!(%error, "the HTTP port cannot accept a connection");
                tokio::time::sleep(ACCEPT_AGAIN).await;
            }
        }
    }
}

async fn serve(overview: Arc<Overview>, stream: TcpStream) {
    let service = service_fn(|request| {
        let overview = overview.clone();
        async move { Ok::<_, Infallible>(respond(&overview, &request).await) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(MAX_SILENCE)
        .keep_alive(false)
        .max_buf_size(MAX_REQUEST)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = served.await {
        tracing::debug!(%error, "an HTTP connection ended");
    }
}

async fn respond(overview: &Overview, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return answer(StatusCode::METHOD_NOT_ALLOWED, TEXT, "GET\n".to_owned());
    }
    let health = match request.uri().path() {
        "/metrics" => {
            return match overview.metrics().await {
                Some(text) => answer(StatusCode::OK, METRICS, text),
                None => {
                    let off = "metricsExporterType is not PROM\n".to_owned();
                    answer(StatusCode::NOT_FOUND, TEXT, off)
                }
            };
        }
        "/healthz" if request.uri().query() == Some("sick=fail") => overview.wants_clients().await,
        "/healthz" => overview.alive().await,
        "/readyz" => {
            let excuse_leaderless = request.uri().query() == Some("leaderless=ok");
            overview.ready(excuse_leaderless).await
        }
        _ => {
            return answer(
                StatusCode::NOT_FOUND,
                TEXT,
                "/metrics /healthz /readyz\n".to_owned(),
            );
        }
    };
    let reasons: String = health
        .reasons
        .iter()
        .map(|reason| format!("{reason}\n"))
        .collect();
    match health.good {
        true => answer(StatusCode::OK, TEXT, format!("ok\n{reasons}")),
        false => answer(StatusCode::SERVICE_UNAVAILABLE, TEXT, reasons),
    }
}

fn answer(status: StatusCode, kind: HeaderValue, text: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silent_connections_of_one_address_block_no_other() {
        // The clock stands still while a blocking task runs, so no connection times out.
        let (_end, ended) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || ended.recv_timeout(Duration::from_secs(60)));
        let (port, began) = (HttpDoor::default(), tokio::time::Instant::now());
        let addr = port
            .open("127.0.0.1:0".parse().ok())
            .await
            .unwrap()
            .unwrap();
        let (early, mut silent) = (TcpStream::connect(addr).await.unwrap(), Vec::new());
        for _ in 0..2 * MAX_CONNECTIONS {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
            silent.push(socket.connect(addr).await.unwrap());
        }
        for mut probe in [TcpStream::connect(addr).await.unwrap(), early] {
            probe.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
            assert_eq!(probe.read_u8().await.unwrap(), b'H');
        }
        assert!(silent[0].read_u8().await.is_err());
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}
