//! SHARE_CLIENTS (7040): the connections over which replicas share their clients ([`raftmq_broker_core::clients::sharing`]).
//!
//! A replica connects to each other member, where it would forward requests, and sends updates, one JSON text a line.
//! Requests for its clients come back over the same connection, marked with [`hop::CONNECTION`]. When the connection
//! ends or is silent, the clients that came over it are lost.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_broker_core::access::Requester;
use raftmq_broker_core::clients::line::Line;
use raftmq_broker_core::clients::sharing::Update;
use raftmq_broker_core::forward::hop;
use raftmq_broker_core::set::write::evidence::{Evidence, LocalState};
use raftmq_broker_core::task::boxed;
use raftmq_raft::PeerSecret;
use raftmq_remoting::channel::Channel;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::handler::{Handler, Request};
use raftmq_remoting::json::{self, Limits};
use raftmq_remoting::logging::LogLimit;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::Door;
use super::call::Call;
use super::client_calls::CLIENT_TIME;
use super::forward::peer_client;
use super::lines::RemotingLine;
use super::response::{self, Response};

/// A holder sends a request at least so often.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// A replica that is silent for so long counts as gone.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// Pause before the next connection. A replica that has started needs its peers' clients soon.
const RECONNECT_PAUSE: Duration = Duration::from_millis(250);
/// The same after a refusal.
const REFUSED_PAUSE: Duration = Duration::from_secs(3);
/// A request is sent when it has so many bytes of updates.
const BATCH_BYTES: usize = 256 << 10;
/// The largest update. A connection with more groups and subscriptions is not shared.
const UPDATE_LIMITS: Limits = Limits {
    objects: 50_000,
    values: 500_000,
    ..Limits::REQUEST
};
/// Client connections of one holder. The tables of clients are full before.
const MAX_LINES: usize = 200_000;

/// The connections that other replicas have opened.
pub struct Sharing {
    peer_secret: Option<PeerSecret>,
    /// By the id of the connection.
    holders: Mutex<HashMap<u64, Arc<Mutex<Holder>>>>,
}

struct Holder {
    channel: Channel,
    heard: Instant,
    /// By the holder's ids.
    lines: HashMap<u64, Arc<RemotingLine>>,
}

impl Sharing {
    pub fn new(peer_secret: Option<PeerSecret>) -> Self {
        Self {
            peer_secret,
            holders: Mutex::default(),
        }
    }

    fn close_silent(&self) {
        let holders: Vec<_> = self.holders.lock().values().cloned().collect();
        for holder in holders {
            // A locked one is being heard.
            let holder = holder.try_lock();
            let silent = holder.filter(|holder| holder.heard.elapsed() > MAX_SILENCE);
            if let Some(channel) = silent.map(|holder| holder.channel.clone()) {
                channel.close("the replica is silent");
            }
        }
    }
}

/// SHARE_CLIENTS.
pub fn take(door: &Arc<Door>, call: Call, local: LocalState) {
    let channel = call.channel();
    let new = || {
        Arc::new(Mutex::new(Holder {
            channel: channel.clone(),
            heard: Instant::now(),
            lines: HashMap::new(),
        }))
    };
    let holders = &door.sharing.holders;
    let holder = holders
        .lock()
        .entry(channel.id())
        .or_insert_with(new)
        .clone();
    let mut holder = holder.lock();
    let body = call.cmd.body.to_bytes();
    let mut outcome = Ok(());
    for text in body.split(|byte| *byte == b'\n').filter(|t| !t.is_empty()) {
        let update = json::from_request(text, UPDATE_LIMITS);
        let update = update.map_err(|e| format!("the update cannot be read: {e}"));
        outcome = outcome.and(update.and_then(|update| holder.apply(door, update)));
    }
    holder.heard = Instant::now();
    match outcome {
        Ok(()) => call.ok(local),
        Err(why) => call.error(response::SYSTEM_ERROR, why),
    }
}

impl Holder {
    fn apply(&mut self, door: &Door, update: Update) -> Result<(), String> {
        match update {
            Update::Connection(state) => {
                let new = || {
                    let requester = Requester {
                        user: state.user.as_deref().map(Arc::from),
                        from: state.remote.ip(),
                    };
                    let line = RemotingLine::new(door, &self.channel, &requester);
                    Arc::new(line.through_holder(state.id, state.remote))
                };
                let line = if state.is_lost() {
                    let line = new();
                    line.cut();
                    line
                } else if self.lines.len() < MAX_LINES || self.lines.contains_key(&state.id) {
                    self.lines.entry(state.id).or_insert_with(new).clone()
                } else {
                    return Err(format!("more than {MAX_LINES} connections"));
                };
                let taken = door.clients.take_shared(line, state);
                return taken.map_err(|refusal| refusal.remark);
            }
            Update::Ended(id, why) => {
                if let Some(line) = self.lines.remove(&id) {
                    door.clients.remove_line(line.id(), why);
                }
            }
            Update::Cut(id) => {
                if let Some(line) = self.lines.remove(&id) {
                    line.cut();
                    door.clients.lose(line.id());
                }
            }
            Update::Unregistered(departure) => door.clients.remove_lost(&departure),
        }
        Ok(())
    }
}

/// A connection has ended. If it was a holder's, its clients are lost.
pub fn disconnected(door: &Door, channel: &Channel) {
    let Some(holder) = door.sharing.holders.lock().remove(&channel.id()) else {
        return;
    };
    let lines = std::mem::take(&mut holder.lock().lines);
    for line in lines.values() {
        door.clients.lose(line.id());
    }
}

/// Keeps a connection to each other member while this replica shares its clients; for the life of the set.
pub async fn run(door: Arc<Door>) {
    let mut role = door.set.replica.watch_role();
    let mut senders = HashMap::new();
    loop {
        let now = role.borrow_and_update().clone();
        // A replica that copies a restored log passes the memberships of the old cluster, whose groups would give queues to
        // its consumers. None of those has this set's leader, because node ids are not reused.
        let may_be_foreign = now.has_former_members() && now.leader.is_none();
        let is_sharing = door.clients.is_sharing() && !now.removed && !may_be_foreign;
        let others = now.members.iter();
        let others: Vec<(u64, String)> = others
            .filter(|member| is_sharing && member.node_id != now.me.node_id)
            .map(|member| match door.sharing.peer_secret {
                Some(_) => (member.node_id, member.peer_addr.clone()),
                None => (member.node_id, member.client_addr.clone()),
            })
            .collect();
        senders.retain(|member, _| others.contains(member));
        for member in others {
            senders.entry(member).or_insert_with_key(|(node_id, addr)| {
                let task = share_with(door.clone(), *node_id, addr.clone());
                AbortOnDropHandle::new(tokio::spawn(boxed(task.in_current_span())))
            });
        }
        door.sharing.close_silent();
        if let Ok(Err(_)) = tokio::time::timeout(KEEP_ALIVE, role.changed()).await {
            return;
        }
    }
}

async fn share_with(door: Arc<Door>, node_id: u64, addr: String) {
    let to_clients = Arc::new(ToClients(Arc::downgrade(&door)));
    let secret = door.sharing.peer_secret.clone();
    let client = peer_client(secret, door.set.config().group(), Some(to_clients));
    loop {
        let mut pause = RECONNECT_PAUSE;
        if let Ok(channel) = client.channel(&addr).await {
            let ended = tokio::select! {
                ended = send_updates(&door, node_id, &channel) => ended.err(),
                () = channel.closed() => None,
            };
            channel.close("clients are not shared any more");
            if let Some(End::Refused) = ended {
                pause = REFUSED_PAUSE;
            }
        }
        tokio::time::sleep(pause).await;
    }
}

/// Why a replica gets no further updates over a connection.
enum End {
    Failed,
    Refused,
}

async fn send_updates(door: &Door, node_id: u64, channel: &Channel) -> Result<(), End> {
    static LIMIT: LogLimit = LogLimit::new();
    // No heartbeat is to wait for a replica that takes none.
    send(channel, Vec::new()).await?;
    let feed = door.clients.feed(node_id);
    while let Some(pending) = feed.next(KEEP_ALIVE).await {
        let mut body = Vec::new();
        for update in door.clients.updates(&pending) {
            let text = json::to_bytes(&update);
            if text.len() > UPDATE_LIMITS.bytes {
                if let Some(more) = LIMIT.allow() {
                    let bytes = text.len();
                    tracing::warn!(
                        bytes,
                        not_logged = more,
                        "a client has too many subscriptions to be shared"
                    );
                }
                continue;
            }
            body.extend_from_slice(&text);
            body.push(b'\n');
            if body.len() >= BATCH_BYTES {
                send(channel, std::mem::take(&mut body)).await?;
            }
        }
        send(channel, body).await?;
    }
    Ok(())
}

async fn send(channel: &Channel, body: Vec<u8>) -> Result<(), End> {
    static LIMIT: LogLimit = LogLimit::new();
    let request = RemotingCommand::request(request::SHARE_CLIENTS).with_ext(hop::COUNT, "1");
    let answer = channel.invoke(request.with_body(body), MAX_SILENCE).await;
    let answer = answer.map_err(|_| End::Failed)?;
    if response::is_success(&answer) {
        return Ok(());
    }
    if let Some(more) = LIMIT.allow() {
        let (peer, why) = (channel.remote(), answer.remark.as_deref());
        tracing::warn!(%peer, why, not_logged = more, "a replica does not take this replica's clients");
    }
    // With this code it has taken the other updates.
    match answer.code == i32::from(response::SYSTEM_ERROR) {
        true => Ok(()),
        false => Err(End::Refused),
    }
}

/// Passes the requests of other replicas on to this replica's clients.
struct ToClients(Weak<Door>);

/// The response is a client's.
#[derive(Clone, Copy)]
struct FromClient;

impl Evidence for FromClient {}

impl Handler for ToClients {
    fn handle(&self, request: Request) {
        let mut call = Call::new(request, CLIENT_TIME, false);
        let id = call
            .cmd
            .ext
            .get(hop::CONNECTION)
            .and_then(|id| id.parse().ok());
        let line = id.and_then(|id| self.0.upgrade()?.clients.own_line(id));
        let Some(line) = line.as_deref().and_then(RemotingLine::of) else {
            return call.error(
                response::SYSTEM_ERROR,
                "the client is not connected any more",
            );
        };
        let mut cmd = call.cmd.clone();
        cmd.ext.remove(hop::CONNECTION);
        if call.is_oneway() {
            return line.oneway(cmd);
        }
        // A client that does not respond must not stop this connection from being read.
        call.drop_body();
        line.invoke_with(cmd, CLIENT_TIME, move |result| match result {
            Ok(answer) => call.reply(Response::relayed(FromClient, answer)),
            Err(e) => call.error(response::SYSTEM_ERROR, e.to_string()),
        });
    }
}
