//! Protection that is asked for in a place which does not configure it: the proxy's file, or a broker's file that only RocketMQ would read.
//!
//! The start goes on only if the broker's own settings give that protection. They are not changed instead, because they also apply to the
//! broker's other ports, and to the whole set.

use std::path::Path;

use raftmq_broker::{BrokerError, Config};
use raftmq_remoting::json_file::is_key;
use raftmq_remoting::settings_text;
use raftmq_remoting::tls::{ClientCertificates, TlsMode};
use raftmq_server::settings::switches_security_on;

/// A setting that switches a protection on.
pub struct Demand {
    place: String,
    key: String,
    value: String,
}

impl Demand {
    /// None: the setting switches nothing on.
    pub fn of(place: &Path, key: &str, value: &str) -> Option<Self> {
        switches_security_on(key, value).then(|| Self {
            place: place.display().to_string(),
            key: key.to_owned(),
            value: value.to_owned(),
        })
    }

    /// The demands of a broker's settings file. A file that cannot be read has none, because it could not start RocketMQ either.
    pub fn of_broker_file(path: &Path) -> Vec<Self> {
        let pairs = settings_text::pairs(&std::fs::read(path).unwrap_or_default());
        let pairs = pairs.unwrap_or_default().into_iter();
        let place = format!("{} (not read without -c)", path.display());
        let demand =
            |pair: settings_text::Pair| Self::of(Path::new(&place), &pair.key, &pair.value);
        pairs.filter_map(demand).collect()
    }

    /// # Errors
    /// A set with these settings would run without the protection.
    pub fn check(&self, config: &Config) -> Result<(), BrokerError> {
        let is = |keys: &[&str]| keys.iter().any(|key| is_key(&self.key, key));
        let (is_met, needed) = if is(&["authenticationEnabled"]) {
            (config.authentication, "authenticationEnabled=true")
        } else if is(&["authorizationEnabled"]) {
            (config.authorization, "authorizationEnabled=true")
        } else if is(&["enableACL", "aclEnable"]) {
            let both = "authenticationEnabled=true and authorizationEnabled=true";
            (config.authentication && config.authorization, both)
        } else if is(&["tlsTestModeEnable", "tls.test.mode.enable"]) {
            let is_met = !config.tls_certificate.is_empty() && config.tls_mode != TlsMode::Disabled;
            (is_met, "tls.server.certPath and tls.server.keyPath")
        } else if is(&["tls.server.mode"]) {
            (
                config.tls_mode == TlsMode::Enforcing,
                "tls.server.mode=enforcing",
            )
        } else if is(&["tls.server.need.client.auth"]) {
            let is_met = config.tls_clients == ClientCertificates::Require;
            (is_met, "tls.server.need.client.auth=require")
        } else if is(&["tls.enable", "useTLS"]) {
            (config.tls_client, "tls.enable=true")
        } else if is(&["enableAclRpcHookForClusterMode", "migrateAuthFromV1Enabled"]) {
            // These protect no port of a broker.
            return Ok(());
        } else {
            return Err(self.refusal("remove it, and use the settings of docs/security.md"));
        };
        match is_met {
            true => Ok(()),
            false => Err(self.refusal(&format!("give the broker {needed}"))),
        }
    }

    /// The refusal of a relay. It checks nobody, and brokers behind a proxy that does often check nobody either.
    pub fn refusal_of_relay(&self) -> BrokerError {
        self.refusal(
            "mqproxy only passes connections on, so set authenticationEnabled, authorizationEnabled and tls.server.… at the brokers, \
             and remove it here",
        )
    }

    fn refusal(&self, remedy: &str) -> BrokerError {
        let Self { place, key, value } = self;
        BrokerError::Unprotected(format!(
            "{place}: {key}={value} asks for a protection that would not be in force: {remedy}"
        ))
    }
}
