//! TLS on connections, for servers and clients.
//!
//! Certificates and keys come from PEM files, which may change while a process runs. A server without files makes a certificate that nobody
//! has signed. Such a certificate protects from eavesdroppers. It does not protect from somebody who takes the server's place. RocketMQ's
//! clients that speak TLS by default do not check certificates.

mod certificates;
mod client;
mod entrance;
mod reload;
mod server;
mod validity;

use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{CryptoProvider, ring};

pub use certificates::client_name;
pub use client::ClientTls;
pub use entrance::TlsEntrance;
pub use server::{ServerTls, TlsOptions};
pub use validity::verify_certificate;

/// The first byte of a TLS connection: a handshake record.
pub const HANDSHAKE: u8 = 0x16;
/// Time for a handshake.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);

/// Whether clients may, or have to, speak TLS (`tls.server.mode`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    Disabled,
    /// As they like.
    #[default]
    Permissive,
    Enforcing,
}

impl std::str::FromStr for TlsMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "disabled" => Ok(Self::Disabled),
            "permissive" => Ok(Self::Permissive),
            "enforcing" => Ok(Self::Enforcing),
            _ => Err("disabled, permissive or enforcing".to_owned()),
        }
    }
}

impl std::fmt::Display for TlsMode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Disabled => "disabled",
            Self::Permissive => "permissive",
            Self::Enforcing => "enforcing",
        })
    }
}

/// The crypto provider of all connections. `ring` is marked as deprecated because it has no keys that withstand quantum computers.
#[allow(deprecated)]
pub fn crypto() -> Arc<CryptoProvider> {
    // The provider's own order begins with P-384, which costs a server milliseconds of each handshake.
    Arc::new(CryptoProvider {
        kx_groups: vec![X25519, SECP256R1, SECP384R1],
        ..ring::default_provider()
    })
}

/// Whether clients that speak TLS show a certificate of their own (`tls.server.need.client.auth`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientCertificates {
    #[default]
    None,
    /// As they like. A certificate that is shown has to be valid.
    Optional,
    Require,
}

impl std::str::FromStr for ClientCertificates {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "none" => Ok(Self::None),
            "optional" => Ok(Self::Optional),
            "require" => Ok(Self::Require),
            _ => Err("none, optional or require".to_owned()),
        }
    }
}

impl std::fmt::Display for ClientCertificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Optional => "optional",
            Self::Require => "require",
        })
    }
}
