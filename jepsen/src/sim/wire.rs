//! Connects a host to the simulated network: converts gRPC's requests and responses to packets and back. A connection
//! for entries travels as a call, too: the request's body has the leader's bytes, the response's the follower's.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use raftmq_raft::environment::{Body, EntriesPort, PeerPort, PeerResponse, SimulatedNetwork, http};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tonic::Status;

use super::net::{Direction, ENTRIES, Frames, Net, PacketContent, Request};

/// Bytes that a socket buffers.
const SOCKET_BUFFER: usize = 64 << 10;
/// Most bytes in a packet of a connection. Longer messages arrive in pieces, and a connection may break between them.
const PACKET: usize = 1_400;

/// The network interface of a host, for one of its replicas.
pub struct HostWire {
    /// The network.
    pub net: Arc<Net>,
    /// Which host.
    pub host: usize,
    /// The number of the replica's set, and of its port.
    pub set: usize,
}

/// Tells the server when the caller no longer reads the answer.
struct Reading {
    net: Arc<Net>,
    call: u64,
}

impl Drop for Reading {
    fn drop(&mut self) {
        self.net.abandon(self.call);
    }
}

impl SimulatedNetwork for HostWire {
    fn call(&self, to: &str, request: http::Request<Body>) -> PeerResponse {
        let patience = patience(request.headers());
        let (head, body) = request.into_parts();
        let Some((call, answer, frames)) = self.net.open(self.host, to, head) else {
            let nobody = Status::unavailable(format!("nobody is at {to}"));
            return Box::pin(async { Err(nobody.into()) });
        };
        let reading = Reading {
            net: self.net.clone(),
            call,
        };
        let pump = tokio::spawn(pump(self.net.clone(), call, Direction::Request, body));
        self.net.pumped_by(call, pump.abort_handle());
        Box::pin(async move {
            let head = match patience {
                None => answer.await,
                Some(patience) => tokio::time::timeout(patience, answer)
                    .await
                    .map_err(|_| Status::deadline_exceeded("no answer in time"))?,
            };
            let head = head.map_err(|_| Status::unavailable("refused or broken"))?;
            Ok(http::Response::from_parts(
                head,
                body_of(frames, Some(reading)),
            ))
        })
    }

    fn connect(&self, to: &str) -> BoxFuture<'static, io::Result<DuplexStream>> {
        let (socket, sent, received) = socket();
        let mut request = http::Request::new(sent);
        *request.uri_mut() = http::Uri::from_static(ENTRIES);
        let response = self.call(to, request);
        Box::pin(async move {
            let response = response.await.map_err(io::Error::other)?;
            tokio::spawn(receive(response.into_body(), received));
            Ok(socket)
        })
    }

    fn listen(&self, calls: PeerPort, entries: EntriesPort) {
        let port: PeerPort = Arc::new(move |request| {
            if request.uri().path() != ENTRIES {
                return calls(request);
            }
            let (socket, sent, received) = socket();
            tokio::spawn(receive(request.into_body(), received));
            entries(socket);
            Box::pin(async { Ok(http::Response::new(sent)) })
        });
        self.net.listen(self.host, self.set, port);
    }
}

/// A socket for a replica, the packets that the replica sends, and the place for the bytes that it receives.
fn socket() -> (DuplexStream, Body, WriteHalf<DuplexStream>) {
    let (socket, network) = tokio::io::duplex(SOCKET_BUFFER);
    let (sent, received) = tokio::io::split(network);
    let packets = futures_util::stream::unfold(sent, next_packet);
    (socket, Body::new(StreamBody::new(packets)), received)
}

type Packet = Result<Frame<bytes::Bytes>, Status>;

async fn next_packet(mut sent: ReadHalf<DuplexStream>) -> Option<(Packet, ReadHalf<DuplexStream>)> {
    let mut packet = BytesMut::with_capacity(PACKET);
    sent.read_buf(&mut packet).await.ok().filter(|n| *n > 0)?;
    Some((Ok(Frame::data(packet.freeze())), sent))
}

/// Gives the bytes of a body to a socket, until one of them ends.
async fn receive(mut body: Body, mut socket: WriteHalf<DuplexStream>) {
    while let Some(Ok(frame)) = body.frame().await {
        let bytes = frame.into_data().unwrap_or_default();
        if socket.write_all(&bytes).await.is_err() {
            return;
        }
    }
    let _ = socket.shutdown().await;
}

/// Delivers the packets that have arrived at a host. Call it on the host's runtime.
pub fn take_arrivals(net: &Arc<Net>, host: usize) {
    for arrival in net.arrivals(host) {
        let Request {
            call,
            port,
            head,
            body,
        } = arrival;
        let request = http::Request::from_parts(*head, body_of(body, None));
        let task = tokio::spawn(answer(net.clone(), call, port(request)));
        net.answered_by(call, task.abort_handle());
    }
}

async fn answer(net: Arc<Net>, call: u64, answer: PeerResponse) {
    match answer.await {
        Ok(response) => {
            let (head, body) = response.into_parts();
            net.send(
                call,
                Direction::Response,
                PacketContent::Head(Box::new(head)),
            );
            pump(net, call, Direction::Response, body).await;
        }
        Err(_) => net.send(call, Direction::Response, PacketContent::Reset),
    }
}

/// Sends a body, frame by frame.
async fn pump(net: Arc<Net>, call: u64, direction: Direction, mut body: Body) {
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else {
            return net.send(call, direction, PacketContent::Reset);
        };
        match frame.into_data() {
            Ok(bytes) => net.send(call, direction, PacketContent::Data(bytes)),
            Err(other) => {
                if let Ok(trailers) = other.into_trailers() {
                    net.send(call, direction, PacketContent::Trailers(Box::new(trailers)));
                }
            }
        }
    }
    net.send(call, direction, PacketContent::End);
}

fn body_of(frames: Frames, reading: Option<Reading>) -> Body {
    let stream = futures_util::stream::unfold((frames, reading), |(mut frames, reading)| async {
        let frame = frames.recv().await?;
        Some((frame, (frames, reading)))
    });
    Body::new(StreamBody::new(stream))
}

/// The caller's time limit, in gRPC's form: a number and a unit.
fn patience(headers: &http::HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u64 = number.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}
