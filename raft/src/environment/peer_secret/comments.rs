//! Comments in the file of secrets. Older programs take them for secrets and show the first line, so a set may depend on its comment
//! until the upgrade is finalized.
//!
//! A client first asks for a real secret, with [`NO_COMMENT`] among its protocols. If it does not know that secret, it connects again
//! without asking. A server certainly accepts the key that it shows. But a client chooses its own key before it sees that one, and
//! is not told of a refusal within the handshake. So it also connects again if the two keys differ.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use rustls::client::AlwaysResolvesClientRawPublicKeys;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, ServerConfig};

use super::keys::Known;

/// No protocol, but a request to the server. An older program ignores it.
pub const NO_COMMENT: &[u8] = b"raftmq-no-comment";

/// How far a replica accepts the comments of its file. It only advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CommentUse {
    /// No store has said anything yet. Only servers may show a comment.
    Unknown,
    /// The replica began empty. It accepts comments and shows none, so two such replicas form no set by a comment.
    Accepted,
    /// The set may depend on a comment, so the replica shows its first line to a client that asks for nothing else.
    Shown,
    /// The set has ended the use of comments.
    Ended,
}

/// How a client with comments in its file connects. It makes three attempts at most.
#[derive(Clone, Copy)]
pub struct Attempt {
    asks_for_secret: bool,
    /// The place of the key that a server has shown. None: the client shows its first secret.
    key: Option<usize>,
}

impl Attempt {
    pub const FIRST: Self = Self {
        asks_for_secret: true,
        key: None,
    };

    /// Learns from a handshake. True: the client has to connect again.
    pub fn adapt(&mut self, known: &Known) -> bool {
        match known.of_server() {
            _ if self.key.is_some() => false,
            Some(0) => false,
            Some(place) => self.key.replace(place).is_none(),
            None => std::mem::take(&mut self.asks_for_secret),
        }
    }
}

/// The keys of the comments, and their use.
pub struct Comments {
    /// Those of the secrets, then those of the comments.
    keys: Vec<Arc<CertifiedKey>>,
    secrets: usize,
    /// The servers for [`CommentUse::Accepted`] and [`CommentUse::Shown`].
    servers: [Arc<ServerConfig>; 2],
    stage: AtomicU8,
}

impl Comments {
    /// `server` makes the settings of a server that accepts some keys and shows one.
    pub fn new<E>(
        secrets: &[Arc<CertifiedKey>],
        comments: &[Arc<CertifiedKey>],
        begins_with_comment: bool,
        server: impl Fn(Arc<Known>, Arc<dyn ResolvesServerCert>) -> Result<Arc<ServerConfig>, E>,
    ) -> Result<Self, E> {
        let keys = [secrets, comments].concat();
        let showing = |first_line: &Arc<CertifiedKey>| {
            let (secret, first_line) = (secrets[0].clone(), first_line.clone());
            server(
                Known::new(keys.clone()),
                Arc::new(AsAsked { secret, first_line }),
            )
        };
        let first_line = comments.first().filter(|_| begins_with_comment);
        Ok(Self {
            servers: [
                showing(&secrets[0])?,
                showing(first_line.unwrap_or(&secrets[0]))?,
            ],
            secrets: secrets.len(),
            keys,
            stage: AtomicU8::new(CommentUse::Unknown as u8),
        })
    }

    pub fn stage(&self) -> CommentUse {
        use CommentUse::{Accepted, Ended, Shown, Unknown};
        [Unknown, Accepted, Shown, Ended][usize::from(self.stage.load(Ordering::Acquire))]
    }

    pub fn advance(&self, to: CommentUse) {
        self.stage.fetch_max(to as u8, Ordering::AcqRel);
    }

    /// Whether the file has a comment that a server may show.
    pub fn are_accepted(&self) -> bool {
        self.keys.len() > self.secrets && self.stage() != CommentUse::Ended
    }

    /// The server that accepts comments. None: callers need a real secret.
    pub fn server(&self) -> Option<&Arc<ServerConfig>> {
        match self.stage() {
            _ if !self.are_accepted() => None,
            CommentUse::Accepted => Some(&self.servers[0]),
            CommentUse::Shown => Some(&self.servers[1]),
            CommentUse::Unknown | CommentUse::Ended => None,
        }
    }

    /// The settings of one connection on which the server may show a comment, and its keys for [`Self::note`].
    pub fn client(
        &self,
        usual: &ClientConfig,
        attempt: Attempt,
    ) -> (Arc<ClientConfig>, Arc<Known>) {
        let (mut config, known) = (usual.clone(), Known::new(self.keys.clone()));
        config.dangerous().set_certificate_verifier(known.clone());
        let shown = self.keys[attempt.key.unwrap_or(0)].clone();
        config.client_auth_cert_resolver = Arc::new(AlwaysResolvesClientRawPublicKeys::new(shown));
        config
            .alpn_protocols
            .retain(|name| attempt.asks_for_secret || name != NO_COMMENT);
        (Arc::new(config), known)
    }

    /// Learns from a finished handshake. An empty replica whose set depends on a comment has to show it, too.
    pub fn note(&self, known: &Known) {
        let is_comment = known.of_server().is_some_and(|place| place >= self.secrets);
        if is_comment && self.stage() == CommentUse::Accepted {
            self.advance(CommentUse::Shown);
        }
    }
}

#[derive(Debug)]
struct AsAsked {
    secret: Arc<CertifiedKey>,
    first_line: Arc<CertifiedKey>,
}

impl ResolvesServerCert for AsAsked {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut protocols = hello.alpn().into_iter().flatten();
        match protocols.any(|name| name == NO_COMMENT) {
            true => Some(self.secret.clone()),
            false => Some(self.first_line.clone()),
        }
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }
}
