//! Whether a set still waits for the users of its settings. `access` creates them, and the registration waits for them.

use raftmq_server::account::Account;

use crate::config::Config;
use crate::set::BrokerSet;

/// The namespace of the KV configs that are users. The keys are their names.
pub const USERS: &str = "users";
/// The namespace of the KV configs whose keys are the recorded names of super users. Older binaries store it and ignore it.
pub const USED_NAMES: &str = "usedUserNames";

/// The super users that the settings name.
pub fn configured_accounts(config: &Config) -> impl Iterator<Item = &Account> {
    let both = [&config.inner_client, &config.init_user].into_iter();
    both.filter(|one| !one.name.is_empty())
}

/// Whether the settings name users, and the set has never had any.
pub fn needs_first_users(set: &BrokerSet) -> bool {
    let is_empty = |namespace| set.state().kvs(namespace).is_empty();
    configured_accounts(&set.config()).next().is_some() && is_empty(USED_NAMES) && is_empty(USERS)
}
