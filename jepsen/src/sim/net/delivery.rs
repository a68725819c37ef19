//! When and how the packets of a call arrive.

use http_body::Frame;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tonic::Status;

use super::{
    Call, Direction, KEEP_ALIVE, Micros, NetworkState, Packet, PacketContent, Request, SHORTEST,
    ServerEnd,
};

impl NetworkState {
    pub(super) fn send(&mut self, id: u64, direction: Direction, content: PacketContent) {
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        if let (Direction::Request, Some(repeatable)) = (direction, call.repeatable.as_mut()) {
            repeatable.push(content.clone());
        }
        let [(caller, _), (server, _)] = call.ends;
        let (from, to) = match direction {
            Direction::Request => (caller, server),
            Direction::Response => (server, caller),
        };
        let repeat = matches!(
            (&content, direction),
            (PacketContent::End, Direction::Request)
        ) && call.repeatable.is_some();
        self.packets += 1;
        self.digest.add(&[
            self.now,
            id,
            from as u64,
            to as u64,
            direction as u64,
            content.kind(),
        ]);
        if let PacketContent::Data(bytes) = &content {
            self.digest.add_bytes(bytes);
            self.entry_answers += u64::from(call.has_entries && direction == Direction::Response);
        }
        let packet = Packet {
            call: id,
            direction,
            content,
        };
        self.route(from, to, packet);
        if repeat && self.random.permille(self.repeated_votes) {
            self.repeat(id);
        }
    }

    fn route(&mut self, from: usize, to: usize, packet: Packet) {
        let link = self.links[from][to];
        if link.rejects {
            self.break_at(packet.call, Direction::Response, SHORTEST);
            self.break_at(packet.call, Direction::Request, SHORTEST);
            return;
        }
        if link.cut {
            if let Some(call) = self.calls.get_mut(&packet.call) {
                call.stuck_since.get_or_insert(self.now);
            }
            self.held.push_back((from, to, packet));
            return;
        }
        let mut delay =
            self.random.within(SHORTEST, 2 * SHORTEST) + self.random.below(link.slow + 1);
        delay += self.distances[from] + self.distances[to];
        if self.random.permille(link.loss) {
            delay += self.random.within(200_000, 1_000_000);
        }
        if matches!(&packet.content, PacketContent::Data(bytes) if link.max_bytes.is_some_and(|max| bytes.len() > max))
        {
            // No run lasts for an hour.
            delay += 3_600_000_000;
        }
        self.post(to, packet, delay);
    }

    pub(super) fn post(&mut self, to: usize, packet: Packet, delay: Micros) {
        let mut at = self.now + delay;
        if let Some(call) = self.calls.get_mut(&packet.call) {
            let newest = &mut call.newest[packet.direction as usize];
            at = at.max(*newest);
            *newest = at;
        }
        self.digest.add(&[at]);
        self.sequence += 1;
        self.queues[to].insert((at, self.sequence), packet);
    }

    /// One end notices after some time that the call is broken.
    pub(super) fn break_at(&mut self, id: u64, direction: Direction, delay: Micros) {
        let Some(call) = self.calls.get(&id) else {
            return;
        };
        let to = match direction {
            Direction::Request => call.ends[1].0,
            Direction::Response => call.ends[0].0,
        };
        let packet = Packet {
            call: id,
            direction,
            content: PacketContent::Reset,
        };
        self.post(to, packet, delay);
    }

    /// Sends a request a second time. Its answer is ignored.
    fn repeat(&mut self, id: u64) {
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        let (ends, address) = (call.ends, call.address);
        let repeatable = call.repeatable.take().unwrap_or_default();
        let copy = self.next_call;
        self.next_call += 1;
        let call = Call {
            ends,
            address,
            newest: [0; 2],
            caller: None,
            server: None,
            repeatable: None,
            stuck_since: None,
            has_entries: false,
        };
        self.calls.insert(copy, call);
        let delay = self.random.below(3_000_000);
        for content in repeatable {
            let packet = Packet {
                call: copy,
                direction: Direction::Request,
                content,
            };
            self.post(ends[1].0, packet, SHORTEST + delay);
        }
    }

    pub(super) fn give_up_stuck(&mut self) {
        let now = self.now;
        let is_late = |call: &Call| call.stuck_since.is_some_and(|at| at + KEEP_ALIVE <= now);
        if self.held.is_empty() {
            return;
        }
        let stuck: Vec<u64> = self
            .held
            .iter()
            .filter(|(.., p)| self.calls.get(&p.call).is_none_or(is_late))
            .map(|(.., p)| p.call)
            .collect();
        self.held.retain(|(.., p)| !stuck.contains(&p.call));
        for id in stuck {
            if let Some(call) = self.calls.get_mut(&id) {
                call.stuck_since = None;
            }
            self.break_at(id, Direction::Request, 0);
            self.break_at(id, Direction::Response, 0);
        }
    }

    /// Delivers one packet. Returns a new request, and a task that has nothing left to do.
    pub(super) fn arrive(
        &mut self,
        host: usize,
        packet: Packet,
    ) -> (Option<Request>, Vec<AbortHandle>) {
        let Packet {
            call: id,
            direction,
            content,
        } = packet;
        let process = self.processes[host];
        let Some(call) = self.calls.get_mut(&id) else {
            return (None, Vec::new());
        };
        let end = call.ends[direction.receiver()];
        if process != Some(end.1) && !matches!(content, PacketContent::Reset) {
            // Another process runs there now. The host's kernel tells the caller; the server's end knew it before.
            if direction == Direction::Request {
                self.send(id, Direction::Response, PacketContent::Reset);
            }
            return (None, Vec::new());
        }
        match direction {
            Direction::Request => self.arrive_at_server(id, content),
            Direction::Response => (None, self.arrive_at_caller(id, content)),
        }
    }

    fn arrive_at_server(
        &mut self,
        id: u64,
        content: PacketContent,
    ) -> (Option<Request>, Vec<AbortHandle>) {
        let Some(call) = self.calls.get_mut(&id) else {
            return (None, Vec::new());
        };
        let frame = match content {
            PacketContent::Open(head) => {
                let Some(port) = self.ports[call.address].clone() else {
                    self.send(id, Direction::Response, PacketContent::Reset);
                    return (None, Vec::new());
                };
                let (body_in, body) = mpsc::unbounded_channel();
                call.server = Some(ServerEnd {
                    body: Some(body_in),
                    task: None,
                });
                let request = Request {
                    call: id,
                    port,
                    head,
                    body,
                };
                return (Some(request), Vec::new());
            }
            PacketContent::Data(bytes) => Frame::data(bytes),
            PacketContent::Trailers(trailers) => Frame::trailers(*trailers),
            PacketContent::End => {
                if let Some(server) = &mut call.server {
                    server.body = None;
                }
                return (None, Vec::new());
            }
            PacketContent::Head(_) | PacketContent::Reset => {
                let ended = self.calls.remove(&id).and_then(|c| c.server);
                let task = ended.and_then(|server| {
                    let broken = Status::cancelled("the other side is gone");
                    server.body.map(|body| body.send(Err(broken)));
                    server.task
                });
                return (None, task.into_iter().collect());
            }
        };
        if let Some(body) = call.server.as_ref().and_then(|a| a.body.as_ref()) {
            let _ = body.send(Ok(frame));
        }
        (None, Vec::new())
    }

    fn arrive_at_caller(&mut self, id: u64, content: PacketContent) -> Vec<AbortHandle> {
        let Some(call) = self.calls.get_mut(&id) else {
            return Vec::new();
        };
        let over = matches!(content, PacketContent::End | PacketContent::Reset);
        if let Some(caller) = &mut call.caller {
            let frame = match content {
                PacketContent::Head(head) => {
                    if let Some(reader) = caller.head.take() {
                        let _ = reader.send(*head);
                    }
                    None
                }
                PacketContent::Data(bytes) => Some(Ok(Frame::data(bytes))),
                PacketContent::Trailers(trailers) => Some(Ok(Frame::trailers(*trailers))),
                PacketContent::End | PacketContent::Open(_) => None,
                PacketContent::Reset => Some(Err(Status::unavailable("the connection is broken"))),
            };
            if let (Some(frame), Some(body)) = (frame, &caller.body) {
                let _ = body.send(frame);
            }
        }
        match over {
            true => {
                let ended = self.calls.remove(&id).and_then(|c| c.caller);
                ended.and_then(|a| a.pump).into_iter().collect()
            }
            false => Vec::new(),
        }
    }
}

impl Direction {
    fn receiver(self) -> usize {
        match self {
            Self::Request => 1,
            Self::Response => 0,
        }
    }
}
