//! The server's side of TLS.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::{
    ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier,
};
use rustls::sign::CertifiedKey;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::certificates::{load, roots, self_signed};
use super::reload::Reloaded;
use super::{ClientCertificates, HANDSHAKE_TIME, crypto, validity};
use crate::clock::machine_ms;

/// What a server shows to clients, and what it asks of them. The paths are those of PEM files. Empty: there is no such file.
#[derive(Clone, Debug, Default)]
pub struct TlsOptions {
    pub certificate: String,
    pub key: String,
    pub clients: ClientCertificates,
    /// The certificates that have signed those of clients.
    pub trusted: String,
    /// The name in a certificate that the server makes for itself.
    pub host: String,
    /// The protocols that clients can ask for (ALPN).
    pub protocols: &'static [&'static str],
}

/// How a server speaks TLS. Clones share it.
#[derive(Clone)]
pub struct ServerTls {
    config: Arc<Reloaded<ServerConfig>>,
    expiry: Arc<Mutex<Option<i64>>>,
}

impl ServerTls {
    /// With these files. Without a certificate it makes one.
    ///
    /// # Errors
    /// A sentence: the files cannot be used.
    pub fn new(options: TlsOptions) -> Result<Self, String> {
        let own = match options.certificate.is_empty() {
            true => Some(Arc::new(self_signed(&options.host)?)),
            false => None,
        };
        let files = [&options.certificate, &options.key, &options.trusted];
        let named = files.into_iter().filter(|path| !path.is_empty());
        let files = named.map(PathBuf::from).collect();
        let expiry: Arc<Mutex<Option<i64>>> = Arc::default();
        let current = expiry.clone();
        let config = Reloaded::new(files, move || {
            if let Some(own) = &own {
                return options.config(own.clone());
            }
            let shown = load(options.certificate.as_ref(), options.key.as_ref())?;
            let new = shown.cert.first().and_then(validity::expiry);
            // The comparison with the old date lets a machine with a wrong clock take a renewal.
            if new.is_some_and(|end| end < machine_ms() / 1000) && new < *current.lock() {
                return Err(format!("{} has expired", options.certificate));
            }
            let config = options.config(Arc::new(shown))?;
            *current.lock() = new;
            Ok(config)
        })?;
        Ok(Self {
            config: Arc::new(config),
            expiry,
        })
    }

    /// Returns when the certificate for new connections expires, in seconds since 1970. A generated one does not.
    pub fn expiry(&self) -> Option<i64> {
        // This reloads changed files.
        self.config.get();
        *self.expiry.lock()
    }

    /// The server's side of a handshake.
    ///
    /// # Errors
    /// It failed, or took too long.
    pub async fn accept<T: AsyncRead + AsyncWrite + Unpin>(
        &self,
        tcp: T,
    ) -> io::Result<TlsStream<T>> {
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake takes too long");
        let acceptor = TlsAcceptor::from(self.config.get());
        let done = timeout(HANDSHAKE_TIME, acceptor.accept(tcp)).await;
        done.map_err(late)?
    }
}

impl TlsOptions {
    fn config(&self, shown: Arc<CertifiedKey>) -> Result<ServerConfig, String> {
        let versions =
            ServerConfig::builder_with_provider(crypto()).with_safe_default_protocol_versions();
        let builder = versions.map_err(|e| e.to_string())?;
        let builder = match self.clients {
            ClientCertificates::None => builder.with_no_client_auth(),
            wanted => {
                let trusted = Arc::new(roots(self.trusted.as_ref())?);
                let verifier = WebPkiClientVerifier::builder_with_provider(trusted, crypto());
                let verifier = match wanted {
                    ClientCertificates::Optional => verifier.allow_unauthenticated(),
                    _ => verifier,
                };
                let verifier = verifier.build();
                builder.with_client_cert_verifier(verifier.map_err(|e| e.to_string())?)
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(OneCertificate(shown)));
        let protocols = self.protocols.iter().map(|name| name.as_bytes().to_vec());
        config.alpn_protocols = protocols.collect();
        if self.clients != ClientCertificates::None {
            // A resumed session shows no certificate, and the one of its start may have expired.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(config)
    }
}

/// The certificate that every client is shown.
#[derive(Debug)]
struct OneCertificate(Arc<CertifiedKey>);

impl ResolvesServerCert for OneCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }
}
