//! The only module with `unsafe`: the page cache of segment files. It gives read-only maps as [`Bytes`], and starts write-back.
#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use bytes::Bytes;
use memmap2::{Mmap, MmapOptions};

/// A mapped file as the owner of [`Bytes`]. It is unmapped when the last slice is dropped.
struct Mapping(Mmap);

impl AsRef<[u8]> for Mapping {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Maps the first `len` bytes of `file` read-only.
///
/// # Errors
/// The kernel's; `InvalidInput` when the file is shorter than `len`, because touching such a map would cause a SIGBUS.
pub fn map_readonly(file: &File, len: u64) -> io::Result<Bytes> {
    if file.metadata()?.len() < len {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "file is shorter than the range to map",
        ));
    }
    // SAFETY: A segment file is allocated to its full length before it is mapped and is never shortened while the
    // process lives (deleting the name keeps the pages). Slices of a map are handed out only for committed
    // entries, whose bytes never change again, so no reader sees a byte change under its reference: a repair writes the
    // very bytes that were there, and nothing of a damaged range is handed out before. The data
    // directory is locked against other processes.
    let map = unsafe { MmapOptions::new().len(len as usize).map(file)? };
    Ok(Bytes::from_owner(Mapping(map)))
}

/// Address and length of a range, extended down to the start of its first page: madvise(2) refuses any other address.
fn from_page_start(address: usize, len: usize, page: usize) -> (usize, usize) {
    let before = address % page;
    (address - before, len + before)
}

/// Reads the pages of a slice of a map into memory. Touching them later neither waits for the disk nor causes a SIGBUS.
/// Kernels before 5.14 do not support this; there the bytes are read when they are first used.
///
/// # Errors
/// The disk's, for unreadable pages.
pub fn make_resident(bytes: &[u8]) -> io::Result<()> {
    if bytes.is_empty() {
        return Ok(());
    }
    // Not always 4 KiB: arm64 kernels may have pages of 16 or 64 KiB.
    let page = rustix::param::page_size();
    let (start, len) = from_page_start(bytes.as_ptr() as usize, bytes.len(), page);
    let advice = rustix::mm::Advice::LinuxPopulateRead;
    // SAFETY: The range starts in the page of the slice's first byte and ends with its last one, so all of it is mapped
    // while `bytes` lives. Populating only reads: no content and no other mapping changes.
    match unsafe { rustix::mm::madvise(start as *mut _, len, advice) } {
        Ok(()) | Err(rustix::io::Errno::INVAL) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

/// Reads the bytes from `offset` on that are in the page cache.
///
/// # Errors
/// `WouldBlock` if the first one is not, and `Unsupported` on some file systems.
pub(crate) fn read_without_waiting(file: &File, buf: &mut [u8], offset: u64) -> io::Result<usize> {
    let part = libc::iovec {
        iov_base: buf.as_mut_ptr().cast(),
        iov_len: buf.len(),
    };
    // SAFETY: The descriptor is open while `file` lives, and the one vector is `buf`, which is borrowed mutably.
    let read =
        unsafe { libc::preadv2(file.as_raw_fd(), &part, 1, offset as i64, libc::RWF_NOWAIT) };
    usize::try_from(read).map_err(|_| io::Error::last_os_error())
}

/// Lets the kernel begin to write a range of a file to the disk. It makes nothing durable. Without a flag that waits, the call does not
/// consume an error of the write-back, so the next fsync still reports it.
pub fn start_write_back(file: &File, offset: u64, len: u64) {
    let (fd, flags) = (file.as_raw_fd(), libc::SYNC_FILE_RANGE_WRITE);
    // SAFETY: The descriptor is open while `file` lives, and the call has no pointer.
    unsafe { libc::sync_file_range(fd, offset as i64, len as i64, flags) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_starts_at_a_page_of_any_size() {
        let range = |page| from_page_start(0x1_5010, 0x20, page);
        assert_eq!(range(4 << 10), (0x1_5000, 0x30));
        assert_eq!(range(16 << 10), (0x1_4000, 0x1030));
        assert_eq!(range(64 << 10), (0x1_0000, 0x5030));
    }
}
