//! Passes each connection on to a broker that the name servers list. The bytes are not read, so TLS ends at the broker.
//!
//! Only the broker knows whether it has users. So it learns the address of each client from the internet, and applies `protectedMode`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_broker::listener::relay::connect_for;
use raftmq_client::Admin;
use raftmq_remoting::body::ClusterInfo;
use raftmq_server::protected_mode::AcceptedAddresses;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

/// Connections at a time. Further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 16_384;
/// Brokers that are tried for one connection.
const MAX_TRIED: usize = 8;
/// Longest wait for a broker to accept a connection.
const CONNECT: Duration = Duration::from_secs(1);
/// Pause between two requests to the name servers, and after a failed accept.
const PAUSE: Duration = Duration::from_secs(1);

/// Serves until it is dropped. Calls `ready` when it first knows a broker. `cluster`: None for brokers of any cluster.
/// Brokers learn the addresses outside `accepted`. None: they learn no address.
pub async fn run(
    listeners: Vec<TcpListener>,
    admin: &Admin,
    cluster: Option<&str>,
    accepted: Option<Arc<AcceptedAddresses>>,
    ready: fn(),
) {
    let (known, brokers) = watch::channel(Vec::new());
    let room = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let accept_all = async {
        // Until then, connections wait in the kernel.
        if brokers
            .clone()
            .wait_for(|all| !all.is_empty())
            .await
            .is_ok()
        {
            ready();
            join_all(
                listeners
                    .iter()
                    .map(|one| accept(one, &brokers, &room, &accepted)),
            )
            .await;
        }
    };
    tokio::join!(follow(admin, cluster, &known), accept_all);
}

/// Keeps `known` up to date. While the name servers know no broker, the last ones stay.
async fn follow(admin: &Admin, cluster: Option<&str>, known: &watch::Sender<Vec<String>>) {
    let mut has_warned = false;
    loop {
        let found = admin.cluster_info().await;
        match found.map(|info| in_order(&info, cluster)) {
            Ok(addrs) if !addrs.is_empty() => {
                known.send_replace(addrs);
                has_warned = false;
            }
            _ if std::mem::replace(&mut has_warned, true) => {}
            Ok(_) => tracing::warn!(
                cluster,
                "the name servers know no broker (rocketMQClusterName)"
            ),
            Err(error) => tracing::warn!(%error, "no name server answers"),
        }
        sleep(PAUSE).await;
    }
}

/// Masters first, by name: all connections of a client should reach one process, which gave it its routes.
fn in_order(info: &ClusterInfo, cluster: Option<&str>) -> Vec<String> {
    let sets = info.broker_addr_table.values();
    let sets = sets.filter(|set| cluster.is_none_or(|cluster| cluster == set.cluster));
    let replicas = sets.flat_map(|set| {
        let addrs = set.broker_addrs.iter();
        addrs.map(move |(id, addr)| (*id != 0, &set.broker_name, addr))
    });
    let mut all: Vec<_> = replicas.collect();
    all.sort();
    let first = all.into_iter().take(MAX_TRIED);
    first.map(|(.., addr)| addr.clone()).collect()
}

async fn accept(
    listener: &TcpListener,
    brokers: &watch::Receiver<Vec<String>>,
    room: &Arc<Semaphore>,
    accepted: &Option<Arc<AcceptedAddresses>>,
) {
    while let Ok(place) = room.clone().acquire_owned().await {
        match listener.accept().await {
            Ok((client, from)) => {
                let (addrs, accepted) = (brokers.borrow().clone(), accepted.clone());
                tokio::spawn(async move {
                    let is_outside = match accepted {
                        Some(accepted) => !accepted.find(from.ip()).await,
                        None => false,
                    };
                    pass_on(client, is_outside.then_some(from), &addrs).await;
                    drop(place);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(PAUSE).await;
            }
        }
    }
}

async fn pass_on(mut client: TcpStream, stated: Option<SocketAddr>, brokers: &[String]) {
    let Some(mut broker) = connect(stated, brokers).await else {
        return;
    };
    let _ = (client.set_nodelay(true), broker.set_nodelay(true));
    let ((mut from_client, mut to_client), (mut from_broker, mut to_broker)) =
        (client.split(), broker.split());
    let requests = async {
        tokio::io::copy(&mut from_client, &mut to_broker).await?;
        to_broker.shutdown().await?;
        std::future::pending::<std::io::Result<()>>().await
    };
    // The broker closes idle connections, so a client that has vanished keeps none.
    tokio::select! {
        _ = requests => {}
        _ = tokio::io::copy(&mut from_broker, &mut to_client) => {}
    }
}

/// With `stated`, only a broker that confirms this address of the client is used.
async fn connect(stated: Option<SocketAddr>, brokers: &[String]) -> Option<TcpStream> {
    for addr in brokers {
        let connected = match stated {
            Some(client) => timeout(CONNECT, connect_for(client, addr)).await,
            None => timeout(CONNECT, TcpStream::connect(addr)).await,
        };
        if let Ok(Ok(broker)) = connected {
            return Some(broker);
        }
    }
    None
}
