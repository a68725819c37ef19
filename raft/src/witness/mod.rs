//! The witness: the third voter of sets with two replicas. It stores no messages and never leads.
//!
//! For each set it keeps a term, a vote, and the replicas that are in sync, and it votes only for one of those. It needs no settings
//! about its sets, because their leaders call it. The leader's side is in `members/sync_state.rs` and `members/witness.rs`.

mod record;
mod records;
mod service;

use std::fs::{File, TryLockError};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raftmq_remoting::clock::machine_ms;
use raftmq_store::StoreError;
use raftmq_store::vfs::RealFs;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::codegen::Service;

use self::records::Records;
use self::service::{ReleaseService, WitnessService};
use crate::environment::peer_secret::PeerSecret;
use crate::environment::peer_stream::{Accepted, KEEP_ALIVE};
use crate::environment::{Environment, Net, PeerPort};
use crate::error::RaftError;
use crate::service::incoming::{PortOwner, incoming};
use crate::service::listener;

/// How a witness is started.
#[derive(Debug, Clone)]
pub struct WitnessOptions {
    /// The directory of its file.
    pub dir: PathBuf,
    /// Where it listens.
    pub bind: SocketAddr,
    /// The secret of the replicas. Without it, everybody who reaches the port can change the records.
    pub peer_secret: Option<PeerSecret>,
}

/// A running witness. It stops listening when it is dropped.
pub struct Witness {
    records: Arc<Records>,
    addr: SocketAddr,
    /// `None` in a simulation.
    running: Option<Running>,
}

struct Running {
    close: watch::Sender<bool>,
    server: JoinHandle<()>,
    _lock: File,
}

#[derive(Clone)]
struct WitnessPort(Option<PeerSecret>);

impl PortOwner for WitnessPort {
    fn secret(&self) -> Option<PeerSecret> {
        self.0.clone()
    }

    async fn serve(self, _: Accepted) {}
}

impl Witness {
    /// Starts a witness on the present runtime. It waits for the disk.
    ///
    /// # Errors
    /// The directory is in use or damaged, or the port is in use.
    pub fn start(options: WitnessOptions) -> Result<Self, RaftError> {
        let _lock = lock(&options.dir)?;
        let records = Arc::new(Records::open(Arc::new(RealFs), &options.dir)?);
        let service = WitnessService::server(records.clone(), Arc::new(machine_ms));
        let unusable = |source| RaftError::Listen {
            addr: options.bind.to_string(),
            source,
        };
        let listener = listener::bind(options.bind).map_err(unusable)?;
        let addr = listener.local_addr().map_err(unusable)?;
        let (close, closing) = watch::channel(false);
        let (_, connections) = incoming(listener, WitnessPort(options.peer_secret), closing);
        let server = tonic::transport::Server::builder()
            .http2_keepalive_interval(Some(KEEP_ALIVE))
            .http2_keepalive_timeout(Some(KEEP_ALIVE))
            .add_service(service)
            .add_service(ReleaseService::server(records.clone()))
            // When no more connections can come, the present ones are told to end.
            .serve_with_incoming_shutdown(connections, std::future::pending());
        let server = tokio::spawn(async move {
            if let Err(error) = server.await {
                tracing::error!(%error, "the port of the witness has ended");
            }
        });
        let running = Some(Running {
            close,
            server,
            _lock,
        });
        Ok(Self {
            records,
            addr,
            running,
        })
    }

    /// As [`Self::start`], on a simulated machine.
    ///
    /// # Errors
    /// The directory cannot be used, or the machine is a real one.
    pub fn simulate(environment: &Environment, options: WitnessOptions) -> Result<Self, RaftError> {
        let Net::Simulated(wire) = &environment.net else {
            return Err(RaftError::Config("the network is not simulated".to_owned()));
        };
        let records = Arc::new(Records::open(environment.storage.fs.clone(), &options.dir)?);
        let service = WitnessService::server(records.clone(), environment.machine_ms.clone());
        let calls: PeerPort = Arc::new(move |request| {
            let response = service.clone().call(request);
            Box::pin(async { response.await.map_err(Into::into) })
        });
        wire.listen(calls, Arc::new(drop));
        Ok(Self {
            records,
            addr: options.bind,
            running: None,
        })
    }

    /// Where it listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// The random id of its directory.
    pub fn incarnation(&self) -> String {
        self.records.incarnation()
    }

    /// Returns when the port is closed, and another witness may use the directory.
    pub async fn shutdown(self) {
        if let Some(running) = self.running {
            running.close.send_replace(true);
            // Its error is in the log.
            let _ = running.server.await;
            self.records.close().await;
        }
    }
}

/// Keeps a second process out of the directory, which could vote for another candidate under the same identity.
fn lock(dir: &Path) -> Result<File, StoreError> {
    let path = dir.join("witness.lock");
    let failed = |e| StoreError::io(format!("lock {}", path.display()), e);
    // The names of new directories have to survive a power cut, too.
    let missing = Vec::from_iter(dir.ancestors().take_while(|dir| !dir.exists()));
    std::fs::create_dir_all(dir).map_err(failed)?;
    let parents = missing.into_iter().filter_map(Path::parent);
    for parent in parents.filter(|parent| parent.exists()) {
        let synced = File::open(parent).and_then(|parent| parent.sync_all());
        synced.map_err(failed)?;
    }
    let file = File::create(&path).map_err(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::Error(error)) => Err(failed(error)),
        Err(TryLockError::WouldBlock) => Err(StoreError::Refused(format!(
            "another witness uses {}",
            dir.display()
        ))),
    }
}
