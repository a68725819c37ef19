//! Starting a broker: in this order the replica, the services, the ports, and the long-lived tasks.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use raftmq_broker_console::sets::OwnSet;
use raftmq_broker_core::admin::views::lags;
use raftmq_broker_core::config::Config;
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::forward::cluster_users;
use raftmq_broker_core::forward::routes::Routes;
use raftmq_broker_core::set::registration::{find_set, name_servers, successor};
use raftmq_broker_core::set::topics::system_topics;
use raftmq_broker_core::set::write::disk;
use raftmq_broker_core::set::{BrokerSet, Place, blocking, counting, duplicates, settings};
use raftmq_broker_core::task::boxed;
use raftmq_broker_core::{access, attach, clients, consume, retention, schedule, transaction};
use raftmq_raft::environment::Environment;
use raftmq_raft::{RaftError, Replica};
use raftmq_remoting::server::{Server, ServerOptions};
use raftmq_tiered::TieredSet;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tracing::Instrument;

use super::bootstrap::founding::{self, Founding};
use super::bootstrap::{peer_network, self_founding};
use super::hooks::{FromPeers, Hooks};
use super::peer_port::{self, free_port};
use super::shared::Shared;
use super::{LostLogEnd, Service, addresses, options, tiered};
use crate::grpc::{self, GrpcDoor};
use crate::listener::entrance::Entrance;
use crate::listener::external_ports::LocalReplica;
use crate::remoting::external::{ExternalClientPort, RoutesOnlyPort};
use crate::remoting::refused::RefusedPort;
use crate::remoting::{self, ClientPort, Door};
use crate::services::Services;

/// Distance of the second client port below listenPort.
const SECOND_PORT: u16 = 2;

impl Service {
    /// Opens the store, the peer port and the client ports. There may be no leader yet when it returns.
    ///
    /// # Errors
    /// A setting cannot work, a port is taken, or the store cannot be opened.
    pub fn start(
        config: Config,
        founding: Founding,
    ) -> BoxFuture<'static, Result<Service, BrokerError>> {
        Self::start_with(config, founding, LostLogEnd::Wait)
    }

    /// As [`Service::start`], with a decision about a log whose end may be missing.
    ///
    /// # Errors
    /// As [`Service::start`].
    pub fn start_with(
        config: Config,
        founding: Founding,
        lost_log_end: LostLogEnd,
    ) -> BoxFuture<'static, Result<Service, BrokerError>> {
        let shared = Shared::new(Environment::real());
        Self::start_in(shared, config, founding, lost_log_end, Place::default())
    }

    /// As [`Service::start_with`], as one of the sets of a process.
    ///
    /// # Errors
    /// As [`Service::start`].
    pub fn start_in(
        shared: Shared,
        config: Config,
        founding: Founding,
        lost_log_end: LostLogEnd,
        place: Place,
    ) -> BoxFuture<'static, Result<Service, BrokerError>> {
        Box::pin(start(shared, config, founding, lost_log_end, place))
    }
}

async fn start(
    shared: Shared,
    config: Config,
    founding: Founding,
    lost_log_end: LostLogEnd,
    place: Place,
) -> Result<Service, BrokerError> {
    let tiered_stores = shared.tiered_stores.clone();
    // This looks up names and reads files, which may block.
    let settled = blocking(move || {
        tiered_stores.open(&config)?;
        let (config, ip) = addresses::settle(config)?;
        let founding = founding.for_set(&config);
        let doubt = founding::check(&config, founding)?;
        Ok::<_, BrokerError>((config, ip, founding, doubt))
    });
    let ended = || BrokerError::Raft(RaftError::Fatal("the runtime ends".to_owned()));
    let (mut config, ip, founding, doubt) = settled.await.ok_or_else(ended)??;
    if let Some(doubt) = doubt {
        tracing::warn!("{doubt}");
    }
    if config.ip2_depends_on_set() {
        peer_network::follow_set(&mut config, founding).await?;
    }
    let bind = config
        .bind_ip()
        .unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let (port, second_port) = match config.listen_port {
        0 => (free_port(bind)?, 0),
        port => (port, port - SECOND_PORT),
    };
    let store_host = SocketAddr::new(ip, port);
    let hooks = Arc::new(Hooks {
        siblings: shared.remoting.clone(),
        ..Hooks::default()
    });
    let mut replica = options::replica(&config, founding, config.told(port))?;
    replica.policy.rank = place.number;
    replica.accept_data_loss = lost_log_end == LostLogEnd::Accept;
    if place.number.is_some() {
        // The set may have had a process of its own.
        let told = &replica.peer_advertise;
        replica.former_peer = peer_port::former(&config, told, &place.client_ports);
    }
    let opened = Replica::open_on(shared.environment.clone(), replica, hooks.clone()).await;
    let replica = opened.map_err(|error| match error {
        RaftError::NothingToAccept => BrokerError::SwitchWithoutEffect {
            switch: "--accept-data-loss",
            reason: "there is nothing to accept, the end of this replica's log is not in doubt; if the set has no \
                     leader, too few of its voters are there"
                .to_owned(),
        },
        error => error.into(),
    })?;
    let started = serve(
        shared,
        config,
        place,
        (bind, store_host, second_port),
        replica.clone(),
        hooks,
    );
    let mut started = started.await;
    if let (Ok(service), Founding::Automatic(absence)) = (&mut started, founding) {
        let (reason, waits) = watch::channel(String::new());
        let (set, client) = (service.set().clone(), service.client.clone());
        let founds = self_founding::run(set, client, absence, reason);
        service.tasks.push(spawn(founds));
        service.founding_waits = Some(waits);
    }
    // The set may start again in this process.
    if started.is_err()
        && let Err(error) = replica.shutdown().await
    {
        tracing::warn!(%error, "the store was not closed cleanly");
    }
    started
}

/// The services of an open replica, its ports, and the long-lived tasks.
async fn serve(
    shared: Shared,
    config: Config,
    place: Place,
    (bind, store_host, second_port): (IpAddr, SocketAddr, u16),
    replica: Replica,
    hooks: Arc<Hooks>,
) -> Result<Service, BrokerError> {
    let port = store_host.port();
    let peer_secret = replica.peer_secret();
    for warning in config.comments_as_secrets() {
        tracing::warn!("{warning}");
    }
    let (wanted, name) = (config.raft_self_id.clone(), replica.role().me.name.clone());
    if !wanted.is_empty() && !name.is_empty() && wanted != name {
        tracing::warn!(
            raft_self_id = wanted,
            "this directory belongs to the replica {name}. It takes the name in raftSelfId once no other member has that, \
             unless it is a slave, is named in preferredLeaderId, or runs with --bootstrap"
        );
    }
    let (cluster_id, log_start) = (replica.cluster_id(), replica.local_start());
    tiered::check_url(&config, replica.state(), cluster_id.as_deref(), log_start)?;
    let tiered = TieredSet::new(
        config.name.clone(),
        replica,
        shared.environment.clone(),
        shared.tiered_stores.open(&config)?,
        config.tiered_settings(),
    );
    let set = BrokerSet::with_tiered(config, place, store_host, tiered, hooks.changes.clone());
    let set = Arc::new(set);
    let siblings = shared.remoting.clone();
    set.find_siblings_with(move || {
        siblings
            .doors()
            .iter()
            .map(|door| door.set.clone())
            .collect()
    });
    // In this order no change that is applied in between is missed.
    let _ = hooks.set.set(Arc::downgrade(&set));
    settings::refresh(&set);
    let services = Services::new(
        set.clone(),
        shared.request_memory.clone(),
        shared.process.clone(),
    )?;
    let services = Arc::new(services);
    let _ = hooks.pulls.set(Arc::downgrade(&services.pulls));
    let _ = hooks.pops.set(Arc::downgrade(&services.pops));
    let _ = hooks.access.set(Arc::downgrade(&services.access));
    services.access.changed();
    let client = options::client(&set.config(), true)?;
    let unsigned = options::client(&set.config(), false)?;
    let search_client = options::client(&set.config(), false)?;
    successor::check(&set, &client).await?;
    let routes = Arc::new(Routes::new(set.clone(), client.clone(), unsigned.clone()));
    let grpc_door = Arc::new(GrpcDoor::new(
        Services::clone(&services),
        shared.grpc.clone(),
        routes.clone(),
        peer_secret.clone(),
    ));
    let door = Arc::new(
        Door::new(
            Services::clone(&services),
            shared.remoting.clone(),
            routes.clone(),
            peer_secret.clone(),
        )
        .on_network(&shared.environment.net),
    );

    let tls = options::server_tls(&set.config())?;
    if let Some(tls) = &tls {
        set.tls.get_or_init(|| tls.clone());
    }
    let (grpc, connections) = grpc::entry();
    let entrance = Arc::new(Entrance::new(
        grpc,
        tls,
        set.clone(),
        services.access.clone(),
    ));
    services.access.accept_cluster(unsigned.clone());
    let main = listen(&door, &entrance, SocketAddr::new(bind, port), true).await?;
    entrance.refuse_with(main.adopter(Arc::new(RefusedPort::new(door.clone()))));
    let own_set = Arc::new(OwnSet::new(
        (set.clone(), services.access.clone(), routes.clone()),
        main.adopter(Arc::new(ClientPort::of_console(door.clone()))),
        peer_secret,
        client.clone(),
        unsigned,
    ));
    let from_peers = Arc::new(ClientPort::of_peers(door.clone()));
    let from_peers = Arc::new(FromPeers {
        adopter: main.adopter(from_peers),
        entrance: entrance.clone(),
        runtime: set.runtime.clone(),
    });
    let _ = hooks.from_peers.set(Arc::downgrade(&from_peers));
    let at_external_ports = Arc::new(LocalReplica {
        set: set.clone(),
        entrance: entrance.clone(),
        clients: main.adopter(Arc::new(ExternalClientPort::new(door.clone()))),
        routes_only: main.adopter(Arc::new(RoutesOnlyPort::new(door.clone()))),
        name_server_client: client.clone(),
    });
    entrance.serve_relayed_with(at_external_ports.clients.clone());
    let second_addr = SocketAddr::new(bind, second_port);
    let second = listen(&door, &entrance, second_addr, false).await?;
    let mut servers = vec![main, second];
    let grpc_place = match shared.grpc_port.clone().try_acquire_owned() {
        Ok(place) => {
            servers.extend(listen_for_grpc(&door, &entrance, bind).await?);
            servers.extend(listen_as_proxy(&door, &entrance, bind).await);
            Some(place)
        }
        Err(_) => None,
    };
    if let Some(warning) = access::protected_mode::warning(&set.config(), store_host.ip()) {
        tracing::warn!("{warning}");
    } else if bind.is_unspecified() && !door.access.authenticates() {
        tracing::warn!(
            %port,
            protected_mode = set.config().protected_mode,
            "clients on other machines need no password (authenticationEnabled)"
        );
    }
    let shown = shared.http.overview.enter(&services);
    let http_addr = shared.http.open(set.config().http_addr()).await?;
    let in_console = shared.console.own.enter(&set.config().name, &own_set);
    let tls = || options::console_tls(&set.config());
    let console_addr = shared.console.open(&set.config(), tls).await?;
    let (stop, stopped) = watch::channel(false);
    let of_members = shared.member_name_servers.clone();
    let registrations = name_servers::run(set.clone(), client.clone(), of_members, stopped);
    let registrations = spawn(registrations);
    let name = set.config().name.clone();
    let entered = (
        shared.remoting.enter(&name, &door),
        shared.grpc.enter(&name, &grpc_door),
        shared.external_ports.enter(&at_external_ports),
    );
    let sets = shared.remoting.clone();
    let access_of_sets = move || {
        let all = sets.all().into_iter();
        all.map(|(_, set)| Some(set?.access.clone())).collect()
    };
    let users_of_cluster = {
        let (set, client) = (set.clone(), client.clone());
        move || cluster_users::query(set.clone(), routes.clone(), client.clone())
    };
    let close_grpc = watch::Sender::new(false);
    let served = grpc::run(grpc_door.clone(), connections, close_grpc.subscribe());
    let grpc = (close_grpc, tokio::spawn(boxed(served)));
    let reaches_leader = {
        let door = door.clone();
        move || remoting::reaches_leader(&door)
    };
    let mut tasks = vec![
        spawn(door.waiting_room.clone().run(reaches_leader)),
        spawn(consume::waiting::watch(door.pulls.clone())),
        spawn(consume::waiting::watch(door.pops.clone())),
        spawn(consume::pop::revive::run(door.pops.clone())),
        spawn(consume::pop::set_back::run(door.pops.clone())),
        spawn(consume::pop::upkeep::run(door.pops.clone())),
        spawn(consume::offsets::run(door.offsets.clone())),
        spawn(consume::slave_offsets::run(door.offsets.of_slave.clone())),
        spawn(consume::slave_offsets::save_applied(set.clone())),
        spawn(remoting::hand_over_slave_offsets(door.clone())),
        spawn(successor::watch(set.clone(), client.clone())),
        spawn(consume::locks::run(set.clone(), door.locks.clone())),
        spawn(clients::run(door.clients.clone())),
        spawn(remoting::share_clients(door.clone())),
        spawn(access::run_among(
            door.access.clone(),
            access_of_sets,
            users_of_cluster,
        )),
        spawn(access::audit::run(door.access.clone())),
        spawn(remoting::leader_users::copy_while_lagging(door.clone())),
        spawn(schedule::run(door.timers.clone())),
        spawn(transaction::run(door.transactions.clone())),
        spawn(retention::run(
            door.retention.clone(),
            shared.cleaners.clone(),
            door.clients.clone(),
        )),
        spawn(retention::unconsumed::run(
            door.retention.clone(),
            door.clients.clone(),
        )),
        spawn(raftmq_broker_core::admin::resend::job::run(
            door.resends.clone(),
        )),
        spawn(raftmq_tiered::run(set.tiered.clone())),
        spawn(disk::watch(set.clone())),
        spawn(raftmq_broker_core::set::health::watch_client_threads(
            set.clone(),
        )),
        spawn(duplicates::run(set.clone(), shared.recent_sends_budget)),
        spawn(system_topics::run(set.clone())),
        spawn(
            raftmq_broker_core::set::registration::external::choose::run(
                set.clone(),
                client.clone(),
            ),
        ),
        spawn(shared.external_ports.follow(&set)),
        spawn(remoting::external::follow_port(door.clone())),
        spawn(remoting::external::follow_contact(door.clone())),
        spawn(remoting::stale_changes::watch(door.clone())),
        spawn(remoting::cut_off_slave::run(door.clone(), client.clone())),
        spawn(remoting::sick_replica::run(door.clone())),
        spawn(grpc::store_fifo_sets(grpc_door)),
        spawn(raftmq_broker_core::consume::stuck_queues::run(
            door.offsets.clone(),
            door.clients.clone(),
        )),
        spawn(counting::samples(set.clone())),
        spawn(counting::elections(set.clone())),
        spawn(lags::run(
            set.clone(),
            door.clients.clone(),
            door.lags.clone(),
        )),
        spawn(find_set::run(set.clone(), client.clone(), search_client)),
        spawn(attach::run(door.attach.clone(), client.clone())),
    ];
    for _ in 0..set.runtime.metrics().num_workers() {
        tasks.push(spawn(consume::waiting::run_woken(door.pulls.clone())));
        tasks.push(spawn(consume::waiting::run_woken(door.pops.clone())));
    }
    if grpc_place.is_none() {
        let (place, door) = (shared.grpc_port.clone(), door.clone());
        tasks.push(spawn(take_grpc_port(place, door, entrance.clone(), bind)));
    }
    Ok(Service {
        door,
        servers,
        http_addr,
        console_addr,
        grpc,
        tasks,
        registrations,
        stop,
        founding_waits: None,
        client,
        entered,
        _shown: (services, shown),
        _in_console: (own_set, in_console),
        _at_external_ports: at_external_ports,
        _grpc_place: grpc_place,
        shared,
        _from_peers: from_peers,
    })
}

/// Starts a long-lived task. Its log lines name the set if the process has several.
fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(boxed(task.in_current_span()))
}

/// Waits until the set that listens for gRPC clients stops, and takes its place.
async fn take_grpc_port(
    place: Arc<Semaphore>,
    door: Arc<Door>,
    entrance: Arc<Entrance>,
    bind: IpAddr,
) {
    let Ok(place) = place.acquire_owned().await else {
        return;
    };
    match listen_for_grpc(&door, &entrance, bind).await {
        Ok(server) => {
            let proxy = listen_as_proxy(&door, &entrance, bind).await;
            // This task ends with the set. The next set must not get the place before the port is closed.
            let (_runs, ended) = tokio::sync::oneshot::channel::<()>();
            tokio::spawn(async move {
                let _ = ended.await;
                for server in [server, proxy].into_iter().flatten() {
                    server.shutdown().await;
                }
                drop(place);
            });
            std::future::pending().await
        }
        Err(error) => {
            tracing::warn!(%error, "gRPC clients do not reach this process at grpcServerPort")
        }
    }
}

/// Listens where gRPC clients look by default. If another broker of this machine has that port, they need an address of this one.
async fn listen_for_grpc(
    door: &Arc<Door>,
    entrance: &Arc<Entrance>,
    bind: IpAddr,
) -> Result<Option<Server>, BrokerError> {
    let (port, listen_port) = {
        let config = door.set.config();
        (config.grpc_port, config.listen_port)
    };
    // With listenPort=0 the system chooses all ports.
    if port == 0 || listen_port == 0 || port == listen_port {
        return Ok(None);
    }
    match listen(door, entrance, SocketAddr::new(bind, port), true).await {
        Ok(server) => Ok(Some(server)),
        Err(error) if port == Config::default().grpc_port => {
            tracing::warn!(%error, listen_port, "gRPC clients reach this broker at listenPort only");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Listens where remoting clients look for RocketMQ's proxy. Any other use of that port comes first.
async fn listen_as_proxy(
    door: &Arc<Door>,
    entrance: &Arc<Entrance>,
    bind: IpAddr,
) -> Option<Server> {
    let (port, console_port) = {
        let config = door.set.config();
        (config.proxy_port, config.console_port)
    };
    if port == 0 || port == console_port || door.set.place.client_ports.contains(&port) {
        return None;
    }
    let server = listen(door, entrance, SocketAddr::new(bind, port), true).await;
    let warn = |error: &BrokerError| {
        tracing::warn!(%error, "clients do not reach this broker at remotingListenPort");
    };
    server.inspect_err(warn).ok()
}

async fn listen(
    door: &Arc<Door>,
    entrance: &Arc<Entrance>,
    addr: SocketAddr,
    main: bool,
) -> Result<Server, BrokerError> {
    let mut options = ServerOptions::new(addr);
    options.idle = Duration::from_secs(door.set.config().channel_idle_s);
    options.budget = door.request_memory.clone();
    let handler = Arc::new(ClientPort::new(door.clone(), main));
    Server::bind_behind(options, handler, Some(entrance.clone())).map_err(|source| {
        BrokerError::Listen {
            addr: addr.to_string(),
            source,
        }
    })
}
