//! The name server inside the broker's process, for `--standalone` and `--cluster`.

use raftmq_broker::config::Notes;
use raftmq_broker::node::SetSettings;
use raftmq_broker::{BrokerError, Config};
use raftmq_namesrv::{NameServer, NamesrvConfig};
use raftmq_remoting::tls::{ClientCertificates, TlsMode};

/// Its address for the broker in the same process.
pub const ADDR: &str = "127.0.0.1:9876";

/// Gives the name server the TLS of the broker's client ports, because clients call both. It keeps its own default in place of `disabled`.
pub fn with_tls_of(broker: &Config, config: NamesrvConfig) -> NamesrvConfig {
    if broker.tls_mode == TlsMode::Disabled {
        return config;
    }
    NamesrvConfig {
        tls_mode: broker.tls_mode,
        tls_certificate: broker.tls_certificate.clone(),
        tls_key: broker.tls_key.clone(),
        tls_clients: broker.tls_clients,
        tls_clients_trusted: broker.tls_clients_trusted.clone(),
        ..config
    }
}

/// Makes the sets able to register at a name server with [their TLS](with_tls_of).
///
/// # Errors
/// The name server would ask them for a certificate, and they have none.
pub fn prepare_sets(sets: &mut [SetSettings], notes: &mut Notes) -> Result<(), BrokerError> {
    for SetSettings { config, .. } in sets.iter_mut() {
        config.tls_client |= config.tls_mode == TlsMode::Enforcing;
        let needs_certificate =
            config.tls_client && config.tls_clients == ClientCertificates::Require;
        if needs_certificate && config.tls_client_certificate.is_empty() {
            return Err(BrokerError::BadSetting {
                key: "tls.client.certPath".to_owned(),
                value: String::new(),
                expected: "a certificate of this broker: tls.server.need.client.auth=require also applies to the name server in this process"
                    .to_owned(),
            });
        }
    }
    if sets
        .iter()
        .any(|set| !set.config.inner_client.name.is_empty())
    {
        notes.warnings.push(
            "innerClientAuthenticationCredentials does not protect the name server in this process, where everybody may register a broker: \
             run mqnamesrv with that setting, and name it with -n"
                .to_owned(),
        );
    }
    Ok(())
}

/// Starts the name server. `without` says how this broker starts none.
pub async fn start_name_server(
    config: NamesrvConfig,
    without: &str,
) -> Result<NameServer, BrokerError> {
    let started = NameServer::start(config).await;
    started.map_err(|e| BrokerError::NameServer(format!("{e}. If one runs already, {without}")))
}
