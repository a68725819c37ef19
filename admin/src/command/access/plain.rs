//! `importPlainAcl`: makes users and policies of the accounts in RocketMQ 4's `plain_acl.yml`.

use std::path::PathBuf;

use anyhow::{Context, bail};
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{AclInfo, PolicyEntryInfo, PolicyInfo, UserInfo};
use raftmq_remoting::settings_text::decode;
use serde::Deserialize;

use crate::brokers::{self, Brokers};
use crate::output;

/// Largest file of accounts, in bytes.
const MAX_FILE: u64 = 16 << 20;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    /// A file of accounts: conf/plain_acl.yml, and those in conf/acl
    #[arg(short = 'f', long = "file", value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Only print what would be created
    #[arg(long)]
    dry_run: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Plain {
    global_white_remote_addresses: Option<Vec<String>>,
    accounts: Option<Vec<Account>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Account {
    access_key: String,
    secret_key: String,
    white_remote_address: Option<String>,
    admin: bool,
    default_topic_perm: Option<String>,
    default_group_perm: Option<String>,
    topic_perms: Option<Vec<String>>,
    group_perms: Option<Vec<String>>,
}

/// A permission of version 4: DENY, PUB, SUB, or both with `|` between them.
fn entry(resource: String, permission: &str) -> anyhow::Result<PolicyEntryInfo> {
    let words = permission.split('|').map(str::trim);
    let action = |word: &str| match word {
        "PUB" => Some("Pub"),
        "SUB" => Some("Sub"),
        _ => None,
    };
    let known: Option<Vec<&str>> = words.map(action).collect();
    let (decision, actions) = match (permission.trim(), known) {
        ("DENY", _) => ("Deny", vec!["All"]),
        (_, Some(actions)) => ("Allow", actions),
        _ => bail!("{permission:?} is not a permission: use DENY, PUB, SUB or PUB|SUB"),
    };
    Ok(PolicyEntryInfo {
        actions: actions.into_iter().map(str::to_owned).collect(),
        decision: Some(decision.to_owned()),
        resource: Some(resource),
        source_ips: Vec::new(),
    })
}

impl Account {
    fn user(&self) -> UserInfo {
        UserInfo {
            username: Some(self.access_key.clone()),
            password: Some(self.secret_key.clone()),
            user_type: Some(if self.admin { "Super" } else { "Normal" }.to_owned()),
            user_status: None,
        }
    }

    /// The permissions for listed names and for all others. A listed name has only its own permissions.
    fn policies(&self) -> anyhow::Result<Vec<PolicyInfo>> {
        let (mut named, mut rest) = (Vec::new(), Vec::new());
        let kinds = [
            ("Topic", &self.topic_perms, &self.default_topic_perm),
            ("Group", &self.group_perms, &self.default_group_perm),
        ];
        for (kind, own, others) in kinds {
            for one in own.iter().flatten() {
                let Some((name, permission)) = one.split_once('=') else {
                    bail!("{one:?} is not name=permission");
                };
                let resource = format!("{kind}:{}", name.trim());
                if others.is_some() {
                    rest.push(entry(resource.clone(), "DENY")?);
                }
                named.push(entry(resource, permission)?);
            }
            if let Some(permission) = others {
                rest.push(entry(format!("{kind}:*"), permission)?);
            }
        }
        let policy = |(kind, entries): (&str, Vec<PolicyEntryInfo>)| {
            let some = !entries.is_empty();
            some.then(|| PolicyInfo {
                entries,
                policy_type: Some(kind.to_owned()),
            })
        };
        let kinds = [("Custom", named), ("Default", rest)];
        Ok(kinds.into_iter().filter_map(policy).collect())
    }
}

/// Existing users do not change. If a file cannot be understood, nothing is created.
///
/// # Errors
/// A file cannot be understood, or a set refuses or cannot be reached. The other sets have the users then.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let mut accounts = Vec::new();
    for path in &args.files {
        let place = || path.display().to_string();
        let size = std::fs::metadata(path).with_context(place)?.len();
        if size > MAX_FILE {
            bail!("{} has {size} bytes: too large for an ACL file", place());
        }
        let text = decode(&std::fs::read(path).with_context(place)?).text;
        let plain: Plain = serde_saphyr::from_str(&text).with_context(place)?;
        let free = plain.global_white_remote_addresses.unwrap_or_default();
        if !free.is_empty() {
            eprintln!(
                "{}: the IP whitelist is not imported: clients at {} need credentials, too",
                place(),
                free.join(", ")
            );
        }
        for account in plain.accounts.unwrap_or_default() {
            if account.access_key.is_empty() || account.secret_key.is_empty() {
                bail!("{}: an account without accessKey or secretKey", place());
            }
            if let Some(from) = account
                .white_remote_address
                .as_ref()
                .filter(|a| !a.is_empty())
            {
                eprintln!(
                    "{}: the IP whitelist of {} is not imported: clients at {from} need credentials, too",
                    place(),
                    account.access_key
                );
            }
            let policies = account.policies().with_context(place)?;
            accounts.push((account, policies));
        }
    }
    for (account, policies) in &accounts {
        let kind = if account.admin { "super user" } else { "user" };
        output::print(&format!("{kind} {}\n", account.access_key))?;
        for entry in policies.iter().flat_map(|policy| &policy.entries) {
            let text = |text: &Option<String>| text.clone().unwrap_or_default();
            let (decision, actions) = (text(&entry.decision), entry.actions.join(","));
            output::print(&format!(
                "  {decision} {actions} {}\n",
                text(&entry.resource)
            ))?;
        }
    }
    if args.dry_run {
        return Ok(());
    }
    let sets = args.brokers.sets(admin).await?;
    let made =
        brokers::ask_each(&sets, async |addr: &str| make(admin, addr, &accounts).await).await;
    for answer in &made.found {
        let (count, there) = (accounts.len() - answer.found, answer.found);
        let addr = &answer.addr;
        output::print(&format!(
            "{count} users made at {addr}, {there} were there.\n"
        ))?;
    }
    made.complete()
}

/// The number of existing users.
async fn make(
    admin: &Admin,
    addr: &str,
    accounts: &[(Account, Vec<PolicyInfo>)],
) -> Result<usize, ClientError> {
    let mut there = 0;
    for (account, policies) in accounts {
        let subject = format!("User:{}", account.access_key);
        if admin.user_at(addr, &account.access_key).await?.is_some() {
            there += 1;
            // A user without policies is left from an interrupted run.
            let known = admin.policies_at(addr, &subject).await?;
            if known.is_some_and(|known| !known.policies.is_empty()) {
                continue;
            }
        } else {
            admin.create_user_at(addr, &account.user()).await?;
        }
        if !policies.is_empty() {
            let info = AclInfo {
                policies: policies.clone(),
                subject: Some(subject),
            };
            admin.put_policies_at(addr, &info).await?;
        }
    }
    Ok(there)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "
globalWhiteRemoteAddresses:
  - 10.10.103.*
accounts:
  - accessKey: RocketMQ
    secretKey: 12345678
    whiteRemoteAddress:
    admin: false
    defaultTopicPerm: DENY
    defaultGroupPerm: SUB
    topicPerms:
      - topicA=DENY
      - topicB=PUB|SUB
    groupPerms:
      # the group should convert to retry topic
      - groupA=DENY
  - accessKey: rocketmq2
    secretKey: 12345678
    admin: true
";

    #[test]
    fn accounts_become_users_with_policies() {
        let plain: Plain = serde_saphyr::from_str(FILE).unwrap();
        let accounts = plain.accounts.unwrap();
        let said = |account: &Account| -> Vec<String> {
            let all = account.policies().unwrap();
            let say = |policy: &PolicyInfo| -> Vec<String> {
                let kind = policy.policy_type.clone().unwrap();
                let one = |e: &PolicyEntryInfo| {
                    let (decision, resource) = (e.decision.clone(), e.resource.clone());
                    let (decision, actions) = (decision.unwrap(), e.actions.join(","));
                    format!("{kind} {decision} {actions} {}", resource.unwrap())
                };
                policy.entries.iter().map(one).collect()
            };
            all.iter().flat_map(say).collect()
        };
        let expected = [
            "Custom Deny All Topic:topicA",
            "Custom Allow Pub,Sub Topic:topicB",
            "Custom Deny All Group:groupA",
            "Default Deny All Topic:topicA",
            "Default Deny All Topic:topicB",
            "Default Deny All Topic:*",
            "Default Deny All Group:groupA",
            "Default Allow Sub Group:*",
        ];
        assert_eq!(said(&accounts[0]), expected);
        assert_eq!(accounts[0].user().password.as_deref(), Some("12345678"));
        assert_eq!(accounts[1].user().user_type.as_deref(), Some("Super"));
        assert!(said(&accounts[1]).is_empty());
        assert!(entry("Topic:T".to_owned(), "PUBLISH").is_err());
    }
}
