//! Notifications from the log to the rest of the broker: new messages, and changes of topics, timers and settings.
//!
//! [`Hooks`] is the observer of the replica. Its methods run on a Raft thread, in the order of the log. They only look up
//! waiting consumers, wake tasks and replace settings.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use raftmq_broker_core::access::Access;
use raftmq_broker_core::consume::pop::Pops;
use raftmq_broker_core::consume::pull::Pulls;
use raftmq_broker_core::forward::siblings::Siblings;
use raftmq_broker_core::set::{BrokerSet, StateChanges, settings};
use raftmq_proto::raft::SetList;
use raftmq_raft::{Arrived, Observer, PeerStream};
use raftmq_remoting::channel::corked;
use raftmq_remoting::server::Adopter;
use tokio::runtime::Handle;
use tokio::sync::SetOnce;

use super::bootstrap::namesakes;
use super::set_list;
use crate::listener::entrance::Entrance;
use crate::remoting::Door;

/// The replica opens a moment before its set exists. It waits for so long, because its next attempt comes much later.
const WAIT_FOR_SET: Duration = Duration::from_millis(100);

/// Serves connections of other replicas that pass requests on.
pub struct FromPeers {
    pub adopter: Adopter,
    pub entrance: Arc<Entrance>,
    pub runtime: Handle,
}

/// The observer of the replica.
#[derive(Default)]
pub struct Hooks {
    /// Notified of new messages. No consumer waits before the services exist.
    pub pulls: OnceLock<Weak<Pulls>>,
    pub pops: OnceLock<Weak<Pops>>,
    /// Notified of changed KV configs, too.
    pub access: OnceLock<Weak<Access>>,
    pub changes: Arc<StateChanges>,
    /// For work that must be done before the next entry is applied. Set when the replica is open.
    pub set: Arc<SetOnce<Weak<BrokerSet>>>,
    /// For requests that other replicas pass on. Weak, because it owns the replica that has these hooks.
    pub from_peers: OnceLock<Weak<FromPeers>>,
    /// The sets of this process.
    pub siblings: Arc<Siblings<Door>>,
}

impl Observer for Hooks {
    fn messages_applied(&self, arrived: &[Arrived]) {
        if let Some(pulls) = self.pulls.get().and_then(Weak::upgrade) {
            pulls.waiting.arrived(arrived);
        }
        if let Some(pops) = self.pops.get().and_then(Weak::upgrade) {
            pops.waiting.arrived(arrived);
            pops.watchers.arrived(arrived);
        }
    }

    fn wants_messages(&self) -> bool {
        let pulls = self.pulls.get().and_then(Weak::upgrade);
        let pops = || self.pops.get().and_then(Weak::upgrade);
        pulls.is_some_and(|pulls| !pulls.waiting.account.is_empty())
            || pops()
                .is_some_and(|pops| !pops.waiting.account.is_empty() || !pops.watchers.is_empty())
    }

    fn answering(&self, run: &mut dyn FnMut()) {
        corked(run);
    }

    fn topics_changed(&self) {
        self.changes.topics.notify_waiters();
    }

    fn groups_changed(&self) {
        self.changes.client_settings.notify_waiters();
    }

    /// Applies settings at once: a replica that becomes the master must use all settings that were applied before.
    fn kv_changed(&self) {
        self.changes.kv_configs.fetch_add(1, Ordering::Release);
        if let Some(set) = self.set.get().and_then(Weak::upgrade) {
            settings::refresh(&set);
        }
        if let Some(access) = self.access.get().and_then(Weak::upgrade) {
            access.changed();
        }
        self.changes.client_settings.notify_waiters();
    }

    fn forwarding(&self, over: PeerStream) {
        let port = self.from_peers.get().and_then(Weak::upgrade);
        if let Some(port) = port {
            let _on = port.runtime.enter();
            port.entrance.enter_replica(over, port.adopter.clone());
        }
    }

    fn broker_name(&self) -> Option<String> {
        let set = self.set.get()?.upgrade()?;
        Some(set.config().name.clone())
    }

    fn list_sets(&self, ask_name_servers: bool) -> Option<BoxFuture<'static, SetList>> {
        set_list::of(&self.siblings, ask_name_servers)
    }

    fn registered_peers(&self) -> BoxFuture<'static, Option<Vec<String>>> {
        let set = self.set.clone();
        Box::pin(async move {
            let set = tokio::time::timeout(WAIT_FOR_SET, set.wait()).await.ok()?;
            let set = set.upgrade()?;
            // The caller is on a thread of Raft.
            let runtime = set.runtime.clone();
            runtime.spawn(namesakes::registered_peers(set)).await.ok()?
        })
    }

    fn remembered_at(&self) -> BoxFuture<'static, Option<String>> {
        let set = self.set.get().and_then(Weak::upgrade);
        let query = set.map(|set| set.runtime.clone().spawn(namesakes::remembered_at(set)));
        Box::pin(async { query?.await.ok()? })
    }

    fn timers_changed(&self) {
        self.changes.timers.notify_one();
    }
}
