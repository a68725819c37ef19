//! Certificates that clients reject, or soon will.

use std::collections::BTreeMap;

use raftmq_remoting::body::{RaftStatus, Sickness};

use super::{Finding, IT, Level};

const DAY_SECONDS: i64 = 86_400;
/// The alert has the same limit.
const WARN_DAYS: i64 = 14;

pub(super) fn findings(set: &RaftStatus, views: &BTreeMap<u64, Sickness>) -> Vec<Finding> {
    let of_replicas = set.replicas.iter().filter_map(|replica| {
        expiry(
            &replica.name,
            &replica.peer_addr,
            views.get(&replica.node_id)?.certificate_seconds_left?,
        )
    });
    let name_servers = views
        .get(&set.leader_id)
        .into_iter()
        .flat_map(|view| &view.name_server_certificates);
    let of_name_servers =
        name_servers.filter_map(|(addr, left)| expiry(&format!("name server {addr}"), addr, *left));
    of_replicas.chain(of_name_servers).collect()
}

fn expiry(name: &str, addr: &str, seconds_left: i64) -> Option<Finding> {
    let days = seconds_left.div_euclid(DAY_SECONDS) + 1;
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
    let host = addr.rsplit_once(':').unwrap_or_default().0;
    let text = format!("{IT}: its TLS certificate {state}; renew the file on {host}");
    let finding = Finding {
        machine: Some((name.to_owned(), host.to_owned())),
        ..Finding::new(level, "certificate", text)
    };
    Some(finding.code(code).arg("days", days))
}
