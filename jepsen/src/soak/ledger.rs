//! Checks deliveries while they happen.
//!
//! A producer repeats a send until it is acknowledged, so its acknowledged messages are all numbers below one mark. The ledger keeps
//! the numbers that each group has received as ranges. When a mark is older than the delivery limit, the gaps below it are lost and forgotten. So
//! memory is bounded by the messages of that time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::message::{Body, Group, Kind, PRODUCERS};
use super::ranges::Ranges;

pub(super) const LOST: &str = "lost";
/// Latencies that are kept between two samples.
const MAX_LATENCIES: usize = 1 << 18;

/// How often an anomaly has occurred, and its first case.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Anomaly {
    pub count: u64,
    pub first: String,
}

/// Totals since the start.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Totals {
    pub acknowledged: u64,
    /// Acknowledged messages whose deliveries to all groups are decided.
    pub checked: u64,
    /// Deliveries of a message that the group had already. They are allowed.
    pub repeated: u64,
    pub failed_requests: u64,
    /// Topics that were created, used and deleted.
    pub visits: u64,
    pub anomalies: BTreeMap<String, Anomaly>,
}

#[derive(Default)]
struct Stream {
    sent: u64,
    acknowledged: u64,
    received: [Ranges; Group::ALL.len()],
}

pub(super) struct Ledger {
    /// By producer.
    streams: [Stream; PRODUCERS],
    /// Every producer's acknowledged messages at the samples within the delivery limit, oldest first.
    marks: VecDeque<(Duration, [u64; PRODUCERS])>,
    delivery_limit: Duration,
    latencies: Vec<Duration>,
    pub totals: Totals,
    /// By group: the greatest age of a message at its delivery since the last sample, ms.
    pub oldest_ms: [Option<i64>; Group::ALL.len()],
}

impl Ledger {
    pub fn new(delivery_limit: Duration) -> Self {
        Self {
            streams: Default::default(),
            marks: VecDeque::new(),
            delivery_limit,
            latencies: Vec::new(),
            totals: Totals::default(),
            oldest_ms: Default::default(),
        }
    }

    /// The producer is about to send the numbers below `end`.
    pub fn sending(&mut self, producer: usize, end: u64) {
        self.streams[producer].sent = end;
    }

    /// All numbers below `end` are acknowledged.
    pub fn acknowledged(&mut self, producer: usize, end: u64) {
        let before = std::mem::replace(&mut self.streams[producer].acknowledged, end);
        self.totals.acknowledged += end - before;
    }

    pub fn latency(&mut self, latency: Duration) {
        if self.latencies.len() < MAX_LATENCIES {
            self.latencies.push(latency);
        }
    }

    /// The 99th percentile of the latencies since the last call.
    pub fn take_p99(&mut self) -> Option<Duration> {
        let mut all = std::mem::take(&mut self.latencies);
        let rank = (all.len() * 99).div_ceil(100).checked_sub(1)?;
        Some(*all.select_nth_unstable(rank).1)
    }

    pub fn anomaly(&mut self, name: &str, count: u64, case: String) {
        let anomaly = self.totals.anomalies.entry(name.to_owned());
        anomaly
            .or_insert(Anomaly {
                count: 0,
                first: case,
            })
            .count += count;
    }

    pub fn received(&mut self, group: Group, bytes: &[u8], now_ms: i64) {
        let body = Body::decode(bytes);
        let anomaly = match body {
            Some(body) if body.number < self.streams[body.producer].sent => {
                self.add(group, body, now_ms)
            }
            _ => Some("never-sent"),
        };
        if let Some(name) = anomaly {
            let case = format!("group {} received {body:?} at {now_ms}", group.name());
            self.anomaly(name, 1, case);
        }
    }

    fn add(&mut self, group: Group, body: Body, now_ms: i64) -> Option<&'static str> {
        if body.is_rolled_back {
            return Some("rolled-back");
        }
        let received = &mut self.streams[body.producer].received[group as usize];
        let is_overtaken = body.number < received.end();
        let is_new = received.insert(body.number);
        self.totals.repeated += u64::from(!is_new);
        if is_new && is_overtaken && Kind::of(body.producer) == Kind::Ordered {
            return Some("out-of-order");
        }
        (now_ms < body.due_ms).then_some("early")
    }

    /// Acknowledged messages that a group has not received yet, summed over the groups.
    pub fn backlog(&self) -> u64 {
        let missing = |(producer, group): (usize, Group)| {
            let stream = &self.streams[producer];
            stream.received[group as usize].missing_below(stream.acknowledged)
        };
        subscriptions().map(missing).sum()
    }

    /// Notes what is acknowledged at this time of the run, and decides what was acknowledged a delivery limit ago.
    pub fn advance(&mut self, now: Duration) {
        self.marks.push_back((now, self.current_marks()));
        while let Some((at, marks)) = self.marks.front().copied()
            && at + self.delivery_limit <= now
        {
            self.marks.pop_front();
            self.decide(marks);
        }
    }

    /// Decides all acknowledged messages.
    pub fn finish(&mut self) {
        self.marks.clear();
        self.decide(self.current_marks());
    }

    fn current_marks(&self) -> [u64; PRODUCERS] {
        self.streams.each_ref().map(|stream| stream.acknowledged)
    }

    fn decide(&mut self, marks: [u64; PRODUCERS]) {
        for (producer, group) in subscriptions() {
            let received = &mut self.streams[producer].received[group as usize];
            let (first, missing) = (
                received.first_missing(),
                received.missing_below(marks[producer]),
            );
            received.fill_below(marks[producer]);
            if missing > 0 {
                let (group, topic) = (group.name(), Kind::of(producer).topic());
                let case = format!(
                    "group {group} lacks message {first} of producer {producer} in the topic {topic}"
                );
                self.anomaly(LOST, missing, case);
            }
        }
        self.totals.checked = marks.iter().sum();
    }
}

/// Each producer with each group that consumes its messages.
fn subscriptions() -> impl Iterator<Item = (usize, Group)> {
    let all = (0..PRODUCERS).flat_map(|producer| Group::ALL.map(|group| (producer, group)));
    all.filter(|(producer, group)| group.consumes(Kind::of(*producer)))
}

#[cfg(test)]
mod tests {
    use super::super::message::LANES;
    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    fn body(kind: Kind, number: u64) -> Body {
        Body {
            producer: kind as usize * LANES,
            number,
            ..Body::default()
        }
    }

    /// Three messages are acknowledged and a fourth is under way. The other groups receive the three in order.
    fn ledger(kind: Kind, late_group_gets: &[Body]) -> Ledger {
        let (mut ledger, producer) = (Ledger::new(LIMIT), body(kind, 0).producer);
        ledger.sending(producer, 4);
        ledger.acknowledged(producer, 3);
        for number in 0..3 {
            for group in [Group::Live, Group::Pop] {
                ledger.received(group, &body(kind, number).encode(), 100);
            }
        }
        for body in late_group_gets {
            ledger.received(Group::Late, &body.encode(), 100);
        }
        ledger
    }

    fn anomalies(ledger: &Ledger) -> String {
        let all = ledger.totals.anomalies.iter();
        all.map(|(name, anomaly)| format!("{name}={}", anomaly.count))
            .collect()
    }

    #[test]
    fn each_anomaly_is_found_and_nothing_else() {
        let judged = |kind, numbers: &[u64], more: Option<Body>| {
            let bodies = numbers.iter().map(|number| body(kind, *number)).chain(more);
            let mut ledger = ledger(kind, &Vec::from_iter(bodies));
            ledger.finish();
            anomalies(&ledger)
        };
        assert_eq!(judged(Kind::Plain, &[2, 0, 1, 1, 3], None), "");
        assert_eq!(judged(Kind::Plain, &[0, 2], None), "lost=1");
        assert_eq!(judged(Kind::Batch, &[0], None), "lost=2");
        assert_eq!(judged(Kind::Plain, &[0, 1, 2, 4], None), "never-sent=1");
        assert_eq!(judged(Kind::Ordered, &[0, 1, 0, 1, 2], None), "");
        assert_eq!(judged(Kind::Ordered, &[0, 2, 1], None), "out-of-order=1");
        let due = |due_ms| {
            Some(Body {
                due_ms,
                ..body(Kind::Timer, 2)
            })
        };
        assert_eq!(judged(Kind::Timer, &[0, 1], due(100)), "");
        assert_eq!(judged(Kind::Timer, &[0, 1], due(101)), "early=1");
        let rolled_back = Some(Body {
            is_rolled_back: true,
            ..body(Kind::Transaction, 2)
        });
        assert_eq!(
            judged(Kind::Transaction, &[0, 1, 2], rolled_back),
            "rolled-back=1"
        );
    }

    #[test]
    fn a_loss_is_found_during_the_run_and_counted_once() {
        let mut ledger = ledger(Kind::Plain, &[body(Kind::Plain, 1)]);
        ledger.advance(Duration::ZERO);
        ledger.advance(LIMIT / 2);
        assert_eq!(
            (
                ledger.backlog(),
                ledger.totals.checked,
                &anomalies(&ledger)[..]
            ),
            (2, 0, "")
        );
        ledger.advance(LIMIT);
        assert_eq!(
            (ledger.totals.checked, &anomalies(&ledger)[..]),
            (3, "lost=2")
        );
        ledger.finish();
        assert_eq!(anomalies(&ledger), "lost=2");
    }

    #[test]
    fn memory_is_bounded_even_when_every_second_message_is_lost() {
        let mut ledger = Ledger::new(LIMIT);
        for second in 0..200 {
            let end = (second + 1) * 10;
            ledger.sending(0, end);
            ledger.acknowledged(0, end);
            for number in (end - 10..end).step_by(2) {
                ledger.received(Group::Live, &body(Kind::Plain, number).encode(), 0);
            }
            ledger.advance(Duration::from_secs(second));
        }
        assert_eq!(
            (ledger.marks.len(), ledger.streams[0].received[0].len()),
            (10, 50)
        );
    }

    #[test]
    fn p99_is_that_of_one_sample() {
        let mut ledger = Ledger::new(LIMIT);
        (1..=200)
            .rev()
            .for_each(|ms| ledger.latency(Duration::from_millis(ms)));
        assert_eq!(ledger.take_p99(), Some(Duration::from_millis(198)));
        assert_eq!(ledger.take_p99(), None);
    }
}
