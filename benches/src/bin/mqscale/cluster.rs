//! The measured servers on loopback: README's three machines, or three masters of RocketMQ.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use raftmq_remoting::body::{RaftReplica, RaftStatus, TieredStatus};
use raftmq_testbed::cluster::loopback::{NAME_SERVER_BELOW, address, first_port};
use raftmq_testbed::cluster::{PORT_STEP, own_bin_dir};
use raftmq_testbed::proc_stat::{ProcessUsage, anonymous_memory};
use raftmq_testbed::process::{Program, ServerProcess};
use raftmq_testbed::programs::{BrokerPlace, CONSOLE_PORT, ServerCommand, Servers};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Client, POLL, SETS, TIMEOUT, ensure, retry};
use crate::requests::{self, QUEUES};
use crate::{Args, Result};

const HOST: &str = "127.0.0.1";
/// The topic of the steady sends and of probes.
pub const STEADY_TOPIC: &str = "scale-steady";
const MEMORY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum System {
    /// Three machines with a replica of three sets each.
    Raftmq,
    /// The same with a directory as its bucket.
    RaftmqBucket,
    /// Three masters with RocksDB consume queues, without slaves.
    Rocketmq,
}

impl System {
    pub fn is_raftmq(self) -> bool {
        self != Self::Rocketmq
    }
}

pub struct Machine {
    pub process: ServerProcess,
    pub store: PathBuf,
    program: Program,
    port: u16,
}

impl Machine {
    /// The address of RaftMQ's replica of a set.
    pub fn replica(&self, set: usize) -> String {
        address(self.port + PORT_STEP * set as u16)
    }
}

/// Dropping it kills its processes and removes their data.
pub struct Cluster {
    pub system: System,
    pub client: Client,
    pub machines: Vec<Machine>,
    /// None if each machine runs its own.
    pub name_server: Option<ServerProcess>,
    pub bin_dir: PathBuf,
    pub java_run: PathBuf,
    peak_memory: Arc<AtomicU64>,
    samplers: JoinSet<()>,
    /// The last field, so that the processes have ended when it is dropped.
    pub dir: TempDir,
}

impl Cluster {
    /// Starts the servers, and waits until every set accepts messages.
    pub async fn start(
        args: &Args,
        system: System,
        settings: Vec<(String, String)>,
        one_name_server: bool,
    ) -> Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix("raftmq-scale.")
            .disable_cleanup(args.keep)
            .tempdir()?;
        if args.keep {
            eprintln!("mqscale: stores and logs are in {}", dir.path().display());
        }
        // A reservation lasts as long as this process, so all clusters use the same ports.
        static PORTS: LazyLock<[u16; SETS]> =
            LazyLock::new(|| std::array::from_fn(|_| first_port()));
        let one_name_server = one_name_server || !system.is_raftmq();
        let name_servers = PORTS.map(|port| address(port - NAME_SERVER_BELOW));
        let mut cluster = Self {
            system,
            client: Client::new(&name_servers[..if one_name_server { 1 } else { SETS }])?,
            machines: Vec::new(),
            name_server: None,
            bin_dir: args.bin_dir.clone().map_or_else(own_bin_dir, Ok)?,
            java_run: args.java_run.clone(),
            peak_memory: Arc::default(),
            samplers: JoinSet::new(),
            dir,
        };
        if one_name_server {
            let command =
                cluster
                    .servers()
                    .namesrv(cluster.dir.path(), HOST, PORTS[0] - NAME_SERVER_BELOW);
            cluster.name_server = Some(ServerProcess::start(
                cluster.with_file("namesrv", command)?,
            )?);
            // RocketMQ's broker would repeat a failed registration only after ten seconds.
            retry(TIMEOUT, || async {
                Ok(tokio::net::TcpStream::connect(&name_servers[0]).await?)
            })
            .await?;
        }
        for (number, port) in PORTS.iter().copied().enumerate() {
            let name = format!("machine-{number}");
            let store = cluster.dir.path().join(&name).join("store");
            let mut settings = settings.clone();
            settings.push(("storePathRootDir".to_owned(), store.display().to_string()));
            let program = match system.is_raftmq() {
                true => cluster.raftmq(&name, port, &PORTS.map(address), &settings)?,
                false => cluster.rocketmq(&name, port, settings)?,
            };
            let process = cluster.start_broker(program.clone())?;
            cluster.machines.push(Machine {
                process,
                store,
                program,
                port,
            });
        }
        while cluster.client.refresh().await.is_err() {
            cluster.check()?;
            sleep(POLL).await;
        }
        cluster
            .client
            .create_topics(&[STEADY_TOPIC.to_owned()], QUEUES)
            .await?;
        for set in 0..SETS {
            cluster.wait_for_send(set).await?;
        }
        if system == System::RaftmqBucket {
            retry(TIMEOUT, || cluster.check_bucket()).await?;
        }
        Ok(cluster)
    }

    fn servers(&self) -> Servers {
        match self.system.is_raftmq() {
            true => Servers::RaftMq(self.bin_dir.clone()),
            false => Servers::JavaMaster(self.java_run.clone()),
        }
    }

    /// README's command line, with ports of its own.
    fn raftmq(
        &self,
        name: &str,
        port: u16,
        all: &[String],
        settings: &[(String, String)],
    ) -> Result<Program> {
        let secret = self.dir.path().join(format!("{name}.secret"));
        std::fs::write(&secret, "replicas of a cluster for measurements")?;
        let mqbroker = self.bin_dir.join("mqbroker").display().to_string();
        // A name server in the developer's environment must not learn of these brokers.
        let mut args = words("-u NAMESRV_ADDR");
        args.extend([
            mqbroker,
            "--secret".to_owned(),
            secret.display().to_string(),
        ]);
        args.extend(words(&format!(
            "--cluster {} --self {}",
            all.join(","),
            address(port)
        )));
        if self.name_server.is_some() {
            args.extend(["-n".to_owned(), self.client.name_servers[0].clone()]);
        }
        args.extend(words(&format!(
            "bindAddress={HOST} grpcServerPort=0 consolePort={}",
            port + CONSOLE_PORT
        )));
        if self.system == System::RaftmqBucket {
            let bucket = self.dir.path().join("bucket");
            std::fs::create_dir_all(&bucket)?;
            args.push(format!("tieredStoreUrl=file://{}", bucket.display()));
        }
        args.extend(settings.iter().map(|(key, value)| format!("{key}={value}")));
        Ok(self.program(name, "/usr/bin/env".into(), args))
    }

    fn rocketmq(
        &self,
        name: &str,
        port: u16,
        mut settings: Vec<(String, String)>,
    ) -> Result<Program> {
        settings.insert(0, ("storeType".to_owned(), "defaultRocksDB".to_owned()));
        // It would refuse the pipelined sends that fill it, after 200 ms in its queue.
        settings.insert(
            0,
            ("brokerFastFailureEnable".to_owned(), "false".to_owned()),
        );
        let place = BrokerPlace {
            name,
            sets: &[name.to_owned()],
            replica: 0,
            host: HOST,
            port,
            peers: &[(HOST.to_owned(), port)],
            namesrv: &self.client.name_servers[0],
            dir: self.dir.path(),
        };
        self.with_file(name, self.servers().broker(&place, &settings))
    }

    fn with_file(&self, name: &str, command: ServerCommand) -> Result<Program> {
        let file = self.dir.path().join(format!("{name}.conf"));
        std::fs::write(&file, &command.settings)?;
        Ok(command.program(name.to_owned(), &file, file.with_extension("log")))
    }

    /// A program whose output goes to the cluster's directory.
    pub fn program(&self, name: &str, path: PathBuf, args: Vec<String>) -> Program {
        let log = self.dir.path().join(format!("{name}.log"));
        Program {
            name: name.to_owned(),
            path,
            args,
            log,
        }
    }

    /// Runs a tool, which must exit with 0. Returns its output.
    pub async fn tool(&self, name: &str, path: PathBuf, args: Vec<String>) -> Result<String> {
        let program = self.program(name, path, args);
        let process = ServerProcess::start(program.clone())?;
        loop {
            match process.ended() {
                Some(status) if status.success() => {
                    return Ok(std::fs::read_to_string(program.log)?);
                }
                Some(_) => process.check()?,
                None => sleep(POLL).await,
            }
        }
    }

    fn start_broker(&mut self, program: Program) -> Result<ServerProcess> {
        let process = ServerProcess::start(program)?;
        let (pid, peak) = (process.pid(), self.peak_memory.clone());
        self.samplers.spawn(async move {
            while let Some(bytes) = pid.and_then(anonymous_memory) {
                peak.fetch_max(bytes, Ordering::Relaxed);
                sleep(MEMORY_INTERVAL).await;
            }
        });
        Ok(process)
    }

    /// Fails if a server has ended by itself.
    pub fn check(&self) -> Result {
        let brokers = self.machines.iter().map(|machine| &machine.process);
        Ok(brokers
            .chain(&self.name_server)
            .try_for_each(ServerProcess::check)?)
    }

    async fn check_bucket(&self) -> Result {
        for set in 0..SETS {
            let info = self
                .client
                .admin
                .runtime_info(&self.client.master(set))
                .await?;
            let status = TieredStatus::from_table(&info);
            ensure(
                status.is_some_and(|status| !status.attached_url.is_empty()),
                "a set does not use the bucket",
            )?;
        }
        Ok(())
    }

    pub fn peak_memory_mib(&self) -> f64 {
        (self.peak_memory.load(Ordering::Relaxed) >> 20) as f64
    }

    /// The processor time of the busiest machine during the next `time`, in percent of a core.
    pub async fn cpu_percent(&self, time: Duration) -> Result<f64> {
        let used = || {
            let of = |machine: &Machine| Some(ProcessUsage::of(machine.process.pid()?)?.cpu);
            self.machines
                .iter()
                .map(of)
                .collect::<Option<Vec<_>>>()
                .ok_or("a broker has ended")
        };
        let (before, began) = (used()?, Instant::now());
        sleep(time).await;
        let most = used()?
            .into_iter()
            .zip(before)
            .map(|(after, before)| after - before)
            .max();
        Ok(100.0 * most.unwrap_or_default().div_duration_f64(began.elapsed()))
    }

    /// Waits until the master in the routes acknowledges a message. The caller limits the time.
    pub async fn wait_for_send(&self, set: usize) -> Result {
        let send = || {
            self.client
                .call(set, 0, requests::send(STEADY_TOPIC, 0, set, "probe", None))
        };
        retry(Duration::MAX, send).await.map(drop)
    }

    /// The Raft status of each set; none for RocketMQ.
    pub async fn statuses(&self) -> Result<Vec<RaftStatus>> {
        let (client, mut statuses) = (&self.client, Vec::new());
        for set in (0..SETS).filter(|_| self.system.is_raftmq()) {
            let status = retry(TIMEOUT, || async {
                client.refresh().await?;
                Ok(client.admin.raft_status(&client.master(set)).await?)
            });
            statuses.push(status.await?);
        }
        Ok(statuses)
    }

    /// The machine that leads the first set.
    pub async fn first_master(&self) -> Result<usize> {
        retry(TIMEOUT, || self.client.refresh()).await?;
        let leads = |machine: &Machine| machine.replica(0) == self.client.master(0);
        Ok(self
            .machines
            .iter()
            .position(leads)
            .ok_or("an unknown master")?)
    }

    /// Starts a killed machine, with further arguments.
    pub fn restart(&mut self, machine: usize, more: &str) -> Result {
        let mut program = self.machines[machine].program.clone();
        program.args.extend(words(more));
        self.machines[machine].process = self.start_broker(program)?;
        Ok(())
    }

    /// Waits until each replica of a machine responds, votes, and has applied what its set had committed `before`.
    pub async fn wait_for_replicas(&self, machine: usize, before: &[RaftStatus]) -> Result {
        for (set, before) in before.iter().enumerate() {
            let addr = self.machines[machine].replica(set);
            let committed = before.replicas.iter().map(|r| r.committed_index).max();
            let is_back = |r: &RaftReplica| {
                r.client_addr == addr
                    && r.voter
                    && r.restriction.is_empty()
                    && Some(r.applied_index) >= committed
            };
            retry(Duration::MAX, || async {
                let status = self.client.admin.raft_status(&addr).await?;
                ensure(status.replicas.iter().any(is_back), "it is behind")
            })
            .await?;
        }
        Ok(())
    }
}

/// Splits arguments that have no blanks in their values.
pub fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}
