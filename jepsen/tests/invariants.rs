//! In a process that the testbed starts, a violated invariant is a panic, and the checker of panics finds it.

use std::time::{Duration, Instant};

use raftmq_jepsen::checker::panics;
use raftmq_jepsen::checker::verdict::Anomalies;
use raftmq_store::invariant;
use raftmq_testbed::process::{Program, ServerProcess};

#[test]
#[ignore = "the other test runs it as a server"]
fn violate_locally() {
    let _ = invariant::violated(format_args!("on purpose"));
}

#[test]
#[ignore = "the other test runs it as a server"]
fn violate_by_log() {
    invariant::violated_by_log(format_args!("on purpose"));
}

#[test]
fn every_violation_is_fatal_in_a_server_of_the_testbed() {
    let dir = tempfile::tempdir().expect("a directory");
    for name in ["violate_locally", "violate_by_log"] {
        let log = dir.path().join(name);
        let args = ["--ignored", "--nocapture", "--exact", name];
        let server = ServerProcess::start(Program {
            name: name.to_owned(),
            path: std::env::current_exe().expect("this program"),
            args: args.map(str::to_owned).into(),
            log: log.clone(),
        });
        let deadline = Instant::now() + Duration::from_secs(60);
        assert!(server.expect("starts").finish(deadline));
        let mut found = Anomalies::default();
        panics::scan(&log, &mut found).expect("reads");
        assert_eq!(found.count("panic"), 1, "{name}");
    }
}
