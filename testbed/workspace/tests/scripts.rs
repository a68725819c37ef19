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

const STEPS: &str = r#"set -euo pipefail
. "$ROOT/.ci/steps.sh"
fails_early() { false; echo "ran two"; }
step first/one echo "ran one"
step first/two fails_early
step second echo "ran three"
step slow sleep 1000
"#;

/// The exit status, the steps that ran to their end, and those to repeat.
fn run_steps(line: &str) -> String {
    let (status, output) = shell(ROOT, &format!("{STEPS}repeat_command=again; {line}"));
    let lists = ["ran ", "Repeat the failed steps: again "].map(|label| {
        Vec::from_iter(output.lines().filter_map(|l| l.strip_prefix(label))).join(" ")
    });
    format!("{status}|{}", lists.join("|"))
}

#[test]
fn the_checks_go_on_after_a_failure_and_name_the_steps_to_repeat() {
    for (line, expected) in [
        ("choose first second; run_steps", "1|one three|first/two"),
        (
            "choose first second; run_steps --until-failure",
            "1|one|first/two",
        ),
        ("choose second first/one; run_steps", "0|three one|"),
        (
            "prepare() { false; }; choose second; run_steps",
            "1||second",
        ),
        ("choose fir; run_steps", "2||"),
        ("deadline=2; choose slow second; run_steps", "0||"),
    ] {
        assert_eq!(run_steps(line), expected, "{line}");
    }
}

#[test]
fn a_seed_decides_the_order_of_the_steps() {
    let order = |seed| run_steps(&format!("choose; shuffle {seed}; echo ran ${{chosen[*]}}"));
    assert_eq!(order(1), order(1));
    let orders = BTreeSet::from_iter((1..=8).map(order));
    assert!(orders.len() > 2, "{orders:?}");
    assert!(orders.iter().all(|order| order.split(' ').count() == 4));
}

#[test]
fn the_gate_gets_exactly_the_files_of_a_checkout_and_unchanged_ones_keep_their_times() {
    let dir = TempDir::new().unwrap();
    let line = r#"set -e
        git init -q first && cd first
        echo ignored >.gitignore
        for name in same edited deleted ignored; do echo old >$name; done
        git add . && "$ROOT/.ci/mirror" ../mirror
        mkdir ../mirror/target && touch ../mirror/{target/built,left-over}
        touch -d 2001-01-01 ../mirror/{same,edited} && git -C ../mirror update-index -q --refresh
        cp -r ../first ../second && cd ../second
        echo new | tee edited >untracked && rm deleted
        "$ROOT/.ci/mirror" ../mirror && cd ../mirror
        echo * target/* $(cat edited) $(find . -maxdepth 1 ! -newermt 2002-01-01)"#;
    let expected = "edited same target untracked target/built new ./same\n";
    assert_eq!(shell(&dir, line), (0, expected.to_owned()));
}
