//! The first message to a set of somebody else's cluster.

use std::sync::Arc;
use std::time::Duration;

use raftmq_client::Admin;
use raftmq_remoting::clock::machine_ms;
use raftmq_testbed::TestbedError;
use raftmq_testbed::access::ClientAccess;

use super::Workload;
use super::client::{ClientContext, ClusterAddrs};
use super::requests::PollKind;
use crate::history::HistoryRecorder;
use crate::settings::Settings;

const READS: usize = 50;
const READ_PAUSE: Duration = Duration::from_millis(100);

/// Creates the topic of `settings`, sends one message to the first address, and reads it. Returns the most by which the set's
/// clock can differ from this machine's.
///
/// # Errors
/// One of these steps fails, so no workload would succeed.
pub async fn clock_difference_ms(
    admin: &Admin,
    place: ClusterAddrs,
    settings: &Settings,
    access: ClientAccess,
) -> Result<u64, TestbedError> {
    let queues = Workload::Log.queues(settings);
    Workload::Log.create(admin, &place, settings).await?;
    let recorder = Arc::new(HistoryRecorder::new(Box::new(std::io::sink())));
    let shared = ClientContext::with_access(place, settings.clone(), queues, recorder, 1, access)?;
    let mut thread = shared.thread(0);
    // This opens the connection, whose handshake would blur the time.
    thread.max_offset(0).await;
    let request = thread.send_request(0, 0, "WAIT\u{1}true\u{2}".to_owned(), 0);
    let before = machine_ms();
    if let Err(failure) = thread.ask(0, request, thread.stored()).await {
        let code = failure
            .code
            .map(|code| format!("code {code}: "))
            .unwrap_or_default();
        return Err(TestbedError::Failed(format!(
            "a send got no SEND_OK: {code}{}",
            failure.why
        )));
    }
    let after = machine_ms();
    for _ in 0..READS {
        let polled = thread.poll(0, 0, 0, PollKind::Seek).await;
        if let Some(message) = polled.as_ref().and_then(|polled| polled.messages.first()) {
            let stored = message.store_timestamp;
            return Ok(stored.abs_diff(before).max(stored.abs_diff(after)));
        }
        tokio::time::sleep(READ_PAUSE).await;
    }
    Err(TestbedError::Failed(
        "its first message cannot be read".to_owned(),
    ))
}
