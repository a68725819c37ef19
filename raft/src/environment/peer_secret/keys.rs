//! The keys that follow from the secrets, and how TLS checks them.

use std::sync::{Arc, OnceLock};

use raftmq_remoting::tls::crypto;
use ring::hkdf;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring as provider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

/// The key pair that is derived from a secret (Ed25519).
///
/// # Errors
/// The key cannot be used.
pub fn key_pair(secret: &str) -> Result<Arc<CertifiedKey>, Error> {
    /// In PKCS #8 these bytes precede the 32 bytes of a private key (RFC 8410).
    const PKCS8: [u8; 16] = [
        0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04,
        0x20,
    ];
    let no_key = |_| Error::General("no key follows from the secret".to_owned());
    let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, b"raftmq replica");
    let pseudo_random = salt.extract(secret.as_bytes());
    let expanded = pseudo_random.expand(&[b"ed25519"], hkdf::HKDF_SHA256);
    let mut der = [0; 48];
    der[..16].copy_from_slice(&PKCS8);
    expanded
        .and_then(|bytes| bytes.fill(&mut der[16..]))
        .map_err(no_key)?;
    let private = provider::sign::any_eddsa_type(&PrivatePkcs8KeyDer::from(&der[..]))?;
    let public = private.public_key();
    let public = public.ok_or_else(|| Error::General("a key without its half".to_owned()))?;
    let public = CertificateDer::from(public.as_ref().to_vec());
    Ok(Arc::new(CertifiedKey::new(vec![public], private)))
}

/// The accepted keys.
#[derive(Debug)]
pub struct Known {
    /// One for each secret.
    keys: Vec<Arc<CertifiedKey>>,
    /// Checks signatures.
    pub provider: Arc<CryptoProvider>,
    /// The place of the key that the first server has shown.
    of_server: OnceLock<usize>,
}

impl Known {
    pub fn new(keys: Vec<Arc<CertifiedKey>>) -> Arc<Self> {
        Arc::new(Self {
            keys,
            // A caller computes key shares for further groups, too. That of P-384 costs more than the rest of the handshake.
            provider: Arc::new(CryptoProvider {
                kx_groups: vec![provider::kx_group::X25519],
                ..Arc::unwrap_or_clone(crypto())
            }),
            of_server: OnceLock::new(),
        })
    }

    /// The place of the key that the first server has shown. None: no server has shown a known one.
    pub fn of_server(&self) -> Option<usize> {
        self.of_server.get().copied()
    }

    fn check(&self, shown: &CertificateDer<'_>) -> Result<usize, Error> {
        let is_shown =
            |key: &Arc<CertifiedKey>| key.cert.iter().any(|own| own.as_ref() == shown.as_ref());
        let found = self.keys.iter().position(is_shown);
        found.ok_or_else(|| CertificateError::UnknownIssuer.into())
    }

    fn check_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(
            message,
            &SubjectPublicKeyInfoDer::from(key.as_ref()),
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }
}

/// Only TLS 1.3 is supported.
fn too_old<T>() -> Result<T, Error> {
    Err(Error::General("TLS 1.2 is not spoken here".to_owned()))
}

impl ServerCertVerifier for Known {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let _ = self.of_server.set(self.check(shown)?);
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        too_old()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, key, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for Known {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(shown).map(|_| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        too_old()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, key, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
