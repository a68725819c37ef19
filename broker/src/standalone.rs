//! The name server inside the broker's process, for `--standalone` and `--cluster`.

use std::future::ready;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use raftmq_broker::config::Notes;
use raftmq_broker::node::cluster::ClusterLine;
use raftmq_broker::node::{Node, NodeSettings, SetSettings};
use raftmq_broker::replica::remoting_client;
use raftmq_broker::{BrokerError, Config};
use raftmq_broker_core::access::protected_mode::{accept_registered, configured_machines};
use raftmq_namesrv::{ClusterUsers, NameServer, NamesrvConfig};
use raftmq_remoting::settings_text::host_and_port;
use raftmq_remoting::tls::{ClientCertificates, TlsMode};
use raftmq_remoting::{RemotingCommand, request_code, response_code};

/// Its address for the broker in the same process.
pub const ADDR: &str = "127.0.0.1:9876";
const SICKNESS_PERIOD: Duration = Duration::from_millis(500);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const SEPARATE: &str = "this process runs no name server. A separate mqnamesrv is protected only by its own innerClientAuthenticationCredentials";

/// The name server of `--standalone`. Older versions ignored `bindAddress` here, and an upgrade must open no address. So it accepts
/// IPv6 only if the broker also names it by an IPv6 address.
pub fn name_server(broker: &Config, notes: &mut Notes) -> NamesrvConfig {
    let mut config = NamesrvConfig::default();
    let ipv6 = |host: &str| host.trim_matches(['[', ']']).parse::<Ipv6Addr>().ok();
    let Some(bind) = ipv6(&broker.bind_address) else {
        return config;
    };
    let port = config.listen_port;
    let is_own = |addr: &String| {
        let host = host_and_port(addr).filter(|(_, named)| *named == port);
        let ip = host.and_then(|(host, _)| ipv6(host));
        ip.is_some_and(|ip| ip.is_loopback() || ip == bind || broker.own_ip() == Some(ip.into()))
    };
    match broker.name_servers().iter().any(is_own) {
        true => config.bind_address = IpAddr::V6(bind),
        false => notes.warnings.push(format!(
            "the name server in this process accepts only IPv4: with -n '[::1]:{port}' it listens on bindAddress"
        )),
    }
    config
}

/// Keeps the name server informed of the machine's health. It never returns.
pub async fn report_sickness(node: &Node, name_server: Option<&NameServer>) {
    let Some(name_server) = name_server else {
        return std::future::pending().await;
    };
    loop {
        tokio::time::sleep(SICKNESS_PERIOD).await;
        name_server.note_leaderless(node.is_leaderless());
        name_server.note_sickness(node.is_sick());
    }
}

/// Gives the name server the TLS of the broker's client ports, because clients call both, and makes the sets able to register there.
/// It keeps its own default in place of `disabled`.
///
/// In a cluster it demands TLS and certificates only with `tls.enable=true`. Without that setting, machines with an older program
/// register in plain text, and would be missing from its routes.
///
/// # Errors
/// The name server would ask the sets for a certificate, and they have none.
pub fn share_tls(
    name_server: &mut NamesrvConfig,
    sets: &mut [SetSettings],
    is_in_cluster: bool,
    notes: &mut Notes,
) -> Result<(), BrokerError> {
    let broker = sets.first().map(|set| &set.config);
    if let Some(broker) = broker.filter(|broker| broker.tls_mode != TlsMode::Disabled) {
        name_server.tls_certificate = broker.tls_certificate.clone();
        name_server.tls_key = broker.tls_key.clone();
        if broker.tls_client || !is_in_cluster {
            name_server.tls_mode = broker.tls_mode;
            name_server.tls_clients = broker.tls_clients;
            name_server.tls_clients_trusted = broker.tls_clients_trusted.clone();
        } else if broker.tls_mode == TlsMode::Enforcing {
            notes.warnings.push(
                "the name server in this process also accepts connections without TLS: set tls.enable=true, and it refuses them"
                    .to_owned(),
            );
        }
    }
    for SetSettings { config, .. } in sets.iter_mut() {
        config.tls_client |= config.tls_mode == TlsMode::Enforcing;
        let needs_certificate =
            config.tls_client && name_server.tls_clients == ClientCertificates::Require;
        if needs_certificate && config.tls_client_certificate.is_empty() {
            return Err(BrokerError::BadSetting {
                key: "tls.client.certPath".to_owned(),
                value: String::new(),
                expected: "a certificate of this broker: tls.server.need.client.auth=require also applies to the name server in this process"
                    .to_owned(),
            });
        }
    }
    Ok(())
}

/// Returns a warning if users are configured, and the name server is open all the same.
///
/// # Errors
/// `protectNameServer` lacks the brokers' user.
pub fn check_protection(
    broker: &Config,
    has_name_server: bool,
) -> Result<Option<String>, BrokerError> {
    let has_user = !broker.inner_client.name.is_empty();
    let warning = match (broker.protect_name_server, has_name_server) {
        (true, _) if !has_user => {
            return Err(BrokerError::Unprotected(
                "protectNameServer=true needs innerClientAuthenticationCredentials".to_owned(),
            ));
        }
        (true, false) => SEPARATE,
        (false, true) if has_user || broker.authentication => {
            "everybody may register a broker or stop all sends at the name server in this process: once all brokers have \
             innerClientAuthenticationCredentials, restart them with protectNameServer=true"
        }
        _ => return Ok(None),
    };
    Ok(Some(warning.to_owned()))
}

/// Whether a name server responds at the port that the built-in one would use.
pub async fn runs_already(name_server: &NamesrvConfig, broker: &Config) -> bool {
    let Ok(client) = remoting_client(broker, false) else {
        return false;
    };
    let addr = broker.told(name_server.listen_port);
    // Without this, another machine that the address leads to could replace the built-in name server.
    if std::net::TcpListener::bind(name_server.listen_addr()).is_ok() {
        return false;
    }
    let request = RemotingCommand::request(request_code::GET_NAMESRV_CONFIG);
    let response = client.invoke(&addr, request, RESPONSE_TIMEOUT).await;
    let runs = response
        .as_ref()
        .is_ok_and(|response| response.code == response_code::SUCCESS);
    if !runs {
        tracing::warn!(
            addr,
            ?response,
            "the name server's port is in use, and this broker cannot use that server"
        );
    } else {
        tracing::info!(
            addr,
            "a name server runs on this machine, so this process starts none"
        );
    }
    if runs && broker.protect_name_server {
        tracing::warn!("{SEPARATE}");
    }
    runs
}

/// Starts the name server. `without` says how this broker starts none.
pub async fn start_name_server(
    mut config: NamesrvConfig,
    broker: &Config,
    without: &str,
) -> Result<NameServer, BrokerError> {
    let mut users = None;
    if broker.protect_name_server {
        config.inner_client.clone_from(&broker.inner_client);
        users = Some(ClusterUsers {
            cluster: broker.cluster.clone(),
            client: remoting_client(broker, true)?,
        });
    }
    config.protected_mode = broker.protected_mode;
    let client = remoting_client(broker, false)?;
    let started = NameServer::start_with_users(config, users).await;
    let name_server = started
        .map_err(|e| BrokerError::NameServer(format!("{e}. If one runs already, {without}")))?;
    let (machines, name_servers) = (configured_machines(broker), broker.name_servers());
    let accepted = name_server.accepted();
    accepted.add_machines(move || ready(machines.clone()));
    accept_registered(accepted, client, move || name_servers.clone());
    Ok(name_server)
}

/// Lets the members of this process's sets register, also those that have joined later and are in no setting.
pub fn accept_members(name_server: &NameServer, node: &Arc<Node>) {
    let node = Arc::downgrade(node);
    let members = move || ready(node.upgrade().map_or_else(Vec::new, |node| node.machines()));
    name_server.accepted().add_machines(members);
}

/// Starts the name server of a standby whose settings name others. The standby can copy without it, so a failure is only logged.
pub async fn start_for_standby(
    line: Option<&ClusterLine>,
    settings: &NodeSettings,
) -> Option<NameServer> {
    let mut config = line?.further_name_server(settings)?;
    let broker = &settings.sets.first()?.config;
    let started = async {
        // The sets keep the TLS settings with which they reach the other name servers.
        share_tls(
            &mut config,
            &mut settings.sets.clone(),
            true,
            &mut Notes::default(),
        )?;
        start_name_server(config, broker, "add it to -n").await
    };
    let log =
        |error: &BrokerError| tracing::warn!(%error, "this standby runs no name server of its own");
    started.await.inspect_err(log).ok()
}
