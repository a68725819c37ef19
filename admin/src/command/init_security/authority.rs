//! The cluster's certificate authority.

use std::path::Path;

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{Datelike, TimeDelta, Utc};
use raftmq_remoting::security_dir::{CA, CERTIFICATE, KEY};
use raftmq_remoting::settings_text;
use raftmq_remoting::tls::verify_certificate;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;

use super::files::{self, PUBLIC, SECRET};

pub const CA_KEY: &str = "ca.key";
/// Later runs rebuild the issuer from this name, so it must never change.
const CA_NAME: &str = "RaftMQ CA";
const CA_DAYS: u16 = 30 * 365;

pub struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// Opens or creates the CA in `dir`. Returns `None` if its certificate is there without a key.
    pub fn open(dir: &Path) -> anyhow::Result<Option<Self>> {
        if dir.join(CA).exists() && !dir.join(CA_KEY).exists() {
            return Ok(None);
        }
        let key = key_pair(&dir.join(CA_KEY))?;
        let mut params = params(CA_NAME, &[], CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyCertSign, CrlSign];
        files::keep_or_create(
            &dir.join(CA),
            PUBLIC,
            pem("CERTIFICATE", params.self_signed(&key)?.der()),
        )?;
        Ok(Some(Self(Issuer::new(params, key))))
    }

    /// Writes a new certificate into a host's directory. The host keeps its key, so a running broker needs only this file.
    pub fn issue(&self, dir: &Path, names: &[&str], days: u16) -> anyhow::Result<()> {
        let mut params = params(&format!("RaftMQ host {:.50}", names[0]), names, days)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![DigitalSignature];
        params.extended_key_usages = vec![ServerAuth, ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key_pair(&dir.join(KEY))?, &self.0)?;
        let new = dir.join(CERTIFICATE).with_extension("new");
        files::replace(
            &new,
            PUBLIC,
            pem("CERTIFICATE", certificate.der()).as_bytes(),
        )?;
        if let Err(why) = verify_certificate(&new, &dir.join(CA), names[0]) {
            std::fs::remove_file(new)?;
            anyhow::bail!(
                "a new certificate would not match {} ({why}). To use your own CA, move {CA_KEY} away",
                dir.join(CA).display()
            );
        }
        Ok(std::fs::rename(new, dir.join(CERTIFICATE))?)
    }
}

fn params(common_name: &str, names: &[&str], days: u16) -> anyhow::Result<CertificateParams> {
    let midnight = |days: i64| {
        let day = Utc::now() + TimeDelta::days(days);
        rcgen::date_time_ymd(day.year(), day.month() as u8, day.day() as u8)
    };
    let mut params = CertificateParams::new(Vec::from_iter(names.iter().map(ToString::to_string)))?;
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    // Another machine's clock may be behind.
    (params.not_before, params.not_after) = (midnight(-1), midnight(i64::from(days) + 1));
    // The default depends only on the key, and browsers reject two certificates with one serial number.
    params.serial_number = Some(files::random_text()?.as_bytes()[..20].to_vec().into());
    Ok(params)
}

fn key_pair(path: &Path) -> anyhow::Result<KeyPair> {
    let new = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let stored = files::keep_or_create(path, SECRET, pem("PRIVATE KEY", &new.serialize_der()))?;
    let key = PrivateKeyDer::from_pem_slice(settings_text::decode(&stored).text.as_bytes()).ok();
    key.and_then(|key| KeyPair::try_from(&key).ok())
        .with_context(|| format!("{} has no unencrypted PKCS #8 key", path.display()))
}

fn pem(label: &str, der: &[u8]) -> String {
    let lines = Vec::from_iter(der.chunks(48).map(|line| STANDARD.encode(line))).join("\n");
    format!("-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n")
}
