//! What is applied, for readers and for the broker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_proto::raft::SetList;
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::{Arrived, Machine};

use crate::environment::peer_stream::PeerStream;
use crate::log::types::{decode_stored, highest_id};

/// Is told what was applied, in the order of the log. The calls come from the task that applies, so they must not
/// block.
pub trait Observer: Send + Sync + 'static {
    /// These messages can be consumed from now on.
    fn messages_applied(&self, arrived: &[Arrived]);
    /// Whether [`Self::messages_applied`] is to be called for the messages that have just become readable.
    fn wants_messages(&self) -> bool {
        true
    }
    /// Has to call `run`, which answers the requests of applied entries.
    fn answering(&self, run: &mut dyn FnMut()) {
        run();
    }
    /// Topics were created, changed or deleted.
    fn topics_changed(&self);
    /// Groups were created, changed or deleted.
    fn groups_changed(&self);
    /// Timers were added or removed.
    fn timers_changed(&self);
    /// KV configs were set or removed.
    fn kv_changed(&self) {}
    /// Another replica of the set forwards requests of clients over this connection.
    fn forwarding(&self, _over: PeerStream) {}
    /// The name under which clients know the set. `None`: it serves no clients yet.
    fn broker_name(&self) -> Option<String> {
        None
    }
    /// The sets of this process, and those of its cluster if the name servers are to be asked. `None`: they are not known.
    fn list_sets(&self, _ask_name_servers: bool) -> Option<BoxFuture<'static, SetList>> {
        None
    }
    /// Before a set is founded: the peer addresses behind the brokers that are registered under its name. `None`: the name
    /// servers cannot be asked yet.
    fn registered_peers(&self) -> BoxFuture<'static, Option<Vec<String>>> {
        Box::pin(std::future::ready(Some(Vec::new())))
    }
}

/// What is applied, for readers that cannot wait for the lock of the state machine: it is held while a snapshot is
/// installed or written.
#[derive(Default)]
pub struct AppliedView {
    applied: Mutex<Option<Mark>>,
    /// The encoded membership, as in the metadata.
    membership: Mutex<Option<Arc<[u8]>>>,
    /// The committed command that needs a newer program. Applying has ended there.
    newer: Mutex<Option<String>>,
    /// Records of the log that had no effect.
    left_out: AtomicU64,
}

impl AppliedView {
    /// Notes what the machine has applied.
    pub fn note(&self, machine: &Machine) {
        *self.applied.lock() = machine.applied();
        self.left_out.store(machine.left_out(), Ordering::Relaxed);
        let now = machine.membership();
        let mut known = self.membership.lock();
        if known.as_deref() != now {
            *known = now.map(Arc::from);
        }
    }

    /// The last applied entry.
    pub fn applied(&self) -> Option<Mark> {
        *self.applied.lock()
    }

    /// Records of the log that had no effect: no version could read or queue them.
    pub fn left_out(&self) -> u64 {
        self.left_out.load(Ordering::Relaxed)
    }

    /// Why nothing more is applied: a committed command needs a newer program. Until it is upgraded, this replica
    /// stores entries and counts for the majority, and neither leads nor serves.
    pub fn newer(&self) -> Option<String> {
        self.newer.lock().clone()
    }

    /// Notes that nothing more is applied.
    pub fn end_applying(&self, what: String) {
        tracing::error!(
            what,
            "this program does not know a committed command: this replica applies nothing more until it has a newer program"
        );
        *self.newer.lock() = Some(what);
    }

    /// The highest node id that was ever given, and whether a node is a member. `None` before the first membership.
    pub fn member(&self, node_id: u64) -> Option<(u64, bool)> {
        let encoded = self.membership.lock().clone()?;
        let stored = decode_stored(&encoded).ok()?;
        Some((
            highest_id(&encoded),
            stored.membership().get_node(&node_id).is_some(),
        ))
    }
}
