//! The state of the model: up to three replicas, a witness, and the writes that are on their way to it.

/// Node ids as bits. The replicas are 0 to 2.
pub type Nodes = u8;

pub const REPLICAS: usize = 3;
pub const A: Nodes = 1;
pub const B: Nodes = 2;
pub const C: Nodes = 4;
/// The witness, and the same witness after it has lost its directory.
pub const W: Nodes = 8;
pub const NEW_W: Nodes = 16;
pub const WITNESSES: Nodes = W | NEW_W;

pub const MAX_ENTRIES: usize = 9;
/// Writes that are on their way at once.
pub const MAX_WRITES: usize = 2;

pub fn bit(replica: usize) -> Nodes {
    1 << replica
}

/// A log entry, with the membership that is in force from it on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Entry {
    pub term: u8,
    /// The old and the new voters. They are equal unless the membership is joint.
    pub voters: [Nodes; 2],
}

impl Entry {
    pub fn all_voters(self) -> Nodes {
        self.voters[0] | self.voters[1]
    }

    pub fn is_quorum(self, nodes: Nodes) -> bool {
        let has_majority = |half: &Nodes| (half & nodes).count_ones() > half.count_ones() / 2;
        self.voters.iter().all(has_majority)
    }
}

/// The entries behind `len` are empty, so that equal logs are equal states.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Log {
    pub entries: [Entry; MAX_ENTRIES],
    pub len: u8,
}

impl Log {
    pub fn last(&self) -> Entry {
        self.at(self.len)
    }

    /// Indexes begin at 1.
    pub fn at(&self, index: u8) -> Entry {
        self.entries[usize::from(index) - 1]
    }

    /// As Raft compares logs.
    pub fn end(&self) -> (u8, u8) {
        (self.last().term, self.len)
    }

    pub fn push(&mut self, entry: Entry) {
        self.entries[usize::from(self.len)] = entry;
        self.len += 1;
    }

    pub fn truncate(&mut self, len: u8) {
        self.len = self.len.min(len);
        self.entries[usize::from(self.len)..].fill(Entry::default());
    }

    /// The number of entries with which both logs begin.
    pub fn common(&self, other: &Self) -> u8 {
        let equal = (1..=self.len.min(other.len)).take_while(|i| self.at(*i) == other.at(*i));
        equal.count() as u8
    }
}

/// A leader keeps this state in memory, and loses it at the end of its term.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Leader {
    pub matched: [u8; REPLICAS],
    pub committed: u8,
    /// The number of its last write to the witness.
    pub sequence: u8,
    /// It waits for the response to that write.
    pub is_writing: bool,
    /// The witness for which it may acknowledge entries; 0 for none.
    pub permit: Nodes,
    /// The last entry that it has so acknowledged, and for which witness.
    pub acknowledged: (u8, Nodes),
    /// The voters whose promises it relies on.
    pub promises: Nodes,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Role {
    #[default]
    Follower,
    /// With the votes that it has.
    Candidate(Nodes),
    Leader(Leader),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Replica {
    pub term: u8,
    pub voted_for: Nodes,
    pub role: Role,
    pub log: Log,
    /// The number of entries that survive a power cut.
    pub durable: u8,
    /// It runs with `SYNC_FLUSH` now.
    pub syncs: bool,
    /// It may have lost the end of its log.
    pub is_quarantined: bool,
    /// Queue offsets jump if it leads.
    pub jump_pending: bool,
    /// It has promised a leader to vote for nobody.
    pub has_promised: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Witness {
    /// [`W`] or [`NEW_W`].
    pub id: Nodes,
    pub term: u8,
    pub voted_for: Nodes,
    pub in_sync: Nodes,
    /// The term and the sequence number of the write of `in_sync`.
    pub written: (u8, u8),
    pub has_promised: bool,
}

/// A write of the sync state set. It may arrive at any later time, or never.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Write {
    pub term: u8,
    pub sequence: u8,
    pub from: u8,
    pub to: Nodes,
    pub in_sync: Nodes,
}

/// How often each kind of step may still happen. That makes the number of states finite.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    pub messages: u8,
    pub writes: u8,
    pub power_cuts: u8,
    pub wipes: u8,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub replicas: [Replica; REPLICAS],
    pub witness: Witness,
    /// Sorted.
    pub writes: [Option<Write>; MAX_WRITES],
    pub left: Budget,
    /// All that any leader has committed. No step reads this or the fields below: they are for the checks.
    pub committed: Log,
    /// The term in which each of these entries was first committed.
    pub committed_in: [u8; MAX_ENTRIES],
    /// The replicas that have lost power without `SYNC_FLUSH`.
    pub lost_power: Nodes,
    /// Two leaders have committed different entries at one index.
    pub has_conflict: bool,
}
