//! The small files beside the segments.
//!
//! - `checkpoint` says where the next start begins its checks. `log_start` names the last purged entry. `anchor` names
//!   the last entry of an installed snapshot, after which the log may begin anew. These three are replaced as a whole.
//! - `marker` says how far a process had written and fsynced. It is overwritten in place after every group and never
//!   fsynced. With it the next start tells a torn write from damage.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use crate::crc::crc32c;
use crate::error::{Result, StoreError};
use crate::vfs::{FileSystem, is_present};

/// Content of `log_start` in a log that was never purged. The file exists from the beginning, because on a full disk it
/// is overwritten in place. It is longer than a mark, so overwriting it needs no disk space.
pub const NEVER_SHORTENED: &[u8; 512] = &{
    let words = b"the log begins with its first entry\n";
    let mut content = [b' '; 512];
    let mut at = 0;
    while at < words.len() {
        content[at] = words[at];
        at += 1;
    }
    content
};

/// Whether this `log_start` file says that the log begins with its first entry. A missing or damaged file does not.
pub fn is_never_shortened(fs: &dyn FileSystem, path: &Path) -> bool {
    fs.read(path).is_ok_and(|bytes| bytes == NEVER_SHORTENED)
}

/// A place between two entries, with facts about the entry before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Mark {
    /// Index of the previous entry.
    pub index: u64,
    /// Term of the previous entry.
    pub term: u64,
    /// Where the previous entry begins, bytes.
    pub start: u64,
    /// Position after the previous entry; the begin of the next segment when nothing more fits into this one.
    pub position: u64,
    /// CRC of the previous entry. The next entry repeats it.
    pub crc: u32,
    /// Store time of the last message before this place.
    pub store_timestamp: i64,
}

impl Mark {
    /// One line of JSON, and its checksum.
    pub fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_string(self).unwrap_or_default();
        format!("{json}\n{:08x}\n", crc32c(json.as_bytes())).into_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<Mark> {
        let text = std::str::from_utf8(bytes).ok()?;
        let (json, crc) = text.split_once('\n')?;
        // The rest belongs to a longer mark that this one has overwritten.
        let crc = u32::from_str_radix(crc.get(..8)?, 16).ok()?;
        (crc == crc32c(json.as_bytes()))
            .then(|| serde_json::from_str(json).ok())
            .flatten()
    }

    /// Reads a mark; `None` when the file does not exist, or says that there is no mark yet.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] for a bad checksum.
    pub fn load(fs: &dyn FileSystem, path: &Path) -> Result<Option<Mark>> {
        if !is_present(fs, path)? {
            return Ok(None);
        }
        let bytes = fs
            .read(path)
            .map_err(|e| StoreError::io(format!("read {}", path.display()), e))?;
        if bytes == NEVER_SHORTENED {
            return Ok(None);
        }
        let damaged = || StoreError::corrupt(path.display().to_string(), "bad checksum");
        Mark::decode(&bytes).map(Some).ok_or_else(damaged)
    }

    /// Replaces the file, durably.
    pub fn save(&self, fs: &dyn FileSystem, path: &Path) -> Result<()> {
        fs.replace(path, &self.encode())
            .map_err(|e| StoreError::io(format!("replace {}", path.display()), e))
    }
}

/// Content of the `marker` file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Marker {
    /// Everything before this position had been written, by a process of the boot below.
    pub written: u64,
    /// Everything before this position had been fsynced, in whatever boot.
    pub durable: u64,
    /// CRC of the kernel's boot id. Only in the same boot does the page cache still hold what was written.
    pub boot: u32,
}

/// Bytes of a [`Marker`] on disk. It lies within one sector, so it is never torn.
const MARKER_LEN: usize = 24;

impl Marker {
    /// The bytes of the file.
    pub fn encode(&self) -> [u8; MARKER_LEN] {
        let mut out = [0; MARKER_LEN];
        out[..8].copy_from_slice(&self.written.to_be_bytes());
        out[8..16].copy_from_slice(&self.durable.to_be_bytes());
        out[16..20].copy_from_slice(&self.boot.to_be_bytes());
        let crc = crc32c(&out[..20]);
        out[20..].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Reads the bytes of the file. A damaged marker counts as zeros, which only means that less is known.
    pub fn decode(bytes: &[u8]) -> Self {
        let word = |at: usize| u64::from(super::format::read_u32(bytes, at).unwrap_or(0));
        if bytes.len() < MARKER_LEN || word(20) as u32 != crc32c(&bytes[..20]) {
            return Self::default();
        }
        Self {
            written: word(0) << 32 | word(4),
            durable: word(8) << 32 | word(12),
            boot: word(16) as u32,
        }
    }

    /// The log must be readable up to this position. If it ends earlier, it is damaged.
    pub fn bound(&self, boot: u32) -> u64 {
        if self.boot == boot {
            self.written.max(self.durable)
        } else {
            self.durable
        }
    }
}

/// The kernel's file with the id of this boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The id of this boot of the machine. If the kernel hides it, as with systemd's `ProcSubset=pid`, every process has an id of
/// its own. A kill then counts as a power cut; the reverse would trust files that were never synced.
pub fn boot_id() -> String {
    static ID: OnceLock<String> = OnceLock::new();
    ID.get_or_init(|| read_boot_id(Path::new(BOOT_ID))).clone()
}

fn read_boot_id(path: &Path) -> String {
    let id = std::fs::read_to_string(path).unwrap_or_default();
    if !id.trim().is_empty() {
        return id;
    }
    tracing::warn!(
        file = %path.display(),
        "the boot id cannot be read: every unclean stop counts as a power cut"
    );
    format!("unknown-{:016x}", RandomState::new().hash_one(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_boot_id_equals_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("boot_id");
        assert_ne!(read_boot_id(&path), read_boot_id(&path), "no file");
        // Container runtimes hide a file of /proc behind /dev/null.
        std::fs::write(&path, "").unwrap();
        assert_ne!(read_boot_id(&path), read_boot_id(&path), "an empty file");
        std::fs::write(&path, "4711\n").unwrap();
        assert_eq!(read_boot_id(&path), "4711\n");
    }
}
