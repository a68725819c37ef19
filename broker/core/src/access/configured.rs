//! The super users of the settings: `initAuthenticationUser` and `innerClientAuthenticationCredentials`.
//!
//! A set records the name of every super user, and the settings create only a name that is not recorded. So a deleted user
//! stays deleted, and a new name lets an operator in who has lost every password.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_server::account::Account;
use raftmq_store::Command;

use super::directory::{Directory, USERS, UserRow};
use super::leader_users::{Inherited, StoredUsers};
use super::passwords::PasswordKeys;
use super::users::{MAX_USERS, put, sealed};
use super::{Access, Siblings};
use crate::failure::Refusal;
use crate::set::first_users::{USED_NAMES, configured_accounts, needs_first_users};

/// Beyond this number, only names from the settings are recorded.
const MAX_USED_NAMES: usize = MAX_USERS;
/// How long a new set waits for the other sets of its process to start. One of them may have failed.
const MAX_SIBLING_WAIT: Duration = Duration::from_secs(60);
const SIBLING_POLL: Duration = Duration::from_millis(20);

fn super_users(directory: &Directory) -> impl Iterator<Item = String> {
    let supers = directory.users.values().filter(|user| user.is_super);
    supers.map(|user| user.name.to_string())
}

impl Access {
    fn accounts(&self) -> Vec<Account> {
        configured_accounts(&self.set.config()).cloned().collect()
    }

    pub(super) fn recorded_names(&self) -> BTreeSet<String> {
        let rows = self.set.state().kvs(USED_NAMES).into_iter();
        rows.map(|(name, _)| name).collect()
    }

    /// The names that the settings must not create.
    fn used_names(&self, directory: &Directory) -> BTreeSet<String> {
        self.with_unrecorded(self.recorded_names(), directory)
    }

    /// Adds the used names that a set with these users has not recorded.
    fn with_unrecorded(
        &self,
        mut names: BTreeSet<String>,
        directory: &Directory,
    ) -> BTreeSet<String> {
        // An older binary has made these super users. It recorded no names, so a missing administrator counts as deleted.
        // The inner user may be new, and the brokers cannot work without it.
        if names.is_empty() && super_users(directory).next().is_some() {
            let administrator = self.set.config().init_user.name.clone();
            names.extend((!administrator.is_empty()).then_some(administrator));
        }
        names.extend(super_users(directory).take(MAX_USED_NAMES.saturating_sub(names.len())));
        names
    }

    fn record(&self, names: &BTreeSet<String>) -> Vec<Command> {
        let recorded = self.recorded_names();
        let new = names.difference(&recorded);
        new.map(|name| put(USED_NAMES, name, &true)).collect()
    }

    /// The commands that store a user. The name of a super user may be in another replica's settings, so it is recorded.
    pub(super) fn store_user(
        &self,
        directory: &Directory,
        name: &str,
        row: &UserRow,
    ) -> Vec<Command> {
        let mut commands = vec![put(USERS, name, row)];
        if row.is_super {
            let mut names = self.used_names(directory);
            if names.len() < MAX_USED_NAMES {
                names.insert(name.to_owned());
            }
            commands.extend(self.record(&names));
        }
        commands
    }

    /// Whether no leader has recorded the names of this set's super users yet.
    fn lacks_records(&self) -> bool {
        self.recorded_names().is_empty() && super_users(&self.directory()).next().is_some()
    }

    /// A set that knows what has become of the users of these settings.
    fn older_sibling(&self, siblings: &Siblings) -> Option<Arc<Self>> {
        siblings().into_iter().flatten().find(|other| {
            other.set.config().cluster == self.set.config().cluster
                && other.accounts() == self.accounts()
                // Names are applied after their users, so these are complete.
                && !other.recorded_names().is_empty()
        })
    }

    /// An empty set opens faster than the older ones beside it.
    async fn wait_for_siblings(&self, siblings: &Siblings) {
        let (began, mut is_logged) = (Instant::now(), false);
        while needs_first_users(&self.set)
            && siblings()
                .iter()
                .any(|other| other.as_ref().is_none_or(|other| other.lacks_records()))
            && self.older_sibling(siblings).is_none()
            && began.elapsed() < MAX_SIBLING_WAIT
        {
            if !std::mem::replace(&mut is_logged, true) {
                tracing::info!(
                    max_wait = ?MAX_SIBLING_WAIT,
                    "waiting for the other sets of this process before creating the first users"
                );
            }
            tokio::time::sleep(SIBLING_POLL).await;
        }
    }

    /// The super users and used names of an older set, if this one is new. `other_processes` queries the sets of other processes.
    pub(super) async fn inherit(
        &self,
        siblings: &Siblings,
        other_processes: impl Future<Output = Option<StoredUsers>>,
    ) -> Option<Inherited> {
        self.wait_for_siblings(siblings).await;
        if !needs_first_users(&self.set) {
            return None;
        }
        if let Some(older) = self.older_sibling(siblings) {
            return Some(self.inherited(older.stored_users(), &older.keys));
        }
        let inherited = self.inherited(other_processes.await?, &self.keys);
        // A set with other users in its settings, or with another key, was secured on its own.
        let is_known = |account: &Account| inherited.used_names.contains(&account.name);
        (self.accounts().iter().any(is_known) && !inherited.super_users.is_empty())
            .then_some(inherited)
    }

    fn inherited(&self, stored: StoredUsers, keys: &PasswordKeys) -> Inherited {
        let theirs = Directory::of_users(stored.rows, keys, &Directory::default());
        let super_users = theirs.users.values().filter(|user| user.is_super);
        let super_users = super_users.filter_map(|user| {
            let password = keys.open(&user.name, &user.row.password)?;
            Some((user.name.to_string(), password, user.row.enabled))
        });
        Inherited {
            super_users: super_users.collect(),
            used_names: self.with_unrecorded(stored.used_names, &theirs),
        }
    }

    /// The commands that create the inherited users, and then those of the settings.
    pub(super) fn configured_users(
        &self,
        directory: &Directory,
        inherited: Option<&Inherited>,
    ) -> Result<Vec<Command>, Refusal> {
        let (keys, mut commands) = (self.sealing_keys(directory), Vec::new());
        let mut present = BTreeSet::from_iter(directory.users.keys().map(ToString::to_string));
        let mut used = self.used_names(directory);
        let mut create = |name: &str, password: &str, enabled| {
            let row = UserRow {
                password: sealed(keys, name, password)?,
                is_super: true,
                enabled,
            };
            commands.push(put(USERS, name, &row));
            Ok::<_, Refusal>(name.to_owned())
        };
        if let Some(inherited) = inherited.filter(|_| needs_first_users(&self.set)) {
            used.clone_from(&inherited.used_names);
            for (name, password, enabled) in &inherited.super_users {
                present.insert(create(name, password, *enabled)?);
            }
        }
        for Account { name, password } in self.accounts() {
            match (used.insert(name.clone()), present.contains(&name)) {
                (_, true) => {}
                (true, false) => {
                    tracing::info!(name, "a super user from the settings is created");
                    present.insert(create(&name, &password, true)?);
                }
                (false, false) => tracing::warn!(
                    name,
                    "a user from the settings counts as deleted and is not created: remove the setting, give it a new name, or run mqadmin createUser"
                ),
            }
        }
        commands.extend(self.record(&used));
        Ok(commands)
    }
}
