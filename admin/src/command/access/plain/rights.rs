//! The policies that give an account no more than RocketMQ 4.9.8 gave it (`PlainPermissionManager`).

use anyhow::bail;
use raftmq_remoting::body::{PolicyEntryInfo, PolicyInfo};
use raftmq_remoting::names::{RETRY_PREFIX, TRACE_TOPIC};

use super::file::Account;

/// What the user of an account may do.
#[derive(Default)]
pub struct Rights {
    pub is_super: bool,
    pub policies: Vec<PolicyInfo>,
    /// A sentence for each right that is smaller than the file suggests.
    pub notes: Vec<String>,
}

/// The allowed actions. None at all is a denial.
type Actions = &'static [&'static str];

fn entry(resource: &str, actions: Actions) -> PolicyEntryInfo {
    let (decision, actions) = match actions {
        [] => ("Deny", &["All"][..]),
        actions => ("Allow", actions),
    };
    PolicyEntryInfo {
        actions: actions.iter().map(|&action| action.to_owned()).collect(),
        decision: Some(decision.to_owned()),
        resource: Some(resource.to_owned()),
        source_ips: Vec::new(),
    }
}

impl Rights {
    /// # Errors
    /// An entry is not `name=permission`.
    pub fn of(account: &Account) -> anyhow::Result<Self> {
        let mut rights = Self::default();
        for key in &account.unknown_keys {
            rights
                .notes
                .push(format!("the unknown key {key} is ignored"));
        }
        let has_lists = !(account.topic_perms.is_empty() && account.group_perms.is_empty());
        rights.is_super = account.admin && !has_lists;
        if account.admin && has_lists {
            rights.notes.push(
                "it is no super user, because RocketMQ 4 holds an admin to its topicPerms and groupPerms. So it cannot change topics, \
                 groups or settings: grant that with createAcl, or use updateUser -t Super"
                    .to_owned(),
            );
        }
        let mut named = rights.named(account)?;
        let mut rest = Vec::new();
        let mut of_other_topics: Actions = &[];
        let defaults = [
            ("Topic:", &account.default_topic_perm),
            ("Group:", &account.default_group_perm),
        ];
        for (kind, default) in defaults.into_iter().filter(|(_, text)| !text.is_empty()) {
            // A listed name has only its own permissions.
            let listed = named.iter().filter(|(name, _)| name.starts_with(kind));
            rest.extend(listed.map(|(name, _)| entry(name, &[])));
            let actions = rights.actions(default)?;
            rest.push(entry(&format!("{kind}*"), actions));
            if kind == "Topic:" {
                of_other_topics = actions;
            }
        }
        if !rights.is_super {
            rights.allow_traces(&mut named, of_other_topics);
        }
        let named = named.iter().map(|(name, actions)| entry(name, actions));
        for (kind, entries) in [("Custom", named.collect()), ("Default", rest)] {
            if !entries.is_empty() {
                let policy_type = Some(kind.to_owned());
                rights.policies.push(PolicyInfo {
                    entries,
                    policy_type,
                });
            }
        }
        Ok(rights)
    }

    /// The listed resources, each once.
    fn named(&mut self, account: &Account) -> anyhow::Result<Vec<(String, Actions)>> {
        let mut named: Vec<(String, Actions)> = Vec::new();
        for (kind, list) in [
            ("Topic", &account.topic_perms),
            ("Group", &account.group_perms),
        ] {
            let earlier = named.len();
            for one in list {
                let Some((name, permission)) = one.split_once('=') else {
                    bail!("{one:?} is not name=permission");
                };
                let (name, actions) = (name.trim(), self.actions(permission)?);
                if name.contains('*') {
                    self.notes.push(format!(
                        "{one:?} is left out: in RocketMQ 4 a * is no wildcard, so the entry had no effect"
                    ));
                    continue;
                }
                let resource = match name.strip_prefix(RETRY_PREFIX) {
                    Some(group) if kind == "Topic" => format!("Group:{group}"),
                    _ => format!("{kind}:{name}"),
                };
                // The last entry of a list counts. That of a retry topic overrides the one of its group.
                match named.iter().position(|(known, _)| *known == resource) {
                    Some(at) if at < earlier => {}
                    Some(at) => named[at].1 = actions,
                    None => named.push((resource, actions)),
                }
            }
        }
        Ok(named)
    }

    fn actions(&mut self, permission: &str) -> anyhow::Result<Actions> {
        let is_action = |word: &str| matches!(word.trim(), "PUB" | "SUB");
        Ok(match permission.trim() {
            "DENY" => &[],
            "PUB" => &["Pub"],
            "SUB" => &["Sub"],
            "PUB|SUB" => &["Pub", "Sub"],
            "SUB|PUB" => &["Sub", "Pub"],
            other if other.split('|').all(is_action) => {
                self.notes.push(format!(
                    "{other:?} is a denial, as in RocketMQ 4: write PUB|SUB to allow both"
                ));
                &[]
            }
            _ => bail!("{permission:?} is not a permission: use DENY, PUB, SUB or PUB|SUB"),
        })
    }

    /// RocketMQ 4 lets every account send message traces.
    fn allow_traces(&mut self, named: &mut Vec<(String, Actions)>, of_other_topics: Actions) {
        let traces = format!("Topic:{TRACE_TOPIC}");
        match named.iter_mut().find(|(name, _)| *name == traces) {
            Some((_, [])) => self.notes.push(format!(
                "it cannot send message traces, because the file denies {TRACE_TOPIC}. RocketMQ 4 ignored that for sends"
            )),
            Some((_, actions)) if !actions.contains(&"Pub") => *actions = &["Pub", "Sub"],
            None if !of_other_topics.contains(&"Pub") => named.push((traces, &["Pub"])),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::file::Plain;
    use super::*;

    /// Whether the account is a super user, its entries, and its notes.
    fn rights(account: &str) -> (bool, Vec<String>, String) {
        let text = format!("accounts:\n- accessKey: shop\n  secretKey: 12345678\n{account}");
        let accounts = Plain::parse(&text).unwrap().accounts.unwrap();
        assert_eq!(accounts[0].secret_key, "12345678");
        let rights = Rights::of(&accounts[0]).unwrap();
        let mut entries = Vec::new();
        for policy in rights.policies {
            let kind = policy.policy_type.unwrap();
            entries.extend(policy.entries.into_iter().map(|e| {
                let (decision, actions) = (e.decision.unwrap(), e.actions.join(","));
                format!("{kind} {decision} {actions} {}", e.resource.unwrap())
            }));
        }
        (rights.is_super, entries, rights.notes.join("\n"))
    }

    const TRACES: &str = "Custom Allow Pub Topic:RMQ_SYS_TRACE_TOPIC";

    #[test]
    fn accounts_become_users_with_policies() {
        let (is_super, entries, notes) = rights(
            "  whiteRemoteAddress:
  admin: false
  defaultTopicPerm: DENY
  defaultGroupPerm: SUB
  topicPerms:
    - topicA=DENY
    - topicB=PUB|SUB
  groupPerms:
    # the group should convert to retry topic
    - groupA=DENY",
        );
        let expected = [
            "Custom Deny All Topic:topicA",
            "Custom Allow Pub,Sub Topic:topicB",
            "Custom Deny All Group:groupA",
            TRACES,
            "Default Deny All Topic:topicA",
            "Default Deny All Topic:topicB",
            "Default Deny All Topic:*",
            "Default Deny All Group:groupA",
            "Default Allow Sub Group:*",
        ];
        assert_eq!(entries, expected);
        assert!(!is_super && notes.is_empty(), "{notes}");
        assert_eq!(
            rights("  admin: no\n  admin: Yes"),
            (true, vec![], String::new())
        );
    }

    #[test]
    fn an_account_gets_no_more_than_rocketmq_gave_it() {
        for (account, first, note) in [
            (
                "  admin: true\n  topicPerms: [a=DENY]",
                "Custom Deny All Topic:a",
                "no super user",
            ),
            ("  topicPerms: ['orders*=PUB']", TRACES, "no wildcard"),
            (
                "  topicPerms: [a=PUB | SUB]",
                "Custom Deny All Topic:a",
                "is a denial",
            ),
            (
                "  topic_perms: [a=PUB, a=DENY]\n  other: 1",
                "Custom Deny All Topic:a",
                "key other",
            ),
            (
                "  topicPerms: ['%RETRY%g=DENY']\n  groupPerms: [g=SUB]",
                "Custom Deny All Group:g",
                "",
            ),
            (
                "  topicPerms: [RMQ_SYS_TRACE_TOPIC=DENY]",
                "Custom Deny All Topic:RMQ_SYS_TRACE_TOPIC",
                "cannot send message traces",
            ),
            (
                "  topicPerms: [RMQ_SYS_TRACE_TOPIC=SUB]",
                "Custom Allow Pub,Sub Topic:RMQ_SYS_TRACE_TOPIC",
                "",
            ),
        ] {
            let (is_super, entries, notes) = rights(account);
            assert!(!is_super && notes.contains(note), "{account}: {notes}");
            assert_eq!(entries[0], first, "{account}");
            assert!(entries[1..].iter().all(|e| e == TRACES), "{entries:?}");
        }
    }
}
