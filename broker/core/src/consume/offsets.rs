//! Consumer offsets. Only the leader stores them; the slave of a pair keeps some for it ([`super::slave_offsets`]).
//!
//! - A commit without an answer (oneway, or with a pull) goes to a bounded map, which keeps the last value of each queue. One
//!   task proposes the map every [`FLUSH`].
//! - A commit with an answer is proposed at once, together with the map, and answered when it is applied.
//! - A query waits for the commits before it, and reads applied state under the lease, never the map. So an offset that was
//!   read never goes back when a leader dies.
//!
//! An administrator's reset ([`super::resets`]) marks the queues in the state. Until a pull has taken the new offset, commits
//! of the consumer are older than the reset, and no leader stores them.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use ahash::RandomState;
use parking_lot::Mutex;
use raftmq_remoting::ByteStr;
use raftmq_remoting::body::{ConsumeType, MessageModel};
use raftmq_store::{Command, OffsetCommit, storable};
use tokio::sync::oneshot;

use super::after_jump::AfterJump;
use super::lite_starts::LiteStarts;
use super::slave_offsets::SlaveOffsets;
use crate::clients::Clients;
use crate::failure::{Failure, Reason, Refusal};
use crate::filter::{MessageFilter, TagFilter};
use crate::names::{PopTopic, retry_topic};
use crate::set::BrokerSet;
use crate::set::read::expiring::{self, Location};
use crate::set::read::lookup::{Queued, read_local};
use crate::set::topics::deleted_topics;
use crate::set::topics::retry_topics::own_messages;
use crate::set::write::evidence::Confirmed;

/// Period of proposals: a consumer persists its offsets every 5 s, so a batch gathers many of them.
const FLUSH: Duration = Duration::from_millis(75);

/// The longest time for which statistics wait for earlier commits.
const MAX_READER_WAIT: Duration = Duration::from_millis(300);

/// Queues with a commit that is not proposed yet. Further commits without an answer are dropped: clients repeat them every
/// 5 s.
const MAX_PENDING: usize = 100_000;

/// Commits in one command, which bounds an entry's size.
const MAX_BATCH: usize = 8_192;

/// Queues that may be reset and not consumed since.
pub(super) const MAX_RESETS: usize = 100_000;

/// Group, topic, queue.
type QueueKey = (ByteStr, ByteStr, i32);

type PendingCommits = HashMap<QueueKey, i64, RandomState>;

/// Consumer offsets of one set.
pub struct Offsets {
    set: Arc<BrokerSet>,
    clients: Arc<Clients>,
    /// Commits that this replica took as a slave without its master.
    pub of_slave: Arc<SlaveOffsets>,
    pub after_jump: AfterJump,
    pub lite_starts: LiteStarts,
    /// Commits that are not proposed yet.
    pending: Mutex<PendingCommits>,
    /// Proposals of commits that are not applied yet.
    on_the_way: Arc<AtomicUsize>,
    /// The offsets from each group's first pull to the end of its last one, while this replica leads.
    handed_out: Mutex<HashMap<QueueKey, Range<i64>, RandomState>>,
}

/// How far a group is in a queue.
pub struct ConsumerProgress {
    /// The next message to consume.
    pub consumed: i64,
    /// The next message to hand out.
    pub handed_out: i64,
}

impl Offsets {
    pub fn new(set: Arc<BrokerSet>, clients: Arc<Clients>) -> Self {
        Self {
            of_slave: Arc::new(SlaveOffsets::open(set.clone())),
            after_jump: AfterJump::new(set.clone(), clients.clone()),
            lite_starts: LiteStarts::default(),
            set,
            clients,
            pending: Mutex::default(),
            on_the_way: Arc::default(),
            handed_out: Mutex::default(),
        }
    }

    /// A consumer got the messages at these offsets.
    pub fn hand_out(&self, group: &ByteStr, topic: &ByteStr, queue_id: i32, offsets: Range<i64>) {
        let mut all = self.handed_out.lock();
        if let Some(known) = all.get_mut(&(group.clone(), topic.clone(), queue_id)) {
            known.end = offsets.end;
        } else if all.len() < MAX_PENDING {
            all.insert((owned(group), owned(topic), queue_id), offsets);
        }
    }

    /// The offset after the last pull of a group at this leader.
    pub(crate) fn pulled(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        let key = (ByteStr::from(group), ByteStr::from(topic), queue_id);
        self.handed_out.lock().get(&key).map(|offsets| offsets.end)
    }

    /// The number of messages that each of the `wanted` groups has pulled from this leader, and not committed.
    pub(crate) fn uncommitted_pulls(&self, wanted: impl Fn(&str) -> bool) -> HashMap<ByteStr, i64> {
        // A copy, because pulls wait for this lock.
        let pulls = Vec::from_iter(
            (self.handed_out.lock().iter())
                .filter(|((group, ..), _)| wanted(group))
                .map(|(queue, offsets)| (queue.clone(), offsets.end)),
        );
        let mut counts = HashMap::new();
        for ((group, topic, queue_id), end) in pulls {
            if let Some(committed) = self.set.state().offset(&group, &topic, queue_id) {
                *counts.entry(group).or_default() +=
                    self.set.count_messages(&topic, queue_id, committed..end);
            }
        }
        counts
    }

    /// Forgets the pulls of groups that are deleted with their offsets.
    pub fn forget_pulls(&self, groups: &[String]) {
        let groups: HashSet<&str> = groups.iter().map(String::as_str).collect();
        let mut all = self.handed_out.lock();
        all.retain(|(group, ..), _| !groups.contains(group.as_str()));
    }

    /// Returns the offset of the first pull that a group has made at this leader.
    pub(super) fn first_pulled(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        let key = (ByteStr::from(group), ByteStr::from(topic), queue_id);
        self.handed_out
            .lock()
            .get(&key)
            .map(|offsets| offsets.start)
    }

    /// How far a group is; None: it has committed no offset there.
    pub fn progress(&self, group: &str, topic: &str, queue_id: i32) -> Option<ConsumerProgress> {
        let state = self.set.state();
        let consumed = state.offset(group, topic, queue_id)?;
        // A pop moves the offset at once, and its messages are consumed when they are acknowledged.
        if let Some(first) = state.popped().first(group, topic, queue_id) {
            return Some(ConsumerProgress {
                consumed: first.min(consumed),
                handed_out: consumed,
            });
        }
        let handed_out = self.pulled(group, topic, queue_id);
        let handed_out = handed_out.map_or(consumed, |next| next.max(consumed));
        Some(ConsumerProgress {
            consumed,
            handed_out,
        })
    }

    pub fn set(&self) -> &Arc<BrokerSet> {
        &self.set
    }

    pub(crate) fn clients(&self) -> &Clients {
        &self.clients
    }

    /// Whether a commit is older than a reset, or may come from another generation of the set. The consumer's next pull moves it.
    fn is_outdated(&self, group: &str, topic: &str, queue_id: i32, offset: i64) -> bool {
        self.set.state().reset(group, topic, queue_id).is_some()
            || self.set.is_foreign_offset(topic, queue_id, offset)
            || self.set.replica.is_jump_pending()
    }

    /// Takes a lite pull at the leader for a queue without an offset. Stores its offset, if that is the start of a subscriber.
    pub fn store_lite_start(
        &self,
        consumer: std::net::SocketAddr,
        (group, topic, id): (&ByteStr, &ByteStr, i32),
        offset: i64,
    ) {
        let queue = (group.as_str(), topic.as_str(), id);
        // After a jump the leader may send this pull back, and a group without an offset starts at the jump.
        if self
            .lite_starts
            .is_start((&self.set, &self.clients), consumer, queue, offset)
            && !self.after_jump.needs_leader(queue)
        {
            self.commit_soon(group, topic, id, offset);
        }
    }

    /// Takes a commit without an answer.
    pub fn commit_soon(&self, group: &ByteStr, topic: &ByteStr, queue_id: i32, offset: i64) {
        let state = self.set.state();
        if offset < 0
            || self.set.replacement.is_replaced()
            || self.is_outdated(group, topic, queue_id, offset)
        {
            return;
        }
        if let Err(error) = storable::commit(group, topic, queue_id, offset) {
            tracing::debug!(%error, "an offset is not committed");
            return;
        }
        let key = (owned(group), owned(topic), queue_id);
        let stored = state.offset(group, topic, queue_id);
        let mut pending = self.pending.lock();
        if pending.contains_key(&key) || (stored != Some(offset) && pending.len() < MAX_PENDING) {
            pending.insert(key, offset);
        }
    }

    /// Stores where a push consumer starts in a queue. Its first commit may be lost together with its retries, and a recovered set
    /// needs an offset to which it can send the consumer back.
    pub fn store_start(&self, group: &ByteStr, topic: &ByteStr, queue_id: i32, offset: i64) {
        let is_consumed = self.clients.consumes_as(group)
            == Some((MessageModel::Clustering, ConsumeType::Passively))
            && self.clients.subscription(group, topic).is_some()
            && self.set.read_queues(topic).contains(&queue_id);
        if is_consumed && self.set.leads() {
            self.commit_soon(group, topic, queue_id, offset);
            // It must precede the next messages in the log.
            self.flush();
        }
    }

    /// Proposes the pending commits and then this one. `done` runs when it is applied. It gets false when the commit is older than
    /// a reset, and does not count.
    pub fn commit(
        &self,
        own: OffsetCommit,
        deadline: Instant,
        done: impl FnOnce(Result<(Confirmed, bool), Failure>) + Send + 'static,
    ) {
        if let Err(refusal) = refuse_unstorable(std::slice::from_ref(&own)) {
            return done(Err(refusal.into()));
        }
        // The lock is held while proposing, which only queues, so that proposals have the order of the commits.
        let mut pending = self.pending.lock();
        if self.is_outdated(&own.group, &own.topic, own.queue_id, own.offset) {
            drop(pending);
            return done(self.set.nothing_to_change().map(|lease| (lease, false)));
        }
        let mut offsets = drain(&mut pending);
        offsets.push(own);
        self.propose(commits(&self.set, offsets), deadline, |result| {
            done(result.map(|confirmed| (confirmed, true)))
        });
    }

    /// Takes an offset that a slave got without a master, when it had applied the log up to the position `applied`. The offset
    /// counts only if it is ahead of the stored one, within the queue, and not older than a reset or a deletion. `done` gets
    /// success in both cases.
    pub fn take_from_slave(
        &self,
        mut commit: OffsetCommit,
        applied: u64,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        let pending = self.pending.lock();
        if self.on_the_way.load(Ordering::Acquire) > 0 {
            drop(pending);
            // The applied state does not show these commits and resets yet.
            return self.after_commits(deadline, |applied| done(applied.and(Err(Failure::Again))));
        }
        let (group, topic, queue_id) = (
            commit.group.as_str(),
            commit.topic.as_str(),
            commit.queue_id,
        );
        let state = self.set.state();
        let offset = self.set.replica.skip_gap(topic, queue_id, commit.offset);
        let counts = !pending.contains_key(&(group.into(), topic.into(), queue_id))
            && state.offset(group, topic, queue_id) < Some(offset)
            && offset <= self.set.queue_range(topic, queue_id).1
            && !state.was_rewound_since(group, topic, applied)
            && !self.after_jump.ignores_commit(
                (group, topic, queue_id),
                commit.offset,
                None,
                false,
            )
            && storable::commit(group, topic, queue_id, offset).is_ok();
        if !counts {
            drop(pending);
            return done(self.set.nothing_to_change());
        }
        // A group that began at the slave exists nowhere yet.
        self.set.find_or_create_group(group);
        commit.offset = offset;
        // No query waits for it, and the lock keeps it before every later commit.
        self.set
            .commit(commits(&self.set, vec![commit]), deadline, done);
    }

    /// Sets the offsets of a group, whatever commits are pending; `done` runs when they are applied. With `reset` the next pull of
    /// each queue sends its consumer to the new offset, whichever replica leads then.
    pub fn assign(
        &self,
        own: Vec<OffsetCommit>,
        reset: bool,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        if let Err(refusal) = refuse_unstorable(&own) {
            return done(Err(refusal.into()));
        }
        let mut pending = self.pending.lock();
        let mut commands = commits(&self.set, drain(&mut pending));
        if reset {
            let Some(forgotten) = self.room_for(own.len()) else {
                drop(pending);
                let remark = "[OVERLOAD]too many queues were reset and are not consumed";
                return done(Err(Refusal::new(Reason::Busy, remark).into()));
            };
            commands.extend(forgotten);
        }
        commands.extend(batches(own, |offsets| Command::AssignOffsets {
            offsets,
            reset,
        }));
        self.propose(commands, deadline, done);
    }

    /// Proposes the pending commits.
    fn flush(&self) {
        let mut pending = self.pending.lock();
        if pending.is_empty() {
            return;
        }
        let commands = commits(&self.set, drain(&mut pending));
        self.propose(commands, self.set.own_deadline(), |result| {
            if let Err(failure) = result {
                // The clients repeat their commits.
                tracing::debug!(?failure, "consumer offsets were not committed");
            }
        });
    }

    /// Runs `read` when every commit before is applied. A consumer that takes over a queue asks for its offset right after the
    /// consumer before has sent it, oneway.
    pub fn after_commits(
        &self,
        deadline: Instant,
        read: impl FnOnce(Result<(), Failure>) + Send + 'static,
    ) {
        let mut pending = self.pending.lock();
        if pending.is_empty() && self.on_the_way.load(Ordering::Acquire) == 0 {
            drop(pending);
            return read(Ok(()));
        }
        let commands = commits(&self.set, drain(&mut pending));
        self.propose(commands, deadline, |result| read(result.map(drop)));
    }

    /// Waits until the commits so far are applied, for a reader that shows offsets. It must work on a set that cannot commit, too.
    pub async fn wait_for_commits(&self) {
        if self.set.leads() {
            let (applied, outcome) = oneshot::channel();
            self.after_commits(self.set.own_deadline(), |result| drop(applied.send(result)));
            drop(tokio::time::timeout(MAX_READER_WAIT, outcome).await);
        }
    }

    /// Proposes commits. Queries wait until they are applied.
    fn propose(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        if commands.is_empty() {
            return self.set.commit(commands, deadline, done);
        }
        self.on_the_way.fetch_add(1, Ordering::AcqRel);
        let on_the_way = self.on_the_way.clone();
        self.set.commit(commands, deadline, move |result| {
            on_the_way.fetch_sub(1, Ordering::AcqRel);
            done(result);
        });
    }

    /// Commands that make room for so many resets; None: there are too many.
    fn room_for(&self, more: usize) -> Option<Vec<Command>> {
        let state = self.set.state();
        let count = state.reset_count();
        if count + more <= MAX_RESETS {
            return Some(Vec::new());
        }
        // A consumer that is offline asks for its offset when it starts, and need not be sent there.
        let mut offline = state.resets();
        offline.retain(|one| self.clients.client_ids(&one.group).is_empty());
        let room = count.saturating_sub(offline.len()) + more <= MAX_RESETS;
        room.then(|| batches(offline, |offsets| Command::ResetsTaken { offsets }))
    }

    /// Ends the reset of a queue, because its consumer has the new offset. `taken` runs when the consumer's commits count again.
    pub fn take_reset(
        &self,
        reset: OffsetCommit,
        taken: impl FnOnce(Result<(), Failure>) + Send + 'static,
    ) {
        let offsets = vec![reset];
        let deadline = self.set.own_deadline();
        self.set
            .propose(vec![Command::ResetsTaken { offsets }], deadline, taken);
    }
}

/// A group's committed offsets, and 0 for the queues of its retry topics that it has not read yet.
pub(crate) fn of_group(set: &BrokerSet, group: &str) -> Vec<OffsetCommit> {
    let state = set.state();
    let mut offsets = state.offsets_of(group);
    let topics: HashSet<String> = offsets.iter().map(|one| one.topic.clone()).collect();
    let retry_topics = |topic: &String| {
        [PopTopic::RetryV1, PopTopic::RetryV2].map(|retry| retry.topic(group, topic))
    };
    // Every heartbeat creates this one, so it counts only with messages.
    let pulled = Some(retry_topic(group)).filter(|topic| has_unread(set, group, topic));
    for topic in topics.iter().flat_map(retry_topics).chain(pulled) {
        if begins_with_foreign_retry(set, group, &topic) {
            continue;
        }
        let queues = 0..state.topic(&topic).map_or(0, |topic| topic.read_queue_nums);
        let unread = queues.filter(|queue| state.offset(group, &topic, *queue).is_none());
        offsets.extend(unread.map(|queue_id| OffsetCommit {
            group: group.to_owned(),
            topic: topic.clone(),
            queue_id,
            offset: 0,
        }));
    }
    offsets
}

/// The offset at which a consumer with this offset goes on, behind the messages that have expired.
pub fn next_offset(set: &BrokerSet, topic: &str, queue_id: i32, offset: i64) -> i64 {
    match expiring::locate(set, topic, queue_id, offset) {
        Location::Expired => offset.max(set.queue_range(topic, queue_id).0),
        _ => offset,
    }
}

/// The offsets of a queue that a group has not read.
pub(crate) fn unread(set: &BrokerSet, group: &str, topic: &str, queue_id: i32) -> Range<i64> {
    let offset = set.state().offset(group, topic, queue_id).unwrap_or(0);
    let end = set.local_queue_range(topic, queue_id).1;
    match offset < end {
        true => next_offset(set, topic, queue_id, offset)..end,
        false => end..end,
    }
}

/// Whether a topic has messages that a group has not read.
pub(crate) fn has_unread(set: &BrokerSet, group: &str, topic: &str) -> bool {
    (set.read_queues(topic)).any(|queue_id| !unread(set, group, topic, queue_id).is_empty())
}

/// Whether another group with a retry topic of the same name has stored its oldest message.
fn begins_with_foreign_retry(set: &BrokerSet, group: &str, topic: &str) -> bool {
    let all = MessageFilter::Tags(TagFilter::All);
    own_messages(set.state(), group, topic, &all).is_some_and(|own| {
        let oldest = read_local(set, topic, 0, set.local_queue_range(topic, 0).0);
        matches!(oldest, Ok(Queued::Local(record)) if !own.matches(&record))
    })
}

/// Refuses all offsets when one cannot be stored: they are proposed together.
fn refuse_unstorable(offsets: &[OffsetCommit]) -> Result<(), Refusal> {
    let mut each = offsets.iter();
    each.try_for_each(|o| storable::commit(&o.group, &o.topic, o.queue_id, o.offset))
        .map_err(|error| Refusal::new(Reason::InvalidParameter, error.to_string()))
}

/// A copy that does not keep the request's frame alive.
fn owned(text: &ByteStr) -> ByteStr {
    ByteStr::from(text.as_str())
}

fn drain(pending: &mut PendingCommits) -> Vec<OffsetCommit> {
    let commit = |((group, topic, queue_id), offset): (QueueKey, i64)| OffsetCommit {
        group: group.into(),
        topic: topic.into(),
        queue_id,
        offset,
    };
    pending.drain().map(commit).collect()
}

fn commits(set: &BrokerSet, mut offsets: Vec<OffsetCommit>) -> Vec<Command> {
    // Checked only now, because a topic may be deleted and created again while a commit is pending.
    offsets.retain(|commit| !deleted_topics::is_leftover(set, commit));
    for commit in &mut offsets {
        commit.offset = set.in_successor(&commit.topic, commit.queue_id, commit.offset);
    }
    batches(offsets, |offsets| Command::CommitOffsets { offsets })
}

fn batches(
    offsets: Vec<OffsetCommit>,
    command: impl Fn(Vec<OffsetCommit>) -> Command,
) -> Vec<Command> {
    let chunks = offsets.chunks(MAX_BATCH);
    chunks.map(|chunk| command(chunk.to_vec())).collect()
}

/// Proposes pending commits every [`FLUSH`]; for the life of the set.
pub async fn run(offsets: Arc<Offsets>) {
    let mut tick = tokio::time::interval(FLUSH);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        if offsets.set.leads() {
            offsets.flush();
        } else {
            // Clients commit to the new leader.
            offsets.pending.lock().clear();
            offsets.handed_out.lock().clear();
            offsets.after_jump.clear();
        }
    }
}
