//! How many entries wait in memory before they are written.

/// Apply writes a queue's entries when it has this many in memory.
pub const MAX_TAIL: usize = 512;
/// Entries of all queues in memory, 32 bytes each. Beyond this `QueueTable::relieve` writes the oldest ones. Apply
/// itself enforces twice as many (`QueueTable::keep_bound`).
pub const MAX_IN_MEMORY: usize = 256 * 1024;

/// When files are written: [`MAX_TAIL`] and [`MAX_IN_MEMORY`], except in tests.
#[derive(Clone, Copy)]
pub(super) struct MemoryLimits {
    pub tail: usize,
    pub in_memory: usize,
}

impl Default for MemoryLimits {
    fn default() -> Self {
        Self {
            tail: MAX_TAIL,
            in_memory: MAX_IN_MEMORY,
        }
    }
}
