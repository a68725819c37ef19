//! Checks the rules that must hold under all faults, after every turn of every replica.
//!
//! - A term has at most one leader.
//! - Entries with the same index and term are equal. Each has the checksum of the one before, so everything before is
//!   equal, too.
//! - All replicas apply the same entry at an index.
//! - The leader of the newest term has all committed entries.
//! - Consumers see only committed messages. Offsets of a queue have no duplicates, and no gaps except for jumps.
//! - A replica that serves clients shows everything that was acknowledged before.
//! - An acknowledged consumer offset never decreases.
//! - An acknowledged message stays at the offset in its answer. No message is stored twice.
//!   With `ASYNC_MASTER` it may be lost, but only if it was acknowledged before the next leader was elected.
//! - A refused request stores nothing, also not later.
//! - Only a pair loses committed entries: when its master loses power with `ASYNC_FLUSH`, or its slave is promoted. No other
//!   message gets the queue offset of a lost one.
//! - While most clocks are right, the master's time is never ahead ([`super::world`]).

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use raftmq_raft::{ProposeError, QueueEntry, Replica, Stored};
use raftmq_remoting::message::StoredRecord;
use raftmq_store::commitlog::CommitLog;
use raftmq_store::commitlog::format::{EntryHeader, EntryKind, Record, records};
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::{Command, DecodedCommand};

use super::host::ReplicaView;
use super::membership::MembershipModel;
use super::pending::PendingModel;
use super::pops::PopModel;
use super::topic::{GROUP, QUEUES, TOPIC, value_of};

/// Bytes of the log that are read at a time.
const PIECE: usize = 1 << 20;

/// What is compared of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LogEntry {
    term: u64,
    crc: u32,
}

/// The queue and offset of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessagePlace {
    /// Its queue.
    pub queue: usize,
    /// Its offset there.
    pub offset: i64,
}

/// A message in the committed log.
#[derive(Debug, Clone, Copy)]
pub struct CommittedMessage {
    pub value: u64,
    pub position: u64,
    pub stored_ms: i64,
}

/// The committed entries, and the state that they imply.
#[derive(Default)]
pub struct CommittedLog {
    entries: Vec<LogEntry>,
    /// Messages by queue and offset, the next offsets, and the place of each message.
    queues: [BTreeMap<i64, CommittedMessage>; QUEUES],
    next: [i64; QUEUES],
    places: HashMap<u64, MessagePlace>,
    /// Consumer offsets: the last of each queue.
    offsets: [i64; QUEUES],
    /// The numbers of all consumer offsets, delayed messages and half messages.
    unqueued: HashSet<u64>,
    /// Popped messages in flight.
    pub pops: PopModel,
    pub members: MembershipModel,
    pub pending: PendingModel,
}

/// Tracks the committed entries of a pair, because a recovery may lose some of them.
#[derive(Default)]
struct Losses {
    /// The committed entries.
    entries: Vec<RawEntry>,
    /// Entries up to this term may be lost. The first log with a later term shows which.
    expected: Option<u64>,
    /// The lost messages. Consumers may have read them.
    messages: BTreeMap<MessagePlace, u64>,
    count: u64,
}

/// See the module's text.
pub struct Oracle {
    /// Each replica's log.
    logs: Vec<Vec<LogEntry>>,
    /// Checksum by index and term.
    known: HashMap<(u64, u64), u32>,
    pub log: CommittedLog,
    /// None unless the set is a pair.
    losses: Option<Losses>,
    /// Acknowledged messages by place, and the next offsets that follow from them.
    acked: BTreeMap<MessagePlace, u64>,
    acked_next: [i64; QUEUES],
    /// Messages that `ASYNC_MASTER` acknowledged and may lose.
    acked_unsafely: usize,
    leaders: HashMap<u64, usize>,
    newest_term: u64,
    /// Values and consumer offsets that were refused.
    refused: HashSet<u64>,
    /// Delayed and half messages that were acknowledged.
    acked_held_back: BTreeSet<u64>,
    /// The last acknowledged consumer offsets.
    acked_offsets: [i64; QUEUES],
    /// The highest start of a replica's log.
    purged: u64,
}

/// What clients may rely on now.
#[derive(Debug, Clone, Copy, Default)]
pub struct AcknowledgedState {
    /// Next offset of each queue.
    pub next: [i64; QUEUES],
    /// Consumer offset of each queue.
    pub offsets: [i64; QUEUES],
}

type Check = Result<(), String>;

impl Oracle {
    /// For this number of replicas.
    pub fn new(replicas: usize) -> Self {
        Self {
            logs: vec![Vec::new(); replicas],
            known: HashMap::new(),
            log: CommittedLog::default(),
            losses: None,
            acked: BTreeMap::new(),
            acked_next: [0; QUEUES],
            acked_unsafely: 0,
            leaders: HashMap::new(),
            newest_term: 0,
            refused: HashSet::new(),
            acked_held_back: BTreeSet::new(),
            acked_offsets: [0; QUEUES],
            purged: 0,
        }
    }

    /// For a master and its slave.
    pub fn of_pair() -> Self {
        Self {
            losses: Some(Losses::default()),
            ..Self::new(2)
        }
    }

    /// The master of a pair has lost power, or is given up.
    pub fn expect_loss(&mut self) {
        if let Some(losses) = &mut self.losses {
            losses.expected = Some(self.newest_term);
        }
    }

    /// How often committed entries were lost.
    pub fn lost_tails(&self) -> u64 {
        self.losses.as_ref().map_or(0, |losses| losses.count)
    }

    /// After [`Self::expect_loss`]: forgets the committed entries that the next master lacks. Acknowledgements of sends stay.
    fn accept_loss(&mut self, host: usize, look: &ReplicaView) -> Check {
        let term = look.leads_in.max(look.last.map(|last| last.term));
        let Some(losses) = &mut self.losses else {
            return Ok(());
        };
        if losses.expected.take_if(|old| term > Some(*old)).is_none() {
            return Ok(());
        }
        let pairs = self.log.entries.iter().zip(&self.logs[host]);
        let kept = pairs
            .take_while(|(committed, own)| committed == own)
            .count();
        if kept == self.log.entries.len() {
            return Ok(());
        }
        losses.count += 1;
        let (entries, before) = (
            std::mem::take(&mut losses.entries),
            std::mem::take(&mut self.log),
        );
        entries[..kept]
            .iter()
            .try_for_each(|raw| self.commit(raw))?;
        // Only sends wait for the slave.
        self.acked_offsets = self.log.offsets;
        let is_lost = |(value, _): &(u64, MessagePlace)| !self.log.places.contains_key(value);
        let lost = before.places.into_iter().filter(is_lost);
        if let Some(losses) = &mut self.losses {
            losses
                .messages
                .extend(lost.map(|(value, place)| (place, value)));
        }
        Ok(())
    }

    /// A delayed message or a half message was acknowledged.
    pub fn acknowledge_held_back(&mut self, value: u64) {
        self.acked_held_back.insert(value);
    }

    /// What follows from all acknowledgements so far.
    pub fn promised(&self) -> AcknowledgedState {
        AcknowledgedState {
            next: self.acked_next,
            offsets: self.acked_offsets,
        }
    }

    /// A client's consumer offset was acknowledged. Clients only commit increasing offsets.
    pub fn acknowledge_offset(&mut self, queue: usize, offset: i64) {
        self.acked_offsets[queue] = self.acked_offsets[queue].max(offset);
    }

    /// Entries deleted by trimming, on the replica that deleted most.
    pub fn purged(&self) -> u64 {
        self.purged
    }

    /// Number of acknowledged messages.
    pub fn acked(&self) -> usize {
        self.acked.len() + self.acked_unsafely
    }

    /// Number of terms with a leader.
    pub fn terms(&self) -> usize {
        self.leaders.len()
    }

    /// Number of committed entries.
    pub fn committed(&self) -> usize {
        self.log.entries.len()
    }

    /// The committed message at an offset.
    pub fn message(&self, queue: usize, offset: i64) -> Option<&CommittedMessage> {
        self.log.queues[queue].get(&offset)
    }

    /// A position within the last committed message.
    pub fn messages_end(&self) -> u64 {
        let lasts = self
            .log
            .queues
            .iter()
            .filter_map(|queue| queue.values().next_back());
        lasts.map(|last| last.position + 1).max().unwrap_or(0)
    }

    /// Whether this is the committed entry of its index.
    pub fn has_committed(&self, header: &EntryHeader) -> bool {
        let (term, crc) = (header.term, header.crc);
        self.log.entries.get(header.index as usize) == Some(&LogEntry { term, crc })
    }

    /// Whether no other replica was elected after this one.
    pub fn is_newest(&self, host: usize) -> bool {
        self.leaders.get(&self.newest_term) == Some(&host)
    }

    /// The newest leader has acknowledged these messages with `ASYNC_MASTER`.
    pub fn acknowledge_unsafely(&mut self, values: &[u64]) {
        self.acked_unsafely += values.len();
    }

    /// The send of these messages was acknowledged.
    ///
    /// # Errors
    /// Another message is committed there.
    pub fn acknowledge(&mut self, values: &[u64], queue: usize, stored: &Stored) -> Check {
        if values.len() != stored.placed.len() {
            return Err(format!(
                "{} messages, {} places",
                values.len(),
                stored.placed.len()
            ));
        }
        for (value, placed) in values.iter().zip(&stored.placed) {
            let place = MessagePlace {
                queue,
                offset: placed.queue_offset,
            };
            if let Some(other) = self.acked.insert(place, *value) {
                return Err(format!(
                    "{other} and {value} were both acknowledged at {place:?}"
                ));
            }
            self.acked_next[queue] = self.acked_next[queue].max(place.offset + 1);
            if let Some(there) = self.message(queue, place.offset).map(|m| m.value)
                && there != *value
            {
                return Err(format!(
                    "lost: {value} was acknowledged at {place:?}, where {there} is committed"
                ));
            }
        }
        Ok(())
    }

    /// The send of these messages, or the commit of this offset, was refused.
    ///
    /// # Errors
    /// One of them is committed.
    pub fn refuse(&mut self, values: &[u64], why: &ProposeError) -> Check {
        for value in values {
            if self.log.places.contains_key(value) || self.log.unqueued.contains(value) {
                return Err(format!("{value} was refused ({why}) and is committed"));
            }
            self.refused.insert(*value);
        }
        Ok(())
    }

    fn is_allowed(&self, value: u64) -> Check {
        match self.refused.contains(&value) {
            true => Err(format!("{value} is committed after it was refused")),
            false => Ok(()),
        }
    }

    /// Checks a replica after its turn. `promised`: what was acknowledged before the turn.
    ///
    /// # Errors
    /// A rule is violated.
    pub fn check(
        &mut self,
        host: usize,
        look: &ReplicaView,
        replica: &Replica,
        promised: AcknowledgedState,
    ) -> Check {
        self.one_leader(host, look)?;
        self.follow(host, look, replica.log())?;
        self.accept_loss(host, look)?;
        self.applied(host, look, replica.log())?;
        self.complete(host, look)?;
        for (queue, next) in look.next_offset.iter().enumerate() {
            if *next > self.log.next[queue] {
                return Err(format!(
                    "dirty read: n{host} shows {next} messages of queue {queue}, {} are committed",
                    self.log.next[queue]
                ));
            }
            if look.serving && *next < promised.next[queue] {
                return Err(format!(
                    "stale read: n{host} serves and shows {next} messages of queue {queue}, {} were acknowledged",
                    promised.next[queue]
                ));
            }
            if look.serving && look.offsets[queue] < promised.offsets[queue] {
                return Err(format!(
                    "stale read: n{host} serves and says that queue {queue} is consumed to {}, {} was acknowledged",
                    look.offsets[queue], promised.offsets[queue]
                ));
            }
        }
        Ok(())
    }

    fn one_leader(&mut self, host: usize, look: &ReplicaView) -> Check {
        let Some(term) = look.leads_in else {
            return Ok(());
        };
        self.newest_term = self.newest_term.max(term);
        match *self.leaders.entry(term).or_insert(host) {
            leader if leader == host => Ok(()),
            leader => Err(format!("two leaders: n{leader} and n{host} in term {term}")),
        }
    }

    /// Reads the new entries of a replica's log.
    fn follow(&mut self, host: usize, look: &ReplicaView, log: &CommitLog) -> Check {
        let Some(last) = look.last else {
            self.logs[host].clear();
            return Ok(());
        };
        let end = last.index + 1;
        let own = &mut self.logs[host];
        let floor = log.bounds().0.map_or(0, |p| p.index as usize + 1);
        self.purged = self.purged.max(floor as u64);
        if own.get(floor.wrapping_sub(1)) != self.log.entries.get(floor.wrapping_sub(1)) {
            // A snapshot replaced the old entries.
            let Some(given_up) = self.log.entries.get(..floor) else {
                return Err(format!(
                    "n{host} has given up {floor} entries, {} are committed",
                    self.log.entries.len()
                ));
            };
            *own = given_up.to_vec();
        }
        let read = |from: u64, to: u64| read(log, host, from, to);
        let seen = |entry: &RawEntry| LogEntry {
            term: entry.header.term,
            crc: entry.header.crc,
        };
        own.truncate(end as usize);
        // Goes back to the last entry that is still the same. Its checksum covers all entries before.
        while let Some(newest) = own.last().filter(|_| own.len() > floor) {
            let at = own.len() as u64 - 1;
            match read(at, at + 1)?.first() {
                Some(entry) if seen(entry) == *newest => break,
                _ => own.pop(),
            };
        }
        if own.len() as u64 == end {
            return Ok(());
        }
        for entry in read(own.len() as u64, end)? {
            let (index, seen) = (entry.header.index, seen(&entry));
            if index != own.len() as u64 {
                return Err(format!("n{host}: entry {index} follows {}", own.len()));
            }
            let known = *self.known.entry((index, seen.term)).or_insert(seen.crc);
            if known != seen.crc {
                return Err(format!(
                    "logs differ: entry {index} of term {} is {:08x} on n{host} and {known:08x} elsewhere",
                    seen.term, seen.crc
                ));
            }
            own.push(seen);
            self.log.members.stored(&entry)?;
        }
        Ok(())
    }

    /// Compares the applied entries of a replica with the committed ones, and adds new ones.
    fn applied(&mut self, host: usize, look: &ReplicaView, log: &CommitLog) -> Check {
        let Some(applied) = look.applied else {
            return Ok(());
        };
        let own = &self.logs[host];
        let Some(entry) = own.get(applied.index as usize).copied() else {
            return Err(format!(
                "n{host} has applied entry {}, and its log ends before {}",
                applied.index,
                own.len()
            ));
        };
        let from = self.log.entries.len() as u64;
        if let Some(committed) = self.log.entries.get(applied.index as usize) {
            return match *committed == entry {
                true => Ok(()),
                false => Err(format!(
                    "committed entry {} changed: {committed:?}, on n{host} {entry:?}",
                    applied.index
                )),
            };
        }
        if let Some(committed) = self.log.entries.last()
            && *committed != own[self.log.entries.len() - 1]
        {
            return Err(format!(
                "committed entry {} changed: {committed:?}, on n{host} {:?}",
                from - 1,
                own[self.log.entries.len() - 1]
            ));
        }
        for raw in read(log, host, from, applied.index + 1)? {
            self.commit(&raw)?;
        }
        Ok(())
    }

    fn commit(&mut self, raw: &RawEntry) -> Check {
        self.log.entries.push(LogEntry {
            term: raw.header.term,
            crc: raw.header.crc,
        });
        if let Some(losses) = &mut self.losses {
            // A copy, because the bytes may keep a segment of the replica alive.
            let (header, bytes) = (raw.header, Bytes::copy_from_slice(&raw.bytes));
            losses.entries.push(RawEntry { header, bytes });
        }
        self.log.members.commit(raw)?;
        for record in records(&raw.bytes) {
            let bytes = match record.map_err(|e| e.to_string())? {
                Record::Message { bytes, .. } => bytes,
                Record::Command(bytes) if raw.header.kind == EntryKind::Normal => {
                    let command = match Command::read(bytes) {
                        DecodedCommand::Known(command) => command,
                        other => return Err(format!("no command: {other:?}")),
                    };
                    self.log.pops.apply(&command)?;
                    self.log.pending.apply(&command)?;
                    if let Command::StartQueue {
                        topic,
                        queue_id,
                        next,
                    } = &command
                        && topic == TOPIC
                        && let Some(own) = self.log.next.get_mut(*queue_id as usize)
                    {
                        *own = (*own).max(*next);
                    }
                    if let Command::CommitOffsets { offsets } = command {
                        for commit in offsets {
                            self.is_allowed(commit.offset as u64)?;
                            self.log.unqueued.insert(commit.offset as u64);
                            self.log.offsets[commit.queue_id as usize] = commit.offset;
                        }
                    }
                    continue;
                }
                Record::Command(_) => continue,
            };
            let view = StoredRecord::parse(bytes).map_err(|e| e.to_string())?;
            let value = value_of(&view)?;
            self.is_allowed(value)?;
            if view.topic() != TOPIC {
                self.log.unqueued.insert(value);
                self.log.pending.store(&view, value);
                continue;
            }
            let place = MessagePlace {
                queue: view.queue_id() as usize,
                offset: view.queue_offset(),
            };
            let next = &mut self.log.next[place.queue];
            if place.offset != *next {
                return Err(format!(
                    "{value} is committed at {place:?}, the next offset is {next}"
                ));
            }
            *next += 1;
            if let Some(lost) = self.losses.as_ref().and_then(|l| l.messages.get(&place)) {
                return Err(format!(
                    "an offset is used twice: {value} is committed at {place:?}, where consumers may have read {lost}"
                ));
            }
            self.log.queues[place.queue].insert(
                place.offset,
                CommittedMessage {
                    value,
                    position: view.physical_offset() as u64,
                    stored_ms: view.store_timestamp(),
                },
            );
            if let Some(before) = self.log.places.insert(value, place) {
                return Err(format!("{value} is stored twice: {before:?} and {place:?}"));
            }
            if let Some(lost) = self.acked.get(&place).filter(|v| **v != value) {
                return Err(format!(
                    "lost: {lost} was acknowledged at {place:?}, where {value} is committed"
                ));
            }
        }
        Ok(())
    }

    /// The leader of the newest term has all committed entries.
    fn complete(&self, host: usize, look: &ReplicaView) -> Check {
        if look.leads_in != Some(self.newest_term) || self.log.entries.is_empty() {
            return Ok(());
        }
        let newest = self.log.entries.len() - 1;
        match self.logs[host].get(newest) {
            Some(entry) if Some(entry) == self.log.entries.last() => Ok(()),
            entry => Err(format!(
                "incomplete leader: n{host} leads in term {} and has {entry:?} as entry {newest}, committed is {:?}",
                self.newest_term,
                self.log.entries.last()
            )),
        }
    }

    /// Whether two replicas have the same log.
    pub fn same_log(&self, one: usize, other: usize) -> bool {
        self.logs[one] == self.logs[other]
    }

    /// At the end: every acknowledged message is committed at its place, and this replica's consumers read exactly the
    /// committed messages.
    ///
    /// # Errors
    /// A rule is violated.
    pub fn check_end(&self, host: usize, replica: &Replica) -> Check {
        self.log.pops.check_end(host, replica)?;
        self.log.pending.check(host, replica)?;
        if let Some(value) = self
            .acked_held_back
            .difference(&self.log.pending.ended)
            .next()
        {
            return Err(format!(
                "lost: the delayed or half message {value} was acknowledged and has not ended"
            ));
        }
        for (place, value) in &self.acked {
            let there = self.message(place.queue, place.offset).map(|m| &m.value);
            if there != Some(value) {
                return Err(format!(
                    "lost: {value} was acknowledged at {place:?}, there is {there:?}"
                ));
            }
        }
        for (queue, values) in self.log.queues.iter().enumerate() {
            let (first, _) = replica
                .local_queue_range(TOPIC, queue as i32)
                .unwrap_or((0, 0));
            if let Some((offset, hidden)) = values.range(..first).next_back()
                && hidden.position >= replica.log().start()
            {
                return Err(format!(
                    "queue {queue} of n{host} begins at {first}, although its log has offset {offset}"
                ));
            }
            let values: Vec<_> = values.range(first..).map(|(_, message)| message).collect();
            let mut entries: Vec<QueueEntry> = Vec::new();
            // A read may end at a gap.
            while entries.len() <= values.len() {
                let from = entries.last().map_or(first, |last| last.queue_offset + 1);
                let more = replica.read_queue(TOPIC, queue as i32, from, values.len() + 1);
                match more.map_err(|e| e.to_string())? {
                    more if more.is_empty() => break,
                    more => entries.extend(more),
                }
            }
            if entries.len() != values.len() {
                return Err(format!(
                    "n{host} has {} messages in queue {queue} from offset {first} on, committed are {}",
                    entries.len(),
                    values.len()
                ));
            }
            let said = replica.state().offset(GROUP, TOPIC, queue as i32);
            if said.unwrap_or(0) != self.log.offsets[queue] {
                return Err(format!(
                    "n{host} says that queue {queue} is consumed to {said:?}, the log says {}",
                    self.log.offsets[queue]
                ));
            }
            for (entry, CommittedMessage { value, .. }) in entries.iter().zip(values) {
                let bytes = replica.read_queued(TOPIC, queue as i32, entry);
                let bytes = bytes.map_err(|e| format!("n{host} queue {queue}: {e}"))?;
                let view = StoredRecord::parse(&bytes).map_err(|e| e.to_string())?;
                let read = value_of(&view)?;
                if read != *value {
                    return Err(format!(
                        "n{host} reads {read} at offset {} of queue {queue}, {value} is committed",
                        entry.queue_offset
                    ));
                }
            }
        }
        Ok(())
    }
}

fn read(log: &CommitLog, host: usize, from: u64, to: u64) -> Result<Vec<RawEntry>, String> {
    let mut all: Vec<RawEntry> = Vec::new();
    while let next = from + all.len() as u64
        && next < to
    {
        let more = log
            .read_entries(next, to, PIECE)
            .map_err(|e| format!("n{host} cannot read entry {next}: {e}"))?;
        if more.is_empty() {
            return Err(format!("n{host} has no entry {next}"));
        }
        all.extend(more);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_refused_must_not_be_committed_before_or_after() {
        let mut oracle = Oracle::new(3);
        oracle.refuse(&[7], &ProposeError::Busy).unwrap();
        assert!(oracle.is_allowed(7).is_err());
        oracle.is_allowed(8).unwrap();
        let place = MessagePlace {
            queue: 0,
            offset: 0,
        };
        oracle.log.places.insert(8, place);
        oracle.log.unqueued.insert(9);
        for stored in [8, 9] {
            assert!(oracle.refuse(&[stored], &ProposeError::Busy).is_err());
        }
    }
}
