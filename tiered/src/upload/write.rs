//! Writing the objects of a range. The blocks are read from the log a second time, and compared with the checksums that the
//! plan has computed from verified entries.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use raftmq_raft::{Replica, StoreError};
use raftmq_store::crc::crc32c;
use raftmq_store::manifest::{ColdRange, DataObject, IndexObject};

use super::{UploadError, paced, still_writes};
use crate::format::{self, Extent, Layout};
use crate::names::Area;
use crate::set::{TieredSet, Writer};

/// About so many bytes of blocks are read between two rests.
const PIECE: usize = 1 << 20;

/// Writes the objects of a range, if it has messages. Each name is added to `used` before its first request.
pub(super) async fn objects(
    set: &TieredSet,
    writer: &Writer,
    range: Range<u64>,
    mut layout: Layout,
    used: &mut Vec<String>,
) -> Result<Option<ColdRange>, UploadError> {
    let oldest_ms = layout.data.iter().map(|plan| plan.oldest_ms).min();
    let newest_ms = layout.data.iter().map(|plan| plan.newest_ms).max();
    let (Some(oldest_ms), Some(newest_ms)) = (oldest_ms, newest_ms) else {
        return Ok(None);
    };
    let mut new_name = |suffix: &str| {
        let name = (writer.folder).new_name(Area::Cold, range.start, writer.term, suffix);
        used.push(name.clone());
        name
    };
    // The index goes first, because its memory is free afterwards.
    let bytes = std::mem::take(&mut layout.index);
    let index = IndexObject {
        name: new_name("index"),
        bytes: bytes.len() as u64,
        root: layout.root,
    };
    self::index(set, writer, &index.name, bytes).await?;

    let (layout, mut data) = (Arc::new(layout), Vec::new());
    for (nth, plan) in layout.data.iter().enumerate() {
        let name = new_name("data");
        self::data(set, writer, &name, &layout, nth).await?;
        data.push(DataObject {
            number: plan.number,
            name,
            bytes: plan.len,
            newest_ms: plan.newest_ms,
            newest: plan.newest.clone(),
        });
    }
    Ok(Some(ColdRange {
        start: range.start,
        end: range.end,
        oldest_ms,
        newest_ms,
        index,
        data,
    }))
}

/// Writes an index, and reads it back.
pub(super) async fn index(
    set: &TieredSet,
    writer: &Writer,
    name: &str,
    bytes: Bytes,
) -> Result<(), UploadError> {
    let whole = Extent {
        offset: 0,
        len: bytes.len() as u32,
        crc: checksum(set, bytes.clone()).await?,
    };
    writer.bucket.put(name, bytes).await?;
    read_back(set, writer, name, whole).await
}

async fn checksum(set: &TieredSet, bytes: Bytes) -> Result<u32, UploadError> {
    paced(set, move |_| Ok(crc32c(&bytes))).await
}

async fn read_back(
    set: &TieredSet,
    writer: &Writer,
    name: &str,
    extent: Extent,
) -> Result<(), UploadError> {
    let bytes = writer.bucket.get_range(name, extent.range()).await?;
    match checksum(set, bytes).await? == extent.crc {
        true => Ok(()),
        false => Err(UploadError::ReadBack(name.to_owned())),
    }
}

/// Writes the data object at this index of the layout's list, and reads its end back.
pub(super) async fn data(
    set: &TieredSet,
    writer: &Writer,
    name: &str,
    layout: &Arc<Layout>,
    nth: usize,
) -> Result<(), UploadError> {
    let mut upload = writer.bucket.upload(name).await?;
    upload.write(format::data_header().into()).await?;
    let mut written = 0;
    while written < layout.data[nth].blocks.len() {
        still_writes(set, writer)?;
        let layout = layout.clone();
        let read = paced(set, move |replica| {
            let blocks = &layout.data[nth].blocks[written..];
            Ok(read_piece(replica, &layout, blocks)?)
        });
        let (piece, blocks) = read.await?;
        upload.write(piece).await?;
        written += blocks;
    }
    upload.finish().await?;
    // An object that was cut short, or lacks a part, does not have its last block at the right place.
    match layout.data[nth].blocks.last() {
        Some((_, last)) => read_back(set, writer, name, *last).await,
        None => Ok(()),
    }
}

/// Returns the bytes of the first of these blocks, and their number.
fn read_piece(
    replica: &Replica,
    layout: &Layout,
    blocks: &[(u32, Extent)],
) -> Result<(Bytes, usize), StoreError> {
    let mut piece = Vec::with_capacity(PIECE + format::BLOCK_LEN as usize);
    let mut count = 0;
    for (number, extent) in blocks {
        if piece.len() >= PIECE {
            break;
        }
        let offset = piece.len();
        piece.reserve_exact(extent.len as usize);
        for part in layout.parts_of_block(*number) {
            let len = (part.end - part.start) as usize;
            piece.extend_from_slice(&replica.read_unverified(part.start, len)?);
        }
        // The first pass of the next attempt finds the damaged entry.
        format::verify(*extent, &piece[offset..])
            .map_err(|_| StoreError::corrupt("log", "a message has changed since it was read"))?;
        count += 1;
    }
    Ok((piece.into(), count))
}
