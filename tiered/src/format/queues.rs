//! The root of an index and its queue pages, which lead from a queue offset, a time or a block number to a block.

use std::sync::Arc;

use bytes::BufMut;

use super::cursor::{Cursor, extent_from, put_extent, put_name};
use super::{Extent, FormatError, VERSION};

/// A queue page is closed when the next queue would make it longer than this, unless the range has very many queues.
const MIN_PAGE_LEN: usize = 2048;
/// The bytes of a block in a queue page.
const BLOCK_ENTRY_LEN: usize = 48;
/// About so many bytes describe a queue in its page, or a page in the root.
const ENTRY_LEN: usize = 32;
/// The bytes of the extent at the end of an index.
const TRAILER_LEN: u32 = 16;

/// Consecutive messages of one queue. Their offsets may have gaps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    /// Its bytes in the queue's data object.
    pub extent: Extent,
    /// The queue offset of its first message.
    pub first: i64,
    /// The queue offset behind its last message.
    pub next: i64,
    /// The earliest store time of its messages, in milliseconds since the epoch.
    pub oldest_ms: i64,
    /// The latest store time of its messages.
    pub newest_ms: i64,
}

/// The part of a queue that lies in one range of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueIndex {
    /// The topic.
    pub topic: Arc<str>,
    /// The id of the queue.
    pub queue_id: i32,
    /// Messages in this range and in earlier ones have lower offsets, and messages in later ranges do not.
    pub next: i64,
    /// The number of the data object with its blocks.
    pub object: u8,
    /// Its blocks in order. There are none if the queue has no message in this range.
    pub blocks: Vec<Block>,
}

impl QueueIndex {
    fn encode(&self, out: &mut Vec<u8>, previous: Option<&str>) {
        put_name(out, &self.topic, previous);
        out.put_i32(self.queue_id);
        out.put_i64(self.next);
        out.put_u8(self.object);
        out.put_u32(self.blocks.len() as u32);
        for block in &self.blocks {
            put_extent(out, Some(block.extent));
            for number in [block.first, block.next, block.oldest_ms, block.newest_ms] {
                out.put_i64(number);
            }
        }
    }

    fn decode(page: &mut Cursor<'_>) -> Result<Self, FormatError> {
        let (topic, queue_id, next) = (page.name()?, page.i32()?, page.i64()?);
        let ([object], count) = (page.array::<1>()?, page.u32()?);
        let mut blocks = Vec::new();
        for _ in 0..count {
            blocks.push(Block {
                extent: page.extent()?,
                first: page.i64()?,
                next: page.i64()?,
                oldest_ms: page.i64()?,
                newest_ms: page.i64()?,
            });
        }
        blocks.shrink_to_fit();
        Ok(Self {
            topic,
            queue_id,
            next,
            object,
            blocks,
        })
    }

    fn estimated_len(&self) -> usize {
        ENTRY_LEN + self.blocks.len() * BLOCK_ENTRY_LEN
    }
}

/// Some queues of a range, sorted by topic and id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueuePage {
    /// The blocks of a range are numbered in the order of the queues. This is the number of the page's first one.
    first_block: u32,
    /// The queues.
    pub queues: Vec<QueueIndex>,
}

impl QueuePage {
    /// Decodes a page that a [`Root`] has named.
    ///
    /// # Errors
    /// These are not the bytes of a queue page at this extent.
    pub fn decode(extent: Extent, bytes: &[u8]) -> Result<Self, FormatError> {
        let mut page = Cursor::new(extent, bytes)?;
        Ok(Self {
            first_block: page.u32()?,
            queues: page.until_end(QueueIndex::decode)?,
        })
    }

    /// Returns a queue. If it is not listed, neither this range nor an earlier one has an unexpired message of it.
    pub fn queue(&self, topic: &str, queue_id: i32) -> Option<&QueueIndex> {
        let order = |queue: &QueueIndex| (&*queue.topic, queue.queue_id).cmp(&(topic, queue_id));
        self.queues.get(self.queues.binary_search_by(order).ok()?)
    }

    /// Returns the block with a number that a table has named, and its queue.
    pub fn block(&self, number: u32) -> Option<(&QueueIndex, &Block)> {
        let queues = self.queues.iter();
        let mut blocks = queues.flat_map(|queue| queue.blocks.iter().map(move |b| (queue, b)));
        blocks.nth(number.checked_sub(self.first_block)? as usize)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct PageStart {
    topic: Arc<str>,
    queue_id: i32,
    first_block: u32,
    extent: Extent,
}

/// The page at which every search in an index begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Root {
    /// The first log position of the range.
    pub start: u64,
    /// The first log position behind the range.
    pub end: u64,
    /// The [`Directory`](super::Directory) of the position table.
    pub positions: Option<Extent>,
    /// The directory of the key table. There is none if no message has a key or a unique id.
    pub keys: Option<Extent>,
    pages: Vec<PageStart>,
}

impl Root {
    /// Decodes the root, whose extent is in the manifest.
    ///
    /// # Errors
    /// These are not the bytes of a root at this extent, or they have a later version.
    pub fn decode(extent: Extent, bytes: &[u8]) -> Result<Self, FormatError> {
        let mut root = Cursor::new(extent, bytes)?;
        if root.u32()? != VERSION {
            return Err(FormatError("the index has an unknown version"));
        }
        Ok(Self {
            start: root.u64()?,
            end: root.u64()?,
            positions: root.optional_extent()?,
            keys: root.optional_extent()?,
            pages: root.until_end(|root| {
                Ok(PageStart {
                    topic: root.name()?,
                    queue_id: root.i32()?,
                    first_block: root.u32()?,
                    extent: root.extent()?,
                })
            })?,
        })
    }

    /// Returns the last bytes of an index of this size, which hold the extent of its root. They have no checksum of their own.
    pub(crate) fn trailer(size: u64) -> Extent {
        Extent {
            offset: size.saturating_sub(u64::from(TRAILER_LEN)),
            len: TRAILER_LEN,
            crc: 0,
        }
    }

    /// Decodes the bytes at [`Self::trailer`].
    pub(crate) fn decode_trailer(bytes: &[u8]) -> Result<Extent, FormatError> {
        Cursor::new(extent_from(bytes, 0), bytes)?.extent()
    }

    /// Returns the only [`QueuePage`] that can list a queue. If it is `None`, the queue is not listed.
    pub fn page_of_queue(&self, topic: &str, queue_id: i32) -> Option<Extent> {
        self.last_page(|page| (&*page.topic, page.queue_id) <= (topic, queue_id))
    }

    /// Returns the queue page of the block with this number.
    pub fn page_of_block(&self, number: u32) -> Option<Extent> {
        self.last_page(|page| page.first_block <= number)
    }

    fn last_page(&self, begins_before: impl Fn(&PageStart) -> bool) -> Option<Extent> {
        let nth = self.pages.partition_point(begins_before).checked_sub(1)?;
        self.pages.get(nth).map(|page| page.extent)
    }

    /// Returns all queue pages. They follow each other in the object, so one request can fetch them.
    pub fn queue_pages(&self) -> impl Iterator<Item = Extent> + '_ {
        self.pages.iter().map(|page| page.extent)
    }

    /// Appends the pages of these sorted queues to an index, and returns a root without tables.
    pub(super) fn encode_pages(
        out: &mut Vec<u8>,
        (start, end): (u64, u64),
        queues: &[QueueIndex],
    ) -> Self {
        // A reader fetches the root and one page. Their sum is least when they are about equal.
        let total: usize = queues.iter().map(QueueIndex::estimated_len).sum();
        let page_len = (total * ENTRY_LEN).isqrt().max(MIN_PAGE_LEN);
        let (mut pages, mut blocks) = (Vec::new(), 0);
        let mut queues = queues.iter().peekable();
        while let Some(first) = queues.next() {
            let (offset, first_block) = (out.len(), blocks);
            out.put_u32(first_block);
            let (mut next, mut previous) = (Some(first), None);
            while let Some(queue) = next {
                queue.encode(out, previous);
                blocks += queue.blocks.len() as u32;
                previous = Some(&*queue.topic);
                next = queues.next_if(|next| out.len() - offset + next.estimated_len() <= page_len);
            }
            pages.push(PageStart {
                topic: first.topic.clone(),
                queue_id: first.queue_id,
                first_block,
                extent: extent_from(out, offset),
            });
        }
        Self {
            start,
            end,
            positions: None,
            keys: None,
            pages,
        }
    }

    /// Ends an index with this root, and returns the root's extent.
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Extent {
        let offset = out.len();
        out.put_u32(VERSION);
        out.put_u64(self.start);
        out.put_u64(self.end);
        put_extent(out, self.positions);
        put_extent(out, self.keys);
        let mut previous = None;
        for page in &self.pages {
            put_name(out, &page.topic, previous.replace(&*page.topic));
            out.put_i32(page.queue_id);
            out.put_u32(page.first_block);
            put_extent(out, Some(page.extent));
        }
        // With this copy an index can be read without the manifest.
        let extent = extent_from(out, offset);
        put_extent(out, Some(extent));
        extent
    }
}
