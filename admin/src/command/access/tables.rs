//! The users and policies of one set, in a form in which sets can be compared.

use std::collections::BTreeMap;

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{AclInfo, UserInfo};

/// Both tables have user names as keys. Only a super user gets passwords.
#[derive(Default)]
pub struct AccessTables {
    pub users: BTreeMap<String, UserInfo>,
    pub policies: BTreeMap<String, AclInfo>,
}

pub async fn at(admin: &Admin, addr: &str) -> Result<AccessTables, ClientError> {
    let mut tables = AccessTables::default();
    for user in admin.users_at(addr, "").await? {
        tables
            .users
            .insert(user.username.clone().unwrap_or_default(), user);
    }
    for mut info in admin.all_policies_at(addr, "", "").await? {
        // The order in which a set got its policies has no meaning.
        for policy in &mut info.policies {
            policy.entries.sort_by(|a, b| a.resource.cmp(&b.resource));
            for entry in &mut policy.entries {
                entry.actions.sort();
                entry.source_ips.sort();
            }
        }
        let subject = info.subject.as_deref().unwrap_or_default();
        let name = subject.strip_prefix("User:").unwrap_or(subject).to_owned();
        tables.policies.insert(name, info);
    }
    Ok(tables)
}
