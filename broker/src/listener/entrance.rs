//! Accepts connections at the client ports. They speak remoting or gRPC, each with or without TLS, and the first byte
//! says which:
//!
//! | first byte | it begins |
//! |---|---|
//! | 0 or 1 | the length of a remoting frame, which has less than 32 MiB |
//! | `P` | the preface of HTTP/2: gRPC |
//! | 22 | a TLS handshake; within it clients of gRPC ask for `h2` |
//!
//! So every client port serves every client.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::RwLock;
use raftmq_broker_core::access::Access;
use raftmq_broker_core::config::Networks;
use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::quotas::Connected;
use raftmq_broker_core::set::registration::external;
use raftmq_broker_core::task::boxed;
use raftmq_raft::PeerStream;
use raftmq_remoting::logging::LogLimit;
use raftmq_remoting::server::{self, Adopter};
use raftmq_remoting::stream::{ResetOnDeath, Stream};
use raftmq_remoting::tls::{ClientCertificates, HANDSHAKE, ServerTls, TlsMode, client_name};
use raftmq_server::protected_mode::refusal;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use super::authority::CorrectedAuthority;
use super::delegate::{delegate_read, delegate_write};
use super::proxy_protocol::{self, ProxyHeader};
use super::refused_grpc;

/// The first byte of HTTP/2: `PRI * HTTP/2.0`.
const HTTP2: u8 = b'P';
/// Connections that have not sent their first byte yet. More are closed.
const MAX_ENTERING: usize = 16_384;
/// The response to the header of a broker that passes a connection on. The client's own bytes follow after it.
pub(super) const RELAY_ACCEPTED: u8 = b'+';

/// See the module's text. Clones share everything.
#[derive(Clone)]
pub struct Entrance {
    grpc: mpsc::Sender<GrpcConnection>,
    tls: Option<ServerTls>,
    mode: TlsMode,
    /// Load balancers that may state a client's address: `proxyProtocolTrusted`.
    proxies: Networks,
    /// Whether they must state it at the external ports: `proxyProtocolRequired`.
    is_header_required: bool,
    /// How long a new connection may send nothing.
    idle: Duration,
    places: Arc<Semaphore>,
    set: Arc<BrokerSet>,
    access: Arc<Access>,
    relayed: Arc<OnceLock<Adopter>>,
    refused: Arc<OnceLock<Adopter>>,
}

/// The kind of port that has accepted a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    /// Brokers forward requests to these ports without a PROXY header, and are trusted for the connections that they relay. So
    /// the header is always optional here.
    Own,
    /// Only the load balancer connects to these ports.
    External,
}

/// A connection whose client has sent its first byte, which is not read yet.
pub(super) struct Arrival {
    pub tcp: TcpStream,
    /// The client's address.
    pub addr: SocketAddr,
    /// The client's address as an untrusted broker or `mqproxy` states it. It counts only against the client.
    stated: Option<SocketAddr>,
    first: u8,
    /// Another broker has passed it on from an external port.
    is_relayed: bool,
    counted: Connected,
}

/// A connection of a gRPC client, or of a replica that forwards calls.
pub struct GrpcConnection {
    io: Box<dyn Io>,
    pub from: ConnectionOrigin,
    /// Counts the connection in the client's quota. None: it is a replica's.
    _counted: Option<Connected>,
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub struct ConnectionOrigin {
    pub addr: SocketAddr,
    /// It is another replica, and has proved it.
    pub replica: bool,
    /// The connection uses TLS.
    pub tls: bool,
    /// The user named in the client's certificate.
    pub certificate: Option<Arc<str>>,
    /// The broker sets for which the client was told this address, because it reaches no other. Its calls do not choose
    /// a set by the address then. Empty: it was told the addresses of the replicas.
    pub told: Arc<RwLock<BTreeSet<String>>>,
}

/// A stream of bytes in both directions.
trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Entrance {
    /// `grpc` gets the connections that speak gRPC.
    pub fn new(
        grpc: mpsc::Sender<GrpcConnection>,
        tls: Option<ServerTls>,
        set: Arc<BrokerSet>,
        access: Arc<Access>,
    ) -> Self {
        let config = set.config();
        Self {
            grpc,
            tls,
            mode: config.tls_mode,
            proxies: config.trusted_proxies.clone(),
            is_header_required: config.proxy_header_required,
            idle: Duration::from_secs(config.channel_idle_s),
            places: Arc::new(Semaphore::new(MAX_ENTERING)),
            set,
            access,
            relayed: Arc::default(),
            refused: Arc::default(),
        }
    }

    /// Says, once, who serves the connections that other brokers pass on from their external ports.
    pub fn serve_relayed_with(&self, adopter: Adopter) {
        let _ = self.relayed.set(adopter);
    }

    /// Sets the handler for the remoting clients that `protectedMode` refuses. Later calls have no effect.
    pub fn refuse_with(&self, adopter: Adopter) {
        let _ = self.refused.set(adopter);
    }

    /// Serves a new connection in a task of its own.
    pub(super) fn enter_at(&self, port: Port, tcp: TcpStream, adopter: &Adopter) {
        let Ok(place) = self.places.clone().try_acquire_owned() else {
            return;
        };
        let (entrance, adopter) = (self.clone(), adopter.clone());
        tokio::spawn(boxed(async move {
            let peer = tcp.peer_addr().ok();
            if let Err(error) = entrance.look(port, tcp, &adopter).await {
                log_refusal(peer, &error);
            }
            drop(place);
        }));
    }

    async fn look(&self, port: Port, tcp: TcpStream, adopter: &Adopter) -> io::Result<()> {
        let Some(arrival) = self.receive(port, tcp).await? else {
            return Ok(());
        };
        let relayed = self.relayed.get().filter(|_| arrival.is_relayed);
        self.serve(arrival, relayed.unwrap_or(adopter), true).await
    }

    /// Finds out who the client is, and waits for its first byte. None: it has left without one.
    pub(super) async fn receive(
        &self,
        port: Port,
        mut tcp: TcpStream,
    ) -> io::Result<Option<Arrival>> {
        let mut addr = tcp.peer_addr()?;
        tcp.set_nodelay(true)?;
        let (mut is_relayed, mut stated) = (false, None);
        let is_trusted = self.proxies.contains(addr.ip());
        if is_trusted {
            let header = self.in_time(proxy_protocol::read(&mut tcp)).await?;
            if header.is_missing && self.is_header_required && port == Port::External {
                let why = "it is in proxyProtocolTrusted and sends no PROXY header, and proxyProtocolRequired=true";
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
            }
            addr = header.client.unwrap_or(addr);
            is_relayed = self.accept_relayed(&mut tcp, &header).await?;
        }
        let counted = self.set.connect(addr.ip());
        let counted = counted.ok_or_else(|| {
            let why = format!(
                "the quota of Client:{} is used up",
                addr.ip().to_canonical()
            );
            io::Error::new(io::ErrorKind::QuotaExceeded, why)
        })?;
        let mut first = [0];
        let mut peeked = self.in_time(tcp.peek(&mut first)).await?;
        if first[0] == proxy_protocol::VERSION_2 && !is_trusted {
            let header = self.in_time(proxy_protocol::read(&mut tcp)).await?;
            is_relayed = self.accept_relayed(&mut tcp, &header).await?;
            if !is_relayed && !header.is_from_mqproxy {
                let why = "it sends a PROXY header, and is not in proxyProtocolTrusted";
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
            }
            stated = header.client;
            peeked = self.in_time(tcp.peek(&mut first)).await?;
        }
        Ok((peeked > 0).then_some(Arrival {
            tcp,
            addr,
            stated,
            first: first[0],
            is_relayed,
            counted,
        }))
    }

    async fn in_time<T>(&self, read: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the client sends nothing");
        timeout(self.idle, read).await.map_err(late)?
    }

    /// Tells a broker that passes a connection on that it has found the set. False: the header is not from such a broker.
    /// `mqproxy` gets the same response.
    async fn accept_relayed(&self, tcp: &mut TcpStream, header: &ProxyHeader) -> io::Result<bool> {
        let Some((index, name)) = &header.set else {
            if header.is_from_mqproxy {
                tcp.write_all(&[RELAY_ACCEPTED]).await?;
            }
            return Ok(false);
        };
        if *name != self.set.config().name || !external::serves(&self.set, *index) {
            let why = format!("another broker passes it on for {name}, which is not served here");
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        }
        tcp.write_all(&[RELAY_ACCEPTED]).await?;
        Ok(true)
    }

    /// Gives a connection to the server of its protocol. Without `with_grpc` it is closed if it speaks gRPC.
    pub(super) async fn serve(
        &self,
        arrival: Arrival,
        adopter: &Adopter,
        with_grpc: bool,
    ) -> io::Result<()> {
        let refused = self.refused_address(&arrival).await;
        let Arrival {
            tcp,
            addr,
            first,
            counted,
            ..
        } = arrival;
        let local = tcp.local_addr()?;
        let (addr, adopter) = match refused {
            None => (addr, adopter),
            Some(client) => {
                let why = io::Error::new(io::ErrorKind::PermissionDenied, refusal(client.ip()));
                let Some(adopter) = self.refused.get() else {
                    return Err(why);
                };
                log_refusal(Some(addr), &why);
                (client, adopter)
            }
        };
        let mut from = ConnectionOrigin {
            addr,
            replica: false,
            tls: false,
            certificate: None,
            told: Arc::default(),
        };
        if let (HANDSHAKE, Some(tls)) = (first, &self.tls) {
            let io = tls.accept(ResetOnDeath::new(tcp)).await?;
            from.tls = true;
            from.certificate = client_name(&io);
            match io.get_ref().1.alpn_protocol() {
                Some(b"h2") if !with_grpc => {}
                Some(b"h2") if refused.is_some() => refuse_grpc(io, addr.ip()).await,
                Some(b"h2") => {
                    self.call(CorrectedAuthority::new(io), from, Some(counted))
                        .await
                }
                _ => {
                    let stream = Stream::other(io, local, addr).certified(from.certificate);
                    adopter.adopt(stream.holding(counted));
                }
            }
            return Ok(());
        }
        if self.mode == TlsMode::Enforcing {
            let why = "the client does not use TLS, and tls.server.mode=enforcing";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        match first {
            HTTP2 if !with_grpc => {}
            HTTP2 if refused.is_some() => refuse_grpc(tcp, addr.ip()).await,
            HTTP2 => {
                self.call(
                    CorrectedAuthority::new(ResetOnDeath::new(tcp)),
                    from,
                    Some(counted),
                )
                .await
            }
            _ => adopter.adopt(Stream::accepted(tcp)?.on_behalf_of(addr).holding(counted)),
        }
        Ok(())
    }

    /// The address because of which `protectedMode` refuses a connection.
    async fn refused_address(&self, arrival: &Arrival) -> Option<SocketAddr> {
        // Its handshake fails without a valid certificate.
        let is_tls = arrival.first == HANDSHAKE && self.tls.is_some();
        if is_tls && self.set.config().tls_clients == ClientCertificates::Require {
            return None;
        }
        for addr in [arrival.addr].into_iter().chain(arrival.stated) {
            if self.access.refuses_address(addr.ip()).await {
                return Some(addr);
            }
        }
        None
    }

    async fn call(
        &self,
        io: impl Io + 'static,
        from: ConnectionOrigin,
        counted: Option<Connected>,
    ) {
        let connection = GrpcConnection {
            io: Box::new(io),
            from,
            _counted: counted,
        };
        // The channel is closed when the broker stops.
        let _ = self.grpc.send(connection).await;
    }

    /// Accepts a connection over which another replica forwards requests.
    pub fn enter_replica(&self, over: PeerStream, adopter: Adopter) {
        let entrance = self.clone();
        tokio::spawn(boxed(async move {
            if let Err(error) = entrance.look_at_replica(over, &adopter).await {
                tracing::debug!(%error, "a replica's connection was lost at its start");
            }
        }));
    }

    async fn look_at_replica(&self, mut over: PeerStream, adopter: &Adopter) -> io::Result<()> {
        let (local, addr) = over.addresses()?;
        let mut first = [0];
        over.read_exact(&mut first).await?;
        let io = Begun {
            first: Some(first[0]),
            io: over,
        };
        let from = ConnectionOrigin {
            addr,
            replica: true,
            tls: true,
            certificate: None,
            told: Arc::default(),
        };
        match first[0] {
            HTTP2 => self.call(io, from, None).await,
            _ => adopter.adopt(Stream::other(io, local, addr)),
        }
        Ok(())
    }
}

impl server::Entrance for Entrance {
    fn enter(&self, tcp: TcpStream, adopter: &Adopter) {
        self.enter_at(Port::Own, tcp, adopter);
    }
}

async fn refuse_grpc(io: impl Io + 'static, client: IpAddr) {
    // Boxed, so that other connections need no room for it.
    Box::pin(refused_grpc::serve(CorrectedAuthority::new(io), client)).await;
}

/// Load balancers check a port by connecting and resetting, which is not worth a line.
pub(super) fn log_refusal(peer: Option<SocketAddr>, error: &io::Error) {
    use io::ErrorKind::{ConnectionReset, NotConnected};
    static LIMIT: LogLimit = LogLimit::new();
    if !matches!(error.kind(), ConnectionReset | NotConnected)
        && let Some(more) = LIMIT.allow()
    {
        tracing::warn!(?peer, %error, not_logged = more, "a connection was refused");
    }
}

/// A connection whose first byte is already read.
struct Begun<T> {
    first: Option<u8>,
    io: T,
}

impl<T: AsyncRead + Unpin> AsyncRead for Begun<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if buf.remaining() > 0
            && let Some(first) = self.first.take()
        {
            buf.put_slice(&[first]);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

delegate_write!(<T: AsyncWrite + Unpin> AsyncWrite for Begun<T>);
delegate_write!(AsyncWrite for GrpcConnection);
delegate_read!(AsyncRead for GrpcConnection);
