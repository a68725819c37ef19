//! One replica of one set, in this process.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

use raftmq_broker::replica::Shared;
use raftmq_broker::{Config, Founding, LostLogEnd, Service};
use raftmq_broker_core::set::Place;
use raftmq_bucket::Bucket;
use raftmq_raft::environment::Environment;
use raftmq_tiered::TieredStore;
use tempfile::TempDir;

use super::{Change, Client, TIMEOUT, config};

/// A `tieredStoreUrl`, and the bucket that a machine finds there.
pub type Mount = Option<(String, Arc<dyn Bucket>)>;

/// A broker with its store in a temporary directory. While it runs, it dereferences to its [`Service`].
///
/// A change of a field counts from the next start.
pub struct Replica {
    service: Option<Service>,
    pub dir: TempDir,
    pub change: Arc<dyn Fn(&mut Config) + Send + Sync>,
    pub founding: Founding,
    /// Its disk and its clock. Without that, each start gets a new real one.
    pub environment: Option<Environment>,
    /// What it shares with the other sets of a process. Without that, each start is like a new process.
    pub process: Option<Shared>,
    pub mount: Mount,
}

impl Replica {
    /// A replica that is not started yet.
    pub fn new(founding: Founding, change: impl Change) -> Self {
        Self {
            service: None,
            dir: TempDir::new().expect("a directory"),
            change: Arc::new(change),
            founding,
            environment: None,
            process: None,
            mount: None,
        }
    }

    pub fn on(mut self, environment: Environment) -> Self {
        self.environment = Some(environment);
        self
    }

    pub fn in_process(mut self, process: &Shared) -> Self {
        self.process = Some(process.clone());
        self
    }

    /// Starts a new set of one replica. It may not lead yet.
    pub async fn bootstrap(change: impl Change) -> Self {
        Self::new(Founding::Bootstrap, change).started().await
    }

    /// Starts a replica that looks for its set at its peers or name servers.
    pub async fn join(change: impl Change) -> Self {
        Self::new(Founding::FromPeers, change).started().await
    }

    pub async fn started(mut self) -> Self {
        self.start().await;
        self
    }

    /// The settings of its next start.
    pub fn config(&self) -> Config {
        let mut config = config(&self.dir);
        (self.change)(&mut config);
        if let Some((url, _)) = &self.mount {
            config.tiered_url.clone_from(url);
        }
        config
    }

    pub async fn start(&mut self) {
        self.start_as(self.config(), self.founding).await;
    }

    pub async fn start_as(&mut self, config: Config, founding: Founding) {
        let own = || Shared::new(self.environment.clone().unwrap_or_else(Environment::real));
        let process = self.process.clone().unwrap_or_else(own);
        if let Some((url, bucket)) = self.mount.clone() {
            process.use_tiered_store(TieredStore::new(url, bucket));
        }
        let started = Service::start_in(
            process,
            config,
            founding,
            LostLogEnd::Wait,
            Place::default(),
        );
        self.service = Some(started.await.expect("the broker starts"));
    }

    /// Hands the running broker to the caller, who stops it.
    pub fn take(&mut self) -> Option<Service> {
        self.service.take()
    }

    /// Does nothing if it does not run.
    pub async fn stop(&mut self) {
        if let Some(service) = self.take() {
            service.stop().await.expect("a clean stop");
        }
    }

    /// Stops it and deletes its store.
    pub async fn wipe(&mut self) {
        self.stop().await;
        self.dir = TempDir::new().expect("a directory");
    }

    pub fn running(&self) -> Option<&Service> {
        self.service.as_ref()
    }

    pub fn store_dir(&self) -> PathBuf {
        self.dir.path().join("store")
    }

    /// A client with a new connection.
    pub fn client(&self) -> Client {
        Client::new(&self.addr().to_string())
    }
}

impl Deref for Replica {
    type Target = Service;

    fn deref(&self) -> &Service {
        self.running().expect("running")
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.service.iter().for_each(end);
    }
}

/// Ends the threads of a broker whose test does not stop it. Those of a hundred tests would slow down all that follow.
pub fn end(service: &Service) {
    let set = service.set().clone();
    let ended = std::thread::spawn(move || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build().expect("a runtime");
        let shutdown = async { tokio::time::timeout(TIMEOUT, set.replica.shutdown()).await };
        let _ = runtime.block_on(shutdown);
    });
    let _ = ended.join();
}

/// Whether a replica has applied what the first leader of a new set writes by itself: the system groups and the set's version.
pub fn is_founded(service: &Service) -> bool {
    let state = service.set().state();
    state.group("CID_RMQ_SYS_TRANS").is_some()
        && state.set_version() == raftmq_store::version::NEWEST
}
