//! The commitlog files of a stopped RocketMQ broker. Each is named by the position of its first byte.
//!
//! A DLedger broker has other files. It may also have a commitlog, from the time before it used DLedger; its own files go
//! on there.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use raftmq_remoting::message::StoredRecord;
use raftmq_store::java_log::{Cutter, Found, Piece};

use super::dledger::Entries;

/// Bytes read at once.
const READ: usize = 4 * 1024 * 1024;
/// Bytes of messages in one entry.
const PIECE: usize = 1024 * 1024;

struct LogFile {
    path: PathBuf,
    position: u64,
    len: u64,
    /// It is a file of DLedger.
    in_entries: bool,
    /// It begins with zeros: it was made ahead of time.
    is_empty: bool,
}

/// See the module's text.
pub struct LogFiles {
    files: Vec<LogFile>,
    /// The file that is read, and how much of it was read.
    open: Option<(File, u64)>,
    nth: usize,
    cutter: Cutter,
    entries: Entries,
    /// The broker was killed: the end of its log may be torn.
    killed: bool,
    /// Why the last messages are missing, if they are.
    torn: Option<String>,
    ended: bool,
    buffer: Vec<u8>,
}

impl LogFiles {
    /// Opens a `commitlog` directory, and the directory with the files of DLedger.
    pub fn open(commitlog: &Path, dledger: Option<&Path>, killed: bool) -> anyhow::Result<Self> {
        let mut files = Vec::new();
        if commitlog.is_dir() || dledger.is_none() {
            files = list(commitlog, false)?;
        }
        if let Some(dledger) = dledger {
            files.extend(list(dledger, true)?);
        }
        files.sort_by_key(|file| file.position);
        let Some(first) = files.first() else {
            bail!("{} has no commitlog files", commitlog.display());
        };
        let follows = |two: &[LogFile]| two[0].position + two[0].len == two[1].position;
        if let Some(gap) = files.windows(2).find(|two| !follows(two)) {
            bail!(
                "{} does not follow {}: a file is missing between them or has another size",
                gap[1].path.display(),
                gap[0].path.display()
            );
        }
        Ok(Self {
            cutter: Cutter::at(first.position),
            entries: Entries::default(),
            killed,
            files,
            open: None,
            nth: 0,
            torn: None,
            ended: false,
            buffer: vec![0; READ],
        })
    }

    /// Bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.len).sum()
    }

    /// Position of the next message, bytes.
    pub fn position(&self) -> u64 {
        self.cutter.position()
    }

    /// Why the last messages are missing, if they are.
    pub fn torn(&self) -> Option<&str> {
        self.torn.as_deref()
    }

    /// See [`Cutter::left_out`].
    pub fn left_out(&self) -> u64 {
        self.cutter.left_out()
    }

    /// What the log has next; `None` at its end.
    pub fn next(
        &mut self,
        next_offset: &dyn Fn(&str, i32) -> i64,
    ) -> anyhow::Result<Option<Found>> {
        while !self.ended {
            if self.cutter.is_at_zeros() {
                self.end("it has zeros there")?;
                return Ok(None);
            }
            match self.cutter.take(PIECE, next_offset) {
                Ok(Some(Found::Messages(piece))) => {
                    return Ok(self.whole(piece).map(Found::Messages));
                }
                Ok(Some(found)) => return Ok(Some(found)),
                Ok(None) if self.nth < self.files.len() => self.feed()?,
                Ok(None) if self.cutter.received() == self.cutter.position() => return Ok(None),
                Ok(None) => self.tear("the last one is cut off".to_owned())?,
                Err(error) => self.tear(error.to_string())?,
            }
        }
        Ok(None)
    }

    /// Reads more.
    fn feed(&mut self) -> anyhow::Result<()> {
        let file = &self.files[self.nth];
        let failed = || format!("read {}", file.path.display());
        let (open, read) = match &mut self.open {
            Some(open) => open,
            None => self
                .open
                .insert((File::open(&file.path).with_context(failed)?, 0)),
        };
        let wanted = (file.len - *read).min(READ as u64) as usize;
        if wanted == 0 {
            self.open = None;
            self.nth += 1;
            return Ok(());
        }
        let bytes = &mut self.buffer[..wanted];
        open.read_exact(bytes).with_context(failed)?;
        *read += wanted as u64;
        if !file.in_entries {
            self.cutter.feed(bytes);
            return Ok(());
        }
        let mut messages = Vec::with_capacity(wanted);
        let unpacked = self.entries.unpack(bytes, &mut messages);
        self.cutter.feed(&messages);
        match unpacked {
            Ok(true) => {}
            Ok(false) => {
                self.end("it has zeros there")?;
                self.nth = self.files.len();
            }
            Err(error) => {
                self.tear(error.to_string())?;
                // The messages before it were not taken yet.
                self.ended = false;
                self.nth = self.files.len();
            }
        }
        Ok(())
    }

    /// The log ends in the present file, unless a later one has messages.
    fn end(&self, why: &str) -> anyhow::Result<()> {
        let mut later = self.files.iter().skip(self.nth + 1);
        match later.find(|file| !file.is_empty) {
            None => Ok(()),
            Some(file) => bail!(
                "the commitlog is damaged at position {} ({why}), and {} has later messages",
                self.position(),
                file.path.display()
            ),
        }
    }

    /// No whole message follows. Only the end of a killed broker's log may be so.
    fn tear(&mut self, why: String) -> anyhow::Result<()> {
        if !self.killed {
            bail!("the commitlog is damaged: {why}");
        }
        self.end(&why)?;
        self.torn = Some(why);
        self.ended = true;
        Ok(())
    }

    /// The messages of a piece up to the first one whose body was not written, in the last file of a killed broker.
    fn whole(&mut self, piece: Piece) -> Option<Piece> {
        if !self.killed || self.end("").is_err() {
            return Some(piece);
        }
        let mut len = 0;
        for record in StoredRecord::all(&piece.messages).filter_map(Result::ok) {
            if !record.body_crc_ok() {
                let at = piece.source + len as u64;
                let why = format!("the body of the message at position {at} has a wrong checksum");
                (self.torn, self.ended) = (Some(why), true);
                break;
            }
            len += record.total_size();
        }
        let messages = piece.messages.slice(..len);
        (len > 0).then_some(Piece { messages, ..piece })
    }
}

/// The files of a log.
fn list(dir: &Path, in_entries: bool) -> anyhow::Result<Vec<LogFile>> {
    let failed = || format!("read {}", dir.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).with_context(failed)? {
        let path = entry.with_context(failed)?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        let position = name.filter(|name| name.len() == 20);
        let Some(position) = position.and_then(|name| name.parse().ok()) else {
            continue;
        };
        let file = File::open(&path).with_context(failed)?;
        let mut head = Vec::new();
        (&file)
            .take(8)
            .read_to_end(&mut head)
            .with_context(failed)?;
        files.push(LogFile {
            position,
            len: file.metadata().with_context(failed)?.len(),
            in_entries,
            is_empty: head.iter().all(|byte| *byte == 0),
            path,
        });
    }
    Ok(files)
}
