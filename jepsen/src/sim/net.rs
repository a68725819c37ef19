//! The simulated network. The parts of each gRPC call travel as packets: heads, bodies, ends, resets. Packets of one
//! direction of a call keep their order, as with TCP; different calls may overtake each other. A lost packet arrives
//! late, because TCP sends it again. Behind a cut, packets wait until the link works or the keep-alive ends the call.
//! Votes may arrive twice, the second time much later.

mod delivery;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use http_body::Frame;
use parking_lot::Mutex;
use raftmq_raft::environment::{PeerPort, http};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tonic::Status;

use super::random::{Digest, SimRandom};

/// Microseconds of simulated time.
pub type Micros = u64;

/// A call that waits behind a cut for this time is reset, as by a broker's keep-alive.
const KEEP_ALIVE: Micros = 4_000_000;
/// Shortest time between two hosts. A packet arrives in a later tick than it was sent.
const SHORTEST: Micros = 1_000;
/// The longest delay that [`Net::spread_hosts`] gives a host.
const FARTHEST: Micros = 8_000;

/// The path of the calls that carry connections for entries.
pub const ENTRIES: &str = "/entries";

/// The frames of a body, for its reader.
pub type Frames = mpsc::UnboundedReceiver<Result<Frame<Bytes>, Status>>;
type Feed = mpsc::UnboundedSender<Result<Frame<Bytes>, Status>>;

/// The direction of a packet in its call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the caller to the server.
    Request,
    /// From the server to the caller.
    Response,
}

/// The content of a packet.
#[derive(Debug, Clone)]
pub enum PacketContent {
    /// The request's head.
    Open(Box<http::request::Parts>),
    /// The response's.
    Head(Box<http::response::Parts>),
    /// A piece of a body.
    Data(Bytes),
    /// Trailers after a body.
    Trailers(Box<http::HeaderMap>),
    /// The end of a body.
    End,
    /// The call is broken.
    Reset,
}

impl PacketContent {
    fn kind(&self) -> u64 {
        match self {
            Self::Open(_) => 1,
            Self::Head(_) => 2,
            Self::Data(_) => 3,
            Self::Trailers(_) => 4,
            Self::End => 5,
            Self::Reset => 6,
        }
    }
}

struct Packet {
    call: u64,
    direction: Direction,
    content: PacketContent,
}

/// The caller's end of a call.
struct CallerEnd {
    head: Option<oneshot::Sender<http::response::Parts>>,
    body: Option<Feed>,
    pump: Option<AbortHandle>,
}

/// The server's end of a call.
struct ServerEnd {
    body: Option<Feed>,
    task: Option<AbortHandle>,
}

struct Call {
    /// For caller and server: the host and the number of its process.
    ends: [(usize, u64); 2],
    /// The server's address, as its place in the list of addresses.
    address: usize,
    /// Arrival time of the last packet in each direction.
    newest: [Micros; 2],
    caller: Option<CallerEnd>,
    server: Option<ServerEnd>,
    /// The packets of a request that may be repeated.
    repeatable: Option<Vec<PacketContent>>,
    stuck_since: Option<Micros>,
    /// The call is a connection for entries.
    has_entries: bool,
}

/// The quality of a link from one host to another.
#[derive(Debug, Clone, Copy, Default)]
struct LinkQuality {
    cut: bool,
    /// Every packet resets its call at both ends.
    rejects: bool,
    /// Longest additional delay.
    slow: Micros,
    /// Lost packets of a thousand.
    loss: u64,
    /// A larger packet stops its call, as if the path had a smaller MTU.
    max_bytes: Option<usize>,
}

struct NetworkState {
    now: Micros,
    sequence: u64,
    random: SimRandom,
    digest: Digest,
    /// Those of each host's first port, then of the second ones, and so on.
    addresses: Vec<String>,
    /// For each host the number of its running process.
    processes: Vec<Option<u64>>,
    next_process: u64,
    /// By address.
    ports: Vec<Option<PeerPort>>,
    links: Vec<Vec<LinkQuality>>,
    /// Each host adds this delay to its packets, for the whole run.
    distances: Vec<Micros>,
    /// Packets for each host, by arrival time.
    queues: Vec<BTreeMap<(Micros, u64), Packet>>,
    /// Packets that wait behind a cut, oldest first.
    held: VecDeque<(usize, usize, Packet)>,
    calls: BTreeMap<u64, Call>,
    next_call: u64,
    /// A host, and another one with a copy of its disk. The copy gets the questions whether the original's run has ended,
    /// and takes no other part: two replicas with one identity would break Raft itself.
    copy: Option<(usize, usize)>,
    /// Votes of a thousand that arrive twice.
    repeated_votes: u64,
    packets: u64,
    /// Packets with answers on connections for entries.
    entry_answers: u64,
}

/// See the module's text.
pub struct Net {
    state: Mutex<NetworkState>,
}

/// A request that has arrived at a host.
pub struct Request {
    /// The call.
    pub call: u64,
    /// The port that handles it.
    pub port: PeerPort,
    /// The request's head.
    pub head: Box<http::request::Parts>,
    /// Its body.
    pub body: Frames,
}

impl Net {
    /// A network of so many hosts. `addresses` are those of each host's first port, then of the second ones, and so on. No
    /// process runs yet.
    pub fn new(seed: u64, hosts: usize, addresses: Vec<String>) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(NetworkState {
                now: 0,
                sequence: 0,
                random: SimRandom::new(seed, 0x2e7),
                digest: Digest::default(),
                processes: vec![None; hosts],
                next_process: 1,
                ports: addresses.iter().map(|_| None).collect(),
                addresses,
                links: vec![vec![LinkQuality::default(); hosts]; hosts],
                distances: vec![0; hosts],
                queues: (0..hosts).map(|_| BTreeMap::new()).collect(),
                held: VecDeque::new(),
                calls: BTreeMap::new(),
                next_call: 1,
                copy: None,
                repeated_votes: 0,
                packets: 0,
                entry_answers: 0,
            }),
        })
    }

    /// Sets the time.
    pub fn tick(&self, now: Micros) {
        let mut state = self.state.lock();
        state.now = now;
        state.give_up_stuck();
    }

    /// The number of packets and the digest of all of them.
    pub fn summary(&self) -> (u64, Digest) {
        let state = self.state.lock();
        (state.packets, state.digest)
    }

    /// The number of packets with answers on connections for entries.
    pub fn entry_answers(&self) -> u64 {
        self.state.lock().entry_answers
    }

    /// Cuts or repairs the link from one host to another.
    pub fn cut(&self, from: usize, to: usize, cut: bool) {
        let mut state = self.state.lock();
        state.links[from][to].cut = cut;
        if cut {
            return;
        }
        let held = std::mem::take(&mut state.held);
        for (f, t, packet) in held {
            if (f, t) == (from, to) {
                if let Some(call) = state.calls.get_mut(&packet.call) {
                    call.stuck_since = None;
                }
                // TCP repeats packets less and less often.
                let delay = state.random.within(SHORTEST, 200_000);
                state.post(t, packet, delay);
            } else {
                state.held.push_back((f, t, packet));
            }
        }
    }

    /// Makes the link from one host to another reset every call, or ends that.
    pub fn reject(&self, from: usize, to: usize, rejects: bool) {
        self.state.lock().links[from][to].rejects = rejects;
    }

    /// Names a host, and the host with a copy of its disk that answers in its place.
    pub fn set_copy(&self, copy: Option<(usize, usize)>) {
        self.state.lock().copy = copy;
    }

    /// Makes a link slow (longest additional delay) and lossy (lost packets of a thousand).
    pub fn worsen(&self, from: usize, to: usize, slow: Micros, loss: u64) {
        let mut state = self.state.lock();
        let link = &mut state.links[from][to];
        (link.slow, link.loss) = (slow, loss);
    }

    /// Makes the packets of a link vanish if they have more bytes.
    #[cfg(test)]
    pub fn limit_packets(&self, from: usize, to: usize, max_bytes: Option<usize>) {
        self.state.lock().links[from][to].max_bytes = max_bytes;
    }

    /// Puts the hosts at different distances, so that many entries are in flight when a fault begins.
    pub fn spread_hosts(&self, random: &mut SimRandom) {
        (self.state.lock().distances).fill_with(|| random.below(FARTHEST + 1));
    }

    /// Sets how many votes of a thousand arrive twice.
    pub fn repeat_votes(&self, permille: u64) {
        self.state.lock().repeated_votes = permille;
    }

    /// A process starts on a host.
    pub fn up(&self, host: usize) {
        let mut state = self.state.lock();
        let process = state.next_process;
        state.next_process += 1;
        state.processes[host] = Some(process);
    }

    /// The process on a host has ended. After a power failure the others do not learn it at once.
    pub fn down(&self, host: usize, power: bool) {
        let mut state = self.state.lock();
        state.processes[host] = None;
        let hosts = state.processes.len();
        let own = state.ports.iter_mut().skip(host).step_by(hosts);
        own.for_each(|port| *port = None);
        let involved: Vec<(u64, Direction)> = state
            .calls
            .iter()
            .filter_map(|(id, call)| match call.ends {
                [(caller, _), _] if caller == host => Some((*id, Direction::Request)),
                [_, (server, _)] if server == host => Some((*id, Direction::Response)),
                _ => None,
            })
            .collect();
        for (id, direction) in involved {
            if let Some(call) = state.calls.get_mut(&id) {
                match direction {
                    Direction::Request => call.caller = None,
                    Direction::Response => call.server = None,
                }
            }
            match power {
                true => state.break_at(id, direction, KEEP_ALIVE),
                false => state.send(id, direction, PacketContent::Reset),
            }
        }
    }

    /// Opens the port of a host with this number.
    pub fn listen(&self, host: usize, number: usize, port: PeerPort) {
        let mut state = self.state.lock();
        let address = number * state.processes.len() + host;
        state.ports[address] = Some(port);
    }

    /// Begins a call. None for an unknown address.
    pub fn open(
        &self,
        from: usize,
        to: &str,
        head: http::request::Parts,
    ) -> Option<(u64, oneshot::Receiver<http::response::Parts>, Frames)> {
        let mut state = self.state.lock();
        let mut address = state.addresses.iter().position(|a| a == to)?;
        if let Some((original, copy)) = state.copy {
            if from == copy {
                return None;
            }
            let is_original = address % state.processes.len() == original;
            if is_original && head.uri.path().ends_with("/RunEnded") {
                address = address - original + copy;
            }
        }
        let to = address % state.processes.len();
        let own_process = state.processes[from]?;
        let process = state.processes[to].unwrap_or(0);
        let (head_in, head_out) = oneshot::channel();
        let (body_in, body_out) = mpsc::unbounded_channel();
        let id = state.next_call;
        state.next_call += 1;
        let votes = head.uri.path().ends_with("/RequestVote");
        let call = Call {
            ends: [(from, own_process), (to, process)],
            address,
            newest: [0; 2],
            caller: Some(CallerEnd {
                head: Some(head_in),
                body: Some(body_in),
                pump: None,
            }),
            server: None,
            repeatable: votes.then(Vec::new),
            stuck_since: None,
            has_entries: head.uri.path() == ENTRIES,
        };
        state.calls.insert(id, call);
        state.digest.add_bytes(head.uri.path().as_bytes());
        state.send(id, Direction::Request, PacketContent::Open(Box::new(head)));
        Some((id, head_out, body_out))
    }

    /// Sends a packet of a call.
    pub fn send(&self, call: u64, direction: Direction, content: PacketContent) {
        self.state.lock().send(call, direction, content);
    }

    /// The caller drops the call.
    pub fn abandon(&self, id: u64) {
        let caller = {
            let mut state = self.state.lock();
            let Some(call) = state.calls.get_mut(&id) else {
                return;
            };
            let caller = call.caller.take();
            if caller.is_some() {
                state.send(id, Direction::Request, PacketContent::Reset);
            }
            caller
        };
        stop(caller.and_then(|a| a.pump));
    }

    /// Sets the task that sends a request's body.
    pub fn pumped_by(&self, id: u64, pump: AbortHandle) {
        let mut state = self.state.lock();
        if let Some(caller) = state.calls.get_mut(&id).and_then(|c| c.caller.as_mut()) {
            caller.pump = Some(pump);
        }
    }

    /// Sets the task that answers a call.
    pub fn answered_by(&self, id: u64, task: AbortHandle) {
        let mut state = self.state.lock();
        if let Some(end) = state.calls.get_mut(&id).and_then(|c| c.server.as_mut()) {
            end.task = Some(task);
        }
    }

    /// Delivers the packets that have arrived at a host. Returns the new requests. Call it on the host's runtime.
    pub fn arrivals(&self, host: usize) -> Vec<Request> {
        let mut requests = Vec::new();
        let mut stopped = Vec::new();
        {
            let mut state = self.state.lock();
            let now = state.now;
            let later = state.queues[host].split_off(&(now + 1, 0));
            let due = std::mem::replace(&mut state.queues[host], later);
            for packet in due.into_values() {
                let (request, over) = state.arrive(host, packet);
                requests.extend(request);
                stopped.extend(over);
            }
        }
        stopped.into_iter().for_each(|task| task.abort());
        requests
    }
}

fn stop(task: Option<AbortHandle>) {
    if let Some(task) = task {
        task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A call between two hosts that was not answered yet.
    fn call() -> (Arc<Net>, u64, Frames) {
        let net = Net::new(1, 2, vec!["a".to_owned(), "b".to_owned()]);
        net.up(0);
        net.up(1);
        let port: PeerPort = Arc::new(|_| Box::pin(std::future::pending()));
        net.listen(1, 0, port);
        let (head, ()) = http::Request::builder()
            .uri("/x")
            .body(())
            .expect("a request")
            .into_parts();
        let (id, _answer, frames) = net.open(0, "b", head).expect("b is known");
        (net, id, frames)
    }

    fn bytes(frames: &mut Frames) -> Vec<u8> {
        let frames = std::iter::from_fn(|| frames.try_recv().ok());
        frames
            .map(|frame| frame.expect("no reset").into_data().expect("data")[0])
            .collect()
    }

    #[test]
    fn packets_of_a_call_keep_their_order_whatever_the_way_does_to_them() {
        let (net, id, _frames) = call();
        net.worsen(0, 1, 300_000, 500);
        for n in 0..50 {
            net.tick(n * 1_000);
            net.send(
                id,
                Direction::Request,
                PacketContent::Data(Bytes::from(vec![n as u8])),
            );
        }
        net.cut(0, 1, true);
        for n in 50..60 {
            net.send(
                id,
                Direction::Request,
                PacketContent::Data(Bytes::from(vec![n as u8])),
            );
        }
        net.tick(2_000_000);
        let mut requests = net.arrivals(1);
        let body = &mut requests[0].body;
        let mut got = bytes(body);
        assert!(got.len() <= 50, "nothing comes through a cut");
        net.cut(0, 1, false);
        net.tick(9_000_000);
        assert!(net.arrivals(1).is_empty());
        got.extend(bytes(body));
        assert_eq!(got, (0..60).collect::<Vec<u8>>());
    }

    #[test]
    fn what_is_stuck_for_too_long_breaks_at_both_ends() {
        let (net, id, mut frames) = call();
        net.tick(10_000);
        let mut requests = net.arrivals(1);
        net.cut(1, 0, true);
        net.send(
            id,
            Direction::Response,
            PacketContent::Data(Bytes::from_static(b"x")),
        );
        net.tick(10_000 + KEEP_ALIVE - 1);
        net.tick(20_000 + KEEP_ALIVE);
        assert!(net.arrivals(0).is_empty());
        assert!(matches!(frames.try_recv(), Ok(Err(_))), "who asked knows");
        net.arrivals(1);
        assert!(
            requests[0].body.try_recv().is_err(),
            "who answers, too, or it was told by the first"
        );
    }

    #[test]
    fn a_killed_process_is_known_at_once_and_one_without_power_later() {
        for power in [false, true] {
            let (net, id, mut frames) = call();
            net.tick(10_000);
            assert_eq!(net.arrivals(1).len(), 1);
            net.down(1, power);
            net.tick(20_000);
            net.arrivals(0);
            assert_eq!(frames.try_recv().is_ok(), !power);
            net.tick(20_000 + KEEP_ALIVE);
            net.arrivals(0);
            assert_eq!(frames.try_recv().is_ok(), power);
            net.send(id, Direction::Response, PacketContent::End);
        }
    }
}
