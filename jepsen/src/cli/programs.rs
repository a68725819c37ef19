//! Builds or finds the servers of a run. `cargo run` builds only this program, so it asks cargo for the servers, too.
//! Otherwise they must be in its directory.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use raftmq_testbed::TestbedError;
use raftmq_testbed::cluster::own_bin_dir;
use raftmq_testbed::machines::isolated;
use raftmq_testbed::process::{Program, ServerProcess};

/// The broker that can break a promise on purpose.
pub const SABOTAGED: &str = "mqbroker-sabotaged";
/// `cargo run` sets this variable to cargo's path.
const CARGO: &str = "CARGO";
/// How often the end of an isolated run is looked for.
const POLL: Duration = Duration::from_millis(200);
/// The sources.
const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Makes sure that the servers are in `bin_dir`, the directory of this program.
///
/// # Errors
/// A server is missing or cannot be built.
pub fn ensure(bin_dir: &Path, sabotaged: bool) -> Result<(), TestbedError> {
    if let Some(cargo) = std::env::var_os(CARGO) {
        build(
            Path::new(&cargo),
            bin_dir,
            &["mqbroker", "mqnamesrv", "mqadmin"],
            None,
        )?;
        if sabotaged {
            let feature = Some("raftmq-broker/sabotage");
            build(Path::new(&cargo), bin_dir, &[SABOTAGED], feature)?;
        }
    }
    present(bin_dir, sabotaged)
}

/// Returns the directory with these programs: the given one, or that of this program. Under `cargo run` they are built into it.
///
/// # Errors
/// A program is missing or cannot be built.
pub fn directory(given: Option<&Path>, programs: &[&str]) -> Result<PathBuf, TestbedError> {
    let bin_dir = match given {
        Some(given) => std::path::absolute(given).map_err(TestbedError::io(given))?,
        None => own_bin_dir()?,
    };
    if let (None, Some(cargo)) = (given, std::env::var_os(CARGO)) {
        build(Path::new(&cargo), &bin_dir, programs, None)?;
    }
    let mut paths = programs.iter().map(|name| bin_dir.join(name));
    match paths.find(|path| !path.is_file()) {
        Some(missing) => Err(TestbedError::NoProgram(missing)),
        None => Ok(bin_dir),
    }
}

/// The version of the broker in `bin_dir` as a report names it; empty if the broker does not print one.
pub fn version(bin_dir: &Path) -> String {
    let output = Command::new(bin_dir.join("mqbroker"))
        .arg("--version")
        .output();
    let text = output.map(|output| output.stdout).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let version = text
        .lines()
        .next()
        .and_then(|line| line.strip_prefix("mqbroker "));
    version.map_or_else(String::new, |version| format!("RaftMQ {version}"))
}

/// As [`version`], for brokers that may begin with an older binary.
pub fn versions(bin_dir: &Path, old_bin_dir: Option<&Path>) -> String {
    match old_bin_dir {
        Some(old) => format!("an upgrade from {} to {}", version(old), version(bin_dir)),
        None => version(bin_dir),
    }
}

/// Runs a command of this program in namespaces of its own, and returns its process when that has ended.
///
/// # Errors
/// The process cannot be started.
pub async fn run_isolated(
    command: &str,
    dir: &Path,
    bin_dir: &Path,
    flags: Vec<String>,
) -> Result<ServerProcess, TestbedError> {
    let mut args = vec![
        command.to_owned(),
        "--isolated".to_owned(),
        format!("--dir={}", dir.display()),
        format!("--bin-dir={}", bin_dir.display()),
    ];
    args.extend(flags);
    let process = ServerProcess::start(isolated(Program {
        name: "the run".to_owned(),
        path: std::env::current_exe().map_err(TestbedError::io("this program"))?,
        args,
        log: dir.join("run.log"),
    }))?;
    while process.ended().is_none() {
        tokio::time::sleep(POLL).await;
    }
    Ok(process)
}

/// # Errors
/// A server is missing. The error says how to build it.
fn present(bin_dir: &Path, sabotaged: bool) -> Result<(), TestbedError> {
    let features = "--features raftmq-broker/sabotage --bin mqbroker-sabotaged";
    let all = [("mqbroker", ""), ("mqnamesrv", ""), (SABOTAGED, features)];
    let wanted = if sabotaged { &all[..] } else { &all[..2] };
    match wanted.iter().find(|(name, _)| !bin_dir.join(name).exists()) {
        None => Ok(()),
        Some((name, more)) => Err(TestbedError::Failed(format!(
            "{} is not there; build it with: cargo build --release --workspace {more}",
            bin_dir.join(name).display()
        ))),
    }
}

fn build(
    cargo: &Path,
    bin_dir: &Path,
    programs: &[&str],
    features: Option<&str>,
) -> Result<(), TestbedError> {
    let mut command = Command::new(cargo);
    command.args(["build", "--workspace"]);
    if bin_dir.ends_with("release") {
        command.arg("--release");
    }
    command.args(features.iter().flat_map(|f| ["--features", f]));
    command.args(programs.iter().flat_map(|p| ["--bin", p]));
    command.current_dir(WORKSPACE);
    if let Some(target) = bin_dir.parent() {
        command.env("CARGO_TARGET_DIR", target);
    }
    let status = command.status().map_err(TestbedError::io(cargo))?;
    match status.success() {
        true => Ok(()),
        false => Err(TestbedError::Failed(format!(
            "cargo does not build {}",
            programs.join(", ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_is_asked_for() {
        let dir = tempfile::tempdir().unwrap();
        let why = |sabotaged| {
            present(dir.path(), sabotaged)
                .map_err(|e| e.to_string())
                .err()
        };
        assert!(why(false).is_some_and(|w| w.contains("cargo build --release")));
        for name in ["mqbroker", "mqnamesrv"] {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        assert_eq!(why(false), None);
        assert!(why(true).is_some_and(|w| w.contains("raftmq-broker/sabotage")));
    }
}
