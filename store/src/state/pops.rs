//! Messages that consumers took by POP and have not acknowledged yet.
//!
//! Their records ([`crate::command::pop`]) are in memory, because the leader stores unacknowledged messages again when
//! their time is over. They are also in the metadata store for restarts. Only apply changes them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::RwLock;

use super::AppliedState;
use crate::command::OffsetCommit;
pub use crate::command::pop::{
    InFlight, InOrder, Later, MAX_KEPT_MS, PLACES, Pop, PopAck, PopChange, PopId, bit,
};
use crate::kv::{Batch, Family};

/// First offset and time of a pop.
type PopPlace = (i64, i64);

/// A client that keeps messages of its group as long as it lives.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RenewingClient {
    /// Consumer group.
    pub group: String,
    /// Id of the client.
    pub client: String,
}

#[derive(Default)]
struct PoppedQueue {
    pops: BTreeMap<PopPlace, InFlight>,
    messages: usize,
    /// Number of pops that block the queue, because it is consumed in order.
    in_order: usize,
}

#[derive(Default)]
struct PopTables {
    /// By `group \0 topic \0 queueId`.
    queues: HashMap<Arc<str>, PoppedQueue, ahash::RandomState>,
    /// By the time when the first of their messages becomes visible. Without pops in order, whose messages stay in
    /// their queue.
    due: BTreeSet<(i64, Arc<str>, PopPlace)>,
    /// Pops that a client keeps while it lives, also those in order.
    kept: BTreeMap<RenewingClient, BTreeSet<(Arc<str>, PopPlace)>>,
}

/// See the module's text.
#[derive(Default)]
pub struct Popped {
    tables: RwLock<PopTables>,
    messages: AtomicUsize,
}

fn queue_name(group: &str, topic: &str, queue_id: i32) -> String {
    format!("{group}\0{topic}\0{queue_id}")
}

fn row(queue: &str, (start, time): PopPlace) -> Vec<u8> {
    format!("{queue}\0{start}\0{time}").into_bytes()
}

fn id_of(queue: &str, (start, pop_time): PopPlace) -> Option<PopId> {
    let mut parts = queue.split('\0');
    Some(PopId {
        group: parts.next()?.to_owned(),
        topic: parts.next()?.to_owned(),
        queue_id: parts.next()?.parse().ok()?,
        start,
        pop_time,
    })
}

impl PopTables {
    /// Adds a record to the indexes, or removes it from them.
    fn index(&mut self, name: &Arc<str>, place: PopPlace, one: &InFlight, add: bool) {
        if one.order.is_none() {
            let first = one.times(place.1, true).map(|(_, at)| at).min();
            let due = (first.unwrap_or(one.visible_at), name.clone(), place);
            match add {
                true => self.due.insert(due),
                false => self.due.remove(&due),
            };
        }
        let Some(client) = one.renewed_for.clone() else {
            return;
        };
        let group = name.split('\0').next().unwrap_or_default().to_owned();
        let client = RenewingClient { group, client };
        let kept = self.kept.entry(client.clone()).or_default();
        match add {
            true => kept.insert((name.clone(), place)),
            false => kept.remove(&(name.clone(), place)),
        };
        if kept.is_empty() {
            self.kept.remove(&client);
        }
    }

    /// Replaces a record. Returns the number of messages before and after.
    fn set(&mut self, name: &str, place: PopPlace, new: Option<InFlight>) -> (usize, usize) {
        let known = self
            .queues
            .get_key_value(name)
            .map(|(name, _)| name.clone());
        let name = known.unwrap_or_else(|| Arc::from(name));
        let (mut before, mut after) = (0, 0);
        let waits = |one: &Option<InFlight>| {
            usize::from(one.as_ref().is_some_and(|one| one.order.is_some()))
        };
        let old = self
            .queues
            .get_mut(&name)
            .and_then(|q| q.pops.remove(&place));
        let (waited, waits) = (waits(&old), waits(&new));
        if let Some(old) = old {
            before = old.count();
            self.index(&name, place, &old, false);
        }
        if let Some(new) = &new {
            after = new.count();
            self.index(&name, place, new, true);
        }
        let queue = self.queues.entry(name.clone()).or_default();
        queue.pops.extend(new.map(|new| (place, new)));
        queue.messages = queue.messages + after - before;
        queue.in_order = queue.in_order + waits - waited;
        if queue.pops.is_empty() {
            self.queues.remove(&name);
        }
        (before, after)
    }
}

impl PopTables {
    fn due_of(
        &self,
        name: &str,
        place: PopPlace,
        kept: bool,
        now_ms: i64,
    ) -> Option<(PopId, InFlight)> {
        let one = self.queues.get(name)?.pops.get(&place)?;
        // Storing an ordered message again would put it behind later ones.
        if one.order.is_some() {
            return None;
        }
        let due = one.due(place.1, kept, now_ms);
        (due.bits != 0).then_some((id_of(name, place)?, due))
    }
}

impl Popped {
    /// Adds a row of the metadata; `None` when it is unreadable.
    pub(crate) fn load(&self, key: &str, value: &[u8]) -> Option<()> {
        let (rest, time) = key.rsplit_once('\0')?;
        let (queue, start) = rest.rsplit_once('\0')?;
        let place = (start.parse().ok()?, time.parse().ok()?);
        id_of(queue, place)?;
        let one: InFlight = serde_json::from_slice(value).ok()?;
        self.change_memory(queue, place, Some(one));
        Some(())
    }

    pub(crate) fn clear(&self) {
        *self.tables.write() = PopTables::default();
        self.messages.store(0, Ordering::Release);
    }

    fn change_memory(&self, queue: &str, place: PopPlace, new: Option<InFlight>) {
        let (before, after) = self.tables.write().set(queue, place, new);
        self.messages.fetch_add(after, Ordering::AcqRel);
        self.messages.fetch_sub(before, Ordering::AcqRel);
    }

    /// Replaces a record in memory, and adds the same change to `batch`.
    pub(crate) fn set(&self, id: &PopId, new: Option<InFlight>, batch: &mut Batch) {
        let queue = queue_name(&id.group, &id.topic, id.queue_id);
        let place = (id.start, id.pop_time);
        // Numbers and texts can always be encoded.
        match new.as_ref().and_then(|new| serde_json::to_vec(new).ok()) {
            Some(value) => batch.put(Family::Pops, row(&queue, place), value),
            None => batch.delete(Family::Pops, row(&queue, place)),
        }
        self.change_memory(&queue, place, new);
    }

    pub(crate) fn ack(&self, ack: &PopAck, batch: &mut Batch) {
        if let Some(mut one) = self.get(&ack.id) {
            one.bits &= !ack.bits;
            self.set(&ack.id, (one.bits != 0).then_some(one), batch);
        }
    }

    pub(crate) fn change(&self, change: &PopChange, batch: &mut Batch) {
        let (id, found) = (&change.id, self.get(&change.id));
        let (Some(mut one), Some(bit)) = (found, bit(id.start, change.offset)) else {
            return;
        };
        if one.bits & bit == 0 {
            return;
        }
        let place = bit.trailing_zeros() as u8;
        one.later.retain(|known| known.place != place);
        one.later.push(Later {
            place,
            visible_at: change.visible_at,
            suspended: change.suspended,
        });
        self.set(id, Some(one), batch);
    }

    /// Removes the records of the queues for whose group and topic `gone` holds.
    pub(crate) fn forget(&self, gone: impl Fn(&str, &str) -> bool, batch: &mut Batch) {
        if self.messages() == 0 {
            return;
        }
        let mut all = Vec::new();
        for (name, queue) in &self.tables.read().queues {
            let mut parts = name.split('\0');
            if parts
                .next()
                .zip(parts.next())
                .is_some_and(|(group, topic)| gone(group, topic))
            {
                all.extend(queue.pops.keys().filter_map(|place| id_of(name, *place)));
            }
        }
        all.iter().for_each(|id| self.set(id, None, batch));
    }

    /// Number of messages in flight.
    pub fn messages(&self) -> usize {
        self.messages.load(Ordering::Acquire)
    }

    /// The unacknowledged rest of a pop.
    pub fn get(&self, id: &PopId) -> Option<InFlight> {
        let name = queue_name(&id.group, &id.topic, id.queue_id);
        let tables = self.tables.read();
        let queue = tables.queues.get(name.as_str())?;
        queue.pops.get(&(id.start, id.pop_time)).cloned()
    }

    /// The pop of this time that has a message in flight. `id` may have another first offset.
    pub fn find(&self, id: &PopId, offset: i64) -> Option<PopId> {
        let name = queue_name(&id.group, &id.topic, id.queue_id);
        let tables = self.tables.read();
        let pops = &tables.queues.get(name.as_str())?.pops;
        let from = offset.saturating_sub(PLACES - 1);
        let near = pops.range((from, i64::MIN)..=(offset, i64::MAX));
        let mut of_time = near.filter(|((_, time), _)| *time == id.pop_time);
        let has = |start, one: &InFlight| bit(start, offset).is_some_and(|bit| one.bits & bit != 0);
        let (place, _) = of_time.find(|((start, _), one)| has(*start, one))?;
        id_of(&name, *place)
    }

    /// Number of messages of a queue that a group has in flight.
    pub fn in_flight(&self, group: &str, topic: &str, queue_id: i32) -> usize {
        let name = queue_name(group, topic, queue_id);
        let tables = self.tables.read();
        tables.queues.get(name.as_str()).map_or(0, |q| q.messages)
    }

    /// The lowest offset of a queue that a group has in flight.
    pub fn first(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        let name = queue_name(group, topic, queue_id);
        let tables = self.tables.read();
        let mut first = None;
        for ((start, _), one) in &tables.queues.get(name.as_str())?.pops {
            if first.is_some_and(|first| *start >= first) {
                break;
            }
            let own = one.offsets(*start).next();
            first = first.into_iter().chain(own).min();
        }
        first
    }

    /// The first pop that blocks a queue consumed in order.
    pub fn in_order(&self, group: &str, topic: &str, queue_id: i32) -> Option<(PopId, InFlight)> {
        self.all_in_order(group, topic, queue_id).into_iter().next()
    }

    /// All pops that block a queue consumed in order, sorted by offset.
    pub fn all_in_order(&self, group: &str, topic: &str, queue_id: i32) -> Vec<(PopId, InFlight)> {
        let name = queue_name(group, topic, queue_id);
        let tables = self.tables.read();
        let queue = tables.queues.get(name.as_str());
        let Some(queue) = queue.filter(|queue| queue.in_order > 0) else {
            return Vec::new();
        };
        let waits = queue.pops.iter().filter(|(_, one)| one.order.is_some());
        let named = waits.filter_map(|(place, one)| Some((id_of(&name, *place)?, one.clone())));
        named.collect()
    }

    /// Messages that become visible again until `now_ms`, the earliest first. Without those that a client keeps.
    pub fn due(&self, now_ms: i64, limit: usize) -> Vec<(PopId, InFlight)> {
        self.due_where(now_ms, limit, |_, _, _| true)
    }

    /// As [`Self::due`], for the pops whose topic, queue and first offset are `wanted`. That runs under the lock of this table.
    pub fn due_where(
        &self,
        now_ms: i64,
        limit: usize,
        mut wanted: impl FnMut(&str, i32, i64) -> bool,
    ) -> Vec<(PopId, InFlight)> {
        let tables = self.tables.read();
        let due = tables.due.iter().take_while(|(at, ..)| *at <= now_ms);
        let mut is_wanted = |name: &str, place: PopPlace| {
            id_of(name, place).is_some_and(|id| wanted(&id.topic, id.queue_id, id.start))
        };
        due.filter(|(_, name, place)| is_wanted(name, *place))
            .take(limit)
            .filter_map(|(_, name, place)| tables.due_of(name, *place, true, now_ms))
            .collect()
    }

    /// Clients that keep messages while they live.
    pub fn renewing_clients(&self) -> Vec<RenewingClient> {
        self.tables.read().kept.keys().cloned().collect()
    }

    /// Messages that become visible until `now_ms` because this client no longer lives. Not those in order.
    pub fn left_by(
        &self,
        client: &RenewingClient,
        now_ms: i64,
        limit: usize,
    ) -> Vec<(PopId, InFlight)> {
        let tables = self.tables.read();
        let kept = tables.kept.get(client).into_iter().flatten();
        kept.filter_map(|(name, place)| tables.due_of(name, *place, false, now_ms))
            .take(limit)
            .collect()
    }

    /// Messages of a pop that become visible until `now_ms` if no client keeps them. Not those in order, which stay in
    /// their queue.
    pub fn left_of(&self, id: &PopId, now_ms: i64) -> Option<(PopId, InFlight)> {
        let one = self.get(id).filter(|one| one.order.is_none())?;
        let due = one.due(id.pop_time, false, now_ms);
        (due.bits != 0).then(|| (id.clone(), due))
    }

    /// Pops of the groups and topics that are `wanted`, `limit` at most, unsorted.
    pub fn list(
        &self,
        wanted: impl Fn(&str, &str) -> bool,
        limit: usize,
    ) -> Vec<(PopId, InFlight)> {
        let tables = self.tables.read();
        let queues = tables
            .queues
            .iter()
            .filter(|(name, _)| id_of(name, (0, 0)).is_some_and(|id| wanted(&id.group, &id.topic)));
        let all = queues.flat_map(|(name, queue)| {
            let pops = queue.pops.iter();
            pops.filter_map(move |(place, one)| Some((id_of(name, *place)?, one.clone())))
        });
        all.take(limit).collect()
    }

    /// Calls `visit` with the number of messages in flight for each group, topic and queue, unsorted.
    pub fn each(&self, mut visit: impl FnMut(&str, &str, i32, usize)) {
        for (name, queue) in &self.tables.read().queues {
            if let Some(id) = id_of(name, (0, 0)) {
                visit(&id.group, &id.topic, id.queue_id, queue.messages);
            }
        }
    }
}

impl AppliedState {
    /// Gives messages of a queue to a consumer. Does nothing if the group's offset has changed since the proposal: by
    /// another pop, a commit or a reset.
    pub(super) fn pop(&self, pop: Pop, batch: &mut Batch) {
        let id = &pop.id;
        if !self.topics.read().contains_key(&id.topic) {
            return;
        }
        if let Some(pop_time) = pop.again {
            let before = PopId {
                pop_time,
                ..id.clone()
            };
            if self.popped.get(&before).is_none() {
                return;
            }
            // A repeat keeps its id, and a reader must not miss it in between.
            if before != *id || pop.taken.bits == 0 {
                self.popped.set(&before, None, batch);
            }
        } else {
            let offset = self.offset(&id.group, &id.topic, id.queue_id);
            if offset.unwrap_or(-1) != pop.from {
                return;
            }
            let at = |offset| OffsetCommit {
                group: id.group.clone(),
                topic: id.topic.clone(),
                queue_id: id.queue_id,
                offset,
            };
            if self.reset_count() > 0 {
                self.take_resets(vec![at(pop.from)], batch);
            }
            self.store_offsets(std::iter::once(at(pop.next)), batch);
        }
        if pop.taken.bits != 0 {
            self.popped.set(&pop.id, Some(pop.taken), batch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{Kv, MemoryKv, for_each};

    fn id(start: i64, pop_time: i64) -> PopId {
        PopId {
            group: "G".to_owned(),
            topic: "T".to_owned(),
            queue_id: 3,
            start,
            pop_time,
        }
    }

    fn taken(bits: u64, visible_at: i64) -> InFlight {
        InFlight {
            bits,
            visible_at,
            ..InFlight::default()
        }
    }

    /// What the metadata store holds reads back as what is in memory.
    fn check(popped: &Popped, kv: &MemoryKv, batch: Batch) {
        kv.write(&batch).unwrap();
        let read = Popped::default();
        for_each(kv, Family::Pops, |key, value| {
            read.load(std::str::from_utf8(key).unwrap(), value).unwrap();
            Ok(())
        })
        .unwrap();
        assert_eq!(read.due(i64::MAX, 99), popped.due(i64::MAX, 99));
        assert_eq!(read.messages(), popped.messages());
        assert_eq!(read.in_order("G", "T", 3), popped.in_order("G", "T", 3));
    }

    #[test]
    fn what_is_taken_is_acknowledged_message_by_message() {
        let (popped, kv) = (Popped::default(), MemoryKv::default());
        let mut batch = Batch::default();
        popped.set(&id(100, 1), Some(taken(0b1111, 50)), &mut batch);
        popped.set(&id(104, 1), Some(taken(0b1, 40)), &mut batch);
        check(&popped, &kv, std::mem::take(&mut batch));
        assert_eq!((popped.messages(), popped.in_flight("G", "T", 3)), (5, 5));
        assert_eq!(popped.due(45, 9).len(), 1);
        let ack = |start, time, bits| PopAck {
            id: id(start, time),
            bits,
        };
        popped.ack(&ack(100, 1, 0b11), &mut batch);
        popped.ack(&ack(100, 2, 0b100), &mut batch);
        check(&popped, &kv, std::mem::take(&mut batch));
        assert_eq!(popped.first("G", "T", 3), Some(102));
        // One is given more time, and goes by the same name.
        let change = PopChange {
            id: id(100, 1),
            offset: 103,
            visible_at: 90,
            suspended: true,
        };
        popped.change(&change, &mut batch);
        popped.change(&change, &mut batch);
        check(&popped, &kv, std::mem::take(&mut batch));
        let bits = |due: Vec<(PopId, InFlight)>| -> Vec<u64> {
            due.iter().map(|(_, one)| one.bits).collect()
        };
        assert_eq!(bits(popped.due(60, 9)), [0b1, 0b100]);
        assert_eq!(bits(popped.due(90, 9)), [0b1, 0b1100]);
        let one = popped.get(&id(100, 1)).unwrap();
        assert!(one.later(3).is_some_and(|one| one.suspended));
        assert_eq!(popped.find(&id(103, 1), 103), Some(id(100, 1)));
        assert_eq!(popped.find(&id(103, 1), 104), Some(id(104, 1)));
        assert_eq!(popped.find(&id(103, 2), 103), None);
        popped.ack(&ack(100, 1, u64::MAX), &mut batch);
        assert_eq!(popped.find(&id(103, 1), 103), None);
        check(&popped, &kv, std::mem::take(&mut batch));
        assert_eq!(popped.first("G", "T", 3), Some(104));
        popped.forget(|group, _| group == "G", &mut batch);
        check(&popped, &kv, batch);
        assert_eq!((popped.messages(), popped.first("G", "T", 3)), (0, None));
    }

    #[test]
    fn a_queue_in_order_waits_for_the_last_of_its_messages() {
        let (popped, kv) = (Popped::default(), MemoryKv::default());
        let mut batch = Batch::default();
        let order = Some(InOrder::default());
        let one = InFlight {
            order,
            ..taken(0b111, 50)
        };
        popped.set(&id(7, 1), Some(one), &mut batch);
        assert!(popped.due(i64::MAX, 9).is_empty(), "it stays in its queue");
        let later = |offset, visible_at| PopChange {
            id: id(7, 1),
            offset,
            visible_at,
            suspended: false,
        };
        popped.change(&later(9, 80), &mut batch);
        check(&popped, &kv, std::mem::take(&mut batch));
        let blocks = || {
            let (id, one) = popped.in_order("G", "T", 3).unwrap();
            one.blocks_until(id.pop_time, true)
        };
        assert_eq!(blocks(), 80);
        popped.change(&later(9, 10), &mut batch);
        assert_eq!(blocks(), 50);
        let ack = PopAck {
            id: id(7, 1),
            bits: 0b11,
        };
        popped.ack(&ack, &mut batch);
        check(&popped, &kv, batch);
        assert_eq!(blocks(), 10);
    }

    #[test]
    fn what_stays_with_a_client_comes_back_when_it_is_gone() {
        let (popped, kv) = (Popped::default(), MemoryKv::default());
        let mut batch = Batch::default();
        let one = InFlight {
            renewed_for: Some("c".to_owned()),
            ..taken(0b111, 50)
        };
        popped.set(&id(7, 1), Some(one), &mut batch);
        check(&popped, &kv, std::mem::take(&mut batch));
        assert!(popped.due(1_000, 9).is_empty());
        assert_eq!(popped.due(1 + MAX_KEPT_MS, 9).len(), 1, "not for ever");
        let client = RenewingClient {
            group: "G".to_owned(),
            client: "c".to_owned(),
        };
        assert_eq!(popped.renewing_clients(), std::slice::from_ref(&client));
        assert!(
            popped.left_by(&client, 49, 9).is_empty(),
            "its time is not over"
        );
        // A new invisible time replaces the old one.
        let change = PopChange {
            id: id(7, 1),
            offset: 8,
            visible_at: 80,
            suspended: false,
        };
        popped.change(&change, &mut batch);
        assert_eq!(popped.due(80, 9)[0].1.bits, 0b10);
        assert_eq!(popped.left_by(&client, 50, 9)[0].1.bits, 0b101);
        popped.set(&id(7, 1), None, &mut batch);
        check(&popped, &kv, batch);
        assert!(popped.renewing_clients().is_empty());
    }

    #[test]
    fn places_are_bounded() {
        assert_eq!((bit(5, 5), bit(5, 68)), (Some(1), Some(1 << 63)));
        assert_eq!((bit(5, 4), bit(5, 69)), (None, None));
        assert_eq!(bit(i64::MIN, i64::MAX), None);
        assert!(Popped::default().load("no\0key", b"{}").is_none());
    }
}
