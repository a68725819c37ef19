//! `FrameReader`: cuts a byte stream into frames.
//!
//! Runs on the reading task of the connection. Memory follows the bytes that have arrived, and not an announced length: an idle connection has
//! no buffer, and the buffer of a frame doubles while the frame arrives. A large frame that follows another large one gets its whole buffer at
//! once, so that its body is read in place.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::{FrameError, MAX_FRAME_LENGTH};

/// First buffer of a connection, in bytes. It is small because there may be thousands of slow connections.
pub const INITIAL_READ_BUFFER: usize = 4 * 1024;
/// Largest single read, in bytes. More does not make a read call cheaper.
pub const MAX_READ_CHUNK: usize = 32 * 1024;

/// First length byte of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 0x16;

/// Reads frames off `R`.
pub struct FrameReader<R> {
    io: R,
    buf: BytesMut,
    /// Room for the next read. It depends on how full the last ones were.
    chunk: usize,
    /// Length of the last frame, in bytes.
    last_frame: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub fn new(io: R) -> Self {
        Self {
            io,
            buf: BytesMut::new(),
            chunk: INITIAL_READ_BUFFER,
            last_frame: 0,
        }
    }

    /// The next frame without its length field, if all its bytes have arrived.
    pub fn buffered(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(length) = self.announced()? else {
            return Ok(None);
        };
        if self.buf.len() < 4 + length {
            return Ok(None);
        }
        self.last_frame = 4 + length;
        self.buf.advance(4);
        let frame = self.buf.split_to(length).freeze();
        if is_large(0, self.last_frame) && self.buf.is_empty() {
            // The next frame may be large, too. Its first read is copied into its own buffer, so that read must be small.
            // `reserve` would make a buffer as large as this one.
            (self.buf, self.chunk) = (BytesMut::new(), INITIAL_READ_BUFFER);
        }
        Ok(Some(frame))
    }

    fn announced(&self) -> Result<Option<usize>, FrameError> {
        let Some(head) = self.buf.first_chunk::<4>() else {
            return Ok(None);
        };
        let length = i32::from_be_bytes(*head);
        if (4..=MAX_FRAME_LENGTH as i32).contains(&length) {
            return Ok(Some(length as usize));
        }
        Err(match head {
            [TLS_HANDSHAKE, ..] => FrameError::Tls,
            b"PRI " => FrameError::Http2,
            b"GET " | b"HEAD" | b"POST" | b"PUT " | b"OPTI" | b"CONN" => FrameError::Http,
            _ => FrameError::Length(length),
        })
    }

    /// Waits for the next frame; `None` when the peer closed between two frames.
    ///
    /// Dropping the future loses nothing: bytes read so far stay in the buffer.
    pub async fn next(&mut self) -> Result<Option<Bytes>, FrameError> {
        loop {
            if let Some(frame) = self.buffered()? {
                return Ok(Some(frame));
            }
            if self.fill().await? == 0 {
                return if self.buf.is_empty() {
                    Ok(None)
                } else {
                    Err(FrameError::UnexpectedEnd)
                };
            }
        }
    }

    /// One read; returns its bytes, 0 at the end of the stream.
    pub async fn fill(&mut self) -> Result<usize, FrameError> {
        poll_fn(|cx| self.poll_fill(cx)).await
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Result<usize, FrameError>> {
        self.make_room()?;
        let offered = self.spare();
        match pin!(self.io.read_buf(&mut self.buf)).poll(cx) {
            Poll::Ready(Ok(read)) => {
                if read >= self.chunk && read >= offered {
                    self.chunk = (self.chunk * 2).min(MAX_READ_CHUNK);
                } else if read < self.chunk / 4 {
                    self.chunk = (self.chunk / 2).max(INITIAL_READ_BUFFER);
                }
                Poll::Ready(Ok(read))
            }
            Poll::Ready(Err(e)) => Poll::Ready(Err(e.into())),
            Poll::Pending => {
                if self.buf.is_empty() {
                    // The connection waits without a buffer. It gets a new one for the next read.
                    self.buf = BytesMut::new();
                }
                Poll::Pending
            }
        }
    }

    /// Bytes of the current frame that have not arrived yet.
    fn missing(&self) -> Result<usize, FrameError> {
        let length = self.announced()?;
        Ok(length.map_or(0, |length| (4 + length).saturating_sub(self.buf.len())))
    }

    /// Bytes by which the buffer of a large frame will grow for the next read.
    ///
    /// # Errors
    /// The bytes are no frame.
    pub fn growth(&self) -> Result<usize, FrameError> {
        let larger = self.larger_buffer()?;
        Ok(larger.map_or(0, |bytes| bytes.saturating_sub(self.buf.capacity())))
    }

    /// The buffer that a large frame needs for the next read, in bytes. None: there is room, or the frame is small.
    fn larger_buffer(&self) -> Result<Option<usize>, FrameError> {
        let (len, missing) = (self.buf.len(), self.missing()?);
        if !is_large(len, missing) || self.spare() >= missing.min(self.chunk) {
            return Ok(None);
        }
        // The peer has sent at least half of the buffer's size, in this frame or in the last one. The buffer never grows beyond the frame:
        // otherwise a frame of 16 MiB could get a buffer of 32.
        let doubled = 2 * len.max(self.last_frame);
        Ok(Some(doubled.max(len + self.chunk).min(len + missing)))
    }

    /// Room for the next read.
    fn make_room(&mut self) -> Result<(), FrameError> {
        if let Some(bytes) = self.larger_buffer()? {
            let mut larger = BytesMut::with_capacity(bytes);
            larger.extend_from_slice(&self.buf);
            self.buf = larger;
            return Ok(());
        }
        let missing = self.missing()?;
        let enough = self.chunk.min(INITIAL_READ_BUFFER.max(missing));
        if !is_large(self.buf.len(), missing) && self.spare() < enough {
            self.buf.reserve(self.chunk);
        }
        Ok(())
    }

    fn spare(&self) -> usize {
        self.buf.capacity() - self.buf.len()
    }

    /// Whether no bytes wait to be cut into frames.
    pub fn is_empty(&self) -> bool {
        self.buf.is_empty()
    }

    /// Bytes of buffer held now.
    pub fn buffer_capacity(&self) -> usize {
        self.buf.capacity()
    }

    /// The stream, for tests and for handing it to another protocol before the first read.
    pub fn into_inner(self) -> R {
        self.io
    }
}

/// Whether a frame with `len` received bytes has a buffer of its own size.
fn is_large(len: usize, missing: usize) -> bool {
    missing > 0 && len + missing > 2 * MAX_READ_CHUNK
}
