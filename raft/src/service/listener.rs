//! Opens a peer port, and gives each call to the set that it names.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use raftmq_proto::raft::peer_server::PeerServer;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;

use crate::environment::peer_stream::KEEP_ALIVE;
use crate::service::incoming::incoming;
use crate::service::peer_server::{Others, PeerService, SetLister};
use crate::service::ports::{Listener, Port};
use crate::wire::dial::MAX_MESSAGE;
use crate::wire::{SET, in_ascii};

/// Bytes of an HTTP/2 frame: entries are read in few pieces. With the default of 16 KiB each piece costs a system call on
/// both sides.
const MAX_FRAME: u32 = 1024 * 1024;
/// Calls that a replica has begun and given up before they were served. After a pause that may be all calls that were under
/// way. With more, the connection is closed.
const MAX_GIVEN_UP: usize = 4096;
/// Connections that wait to be accepted.
const BACKLOG: u32 = 1024;

/// Opens the address of a port, on the present runtime.
///
/// # Errors
/// Another program uses it.
pub fn open(port: Port) -> io::Result<Listener> {
    let listener = bind(port.addr)?;
    let (close, closing) = watch::channel(false);
    let (accepting, incoming) = incoming(listener, port.clone(), closing);
    let addr = port.addr;
    let server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .initial_stream_window_size(Some(16 * 1024 * 1024))
        .initial_connection_window_size(Some(32 * 1024 * 1024))
        .max_frame_size(Some(MAX_FRAME))
        .http2_max_pending_accept_reset_streams(Some(MAX_GIVEN_UP))
        .add_service(Calls(port))
        // When no more connections can come, the present ones are told to end.
        .serve_with_incoming_shutdown(incoming, std::future::pending());
    tokio::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!(%addr, %error, "the peer port has ended");
        }
    });
    Ok(Listener { close, accepting })
}

/// Listens at an address that a former run may have just left.
pub fn bind(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = match addr {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(addr)?;
    socket.listen(BACKLOG)
}

/// The calls to one set.
pub fn calls_to(set: PeerService) -> PeerServer<PeerService> {
    PeerServer::new(set)
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE)
}

/// The calls to all sets behind a port.
#[derive(Clone)]
struct Calls(Port);

impl NamedService for Calls {
    const NAME: &'static str = <PeerServer<PeerService> as NamedService>::NAME;
}

impl Service<http::Request<Body>> for Calls {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let name = request.headers().get(SET).and_then(|set| set.to_str().ok());
        let path = request.uri().path();
        let found = match path.ends_with("/RunEnded") || path.ends_with("/Probe") {
            true => self.0.any(),
            false => self.0.find(name),
        };
        if name.is_none() {
            let port = self.0.clone();
            let find = move |set: &str| Some(port.find(Some(&in_ascii(set))).ok()?.peers.clone());
            request.extensions_mut().insert(Others(Arc::new(find)));
            let port = self.0.clone();
            let lister = SetLister(Arc::new(move |ask| port.list_sets(ask)));
            request.extensions_mut().insert(lister);
        }
        match found {
            Ok(set) => calls_to(set.peers.clone()).call(request),
            Err(status) => Box::pin(std::future::ready(Ok(status.into_http()))),
        }
    }
}
