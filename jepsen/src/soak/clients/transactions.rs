//! Ends the soak's transactions. A message's body says whether its transaction is committed.

use std::sync::Arc;

use futures_util::future::join_all;
use raftmq_client::{Credentials, SendResult};
use raftmq_remoting::response_code;

use super::Load;
use crate::half_messages::{Checks, GROUP, end_request, heartbeat};
use crate::soak::message::Body;

pub(super) fn checks(credentials: Option<Credentials>) -> Checks {
    Checks {
        is_committed: |body| Body::decode(body).map(|body| !body.is_rolled_back),
        credentials,
    }
}

pub(super) async fn end(load: &Load, half: &SendResult, body: Body) {
    if let Some(end) = end_request(half, !body.is_rolled_back) {
        let _ = load.remoting.oneway(&load.master(&half.broker), end).await;
    }
}

/// Registers at every master for its checks, again and again.
pub(super) async fn stay_registered(load: Arc<Load>) {
    loop {
        let masters = load.masters();
        let beat = || heartbeat("soak@transactions", GROUP);
        join_all(
            masters
                .iter()
                .map(|(set, _)| load.call(set, beat(), &[response_code::SUCCESS])),
        )
        .await;
        load.next_tick(load.cluster.client_config.poll_name_server_interval)
            .await;
    }
}
