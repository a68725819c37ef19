//! Checks of transactions: the leader asks producers about those that have not ended. After `transactionCheckMax` checks it
//! ends a transaction by itself ([`super::patience`]).

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use raftmq_raft::ProposeError;
use raftmq_remoting::message::{
    NewMessage, StoredRecord, offset_msg_id, perm, properties as prop, stamp,
};
use raftmq_store::commitlog::CLOCK_WAS_AHEAD_MS;
use raftmq_store::{Command, PendingTransaction};

use super::patience::{Patience, Round, Step};
use super::{BATCH, TransactionClaim, Transactions, claim, target, with_checks};
use crate::clients::line::{HalfMessage, Line, Notice};
use crate::message::copy;
use crate::names;
use crate::set::read::timed_reads::is_hang;
use crate::set::topics::creation::plain_topic;
use crate::set::topics::new_queues;
use crate::set::write::entry_room::EntryRoom;
use crate::set::{BrokerSet, blocking, settings};

/// Longest sleep, because the interval may be made shorter meanwhile.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// How long a batch of checks waits for its producers to read, and the pause between two attempts.
const MAX_CONGESTION: Duration = Duration::from_secs(5);
const CONGESTION_POLL: Duration = Duration::from_millis(5);

/// The sets of a cluster begin their rounds in turn, within a tenth of the interval. Java's gRPC client blocks a thread for each
/// set that asks, and hangs for good when all its threads are blocked.
const TURNS: u64 = 8;

/// The time until the turn of the set with this rank. It begins at once in the first half of its turn.
fn until_turn(now_ms: u64, rank: u64, interval_ms: u64) -> Duration {
    let turn = (interval_ms / 10 / TURNS).clamp(1, 500);
    let cycle = turn * TURNS;
    let since = (now_ms % cycle + cycle - rank % TURNS * turn) % cycle;
    Duration::from_millis(if since <= turn / 2 { 0 } else { cycle - since })
}

/// Checks transactions while this replica leads; for the life of the broker.
pub async fn run(of: Arc<Transactions>) {
    let mut last = Instant::now();
    let mut patience = Arc::new(Patience::new(0, last));
    loop {
        let interval = Duration::from_millis(of.set.config().transaction_check_interval_ms);
        let wait = interval.saturating_sub(last.elapsed());
        tokio::time::sleep(wait.min(MAX_SLEEP)).await;
        if of.set.replacement.is_replaced() || of.set.replica.lacks_next_segment() {
            // The producers' responses may be refused. Afterwards they need time to find this leader, as in a new term.
            last = Instant::now();
            patience = Arc::new(Patience::new(0, last));
            continue;
        }
        let role = of.set.replica.role();
        let is_new_term = role.serving && role.term != patience.term;
        if is_new_term {
            patience = Arc::new(Patience::new(role.term, Instant::now()));
        }
        let found =
            patience.take_found(|(group, topic)| of.clients.a_producer(group, topic).is_some());
        let kind = if last.elapsed() >= interval {
            Round::Regular
        } else if is_new_term {
            Round::First
        } else if !found.is_empty() {
            Round::Of(found)
        } else {
            continue;
        };
        let (now_ms, rank) = (of.set.now_ms() as u64, settings::rank(&of.set).unwrap_or(0));
        tokio::time::sleep(until_turn(now_ms, rank as u64, interval.as_millis() as u64)).await;
        if matches!(kind, Round::Regular) {
            last = Instant::now();
        }
        let role = of.set.replica.role();
        if role.serving && role.term == patience.term {
            round(&of, &patience, Arc::new(kind)).await;
        }
    }
}

/// Checks every pending transaction once.
async fn round(of: &Arc<Transactions>, patience: &Arc<Patience>, kind: Arc<Round>) {
    let mut from = 0;
    if !settle(of, patience.term).await {
        return;
    }
    let is_regular = matches!(*kind, Round::Regular);
    if is_regular {
        patience.begin_round();
    }
    loop {
        let (shared, own, kind) = (of.clone(), patience.clone(), kind.clone());
        let read = move || CheckBatch::read(&shared, &own, &kind, from);
        let Some(batch) = blocking(read).await else {
            return;
        };
        let Some(next) = batch.next else { return };
        from = next;
        let checked = batch.checked.clone();
        if !batch.claims.is_empty() && !check(of, patience.term, batch).await {
            return;
        }
        // The producer has a whole interval to respond to its last check.
        if is_regular {
            patience.note_checks(&checked, of.set.config().transaction_check_max);
        }
    }
}

/// Releases transactions whose end or check had no known outcome. When a later entry is applied, the state holds the outcome.
/// False: no later entry could be applied.
async fn settle(of: &Arc<Transactions>, term: u64) -> bool {
    let unknown = match of.claimed.lock().enter(term) {
        Some(claimed) => Vec::from_iter(claimed.unknown.iter().copied()),
        None => return false,
    };
    if unknown.is_empty() {
        return true;
    }
    let nothing = Command::TransactionChecked {
        pending: Vec::new(),
    };
    let proposal = of.set.entry(term, Vec::new(), vec![nothing]);
    let settled = matches!(of.set.proposed(proposal).await, Some(Ok(_)));
    if settled && let Some(claimed) = of.claimed.lock().enter(term) {
        claimed.release(&unknown);
    }
    settled
}

/// Pending transactions that are checked together.
#[derive(Default)]
struct CheckBatch {
    /// Where the next batch begins; None: there is none.
    next: Option<i64>,
    claims: Vec<TransactionClaim>,
    /// With this check counted.
    checked: Vec<PendingTransaction>,
    questions: Vec<(Arc<dyn Line>, Notice)>,
    /// Checked often enough. They end, and their messages go to TRANS_CHECK_MAX_TIME_TOPIC. Those of deleted topics only end.
    given_up: Vec<i64>,
    messages: Vec<NewMessage>,
}

impl CheckBatch {
    fn read(of: &Arc<Transactions>, patience: &Patience, kind: &Round, from: i64) -> Self {
        let mut batch = Self::default();
        let found = match of.set.state().transactions(from, BATCH) {
            Ok(found) => found,
            Err(e) => {
                tracing::error!(error = %e, "pending transactions cannot be read");
                return batch;
            }
        };
        let mut room = EntryRoom::new(&of.set);
        for PendingTransaction { position, .. } in found {
            batch.next = Some(position + 1);
            let Some((claim, pending)) = claim(of, patience.term, position) else {
                continue;
            };
            match of.set.timed_record_at(position) {
                Ok(bytes) if room.take(bytes.len()) => {
                    batch.add(of, (patience, kind), (pending, bytes), claim);
                }
                Ok(_) => {
                    batch.next = Some(position);
                    break;
                }
                Err(e) if is_hang(&e) => {}
                Err(e) => tracing::error!(position, error = %e, "a half message cannot be read"),
            }
        }
        batch
    }

    /// Adds a transaction with its half message, if a check is due.
    fn add(
        &mut self,
        of: &Transactions,
        (patience, kind): (&Patience, &Round),
        (pending, bytes): (PendingTransaction, Bytes),
        claim: TransactionClaim,
    ) {
        let position = pending.position;
        let Ok(record) = StoredRecord::parse(&bytes) else {
            tracing::error!(position, "a half message cannot be decoded");
            return;
        };
        if of.set.state().predates_deletion(&record) {
            self.claims.push(claim);
            return self.given_up.push(position);
        }
        let config = of.set.config();
        let immune = record
            .property(prop::CHECK_IMMUNITY_TIME_IN_SECONDS)
            .and_then(|s| s.parse::<i64>().ok())
            .filter(|seconds| *seconds >= 0)
            .map_or(config.transaction_timeout_ms as i64, |s| {
                s.saturating_mul(1000)
            });
        // It has to be checked before its part of the log is deleted.
        let kept_ms = match of.set.tiered.is_attached() {
            true => of.set.tiered.settings().default_retention().as_millis() as i64,
            false => i64::from(config.file_reserved_hours) * 3_600_000,
        };
        let immune = immune.min((kept_ms / 2).max(config.transaction_timeout_ms as i64));
        // A half message from the future was stored while the clock was ahead. Its age is unknown, so it is checked.
        let age = of.set.now_ms().saturating_sub(pending.since_ms);
        if (-CLOCK_WAS_AHEAD_MS..immune).contains(&age) {
            return;
        }
        let group = record.property(prop::PGROUP).unwrap_or_default();
        let topic = target(&record).map_or("", |(topic, _)| topic);
        let producer = of.clients.a_producer(group, topic);
        let max_checks = config.transaction_check_max;
        if producer.is_none() {
            patience.note_missing(group, topic);
        }
        let step = match kind {
            Round::Regular => {
                patience.step(&pending, max_checks, producer.is_some(), Instant::now())
            }
            Round::Of(found) if !found.contains(&(group.into(), topic.into())) => Step::Wait,
            Round::First | Round::Of(_) if producer.is_some() => Step::Check,
            Round::First | Round::Of(_) => Step::Wait,
        };
        if step == Step::Wait {
            return;
        }
        self.claims.push(claim);
        if step == Step::GiveUp {
            tracing::warn!(
                position,
                checks = pending.checks,
                "a transaction is ended after its last check, and its message goes to TRANS_CHECK_MAX_TIME_TOPIC"
            );
            let properties = with_checks(&bytes.slice_ref(record.properties()), pending.checks);
            let target = (names::CHECK_MAX_TIME_TOPIC, 0);
            self.messages
                .push(copy(of.set.store_host, &bytes, &record, target, properties));
            self.given_up.push(position);
            return;
        }
        let checks = match kind {
            Round::Regular => pending.checks.saturating_add(1),
            Round::First | Round::Of(_) => pending.checks.max(1),
        };
        self.checked.push(PendingTransaction { checks, ..pending });
        if let (Some(line), Some(question)) = (producer, question(&of.set, &bytes, &record, checks))
        {
            self.questions.push((line, question));
            return;
        }
        tracing::debug!(
            position,
            group,
            "no producer of this group is connected that could be asked about a transaction"
        );
    }
}

/// The question to a producer about a half message.
fn question(
    set: &BrokerSet,
    bytes: &Bytes,
    record: &StoredRecord<'_>,
    checks: u32,
) -> Option<Notice> {
    let (topic, queue) = target(record)?;
    let properties = with_checks(&bytes.slice_ref(record.properties()), checks);
    let message = copy(set.store_host, bytes, record, (topic, queue), properties);
    let mut body = BytesMut::with_capacity(message.encoded_len());
    message.try_encode_into(&mut body).ok()?;
    let (offset, position) = (record.queue_offset(), record.physical_offset());
    stamp(&mut body, offset, position, record.store_timestamp());
    Some(Notice::CheckTransaction(HalfMessage {
        topic: topic.to_owned(),
        record: body.freeze(),
        queue_offset: offset,
        position,
        unique_id: record.property(prop::UNIQ_KEY).map(str::to_owned),
        offset_id: offset_msg_id(record.store_host(), position),
    }))
}

/// Counts the checks, then asks the producers. False: the round should end.
async fn check(of: &Arc<Transactions>, term: u64, batch: CheckBatch) -> bool {
    let CheckBatch {
        mut claims,
        checked,
        questions,
        given_up,
        messages,
        ..
    } = batch;
    let mut commands = vec![Command::TransactionChecked { pending: checked }];
    if !given_up.is_empty() {
        if !messages.is_empty() && of.set.state().topic(names::CHECK_MAX_TIME_TOPIC).is_none() {
            let config = plain_topic(names::CHECK_MAX_TIME_TOPIC, 1, perm::READ | perm::WRITE);
            commands.extend(new_queues::within_entry(&of.set, config));
        }
        commands.push(Command::TransactionDone {
            positions: given_up,
        });
    }
    let outcome = of
        .set
        .proposed(of.set.entry(term, messages, commands))
        .await;
    match outcome {
        Some(Ok(_)) => {
            drop(claims);
            send_checks(questions).await;
            true
        }
        Some(Err(ProposeError::Unknown)) | None => {
            claims.iter_mut().for_each(|claim| claim.stays = true);
            false
        }
        Some(Err(e)) => {
            tracing::debug!(error = %e, "transactions were not checked, trying again");
            false
        }
    }
}

/// Waits for congested connections. The checks are counted, so dropping them would give transactions up unasked.
async fn send_checks(mut checks: Vec<(Arc<dyn Line>, Notice)>) {
    let began = Instant::now();
    loop {
        for (line, check) in checks.extract_if(.., |(line, _)| !line.is_congested()) {
            line.tell(&check);
        }
        if checks.is_empty() {
            return;
        }
        if began.elapsed() > MAX_CONGESTION {
            let count = checks.len();
            tracing::warn!(count, "producers do not read their transaction checks");
            return;
        }
        tokio::time::sleep(CONGESTION_POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_that_are_due_together_ask_one_after_the_other() {
        for now in (1_000_000..1_003_000).step_by(7) {
            let begins = |rank| until_turn(now, rank, 30_000).as_millis();
            let mut all = [0, 1, 2].map(begins);
            all.sort();
            assert!(all[1] - all[0] > 180 && all[2] - all[1] > 180, "{all:?}");
            assert!(all[2] < 3_000, "{all:?}");
        }
    }
}
