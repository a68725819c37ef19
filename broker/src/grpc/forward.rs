//! Connections to the leader, over which this replica forwards the calls of its clients. All calls of one client use
//! the same connection.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use raftmq_raft::{Member, PeerSecret, PeerStream, Purpose};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

/// How long connecting may take.
const CONNECT: Duration = Duration::from_secs(1);
/// While an answer is missing, the connection is tested with pings of HTTP/2 in this interval. It is closed when a ping
/// is not answered within the same time.
const PING: Duration = Duration::from_secs(2);
/// Bytes that the leader may send before they are read.
const WINDOW: u32 = 8 << 20;

/// A connection allows as many calls at a time as a client's own, and thousands of clients may wait for messages
/// through this replica.
const CONNECTIONS: usize = 8;

/// The leader's address and the connection to it. One call connects while the others wait.
type Current = Mutex<Option<(String, Channel)>>;

/// See the module's text.
pub struct Forwarder {
    peer_secret: Option<PeerSecret>,
    /// Name of the set.
    set: Arc<str>,
    current: [Current; CONNECTIONS],
    hasher: ahash::RandomState,
}

impl Forwarder {
    pub fn new(peer_secret: Option<PeerSecret>, set: &str) -> Self {
        Self {
            peer_secret,
            set: set.into(),
            current: Default::default(),
            hasher: ahash::RandomState::new(),
        }
    }

    /// The connection for a client's calls. None: the leader cannot be reached.
    pub async fn channel(&self, master: &Member, client_id: &str) -> Option<Channel> {
        let addr = match self.peer_secret {
            Some(_) => &master.peer_addr,
            None => &master.client_addr,
        };
        let nth = self.hasher.hash_one(client_id) as usize % CONNECTIONS;
        let mut current = self.current[nth].lock().await;
        if let Some((known, channel)) = &*current
            && known == addr
        {
            return Some(channel.clone());
        }
        let channel = connect(self.peer_secret.clone(), addr, &self.set).await;
        *current = channel.clone().map(|channel| (addr.clone(), channel));
        channel
    }
}

/// Connects to a replica of a set: with a secret to its peer port, else to its client port. None: it cannot be reached.
pub async fn connect(peer_secret: Option<PeerSecret>, addr: &str, set: &str) -> Option<Channel> {
    // The connector ignores this name and connects to `addr`.
    let endpoint = Endpoint::from_static("http://replica")
        .connect_timeout(CONNECT)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW)
        .http2_keep_alive_interval(PING)
        .keep_alive_timeout(PING);
    let to = To {
        peer_secret,
        addr: addr.into(),
        set: set.into(),
    };
    let connected = endpoint.connect_with_connector(to).await;
    connected
        .inspect_err(|error| tracing::debug!(set, %addr, %error, "cannot connect to a replica"))
        .ok()
}

/// Connects to one replica: with a secret to its peer port, else to its client port.
struct To {
    peer_secret: Option<PeerSecret>,
    addr: Arc<str>,
    set: Arc<str>,
}

impl Service<Uri> for To {
    type Response = TokioIo<PeerStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (peer_secret, addr, set) = (
            self.peer_secret.clone(),
            self.addr.clone(),
            self.set.clone(),
        );
        Box::pin(async move {
            let io = match peer_secret {
                Some(peer_secret) => peer_secret.connect(&addr, Purpose::Clients, &set).await?,
                None => {
                    let tcp = TcpStream::connect(&*addr).await?;
                    tcp.set_nodelay(true)?;
                    PeerStream::Plain(tcp)
                }
            };
            Ok(TokioIo::new(io))
        })
    }
}
