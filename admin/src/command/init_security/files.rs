//! Writes files atomically, so that an interrupted run can be repeated.

use std::fs::{DirBuilder, File};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use anyhow::Context;

pub const SECRET: u32 = 0o600;
pub const PUBLIC: u32 = 0o644;

pub fn create_dir(dir: &Path) -> anyhow::Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.with_context(|| format!("cannot create {}", dir.display()))
}

/// Returns `None` if the file does not exist.
pub fn read(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => Ok(None),
        read => read
            .map(Some)
            .with_context(|| format!("cannot read {}", path.display())),
    }
}

pub fn replace(path: &Path, mode: u32, content: &[u8]) -> anyhow::Result<()> {
    let temporary = path.with_extension("partial");
    let write = || {
        // Only an interrupted run leaves this file.
        let _ = std::fs::remove_file(&temporary);
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(&temporary)?;
        file.write_all(content)?;
        file.sync_all()?;
        std::fs::rename(&temporary, path)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the file's content, which is `new` if the file did not exist.
pub fn keep_or_create(path: &Path, mode: u32, new: impl AsRef<[u8]>) -> anyhow::Result<Vec<u8>> {
    match read(path)? {
        Some(content) => Ok(content),
        None => replace(path, mode, new.as_ref()).map(|()| new.as_ref().to_vec()),
    }
}

/// Returns hexadecimal digits, which need no quoting in any settings format.
pub fn random_text() -> anyhow::Result<String> {
    let mut bytes = [0_u8; 24];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes.map(|byte| format!("{byte:02x}")).concat())
}
