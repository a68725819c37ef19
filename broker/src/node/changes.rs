//! A set is added to the running process, or taken out of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use raftmq_broker_core::container::Container;
use raftmq_broker_core::failure::{Reason, Refusal};
use raftmq_broker_core::set::blocking;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Node, SetState, Start, Wish};
use crate::replica::prospect;
use crate::replica::{Founding, LostLogEnd};

/// Longest wait for a set that starts.
const CHANGE: Duration = Duration::from_secs(60);
/// Longest wait for a set that is taken out. It may serve for longer, as long as its clients do not know the other replicas.
const LEAVES: Duration = Duration::from_secs(3);

fn refused(reason: impl ToString) -> Refusal {
    Refusal::new(Reason::InvalidParameter, reason.to_string())
}

impl Node {
    /// Starts a set with these settings. It is there after a restart, too.
    ///
    /// # Errors
    /// A setting cannot work, or the set does not start.
    pub async fn add_set(self: &Arc<Self>, settings: &[(String, String)]) -> Result<(), Refusal> {
        let _one_at_a_time = self.changing.lock().await;
        let mut new = self.settings.lock().clone();
        let added = new.add(settings).map_err(refused)?;
        let name = added.config.name.clone();
        if self.was_removed(&added.config) || super::removed_sets::is_marked(&added.config) {
            return Err(refused(format!(
                "{name} was removed from the cluster: choose another name"
            )));
        }
        if self.states.0.borrow().contains_key(&name) {
            return Err(refused(format!(
                "the former replica of {name} still serves its clients: try it again in a minute"
            )));
        }
        let config = added.config.clone();
        let founding = match self.start.founding {
            // The operator's command says which replicas an added set has.
            Founding::Automatic(_) => Founding::FromPeers,
            founding => founding,
        };
        let possible = blocking(move || prospect(&config, founding)).await;
        possible
            .ok_or_else(|| refused("the process ends"))?
            .map_err(refused)?;
        super::second_site::create_directory(&added.config).map_err(refused)?;
        new.write().map_err(refused)?;
        *self.settings.lock() = new;
        self.states.add(&name);
        self.shared.expect(&name);
        self.begin(
            added,
            Start {
                lost_log_end: LostLogEnd::Wait,
                is_first: false,
                founding,
                ..self.start
            },
        );
        match self
            .state_after(&name, |state| matches!(state, SetState::Starts))
            .await
        {
            SetState::Failed(error) | SetState::Ended(error) | SetState::Refused(error) => {
                // It does not run, so this takes no time.
                let _ = self.forget(&name)?.await;
                Err(refused(error))
            }
            _ => Ok(()),
        }
    }

    /// Stops the replica of a set for good, and leaves its files.
    ///
    /// # Errors
    /// There is no such set, it is the only one, or the replica is still a member of it.
    pub async fn remove_set(self: &Arc<Self>, name: &str) -> Result<(), Refusal> {
        let _one_at_a_time = self.changing.lock().await;
        let (held, all) = {
            let settings = self.settings.lock();
            let mut sets = settings.sets.iter();
            (sets.any(|set| set.config.name == name), settings.sets.len())
        };
        let state = self.states.0.borrow().get(name).cloned();
        let state = state.filter(|_| held);
        let state = state.ok_or_else(|| refused(format!("this process holds no set {name}")))?;
        if all == 1 {
            return Err(refused(format!(
                "{name} is the only set of this process: stop the process instead"
            )));
        }
        let role = self
            .shared
            .remoting
            .get(name)
            .map(|door| door.set.replica.role());
        let is_member = match (&role, &state) {
            (Some(role), _) => role.me.node_id != 0 && !role.removed,
            (None, SetState::Ended(_)) => false,
            (None, _) => true,
        };
        if is_member {
            return Err(refused(format!(
                "this replica is still a member of the set {name}: remove it there first, with mqadmin removeReplica"
            )));
        }
        let _ = timeout(LEAVES, self.forget(name)?).await;
        Ok(())
    }

    /// Stops a set, which does not start again. The returned task ends when it has stopped.
    pub(super) fn forget(self: &Arc<Self>, name: &str) -> Result<JoinHandle<()>, Refusal> {
        let mut new = self.settings.lock().clone();
        new.remove(name);
        new.write().map_err(refused)?;
        let mut first = self.first.lock();
        if let Some(next) = new.sets.first().filter(|_| *first == name) {
            first.clone_from(&next.config.name);
        }
        drop(first);
        *self.settings.lock() = new;
        if let Some(wish) = self.wishes.lock().get(name) {
            wish.send_modify(|wish| *wish = (*wish).max(Wish::Drain));
        }
        self.shared.forget(name);
        let (node, name) = (self.clone(), name.to_owned());
        Ok(tokio::spawn(async move {
            let mut states = node.states.0.subscribe();
            let runs =
                |states: &BTreeMap<String, SetState>| states.get(&name).is_some_and(SetState::runs);
            let _ = states.wait_for(|states| !runs(states)).await;
            drop(states);
            // A set that was starting may have entered its name again.
            node.shared.forget(&name);
            node.wishes.lock().remove(&name);
            node.states
                .0
                .send_modify(|states| drop(states.remove(&name)));
        }))
    }

    /// Waits until a set has left a state, but not for ever.
    pub(super) async fn state_after(
        &self,
        name: &str,
        before: impl Fn(&SetState) -> bool,
    ) -> SetState {
        let mut states = self.states.0.subscribe();
        let left = states.wait_for(|states| !states.get(name).is_some_and(&before));
        let _ = timeout(CHANGE, left).await;
        let state = self.states.0.borrow().get(name).cloned();
        state.unwrap_or(SetState::Stopped)
    }
}

impl Container for Node {
    fn add_set(
        self: Arc<Self>,
        settings: Vec<(String, String)>,
    ) -> BoxFuture<'static, Result<(), Refusal>> {
        Box::pin(async move { Node::add_set(&self, &settings).await })
    }

    fn stopped(&self) -> Vec<(String, String)> {
        let states = self.states.0.borrow();
        let stopped = states.iter().filter_map(|(name, state)| match state {
            SetState::Failed(error) | SetState::Ended(error) | SetState::Refused(error) => {
                Some((name.clone(), error.to_string()))
            }
            _ => None,
        });
        stopped.collect()
    }

    fn remove_set(self: Arc<Self>, name: String) -> BoxFuture<'static, Result<(), Refusal>> {
        Box::pin(async move { Node::remove_set(&self, &name).await })
    }
}
