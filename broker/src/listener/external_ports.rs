//! The ports of a process to which `externalAddress` leads: one for each set of the cluster.
//!
//! | the port's set | its connection |
//! |---|---|
//! | has a replica here | is served by that replica |
//! | has replicas elsewhere | is passed on ([`super::relay`]) |
//! | cannot be reached, or two sets or brokers want the port | gets routes, and ends at any other request |
//!
//! The first port is open even without a set, because clients ask for their routes there. All close when the process stops,
//! and while another program has one of them: that may be a broker whose ports overlap with these, for other sets.
//! That broker then serves no set at the ports that both want ([`super::port_claims`]).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_broker_core::config::external::nth_port;
use raftmq_broker_core::forward::siblings::{Entered, Siblings};
use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::registration::external::directory::{Directory, ask_name_servers};
use raftmq_broker_core::set::registration::external::{is_wanted, serves};
use raftmq_broker_core::task::boxed;
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::handler::{Handler, Request};
use raftmq_remoting::server::{self, Adopter, Server, ServerOptions};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::entrance::{Entrance, Port, log_refusal};
use super::port_claims;
use super::relay::{self, Stop};
use super::silence::SilenceProbes;

/// Connections of a process for sets that it does not serve itself. More are closed.
const MAX_RELAYED: u32 = 4_096;
/// Time between two requests for the ports of the other sets.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// Time between two checks of which ports should be open.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// A replica of this process, as the external ports use it.
pub struct LocalReplica {
    pub set: Arc<BrokerSet>,
    pub entrance: Arc<Entrance>,
    /// Serves the clients of its set.
    pub clients: Adopter,
    /// Serves clients whose set cannot be reached.
    pub routes_only: Adopter,
    pub name_server_client: RemotingClient,
}

/// See the module's text.
#[derive(Default)]
pub struct ExternalPorts {
    process: Arc<Process>,
    task: OnceLock<AbortOnDropHandle<()>>,
}

struct Process {
    replicas: Arc<Siblings<LocalReplica>>,
    /// A replica has started, or its settings or port have changed.
    changed: Notify,
    relayed: Arc<Semaphore>,
    /// Ends the connections that are passed on; see [`Stop`].
    stop: watch::Sender<Duration>,
    probes: Arc<SilenceProbes>,
    /// The indexes of the ports that another broker has wanted for other sets. They stay when that broker stops, because the load
    /// balancer still sends its clients there.
    contested: Mutex<BTreeSet<u16>>,
}

impl Default for Process {
    fn default() -> Self {
        Self {
            replicas: Arc::default(),
            changed: Notify::new(),
            relayed: Arc::new(Semaphore::new(MAX_RELAYED as usize)),
            stop: watch::Sender::default(),
            probes: Arc::default(),
            contested: Mutex::default(),
        }
    }
}

impl ExternalPorts {
    /// Lets a replica serve until the returned value is dropped.
    pub fn enter(&self, replica: &Arc<LocalReplica>) -> Entered<LocalReplica> {
        let name = replica.set.config().name.clone();
        if let Some(other) = self.process.any_replica() {
            let registered = other.set.external.registered.load_full();
            replica.set.external.registered.store(registered);
        }
        let entered = self.process.replicas.enter(&name, replica);
        let start = || tokio::spawn(boxed(self.process.clone().run()));
        self.task.get_or_init(|| AbortOnDropHandle::new(start()));
        self.process.changed.notify_one();
        entered
    }

    /// Whether a replica of this process runs.
    pub fn has_replicas(&self) -> bool {
        !self.process.replicas.doors().is_empty()
    }

    /// Passes on no more requests, and responses for `last_answers`. Returns when these connections are closed.
    pub async fn end_relayed(&self, last_answers: Duration) {
        self.process.stop.send_replace(last_answers);
        // Each takes that time twice at most: for its responses, and for its client to close.
        let all_ended = self.process.relayed.acquire_many(MAX_RELAYED);
        let _ = timeout(last_answers * 3, all_ended).await;
    }

    /// Opens and closes ports as the settings and the port of a set change; for the life of that set.
    pub fn follow(&self, set: &BrokerSet) -> impl Future<Output = ()> + Send + use<> {
        let (mut settings, mut port) = (set.settings.changes(), set.external.changes());
        let process = self.process.clone();
        async move {
            loop {
                process.changed.notify_one();
                let changed = tokio::select! {
                    changed = settings.changed() => changed,
                    changed = port.changed() => changed,
                };
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

impl Process {
    /// A replica that has an `externalAddress` and does not stop.
    fn any_replica(&self) -> Option<Arc<LocalReplica>> {
        let mut replicas = self.replicas.doors().into_iter();
        replicas.find(|own| is_wanted(&own.set) && !own.set.draining.load(Ordering::Relaxed))
    }

    async fn run(self: Arc<Self>) {
        loop {
            while self.any_replica().is_none() {
                self.changed.notified().await;
            }
            tokio::select! {
                () = self.listen() => {}
                () = self.ask_for_ports() => {}
            }
            self.report(None);
            if !self.replicas.doors().iter().any(|own| is_wanted(&own.set)) {
                self.publish(Directory::default());
            }
        }
    }

    fn publish(&self, directory: Directory) {
        let directory = Arc::new(directory);
        for replica in self.replicas.doors() {
            replica.set.external.registered.store(directory.clone());
        }
    }

    fn report(&self, error: Option<String>) {
        let error = error.map(Arc::new);
        for replica in self.replicas.doors() {
            replica.set.external.listen_error.store(error.clone());
        }
    }

    async fn ask_for_ports(&self) {
        let asker =
            |own: Arc<LocalReplica>| (own.set.name_servers(), own.name_server_client.clone());
        while let Some((name_servers, client)) = self.any_replica().map(asker) {
            let responses = ask_name_servers(&name_servers, &client).await;
            // Clients keep their routes while the name servers are down, and so need the ports.
            if !responses.is_empty() {
                self.publish(Directory::registered(&responses));
            }
            sleep(ASK_EVERY).await;
        }
    }

    /// Keeps the ports open until no replica needs them.
    async fn listen(self: &Arc<Self>) {
        let mut logged = None;
        let mut open: BTreeMap<u16, Server> = BTreeMap::new();
        let (mut in_use, mut claims) = (None, BTreeMap::new());
        while let Some(replica) = self.any_replica() {
            let sets = self.sets(&replica.set);
            let indexes: BTreeSet<u16> = sets.iter().map(|set| set.index).chain([0]).collect();
            open.retain(|index, _| indexes.contains(index));
            // The port that was in use comes first, so that the others do not open for a moment at each attempt.
            let first = in_use.take().filter(|index| indexes.contains(index));
            let mut failure = None;
            for index in first.into_iter().chain(indexes.iter().copied()) {
                if open.contains_key(&index) {
                    continue;
                }
                match self.open(&replica.set, index) {
                    Ok(server) => drop(open.insert(index, server)),
                    Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                        failure = Some(format!("{error}, so all external ports are closed"));
                        in_use = Some(index);
                        break;
                    }
                    Err(error) => failure = Some(format!("port index {index}: {error}")),
                }
            }
            claims.retain(|index, _| in_use.is_some() && indexes.contains(index));
            for index in indexes.into_iter().filter(|_| in_use.is_some()) {
                if let Ok(addr) = local_addr(&replica.set, index) {
                    claims
                        .entry(index)
                        .or_insert_with(|| port_claims::claim(addr, index));
                }
            }
            if in_use.is_none() {
                failure = self.find_contested(&open).or(failure);
            }
            // A set that stops must be able to close its store.
            drop(replica);
            while let Some((_, server)) = in_use.and_then(|_| open.pop_first()) {
                server.shutdown().await;
            }
            // `mqadmin check` shows a failure for as long as it lasts.
            if failure != logged {
                match &failure {
                    Some(error) => tracing::error!(error, "cannot listen for externalAddress"),
                    None => tracing::info!("the ports for externalAddress are open"),
                }
                logged.clone_from(&failure);
            }
            self.report(failure);
            tokio::select! {
                () = sleep(CHECK_EVERY) => {}
                () = self.changed.notified() => {}
            }
        }
    }

    /// Notes the open ports that another broker wants for other sets. Returns the error while there is any.
    fn find_contested(&self, open: &BTreeMap<u16, Server>) -> Option<String> {
        let mut error = None;
        for (&index, server) in open {
            let addr = server.local_addr();
            if port_claims::is_claimed_for_other(addr, index) {
                self.contested.lock().insert(index);
            }
            if self.contested.lock().contains(&index) {
                error = Some(format!(
                    "{addr}: another broker on this machine has wanted it for another set, so it serves no set until this broker restarts"
                ));
            }
        }
        error
    }

    fn open(self: &Arc<Self>, set: &BrokerSet, index: u16) -> io::Result<Server> {
        let addr = local_addr(set, index)?;
        let process = self.clone();
        let entrance = Arc::new(ExternalEntrance { process, index });
        Server::bind_behind(
            ServerOptions::new(addr),
            Arc::new(NoRequests),
            Some(entrance),
        )
        .map_err(|error| io::Error::new(error.kind(), format!("{addr}: {error}")))
    }

    /// The sets that have a port in this process: those of its cluster, and its own.
    fn sets(&self, any: &Arc<BrokerSet>) -> Vec<SetAtPort> {
        let (directory, config) = (Directory::of(any), any.config());
        let all = directory.0.into_iter().filter(|(name, entry)| {
            let is_ours = entry.port.cluster == config.cluster || self.replicas.get(name).is_some();
            entry.port.confirmed && is_ours
        });
        let all = all.map(|(name, entry)| SetAtPort {
            index: entry.port.index,
            name,
            replicas: entry.replicas,
        });
        all.collect()
    }
}

/// The local address of the external port with this index.
fn local_addr(set: &BrokerSet, index: u16) -> io::Result<SocketAddr> {
    let config = set.config();
    let first = config.first_external_listen_port(config.listen_port);
    if first == 0 {
        return Err(io::Error::other("listenPort=0 needs an externalListenPort"));
    }
    let port = nth_port(first, index).filter(|port| !set.place.client_ports.contains(port));
    let port = port.ok_or_else(|| io::Error::other("externalListenPort leaves no port for it"))?;
    let ip = config
        .bind_ip()
        .unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    Ok(SocketAddr::new(ip, port))
}

struct SetAtPort {
    index: u16,
    name: String,
    /// The own addresses of its replicas.
    replicas: Vec<String>,
}

/// Takes the connections of one port.
struct ExternalEntrance {
    process: Arc<Process>,
    index: u16,
}

impl server::Entrance for ExternalEntrance {
    fn enter(&self, tcp: TcpStream, _: &Adopter) {
        // Before the look at the replicas, so that no stop is missed.
        let stop = Stop(self.process.stop.subscribe());
        let Some(any) = self.process.any_replica() else {
            return;
        };
        let mut sets = self.process.sets(&any.set);
        let is_contested = self.process.contested.lock().contains(&self.index);
        sets.retain(|set| set.index == self.index && !is_contested);
        // The first port is the endpoint of gRPC clients, also after its set was removed.
        let with_grpc = self.index == 0 && sets.is_empty() && !any.set.removed_sets().is_empty();
        let set = sets.pop().filter(|_| sets.is_empty());
        let local = set
            .as_ref()
            .and_then(|set| self.process.replicas.get(&set.name));
        if let Some(local) = local.filter(|local| serves(&local.set, self.index)) {
            return local.entrance.enter_at(Port::External, tcp, &local.clients);
        }
        let peer = tcp.peer_addr().ok();
        let Ok(place) = self.process.relayed.clone().try_acquire_owned() else {
            let why = format!("this process passes on {MAX_RELAYED} connections already");
            return log_refusal(peer, &io::Error::other(why));
        };
        let probes = self.process.probes.clone();
        tokio::spawn(boxed(async move {
            if let Err(error) = pass_on(tcp, set, with_grpc, any, &probes, &stop).await {
                log_refusal(peer, &error);
            }
            drop(place);
        }));
    }
}

/// Passes a connection to another process. If none takes it, `any` serves its requests for routes.
async fn pass_on(
    tcp: TcpStream,
    set: Option<SetAtPort>,
    with_grpc: bool,
    any: Arc<LocalReplica>,
    probes: &SilenceProbes,
    stop: &Stop,
) -> io::Result<()> {
    let arrival = tokio::select! {
        arrival = any.entrance.receive(Port::External, tcp) => arrival?,
        _ = stop.begun() => None,
    };
    let Some(mut arrival) = arrival else {
        return Ok(());
    };
    let replica = match set {
        Some(set) => relay::connect(&set.replicas, arrival.addr, set.index, &set.name).await,
        None => None,
    };
    let Some(mut replica) = replica else {
        return any
            .entrance
            .serve(arrival, &any.routes_only, with_grpc)
            .await;
    };
    // The connection may outlive that set.
    drop(any);
    let silent = probes.until_silent(replica.peer_addr()?);
    if let Err(error) = relay::copy(&mut arrival.tcp, &mut replica, silent, stop).await {
        tracing::debug!(client = %arrival.addr, %error, "a connection that was passed on is lost");
    }
    Ok(())
}

/// The handler of a port whose connections all go to other servers.
struct NoRequests;

impl Handler for NoRequests {
    fn handle(&self, _: Request) {}
}
