//! A program of `benches/rivals` that loads a cluster through its makers' client. It reads one request a line and responds
//! with a report, so that one warm process does all loads. `Driver.java` describes the format.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use raftmq_testbed::TestbedError;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::unix::pipe::Receiver;

use super::servers::Paths;

/// A running driver. It ends when this is dropped, or when its input is closed.
pub struct Driver {
    program: &'static str,
    child: Child,
    reports: Lines<BufReader<Receiver>>,
    /// The file with its standard error.
    log: PathBuf,
}

impl Driver {
    /// # Errors
    /// The script cannot be run.
    pub fn start(paths: &Paths, program: &'static str) -> Result<Self, TestbedError> {
        let log = paths.work.join(format!("{program}.out"));
        let spawn = || {
            let (output, output_end) = std::io::pipe()?;
            let reports = BufReader::new(Receiver::from_owned_fd(output.into())?).lines();
            let child = Command::new(&paths.rivals_run)
                .arg(paths.work.join(program))
                .arg(program)
                .stdin(Stdio::piped())
                .stdout(output_end)
                .stderr(File::create(&log)?)
                // Ctrl-C is for mqcompare, which would otherwise record the driver's end as a failure.
                .process_group(0)
                .spawn()?;
            Ok((child, reports))
        };
        let (child, reports) = spawn().map_err(TestbedError::io(&paths.rivals_run))?;
        Ok(Self {
            program,
            child,
            reports,
            log,
        })
    }

    /// Runs one load. After an error the driver is of no further use.
    ///
    /// # Errors
    /// The driver ends, or does not respond within `limit`.
    pub async fn load(&mut self, request: &str, limit: Duration) -> Result<Value, TestbedError> {
        if let Some(input) = &mut self.child.stdin {
            // This fails when the driver has ended, and then the reason is in its log.
            let _ = writeln!(input, "{request}");
        }
        let report = async {
            // Client libraries may print lines of their own.
            while let Ok(Some(line)) = self.reports.next_line().await {
                if let Ok(report @ Value::Object(_)) = serde_json::from_str(&line) {
                    return Some(report);
                }
            }
            None
        };
        let what = match tokio::time::timeout(limit, report).await {
            Ok(Some(report)) => return Ok(report),
            Ok(None) => "failed".to_owned(),
            Err(_) => format!("did not respond within {} s", limit.as_secs()),
        };
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let last = log.lines().last().unwrap_or_default();
        Err(TestbedError::Failed(format!(
            "{} {what}: {last}",
            self.program
        )))
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // Both fail only for a process that is gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
