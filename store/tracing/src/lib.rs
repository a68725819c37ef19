//! The crate `tracing`, with one addition: `warn!` and `error!` append their `file:line` to the file that `RAFTMQ_REACHED_LOGS`
//! names, once in each process. `store`, `raft` and `tiered` import this crate under the name `tracing`, and
//! `scripts/unreached-logs` prints the places that no test has reached.
//!
//! A subscriber could not do this: most tests install none, and the simulation's has logging turned off.

use std::fs::File;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};

#[doc(hidden)]
pub use ::tracing as original;
pub use ::tracing::*;

const VARIABLE: &str = "RAFTMQ_REACHED_LOGS";

/// Records the place, and logs a warning.
#[macro_export]
macro_rules! warn {
    ($($event:tt)*) => {{
        $crate::record_place!();
        $crate::original::warn!($($event)*)
    }};
}

/// Records the place, and logs an error.
#[macro_export]
macro_rules! error {
    ($($event:tt)*) => {{
        $crate::record_place!();
        $crate::original::error!($($event)*)
    }};
}

#[doc(hidden)]
#[macro_export]
macro_rules! record_place {
    () => {{
        static IS_DONE: ::std::sync::atomic::AtomicBool =
            ::std::sync::atomic::AtomicBool::new(false);
        $crate::record(&IS_DONE, concat!(file!(), ":", line!(), "\n"));
    }};
}

/// One unbuffered append, so the line survives a kill and does not mix with those of other processes. After a failure the next
/// call tries again: the process may have been out of file descriptors.
#[doc(hidden)]
#[cold]
pub fn record(is_done: &AtomicBool, line: &str) {
    if is_done.load(Ordering::Relaxed) {
        return;
    }
    let append = |path| {
        let file = File::options().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes()))
    };
    let path = std::env::var_os(VARIABLE).filter(|path| !path.is_empty());
    if path.is_none_or(|path| append(path).is_ok()) {
        is_done.store(true, Ordering::Relaxed);
    }
}
