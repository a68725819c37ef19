//! Writes entries without messages in place of a skipped part of the log.
//!
//! They have the indexes and the bytes of that part, so every later message keeps its position and its id. Their commands let the
//! queues go on at the offsets that the later messages have.

use std::ops::Range;

use anyhow::Context;
use raftmq_store::Command;
use raftmq_store::commitlog::format::{
    COMMAND_HEADER_LEN, COMMAND_MAGIC, EntryHeader, EntryKind, HEADER_LEN, MAX_ENTRY_LEN,
};
use raftmq_store::commitlog::tail::RawEntry;

use crate::restore::new_log::NewLog;

const SMALLEST: u64 = HEADER_LEN as u64;
const LARGEST: u64 = MAX_ENTRY_LEN as u64;

/// Adds entries until the log can take the entry `next`.
pub fn fill(
    log: &mut NewLog,
    segment_size: u64,
    next: &EntryHeader,
    commands: &[Command],
) -> anyhow::Result<()> {
    let no_fit = || format!("the entries before entry {} cannot be skipped", next.index);
    let last = log.last().with_context(no_fit)?;
    let count = next.index.saturating_sub(last.index + 1);
    let places = places(last.position..next.position, count, segment_size).with_context(no_fit)?;
    let mut commands = commands.iter().map(Command::encode).peekable();
    for (index, place) in (last.index + 1..).zip(places) {
        let size = (place.end - place.start) as usize;
        let (mut bytes, mut records) = (vec![0; HEADER_LEN], 0);
        let mut last_record = None;
        while let Some(json) =
            commands.next_if(|json| bytes.len() + COMMAND_HEADER_LEN + json.len() <= size)
        {
            (last_record, records) = (Some(bytes.len()), records + 1);
            bytes.extend(((COMMAND_HEADER_LEN + json.len()) as u32).to_be_bytes());
            bytes.extend(COMMAND_MAGIC.to_be_bytes());
            bytes.extend_from_slice(&json);
        }
        // JSON may end with spaces, and nobody reads the bytes of a blank entry.
        bytes.resize(size, b' ');
        if let Some(at) = last_record {
            bytes[at..at + 4].copy_from_slice(&((size - at) as u32).to_be_bytes());
        }
        let header = EntryHeader {
            size: size as u32,
            index,
            term: last.term,
            position: place.start,
            records,
            kind: last_record.map_or(EntryKind::Blank, |_| EntryKind::Normal),
            ..*next
        };
        push_relinked(log, header, bytes)?;
    }
    commands.next().is_none().then_some(()).with_context(no_fit)
}

/// Adds an entry with the checksum that follows from the entry before it in this log.
pub fn push_relinked(
    log: &mut NewLog,
    header: EntryHeader,
    mut bytes: Vec<u8>,
) -> anyhow::Result<()> {
    let last = log.last().unwrap_or_default();
    let header = EntryHeader {
        previous: last.start,
        previous_crc: last.crc,
        ..header
    };
    let header = header.seal(&mut bytes);
    let bytes = bytes.into();
    log.push(&RawEntry { header, bytes })
}

/// Divides these positions among `count` entries, none of which spans two segments. `None`: no log had so many entries there.
fn places(
    positions: Range<u64>,
    count: u64,
    segment_size: u64,
) -> Option<impl Iterator<Item = Range<u64>>> {
    let (mut parts, mut at) = (Vec::new(), positions.start);
    while at < positions.end {
        let end = positions.end.min((at / segment_size + 1) * segment_size);
        parts.push((at, end - at));
        at = end;
    }
    let fewest = |parts: &[(u64, u64)]| parts.iter().map(|p| p.1.div_ceil(LARGEST)).sum::<u64>();
    // The rest of the first segment may have been a pad. The first entry is as large as possible then, so it does not fit there.
    if parts.len() > 1 && (parts[0].1 < SMALLEST || fewest(&parts) > count) {
        parts.remove(0);
    }
    let mut more = count.checked_sub(fewest(&parts))?;
    let mut counted = Vec::new();
    for (at, len) in parts {
        let fewest = len.div_ceil(LARGEST);
        let own = more.min((len / SMALLEST).checked_sub(fewest)?);
        counted.push((at..at + len, fewest + own));
        more -= own;
    }
    let entries = counted.into_iter().flat_map(|(mut rest, count)| {
        (0..count).rev().map(move |later| {
            let start = rest.start;
            rest.start += LARGEST.min(rest.end - start - later * SMALLEST);
            start..rest.start
        })
    });
    (more == 0).then_some(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_fill_the_part_and_stay_within_their_segments() {
        let of = |positions, count, size| {
            let places = places(positions, count, size)?;
            Some(Vec::from_iter(places.map(|place| (place.start, place.end))))
        };
        assert_eq!(of(10..300, 2, 1000), Some(vec![(10, 244), (244, 300)]));
        assert_eq!(
            of(900..1300, 2, 1000),
            Some(vec![(900, 1000), (1000, 1300)])
        );
        assert_eq!(of(900..1300, 1, 1000), Some(vec![(1000, 1300)]));
        assert_eq!(
            of(990..1300, 2, 1000),
            Some(vec![(1000, 1244), (1244, 1300)])
        );
        let (size, end) = (1 << 30, LARGEST + 10);
        assert_eq!(
            of(0..end, 2, size),
            Some(vec![(0, end - 56), (end - 56, end)])
        );
        assert_eq!(of(0..end, 1, size), None);
        assert_eq!(of(0..100, 2, 1000), None);
        assert_eq!(of(0..100, 0, 1000), None);
    }
}
