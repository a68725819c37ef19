//! Measures how long a broker set takes no messages. It sends tiny messages to every replica all the time, without
//! routes or retries, so the result is the set's own outage.
//!
//! A replica that is not the master may forward a send. Any acknowledgement counts; its offset message id tells which
//! replica stored the message. All messages go to one queue. The prober also reads the end of that queue. Neither
//! offset may ever decrease.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::header::{
    GetMaxOffsetRequestHeader, GetMaxOffsetResponseHeader, SendMessageRequestHeader,
    SendMessageResponseHeader,
};
use raftmq_remoting::message::parse_offset_msg_id;
use raftmq_remoting::names::AUTO_CREATE_TOPIC;
use raftmq_remoting::{
    ByteStr, Channel, ClientOptions, RemotingClient, RemotingCommand, request_code, response_code,
};
use serde::Serialize;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

use crate::access::ClientAccess;
use crate::load::tally::MessageTally;

/// Interval of the sends to each replica.
const EVERY: Duration = Duration::from_millis(10);
/// Most regressions of the queue's end that are kept in detail.
const MOST_KEPT: usize = 10_000;
/// Longest wait for an answer. With [`EVERY`] it limits the requests in flight.
const TIMEOUT: Duration = Duration::from_secs(1);

/// An acknowledged send.
#[derive(Clone, Copy, Debug)]
pub struct ProbeAck {
    pub issued: Instant,
    pub acked: Instant,
    /// The index of the replica that stored it; None when it is not one of these.
    pub by: Option<usize>,
    pub offset: i64,
}

/// The wanted acknowledgement: of a send issued after `since` and not stored by `not_by`.
#[derive(Clone, Copy)]
struct Wanted {
    since: Instant,
    not_by: usize,
}

#[derive(Default)]
struct Seen {
    wanted: Option<Wanted>,
    first: Option<ProbeAck>,
    /// When each replica last stored a message.
    last: Vec<Option<Instant>>,
    /// The offset after the highest acknowledged one.
    acked_end: i64,
    /// The highest end of the queue that was returned.
    end: i64,
    regressions: Regressions,
    end_regressions: Vec<EndRegression>,
}

/// A returned end of the queue that is lower than one known when it was requested.
#[derive(Clone, Copy, Debug)]
pub struct EndRegression {
    /// The index of the replica that was asked.
    pub asked: usize,
    pub issued: Instant,
    pub answered: Instant,
    pub end: i64,
    pub known: i64,
}

/// How often an offset decreased, which must never happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Regressions {
    /// Sends with an offset below one that was acknowledged before they were issued.
    pub sends: u64,
    /// Ends of the queue below one that was returned before they were requested, as a consumer would see them.
    pub ends: u64,
}

struct Target {
    addr: String,
    host: Option<SocketAddr>,
    channel: Mutex<Option<Channel>>,
    connecting: AtomicBool,
}

struct Shared {
    client: RemotingClient,
    targets: Vec<Target>,
    topic: ByteStr,
    set: ByteStr,
    tally: Arc<MessageTally>,
    seen: Mutex<Seen>,
}

/// Probes until it is dropped.
pub struct Prober {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

impl Drop for Prober {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Prober {
    /// Probes the replicas of `set` at `addrs` with messages of `tally` to queue 0 of `topic`. The topic must exist.
    pub fn start(addrs: &[String], set: &str, topic: &str, tally: Arc<MessageTally>) -> Self {
        Self::start_with_access(addrs, set, topic, tally, &ClientAccess::default())
    }

    /// As [`Self::start`], with a user and TLS.
    pub fn start_with_access(
        addrs: &[String],
        set: &str,
        topic: &str,
        tally: Arc<MessageTally>,
        access: &ClientAccess,
    ) -> Self {
        let target = |addr: &String| Target {
            addr: addr.clone(),
            host: addr.parse().ok(),
            channel: Mutex::default(),
            connecting: AtomicBool::new(false),
        };
        let shared = Arc::new(Shared {
            client: access.remoting(ClientOptions::default(), None),
            targets: addrs.iter().map(target).collect(),
            topic: topic.into(),
            set: set.into(),
            tally,
            seen: Mutex::new(Seen {
                last: vec![None; addrs.len()],
                ..Seen::default()
            }),
        });
        let task = tokio::spawn(run(shared.clone()));
        Self { shared, task }
    }

    /// Waits from now on for the first acknowledgement of a send that was issued after `since` and not stored by
    /// replica `not_by`.
    pub fn look_after(&self, since: Instant, not_by: usize) {
        let mut seen = self.shared.seen.lock();
        seen.wanted = Some(Wanted { since, not_by });
        seen.first = None;
    }

    /// That acknowledgement, if it has come.
    pub fn first(&self) -> Option<ProbeAck> {
        self.shared.seen.lock().first
    }

    /// When the last message that this replica stored was acknowledged.
    pub fn last_by(&self, replica: usize) -> Option<Instant> {
        self.shared.seen.lock().last.get(replica).copied().flatten()
    }

    /// All regressions so far.
    pub fn regressions(&self) -> Regressions {
        self.shared.seen.lock().regressions
    }

    /// The regressions of the queue's end since the last call.
    pub fn end_regressions(&self) -> Vec<EndRegression> {
        std::mem::take(&mut self.shared.seen.lock().end_regressions)
    }

    /// The longest time between two acknowledgements since the last [`Self::forget_gap`].
    pub fn longest_gap(&self) -> Duration {
        self.shared.tally.longest_gap()
    }

    /// Restarts the measurement of [`Self::longest_gap`].
    pub fn forget_gap(&self) {
        self.shared.tally.forget_gap();
    }

    /// Whether all replicas are connected. Otherwise one would answer late only because it has to connect.
    pub fn connected(&self) -> bool {
        let mut targets = self.shared.targets.iter();
        targets.all(|t| t.open_channel().is_some())
    }
}

impl Target {
    fn open_channel(&self) -> Option<Channel> {
        let channel = self.channel.lock();
        channel.as_ref().filter(|c| !c.is_closed()).cloned()
    }
}

async fn run(shared: Arc<Shared>) {
    let mut clock = tokio::time::interval(EVERY);
    clock.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        clock.tick().await;
        for (replica, target) in shared.targets.iter().enumerate() {
            match target.open_channel() {
                Some(channel) => {
                    shared.send(&channel);
                    shared.ask_end(replica, &channel);
                }
                None if target.connecting.swap(true, Ordering::AcqRel) => {}
                None => {
                    tokio::spawn(connect(shared.clone(), replica));
                }
            }
        }
    }
}

async fn connect(shared: Arc<Shared>, replica: usize) {
    let target = &shared.targets[replica];
    // This fails while the replica is down. The next tick tries again.
    if let Ok(channel) = shared.client.channel(&target.addr).await {
        *target.channel.lock() = Some(channel);
    }
    target.connecting.store(false, Ordering::Release);
}

impl Shared {
    fn send(self: &Arc<Self>, channel: &Channel) {
        let Some(number) = self.tally.next() else {
            return;
        };
        let header = SendMessageRequestHeader {
            producer_group: ByteStr::from_static("prober"),
            topic: self.topic.clone(),
            default_topic: ByteStr::from_static(AUTO_CREATE_TOPIC),
            default_topic_queue_nums: 1,
            queue_id: 0,
            reconsume_times: Some(0),
            properties: Some(ByteStr::from_static("WAIT\u{1}true\u{2}")),
            broker_name: Some(self.set.clone()),
            ..SendMessageRequestHeader::default()
        };
        let mut command = RemotingCommand::request(request_code::SEND_MESSAGE_V2)
            .with_body(self.tally.body(number));
        header.encode_v2(&mut command.ext);
        let shared = self.clone();
        let (issued, before) = (Instant::now(), self.seen.lock().acked_end);
        channel.invoke_with(command, TIMEOUT, move |answer| {
            let Some(answer) = answer.ok().filter(|a| a.code == response_code::SUCCESS) else {
                return;
            };
            shared.tally.acked(number);
            let header = answer.header::<SendMessageResponseHeader>();
            let stored = header.as_ref().ok().and_then(|h| {
                let (host, _) = parse_offset_msg_id(&h.msg_id).ok()?;
                shared.targets.iter().position(|t| t.host == Some(host))
            });
            let ack = ProbeAck {
                issued,
                acked: Instant::now(),
                by: stored,
                offset: header.map_or(-1, |h| h.queue_offset),
            };
            shared.seen.lock().acked(ack, before);
        });
    }

    fn ask_end(self: &Arc<Self>, asked: usize, channel: &Channel) {
        let header = GetMaxOffsetRequestHeader {
            topic: self.topic.clone(),
            queue_id: 0,
            ..GetMaxOffsetRequestHeader::default()
        };
        let command = RemotingCommand::request_with(request_code::GET_MAX_OFFSET, &header);
        let (shared, known) = (self.clone(), self.seen.lock().end);
        let issued = Instant::now();
        channel.invoke_with(command, TIMEOUT, move |answer| {
            let answer = answer.ok().filter(|a| a.code == response_code::SUCCESS);
            let header = answer.and_then(|a| a.header::<GetMaxOffsetResponseHeader>().ok());
            if let Some(header) = header {
                shared.seen.lock().ended(EndRegression {
                    asked,
                    issued,
                    answered: Instant::now(),
                    end: header.offset,
                    known,
                });
            }
        });
    }
}

impl Seen {
    /// `before`: the queue's end when the send was issued.
    fn acked(&mut self, ack: ProbeAck, before: i64) {
        let wanted = |w: Wanted| ack.issued >= w.since && ack.by != Some(w.not_by);
        if self.first.is_none() && self.wanted.is_some_and(wanted) {
            self.first = Some(ack);
        }
        if let Some(last) = ack.by.and_then(|by| self.last.get_mut(by)) {
            *last = Some(ack.acked);
        }
        self.regressions.sends += u64::from(ack.offset < before);
        self.acked_end = self.acked_end.max(ack.offset + 1);
    }

    fn ended(&mut self, answer: EndRegression) {
        self.end = self.end.max(answer.end);
        if answer.end < answer.known {
            self.regressions.ends += 1;
            if self.end_regressions.len() < MOST_KEPT {
                self.end_regressions.push(answer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_sent_before_or_stored_by_the_broken_one_does_not_count() {
        let now = Instant::now();
        let at = |ms| now + Duration::from_millis(ms);
        let ack = |issued, acked, by, offset| ProbeAck {
            issued: at(issued),
            acked: at(acked),
            by: Some(by),
            offset,
        };
        let mut seen = Seen {
            last: vec![None; 2],
            ..Seen::default()
        };
        seen.acked(ack(0, 5, 0, 0), 0);
        assert!(seen.first.is_none());
        seen.wanted = Some(Wanted {
            since: at(10),
            not_by: 0,
        });
        seen.acked(ack(9, 30, 1, 1), 0);
        seen.acked(ack(11, 31, 0, 2), 1);
        assert!(seen.first.is_none());
        seen.acked(ack(12, 40, 1, 3), 2);
        seen.acked(ack(12, 41, 1, 4), 2);
        assert_eq!(seen.first.map(|a| a.acked), Some(at(40)));
        assert_eq!(seen.last, [Some(at(31)), Some(at(41))]);
        assert_eq!(seen.regressions, Regressions::default());
    }

    #[test]
    fn what_goes_back_is_noticed() {
        let now = Instant::now();
        let ack = |offset| ProbeAck {
            issued: now,
            acked: now,
            by: None,
            offset,
        };
        let mut seen = Seen::default();
        seen.acked(ack(5), 0);
        seen.acked(ack(4), 4);
        seen.acked(ack(5), 6);
        for (end, known) in [(7, 0), (6, 6), (6, 7)] {
            seen.ended(EndRegression {
                asked: 0,
                issued: now,
                answered: now,
                end,
                known,
            });
        }
        assert_eq!(seen.regressions, Regressions { sends: 1, ends: 1 });
    }
}
