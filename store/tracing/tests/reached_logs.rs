//! From the macros to the list of `scripts/unreached-logs`, which reads this file as its source.

use std::process::Command;

use raftmq_tracing as tracing;

/// Makes the test below a child process that logs: `silent` without a subscriber, `printing` with one.
const CHILD: &str = "RAFTMQ_TEST_SUBSCRIBER";

fn log(is_reached: bool) {
    match is_reached {
        true => tracing::warn!(count = 3, "this is reached"),
        false => tracing::error!(
            cause = "a field that makes the call longer than a line",
            "this is never reached"
        ),
    }
}

fn line_of(text: &str) -> usize {
    let mut lines = include_str!("reached_logs.rs").lines();
    lines.position(|line| line.contains(text)).unwrap() + 1
}

#[test]
fn only_the_place_that_no_process_has_reached_is_listed() {
    if let Ok(subscriber) = std::env::var(CHILD) {
        if subscriber == "printing" {
            let format = tracing_subscriber::fmt().with_ansi(false);
            format.with_line_number(true).init();
        }
        log(true);
        log(true);
        // Nothing is flushed at an exit, as after a kill.
        std::process::exit(0);
    }
    let dir = tempfile::tempdir().unwrap();
    let record = dir.path().join("record");
    let output = |command: &mut Command| {
        let output = command.env("RAFTMQ_REACHED_LOGS", &record).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let child = |subscriber| {
        let mut command = Command::new(std::env::current_exe().unwrap());
        output(command.arg("--nocapture").env(CHILD, subscriber))
    };
    let (reached, unreached) = (line_of("true =>"), line_of("false =>"));

    child("silent");
    let recorded = std::fs::read_to_string(&record).unwrap();
    assert_eq!(recorded, format!("{}:{reached}\n", file!()));

    let printed = child("printing");
    let line = format!("WARN reached_logs: {reached}: this is reached count=3\n");
    assert_eq!(printed.matches(&line).count(), 2, "{printed}");

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/unreached-logs");
    let expected = format!(
        "{}:{unreached}: error: this is never reached\n\
         store/tracing/tests: 1 of 2 reached\n\
         logs: places=2 reached=1 percent=50\n",
        file!()
    );
    let listed = output(Command::new(script).arg("store/tracing/tests"));
    assert_eq!(listed, expected);
}
