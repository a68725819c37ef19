//! The protection that Java's options ask for: `-Dtls.…` in the environment, and the file that `-Dtls.config.file` names. RocketMQ has no
//! other way to configure TLS.

use std::collections::BTreeMap;
use std::path::Path;

use raftmq_remoting::settings_text;

use crate::arguments::java_options;
use crate::settings::{asks_for_security, switches_security_on};

/// RocketMQ reads this file if no option names another one.
const USUAL_FILE: &str = "/etc/rocketmq/tls.properties";

/// Properties that are settings of the same name here.
const SETTINGS: &[&str] = &[
    "tls.client.certPath",
    "tls.client.keyPath",
    "tls.client.trustCertPath",
    "tls.enable",
    "tls.server.certPath",
    "tls.server.keyPath",
    "tls.server.mode",
    "tls.server.need.client.auth",
    "tls.server.trustCertPath",
];

/// Properties that need no setting. Certificates are always used and checked, and an encrypted key is refused when it is read.
const NEEDLESS: &[&str] = &[
    "tls.client.keyPassword",
    "tls.config.file",
    "tls.server.authClient",
    "tls.server.keyPassword",
    "tls.test.mode.enable",
];

/// What the options ask of a server.
#[derive(Debug, Default)]
pub struct JavaSecurity {
    /// Settings of TLS. Of equal keys the last one counts.
    pub settings: Vec<(String, String)>,
    /// `tls.client.authServer`: the server has to check the certificates of those that it calls.
    pub checks_servers: bool,
}

impl JavaSecurity {
    /// The settings that switch a protection on. They override all others, because RocketMQ has no other place for them.
    pub fn demands(&self) -> Vec<(String, String)> {
        let last = BTreeMap::from_iter(self.settings.iter().cloned()).into_iter();
        last.filter(|(key, value)| switches_security_on(key, value))
            .collect()
    }

    /// Reads the environment, and the file of TLS settings.
    ///
    /// # Errors
    /// A sentence: the file cannot be read, or a property asks for a protection that would not be in force.
    pub fn read() -> Result<Self, String> {
        let mut all = java_options();
        let named = all.iter().rfind(|(key, _)| key == "tls.config.file");
        let mode = all.iter().rfind(|(key, _)| key == "tls.server.mode");
        let is_disabled = mode.is_some_and(|(_, mode)| mode == "disabled");
        let named = named.map(|(_, path)| path.as_str());
        let named = named.filter(|path| !is_disabled || Path::new(path).exists());
        // RocketMQ ignores a usual file that this user may not read.
        let usual = || std::fs::File::open(USUAL_FILE).ok().map(|_| USUAL_FILE);
        if let Some(path) = named.filter(|path| !path.is_empty()).or_else(usual) {
            let read = std::fs::read(Path::new(path)).map_err(|e| e.to_string());
            let pairs = read.and_then(|bytes| settings_text::pairs(&bytes));
            let pairs = pairs.map_err(|why| format!("tls.config.file {path}: {why}"))?;
            // The file overrides the options, as in RocketMQ.
            all.extend(pairs.into_iter().map(|pair| (pair.key, pair.value)));
        }
        let mut read = Self::default();
        for (key, value) in all {
            let asks = match key.starts_with("tls.") {
                true => asks_for_security(&key, &value),
                // Keys with a dot belong to Java and its libraries.
                false => !key.contains('.') && switches_security_on(&key, &value),
            };
            if SETTINGS.contains(&key.as_str()) {
                read.settings.push((key, value));
            } else if key == "tls.client.authServer" {
                read.checks_servers = asks;
            } else if asks && !NEEDLESS.contains(&key.as_str()) {
                return Err(format!(
                    "the Java property {key} asks for a protection and has no effect here: remove it, and use the settings of \
                     docs/security.md"
                ));
            }
        }
        Ok(read)
    }
}
