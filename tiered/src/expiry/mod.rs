//! The leader lets messages expire by topic, in two steps.
//!
//! 1. It raises the first offsets of queues past their expired messages, by the agreed time ([`offsets`]). That hides them
//!    on every replica, whether they are local or in the bucket.
//! 2. It drops the data objects that hold no message at or after a first offset ([`objects`]). [`crate::deletion`] deletes
//!    them later.
//!
//! The second step looks at offsets and not at times. So a changed retention needs no work of its own, and no offset that a
//! consumer can ask for loses its object.
//!
//! Delayed and half messages do not expire. Their retention begins when they are stored in their topic. A message that a
//! consumer has taken by POP expires like any other, because a consumer could otherwise keep it for years.
//!
//! A restored set expires nothing for the deletion delay. The operator can change a retention only while the set runs, and
//! the messages for which it was restored may be older than their retention by now.

mod objects;
mod offsets;

use std::sync::Arc;

use crate::attachment::Report;
use crate::cold_index::ReadError;
use crate::retention::{ExpiryStatus, Retention, RetentionRules};
use crate::rounds::{in_background, note_error, pause};
use crate::set::{TieredSet, Writer};

impl TieredSet {
    /// Returns the state of expiry for operators.
    pub fn expiry_status(&self) -> ExpiryStatus {
        self.expiry.lock().clone()
    }
}

/// The input and the outcome of one round.
struct Round {
    set: Arc<TieredSet>,
    writer: Writer,
    /// The applied position before anything else was read.
    as_of: u64,
    rules: Arc<RetentionRules>,
    now_ms: i64,
    /// A limit has left work for the next round.
    has_more: bool,
    /// The bucket has failed, so this round sends no further request.
    is_bucket_down: bool,
    /// The first error that did not end the round.
    error: Option<String>,
}

impl Round {
    fn note(&mut self, error: &ReadError) {
        self.is_bucket_down |= !error.is_of_object;
        self.error.get_or_insert_with(|| error.text.clone());
    }
}

/// The knowledge that spares a leader reads. The next leader gains it again.
#[derive(Default)]
struct Memory {
    term: u64,
    oldest: offsets::OldestTimes,
    witnesses: objects::Witnesses,
}

/// Runs on every replica, and acts while it leads.
pub async fn run(set: Arc<TieredSet>) {
    let mut memory = Memory::default();
    loop {
        let Some(writer) = set.writer() else {
            memory = Memory::default();
            {
                let mut status = set.expiry.lock();
                (status.error, status.settings_differ) = (None, false);
                status.silent_replicas.clear();
            }
            pause(&set, true).await;
            continue;
        };
        if memory.term != writer.term {
            memory = Memory {
                term: writer.term,
                ..Memory::default()
            };
        }
        let (has_more, error) = match round(&set, writer, &mut memory).await {
            Ok(outcome) => outcome,
            Err(error) => (false, Some(error)),
        };
        {
            let mut status = set.expiry.lock();
            status.rounds += 1;
            status.failures += u64::from(error.is_some());
            note_error("the expiry of messages", &mut status.error, error);
        }
        pause(&set, has_more).await;
    }
}

/// Returns whether work is left, and the first error that did not end the round.
async fn round(
    set: &Arc<TieredSet>,
    writer: Writer,
    memory: &mut Memory,
) -> Result<(bool, Option<String>), String> {
    agree_on_retention(set, writer.term).await?;
    if !set.may_expire() {
        return Ok((false, None));
    }
    let mut round = Round {
        as_of: set.replica.sealed_log().applied,
        rules: Arc::new(read_rules(set).await?),
        now_ms: set.replica.expiry_ms(),
        set: set.clone(),
        writer,
        has_more: false,
        is_bucket_down: false,
        error: None,
    };
    offsets::raise(&mut round, &mut memory.oldest).await?;
    objects::drop_expired(&mut round, &mut memory.witnesses).await?;
    Ok((round.has_more && !round.is_bucket_down, round.error))
}

async fn read_rules(set: &Arc<TieredSet>) -> Result<RetentionRules, String> {
    let set = set.clone();
    in_background(move || set.retention_rules()).await
}

/// Asks the other replicas for their settings, and stores the result if it has changed.
async fn agree_on_retention(set: &TieredSet, term: u64) -> Result<(), String> {
    let (others, role) = (set.replica.member_logs().await, set.replica.role());
    let (members, mut reports) = (
        Vec::from_iter(role.copies()),
        set.reported_retentions(&role, &others),
    );
    {
        let mut status = set.expiry.lock();
        let silent = members.iter().zip(&reports).filter(|(_, r)| r.is_none());
        status.silent_replicas = silent.map(|(member, _)| member.name.clone()).collect();
        let own = set.report().retention;
        status.settings_differ = reports.iter().any(|r| r.is_some() && *r != own);
    }
    // After a failback, only the standby may have the set's usual settings. Nothing waits for a silent one.
    let standbys = others.iter().filter(|other| role.is_standby(&other.member));
    let of_standbys = standbys.filter_map(|other| Report::of(other)?.retention);
    reports.extend(of_standbys.map(Some));
    let stored = Retention::stored(set.replica.state());
    let agreed = set.agreed_retention(&reports);
    if let Some(agreed) = agreed.filter(|agreed| Some(*agreed) != stored) {
        let proposed = set.propose(term, vec![agreed.command()]).await;
        proposed.map_err(|error| format!("cannot store the retention in the log: {error}"))?;
        tracing::info!(?agreed, "the replicas have agreed on the retention");
    }
    Ok(())
}

/// Returns the time before which messages with this retention have expired.
fn expired_before(now_ms: i64, retention: std::time::Duration) -> i64 {
    now_ms.saturating_sub(i64::try_from(retention.as_millis()).unwrap_or(i64::MAX))
}
