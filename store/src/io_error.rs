//! The meaning of the operating system's errors for a replica. Only this module decides between damage, a full disk, a
//! process without enough resources, and a disk that cannot be trusted. Callers use the meaning, never an error number.
//!
//! | meaning | errors | reaction |
//! |---|---|---|
//! | [`ErrorMeaning::Damage`] | `EIO`, `EUCLEAN`, `EBADMSG`, a short file ... | after a read: the range is damaged, as after a wrong checksum; it is noted and repaired |
//! | [`ErrorMeaning::NoSpace`] | `ENOSPC`, `EDQUOT` | the operation waits or is skipped; nothing is deleted |
//! | [`ErrorMeaning::Refused`] | `EMFILE`, `ENFILE`, `ENOMEM`, `EACCES`, `EINTR` ... | nothing is known about the disk: try again later, or end; nothing is deleted |
//! | [`ErrorMeaning::Fatal`] | anything else | the replica stops |
//!
//! A write or an fsync that fails with `EIO` is not damage of a range: the content of the file is unknown then, and the
//! replica stops whatever the meaning is.

use std::io;

use crate::error::StoreError;

/// The meaning of an I/O error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorMeaning {
    /// The disk cannot read these bytes.
    Damage,
    /// The disk or the quota is full.
    NoSpace,
    /// The system refused the operation for now. The disk has not changed.
    Refused,
    /// Unknown.
    Fatal,
}

/// Linux's numbers for errors of a disk or a file system that cannot return its data, and for others.
mod errno {
    pub const EIO: i32 = 5;
    /// A page of a map could not be read ahead of its use.
    pub const EFAULT: i32 = 14;
    /// A medium error of a block device.
    pub const ENODATA: i32 = 61;
    /// A checksum error of a block device.
    pub const EBADMSG: i32 = 74;
    /// A protection error of a block device.
    pub const EILSEQ: i32 = 84;
    /// "Structure needs cleaning": the file system found its own data damaged.
    pub const EUCLEAN: i32 = 117;
    /// The same, of a remote disk.
    pub const EREMOTEIO: i32 = 121;
    /// Memory that held the page failed.
    pub const EHWPOISON: i32 = 133;

    pub const EPERM: i32 = 1;
    pub const EINTR: i32 = 4;
    pub const EAGAIN: i32 = 11;
    pub const ENOMEM: i32 = 12;
    pub const EACCES: i32 = 13;
    pub const ENFILE: i32 = 23;
    pub const EMFILE: i32 = 24;
    pub const ENOSPC: i32 = 28;
    pub const EROFS: i32 = 30;
    pub const EDQUOT: i32 = 122;
}

/// The meaning of an error.
pub fn meaning(error: &io::Error) -> ErrorMeaning {
    use errno::{
        EACCES, EAGAIN, EBADMSG, EDQUOT, EFAULT, EHWPOISON, EILSEQ, EINTR, EIO, EMFILE, ENFILE,
        ENODATA, ENOMEM, ENOSPC, EPERM, EREMOTEIO, EROFS, EUCLEAN,
    };
    match error.raw_os_error() {
        Some(EIO | EFAULT | ENODATA | EBADMSG | EILSEQ | EUCLEAN | EREMOTEIO | EHWPOISON) => {
            return ErrorMeaning::Damage;
        }
        Some(ENOSPC | EDQUOT) => return ErrorMeaning::NoSpace,
        Some(EPERM | EINTR | EAGAIN | ENOMEM | EACCES | ENFILE | EMFILE | EROFS) => {
            return ErrorMeaning::Refused;
        }
        _ => {}
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData => ErrorMeaning::Damage,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorMeaning::NoSpace,
        io::ErrorKind::Interrupted
        | io::ErrorKind::WouldBlock
        | io::ErrorKind::OutOfMemory
        | io::ErrorKind::PermissionDenied
        | io::ErrorKind::ReadOnlyFilesystem => ErrorMeaning::Refused,
        _ => ErrorMeaning::Fatal,
    }
}

/// The meaning of a RocksDB message. It contains the operating system's text, but not the error number. Other messages
/// are [`ErrorMeaning::Fatal`]: nothing is known about the disk.
pub fn meaning_of_text(text: &str) -> ErrorMeaning {
    let says = |words: &[&str]| words.iter().any(|w| text.contains(w));
    if says(&["No space left on device", "Disk quota exceeded"]) {
        ErrorMeaning::NoSpace
    } else if says(&[
        "Too many open files",
        "Cannot allocate memory",
        "Permission denied",
        "Operation not permitted",
        "Read-only file system",
        "Resource temporarily unavailable",
    ]) {
        ErrorMeaning::Refused
    } else if says(&["Input/output error", "Structure needs cleaning"]) {
        ErrorMeaning::Damage
    } else {
        ErrorMeaning::Fatal
    }
}

/// Whether a read failed because the bytes are wrong or unreadable.
pub fn is_damage(error: &StoreError) -> bool {
    match error {
        StoreError::Corrupt { .. } => true,
        StoreError::Io { source, .. } => meaning(source) == ErrorMeaning::Damage,
        _ => false,
    }
}

/// Whether the system has refused an operation, so that nothing is known about the file.
pub(crate) fn is_refusal(error: &StoreError) -> bool {
    matches!(error, StoreError::Io { source, .. } if meaning(source) == ErrorMeaning::Refused)
}

/// Whether the error means that the disk is full.
pub fn is_no_space(error: &StoreError) -> bool {
    matches!(error, StoreError::Io { source, .. } if meaning(source) == ErrorMeaning::NoSpace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_sector_a_full_disk_and_a_lack_of_descriptors_are_three_things() {
        let of = |errno| meaning(&io::Error::from_raw_os_error(errno));
        for damage in [5, 61, 74, 84, 117] {
            assert_eq!(of(damage), ErrorMeaning::Damage, "{damage}");
        }
        assert_eq!(of(28), ErrorMeaning::NoSpace);
        assert_eq!(of(122), ErrorMeaning::NoSpace);
        for refused in [12, 13, 23, 24, 4] {
            assert_eq!(of(refused), ErrorMeaning::Refused, "{refused}");
        }
        // A device that is gone.
        assert_eq!(of(6), ErrorMeaning::Fatal);
        let short = io::Error::from(io::ErrorKind::UnexpectedEof);
        assert_eq!(meaning(&short), ErrorMeaning::Damage);
        assert_eq!(
            meaning_of_text("IO error: While open a file: x: Too many open files"),
            ErrorMeaning::Refused
        );
        assert_eq!(
            meaning_of_text("IO error: No space left on device: x"),
            ErrorMeaning::NoSpace
        );
    }
}
