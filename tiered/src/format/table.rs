//! The tables of an index that lead from a position or from the hash of a key to blocks.

use bytes::BufMut;

use super::cursor::{Cursor, extent_from, put_extent};
use super::{Extent, FormatError};

/// A page of a table has so many entries, which take 8 KiB.
const PAGE_ENTRIES: usize = 1024;

/// The first key of each page of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Directory(Vec<(u32, Extent)>);

impl Directory {
    /// Decodes [`Root::positions`](super::Root::positions) or [`Root::keys`](super::Root::keys).
    ///
    /// # Errors
    /// These are not the bytes of a directory at this extent.
    pub fn decode(extent: Extent, bytes: &[u8]) -> Result<Self, FormatError> {
        let pages = Cursor::new(extent, bytes)?.until_end(|page| Ok((page.u32()?, page.extent()?)));
        pages.map(Self)
    }

    /// Returns all pages of the table.
    pub(crate) fn all_pages(&self) -> impl Iterator<Item = Extent> + '_ {
        self.0.iter().map(|(_, extent)| *extent)
    }

    /// Returns the pages that may have entries with this key. It is usually one page.
    pub fn pages(&self, key: u32) -> impl Iterator<Item = Extent> + '_ {
        let first = self.0.partition_point(|(first, _)| *first < key);
        let pages = self.0.iter().skip(first.saturating_sub(1));
        let pages = pages.take_while(move |(first, _)| *first <= key);
        pages.map(|(_, extent)| *extent)
    }
}

/// A page of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TablePage(Vec<(u32, u32)>);

impl TablePage {
    /// Decodes a page that a [`Directory`] has named.
    ///
    /// # Errors
    /// These are not the bytes of a page at this extent.
    pub fn decode(extent: Extent, bytes: &[u8]) -> Result<Self, FormatError> {
        let entries = Cursor::new(extent, bytes)?.until_end(|page| Ok((page.u32()?, page.u32()?)));
        entries.map(Self)
    }

    /// Returns the numbers of the blocks that have a message with this key.
    pub fn blocks(&self, key: u32) -> impl Iterator<Item = u32> + '_ {
        let first = self.0.partition_point(|(own, _)| *own < key);
        let entries = self.0.iter().skip(first);
        let entries = entries.take_while(move |(own, _)| *own == key);
        entries.map(|(_, block)| *block)
    }
}

/// Appends a table with these sorted entries, and returns the extent of its directory. A table without entries has none.
pub(super) fn encode(
    out: &mut Vec<u8>,
    entries: impl Iterator<Item = (u32, u32)>,
) -> Option<Extent> {
    let (mut entries, mut directory) = (entries.peekable(), Vec::new());
    while let Some((first, _)) = entries.peek().copied() {
        let offset = out.len();
        for (key, block) in entries.by_ref().take(PAGE_ENTRIES) {
            out.put_u32(key);
            out.put_u32(block);
        }
        directory.put_u32(first);
        put_extent(&mut directory, Some(extent_from(out, offset)));
    }
    let offset = out.len();
    out.put_slice(&directory);
    (!directory.is_empty()).then(|| extent_from(out, offset))
}
