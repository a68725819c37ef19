//! The secret of a set: replicas prove to each other that they know it, and encrypt their connections.
//!
//! A key pair is derived from the secret (HKDF, RFC 5869). Connections between replicas use TLS 1.3. *Each* side shows
//! the public key (RFC 7250) and proves that it has the private one. A caller without the secret is refused, recorded
//! calls cannot be repeated, and there are no certificates to make or renew.
//!
//! The secrets are the lines of a file, so that a secret can be changed while the set serves: a replica uses the first
//! one, and accepts every one. A line that begins with `#` is a comment ([`comments`]).

mod comments;
mod keys;

use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use raftmq_proto::raft::SecretLines;
use raftmq_remoting::settings_text::{MIN_SECRET, SecretFile, count_secrets};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::pki_types::ServerName;
use rustls::server::{AlwaysResolvesServerRawPublicKeys, ResolvesServerCert};
use rustls::version::TLS13;
use rustls::{ClientConfig, Error, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tonic::codegen::Service;
use tonic::codegen::http::Uri;

pub use self::comments::CommentUse;
use self::comments::{Attempt, Comments, NO_COMMENT};
use self::keys::{Known, key_pair};
use super::peer_stream::{Accepted, PeerStream, Purpose, dial, plain};

/// Time in which each side has to prove that it knows the secret. An overloaded machine needs seconds.
pub const HANDSHAKE: Duration = Duration::from_secs(5);
/// Secrets in the file at most.
const MAX_SECRETS: usize = 8;

/// The secrets of a set, as keys for TLS. Clones share them.
#[derive(Clone)]
pub struct PeerSecret(Arc<Keys>);

#[derive(Clone)]
struct Keys {
    calls: Arc<ClientConfig>,
    entries: Arc<ClientConfig>,
    clients: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    comments: Arc<Comments>,
    /// The public keys of the secrets.
    public: Vec<Vec<u8>>,
    lines: SecretLines,
    required: bool,
}

impl std::fmt::Debug for PeerSecret {
    /// Shows nothing of the secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PeerSecret {{ required: {} }}", self.0.required)
    }
}

impl PeerSecret {
    /// Reads the secrets of a set. Unless they are `required`, replicas without a secret are accepted, too.
    ///
    /// # Errors
    /// A sentence for the operator: the file cannot be read, or has no good secret.
    pub fn from_file(path: &Path, required: bool) -> Result<Self, String> {
        let failed = |why: &dyn std::fmt::Display| format!("{}: {why}", path.display());
        let file = SecretFile::read(path).map_err(|e| failed(&e))?;
        Self::of_file(&file, required).map_err(|e| failed(&e))
    }

    /// From the secrets themselves. Empty ones are ignored.
    ///
    /// # Errors
    /// A sentence for the operator.
    pub fn new(secrets: &[&str], required: bool) -> Result<Self, String> {
        let secrets = secrets.iter().filter(|s| !s.is_empty());
        let file = SecretFile {
            secrets: secrets.map(|s| (*s).to_owned()).collect(),
            comments: Vec::new(),
            begins_with_comment: false,
            has_only_comments: false,
        };
        Self::of_file(&file, required)
    }

    fn of_file(file: &SecretFile, required: bool) -> Result<Self, String> {
        let secrets: Vec<&str> = file.secrets.iter().map(String::as_str).collect();
        if !(1..=MAX_SECRETS).contains(&count_secrets(&secrets)) {
            return Err(format!("expected 1 to {MAX_SECRETS} secrets, one a line"));
        }
        if secrets.iter().any(|secret| secret.len() < MIN_SECRET) {
            return Err(format!(
                "a secret has at least {MIN_SECRET} characters; `head -c 32 /dev/urandom | base64` makes a good one"
            ));
        }
        let unusable = |e: Error| format!("the key cannot be used: {e}");
        let key_pairs = |lines: &[String]| {
            let keys = lines.iter().map(|line| key_pair(line));
            keys.collect::<Result<Vec<_>, _>>().map_err(unusable)
        };
        let (keys, of_comments) = (key_pairs(&file.secrets)?, key_pairs(&file.comments)?);
        let (shown, known) = (keys[0].clone(), Known::new(keys.clone()));
        let client = |purpose: Purpose| {
            let builder = ClientConfig::builder_with_provider(known.provider.clone())
                .with_protocol_versions(&[&TLS13])?;
            let mut config = builder
                .dangerous()
                .with_custom_certificate_verifier(known.clone())
                .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
                    shown.clone(),
                )));
            config.alpn_protocols = vec![purpose.name().to_vec()];
            if !file.has_only_comments {
                config.alpn_protocols.push(NO_COMMENT.to_vec());
            }
            config.enable_sni = false;
            // Each connection proves the secret again. So a removed secret ends with its connections.
            config.resumption = Resumption::disabled();
            Ok(Arc::new(config))
        };
        let server = |known: Arc<Known>, shown: Arc<dyn ResolvesServerCert>| {
            let mut server = ServerConfig::builder_with_provider(known.provider.clone())
                .with_protocol_versions(&[&TLS13])
                .map_err(unusable)?
                .with_client_cert_verifier(known)
                .with_cert_resolver(shown);
            // The first one that the caller knows, too, is used.
            server.alpn_protocols = Vec::from(Purpose::ALL.map(|purpose| purpose.name().to_vec()));
            server.send_tls13_tickets = 0;
            Ok::<_, String>(Arc::new(server))
        };
        let comments = Comments::new(&keys, &of_comments, file.begins_with_comment, server)?;
        let public = keys.iter().flat_map(|key| &key.cert);
        let public = Vec::from_iter(public.map(|key| key.to_vec()));
        let real = public.iter().filter(|_| !file.has_only_comments);
        Ok(Self(Arc::new(Keys {
            calls: client(Purpose::Calls).map_err(unusable)?,
            entries: client(Purpose::Entries).map_err(unusable)?,
            clients: client(Purpose::Clients).map_err(unusable)?,
            server: server(
                known.clone(),
                Arc::new(AlwaysResolvesServerRawPublicKeys::new(shown.clone())),
            )?,
            comments: Arc::new(comments),
            lines: SecretLines {
                secrets: real.map(|key| key.clone().into()).collect(),
                has_comments: file.has_only_comments || !file.comments.is_empty(),
            },
            public,
            required,
        })))
    }

    /// What the other members may know about the file.
    pub(crate) fn lines(&self) -> &SecretLines {
        &self.0.lines
    }

    pub(crate) fn comment_use(&self) -> CommentUse {
        self.0.comments.stage()
    }

    /// Changes the use of comments, for all clones. It never goes back.
    pub(crate) fn advance_comment_use(&self, to: CommentUse) {
        self.0.comments.advance(to);
    }

    /// Whether replicas without a secret are refused.
    pub fn is_required(&self) -> bool {
        self.0.required
    }

    /// Whether a caller that one of them accepts is accepted by the other one, too.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let (own, others) = (&self.0.public, &other.0.public);
        let equal = own.iter().all(|key| others.contains(key))
            && others.iter().all(|key| own.contains(key));
        equal && self.0.required == other.0.required
    }

    /// Connects to the peer port of another replica of a set. If the secret is not required, the connection may be
    /// unencrypted: the other replica may have no secret yet.
    ///
    /// # Errors
    /// The other replica does not answer, or does not know the secret.
    pub fn connect<'a>(
        &'a self,
        addr: &'a str,
        purpose: Purpose,
        set: &'a str,
    ) -> BoxFuture<'a, io::Result<PeerStream>> {
        Box::pin(connect(Some(self), addr, purpose, set, HANDSHAKE))
    }

    /// None: the server has shown a key that calls for the changed `attempt`.
    async fn handshake(
        &self,
        tcp: TcpStream,
        (purpose, set): (Purpose, &str),
        attempt: &mut Attempt,
    ) -> io::Result<Option<PeerStream>> {
        let usual = match purpose {
            Purpose::Calls => &self.0.calls,
            Purpose::Entries => &self.0.entries,
            Purpose::Clients => &self.0.clients,
        };
        let comments = &self.0.comments;
        let lenient = comments
            .are_accepted()
            .then(|| comments.client(usual, *attempt));
        let config = lenient.as_ref().map_or(usual, |(config, _)| config);
        // TLS wants a name. A raw public key has none, so it is not checked.
        let name = ServerName::try_from("replica").map_err(io::Error::other)?;
        let connected = TlsConnector::from(config.clone()).connect(name, tcp).await;
        if let Some((_, known)) = &lenient {
            if attempt.adapt(known) {
                return Ok(None);
            }
            if connected.is_ok() {
                comments.note(known);
            }
        }
        let mut tls = connected?;
        if purpose == Purpose::Clients {
            send_name(&mut tls, set).await?;
        }
        Ok(Some(PeerStream::Encrypted(Box::new(tls.into()))))
    }

    /// The other side of [`Self::connect`].
    ///
    /// # Errors
    /// The caller did not prove that it knows the secret.
    pub(crate) async fn accept(&self, tcp: TcpStream) -> io::Result<Accepted> {
        /// How TLS begins: a handshake record.
        const HANDSHAKE: u8 = 0x16;
        let mut first = [0];
        if !self.0.required {
            tcp.peek(&mut first).await?;
            if first[0] != HANDSHAKE {
                return plain(tcp).await;
            }
        }
        let server = self.0.comments.server().unwrap_or(&self.0.server);
        let mut tls = TlsAcceptor::from(server.clone()).accept(tcp).await?;
        let protocol = tls.get_ref().1.alpn_protocol();
        let mut purposes = Purpose::ALL.into_iter();
        let purpose = purposes.find(|purpose| protocol == Some(purpose.name()));
        let purpose = purpose.unwrap_or(Purpose::Calls);
        let set = match purpose {
            Purpose::Clients => Some(read_name(&mut tls).await?),
            _ => None,
        };
        Ok(Accepted {
            stream: PeerStream::Encrypted(Box::new(tls.into())),
            purpose,
            set,
        })
    }
}

/// As [`PeerSecret::connect`], also without a secret. The look-up of the name, TCP and the handshake each have their own
/// time limit.
pub(crate) async fn connect(
    peer_secret: Option<&PeerSecret>,
    addr: &str,
    purpose: Purpose,
    set: &str,
    tcp_timeout: Duration,
) -> io::Result<PeerStream> {
    let mut tcp = dial(addr, tcp_timeout).await?;
    let Some(secret) = peer_secret else {
        return Ok(PeerStream::Plain(tcp));
    };
    let mut attempt = Attempt::FIRST;
    let connected = loop {
        let handshake = secret.handshake(tcp, (purpose, set), &mut attempt);
        match timeout(HANDSHAKE, handshake).await?.transpose() {
            Some(connected) => break connected,
            None => tcp = dial(addr, tcp_timeout).await?,
        }
    };
    match connected {
        Ok(stream) => Ok(stream),
        Err(_) if !secret.0.required && purpose != Purpose::Clients => {
            dial(addr, tcp_timeout).await.map(PeerStream::Plain)
        }
        Err(e) => Err(io::Error::new(
            e.kind(),
            format!("the replica did not prove that it belongs to this set: {e}"),
        )),
    }
}

async fn send_name(to: &mut (impl AsyncWrite + Unpin), set: &str) -> io::Result<()> {
    let length = u8::try_from(set.len());
    let length = length.map_err(|_| io::Error::other("the name of the set is too long"))?;
    to.write_all(&[&[length], set.as_bytes()].concat()).await?;
    to.flush().await
}

async fn read_name(from: &mut (impl AsyncRead + Unpin)) -> io::Result<String> {
    let mut name = vec![0; usize::from(from.read_u8().await?)];
    from.read_exact(&mut name).await?;
    String::from_utf8(name).map_err(io::Error::other)
}

/// Connects to one replica's peer port, for tonic.
pub struct PeerConnector {
    peer_secret: Option<PeerSecret>,
    addr: String,
    tcp_timeout: Duration,
}

impl PeerConnector {
    pub(crate) fn new(peer_secret: Option<&PeerSecret>, addr: &str, tcp_timeout: Duration) -> Self {
        Self {
            peer_secret: peer_secret.cloned(),
            addr: addr.to_owned(),
            tcp_timeout,
        }
    }
}

impl Service<Uri> for PeerConnector {
    type Response = TokioIo<PeerStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (peer_secret, addr) = (self.peer_secret.clone(), self.addr.clone());
        let tcp_timeout = self.tcp_timeout;
        Box::pin(async move {
            // Each call names its set.
            let connected =
                connect(peer_secret.as_ref(), &addr, Purpose::Calls, "", tcp_timeout).await;
            connected.map(TokioIo::new)
        })
    }
}
