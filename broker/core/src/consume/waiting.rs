//! Consumers that wait for messages: RocketMQ's long polling, for pulls and for pops.
//!
//! Consumers of one group that wait for the same messages form a [`WaitingGroup`]. A wait ends in one of three ways:
//!
//! - A message arrives. The apply path notes that, for one atomic read when no consumer waits. A task ([`run_woken`])
//!   then serves the group. Many woken groups are shared among one such task for each thread.
//! - The consumer's time is over ([`watch`]).
//! - This replica stops leading, or loses its lease for longer than [`LEASE_GRACE`]. All consumers are released. They
//!   ask again, and reach the new leader.
//!
//! Pulls and pops differ only in how a group is served ([`LongPolling`]):
//!
//! - A pull reads one queue from an offset of its own. It runs by itself, and only when its filter may match a message
//!   that arrived.
//! - Pops of a group share all queues of the topic and the group's offsets. They are served together in rounds, in the
//!   order in which they came. A round also moves the offsets over messages that no filter matches, so every message
//!   starts one.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ahash::RandomState;
use parking_lot::Mutex;
use raftmq_raft::Arrived;
use raftmq_remoting::ByteStr;
use tokio::sync::Notify;

use super::account::Account;
use crate::failure::Failure;
use crate::set::BrokerSet;

/// Locks over which the groups are spread, so that applying and consuming rarely meet.
const SHARDS: usize = 64;

/// Woken groups that a task takes at once. Fewer are not worth waking another thread.
const GROUPS_AT_ONCE: usize = 32;

/// Tags codes of a group's new messages that are told apart.
const MAX_CODES: usize = 16;

/// How often [`watch`] looks for consumers whose time is over: the error of a wait's length.
const TICK: Duration = Duration::from_millis(50);
/// The same while no consumer waits; below [`LEASE_GRACE`].
const IDLE_TICK: Duration = Duration::from_millis(100);

/// Visiting all of very many consumers at each tick would keep a processor busy. So each one makes the time between two sweeps
/// longer by this, up to [`MAX_SWEEP_PAUSE`]. The ticks between them visit only [`WaitingConsumers::due_soon`].
const SWEEP_PAUSE_EACH: Duration = Duration::from_micros(100);
const MAX_SWEEP_PAUSE: Duration = Duration::from_secs(1);

/// How often every group is served although no message arrived for it, as in RocketMQ.
const RECHECK: Duration = Duration::from_secs(5);

/// How long the lease may be lost before all consumers are released: longer than a busy moment, shorter than an election.
const LEASE_GRACE: Duration = Duration::from_millis(200);

/// Stands for all queues of a topic.
const ALL_QUEUES: i32 = -1;

/// The request of a consumer, until it is answered.
pub trait ConsumerRequest<Answer>: Send {
    /// The client has gone, and will not read the answer.
    fn is_gone(&self) -> bool;
    /// The request will wait. It drops all data that the answer does not need. An [`Account`] pays for it from now on.
    fn wait(&mut self);
    /// Memory that it takes, bytes.
    fn bytes(&self) -> usize;
    fn answer(self: Box<Self>, outcome: Result<Answer, Failure>);
}

/// A consumer that waits, as its service keeps it.
pub trait WaitingConsumer: Send + 'static {
    /// Whether it waits for one queue, not for all queues of its topic.
    const FOR_ONE_QUEUE: bool;

    fn group(&self) -> &ByteStr;
    fn topic(&self) -> &ByteStr;
    fn queue_id(&self) -> i32;
    /// Further topics whose messages it waits for.
    fn other_topics(&self) -> Vec<ByteStr>;
    /// When its wait ends.
    fn until(&self) -> Instant;
    /// The client has gone.
    fn is_gone(&self) -> bool;
}

/// A service whose consumers wait.
pub trait LongPolling: Send + Sync + 'static {
    type Consumer: WaitingConsumer;

    fn set(&self) -> &BrokerSet;
    fn waiting(&self) -> &WaitingConsumers<Self::Consumer>;
    /// Serves the consumers of a group for which there may be messages.
    fn serve(self: &Arc<Self>, group: &Arc<WaitingGroup<Self::Consumer>>);
    /// Answers a consumer whose time is over.
    fn time_out(self: &Arc<Self>, consumer: Self::Consumer);
    /// Answers a consumer so that it asks again at once: another replica may lead.
    fn release(&self, consumer: Self::Consumer);
    /// Whether consumers wait here although this replica does not lead.
    fn waits_without_leader(&self) -> bool {
        false
    }
}

/// Messages that arrived for a group since it was served last.
pub enum NewMessages {
    None,
    /// Messages with these tags codes.
    Tagged(Vec<i64>),
    /// More codes than are told apart, or a reason to serve every consumer.
    Any,
}

impl NewMessages {
    /// Adds a message; None: one that concerns every consumer.
    fn add(&mut self, tags_code: Option<i64>) {
        match (&mut *self, tags_code) {
            (Self::Any, _) => {}
            (Self::None, Some(code)) => *self = Self::Tagged(vec![code]),
            (Self::Tagged(codes), Some(code)) if codes.contains(&code) => {}
            (Self::Tagged(codes), Some(code)) if codes.len() < MAX_CODES => codes.push(code),
            _ => *self = Self::Any,
        }
    }
}

/// A topic and a queue of it, or [`ALL_QUEUES`].
type Source = (ByteStr, i32);

/// Consumers of one group that wait for the same messages.
pub struct WaitingGroup<C> {
    pub name: ByteStr,
    pub topic: ByteStr,
    /// Where their messages arrive. The first source is that of the topic itself.
    sources: Vec<Source>,
    state: Mutex<GroupState<C>>,
    due_soon: Weak<Mutex<Groups<C>>>,
}

/// `new` is not None only while the group is in [`WaitingConsumers::woken`] or in a round.
struct GroupState<C> {
    consumers: Vec<C>,
    new: NewMessages,
    /// A round is under way: its consumers are not in `consumers`.
    in_round: bool,
    /// When to serve the group although no message arrives, ms since 1970.
    serve_at_ms: Option<i64>,
    /// The group is in [`WaitingConsumers::due_soon`].
    is_due_soon: bool,
}

impl<C: WaitingConsumer> WaitingGroup<C> {
    /// With its first consumer. The names are copies, which keep no request's memory alive.
    fn new(consumer: C, due_soon: Weak<Mutex<Groups<C>>>) -> Self {
        let owned = |text: &ByteStr| ByteStr::from(text.as_str());
        let (name, topic) = (owned(consumer.group()), owned(consumer.topic()));
        let own = (topic.clone(), source(&consumer).1);
        let others = consumer.other_topics().into_iter();
        let others = others.map(|topic| (topic, ALL_QUEUES));
        Self {
            name,
            topic,
            sources: std::iter::once(own).chain(others).collect(),
            state: Mutex::new(GroupState {
                consumers: vec![consumer],
                new: NewMessages::None,
                in_round: false,
                serve_at_ms: None,
                is_due_soon: false,
            }),
            due_soon,
        }
    }

    /// Has the next tick visit this group.
    fn mark_due_soon(self: &Arc<Self>, state: &mut GroupState<C>) {
        if !std::mem::replace(&mut state.is_due_soon, true)
            && let Some(groups) = self.due_soon.upgrade()
        {
            groups.lock().push(self.clone());
        }
    }

    /// The same, unless nothing can be due before the next sweep.
    fn mark_if_due_soon(self: &Arc<Self>, state: &mut GroupState<C>, now: Instant) {
        let mut consumers = state.consumers.iter();
        if consumers.any(|one| state.serve_at_ms.is_some() || one.until() <= now + MAX_SWEEP_PAUSE)
        {
            self.mark_due_soon(state);
        }
    }

    pub fn queue_id(&self) -> i32 {
        self.sources[0].1
    }

    /// Notes a message; true: the group has to be woken.
    fn note(&self, tags_code: Option<i64>) -> bool {
        let mut state = self.state.lock();
        if state.consumers.is_empty() && !state.in_round {
            return false;
        }
        let is_first = matches!(state.new, NewMessages::None);
        state.new.add(tags_code);
        is_first && !state.in_round
    }

    /// Takes out the consumers that are to run. `runs` is told which messages arrived.
    pub fn take(&self, runs: impl Fn(&C, &NewMessages) -> bool) -> Vec<C> {
        let mut state = self.state.lock();
        let new = std::mem::replace(&mut state.new, NewMessages::None);
        let consumers = &mut state.consumers;
        consumers.extract_if(.., |one| runs(one, &new)).collect()
    }

    /// Takes all consumers out for a round. Empty: no consumer waits, or a round is under way and another one follows it.
    pub fn begin_round(&self) -> Vec<C> {
        let mut state = self.state.lock();
        if state.in_round {
            state.new = NewMessages::Any;
            return Vec::new();
        }
        state.in_round = !state.consumers.is_empty();
        (state.new, state.serve_at_ms) = (NewMessages::None, None);
        std::mem::take(&mut state.consumers)
    }

    /// Has another round follow the one that is under way.
    pub fn repeat_round(&self) {
        self.state.lock().new = NewMessages::Any;
    }

    /// Ends a round. `rest` waits on, before the consumers that came meanwhile. True: another round has to follow.
    pub fn end_round(self: &Arc<Self>, mut rest: Vec<C>, serve_at_ms: Option<i64>) -> bool {
        let mut state = self.state.lock();
        rest.append(&mut state.consumers);
        state.consumers = rest;
        state.in_round = false;
        state.serve_at_ms = serve_at_ms;
        self.mark_due_soon(&mut state);
        !matches!(state.new, NewMessages::None)
    }
}

fn source<C: WaitingConsumer>(consumer: &C) -> Source {
    let queue_id = match C::FOR_ONE_QUEUE {
        true => consumer.queue_id(),
        false => ALL_QUEUES,
    };
    (consumer.topic().clone(), queue_id)
}

/// The groups that wait for a source, sorted by their names and topics.
type Groups<C> = Vec<Arc<WaitingGroup<C>>>;

fn position<C>(groups: &Groups<C>, group: &str, topic: &str) -> Result<usize, usize> {
    let name =
        |one: &Arc<WaitingGroup<C>>| (one.name.as_str(), one.topic.as_str()).cmp(&(group, topic));
    groups.binary_search_by(name)
}

/// All consumers of one kind that wait at this replica.
pub struct WaitingConsumers<C> {
    shards: Vec<Mutex<HashMap<Source, Groups<C>, RandomState>>>,
    hasher: RandomState,
    /// Pays for them, and for those that wait elsewhere: for their group's quota, or for the leader's answer.
    pub account: Arc<Account>,
    /// Consumers of one group, at most.
    max_in_group: usize,
    woken: Mutex<VecDeque<Arc<WaitingGroup<C>>>>,
    wake: Notify,
    /// Groups with a wait that may end, or a time to be served, before the next sweep.
    due_soon: Arc<Mutex<Groups<C>>>,
}

impl<C: WaitingConsumer> WaitingConsumers<C> {
    pub fn new(account: Arc<Account>, max_in_group: usize) -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            hasher: RandomState::new(),
            account,
            max_in_group,
            woken: Mutex::default(),
            wake: Notify::new(),
            due_soon: Arc::default(),
        }
    }

    fn shard(&self, source: &Source) -> &Mutex<HashMap<Source, Groups<C>, RandomState>> {
        &self.shards[self.hasher.hash_one(source) as usize % SHARDS]
    }

    /// Lets a consumer wait with its group. The caller looks for messages afterwards: those that arrived before this
    /// call do not wake it.
    ///
    /// # Errors
    /// Too many of its group wait already. Gives the consumer back.
    pub fn enter(&self, consumer: C) -> Result<Arc<WaitingGroup<C>>, C> {
        let source = source(&consumer);
        let mut shard = self.shard(&source).lock();
        if let Some(groups) = shard.get(&source)
            && let Ok(nth) = position(groups, consumer.group(), consumer.topic())
        {
            let group = groups[nth].clone();
            // Under the shard's lock, so that the group is not forgotten meanwhile.
            let mut state = group.state.lock();
            if state.consumers.len() >= self.max_in_group {
                return Err(consumer);
            }
            state.consumers.push(consumer);
            group.mark_due_soon(&mut state);
            drop(state);
            return Ok(group);
        }
        let group = Arc::new(WaitingGroup::new(consumer, Arc::downgrade(&self.due_soon)));
        group.mark_due_soon(&mut group.state.lock());
        add(&mut shard, &group.sources[0], &group);
        drop(shard);
        for source in &group.sources[1..] {
            add(&mut self.shard(source).lock(), source, &group);
        }
        Ok(group)
    }

    /// Wakes the groups that wait for these messages. Runs on a raft thread.
    pub fn arrived(&self, messages: &[Arrived]) {
        if self.account.is_empty() {
            return;
        }
        let mut woken = Vec::new();
        // Hundreds of groups may wait for a queue, so each queue is looked at only once for each tag.
        let mut seen = HashSet::with_hasher(self.hasher.clone());
        let mut before = None;
        for message in messages {
            let (queue_id, code) = match C::FOR_ONE_QUEUE {
                true => (message.queue_id, Some(message.tags_code)),
                false => (ALL_QUEUES, None),
            };
            let news = (message.topic.as_str(), queue_id, code);
            if before.replace(news) == Some(news) || (messages.len() > 1 && !seen.insert(news)) {
                continue;
            }
            let source = (message.topic.clone(), queue_id);
            let shard = self.shard(&source).lock();
            let groups = shard.get(&source).into_iter().flatten();
            woken.extend(groups.filter(|group| group.note(code)).cloned());
        }
        self.serve_soon(woken);
    }

    /// Wakes all consumers of a group, whatever they wait for.
    pub fn wake(&self, group: &Arc<WaitingGroup<C>>) {
        if group.note(None) {
            self.serve_soon(vec![group.clone()]);
        }
    }

    /// Wakes the groups that wait for messages of a topic, in whichever queue.
    pub fn wake_topic(&self, topic: &ByteStr) {
        let source = (topic.clone(), ALL_QUEUES);
        let groups = self.shard(&source).lock().get(&source).cloned();
        groups.iter().flatten().for_each(|group| self.wake(group));
    }

    /// Has [`run_woken`] serve these groups.
    pub fn serve_soon(&self, groups: Groups<C>) {
        if !groups.is_empty() {
            self.woken.lock().extend(groups);
            self.wake.notify_one();
        }
    }

    /// Waits for woken groups, and takes a share of them. If more are left, another caller is woken.
    async fn next_woken(&self) -> Groups<C> {
        loop {
            let (share, more) = {
                let mut woken = self.woken.lock();
                let count = woken.len().min(GROUPS_AT_ONCE);
                (Vec::from_iter(woken.drain(..count)), !woken.is_empty())
            };
            if more {
                self.wake.notify_one();
            }
            match share.is_empty() {
                true => self.wake.notified().await,
                false => return share,
            }
        }
    }

    /// The consumers of a group that wait for a queue, or for all queues of the topic. None: no consumer waits.
    pub fn find(
        &self,
        group: &str,
        topic: &ByteStr,
        queue_id: Option<i32>,
    ) -> Option<Arc<WaitingGroup<C>>> {
        let source = (topic.clone(), queue_id.unwrap_or(ALL_QUEUES));
        let shard = self.shard(&source).lock();
        let groups = shard.get(&source)?;
        let nth = position(groups, group, topic).ok()?;
        Some(groups[nth].clone())
    }

    /// How many consumers of a group wait for messages of a topic.
    pub fn count(&self, group: &str, topic: &ByteStr) -> usize {
        let found = self.find(group, topic, None);
        found.map_or(0, |group| group.state.lock().consumers.len())
    }

    /// Takes out the consumers whose wait `ends`, and drops those whose clients have gone. Forgets groups without
    /// consumers. Gives back the groups that `are_due`, too.
    fn sweep(
        &self,
        ends: impl Fn(&C) -> bool,
        are_due: impl Fn(Option<i64>) -> bool,
    ) -> (Vec<C>, Groups<C>) {
        let (mut ended, mut due, mut empty) = (Vec::new(), Vec::new(), Vec::new());
        // Otherwise the list would keep forgotten groups alive.
        self.take_due_soon();
        let now = Instant::now();
        for shard in &self.shards {
            shard.lock().retain(|source, groups| {
                groups.retain(|group| {
                    if group.sources[0] != *source {
                        return true;
                    }
                    let mut state = group.state.lock();
                    state.consumers.retain(|one| !one.is_gone());
                    ended.extend(state.consumers.extract_if(.., |one| ends(one)));
                    group.mark_if_due_soon(&mut state, now);
                    let is_used = state.in_round || !state.consumers.is_empty();
                    if !is_used && group.sources.len() > 1 {
                        empty.push(group.clone());
                    } else if is_used && are_due(state.serve_at_ms) {
                        due.push(group.clone());
                    }
                    is_used
                });
                !groups.is_empty()
            });
        }
        for group in &empty {
            for source in &group.sources[1..] {
                remove(&mut self.shard(source).lock(), source, group);
            }
        }
        (ended, due)
    }

    /// Finds the same ended waits and due groups as [`Self::sweep`], for [`MAX_SWEEP_PAUSE`] after it.
    fn sweep_due_soon(
        &self,
        now: Instant,
        are_due: impl Fn(Option<i64>) -> bool,
    ) -> (Vec<C>, Groups<C>) {
        let (mut ended, mut due) = (Vec::new(), Vec::new());
        for group in self.take_due_soon() {
            let mut state = group.state.lock();
            ended.extend(state.consumers.extract_if(.., |one| one.until() <= now));
            group.mark_if_due_soon(&mut state, now);
            if !state.consumers.is_empty() && are_due(state.serve_at_ms) {
                due.push(group.clone());
            }
        }
        (ended, due)
    }

    fn take_due_soon(&self) -> Groups<C> {
        let groups = std::mem::take(&mut *self.due_soon.lock());
        for group in &groups {
            group.state.lock().is_due_soon = false;
        }
        groups
    }
}

/// Adds a group to a source; one of the same name was forgotten, or is about to be.
fn add<C>(
    shard: &mut HashMap<Source, Groups<C>, RandomState>,
    source: &Source,
    group: &Arc<WaitingGroup<C>>,
) {
    let groups = shard.entry(source.clone()).or_default();
    match position(groups, &group.name, &group.topic) {
        Ok(nth) => groups[nth] = group.clone(),
        Err(nth) => groups.insert(nth, group.clone()),
    }
}

fn remove<C>(
    shard: &mut HashMap<Source, Groups<C>, RandomState>,
    source: &Source,
    group: &Arc<WaitingGroup<C>>,
) {
    if let Some(groups) = shard.get_mut(source) {
        groups.retain(|other| !Arc::ptr_eq(other, group));
        if groups.is_empty() {
            shard.remove(source);
        }
    }
}

/// Serves groups for which messages have arrived; for the life of the set. It can run on several threads at once.
pub async fn run_woken<S: LongPolling>(service: Arc<S>) {
    let waiting = service.waiting();
    loop {
        let woken = waiting.next_woken().await;
        woken.iter().for_each(|group| service.serve(group));
        // Groups may be woken as fast as they are served, and their answers have to be written.
        tokio::task::consume_budget().await;
    }
}

/// Ends waits by time and by lost leadership; for the life of the set.
pub async fn watch<S: LongPolling>(service: Arc<S>) {
    let (set, waiting) = (service.set(), service.waiting());
    let mut role = set.replica.watch_role();
    let (mut last_recheck, mut last_lease) = (Instant::now(), Instant::now());
    let mut last_sweep = Instant::now();
    loop {
        let tick = match waiting.account.is_empty() {
            true => IDLE_TICK,
            false => TICK,
        };
        tokio::select! {
            changed = role.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(tick) => {}
        }
        let now = Instant::now();
        if set.replica.is_serving() {
            last_lease = now;
        }
        // Without its lease this replica may not know that another one leads.
        let is_deposed =
            !role.borrow_and_update().serving || now.duration_since(last_lease) > LEASE_GRACE;
        if is_deposed && !service.waits_without_leader() {
            let (released, _) = waiting.sweep(|_| true, |_| false);
            released.into_iter().for_each(|one| service.release(one));
            continue;
        }
        let rechecks = now.duration_since(last_recheck) >= RECHECK;
        if rechecks {
            last_recheck = now;
        }
        let now_ms = set.now_ms();
        let is_due = |at: Option<i64>| rechecks || at.is_some_and(|at| at <= now_ms);
        let pause = MAX_SWEEP_PAUSE.min(SWEEP_PAUSE_EACH * waiting.account.len() as u32);
        let (over, due) = if rechecks || now.duration_since(last_sweep) >= pause {
            last_sweep = now;
            waiting.sweep(|one| one.until() <= now, is_due)
        } else {
            waiting.sweep_due_soon(now, is_due)
        };
        over.into_iter().for_each(|one| service.time_out(one));
        due.iter().for_each(|group| service.serve(group));
    }
}

#[cfg(test)]
mod tests;
