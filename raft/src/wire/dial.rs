//! Single calls to another replica's peer port. Each has its own connection and a time limit. openraft's calls use
//! [`crate::wire::network`].

use std::time::Duration;

use raftmq_proto::raft as pb;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::environment::peer_secret::{PeerConnector, PeerSecret};
use crate::environment::peer_stream::KEEP_ALIVE;
use crate::environment::{Net, PeerChannel, PeerClient};
use crate::wire::Call;

/// A request may hold one entry of the largest size.
pub const MAX_MESSAGE: usize = 32 * 1024 * 1024;
/// HTTP/2 windows, for snapshots.
const STREAM_WINDOW: u32 = 16 * 1024 * 1024;

/// An endpoint for replica-to-replica calls.
///
/// # Errors
/// An address that is no `host:port`.
pub fn endpoint(addr: &str) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{addr}"))?
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(STREAM_WINDOW))
}

/// Connects over TCP. Each call has to be answered within `answer`.
///
/// # Errors
/// An address that cannot be used or does not answer.
pub async fn open_channel(
    peer_secret: Option<&PeerSecret>,
    addr: &str,
    tcp_timeout: Duration,
    answer: Option<Duration>,
) -> Result<Channel, Status> {
    let unusable = |e: tonic::transport::Error| {
        let source = std::error::Error::source(&e).map(|s| format!(": {s}"));
        Status::unavailable(format!("{addr}: {e}{}", source.unwrap_or_default()))
    };
    let mut endpoint = endpoint(addr).map_err(unusable)?;
    if let Some(answer) = answer {
        endpoint = endpoint.timeout(answer);
    }
    let connector = PeerConnector::new(peer_secret, addr, tcp_timeout);
    let connected = endpoint.connect_with_connector(connector).await;
    connected.map_err(unusable)
}

/// Connects within `answer`. Each call has to be answered within that time, too.
///
/// # Errors
/// An address that cannot be used or does not answer.
pub async fn dial(net: &Net, addr: &str, answer: Duration) -> Result<PeerClient, Status> {
    let late = |_| {
        Err(Status::unavailable(format!(
            "{addr}: no connection in time"
        )))
    };
    let connected = tokio::time::timeout(answer, dial_patiently(net, addr, answer)).await;
    connected.unwrap_or_else(late)
}

/// As [`dial`], but a slow look-up or handshake may take seconds. For calls without which a set gets no leader or no new
/// member.
///
/// # Errors
/// As [`dial`].
pub async fn dial_patiently(net: &Net, addr: &str, answer: Duration) -> Result<PeerClient, Status> {
    let link = match net {
        Net::Tcp(peer_secret) => {
            PeerChannel::Tcp(open_channel(peer_secret.as_ref(), addr, answer, Some(answer)).await?)
        }
        Net::Simulated(wire) => PeerChannel::Simulated {
            wire: wire.clone(),
            to: addr.to_owned(),
            patience: Some(answer),
        },
    };
    Ok(PeerClient::new(link).max_decoding_message_size(MAX_MESSAGE))
}

/// Whether a call may have failed because the other replica asks for a secret: there was a connection, and it broke.
pub fn may_lack_secret(status: &Status) -> bool {
    let cause = std::error::Error::source(status);
    let mut causes = std::iter::successors(cause, |cause| cause.source());
    // A connection that breaks before the call is sent cancels the call, as a time limit does.
    let is_late = status.code() == Code::DeadlineExceeded
        || causes.any(|cause| cause.is::<tonic::TimeoutExpired>());
    cause.is_some() && !is_late
}

/// Asks a member for its state.
///
/// # Errors
/// It does not answer, or another replica answers.
pub async fn ask_status(
    net: &Net,
    addr: &str,
    to: u64,
    call: &Call,
    answer: Duration,
) -> Result<pb::StandingResponse, Status> {
    let connected = dial(net, addr, answer).await;
    ask_standing(connected, to, call, pb::StandingRequest::default()).await
}

/// As [`ask_status`], for callers that connect in another way or have another request.
///
/// # Errors
/// As [`ask_status`].
pub async fn ask_standing(
    connected: Result<PeerClient, Status>,
    to: u64,
    call: &Call,
    request: pb::StandingRequest,
) -> Result<pb::StandingResponse, Status> {
    let call = Call { to, ..call.clone() };
    let request = call.sign(pb::StandingRequest {
        compares_logs: true,
        ..request
    })?;
    let answer = connected?.standing(request).await?;
    Ok(answer.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_answer_is_no_sign_of_a_missing_secret() {
        let failed = |cause: Box<dyn std::error::Error + Send + Sync>| Status::from_error(cause);
        let broken = std::io::Error::from(std::io::ErrorKind::BrokenPipe);
        let late = tonic::TimeoutExpired(());
        assert!(may_lack_secret(&failed(Box::new(broken))));
        assert!(!may_lack_secret(&failed(Box::new(late))));
        assert!(!may_lack_secret(&Status::cancelled("by the replica")));
    }
}
