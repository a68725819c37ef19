//! Passes a client's connection to a replica in another process, byte by byte. So TLS and signatures reach that replica intact.
//!
//! The connection goes to the replica's own client port, where none is ever passed on, so there are no loops. Its PROXY header
//! names the set, and the replica must accept that first: its address may belong to another set by now.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{select_ok, try_join};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, copy_buf, sink};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::entrance::RELAY_ACCEPTED;
use super::proxy_protocol;

/// Head start of each replica over the next one. A silent machine delays a client by no more.
const HEAD_START: Duration = Duration::from_millis(100);
/// Longest time to find a replica. Clients wait 3 s for their first response.
const CONNECT: Duration = Duration::from_secs(2);
/// An idle connection to the replica is probed this often, so it ends soon after a restart of that machine.
const PROBE: Duration = Duration::from_secs(1);
/// Time after which an idle connection of a client is probed.
const CLIENT_PROBE: Duration = Duration::from_secs(60);
/// Bytes of the buffer for each direction.
const BUFFER: usize = 16 << 10;

/// A connection to the first of these replicas that accepts the client for the set.
pub(super) async fn connect(
    replicas: &[String],
    client: SocketAddr,
    index: u16,
    set: &str,
) -> Option<TcpStream> {
    let header = &proxy_protocol::for_set(client, index, set).ok()?;
    let attempts = replicas.iter().zip(0..).map(|(addr, nth)| {
        Box::pin(async move {
            sleep(HEAD_START * nth).await;
            offer(addr, header).await
        })
    });
    let attempts: Vec<_> = attempts.collect();
    if attempts.is_empty() {
        return None;
    }
    let (replica, _) = timeout(CONNECT, select_ok(attempts)).await.ok()?.ok()?;
    Some(replica)
}

/// A connection of `mqproxy` to a broker that knows the client's address, and so can apply `protectedMode`.
///
/// # Errors
/// The broker cannot be reached, or is too old for that.
pub async fn connect_for(client: SocketAddr, broker: &str) -> io::Result<TcpStream> {
    offer(broker, &proxy_protocol::for_mqproxy(client)?).await
}

async fn offer(addr: &str, header: &[u8]) -> io::Result<TcpStream> {
    let mut replica = TcpStream::connect(addr).await?;
    replica.set_nodelay(true)?;
    let socket = SockRef::from(&replica);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(PROBE).with_interval(PROBE))?;
    replica.write_all(header).await?;
    match replica.read_u8().await? {
        RELAY_ACCEPTED => Ok(replica),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Changes when this process stops, to the time for which responses are still passed on.
pub(super) struct Stop(pub watch::Receiver<Duration>);

impl Stop {
    /// Resolves at the stop, with the time for the last responses.
    pub async fn begun(&self) -> Duration {
        let mut time = self.0.clone();
        // Without a sender the process has ended.
        let _ = time.changed().await;
        *time.borrow()
    }

    fn has_begun(&self) -> bool {
        self.0.has_changed().unwrap_or(true)
    }
}

/// Copies until both sides have closed, the replica's machine is `silent`, or this process stops.
///
/// After a failure the client gets a reset: some fail their waiting requests only then. The replica gets one only if this
/// process ends, and then keeps the client in its groups.
pub(super) async fn copy(
    client: &mut TcpStream,
    replica: &mut TcpStream,
    silent: impl Future<Output = ()>,
    stop: &Stop,
) -> io::Result<()> {
    // Ends the connection of a client that has vanished after the replica closed its side.
    let keepalive = TcpKeepalive::new().with_time(CLIENT_PROBE);
    SockRef::from(&*client).set_tcp_keepalive(&keepalive)?;
    client.set_zero_linger()?;
    replica.set_zero_linger()?;
    let ((mut from_client, mut to_client), (mut from_replica, mut to_replica)) =
        (client.split(), replica.split());
    let requests = async {
        tokio::select! {
            biased;
            _ = stop.begun() => discard(&mut from_client).await,
            copied = copy_to_end(&mut from_client, &mut to_replica) => copied,
        }
    };
    let responses = copy_to_end(&mut from_replica, &mut to_client);
    let copied = tokio::select! {
        copied = try_join(requests, responses) => copied.map(drop),
        () = silent => Err(io::Error::new(io::ErrorKind::TimedOut, "the replica's machine is silent")),
        () = async { sleep(stop.begun().await).await } => Ok(()),
    };
    if !stop.has_begun() {
        // It may be closed already.
        let _ = to_replica.shutdown().await;
        SockRef::from(to_replica.as_ref()).set_linger(None)?;
    }
    copied?;
    SockRef::from(to_client.as_ref()).set_linger(None)?;
    if stop.has_begun() {
        let _ = to_client.shutdown().await;
        let _ = timeout(stop.begun().await, discard(&mut from_client)).await;
    }
    Ok(())
}

async fn copy_to_end(from: &mut ReadHalf<'_>, to: &mut WriteHalf<'_>) -> io::Result<()> {
    copy_buf(&mut BufReader::with_capacity(BUFFER, from), to).await?;
    to.shutdown().await
}

/// Reads until the client closes. The kernel resets a connection that is closed with unread bytes, and drops unsent responses.
async fn discard(from: &mut ReadHalf<'_>) -> io::Result<()> {
    tokio::io::copy(from, &mut sink()).await.map(drop)
}
