//! Stops the replicas of sets that were removed from the cluster, and keeps them from starting again.
//!
//! The mark is a file in the set's directory, because not every process has a list of its sets. A process whose last set is
//! removed ends, as that of a removed replica does.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use raftmq_broker_core::config::Config;
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::set::blocking;
use raftmq_broker_core::set::removed_sets::{MARKER, mark, reuses_name};
use raftmq_raft::RaftError;
use raftmq_raft::rescue::Identity;
use raftmq_store::vfs::ReadOnlyFs;

use super::{Node, NodeSettings, SetState, Wish};

const CHECK_EVERY: Duration = Duration::from_millis(500);
/// The pause after a disk has refused the mark.
const RETRY: Duration = Duration::from_secs(10);

pub(super) fn is_marked(config: &Config) -> bool {
    Path::new(&config.store_dir).join(MARKER).exists()
}

fn no_set_left(config: &Config) -> BrokerError {
    let Config {
        name, store_dir, ..
    } = config;
    let why = format!(
        "{name} was removed from the cluster, and this process holds no other set. Its files stay in {store_dir}"
    );
    RaftError::Hopeless(why).into()
}

/// Takes the marked sets out of the settings of a process that starts.
///
/// # Errors
/// No set is left.
pub(super) fn leave_out(settings: &mut NodeSettings) -> Result<(), BrokerError> {
    for set in settings
        .sets
        .clone()
        .iter()
        .filter(|set| is_marked(&set.config))
    {
        if settings.sets.len() == 1 {
            return Err(no_set_left(&set.config));
        }
        settings.remove(&set.config.name);
    }
    Ok(())
}

/// Stops removed sets for the life of the process.
pub(super) async fn watch(node: Weak<Node>) {
    let mut pause = CHECK_EVERY;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, CHECK_EVERY)).await;
        let Some(node) = node.upgrade() else {
            return;
        };
        let _one_at_a_time = node.changing.lock().await;
        let removed = {
            let settings = node.settings.lock();
            let mut configs = settings.sets.iter().map(|set| &set.config);
            configs.find(|config| node.was_removed(config)).cloned()
        };
        if let Some(config) = removed
            && let Err(why) = node.stop_removed(&config).await
        {
            tracing::warn!(
                set = config.name,
                why,
                "a removed set cannot be stopped yet"
            );
            pause = RETRY;
        }
    }
}

impl Node {
    /// Whether the set's own replica, or another set of its cluster, knows of its removal.
    pub(super) fn was_removed(&self, config: &Config) -> bool {
        let own = self.shared.remoting.get(&config.name);
        let mut others = self.shared.remoting.doors();
        others.retain(|other| other.set.removed_set(&config.name).is_some());
        match own {
            Some(own) => {
                own.is_removed.load(Ordering::Relaxed)
                    || others.iter().any(|other| {
                        other.set.is_in_cluster_of(&own.set) && !reuses_name(&own.set, &other.set)
                    })
            }
            // Its id is known only when its store is open.
            None if matches!(
                self.states.0.borrow().get(&config.name),
                Some(SetState::Starts)
            ) && Identity::exists(&ReadOnlyFs, Path::new(&config.store_dir)) =>
            {
                false
            }
            None => others.iter().any(|other| {
                let theirs = other.set.config();
                theirs.cluster == config.cluster && theirs.namesrv_addr == config.namesrv_addr
            }),
        }
    }

    async fn stop_removed(self: &Arc<Self>, config: &Config) -> Result<(), String> {
        let (name, dir) = (&config.name, PathBuf::from(&config.store_dir));
        let marked = blocking(move || mark(&dir)).await;
        marked
            .ok_or("the process ends")?
            .map_err(|error| error.to_string())?;
        if let Some(wish) = self.wishes.lock().get(name) {
            wish.send_replace(Wish::Remove);
        }
        if self.settings.lock().sets.len() == 1 {
            self.state_after(name, SetState::runs).await;
            self.states
                .set(name, SetState::Ended(Arc::new(no_set_left(config))));
            return Ok(());
        }
        self.forget(name).map_err(|refusal| refusal.remark)?;
        (self.say)(&format!(
            "The set {name} was removed from the cluster. Its files stay in {}",
            config.store_dir
        ));
        Ok(())
    }
}
