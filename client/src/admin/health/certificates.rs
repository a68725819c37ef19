//! Certificates that clients reject, or soon will.

use std::collections::BTreeMap;

use raftmq_remoting::body::{RaftStatus, Sickness};

use super::{Finding, IT, Level};

const DAY_SECONDS: i64 = 86_400;
/// The alert has the same limit.
const WARN_DAYS: i64 = 14;

pub(super) fn findings(set: &RaftStatus, views: &BTreeMap<u64, Sickness>) -> Vec<Finding> {
    let findings = set.replicas.iter().filter_map(|replica| {
        let days = views
            .get(&replica.node_id)?
            .certificate_seconds_left?
            .div_euclid(DAY_SECONDS)
            + 1;
        let (level, code, state) = match days {
            ..=0 => (Level::Fail, "certificateExpired", "has expired".to_owned()),
            1 => (
                Level::Warn,
                "certificateExpires",
                "expires within a day".to_owned(),
            ),
            2..=WARN_DAYS => (
                Level::Warn,
                "certificateExpires",
                format!("expires within {days} days"),
            ),
            _ => return None,
        };
        let host = replica.peer_addr.rsplit_once(':').unwrap_or_default().0;
        let finding = Finding {
            machine: Some((replica.name.clone(), host.to_owned())),
            ..Finding::new(
                level,
                "certificate",
                format!("{IT}: its TLS certificate {state}; renew the file on {host}"),
            )
        };
        Some(finding.code(code).arg("days", days))
    });
    findings.collect()
}
