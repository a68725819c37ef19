//! Forwards requests that only the leader can serve.
//!
//! A client with an old route asks the old leader for up to 30 s. That replica forwards the requests of all clients
//! over one connection, without a task for each. A forwarded request carries a mark, the term, the time left, the
//! client's address and the user ([`hop`]). It is never forwarded again.
//!
//! If the leader refuses the request before anything is stored, the request waits for a leader and starts again. If the
//! answer is lost, the row of the request code says whether it is repeated ([`super::requests::LostAnswer`]); otherwise the client
//! learns that the outcome is unknown (code 1). A send is repeated if its topic has a `duplicate.window`.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use futures_util::future::join_all;
use parking_lot::Mutex;
use raftmq_broker_core::access::Requester;
use raftmq_broker_core::forward::hop;
use raftmq_broker_core::forward::peer_connector::peer_connector;
use raftmq_broker_core::set::write::evidence::Evidence;
use raftmq_broker_core::task::boxed;
use raftmq_raft::{Member, PeerSecret, Role};
use raftmq_remoting::channel::{Channel, RemotingError};
use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::command::{RemotingCommand, SerializeType};
use raftmq_remoting::handler::Handler;
use raftmq_remoting::stream::Connector;
use tokio::sync::Semaphore;

use super::Door;
use super::call::{Call, Home, OUTCOME_UNKNOWN};
use super::response::{self, Response};
use crate::services::waiting_room::NO_LEADER;

/// The leader answers before the deadline that it gets. This is the time for the answer's way back.
const WAY_BACK: Duration = Duration::from_millis(200);

/// Without the secret the leader cannot tell whether a replica has authenticated the user.
const NOT_BELIEVED: &str =
    "this replica is not the master, and passes on nothing of users without peerSecretFile";

/// Pause after a failed connection attempt.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// Time in which a former leader that is alive has answered the requests that it had.
const FORMER_LEADER: Duration = Duration::from_millis(500);

/// The bytes of all requests that are being offered to the other voters.
const MAX_OFFERED_BYTES: usize = 16 << 20;
/// A small request counts as this much, for its task.
const MIN_OFFERED_BYTES: usize = 4 << 10;

/// The leader had the evidence for its response.
#[derive(Clone, Copy)]
struct FromLeader;

impl Evidence for FromLeader {}

/// The connection to the leader.
pub struct Forwarder {
    client: RemotingClient,
    /// It connects to the leader's peer port with a secret; otherwise to the client port.
    has_secret: bool,
    current: ArcSwapOption<(String, Channel)>,
    /// The address to which a connection is being made.
    connecting: Mutex<Option<String>>,
    offered_bytes: Semaphore,
}

/// A client for the other replicas of a set: with a secret for their peer ports, otherwise for their client ports.
pub fn peer_client(
    peer_secret: Option<PeerSecret>,
    set: &str,
    handler: Option<Arc<dyn Handler>>,
) -> RemotingClient {
    let options = ClientOptions::default();
    match peer_secret {
        Some(secret) => RemotingClient::through(options, handler, peer_connector(secret, set)),
        None => RemotingClient::new(options, handler),
    }
}

impl Forwarder {
    pub fn new(peer_secret: Option<PeerSecret>, set: &str) -> Self {
        Self {
            has_secret: peer_secret.is_some(),
            client: peer_client(peer_secret, set, None),
            current: ArcSwapOption::empty(),
            connecting: Mutex::default(),
            offered_bytes: Semaphore::new(MAX_OFFERED_BYTES),
        }
    }

    pub fn connect_with(&mut self, connector: Connector) {
        self.client = RemotingClient::through(ClientOptions::default(), None, connector);
    }

    fn addr_of<'a>(&self, member: &'a Member) -> &'a str {
        match self.has_secret {
            true => &member.peer_addr,
            false => &member.client_addr,
        }
    }

    /// The connection to the leader. None: there is none yet, and this has started to connect.
    fn channel(&self, door: &Arc<Door>, master: &Member) -> Option<Channel> {
        let addr = self.addr_of(master);
        if let Some(current) = self.current.load().as_deref()
            && current.0 == *addr
            && !current.1.is_closed()
        {
            return Some(current.1.clone());
        }
        self.connect(door, addr);
        None
    }

    fn connect(&self, door: &Arc<Door>, addr: &str) {
        // An attempt to reach a dead leader takes seconds. It must not delay the connection to the next one.
        if self.connecting.lock().replace(addr.to_owned()).as_deref() == Some(addr) {
            return;
        }
        let door = door.clone();
        let addr = addr.to_owned();
        door.set.runtime.clone().spawn(boxed(async move {
            let forwarder = &door.forwarder;
            match forwarder.client.channel(&addr).await {
                Ok(channel) => {
                    let watch =
                        close_when_replaced(Arc::downgrade(&door), addr.clone(), channel.clone());
                    tokio::spawn(boxed(watch));
                    let current = Arc::new((addr.clone(), channel));
                    forwarder.current.store(Some(current));
                }
                Err(e) => {
                    tracing::debug!(%addr, error = %e, "cannot connect to the leader");
                    tokio::time::sleep(RECONNECT_PAUSE).await;
                }
            }
            forwarder
                .connecting
                .lock()
                .take_if(|current| *current == addr);
        }));
    }

    pub fn close(&self) {
        self.client.close();
    }
}

/// Closes the connection to a leader that was replaced, because its machine may have died without closing it. Two things need
/// that. Clients of an external port stay at followers, and would wait for their held pulls until these expire. And a send to a
/// topic with a `duplicate.window` can only be repeated before its deadline.
async fn close_when_replaced(door: Weak<Door>, addr: String, channel: Channel) {
    let Some(mut role) = door.upgrade().map(|door| door.set.replica.watch_role()) else {
        return;
    };
    let is_needed = || {
        door.upgrade().is_some_and(|door| {
            door.set.external.index().is_some() || door.set.state().recent_sends().is_on()
        })
    };
    let is_other = |leader: &Member| leader.peer_addr != addr && leader.client_addr != addr;
    let replaced = async {
        loop {
            let is_replaced = role
                .borrow_and_update()
                .leader
                .as_ref()
                .is_some_and(is_other);
            if is_replaced && is_needed() {
                tokio::time::sleep(FORMER_LEADER).await;
                if role.borrow().leader.as_ref().is_none_or(is_other) {
                    return channel.close("its replica does not lead any more");
                }
            }
            if role.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = replaced => {}
        _ = channel.closed() => {}
    }
}

/// Whether another replica leads and this one has a connection to it; starts to connect when it has none.
pub fn reaches_leader(door: &Arc<Door>) -> bool {
    let role = door.set.replica.role();
    match &role.leader {
        Some(leader) if leader.node_id != role.me.node_id => {
            door.forwarder.channel(door, leader).is_some()
        }
        _ => false,
    }
}

/// Starts a request again as soon as a leader can be reached. Refuses it when that takes too long.
pub fn wait_for_leader(door: &Arc<Door>, call: Call) {
    if has_unknown_successor(door, &call) {
        return refuse_without_leader(door, call, NO_LEADER);
    }
    let room = &door.waiting_room;
    let until = room.time_limit(call.arrived, call.deadline);
    // A waiting request must not keep the services of a stopped broker alive.
    let owner = Arc::downgrade(door);
    room.enter(call.bytes(), until, move |outcome| match outcome {
        Err(refused) => match owner.upgrade() {
            Some(door) => refuse_without_leader(&door, call, refused.remark()),
            None => call.refuse(refused.remark()),
        },
        Ok(()) if call.left().is_zero() => call.refuse(NO_LEADER),
        Ok(()) => {
            if let Some(door) = owner.upgrade() {
                door.dispatch(call);
            }
        }
    });
}

/// Refuses a request that has had no effect, unless another voter may lead unknown to this one.
/// Also disconnects a client of the external port, because this replica may be cut off from a set that has a leader.
pub(super) fn refuse_without_leader(door: &Arc<Door>, call: Call, remark: &'static str) {
    if has_unknown_successor(door, &call) {
        return drop(
            door.set
                .runtime
                .spawn(boxed(offer_to_voters(door.clone(), call))),
        );
    }
    let channel = call.channel().clone();
    call.refuse(remark);
    if door.is_external(&channel) && !door.set.replica.hears_leader() {
        super::external::disconnect(door, &channel, NO_LEADER);
    }
}

/// Forwards a request to the leader, or lets it wait when there is none.
pub fn to_leader(door: &Arc<Door>, call: Call) {
    let role = door.set.replica.role();
    match &role.leader {
        Some(leader) if leader.node_id != role.me.node_id => {
            if call.hop_term.is_some() {
                return call.refuse("not the master any more");
            }
            pass_on(door, call, leader, role.term);
        }
        // No replica leads, or this one was elected and does not serve yet.
        _ => wait_for_leader(door, call),
    }
}

/// As [`to_leader`], with another time limit, for requests whose answer may take long.
pub fn to_leader_within(door: &Arc<Door>, mut call: Call, time: Duration) {
    call.deadline = call.arrived + time;
    to_leader(door, call);
}

fn pass_on(door: &Arc<Door>, call: Call, leader: &Member, term: u64) {
    if door.access.authenticates() && !door.forwarder.has_secret {
        return call.refuse(NOT_BELIEVED);
    }
    let left = call.left();
    if left.is_zero() {
        return call.refuse(NO_LEADER);
    }
    let Some(channel) = door.forwarder.channel(door, leader) else {
        return wait_for_leader(door, call);
    };
    let cmd = forwarded(door, &call, term, left);
    door.set.stats.forwarded.increment(1);
    if call.is_oneway() {
        channel.oneway(cmd);
        return;
    }
    let door = door.clone();
    channel.invoke_with(cmd, left + WAY_BACK, move |result| {
        answered(&door, call, result)
    });
}

/// The time after which the leader drops an offset commit that is forwarded now. Without an agreed time, as in a set with one
/// voter, a follower with a slow clock would lose every commit.
fn commit_deadline_ms(door: &Door) -> Option<i64> {
    let now_ms = door.set.replica.agreed_now_ms()?;
    Some(now_ms + door.set.config().ack_timeout().as_millis() as i64)
}

/// Returns the request with the fields of a hop.
fn forwarded(door: &Door, call: &Call, term: u64, left: Duration) -> RemotingCommand {
    let mut cmd = call.cmd.clone();
    // Most sends with a home set come this way, and the binary header is cheaper than JSON. It cannot carry empty fields.
    if call.home != Home::Open && cmd.ext.iter().all(|(_, value)| !value.is_empty()) {
        cmd.serialize = SerializeType::RocketMq;
    }
    cmd.ext.reserve(hop::FIELDS.len(), hop::USUAL_BYTES);
    cmd.ext.set(hop::COUNT, "1");
    cmd.ext.set_integer(hop::TERM, term);
    cmd.ext.set_integer(hop::LEFT_MS, left.as_millis() as u64);
    cmd.ext.set_display(hop::CLIENT, call.client);
    cmd.ext.set(
        hop::USER,
        call.requester.user.as_deref().unwrap_or_default(),
    );
    let until = match call.is_change {
        true => Some(door.set.now_ms() + left.as_millis() as i64),
        false if call.has_offset_commit() => commit_deadline_ms(door),
        false => None,
    };
    if let Some(until) = until {
        cmd.ext.set_display(hop::UNTIL_MS, until);
    }
    match &call.home {
        Home::Open => {}
        Home::Asked => cmd.ext.set(hop::HOME, hop::ASKED_SET),
        Home::Other(set) => cmd.ext.set(hop::HOME, &**set),
    }
    cmd
}

/// A deposed leader whose disk hangs cannot store the next term, so it never learns who leads.
pub(super) fn has_unknown_successor(door: &Door, call: &Call) -> bool {
    let (replica, role) = (&door.set.replica, door.set.replica.role());
    let may_forward =
        call.hop_term.is_none() && (door.forwarder.has_secret || !door.access.authenticates());
    may_forward
        && role.leads()
        && role.voters.len() > 1
        && !replica.is_serving()
        && replica.has_hanging_disk()
}

fn other_voters(role: &Role) -> impl Iterator<Item = &Member> {
    (role.members.iter())
        .filter(|one| one.node_id != role.me.node_id && role.voters.contains(&one.node_id))
}

/// Offers a request to the other voters in turn. All but the leader refuse it without an effect.
async fn offer_to_voters(door: Arc<Door>, call: Call) {
    let (role, forwarder) = (door.set.replica.role(), &door.forwarder);
    let until = door.waiting_room.time_limit(Instant::now(), call.deadline);
    let bytes = call.bytes().clamp(MIN_OFFERED_BYTES, MAX_OFFERED_BYTES);
    let Ok(_room) = forwarder.offered_bytes.try_acquire_many(bytes as u32) else {
        return call.refuse(NO_LEADER);
    };
    while Instant::now() < until {
        if !has_unknown_successor(&door, &call) {
            return door.dispatch(call);
        }
        for voter in other_voters(&role) {
            let connected = forwarder.client.channel(forwarder.addr_of(voter));
            let Ok(Ok(channel)) = tokio::time::timeout(RECONNECT_PAUSE, connected).await else {
                continue;
            };
            let mut cmd = forwarded(&door, &call, role.term, call.left());
            // A one-way request needs a response here, too.
            cmd.flag = 0;
            match channel.invoke(cmd, call.left() + WAY_BACK).await {
                Ok(response) if response.ext.contains(hop::REFUSED) => {}
                Err(error) if error.surely_not_sent() => {}
                result => return answered(&door, call, result),
            }
        }
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
    call.refuse(NO_LEADER);
}

fn answered(door: &Arc<Door>, mut call: Call, result: Result<RemotingCommand, RemotingError>) {
    match result {
        Ok(answer) if answer.ext.contains(hop::REFUSED) => wait_for_leader(door, call),
        Ok(answer) => call.reply(Response::relayed(FromLeader, answer)),
        Err(e) if e.surely_not_sent() => wait_for_leader(door, call),
        Err(e) => {
            tracing::debug!(code = call.cmd.code, error = %e, "the leader's answer to a forwarded request is lost");
            if call.is_repeatable {
                // A pull may carry a consumer offset. The leader may have committed it, and a newer one since.
                call.drop_offset_commit();
                wait_for_leader(door, call);
            } else if super::send::may_repeat(door, &call) {
                call.may_be_stored = true;
                wait_for_leader(door, call);
            } else {
                call.error(response::SYSTEM_ERROR, OUTCOME_UNKNOWN);
            }
        }
    }
}

/// Forwards an offset commit without a response. It is lost when the leader cannot be reached.
pub fn oneway_to_leader(door: &Arc<Door>, mut cmd: RemotingCommand, requester: &Requester) {
    let role = door.set.replica.role();
    let Some(leader) = role
        .leader
        .as_ref()
        .filter(|l| l.node_id != role.me.node_id)
    else {
        return;
    };
    if let Some(channel) = door.forwarder.channel(door, leader) {
        cmd.ext.set(hop::COUNT, "1");
        cmd.ext.set_display(hop::TERM, role.term);
        if let Some(until) = commit_deadline_ms(door) {
            cmd.ext.set_display(hop::UNTIL_MS, until);
        }
        cmd.ext
            .set(hop::USER, requester.user.as_deref().unwrap_or_default());
        channel.oneway(cmd);
    }
}

/// Sends a request to the leader for a client that is not waiting for it. None: there is no answer.
pub async fn ask_leader(
    door: &Arc<Door>,
    mut cmd: RemotingCommand,
    user: Option<&str>,
    client: SocketAddr,
) -> Option<RemotingCommand> {
    let role = door.set.replica.role();
    let leader = role.leader.as_ref();
    let leader = leader.filter(|leader| leader.node_id != role.me.node_id)?;
    let channel = door.forwarder.channel(door, leader)?;
    cmd.ext.set(hop::COUNT, "1");
    cmd.ext.set_display(hop::TERM, role.term);
    cmd.ext.set_display(hop::CLIENT, client);
    cmd.ext.set(hop::USER, user.unwrap_or_default());
    let time = door.set.config().ack_timeout() + WAY_BACK;
    channel.invoke(cmd, time).await.ok()
}

/// Sends a request of this replica to all other voters, and returns the responses that arrive in time.
pub(super) async fn query_other_voters(
    door: &Door,
    mut cmd: RemotingCommand,
    timeout: Duration,
) -> Vec<RemotingCommand> {
    let (role, forwarder) = (door.set.replica.role(), &door.forwarder);
    cmd.ext.set(hop::COUNT, "1");
    let query = |voter| (forwarder.client).invoke(forwarder.addr_of(voter), cmd.clone(), timeout);
    let responses = join_all(other_voters(&role).map(query)).await;
    responses.into_iter().flatten().collect()
}
