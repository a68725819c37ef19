//! The runner behind `./test` notices each way in which a test can fail.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Answers as a Rust test program does.
const PROGRAM: &str = r#"#!/bin/sh
case "$*" in
  *--list*) for name in $NAMES; do echo "$name: test"; done ;;
  *passes*) echo "test result: ok. 1 passed; 0 failed; 0 ignored" ;;
  *is_ignored*) echo "test result: ok. 0 passed; 0 failed; 1 ignored" ;;
  *panics*) echo "the reason"; exit 101 ;;
  *exits_early*) exit 0 ;;
  *hangs*) sleep 1000 ;;
esac
"#;

/// Whether a run of these tests succeeds, and its output.
fn run(names: &str, seconds: &str) -> (bool, String) {
    run_selection("--all", names, seconds)
}

/// As [`run`]. The only slow test is `passes_slowly`.
fn run_selection(selection: &str, names: &str, seconds: &str) -> (bool, String) {
    let runner = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/run-tests");
    let dir = tempfile::tempdir().unwrap();
    let (program, list) = (dir.path().join("program"), dir.path().join("list"));
    std::fs::write(&program, PROGRAM).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let mut listing = Command::new(&runner);
    listing.arg("--list").args([&list, &program]);
    assert!(listing.env("NAMES", names).status().unwrap().success());
    let mut running = Command::new(&runner);
    let slow = dir.path().join("slow");
    std::fs::write(&slow, "# A comment\nworkspace passes_slowly\n").unwrap();
    running
        .arg(selection)
        .arg(&list)
        .env("RAFTMQ_SLOW_TESTS", slow);
    running.env("RAFTMQ_TEST_SECONDS", seconds);
    let output = running.output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    (output.status.success(), text)
}

#[test]
fn only_a_test_that_reports_its_success_has_passed() {
    let (passed, text) = run("passes is_ignored", "200");
    assert!(
        passed && text.contains("passed=1 failed=0 ignored=1"),
        "{text}"
    );

    let (passed, text) = run("passes panics exits_early", "200");
    assert!(!passed && text.contains("passed=1 failed=2"), "{text}");
    assert!(text.contains("the reason"), "{text}");

    let (passed, text) = run("hangs", "1");
    assert!(!passed && text.contains("hangs: TIMEOUT"), "{text}");
}

#[test]
fn each_test_is_either_quick_or_slow() {
    let names = "passes_slowly panics is_ignored";
    let (passed, text) = run_selection("--slow", names, "200");
    assert!(
        passed && text.contains("passed=1 failed=0 ignored=0"),
        "{text}"
    );
    let (passed, text) = run_selection("--quick", names, "200");
    assert!(
        !passed && text.contains("passed=0 failed=1 ignored=1"),
        "{text}"
    );
    let (passed, text) = run_selection("--quick", "passes", "200");
    assert!(
        !passed && text.contains("does not exist: workspace passes_slowly"),
        "{text}"
    );
}
