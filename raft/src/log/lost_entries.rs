//! The files in which a standby keeps entries that its set has lost. Only an operator deletes them.
//!
//! A file has the entries as the log had them, one after the other. Its name is `FIRST-CHECKSUM-MESSAGES.entries`: the index of
//! its first entry, the checksum of its last one, and its number of messages. So a repeated attempt writes the same file.

use std::io;
use std::path::{Path, PathBuf};

use raftmq_store::commitlog::CommitLog;
use raftmq_store::commitlog::format::{EntryHeader, Record, records};
use raftmq_store::vfs::FileSystem;

const DIRECTORY: &str = "lost-entries";
/// The most bytes of log in one file. The truncation holds them in memory.
const MAX_BYTES: u64 = 256 << 20;
/// The most files of one set.
const MAX_FILES: usize = 16;
/// The bytes of log that are read at once.
const READ: usize = 4 << 20;

/// Returns the files of a store, each with its number of messages.
///
/// # Errors
/// I/O.
pub fn list(fs: &dyn FileSystem, store: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let dir = store.join(DIRECTORY);
    if !fs.try_exists(&dir)? {
        return Ok(Vec::new());
    }
    let file = |name: &String| {
        let (_, messages) = name.strip_suffix(".entries")?.rsplit_once('-')?;
        Some((dir.join(name), messages.parse().ok()?))
    };
    Ok(fs.list(&dir)?.iter().filter_map(file).collect())
}

/// Copies the entries from `first` to the index `last` into a file, durably.
///
/// # Errors
/// I/O, damage, or a bound.
pub fn save(
    fs: &dyn FileSystem,
    store: &Path,
    log: &CommitLog,
    first: &EntryHeader,
    last: u64,
) -> io::Result<PathBuf> {
    let dir = store.join(DIRECTORY);
    if log.end().saturating_sub(first.position) > MAX_BYTES {
        return Err(io::Error::other(format!(
            "they exceed {} MiB",
            MAX_BYTES >> 20
        )));
    }
    if list(fs, store)?.len() >= MAX_FILES {
        return Err(io::Error::other(format!(
            "{DIRECTORY} has {MAX_FILES} files already"
        )));
    }
    fs.create_dir_all(&dir)?;
    fs.sync_dir(store)?;
    let temp = dir.join("unfinished.tmp");
    let name = write(fs, &temp, log, first.index, last).inspect_err(|_| {
        // On a full disk the unfinished file would waste space.
        let _ = fs.remove_file(&temp);
    })?;
    let path = dir.join(name);
    fs.rename(&temp, &path)?;
    fs.sync_dir(&dir)?;
    Ok(path)
}

/// Returns the name that the file gets.
fn write(
    fs: &dyn FileSystem,
    path: &Path,
    log: &CommitLog,
    first: u64,
    last: u64,
) -> io::Result<String> {
    let file = fs.open(path, true)?;
    file.set_len(0)?;
    let (mut next, mut offset, mut messages, mut crc) = (first, 0, 0, 0);
    while next <= last {
        let entries = log
            .read_entries(next, last + 1, READ)
            .map_err(io::Error::other)?;
        if entries.first().map(|entry| entry.header.index) != Some(next) {
            return Err(io::Error::other(format!("the log lacks entry {next}")));
        }
        for entry in entries {
            file.write_all_vectored_at(std::slice::from_ref(&entry.bytes), offset)?;
            offset += entry.bytes.len() as u64;
            messages += records(&entry.bytes)
                .filter(|one| matches!(one, Ok(Record::Message { .. })))
                .count();
            (next, crc) = (entry.header.index + 1, entry.header.crc);
        }
    }
    file.sync_data()?;
    Ok(format!("{first}-{crc:08x}-{messages}.entries"))
}
