//! Checks a server's certificate as its clients will.

use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::certificates::{certificates, roots};
use super::crypto;

/// Verifies the chain in the file `certificate` for a host name or address.
///
/// # Errors
/// A client that trusts the file `ca` would reject it now.
pub fn verify_certificate(certificate: &Path, ca: &Path, host: &str) -> Result<(), String> {
    let chain = certificates(certificate)?;
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots(ca)?), crypto());
    let verifier = verifier.build().map_err(|error| error.to_string())?;
    let name =
        ServerName::try_from(host.trim_matches(['[', ']'])).map_err(|error| error.to_string())?;
    let verified = verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], UnixTime::now());
    verified.map(drop).map_err(|error| error.to_string())
}

/// Returns the end of a certificate's validity (RFC 5280, 4.1.2.5), in seconds since 1970.
pub(super) fn expiry(certificate: &CertificateDer<'_>) -> Option<i64> {
    let fields =
        |der: &[u8]| yasna::parse_der(der, |r| r.collect_sequence_of(|r| r.read_der())).ok();
    let signed = fields(fields(certificate)?.first()?)?;
    // The version is the only optional field before the validity.
    let has_version = signed.first()?.first() == Some(&0xa0);
    let end = fields(signed.get(3 + usize::from(has_version))?)?.pop()?;
    let short = yasna::parse_der(&end, |r| Ok(*r.read_utctime()?.datetime()));
    let time =
        short.or_else(|_| yasna::parse_der(&end, |r| Ok(*r.read_generalized_time()?.datetime())));
    Some(time.ok()?.unix_timestamp())
}

#[cfg(test)]
mod tests {
    #[test]
    fn both_forms_of_a_date_are_read() {
        for year in [2020, 2060] {
            let mut params = rcgen::CertificateParams::default();
            params.not_after = rcgen::date_time_ymd(year, 2, 3);
            let certificate = params
                .self_signed(&rcgen::KeyPair::generate().unwrap())
                .unwrap();
            assert_eq!(
                super::expiry(certificate.der()),
                Some(params.not_after.unix_timestamp())
            );
        }
        assert_eq!(super::expiry(&vec![0x30, 0].into()), None);
    }
}
