//! Runs the compared clusters side by side, each in its own directory, and loads one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use raftmq_benches::page_cache::evict;
use raftmq_testbed::proc_stat::ProcessUsage;
use raftmq_testbed::process::{Program, ServerProcess};
use raftmq_testbed::{Cluster, ClusterOptions, Layout, TestbedError};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::case::{Case, Flush};

/// From the start of the processes to the first accepted message; JVMs are slow.
const START_LIMIT: Duration = Duration::from_secs(120);
/// Longest time for a broker to stop before it is killed.
const STOP_LIMIT: Duration = Duration::from_secs(60);
/// How often the end of a program is looked for.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// Pause after a stopped cluster continues, in which replicated ones elect a leader.
const SETTLE: Duration = Duration::from_millis(500);
/// Distance from a replica's advertised port to the one it listens on behind a relay.
const BEHIND_RELAY: u16 = 50;
/// Distance of the ports of two cases.
const PORT_STEP: u16 = 100;
/// A cluster with more data than this starts again with an empty directory, because the disk is limited. For Java
/// clusters the limit is higher, because a new one must be warmed up first.
const MOST_KEPT: u64 = 4 << 30;
const MOST_KEPT_JAVA: u64 = 8 << 30;

/// Paths and times that all clusters share.
pub struct Paths {
    /// `mqbroker`, `mqnamesrv`, `mqbench`.
    pub bin_dir: PathBuf,
    /// The script that starts a Java server.
    pub java_run: PathBuf,
    /// Directory for all data. It is removed at the end.
    pub work: PathBuf,
    /// The first of 100 ports for each cluster; None: free ones.
    pub port: Option<u16>,
    /// Load before the first measurement of a Java cluster, seconds.
    pub first_load: u64,
    /// The same for RaftMQ.
    pub own_first_load: u64,
}

impl Paths {
    /// Runs a program of `bin_dir`, at most for `limit`. Returns the JSON in its last line.
    ///
    /// # Errors
    /// It fails, takes too long, or prints no JSON.
    pub async fn tool(
        &self,
        name: &str,
        args: &[String],
        limit: Duration,
    ) -> Result<Value, TestbedError> {
        let log = self.work.join(format!("{name}.out"));
        // The program appends to this file.
        let _ = std::fs::remove_file(&log);
        let process = ServerProcess::start(Program {
            name: name.to_owned(),
            path: self.bin_dir.join(name),
            args: args.to_vec(),
            log: log.clone(),
        })?;
        let deadline = Instant::now() + limit;
        let status = loop {
            match process.ended() {
                Some(status) => break status,
                None if Instant::now() >= deadline => {
                    let what = format!("{name} {} did not end", args.join(" "));
                    let seconds = limit.as_secs();
                    return Err(TestbedError::Timeout { what, seconds });
                }
                None => tokio::time::sleep(LOOK_EVERY).await,
            }
        };
        let text = std::fs::read_to_string(&log).map_err(TestbedError::io(&log))?;
        let last = text.lines().last().unwrap_or_default();
        match serde_json::from_str(last) {
            Ok(report) if status.success() => Ok(report),
            _ if status.success() && last.is_empty() => Ok(Value::Null),
            _ => {
                let first = text.lines().next().unwrap_or_default();
                Err(TestbedError::Failed(format!("{name} failed: {first}")))
            }
        }
    }
}

/// A running cluster.
struct Running {
    cluster: Cluster,
    dir: PathBuf,
    /// The relay between its replicas.
    _relay: Option<ServerProcess>,
}

impl Running {
    fn pids(&self) -> Vec<u32> {
        let brokers = self.cluster.brokers.iter();
        brokers.filter_map(|b| b.process.pid()).collect()
    }
}

/// Running cases of one flush mode.
pub struct RunningCases<'a> {
    pub paths: &'a Paths,
    pub flush: Flush,
    running: BTreeMap<Case, Running>,
    /// Clusters whose brokers are stopped (SIGSTOP) while another one is measured. Three idle JVMs would use half a
    /// processor.
    held: BTreeSet<Case>,
}

impl<'a> RunningCases<'a> {
    pub fn new(paths: &'a Paths, flush: Flush) -> Self {
        Self {
            paths,
            flush,
            running: BTreeMap::new(),
            held: BTreeSet::new(),
        }
    }

    /// Starts a cluster with empty directories, unless it runs. Returns the time until it accepted a message.
    ///
    /// # Errors
    /// A process cannot be started, or no message is accepted in time.
    pub async fn start(&mut self, case: Case) -> Result<Option<Duration>, TestbedError> {
        if self.running.contains_key(&case) {
            return Ok(None);
        }
        let dir = self.paths.work.join(case.name());
        let mut options = ClusterOptions {
            servers: case.servers(self.paths.bin_dir.clone(), self.paths.java_run.clone()),
            dir: dir.clone(),
            namesrv_port: 0,
            port_base: 0,
            sets: 1,
            replicas: case.replicas(),
            layout: Layout::Replicas,
            settings: case.settings(self.flush),
            namespaces: None,
            peers_listen_behind: 0,
            wrappers: Vec::new(),
        };
        match self.paths.port {
            Some(first) => {
                options.namesrv_port =
                    first.checked_add(case as u16 * PORT_STEP).ok_or_else(|| {
                        TestbedError::Failed(format!("no room for ports from {first}"))
                    })?;
                options.port_base = options.namesrv_port.saturating_add(11);
            }
            None => options.choose_ports()?,
        }
        let relay = case
            .peer_delay_ms()
            .map(|ms| self.relay(&mut options, ms))
            .transpose()?;
        let began = Instant::now();
        let cluster = Cluster::start(options)?;
        let args = ["--mode", "probe", "-t", "probe", "-n"].map(str::to_owned);
        let mut args = args.to_vec();
        args.push(cluster.namesrv_addr());
        args.extend(["--seconds".to_owned(), START_LIMIT.as_secs().to_string()]);
        let running = self.running.entry(case).or_insert(Running {
            cluster,
            dir,
            _relay: relay,
        });
        self.paths
            .tool("mqbench", &args, START_LIMIT + Duration::from_secs(10))
            .await?;
        let took = began.elapsed();
        running.cluster.wait_ready(START_LIMIT).await?;
        Ok(Some(took))
    }

    /// Starts a relay in front of every replica's replication port.
    fn relay(&self, options: &mut ClusterOptions, ms: u32) -> Result<ServerProcess, TestbedError> {
        let mut args = vec!["--delay-ms".to_owned(), ms.to_string()];
        for port in options.peer_ports()? {
            args.extend(["--listen".to_owned(), format!("127.0.0.1:{port}")]);
            let behind = port.saturating_add(BEHIND_RELAY);
            args.extend(["--to".to_owned(), format!("127.0.0.1:{behind}")]);
        }
        options.peers_listen_behind = BEHIND_RELAY;
        ServerProcess::start(Program {
            name: "mqdelay".to_owned(),
            path: self.paths.bin_dir.join("mqdelay"),
            args,
            log: self.paths.work.join("mqdelay.out"),
        })
    }

    /// Continues one cluster and stops all others.
    async fn only(&mut self, case: Case) -> Result<(), TestbedError> {
        let others: Vec<_> = self
            .running
            .keys()
            .copied()
            .filter(|c| *c != case)
            .collect();
        for other in others {
            if self.held.insert(other) {
                self.signal(other, Signal::STOP);
            }
        }
        if self.go_on(case) {
            let args = ["--mode", "probe", "-t", "probe", "--seconds", "60", "-n"];
            let mut args = args.map(str::to_owned).to_vec();
            args.push(self.get(case)?.cluster.namesrv_addr());
            self.paths.tool("mqbench", &args, START_LIMIT).await?;
            tokio::time::sleep(SETTLE).await;
        }
        Ok(())
    }

    fn go_on(&mut self, case: Case) -> bool {
        let was_held = self.held.remove(&case);
        if was_held {
            self.signal(case, Signal::CONT);
        }
        was_held
    }

    fn signal(&self, case: Case, signal: Signal) {
        let pids = self
            .running
            .get(&case)
            .map(Running::pids)
            .unwrap_or_default();
        for pid in pids.into_iter().filter_map(|p| Pid::from_raw(p as i32)) {
            // This fails when the process has ended, which its next use reports.
            let _ = kill_process(pid, signal);
        }
    }

    /// Starts a cluster and loads it for a while. At first memory and files are new, and a JVM has not compiled its
    /// code.
    ///
    /// # Errors
    /// As [`Self::start`], or the load fails.
    pub async fn start_warm(&mut self, case: Case) -> Result<(), TestbedError> {
        if self.start(case).await?.is_some() {
            let seconds = match case.is_java() {
                true => self.paths.first_load,
                false => self.paths.own_first_load,
            };
            let flags = ["-t", "first", "--warm-up", "0", "--seconds"].map(str::to_owned);
            let mut flags = flags.to_vec();
            flags.push(seconds.to_string());
            let limit = Duration::from_secs(seconds + 60);
            self.mqbench(case, &flags, limit).await?;
        }
        Ok(())
    }

    /// Runs mqbench against a cluster. Returns its report.
    ///
    /// # Errors
    /// The cluster does not run, or mqbench fails or takes too long.
    pub async fn mqbench(
        &mut self,
        case: Case,
        flags: &[String],
        limit: Duration,
    ) -> Result<Value, TestbedError> {
        self.only(case).await?;
        let running = self.get(case)?;
        let pids: Vec<_> = running.pids().iter().map(u32::to_string).collect();
        let mut args = vec!["-n".to_owned(), running.cluster.namesrv_addr()];
        args.extend(["--json".to_owned(), "--pids".to_owned(), pids.join(",")]);
        args.extend_from_slice(flags);
        self.paths.tool("mqbench", &args, limit).await
    }

    fn get(&self, case: Case) -> Result<&Running, TestbedError> {
        let missing = || TestbedError::Failed(format!("{} does not run", case.name()));
        self.running.get(&case).ok_or_else(missing)
    }

    /// Processor time so far and current memory of a cluster's brokers.
    pub fn usage(&self, case: Case) -> ProcessUsage {
        let running = self.running.get(&case);
        running.map_or_else(ProcessUsage::default, |r| ProcessUsage::of_all(&r.pids()))
    }

    /// Starts a cluster again with empty directories when it has too much data.
    ///
    /// # Errors
    /// As [`Self::start_warm`].
    pub async fn make_room(&mut self, case: Case) -> Result<(), TestbedError> {
        let most = match case.is_java() {
            true => MOST_KEPT_JAVA,
            false => MOST_KEPT,
        };
        if self
            .running
            .get(&case)
            .is_some_and(|r| disk_bytes(&r.dir) > most)
        {
            self.end(case);
            self.start_warm(case).await?;
        }
        Ok(())
    }

    /// Kills a cluster and removes its data.
    pub fn end(&mut self, case: Case) {
        self.go_on(case);
        if let Some(Running { cluster, dir, .. }) = self.running.remove(&case) {
            drop(cluster);
            // The end of the program removes what is left.
            let _ = std::fs::remove_dir_all(dir);
        }
    }

    /// Ends all clusters but these.
    pub fn end_others(&mut self, cases: &[Case]) {
        let others: Vec<_> = self.running.keys().copied().collect();
        for case in others.into_iter().filter(|c| !cases.contains(c)) {
            self.end(case);
        }
    }

    /// Stops a cluster's brokers in order, drops their files from the page cache and starts them again.
    ///
    /// # Errors
    /// A file cannot be read, or the brokers do not come back in time.
    pub async fn restart_cold(&mut self, case: Case) -> Result<(), TestbedError> {
        self.only(case).await?;
        let Some(Running { cluster, dir, .. }) = self.running.get_mut(&case) else {
            return Ok(());
        };
        let deadline = Instant::now() + STOP_LIMIT;
        let mut brokers = cluster.brokers.iter_mut().map(|b| &mut b.process);
        brokers.by_ref().for_each(|p| p.ask_to_stop());
        for broker in &mut cluster.brokers {
            while broker.process.ended().is_none() && Instant::now() < deadline {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            broker.process.finish(Instant::now());
        }
        evict(dir)?;
        for broker in &mut cluster.brokers {
            broker.process.restart()?;
        }
        cluster.wait_ready(START_LIMIT).await
    }
}

/// Bytes on the disk of all files below `dir`. Files may disappear meanwhile.
fn disk_bytes(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let of = |path: PathBuf| match std::fs::symlink_metadata(&path) {
        Ok(meta) if meta.is_dir() => disk_bytes(&path),
        Ok(meta) => meta.blocks() * 512,
        Err(_) => 0,
    };
    entries.map(|entry| of(entry.path())).sum()
}
