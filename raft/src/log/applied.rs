//! What is applied, for readers and for the broker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_proto::raft::SetList;
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::{Arrived, Machine, invariant};

use crate::environment::peer_stream::PeerStream;
use crate::log::types::{Membership, decode_stored, highest_id};
use crate::options::Node;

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
    /// KV configs were set or removed, or may count from now on ([`crate::Replica::is_before_admission`]).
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
    /// Before a set is created, this finds a name server that remembers a set of its name with several members.
    fn remembered_at(&self) -> BoxFuture<'static, Option<String>> {
        Box::pin(std::future::ready(None))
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
    /// Number of entries that the core has declared committed. 0 until its first commit after the start.
    committed: AtomicU64,
    /// Entries that violated an invariant when they were applied, since the start.
    violations: AtomicU64,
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

    /// Notes that the core has committed the entries up to `index`. It says so before it has them applied.
    pub fn note_committed(&self, index: u64) {
        self.committed.fetch_max(index + 1, Ordering::AcqRel);
    }

    /// Checks `applied ≤ committed` before the entries up to `index` are applied.
    pub fn check_committed(&self, index: u64) -> raftmq_store::Result<()> {
        match self.committed.load(Ordering::Acquire) {
            count if count == 0 || index < count => Ok(()),
            count => Err(invariant::violated(format_args!(
                "entry {index} is applied, and the last committed one is {}",
                count - 1
            ))),
        }
    }

    /// Checks that the membership in entry `index` gives no node id a second time. `before` is the applied one.
    pub fn check_node_ids(&self, index: u64, membership: &Membership, before: Option<&[u8]>) {
        let Some((highest, Ok(before))) = before.map(|b| (highest_id(b), decode_stored(b))) else {
            return;
        };
        let is_reused = |(id, node): &(&u64, &Node)| match before.membership().get_node(id) {
            Some(known) => known.incarnation != node.incarnation,
            None => **id <= highest,
        };
        if let Some((id, node)) = membership.nodes().find(is_reused) {
            self.violations.fetch_add(1, Ordering::Relaxed);
            invariant::violated_by_log(format_args!(
                "entry {index} gives the node id {id} a second time, to {}",
                node.name
            ));
        }
    }

    /// Entries that violated an invariant when they were applied, since the start.
    pub fn violations(&self) -> u64 {
        self.violations.load(Ordering::Relaxed)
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
