//! Accepts connections to a peer port. Each has to prove that it knows the secret of its set, before it can send a call.
//! A slow caller does not delay the others.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::Stream;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::entries;
use super::ports::Port;
use crate::environment::peer_secret::{HANDSHAKE, PeerSecret};
use crate::environment::peer_stream::{Accepted, PeerStream, Purpose, keep_alive, plain};
use crate::wire::in_ascii;

/// Handshakes at once. With one more, the oldest is given up.
const MAX_HANDSHAKES: usize = 1024;
/// Connections that wait to be served.
const MAX_READY: usize = 64;
/// Pause after a failed accept, for example when no file descriptors are left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Failed handshakes are logged so often at most.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// The owner of a peer port supplies its secret and serves its connections. It is the sets of a process, or a witness.
pub trait PortOwner: Clone + Send + Sync + 'static {
    /// The secret for a new connection.
    fn secret(&self) -> Option<PeerSecret>;
    /// Serves a connection that is not for calls.
    fn serve(self, accepted: Accepted) -> impl Future<Output = ()> + Send;
}

impl PortOwner for Port {
    fn secret(&self) -> Option<PeerSecret> {
        Port::secret(self)
    }

    async fn serve(self, accepted: Accepted) {
        if accepted.purpose == Purpose::Entries {
            let find = |set: &str| Ok(self.find(Some(&in_ascii(set)))?.peers.clone());
            return entries::serve(accepted.stream, find).await;
        }
        let set = accepted.set.as_deref().map(in_ascii);
        match self.find(set.as_deref()) {
            Ok(set) => set.observer.forwarding(accepted.stream),
            Err(status) => tracing::warn!(
                set = accepted.set,
                why = status.message(),
                "another replica forwards requests of clients"
            ),
        }
    }
}

/// The accepted connections for calls, and the task that accepts. Other connections go to the port's owner. The task ends
/// when `closing` says so, and the connections with it.
pub fn incoming<P: PortOwner>(
    listener: TcpListener,
    port: P,
    closing: watch::Receiver<bool>,
) -> (
    JoinHandle<()>,
    impl Stream<Item = io::Result<PeerStream>> + Send,
) {
    let (ready, connections) = mpsc::channel(MAX_READY);
    let accepting = tokio::spawn(accept(listener, port, closing, ready));
    let connections = futures_util::stream::unfold(connections, |mut connections| async {
        let stream = connections.recv().await?;
        Some((Ok(stream), connections))
    });
    (accepting, connections)
}

async fn accept(
    listener: TcpListener,
    port: impl PortOwner,
    mut closing: watch::Receiver<bool>,
    ready: mpsc::Sender<PeerStream>,
) {
    let mut handshakes = Handshakes::default();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = closing.wait_for(|closing| *closing) => return,
        };
        let (tcp, caller) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                raftmq_remoting::open_files::make_room_after(&error);
                tracing::warn!(%error, "the peer port cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let given_up = handshakes.next();
        let (port, ready) = (port.clone(), ready.clone());
        tokio::spawn(async move {
            let secret = port.secret();
            let settled = tokio::select! {
                settled = timeout(HANDSHAKE, settle(tcp, secret.as_ref())) => {
                    settled.unwrap_or_else(|late| Err(late.into()))
                }
                _ = given_up => Err(io::Error::other("given up, because too many other connections came meanwhile")),
            };
            match settled {
                Ok(accepted) if accepted.purpose == Purpose::Calls => {
                    drop(ready.send(accepted.stream).await);
                }
                Ok(accepted) => port.serve(accepted).await,
                Err(error) => turned_away(caller, &error),
            }
        });
    }
}

/// The handshakes under way, oldest first. A caller that sends nothing cannot keep others out.
#[derive(Default)]
struct Handshakes(VecDeque<oneshot::Sender<()>>);

impl Handshakes {
    /// Adds a handshake. The returned receiver ends when the handshake has to be given up.
    fn next(&mut self) -> oneshot::Receiver<()> {
        if self.0.len() == MAX_HANDSHAKES {
            self.0.pop_front();
        }
        let (caller, given_up) = oneshot::channel();
        self.0.push_back(caller);
        given_up
    }
}

async fn settle(tcp: TcpStream, peer_secret: Option<&PeerSecret>) -> io::Result<Accepted> {
    keep_alive(&tcp)?;
    match peer_secret {
        Some(peer_secret) => peer_secret.accept(tcp).await,
        None => plain(tcp).await,
    }
}

fn turned_away(caller: SocketAddr, error: &io::Error) {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof};
    static LAST: Mutex<[Option<Instant>; 2]> = Mutex::new([None; 2]);
    // A caller with another secret, or with none, sends something that TLS refuses.
    let gave_up = matches!(
        error.kind(),
        BrokenPipe | ConnectionReset | TimedOut | UnexpectedEof
    );
    let last = &mut LAST.lock()[usize::from(gave_up)];
    if last.is_some_and(|last| last.elapsed() < LOG_EVERY) {
        return;
    }
    *last = Some(Instant::now());
    if gave_up {
        tracing::warn!(%caller, %error, "a caller of the peer port gave up or was too slow");
    } else {
        tracing::warn!(%caller, %error, "a connection to the peer port did not prove that it belongs to this set");
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    #[test]
    fn whoever_has_taken_longest_goes_when_there_are_too_many() {
        let mut callers = Handshakes::default();
        let mut all: Vec<_> = (0..MAX_HANDSHAKES).map(|_| callers.next()).collect();
        assert_eq!(all[0].try_recv(), Err(TryRecvError::Empty));
        let mut newest = callers.next();
        assert_eq!(all[0].try_recv(), Err(TryRecvError::Closed));
        assert_eq!(all[1].try_recv(), Err(TryRecvError::Empty));
        assert_eq!(newest.try_recv(), Err(TryRecvError::Empty));
    }
}
