//! Requests of both protocols that wait for a leader.
//!
//! A request waits while this replica neither leads nor reaches the leader, and at the most until
//! [`WaitingRoom::time_limit`]. It is not stored anywhere, so it can start again from the beginning. `waitingRoomBytes`
//! and [`MAX_WAITING`] limit how many wait. Proposals that a leader has accepted and cannot replicate yet wait in
//! `raft/src/log/proposal_queue.rs`.
//!
//! One task, [`WaitingRoom::run`], lets the requests go in the order of their arrival.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_broker_core::set::BrokerSet;
use tokio::sync::{Notify, oneshot};

/// Requests beyond this number are refused even if they are small. A gRPC client has one for each topic that it consumes.
const MAX_WAITING: usize = 1 << 18;

/// How often the task looks for a leader: often compared with a send's 3 s, seldom compared with a round trip.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// Tells a client that its request has waited in vain. Nothing was stored.
pub const NO_LEADER: &str = "no master of this broker set can be reached, try again";

/// What a waiting request learns: a leader can be reached, or why it is refused.
pub type Outcome = Result<(), Refused>;

/// Why a request is refused that needs a leader. Nothing was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    NoLeader,
    /// Too many requests wait already.
    RoomIsFull,
}

impl Refused {
    /// The text for clients.
    pub fn remark(self) -> &'static str {
        match self {
            Self::NoLeader => NO_LEADER,
            Self::RoomIsFull => "too many requests wait for a master",
        }
    }
}

struct WaitingRequest {
    bytes: usize,
    until: Instant,
    done: Box<dyn FnOnce(Outcome) + Send>,
}

#[derive(Default)]
struct Queue {
    requests: Vec<WaitingRequest>,
    bytes: usize,
}

impl Queue {
    /// Adds a request, or gives it back when there is no room for it.
    fn add(&mut self, request: WaitingRequest, most_bytes: usize) -> Result<(), WaitingRequest> {
        if self.requests.len() >= MAX_WAITING || self.bytes + request.bytes > most_bytes {
            return Err(request);
        }
        self.bytes += request.bytes;
        self.requests.push(request);
        Ok(())
    }

    /// Removes all requests when there is a leader, else those that have waited too long.
    fn take(&mut self, has_leader: bool, now: Instant) -> Vec<WaitingRequest> {
        let is_due = |request: &mut WaitingRequest| has_leader || request.until <= now;
        let taken: Vec<_> = self.requests.extract_if(.., is_due).collect();
        self.bytes -= taken.iter().map(|request| request.bytes).sum::<usize>();
        taken
    }
}

/// See the module's text.
pub struct WaitingRoom {
    set: Arc<BrokerSet>,
    queue: Mutex<Queue>,
    entered: Notify,
}

impl WaitingRoom {
    pub fn new(set: Arc<BrokerSet>) -> Self {
        Self {
            set,
            queue: Mutex::default(),
            entered: Notify::new(),
        }
    }

    /// How long a request may wait: `waitingRoomMs`, and no longer than its client does.
    pub fn time_limit(&self, arrived: Instant, deadline: Instant) -> Instant {
        let most = Duration::from_millis(self.set.config().waiting_room_ms);
        deadline.min(arrived + most)
    }

    /// Lets a request of so many bytes wait. `done` is called once: at once when the request may not wait, else by [`Self::run`].
    pub fn enter(&self, bytes: usize, until: Instant, done: impl FnOnce(Outcome) + Send + 'static) {
        if Instant::now() >= until {
            return done(Err(Refused::NoLeader));
        }
        let request = WaitingRequest {
            bytes,
            until,
            done: Box::new(done),
        };
        let most_bytes = self.set.config().waiting_room_bytes;
        let added = self.queue.lock().add(request, most_bytes);
        match added {
            Ok(()) => self.entered.notify_one(),
            Err(request) => (request.done)(Err(Refused::RoomIsFull)),
        }
    }

    /// As [`Self::enter`], for a request that is a task.
    pub async fn wait(&self, bytes: usize, until: Instant) -> Outcome {
        let (tell, hear) = oneshot::channel();
        self.enter(bytes, until, |outcome| {
            // The client may have cancelled the call.
            let _ = tell.send(outcome);
        });
        hear.await.unwrap_or(Err(Refused::NoLeader))
    }

    /// Number of waiting requests.
    pub fn len(&self) -> usize {
        self.queue.lock().requests.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Lets requests go when the role changes, and every [`LOOK_AGAIN`]. `reaches_leader` says whether another replica leads and has a
    /// connection to this one. Runs for the life of the broker.
    pub async fn run(self: Arc<Self>, reaches_leader: impl Fn() -> bool) {
        let mut role = self.set.replica.watch_role();
        loop {
            if self.is_empty() {
                self.entered.notified().await;
            }
            tokio::select! {
                changed = role.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = tokio::time::sleep(LOOK_AGAIN) => {}
            }
            let has_leader = self.set.leads() || reaches_leader();
            let requests = self.queue.lock().take(has_leader, Instant::now());
            for request in requests {
                (request.done)(match has_leader {
                    true => Ok(()),
                    false => Err(Refused::NoLeader),
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(bytes: usize, until: Instant) -> WaitingRequest {
        WaitingRequest {
            bytes,
            until,
            done: Box::new(|_| {}),
        }
    }

    #[test]
    fn requests_leave_in_order_or_when_their_time_is_over() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        let later = now + Duration::from_secs(1);
        for (bytes, until) in [(1, later), (2, now), (4, later)] {
            assert!(queue.add(request(bytes, until), 7).is_ok());
        }
        assert!(queue.add(request(1, later), 7).is_err());
        let bytes = |taken: Vec<WaitingRequest>| -> Vec<usize> {
            taken.into_iter().map(|request| request.bytes).collect()
        };
        assert_eq!(bytes(queue.take(false, now)), [2]);
        assert!(queue.add(request(2, later), 7).is_ok());
        assert_eq!(bytes(queue.take(true, now)), [1, 4, 2]);
        assert_eq!((queue.bytes, queue.requests.len()), (0, 0));
    }
}
