//! Deleting the oldest part of the log.
//!
//! Every `cleanResourceInterval`, or sooner while the logs fill a disk, its [`cleaner`] starts a round of each set on it. The rules
//! are in [`policy`], and nothing is deleted without a [`proof`]. [`unconsumed`] shows the groups that lose messages by it.
//!
//! **The set deletes** expired messages, and others only while a majority of its voters is short of space and has
//! `cleanFileForciblyEnable`. Otherwise sends stop on full disks ([`full_followers`]), and [`forecast`] says when. The steps:
//!
//! 1. The leader writes the delayed and half messages below the new beginning again, at the end of the log. If some
//!    must stay, less is deleted.
//! 2. It proposes the new beginning, bound to its term. Every replica applies that.
//! 3. Each replica deletes its files ([`raftmq_store::housekeeping`]). Consume queues and key index follow by
//!    themselves. A reader that meets a deleted message meanwhile looks for the first that is still stored
//!    ([`crate::set::read::expiring`]).
//!
//! With a tiered store the set deletes only what is uploaded, with that same exception ([`uploaded`]). While it
//! has a `tieredStoreUrl` and is not attached, its log has the longest retention of the bucket ([`policy_in`]).
//!
//! **A replica deletes alone** when its disk is short of space and a majority keeps that part. A leader hands over first
//! ([`hand_over`]). The replica waits until the leader has copied the delayed and half messages of that part ([`pending`]). So
//! replicas may differ in where their logs begin, and in nothing else. With room the replica gets that part back ([`fetch`]).

mod advice;
mod cleaner;
mod failing_bucket;
mod fetch;
mod forecast;
mod full_followers;
mod hand_over;
mod lost;
mod pending;
mod policy;
mod proof;
mod reserved_time;
pub mod unconsumed;
mod uploaded;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_raft::{MemberLog, TrimPoint};
use raftmq_remoting::layout::majority_of;
use raftmq_tiered::attachment::Attachment;
use tokio::sync::watch;

use crate::clients::Clients;
use crate::schedule::{self, Timers};
use crate::set::BrokerSet;
use crate::set::following::ImportFact;
use crate::transaction::{self, Transactions};
pub use cleaner::Cleaners;
use cleaner::Round;
use policy::{LogSituation, RetentionPolicy};
use proof::{Dispensable, ShortDisk};

/// Rounds for which a manual delete lasts, as in RocketMQ.
const MANUAL_ROUNDS: u32 = 20;

/// Each replica has measured its disk again after this time.
const MEASURED_AGAIN: Duration = Duration::from_millis(2_500);

/// How long a leader with a damaged log waits for another replica that repairs the log or takes leadership.
const REPAIR_WAIT: Duration = Duration::from_secs(600);

/// Since when this replica leads with a damaged log, and in which term. A replica with a whole log would have repaired it or taken
/// leadership. So after a while there is none.
#[derive(Default)]
struct DamagedLeader(Option<(u64, Instant)>);

impl DamagedLeader {
    /// Whether that has lasted for [`REPAIR_WAIT`] at `now`.
    fn for_long(&mut self, damaged: bool, term: u64, now: Instant) -> bool {
        let since = self.0.filter(|(known, _)| *known == term);
        self.0 = damaged.then(|| since.unwrap_or((term, now)));
        self.0
            .is_some_and(|(_, since)| now.duration_since(since) >= REPAIR_WAIT)
    }
}

/// See the module's text.
pub struct Retention {
    set: Arc<BrokerSet>,
    timers: Arc<Timers>,
    transactions: Arc<Transactions>,
    /// Rounds left in which a manual delete is in force.
    manual: AtomicU32,
    damaged: Mutex<DamagedLeader>,
    /// A majority of the voters was short of space in the last round.
    majority_was_short: AtomicBool,
    hand_over_failed: Mutex<Option<Instant>>,
    /// Limits the copying of pending messages for a short local log.
    copies: Mutex<pending::Copies>,
    losses: unconsumed::Losses,
}

/// Deletes the oldest part of the log, and keeps pending messages on all replicas; for the life of the broker.
pub async fn run(retention: Arc<Retention>, cleaners: Arc<Cleaners>, clients: Arc<Clients>) {
    let (sender, rounds) = watch::channel(Round::default());
    tokio::join!(
        cleaners.run(retention.set.clone(), sender),
        advice::publish(&retention, &clients, rounds.clone()),
        clean(&retention, rounds),
        full_followers::run(&retention.set),
        pending::run(&retention),
        hand_over::run(&retention.set),
        failing_bucket::run(&retention.set),
        fetch::run(&retention.set, &cleaners.fetching),
    );
}

async fn clean(retention: &Retention, mut rounds: watch::Receiver<Round>) {
    while rounds.changed().await.is_ok() {
        let round = *rounds.borrow_and_update();
        // This log may have the only copy of messages that the successor lacks.
        if retention.set.replacement.is_replaced() {
            continue;
        }
        let role = retention.set.replica.role();
        let other_leads = role
            .leader
            .as_ref()
            .is_some_and(|l| l.node_id != role.me.node_id);
        if role.serving {
            retention.lead(round, role.term).await;
            continue;
        }
        retention.majority_was_short.store(false, Ordering::Relaxed);
        if other_leads && let Some(short) = ShortDisk::of(round) {
            retention.trim_alone(short, round.used).await;
        }
    }
}

fn situation<'a>(set: &BrokerSet, boundaries: &'a [TrimPoint], used: f64) -> LogSituation<'a> {
    // A clock on which several machines agree: messages that a single wrong clock deletes cannot be restored.
    let now_ms = set.replica.expiry_ms();
    LogSituation {
        now_ms,
        used,
        is_time: set.config().delete_when.is_at(now_ms),
        manual: false,
        log_start: set.replica.log_range().0 as u64,
        boundaries,
        everywhere: 0,
        uploaded: set.tiered.readable_in_bucket(),
    }
}

/// Returns the policy for a situation. The short local time of a set with a bucket counts only while the set is attached.
fn policy_in(set: &BrokerSet, now: &LogSituation<'_>, others: &[MemberLog]) -> RetentionPolicy {
    let mut policy = RetentionPolicy::of(&set.config());
    if now.uploaded.is_none()
        && let Some(longest) = set.tiered.retention_without_bucket(others)
    {
        let longest_ms = i64::try_from(longest.as_millis()).unwrap_or(i64::MAX);
        policy.reserved_ms = policy.reserved_ms.max(longest_ms);
    }
    policy
}

impl Retention {
    pub fn new(set: Arc<BrokerSet>, timers: Arc<Timers>, transactions: Arc<Transactions>) -> Self {
        Self {
            set,
            timers,
            transactions,
            manual: AtomicU32::new(0),
            damaged: Mutex::default(),
            majority_was_short: AtomicBool::new(false),
            hand_over_failed: Mutex::default(),
            copies: Mutex::default(),
            losses: unconsumed::Losses::default(),
        }
    }

    /// Deletes expired messages now and in the next rounds, at any hour.
    pub fn delete_expired(&self) {
        self.manual.store(MANUAL_ROUNDS, Ordering::Release);
    }

    /// One round of the leader.
    async fn lead(&self, round: Round, term: u64) {
        let (set, replica) = (&self.set, &self.set.replica);
        let start = replica.log_range().0 as u64;
        let own = ShortDisk::of(round);
        let ask = async || {
            let others = replica.member_logs().await;
            let is_short = replica.is_short_of_space();
            let by_majority = Dispensable::majority_is_short(set, own, &others);
            (others, is_short, by_majority)
        };
        let (mut others, mut is_short, mut by_majority) = ask().await;
        // Disks are measured at different moments. Two that were short one after the other can look like a majority.
        let is_new = by_majority.is_some() && !self.majority_was_short.load(Ordering::Relaxed);
        if is_new && others.iter().any(MemberLog::counts) {
            tokio::time::sleep(MEASURED_AGAIN).await;
            (others, is_short, by_majority) = ask().await;
        }
        self.majority_was_short
            .store(by_majority.is_some(), Ordering::Relaxed);
        // When a majority is short, the set makes room for all. Only a leader that refuses messages cannot wait for that.
        let needs_room = is_short && (by_majority.is_none() || replica.is_full());
        if needs_room && self.hands_over(&others).await {
            return;
        }
        // The leader's next step counts, too, or it would have to hand over whenever it is the first to take one. Not when it
        // has deleted alone before: then its step lies far ahead.
        let by_majority = by_majority.map(|proof| match start <= set.state().trim_to() {
            true => proof.with_step(own),
            false => proof,
        });
        // This deletes nothing. It tells the next leader that no silent member has that part.
        let gone = Dispensable::gone_everywhere(set, &others);
        let forced = by_majority.and_then(|proof| {
            uploaded::forced_start(set, proof.position()).map(|start| proof.at_most(start))
        });
        self.trim_the_set(round, term, &others, forced.max(gone))
            .await;
        let Some(own) = own else {
            return;
        };
        // A voter that still needs this part would get a snapshot, and lose its own older messages with it.
        let voters = others.iter().filter(|other| other.counts());
        let mut logs = voters.filter_map(|other| other.log.as_ref());
        let wanted = own.position();
        if wanted > by_majority.map_or(0, Dispensable::position)
            && wanted > set.state().trim_to()
            && logs.all(|log| log.end >= wanted)
            && let Some(position) = self.not_needed(wanted, &replica.boundaries())
        {
            self.trim_alone(own.at_most(position), round.used).await;
        }
    }

    /// Hands over to a voter with room. A failure may have delayed sends, so rounds that begin early do not repeat it.
    async fn hands_over(&self, others: &[MemberLog]) -> bool {
        let began = Instant::now();
        let pause = Duration::from_millis(self.set.config().clean_interval_ms) / 2;
        if self
            .hand_over_failed
            .lock()
            .is_some_and(|at| began - at < pause)
        {
            return false;
        }
        let outcome =
            hand_over::attempt(&self.set, others, raftmq_raft::TransferMotive::LacksSpace).await;
        *self.hand_over_failed.lock() = outcome.is_err().then_some(began);
        outcome == Ok(true)
    }

    /// Deletes expired messages on all replicas when that is due, and in any case those before `at_least`.
    async fn trim_the_set(
        &self,
        round: Round,
        term: u64,
        others: &[MemberLog],
        at_least: Option<Dispensable>,
    ) {
        let set = &self.set;
        let attachment_id = || Attachment::of(set.state()).map(|attachment| attachment.id);
        let first_id = attachment_id();
        let boundaries = set.replica.boundaries();
        let members = set.replica.role().members.len();
        let take = |rounds: u32| rounds.checked_sub(1);
        let manual = self
            .manual
            .try_update(Ordering::AcqRel, Ordering::Acquire, take);
        // Expired messages do not wait for a member that is away then. Each short replica would delete them alone, and its
        // consumers would wait for that member.
        let is_short =
            |other: &MemberLog| other.short_of_space && (other.voter || !other.member.standby);
        let any_is_short = set.replica.is_short_of_space() || others.iter().any(is_short);
        let now = LogSituation {
            manual: manual.is_ok() || any_is_short,
            // This replica's own log may begin later. The part before it expires, too.
            log_start: set.state().trim_to(),
            everywhere: match members <= 1 || any_is_short {
                true => u64::MAX,
                false => set.replica.replicated_everywhere().unwrap_or(0),
            },
            uploaded: set.tiered.trim_limit(),
            ..situation(set, &boundaries, round.used)
        };
        // Pending messages in a damaged part are lost when no replica can repair it. A set of several gives up waiting for one
        // only when its disk is nearly full.
        let damaged = set.replica.restriction().is_some();
        let for_long = self.damaged.lock().for_long(damaged, term, Instant::now());
        let policy = policy_in(set, &now, others);
        let mut at_least = at_least.filter(|proof| proof.position() > now.log_start);
        let due = match now.uploaded {
            None => Dispensable::expired(set, term, policy, &now, others),
            Some(_) => {
                self.due_in_bucket(policy, &now, others, &mut at_least)
                    .await
            }
        };
        let proof = due.max(at_least);
        let Some(proof) = proof.filter(|proof| proof.position() > now.log_start) else {
            return;
        };
        let Some(wanted) = self.not_needed(proof.position(), &boundaries) else {
            return;
        };
        let is_forced = set.config().clean_forcibly && policy.is_low(now.used);
        let no_repair = set.replica.is_beyond_repair() || for_long && is_forced;
        let deletes_lost = members <= 1 || no_repair;
        let rewritten = set.disk.rewritten_bytes();
        let position = self.move_pending(term, wanted, &now, deletes_lost).await;
        self.copies.lock().bytes += set.disk.rewritten_bytes() - rewritten;
        let Some(position) = position else {
            return;
        };
        if position <= set.state().trim_to() {
            // An earlier round has proposed it.
            return;
        }
        if now.uploaded.is_some() && attachment_id() != first_id {
            // The set has left the bucket on which this trim relies.
            return;
        }
        tracing::info!(
            position,
            used_percent = now.used,
            manual = manual.is_ok(),
            "deleting the oldest messages: the log begins at this position from now on"
        );
        let tiered_up_to = set.state().tiered_up_to();
        if now.uploaded.is_some() && position > tiered_up_to {
            tracing::error!(
                from = tiered_up_to,
                to = position,
                "messages are deleted that have not reached the tiered store"
            );
        }
        if let Some(Err(e)) = proof::trim_set(set, term, proof.at_most(position)).await {
            tracing::warn!(error = %e, position, "the oldest messages could not be deleted, trying again");
        }
    }

    /// Returns the uploaded part that has had its time on the disks. A round that must trim to `at_least` deletes no more, and
    /// less while objects are repaired.
    async fn due_in_bucket(
        &self,
        policy: RetentionPolicy,
        now: &LogSituation<'_>,
        others: &[MemberLog],
        at_least: &mut Option<Dispensable>,
    ) -> Option<Dispensable> {
        let set = &self.set;
        set.tiered.check_reported_objects(others);
        let end = set.replica.log_range().1 as u64;
        let voters = || others.iter().filter(|other| other.counts());
        let with_room = voters().filter(|other| other.log.is_some() && !other.short_of_space);
        let needs_room = voters().any(|other| other.short_of_space)
            && with_room.count() + 1 < majority_of(voters().count() + 1);
        let early = uploaded::early_start(&set.config(), now, end, needs_room);
        let wanted = policy.for_the_set(now).max(early);
        let limit = self.copies.lock().limit(wanted.unwrap_or(0), end);
        if let Some(forced) = at_least {
            let gone = Dispensable::gone_everywhere(set, others).map_or(0, Dispensable::position);
            *forced = forced.at_most(uploaded::checked_start(set, forced.position(), gone).await);
            return None;
        }
        Dispensable::in_bucket(set.tiered.verify_uploads(limit).await, now)
    }

    /// A set that follows another broker keeps what that one still has.
    fn not_needed(&self, wanted: u64, boundaries: &[TrimPoint]) -> Option<u64> {
        if !self.set.follows() {
            return Some(wanted);
        }
        let oldest = self.set.import_fact(ImportFact::OldestMs)?;
        let oldest: i64 = oldest.parse().ok()?;
        let gone = boundaries
            .iter()
            .filter(|point| point.position <= wanted && point.store_timestamp < oldest);
        gone.map(|point| point.position).max()
    }

    /// Moves the pending messages before `wanted` to the log's end. Gives back where the log can begin then: some may have to
    /// stay.
    async fn move_pending(
        &self,
        term: u64,
        wanted: u64,
        now: &LogSituation<'_>,
        deletes_lost: bool,
    ) -> Option<u64> {
        let timers = schedule::moves::move_all(&self.timers, term, wanted).await;
        if timers & transaction::moves::move_all(&self.transactions, term, wanted).await {
            return Some(wanted);
        }
        if deletes_lost {
            lost::delete(&self.timers, &self.set, term, wanted).await;
        }
        let pending = schedule::moves::first_before(&self.set, wanted).await?;
        let half = transaction::moves::first_before(&self.set, wanted).await?;
        let timers = pending.iter().map(|key| key.physical_offset as u64);
        let first = timers.chain(half).min();
        let free = now
            .boundaries
            .iter()
            .map(|point| point.position)
            .take_while(|p| *p <= wanted && first.is_none_or(|first| *p <= first));
        free.filter(|p| *p > now.log_start).last()
    }

    /// Deletes the chosen part of the log on this replica only.
    async fn trim_alone(&self, short: ShortDisk, used: f64) {
        let set = &self.set;
        let Some(position) = uploaded::start_alone(set, short.position()).await else {
            return;
        };
        // This replica may become the leader. Then it has to deliver the pending messages.
        let half = transaction::moves::first_before(set, position).await;
        let Some(pending) = schedule::moves::first_before(set, position).await else {
            return;
        };
        let mut is_clear = pending.is_empty() && half == Some(None);
        if !is_clear {
            // Its disk may be too full to store the copies. It cannot be elected before it has them.
            let others = set.replica.member_logs().await;
            is_clear = others.iter().any(|o| o.no_pending_before >= position);
        }
        if !is_clear {
            return tracing::warn!(
                pending = pending.len(),
                used_percent = used,
                "the disk is nearly full, and the oldest messages cannot be deleted: the leader first has to copy delayed or half messages to the end of the log"
            );
        }
        tracing::warn!(
            position,
            used_percent = used,
            "the disk is nearly full: this replica deletes its oldest messages, up to this position of the log"
        );
        proof::trim_replica(set, short.at_most(position));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_leader_waits_again_in_each_term() {
        let (mut log, start) = (DamagedLeader::default(), Instant::now());
        let minutes = |n: u64| start + Duration::from_secs(60 * n);
        assert!(!log.for_long(true, 1, minutes(0)));
        assert!(!log.for_long(true, 1, minutes(9)));
        assert!(log.for_long(true, 1, minutes(10)));
        assert!(!log.for_long(true, 2, minutes(11)));
        assert!(!log.for_long(false, 2, minutes(20)));
        assert!(!log.for_long(true, 2, minutes(22)));
    }
}
