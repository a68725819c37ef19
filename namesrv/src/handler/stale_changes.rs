//! Refuses an operator's changes right after this process was frozen. Their callers may have given up, and made newer ones.

use std::sync::Arc;
use std::time::Instant;

use raftmq_remoting::header::extra;
use raftmq_remoting::{RemotingCommand, request_code, response_code};
use raftmq_server::pauses::{TICK, TICKS_AFTER_FREEZE};

use super::NamesrvHandler;

pub(super) const CHANGES: &[i32] = &[
    request_code::PUT_KV_CONFIG,
    request_code::DELETE_KV_CONFIG,
    request_code::UPDATE_NAMESRV_CONFIG,
    request_code::REGISTER_TOPIC_IN_NAMESRV,
    request_code::DELETE_TOPIC_IN_NAMESRV,
    request_code::WIPE_WRITE_PERM_OF_BROKER,
    request_code::ADD_WRITE_PERM_OF_BROKER,
];

impl NamesrvHandler {
    /// Notes freezes for the life of the name server.
    pub(crate) async fn watch_freezes(self: Arc<Self>) {
        loop {
            self.freezes.lock().tick(Instant::now(), TICKS_AFTER_FREEZE);
            tokio::time::sleep(TICK).await;
        }
    }

    pub(super) fn refuse_stale(&self, cmd: &RemotingCommand) -> Option<RemotingCommand> {
        const WHY: &str = "nothing was changed: this name server was interrupted, so the request may be old. Send it again";
        (CHANGES.contains(&cmd.code) && self.freezes.lock().is_recent()).then(|| {
            RemotingCommand::response(response_code::SERVICE_NOT_AVAILABLE)
                .with_remark(WHY)
                .with_ext(extra::MAY_BE_STALE, "true")
        })
    }
}
