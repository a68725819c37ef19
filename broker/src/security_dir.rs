//! `--security-dir`: the settings that a directory of `mqadmin initSecurity` stands for.

use std::path::Path;

use raftmq_broker::{BrokerError, Config};
use raftmq_remoting::security_dir::{
    CA, CERTIFICATE, KEY, PASSWORD_KEY, PEER_SECRET, PROFILE, SETTINGS,
};
use raftmq_remoting::settings_text;
use raftmq_remoting::tls::verify_certificate;
use raftmq_server::account::Account;

const FILES: [(&str, &str); 7] = [
    ("peerSecretFile", PEER_SECRET),
    ("authenticationKeyFile", PASSWORD_KEY),
    ("tls.server.certPath", CERTIFICATE),
    ("tls.server.keyPath", KEY),
    ("tls.client.certPath", CERTIFICATE),
    ("tls.client.keyPath", KEY),
    ("tls.client.trustCertPath", CA),
];
/// `--permissive` leaves out these settings, because they reject clients or brokers that are not secured yet. Values from a
/// settings file then apply, so it never weakens a cluster.
const ENFORCING: [&str; 5] = [
    "authenticationEnabled",
    "authorizationEnabled",
    "protectNameServer",
    "tls.server.mode",
    "tls.client.trustCertPath",
];

/// # Errors
/// The directory's settings cannot be read.
pub fn settings(dir: &Path, is_permissive: bool) -> Result<Vec<(String, String)>, BrokerError> {
    let bad = |why: String| BrokerError::BadSetting {
        key: "--security-dir".to_owned(),
        value: dir.display().to_string(),
        expected: format!(
            "a host's directory from mqadmin initSecurity that this user can read; {why}"
        ),
    };
    let dir = std::path::absolute(dir).map_err(|error| bad(error.to_string()))?;
    let text =
        std::fs::read(dir.join(SETTINGS)).map_err(|error| bad(format!("{SETTINGS}: {error}")))?;
    let pairs = settings_text::pairs(&text).map_err(bad)?;
    // An empty file from an interrupted copy must not open the ports.
    if let Some(key) = ENFORCING[..4].iter().find(|key| {
        pairs
            .iter()
            .all(|pair| pair.key != **key || pair.value.is_empty())
    }) {
        return Err(bad(format!("{SETTINGS} lacks {key}")));
    }
    let files = FILES.map(|(key, file)| (key.to_owned(), dir.join(file).display().to_string()));
    let all = files
        .into_iter()
        .chain(pairs.into_iter().map(|pair| (pair.key, pair.value)));
    Ok(all
        .filter(|(key, _)| !is_permissive || !ENFORCING.contains(&key.as_str()))
        .collect())
}

/// Refuses to replace a secret of an existing cluster. `overridden` are the settings that the directory takes precedence over.
///
/// # Errors
/// The machine would lose its peers or its name servers, or could not decrypt the stored passwords.
pub fn refuse_other_secrets(
    overridden: &[settings_text::Pair],
    config: &Config,
) -> Result<(), BrokerError> {
    let secrets = |path: &str| std::fs::read(path).map(|bytes| settings_text::secrets(&bytes));
    for (key, new) in [
        ("peerSecretFile", &config.peer_secret_file),
        ("authenticationKeyFile", &config.password_key_file),
    ] {
        if let Some(old) = overridden.iter().rfind(|pair| pair.key == key)
            && let (Ok(before), Ok(now)) = (secrets(&old.value), secrets(new))
            && !before.iter().any(|secret| now.contains(secret))
        {
            return Err(BrokerError::BadSetting {
                key: key.to_owned(),
                value: old.value.clone(),
                expected: format!(
                    "a secret that {new} has too. If the cluster uses this file, copy it there; otherwise remove it"
                ),
            });
        }
    }
    let key = "innerClientAuthenticationCredentials";
    let old = overridden
        .iter()
        .rfind(|pair| pair.key == key)
        .and_then(|pair| pair.value.parse::<Account>().ok());
    match old.filter(|old| !old.name.is_empty() && *old != config.inner_client) {
        Some(old) => Err(BrokerError::BadSetting {
            key: key.to_owned(),
            value: old.to_string(),
            expected: format!(
                "the user in {SETTINGS}. If the cluster uses this one, put it there and into {PROFILE}; otherwise remove it"
            ),
        }),
        None => Ok(()),
    }
}

/// Returns a warning for each protection that has a gap because clients are not authenticated.
pub fn unauthenticated_warnings(config: &Config) -> impl Iterator<Item = String> {
    let has_weak_quotas =
        config.peer_secret_file.is_empty() && config.quotas.to_string().contains("Client:");
    let gaps = [
        (
            config.authorization,
            "authorizationEnabled trusts any user name without authenticationEnabled",
        ),
        (
            has_weak_quotas,
            "a client can evade the quotas of its address without peerSecretFile or authenticationEnabled",
        ),
    ];
    let open = gaps
        .into_iter()
        .filter(|(applies, _)| *applies && !config.authentication);
    open.map(|(_, gap)| format!("{gap}; --security-dir sets both"))
}

/// Returns a warning if the other brokers would reject this machine's certificate.
pub fn certificate_warning(config: &Config) -> Option<String> {
    let (certificate, ca, host) = (&config.tls_certificate, &config.tls_trusted, &config.ip1);
    if !config.tls_client || certificate.is_empty() || ca.is_empty() {
        return None;
    }
    let why = verify_certificate(certificate.as_ref(), ca.as_ref(), host).err()?;
    Some(format!(
        "brokers and tools that trust {ca} reject {certificate} for {host}: {why}"
    ))
}
