//! Raises the set's version. A new program writes data that older programs cannot read only after that.
//!
//! A new program serves a set at the set's present version, so each replica can go back to the older program. An
//! operator raises the version, or `autoFinalizeUpgrade` does. After that no older program can be a member. A
//! set begins with the newest version that all founders know: they note it in `identity`, and the leader proposes it. A
//! founder that is silent does not hold that up: it has said that it knows this version. If an older program runs there
//! meanwhile, it gets no entries.
//!
//! The leader asks all members first. It holds `Shared::changing` until the new version is committed, and so does each
//! change of the membership. So no member joins in between without being asked.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_store::Command;

use crate::error::{ChangeError, ProposeError};
use crate::members::membership::is_final;
use crate::members::secret_comments;
use crate::options::Member;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::compatibility::Compatibility;
use crate::wire::dial::ask_status;

/// Longest wait for a member's answer.
const ANSWER: Duration = Duration::from_secs(1);
/// Longest wait for the raise to be committed.
const COMMIT: Duration = Duration::from_secs(10);

/// The answer of a member.
struct Asked<'a> {
    member: &'a Member,
    /// The newest version that it knows, or why there is no response.
    newest: Result<u32, String>,
}

/// Why the set cannot be raised to `version`. `None`: every member knows that version.
fn hindrance(asked: &[Asked<'_>], version: u32) -> Option<String> {
    let reasons = asked.iter().filter_map(|Asked { member, newest }| {
        let name = &member.name;
        match newest {
            Ok(newest) if *newest >= version => None,
            Ok(newest) => Some(format!("{name} knows versions up to {newest}")),
            Err(error) => Some(format!("{name} does not answer ({error})")),
        }
    });
    let reasons: Vec<String> = reasons.collect();
    (!reasons.is_empty()).then(|| {
        format!(
            "the set cannot be raised to version {version}: {}",
            reasons.join("; ")
        )
    })
}

async fn ask_all<'a>(shared: &Shared, call: &Call, members: &'a [Member]) -> Vec<Asked<'a>> {
    let ask = members.iter().map(|member| async move {
        if member.node_id == call.from {
            let newest = Ok(shared.compatibility.newest);
            return Asked { member, newest };
        }
        let (net, addr) = (&shared.environment.net, &member.peer_addr);
        let newest = match ask_status(net, addr, member.node_id, call, ANSWER).await {
            Ok(status) => Ok(Compatibility::told(status.about).newest),
            Err(error) => Err(error.message().to_owned()),
        };
        Asked { member, newest }
    });
    join_all(ask).await
}

/// Raises the set to the newest version that this program knows. All members and learners have to answer and know it.
///
/// It also ends the use of [comments as secrets](secret_comments).
///
/// # Errors
/// As [`ChangeError`] says; a refusal names the members in the way.
pub async fn finalize(shared: &Arc<Shared>) -> Result<(), ChangeError> {
    // Each change of the membership holds this lock, so no member joins without being asked.
    let _one_at_a_time = shared.changing.lock().await;
    let (_, call) = shared.leading()?;
    let role = shared.role.borrow().clone();
    let files = secret_comments::can_end(shared, &call, &role).await?;
    raise(shared, shared.compatibility.newest).await?;
    secret_comments::end(shared, &role, &files).await
}

/// Does what the leader has to do by itself: it raises a new set to its founders' version, or finalizes if the settings say so.
///
/// # Errors
/// As those of [`finalize`].
pub async fn automatic(shared: &Arc<Shared>) -> Result<(), ChangeError> {
    match founded_for(shared) {
        founded if founded > shared.store.state.set_version() => raise_to(shared, founded).await,
        _ => finalize(shared).await,
    }
}

/// Whether [`automatic`] has anything to do.
pub fn is_due(shared: &Shared) -> bool {
    let finalizes = shared.policy.read().auto_finalize;
    wanted(shared).is_some() || finalizes && secret_comments::are_pending(shared)
}

/// Raises the set to a version that this program knows.
///
/// # Errors
/// As those of [`finalize`].
pub async fn raise_to(shared: &Arc<Shared>, version: u32) -> Result<(), ChangeError> {
    // Each change of the membership holds this lock, so the membership cannot change before the append. The entry is
    // bound to the term, so another leader cannot change it either.
    let _one_at_a_time = shared.changing.lock().await;
    raise(shared, version).await
}

/// As [`raise_to`], for a caller that holds `Shared::changing`.
async fn raise(shared: &Arc<Shared>, version: u32) -> Result<(), ChangeError> {
    let (raft, call) = shared.leading()?;
    if shared.store.state.set_version() >= version {
        return Ok(());
    }
    let role = shared.role.borrow().clone();
    if !is_final(shared, &raft, &role) {
        return Err(ChangeError::Busy);
    }
    let mut asked = ask_all(shared, &call, &role.members).await;
    asked.retain(|a| a.newest.is_ok() || !knew_when_founded(shared, a.member.node_id, version));
    if let Some(why) = hindrance(&asked, version) {
        return Err(ChangeError::Refused(why));
    }
    if !is_final(shared, &raft, &role) {
        return Err(ChangeError::Busy);
    }
    shared.proposed_version.fetch_max(version, Ordering::SeqCst);
    let raised = shared.decide(Command::SetVersion { version }, role.term, COMMIT);
    match raised.await {
        Ok(()) if founded_for(shared) >= version => {
            tracing::info!(version, "the set begins with this version");
            Ok(())
        }
        Ok(()) => {
            tracing::warn!(
                version,
                "the set's version is raised: no older program can be a member any more"
            );
            Ok(())
        }
        Err(ProposeError::WrongTerm) => Err(ChangeError::NoLeader),
        Err(error) => Err(ChangeError::Unknown(error.to_string())),
    }
}

/// The version to which the leader raises the set by itself: the newest that all founders knew, and then the newest of this
/// program if the settings say so.
pub fn wanted(shared: &Shared) -> Option<u32> {
    let now = shared.store.state.set_version();
    let (founded, newest) = (founded_for(shared), shared.compatibility.newest);
    if founded > now {
        return Some(founded);
    }
    (newest > now && shared.policy.read().auto_finalize).then_some(newest)
}

/// Checks that the set has the version that a kind of member, such as `slave`, needs.
///
/// # Errors
/// A refusal, or [`ChangeError::Busy`] while the set is about to get the version.
pub fn require(shared: &Shared, kind: &str, needed: u32) -> Result<(), ChangeError> {
    let (set, now) = (&shared.options.set, shared.store.state.set_version());
    if now >= needed {
        return Ok(());
    }
    match wanted(shared) {
        Some(next) if next >= needed => Err(ChangeError::Busy),
        _ => Err(ChangeError::Refused(format!(
            "the set is at version {now}, and a {kind} needs version {needed}: upgrade all its members, and run `mqadmin \
             finalizeUpgrade -b {set}`"
        ))),
    }
}

/// The newest version that all founders knew.
fn founded_for(shared: &Shared) -> u32 {
    let identity = shared.identity.lock();
    identity.membership.as_ref().map_or(0, |m| m.version)
}

/// Whether a member said at the founding that it knows this version.
fn knew_when_founded(shared: &Shared, node_id: u64, version: u32) -> bool {
    let identity = shared.identity.lock();
    let belongs = identity.membership.as_ref();
    belongs.is_some_and(|m| m.version >= version && m.founders.iter().any(|f| f.0 == node_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_that_is_silent_or_old_is_named() {
        let member = |name: &str| Member {
            name: name.into(),
            ..Member::default()
        };
        let (a, b, c) = (member("n0"), member("n1"), member("n2"));
        let asked = |newest: [Result<u32, String>; 3]| {
            let members = [&a, &b, &c].into_iter().zip(newest);
            let asked: Vec<_> = members
                .map(|(member, newest)| Asked { member, newest })
                .collect();
            hindrance(&asked, 2)
        };
        assert_eq!(asked([Ok(2), Ok(3), Ok(2)]), None);
        assert_eq!(
            asked([Ok(2), Ok(0), Err("timed out".into())]).as_deref(),
            Some(
                "the set cannot be raised to version 2: n1 knows versions up to 0; n2 does not answer (timed out)"
            )
        );
    }
}
