//! Making the log longer at its start, with entries from another replica.
//!
//! The entries are collected in `earlier/`, where nothing reads them. Each must follow the one before, and the log's
//! first entry must follow the last. So the chain of checksums ties all of them to this log.
//!
//! Then the segments are moved beside the others, and `log_start` is replaced. That one step decides: a start deletes
//! segments before `log_start`, and `earlier/`.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::CommitLog;
use super::entry_index::EntryIndex;
use super::format::{EntryHeader, PAD_HEADER_LEN, check_entry, pad_header, segment_name};
use super::marks::{Mark, NEVER_SHORTENED};
use super::segments::Segment;
use super::tail::RawEntry;
use crate::error::{Result, StoreError};
use crate::vfs::{File, FileSystem, replace_or_write_over};

const DIR: &str = "earlier";

/// Whole segments that end where the log begins.
pub struct EarlierSegments {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    segment_size: u64,
    /// The entry before the first one; `None`: they begin with the set's first entry.
    start: Option<Mark>,
    /// The first entry of the log.
    successor: EntryHeader,
    /// The last entry so far.
    last: Option<EntryHeader>,
    index: EntryIndex,
    /// The segment that is being written, and its first position.
    open: Option<(u64, Arc<dyn File>)>,
}

fn failed(error: io::Error) -> StoreError {
    StoreError::io("write a fetched part of the log", error)
}

fn follows(previous: &EntryHeader, next: &EntryHeader, segment_size: u64) -> bool {
    let end = previous.position + u64::from(previous.size);
    next.index == previous.index + 1
        && next.previous_crc == previous.crc
        && [end, end.next_multiple_of(segment_size)].contains(&next.position)
}

/// Deletes the segments that were collected for the log in `log_dir`.
pub(crate) fn remove_earlier(fs: &dyn FileSystem, log_dir: &Path) {
    let dir = log_dir.join(DIR);
    if fs.exists(&dir)
        && let Err(error) = fs.remove_dir_all(&dir)
    {
        tracing::warn!(%error, dir = %dir.display(), "an unfinished fetch could not be deleted: the next start deletes it");
    }
}

impl EarlierSegments {
    /// The byte positions that they cover when they are complete.
    pub fn range(&self) -> Range<u64> {
        self.start.map_or(0, |mark| mark.position)..self.successor.position
    }

    /// The position behind the last entry so far; `None` when no entry is missing.
    pub fn next_position(&self) -> Option<u64> {
        match &self.last {
            None => Some(self.range().start),
            Some(last) if follows(last, &self.successor, self.segment_size) => None,
            Some(last) => Some(last.position + u64::from(last.size)),
        }
    }

    /// Checks the next entries and writes them durably. Returns them, without those that the log has.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`]: one is damaged, or does not belong there. I/O. The segments are of no use then.
    pub fn add(&mut self, entries: &[Bytes]) -> Result<Vec<RawEntry>> {
        let size = self.segment_size;
        let mut added = Vec::new();
        let mut end = self.next_position().unwrap_or_default();
        for bytes in entries {
            if self.next_position().is_none() {
                break;
            }
            let header = check_entry(bytes)?;
            if !self.is_next(&header) {
                let detail = format!("entry {} at {}", header.index, header.position);
                return Err(StoreError::corrupt(
                    "fetched part of the log",
                    format!("{detail} does not belong before this log"),
                ));
            }
            self.index.add(header.index, header.position, size);
            self.last = Some(header);
            let bytes = bytes.clone();
            added.push(RawEntry { header, bytes });
        }
        for run in added.chunk_by(|a, b| a.header.position / size == b.header.position / size) {
            end = self.write(run, end).map_err(failed)?;
        }
        match &self.open {
            _ if self.next_position().is_none() => self.close_segment(end),
            // One fsync of a whole segment would delay those of the log.
            Some((_, file)) => file.sync_data(),
            None => Ok(()),
        }
        .map_err(failed)?;
        Ok(added)
    }

    fn is_next(&self, entry: &EntryHeader) -> bool {
        let size = self.segment_size;
        let is_linked = match (&self.last, self.start) {
            (Some(last), _) => follows(last, entry, size),
            (None, Some(mark)) => {
                // The mark of an entry without records may lack its checksum.
                (entry.index, entry.position) == (mark.index + 1, mark.position)
                    && [0, entry.previous_crc].contains(&mark.crc)
            }
            (None, None) => entry.position == 0,
        };
        is_linked
            && entry.position < self.successor.position
            && entry.position % size + u64::from(entry.size) <= size
            && (entry.index + 1 < self.successor.index || follows(entry, &self.successor, size))
    }

    /// Writes entries of one segment. `end` is the position behind the entry before them; returns the one behind them.
    fn write(&mut self, run: &[RawEntry], end: u64) -> io::Result<u64> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else {
            return Ok(end);
        };
        let position = first.header.position;
        if position.is_multiple_of(self.segment_size) {
            self.close_segment(end)?;
            let path = self.dir.join(segment_name(position));
            let file = self.fs.open(&path, true)?;
            file.allocate(self.segment_size)?;
            self.open = Some((position, file));
        }
        let (base, file) = self.open.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let bytes: Vec<Bytes> = run.iter().map(|entry| entry.bytes.clone()).collect();
        file.write_all_vectored_at(&bytes, position - base)?;
        Ok(last.end())
    }

    /// Writes the pad and the sparse index of the open segment, whose last entry ends at `end`.
    fn close_segment(&mut self, end: u64) -> io::Result<()> {
        let Some((base, file)) = self.open.take() else {
            return Ok(());
        };
        let left = base + self.segment_size - end;
        if left >= PAD_HEADER_LEN as u64 {
            let pad = Bytes::copy_from_slice(&pad_header(left as u32));
            file.write_all_vectored_at(&[pad], end - base)?;
        }
        file.sync_data()?;
        let path = self.dir.join(segment_name(base)).with_extension("idx");
        self.fs
            .replace(&path, &self.index.encode_segment(base, end))
    }

    fn bases(&self) -> impl Iterator<Item = u64> + use<> {
        self.range().step_by(self.segment_size as usize)
    }
}

impl CommitLog {
    /// Begins to collect the entries between `start` and this log; from the set's first entry on for `None`.
    ///
    /// # Errors
    /// [`StoreError::Refused`]: they would be no whole segments. I/O; the log's first entry cannot be read.
    pub fn begin_earlier(&self, start: Option<Mark>) -> Result<EarlierSegments> {
        let (from, to) = (start.map_or(0, |mark| mark.position), self.start());
        let size = self.segment_size();
        if from >= to || !from.is_multiple_of(size) || !to.is_multiple_of(size) {
            return Err(StoreError::Refused(format!(
                "there are no whole segments between {from} and the log's start at {to}"
            )));
        }
        let first = self.read_range(to, 1)?;
        let successor = first.first().ok_or_else(|| self.out_of_range(to))?.header;
        self.discard_earlier();
        let (fs, dir) = (self.shared.fs.clone(), self.shared.dir.join(DIR));
        fs.make_dir(&dir).map_err(failed)?;
        Ok(EarlierSegments {
            fs,
            dir,
            segment_size: size,
            start,
            successor,
            last: None,
            index: EntryIndex::default(),
            open: None,
        })
    }

    /// Deletes what [`CommitLog::begin_earlier`] has collected.
    pub fn discard_earlier(&self) {
        remove_earlier(self.shared.fs.as_ref(), &self.shared.dir);
    }

    /// Whether the last purge is done on the files, too.
    pub fn is_purge_finished(&self) -> bool {
        let shared = &self.shared;
        shared.late_purge.lock().is_none() && shared.segments.begins_at(self.start())
    }

    /// Puts complete segments in front of the log. The caller excludes purges and the installation of a snapshot.
    ///
    /// # Errors
    /// [`StoreError::Refused`]: they do not end where the log begins. I/O: the log is as before, or it has stopped
    /// writing.
    pub fn prepend(&self, earlier: EarlierSegments) -> Result<()> {
        let (shared, range) = (&self.shared, earlier.range());
        let fits = earlier.next_position().is_none()
            && self.start() == range.end
            && self.is_purge_finished();
        let purged = shared.state.lock().purged;
        let anchor = self.anchor()?;
        let Some(purged) = purged.filter(|p| fits && anchor.is_none_or(|a| a.index <= p.index))
        else {
            let why = "the fetched segments do not end where the log begins";
            return Err(StoreError::Refused(why.to_owned()));
        };
        let moved = self.move_in(&earlier);
        let noted = moved.and_then(|moved| self.note_start(earlier.start, purged).map(|()| moved));
        let segments = noted.inspect_err(|_| {
            if shared.progress.write_failure().is_none() {
                shared.segments.remove_unlisted(earlier.bases());
            }
        })?;
        shared.segments.prepend(segments);
        let mut state = shared.state.lock();
        state.index.prepend(earlier.index);
        state.purged = earlier.start;
        Ok(())
    }

    /// Moves the files beside the log's segments, durably, and opens them.
    fn move_in(&self, earlier: &EarlierSegments) -> Result<Vec<Arc<Segment>>> {
        let (fs, segments) = (&self.shared.fs, &self.shared.segments);
        // In a log that begins before it, the anchor would mean an interrupted installation.
        let anchor = self.shared.anchor_path();
        if fs.exists(&anchor) {
            fs.remove_file(&anchor).map_err(failed)?;
        }
        fs.sync_dir(&self.shared.dir).map_err(failed)?;
        let mut moved = Vec::new();
        for base in earlier.bases() {
            let name = segment_name(base);
            let from = earlier.dir.join(&name);
            fs.rename(&from, &segments.dir().join(name))
                .and_then(|()| fs.rename(&from.with_extension("idx"), &segments.index_path(base)))
                .map_err(failed)?;
            moved.push(segments.open_one(base)?.0);
        }
        fs.sync_dir(segments.dir()).map_err(failed)?;
        Ok(moved)
    }

    /// Replaces the log-start file by an earlier start.
    fn note_start(&self, start: Option<Mark>, before: Mark) -> Result<()> {
        let (fs, progress) = (self.shared.fs.as_ref(), &self.shared.progress);
        let path = self.shared.dir.join("log_start");
        let content = start.map_or(NEVER_SHORTENED.to_vec(), |mark| mark.encode());
        let mut noted = progress.noted_start.lock();
        if let Err(error) = fs.replace(&path, &content) {
            // The new file may be in place nevertheless.
            if let Err(again) = replace_or_write_over(fs, &path, &before.encode()) {
                progress.fail_writes(&format!("replace the log-start file: {again}"));
            }
            return Err(StoreError::io("replace the log-start file", error));
        }
        *noted = start.map_or(0, |mark| mark.position);
        Ok(())
    }
}
