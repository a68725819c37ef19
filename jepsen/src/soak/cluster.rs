//! README's cluster with a bucket: three machines that run one command line.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_bucket::{BucketUrl, S3Options};
use raftmq_client::{Admin, ClientConfig};
use raftmq_remoting::body::RaftStatus;
use raftmq_testbed::TestbedError;
use raftmq_testbed::machines::Machines;
use raftmq_testbed::s3_mock::S3Mock;
use raftmq_testbed::system::{blocking, run_program};

use super::options::{MACHINES, Options, SETS};

pub(super) const CLUSTER: &str = "DefaultCluster";
/// The time that the cluster gets to become healthy: two periods of registration at the name servers.
pub(super) const RECOVERY_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(500);
const NAME_SERVER_PORT: u16 = 9876;

pub(super) struct Cluster {
    pub machines: Mutex<Machines>,
    pub bucket: S3Mock,
    pub bucket_dir: PathBuf,
    pub admin: Admin,
    /// RocketMQ's clients read routes and send heartbeats every 30 s, which is longer than a fault.
    pub client_config: ClientConfig,
    bin_dir: PathBuf,
    command_line: Vec<String>,
}

impl Cluster {
    /// Makes the machines and the bucket. No broker runs yet.
    pub async fn prepare(
        options: &Options,
        bin_dir: &Path,
        dir: &Path,
    ) -> Result<Self, TestbedError> {
        let machines = Machines::make(dir, MACHINES, 0).await?;
        let bucket_dir = dir.join("bucket");
        let own_host = machines.own_host();
        let bucket = start_bucket(&bucket_dir, &own_host, options.seed)
            .map_err(TestbedError::io(&bucket_dir))?;
        let secret = dir.join("peer.secret").display().to_string();
        run_program(
            "sh",
            [
                "-c",
                "umask 077; head -c 32 /dev/urandom | base64 > \"$0\"",
                &secret,
            ],
        )?;

        let hosts = Vec::from_iter((0..MACHINES).map(|machine| machines.address(machine)));
        let mut command_line = vec![
            "--cluster".to_owned(),
            hosts.join(","),
            "--secret".to_owned(),
            secret,
        ];
        command_line.extend(
            bucket
                .settings("soak")
                .map(|(name, value)| format!("{name}={value}")),
        );
        command_line.extend(options.broker_settings());
        let name_servers = Vec::from_iter(
            hosts
                .iter()
                .map(|host| format!("{host}:{NAME_SERVER_PORT}")),
        );
        let client_config = ClientConfig {
            poll_name_server_interval: Duration::from_secs(2),
            heartbeat_broker_interval: Duration::from_secs(5),
            ..ClientConfig::new(name_servers.join(";"))
        };
        Ok(Self {
            machines: Mutex::new(machines),
            bucket,
            bucket_dir,
            admin: Admin::with_config(client_config.clone())?,
            client_config,
            bin_dir: bin_dir.to_owned(),
            command_line,
        })
    }

    pub fn start(&self, machine: usize) -> Result<(), TestbedError> {
        let program = self.bin_dir.join("mqbroker");
        self.machines
            .lock()
            .start(machine, &program, &self.command_line)
    }

    /// The default of `storePathRootDir`.
    pub fn store(&self, machine: usize) -> PathBuf {
        self.machines.lock().home(machine).join("store")
    }

    /// Runs `mqadmin` with these arguments, separated by blanks.
    pub async fn mqadmin(&self, args: &str) -> Result<(), TestbedError> {
        let mut command = Command::new(self.bin_dir.join("mqadmin"));
        command
            .args(args.split(' '))
            .env_clear()
            .env("NAMESRV_ADDR", &self.client_config.namesrv_addrs)
            .stdin(Stdio::null());
        let output =
            blocking(move || command.output().map_err(TestbedError::io("mqadmin"))).await?;
        match output.status.success() {
            true => Ok(()),
            false => Err(TestbedError::Failed(format!(
                "mqadmin {args}: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            ))),
        }
    }

    /// Waits until every set has a leader, and a voter in sync on each machine. `mqadmin check` would also warn of the short retention.
    pub async fn wait_until_healthy(&self) -> Result<(), TestbedError> {
        let began = Instant::now();
        loop {
            match self.check_health().await {
                Err(_) if began.elapsed() < RECOVERY_LIMIT => tokio::time::sleep(POLL).await,
                result => return result,
            }
        }
    }

    async fn check_health(&self) -> Result<(), TestbedError> {
        let masters = self.admin.masters(CLUSTER).await?;
        if masters.len() < SETS {
            return Err(TestbedError::Failed(format!(
                "the only masters are {masters:?}"
            )));
        }
        for (_, addr) in masters {
            let RaftStatus {
                set,
                voters,
                in_sync,
                ..
            } = self.admin.raft_status(&addr).await?;
            if voters.len() != MACHINES || in_sync.len() != MACHINES {
                let why = format!("{set} has the voters {voters:?}, and {in_sync:?} are in sync");
                return Err(TestbedError::Failed(why));
            }
        }
        Ok(())
    }
}

fn start_bucket(dir: &Path, host: &str, seed: u64) -> io::Result<S3Mock> {
    std::fs::create_dir(dir)?;
    let objects = raftmq_bucket::open(&BucketUrl::File(dir.to_owned()), &S3Options::default());
    let addr = format!("{host}:0").parse().map_err(io::Error::other)?;
    S3Mock::start(addr, objects.map_err(io::Error::other)?, seed)
}
