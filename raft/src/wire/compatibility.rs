//! Whether two replicas can be in one set: the log's format, the segment size, and the set versions that their programs
//! know. A replica that does not fit is refused before anything is written, and the error names it.
//!
//! Replicas exchange this when a set is founded or joined, in the metadata of every call, and in the answer that opens
//! a replication stream. A peer that does not send it counts as version 0.
//!
//! The set's version is replicated state ([`raftmq_store::State::set_version`]). It decides which commands a leader may
//! propose. After a committed command that its program does not know, a replica applies nothing more. It continues to
//! store entries and to vote, and neither leads nor serves.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_proto::raft as pb;
use raftmq_store::commitlog::format::FORMAT_VERSION;

use crate::error::RaftError;

/// The lowest set version that this program can work with.
const LOWEST: u32 = 0;
/// The newest set version of the previous release. A rolling upgrade must start from a binary that knows it.
const PREVIOUS_RELEASE: u32 = 12;
/// Node ids that [`UnsupportedPeers`] holds. A set has fewer members.
const MAX_UNSUPPORTED: usize = 64;

/// A leader of 1.1.0 names its run in heartbeats only if every voter reports this capability.
const RUN_ENDED: &str = "run-ended";

/// See the module's text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Compatibility {
    /// Version of the log's format; 0: unknown.
    pub format: u32,
    /// Bytes of a log segment; 0: unknown.
    pub segment_size: u64,
    /// The lowest set version that the program can work with.
    pub lowest: u32,
    /// The newest set version that the program knows.
    pub newest: u32,
    /// For so long after a leader's request the replica elects no other leader. `None`: the peer is a tool.
    pub promise: Option<Duration>,
}

impl Compatibility {
    /// For this program and its store.
    pub fn own(segment_size: u64, newest: u32) -> Self {
        Self {
            format: FORMAT_VERSION,
            segment_size,
            lowest: LOWEST,
            newest,
            promise: None,
        }
    }

    /// Adds the length of this replica's promise to a leader.
    pub fn promising(self, length: Duration) -> Self {
        let promise = Some(length);
        Self { promise, ..self }
    }

    /// From a message; empty without one.
    pub fn told(message: Option<pb::About>) -> Self {
        let message = message.unwrap_or_default();
        Self {
            format: message.format,
            segment_size: message.segment_size,
            lowest: message.lowest_version,
            newest: message.newest_version,
            promise: (message.promise_ms > 0).then(|| Duration::from_millis(message.promise_ms)),
        }
    }

    /// For the wire.
    pub fn message(&self) -> pb::About {
        pb::About {
            format: self.format,
            segment_size: self.segment_size,
            lowest_version: self.lowest,
            newest_version: self.newest,
            capabilities: vec![RUN_ENDED.to_owned()],
            promise_ms: self.promise.map_or(0, |length| length.as_millis() as u64),
        }
    }

    /// Why this replica, called `me`, and a peer cannot be in one set at this version. `None`: they can.
    pub fn conflict(
        &self,
        me: &str,
        (name, peer): (&str, &Compatibility),
        set_version: u32,
    ) -> Option<String> {
        let said = |a: u64, b: u64| a != 0 && b != 0 && a != b;
        if said(u64::from(self.format), u64::from(peer.format)) {
            return Some(format!(
                "the log of {name} has format {}, that of {me} has {}",
                peer.format, self.format
            ));
        }
        if said(self.segment_size, peer.segment_size) {
            return Some(format!(
                "{name} has mappedFileSizeCommitLog={}, {me} has {}",
                peer.segment_size, self.segment_size
            ));
        }
        if peer.newest < set_version {
            return Some(format!(
                "the program of {name} knows set versions up to {}, the set is at {set_version}: {name} needs a newer program",
                peer.newest
            ));
        }
        if peer.lowest > set_version {
            return Some(format!(
                "the program of {name} knows set versions from {} on, the set is at {set_version}: {name} needs an older program",
                peer.lowest
            ));
        }
        None
    }
}

/// The peers whose binary is older than the previous release. They are served as far as that works, so that a skipped release
/// stops no set.
#[derive(Default)]
pub struct UnsupportedPeers(Mutex<BTreeSet<u64>>);

impl UnsupportedPeers {
    /// Logs a warning for such a peer, once until it is upgraded.
    pub fn check(&self, node_id: u64, name: &str, peer: &Compatibility) {
        let mut reported = self.0.lock();
        if peer.newest >= PREVIOUS_RELEASE {
            reported.remove(&node_id);
        } else if reported.len() < MAX_UNSUPPORTED && reported.insert(node_id) {
            tracing::warn!(
                name,
                knows_version = peer.newest,
                "a peer runs a binary older than 1.1.0, which this release does not support"
            );
        }
    }

    #[cfg(test)]
    pub fn node_ids(&self) -> Vec<u64> {
        self.0.lock().iter().copied().collect()
    }
}

/// Refuses the directory of a set at a version that this program does not know.
///
/// # Errors
/// [`RaftError::Hopeless`].
pub fn refuse_newer(dir: &Path, set_version: u32, newest: u32) -> Result<(), RaftError> {
    if set_version <= newest {
        return Ok(());
    }
    Err(RaftError::Hopeless(format!(
        "{} belongs to a set at version {set_version}; this program knows versions up to {newest}: start a newer one",
        dir.display()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_fit_is_named_and_what_is_not_said_fits() {
        let own = Compatibility::own(1 << 30, 2).promising(Duration::from_millis(600));
        assert_eq!(own.conflict("n0", ("n1", &own), 2), None);
        let refused = |peer: Compatibility, version| {
            let conflict = own.conflict("n0", ("n1", &peer), version);
            conflict.unwrap_or_default()
        };
        assert_eq!(refused(Compatibility::told(None), 0), "", "an old program");
        let old = refused(Compatibility::told(None), 1);
        assert!(old.starts_with("the program of n1 knows set versions up to 0, the set is at 1"));
        let size = Compatibility::own(512 << 20, 2);
        assert!(refused(size, 0).contains("mappedFileSizeCommitLog=536870912"));
        let format = Compatibility {
            format: 7,
            ..own.clone()
        };
        assert!(refused(format, 0).contains("format 7"));
        let later = Compatibility {
            lowest: 1,
            ..own.clone()
        };
        assert!(refused(later, 0).contains("n1 needs an older program"));
        assert_eq!(Compatibility::told(Some(own.message())), own);
    }
}
