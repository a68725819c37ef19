//! A standby is a learner at a second site. It never gets a vote, and neither a send nor a trim waits for it.
//!
//! An operator can promote it when the first site is lost (`replica/succession.rs`). It is then the only voter of a new
//! generation, and stays marked as a standby. So it gives its vote up again when enough other replicas have joined
//! ([`automatic_changes`](super::automatic_changes)), and the cluster returns to its old layout without another copy.

use raftmq_store::version;

use crate::error::ChangeError;
use crate::members::upgrade;
use crate::options::Member;
use crate::shared::Shared;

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
    let now = shared.store.state.set_version();
    if now >= version::STANDBY {
        return Ok(());
    }
    match upgrade::wanted(shared) {
        Some(next) if next >= version::STANDBY => Err(ChangeError::Busy),
        _ => Err(ChangeError::Refused(too_old(&shared.options.set, now))),
    }
}

/// Explains why no standby can join a set at this version.
pub fn too_old(set: &str, version: u32) -> String {
    format!(
        "the set is at version {version}, and a standby needs version {}: upgrade all its members, and run `mqadmin \
         finalizeUpgrade -b {set}`",
        version::STANDBY
    )
}

/// Whether the membership has to follow a change of this replica's `raftStandby`.
pub fn has_new_setting(shared: &Shared, me: &Member) -> bool {
    me.standby != shared.options.policy.standby && (me.standby || check(shared).is_ok())
}
