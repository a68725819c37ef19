//! What the clients of a workload report to the checkers.

use std::sync::Arc;

use raftmq_remoting::response_code::{PULL_RETRY_IMMEDIATELY, SYSTEM_ERROR};
use raftmq_verify::history::HistoryRecorder;
use raftmq_verify::settings::Settings;
use raftmq_verify::workload::client::{ClientContext, ClusterAddrs, RequestFailure};

#[tokio::test]
async fn a_postponed_pull_is_no_failure_that_excuses_a_loss() {
    for (code, excuses_loss) in [
        (Some(PULL_RETRY_IMMEDIATELY), false),
        (Some(SYSTEM_ERROR), true),
        (None, true),
    ] {
        let cluster = ClusterAddrs {
            namesrv: String::new(),
            sets: Vec::new(),
            addrs: Vec::new(),
        };
        let recorder = Arc::new(HistoryRecorder::new(Box::new(std::io::sink())));
        let context =
            ClientContext::new(cluster, Settings::default(), Vec::new(), recorder, 1).unwrap();
        let failure = RequestFailure {
            maybe: false,
            code,
            why: String::new(),
        };
        context.thread(0).failed("poll", &failure, true).await;
        assert_eq!(context.has_seen_failure(), excuses_loss, "{code:?}");
    }
}
