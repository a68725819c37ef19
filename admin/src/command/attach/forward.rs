//! `forward`: takes the port of a broker that has stopped, and passes its clients on to the set that has taken over.
//!
//! Clients read their routes every 30 s, and go on at the old address until then. Old clients send to a second port.
//! Nothing is taken before the set has taken over, so the old broker can restart until then.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use raftmq_client::Admin;
use raftmq_remoting::body::{AttachState, RaftStatus};
use raftmq_remoting::settings_text::host_and_port;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::io::copy;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};

use super::FollowingSet;
use crate::{output, sets};

/// Connections at once. Further clients wait.
const MOST_CONNECTIONS: usize = 20_000;

/// Open files that are no connections of clients.
const OTHER_FILES: u64 = 64;

/// RocketMQ's second port for sends is so much below the first one.
const TO_SECOND_PORT: u16 = 2;

/// Longest time to connect to a replica. Then the next one is tried.
const CONNECT: Duration = Duration::from_secs(1);

/// Pause between two attempts to take a port. Clients are refused meanwhile.
const TRY_PORT: Duration = Duration::from_millis(10);

/// Pause between two questions whether the set has taken over.
const ASK: Duration = Duration::from_millis(200);

/// How often the leader's address is asked for.
const LOOK_FOR_LEADER: Duration = Duration::from_secs(1);

/// How often the number of connections is told, if it has changed.
const REPORT: Duration = Duration::from_secs(60);

/// Pause after a connection could not be accepted.
const NOT_ACCEPTED: Duration = Duration::from_millis(100);

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    set: FollowingSet,
    /// Listens at the old broker's address on this machine [default: its port, on all addresses]
    #[arg(long, value_name = "ADDR")]
    listen: Option<SocketAddr>,
}

/// Runs until it is ended.
///
/// # Errors
/// The set follows no broker, that broker does not run on this machine, or a port cannot be used.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let status = args.set.status(admin).await?;
    let (tell, set) = watch::channel(addresses(&status));
    let addrs = set.borrow().clone();
    let ask = async |addr: &str| admin.attach_status(addr, None).await;
    let (_, attached) = sets::reach(&addrs, ask).await?;
    let source = &attached.source;
    ensure!(!source.is_empty(), "{} follows no other broker", status.set);
    let port = host_and_port(source).map(|(_, port)| port);
    let listen = match (args.listen, port) {
        (Some(listen), _) => listen,
        (None, Some(port)) => ([0, 0, 0, 0], port).into(),
        (None, None) => bail!("{source} has no port: name it with --listen"),
    };
    let second = listen
        .port()
        .checked_sub(TO_SECOND_PORT)
        .filter(|port| *port > 0);
    let second = second.with_context(|| format!("{listen} is not a broker's port"))?;
    let second = SocketAddr::new(listen.ip(), second);
    if attached.state != AttachState::TookOver {
        if TcpListener::bind(listen).await.is_ok() {
            bail!(
                "nothing listens on {listen} here: start this command on the machine of {source} while that broker runs, or \
                 after the cut"
            );
        }
        tell_user(&format!(
            "{} takes over first. Then this command waits until {source} has stopped, and takes its port.",
            status.set
        ));
    }
    let forwarder = Forwarder::new(set);
    let forwards = async {
        forwarder.wait_for_cut(admin).await;
        tokio::select! {
            failed = forwarder.take_and_serve(listen) => failed,
            failed = forwarder.take_and_serve(second) => failed,
            never = forwarder.report() => never,
        }
    };
    tokio::select! {
        never = find_leader(admin, &tell) => never,
        failed = forwards => failed.map(|never| never),
    }
}

/// A line for the user. The command goes on when nobody reads it any more.
fn tell_user(line: &str) {
    let _ = output::print(&format!("{line}\n"));
}

/// The client addresses of a set's replicas, the leader's first.
fn addresses(status: &RaftStatus) -> Vec<String> {
    let mut replicas: Vec<_> = status.replicas.iter().collect();
    replicas.sort_by_key(|replica| replica.node_id != status.leader_id);
    let addrs = replicas.iter().map(|replica| replica.client_addr.clone());
    addrs.filter(|addr| !addr.is_empty()).collect()
}

/// Keeps the addresses of the set up to date.
async fn find_leader(admin: &Admin, tell: &watch::Sender<Vec<String>>) -> ! {
    loop {
        tokio::time::sleep(LOOK_FOR_LEADER).await;
        let known = tell.borrow().clone();
        let ask = async |addr: &str| admin.raft_status(addr).await;
        if let Ok(status) = sets::status(&known, ask).await
            && status.leader_id != 0
        {
            tell.send_if_modified(|addrs| {
                let found = addresses(&status);
                let is_new = *addrs != found;
                *addrs = found;
                is_new
            });
        }
    }
}

/// Passes connections on.
#[derive(Clone)]
struct Forwarder {
    /// Addresses of the set, the leader's first.
    set: watch::Receiver<Vec<String>>,
    places: Arc<Semaphore>,
    most: usize,
}

impl Forwarder {
    fn new(set: watch::Receiver<Vec<String>>) -> Self {
        let most = MOST_CONNECTIONS.min(descriptors() / 2).max(1);
        Self::with_places(set, most)
    }

    fn with_places(set: watch::Receiver<Vec<String>>, most: usize) -> Self {
        let places = Arc::new(Semaphore::new(most));
        Self { set, places, most }
    }

    /// Waits until the set has taken over.
    async fn wait_for_cut(&self, admin: &Admin) {
        let ask = async |addr: &str| admin.attach_status(addr, None).await;
        loop {
            let addrs = self.set.borrow().clone();
            match sets::reach(&addrs, &ask).await {
                Ok((_, status)) if status.state == AttachState::TookOver => return,
                _ => tokio::time::sleep(ASK).await,
            }
        }
    }

    async fn take_and_serve(&self, addr: SocketAddr) -> anyhow::Result<!> {
        let listener = take_port(addr).await?;
        let leader = self.set.borrow().first().cloned().unwrap_or_default();
        tell_user(&format!("{addr} is forwarded to {leader}."));
        self.serve(listener).await
    }

    async fn serve(&self, listener: TcpListener) -> ! {
        loop {
            let Ok((client, _)) = listener.accept().await else {
                tokio::time::sleep(NOT_ACCEPTED).await;
                continue;
            };
            // It is never closed.
            let place = self.places.clone().acquire_owned().await;
            let forwarder = self.clone();
            tokio::spawn(async move {
                forwarder.pass_on(client).await;
                drop(place);
            });
        }
    }

    /// Until one side closes the connection. RocketMQ's clients and brokers never close half of it.
    async fn pass_on(&self, mut client: TcpStream) {
        let Some(mut broker) = self.connect().await else {
            return;
        };
        // Without it an answer could wait for the next one.
        let _ = client.set_nodelay(true);
        let _ = broker.set_nodelay(true);
        let (mut from_client, mut to_client) = client.split();
        let (mut from_broker, mut to_broker) = broker.split();
        tokio::select! {
            _ = copy(&mut from_client, &mut to_broker) => {}
            _ = copy(&mut from_broker, &mut to_client) => {}
        }
    }

    /// To the leader, else to a replica that passes requests on to it.
    async fn connect(&self) -> Option<TcpStream> {
        let addrs = self.set.borrow().clone();
        for addr in &addrs {
            let connected = tokio::time::timeout(CONNECT, TcpStream::connect(addr)).await;
            if let Ok(Ok(broker)) = connected {
                return Some(broker);
            }
        }
        None
    }

    /// Tells how many connections there are, so that an operator sees when this command can be ended.
    async fn report(&self) -> ! {
        let mut told = 0;
        loop {
            tokio::time::sleep(REPORT).await;
            let open = self.most - self.places.available_permits();
            if open != told {
                tell_user(&match open {
                    0 => "No client uses the old address any more. You can end this command."
                        .to_owned(),
                    _ => format!("{open} client connections"),
                });
            }
            told = open;
        }
    }
}

/// Open files that there can be for connections. Raises the limit as far as it may.
fn descriptors() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // The present limit stays, if it cannot be raised.
    let _ = setrlimit(Resource::Nofile, limit);
    let now = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(now.saturating_sub(OTHER_FILES)).unwrap_or(usize::MAX)
}

/// Waits until a port is free.
async fn take_port(addr: SocketAddr) -> anyhow::Result<TcpListener> {
    let mut is_told = false;
    loop {
        match TcpListener::bind(addr).await {
            Ok(listener) => return Ok(listener),
            Err(e) if e.kind() == ErrorKind::AddrInUse => {}
            Err(e) => return Err(e).with_context(|| addr.to_string()),
        }
        if !std::mem::replace(&mut is_told, true) {
            tell_user(&format!(
                "{addr} is in use: waiting until the old broker has stopped."
            ));
        }
        tokio::time::sleep(TRY_PORT).await;
    }
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::RaftReplica;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn listener() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        (listener, addr)
    }

    /// A forwarder to these addresses. Gives back its own.
    async fn forwarder(set: &[&str], places: usize) -> String {
        let set = set.iter().map(|addr| (*addr).to_owned()).collect();
        let (tell, set) = watch::channel(set);
        let (listener, addr) = listener().await;
        tokio::spawn(async move {
            let _tell = tell;
            Forwarder::with_places(set, places).serve(listener).await
        });
        addr
    }

    async fn read(stream: &mut TcpStream, bytes: usize) -> Vec<u8> {
        let mut read = vec![0; bytes];
        stream.read_exact(&mut read).await.unwrap();
        read
    }

    #[tokio::test]
    async fn a_client_reaches_the_first_replica_that_answers() {
        let (broker, addr) = listener().await;
        let forwarder = forwarder(&["no address", &addr], 1).await;
        let mut client = TcpStream::connect(&forwarder).await.unwrap();
        let (mut broker, _) = broker.accept().await.unwrap();
        client.write_all(b"request").await.unwrap();
        assert_eq!(read(&mut broker, 7).await, b"request");
        broker.write_all(b"the last answer").await.unwrap();
        drop(broker);
        let mut answer = Vec::new();
        client.read_to_end(&mut answer).await.unwrap();
        assert_eq!(answer, b"the last answer");
    }

    #[tokio::test]
    async fn a_connection_that_a_client_has_closed_gives_its_place_to_the_next() {
        let (broker, addr) = listener().await;
        let forwarder = forwarder(&[&addr], 1).await;
        let first = TcpStream::connect(&forwarder).await.unwrap();
        let (mut to_first, _) = broker.accept().await.unwrap();
        let mut second = TcpStream::connect(&forwarder).await.unwrap();
        second.write_all(b"waits").await.unwrap();
        drop(first);
        assert_eq!(to_first.read(&mut [0]).await.unwrap(), 0);
        let (mut to_second, _) = broker.accept().await.unwrap();
        assert_eq!(read(&mut to_second, 5).await, b"waits");
    }

    #[tokio::test]
    async fn a_port_is_taken_when_the_old_broker_leaves_it() {
        let (old, addr) = listener().await;
        // While a connection uses the port, the system gives it to no other test that asks for any port.
        let _client = TcpStream::connect(&addr).await.unwrap();
        let _accepted = old.accept().await.unwrap();
        let taken = tokio::spawn(take_port(addr.parse().unwrap()));
        tokio::time::sleep(TRY_PORT * 3).await;
        assert!(!taken.is_finished());
        drop(old);
        let taken = taken.await.unwrap().unwrap();
        assert_eq!(taken.local_addr().unwrap().to_string(), addr);
    }

    #[test]
    fn the_leader_comes_first() {
        let replica = |node_id, addr: &str| RaftReplica {
            node_id,
            client_addr: addr.to_owned(),
            ..Default::default()
        };
        let status = RaftStatus {
            leader_id: 3,
            replicas: vec![replica(1, "a"), replica(2, ""), replica(3, "c")],
            ..Default::default()
        };
        assert_eq!(addresses(&status), ["c", "a"]);
    }
}
