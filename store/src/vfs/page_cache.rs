//! Lets an async thread read what the kernel has in memory, without the risk of waiting for the disk.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;

use crate::mapped;

thread_local! {
    static IS_REQUIRED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `read`. Meanwhile the real disk fails with `WouldBlock` instead of opening a file or reading from its device.
pub(crate) fn only<T>(read: impl FnOnce() -> T) -> T {
    let before = IS_REQUIRED.replace(true);
    let result = read();
    IS_REQUIRED.set(before);
    result
}

pub(crate) fn is_required() -> bool {
    IS_REQUIRED.get()
}

pub(super) fn read_exact_at(file: &File, buf: &mut [u8], offset: u64) -> io::Result<()> {
    match mapped::read_without_waiting(file, buf, offset) {
        Ok(bytes) if bytes == buf.len() => Ok(()),
        Err(error) if error.kind() == ErrorKind::Unsupported && is_in_memory(file) => {
            file.read_exact_at(buf, offset)
        }
        _ => Err(ErrorKind::WouldBlock.into()),
    }
}

/// Only files of tmpfs have seals. Unlike `fstatfs`, this query never reaches a file server.
fn is_in_memory(file: &File) -> bool {
    rustix::fs::fcntl_get_seals(file).is_ok()
}
