//! The leader's task that runs the resend jobs of a set, one batch at a time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use raftmq_raft::ProposeError;
use tokio::time::Instant;

use super::batch::{Destination, MAX_MESSAGES};
use super::ledger::{JobState, Ledger};
use super::{Entry, Resends};
use crate::failure::{Failure, Reason};
use crate::set::blocking;
use crate::set::read::lookup::Lookup;

/// How often the leader looks for ledgers that can be deleted.
const CLEANUP: Duration = Duration::from_secs(600);
/// A job that has ended is shown for this long after its start, or while dead letters are marked, ms.
const SHOWN_MS: i64 = 24 * 3_600_000;
/// Pause after an error, and errors in a row after which a job has failed.
const PAUSE: Duration = Duration::from_secs(1);
const MAX_ERRORS: u32 = 300;
/// Topics that a job names.
const MAX_TOPICS: usize = 16;

/// When a job is due, and how many of its last batches have failed.
type Schedule = HashMap<String, (Instant, u32)>;

/// Runs the jobs while this replica leads; for the life of the set.
pub async fn run(resends: Arc<Resends>) {
    let mut role = resends.set.replica.watch_role();
    let mut schedule = Schedule::new();
    let mut cleanup = Instant::now() + CLEANUP;
    loop {
        let serving = role.borrow_and_update().serving;
        let set = resends.set.clone();
        let groups = match serving {
            true => blocking(move || Ledger::groups(&set)).await,
            false => None,
        };
        let is_cleanup = Instant::now() >= cleanup;
        if is_cleanup {
            cleanup = Instant::now() + CLEANUP;
        }
        let before = std::mem::take(&mut schedule);
        for (group, runs) in groups.unwrap_or_default() {
            if runs {
                let (due, errors) = before.get(&group).copied().unwrap_or((Instant::now(), 0));
                let next = match due <= Instant::now() {
                    true => step(&resends, &group, errors).await,
                    false => (due, errors),
                };
                schedule.insert(group, next);
            } else if is_cleanup && let Err(failure) = resends.update(&group, delete_if_old).await {
                tracing::debug!(group, ?failure, "an old resend job is not deleted yet");
            }
        }
        // A job whose start has an unknown outcome may appear without a notice.
        let doubt = (serving && *resends.in_doubt.lock().await).then(|| Instant::now() + PAUSE);
        let dues = schedule.values().map(|(due, _)| *due).chain(doubt);
        tokio::select! {
            () = tokio::time::sleep_until(dues.fold(cleanup, Instant::min)) => {}
            () = resends.started.notified() => {}
            changed = role.changed() => if changed.is_err() { return },
        }
    }
}

/// Resends one batch. Returns when the next one is due, and the errors in a row.
async fn step(resends: &Arc<Resends>, group: &str, errors: u32) -> (Instant, u32) {
    let began = Instant::now();
    let failure = match resends.update(group, next_batch).await {
        Ok((_, pause)) => return (began + pause, 0),
        Err(failure) => failure,
    };
    let (why, is_final) = match failure {
        Failure::Refused(refusal) => (refusal.remark, refusal.reason != Reason::Busy),
        Failure::Log(error @ (ProposeError::TooLarge | ProposeError::Unstorable(_))) => {
            (error.to_string(), true)
        }
        Failure::Log(error) => (error.to_string(), false),
        Failure::Unreadable(error) => (error.to_string(), false),
        Failure::Nobody(why) => (why.to_owned(), false),
        Failure::Again | Failure::NotMaster | Failure::NoLease => ("no leader".to_owned(), false),
    };
    if is_final || errors >= MAX_ERRORS {
        let error = why.clone();
        let fail = move |resends: &Resends, _: &Lookup, group: &str, mut ledger: Ledger| {
            let mut entry = Entry::default();
            if let Some(job) = ledger.job.as_mut().filter(|j| j.state == JobState::Running) {
                job.end(JobState::Failed);
                job.error = Some(error.clone());
                entry.commands.push(ledger.put(&resends.set, group));
            }
            Ok((entry, ()))
        };
        if resends.update(group, fail).await.is_ok() {
            tracing::warn!(group, why, "a job that resends dead letters has failed");
        }
    }
    (Instant::now() + PAUSE, errors.saturating_add(1))
}

/// The entry with the next copies, and the time that they take at the job's rate.
fn next_batch(
    resends: &Resends,
    lookup: &Lookup,
    group: &str,
    mut ledger: Ledger,
) -> Result<(Entry, Duration), Failure> {
    let Some(mut job) = ledger.running().cloned() else {
        // It was cancelled, or the dead letter topic was deleted.
        return delete_if_old(resends, lookup, group, ledger).map(|(entry, ())| (entry, PAUSE));
    };
    let (set, topic) = (&resends.set, job.topic.as_deref());
    let destination = Destination::new(set, &resends.clients, group, topic)?;
    let most = MAX_MESSAGES.min(job.per_second as usize);
    let batch = destination.batch(lookup, &job.pending, most)?;
    let sent = batch.copied.count();
    job.sent += sent;
    job.skipped += job.pending.remove(0..batch.next) - sent;
    job.error = batch.skip_reason.or(job.error);
    for topic in batch.topics {
        if job.topics.len() < MAX_TOPICS && !job.topics.contains(&topic) {
            job.topics.push(topic);
        }
    }
    if job.pending.is_empty() {
        job.end(JobState::Done);
    }
    let pause = Duration::from_secs(sent.unsigned_abs()) / job.per_second.max(1);
    let copied = batch.copied.iter();
    copied.for_each(|range| ledger.resent.insert(range));
    ledger.job = Some(job);
    let (messages, mut commands) = (batch.messages, batch.commands);
    commands.push(ledger.put(set, group));
    Ok((Entry { messages, commands }, pause))
}

fn delete_if_old(
    resends: &Resends,
    _: &Lookup,
    group: &str,
    ledger: Ledger,
) -> Result<(Entry, ()), Failure> {
    let since = resends.set.now_ms() - SHOWN_MS;
    let is_shown = ledger.running().is_some() || ledger.job.is_some_and(|job| job.id > since);
    let mut entry = Entry::default();
    if !is_shown && ledger.resent.is_empty() {
        entry.commands.push(Ledger::delete(group));
    }
    Ok((entry, ()))
}
