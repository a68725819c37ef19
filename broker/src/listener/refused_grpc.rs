//! A gRPC connection that `protectedMode` refuses. It never reaches a service, and every call fails with the reason.

use std::convert::Infallible;
use std::future::ready;
use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use raftmq_server::protected_mode::refusal;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

/// A refused connection of either protocol stays open so long. If it ended at once, clients would report that and not the reason. If
/// it stayed, a member that DNS had not named yet would be refused for ever.
pub const REFUSED_FOR: Duration = Duration::from_secs(5);
/// Time for the last responses after the GOAWAY.
const GRACE: Duration = Duration::from_secs(1);
const MAX_CALLS: u32 = 64;

/// Returns when the connection has ended.
pub async fn serve(io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, client: IpAddr) {
    let refuse = service_fn(move |_| {
        let status = tonic::Status::permission_denied(refusal(client));
        ready(Ok::<_, Infallible>(status.into_http::<tonic::body::Body>()))
    });
    let mut http = http2::Builder::new(TokioExecutor::new());
    http.max_concurrent_streams(MAX_CALLS);
    let mut connection = pin!(http.serve_connection(TokioIo::new(io), refuse));
    if timeout(REFUSED_FOR, connection.as_mut()).await.is_err() {
        connection.as_mut().graceful_shutdown();
        let _ = timeout(GRACE, connection).await;
    }
}
