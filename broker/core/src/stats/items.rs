//! Counts of each topic and group in the last minute, hour and day, for VIEW_BROKER_STATS_DATA (315). The names, keys and
//! windows are those of RocketMQ's `BrokerStatsManager`.
//!
//! Each item stores its counts every 10 s, every 10 minutes and every hour. A window is the difference between its first count and
//! the newest. Clients choose the names, so the number of items is bounded. An item is removed with its topic or group, or after
//! a day without a count, which is the longest window.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use ahash::HashMap;
use parking_lot::{Mutex, RwLock};
use raftmq_remoting::body::{BrokerStatsData, BrokerStatsItem};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::message::NewMessage;

use super::brief::BriefCounts;
use crate::names::{HALF_TOPIC, SCHEDULE_TOPIC, TIMER_TOPIC, has_system_name};

/// Items of one kind. For further names only messages are counted, in [`BriefCounts`].
pub const MAX_ITEMS: usize = 20_000;

/// Queues of the items of one kind. Further ones are counted only in their topics.
const MAX_QUEUES: usize = 10_000;

/// Queues with higher ids are counted only in their topics.
const MAX_QUEUE_ID: usize = 1_023;

/// The queue in which a delayed or half message waits. None: it is another message.
pub(crate) fn waiting_queue(message: &NewMessage) -> Option<(&'static str, i32)> {
    let mut topics = [SCHEDULE_TOPIC, TIMER_TOPIC, HALF_TOPIC].into_iter();
    let topic = topics.find(|topic| **topic == *message.topic)?;
    Some((topic, message.queue_id))
}

/// The key of the deliveries from the queues of the delay levels. RocketMQ counts them for a group that does not exist.
const DELIVERIES: &str = "SCHEDULE_TOPIC_XXXX@SCHEDULE_CONSUMER";

/// Whether the items of a key are kept beyond the bounds. Dashboards read those of the delay levels, which are few.
fn has_reserved_room(key: &str) -> bool {
    matches!(key, SCHEDULE_TOPIC | DELIVERIES)
}

/// A window: how many ticks of 10 s lie between two samples, and how many samples it has.
const WINDOWS: [(u64, usize); 3] = [(1, 7), (60, 7), (360, 25)];
/// Length of a tick, ms.
const TICK_MS: i64 = 10_000;

/// Counts at one time.
#[derive(Clone, Copy, Default)]
struct ItemSample {
    at_ms: i64,
    messages: u64,
    bytes: u64,
    times: u64,
    micros: u64,
}

/// One topic, one group and topic, or one queue of these.
#[derive(Default)]
struct Item {
    messages: AtomicU64,
    bytes: AtomicU64,
    times: AtomicU64,
    /// The time that the requests of a queue took.
    micros: AtomicU64,
    /// The items of its queues, by their id.
    queues: Vec<Option<Box<Item>>>,
    windows: Mutex<[VecDeque<ItemSample>; WINDOWS.len()]>,
    /// The last change of the counts: `times` then, and the tick.
    last_change: Mutex<(u64, u64)>,
}

impl Item {
    fn add(&self, messages: u64, bytes: u64) {
        self.messages.fetch_add(messages, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.times.fetch_add(1, Ordering::Relaxed);
    }

    fn add_timed(&self, messages: u64, bytes: u64, took: Duration) {
        self.add(messages, bytes);
        let micros = took.as_micros() as u64;
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    fn queue(&self, queue_id: usize) -> Option<&Item> {
        self.queues.get(queue_id)?.as_deref()
    }

    fn look(&self, tick: u64, now: i64) {
        (self.queues.iter().flatten()).for_each(|queue| queue.look(tick, now));
        let look = ItemSample {
            at_ms: now,
            messages: self.messages.load(Ordering::Relaxed),
            bytes: self.bytes.load(Ordering::Relaxed),
            times: self.times.load(Ordering::Relaxed),
            micros: self.micros.load(Ordering::Relaxed),
        };
        for (window, (every, kept)) in self.windows.lock().iter_mut().zip(WINDOWS) {
            if window.is_empty() {
                // A new item begins with 0.
                window.push_back(ItemSample {
                    at_ms: now - TICK_MS * every as i64,
                    ..ItemSample::default()
                });
            } else if !tick.is_multiple_of(every) {
                continue;
            }
            if window.len() == kept {
                window.pop_front();
            }
            window.push_back(look);
        }
    }

    /// Whether nothing was counted for so long that its windows are empty.
    fn is_idle(&self, tick: u64) -> bool {
        let times = self.times.load(Ordering::Relaxed);
        let mut last = self.last_change.lock();
        if last.0 != times {
            *last = (times, tick);
        }
        tick.saturating_sub(last.1) >= IDLE_TICKS
    }

    fn view(&self, of: impl Fn(&ItemSample) -> u64) -> BrokerStatsData {
        let windows = self.windows.lock();
        let item = |window: &VecDeque<ItemSample>| {
            // Every window ends at the newest sample. The day's own last sample can be an hour old.
            let (Some(first), Some(last)) = (window.front(), windows[0].back()) else {
                return BrokerStatsItem::default();
            };
            let sum = of(last) - of(first);
            let (ms, times) = (last.at_ms - first.at_ms, last.times - first.times);
            BrokerStatsItem {
                sum: sum as i64,
                tps: if ms > 0 {
                    sum as f64 * 1000.0 / ms as f64
                } else {
                    0.0
                },
                avgpt: if times > 0 {
                    sum as f64 / times as f64
                } else {
                    0.0
                },
            }
        };
        let [minute, hour, day] = &*windows;
        BrokerStatsData {
            stats_minute: item(minute),
            stats_hour: item(hour),
            stats_day: item(day),
        }
    }
}

/// Ticks without a count after which an item is removed: a day, so that no window has a count any more.
const IDLE_TICKS: u64 = 8_640 + 360;

/// Items of one kind by key.
#[derive(Default)]
struct Items {
    by_key: RwLock<HashMap<String, Item>>,
    /// The number of queues that have an item.
    queues: AtomicUsize,
    /// There was no room for further items at the last sample.
    was_full: AtomicBool,
    /// The keys that came while there was no room. They stay there, because a new item would begin with empty windows.
    brief: BriefCounts,
}

impl Items {
    fn add(&self, key: &str, messages: u64, bytes: u64) {
        self.count(key, None, messages, |item, _| item.add(messages, bytes));
    }

    /// Counts one message for a key and for its queue.
    fn add_one(&self, (key, queue_id): (&str, i32), bytes: u64) {
        self.count(key, Some(queue_id), 1, |item, queue| {
            item.add(1, bytes);
            if let Some(queue) = queue {
                queue.add(1, bytes);
            }
        });
    }

    /// Runs `count` on the item of a key and on that of its queue. Both are created as long as there is room. A key without an item
    /// gets only the number of `messages`.
    fn count(
        &self,
        key: &str,
        queue_id: Option<i32>,
        messages: u64,
        count: impl FnOnce(&Item, Option<&Item>),
    ) {
        let queue_id = queue_id.and_then(|id| usize::try_from(id).ok());
        let queue_id = queue_id.filter(|id| *id <= MAX_QUEUE_ID);
        let is_new = |item: &Item, id: &usize| {
            item.queue(*id).is_none()
                && (self.queues.load(Ordering::Relaxed) < MAX_QUEUES || has_reserved_room(key))
        };
        {
            let items = self.by_key.read();
            match items.get(key) {
                Some(item) if !queue_id.is_some_and(|id| is_new(item, &id)) => {
                    return count(item, queue_id.and_then(|id| item.queue(id)));
                }
                None if items.len() >= MAX_ITEMS && !has_reserved_room(key) => {
                    drop(items);
                    return self.brief.add(key, messages);
                }
                None if self.brief.add_if_known(key, messages) => return,
                _ => {}
            }
        }
        let mut items = self.by_key.write();
        if items.len() >= MAX_ITEMS && !items.contains_key(key) && !has_reserved_room(key) {
            drop(items);
            return self.brief.add(key, messages);
        }
        let item = items.entry(key.to_owned()).or_default();
        if let Some(id) = queue_id.filter(|id| is_new(item, id)) {
            let length = item.queues.len().max(id + 1);
            item.queues.resize_with(length, || None);
            item.queues[id] = Some(Box::default());
            self.queues.fetch_add(1, Ordering::Relaxed);
        }
        count(item, queue_id.and_then(|id| item.queue(id)));
    }

    /// Removes the items that are not `kept`, and takes a sample of the others. `kind` names them in the log.
    fn look(&self, kind: &str, tick: u64, now: i64, kept: impl Fn(&str) -> bool) {
        let mut items = self.by_key.write();
        let is_full = items.len() >= MAX_ITEMS;
        items.retain(|key, item| kept(key) && !item.is_idle(tick));
        let queues = items.values().flat_map(|item| item.queues.iter().flatten());
        self.queues.store(queues.count(), Ordering::Relaxed);
        drop(items);
        if !self.was_full.swap(is_full, Ordering::Relaxed) && is_full {
            tracing::warn!(
                "this set keeps sizes and latencies for at most {MAX_ITEMS} {kind}: for further ones it counts only messages"
            );
        }
        (self.by_key.read().values()).for_each(|item| item.look(tick, now));
        self.brief.tick(kind, kept);
    }

    fn view_messages(&self, key: &str) -> Option<BrokerStatsData> {
        (self.view(key, |look| look.messages)).or_else(|| self.brief.view(key))
    }

    fn view(&self, key: &str, of: fn(&ItemSample) -> u64) -> Option<BrokerStatsData> {
        Some(self.by_key.read().get(key)?.view(of))
    }

    fn view_queue(
        &self,
        (key, queue_id): (&str, &str),
        of: fn(&ItemSample) -> u64,
    ) -> Option<BrokerStatsData> {
        let items = self.by_key.read();
        Some(items.get(key)?.queue(queue_id.parse().ok()?)?.view(of))
    }
}

/// See the module's text.
#[derive(Default)]
pub struct ItemStats {
    tick: AtomicU64,
    stored: Items,
    pulled: Items,
    sent_back: Items,
    broker_stored: Item,
    broker_pulled: Item,
    /// The same two totals without the system topics.
    users_stored: Item,
    users_pulled: Item,
}

impl ItemStats {
    /// A send to a topic and queue was stored.
    pub fn stored(&self, queue: (&str, i32), messages: u64, bytes: u64, took: Duration) {
        self.stored
            .count(queue.0, Some(queue.1), messages, |topic, queue| {
                topic.add(messages, bytes);
                if let Some(queue) = queue {
                    queue.add_timed(messages, bytes, took);
                }
            });
        self.broker_stored.add(messages, bytes);
        if !has_system_name(queue.0) {
            self.users_stored.add(messages, bytes);
        }
    }

    /// A message was stored in its [`waiting_queue`]. It counts there in addition to the topic to which it was sent.
    pub(crate) fn held_back(&self, queue: (&str, i32), bytes: u64) {
        self.stored.add_one(queue, bytes);
    }

    /// A message has left the queue of its delay level.
    pub(crate) fn left_delay_level(&self, queue_id: i32, bytes: u64) {
        self.pulled.add_one((DELIVERIES, queue_id), bytes);
    }

    /// Messages were sent to a consumer.
    pub fn pulled(&self, topic: &str, group: &str, messages: u64, bytes: u64) {
        self.pulled.add(&pair(topic, group), messages, bytes);
        self.broker_pulled.add(messages, bytes);
        if !has_system_name(topic) {
            self.users_pulled.add(messages, bytes);
        }
    }

    /// A pull has read messages of a topic and queue.
    pub fn read(&self, queue: (&str, i32), group: &str, count: (u64, u64), took: Duration) {
        let (key, (messages, bytes)) = (pair(queue.0, group), count);
        self.pulled.count(&key, Some(queue.1), 0, |_, queue| {
            if let Some(queue) = queue {
                queue.add_timed(messages, bytes, took);
            }
        });
    }

    /// A consumer sent a message back.
    pub fn sent_back(&self, topic: &str, group: &str) {
        self.sent_back.add(&pair(topic, group), 1, 0);
    }

    /// Messages stored since the start, and their bytes.
    pub fn total_stored(&self) -> (u64, u64) {
        let item = &self.broker_stored;
        let read = |n: &AtomicU64| n.load(Ordering::Relaxed);
        (read(&item.messages), read(&item.bytes))
    }

    /// Messages sent to consumers since the start, their bytes, and in how many answers.
    pub fn total_pulled(&self) -> (u64, u64, u64) {
        let item = &self.broker_pulled;
        let read = |n: &AtomicU64| n.load(Ordering::Relaxed);
        (read(&item.messages), read(&item.bytes), read(&item.times))
    }

    /// Has to be called every 10 s. Removes items of deleted topics and groups. `topic` and `group` say which of them exist.
    pub fn look(&self, topic: impl Fn(&str) -> bool, group: impl Fn(&str) -> bool) {
        let (tick, now) = (self.tick.fetch_add(1, Ordering::Relaxed), machine_ms());
        let has_pair = |key: &str| {
            // No topic has this character.
            let (t, g) = key.split_once('@').unwrap_or((key, ""));
            key == DELIVERIES || topic(t) && group(g)
        };
        self.stored.look("topics with sends", tick, now, &topic);
        self.pulled
            .look("pairs of topic and group", tick, now, has_pair);
        self.sent_back
            .look("pairs of topic and group with retries", tick, now, has_pair);
        self.broker_stored.look(tick, now);
        self.broker_pulled.look(tick, now);
        self.users_stored.look(tick, now);
        self.users_pulled.look(tick, now);
    }

    /// The statistics with this name of RocketMQ, for a key. The broker's own totals have the key `cluster`. None: nothing was counted.
    pub fn view(&self, name: &str, key: &str, cluster: &str) -> Option<BrokerStatsData> {
        let messages = |look: &ItemSample| look.messages;
        let bytes = |look: &ItemSample| look.bytes;
        let millis = |look: &ItemSample| look.micros / 1_000;
        let own = |item: &Item| (key == cluster).then(|| item.view(messages));
        // `topic@queue`, `topic@queue@group`, and for latencies `queue@topic` and `queue@topic@group`.
        let (first, rest) = key.split_once('@').unwrap_or((key, ""));
        let (second, third) = rest.split_once('@').unwrap_or((rest, ""));
        let of_pulls = |of| self.pulled.view_queue((&pair(first, third), second), of);
        match name {
            "TOPIC_PUT_NUMS" => self.stored.view_messages(key),
            "TOPIC_PUT_SIZE" => self.stored.view(key, bytes),
            "QUEUE_PUT_NUMS" => self.stored.view_queue((first, rest), messages),
            "QUEUE_PUT_SIZE" => self.stored.view_queue((first, rest), bytes),
            "TOPIC_PUT_LATENCY" => self.stored.view_queue((rest, first), millis),
            "GROUP_GET_NUMS" => self.pulled.view_messages(key),
            "GROUP_GET_SIZE" => self.pulled.view(key, bytes),
            "QUEUE_GET_NUMS" => of_pulls(messages),
            "QUEUE_GET_SIZE" => of_pulls(bytes),
            "GROUP_GET_LATENCY" => self.pulled.view_queue((rest, first), millis),
            "SNDBCK_PUT_NUMS" => self.sent_back.view_messages(key),
            "BROKER_PUT_NUMS" => own(&self.broker_stored),
            "BROKER_GET_NUMS" => own(&self.broker_pulled),
            "BROKER_PUT_NUMS_WITHOUT_SYSTEM_TOPIC" => own(&self.users_stored),
            "BROKER_GET_NUMS_WITHOUT_SYSTEM_TOPIC" => own(&self.users_pulled),
            _ => None,
        }
    }

    /// Messages stored in a topic a second, over the last minute.
    pub fn put_tps(&self, topic: &str) -> f64 {
        let view = self.view("TOPIC_PUT_NUMS", topic, "");
        view.map_or(0.0, |v| v.stats_minute.tps)
    }

    /// Messages of each topic sent to all groups a second, over the last minute.
    pub fn out_rates(&self) -> HashMap<String, f64> {
        let mut rates: HashMap<String, f64> = HashMap::default();
        let mut add = |key: &str, rate: f64| {
            // No topic has this character.
            let topic = key.split_once('@').map_or(key, |(topic, _)| topic);
            if rate > 0.0 {
                *rates.entry(topic.to_owned()).or_default() += rate;
            }
        };
        for (key, item) in self.pulled.by_key.read().iter() {
            add(key, item.view(|look| look.messages).stats_minute.tps);
        }
        self.pulled.brief.each_rate(add);
        rates
    }

    /// Messages of a topic sent to a group a second, over the last minute.
    pub fn get_tps(&self, topic: &str, group: &str) -> f64 {
        let view = self.view("GROUP_GET_NUMS", &pair(topic, group), "");
        view.map_or(0.0, |v| v.stats_minute.tps)
    }
}

/// The key of an item by topic and group.
fn pair(topic: &str, group: &str) -> String {
    [topic, "@", group].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_hold_what_was_counted_in_them() {
        let item = Item::default();
        item.add(3, 300);
        item.look(0, 1_000_000);
        let view = item.view(|l| l.messages);
        for window in [&view.stats_minute, &view.stats_hour, &view.stats_day] {
            assert_eq!((window.sum, window.avgpt), (3, 3.0));
        }
        assert_eq!(view.stats_minute.tps, 0.3);
        item.add(5, 500);
        for tick in 1..10 {
            item.look(tick, 1_000_000 + TICK_MS * tick as i64);
        }
        let view = item.view(|l| l.bytes);
        assert_eq!(view.stats_minute.sum, 0, "a minute ago");
        assert_eq!(view.stats_hour.sum, 800);
        item.look(60, 1_600_000);
        assert_eq!(item.view(|l| l.bytes).stats_hour.sum, 800);
        assert_eq!(item.view(|l| l.bytes).stats_day.sum, 800);
    }

    #[test]
    fn items_have_names_and_a_bound() {
        let stats = ItemStats::default();
        for n in 0..MAX_ITEMS + 5 {
            stats.stored((&format!("t{n}"), 0), 1, 10, Duration::from_millis(3));
        }
        stats.held_back((SCHEDULE_TOPIC, 2), 10);
        stats.pulled("t0", "g", 2, 20);
        stats.read(("t0", 5), "g", (2, 20), Duration::from_millis(4));
        stats.sent_back("t0", "g");
        stats.pulled("RMQ_SYS_TRACE_TOPIC", "g", 5, 50);
        stats.look(|_| true, |_| true);
        let sum = |name, key| stats.view(name, key, "c").map(|view| view.stats_minute.sum);
        assert_eq!(sum("TOPIC_PUT_NUMS", "t0"), Some(1));
        assert_eq!(sum("TOPIC_PUT_SIZE", "t0"), Some(10));
        let beyond = format!("t{MAX_ITEMS}");
        assert_eq!(sum("TOPIC_PUT_NUMS", &beyond), Some(1));
        assert_eq!(sum("TOPIC_PUT_SIZE", &beyond), None);
        assert_eq!(sum("GROUP_GET_NUMS", "t0@g"), Some(2));
        assert_eq!(sum("GROUP_GET_SIZE", "t0@g"), Some(20));
        assert_eq!(sum("QUEUE_PUT_SIZE", "t0@0"), Some(10));
        assert_eq!(sum("QUEUE_PUT_NUMS", "t0@1"), None);
        assert_eq!(sum("QUEUE_PUT_NUMS", "SCHEDULE_TOPIC_XXXX@2"), Some(1));
        assert_eq!(sum("TOPIC_PUT_LATENCY", "0@t0"), Some(3));
        assert_eq!(sum("QUEUE_GET_NUMS", "t0@5@g"), Some(2));
        assert_eq!(sum("GROUP_GET_LATENCY", "5@t0@g"), Some(4));
        assert_eq!(sum("SNDBCK_PUT_NUMS", "t0@g"), Some(1));
        assert_eq!(sum("BROKER_PUT_NUMS", "c"), Some(MAX_ITEMS as i64 + 5));
        assert_eq!(sum("BROKER_GET_NUMS", "c"), Some(7));
        assert_eq!(sum("BROKER_GET_NUMS_WITHOUT_SYSTEM_TOPIC", "c"), Some(2));
        assert_eq!(sum("BROKER_GET_NUMS", "another"), None);
        assert_eq!(sum("NO_SUCH", "t0"), None);
        assert_eq!(stats.put_tps("t0"), 0.1);
        assert_eq!(stats.get_tps("t0", "g"), 0.2);
        assert_eq!(stats.out_rates().get("t0"), Some(&0.2));
    }

    #[test]
    fn items_go_with_their_topics_and_groups() {
        let stats = ItemStats::default();
        // Names that come and go, many times more than are kept.
        for round in 0..5 {
            for n in 0..MAX_ITEMS {
                let topic = format!("t{round}-{n}");
                stats.stored((&topic, 0), 1, 10, Duration::from_millis(3));
                stats.pulled(&topic, "g", 1, 10);
                stats.sent_back(&topic, "g");
            }
            stats.look(|topic| topic == "t0-0", |_| true);
        }
        assert_eq!(stats.stored.by_key.read().len(), 1);
        stats.stored(("new", 0), 1, 10, Duration::from_millis(3));
        stats.pulled("new", "g", 1, 10);
        stats.look(|_| true, |_| true);
        assert!(
            stats.view("TOPIC_PUT_NUMS", "new", "c").is_some(),
            "there is room"
        );
        assert!(stats.view("GROUP_GET_NUMS", "new@g", "c").is_some());
        stats.look(|_| true, |group| group != "g");
        assert!(stats.view("GROUP_GET_NUMS", "new@g", "c").is_none());
        for _ in 0..IDLE_TICKS {
            stats.look(|_| true, |_| true);
        }
        assert!(stats.view("TOPIC_PUT_NUMS", "new", "c").is_none(), "a day");
    }
}
