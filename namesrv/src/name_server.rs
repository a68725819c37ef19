//! The running name server: the listener, and the task that removes silent brokers.

use futures_util::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_remoting::tls::{ServerTls, TlsEntrance, TlsMode, TlsOptions};
use raftmq_remoting::{Server, ServerOptions};
use raftmq_server::protected_mode::AcceptedAddresses;
use tokio_util::task::AbortOnDropHandle;

use crate::config::NamesrvConfig;
use crate::error::NamesrvError;
use crate::handler::{ClusterUsers, NamesrvHandler};
use crate::kv_config::KvConfig;
use crate::route_table::RouteTable;

/// A name server that listens.
pub struct NameServer {
    server: Server,
    handler: Arc<NamesrvHandler>,
    eviction: AbortOnDropHandle<()>,
    warm_up: AbortOnDropHandle<()>,
    freezes: AbortOnDropHandle<()>,
    unknown_addresses: AbortOnDropHandle<()>,
    users: Option<AbortOnDropHandle<()>>,
}

/// TLS for clients. None: it is disabled.
///
/// # Errors
/// The files cannot be used.
pub fn server_tls(config: &NamesrvConfig) -> Result<Option<ServerTls>, NamesrvError> {
    if config.tls_mode == TlsMode::Disabled {
        return Ok(None);
    }
    let tls = ServerTls::new(TlsOptions {
        certificate: config.tls_certificate.clone(),
        key: config.tls_key.clone(),
        clients: config.tls_clients,
        trusted: config.tls_clients_trusted.clone(),
        host: config.listen_addr().ip().to_string(),
        protocols: &[],
    });
    tls.map(Some).map_err(NamesrvError::Tls)
}

impl NameServer {
    /// Loads the key-value configuration and listens. Call it inside a Tokio runtime.
    ///
    /// # Errors
    /// The KV file, or the one that keeps changed settings, is damaged, or the address cannot be bound.
    pub fn start(config: NamesrvConfig) -> BoxFuture<'static, Result<Self, NamesrvError>> {
        Self::start_with_users(config, None)
    }

    /// As [`Self::start`]. Beside the user of `innerClientAuthenticationCredentials`, these users may make changes, but not register.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with_users(
        config: NamesrvConfig,
        users: Option<ClusterUsers>,
    ) -> BoxFuture<'static, Result<Self, NamesrvError>> {
        Box::pin(async move {
            let kv = KvConfig::open(&config.kv_config_path)?;
            let changes = KvConfig::open(&config.changes_path())?;
            let bind = config.listen_addr();
            let idle = Duration::from_secs(config.server_channel_max_idle_time_seconds);
            let (tls, mode) = (server_tls(&config)?, config.tls_mode);
            let entrance = TlsEntrance::new(tls.clone(), mode, idle);
            let mut handler = NamesrvHandler::new(config, kv, changes);
            handler.tls = tls;
            let handler = Arc::new(handler);
            let users = users.map(|users| {
                AbortOnDropHandle::new(tokio::spawn(handler.clone().serve_users(users)))
            });
            let unknown_addresses =
                AbortOnDropHandle::new(tokio::spawn(handler.clone().serve_unknown()));
            let options = ServerOptions {
                idle,
                ..ServerOptions::new(bind)
            };
            let server = Server::bind_behind(options, handler.clone(), Some(Arc::new(entrance)))
                .map_err(|source| NamesrvError::Listen { addr: bind, source })?;
            tracing::info!(address = %server.local_addr(), "name server listens");
            let eviction =
                AbortOnDropHandle::new(tokio::spawn(evict_silent_brokers(handler.clone())));
            let warm_up = AbortOnDropHandle::new(tokio::spawn(handler.clone().warm_up()));
            Ok(Self {
                warm_up,
                users,
                unknown_addresses,
                freezes: AbortOnDropHandle::new(tokio::spawn(handler.clone().watch_freezes())),
                server,
                handler,
                eviction,
            })
        })
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.server.local_addr()
    }

    /// The registered brokers and topics.
    pub fn routes(&self) -> &RouteTable {
        self.handler.routes()
    }

    /// The addresses from which it takes changes without a user. The broker in this process adds the machines of its cluster.
    pub fn accepted(&self) -> &AcceptedAddresses {
        &self.handler.accepted
    }

    /// While the machine is sick, clients are disconnected between their requests, so that they use another name server. Call it regularly.
    pub fn note_sickness(&self, is_sick: bool) {
        self.handler.note_sickness(is_sick);
    }

    /// Notes whether the broker in this process reaches the leader of none of its sets. If that lasts, and no master registers,
    /// clients are sent to other name servers. Call it before each [`Self::note_sickness`].
    pub fn note_leaderless(&self, is_leaderless: bool) {
        self.handler.note_leaderless(is_leaderless);
    }

    /// Closes all connections and writes the remaining changes.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.eviction.abort();
            self.warm_up.abort();
            self.freezes.abort();
            self.unknown_addresses.abort();
            drop(self.users);
            self.server.shutdown().await;
            let handler = self.handler;
            if tokio::task::spawn_blocking(move || handler.close())
                .await
                .is_err()
            {
                tracing::error!("the KV configuration was not closed");
            }
        })
    }
}

async fn evict_silent_brokers(handler: Arc<NamesrvHandler>) {
    loop {
        tokio::time::sleep(handler.scan_interval()).await;
        handler.evict(Instant::now());
    }
}
