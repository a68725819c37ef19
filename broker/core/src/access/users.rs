//! Administration of users and policies.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use raftmq_remoting::body::{AccessExplained, AclInfo, UserInfo};
use raftmq_remoting::json;
use raftmq_store::Command;

use super::directory::{Directory, POLICIES, USERS, User, UserRow};
use super::leader_users::Inherited;
use super::passwords::{PasswordKeys, StoredPassword};
use super::policy::{Action, Policies, Resource, ResourcePattern};
use super::{Access, Requester, refuse};
use crate::failure::{Failure, Reason, Refusal};
use crate::set::write::evidence::{Confirmed, confirmed};

/// Users of a set. Each replica has all of them in memory.
pub(super) const MAX_USERS: usize = 10_000;
/// Bytes of a name or a password.
const MAX_TEXT: usize = 255;

const SUBJECT: &str = "User:";

/// The user name in a subject like `User:alice`. RocketMQ has no other kind of subject.
fn user_of(subject: Option<&str>) -> Result<&str, Refusal> {
    let subject = subject.unwrap_or_default().trim();
    let name = match subject.split_once(':') {
        Some((kind, name)) if kind.eq_ignore_ascii_case("User") => name,
        _ => "",
    };
    match name.is_empty() {
        true => Err(refuse(format!(
            "The subject is null or illegal: {subject:?}."
        ))),
        false => Ok(name),
    }
}

pub(super) fn put<T: serde::Serialize>(namespace: &str, key: &str, value: &T) -> Command {
    Command::PutKv {
        namespace: namespace.to_owned(),
        key: key.to_owned(),
        value: String::from_utf8_lossy(&json::to_bytes(value)).into_owned(),
    }
}

fn delete(namespace: &str, key: &str) -> Command {
    Command::DeleteKv {
        namespace: namespace.to_owned(),
        key: key.to_owned(),
    }
}

fn checked<'a>(what: &str, text: Option<&'a str>) -> Result<&'a str, Refusal> {
    let text = text.unwrap_or_default();
    if text.trim().is_empty() {
        return Err(refuse(format!("{what} can not be blank")));
    }
    if text.len() > MAX_TEXT || text.contains('\0') {
        return Err(refuse(format!(
            "{what} has more than {MAX_TEXT} bytes, or a NUL in it"
        )));
    }
    Ok(text)
}

/// Reads a field with one of two values. None: it is missing.
fn one_of(text: Option<&str>, yes: &str, no: &str) -> Result<Option<bool>, Refusal> {
    match text.map(str::trim).filter(|text| !text.is_empty()) {
        None => Ok(None),
        Some(text) if text.eq_ignore_ascii_case(yes) => Ok(Some(true)),
        Some(text) if text.eq_ignore_ascii_case(no) => Ok(Some(false)),
        Some(text) => Err(refuse(format!("{text:?} is neither {yes} nor {no}"))),
    }
}

pub(super) fn sealed(
    keys: &PasswordKeys,
    name: &str,
    password: &str,
) -> Result<StoredPassword, Refusal> {
    let sealed = keys.seal(name, password);
    sealed.map_err(|why| Refusal::new(Reason::Other, why))
}

impl Access {
    /// Makes the change that `decide` derives from the current users and policies. None: nothing changes.
    async fn change(
        &self,
        decide: impl FnOnce(&Directory) -> Result<Option<Vec<Command>>, Refusal>,
    ) -> Result<Confirmed, Failure> {
        let _one_at_a_time = self.changing.lock().await;
        let role = self.set.replica.role();
        if !role.serving {
            return Err(Failure::NotMaster);
        }
        let Some(commands) = decide(&self.directory())? else {
            return self.set.nothing_to_change();
        };
        let proposal = self.set.entry(role.term, Vec::new(), commands);
        match self.set.written(proposal).await {
            Some(result) => {
                // The change counts before its request is answered.
                self.changed();
                confirmed(result)
            }
            None => Err(Failure::Nobody("the replica stops")),
        }
    }

    fn only_super(&self, by: &Requester, what: &str) -> Result<(), Refusal> {
        match self.is_super(by) {
            true => Ok(()),
            false => Err(refuse(format!(
                "The super user can only be {what} by super user"
            ))),
        }
    }

    /// Creates a user. Creating the same user again is no error, because RocketMQ's tools send the request to every
    /// replica.
    pub async fn create_user(&self, by: &Requester, user: UserInfo) -> Result<Confirmed, Failure> {
        let name = checked("username", user.username.as_deref())?;
        let password = checked("password", user.password.as_deref())?;
        let is_super = one_of(user.user_type.as_deref(), "Super", "Normal")?.unwrap_or(false);
        let enabled = one_of(user.user_status.as_deref(), "enable", "disable")?.unwrap_or(true);
        if is_super {
            self.only_super(by, "create")?;
        }
        self.change(|directory| {
            if let Some(known) = directory.users.get(name) {
                let same = self.keys.open(name, &known.row.password).as_deref() == Some(password)
                    && (known.row.is_super, known.row.enabled) == (is_super, enabled);
                return match same {
                    true => Ok(None),
                    false => Err(refuse("The user is existed".to_owned())),
                };
            }
            if directory.users.len() >= MAX_USERS {
                return Err(refuse(format!("there are {MAX_USERS} users already")));
            }
            let row = UserRow {
                password: sealed(self.sealing_keys(directory), name, password)?,
                is_super,
                enabled,
            };
            Ok(Some(self.store_user(directory, name, &row)))
        })
        .await
    }

    /// Changes the fields of a user that are set.
    pub async fn update_user(&self, by: &Requester, user: UserInfo) -> Result<Confirmed, Failure> {
        let name = checked("username", user.username.as_deref())?;
        let password = user.password.as_deref().filter(|p| !p.trim().is_empty());
        let password = password.map(|p| checked("password", Some(p))).transpose()?;
        let is_super = one_of(user.user_type.as_deref(), "Super", "Normal")?;
        let enabled = one_of(user.user_status.as_deref(), "enable", "disable")?;
        self.change(|directory| {
            let Some(known) = directory.users.get(name) else {
                return Err(refuse("The user is not exist".to_owned()));
            };
            if known.row.is_super || is_super == Some(true) {
                self.only_super(by, "update")?;
            }
            let row = UserRow {
                password: match password {
                    Some(password) => sealed(self.sealing_keys(directory), name, password)?,
                    None => known.row.password.clone(),
                },
                is_super: is_super.unwrap_or(known.row.is_super),
                enabled: enabled.unwrap_or(known.row.enabled),
            };
            Ok((row != known.row).then(|| self.store_user(directory, name, &row)))
        })
        .await
    }

    /// Deletes a user with all policies. A missing user is no error.
    pub async fn delete_user(&self, by: &Requester, name: &str) -> Result<Confirmed, Failure> {
        let name = checked("username", Some(name))?;
        self.change(|directory| {
            let Some(known) = directory.users.get(name) else {
                return Ok(None);
            };
            if known.row.is_super {
                self.only_super(by, "update")?;
            }
            if name == self.set.config().inner_client.name {
                tracing::warn!(name, "the brokers' own user is deleted: name another one in innerClientAuthenticationCredentials");
            }
            Ok(Some(vec![delete(USERS, name), delete(POLICIES, name)]))
        })
        .await
    }

    /// A user for an administrator. Only authenticated super users see the password.
    fn described(&self, user: &User, to: &Requester) -> UserInfo {
        let tells = to.user.is_some() && self.authenticates && self.is_super(to);
        let password = tells.then(|| self.keys.open(&user.name, &user.row.password));
        UserInfo {
            password: password.flatten(),
            user_status: Some(
                if user.row.enabled {
                    "enable"
                } else {
                    "disable"
                }
                .to_owned(),
            ),
            user_type: Some(if user.is_super { "Super" } else { "Normal" }.to_owned()),
            username: Some(user.name.to_string()),
        }
    }

    pub fn user(&self, to: &Requester, name: &str) -> Option<UserInfo> {
        let directory = self.directory();
        directory
            .users
            .get(name)
            .map(|user| self.described(user, to))
    }

    /// The users whose names contain `filter`, sorted.
    pub fn users(&self, to: &Requester, filter: &str) -> Vec<UserInfo> {
        let directory = self.directory();
        let mut all: Vec<&Arc<User>> = directory.users.values().collect();
        all.retain(|user| user.name.contains(filter));
        all.sort_by_key(|user| &user.name);
        all.into_iter()
            .map(|user| self.described(user, to))
            .collect()
    }

    /// Adds policies to a user. An entry for the same resource replaces the old one.
    pub async fn put_policies(
        &self,
        subject: Option<&str>,
        info: AclInfo,
    ) -> Result<Confirmed, Failure> {
        let name = user_of(info.subject.as_deref().or(subject))?;
        let new = Policies::parse(&info).map_err(refuse)?;
        if new.is_empty() {
            return Err(refuse("The policies is empty.".to_owned()).into());
        }
        self.change(|directory| {
            if !directory.users.contains_key(name) {
                return Err(refuse(format!(
                    "The subject of {SUBJECT}{name} is not exist."
                )));
            }
            let old = directory.policies.get(name);
            let mut all = old.map(|all| Policies::clone(all)).unwrap_or_default();
            all.add(new);
            keep(name, old, all)
        })
        .await
    }

    /// Removes the policy of a user for a resource, or all of them. Missing ones are no error.
    pub async fn delete_policies(
        &self,
        subject: Option<&str>,
        kind: Option<&str>,
        resource: Option<&str>,
    ) -> Result<Confirmed, Failure> {
        let name = user_of(subject)?;
        let resource = resource.map(str::trim).filter(|text| !text.is_empty());
        let pattern = resource.map(|text| {
            let illegal = || refuse(format!("The resource is null or illegal: {text:?}."));
            ResourcePattern::parse(text).ok_or_else(illegal)
        });
        let pattern = pattern.transpose()?;
        self.change(|directory| {
            let Some(old) = directory.policies.get(name) else {
                return Ok(None);
            };
            let mut left = Policies::default();
            if let Some(pattern) = &pattern {
                left = Policies::clone(old);
                left.remove(kind, pattern).map_err(refuse)?;
            }
            keep(name, Some(old), left)
        })
        .await
    }

    /// The policies of a user. None: there are none.
    ///
    /// # Errors
    /// There is no such user.
    pub fn policies(&self, subject: Option<&str>) -> Result<Option<AclInfo>, Refusal> {
        let name = user_of(subject)?;
        let directory = self.directory();
        if !directory.users.contains_key(name) {
            return Err(refuse("The subject is not exist.".to_owned()));
        }
        let policies = directory.policies.get(name);
        Ok(policies.map(|all| all.info(&format!("{SUBJECT}{name}"), "")))
    }

    /// The policies whose subjects and resources contain these texts, sorted by user.
    pub fn all_policies(&self, subject: &str, resource: &str) -> Vec<AclInfo> {
        let directory = self.directory();
        let mut all: Vec<_> = directory.policies.iter().collect();
        all.sort_by_key(|(name, _)| *name);
        let described = all.into_iter().filter_map(|(name, policies)| {
            let own = format!("{SUBJECT}{name}");
            let info = policies.info(&own, resource);
            (own.contains(subject) && !info.policies.is_empty()).then_some(info)
        });
        described.collect()
    }

    /// Whether a user may do something, and which entry decides that.
    ///
    /// # Errors
    /// A field of the question is invalid.
    pub fn explain(
        &self,
        name: &str,
        resource: &str,
        action: &str,
        from: Option<&str>,
    ) -> Result<AccessExplained, Refusal> {
        let invalid = |remark: String| Refusal::new(Reason::InvalidParameter, remark);
        let of = Resource::parse(resource.trim())
            .ok_or_else(|| invalid(format!("{resource:?} is no resource like Topic:Orders")))?;
        let action = Action::from_name(action.trim())
            .ok_or_else(|| invalid(format!("there is no action {action:?}")))?;
        let from = from.map(str::trim).filter(|text| !text.is_empty());
        let from: Option<IpAddr> = from
            .map(|text| {
                text.parse()
                    .map_err(|_| invalid(format!("{text:?} is no address")))
            })
            .transpose()?;
        let from = from.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let described = |allowed, why: String| {
            let rule = None;
            Ok(AccessExplained { allowed, why, rule })
        };
        let directory = self.directory();
        let user = match directory.enabled(name) {
            Ok(user) => user,
            Err(refusal) => return described(false, refusal.remark),
        };
        if user.is_super {
            return described(true, format!("User:{name} is a super user."));
        }
        let policies = directory.policies.get(name);
        let rule = policies.and_then(|all| all.decides(of, &[action], from));
        if !self.authorizes {
            let later = if rule.as_ref().is_some_and(|entry| entry.allows) {
                "allow"
            } else {
                "deny"
            };
            return described(
                true,
                format!(
                    "authorizationEnabled is false: every user may do everything. The policies would {later} this."
                ),
            );
        }
        match rule {
            Some(entry) => Ok(AccessExplained {
                allowed: entry.allows,
                why: format!("{entry} decides about {of} from {from}."),
                rule: Some(entry.info()),
            }),
            None => described(
                false,
                format!("no policy of User:{name} is for {of} from {from}."),
            ),
        }
    }

    /// Creates the new users of the settings, and encrypts passwords with the current key.
    pub(super) async fn create_configured_users(
        &self,
        inherited: Option<&Inherited>,
    ) -> Result<Confirmed, Failure> {
        self.change(|directory| {
            let keys = self.sealing_keys(directory);
            let mut commands = self.configured_users(directory, inherited)?;
            for user in directory.users.values() {
                let old = &user.row.password;
                if keys.is_current(old) {
                    continue;
                }
                if let Some(password) = self.keys.open(&user.name, old) {
                    let password = sealed(keys, &user.name, &password)?;
                    let row = UserRow {
                        password,
                        ..user.row.clone()
                    };
                    commands.push(put(USERS, &user.name, &row));
                }
            }
            Ok((!commands.is_empty()).then_some(commands))
        })
        .await
    }
}

/// The commands that replace all policies of a user. None: nothing changes.
fn keep(
    name: &str,
    old: Option<&Arc<Policies>>,
    new: Policies,
) -> Result<Option<Vec<Command>>, Refusal> {
    if new.len() > super::policy::MAX_ENTRIES {
        let most = super::policy::MAX_ENTRIES;
        return Err(refuse(format!("A user has at most {most} policy entries.")));
    }
    if old.is_some_and(|old| **old == new) {
        return Ok(None);
    }
    Ok(Some(vec![match new.is_empty() {
        true => delete(POLICIES, name),
        false => put(POLICIES, name, &new.info(&format!("{SUBJECT}{name}"), "")),
    }]))
}
