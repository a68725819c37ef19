//! One server process and its log file.
//!
//! The process has its own process group. So Ctrl-C at the terminal reaches only this program, which then stops the
//! process in order. Dropping the last clone of a [`ServerProcess`] kills it. Where `setpriv` (util-linux) is installed, the kernel also
//! kills it when this program is killed.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};

use crate::error::TestbedError;
use crate::proc_stat::is_active;

/// How often the end of a process is checked.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// A process whose main thread waits for a hanging disk does not stop.
const MAX_STOP_WAIT: Duration = Duration::from_secs(2);
/// Bytes of the log in the error of a process that ended by itself.
const LOG_END: i64 = 1500;
/// Makes a broker panic when an invariant is violated (`store/src/invariant.rs`).
pub(crate) const FATAL_INVARIANTS: &str = "RAFTMQ_FATAL_INVARIANTS";

/// Waits until SIGSTOP has taken effect. The other threads serve requests until the main thread gets a CPU.
pub fn wait_until_stopped(pid: u32) {
    let deadline = Instant::now() + MAX_STOP_WAIT;
    while is_active(pid) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// The program to run.
#[derive(Clone, Debug)]
pub struct Program {
    /// Name of the process in messages.
    pub name: String,
    pub path: PathBuf,
    pub args: Vec<String>,
    /// The file for everything the process prints; it is appended to.
    pub log: PathBuf,
}

/// A server process. It may have ended by itself. Clones are the same process: the brokers of a node share one.
#[derive(Clone)]
pub struct ServerProcess {
    program: Arc<Program>,
    child: Arc<Mutex<KilledOnDrop>>,
}

#[derive(Default)]
struct KilledOnDrop(Option<Child>);

impl KilledOnDrop {
    fn kill(&mut self) {
        if let Some(mut child) = self.0.take() {
            // This fails when the process has ended already, which is fine.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    fn ended(&mut self) -> Option<ExitStatus> {
        self.0.as_mut()?.try_wait().ok().flatten()
    }
}

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        self.kill();
    }
}

impl ServerProcess {
    /// Starts the process.
    ///
    /// # Errors
    /// The program is missing or cannot be run, or the log cannot be written.
    pub fn start(program: Program) -> Result<Self, TestbedError> {
        let process = Self {
            program: Arc::new(program),
            child: Arc::default(),
        };
        process.restart()?;
        Ok(process)
    }

    /// Starts the process again after its end. Does nothing while it runs.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn restart(&self) -> Result<(), TestbedError> {
        let mut child = self.child.lock();
        if child.ended().is_none() && child.0.is_some() {
            return Ok(());
        }
        let program = &self.program;
        if !program.path.is_file() {
            return Err(TestbedError::NoProgram(program.path.clone()));
        }
        let open = || File::options().create(true).append(true).open(&program.log);
        let log = open().map_err(TestbedError::io(&program.log))?;
        let log2 = log.try_clone().map_err(TestbedError::io(&program.log))?;
        let mut command = bound_to_holder(&program.path);
        command
            .args(&program.args)
            .env(FATAL_INVARIANTS, "1")
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(log2)
            .process_group(0);
        let started = spawn(command).map_err(|source| TestbedError::Spawn {
            name: program.name.clone(),
            source,
        })?;
        child.0 = Some(started);
        Ok(())
    }

    pub fn name(&self) -> &str {
        &self.program.name
    }

    /// The process id; None after a kill or stop.
    pub fn pid(&self) -> Option<u32> {
        self.child.lock().0.as_ref().map(Child::id)
    }

    /// Its exit status, if it has ended.
    pub fn ended(&self) -> Option<ExitStatus> {
        self.child.lock().ended()
    }

    /// Fails when the process has ended by itself.
    ///
    /// # Errors
    /// [`TestbedError::Ended`] with the end of its log.
    pub fn check(&self) -> Result<(), TestbedError> {
        match self.ended() {
            None => Ok(()),
            Some(status) => Err(TestbedError::Ended {
                name: self.program.name.clone(),
                status: describe(status),
                log: end_of_log(&self.program.log),
            }),
        }
    }

    /// Kills the process (`kill -9`) and waits until it is gone.
    pub fn kill(&self) {
        self.child.lock().kill();
    }

    /// Asks the process to end (SIGTERM). [`Self::finish`] waits for the end.
    pub fn ask_to_stop(&self) {
        self.signal(Signal::TERM);
    }

    /// Stops the process (SIGSTOP) and waits for that, or continues it (SIGCONT).
    pub fn hold(&self, hold: bool) {
        self.signal(if hold { Signal::STOP } else { Signal::CONT });
        if hold && let Some(pid) = self.pid() {
            wait_until_stopped(pid);
        }
    }

    fn signal(&self, signal: Signal) {
        // Once an ended process has been waited for, its id may be another's. The lock keeps others from waiting for it meanwhile.
        let mut child = self.child.lock();
        if child.ended().is_some() {
            return;
        }
        let pid = child.0.as_ref().and_then(|c| i32::try_from(c.id()).ok());
        if let Some(pid) = pid.and_then(Pid::from_raw) {
            // This fails when the process has ended already.
            let _ = kill_process(pid, signal);
        }
    }

    /// Waits for the end until `deadline`, then kills the process. Returns false when it had to be killed.
    pub fn finish(&self, deadline: Instant) -> bool {
        loop {
            let mut child = self.child.lock();
            if child.0.is_none() || child.ended().is_some() {
                child.0 = None;
                return true;
            }
            if Instant::now() >= deadline {
                child.kill();
                return false;
            }
            drop(child);
            std::thread::sleep(LOOK_EVERY);
        }
    }
}

/// `status 1` or `signal 9`.
fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("status {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => "unknown status".to_owned(),
    }
}

fn end_of_log(log: &Path) -> String {
    let read = || -> std::io::Result<Vec<u8>> {
        let mut file = File::open(log)?;
        let length = i64::try_from(file.metadata()?.len()).unwrap_or(i64::MAX);
        file.seek(SeekFrom::End(-LOG_END.min(length)))?;
        let mut end = Vec::new();
        file.read_to_end(&mut end)?;
        Ok(end)
    };
    match read() {
        Ok(end) => String::from_utf8_lossy(&end).into_owned(),
        Err(e) => format!("({}: {e})", log.display()),
    }
}

/// A command that ends together with this process, even when this one is killed with -9.
fn bound_to_holder(path: &Path) -> Command {
    const SETPRIV: &str = "/usr/bin/setpriv";
    if !Path::new(SETPRIV).exists() {
        return Command::new(path);
    }
    let mut command = Command::new(SETPRIV);
    command.args(["--pdeathsig", "KILL", "--"]).arg(path);
    command
}

/// A command, and a channel for its result.
type Order = (Command, Sender<std::io::Result<Child>>);

/// Starts a process from a thread that never ends. The kernel sends the death signal when the starting *thread* ends,
/// and threads of an async runtime come and go.
fn spawn(command: Command) -> std::io::Result<Child> {
    static STARTER: OnceLock<Sender<Order>> = OnceLock::new();
    let starter = STARTER.get_or_init(|| {
        let (tx, rx) = channel::<Order>();
        std::thread::spawn(move || {
            for (mut command, outcome) in rx {
                // The caller is gone, so the process would run for ever.
                if let Err(unwanted) = outcome.send(command.spawn())
                    && let Ok(mut child) = unwanted.0
                {
                    let _ = child.kill();
                    let _ = child.wait();
                }
            }
        });
        tx
    });
    let gone = |_| std::io::Error::other("the starting thread is gone");
    let (tx, rx) = channel();
    starter.send((command, tx)).map_err(|_| gone(()))?;
    rx.recv().map_err(|_| gone(()))?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sleeper(dir: &Path, seconds: &str) -> ServerProcess {
        ServerProcess::start(Program {
            name: "sleeper".into(),
            path: "/bin/sleep".into(),
            args: vec![seconds.into()],
            log: dir.join("log"),
        })
        .unwrap()
    }

    fn lives(pid: u32) -> bool {
        Path::new(&format!("/proc/{pid}")).exists()
    }

    #[test]
    fn a_process_is_gone_with_its_last_handle() {
        let dir = tempfile::tempdir().unwrap();
        let process = sleeper(dir.path(), "60");
        let other = process.clone();
        let pid = process.pid().unwrap();
        drop(process);
        assert!(lives(pid));
        drop(other);
        assert!(!lives(pid));
    }

    #[test]
    fn a_process_has_stopped_when_hold_returns() {
        let dir = tempfile::tempdir().unwrap();
        let process = sleeper(dir.path(), "60");
        let pid = process.pid().unwrap();
        for _ in 0..200 {
            process.hold(true);
            assert!(!is_active(pid));
            process.hold(false);
            assert!(is_active(pid));
        }
    }

    #[test]
    fn one_that_ended_is_noticed_and_can_be_started_again() {
        let dir = tempfile::tempdir().unwrap();
        let process = sleeper(dir.path(), "nonsense");
        let deadline = Instant::now() + Duration::from_secs(10);
        while process.ended().is_none() && Instant::now() < deadline {
            std::thread::sleep(LOOK_EVERY);
        }
        let error = process.check().unwrap_err().to_string();
        assert!(
            error.contains("status 1") && error.contains("nonsense"),
            "{error}"
        );
        process.restart().unwrap();
        process.ask_to_stop();
        assert!(process.finish(Instant::now() + Duration::from_secs(10)));
        assert_eq!(process.pid(), None);
    }
}
