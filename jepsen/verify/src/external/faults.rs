//! The user's faults: shell commands from a file, in an order that follows from a seed.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use raftmq_remoting::settings_text::{self, host_and_port, is_host};
use raftmq_testbed::TestbedError;
use raftmq_testbed::random::Random;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;

use super::args::Args;
use super::{failed, say};

const MAX_FILE_BYTES: u64 = 1 << 20;
const HEAL_ATTEMPTS: usize = 3;
const HEAL_PAUSE: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(10);
/// Steps that the plan shows.
const SHOWN_STEPS: usize = 10;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fault {
    name: String,
    start: String,
    heal: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct FaultFile {
    /// Without them, the hosts of the brokers.
    #[serde(default)]
    hosts: Vec<String>,
    /// A command is killed after this time.
    #[serde(default = "default_timeout")]
    timeout_seconds: u16,
    faults: Vec<Fault>,
}

fn default_timeout() -> u16 {
    120
}

impl FaultFile {
    /// # Errors
    /// The file cannot be read, or has no complete fault.
    pub fn read(path: &Path) -> Result<Self, TestbedError> {
        let mut bytes = Vec::new();
        let read =
            File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
        read.map_err(TestbedError::io(path))?;
        let file = match bytes.len() as u64 {
            ..=MAX_FILE_BYTES => Self::parse(&settings_text::decode(&bytes).text),
            _ => Err(format!("it is longer than {MAX_FILE_BYTES} bytes")),
        };
        file.map_err(|why| failed(format!("{}: {why}", path.display())))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let file: Self = serde_saphyr::from_str(text).map_err(|error| error.to_string())?;
        let is_incomplete = |fault: &Fault| {
            [&fault.name, &fault.start, &fault.heal]
                .iter()
                .any(|text| text.trim().is_empty())
        };
        if file.faults.is_empty() || file.faults.iter().any(is_incomplete) {
            return Err(
                "it needs at least one fault, each with a name, a start and a heal command"
                    .to_owned(),
            );
        }
        match file.timeout_seconds {
            0 => Err("timeoutSeconds must be at least 1".to_owned()),
            _ => Ok(file),
        }
    }
}

/// An endless sequence of faults.
#[derive(Clone)]
pub struct Schedule {
    file: FaultFile,
    random: Random,
    interval: Duration,
    hold: Duration,
}

/// One fault on one host.
#[derive(Clone, Debug)]
pub struct Step {
    fault: Fault,
    host: String,
    timeout: Duration,
    /// The wait before it.
    pub interval: Duration,
    pub hold: Duration,
}

impl Schedule {
    /// `addrs` are the brokers' addresses.
    ///
    /// # Errors
    /// A host could be mistaken for an option or for several words.
    pub fn new<'a>(
        mut file: FaultFile,
        addrs: impl Iterator<Item = &'a String>,
        args: &Args,
        seed: u64,
    ) -> Result<Self, TestbedError> {
        if file.hosts.is_empty() {
            let host = |addr: &'a String| {
                host_and_port(addr).map_or(addr.as_str(), |(host, _)| host.trim_matches(['[', ']']))
            };
            file.hosts.extend(
                BTreeSet::from_iter(addrs.map(host))
                    .into_iter()
                    .map(str::to_owned),
            );
        }
        let is_word = |host: &str| {
            host.chars()
                .all(|c| c.is_ascii_alphanumeric() || ".-_:%".contains(c))
        };
        if let Some(host) = file
            .hosts
            .iter()
            .find(|host| !is_host(host) || !is_word(host) || host.starts_with('-'))
        {
            return Err(failed(format!(
                "{host:?} is no host name, so no command gets it: list the hosts in the file of faults"
            )));
        }
        Ok(Self {
            file,
            random: Random::new(seed),
            interval: Duration::from_secs(args.interval.into()),
            hold: Duration::from_secs(args.hold.into()),
        })
    }

    pub fn draw(&mut self) -> Step {
        let Self { file, random, .. } = self;
        Step {
            fault: file.faults[random.below(file.faults.len())].clone(),
            host: file.hosts[random.below(file.hosts.len())].clone(),
            timeout: Duration::from_secs(file.timeout_seconds.into()),
            interval: random.between(self.interval / 2, self.interval * 3 / 2),
            hold: random.between(self.hold / 2, self.hold * 3 / 2),
        }
    }

    /// The commands and the first steps, for the user who confirms them.
    pub fn announcement(&self) -> String {
        let mut lines = vec![format!(
            "It causes these faults, one at a time and only while all replicas are back, with $HOST out of {}:",
            self.file.hosts.join(", ")
        )];
        for Fault { name, start, heal } in &self.file.faults {
            let indented = |command: &str| command.trim().replace('\n', "\n           ");
            lines.push(format!(
                "  {name}\n    start: {}\n    heal:  {}",
                indented(start),
                indented(heal)
            ));
        }
        lines.push("The schedule begins like this, and ends with the time:".to_owned());
        let mut copy = self.clone();
        lines.extend((0..SHOWN_STEPS).map(|_| copy.draw()).map(|step| {
            let (interval, hold) = (step.interval.as_secs_f64(), step.hold.as_secs_f64());
            format!("  after {interval:.1} s: {} for {hold:.1} s", step.label())
        }));
        lines.join("\n")
    }
}

impl Step {
    /// "kill (10.0.0.1)"
    pub fn label(&self) -> String {
        format!("{} ({})", self.fault.name, self.host)
    }

    /// Starts the fault, and heals it after its time or when `stop` is set. It blocks, so no cancelled task can skip the healing.
    /// The commands' output goes to `log`.
    ///
    /// # Errors
    /// A command failed.
    pub fn run(&self, log: &File, began: Instant, stop: &AtomicBool) -> Result<(), String> {
        let announce = |what: &str| {
            let line = format!(
                "{:7.1} s  {what} {}",
                began.elapsed().as_secs_f64(),
                self.label()
            );
            say(&line);
            // A full disk must not prevent the healing.
            let _ = writeln!(&*log, "{line}");
        };
        announce("start");
        // A command that fails may have done half of its work.
        let started = self.execute(&self.fault.start, log);
        let until = Instant::now() + self.hold;
        while started.is_ok() && Instant::now() < until && !stop.load(Ordering::Acquire) {
            sleep(POLL);
        }
        announce("heal");
        let mut healed = self.execute(&self.fault.heal, log);
        for _ in 1..HEAL_ATTEMPTS {
            healed = healed.or_else(|_| {
                sleep(HEAL_PAUSE);
                self.execute(&self.fault.heal, log)
            });
        }
        let label = self.label();
        healed.map_err(|why| {
            format!(
                "THE FAULT {label} MAY STILL BE IN PLACE: its heal command {why}; see faults.log"
            )
        })?;
        started.map_err(|why| format!("The start command of {label} {why}; see faults.log"))
    }

    fn execute(&self, script: &str, log: &File) -> Result<(), String> {
        let output = || log.try_clone().map_or_else(|_| Stdio::null(), Stdio::from);
        let mut command = Command::new("sh");
        command.args(["-e", "-c", script]).env("HOST", &self.host);
        // In its own group it does not get the terminal's Ctrl-C, and can be killed with its children.
        command
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(output())
            .stderr(output());
        let mut child = command
            .spawn()
            .map_err(|error| format!("did not start: {error}"))?;
        let deadline = Instant::now() + self.timeout;
        loop {
            match child.try_wait() {
                Ok(Some(status)) if status.success() => return Ok(()),
                Ok(Some(status)) => return Err(format!("ended with {status}")),
                Ok(None) if Instant::now() < deadline => sleep(POLL),
                _ => break,
            }
        }
        // These fail only if it has just ended.
        let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        let _ = child.try_wait();
        Err(format!("did not end within {} s", self.timeout.as_secs()))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn schedule(text: &str, addrs: &[&str], seed: u64) -> Result<Schedule, TestbedError> {
        let args = Args::parse_from("mqverify -n a:9876 --faults f --hold 0".split(' '));
        let addrs = Vec::from_iter(addrs.iter().map(|addr| addr.to_string()));
        Schedule::new(
            FaultFile::parse(text).map_err(failed)?,
            addrs.iter(),
            &args,
            seed,
        )
    }

    /// The result, and what the commands have printed.
    fn run(start: &str, heal: &str) -> (Result<(), String>, String) {
        let text =
            format!("timeoutSeconds: 1\nfaults:\n- name: f\n  start: {start}\n  heal: {heal}\n");
        let log = tempfile::NamedTempFile::new().unwrap();
        let step = schedule(&text, &["[::1]:10911"], 1).unwrap().draw();
        let result = step.run(log.as_file(), Instant::now(), &AtomicBool::new(false));
        (result, std::fs::read_to_string(log.path()).unwrap())
    }

    #[test]
    fn a_fault_is_healed_however_its_start_ends() {
        for (start, why) in [
            ("echo", None),
            ("exit 3", Some("exit status: 3")),
            ("sleep 100", Some("within 1 s")),
        ] {
            let (result, output) = run(start, "echo healed $HOST");
            assert!(output.contains("healed ::1"), "{output}");
            assert_eq!(result.is_ok(), why.is_none());
            assert!(why.is_none_or(|why| result.unwrap_err().contains(why)));
        }
        let (result, output) = run("echo", "echo again; false; echo");
        assert!(result.unwrap_err().contains("MAY STILL BE IN PLACE"));
        assert_eq!(output.matches("again").count(), HEAL_ATTEMPTS);
    }

    const FILE: &str = "faults:\n- {name: a, start: x, heal: y}\n- {name: b, start: x, heal: y}\n";

    #[test]
    fn the_seed_decides_the_schedule() {
        let steps = |seed| {
            schedule(FILE, &["a:1", "a:2", "b:1"], seed)
                .unwrap()
                .announcement()
        };
        assert!(steps(1).contains("out of a, b:"));
        assert_eq!(steps(1), steps(1));
        assert_ne!(steps(1), steps(2));
    }

    #[test]
    fn a_host_from_the_cluster_is_one_plain_word() {
        for addr in [
            "-oProxyCommand:1",
            "a b:1",
            "a;b:1",
            "$(id):1",
            "[fe80::1%a b]:1",
            ":1",
        ] {
            assert!(schedule(FILE, &[addr], 1).is_err(), "{addr}");
        }
    }

    #[test]
    fn an_incomplete_file_is_refused() {
        for text in [
            "",
            "faults: []",
            "faults:\n- {name: a, start: x}",
            "faults:\n- {name: a, start: x, heal: ' '}",
            &format!("host: a\n{FILE}"),
        ] {
            assert!(FaultFile::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_shipped_examples_are_complete() {
        for name in ["ssh-systemd", "compose", "kubernetes"] {
            let path = format!(
                "{}/../../conf/faults/{name}.yml",
                env!("CARGO_MANIFEST_DIR")
            );
            FaultFile::read(Path::new(&path)).unwrap();
        }
    }
}
