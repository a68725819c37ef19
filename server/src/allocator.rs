//! The allocator of the servers: jemalloc. Their threads allocate and free each other's buffers all the time.

use tikv_jemalloc_ctl::{Access, Name};
pub use tikv_jemallocator::Jemalloc;

/// The setting that names the arena of the calling thread.
// SAFETY: jemalloc documents it as an `unsigned` that can be read and written, and it refuses an arena that does not exist.
#[allow(unsafe_code)]
const THREAD_ARENA: Name<'static, u32> = match unsafe { Name::from_c_str(c"thread.arena") } {
    Ok(name) => name,
    Err(_) => unreachable!(),
};

/// Lets the calling thread allocate in the first arena.
///
/// An arena reuses only memory that was allocated in it. The entries of the log stay in memory for a while, and their tasks change their
/// thread. With an arena for each thread, each change would ask the kernel for 64 MiB of fresh pages, and leave as many unused.
pub fn use_common_arena() {
    if let Err(error) = THREAD_ARENA.write(0) {
        tracing::debug!(%error, "a thread keeps its own arena");
    }
}

/// Makes jemalloc the allocator of the program, or the test, that has this line in its root.
///
/// Freed pieces of 2 MiB and more go back to the system at once. With jemalloc's usual delay of 10 s, a few large frames would hold as much
/// memory again as all connections together may use ([`raftmq_remoting::budget`]).
#[macro_export]
macro_rules! allocator {
    () => {
        $crate::allocator!($crate::allocator::Jemalloc);
    };
    // A unit struct that wraps jemalloc.
    ($allocator:path) => {
        #[global_allocator]
        static ALLOCATOR: $allocator = $allocator;

        /// jemalloc reads this when the process starts.
        // SAFETY: jemalloc documents the name and the type of this constant. Nothing else in the process has that name.
        #[allow(unsafe_code)]
        #[unsafe(export_name = "_rjem_malloc_conf")]
        pub static MALLOC_CONF: &[u8; 27] = b"oversize_threshold:2097152\0";
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_share_an_arena() {
        let all_live = std::sync::Barrier::new(4);
        let arena = || -> u32 {
            use_common_arena();
            all_live.wait();
            THREAD_ARENA.read().expect("a setting")
        };
        std::thread::scope(|threads| {
            let all = [(); 4].map(|()| threads.spawn(arena));
            assert_eq!(all.map(|thread| thread.join().expect("ends")), [0; 4]);
        });
    }
}
