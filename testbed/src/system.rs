//! System programs that do what needs root or `unsafe`, threads for blocking work, and reserved ports.

use std::ffi::OsStr;
use std::process::{Command, Stdio};

use crate::TestbedError;

// The crates below this one include the same file in their tests.
#[path = "../../raft/src/tests/free_port.rs"]
pub mod free_port;

/// Runs a program until it ends.
///
/// # Errors
/// It cannot be run, or it fails; the error has its output.
pub fn run_program<S: AsRef<OsStr>>(
    program: &str,
    args: impl IntoIterator<Item = S>,
) -> Result<(), TestbedError> {
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null());
    let output = command.output().map_err(TestbedError::io(program))?;
    if output.status.success() {
        return Ok(());
    }
    let why = String::from_utf8_lossy(&output.stderr);
    Err(TestbedError::Failed(format!("{program}: {}", why.trim())))
}

/// Runs blocking work on a thread of its own.
///
/// # Errors
/// The work fails or panics.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, TestbedError> + Send + 'static,
) -> Result<T, TestbedError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|e| TestbedError::Failed(format!("a blocking task failed: {e}")))?
}

/// Whether this process has the rights of root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Whether this process may mount and create namespaces. Root in a container often may not.
pub fn is_privileged() -> bool {
    const NET_ADMIN: u64 = 1 << 12;
    const SYS_ADMIN: u64 = 1 << 21;
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let effective = effective.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok());
    let needed = NET_ADMIN | SYS_ADMIN;
    is_root() && effective.is_some_and(|set| set & needed == needed)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::io::Write;

    /// Says that a test cannot run here. It writes past the capture of `cargo test`, which shows nothing of a test that passes.
    pub fn skip(why: &str) {
        let _ = writeln!(std::io::stderr(), "skipped: {why}");
    }

    /// Calls [`skip`] if this process is not privileged.
    pub fn is_privileged() -> bool {
        let is_privileged = super::is_privileged();
        if !is_privileged {
            skip("root is needed, with CAP_SYS_ADMIN and CAP_NET_ADMIN");
        }
        is_privileged
    }
}
