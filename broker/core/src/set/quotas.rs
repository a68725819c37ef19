//! Quotas (the setting `quotas`) of topics, groups, users and client addresses.
//!
//! Rates follow the generic cell rate algorithm (ITU-T I.371), with messages and bytes for cells. Each name has a time until
//! which its traffic is paid for. When that time is more than a second ahead, the next send waits or is refused. Open
//! connections and sends under way are counted, and refused beyond the quota.
//!
//! The size of an answer to a consumer is known only after the read. So a consumer gets its messages, and the next read waits
//! until they are paid for. Waits are short, and the number and bytes of requests that wait are bounded: a quota slows down
//! only the names that have one.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ahash::RandomState;
use parking_lot::Mutex;

use super::BrokerSet;
use crate::config::quotas::{Quota, QuotaKind, Quotas};
use crate::failure::{Reason, Refusal};
use crate::names;
use crate::task::boxed;

/// How far traffic may be ahead of its quota.
const AHEAD: Duration = Duration::from_secs(1);
/// Longest time that has to be paid for. One answer may hold more than a small quota allows in minutes.
const MOST: Duration = Duration::from_secs(10);
/// Longest time that a send waits for its turn.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Bytes of all sends that wait; those that come then are refused.
const MAX_WAITING: usize = 16 << 20;
/// Consumers that wait. Further ones get an empty answer.
const MAX_CONSUMERS: usize = 65_536;
/// Names that owe nothing are removed when there are so many, or twice as many as the last time.
const NAMES: usize = 1_024;

type Name = (QuotaKind, String);

#[derive(Default)]
struct Table {
    /// The quotas in force. When they change, all names begin with nothing owed.
    quotas: Quotas,
    /// Until when messages and bytes are paid for.
    paid: HashMap<Name, [Instant; 2], RandomState>,
    /// The number of names at which paid ones are removed.
    full: usize,
    /// Bytes of sends that wait for their turn.
    waiting: usize,
    /// Consumers that wait.
    consumers: usize,
    /// Sends under way, by name that has a quota for them.
    in_flight: HashMap<Name, u64, RandomState>,
    /// Open connections of all clients. A quota that is set later counts them, too.
    connections: HashMap<IpAddr, u64, RandomState>,
}

/// See the module's text.
#[derive(Default)]
pub struct Meter(Mutex<Table>);

/// The names of a send that may have quotas.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    pub topic: &'a str,
    pub user: Option<&'a str>,
    pub client: IpAddr,
}

/// A send, as quotas count it.
pub struct Sending<'a> {
    pub sender: Sender<'a>,
    pub messages: u64,
    pub bytes: u64,
}

/// A send that quotas count, from its arrival until it is answered.
pub struct Turn {
    set: Arc<BrokerSet>,
    /// The names under which it counts as under way.
    names: Vec<Name>,
    /// Bytes that wait.
    waiting: usize,
    wait: Duration,
}

impl Turn {
    /// Whether it may be stored at once.
    pub fn has_come(&self) -> bool {
        self.wait.is_zero()
    }

    /// Waits until it may be stored.
    pub async fn wait(&mut self) {
        if !self.has_come() {
            tokio::time::sleep(self.wait).await;
            self.wait = Duration::ZERO;
            self.set.meter.0.lock().waiting -= std::mem::take(&mut self.waiting);
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut table = self.set.meter.0.lock();
        table.waiting -= self.waiting;
        for name in &self.names {
            less(&mut table.in_flight, name);
        }
    }
}

/// An open connection of a client.
pub struct Connected {
    set: Arc<BrokerSet>,
    client: IpAddr,
}

impl Drop for Connected {
    fn drop(&mut self) {
        less(&mut self.set.meter.0.lock().connections, &self.client);
    }
}

/// Counts one less, and removes a name without any.
fn less<K: Eq + std::hash::Hash>(counts: &mut HashMap<K, u64, RandomState>, name: &K) {
    if let Some(count) = counts.get_mut(name) {
        *count -= 1;
        if *count == 0 {
            counts.remove(name);
        }
    }
}

/// For how long messages and bytes use a quota.
fn times(quota: &Quota, messages: u64, bytes: u64) -> [Duration; 2] {
    let time = |amount: u64, a_second: Option<u64>| match a_second {
        Some(n) => MOST.min(Duration::from_secs_f64(amount as f64 / n.max(1) as f64)),
        None => Duration::ZERO,
    };
    [time(messages, quota.messages), time(bytes, quota.bytes)]
}

impl Table {
    /// Takes over the quotas in force.
    fn with(&mut self, quotas: &Quotas) -> &mut Self {
        if self.quotas != *quotas {
            self.quotas = quotas.clone();
            self.paid.clear();
        }
        self
    }

    fn wait(&self, name: &Name, now: Instant) -> Duration {
        let paid = self.paid.get(name).into_iter().flatten().max();
        let ahead = paid.map_or(Duration::ZERO, |at| at.saturating_duration_since(now));
        ahead.saturating_sub(AHEAD)
    }

    fn pay(&mut self, name: Name, cost: [Duration; 2], now: Instant) {
        if self.paid.len() >= self.full.max(NAMES) {
            self.paid.retain(|_, paid| paid.iter().any(|at| *at > now));
            self.full = 2 * self.paid.len();
        }
        let paid = self.paid.entry(name).or_insert([now; 2]);
        for (at, cost) in paid.iter_mut().zip(cost) {
            *at = ((*at).max(now) + cost).min(now + AHEAD + MOST);
        }
    }

    /// The quotas that apply to a send.
    fn found(&self, sender: &Sender<'_>) -> Vec<(Name, Quota)> {
        let client = self.quotas.has(QuotaKind::Client);
        let client = client.then(|| sender.client.to_canonical().to_string());
        let names = [
            (QuotaKind::Topic, Some(sender.topic)),
            (QuotaKind::User, sender.user),
            (QuotaKind::Client, client.as_deref()),
        ];
        let found = names.into_iter().filter_map(|(kind, name)| {
            let quota = *self.quotas.find(kind, name?)?;
            Some(((kind, name?.to_owned()), quota))
        });
        found.collect()
    }

    /// Charges a send to the quotas that apply to it. Gives back how long it has to wait, and the names under which it counts as
    /// under way. A refused send is not charged.
    ///
    /// # Errors
    /// A quota that refuses is used up, the wait would be longer than `patience`, or too much is under way or waits already.
    fn send(
        &mut self,
        sending: &Sending<'_>,
        patience: Duration,
        now: Instant,
    ) -> Result<(Duration, Vec<Name>), Refusal> {
        let found = self.found(&sending.sender);
        let mut longest = Duration::ZERO;
        for (name, quota) in &found {
            let wait = self.wait(name, now);
            let under_way = self.in_flight.get(name).copied().unwrap_or(0);
            let late = !wait.is_zero() && (quota.refuses || wait > patience);
            if late || quota.in_flight.is_some_and(|most| under_way >= most) {
                let (kind, name) = name;
                return Err(used_up(&format!("{kind}:{name} is used up ({quota})")));
            }
            longest = longest.max(wait);
        }
        if !longest.is_zero() {
            let bytes = sending.bytes as usize;
            if self.waiting + bytes > MAX_WAITING {
                let topic = sending.sender.topic;
                return Err(used_up(&format!(
                    "Topic:{topic} is used up, and too much waits"
                )));
            }
            self.waiting += bytes;
        }
        let mut names = Vec::new();
        for (name, quota) in found {
            if quota.in_flight.is_some() {
                *self.in_flight.entry(name.clone()).or_default() += 1;
                names.push(name.clone());
            }
            self.pay(name, times(&quota, sending.messages, sending.bytes), now);
        }
        Ok((longest, names))
    }

    /// Counts a connection; false when the client has as many as it may.
    fn connect(&mut self, client: IpAddr) -> bool {
        let name = self
            .quotas
            .has(QuotaKind::Client)
            .then(|| client.to_string());
        let quota = name.and_then(|name| self.quotas.find(QuotaKind::Client, &name)?.connections);
        let now = self.connections.entry(client).or_default();
        let may = quota.is_none_or(|most| *now < most);
        match may {
            true => *now += 1,
            false if *now == 0 => drop(self.connections.remove(&client)),
            false => {}
        }
        may
    }
}

fn used_up(what: &str) -> Refusal {
    let remark = format!("[OVERLOAD]the quota of {what}, start flow control for a while");
    Refusal::new(Reason::Busy, remark)
}

impl BrokerSet {
    /// Counts a client's connection until the answer is dropped; None: it has as many as its quota allows.
    pub fn connect(self: &Arc<Self>, client: IpAddr) -> Option<Connected> {
        let client = client.to_canonical();
        let config = self.config();
        let may = self.meter.0.lock().with(&config.quotas).connect(client);
        if !may {
            self.stats.over_quota.increment(1);
        }
        may.then(|| Connected {
            set: self.clone(),
            client,
        })
    }

    /// Charges a send to the quotas that apply to it; None: none counts it, and it may be stored at once.
    ///
    /// # Errors
    /// One of them is used up, or too much waits already.
    pub fn take_quota(
        self: &Arc<Self>,
        sending: &Sending<'_>,
        deadline: Instant,
    ) -> Result<Option<Turn>, Refusal> {
        let config = self.config();
        let now = Instant::now();
        // Half of the time is for storing the message and for the answer.
        let patience = MAX_WAIT.min(deadline.saturating_duration_since(now) / 2);
        let taken = {
            let mut table = self.meter.0.lock();
            table.with(&config.quotas).send(sending, patience, now)
        };
        let taken = taken.inspect_err(|_| self.stats.over_quota.increment(1));
        let (wait, names) = taken?;
        let waits = !wait.is_zero();
        if waits {
            self.stats.over_quota.increment(1);
        }
        Ok((waits || !names.is_empty()).then(|| Turn {
            set: self.clone(),
            names,
            waiting: if waits { sending.bytes as usize } else { 0 },
            wait,
        }))
    }

    /// Counts messages that a group consumed.
    pub fn consumed(&self, topic: &str, group: &str, messages: u64, bytes: u64) {
        let is_retry = names::is_retry_topic(topic);
        self.stats.pulled(topic, group, is_retry, messages, bytes);
        self.charge_group(group, messages, bytes);
    }

    /// Takes consumed messages from a group's quota.
    pub fn charge_group(&self, group: &str, messages: u64, bytes: u64) {
        let config = self.config();
        if let Some(quota) = config.quotas.find(QuotaKind::Group, group) {
            let cost = times(quota, messages, bytes);
            let name = (QuotaKind::Group, group.to_owned());
            let mut table = self.meter.0.lock();
            table.with(&config.quotas).pay(name, cost, Instant::now());
        }
    }

    /// How long a group has to wait for its quota; None: it may read on.
    pub fn owes(&self, group: &str) -> Option<Duration> {
        let config = self.config();
        config.quotas.find(QuotaKind::Group, group)?;
        let name = (QuotaKind::Group, group.to_owned());
        let mut table = self.meter.0.lock();
        let owed = table.with(&config.quotas).wait(&name, Instant::now());
        Some(owed).filter(|owed| !owed.is_zero())
    }

    /// Lets a consumer wait until its group owes nothing. `read` gets false when that takes longer than `patience`.
    pub fn wait_for_quota(
        self: &Arc<Self>,
        owed: Duration,
        patience: Duration,
        read: impl FnOnce(bool) + Send + 'static,
    ) {
        self.stats.over_quota.increment(1);
        {
            let mut table = self.meter.0.lock();
            if table.consumers >= MAX_CONSUMERS {
                drop(table);
                return read(false);
            }
            table.consumers += 1;
        }
        let set = self.clone();
        self.runtime.spawn(boxed(async move {
            tokio::time::sleep(owed.min(patience)).await;
            set.meter.0.lock().consumers -= 1;
            read(owed <= patience);
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn table(quotas: &str) -> Table {
        Table {
            quotas: quotas.parse().unwrap(),
            ..Table::default()
        }
    }

    #[test]
    fn a_second_at_once_and_then_its_pace() {
        let mut table = table("Topic:T=10/s;Topic:R=10/s,refuse;User:u=1KiB/s");
        let now = Instant::now();
        let mut send = |topic: &str, user, messages, at_ms, patience_ms| {
            let sending = Sending {
                sender: Sender {
                    topic,
                    user,
                    client: HERE,
                },
                messages,
                bytes: 100,
            };
            let at = now + Duration::from_millis(at_ms);
            let sent = table.send(&sending, Duration::from_millis(patience_ms), at);
            sent.map(|(wait, _)| wait.as_millis() as u64)
                .map_err(|r| r.remark)
        };
        assert_eq!(send("T", None, 12, 0, 3_000), Ok(0));
        assert_eq!(send("T", None, 5, 0, 3_000), Ok(200));
        assert_eq!(send("T", None, 1, 0, 3_000), Ok(700));
        // A refused send uses none of the quota.
        assert!(send("T", None, 1, 0, 500).is_err());
        assert_eq!(send("T", None, 1, 0, 3_000), Ok(800));
        assert_eq!(send("T", None, 1, 5_000, 3_000), Ok(0));
        assert_eq!(send("R", None, 12, 0, 3_000), Ok(0));
        let refused = send("R", None, 1, 0, 3_000).unwrap_err();
        assert!(
            refused.contains("Topic:R is used up (10/s,refuse)"),
            "{refused}"
        );
        assert_eq!(send("other", None, 1_000, 0, 0), Ok(0));
        // The slowest counts.
        let waits: Vec<_> = (0..13)
            .map(|_| send("free", Some("u"), 1, 0, 3_000))
            .collect();
        assert_eq!((waits[10].clone(), waits[12].clone()), (Ok(0), Ok(171)));
    }

    #[test]
    fn what_is_owed_is_bounded_and_forgotten_with_the_quota() {
        let mut table = table("Group:g=1/s");
        let (now, name) = (Instant::now(), (QuotaKind::Group, "g".to_owned()));
        for _ in 0..100 {
            table.pay(name.clone(), times(&"1/s".parse().unwrap(), 32, 0), now);
        }
        assert_eq!(table.wait(&name, now), MOST);
        let more: Quotas = "Group:g=100/s".parse().unwrap();
        assert_eq!(table.with(&more).wait(&name, now), Duration::ZERO);
    }

    #[test]
    fn names_are_forgotten_when_their_time_is_over() {
        let mut table = table("Topic:*=1000/s");
        let now = Instant::now();
        for n in 0..10 * NAMES {
            let topic = format!("T{n}");
            let sending = Sending {
                sender: Sender {
                    topic: &topic,
                    user: None,
                    client: HERE,
                },
                messages: 1,
                bytes: 1,
            };
            let at = now + Duration::from_millis(n as u64);
            assert!(
                table
                    .send(&sending, AHEAD, at)
                    .is_ok_and(|(wait, _)| wait.is_zero())
            );
        }
        assert!(table.paid.len() <= NAMES);
    }

    #[test]
    fn what_is_there_at_one_time_is_counted() {
        let mut table = table("Topic:T=2inFlight;Client:127.0.0.1=3inFlight,1connections");
        let begin = |table: &mut Table, topic| {
            let sending = Sending {
                sender: Sender {
                    topic,
                    user: None,
                    client: HERE,
                },
                messages: 1,
                bytes: 1,
            };
            let sent = table.send(&sending, AHEAD, Instant::now());
            sent.map(|(_, names)| names)
                .map_err(|refusal| refusal.remark)
        };
        let first = begin(&mut table, "T").unwrap();
        assert_eq!(first.len(), 2);
        begin(&mut table, "T").unwrap();
        let refused = begin(&mut table, "T").unwrap_err();
        assert!(
            refused.contains("Topic:T is used up (2inFlight)"),
            "{refused}"
        );
        begin(&mut table, "other").unwrap();
        let refused = begin(&mut table, "other").unwrap_err();
        assert!(refused.contains("Client:127.0.0.1"), "{refused}");
        first
            .iter()
            .for_each(|name| less(&mut table.in_flight, name));
        begin(&mut table, "T").unwrap();

        assert!(table.connect(HERE) && !table.connect(HERE));
        less(&mut table.connections, &HERE);
        assert!(table.connections.is_empty() && table.connect(HERE));
        // Without a quota they count as well.
        let other = IpAddr::from([10, 0, 0, 1]);
        assert!(table.connect(other) && table.connect(other));
        assert_eq!(table.connections[&other], 2);
    }
}
