//! One replica on a simulated disk, with random operations, and the checks after every crash.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raftmq_remoting::ByteStr;
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::{NewMessage, body_crc, inner_batch, properties, sysflag};
use raftmq_remoting::random::splitmix64;

use super::reference::{Reference, dir};
use crate::command::{Command, OffsetCommit};
use crate::commitlog::draft::Draft;
use crate::commitlog::{Drive, EntryId, FlushPolicy, LogOptions};
use crate::consume_queue::PackingLimits;
use crate::housekeeping::Housekeeper;
use crate::io_error::is_no_space;
use crate::machine::Effects;
use crate::store::Env;
use crate::store::Store;
use crate::testing::{Crash, KvDisk, SimFs};
use crate::vfs::FileSystem;

pub const SEGMENT: u64 = 64 * 1024;

/// splitmix64.
pub struct Rng(pub u64);

impl Rng {
    pub fn next(&mut self) -> u64 {
        splitmix64(&mut self.0)
    }
    /// Below `n`.
    pub fn below(&mut self, n: u64) -> u64 {
        self.next() % n.max(1)
    }
}

pub struct World {
    pub rng: Rng,
    pub fs: SimFs,
    pub kv: Arc<KvDisk>,
    pub policy: FlushPolicy,
    pub store: Option<Store>,
    pub housekeeper: Option<Housekeeper>,
    /// The expected log, by index.
    pub entries: Vec<Bytes>,
    /// All versions of each entry that the log has ever got.
    submitted: BTreeMap<u64, HashSet<Bytes>>,
    /// Number of entries that were reported as persisted.
    acked: Arc<AtomicU64>,
    /// The last vote that was reported as saved, and the last one given.
    voted: Arc<AtomicU64>,
    vote: u64,
    pub committed: u64,
    term: u64,
    /// How far the clock of housekeeping is ahead of the machine's.
    ahead: Duration,
    pub boot: u32,
    /// Messages stay much smaller than a segment.
    pub small: bool,
    /// All messages come from another broker.
    pub imports: bool,
    /// Number of losses that are allowed only after a power cut with `ASYNC_FLUSH`.
    pub lost: u64,
}

pub type Checked = Result<(), String>;

impl World {
    pub fn new(seed: u64, policy: FlushPolicy) -> Self {
        let fs = SimFs::new(seed);
        fs.create_dir_all("/data".as_ref()).expect("made");
        fs.sync_all("/".as_ref()).expect("synced");
        Self {
            rng: Rng(seed),
            fs,
            kv: Arc::default(),
            policy,
            store: None,
            housekeeper: None,
            entries: Vec::new(),
            submitted: BTreeMap::new(),
            acked: Arc::default(),
            voted: Arc::default(),
            vote: 0,
            committed: 0,
            term: 1,
            ahead: Duration::ZERO,
            boot: 0,
            small: false,
            imports: false,
            lost: 0,
        }
    }

    pub fn env(&self) -> Env {
        let kv = self.kv.clone();
        let fs = self.fs.clone();
        Env {
            fs: Arc::new(self.fs.clone()),
            open_kv: Arc::new(move |dir| {
                // The store renames the directory when it is damaged.
                let wrap = |e| crate::StoreError::io("make the metadata directory", e);
                fs.make_dir(dir).map_err(wrap)?;
                kv.open()
            }),
        }
    }

    pub fn options(&self) -> LogOptions {
        let mut options = LogOptions::new(SEGMENT, self.policy);
        options.drive = Drive::Caller;
        options.tail_bytes = 100_000;
        options.boot = format!("boot {}", self.boot);
        options
    }

    pub fn set_flush(&self, flush: FlushPolicy) -> crate::Result<()> {
        (self.store()).set_flush(&self.env(), dir(), &self.options().boot, flush)
    }

    /// Opens the store without checking it.
    pub fn open(&mut self) -> crate::Result<()> {
        self.open_on(&self.env())
    }

    /// As [`World::open`], through another file system or metadata store.
    pub fn open_on(&mut self, env: &Env) -> crate::Result<()> {
        let options = self.options();
        let store = Store::open_on(env, dir(), &options)?;
        if self.rng.0 & 1 == 1 {
            // After every other start, queues are written after a few entries; otherwise only by checkpoints.
            store.queues.set_limits(3, 10);
        }
        if self.rng.0 & 6 != 0 {
            // After most starts, queues change between the packed file and their own files.
            store.queues.set_packing_limits(PackingLimits {
                unpacked_queues: 0,
                busy_entries: 24,
            });
        }
        Store::settle(env, dir(), &options)?;
        self.housekeeper = Some(Housekeeper::new(
            &store,
            1 << 30,
            Instant::now() + self.ahead,
        ));
        self.store = Some(store);
        if self.vote == 0 {
            // openraft also saves a vote first.
            self.save_vote();
            self.step();
        }
        Ok(())
    }

    /// Gives the next process the disk of one that ended with an error.
    pub fn reopen_disk(&mut self) {
        self.fs = self.fs.crash(Crash::Kill, 1);
    }

    /// Opens only the log.
    pub fn open_log(&self) -> crate::Result<crate::commitlog::CommitLog> {
        Store::open_log(&self.env(), dir(), &self.options())
    }

    pub fn store(&self) -> &Store {
        self.store.as_ref().expect("open")
    }

    pub fn message(&mut self) -> NewMessage {
        let n = self.rng.next();
        let len = match n % 5 {
            0 if !self.small => 20_000,
            1 => 5_000,
            _ => 100 + n % 900,
        };
        let body = Bytes::from(vec![n as u8; len as usize]);
        let plain = properties::encode([
            ("UNIQ_KEY", format!("u{n:016x}").as_str()),
            ("KEYS", format!("k{} j{}", n % 4, n % 11).as_str()),
            ("TAGS", "t"),
        ]);
        // Some are batches, which take several offsets.
        let batch = (n >> 40).is_multiple_of(6);
        NewMessage {
            topic: ByteStr::from(["A", "B", "C"][(n / 7 % 3) as usize]),
            queue_id: (n / 21 % 3) as i32,
            flag: 0,
            sys_flag: match batch {
                true => sysflag::INNER_BATCH | sysflag::NEED_UNWRAP,
                false => 0,
            },
            born_timestamp: 5,
            born_host: ([127, 0, 0, 1], 1).into(),
            store_host: ([127, 0, 0, 1], 2).into(),
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body_crc: body_crc(&body),
            body,
            properties: match batch {
                true => inner_batch::with_count(&plain, 1 + (n >> 50) as usize % 5),
                false => plain,
            },
        }
    }

    pub fn command(&mut self) -> Command {
        let n = self.rng.next();
        let topic = ["A", "B", "C"][(n / 11 % 3) as usize].to_owned();
        match n % 8 {
            0 => Command::DeleteTopic { topic, now_ms: 7 },
            1 | 2 => Command::PutTopic {
                config: TopicConfig {
                    topic_name: topic,
                    ..TopicConfig::default()
                },
                now_ms: n as i64 & 0xFFFF,
            },
            kind => {
                let offsets = vec![OffsetCommit {
                    group: "g".into(),
                    topic,
                    queue_id: (n / 5 % 3) as i32,
                    // Few values, so that some commits match a reset.
                    offset: (n / 13 % 3) as i64,
                }];
                match kind {
                    3 => Command::AssignOffsets {
                        offsets,
                        reset: !(n / 17).is_multiple_of(4),
                    },
                    4 => Command::ResetsTaken { offsets },
                    _ => Command::CommitOffsets { offsets },
                }
            }
        }
    }

    /// Appends one entry. It is persisted later.
    pub fn append(&mut self) -> Checked {
        if self.imports {
            return self.append_import();
        }
        let mut draft = Draft::new(0);
        for _ in 0..1 + self.rng.below(3) {
            let message = self.message();
            draft.push_message(&message).map_err(|e| e.to_string())?;
        }
        if self.rng.below(6) == 0 {
            let command = self.command();
            draft.push_command(&command).map_err(|e| e.to_string())?;
        }
        self.push(draft)
    }

    /// Appends a draft; told later.
    pub fn push(&mut self, draft: Draft) -> Checked {
        let index = self.entries.len() as u64;
        let id = EntryId {
            term: self.term,
            index,
        };
        let store = self.store.as_ref().expect("open");
        let mut batch = store.log.append();
        let (entry, _) = batch
            .push_draft(id, draft, 1_000 + index as i64)
            .map_err(|e| e.to_string())?;
        self.submitted
            .entry(index)
            .or_default()
            .insert(entry.bytes.clone());
        self.entries.push(entry.bytes);
        let acked = self.acked.clone();
        batch.submit(Box::new(move |result| {
            if result.is_ok() {
                acked.fetch_max(index + 1, Ordering::AcqRel);
            }
        }));
        Ok(())
    }

    /// Lets the disk work.
    pub fn step(&mut self) {
        self.store().log.step();
    }

    /// The reason why the store has stopped writing.
    pub fn write_failure(&self) -> Checked {
        match self.store().log.progress().write_failure() {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    fn truncate(&mut self) -> Checked {
        self.step();
        let len = self.entries.len() as u64;
        // An entry that still waits for disk space would be reported later and count as persisted here.
        let waits = self.acked.load(Ordering::Acquire) < len;
        if len <= self.committed + 1 || waits {
            return Ok(());
        }
        let keep = self.committed.max(1) + self.rng.below(len - self.committed.max(1));
        self.acked.fetch_min(keep, Ordering::AcqRel);
        self.entries.truncate(keep as usize);
        self.term += 1;
        let log = self.store().log.clone();
        log.truncate_after(Some(keep - 1), Box::new(|_| {}))
            .map_err(|e| e.to_string())
    }

    /// Commits and applies some of the persisted entries.
    pub fn apply(&mut self) -> Checked {
        let acked = self.acked.load(Ordering::Acquire);
        let more = acked.saturating_sub(self.committed);
        self.committed += self.rng.below(more + 1);
        self.catch_up()
    }

    /// Commits and applies all persisted entries.
    pub fn apply_all(&mut self) {
        self.committed = self.acked.load(Ordering::Acquire);
        self.catch_up().expect("applies");
    }

    /// Follows a log that was cut, and that reported it.
    pub fn forget_after(&mut self, count: u64) {
        self.entries.truncate(count as usize);
        self.committed = self.committed.min(count);
        self.acked.store(count, Ordering::Release);
        self.term += 1;
    }

    /// The last saved vote.
    pub fn last_vote(&self) -> Vec<u8> {
        match self.voted.load(Ordering::Acquire) {
            0 => Vec::new(),
            vote => vote.to_be_bytes().to_vec(),
        }
    }

    /// Applies the committed entries.
    pub fn catch_up(&mut self) -> Checked {
        let store = self.store.as_ref().expect("open");
        let mut machine = store.machine.lock();
        loop {
            match machine.finish() {
                // Later entries wait as well, except for trims.
                Err(error) if is_no_space(&error) => {
                    let next = machine.applied().map_or(0, |a| a.index + 1);
                    let late = store.log.read_entries(next, self.committed, usize::MAX);
                    let late = late.map_err(|e| e.to_string())?;
                    late.iter().for_each(|entry| machine.follow_trims(entry));
                    return Ok(());
                }
                finished => finished.map_err(|e| e.to_string())?,
            }
            let next = machine.applied().map_or(0, |a| a.index + 1);
            if next >= self.committed {
                return Ok(());
            }
            let to = (next + 7).min(self.committed);
            let read = store.log.read_entries(next, to, usize::MAX);
            let entries = read.map_err(|e| e.to_string())?;
            if entries.is_empty() {
                return Err(format!("entry {next} is committed and not in the log"));
            }
            let mut effects = Effects::default();
            for entry in &entries {
                machine
                    .apply(entry, None, &mut effects)
                    .map_err(|e| e.to_string())?;
            }
            if let Some(applied) = machine.applied() {
                store.log.set_committed(applied.position, applied.index);
            }
        }
    }

    pub fn tick(&mut self) -> Checked {
        // Every other tick comes before the next checkpoint is due.
        self.ahead += Duration::from_secs([1, 31][self.rng.below(2) as usize]);
        let now = Instant::now() + self.ahead;
        let housekeeper = self.housekeeper.as_mut().expect("open");
        if housekeeper.tick(now) {
            let store = self.store.as_ref().expect("open");
            if let Some(base) = store.snapshots.base() {
                let mark = base.header.mark;
                let id = EntryId {
                    term: mark.term,
                    index: mark.index,
                };
                let purged = store.log.purge(id, Some(mark), Box::new(|_| {}));
                purged.map_err(|e| e.to_string())?;
                store.log.step();
            }
            let later = now + Duration::from_secs(1);
            self.housekeeper.as_mut().expect("open").tick(later);
        }
        Ok(())
    }

    /// The counters of housekeeping.
    pub fn scrubbed(&self) -> Option<std::sync::Arc<crate::housekeeping::HousekeepingCounters>> {
        self.housekeeper.as_ref().map(Housekeeper::progress)
    }

    /// Purges the older half of the log, or all but its last segment.
    fn trim(&mut self) -> Checked {
        let end = self.store().log.end();
        let position = end / (1 + self.rng.below(2)) / SEGMENT * SEGMENT;
        self.trim_to(position)
    }

    /// Purges the log before a position.
    pub fn trim_to(&mut self, position: u64) -> Checked {
        let mut draft = Draft::new(0);
        draft
            .push_command(&Command::TrimTo { position })
            .map_err(|e| e.to_string())?;
        self.push(draft)
    }

    fn save_vote(&mut self) {
        self.vote += 1;
        let vote = self.vote;
        let voted = self.voted.clone();
        let done = Box::new(move |result: Result<(), String>| {
            if result.is_ok() {
                voted.fetch_max(vote, Ordering::AcqRel);
            }
        });
        self.store()
            .log
            .save_vote(vote.to_be_bytes().to_vec(), done);
    }

    /// Does one random operation; returns an error when the disk has failed.
    pub fn operate(&mut self) -> Checked {
        match self.rng.below(40) {
            0..=17 => self.append()?,
            18..=25 => self.step(),
            26..=31 => self.apply()?,
            32 => self.truncate()?,
            33 => self.save_vote(),
            34 => {
                let _ = self.store().log.flush();
            }
            35 => {
                let _ = self.store().log.checkpoint();
            }
            36 => self.trim()?,
            _ => self.tick()?,
        }
        self.write_failure()
    }

    /// Ends the process, opens the store on the remaining disk, and checks it.
    pub fn crash(&mut self, kind: Crash) -> Checked {
        let durable = self.store.as_ref().map_or(0, |store| {
            store.log.progress().durable.load(Ordering::Acquire)
        });
        self.housekeeper = None;
        self.store = None;
        let seed = self.rng.next();
        self.fs = self.fs.crash(kind, seed);
        if kind == Crash::Power {
            self.boot += 1;
            let rng = &mut self.rng;
            self.kv.lose_power(|n| rng.below(n as u64) as usize);
        }
        let acked = self.acked.load(Ordering::Acquire);
        let required = match (kind, self.policy) {
            (Crash::Power, FlushPolicy::Async) => {
                let ends = self.entries.iter().scan((), |(), bytes| {
                    let header = crate::commitlog::format::EntryHeader::decode(bytes)?;
                    Some(header.position + u64::from(header.size))
                });
                acked.min(ends.take_while(|end| *end <= durable).count() as u64)
            }
            _ => acked,
        };
        self.reopen(required)
    }

    /// Opens the store and checks everything.
    pub fn reopen(&mut self, required: u64) -> Checked {
        let acked_before = self.acked.load(Ordering::Acquire);
        self.open().map_err(|e| format!("cannot be opened: {e}"))?;
        let store = self.store.as_ref().expect("open");
        if store.log.cut_short() {
            return Err("takes a torn tail for damage".to_owned());
        }
        let newest = store.snapshots.marks().pop();
        if newest.is_some_and(|mark| mark.position > store.log.end()) {
            return Err(format!("a trim to {newest:?} would delete later entries"));
        }
        if !store.log.damage().is_empty() {
            return Err(format!("damage out of nothing: {:?}", store.log.damage()));
        }
        let vote = store.log.vote().map_or(0, |bytes| {
            bytes.try_into().map_or(u64::MAX, u64::from_be_bytes)
        });
        if !(self.voted.load(Ordering::Acquire)..=self.vote).contains(&vote) {
            return Err(format!("vote {vote}, saved were up to {:?}", self.voted));
        }
        self.vote = self.vote.max(vote);
        self.voted.store(vote, Ordering::Release);
        let (purged, last) = store.log.bounds();
        let len = last.map_or(0, |last| last.index + 1);
        if len < required {
            return Err(format!("{required} entries were persisted, {len} are left"));
        }
        let first = purged.map_or(0, |p| p.index + 1);
        if first > self.committed {
            return Err(format!(
                "purged up to {first}, committed {}",
                self.committed
            ));
        }
        let found = store
            .log
            .read_entries(first, u64::MAX, usize::MAX)
            .map_err(|e| e.to_string())?;
        if found.len() as u64 != len - first {
            return Err(format!("{} entries of {first}..{len}", found.len()));
        }
        self.entries.truncate(len as usize);
        for entry in found {
            let index = entry.header.index;
            let known = self.entries.get(index as usize);
            if index < required && known != Some(&entry.bytes) {
                return Err(format!("entry {index} is not the one that was persisted"));
            }
            let ever = self.submitted.get(&index);
            if !ever.is_some_and(|all| all.contains(&entry.bytes)) {
                return Err(format!("entry {index} was never written"));
            }
            match self.entries.get_mut(index as usize) {
                Some(known) => *known = entry.bytes,
                None => self.entries.push(entry.bytes),
            }
            self.term = self.term.max(entry.header.term);
        }
        self.term += 1;
        self.lost += self.committed.saturating_sub(len);
        self.committed = self.committed.min(len);
        self.acked.store(len, Ordering::Release);
        let applied = store.machine.lock().applied().map_or(0, |a| a.index + 1);
        if applied > len {
            return Err(format!("applied {applied} of {len} entries"));
        }
        // Applied entries are committed, even if the test did not know it yet.
        self.committed = self.committed.max(applied);
        self.catch_up()?;
        match self.check() {
            // The deletion of a topic may have reached the disk, and its entry may not. Then the topic's queues are
            // missing, or belong to a later topic of the same name. The first reader or the scrubber detects this, and
            // they are rebuilt.
            Err(_) if required < acked_before => {
                for _ in 0..3 {
                    self.tick()?;
                }
                self.check()
            }
            other => other,
        }
    }

    /// Compares everything derived with what the log implies.
    pub fn check(&self) -> Checked {
        let applied = self.store().machine.lock().applied();
        let count = applied.map_or(0, |a| a.index + 1) as usize;
        let store = self.store();
        Reference::of(&self.entries[..count])
            .check(store)
            .map_err(|e| {
                format!(
                    "{e} (log {}..{}, applied {count}, keys up to {}, gaps {:?}, damaged queues {:?})",
                    store.log.start(),
                    store.log.end(),
                    store.keys.covered(),
                    store.keys.gaps(),
                    store.queues.damaged(),
                )
            })
    }
}
