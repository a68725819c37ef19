//! From the broker's settings to the options of its parts: the replica, TLS, and the client for name servers and other sets.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raftmq_broker_core::config::{Config, FlushDiskType};
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::set::settings;
use raftmq_raft::{FlushEvery, FlushMode, Peer, ReplicaOptions};
use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::signature::Credentials;
use raftmq_remoting::stream::Stream;
use raftmq_remoting::tls::{ClientCertificates, ClientTls, ServerTls, TlsMode, TlsOptions};
use tokio::net::TcpStream;

use super::bootstrap::founding::Founding;
use super::peer_port;

/// `flushCommitLogLeastPages` counts pages of this many bytes.
const PAGE: u64 = 4096;

/// Time between two TCP probes of an idle connection to a name server.
const PROBE_EVERY: Duration = Duration::from_secs(2);
/// Such a connection ends when the other machine has acknowledged nothing for so long.
const MAX_SILENCE: Duration = Duration::from_secs(10);

/// The options of the replica.
///
/// # Errors
/// Strangers could reach the peer port, or a setting cannot work.
pub fn replica(
    config: &Config,
    founding: Founding,
    client_advertise: String,
) -> Result<ReplicaOptions, BrokerError> {
    let peers: Vec<Peer> = config
        .peers()?
        .into_iter()
        .map(|p| Peer {
            name: p.name,
            addr: p.addr,
        })
        .collect();
    if config.slave_id().is_some() && founding == Founding::Bootstrap {
        return Err(BrokerError::SwitchWithoutEffect {
            switch: "--bootstrap",
            reason: "a broker with brokerRole=SLAVE joins its master".to_owned(),
        });
    }
    if config.standby && founding == Founding::Bootstrap {
        return Err(BrokerError::SwitchWithoutEffect {
            switch: "--bootstrap",
            reason: "a broker with raftStandby=true joins a set that exists".to_owned(),
        });
    }
    // Named after its brokerId, a slave with an empty directory takes its old place.
    let self_name = match config.slave_id() {
        Some(id) if config.raft_self_id.is_empty() => &format!("slave{id}"),
        _ => config.self_name(founding == Founding::Bootstrap),
    };
    let own = peers.iter().find(|p| p.name == self_name);
    let told = own.map_or_else(|| config.peer_addr(0), |p| p.addr.clone());
    let peer_secret = config.peer_secret()?;
    let peer_ip = peer_port::ip(config, founding, &told, peer_secret.is_some())?;
    let peer_port = match config.peer_listen_port()? {
        0 => peer_port::free_port(peer_ip)?,
        port => port,
    };
    let peer_advertise = match own {
        Some(_) => told,
        None => config.peer_addr(peer_port),
    };
    Ok(ReplicaOptions {
        store_dir: (&config.store_dir).into(),
        segment_size: config.segment_size,
        flush: match config.flush {
            // The master's `SYNC_FLUSH` reaches a slave through the log.
            FlushDiskType::Async | FlushDiskType::OfMaster => FlushMode::Async,
            FlushDiskType::Sync => FlushMode::Sync,
        },
        flush_every: FlushEvery {
            interval: Duration::from_millis(config.flush_interval_ms),
            least_bytes: config.flush_least_pages * PAGE,
            thorough: Duration::from_millis(config.flush_thorough_ms),
        },
        warm_segments: config.warm_segments,
        scrub_rate: config.scrub_rate,
        catch_up_rate: config.catch_up(),
        accept_data_loss: false,
        cluster: config.cluster.clone(),
        set: config.group().to_owned(),
        self_name: self_name.to_owned(),
        bootstrap: founding == Founding::Bootstrap && peers.is_empty(),
        peers,
        peer_bind: SocketAddr::new(peer_ip, peer_port),
        peer_secret,
        peer_advertise,
        former_peer: None,
        client_advertise,
        policy: settings::policy(config),
        heartbeat: Duration::from_millis(config.heartbeat_ms),
        election_min: Duration::from_millis(config.election_min_ms),
        election_max: Duration::from_millis(config.election_max_ms),
        ack_timeout: config.ack_timeout(),
        waiting_room: Duration::from_millis(config.waiting_room_ms),
        waiting_room_bytes: config.waiting_room_bytes,
    })
}

/// TLS for clients. None: it is disabled.
pub fn server_tls(config: &Config) -> Result<Option<ServerTls>, BrokerError> {
    if config.tls_mode == TlsMode::Disabled {
        return Ok(None);
    }
    let tls = ServerTls::new(TlsOptions {
        certificate: config.tls_certificate.clone(),
        key: config.tls_key.clone(),
        clients: config.tls_clients,
        trusted: config.tls_clients_trusted.clone(),
        host: config.ip1.clone(),
        protocols: &["h2"],
    });
    tls.map(Some).map_err(|expected| BrokerError::BadSetting {
        key: "tls.server.certPath".to_owned(),
        value: config.tls_certificate.clone(),
        expected,
    })
}

/// TLS for the console, when it is open to other machines.
pub fn console_tls(config: &Config) -> Result<ServerTls, BrokerError> {
    let tls = ServerTls::new(TlsOptions {
        certificate: config.tls_certificate.clone(),
        key: config.tls_key.clone(),
        clients: ClientCertificates::None,
        trusted: String::new(),
        host: config.ip1.clone(),
        protocols: &["http/1.1"],
    });
    tls.map_err(|expected| BrokerError::BadSetting {
        key: "tls.server.certPath".to_owned(),
        value: config.tls_certificate.clone(),
        expected,
    })
}

/// The client for name servers and other sets. With `signs` it signs as the user of `innerClientAuthenticationCredentials`, if there is one.
pub fn client(config: &Config, signs: bool) -> Result<RemotingClient, BrokerError> {
    let user = &config.inner_client;
    let signs = signs && !user.name.is_empty();
    let options = ClientOptions {
        credentials: signs.then(|| Credentials::new(&user.name, &user.password)),
        ..ClientOptions::default()
    };
    if !config.tls_client {
        let tcp = |addr: String| async move {
            let tcp = TcpStream::connect(addr).await?;
            probe(&tcp)?;
            Stream::tcp(tcp)
        };
        return Ok(RemotingClient::through(
            options,
            None,
            Arc::new(move |addr| Box::pin(tcp(addr))),
        ));
    }
    let path = |text| Some(Path::new(text)).filter(|path| !path.as_os_str().is_empty());
    let own = path(&config.tls_client_certificate).zip(path(&config.tls_client_key));
    let tls = ClientTls::new(path(&config.tls_trusted), own).map_err(|expected| {
        BrokerError::BadSetting {
            key: "tls.client.trustCertPath".to_owned(),
            value: config.tls_trusted.clone(),
            expected,
        }
    })?;
    Ok(RemotingClient::through(
        options,
        None,
        tls.connector_with(probe),
    ))
}

/// A machine that loses power closes no connection. Without probes the broker would not notice that its name server has
/// started again.
fn probe(tcp: &TcpStream) -> io::Result<()> {
    let probes = socket2::TcpKeepalive::new()
        .with_time(PROBE_EVERY)
        .with_interval(PROBE_EVERY);
    let socket = socket2::SockRef::from(tcp);
    socket.set_tcp_keepalive(&probes)?;
    socket.set_tcp_user_timeout(Some(MAX_SILENCE))
}
