//! Settings of glibc's allocator, which RocksDB uses instead of jemalloc.
//!
//! Every checkpoint replaces RocksDB's write buffers. By default glibc keeps the freed ones, in up to eight arenas for each CPU, and
//! later allocations touch ever more of their pages. The process then grows for hours, although RocksDB needs no more memory.
#![allow(unsafe_code)]

use libc::{M_ARENA_MAX, M_MMAP_THRESHOLD, c_int, mallopt};

/// Larger blocks return to the kernel when they are freed. This is glibc's default, which it raises unless it is set.
const MAPPED_FROM_BYTES: c_int = 128 << 10;

/// Keeps the memory that RocksDB has freed from adding up. Call it before the first thread starts.
pub fn limit() {
    // SAFETY: the calls take no pointers, and no other thread runs yet.
    unsafe {
        mallopt(M_ARENA_MAX, 1);
        mallopt(M_MMAP_THRESHOLD, MAPPED_FROM_BYTES);
    }
}
