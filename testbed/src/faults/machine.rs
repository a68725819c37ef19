//! The boot id and the clock that a replica's process sees. The process starts over two files: one is mounted over the
//! kernel's boot id in the process's own mount namespace; libfaketime reads the other at every look at the clock. The
//! monotonic clock stays true.

use std::fs;
use std::path::{Path, PathBuf};

use crate::TestbedError;

/// The path of Debian's package `libfaketime`.
pub const FAKETIME: &str = if cfg!(target_arch = "aarch64") {
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1"
} else {
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1"
};
/// The file that is replaced.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// The kernel's source of new ids.
const RANDOM_ID: &str = "/proc/sys/kernel/random/uuid";

/// The two files of a replica.
#[derive(Clone, Debug)]
pub struct FakeMachine {
    boot: Option<PathBuf>,
    clock: Option<PathBuf>,
}

impl FakeMachine {
    /// Makes the wanted files of the replica `name` in `dir`. The boot id needs root.
    ///
    /// # Errors
    /// A file cannot be written, or libfaketime is missing.
    pub fn make(dir: &Path, name: &str, boot: bool, clock: bool) -> Result<Self, TestbedError> {
        if clock && !Path::new(FAKETIME).exists() {
            let why = format!("{FAKETIME} is not there: apt-get install libfaketime");
            return Err(TestbedError::Failed(why));
        }
        let file = |wanted: bool, end| wanted.then(|| dir.join(format!("{name}.{end}")));
        let machine = Self {
            boot: file(boot, "boot"),
            clock: file(clock, "clock"),
        };
        machine.boot_anew()?;
        machine.set_clock(0.0)?;
        Ok(machine)
    }

    /// Gives the process another boot id from its next start on.
    ///
    /// # Errors
    /// I/O.
    pub fn boot_anew(&self) -> Result<(), TestbedError> {
        let Some(path) = &self.boot else {
            return Ok(());
        };
        let id = fs::read_to_string(RANDOM_ID).map_err(TestbedError::io(RANDOM_ID))?;
        fs::write(path, id).map_err(TestbedError::io(path))
    }

    /// Moves the process's clock by `seconds`.
    ///
    /// # Errors
    /// I/O.
    pub fn set_clock(&self, seconds: f64) -> Result<(), TestbedError> {
        let Some(path) = &self.clock else {
            return Ok(());
        };
        // A reader sees the old offset or the new one.
        let new = path.with_extension("clock-new");
        fs::write(&new, format!("{seconds:+.6}\n")).map_err(TestbedError::io(&new))?;
        fs::rename(&new, path).map_err(TestbedError::io(path))
    }

    /// The command to put before a program and its arguments; empty when nothing is faked. `own_mounts`: the process
    /// that runs it already has a mount namespace of its own. `often`: the program reads its clock so often that a read
    /// may not cost 40 µs; it may then see a new offset up to a second late.
    pub fn wrapper(&self, own_mounts: bool, often: bool) -> Vec<String> {
        let mut command = Vec::new();
        if let Some(boot) = &self.boot {
            if !own_mounts {
                command.extend(
                    ["/usr/bin/unshare", "-m", "--propagation", "slave"].map(str::to_owned),
                );
            }
            let script = format!("mount --bind \"$0\" {BOOT_ID} && exec \"$@\"");
            command.extend(["/bin/sh".to_owned(), "-c".to_owned(), script, text(boot)]);
        }
        if let Some(clock) = &self.clock {
            command.extend([
                "/usr/bin/env".to_owned(),
                format!("LD_PRELOAD={FAKETIME}"),
                format!("FAKETIME_TIMESTAMP_FILE={}", text(clock)),
                match often {
                    true => "FAKETIME_CACHE_DURATION=1".to_owned(),
                    false => "FAKETIME_NO_CACHE=1".to_owned(),
                },
                "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
                "DONT_FAKE_MONOTONIC=1".to_owned(),
                "NO_FAKE_STAT=1".to_owned(),
                // Otherwise every timed wait of a JVM ends at once.
                "FAKETIME_FORCE_MONOTONIC_FIX=0".to_owned(),
            ]);
        }
        command
    }
}

/// Removes the shared memory that libfaketime left for killed processes.
pub fn sweep() {
    let entries = fs::read_dir("/dev/shm").into_iter().flatten().flatten();
    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        let parts = ["faketime_shm_", "sem.faketime_sem_"];
        let pid = parts.iter().find_map(|part| name.strip_prefix(part));
        if pid.is_some_and(|pid| !Path::new("/proc").join(pid).exists()) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::{Duration, SystemTime, UNIX_EPOCH};

    use super::*;
    use crate::system::tests::{is_privileged, skip};

    fn told(machine: &FakeMachine, program: &[&str]) -> String {
        let mut command = machine.wrapper(false, false);
        command.extend(program.iter().map(|s| (*s).to_owned()));
        let output = Command::new(&command[0]).args(&command[1..]).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    }

    #[test]
    fn a_process_believes_in_another_boot_only_when_it_was_told() {
        if !is_privileged() {
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let machine = FakeMachine::make(dir.path(), "n0", true, false).unwrap();
        let look = || told(&machine, &["/bin/cat", BOOT_ID]);
        let first = look();
        assert_eq!(first.trim().len(), 36);
        assert_eq!(look(), first);
        assert_ne!(fs::read_to_string(BOOT_ID).unwrap(), first);
        machine.boot_anew().unwrap();
        assert_ne!(look(), first);
    }

    #[test]
    fn a_process_sees_another_time() {
        if !Path::new(FAKETIME).exists() {
            skip(&format!("{FAKETIME} is not there"));
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let machine = FakeMachine::make(dir.path(), "n0", false, true).unwrap();
        for offset in [0_i64, -100, 3600] {
            machine.set_clock(offset as f64).unwrap();
            let seen: f64 = told(&machine, &["/bin/date", "+%s.%N"])
                .trim()
                .parse()
                .unwrap();
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            let off = seen - now.as_secs_f64() - offset as f64;
            assert!(
                off.abs() < Duration::from_secs(5).as_secs_f64(),
                "{offset}: {off}"
            );
        }
    }
}
