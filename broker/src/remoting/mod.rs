//! RocketMQ's remoting protocol: the client ports.
//!
//! Each request comes in on a connection's read task ([`ClientPort`]), and [`Door::dispatch`] takes the same steps for all:
//! 1. Find the request code in [`requests`].
//! 2. Pass a send to its home set ([`home_set`]), and authenticate the user.
//! 3. Forward the request if only the leader can serve it.
//! 4. Check the permission.
//! 5. Wait for room if the answer is large.
//!
//! Then the handler reads the header, asks a service, and answers. When the service fails, [`Door::failed`] answers
//! with a code, forwards the request to the leader ([`forward`]), or lets it wait for one. Each request family has a
//! file.
//!
//! Invariants: handlers never block; every queue and table is bounded; a call is answered once.

/// Reads the header of a call as the type on the left side, or answers that it cannot be read, and returns.
macro_rules! header {
    ($call:ident) => {
        match $call.cmd.header() {
            Ok(header) => header,
            Err(e) => return $call.bad_header(e),
        }
    };
}

mod assignment;
mod attach;
mod call;
mod client_calls;
mod clients;
mod codes;
mod consumers;
pub(crate) mod cut_off_slave;
mod dispatch;
pub mod external;
mod forward;
mod free_bucket;
mod groups;
mod ha_status;
mod home_set;
mod large_answers;
pub(crate) mod leader_users;
mod lines;
mod lists;
mod locks;
mod members;
mod messages;
mod name_server_changes;
mod offsets;
pub mod permission;
mod pop;
mod process;
mod pull;
mod questions;
mod queues;
mod reads;
pub(crate) mod refused;
mod removed_sets;
mod reply;
pub mod requests;
mod resend;
mod response;
mod route;
mod runtime_info;
mod send;
mod settings;
mod sharing;
pub(crate) mod sick_replica;
mod slave_offsets;
pub(crate) mod stale_changes;
mod stats;
mod topics;
mod transactions;
mod users;
mod without_access_control;

use std::collections::HashSet;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use raftmq_broker_core::forward::hop;
use raftmq_broker_core::forward::routes::Routes;
use raftmq_broker_core::forward::siblings::Siblings;
use raftmq_broker_core::forward::topic_groups::TopicGroupQueries;
use raftmq_broker_core::set::read::cold_reads::ColdReads;
use raftmq_raft::PeerSecret;
use raftmq_raft::environment::Net;
use raftmq_remoting::channel::{Channel, corked};
use raftmq_remoting::codes::request;
use raftmq_remoting::command::{LanguageCode, RemotingCommand};
use raftmq_remoting::handler::{Handler, Request};
use raftmq_remoting::header::extra;

use crate::services::Services;
use call::Call;
use forward::Forwarder;
use large_answers::LargeAnswers;
use requests::{AnswerSize, RequestRow};
use sharing::Sharing;

pub use forward::reaches_leader;
pub use sharing::run as share_clients;
pub use slave_offsets::hand_over_slave_offsets;

/// Everything that the handlers of one broker set share.
pub struct Door {
    services: Services,
    /// The sets of this process, this one among them.
    siblings: Arc<Siblings<Door>>,
    forwarder: Forwarder,
    sharing: Sharing,
    topic_groups: Arc<TopicGroupQueries>,
    /// Only a connection that has proved to be a replica's may forward requests.
    hops_need_secret: bool,
    routes: Arc<Routes>,
    large_answers: LargeAnswers,
    /// The runtime figures report a hanging disk, so they must not wait for the threads of hanging lookups.
    status_reads: ColdReads,
    /// The broker stops: clients on connections up to this id are told to use another one (GO_AWAY). 0: it does not
    /// stop.
    closing: AtomicU64,
    /// Ids of the connections over which other replicas and the console pass on requests.
    forwarding: Mutex<HashSet<u64>>,
    external_clients: external::ExternalClients,
    interruptions: Mutex<stale_changes::Interruptions>,
    /// An operator has removed the set, and the process should stop this replica.
    pub(crate) is_removed: AtomicBool,
}

/// So that handlers write `door.set` instead of `door.services.set`.
impl Deref for Door {
    type Target = Services;

    fn deref(&self) -> &Services {
        &self.services
    }
}

impl Door {
    /// `peer_secret` is the secret of the replicas. When it is required, they forward requests only over connections that
    /// have proved to know it.
    pub fn new(
        services: Services,
        siblings: Arc<Siblings<Self>>,
        routes: Arc<Routes>,
        peer_secret: Option<PeerSecret>,
    ) -> Self {
        let peer_secret = peer_secret.filter(PeerSecret::is_required);
        Self {
            hops_need_secret: peer_secret.is_some(),
            sharing: Sharing::new(peer_secret.clone()),
            topic_groups: TopicGroupQueries::new(
                services.set.clone(),
                routes.clone(),
                peer_secret.clone(),
                &services.pops,
            ),
            status_reads: ColdReads::new(services.set.runtime.clone()),
            forwarder: Forwarder::new(peer_secret, services.set.config().group()),
            services,
            siblings,
            routes,
            large_answers: LargeAnswers::default(),
            closing: AtomicU64::new(0),
            forwarding: Mutex::default(),
            external_clients: external::ExternalClients::default(),
            interruptions: Mutex::default(),
            is_removed: AtomicBool::new(false),
        }
    }

    /// Forwards requests over the replica's network, if that is simulated.
    pub(crate) fn on_network(mut self, net: &Net) -> Self {
        if let Net::Simulated(network) = net
            && let Some(connector) = network.client_connector()
        {
            self.forwarder.connect_with(connector);
        }
        self
    }

    /// Whether a client has made this connection, and not another replica.
    pub fn is_client(&self, channel: &Channel) -> bool {
        !self.forwarding.lock().contains(&channel.id())
    }

    /// Whether a client has connected to `externalAddress`, where it finds another replica at once.
    pub fn is_external(&self, channel: &Channel) -> bool {
        self.external_clients.has(channel)
    }

    /// Tells clients on connections up to this id to use another one.
    pub fn close_up_to(&self, newest: u64) {
        self.closing.store(newest, Ordering::Relaxed);
    }

    /// Stops forwarding requests.
    pub fn close(&self) {
        self.forwarder.close();
        self.topic_groups.close();
    }
}

/// The last client version that does not know GO_AWAY. Java clients since V5_3_1 connect again and repeat the request.
const LAST_WITHOUT_GO_AWAY: i32 = 475;

/// Takes the requests of one client port from the remoting server.
pub struct ClientPort {
    door: Arc<Door>,
    /// This is `listenPort`. The second port refuses polls, so that they cannot crowd out sends.
    main: bool,
    /// Other replicas may forward requests to this port.
    peers: bool,
}

impl ClientPort {
    pub fn new(door: Arc<Door>, main: bool) -> Self {
        let peers = !door.hops_need_secret && !door.access.authenticates();
        Self { door, main, peers }
    }

    /// For the peer port, where replicas connect that have proved to know the secret.
    pub fn of_peers(door: Arc<Door>) -> Self {
        // Where users authenticate, only a proved replica may state the user of a forwarded request.
        let peers = door.hops_need_secret || !door.access.authenticates();
        let main = true;
        Self { door, main, peers }
    }

    /// For the console of this process, which passes on the requests of its viewers.
    pub fn of_console(door: Arc<Door>) -> Self {
        let (main, peers) = (true, true);
        Self { door, main, peers }
    }

    /// The door of the set that a request belongs to. Each set has a port of its own, so a client seldom names another
    /// set of this process. A request without a name, or with an unknown one, belongs to the set of the port, and so does
    /// one that another replica has forwarded.
    fn door_of(&self, cmd: &RemotingCommand) -> Arc<Door> {
        // These are about the connection.
        let is_own = matches!(cmd.code, request::HEART_BEAT | request::UNREGISTER_CLIENT);
        if self.door.siblings.is_alone() || is_own || cmd.ext.contains(hop::COUNT) {
            return self.door.clone();
        }
        let named = named_set(cmd).and_then(|name| self.door.siblings.get(name));
        named.unwrap_or_else(|| self.door.clone())
    }
}

/// The set that a request names. Many name none.
fn named_set(cmd: &RemotingCommand) -> Option<&str> {
    let field = |key: &str| cmd.ext.get(key).filter(|name| !name.is_empty());
    let short = || match cmd.code {
        request::SEND_MESSAGE_V2 | request::SEND_BATCH_MESSAGE => field("n"),
        _ => None,
    };
    let name = field(extra::BROKER_NAME).or_else(short);
    name.or_else(|| field("brokerName"))
}

/// Whether a request sends messages or requests them.
fn carries_messages(code: i32) -> bool {
    matches!(
        code,
        request::SEND_MESSAGE
            | request::SEND_MESSAGE_V2
            | request::SEND_BATCH_MESSAGE
            | request::PULL_MESSAGE
            | request::LITE_PULL_MESSAGE
            | request::POP_MESSAGE
    )
}

impl Handler for ClientPort {
    fn handle(&self, request: Request) {
        let door = self.door_of(&request.cmd);
        let call = Call::new(request, door.set.config().ack_timeout(), self.peers);
        if call.is_passed_on {
            self.door.forwarding.lock().insert(call.channel().id());
            // The few places are for connections that carry messages.
            if !matches!(
                call.cmd.code,
                request::SHARE_CLIENTS | request::QUERY_TOPIC_GROUPS | request::QUERY_STORED_USERS
            ) {
                call.channel().mark_peer();
            }
        } else if carries_messages(call.cmd.code) && call.channel().mark_used() {
            self.door.clients.note_traffic(call.channel().id());
        }
        // A client that connects again is served.
        let old = call.channel().id() <= self.door.closing.load(Ordering::Relaxed);
        let knows =
            call.cmd.language == LanguageCode::Java && call.cmd.version > LAST_WITHOUT_GO_AWAY;
        if old && knows && call.hop_term.is_none() {
            return call.error(response::GO_AWAY, "this broker stops, please go away");
        }
        let is_poll = |row: &RequestRow| row.answer == AnswerSize::Poll;
        if !self.main && requests::find(call.cmd.code).is_some_and(is_poll) {
            return call.not_supported();
        }
        stale_changes::admit(&door, call);
    }

    fn together(&self, run: &mut dyn FnMut()) {
        corked(|| self.door.set.replica.together(run));
    }

    fn disconnected(&self, channel: &Channel) {
        self.door.forwarding.lock().remove(&channel.id());
        self.door.clients.line_closed(channel.id());
        sharing::disconnected(&self.door, channel);
    }
}
