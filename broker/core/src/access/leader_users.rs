//! A follower that lags has outdated users, and a new one replays all their earlier passwords. The leader trusts its
//! authentication, so such a follower uses a copy of the leader's users until its own are as recent.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Access;
use super::directory::{Directory, USERS};
use crate::set::first_users::needs_first_users;

/// The users of a replica, as they are stored.
#[derive(Serialize, Deserialize)]
pub struct StoredUsers {
    /// The end of the applied entries, byte position.
    pub position: u64,
    pub(super) rows: Vec<(String, String)>,
    /// The recorded names of its present and former super users. Older binaries send none.
    #[serde(default)]
    pub(super) used_names: BTreeSet<String>,
}

impl StoredUsers {
    /// Whether the set has never had a user.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.used_names.is_empty()
    }
}

/// The super users and used names that a new set copies from an older one, because the settings may be outdated.
pub(super) struct Inherited {
    pub used_names: BTreeSet<String>,
    /// Each with its password, and whether it is enabled.
    pub super_users: Vec<(String, String, bool)>,
}

pub(super) struct LeaderUsers {
    position: u64,
    /// It has no policies. The replica that serves a request applies those that are as old as its messages.
    directory: Arc<Directory>,
}

impl Access {
    /// For a follower that lags, and for a new set.
    #[must_use]
    pub fn stored_users(&self) -> StoredUsers {
        StoredUsers {
            position: self.set.replica.applied_position(),
            // Names are applied after their users, so the rows are at least as recent.
            used_names: self.recorded_names(),
            rows: self.set.state().kvs(USERS),
        }
    }

    /// Replaces the copy with the leader's [`Self::stored_users`].
    pub fn copy_leader_users(&self, users: StoredUsers) {
        let mut directory = Directory::of_users(users.rows, &self.keys, &self.latest_users());
        directory.is_incomplete = directory.users.is_empty() && needs_first_users(&self.set);
        self.leader_users.store(Some(Arc::new(LeaderUsers {
            position: users.position,
            directory: Arc::new(directory),
        })));
    }

    /// Drops the copy when it is no longer needed, and returns whether one remains. After a loss, the next leader may
    /// never reach its position.
    pub fn drop_outdated_leader_users(&self) -> bool {
        let is_needed = self.newer_leader_users().is_some() && !self.set.replica.is_serving();
        if !is_needed {
            self.leader_users.store(None);
        }
        is_needed
    }

    fn newer_leader_users(&self) -> Option<Arc<Directory>> {
        let copy = self.leader_users.load();
        let copy = copy.as_ref()?;
        (copy.position > self.set.replica.applied_position()).then(|| copy.directory.clone())
    }

    /// The users by which requests are authenticated.
    pub(super) fn latest_users(&self) -> Arc<Directory> {
        self.newer_leader_users()
            .unwrap_or_else(|| self.directory())
    }
}
