//! The latest records of the audit.

use super::views::question::question;
use super::views::values::{Big, answers};
use crate::access::Access;

question! {
    /// The latest records of this replica, the newest first.
    "audit": AskAudit {} -> Vec<AuditView>
}

answers! {
    /// A refused request, or a permitted change.
    pub struct AuditView {
        at: Big,
        set: String,
        user: Option<String>,
        from: String,
        request: String,
        /// `allowed` or `refused`.
        decision: String,
        about: String,
    }
}

/// See [`AskAudit`].
pub fn latest(access: &Access, set: &str) -> Vec<AuditView> {
    let all = access.audit.latest();
    let view = |one: &crate::access::audit::Record| AuditView {
        at: Big(one.time),
        set: set.to_owned(),
        user: one.user.clone(),
        from: one.from.to_string(),
        request: one.request.clone(),
        decision: one.decision.to_owned(),
        about: one.about.clone(),
    };
    all.iter().map(view).collect()
}
