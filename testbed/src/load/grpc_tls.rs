//! Connects a gRPC channel with the TLS settings of the remoting clients.

use std::io;
use std::task::{Context, Poll};

use hyper_util::rt::TokioIo;
use raftmq_client::ClientTls;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::codegen::{BoxFuture, Service};
use tonic::transport::Uri;

pub struct TlsConnector(pub ClientTls);

impl Service<Uri> for TlsConnector {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, io::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let tls = self.0.clone();
        Box::pin(async move {
            let addr = uri.authority().ok_or(io::ErrorKind::InvalidInput)?;
            tls.connect_http2(addr.as_str()).await.map(TokioIo::new)
        })
    }
}
