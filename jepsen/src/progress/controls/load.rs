//! Runs `mqbench` against the cluster.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::process::{Program, ServerProcess};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::time::sleep;

use crate::progress::POLL;

pub const TOPIC: &str = "load";
/// The time that a load gets to end.
const END_LIMIT: Duration = Duration::from_secs(300);

/// The process and the file with its output. Dropping it kills the process.
pub struct Load(ServerProcess, PathBuf);

impl Load {
    /// Without `--messages` in its `flags`, it runs until [`Self::stop`].
    pub fn start(
        cluster: &FaultyCluster,
        bin_dir: &Path,
        flags: &str,
    ) -> Result<Self, TestbedError> {
        let variables = cluster.environment().into_iter();
        let mut args = Vec::from_iter(variables.map(|(name, value)| format!("{name}={value}")));
        args.push(bin_dir.join("mqbench").display().to_string());
        let flags = format!("-t {TOPIC} --json --warm-up 0 --seconds 86400 {flags}");
        args.extend(flags.split(' ').map(str::to_owned));
        let log = cluster.options().dir.join("logs/mqbench.log");
        let process = ServerProcess::start(Program {
            name: "mqbench".to_owned(),
            path: "/usr/bin/env".into(),
            args,
            log: log.clone(),
        })?;
        Ok(Self(process, log))
    }

    /// Ends the load, and returns the acknowledged messages per second.
    pub async fn stop(self) -> Result<f64, TestbedError> {
        self.0.check()?;
        if let Some(pid) = self.0.pid().and_then(|pid| Pid::from_raw(pid as i32)) {
            // This fails only if the process has ended.
            let _ = kill_process(pid, Signal::USR1);
        }
        self.wait().await
    }

    /// As [`Self::stop`], for a load that ends by itself.
    pub async fn wait(self) -> Result<f64, TestbedError> {
        let (Self(process, log), began) = (self, Instant::now());
        while process.ended().is_none() && began.elapsed() < END_LIMIT {
            sleep(POLL).await;
        }
        let output = std::fs::read_to_string(&log).map_err(TestbedError::io(&log))?;
        let rate = output.lines().rev().find_map(|line| {
            serde_json::from_str::<Value>(line).ok()?["messages_per_second"].as_f64()
        });
        rate.filter(|_| process.ended().is_some_and(|status| status.success()))
            .ok_or_else(|| TestbedError::Failed(format!("mqbench has failed: {output}")))
    }
}
