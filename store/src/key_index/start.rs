//! The file `start` says where the index begins. A missing segment after it is a gap; a missing one before it was
//! trimmed. The file also says when the whole index is being deleted, so that a crash in between leaves no part of the
//! old index.
//!
//! ```text
//! magic u32 | crc u32 (of what follows) | position u64 | dropping u8                 (big-endian)
//! ```

use std::path::Path;

use crate::crc::crc32c;
use crate::error::{Result, StoreError};
use crate::vfs::{FileSystem, replace_or_write_over};

/// Name of the file.
pub const START_FILE: &str = "start";
const MAGIC: u32 = 0x4B49_5853;
const LEN: usize = 17;

/// Content of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexStart {
    /// First position of the index.
    pub position: u64,
    /// Whether all other files in the directory belong to an earlier index and must be deleted.
    pub dropping: bool,
}

impl IndexStart {
    /// Replaces the file durably, also on a full disk: segments are deleted after this.
    ///
    /// # Errors
    /// I/O.
    pub fn store(&self, fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        let mut body = self.position.to_be_bytes().to_vec();
        body.push(u8::from(self.dropping));
        let mut out = MAGIC.to_be_bytes().to_vec();
        out.extend_from_slice(&crc32c(&body).to_be_bytes());
        out.extend_from_slice(&body);
        let path = dir.join(START_FILE);
        replace_or_write_over(fs, &path, &out)
            .map_err(|e| StoreError::io(format!("write {}", path.display()), e))
    }

    /// Reads the file; `None` when it is missing or damaged.
    pub fn load(fs: &dyn FileSystem, dir: &Path) -> Option<Self> {
        let path = dir.join(START_FILE);
        if !fs.exists(&path) {
            return None;
        }
        let start = fs.read(&path).ok().and_then(|bytes| Self::decode(&bytes));
        if start.is_none() {
            tracing::warn!("key index: {} is damaged", path.display());
        }
        start
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() != LEN
            || bytes[..4] != MAGIC.to_be_bytes()
            || bytes[4..8] != crc32c(&bytes[8..]).to_be_bytes()
        {
            return None;
        }
        Some(IndexStart {
            position: u64::from_be_bytes(bytes[8..16].try_into().ok()?),
            dropping: bytes[16] != 0,
        })
    }
}
