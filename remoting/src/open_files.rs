//! The open files of this process. Connections and files count against one limit, so caches of open files share a part
//! of it, and give way when it is reached.

use std::io;
use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

/// All caches together keep one part in so many of the limit. The rest is for connections, segments and RocksDB.
const CACHES_PART: usize = 4;
const ENFILE: i32 = 23;
const EMFILE: i32 = 24;

/// Keeps files open that it could open again.
pub trait FileCache: Send + Sync {
    /// Closes the files that nobody uses at the moment.
    fn close_all(&self);
}

static LIMIT: AtomicUsize = AtomicUsize::new(usize::MAX);
static SHARE: AtomicUsize = AtomicUsize::new(usize::MAX);
static CACHES: Mutex<Vec<Weak<dyn FileCache>>> = Mutex::new(Vec::new());

/// Names the process's limit of open files, before the first cache is added. Without it, each cache has only its own
/// bound.
pub fn set_limit(limit: usize) {
    LIMIT.store(limit, Ordering::Relaxed);
}

/// Gives a cache its share. The shares of the others get smaller.
pub fn add_cache(cache: Weak<dyn FileCache>) {
    let mut caches = CACHES.lock();
    caches.retain(|cache| cache.strong_count() > 0);
    caches.push(cache);
    let share = LIMIT.load(Ordering::Relaxed) / CACHES_PART / caches.len();
    SHARE.store(share.max(1), Ordering::Relaxed);
}

/// The most files that one cache may keep open.
pub fn share() -> usize {
    SHARE.load(Ordering::Relaxed)
}

/// Empties all caches if the error says that there are too many open files. True: it does, and another try may succeed.
pub fn make_room_after(error: &io::Error) -> bool {
    let is_exhausted = matches!(error.raw_os_error(), Some(EMFILE | ENFILE));
    if is_exhausted {
        let caches = CACHES.lock().clone();
        for cache in caches.iter().filter_map(Weak::upgrade) {
            cache.close_all();
        }
    }
    is_exhausted
}

/// Opens something. If there are too many open files, empties the caches and tries once more.
///
/// # Errors
/// That of the last try.
pub fn with_room<T>(open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    match open() {
        Err(error) if make_room_after(&error) => open(),
        opened => opened,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;

    use super::*;

    struct Cache(AtomicBool);

    impl FileCache for Cache {
        fn close_all(&self) {
            self.0.store(false, Ordering::Relaxed);
        }
    }

    #[test]
    fn caches_give_way_when_no_file_can_be_opened() {
        let cache = Arc::new(Cache(AtomicBool::new(true)));
        add_cache(Arc::<Cache>::downgrade(&cache));
        let open = |errno| match cache.0.load(Ordering::Relaxed) {
            true => Err(io::Error::from_raw_os_error(errno)),
            false => Ok(()),
        };
        assert!(with_room(|| open(2)).is_err(), "another error");
        assert!(with_room(|| open(EMFILE)).is_ok());
    }
}
