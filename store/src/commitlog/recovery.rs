//! Finding the end of a log at a start. Reads the sparse indexes and checks every entry from the checkpoint on: its
//! checksum, its position and its link to the previous entry. Sealed segments before the checkpoint are not read.
//!
//! **A torn write is not damage.** The log ends before the first entry that does not follow the previous one. The
//! *bound* is the greater of two positions: the checkpoint's and the marker's. In the same boot the marker counts as
//! far as it was written, because the page cache survived. In another boot it counts as far as it was fsynced.
//! - If the log ends at or after the bound, the rest is a torn write that was never acknowledged. It is cleared.
//! - If the log ends before the bound, it is damaged: acknowledged entries may be missing. The rest is copied to
//!   `cut-off-…` and then cut off too. [`CommitLog::cut_short`](super::CommitLog::cut_short) tells the caller.
//!
//! **Old damage is not the end.** Without a usable checkpoint the whole log is checked. Unreadable bytes are then noted as
//! damage and skipped, if an entry that was fsynced can be found behind them.
//!
//! **A start does not trust the page cache.** After a failed fsync, ext4 and xfs keep the written pages and mark them
//! clean: the next fsync succeeds and writes nothing. The process ends after such an error, and a supervisor starts it
//! again in the same boot. So every start writes the checked bytes after the checkpoint again before it fsyncs them.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::cut_off::set_aside;
use super::damage::Damage;
use super::entry_index::{EntryIndex, POINT_EVERY};
use super::format::segment_name;
use super::log_time::last_timestamp;
use super::marks::{Mark, Marker, is_never_shortened};
use super::options::LogOptions;
use super::queue_offsets::QueueOffsets;
use super::reader::{EntryReader, Found};
use super::rewrite::Rewriter;
use super::segments::Segments;
use super::tail::LogTail;
use super::{LogShared, LogState};
use crate::error::{Result, StoreError};
use crate::io_error::is_refusal;
use crate::vfs::{FileSystem, is_present, read_or_empty};

/// The state of a log after recovery.
pub(super) struct Recovered {
    pub segments: Segments,
    pub state: LogState,
    pub damage: Vec<Damage>,
    pub cut_short: bool,
    /// Entries before this position were durable already.
    pub checked_from: u64,
}

pub(super) fn recover(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    options: &LogOptions,
    base: Option<Mark>,
    boot: u32,
) -> Result<Recovered> {
    let log_start = dir.join("log_start");
    // A purge replaces that file first. So if it still has its first content, a missing first segment is damage.
    let begins_at_zero = is_present(fs.as_ref(), &dir.join("segments").join(segment_name(0)))?
        || is_never_shortened(fs.as_ref(), &log_start);
    let purged = match readable(fs.as_ref(), &log_start)? {
        Marked::Good(mark) => Some(mark),
        Marked::Missing | Marked::Damaged => base.filter(|_| !begins_at_zero),
    };
    let checkpoint = match readable(fs.as_ref(), &dir.join("checkpoint"))? {
        Marked::Good(mark) => Some(mark),
        Marked::Missing | Marked::Damaged => None,
    };
    let checkpoint = checkpoint.filter(|c| purged.is_none_or(|p| c.index > p.index));
    let start = purged.map_or(0, |p| p.position);
    let opened = Segments::open(
        fs.clone(),
        dir.join("segments"),
        options.segment_size,
        POINT_EVERY,
        start,
        options.warm,
    )?;
    let segments = opened.segments;
    let mut state = LogState {
        purged,
        last: purged,
        index: EntryIndex::default(),
        tail: LogTail::new(options.tail_bytes, options.tail_budget.clone()),
        offsets: QueueOffsets::default(),
        truncating: 0,
        committed_index: None,
    };
    // If the log ends before this bound, its end is damaged.
    let marker = Marker::decode(&read_or_empty(fs.as_ref(), &dir.join("marker"))?);
    let durable = checkpoint.map_or(0, |c| c.position + 1).max(marker.durable);
    let bound = marker.bound(boot).max(durable);

    let mut damage = LogShared::load_damage(fs.as_ref(), dir);
    damage.extend(opened.damage.iter().filter(|d| d.from < bound));
    let mut from = None;
    if let Some(mark) = checkpoint {
        load_indexes(fs.as_ref(), &segments, &mark, &mut state.index, &mut damage)?;
        from = state.index.at_or_before_position(mark.position);
    }
    let checked_from = from.map_or(start, |p| p.position);
    // Goes back to the newest point from which the log can be read.
    let mut timestamp = checkpoint.map_or(0, |c| c.store_timestamp);
    loop {
        let Some(point) = from else {
            state.index.truncate_after(None);
            state.last = purged;
            timestamp = timestamp.max(purged.map_or(0, |p| p.store_timestamp));
            break;
        };
        let mut reader = EntryReader::new(&segments, point.position);
        if let Found::Entry(entry) = reader.next()?
            && entry.header.index == point.index
        {
            state.index.truncate_after(point.index.checked_sub(1));
            state.last = None;
            break;
        }
        from = point
            .position
            .checked_sub(1)
            .and_then(|before| state.index.at_or_before_position(before));
    }
    let scan_from = from.map_or(start, |p| p.position);
    let mut entries = scan(&segments, scan_from, &mut state, timestamp)?;
    while from.is_none()
        && let Some(gap) = next_gap(fs.as_ref(), &segments, state.last, durable)?
    {
        let last = state.last.take();
        let newest = last.map_or(timestamp, |l| l.store_timestamp.max(timestamp));
        state.tail.clear();
        let scanned = scan(&segments, gap.end, &mut state, newest)?;
        if scanned == 0 {
            let what = format!("log at {}", gap.end);
            return Err(StoreError::corrupt(what, "it was readable a moment ago"));
        }
        entries += scanned;
        // A damaged range lies within one segment.
        let size = segments.size();
        for base in (gap.start / size * size..gap.end).step_by(size as usize) {
            damage.push(Damage::new(gap.start.max(base), gap.end.min(base + size)));
        }
    }
    let end = state.end();
    let doubt = doubt_path(dir);
    let cut_short = end < bound || is_present(fs.as_ref(), &doubt)?;
    if end < bound {
        // This comes first: the next steps remove the evidence.
        fs.replace(&doubt, b"the end of the log may be missing\n")
            .map_err(|e| StoreError::io("note the doubt", e))?;
        tracing::error!(
            end,
            written = bound,
            "the end of the log was written and cannot be read: the log is cut here, and acknowledged messages may be missing"
        );
        set_aside(fs.as_ref(), &segments, dir, end, bound)?;
    }
    damage.retain(|d| d.from < end && d.to > start);
    damage.iter_mut().for_each(|d| d.to = d.to.min(end));
    let first = purged.map_or(0, |p| p.index + 1);
    let begins_damaged = start < end && damage.iter().any(|d| d.from <= start);
    if begins_damaged && state.index.at_or_before(first).is_none() {
        // Reads skip the entries before the first point of the index, where they have to report the damage.
        let mut point = EntryIndex::default();
        point.add(first, start, segments.size());
        state.index.prepend(point);
    }
    clear_after(&segments, end)?;
    tracing::info!(
        from = scan_from,
        end,
        entries,
        damage = damage.len(),
        "commitlog opened"
    );
    Ok(Recovered {
        segments,
        state,
        damage,
        cut_short,
        checked_from,
    })
}

/// The file that says that the end of the log may be missing.
pub(super) fn doubt_path(dir: &Path) -> PathBuf {
    dir.join("doubt")
}

/// Reads the entries from `from` to the end of the log into `state`, and writes the same bytes again. After a failed
/// fsync they may be in the page cache alone, where the next fsync ignores them. A start cannot recognise such a stop,
/// so every start does this. It concerns only what was written since the last checkpoint.
fn scan(segments: &Segments, from: u64, state: &mut LogState, known: i64) -> Result<u64> {
    let mut reader = EntryReader::new(segments, from);
    let mut again = Rewriter::new(segments, from);
    let mut entries = 0;
    let mut newest = known;
    while let Found::Entry(entry) = reader.next()? {
        let header = entry.header;
        let follows = state.last.is_none_or(|last| {
            header.index == last.index + 1
                && header.term >= last.term
                && header.previous_crc == last.crc
        });
        if !follows {
            break;
        }
        newest = newest.max(last_timestamp(&entry.bytes).unwrap_or(0));
        again.push(&entry)?;
        let written = entry.end();
        state.note(&entry, newest, segments.size());
        state.tail.push(entry, written);
        entries += 1;
    }
    again.write()?;
    Ok(entries)
}

/// The unreadable bytes behind the entry `last`, if a later entry begins before `durable`. Only a truncation leaves old
/// entries behind, and it lowers that position first. Entries are looked for at the beginning of each segment, and at
/// the points of its sparse index.
fn next_gap(
    fs: &dyn FileSystem,
    segments: &Segments,
    last: Option<Mark>,
    durable: u64,
) -> Result<Option<Range<u64>>> {
    let end = last.map_or(0, |l| l.position);
    let mut reader = EntryReader::new(segments, end);
    if end >= durable || matches!(reader.next()?, Found::Entry(_)) {
        return Ok(None);
    }
    let from = reader.position();
    let bases = segments.bases().into_iter();
    for base in bases.filter(|base| base + segments.size() > from) {
        let mut points = EntryIndex::default();
        if let Ok(bytes) = fs.read(&segments.index_path(base)) {
            // A damaged index adds no points.
            let _ = points.load_segment(base, &bytes);
        }
        let after = |at: &u64| points.after_position(*at).map(|p| p.position);
        let places = std::iter::successors(Some(base), after);
        for at in places.filter(|at| from < *at && *at < durable) {
            if let Found::Entry(entry) = EntryReader::new(segments, at).until(at).next()?
                && entry.header.position == at
                && last.is_none_or(|l| entry.header.index > l.index && entry.header.term >= l.term)
            {
                return Ok(Some(from..at));
            }
        }
    }
    Ok(None)
}

enum Marked {
    Good(Mark),
    Missing,
    Damaged,
}

fn readable(fs: &dyn FileSystem, path: &Path) -> Result<Marked> {
    Ok(match Mark::load(fs, path) {
        Ok(Some(mark)) => Marked::Good(mark),
        Ok(None) => Marked::Missing,
        Err(error) if is_refusal(&error) => return Err(error),
        Err(error) => {
            tracing::warn!(%error, "a small file beside the log is damaged: its content is determined from other files");
            Marked::Damaged
        }
    })
}

/// Clears everything behind the end of the log, so that no old bytes come back: the rest of a torn write, and later
/// segments.
fn clear_after(segments: &Segments, end: u64) -> Result<()> {
    let size = segments.size();
    let last_base = end.saturating_sub(1) / size * size;
    let beyond = |base: u64| base > last_base + size;
    segments.forget(beyond);
    segments.unlink_doomed()?;
    for base in segments.bases().into_iter().filter(|b| *b >= last_base) {
        let Some(segment) = segments.containing(base) else {
            continue;
        };
        segment.clear_rest(end.max(base))?;
    }
    Ok(())
}

/// Loads the sparse indexes up to the checkpoint. Reads the segment when its index is missing or damaged.
fn load_indexes(
    fs: &dyn FileSystem,
    segments: &Segments,
    mark: &Mark,
    index: &mut EntryIndex,
    damage: &mut Vec<Damage>,
) -> Result<()> {
    let bases: Vec<u64> = segments.bases();
    for base in bases.into_iter().filter(|b| *b <= mark.position) {
        let loaded = match fs.read(&segments.index_path(base)) {
            Ok(bytes) => index.load_segment(base, &bytes),
            Err(e) => Err(StoreError::io("read a segment's index", e)),
        };
        if let Err(error) = loaded {
            tracing::warn!(%error, base, "the sparse index of a segment is rebuilt from the log");
            let stop = index_segment(segments, base, index)?;
            if stop < mark.position && stop < base + segments.size() {
                damage.push(Damage::new(stop, base + segments.size()));
            }
        }
    }
    // The entry at the mark is added again when it is read. Later points may belong to truncated entries.
    index.truncate_after(Some(mark.index));
    Ok(())
}

/// Reads a segment and adds its entries to the index. Returns where the readable part ends.
fn index_segment(segments: &Segments, base: u64, index: &mut EntryIndex) -> Result<u64> {
    let mut reader = EntryReader::new(segments, base);
    while reader.position() < base + segments.size() {
        match reader.next()? {
            Found::Entry(entry) if entry.header.position < base + segments.size() => {
                index.add(entry.header.index, entry.header.position, segments.size());
            }
            Found::Entry(_) | Found::Nothing => break,
        }
    }
    Ok(reader.position())
}
