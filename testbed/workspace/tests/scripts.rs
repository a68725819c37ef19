//! The scripts that choose what is built and checked.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The exit status and the output of a shell command.
fn shell(dir: impl AsRef<std::path::Path>, line: &str) -> (i32, String) {
    let mut bash = Command::new("bash");
    let output = bash
        .args(["-c", line])
        .env("ROOT", ROOT)
        .current_dir(dir)
        .output()
        .unwrap();
    eprintln!("{}", String::from_utf8_lossy(&output.stderr));
    (
        output.status.code().unwrap(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

/// Returns the units that a cargo command links into its binaries. Only an unstable flag lists them without a build.
fn linked_units(command: &str) -> Vec<Value> {
    let line = format!("RUSTC_BOOTSTRAP=1 {command} --offline -Z unstable-options --unit-graph");
    let graph: Value = serde_json::from_str(&shell(ROOT, &line).1).unwrap();
    let index = |value: &Value| value.as_u64().unwrap() as usize;
    let mut pending = Vec::from_iter(graph["roots"].as_array().unwrap().iter().map(index));
    let mut linked = BTreeSet::new();
    while let Some(next) = pending.pop() {
        let unit = &graph["units"][next];
        let kind = &unit["target"]["kind"][0];
        if kind != "proc-macro" && kind != "custom-build" && linked.insert(next) {
            let dependencies = unit["dependencies"].as_array().unwrap();
            pending.extend(dependencies.iter().map(|d| index(&d["index"])));
        }
    }
    linked.iter().map(|at| graph["units"][at].clone()).collect()
}

fn names(units: &[Value], holds: impl Fn(&Value) -> bool) -> Vec<&str> {
    let units = units.iter().filter(|unit| holds(unit));
    units
        .map(|unit| unit["target"]["name"].as_str().unwrap())
        .collect()
}

#[test]
fn shipped_binaries_are_optimised_and_have_no_test_features() {
    let is_unfit = |unit: &Value| {
        let (profile, features) = (&unit["profile"], unit["features"].to_string());
        profile["opt_level"] != "3"
            || profile["debug_assertions"] == true
            || profile["overflow_checks"] == true
            || features.contains("test")
            || features.contains("sabotage")
    };
    let shipped = linked_units("scripts/build-shipped");
    assert!(names(&shipped, |_| true).contains(&"object_store"));
    assert_eq!(names(&shipped, is_unfit), [""; 0]);
    let control = linked_units("cargo build --release --workspace");
    let unfit = names(&control, is_unfit);
    assert!(unfit.contains(&"tokio") && unfit.contains(&"mqadmin"));
}

#[test]
fn one_test_needs_one_program_and_no_second_build_of_a_library() {
    let chosen =
        linked_units("cargo test --release $(scripts/test-targets sharp_edges::a_term_has_one)");
    assert_eq!(
        names(&chosen, |unit| unit["mode"] == "test"),
        ["raftmq_raft"]
    );
    assert!(!names(&chosen, |_| true).contains(&"raftmq_broker"));
    let all = linked_units("cargo test --release --workspace --tests");
    let differs = |unit: &Value| {
        let same = |other: &Value| {
            ["pkg_id", "features", "profile"]
                .iter()
                .all(|key| unit[key] == other[key])
        };
        !all.iter().any(same)
    };
    assert_eq!(names(&chosen, differs), [""; 0]);
}

const FULL: &str = r#"set -euo pipefail
CARGO_TARGET_DIR=$PWD/target
. "$ROOT/.ci/parts.sh"
usage() { exit 2; }
prepare() { :; }
inputs() { cat code; }
needs_repair() { test -e repaired; echo "ran two"; }
edit() { echo edited >code; }
part_first() { step one echo "ran one"; step two needs_repair; }
part_second() { step three echo "ran three"; }
part_slow() { step four sleep 1000; }
part_edits() { step five edit; }
parts=(first second)
run_parts "$@"
"#;

fn checkout() -> TempDir {
    let dir = TempDir::new().unwrap();
    std::fs::write(dir.path().join("full"), FULL).unwrap();
    std::fs::write(dir.path().join("code"), "old").unwrap();
    dir
}

/// The exit status, the steps that ran to their end, and the parts that passed, failed and are left.
fn full(dir: &TempDir, line: &str) -> String {
    let (status, output) = shell(dir, line);
    let lists = ["ran ", "passed: ", "failed: ", "not yet run: "].map(|label| {
        Vec::from_iter(output.lines().filter_map(|l| l.strip_prefix(label))).join(" ")
    });
    format!("{status}|{}", lists.join("|"))
}

#[test]
fn the_long_checks_go_on_after_a_failure_and_resume_on_the_same_code_only() {
    let dir = checkout();
    for (line, expected) in [
        ("bash full --status", "3||||first second"),
        ("bash full", "1|one three|second|first|"),
        ("bash full --status", "1||second|first|"),
        ("touch repaired; bash full", "0|two|first second||"),
        ("bash full --again second", "0|three|second||"),
        ("echo new >code; bash full first", "0|one two|first||"),
        ("bash full edits", "3||||edits"),
        (
            "echo new >code; bash full --status first edits",
            "3||first||edits",
        ),
        ("bash full --minutes soon", "2||||"),
    ] {
        assert_eq!(full(&dir, line), expected, "{line}");
    }
}

#[test]
fn the_time_limit_of_the_long_checks_stops_the_running_step() {
    let line = "bash full --minutes 0.05 slow second";
    assert_eq!(full(&checkout(), line), "3||||slow second");
}
