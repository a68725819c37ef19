//! Reading one queue for one consumer of a pop: the messages that it could get.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use raftmq_remoting::slices::Slices;
use raftmq_store::StoreError;
use raftmq_store::group_member::is_member;
use raftmq_store::pops::{InFlight, InOrder, PLACES, Pop as Handing, PopId, bit};
use raftmq_tiered::read::ColdMessages;

use super::Pops;
use super::proposed::Progress;
use crate::filter::MessageFilter;
use crate::set::BrokerSet;
use crate::set::read::expiring::{self, Location};
use crate::set::read::lookup::{Queued, message_at_offset, read_local};
use crate::set::read::member_reads::MemberMessages;
use crate::set::read::scan::{Interruption, MAX_FILTERED_ENTRIES, Scan};
use crate::set::read::timed_reads::is_hang;

/// How often a queue in order is read whose messages a client keeps, ms.
const KEPT_LOOK_MS: i64 = 1_000;

/// How far a round is in a queue.
#[derive(Clone, Copy)]
pub struct QueueCursor {
    /// The group's offset, -1 for none.
    pub from: i64,
    /// The next message to hand out.
    pub next: i64,
    /// It is consumed in order, and another consumer has its messages.
    pub blocked: bool,
    /// Messages that earlier rounds have in flight.
    in_flight: usize,
}

/// The next message may be on disk only.
pub struct OnDisk;

/// Messages of a queue.
#[derive(Default)]
pub struct FoundMessages {
    pub offsets: Vec<i64>,
    pub records: Slices,
    /// Their state in flight, when they are handed out once more.
    pub was: Option<InFlight>,
    /// Where to go on.
    pub next: i64,
    pub left: i64,
    /// The number of messages before `next` that only a departed filter wants.
    pub skipped: i64,
    /// They are from the bucket, or from another member.
    pub is_cold: bool,
}

/// Messages that were popped in order and not acknowledged.
enum Again {
    /// These are handed out once more. Without any, an entry only ends their flight.
    Some(Box<FoundMessages>, Box<Handing>),
    /// They cannot be read now. Another replica may repair them, or they are being fetched.
    Repaired,
    /// All have expired.
    Gone,
}

/// Whether messages of a queue in order can be handed out again. Otherwise sets when to read the queue again.
fn is_free(
    id: &PopId,
    one: &InFlight,
    now_ms: i64,
    kept: impl Fn(&PopId, &InFlight) -> bool,
    look_at: &mut Option<i64>,
) -> bool {
    let free_at = match kept(id, one) {
        // Until its client has gone. It does not keep messages that were given back, or have a new invisible time.
        true => one
            .blocks_until(id.pop_time, true)
            .min(now_ms + KEPT_LOOK_MS),
        false => one.blocks_until(id.pop_time, false),
    };
    let is_free = free_at <= now_ms;
    if !is_free {
        look_again(look_at, free_at);
    }
    is_free
}

/// Whether the next delivery of a pop's messages does not count as a try.
fn is_given_back(one: &InFlight) -> bool {
    (one.offsets(0)).all(|place| one.later(place).is_some_and(|own| own.suspended))
}

/// Whether the consumer that made this attempt may hold the messages of a pop.
pub fn may_be_held(one: &InFlight, attempt: &str) -> bool {
    let order = one.order.as_ref().filter(|_| !attempt.is_empty());
    order.is_some_and(|order| order.attempt == attempt) && !is_given_back(one)
}

pub fn look_again(look_at: &mut Option<i64>, at: i64) {
    *look_at = Some(look_at.map_or(at, |known| known.min(at)));
}

impl Pops {
    /// A group's position in a queue, behind the pops that are proposed in this term.
    pub(super) fn cursor(
        &self,
        term: u64,
        queue: (&str, &str, i32),
        from_end: bool,
        disk: bool,
    ) -> Result<QueueCursor, OnDisk> {
        let (group, topic, queue_id) = queue;
        // A member's round begins only with all offsets, so this queue has just been added.
        let from_end = from_end && !is_member(group);
        // Checked before any applied state is read, so that a pop which is being applied is not missed.
        let blocked = self.proposed.lock().has_ordered(queue);
        let Progress { offset, in_flight } = self.progress(term, queue);
        if offset.is_none() && from_end && !disk && self.replicas.start_needs_disk(topic, queue_id)
        {
            return Err(OnDisk);
        }
        Ok(QueueCursor {
            from: offset.unwrap_or(-1),
            next: offset.unwrap_or_else(|| self.first_offset(topic, queue_id, from_end)),
            in_flight,
            blocked,
        })
    }

    /// Where a new group begins. As in RocketMQ, a group that begins at the end gets a whole queue while its first message is
    /// likely in the machine's memory, and otherwise its last message.
    pub(super) fn first_offset(&self, topic: &str, queue_id: i32, from_end: bool) -> i64 {
        let (min, max) = self.set.queue_range(topic, queue_id);
        if !from_end && expiring::locate(&self.set, topic, queue_id, 0) == Location::Member {
            return 0;
        }
        if !from_end || max == 0 || self.replicas.starts_in_memory(topic, queue_id) {
            return min;
        }
        self.offset_at_end(topic, queue_id, (min, max))
    }

    /// Where a group that does not get the whole queue begins.
    pub(super) fn offset_at_end(&self, topic: &str, queue_id: i32, (min, max): (i64, i64)) -> i64 {
        let last = self.set.last_before(topic, queue_id, max);
        let after_jump = self.set.start_after_recent_jump(topic, queue_id);
        after_jump.map_or(last, |start| start.min(last)).max(min)
    }
}

/// A queue, as one consumer reads it.
pub struct QueueReader<'a> {
    pub set: &'a BrokerSet,
    pub pops: &'a Arc<Pops>,
    pub group: &'a str,
    pub topic: &'a str,
    pub queue_id: i32,
    pub filter: &'a MessageFilter,
    /// The filters of the group's other members, whose messages it must not pass.
    pub reserved: &'a [MessageFilter],
    /// Set to the index of the one for whose message it has stopped.
    pub stopped_for: &'a Cell<Option<usize>>,
    /// The filters whose messages it counts when it passes them.
    pub departed: &'a [MessageFilter],
    /// The messages are for consuming, not only to be seen.
    pub takes: bool,
    /// Messages, at most.
    pub count: usize,
    /// Bytes, at most; a larger message comes alone.
    pub room: usize,
    /// It may read from disk.
    pub disk: bool,
    /// The consumer chooses freely among all queues, so a cold one can wait for its turn.
    pub takes_turns: bool,
    /// Set when messages are left out because they have to come from the bucket first.
    pub has_missed: &'a Cell<bool>,
}

impl QueueReader<'_> {
    fn locate(&self, offset: i64) -> Location {
        expiring::locate(self.set, self.topic, self.queue_id, offset)
    }

    /// As [`Pops::try_read`].
    fn try_read_cold(&self, offset: i64) -> Option<Option<ColdMessages>> {
        let read = self.pops.try_read(self.topic, self.queue_id, offset);
        self.has_missed.set(self.has_missed.get() || read.is_none());
        read
    }

    /// As [`Pops::try_read_from_member`].
    fn try_read_member(&self, offset: i64) -> Option<MemberMessages> {
        let read = (self.pops).try_read_from_member(self.topic, self.queue_id, offset);
        self.has_missed.set(self.has_missed.get() || read.is_none());
        read
    }

    /// The message at an offset before the local log. None: it cannot be read now. The inner None: it is gone for good.
    fn try_read_one(&self, offset: i64) -> Option<Option<Bytes>> {
        if self.locate(offset) != Location::Member {
            let (place, read) = (
                (self.topic, self.queue_id, offset),
                self.try_read_cold(offset)?,
            );
            if let Ok(record) = message_at_offset(self.set, place, read) {
                return Some(record);
            }
        }
        Some(self.try_read_member(offset)?.message())
    }

    /// Messages for a group that does not consume in order.
    pub fn any(
        &self,
        cursor: &QueueCursor,
        kept: impl Fn(&PopId, &InFlight) -> bool,
        look_at: &mut Option<i64>,
    ) -> Result<Option<(FoundMessages, Handing)>, OnDisk> {
        let popped = self.set.state().popped();
        // The group consumed in order before. Messages from then are handed out once more, and come back like others from now on.
        if !cursor.blocked
            && let Some((id, one)) = popped.in_order(self.group, self.topic, self.queue_id)
            && is_free(&id, &one, self.set.now_ms(), kept, look_at)
        {
            match self.once_more(id, one, None, look_at)? {
                Again::Some(found, handing) => return Ok(Some((*found, *handing))),
                Again::Repaired | Again::Gone => {}
            }
        }
        if cursor.in_flight >= self.set.config().pop_inflight_threshold {
            return Ok(None);
        }
        let found = self.read(cursor.next, None)?;
        Ok((found.next != cursor.from).then(|| self.handing(cursor, found)))
    }

    /// Messages for a broadcasting member that does not consume in order. They are stored as ordered pops, so that they stay in
    /// their queue, but they do not block it. Such a pop returns as a whole, so each message gets its own.
    pub fn for_member(
        &self,
        cursor: &QueueCursor,
        kept: impl Fn(&PopId, &InFlight) -> bool,
        look_at: &mut Option<i64>,
    ) -> Result<Vec<(FoundMessages, Handing)>, OnDisk> {
        let (popped, now_ms) = (self.set.state().popped(), self.set.now_ms());
        let mut due = popped.all_in_order(self.group, self.topic, self.queue_id);
        due.retain(|(id, one)| !cursor.blocked && is_free(id, one, now_ms, &kept, look_at));
        let (mut all, mut room) = (Vec::new(), self.room);
        let bytes = |found: &FoundMessages| found.records.iter().map(Bytes::len).sum::<usize>();
        for (id, one) in due.into_iter().take(self.count) {
            let tries = one.order.as_ref().map_or(0, |before| before.tries);
            let order = InOrder {
                tries: tries.saturating_add(u32::from(!is_given_back(&one))),
                ..InOrder::default()
            };
            if room > 0
                && let Again::Some(found, handing) =
                    self.once_more(id, one, Some(order), look_at)?
            {
                room = room.saturating_sub(bytes(&found));
                all.push((*found, *handing));
            }
        }
        if !all.is_empty() || cursor.in_flight >= self.set.config().pop_inflight_threshold {
            return Ok(all);
        }
        let (single, mut cursor) = (QueueReader { count: 1, ..*self }, *cursor);
        while all.len() < self.count && room > 0 {
            let found = single.read(cursor.next, None)?;
            // A pop without a message only moves the offset over those that the filter has rejected.
            let is_last = found.records.is_empty() || found.left == 0;
            if found.next == cursor.from || found.records.is_empty() && !all.is_empty() {
                break;
            }
            let (found, mut handing) = self.handing(&cursor, found);
            handing.taken.order = Some(InOrder::default());
            (cursor.from, cursor.next) = (found.next, found.next);
            room = room.saturating_sub(bytes(&found));
            all.push((found, handing));
            if is_last {
                break;
            }
        }
        Ok(all)
    }

    /// Messages of a queue in order. Messages that were taken and not acknowledged come first, when their time is over. The messages
    /// behind them follow. A request that repeats the response with the pop time `repeats` gets only the messages of that one.
    pub fn in_order(
        &self,
        cursor: &QueueCursor,
        attempt: &str,
        repeats: Option<i64>,
        kept: impl Fn(&PopId, &InFlight) -> bool,
        look_at: &mut Option<i64>,
    ) -> Result<Vec<(FoundMessages, Handing)>, OnDisk> {
        if cursor.blocked {
            return Ok(Vec::new());
        }
        let popped = self.set.state().popped();
        let waits_for = popped.all_in_order(self.group, self.topic, self.queue_id);
        let (rewound, waits_for): (Vec<_>, Vec<_>) = waits_for
            .into_iter()
            .partition(|(id, one)| self.rewound(id, one) == one.bits);
        if self.takes && !rewound.is_empty() {
            // First an entry has to end their flight.
            look_again(look_at, self.set.now_ms());
            let end = |(id, _): (PopId, InFlight)| Handing {
                from: -1,
                next: 0,
                taken: InFlight::default(),
                again: Some(id.pop_time),
                id,
            };
            return Ok(rewound
                .into_iter()
                .map(|pop| (FoundMessages::default(), end(pop)))
                .collect());
        }
        let is_repeated =
            |id: &PopId, one: &InFlight| repeats == Some(id.pop_time) && may_be_held(one, attempt);
        for (id, one) in &waits_for {
            if !is_repeated(id, one) && !is_free(id, one, self.set.now_ms(), &kept, look_at) {
                return Ok(Vec::new());
            }
        }
        let (mut all, mut first) = (Vec::new(), None);
        let (mut count, mut room) = (self.count, self.room);
        for (id, one) in waits_for {
            let same = is_repeated(&id, &one);
            if count == 0 || room == 0 || repeats.is_some() && !same {
                return Ok(all);
            }
            let tries = one.order.as_ref().map_or(0, |before| before.tries);
            let order = InOrder {
                attempt: attempt.to_owned(),
                tries: tries.saturating_add(u32::from(!same && !is_given_back(&one))),
            };
            let start = id.start;
            match self.once_more(id, one, Some(order), look_at)? {
                Again::Some(found, handing) => {
                    count = count.saturating_sub(found.records.len());
                    room = room.saturating_sub(found.records.iter().map(Bytes::len).sum());
                    let is_gone = found.records.is_empty();
                    all.push((*found, *handing));
                    if is_gone {
                        return Ok(all);
                    }
                    first.get_or_insert(start);
                }
                Again::Repaired => return Ok(all),
                Again::Gone => {}
            }
        }
        if count == 0 || room == 0 || repeats.is_some() {
            return Ok(all);
        }
        let rest = QueueReader {
            count,
            room,
            ..*self
        };
        // Clients name all that they get of a queue by the first of it.
        let found = rest.read(cursor.next, first)?;
        if found.next == cursor.from || first.is_some() && found.records.is_empty() {
            return Ok(all);
        }
        let (found, mut handing) = self.handing(cursor, found);
        handing.taken.order = Some(InOrder {
            attempt: attempt.to_owned(),
            ..InOrder::default()
        });
        all.push((found, handing));
        Ok(all)
    }

    /// The bits of an applied pop's messages that a reset has put ahead of the group again. They come in their turn, and must
    /// neither block nor overtake earlier ones.
    fn rewound(&self, id: &PopId, one: &InFlight) -> u64 {
        // The round's cursor may be older than the pop.
        let next = self
            .set
            .state()
            .offset(self.group, self.topic, self.queue_id);
        let ahead = one
            .offsets(id.start)
            .filter(|offset| next.is_some_and(|next| *offset >= next));
        ahead.filter_map(|offset| bit(id.start, offset)).sum()
    }

    /// Hands out messages again that were not acknowledged, except those that have expired or are rewound.
    fn once_more(
        &self,
        id: PopId,
        one: InFlight,
        order: Option<InOrder>,
        look_at: &mut Option<i64>,
    ) -> Result<Again, OnDisk> {
        let mut wanted = one.clone();
        wanted.bits &= !self.rewound(&id, &one);
        let (mut found, expired) = self.read_these(id.start, &wanted)?;
        let bits = wanted.bits & !expired;
        if found.records.is_empty() && bits != 0 {
            look_again(look_at, self.set.now_ms() + KEPT_LOOK_MS);
            return Ok(Again::Repaired);
        }
        if found.records.is_empty() && !self.takes {
            return Ok(Again::Gone);
        }
        if found.records.is_empty() {
            // First an entry has to end their flight.
            look_again(look_at, self.set.now_ms());
        }
        found.was = Some(one.clone());
        let handing = Handing {
            from: -1,
            next: 0,
            taken: InFlight {
                bits,
                later: Vec::new(),
                order,
                ..one
            },
            again: Some(id.pop_time),
            id,
        };
        Ok(Again::Some(Box::new(found), Box::new(handing)))
    }

    /// The proposal that hands these out.
    fn handing(&self, cursor: &QueueCursor, found: FoundMessages) -> (FoundMessages, Handing) {
        let start = found.offsets.first().copied().unwrap_or(found.next);
        let bits = found
            .offsets
            .iter()
            .filter_map(|offset| bit(start, *offset));
        let handing = Handing {
            id: super::pop_id(self.group, self.topic, self.queue_id, start, 0),
            from: cursor.from,
            next: found.next,
            taken: InFlight {
                bits: bits.fold(0, |all, bit| all | bit),
                ..InFlight::default()
            },
            again: None,
        };
        (found, handing)
    }

    /// Messages that were handed out before, and as bits those among them that have expired.
    fn read_these(&self, start: i64, one: &InFlight) -> Result<(FoundMessages, u64), OnDisk> {
        let (set, topic, queue) = (self.set, self.topic, self.queue_id);
        let (mut found, mut expired) = (FoundMessages::default(), 0);
        for offset in one.offsets(start) {
            let is_mapped = self.locate(offset) == Location::Local && !self.is_hot(offset);
            if is_mapped && !self.disk {
                return Err(OnDisk);
            }
            let record = match read_local(set, topic, queue, offset) {
                Ok(Queued::Local(record)) => Some(record),
                Ok(Queued::Gone) => None,
                Ok(Queued::NotLocal) => match self.try_read_one(offset) {
                    Some(record) => record,
                    // Later ones must not pass it.
                    None => return Ok(Default::default()),
                },
                Err(error) => {
                    tracing::error!(topic, queue, offset, %error, "a popped message cannot be read");
                    return Ok(Default::default());
                }
            };
            match record {
                Some(record) => {
                    found.offsets.push(offset);
                    found.records.push(record, is_mapped);
                }
                None => expired |= bit(start, offset).unwrap_or(0),
            }
        }
        Ok((found, expired))
    }

    /// Whether the message at an offset is in the newest part of the log.
    fn is_hot(&self, offset: i64) -> bool {
        let entries = self
            .set
            .cached_entries(self.topic, self.queue_id, offset, 1);
        let entry = entries.and_then(|entries| entries.local()?.pop());
        entry.is_some_and(|entry| self.set.replica.is_hot(entry.physical_offset))
    }

    /// Messages from an offset on, within the places of one pop. The pop begins at `first`, or else with the first message found.
    fn read(&self, from: i64, first: Option<i64>) -> Result<FoundMessages, OnDisk> {
        let (min, max) = self.set.queue_range(self.topic, self.queue_id);
        let from = match from < min && self.locate(from) == Location::Member {
            true => from,
            // Messages before `min` have expired, and there are none after `max`.
            false => from.clamp(min, max),
        };
        let mut scan = Scan::new(self.filter, from, self.count, self.room).for_pop(
            first,
            self.reserved,
            self.departed,
        );
        let location = self.locate(from);
        match location {
            Location::Local => self.read_log(&mut scan)?,
            Location::Bucket | Location::Member => self.read_cold(&mut scan),
            // An offset that has just expired is passed by the next round.
            Location::Expired => {}
        }
        self.stopped_for.set(scan.stopped_for);
        Ok(FoundMessages {
            offsets: scan.offsets,
            records: scan.records,
            was: None,
            next: scan.next,
            skipped: scan.skipped,
            left: (self.set).count_messages(self.topic, self.queue_id, scan.next..max),
            is_cold: matches!(location, Location::Bucket | Location::Member),
        })
    }

    /// Scans cached messages of the bucket or of another member.
    fn read_cold(&self, scan: &mut Scan<'_>) {
        let (topic, queue) = (self.topic, self.queue_id);
        if self.takes_turns && !self.pops.has_turn(self.group, topic, queue) {
            return self.has_missed.set(true);
        }
        if self.locate(scan.next) != Location::Member {
            match self.try_read_cold(scan.next) {
                Some(Some(messages)) => return scan.read_fetched(messages),
                Some(None) => {}
                None => return,
            }
            if let Some(local) = expiring::after_bucket(self.set, topic, queue, scan.next) {
                scan.next = local;
                return;
            }
        }
        if let Some(messages) = self.try_read_member(scan.next) {
            scan.next = messages.first_offset();
            scan.read_fetched(messages.iter());
        }
    }

    /// Scans messages of the local log.
    fn read_log(&self, scan: &mut Scan<'_>) -> Result<(), OnDisk> {
        let (set, topic, queue) = (self.set, self.topic, self.queue_id);
        scan.next = set.replica.skip_gap(topic, queue, scan.next);
        let examined = match self.filter.wants_all() {
            true => self.count.min(PLACES as usize),
            false => MAX_FILTERED_ENTRIES,
        };
        let entries = match self.disk {
            true => set.timed_entries(topic, queue, scan.next, examined),
            false => Ok(set
                .cached_entries(topic, queue, scan.next, examined)
                .ok_or(OnDisk)?),
        };
        let scanned = entries.map_err(Interruption::Failed).and_then(|entries| {
            // If the queue has just been trimmed, the next round reads the bucket.
            let entries = entries.local().unwrap_or_default();
            scan.read_log(set, (topic, queue), &entries, self.disk)
        });
        match scanned {
            // The segment was trimmed a moment ago, and the queue's bounds have not followed yet.
            Err(Interruption::Failed(StoreError::NotLocal { .. })) => {
                self.has_missed.set(set.tiered.is_attached());
            }
            Err(Interruption::Failed(error)) if scan.records.is_empty() && !is_hang(&error) => {
                tracing::error!(topic, queue, offset = scan.next, %error, "a queue cannot be popped from");
            }
            Err(Interruption::OnDisk) => return Err(OnDisk),
            // The messages before the error are good.
            _ => {}
        }
        Ok(())
    }
}
