//! Commits on a topic with `duplicate.window`.
//!
//! A half message is always stored, because its twin may be rolled back. A producer that has repeated its send commits the
//! second half message, and later answers the check for the first one with a commit, too. That commit only ends its
//! transaction. The twin may be in any set of this process, because clients retry in another set.
//!
//! Producers do not wait for their commits, so those of twins can reach two leaders at the same moment. Therefore a commit first
//! lets this process's replicas of the other sets catch up, and the later twin leaves the earlier one a moment to end.
//!
//! While such a set elects a leader or starts, the answer to a check waits for it. It is not refused, because its producer may
//! be gone at the next check, and the half message would be discarded in the end.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{OptionFuture, join_all};
use raftmq_raft::ProposeError;
use raftmq_remoting::message::{NewMessage, StoredRecord, properties as prop};
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use super::{TransactionEnd, Transactions, find, target};
use crate::message::properties::DELIVERED;
use crate::message::{copy, duplicates};
use crate::set::duplicates::{Candidate, Verdict};
use crate::set::read::timed_reads::Area;
use crate::set::{BrokerSet, blocking};

/// The longest time for which a commit waits for another set. Then it is delivered, perhaps twice.
pub const MAX_WAIT: Duration = Duration::from_secs(30);
/// The longest time for which a commit waits for an earlier twin. If the response to that one's send was lost, it ends only by a check.
const MAX_TWIN_WAIT: Duration = Duration::from_secs(1);
/// Pause between two checks whether that set is usable, or the twin has ended.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// Bytes of all commits that wait in this process. Further commits do not wait.
const MAX_WAITING_BYTES: usize = 32 << 20;
/// Bytes that a waiting commit takes besides its message, at most.
const COMMIT_BYTES: usize = 4 << 10;

static WAITING_BYTES: Semaphore = Semaphore::const_new(MAX_WAITING_BYTES);

/// How the commit that would store `message` is checked. None: its topic has no window.
pub fn candidate(
    set: &BrokerSet,
    topic: &str,
    message: &NewMessage,
    end: &TransactionEnd,
) -> Option<Candidate> {
    set.state().topic(topic)?.duplicate_window()?;
    let hash = duplicates::hash_of(topic, message)?;
    Some(Candidate {
        sender: None,
        hash: Some(hash),
        // A check may come after the tables have forgotten the twin.
        is_suspected: end.from_check || is_known(set, hash),
    })
}

/// Whether a set of this process may have committed a message with this hash lately.
fn is_known(set: &BrokerSet, hash: u64) -> bool {
    let knows_it = |other: &Arc<BrokerSet>| other.state().recent_sends().may_have(hash);
    set.siblings().iter().any(knows_it)
}

/// Whether a half message equal to the one at this position is committed. One that was delivered before is no repeat.
/// Reads the disk.
pub fn is_committed_already(set: &Arc<BrokerSet>, position: i64) -> bool {
    let Some((topic, half, sent_ms)) = possible_repeat(set, position) else {
        return false;
    };
    let others = others(set).filter(|other| is_usable(other));
    let mut sets = std::iter::once(set.clone()).chain(others);
    sets.any(|one| one.has_committed(&topic, &half, sent_ms))
}

/// As [`is_committed_already`], for the task that compares the repeats of all topics. If the search hangs, the message is
/// delivered, perhaps twice.
pub(super) fn is_known_repeat(set: &Arc<BrokerSet>, topic: &str, position: i64) -> bool {
    let shared = set.clone();
    let search = move || Ok(is_committed_already(&shared, position));
    set.timed_reads
        .run(Area::Keys(topic.to_owned()), search)
        .unwrap_or(false)
}

/// The half message at a position, with its real topic and its store time. None: it is never dropped. Reads the disk.
fn possible_repeat(set: &BrokerSet, position: i64) -> Option<(String, NewMessage, i64)> {
    let bytes = set.replica.read_record_at(position).ok()?;
    let record = StoredRecord::parse(&bytes).ok()?;
    // A half message that was moved does not show when it was sent.
    let is_original = find::original_position(&record) == position;
    let is_first_send = record.property(DELIVERED).is_none();
    let (topic, _) = target(&record).filter(|_| is_original && is_first_send)?;
    let properties = bytes.slice_ref(record.properties());
    let place = (record.topic(), record.queue_id());
    let half = copy(set.store_host, &bytes, &record, place, properties);
    Some((topic.to_owned(), half, record.store_timestamp()))
}

/// Whether another set has a pending twin that was stored before the half message at this position. Reads the disk.
fn has_earlier_twin(set: &Arc<BrokerSet>, position: i64) -> Option<bool> {
    let (topic, half, sent_ms) = possible_repeat(set, position)?;
    let property = |name| prop::get(&half.properties, name);
    let (id, group) = (property(prop::UNIQ_KEY)?, property(prop::PGROUP)?);
    let own_name = set.config().name.clone();
    Some(sharing_sets(set, &topic).any(|other| {
        let name = other.config().name.clone();
        // Both leaders read the same two times, so exactly one of them waits, whatever their clocks say.
        let is_earlier = |twin: &StoredRecord<'_>| {
            (twin.store_timestamp(), &name) < (sent_ms, &own_name)
                && duplicates::is_equal(&half, twin)
        };
        matches!(find::pending(&other, id, group, is_earlier), Ok(Some(_)))
    }))
}

/// The other usable sets in which the topic has a window.
fn sharing_sets(set: &Arc<BrokerSet>, topic: &str) -> impl Iterator<Item = Arc<BrokerSet>> {
    others(set).filter(move |other| is_usable(other) && has_window(other, topic))
}

fn has_window(set: &BrokerSet, topic: &str) -> bool {
    let config = set.state().topic(topic);
    config.is_some_and(|config| config.duplicate_window().is_some())
}

/// Waits until the replicas of this process show how an earlier twin of the half message at `position` has ended.
async fn wait_for_twin(set: &Arc<BrokerSet>, topic: &str, position: i64) {
    let sets = Vec::from_iter(sharing_sets(set, topic));
    join_all(sets.iter().map(|other| other.catch_up_with_leader())).await;
    let began = Instant::now();
    while began.elapsed() < MAX_TWIN_WAIT {
        let shared = set.clone();
        if blocking(move || has_earlier_twin(&shared, position)).await != Some(Some(true)) {
            return;
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// The other sets of the cluster that run in this process.
fn others(set: &Arc<BrokerSet>) -> impl Iterator<Item = Arc<BrokerSet>> {
    let is_other = |other: &Arc<BrokerSet>| !Arc::ptr_eq(other, set) && other.is_in_cluster_of(set);
    set.siblings().into_iter().filter(is_other)
}

/// A replica that is cut off may not know that its set has deleted the topic.
fn is_usable(set: &BrokerSet) -> bool {
    set.replica.has_caught_up() && set.replica.hears_leader()
}

/// Whether a set that shares the topic cannot be searched now, and may be back soon.
fn misses_a_set(set: &Arc<BrokerSet>, topic: &str) -> bool {
    let (usable, unusable): (Vec<_>, Vec<_>) = others(set).partition(|other| is_usable(other));
    let is_missed = |name: &str| {
        name != set.config().name
            && usable.iter().all(|other| other.config().name != name)
            && !set.homes.is_given_up(name, MAX_WAIT)
    };
    let has_window = |other: &&Arc<BrokerSet>| has_window(other, topic);
    // A replica that starts is not among the siblings yet, or has not applied the topic.
    let all = set.homes.candidates(set);
    let candidates = all.of(topic).unwrap_or_default();
    candidates
        .iter()
        .any(|one| one.is_listed && is_missed(&one.name))
        || (unusable.iter().filter(has_window)).any(|other| is_missed(&other.config().name))
}

/// The right of a commit to wait for a set that may have its twin.
pub struct Wait {
    topic: String,
    position: i64,
    /// It also waits for sets that cannot be searched now.
    is_patient: bool,
    /// Commits go on in the order of their arrival: each waits for the one before it. Answers to checks have no order.
    previous: Option<oneshot::Receiver<()>>,
    _next: oneshot::Sender<()>,
    _memory: SemaphorePermit<'static>,
}

impl Wait {
    /// For the end of the half message at `position`. None: its commit of `message` goes on at once.
    pub fn of(
        transactions: &Transactions,
        topic: &str,
        message: &NewMessage,
        (end, position): (&TransactionEnd, i64),
    ) -> Option<Self> {
        let set = &transactions.set;
        // If this leader is replaced meanwhile, the next one must be able to ask again.
        let pending = set.state().transaction(position).ok()??;
        if pending.checks >= set.config().transaction_check_max {
            return None;
        }
        let is_patient = end.from_check && misses_a_set(set, topic);
        if !is_patient && sharing_sets(set, topic).next().is_none() {
            return None;
        }
        let bytes = u32::try_from(COMMIT_BYTES + message.encoded_len()).ok()?;
        let _memory = WAITING_BYTES.try_acquire_many(bytes).ok()?;
        let (_next, own) = oneshot::channel();
        let previous = match end.from_check {
            true => None,
            false => transactions.last_waiting.lock().replace(own),
        };
        Some(Self {
            previous,
            _next,
            _memory,
            topic: topic.to_owned(),
            position,
            is_patient,
        })
    }

    /// As [`BrokerSet::check_duplicate`], when no set or twin is awaited any more, this replica's `term` is over, or after [`MAX_WAIT`].
    /// The transaction is claimed meanwhile, so no check is counted.
    pub async fn then_check(
        mut self,
        set: Arc<BrokerSet>,
        term: u64,
        mut candidate: Candidate,
        go_on: impl FnOnce(Verdict) -> bool + Send + 'static,
    ) {
        let mut role = set.replica.watch_role();
        let replaced = async {
            drop(
                role.wait_for(|role| !role.serving || role.term != term)
                    .await,
            );
        };
        let previous = self.previous.take();
        let complete = async {
            while self.is_patient && misses_a_set(&set, &self.topic) {
                tokio::time::sleep(LOOK_AGAIN).await;
            }
            wait_for_twin(&set, &self.topic, self.position).await;
            OptionFuture::from(previous).await;
        };
        tokio::select! {
            () = replaced => {}
            _ = tokio::time::timeout(MAX_WAIT, complete) => {}
        }
        candidate.is_suspected |= candidate.hash.is_some_and(|hash| is_known(&set, hash));
        match set.state().topic(&self.topic) {
            Some(_) => set.check_duplicate(candidate, go_on),
            None => drop(go_on(Verdict::Refused(ProposeError::Late))),
        }
    }
}
