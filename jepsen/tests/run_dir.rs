//! No command deletes a user's files, or those of a run that has not ended.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use raftmq_testbed::system::is_root;

const JEPSEN: &str = env!("CARGO_BIN_EXE_raftmq-jepsen");

/// Each command, the directory below `--dir` that it locks, and the one that it empties.
fn commands() -> Vec<(&'static str, &'static str, &'static str)> {
    let mut all = vec![
        ("test --seconds 1", "", "cluster"),
        ("enemy --seconds 1", "", "set"),
    ];
    if is_root() {
        all.push(("week --seed 1 --steps kill@0", "seed-1", "seed-1"));
        all.push(("soak --hours 0.01", "", ""));
    }
    all
}

fn assert_refused(command: &str, dir: &Path, emptied: &str, reason: &str) {
    let file = dir.join(emptied).join("notes.txt");
    fs::create_dir_all(dir.join(emptied)).unwrap();
    fs::write(&file, "precious").unwrap();
    let output = Command::new(JEPSEN)
        .args(command.split(' '))
        .arg("--bin-dir")
        .arg(Path::new(JEPSEN).parent().unwrap())
        .arg("--dir")
        .arg(dir)
        .output()
        .unwrap();
    assert!(file.exists(), "{command} has deleted the file");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains(reason), "{command}: {error}");
    assert!(!output.status.success(), "{command}");
}

#[test]
fn files_that_no_run_has_left_are_not_deleted() {
    for (command, _, emptied) in commands() {
        let dir = tempfile::tempdir().unwrap();
        // The first refusal must not leave anything that looks like an earlier run.
        for _ in 0..2 {
            assert_refused(command, dir.path(), emptied, "not from an earlier run");
        }
    }
}

#[test]
fn the_directory_of_a_running_command_is_refused() {
    for (command, locked, emptied) in commands() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join(locked)).unwrap();
        let lock = File::open(dir.path().join(locked)).unwrap();
        lock.lock().unwrap();
        assert_refused(command, dir.path(), emptied, "another run uses");
    }
}
