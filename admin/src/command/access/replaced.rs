//! A policy replaces the user's older one for the same resource. This says what is lost by that.

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{AclInfo, PolicyEntryInfo};

use crate::sets::told;

/// Adds policies at one set, and names on stderr what they have removed.
///
/// # Errors
/// The set refuses or cannot be reached.
pub async fn put_policies(admin: &Admin, addr: &str, new: &AclInfo) -> Result<(), ClientError> {
    let subject = new.subject.as_deref().unwrap_or_default();
    let old = admin.policies_at(addr, subject).await;
    admin.put_policies_at(addr, new).await?;
    match old {
        Ok(old) => {
            for loss in old.iter().flat_map(|old| losses(old, new)) {
                eprintln!("mqadmin: {addr}: {loss}");
            }
        }
        Err(error) => eprintln!(
            "mqadmin: {addr}: older policies of {subject} for these resources were replaced unread: {}",
            told(&error)
        ),
    }
    Ok(())
}

/// The entries with what identifies them: the type of their policy, and their resource as a broker compares it.
fn entries(info: &AclInfo) -> impl Iterator<Item = ([String; 3], &PolicyEntryInfo)> {
    info.policies.iter().flat_map(|policy| {
        let policy_type = policy.policy_type.as_deref().unwrap_or("Custom");
        policy.entries.iter().map(move |entry| {
            let resource = entry.resource.as_deref().unwrap_or_default();
            let (kind, name) = resource.split_once(':').unwrap_or(("Any", resource));
            let key = [
                policy_type.to_lowercase(),
                kind.to_lowercase(),
                name.to_owned(),
            ];
            (key, entry)
        })
    })
}

fn losses(old: &AclInfo, new: &AclInfo) -> Vec<String> {
    let subject = new.subject.as_deref().unwrap_or_default();
    let loss = |(key, old): ([String; 3], &PolicyEntryInfo)| {
        let (_, new) = entries(new).find(|(other, _)| *other == key)?;
        let decision = |entry: &PolicyEntryInfo| entry.decision.as_deref().map(str::to_lowercase);
        let has_all_sources = match old.source_ips.is_empty() {
            true => new.source_ips.is_empty(),
            false => old.source_ips.iter().all(|ip| new.source_ips.contains(ip)),
        };
        let has = |action: &str| {
            new.actions
                .iter()
                .any(|one| one.eq_ignore_ascii_case(action))
        };
        let mut lost = old.clone();
        if decision(old) == decision(new) && has_all_sources {
            lost.actions.retain(|action| !has(action) && !has("All"));
        }
        let resource = old.resource.as_deref().unwrap_or_default();
        (!lost.actions.is_empty()).then(|| {
            let (lost, new) = (describe(&lost), describe(new));
            format!("removed `{lost}` of {subject} on {resource}, which now has `{new}`")
        })
    };
    entries(old).filter_map(loss).collect()
}

/// `Allow Pub,Sub from 10.0.0.1`
fn describe(entry: &PolicyEntryInfo) -> String {
    let decision = entry.decision.as_deref().unwrap_or_default();
    let text = format!("{decision} {}", entry.actions.join(","));
    match entry.source_ips.is_empty() {
        true => text,
        false => format!("{text} from {}", entry.source_ips.join(",")),
    }
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::PolicyInfo;

    use super::*;
    use crate::command::access::listed;

    /// From `RESOURCE DECISION ACTIONS [SOURCES]`.
    fn acl(text: &str) -> AclInfo {
        let word = |nth| text.split(' ').nth(nth).unwrap_or_default();
        let entry = PolicyEntryInfo {
            resource: Some(word(0).to_owned()),
            decision: Some(word(1).to_owned()),
            actions: listed(word(2)),
            source_ips: listed(word(3)),
        };
        AclInfo {
            subject: Some("User:u".to_owned()),
            policies: vec![PolicyInfo {
                entries: vec![entry],
                policy_type: None,
            }],
        }
    }

    #[test]
    fn actions_denials_and_sources_can_be_lost() {
        for (old, new, lost) in [
            ("Topic:t Allow Pub", "Topic:T Allow Get", None),
            ("Topic:t Allow Pub", "Topic:t allow all", None),
            ("* Allow Pub ::1", "* Allow Pub ::1,::2", None),
            ("* Allow All", "Any:* Allow Get", Some("Allow All")),
            ("* Deny Pub", "* Allow Pub", Some("Deny Pub")),
            ("* Allow Pub", "* Allow Pub ::1", Some("Allow Pub")),
            ("* Allow Pub ::1", "* Allow Pub", Some("Allow Pub from ::1")),
        ] {
            let losses = losses(&acl(old), &acl(new));
            let found = losses.first().and_then(|loss| loss.split('`').nth(1));
            assert_eq!(found, lost, "{old}, then {new}");
        }
    }
}
