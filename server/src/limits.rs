//! The operating system's limits for this process: open files and memory.

use std::path::Path;

use raftmq_remoting::open_files;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// A server with fewer open files than this has room for few clients.
const FEW_OPEN_FILES: u64 = 4096;

/// Raises the soft limit of open files to the hard limit, as a JVM does, and sizes the caches of open files by it.
/// Returns a warning if the limit stays low.
pub fn raise_open_files() -> Option<String> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = maximum;
    // The present limit stays, if it cannot be raised.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
    let limit = getrlimit(Resource::Nofile).current?;
    open_files::set_limit(usize::try_from(limit).unwrap_or(usize::MAX));
    (limit < FEW_OPEN_FILES).then(|| {
        format!(
            "this process may open only {limit} files, and each connection and each segment of a log takes one: raise the \
             hard limit (ulimit -Hn, LimitNOFILE)"
        )
    })
}

/// The memory that this process may use: the machine's, or the limit of its cgroup.
pub fn memory_bytes() -> u64 {
    let info = rustix::system::sysinfo();
    let machine = (info.totalram as u64).saturating_mul(u64::from(info.mem_unit));
    let cgroups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    cgroup_limit(&cgroups, Path::new("/sys/fs/cgroup")).map_or(machine, |limit| limit.min(machine))
}

/// The lowest memory limit of the process's cgroup and those above it. In a container only the top one may be visible.
fn cgroup_limit(cgroups: &str, mount: &Path) -> Option<u64> {
    let limit_of = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (mount.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (mount.join("memory"), "memory.limit_in_bytes")
            }
            _ => return None,
        };
        let read = |group: &Path| {
            let text = std::fs::read_to_string(root.join(group).join(file)).ok()?;
            text.trim().parse::<u64>().ok()
        };
        let own = Path::new(path.trim_start_matches('/'));
        own.ancestors().filter_map(read).min()
    };
    cgroups.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let mount = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("pods/memory.max", "1000\n"),
            ("pods/one/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "2000\n"),
        ] {
            let path = mount.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let limit = |cgroups| cgroup_limit(cgroups, mount.path());
        assert_eq!(limit("0::/pods/one\n"), Some(1000));
        assert_eq!(
            limit("3:cpu:/pods\n2:memory:/docker/hidden\n0::/\n"),
            Some(2000)
        );
        assert_eq!(limit("0::/other\nnonsense\n"), None);
    }
}
