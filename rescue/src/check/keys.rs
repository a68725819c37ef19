//! Checks the key index: reads every checksum and compares each file with its messages. The entries of a file have
//! another order than the log, so their number and a sum over all of them are compared.

use std::path::Path;

use raftmq_remoting::message::{StoredRecord, properties};
use raftmq_store::commitlog::format::{EntryKind, Record, records};
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::key_index::{self, hashes};
use raftmq_store::stored::has_keys;
use raftmq_store::vfs::ReadOnlyFs;

use super::report::Report;
use crate::directory::Directory;

/// Number and sum of entries, independent of their order.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
struct Sum(u64, u64);

impl Sum {
    fn add(&mut self, hash: u64, position: u64) {
        let mixed = (hash ^ position.rotate_left(32)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        self.0 += 1;
        self.1 = self.1.wrapping_add(mixed ^ (mixed >> 29));
    }
}

/// A file, with the number and sum that the log implies for it.
struct File {
    name: String,
    first: u64,
    end: u64,
    found: Sum,
    expected: Sum,
    /// Whether some of its messages are unreadable.
    unknown: bool,
}

/// The files in the order of the log.
pub struct Keys {
    files: Vec<File>,
    /// Index of the present file.
    at: usize,
    entries: u64,
    hashes: Vec<u64>,
}

impl Keys {
    /// Reads all files.
    pub fn open(directory: &Directory, report: &mut Report) -> anyhow::Result<Self> {
        let dir = directory.file("index");
        let segments = match dir.exists() {
            true => key_index::segments(&ReadOnlyFs, &dir)?,
            false => Vec::new(),
        };
        let (start, size) = (directory.start(), directory.log.segment_size);
        let mut files: Vec<File> = Vec::new();
        for (base, mut paths) in segments {
            // A killed process leaves unfinished files, and the next start deletes them.
            paths.retain(|path| {
                path.extension()
                    .is_none_or(|end| end != "tmp" && end != "spill")
            });
            // A sealed file replaces the runs that it was merged from. A killed process may have left them behind.
            paths.sort_by_key(|path| !is_sealed(path));
            for path in paths {
                let name = path.display().to_string();
                let mut found = Sum::default();
                let read = key_index::inspect(&ReadOnlyFs, &path, base, size, |hash, position| {
                    found.add(hash, position);
                });
                match read {
                    Ok(read)
                        if files
                            .iter()
                            .all(|f| f.end <= read.first || read.end <= f.first) =>
                    {
                        files.push(File {
                            name,
                            first: read.first,
                            end: read.end,
                            found,
                            expected: Sum::default(),
                            unknown: read.first < start,
                        });
                    }
                    Ok(_) => {}
                    Err(error) => report.damage("key index", error.to_string()),
                }
            }
        }
        files.sort_by_key(|file| file.first);
        Ok(Self {
            entries: files.iter().map(|file| file.found.0).sum(),
            files,
            at: 0,
            hashes: Vec::new(),
        })
    }

    /// Counts the keys of an entry's messages.
    pub fn add(&mut self, entry: &RawEntry) {
        if entry.header.kind != EntryKind::Normal {
            return;
        }
        for record in records(&entry.bytes) {
            let Ok(Record::Message { at, bytes }) = record else {
                continue;
            };
            let position = entry.header.position + at as u64;
            while self
                .files
                .get(self.at)
                .is_some_and(|file| file.end <= position)
            {
                self.at += 1;
            }
            let file = self.files.get_mut(self.at);
            let Some(file) = file.filter(|file| file.first <= position) else {
                continue;
            };
            let Ok(view) = StoredRecord::parse(bytes) else {
                continue;
            };
            if !has_keys(&view) {
                continue;
            }
            let names = [properties::UNIQ_KEY, properties::KEYS];
            let [unique, keys] = properties::get_all(view.properties(), names);
            self.hashes.clear();
            self.hashes.extend(hashes(view.topic(), unique, keys));
            self.hashes.sort_unstable();
            self.hashes.dedup();
            for hash in &self.hashes {
                file.expected.add(*hash, position);
            }
        }
    }

    /// Notes that the messages in `[from, to)` are unreadable.
    pub fn skip(&mut self, from: u64, to: u64) {
        let touched = |file: &&mut File| file.first < to && from < file.end;
        self.files
            .iter_mut()
            .filter(touched)
            .for_each(|file| file.unknown = true);
    }

    /// Reports the result. The log ends at `end`.
    pub fn finish(self, end: u64, report: &mut Report) {
        let known = self
            .files
            .iter()
            .filter(|file| !file.unknown && file.end <= end);
        for file in known.filter(|file| file.found != file.expected) {
            report.damage(
                "key index",
                format!("{}: it contradicts the log", file.name),
            );
        }
        let (files, entries) = (self.files.len(), self.entries);
        report.good(
            "key index",
            format!("{files} files, {entries} entries compared with the log"),
        );
    }
}

fn is_sealed(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension == "sealed")
}
