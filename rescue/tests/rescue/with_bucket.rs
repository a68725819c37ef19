//! A broker with a bucket in a directory.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use raftmq_broker::{Config, Founding, Service};
use raftmq_raft::Command;
use raftmq_remoting::codes::request;
use raftmq_store::version::TIERED_STORE;
use raftmq_tiered::backup::BackupStatus;
use tempfile::TempDir;

use crate::harness::{self, Client, Pull, Send, records, remark};
use crate::tool::{Ran, mqstore, patiently};

pub const SEGMENT: u64 = 65_536;

pub struct TestBucket(TempDir);

impl TestBucket {
    pub fn new() -> Self {
        let bucket = Self(TempDir::new().unwrap());
        std::fs::create_dir(bucket.path()).unwrap();
        bucket
    }

    pub fn path(&self) -> PathBuf {
        self.0.path().join("bucket")
    }

    pub fn url(&self) -> String {
        format!("file://{}", self.path().display())
    }

    /// Returns these settings with the bucket and short intervals.
    pub fn with(&self, config: Config) -> Config {
        Config {
            tiered_url: self.url(),
            upload_interval_ms: 20,
            segment_size: SEGMENT,
            ..config
        }
    }

    /// Makes every request fail, until the returned function is called.
    pub fn take_away(&self) -> impl FnOnce() + use<> {
        let (here, away) = (self.path(), self.0.path().join("away"));
        std::fs::rename(&here, &away).unwrap();
        move || std::fs::rename(away, here).unwrap()
    }

    /// The objects in `log/` of a cluster id whose names end so, in the order of the log.
    pub fn objects(&self, cluster_id: &str, ending: &str) -> Vec<PathBuf> {
        self.objects_in(cluster_id, "log", ending)
    }

    pub fn objects_in(&self, cluster_id: &str, area: &str, ending: &str) -> Vec<PathBuf> {
        let folder = self.path().join("broker-a").join(cluster_id).join(area);
        let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
        let mut paths: Vec<PathBuf> = files.map(|file| file.path()).collect();
        paths.retain(|path| path.to_string_lossy().ends_with(ending));
        paths.sort();
        paths
    }

    /// Runs `mqstore restore` on the bucket, outside the threads of the brokers.
    pub async fn mqstore(&self, arguments: &[&str]) -> Ran {
        let mut all = vec!["restore".to_owned(), self.url()];
        all.extend(arguments.iter().map(|text| (*text).to_owned()));
        let run = move || {
            let all: Vec<&dyn AsRef<OsStr>> = all.iter().map(|text| text as _).collect();
            mqstore(&all)
        };
        tokio::task::spawn_blocking(run).await.unwrap()
    }

    /// Restores into a new directory.
    pub async fn restore(&self, options: &[&str]) -> (Ran, TempDir) {
        let dir = TempDir::new().unwrap();
        let store = harness::config(&dir).store_dir;
        (self.mqstore(&[&[&store[..]], options].concat()).await, dir)
    }

    /// Restores without a warning, and starts a broker there.
    pub async fn restored(&self, options: &[&str]) -> One {
        let (ran, dir) = self.restore(options).await;
        assert_eq!(ran.err, "");
        ran.good();
        One::start_in(dir, |config| self.with(config)).await
    }
}

/// A set of one replica.
pub struct One {
    service: Option<Service>,
    pub client: Client,
    dir: Option<TempDir>,
}

impl One {
    pub async fn start(bucket: &TestBucket) -> Self {
        let one = Self::start_in(TempDir::new().unwrap(), |config| bucket.with(config)).await;
        one.backed_up().await;
        one
    }

    pub async fn start_in(dir: TempDir, change: impl FnOnce(Config) -> Config) -> Self {
        let service = Service::start(change(harness::config(&dir)), Founding::Bootstrap);
        Self::serving(service.await.expect("the broker starts"), dir).await
    }

    /// Waits until a broker that was started in this directory serves.
    pub async fn serving(service: Service, dir: TempDir) -> Self {
        let (replica, state) = (&service.set().replica, service.set().state());
        // The store of an earlier version keeps its set version.
        let has_version = || state.set_version() >= TIERED_STORE && !replica.is_being_upgraded();
        let serves = async || {
            replica.is_serving() && has_version() && state.group("CID_RMQ_SYS_TRANS").is_some()
        };
        patiently("the broker leads", serves).await;
        Self {
            client: Client::new(&service.addr().to_string()),
            service: Some(service),
            dir: Some(dir),
        }
    }

    pub fn service(&self) -> &Service {
        self.service.as_ref().unwrap()
    }

    pub fn cluster_id(&self) -> String {
        self.service().set().replica.cluster_id().unwrap()
    }

    pub fn status(&self) -> BackupStatus {
        self.service().set().tiered.backup.status()
    }

    pub async fn backed_up(&self) {
        backed_up(self.service()).await;
    }

    /// Returns a time between the entries so far and all later ones.
    pub async fn moment(&self) -> String {
        let replica = &self.service().set().replica;
        let time = replica.now_ms();
        patiently("the clock moves", async || replica.now_ms() > time + 1).await;
        time.to_string()
    }

    /// Stops the broker, and returns its directory.
    pub async fn stop(mut self) -> TempDir {
        self.service.take().unwrap().stop().await.unwrap();
        self.dir.take().unwrap()
    }

    pub async fn set(&self, setting: &str) {
        let change = request::UPDATE_BROKER_CONFIG;
        let answer = self.client.ask_with(change, &[], setting.to_owned()).await;
        assert_eq!(answer.code, 0, "{}", remark(&answer));
    }

    /// Fills some segments of the topic `T`, and trims the log at the last of them, whatever the bucket has. Returns the first
    /// offset that is still local.
    pub async fn fill_and_trim(&self, sent: &mut Vec<String>) -> usize {
        self.trim(self.fill(sent).await).await;
        sent.len() - 1
    }

    /// Fills some segments of the topic `T`, and leaves their messages only in the bucket.
    pub async fn fill_and_tier(&self, sent: &mut Vec<String>) {
        let (position, tiered) = (self.fill(sent).await, &self.service().set().tiered);
        let is_uploaded = async || tiered.trim_limit() >= Some(position);
        patiently("the segments are uploaded", is_uploaded).await;
        self.trim(position).await;
        let name = format!("/{position:020}-");
        let url = tiered.attachment_status().attached_url.unwrap();
        let folder = Path::new(&url["file://".len()..]).join("broker-a");
        let folder = folder.join(self.cluster_id()).join("log");
        patiently("the start is uploaded", async || {
            let mut paths = std::fs::read_dir(&folder).unwrap().flatten();
            paths.any(|file| {
                let path = file.path().display().to_string();
                path.contains(&name) && path.ends_with(".snap")
            })
        })
        .await;
    }

    /// Sends until a message lies behind the second next boundary, and returns that position.
    async fn fill(&self, sent: &mut Vec<String>) -> u64 {
        let replica = &self.service().set().replica;
        let end = replica.applied_log().positions.end;
        let position = (end / SEGMENT + 2) * SEGMENT;
        while replica.applied_log().positions.end <= position {
            send(&self.client, sent, 1).await;
        }
        let has_snapshot = async || replica.boundaries().iter().any(|b| b.position == position);
        patiently("the boundary has a snapshot", has_snapshot).await;
        position
    }

    async fn trim(&self, position: u64) {
        let replica = &self.service().set().replica;
        let trim = vec![Command::TrimTo { position }];
        replica.propose_commands(trim).await.unwrap();
        let is_trimmed = async || replica.applied_log().positions.start == position;
        patiently("the log is trimmed", is_trimmed).await;
    }
}

impl Drop for One {
    fn drop(&mut self) {
        self.service.iter().for_each(harness::end);
    }
}

/// Waits until a restore would have everything that this leader has applied.
pub async fn backed_up(leader: &Service) {
    let set = leader.set();
    let end = set.replica.applied_log().positions.end;
    patiently("everything is backed up", async || {
        let status = set.tiered.backup.status();
        status.backed_up_to >= end && status.complete_until_ms.is_some()
    })
    .await;
}

/// Sends messages of 8 KiB to the topic `T`, and adds their bodies to `sent`.
pub async fn send(client: &Client, sent: &mut Vec<String>, count: usize) {
    for _ in 0..count {
        let body = format!("{:05}{}", sent.len(), "x".repeat(8 << 10));
        let answer = client.invoke(Send::to("T").body(body.clone()).command());
        let answer = answer.await;
        assert_eq!(answer.code, 0, "{}", remark(&answer));
        sent.push(body);
    }
}

/// The offset at which a consumer goes on after this response.
pub fn next_offset(answer: &raftmq_remoting::RemotingCommand) -> i64 {
    answer.ext.get("nextBeginOffset").unwrap().parse().unwrap()
}

/// Checks that the topic `T` has exactly the sent messages from an offset on.
pub async fn assert_has(client: &Client, sent: &[String], from: usize) {
    let mut found = Vec::new();
    let (deadline, mut offset) = (Instant::now() + harness::TIMEOUT, from as i64);
    loop {
        let answer = client.invoke(Pull::of("T").offset(offset).command()).await;
        // The offsets of a restored set jump.
        if [0, 20].contains(&answer.code) {
            offset = next_offset(&answer);
        }
        match answer.code {
            0 => found.extend(records(&answer).into_iter().map(|message| message.body)),
            // The end of the queue.
            19 => break,
            // A read of the bucket may have to be repeated, until the set is attached under its new id.
            code => {
                let may_repeat = ![17, 21].contains(&code) && Instant::now() < deadline;
                assert!(may_repeat, "{code}: {}", remark(&answer));
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }
    assert_eq!(from + found.len(), sent.len());
    assert!(found == sent[from..], "the bodies differ");
}

/// The value of the option `--until` that an error recommends.
pub fn recommended_time(error: &str) -> &str {
    let (_, rest) = error.split_once("--until ").expect(error);
    rest.split(' ').next().unwrap()
}

/// Copies the files below a directory.
pub fn copy_tree(from: &Path, to: &Path) {
    for (path, (bytes, _)) in crate::tool::tree(from) {
        let copy = to.join(path.strip_prefix(from).unwrap());
        std::fs::create_dir_all(copy.parent().unwrap()).unwrap();
        std::fs::write(copy, bytes).unwrap();
    }
}
