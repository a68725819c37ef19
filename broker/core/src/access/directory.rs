//! All users and policies of the set, decoded and in memory.

use std::collections::HashMap;
use std::sync::Arc;

use raftmq_remoting::body::AclInfo;
use raftmq_remoting::json;
use raftmq_remoting::signature::Key;
use raftmq_store::AppliedState;
use serde::{Deserialize, Serialize};

use super::passwords::{PasswordKeys, StoredPassword};
use super::policy::Policies;
use super::{refuse, users_not_received};
use crate::failure::Refusal;
pub use crate::set::first_users::USERS;

/// The namespace of the KV configs that are policies. The keys are user names.
pub const POLICIES: &str = "policies";

/// A user as stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserRow {
    pub password: StoredPassword,
    pub is_super: bool,
    pub enabled: bool,
}

/// A user with the decoded password.
pub struct User {
    pub name: Arc<str>,
    pub row: UserRow,
    pub is_super: bool,
    /// None: this replica cannot decrypt the password.
    pub key: Option<Key>,
    text: String,
}

/// See the module's text.
#[derive(Default)]
pub struct Directory {
    pub users: HashMap<Arc<str>, Arc<User>>,
    pub policies: HashMap<String, Arc<Policies>>,
    texts: HashMap<String, String>,
    /// The value of `Access::changes` when it was read.
    pub read_at: u64,
    /// The first users were not created yet, or a new replica was still replaying their history, with earlier passwords.
    pub is_incomplete: bool,
}

impl Directory {
    /// Decodes stored users. Unchanged rows are taken from `before`.
    pub fn of_users(rows: Vec<(String, String)>, keys: &PasswordKeys, before: &Self) -> Self {
        let mut new = Self::default();
        for (name, text) in rows {
            let known = before
                .users
                .get(name.as_str())
                .filter(|user| user.text == text);
            let user = known.cloned().or_else(|| User::read(&name, text, keys));
            new.users.extend(user.map(|user| (user.name.clone(), user)));
        }
        new
    }

    /// Reads the applied state. Unchanged rows are taken from `before`.
    pub fn read(state: &AppliedState, keys: &PasswordKeys, before: &Self, read_at: u64) -> Self {
        let mut new = Self::of_users(state.kvs(USERS), keys, before);
        new.read_at = read_at;
        for (name, text) in state.kvs(POLICIES) {
            let known = before.texts.get(&name) == Some(&text);
            let policies = match before.policies.get(&name).filter(|_| known) {
                Some(policies) => policies.clone(),
                None => Arc::new(policies(&name, &text)),
            };
            new.policies.insert(name.clone(), policies);
            new.texts.insert(name, text);
        }
        new
    }

    /// Asks for a retry instead of a refusal that complete users might not cause.
    pub fn unless_incomplete(&self, refusal: Refusal) -> Refusal {
        match self.is_incomplete {
            true => users_not_received(),
            false => refusal,
        }
    }

    /// A user who exists and is not disabled.
    ///
    /// # Errors
    /// In RocketMQ's words.
    pub fn enabled(&self, name: &str) -> Result<&Arc<User>, Refusal> {
        match self.users.get(name) {
            None => Err(refuse(format!("User:{name} is not found."))),
            Some(user) if !user.row.enabled => Err(refuse(format!("User:{name} is disabled."))),
            Some(user) => Ok(user),
        }
    }
}

impl User {
    fn read(name: &str, text: String, keys: &PasswordKeys) -> Option<Arc<Self>> {
        let row: UserRow = match serde_json::from_str(&text) {
            Ok(row) => row,
            Err(error) => {
                tracing::error!(name, %error, "a user cannot be read, and is treated as unknown");
                return None;
            }
        };
        let password = keys.open(name, &row.password);
        if password.is_none() {
            tracing::error!(
                name,
                "authenticationKeyFile has no key for the password of a user"
            );
        }
        Some(Arc::new(Self {
            name: name.into(),
            is_super: row.is_super,
            key: password.map(|password| Key::new(&password)),
            row,
            text,
        }))
    }
}

/// Decodes policies. Those that cannot be read allow nothing.
fn policies(name: &str, text: &str) -> Policies {
    let info: Result<AclInfo, _> = json::from_slice(text.as_bytes());
    let read = info
        .map_err(|e| e.to_string())
        .and_then(|info| Policies::parse(&info));
    read.unwrap_or_else(|error| {
        tracing::error!(
            name,
            error,
            "the policies of a user cannot be read, so they allow nothing"
        );
        Policies::default()
    })
}
