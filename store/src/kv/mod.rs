//! The interface to an ordered key-value store, which holds the metadata: RocksDB in a broker, a map in tests.

pub(crate) mod carried;
mod memory;
mod read_only;
mod rocks;
mod waiting;

pub use memory::MemoryKv;
pub use read_only::ReadOnlyKv;
pub use rocks::{RocksKv, RocksShared};
pub use waiting::WaitingKv;

use std::path::Path;

use crate::error::Result;

/// Column families. Each has one kind of replicated state. Their names are on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// `applied`, the membership, versions: facts about the state machine itself.
    Meta,
    /// Topic name → topic config.
    Topics,
    /// Group name → subscription group config.
    Groups,
    /// `group \0 topic \0 queueId` → consumer offset.
    Offsets,
    /// `namespace \0 key` → value.
    KvConfig,
    /// `deliver_at_ms physical_offset`, big-endian → hash of topic and unique id for a timer of arbitrary time, empty
    /// for a delay level. Sorted by due time.
    Timers,
    /// `physical_offset` of a half message, big-endian → number of checks and store time.
    Transactions,
    /// `group \0 topic \0 queueId` → the offset to which an administrator reset the queue, until its consumer continues
    /// from it.
    Resets,
    /// `group \0 topic \0 queueId \0 start \0 time` → the unacknowledged messages of a pop (`command/pop.rs`). Since
    /// version 2.
    Pops,
}

impl Family {
    /// All families. Snapshots contain the index of a family in this list, so new ones are added at the end.
    pub const ALL: [Family; 9] = [
        Family::Meta,
        Family::Topics,
        Family::Groups,
        Family::Offsets,
        Family::KvConfig,
        Family::Timers,
        Family::Transactions,
        Family::Resets,
        Family::Pops,
    ];

    /// Name on disk.
    pub fn name(self) -> &'static str {
        match self {
            Family::Meta => "meta",
            Family::Topics => "topics",
            Family::Groups => "subscription_groups",
            Family::Offsets => "consumer_offsets",
            Family::KvConfig => "kv_config",
            Family::Timers => "timers",
            Family::Transactions => "transactions",
            Family::Resets => "offset_resets",
            Family::Pops => "pops",
        }
    }
}

/// One change: a key with its new value, or `None` for a deletion.
pub(crate) type RowChange = (Family, Vec<u8>, Option<Vec<u8>>);

/// Changes that become visible all at once, and survive a killed process all or none.
#[derive(Debug, Default)]
pub struct Batch {
    pub(crate) changes: Vec<RowChange>,
}

impl Batch {
    /// Sets a key.
    pub fn put(&mut self, family: Family, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.changes.push((family, key.into(), Some(value.into())));
    }
    /// Removes a key.
    pub fn delete(&mut self, family: Family, key: impl Into<Vec<u8>>) {
        self.changes.push((family, key.into(), None));
    }
    /// Whether it has no changes.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }
}

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// Pairs in one buffer.
#[derive(Default)]
pub struct Pairs {
    bytes: Vec<u8>,
    /// Where each key begins, where its value begins, and where that ends.
    bounds: Vec<[usize; 3]>,
}

impl Pairs {
    fn push(&mut self, key: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.bounds
            .push([start, start + key.len(), self.bytes.len()]);
    }

    fn extend(&mut self, pairs: Vec<Pair>) {
        pairs.iter().for_each(|(key, value)| self.push(key, value));
    }
}

/// An ordered key-value store with atomic batches.
pub trait Kv: Send + Sync {
    /// One value.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>>;
    /// Up to `limit` pairs with keys ≥ `from`, in key order.
    fn scan(&self, family: Family, from: &[u8], limit: usize) -> Result<Vec<Pair>>;
    /// As [`Kv::scan`], for a reader of a whole family: without an allocation for each pair, and past the cache.
    fn scan_into(&self, family: Family, from: &[u8], limit: usize, out: &mut Pairs) -> Result<()> {
        out.extend(self.scan(family, from, limit)?);
        Ok(())
    }
    /// Applies a batch. If the disk is full (an I/O error), nothing has changed and the caller can try again.
    fn write(&self, batch: &Batch) -> Result<()>;
    /// Writes changes that wait for disk space, if there are any ([`WaitingKv`]).
    fn settle(&self) -> Result<()> {
        Ok(())
    }
    /// Makes everything written survive a power cut.
    fn flush(&self) -> Result<()>;
    /// Ends the use of the files: another store can open them, while this one still has owners. Every later call fails.
    fn close(&self) {}
    /// Freezes the present content. It may use files in `dir`. It is fast enough to run between two batches. The result
    /// opens the frozen content later, on any thread. `dir` can be deleted when that store is dropped.
    fn freeze(&self, dir: &Path) -> Result<FrozenKv>;
}

/// Pairs read at once by [`for_each`].
const CHUNK: usize = 4096;

/// Calls `visit` with all pairs of a family in key order.
///
/// # Errors
/// Errors of the store or of `visit`.
pub fn for_each(
    kv: &dyn Kv,
    family: Family,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>,
) -> Result<()> {
    for_each_while(kv, family, |key, value| visit(key, value).map(|()| true))
}

/// As [`for_each`], until `visit` returns false.
pub(crate) fn for_each_while(
    kv: &dyn Kv,
    family: Family,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool>,
) -> Result<()> {
    let (mut from, mut pairs) = (Vec::new(), Pairs::default());
    loop {
        kv.scan_into(family, &from, CHUNK, &mut pairs)?;
        for &[key, value, end] in &pairs.bounds {
            if !visit(&pairs.bytes[key..value], &pairs.bytes[value..end])? {
                return Ok(());
            }
        }
        let Some(&[key, value, _]) = pairs.bounds.get(CHUNK - 1) else {
            return Ok(());
        };
        from = [&pairs.bytes[key..value], &[0]].concat();
        pairs.bytes.clear();
        pairs.bounds.clear();
    }
}

/// Opens the content of a [`Kv`] as it was when it was frozen.
pub type FrozenKv = Box<dyn Fn() -> Result<Box<dyn Kv>> + Send>;
