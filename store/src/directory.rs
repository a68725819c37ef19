//! The first check of a store directory, before anything in it changes: whether it belongs to RaftMQ, and whether
//! another process uses it.
//!
//! Apache RocketMQ has the same default directory and uses some of the same names. A start deletes leftovers of its
//! own, so it first refuses a directory that is neither empty nor a store of RaftMQ, and changes nothing there.

use std::fs;
use std::io::{ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::commitlog::format::parse_segment_name;
use crate::error::{Result, StoreError};

/// A refusal names at most this many files.
const NAMED: usize = 4;
/// Files of one directory that are examined at most. A foreign directory may have millions.
const LOOKED_AT: usize = 10_000;

/// File systems on which an open file has a device and inode of its own, and only this kernel grants its lock: ext4,
/// XFS, Btrfs, ZFS, F2FS, tmpfs and overlayfs. A network file system may take a lock from a living process, and FUSE may
/// invent inode numbers.
const LOCAL_FILE_SYSTEMS: [u32; 7] = [
    0xef53,
    0x5846_5342,
    0x9123_683e,
    0x2fc1_2fc1,
    0xf2f5_2010,
    0x0102_1994,
    0x794c_7630,
];

/// Locks a directory as long as it lives, through its file `lock`.
#[derive(Debug)]
pub struct DirectoryLock {
    file: fs::File,
}

impl DirectoryLock {
    /// Locks the directory. Creates it when it is missing.
    ///
    /// # Errors
    /// [`StoreError::Refused`] when the directory contains something else (nothing changes then), or when another
    /// process has locked it; I/O.
    pub fn take(dir: &Path) -> Result<Self> {
        refuse_foreign(dir)?;
        let path = lock_path(dir);
        let failed = |e| StoreError::io(format!("open {}", path.display()), e);
        fs::create_dir_all(dir).map_err(failed)?;
        let file = fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(failed)?;
        Self::hold(dir, file)
    }

    /// Locks an existing store and changes nothing, for tools that read.
    ///
    /// # Errors
    /// [`StoreError::Refused`] when there is no store of RaftMQ, or when another process has locked it; I/O.
    pub fn take_existing(dir: &Path) -> Result<Self> {
        refuse_foreign(dir)?;
        if !has_own_files(dir)? {
            return Err(StoreError::Refused(format!(
                "there is no store in {}",
                dir.display()
            )));
        }
        // The store may have been copied without its lock file. Nothing is written here, so the directory itself is
        // locked.
        let path = lock_path(dir);
        let opened = match fs::File::open(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => fs::File::open(dir),
            opened => opened,
        };
        let file = opened.map_err(|e| StoreError::io(format!("open {}", path.display()), e))?;
        Self::hold(dir, file)
    }

    /// Names the locked file. While this lock is held, nobody else in this boot holds one with the same name. `None`:
    /// the file system does not guarantee that.
    pub fn file_id(&self) -> Option<String> {
        let file_system = rustix::fs::fstatfs(&self.file).ok()?.f_type as u32;
        // Btrfs gives the device number of a deleted subvolume to the next one. This id tells them apart.
        let volume = rustix::fs::fstatvfs(&self.file).ok()?.f_fsid;
        let file = self.file.metadata().ok()?;
        let is_local = LOCAL_FILE_SYSTEMS.contains(&file_system);
        is_local.then(|| format!("{volume:x}/{}/{}", file.dev(), file.ino()))
    }

    fn hold(dir: &Path, file: fs::File) -> Result<Self> {
        rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive).map_err(
            |_| StoreError::Refused(format!("{} is in use by another process", dir.display())),
        )?;
        Ok(Self { file })
    }
}

fn lock_path(dir: &Path) -> PathBuf {
    dir.join("lock")
}

/// Whether a directory is a store of RaftMQ: it has the file with the constants of the log, or the one with the
/// identity of the replica. Also false if they cannot be read, so it is no reason to change or give up a directory.
pub fn is_ours(dir: &Path) -> bool {
    has_own_files(dir).unwrap_or(false)
}

/// As [`is_ours`], but a read error is no answer.
fn has_own_files(dir: &Path) -> Result<bool> {
    use ErrorKind::{IsADirectory, NotADirectory, NotFound, UnexpectedEof};
    let begins = |name: &str, with: &[u8]| {
        let (path, mut head) = (dir.join(name), vec![0; with.len()]);
        match fs::File::open(&path).and_then(|mut file| file.read_exact(&mut head)) {
            Ok(()) => Ok(head == with),
            Err(e)
                if matches!(
                    e.kind(),
                    NotFound | NotADirectory | IsADirectory | UnexpectedEof
                ) =>
            {
                Ok(false)
            }
            Err(e) => Err(StoreError::io(format!("read {}", path.display()), e)),
        }
    };
    match (
        begins("commitlog/format", b"version="),
        begins("identity", b"{"),
    ) {
        (Ok(true), _) | (_, Ok(true)) => Ok(true),
        (format, identity) => format.and(identity),
    }
}

/// Refuses a directory that is neither empty nor a store of RaftMQ. Files of a first start that ended early count as
/// empty. Changes nothing.
///
/// # Errors
/// [`StoreError::Refused`] with the names found and the next step; I/O.
pub fn refuse_foreign(dir: &Path) -> Result<()> {
    if has_own_files(dir)? {
        return Ok(());
    }
    // RocketMQ has no such directory.
    let segments = list(&dir.join("commitlog/segments")).unwrap_or_default();
    if segments
        .iter()
        .any(|name| parse_segment_name(name).is_some())
    {
        return Err(StoreError::Refused(format!(
            "{} has a log of RaftMQ, but commitlog/format and identity are missing or damaged: nothing was changed; check the disk, and keep the directory until its messages are recovered",
            dir.display()
        )));
    }
    let names = list(dir)?;
    let mut strange = Vec::new();
    for name in names {
        strange_in(dir, &name, &mut strange)?;
        if strange.len() > NAMED {
            break;
        }
    }
    let signs = rocketmq_signs(dir)?;
    if strange.is_empty() && signs.is_empty() {
        return Ok(());
    }
    let named = |found: &[String]| {
        let more = if found.len() > NAMED { ", …" } else { "" };
        found[..found.len().min(NAMED)].join(", ") + more
    };
    Err(StoreError::Refused(if signs.is_empty() {
        format!(
            "{} is not empty and not a store of RaftMQ (found {}): nothing of it was read or changed; choose an empty directory with storePathRootDir, or move what is there away",
            dir.display(),
            named(&strange)
        )
    } else {
        format!(
            "{} is a store of Apache RocketMQ (found {}): nothing of it was changed; choose an empty directory with storePathRootDir, and take the messages over with mqstore import",
            dir.display(),
            named(&signs)
        )
    }))
}

/// Adds what a first start of RaftMQ does not leave behind in `dir`.
fn strange_in(dir: &Path, name: &str, strange: &mut Vec<String>) -> Result<()> {
    let path = dir.join(name);
    let meta = fs::metadata(&path).map_err(|e| looked(&path, e))?;
    let allowed: &[&str] = match (name, meta.is_dir()) {
        // It belongs to the file system.
        ("lost+found", true) => return Ok(()),
        // RocketMQ's lock file is not empty.
        ("lock", false) if meta.len() == 0 => return Ok(()),
        ("abort" | "abort.tmp", false) => return Ok(()),
        // A restore leaves it for a replica that has to join its set.
        ("join-only", false) => return Ok(()),
        ("commitlog", true) => &["format.tmp"],
        ("snapshots", true) => &[],
        // RocketMQ's guides create them before the first start.
        ("consumequeue" | "index" | "config", true) => &[],
        _ => {
            strange.push(name.to_owned());
            return Ok(());
        }
    };
    let inside = list(&path)?.into_iter();
    let inside = inside.filter(|inner| !allowed.contains(&inner.as_str()));
    strange.extend(inside.map(|inner| format!("{name}/{inner}")));
    Ok(())
}

/// Names that only a store of Apache RocketMQ has.
fn rocketmq_signs(dir: &Path) -> Result<Vec<String>> {
    let mut signs = Vec::new();
    let log = list(&dir.join("commitlog"))?.into_iter();
    let log = log.filter(|name| parse_segment_name(name).is_some());
    signs.extend(log.take(1).map(|name| format!("commitlog/{name}")));
    let files = ["config/topics.json", "checkpoint", "timerwheel", "timerlog"];
    let files = files.iter().filter(|name| dir.join(name).exists());
    signs.extend(files.map(|name| (*name).to_owned()));
    let queues = list(&dir.join("consumequeue"))?.into_iter();
    signs.extend(queues.take(1).map(|topic| format!("consumequeue/{topic}")));
    // A single file with a common name is no proof.
    let proven = signs.iter().any(|sign| sign.contains('/'));
    Ok(if proven { signs } else { Vec::new() })
}

/// Names in a directory, at most [`LOOKED_AT`]; none when it does not exist. Without hidden names, which RaftMQ does
/// not use.
fn list(dir: &Path) -> Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) if e.kind() == ErrorKind::NotADirectory => {
            return Err(StoreError::Refused(format!(
                "{} is not a directory",
                dir.display()
            )));
        }
        Err(e) => return Err(looked(dir, e)),
    };
    let mut names = Vec::new();
    for entry in entries.take(LOOKED_AT) {
        let name = entry.map_err(|e| looked(dir, e))?.file_name();
        let name = name.to_string_lossy().into_owned();
        if !name.starts_with('.') {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

fn looked(path: &Path, error: std::io::Error) -> StoreError {
    StoreError::io(format!("look at {}", path.display()), error)
}

#[cfg(test)]
mod tests;
