//! `protectedMode`: a name server without users takes no change from the internet.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::poll_fn;
use raftmq_remoting::logging::LogLimit;
use raftmq_remoting::tls::{ClientCertificates, TlsMode};
use raftmq_remoting::{Handler, Request, request_code, response_code};
use raftmq_server::protected_mode::refusal;
use tokio::sync::mpsc;

use super::{NamesrvHandler, Refused, is_change};

/// Changes from unknown addresses that wait for a search, and as many that wait behind these.
const MAX_WAITING: usize = 64;
const MAX_REQUEST_BYTES: usize = 1 << 20;

impl NamesrvHandler {
    /// Whether a request is a change from an address that is not known to be accepted.
    pub(super) fn is_from_unknown(&self, request: &Request) -> bool {
        let (config, channel) = (self.config.load(), &request.channel);
        let has_certificate = config.tls_clients == ClientCertificates::Require
            && (config.tls_mode == TlsMode::Enforcing || channel.certified().is_some());
        // This query keeps a registration alive.
        let is_heartbeat = request.cmd.code == request_code::QUERY_DATA_VERSION;
        config.protected_mode
            && self.writer.is_none()
            && !has_certificate
            && (is_change(&request.cmd) || is_heartbeat)
            && !self.accepted.has(channel.remote().ip())
    }

    /// Lets such a request wait for a search, because it may come from a new member.
    pub(super) fn queue_unknown(&self, request: Request) {
        let is_small = request.cmd.ext.bytes() + request.cmd.body.len() <= MAX_REQUEST_BYTES;
        let queue = self.from_unknown.get().filter(|_| is_small);
        match queue.and_then(|queue| queue.try_reserve().ok()) {
            Some(place) => place.send(request),
            None => {
                // A member succeeds at its next attempt.
                self.accepted.start();
                refuse(request);
            }
        }
    }

    /// The future serves or refuses those requests in their order.
    pub(crate) fn serve_unknown(self: Arc<Self>) -> impl Future<Output = ()> {
        let (queue, mut waiting) = mpsc::channel(MAX_WAITING);
        self.from_unknown.get_or_init(|| queue);
        async move {
            let accepted = &self.accepted;
            let mut decided = poll_fn(|cx| waiting.poll_recv(cx))
                .map(|request: Request| async move {
                    (accepted.find(request.channel.remote().ip()).await, request)
                })
                .buffered(MAX_WAITING);
            while let Some((is_accepted, request)) = decided.next().await {
                if !is_accepted {
                    refuse(request);
                    continue;
                }
                let channel = request.channel.clone();
                self.serve(request);
                // A registration ends with its connection, which may have closed during the search.
                if channel.is_closed() {
                    self.disconnected(&channel);
                }
            }
        }
    }
}

fn refuse(request: Request) {
    static LIMIT: LogLimit = LogLimit::new();
    let peer = request.channel.remote();
    let error = format!(
        "{}. The user of a separate mqnamesrv is innerClientAuthenticationCredentials",
        refusal(peer.ip())
    );
    if let Some(not_logged) = LIMIT.allow() {
        tracing::warn!(%peer, error, not_logged, "a connection was refused");
    }
    let refused = Refused::new(response_code::NO_PERMISSION, error);
    request.reply(super::refusal(refused));
}
