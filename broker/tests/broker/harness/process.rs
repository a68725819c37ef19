//! `mqbroker` in a process of its own.
//!
//! `testbed` writes all output of a server into one file and passes on this environment. These tests read the standard output line
//! by line, and set variables. This is no module of `harness`, because the tests of other crates cannot name the program.

use std::fs;
use std::io::{BufRead, BufReader, Lines, Read};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// The command, without a name server from the environment.
pub fn mqbroker_command() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqbroker"));
    command.env_remove("NAMESRV_ADDR");
    command
}

/// It is killed when it is dropped.
pub struct Process {
    child: Child,
    lines: Lines<BufReader<Box<dyn Read + Send + Sync>>>,
}

impl Process {
    pub fn start(arguments: &[&str]) -> Self {
        Self::reading_output(mqbroker_command().args(arguments))
    }

    pub fn reading_output(command: &mut Command) -> Self {
        let command = command.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().expect("it starts");
        Self::reading(Box::new(child.stdout.take().expect("stdout")), child)
    }

    pub fn reading_log(command: &mut Command) -> Self {
        let command = command.stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("it starts");
        Self::reading(Box::new(child.stderr.take().expect("stderr")), child)
    }

    fn reading(pipe: Box<dyn Read + Send + Sync>, child: Child) -> Self {
        let lines = BufReader::new(pipe).lines();
        Self { child, lines }
    }

    pub fn line(&mut self) -> String {
        self.lines.next().expect("a line").expect("text")
    }

    /// The lines up to one with this text.
    pub fn until(&mut self, text: &str) -> Vec<String> {
        let mut said = Vec::new();
        while !said.last().is_some_and(|line: &String| line.contains(text)) {
            let line = self.lines.next();
            let line = line.unwrap_or_else(|| panic!("no {text:?} in {said:?}"));
            said.push(line.expect("text"));
        }
        said
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("its state").is_none()
    }

    /// Freezes it, with its connections open.
    pub fn pause(&self) {
        kill_process(Pid::from_child(&self.child), Signal::STOP).expect("paused");
        raftmq_testbed::process::wait_until_stopped(self.child.id());
    }

    /// Returns the exit status.
    pub fn stop(self) -> Option<i32> {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("signalled");
        self.wait()
    }

    /// Waits for its end, and returns the exit status.
    pub fn wait(mut self) -> Option<i32> {
        self.child.wait().expect("its end").code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Settings of every process.
pub const COMMON: &[&str] = &[
    "bindAddress=127.0.0.1",
    "grpcServerPort=0",
    "consolePort=0",
    "mappedFileSizeCommitLog=4194304",
    "drainTimeout=0",
    // A send that times out on a busy machine is repeated, and then stored twice.
    "ackTimeoutMs=20000",
    // As in `harness::config`.
    "electionTimeoutMinMs=3000",
    "electionTimeoutMaxMs=4000",
];

/// A settings file with these lines.
pub fn file(dir: &TempDir, name: &str, text: &str) -> String {
    let path = dir.path().join(name);
    let common = format!("{}\nbrokerIP1=127.0.0.1\n{text}\n", COMMON.join("\n"));
    fs::write(&path, common.replace("DIR", &dir.path().to_string_lossy())).expect("written");
    path.to_string_lossy().into_owned()
}

/// The address of each set in its line.
pub fn address(said: &[String], set: &str) -> String {
    let begins = format!("The broker[{set}, ");
    let line = said.iter().find_map(|line| line.strip_prefix(&begins));
    let line = line.unwrap_or_else(|| panic!("no line of {set} in {said:?}"));
    line.split(']').next().expect("an address").to_owned()
}
