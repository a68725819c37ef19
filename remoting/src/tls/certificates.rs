//! Certificates and keys: read from PEM files, made for a server that has none, and the name in one that a client has shown.

use std::path::Path;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use tokio_rustls::server::TlsStream;

use super::crypto;
use crate::settings_text;

/// The object identifier of a common name.
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];

/// The common name in the certificate that a client has shown.
pub fn client_name<T>(io: &TlsStream<T>) -> Option<Arc<str>> {
    let shown = io.get_ref().1.peer_certificates()?.first()?;
    let certificate = webpki::EndEntityCert::try_from(shown).ok()?;
    common_name(certificate.subject()).map(Arc::from)
}

/// The common name of a subject (RFC 5280, 4.1.2.4) without its outer tag. None: it has none, or several.
fn common_name(subject: &[u8]) -> Option<String> {
    let whole = yasna::construct_der(|w| w.write_sequence(|w| w.next().write_der(subject)));
    let part = |r: yasna::BERReader<'_, '_>| {
        r.read_sequence(|r| Ok((r.next().read_oid()?, r.next().read_tagged_der()?)))
    };
    let parts = yasna::parse_der(&whole, |r| {
        r.collect_sequence_of(|r| r.collect_set_of(part))
    });
    let parts = parts.ok()?.into_iter().flatten();
    let mut names = parts.filter(|(kind, _)| kind.components()[..] == COMMON_NAME);
    let (_, name) = names.next()?;
    match names.next() {
        None => name.as_str().map(str::to_owned),
        Some(_) => None,
    }
}

/// An error about a setting puts "expected" before this.
pub(super) const EXPECTED: &str = "a PEM file; ";

pub(super) fn failed(path: &Path, why: &dyn std::fmt::Display) -> String {
    format!("{EXPECTED}{}: {why}", path.display())
}

/// A PEM file, in whatever way its text was saved.
fn pem(path: &Path) -> Result<Vec<u8>, String> {
    let bytes = std::fs::read(path).map_err(|e| failed(path, &e))?;
    Ok(settings_text::decode(&bytes).text.into_bytes())
}

pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = pem(path)?;
    let read = CertificateDer::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>();
    let all = read.map_err(|e| failed(path, &e))?;
    match all.is_empty() {
        true => Err(failed(path, &"there is no certificate in it")),
        false => Ok(all),
    }
}

pub(super) fn roots(path: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|e| failed(path, &e))?;
    }
    Ok(roots)
}

pub(super) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_slice(&pem(path)?).map_err(|e| failed(path, &e))
}

pub(super) fn load(certificate: &Path, key: &Path) -> Result<CertifiedKey, String> {
    certified(certificates(certificate)?, private_key(key)?).map_err(|e| match e {
        rustls::Error::InconsistentKeys(_) => failed(
            key,
            &format!("it is not the key of {}", certificate.display()),
        ),
        e => failed(key, &e),
    })
}

fn certified(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, rustls::Error> {
    let key = crypto().key_provider.load_private_key(key)?;
    let both = CertifiedKey::new(chain, key);
    match both.keys_match() {
        Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown)) | Ok(()) => {
            Ok(both)
        }
        Err(error) => Err(error),
    }
}

/// A certificate for this machine that nobody has signed.
pub(super) fn self_signed(host: &str) -> Result<CertifiedKey, String> {
    let names = vec!["localhost".to_owned(), host.to_owned()];
    // Ten times as fast as the library's default.
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256);
    let key = key.map_err(|e| e.to_string())?;
    let made = rcgen::CertificateParams::new(names).and_then(|params| params.self_signed(&key));
    let chain = vec![made.map_err(|e| e.to_string())?.der().clone()];
    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    certified(chain, key.into()).map_err(|e| e.to_string())
}
