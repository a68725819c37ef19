//! Runs a program in namespaces of its own: network, mounts and processes. It reaches no other host and no DNS server, and
//! when it ends, however that happens, its children, mounts and addresses are gone.

use std::path::Path;

use crate::TestbedError;
use crate::netns::IP;
use crate::process::Program;

/// Exists only in such namespaces, where it is mounted over `/etc/resolv.conf`.
const RESOLV_CONF: &str = "/run/raftmq-resolv.conf";

/// The same program, isolated. It needs root and util-linux.
pub fn isolated(program: Program) -> Program {
    // A new /run also hides the machine's name caches. /etc/resolv.conf may be a link into it.
    let script = format!(
        "set -e; target=$(readlink -m /etc/resolv.conf); mount -t tmpfs tmpfs /run; {IP} link set lo up
        [ -e \"$target\" ] || install -D /dev/null \"$target\"
        touch {RESOLV_CONF}; mount --bind {RESOLV_CONF} \"$target\"; exec \"$0\" \"$@\""
    );
    let namespaces = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"];
    let path = program.path.to_string_lossy();
    let before = namespaces.into_iter().chain(["sh", "-c", &script, &path]);
    Program {
        path: "/usr/bin/unshare".into(),
        args: before.map(str::to_owned).chain(program.args).collect(),
        ..program
    }
}

/// Fails unless this process is [`isolated`].
pub(super) fn require() -> Result<(), TestbedError> {
    match Path::new(RESOLV_CONF).exists() {
        true => Ok(()),
        false => Err(TestbedError::Failed(
            "this process does not run in namespaces of its own".to_owned(),
        )),
    }
}

/// Makes this process and its children ask the DNS server at `host`.
pub(super) fn use_dns_server(host: &str) -> Result<(), TestbedError> {
    std::fs::write(RESOLV_CONF, format!("nameserver {host}\n"))
        .map_err(TestbedError::io(RESOLV_CONF))
}
