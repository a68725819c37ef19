//! A network in memory with a fixed delay, for a runtime with a paused clock.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;
use raftmq_raft::environment::{Body, EntriesPort, PeerPort, PeerResponse, SimulatedNetwork, http};
use raftmq_remoting::server::Adopter;
use raftmq_remoting::stream::{Connector, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

const ONE_WAY: Duration = Duration::from_millis(50);
pub const ROUND_TRIP: Duration = ONE_WAY.saturating_mul(2);
const SOCKET_BUFFER: usize = 64 << 10;

/// The open ports, by address.
#[derive(Default)]
pub struct Network {
    peer_ports: Mutex<HashMap<String, (PeerPort, EntriesPort)>>,
    pub client_ports: Mutex<HashMap<String, Adopter>>,
    connections: AtomicU16,
}

impl Network {
    /// Connects to client ports without a delay, so that a client measures only the time between replicas.
    pub fn local_connector(self: &Arc<Self>) -> Connector {
        self.connector(|| duplex(SOCKET_BUFFER))
    }

    fn connector(self: &Arc<Self>, link: fn() -> (DuplexStream, DuplexStream)) -> Connector {
        let network = self.clone();
        Arc::new(move |addr| {
            let port = network.connections.fetch_add(1, Ordering::Relaxed) + 1;
            let from = SocketAddr::from(([127, 0, 0, 1], port));
            let to = addr.parse().expect("an address");
            let (near, far) = link();
            if let Some(server) = network.client_ports.lock().get(&addr) {
                server.adopt(Stream::other(far, to, from));
            }
            Box::pin(ready(Ok(Stream::other(near, from, to))))
        })
    }

    fn peer_port(&self, addr: &str) -> io::Result<(PeerPort, EntriesPort)> {
        let port = self.peer_ports.lock().get(addr).cloned();
        port.ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
    }
}

/// The network, as one replica sees it.
pub struct Interface {
    pub network: Arc<Network>,
    pub peer_addr: String,
}

impl SimulatedNetwork for Interface {
    fn call(&self, to: &str, request: http::Request<Body>) -> PeerResponse {
        let port = self.network.peer_port(to);
        Box::pin(async move {
            sleep(ONE_WAY).await;
            let (calls, _) = port?;
            let response = calls(request).await;
            sleep(ONE_WAY).await;
            response
        })
    }

    fn connect(&self, to: &str) -> BoxFuture<'static, io::Result<DuplexStream>> {
        Box::pin(ready(self.network.peer_port(to).map(|(_, entries)| {
            let (near, far) = delayed_link();
            entries(far);
            near
        })))
    }

    fn listen(&self, calls: PeerPort, entries: EntriesPort) {
        let mut ports = self.network.peer_ports.lock();
        ports.insert(self.peer_addr.clone(), (calls, entries));
    }

    fn client_connector(&self) -> Option<Connector> {
        Some(self.network.connector(delayed_link))
    }
}

fn delayed_link() -> (DuplexStream, DuplexStream) {
    let ((near, left), (far, right)) = (duplex(SOCKET_BUFFER), duplex(SOCKET_BUFFER));
    let ((from_near, to_near), (from_far, to_far)) = (split(left), split(right));
    copy_delayed(from_near, to_far);
    copy_delayed(from_far, to_near);
    (near, far)
}

fn copy_delayed(mut from: ReadHalf<DuplexStream>, mut to: WriteHalf<DuplexStream>) {
    let (sender, mut in_flight) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut bytes = BytesMut::with_capacity(SOCKET_BUFFER);
        while from.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
            let _ = sender.send((Instant::now() + ONE_WAY, bytes.split()));
        }
    });
    tokio::spawn(async move {
        while let Some((arrival, bytes)) = in_flight.recv().await {
            sleep_until(arrival).await;
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    });
}
