//! The manifest describes a backup and how far it reaches. The entries from its start to the last entry named here have
//! their own checksums, and so has this file. It is replaced after everything that it names is on the disk.

use std::path::Path;

use anyhow::{Context, bail};
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::crc::crc32c;
use raftmq_store::vfs::{FileSystem, ReadOnlyFs, RealFs};
use serde::{Deserialize, Serialize};

/// Version of a backup's layout.
const VERSION: u32 = 1;
const NAME: &str = "manifest.json";

/// See the module's text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Version of this layout.
    pub version: u32,
    /// `brokerName` of the set.
    pub set: String,
    /// Random id of the set.
    pub cluster_id: String,
    /// The replica that was copied.
    pub replica: String,
    /// `mappedFileSizeCommitLog`, bytes.
    pub segment_size: u64,
    /// The snapshot at the beginning; `None` when the log begins at its first entry.
    pub base: Option<Mark>,
    /// The last entry of the copy.
    pub last: Option<Mark>,
    /// Whether the copy reached the end that the log had when the run began.
    pub finished: bool,
    /// When it was written, as text.
    pub written: String,
    /// CRC32C of the file with 0 in this place.
    pub checksum: u32,
}

impl Manifest {
    /// The manifest of an empty copy.
    pub fn new(set: &str, cluster_id: &str, replica: &str, segment_size: u64) -> Self {
        Self {
            version: VERSION,
            set: set.to_owned(),
            cluster_id: cluster_id.to_owned(),
            replica: replica.to_owned(),
            segment_size,
            base: None,
            last: None,
            finished: false,
            written: String::new(),
            checksum: 0,
        }
    }

    /// Whether a directory has the file. After an I/O error it may, and [`Self::load`] reports that.
    pub fn exists(dir: &Path) -> bool {
        ReadOnlyFs.try_exists(&dir.join(NAME)).unwrap_or(true)
    }

    /// Reads the file; `None` when it does not exist.
    pub fn load(dir: &Path) -> anyhow::Result<Option<Self>> {
        let path = dir.join(NAME);
        if let Ok(false) = ReadOnlyFs.try_exists(&path) {
            return Ok(None);
        }
        let bytes = ReadOnlyFs.read(&path);
        let bytes = bytes.with_context(|| format!("read {}", path.display()))?;
        let manifest: Self = serde_json::from_slice(&bytes)
            .with_context(|| format!("{} is damaged", path.display()))?;
        if manifest.version != VERSION {
            let version = manifest.version;
            bail!(
                "{} has format version {version}: a newer mqstore is needed",
                path.display()
            );
        }
        if manifest.checksum != manifest.sum() {
            bail!("{} is damaged: its checksum is wrong", path.display());
        }
        Ok(Some(manifest))
    }

    fn sum(&self) -> u32 {
        let zeroed = Self {
            checksum: 0,
            ..self.clone()
        };
        crc32c(&serde_json::to_vec(&zeroed).unwrap_or_default())
    }

    /// Replaces the file, durably.
    pub fn save(&mut self, dir: &Path) -> anyhow::Result<()> {
        self.written = crate::time::show(chrono::Utc::now().timestamp_millis());
        self.checksum = self.sum();
        let path = dir.join(NAME);
        let saved = RealFs.replace(&path, &serde_json::to_vec_pretty(self)?);
        saved.with_context(|| format!("write {}", path.display()))
    }

    /// First position of the copied log.
    pub fn start(&self) -> u64 {
        self.base.map_or(0, |base| base.position)
    }

    /// Position after the copied log.
    pub fn end(&self) -> u64 {
        self.last.map_or(self.start(), |last| last.position)
    }
}
