//! `./quickstart` answers `--help` and wrong flags before it compiles.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use clap::CommandFactory;

use super::Args;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Runs it without any compiler in the path.
fn quickstart(flags: &[&str]) -> Output {
    let empty = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(root().join("quickstart"));
    command.args(flags).env_clear().env("PATH", "/usr/bin:/bin");
    command
        .env("HOME", empty.path())
        .env("CARGO_HOME", empty.path());
    command.output().expect("it runs")
}

#[test]
fn its_help_is_that_of_this_program() {
    let text = Args::command().bin_name("./quickstart").render_help();
    let text = text.to_string();
    let path = root().join("scripts/quickstart.help");
    if std::env::var_os("RAFTMQ_WRITE_PAGES").is_some() {
        std::fs::write(&path, &text).expect("written");
    }
    let said = quickstart(&["--serve", "--help"]);
    assert!(said.status.success());
    assert_eq!(
        String::from_utf8_lossy(&said.stdout),
        text,
        "RAFTMQ_WRITE_PAGES=1 writes it anew"
    );
}

#[test]
fn wrong_flags_are_told_at_once() {
    for (flags, why) in [
        (&["--chek"][..], "unexpected argument --chek"),
        (&["--check=yes"], "--check takes no value"),
        (&["--serve", "--sets"], "--sets needs a value"),
        (&["--kills", "3", "now"], "unexpected argument now"),
    ] {
        let said = quickstart(flags);
        assert_eq!(said.status.code(), Some(2), "{flags:?}");
        let text = String::from_utf8_lossy(&said.stderr).into_owned();
        assert!(text.contains(why), "{text}");
    }
}

/// Two builds at a time. A script replaces the build of RocksDB, which takes ten minutes.
#[test]
fn rocksdb_is_compiled_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let scripts = dir.path().join("scripts");
    std::fs::create_dir(&scripts).expect("a folder");
    std::fs::copy(root().join("scripts/env.sh"), scripts.join("env.sh")).expect("copied");
    let compile = scripts.join("rocksdb");
    let text = "[ -e done ] || { echo compiled >>log; sleep 0.5; touch done; }\n";
    std::fs::write(&compile, format!("#!/bin/sh\n{text}")).expect("written");
    let both =
        "chmod +x scripts/rocksdb; . scripts/env.sh; compile_rocksdb & compile_rocksdb; wait";
    let status = Command::new("bash")
        .args(["-c", both])
        .current_dir(dir.path())
        .env("XDG_CACHE_HOME", dir.path())
        .status();
    assert!(status.expect("it runs").success());
    let log = std::fs::read_to_string(dir.path().join("log")).expect("a log");
    assert_eq!(log, "compiled\n");
}

/// Stand-ins for cargo and for the build of RocksDB, which both take minutes.
#[test]
fn the_first_build_compiles_rocksdb_beside_the_rest() {
    let dir = tempfile::tempdir().expect("a directory");
    let scripts = dir.path().join("scripts");
    std::fs::create_dir(&scripts).expect("a folder");
    for name in ["env.sh", "rustc-wrapper"] {
        std::fs::copy(root().join("scripts").join(name), scripts.join(name)).expect("copied");
    }
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, format!("#!/bin/sh\n{text}\n")).expect("written");
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(path, mode).expect("executable");
    };
    write(
        "scripts/rocksdb",
        "case $1 in --is-there) exit 1 ;; --tell-cargo) exit 0 ;; esac
         until [ -e log ]; do sleep 0.1; done; sleep 0.5; touch library",
    );
    write(
        "cargo",
        "$RUSTC_WRAPPER test ! -e library && echo beside >>log
         $RUSTC_WRAPPER sh -c 'test -e library && echo after >>log' --crate-name librocksdb_sys",
    );
    let build =
        "PATH=$PWD:$PATH; . scripts/env.sh; install_compilers() { :; }; beside_rocksdb cargo";
    let status = Command::new("bash")
        .args(["-c", build])
        .current_dir(dir.path())
        .env("XDG_CACHE_HOME", dir.path())
        .env_remove("RUSTC_WRAPPER")
        .status();
    assert!(status.expect("it runs").success());
    let log = std::fs::read_to_string(dir.path().join("log")).expect("a log");
    assert_eq!(log, "beside\nafter\n");
}
