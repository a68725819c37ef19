//! Reads the items of a snapshot that arrives in parts and is never a file.

use super::file::{FRAME_HEADER, MAGIC, MAX_FRAME, SnapshotItem, item};
use crate::commitlog::format::read_u32;
use crate::crc::crc32c;

/// It holds one frame and one part at most.
#[derive(Default)]
pub(crate) struct ItemStream {
    buffer: Vec<u8>,
    /// The magic and the frame with the header have passed.
    has_header: bool,
    has_ended: bool,
}

impl ItemStream {
    /// Visits the items that these bytes complete. Returns `None` if they do not continue a snapshot.
    pub(crate) fn push(&mut self, bytes: &[u8], mut visit: impl FnMut(SnapshotItem)) -> Option<()> {
        self.buffer.extend_from_slice(bytes);
        let mut used = 0;
        loop {
            let magic = if self.has_header { &[] } else { MAGIC };
            let rest = &self.buffer[used..];
            if rest.len() < magic.len() + FRAME_HEADER {
                break;
            }
            let rest = rest.strip_prefix(magic).filter(|_| !self.has_ended)?;
            let len = Some(read_u32(rest, 0)? as usize).filter(|len| *len <= MAX_FRAME)?;
            let Some(mut frame) = rest.get(FRAME_HEADER..FRAME_HEADER + len) else {
                break;
            };
            if read_u32(rest, 4)? != crc32c(frame) {
                return None;
            }
            while self.has_header && !frame.is_empty() {
                visit(item(&mut frame)?);
            }
            (self.has_header, self.has_ended) = (true, len == 0);
            used += magic.len() + FRAME_HEADER + len;
        }
        self.buffer.drain(..used);
        Some(())
    }

    /// Whether the bytes so far are a whole snapshot.
    pub(crate) fn is_whole(&self) -> bool {
        self.has_ended && self.buffer.is_empty()
    }
}
