//! `mqfailover pause --freeze` freezes only a broker's own file system.

use std::io::Write as _;
use std::process::Command;

use raftmq_testbed::faults::disk::{ReplicaDisk, SharedMounts};
use raftmq_testbed::system::{is_privileged, run_program};

#[test]
fn an_ordinary_directory_is_not_frozen() {
    if !is_privileged() {
        // `eprintln!` would be captured.
        let _ = writeln!(std::io::stderr(), "skipped: root is needed");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let _mounts = SharedMounts::make(dir.path()).unwrap();
    // This disk stands for the host's file system.
    let host = dir.path().join("host");
    let _disk = ReplicaDisk::make(dir.path().join("image"), host.clone(), 8192).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_mqfailover"))
        .args(["pause", "--freeze", "--times", "1", "--dir"])
        .arg(host.join("run"))
        .output()
        .unwrap();
    let was_frozen = run_program("fsfreeze", ["-u".as_ref(), host.as_os_str()]).is_ok();
    assert!(!was_frozen);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("needs a separate file system"), "{error}");
    assert!(!output.status.success());
}
