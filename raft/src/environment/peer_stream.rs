//! A connection between two replicas: encrypted when their set has a secret ([`super::peer_secret`]).

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsStream;

use super::resolver::resolve;

/// When a name has several addresses and one is silent for so long, the next one is tried beside it.
const NEXT_ADDRESS: Duration = Duration::from_millis(100);

/// A connection without an answer to a ping for so long is replaced: a firewall may have dropped it silently.
pub const KEEP_ALIVE: Duration = Duration::from_secs(2);

/// What a connection is for. TLS carries it as the name of a protocol (ALPN).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Calls between replicas.
    Calls,
    /// Entries of a leader (`wire/entries.rs`).
    Entries,
    /// Requests of clients that another replica forwards. The caller first sends the name of the set: `length u8 | name`.
    Clients,
}

impl Purpose {
    pub(super) const ALL: [Self; 3] = [Self::Calls, Self::Entries, Self::Clients];

    pub(super) fn name(self) -> &'static [u8] {
        match self {
            Self::Calls => b"h2",
            Self::Entries => b"raftmq-entries",
            Self::Clients => b"raftmq-clients-of-set",
        }
    }
}

/// A connection that was accepted.
pub(crate) struct Accepted {
    /// The connection.
    pub stream: PeerStream,
    /// What it is for.
    pub purpose: Purpose,
    /// The set that the caller has named.
    pub set: Option<String>,
}

/// The purpose of an unencrypted connection, from its first byte.
///
/// # Errors
/// The connection has ended.
pub(crate) async fn plain(tcp: TcpStream) -> io::Result<Accepted> {
    let mut first = [1];
    tcp.peek(&mut first).await?;
    let purpose = match first {
        [0] => Purpose::Entries,
        _ => Purpose::Calls,
    };
    Ok(Accepted {
        stream: PeerStream::Plain(tcp),
        purpose,
        set: None,
    })
}

/// Connects without encryption. `tcp_timeout` begins after the look-up of the name. It can be short, because the other
/// side's kernel responds however busy its process is.
///
/// # Errors
/// There is no answer.
pub(crate) async fn dial(addr: &str, tcp_timeout: Duration) -> io::Result<TcpStream> {
    let addresses = resolve(addr).await?;
    let tcp = timeout(tcp_timeout, connect_any(addresses)).await??;
    keep_alive(&tcp)?;
    Ok(tcp)
}

async fn connect_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let (mut untried, mut attempts) = (addresses.into_iter(), FuturesUnordered::new());
    let mut error = io::ErrorKind::AddrNotAvailable.into();
    loop {
        attempts.extend(untried.next().map(TcpStream::connect));
        match timeout(NEXT_ADDRESS, attempts.next()).await {
            Ok(Some(Ok(tcp))) => return Ok(tcp),
            Ok(Some(Err(failed))) => error = failed,
            Ok(None) => return Err(error),
            Err(_) => {}
        }
    }
}

/// Has the operating system end the connection when the other side has vanished.
pub(crate) fn keep_alive(tcp: &TcpStream) -> io::Result<()> {
    let probes = socket2::TcpKeepalive::new()
        .with_time(KEEP_ALIVE)
        .with_interval(KEEP_ALIVE);
    tcp.set_nodelay(true)?;
    socket2::SockRef::from(tcp).set_tcp_keepalive(&probes)
}

/// A connection between two replicas.
pub enum PeerStream {
    /// Unencrypted; neither side has proved that it knows the secret.
    Plain(TcpStream),
    /// Encrypted; both sides know the secret.
    Encrypted(Box<TlsStream<TcpStream>>),
    /// Carried by a simulated network.
    Simulated(DuplexStream),
}

impl PeerStream {
    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(tcp) => Some(tcp),
            Self::Encrypted(tls) => Some(tls.get_ref().0),
            Self::Simulated(_) => None,
        }
    }

    /// Has the connection end, too, when the other side does not acknowledge data within twice [`KEEP_ALIVE`].
    ///
    /// # Errors
    /// The connection has ended.
    pub(crate) fn impatient(self) -> io::Result<Self> {
        if let Some(tcp) = self.tcp() {
            socket2::SockRef::from(tcp).set_tcp_user_timeout(Some(2 * KEEP_ALIVE))?;
        }
        Ok(self)
    }

    /// The own address and the address of the other side.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn addresses(&self) -> io::Result<(SocketAddr, SocketAddr)> {
        let tcp = self.tcp().ok_or(io::ErrorKind::Unsupported)?;
        Ok((tcp.local_addr()?, tcp.peer_addr()?))
    }
}

/// Does the same with each kind of connection.
macro_rules! with {
    ($stream:ident, $io:ident => $do:expr) => {
        match $stream.get_mut() {
            Self::Plain($io) => $do,
            Self::Encrypted($io) => $do,
            Self::Simulated($io) => $do,
        }
    };
}

impl AsyncRead for PeerStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        with!(self, io => Pin::new(io).poll_read(cx, buf))
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        with!(self, io => Pin::new(io).poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        with!(self, io => Pin::new(io).poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(io) => io.is_write_vectored(),
            Self::Encrypted(io) => io.is_write_vectored(),
            Self::Simulated(io) => io.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with!(self, io => Pin::new(io).poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with!(self, io => Pin::new(io).poll_shutdown(cx))
    }
}

impl tonic::transport::server::Connected for PeerStream {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}
