//! The files in which a standby keeps entries that its set has lost. Only an operator deletes them.
//!
//! A file has the entries as the log had them, one after the other. Its name is `FIRST-CHECKSUM-MESSAGES.entries`: the index of
//! its first entry, the checksum of its last one, and its number of messages.

use std::io;
use std::path::{Path, PathBuf};

use raftmq_store::commitlog::CommitLog;
use raftmq_store::commitlog::format::{EntryHeader, Record, check_entry, records};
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
    // After a crash the file may exist already, and the truncation may have removed a part of its entries.
    let files = list(fs, store)?;
    let newest = log
        .read_entries(last, last + 1, 1)
        .map_err(io::Error::other)?;
    let prefix = format!("{}-", first.index);
    for (path, _) in &files {
        if path
            .file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(&prefix))
            && let Some(newest) = newest.first()
            && is_intact_up_to(&fs.read(path)?, &newest.bytes)
        {
            fs.sync_dir(&dir)?;
            return Ok(path.clone());
        }
    }
    if log.end().saturating_sub(first.position) > MAX_BYTES {
        return Err(io::Error::other(format!(
            "they exceed {} MiB",
            MAX_BYTES >> 20
        )));
    }
    if files.len() >= MAX_FILES {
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

/// The checksum of `wanted` covers the earlier entries, so a file with it has the same ones as the log.
fn is_intact_up_to(mut file: &[u8], wanted: &[u8]) -> bool {
    while let Some(header) = EntryHeader::decode(file)
        && let Some((entry, rest)) = file.split_at_checked(header.size as usize)
        && check_entry(entry).is_ok()
    {
        if entry == wanted {
            return true;
        }
        file = rest;
    }
    false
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
