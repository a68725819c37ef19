//! Serves the connections of gRPC clients. A connection has one task, which also runs its calls. So messages that come
//! together are stored with one entry of the log, and the task wakes once for all answers.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use hyper::rt::Executor;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::GrpcDoor;
use super::batching::BatchedWrites;
use super::calls::Calls;
use super::cancellations::ResetReader;
use crate::listener::entrance::{ConnectionOrigin, GrpcConnection};

/// Calls at a time on one connection. A client with many queues waits for messages with one call for each.
const MAX_CALLS: u32 = 4_096;
/// Calls that a client has cancelled before the broker has read them. A connection with more is closed. After a pause
/// of the network or the machine these can be all calls of a connection.
const MAX_GIVEN_UP: usize = MAX_CALLS as usize;
/// Bytes that a client may send before they are read: for one call, and for a connection.
const CALL_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 2 << 20;
/// Bytes of a call's metadata.
const MAX_METADATA: u32 = 64 << 10;
/// An idle connection gets a ping after the first time, and is closed if the second passes without an answer.
const PING: Duration = Duration::from_secs(60);
const PONG: Duration = Duration::from_secs(20);
/// A process that has heard no leader for so long beyond `waitingRoomMs` disconnects its clients.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(3);
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After a GOAWAY, calls get so long to finish, which exceeds a long poll.
const GOAWAY_GRACE: Duration = Duration::from_secs(35);
/// An election, or a silence that is over, must not move clients.
const GOAWAY_AFTER: Duration = Duration::from_secs(5);
/// A client may return to the same replica. It gets another GOAWAY after so long.
const GOAWAY_AGAIN: Duration = Duration::from_secs(30);
/// A client with a list of addresses returns to the same one, unless that refuses it. A sick replica does so for this time after its
/// first GOAWAY, and no longer, because other clients may know only its address.
const REFUSES_FOR: Duration = Duration::from_secs(3);

/// Serves connections until `stop`. Then clients are told to use another replica, and running calls are finished.
pub async fn run(
    door: Arc<GrpcDoor>,
    mut connections: mpsc::Receiver<GrpcConnection>,
    mut stop: watch::Receiver<bool>,
) {
    let calls = Calls::new(&door);
    let mut served = JoinSet::new();
    let mut cut_off = pin!(wait_until_cut_off(&door));
    let refuses_until = Mutex::new(Instant::now());
    let mut send_away = pin!(send_clients_away(&door, &refuses_until));
    loop {
        tokio::select! {
            next = connections.recv() => match next {
                Some(connection) if !connection.from.replica && Instant::now() < *refuses_until.lock() => {}
                Some(connection) => {
                    let calls = calls.of(connection.from.clone());
                    let leaves = until_client_leaves(&door, connection.from.clone());
                    served.spawn(serve(connection, calls, door.closing.subscribe(), leaves));
                }
                None => break,
            },
            Some(_) = served.join_next() => {}
            () = &mut send_away => {}
            // The other replicas may have a leader, and only the end of its connection moves a client there.
            () = &mut cut_off => {
                served.abort_all();
                cut_off.set(wait_until_cut_off(&door));
            }
            _ = stop.wait_for(|stop| *stop) => break,
        }
    }
    door.closing.send_replace(true);
    while served.join_next().await.is_some() {}
    door.topic_groups.close();
}

/// Makes the clients reconnect when this set's replica is drained, and repeatedly while it is sick or has no leader. It never returns.
async fn send_clients_away(door: &GrpcDoor, refuses_until: &Mutex<Instant>) {
    let replica = &door.set.replica;
    let (mut due, mut was_sick) = (Some(Instant::now() + GOAWAY_AFTER), false);
    loop {
        tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
        let (role, now) = (replica.role(), Instant::now());
        let is_cut_off = !replica.hears_leader() && role.voters.len() > 1;
        let is_avoided = replica.avoided_addrs().contains(&door.set.client_addr);
        let is_sick = replica.is_avoided_as_sick();
        if is_sick && !was_sick {
            (due, *refuses_until.lock()) = (Some(now), now + REFUSES_FOR);
        }
        was_sick = is_sick;
        if !is_cut_off && !is_avoided {
            due = Some(now + GOAWAY_AFTER);
        } else if due.is_some_and(|due| now >= due) {
            for sibling in door.siblings.doors() {
                // It fails if that set has no connection.
                let _ = sibling.go_away.send(door.set.config().name.clone());
            }
            due = (is_cut_off || is_sick).then_some(now + GOAWAY_AGAIN);
        }
    }
}

/// Ends when a set for which the client uses this connection sends its clients away. Other replicas follow the leader by themselves.
fn until_client_leaves(door: &GrpcDoor, from: ConnectionOrigin) -> BoxFuture<'static, ()> {
    if from.replica {
        return Box::pin(std::future::pending());
    }
    let (mut sets, own) = (door.go_away.subscribe(), door.set.config().name.clone());
    Box::pin(async move {
        while sets
            .recv()
            .await
            .is_ok_and(|set| set != own && !from.told.read().contains(&set))
        {}
    })
}

/// All sets of the process count, because a connection carries calls for each of them.
async fn wait_until_cut_off(own: &GrpcDoor) {
    let is_leaderless = |one: &GrpcDoor| {
        !one.set.replica.hears_leader() && one.set.replica.role().members.len() > 1
    };
    let mut leaderless = Duration::ZERO;
    while leaderless < LEADERLESS_LIMIT + Duration::from_millis(own.set.config().waiting_room_ms) {
        tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
        leaderless += LEADER_CHECK_INTERVAL;
        if !is_leaderless(own) || !own.siblings.doors().iter().all(|one| is_leaderless(one)) {
            leaderless = Duration::ZERO;
        }
    }
}

async fn serve(
    connection: GrpcConnection,
    calls: Calls,
    mut closing: watch::Receiver<bool>,
    leaves: BoxFuture<'static, ()>,
) {
    let reconnect = calls.reconnect.clone();
    let begun = BegunCalls::default();
    let mut http = http2::Builder::new(begun.clone());
    http.timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(MAX_CALLS)
        .max_pending_accept_reset_streams(MAX_GIVEN_UP)
        .initial_stream_window_size(CALL_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(MAX_METADATA)
        .keep_alive_interval(PING)
        .keep_alive_timeout(PONG);
    let io = ResetReader::new(connection, calls.cancellations.clone());
    let io = TokioIo::new(BatchedWrites::new(io));
    let mut connection = pin!(http.serve_connection(io, calls));
    let mut closes = pin!(async {
        tokio::select! {
            _ = closing.wait_for(|closing| *closing) => {}
            () = leaves => reconnect.cancel(),
        }
    });
    let (mut running, mut grace) = (FuturesUnordered::new(), None);
    let ended = poll_fn(|cx| {
        if grace.is_none() && closes.as_mut().poll(cx).is_ready() {
            grace = Some(Box::pin(tokio::time::sleep(GOAWAY_GRACE)));
            connection.as_mut().graceful_shutdown();
        }
        if grace
            .as_mut()
            .is_some_and(|grace| grace.as_mut().poll(cx).is_ready())
        {
            return Poll::Ready(Ok(()));
        }
        // Calls that have their answers come first, so that the connection writes these now.
        while let Poll::Ready(Some(())) = running.poll_next_unpin(cx) {}
        let ended = connection.as_mut().poll(cx);
        running.extend(begun.take());
        while let Poll::Ready(Some(())) = running.poll_next_unpin(cx) {}
        ended
    });
    if let Err(error) = ended.await {
        tracing::debug!(%error, "the connection of a gRPC client has ended");
    }
}

/// Calls that the connection has read and that do not run yet. They hold clones of this.
#[derive(Clone, Default)]
struct BegunCalls(Arc<Mutex<Vec<BoxFuture<'static, ()>>>>);

impl BegunCalls {
    fn take(&self) -> Vec<BoxFuture<'static, ()>> {
        std::mem::take(&mut *self.0.lock())
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for BegunCalls {
    fn execute(&self, call: F) {
        self.0.lock().push(Box::pin(call));
    }
}
