//! No command deletes a user's files, or those of a run that has not ended.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Output};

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

fn run(command: &str, bin_dir: &Path, dir: &Path) -> Output {
    Command::new(JEPSEN)
        .args(command.split(' '))
        .arg("--bin-dir")
        .arg(bin_dir)
        .arg("--dir")
        .arg(dir)
        .output()
        .unwrap()
}

fn assert_refused(command: &str, dir: &Path, emptied: &str, reason: &str) {
    let files = ["report.html", "run.json", "commands.log", "logs/app.log"]
        .map(|name| dir.join(emptied).join(name));
    for file in &files {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "precious").unwrap();
    }
    let output = run(command, Path::new(JEPSEN).parent().unwrap(), dir);
    for file in &files {
        let text = fs::read_to_string(file).unwrap_or_default();
        assert_eq!(text, "precious", "{command}: {}", file.display());
    }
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
fn a_week_recognises_an_earlier_run_by_each_of_its_files() {
    if !is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let seed_dir = dir.path().join("seed-1");
    // With programs that fail, a run ends at once and keeps its files.
    for program in ["mqbroker", "mqadmin", "mqstore"] {
        std::os::unix::fs::symlink("/bin/false", dir.path().join(program)).unwrap();
    }
    let command = "week --seed 1 --steps kill@0 --shrink-runs 0";
    let week = || run(command, dir.path(), dir.path());
    week();
    let left = ["report.html", "run.json", "commands.log"]
        .map(|name| (name, fs::read(seed_dir.join(name)).unwrap()));
    for (name, content) in left {
        fs::remove_dir_all(&seed_dir).unwrap();
        fs::create_dir(&seed_dir).unwrap();
        fs::write(seed_dir.join(name), content).unwrap();
        let output = week();
        assert!(seed_dir.join("script.txt").exists(), "{name}: {output:?}");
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
