//! The client's side of TLS.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::certificates::{certificates, failed, private_key, roots};
use super::crypto;
use super::reload::Reloaded;
use crate::stream::{Connector, Stream};

/// How a client speaks TLS. Clones share it.
#[derive(Clone)]
pub struct ClientTls(Arc<Reloaded<ClientConfig>>);

impl std::fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClientTls")
    }
}

impl ClientTls {
    /// `trusted` is a PEM file with the certificates that have signed those of servers. Without it every certificate is accepted, as by
    /// RocketMQ's clients: then nobody can listen, and the server may be anybody. `own` are the files of a certificate and its key for
    /// servers that ask for one.
    ///
    /// # Errors
    /// A sentence: a file cannot be used.
    pub fn new(trusted: Option<&Path>, own: Option<(&Path, &Path)>) -> Result<Self, String> {
        let trusted = trusted.map(Path::to_owned);
        let own = own.map(|(certificate, key)| (certificate.to_owned(), key.to_owned()));
        let pair = own.iter().flat_map(|(one, other)| [one, other]);
        let files = trusted.iter().chain(pair).cloned().collect();
        let make = move || {
            let own = own.as_ref().map(|(one, other)| (&**one, &**other));
            client_config(trusted.as_deref(), own)
        };
        Ok(Self(Arc::new(Reloaded::new(files, make)?)))
    }

    /// Opens a connection for a caller that writes remoting frames itself.
    ///
    /// # Errors
    /// The server cannot be reached, or the handshake fails.
    pub async fn connect(&self, addr: &str) -> io::Result<TlsStream<TcpStream>> {
        handshake(self.0.get(), addr, |_| Ok(())).await
    }

    /// Makes connections with it.
    pub fn connector(self) -> Connector {
        self.connector_with(|_| Ok(()))
    }

    /// As [`Self::connector`]. `configure` sets options of each socket.
    pub fn connector_with(self, configure: fn(&TcpStream) -> io::Result<()>) -> Connector {
        Arc::new(move |addr| {
            let config = self.0.get();
            Box::pin(async move {
                let io = handshake(config, &addr, configure).await?;
                let (tcp, _) = io.get_ref();
                let (local, remote) = (tcp.local_addr()?, tcp.peer_addr()?);
                Ok(Stream::other(io, local, remote))
            })
        })
    }

    /// Opens a connection for gRPC, which a server recognises by its ALPN protocol.
    ///
    /// # Errors
    /// The server cannot be reached, or the handshake fails.
    pub async fn connect_http2(&self, addr: &str) -> io::Result<TlsStream<TcpStream>> {
        let mut config = ClientConfig::clone(&self.0.get());
        config.alpn_protocols = vec![b"h2".to_vec()];
        handshake(Arc::new(config), addr, |_| Ok(())).await
    }
}

async fn handshake(
    config: Arc<ClientConfig>,
    addr: &str,
    configure: fn(&TcpStream) -> io::Result<()>,
) -> io::Result<TlsStream<TcpStream>> {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let host = host.trim_matches(['[', ']']).to_owned();
    let bad = |e| io::Error::new(io::ErrorKind::InvalidInput, e);
    let name = ServerName::try_from(host).map_err(bad)?;
    let tcp = TcpStream::connect(addr).await?;
    tcp.set_nodelay(true)?;
    configure(&tcp)?;
    TlsConnector::from(config).connect(name, tcp).await
}

fn client_config(
    trusted: Option<&Path>,
    own: Option<(&Path, &Path)>,
) -> Result<ClientConfig, String> {
    let versions =
        ClientConfig::builder_with_provider(crypto()).with_safe_default_protocol_versions();
    let builder = versions.map_err(|e| e.to_string())?;
    let builder = match trusted {
        Some(path) => builder.with_root_certificates(roots(path)?),
        None => builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate(crypto()))),
    };
    match own {
        Some((certificate, key)) => builder
            .with_client_auth_cert(certificates(certificate)?, private_key(key)?)
            .map_err(|e| failed(key, &e)),
        None => Ok(builder.with_no_client_auth()),
    }
}

/// Accepts every certificate whose key the server has.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(
            message,
            cert,
            dss,
            &self.0.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(
            message,
            cert,
            dss,
            &self.0.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
