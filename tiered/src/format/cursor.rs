//! Reading and writing the fields of index pages.

use raftmq_store::crc::crc32c;
use std::sync::Arc;

use bytes::BufMut;

use super::{Extent, FormatError, MAX_EXTENT_LEN, verify};

const TOO_SHORT: FormatError = FormatError("a page of the index ends too early");

/// The unread bytes of a verified page.
pub(super) struct Cursor<'a> {
    rest: &'a [u8],
    last_name: Option<Arc<str>>,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(extent: Extent, bytes: &'a [u8]) -> Result<Self, FormatError> {
        verify(extent, bytes)?;
        Ok(Self {
            rest: bytes,
            last_name: None,
        })
    }

    /// Reads items until the page ends. Each item consumes bytes, so the page's length bounds the allocation.
    pub(super) fn until_end<T>(
        mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, FormatError>,
    ) -> Result<Vec<T>, FormatError> {
        let mut items = Vec::new();
        while !self.rest.is_empty() {
            items.push(item(&mut self)?);
        }
        items.shrink_to_fit();
        Ok(items)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], FormatError> {
        let (first, rest) = self.rest.split_first_chunk().ok_or(TOO_SHORT)?;
        self.rest = rest;
        Ok(*first)
    }

    pub(super) fn u32(&mut self) -> Result<u32, FormatError> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32, FormatError> {
        self.array().map(i32::from_be_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64, FormatError> {
        self.array().map(u64::from_be_bytes)
    }

    pub(super) fn i64(&mut self) -> Result<i64, FormatError> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads an extent that may be empty.
    pub(super) fn optional_extent(&mut self) -> Result<Option<Extent>, FormatError> {
        let (offset, len, crc) = (self.u64()?, self.u32()?, self.u32()?);
        if len > MAX_EXTENT_LEN || offset > u64::MAX / 2 {
            return Err(FormatError("an extent is too large"));
        }
        Ok((len > 0).then_some(Extent { offset, len, crc }))
    }

    pub(super) fn extent(&mut self) -> Result<Extent, FormatError> {
        let extent = self.optional_extent()?;
        extent.ok_or(FormatError("an extent is empty"))
    }

    pub(super) fn name(&mut self) -> Result<Arc<str>, FormatError> {
        let len = usize::from(self.array().map(u16::from_be_bytes)?);
        let (name, rest) = self.rest.split_at_checked(len).ok_or(TOO_SHORT)?;
        self.rest = rest;
        if len > 0 {
            self.last_name = std::str::from_utf8(name).ok().map(Arc::from);
        }
        let name = self.last_name.clone();
        name.ok_or(FormatError("the name of a topic is invalid"))
    }
}

pub(super) fn put_extent(out: &mut Vec<u8>, extent: Option<Extent>) {
    out.put_u64(extent.map_or(0, |extent| extent.offset));
    out.put_u32(extent.map_or(0, |extent| extent.len));
    out.put_u32(extent.map_or(0, |extent| extent.crc));
}

/// Writes the name of a topic, which a stored message limits to 16 bits of length.
pub(super) fn put_name(out: &mut Vec<u8>, name: &str, previous: Option<&str>) {
    let name = if previous == Some(name) { "" } else { name };
    out.put_u16(name.len() as u16);
    out.put_slice(name.as_bytes());
}

/// Returns the extent of the bytes that were written from `offset` on.
pub(super) fn extent_from(out: &[u8], offset: usize) -> Extent {
    Extent {
        offset: offset as u64,
        len: (out.len() - offset) as u32,
        crc: crc32c(&out[offset..]),
    }
}
