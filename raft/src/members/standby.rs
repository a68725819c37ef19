//! A standby is a learner at a second site. It never gets a vote, and neither a send nor a trim waits for it.
//!
//! An operator can promote it when the first site is lost (`replica/succession.rs`). It is then the only voter of a new
//! generation, and stays marked as a standby. So it gives its vote up again when enough other replicas have joined
//! ([`automatic_changes`](super::automatic_changes)), and the cluster returns to its old layout without another copy.

use std::sync::Arc;
use std::time::Duration;

use raftmq_store::version;

use crate::environment::blocking;
use crate::error::ChangeError;
use crate::identity::CATCHING_UP;
use crate::members::upgrade;
use crate::options::Member;
use crate::shared::{Shared, Stall};

/// A standby with a longer lag is catching up, and not merely a few entries behind.
pub const FAR_BEHIND: Duration = Duration::from_secs(5);
/// The time between two checks of the lag.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// Why a set cannot have both. A pair waits for each of its learners.
pub const NOT_WITH_SLAVES: &str =
    "a set cannot have both a standby and replicas with brokerRole=SLAVE";

/// Checks that the set can have a standby.
///
/// # Errors
/// A refusal, or [`ChangeError::Busy`] while the set is about to get the version.
pub fn check(shared: &Shared) -> Result<(), ChangeError> {
    if shared.role.borrow().has_slaves() {
        return Err(ChangeError::Refused(NOT_WITH_SLAVES.to_owned()));
    }
    upgrade::require(shared, "standby", version::STANDBY)
}

/// Whether this standby was still catching up when it last heard a leader.
pub fn was_far_behind(shared: &Shared) -> bool {
    let marker = shared.options.store_dir.join(CATCHING_UP);
    let fs = &shared.environment.storage.fs;
    fs.has_marker(&marker)
}

/// Keeps the file [`CATCHING_UP`] up to date for the life of a standby. It is a file, because the event that takes the first site
/// may restart the standby, too.
pub async fn note_lag(shared: Arc<Shared>) {
    let mut noted = None;
    loop {
        // Without a leader the lag only seems to grow.
        let is_current = shared
            .eligibility
            .has_heard_leader(shared.options.election_max);
        let is_behind = shared.lag.own().is_none_or(|lag| lag > FAR_BEHIND);
        if is_current && !shared.eligibility.is_stopping() && noted != Some(is_behind) {
            let shared = shared.clone();
            let written = blocking::run(move || write_marker(&shared, is_behind)).await;
            noted = matches!(written, Ok(Ok(()))).then_some(is_behind);
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Makes a later promotion of this stopping standby need the operator's consent to a loss.
pub async fn mark_far_behind(shared: &Arc<Shared>) {
    shared.eligibility.set_stopping();
    let shared = shared.clone();
    // A full disk may be the reason for the stop.
    let _ = blocking::run(move || write_marker(&shared, true)).await;
}

/// Records why this standby could not compare its log with the leader's, and logs each new cause.
pub fn note_stall(shared: &Shared, cause: String) {
    let (last, now_ms) = (shared.store.log.bounds().1, shared.time.now_ms());
    let mut stall = shared.divergence.stall.lock();
    let earlier = stall.take().filter(|one| one.last == last);
    if earlier.as_ref().is_none_or(|one| one.cause != cause) {
        tracing::info!(
            cause,
            "this standby cannot compare its log with the leader's yet"
        );
    }
    let since_ms = earlier.map_or(now_ms, |one| one.since_ms);
    *stall = Some(Stall {
        last,
        since_ms,
        cause,
    });
}

/// Describes a stall that has lasted longer than a fail-over does.
pub fn why_stalled(shared: &Shared) -> Option<String> {
    let (last, now_ms) = (shared.store.log.bounds().1, shared.time.now_ms());
    let stall = shared.divergence.stall.lock();
    let stall = stall.as_ref().filter(|one| one.last == last)?;
    (now_ms - stall.since_ms > FAR_BEHIND.as_millis() as i64).then(|| {
        format!(
            "it copies nothing until it has compared its log with the leader's, and {}",
            stall.cause
        )
    })
}

fn write_marker(shared: &Shared, is_behind: bool) -> std::io::Result<()> {
    let (fs, dir) = (&shared.environment.storage.fs, &shared.options.store_dir);
    let marker = dir.join(CATCHING_UP);
    match is_behind {
        true => fs.replace(&marker, b"this standby lacks committed messages\n"),
        false if fs.exists(&marker) => fs.remove_file(&marker).and_then(|()| fs.sync_dir(dir)),
        false => Ok(()),
    }
}

/// Whether the membership has to follow a change of this replica's `raftStandby`.
pub fn has_new_setting(shared: &Shared, me: &Member) -> bool {
    me.standby != shared.options.policy.standby && (me.standby || check(shared).is_ok())
}
